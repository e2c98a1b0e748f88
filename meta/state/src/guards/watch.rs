//! Watches each change of a tenant, from level 3 on. `docs/operators/emergencies/attack-on-a-tenant.md` describes the effects for operators.
//!
//! An intruder uses the same commands as the tenant's programs, so no single handler can be trusted to notice an attack. Instead, each
//! handler runs between two steps. [`begin_watch`](GuardLayer::begin_watch) asks the [freeze](super::freeze), and names the author.
//! [`end_watch`](GuardLayer::end_watch) keeps the replaced settings, and counts the [activity](super::activity) and the
//! [losses](super::losses). So an alarm or a limit takes effect in the same entry of the log, on all servers.

use proto::commands::AuditContext;
use proto::{BucketId, TaskId, wire};
use wire::command::Action;

use crate::db::error::Result;
use crate::db::tally::Tally;
use crate::db::tx::Tx;
use crate::guards::GuardLayer;
use crate::guards::activity::Judging;
use crate::versions::history::{self, BucketState};

/// The way in which a command changes a tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect<'a> {
    /// It adds objects or parts, or changes their tags or ACLs.
    Writes,
    /// It deletes or completes, or weakens a lock. It needs no further space.
    Removes,
    /// An operator brings versions back from a vault.
    Restores,
    /// It makes a lock stronger.
    Locks,
    /// It creates a bucket, or changes its settings.
    Configures(&'a str),
    /// It ends the public access to a bucket.
    Withdraws(&'a str),
    /// It deletes this bucket, or all buckets if the name is empty.
    DeletesBuckets(&'a str),
    /// It creates an access key.
    AddsKey,
    /// An operator changes a limit, or takes a right away.
    Administers,
    /// The cluster goes on with a deletion that was accepted earlier.
    Continues,
}

/// A change of a tenant between its admission and its record.
pub(crate) struct Watch {
    tenant: String,
    actor: wire::Actor,
    /// The buckets that the command may change, as they were before it.
    buckets: Vec<(String, BucketState)>,
    /// The entry for the history. Changes of objects have none, since their versions tell the story.
    event: Option<wire::Event>,
    /// The event concerns the tenant itself, and not only its buckets.
    is_of_tenant: bool,
    judging: Judging,
    /// The rows that the command had written before its handler.
    rows_before: u64,
}

/// The tenant in whose name a request writes, if that takes space on disks or metadata servers.
pub fn writing_tenant(action: &Action) -> Option<&str> {
    let (tenant, effect) = requested_effect(action)?;
    matches!(effect, Effect::Writes | Effect::Configures(_)).then_some(tenant)
}

/// Whether the action changes a tenant, so that its command has to name the caller.
pub fn changes_a_tenant(action: &Action) -> bool {
    requested_effect(action).is_some() || matches!(action, Action::PortalAct(_) | Action::ManagePortal(_))
}

fn requested_effect(action: &Action) -> Option<(&str, Effect<'_>)> {
    Some(match action {
        Action::CommitObject(wire::CommitObject { tenant, .. })
        | Action::CopyObject(wire::CopyObject { tenant, .. })
        | Action::CreateUpload(wire::CreateUpload { tenant, .. })
        | Action::SetObjectAccess(wire::SetObjectAccess { tenant, .. })
        | Action::SetObjectTags(wire::SetObjectTags { tenant, .. }) => (tenant, Effect::Writes),
        Action::DeleteObject(wire::DeleteObject { tenant, .. })
        | Action::DeleteObjects(wire::DeleteObjects { tenant, .. })
        | Action::CompleteUpload(wire::CompleteUpload { tenant, .. })
        | Action::AbortUpload(wire::AbortUpload { tenant, .. })
        | Action::SetLock(wire::SetLock { tenant, bypass: true, .. }) => (tenant, Effect::Removes),
        Action::ImportVersions(import) => {
            (&import.tenant, if import.is_restore { Effect::Restores } else { Effect::Writes })
        }
        Action::ReturnVersions(order) => (&order.collection.as_ref()?.tenant, Effect::Restores),
        Action::SetLock(set) => (&set.tenant, Effect::Locks),
        Action::SetBucket(set) if set.is_withdrawal() => (&set.tenant, Effect::Withdraws(&set.bucket)),
        Action::CreateBucket(wire::CreateBucket { tenant, bucket, .. })
        | Action::SetBucket(wire::SetBucket { tenant, bucket, .. })
        | Action::SetBucketLock(wire::SetBucketLock { tenant, bucket, .. }) => {
            (tenant, Effect::Configures(bucket))
        }
        Action::DeleteBucket(delete) => (&delete.tenant, Effect::DeletesBuckets(&delete.bucket)),
        Action::DeleteTenant(delete) => (&delete.tenant, Effect::DeletesBuckets("")),
        Action::BeginTask(begin) if begin.kind().is_deletion() => {
            let is_tenant = begin.kind() == wire::TaskKind::DeleteTenant;
            (&begin.tenant, Effect::DeletesBuckets(if is_tenant { "" } else { &begin.bucket }))
        }
        Action::AddAccessKey(add) => (&add.key.as_ref()?.tenant, Effect::AddsKey),
        Action::SetTenant(wire::SetTenant { tenant, .. })
        | Action::SetLossRules(wire::SetLossRules { tenant, .. }) => (tenant, Effect::Administers),
        _ => return None,
    })
}

impl GuardLayer {
    /// Admits a command that changes a tenant, and notes what [`end_watch`](Self::end_watch) needs. `None` for other commands.
    pub(crate) fn begin_watch(&self, tx: &mut Tx<'_>, action: &Action) -> Result<Option<Watch>> {
        if !self.has_ledgers() {
            return Ok(None);
        }
        let Some((tenant, effect)) = self.effect(action) else { return Ok(None) };
        let actor = self.actor(tx, action, tenant);
        self.admit(tx, tenant, effect, &actor)?;
        self.act_as(tx, &actor);

        let names = match effect {
            Effect::DeletesBuckets("") => self.bucket_names(tenant).collect(),
            Effect::Configures(bucket) | Effect::Withdraws(bucket) | Effect::DeletesBuckets(bucket) => {
                vec![bucket]
            }
            _ => Vec::new(),
        };
        let mut buckets = Vec::new();
        for name in names {
            buckets.push((name.to_owned(), self.bucket_state(tx, tenant, name)?));
        }

        let is_of_tenant =
            matches!(effect, Effect::AddsKey | Effect::Administers | Effect::DeletesBuckets(""));
        let mut event = None;
        if is_of_tenant || !buckets.is_empty() {
            let text = action.audit(AuditContext { by_operator: true, level: self.level() });
            event = text.map(|text| history::event(tx, actor.clone(), text.name, &text.detail));
        }
        let judging = if effect == Effect::Restores { Judging::Nothing } else { Judging::AlarmAndLimits };
        let rows_before = tx.rows_written;
        Ok(Some(Watch {
            tenant: tenant.to_owned(),
            actor,
            buckets,
            event,
            is_of_tenant,
            judging,
            rows_before,
        }))
    }

    /// Records the effects of a command whose handler has succeeded. Its losses may raise the alarm, or freeze the tenant.
    pub(crate) fn end_watch(&mut self, tx: &mut Tx<'_>, watch: Option<Watch>) -> Result<()> {
        let Some(Watch { tenant, actor, buckets, event, is_of_tenant, judging, rows_before }) = watch else {
            return Ok(());
        };
        // The activity notes its author once an hour, so a put does not have to look it up.
        if tx.tally == Tally::default() && tx.rows_written > rows_before {
            self.note_author(tx, &tenant, &actor)?;
        }
        if let Some(event) = event {
            for (bucket, before) in buckets {
                let Some(change) = self.remember_bucket_state(tx, &tenant, &bucket, before, &event)? else {
                    continue;
                };
                if self.has_authors() {
                    let tally = Tally { settings: 1, has_weakened: change.weakens, ..Tally::default() };
                    self.record_activity(tx, &tenant, &actor, &bucket, &tally)?;
                } else {
                    tx.tally.settings += 1;
                }
            }
            if is_of_tenant {
                self.remember_event(tx, &tenant, event)?;
            }
        }
        self.account_for(tx, &tenant, &actor, judging)
    }

    /// Counts the effects of a member's undelete like those of a client, since the member's account may be stolen.
    pub(crate) fn count_own_undelete(&mut self, tx: &mut Tx<'_>, tenant: &str) -> Result<()> {
        let member = caller(tx);
        let judging = if self.has_authors() && self.may_be_repairing(tenant, &member) {
            Judging::OnlyLimits
        } else {
            Judging::AlarmAndLimits
        };
        self.account_for(tx, tenant, &member, judging)
    }

    /// Counts a step of a restore that a member of the portal has begun, for the same reason.
    pub(crate) fn count_own_restore(
        &mut self,
        tx: &mut Tx<'_>,
        tenant: &str,
        member: &wire::Actor,
    ) -> Result<()> {
        if tx.tally.losses.is_empty() {
            return Ok(());
        }
        let judging =
            if self.may_be_repairing(tenant, member) { Judging::Nothing } else { Judging::AlarmAndLimits };
        self.account_for(tx, tenant, member, judging)
    }

    /// Whether only others have raised an alarm. The repair of an attack must not make the member a suspect.
    fn may_be_repairing(&self, tenant: &str, member: &wire::Actor) -> bool {
        let alarms = self.ledger(tenant).map_or(&[][..], wire::Ledger::alarms);
        !alarms.is_empty() && alarms.iter().all(|alarm| alarm.actor.as_ref() != Some(member))
    }

    /// The tenant that an action changes.
    pub(crate) fn changed_tenant<'a>(&'a self, action: &'a Action) -> Option<&'a str> {
        self.effect(action).map(|(tenant, _)| tenant)
    }

    /// Whether a freeze, or the suspension of the access key, may refuse the action.
    pub fn is_restricted(&self, action: &Action, access_key: &str) -> bool {
        self.changed_tenant(action).is_some_and(|tenant| self.is_frozen(tenant))
            || self.access_key_rows().get(access_key).is_some_and(|key| key.suspended_ms != 0)
    }

    fn effect<'a>(&'a self, action: &'a Action) -> Option<(&'a str, Effect<'a>)> {
        match action {
            Action::Expire(expire) => Some((self.names_of(BucketId(expire.bucket))?.0, Effect::Removes)),
            Action::Clear(clear) => {
                Some((self.tasks().get(TaskId(clear.task))?.tenant()?, Effect::Continues))
            }
            Action::DeleteAccessKey(wire::DeleteAccessKey { id, .. })
            | Action::SetAccessKey(wire::SetAccessKey { id, .. }) => {
                Some((&self.access_key_rows().get(id)?.tenant, Effect::Administers))
            }
            _ => requested_effect(action),
        }
    }

    /// A gateway may name any access key. Only a key of the tenant counts, so that the number of actors is bounded.
    fn actor(&self, tx: &Tx<'_>, action: &Action, tenant: &str) -> wire::Actor {
        let of_cluster = |identity: String| wire::Actor { identity, ..Default::default() };
        match action {
            Action::Expire(_) => of_cluster(wire::Actor::EXPIRY_RULES.to_owned()),
            Action::Clear(clear) => {
                let author = self.tasks().get(TaskId(clear.task)).and_then(|task| task.author.clone());
                author.unwrap_or_else(|| of_cluster(format!("task {}", clear.task)))
            }
            _ if self.access_key_rows().get(&tx.access_key).is_some_and(|key| key.tenant == tenant) => {
                wire::Actor { access_key: tx.access_key.clone(), ..Default::default() }
            }
            _ => caller(tx),
        }
    }
}

/// The member for whom the portal acts, or the certificate that has sent the command.
pub(crate) fn caller(tx: &Tx<'_>) -> wire::Actor {
    if !tx.person.is_empty() {
        return wire::Actor { identity: tx.person.clone(), ..Default::default() };
    }
    let is_valid = |holder: &wire::Holder| {
        holder.identity.parse::<proto::Identity>().is_ok() && holder.serial.len() <= proto::Serial::BYTES
    };
    let wire::Holder { identity, serial } = tx.caller.clone().filter(is_valid).unwrap_or_default();
    wire::Actor { identity, serial, access_key: String::new() }
}
