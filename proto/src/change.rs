//! The changes that operators sign.
//!
//! Both operators read a text that is made from the signed bytes, and that names every field with an effect. The audit
//! contains the same text, so it changes only with a new level.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;

use crate::limits::{APPROVAL_MS, NULL_VERSION};
use crate::text::quoted;
use crate::time::Period;
use crate::wire::change_request::Change;
use crate::wire::command::Action;
use crate::wire::{
    self, AccessKey, BeginTask, ChangeRequest, OnFullDisks, SetBucketLock, SetLock, SignedChange, TaskKind,
};
use crate::{CommandId, Identity, InvalidInput, Level, Serial, Timestamp};

impl ChangeRequest {
    /// Reads the bytes that are signed.
    ///
    /// # Errors
    ///
    /// When the bytes contain anything that this version would not show.
    pub fn parse(bytes: &[u8]) -> Result<(CommandId, Change), InvalidInput> {
        match Self::decode(bytes).ok().filter(|request| request.encode_to_vec() == bytes) {
            Some(Self { id, change: Some(change) }) if change.is_shown() => {
                Ok((CommandId::from_wire(&id)?, change))
            }
            _ => {
                Err(InvalidInput::new("the request has a change that this version does not know: upgrade it"))
            }
        }
    }

    /// The last moment at which the request with this id can be approved.
    pub fn lapses(id: CommandId) -> Timestamp {
        id.made().after(Duration::from_millis(APPROVAL_MS))
    }
}

impl Change {
    /// The command that makes the change, whether one operator sends it or two have signed it. `None` for the settings of
    /// protection, which are always signed.
    pub fn command(&self, command_id: Bytes) -> Option<Action> {
        let deletion = |kind: TaskKind, tenant, bucket, command_id| {
            Action::BeginTask(BeginTask {
                kind: kind.into(),
                tenant,
                bucket,
                command_id,
                ..Default::default()
            })
        };
        Some(match self.clone() {
            Self::AddMember(add) => Action::AddMember(add),
            Self::RemoveMember(remove) => Action::RemoveMember(remove),
            Self::DeleteTenant(delete) => {
                deletion(TaskKind::DeleteTenant, delete.tenant, String::new(), command_id)
            }
            Self::DeleteBucket(delete) => {
                deletion(TaskKind::DeleteBucket, delete.tenant, delete.bucket, command_id)
            }
            Self::SetBucketLock(set) => Action::SetBucketLock(SetBucketLock { command_id, ..set }),
            Self::SetLock(set) => Action::SetLock(SetLock { command_id, ..set }),
            Self::AddAccessKey(key) => {
                Action::AddAccessKey(wire::AddAccessKey { key: Some(key), command_id })
            }
            Self::Restore(restore) => Action::BeginRestore(wire::BeginRestore {
                restore: Some(restore),
                command_id,
                ..Default::default()
            }),
            Self::NeedsTwoPersons(_)
            | Self::OnFullDisks(_)
            | Self::PurgeDeleted(_)
            | Self::NeedsGrants(_)
            | Self::GraceMs(_)
            | Self::LongestRetentionMs(_)
            | Self::ReleaseTimeMs(_)
            | Self::RevokeHolder(_)
            | Self::SetTimeBackMs(_)
            | Self::Follow(_)
            | Self::TakeOver(_)
            | Self::AcceptChanges(_)
            | Self::ForgetVault(_)
            | Self::RetireSealingKeys(_)
            | Self::EraseTenant(_)
            | Self::UndoErasure(_)
            | Self::Revoke(_) => return None,
        })
    }

    /// The level from which all servers know the change.
    pub fn level(&self) -> Level {
        match self {
            Self::RevokeHolder(_)
            | Self::SetTimeBackMs(_)
            | Self::OnFullDisks(_)
            | Self::PurgeDeleted(_)
            | Self::Restore(_) => Level::RECOVERY,
            Self::Follow(_) | Self::TakeOver(_) | Self::AcceptChanges(_) | Self::ForgetVault(_) => {
                Level::VAULT
            }
            Self::RetireSealingKeys(_) | Self::EraseTenant(_) | Self::UndoErasure(_) => Level::TENANT_KEYS,
            _ => Level::PROTECTION,
        }
    }

    /// Whether the text of the change names all that the change contains.
    fn is_shown(&self) -> bool {
        match self {
            Self::AddAccessKey(key) => *key == key.clone().into_new(),
            Self::OnFullDisks(choice) => {
                OnFullDisks::try_from(*choice).is_ok_and(|it| it != OnFullDisks::Undecided)
            }
            Self::RevokeHolder(revoke) => {
                revoke.identity.parse().is_ok_and(|holder: Identity| holder.to_string() == revoke.identity)
            }
            Self::UndoErasure(undo) => undo.keys.iter().all(wire::TenantKey::is_as_requested),
            _ => true,
        }
    }
}

impl SignedChange {
    /// Whether the change was carried out.
    pub fn is_done(&self) -> bool {
        self.done_index != 0
    }

    /// The operators who have signed, in their order.
    pub fn signers(&self) -> Vec<&str> {
        self.signatures
            .iter()
            .filter_map(|signature| Some(signature.holder.as_ref()?.identity.as_str()))
            .collect()
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NeedsTwoPersons(true) => {
                f.write_str("require two persons for changes that weaken protection")
            }
            Self::NeedsTwoPersons(false) => f.write_str("let one person make changes that weaken protection"),
            Self::NeedsGrants(true) => {
                f.write_str("require grants for shards, which clients before 0.2.0 do not have")
            }
            Self::NeedsGrants(false) => f.write_str("serve shards to clients without grants"),
            Self::GraceMs(ms) => write!(f, "keep deleted objects for {}", Period(*ms)),
            Self::LongestRetentionMs(ms) => write!(f, "allow retentions of up to {}", Period(*ms)),
            Self::ReleaseTimeMs(ms) => write!(
                f,
                "release {} of held-back time, so that retentions end that much sooner",
                Period(*ms)
            ),
            Self::Revoke(serial) => write!(f, "revoke certificate {} and its renewals", Serial::new(serial)),
            Self::RevokeHolder(wire::RevokeHolder { identity, until_ms }) => write!(
                f,
                "revoke all certificates of {identity} that were issued until {}, and their renewals",
                Timestamp::from_millis(*until_ms)
            ),
            Self::SetTimeBackMs(ms) => write!(
                f,
                "set cluster time back to the clocks of the metadata servers, at most to {}",
                Timestamp::from_millis(*ms)
            ),
            Self::AddMember(add) => write!(f, "add metadata server {} at {}", add.id, quoted(&add.address)),
            Self::RemoveMember(remove) => write!(f, "remove metadata server {}", remove.id),
            Self::DeleteTenant(delete) => {
                write!(f, "delete tenant {} with all its objects", quoted(&delete.tenant))
            }
            Self::DeleteBucket(delete) => {
                write!(f, "delete bucket {} with all its objects", path(&delete.tenant, &delete.bucket))
            }
            Self::SetBucketLock(set) => write!(f, "set the object lock of {set}"),
            Self::SetLock(set) => write!(f, "set the lock of {set}"),
            Self::AddAccessKey(key) => write!(f, "add {key}"),
            Self::OnFullDisks(choice) if *choice == i32::from(OnFullDisks::RefuseWrites) => {
                f.write_str("refuse the writes of tenants whose deleted data would fill the disks")
            }
            Self::OnFullDisks(_) => f.write_str("purge deleted data early when the disks fill"),
            Self::PurgeDeleted(wire::PurgeDeleted { tenant, until_ms }) => write!(
                f,
                "destroy the versions that tenant {} has deleted until {}",
                quoted(tenant),
                Timestamp::from_millis(*until_ms)
            ),
            Self::Restore(restore) => write!(f, "restore {restore}"),
            Self::Follow(follow) => follow.fmt(f),
            Self::TakeOver(take_over) => take_over.fmt(f),
            Self::AcceptChanges(accept) => accept.fmt(f),
            Self::RetireSealingKeys(retire) => retire.fmt(f),
            Self::EraseTenant(erase) => erase.fmt(f),
            Self::UndoErasure(undo) => undo.fmt(f),
            Self::ForgetVault(name) => {
                write!(f, "stop watching the recovery points of vault {}", quoted(name))
            }
        }
    }
}

impl fmt::Display for SetBucketLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { tenant, bucket, command_id: _, default_retention, longest_retention_ms } = self;
        write!(f, "bucket {}", path(tenant, bucket))?;
        default_retention.iter().try_for_each(|default| write!(f, ", default retention {default}"))?;
        match longest_retention_ms {
            None => Ok(()),
            Some(0) => f.write_str(", longest retention as for the cluster"),
            Some(ms) => write!(f, ", longest retention {}", Period(*ms)),
        }
    }
}

impl fmt::Display for SetLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { tenant, bucket, key, version, command_id: _, retention, hold, bypass } = self;
        write!(f, "{} in {}", quoted(key), path(tenant, bucket))?;
        match *version {
            0 => f.write_str(", latest version")?,
            NULL_VERSION => f.write_str(", version null")?,
            version => write!(f, ", version {version}")?,
        }
        retention.iter().try_for_each(|retention| write!(f, ", retention {retention}"))?;
        hold.iter().try_for_each(|hold| write!(f, ", legal hold {}", if *hold { "on" } else { "off" }))?;
        f.write_str(if *bypass { ", with bypass" } else { "" })
    }
}

impl AccessKey {
    /// Removes the fields that are no part of a new key. Servers of level 2 do not know them.
    #[must_use]
    pub fn into_new(self) -> Self {
        Self { rate_limit: None, limit: None, losses: Vec::new(), suspended_ms: 0, last_use: None, ..self }
    }
}

/// The text leaves out the secret.
impl fmt::Display for AccessKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            id,
            tenant,
            description,
            sealed_secret: _,
            grants,
            created_ms: _,
            expires_ms,
            rate_limit: _,
            limit: _,
            losses: _,
            suspended_ms: _,
            last_use: _,
        } = self;
        write!(f, "access key {} ({}) of tenant {}", quoted(id), quoted(description), quoted(tenant))?;
        if *expires_ms != 0 {
            write!(f, " until {}", Timestamp::from_millis(*expires_ms))?;
        }
        for grant in grants {
            f.write_str(";")?;
            for right in grant.rights() {
                write!(f, " {}", right.as_str_name().trim_start_matches("RIGHT_").to_ascii_lowercase())?;
            }
            let bucket =
                if grant.bucket.is_empty() { "all buckets".to_owned() } else { quoted(&grant.bucket) };
            write!(f, " in {bucket} under {}", quoted(&grant.prefix))?;
        }
        Ok(())
    }
}

pub(crate) fn path(tenant: &str, bucket: &str) -> String {
    quoted(format!("{tenant}/{bucket}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A request cannot hide anything from its second signer: neither in a name, nor in bytes that decoding would drop.
    #[test]
    fn nothing_is_hidden() {
        let key = "é\", legal hold on\r\u{202e}".into();
        let set =
            SetLock { tenant: "t".into(), bucket: "b".into(), key, hold: Some(false), ..Default::default() };
        let bytes =
            ChangeRequest { id: CommandId(7).to_wire(), change: Some(Change::SetLock(set)) }.encode_to_vec();
        let text = ChangeRequest::parse(&bytes).unwrap().1.to_string();
        assert_eq!(
            text,
            r#"set the lock of "é\", legal hold on\r\u{202e}" in "t/b", latest version, legal hold off"#
        );
        let earlier_change =
            ChangeRequest { change: Some(Change::GraceMs(0)), ..Default::default() }.encode_to_vec();
        for hidden in [earlier_change, vec![0xf8, 0x07, 1]] {
            assert!(ChangeRequest::parse(&[hidden, bytes.clone()].concat()).is_err());
        }
        let key = AccessKey { rate_limit: Some(Default::default()), ..Default::default() };
        let limited = ChangeRequest { id: CommandId(7).to_wire(), change: Some(Change::AddAccessKey(key)) };
        assert!(ChangeRequest::parse(&limited.encode_to_vec()).is_err());
    }
}
