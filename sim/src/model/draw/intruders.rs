//! The commands of an intruder and of honest programs beside him, and the restores by author that undo them.

use bytes::Bytes;
use proto::wire::request::Call;
use proto::wire::{self, Actor};

use super::{Draft, Draw, GATEWAY, TENANTS, Target, operators, tenants};
use crate::model::{DAY_MS, GUESTS, HOUR_MS};

/// The sender of commands: a place in [`HOLDERS`](super::HOLDERS), and an access key.
pub(crate) type Credential = (usize, &'static str);

impl Draw<'_> {
    /// A credential that may change this tenant.
    pub(crate) fn credential(&self, tenant: &str) -> Credential {
        match self.draws.below(4) {
            0 => (self.draws.index(GATEWAY), ""),
            1 => (TENANTS + usize::from(tenant == GUESTS[1]), ""),
            _ => (GATEWAY, self.key_id()),
        }
    }

    /// The author of the changes that a credential makes to this tenant.
    pub(crate) fn actor(&self, tenant: &str, (sender, access_key): Credential) -> Actor {
        if self.state.keys.get(access_key).is_some_and(|key| key.tenant == tenant) {
            return message!(Actor { access_key });
        }
        let wire::Holder { identity, serial } = self.certificates[sender].clone();
        message!(Actor { identity, serial })
    }

    /// A change in the bucket of the target, usually of its key.
    pub(crate) fn change(&self, target: &Target, (sender, access_key): Credential) -> Draft {
        let key = if self.chance(75) { target.key.clone() } else { self.key() };
        let known = self.any(self.state.versions_of(self.row(target).id, &key)).filter(|_| self.chance(50));
        let version = known.map_or(0, |(name, version)| version.id(name.2));
        let make = match self.draws.below(24) {
            0..7 => tenants::put,
            7..11 => tenants::delete,
            11 => tenants::delete_many,
            12..15 => tenants::set_tags,
            15..17 => tenants::set_lock,
            17 => tenants::set_bucket_lock,
            18 => tenants::upload,
            19 => tenants::publish,
            20 => tenants::create_or_delete_bucket,
            _ => tenants::set_bucket,
        };
        Draft {
            sender,
            access_key,
            call: make(self, Target { key, version, command_id: self.id(), ..target.clone() }),
        }
    }

    /// A restore of the changes of these authors. Its preparation may begin at `prepared_ms`.
    pub(crate) fn undo(
        &self,
        target: &Target,
        authors: Vec<Actor>,
        [prepared_ms, as_of_ms]: [u64; 2],
    ) -> wire::Restore {
        let is_of_key = self.chance(10);
        message!(Restore {
            tenant: &target.tenant,
            bucket: if is_of_key || self.chance(30) { target.bucket.as_str() } else { "" },
            prefix: if is_of_key { target.key.clone() } else { Bytes::new() },
            is_key: is_of_key,
            authors,
            as_of_ms,
            prepared_ms: if self.chance(30) { prepared_ms } else { 0 },
            removes_newer: self.chance(50),
            unlocks: self.chance(50),
            undoes_edits: self.chance(30),
        })
    }

    /// A new access key for the tenant, if its id is free.
    pub(crate) fn missing_key(&self, tenant: &str) -> Option<wire::AccessKey> {
        let id = self.key_id();
        (!self.state.keys.contains_key(id)).then(|| operators::new_key(self, id, tenant.to_owned()))
    }

    /// A routine, or its removal.
    pub(crate) fn routine(&self) -> wire::Routine {
        wire::Routine {
            pruned_after_ms: self.one_of(&[0, self.period_ms(), HOUR_MS, 2 * DAY_MS]),
            alarm_percent: self.maybe(35, || self.one_of(&[0, 5, 50, 100])),
            is_checked: false,
        }
    }
}

/// Some of the authors who have changed the tenant.
pub(super) fn some_authors(draw: &Draw<'_>, tenant: &str) -> Vec<Actor> {
    draw.several(|| draw.any(draw.state.authors_of(tenant)).cloned()).into_iter().flatten().collect()
}

/// Declares a routine. Below level 5, the command is rare, since it is refused.
pub(super) fn set_routine(draw: &Draw<'_>, target: Target) -> Call {
    if draw.state.level < 5 && draw.chance(90) {
        return tenants::set_bucket(draw, target);
    }
    let Target { tenant, bucket, command_id, .. } = target;
    call!(SetBucket { tenant, bucket, command_id, routine: draw.routine() })
}
