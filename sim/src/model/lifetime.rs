//! The earliest time at which a version may go. Holds, retentions and expiry rules decide when it leaves its bucket. The grace
//! period decides when it is destroyed. A freeze stops both. All these times are without the time that is held back.

use bytes::Bytes;
use proto::ErrorCode::*;
use proto::wire::{self, ExpiryRule, Hold, LockMode, OnFullDisks, RuleOrigin};

use super::authors::origin_at;
use super::losses::Way;
use super::state::{Name, Upload, Version};
use super::step::{Ruled, Step};
use super::{State, made_ms};

const NEVER: u64 = u64::MAX;
/// One purge destroys all versions that are due, if the cluster has fewer deleted versions than this.
const PURGED_AT_ONCE: usize = 500;
/// The most tenants that one purge names.
const PURGED_TENANTS_MAX: usize = 32;

impl Version {
    pub(super) fn is_held(&self) -> bool {
        [Hold::Set, Hold::SetByOperator].contains(&self.lock.hold())
    }

    /// The time from which the version may be deleted.
    pub(crate) fn unlocked_ms(&self, bypass: bool) -> u64 {
        match self.lock.retention.unwrap_or_default() {
            _ if self.is_held() => NEVER,
            retention if bypass && retention.mode() == LockMode::Governance => 0,
            retention => retention.until_ms,
        }
    }
}

impl State {
    pub(super) fn is_locked(&self, version: &Version, bypass: bool) -> bool {
        self.retention_ms() < version.unlocked_ms(bypass)
    }

    /// The retention of a version. It is empty once it has ended.
    pub(super) fn retention(&self, version: &Version) -> wire::Retention {
        version.lock.retention.filter(|it| self.retention_ms() < it.until_ms).unwrap_or_default()
    }

    /// Whether the expiry and the purge of a tenant are stopped.
    pub(super) fn is_stopped(&self, tenant: &str) -> bool {
        self.is_frozen(tenant) || self.restore_of(tenant).is_some()
    }

    fn rules_for<'a>(
        &'a self,
        bucket: u32,
        key: &'a Bytes,
    ) -> impl Iterator<Item = (&'a ExpiryRule, RuleOrigin)> {
        let settings = self.settings.get(&bucket).filter(|_| !self.is_stopped(self.names(bucket).0));
        settings
            .into_iter()
            .flat_map(|it| {
                it.expiry.iter().enumerate().map(move |(place, rule)| (rule, origin_at(it, place)))
            })
            .filter(|(rule, _)| !rule.is_off && key.starts_with(&rule.prefix))
    }

    /// The time from which a rule deletes the version.
    pub(crate) fn expiry_ms(&self, name: &Name, version: &Version) -> u64 {
        self.expiries(name, version).into_iter().map(|(due_ms, _)| due_ms).min().unwrap_or(NEVER)
    }

    /// That time for each rule that selects the version, with the origin of the rule.
    fn expiries(&self, name: &Name, version: &Version) -> Vec<(u64, RuleOrigin)> {
        let selects = |rule: &ExpiryRule| {
            rule.tags.iter().all(|(tag, value)| version.tags.get(tag) == Some(value))
                && rule.larger_than.is_none_or(|size| version.plain_size() > size)
                && rule.smaller_than.is_none_or(|size| version.plain_size() < size)
        };
        let of_key = || self.versions_of(name.0, &name.1);
        let due_ms = |rule: &ExpiryRule| match of_key().take_while(|(other, _)| *other != name).count() {
            0 if version.is_marker && of_key().count() > 1 => NEVER,
            0 if version.is_marker && rule.markers => 0,
            0 => after(version.modified_ms, rule.after_ms).min(after(0, rule.from_ms)),
            newer if newer <= rule.older_kept as usize => NEVER,
            _ => after(version.replaced_ms.max(version.modified_ms), rule.older_after_ms)
                .max(version.unlocked_ms(false)),
        };
        let rules = self.rules_for(name.0, &name.1).filter(|(rule, _)| selects(rule));
        rules.map(|(rule, origin)| (due_ms(rule), origin)).collect()
    }

    /// The time from which a rule aborts the upload.
    pub(crate) fn abort_ms(&self, id: &Bytes, upload: &Upload) -> u64 {
        let rules = self.rules_for(upload.bucket, &upload.key);
        rules.map(|(rule, _)| after(made_ms(id), rule.uploads_after_ms)).min().unwrap_or(NEVER)
    }

    /// The time from which a deleted version may be destroyed, unless disks are full.
    pub(crate) fn purge_ms(&self, tenant: &str, deleted_ms: u64) -> u64 {
        let (thawed_ms, ordered_ms) =
            self.watches.get(tenant).map_or((0, 0), |it| (it.thawed_ms, it.purge_until_ms));
        if deleted_ms <= ordered_ms {
            0
        } else if self.is_stopped(tenant) {
            NEVER
        } else {
            deleted_ms.max(thawed_ms).saturating_add(self.safeguards().grace_ms)
        }
    }
}

/// In a rule, the period 0 means never.
fn after(since_ms: u64, period_ms: u64) -> u64 {
    if period_ms == 0 { NEVER } else { since_ms.saturating_add(period_ms) }
}

impl Step<'_> {
    /// Takes a version out of its bucket, and begins its grace period.
    pub(super) fn retire(&mut self, name: &Name) {
        // No client has seen a version that its own command deletes.
        let Some(version) = self.state.versions.remove(name).filter(|_| name.2 != self.index) else { return };
        if !version.is_marker {
            self.lose(name.0, name.2, &version);
        }
        let path = self.state.path(name);
        if self.state.safeguards().grace_ms > 0 || self.state.is_stopped(&path.0) {
            let deleted = Version { deleted_ms: self.state.now_ms, deleted_by: self.notes.author, ..version };
            self.state.deleted.insert(path, deleted);
        }
    }

    /// An undelete works during a freeze and above a quota, and its replacements are no losses.
    pub(super) fn undelete(&mut self, undelete: &wire::Undelete) -> Ruled {
        let bucket = self.bucket(&undelete.tenant, &undelete.bucket)?;
        self.decide()?;
        self.notes.author = self.state.id_of(&self.certificate());
        for asked in &undelete.versions {
            let name = (bucket.id, asked.key.clone(), asked.version);
            let current = self.state.find(bucket.id, &asked.key, 0).map_or(0, |(name, _)| name.2);
            let old = self.state.versions.get(&name).or(self.state.deleted.get(&self.state.path(&name)));
            if let Some(old) =
                old.filter(|old| !old.is_marker && current == asked.replaces && current != asked.version)
            {
                self.add_version(&bucket, &asked.key, old.content());
            }
        }
        self.notes.losses.clear();
        self.notes.bucket_of_new_key = None;
        Ok(())
    }

    /// Only the rules decide, whatever the leader has named. A loss belongs to the author of the oldest rule that causes it.
    pub(super) fn expire(&mut self, expire: &wire::Expire) -> Ruled {
        let Some(bucket) = self.state.buckets.get(&expire.bucket).cloned() else { return Ok(()) };
        let tenant = self.state.names(bucket.id).0.to_owned();
        self.notes.permitted.extend(self.state.is_frozen(&tenant).then_some(Locked));
        self.notes.tenant = tenant;
        self.decide()?;
        for wire::VersionName { key, version: number } in &expire.versions {
            let name = (bucket.id, key.clone(), *number);
            let Some(version) = self.state.versions.get(&name) else { continue };
            let mut expiries = self.state.expiries(&name, version);
            expiries.retain(|(due_ms, _)| *due_ms <= self.state.retention_ms());
            let Some((_, origin)) = expiries.iter().min_by_key(|(_, origin)| origin.set_ms) else { continue };
            self.notes.author = match origin.author {
                0 => self.state.id_of_part(wire::Actor::EXPIRY_RULES),
                author => author,
            };
            self.notes.rule_authors.insert(self.notes.author);
            let is_current = self.state.find(bucket.id, key, 0).is_some_and(|current| current.0 == name);
            let id = if is_current { 0 } else { version.id(*number) };
            self.losing(Way::Expired, |step| step.delete_version(&bucket, key, id));
        }
        let named = self.state.open_uploads(bucket.id).filter(|(id, _)| expire.uploads.contains(id));
        let due = Vec::from_iter(
            named.filter(|(id, it)| self.state.abort_ms(id, it) <= self.state.now_ms).map(|it| it.0.clone()),
        );
        self.follow_aborts(|id, _| due.contains(id));
        Ok(())
    }

    /// A purge that names tenants leaves the others alone.
    pub(super) fn purge(&mut self, purge: &wire::Purge) -> Ruled {
        self.needs_protection();
        let of_nodes = self.state.signed_times(&purge.full, "node/", |_| true).first().copied();
        let full_ms = of_nodes.max(self.state.seconded_ms(&purge.full));
        self.refuse_if(
            full_ms.is_none() && !purge.full.is_empty(),
            InvalidRequest,
            "only the leader says that space is short",
        );
        self.refuse_if(purge.tenants.len() > PURGED_TENANTS_MAX, InvalidRequest, "it names too many tenants");
        self.decide()?;
        let must_finish = !self.is_counting() && self.state.deleted.len() < PURGED_AT_ONCE;
        let state = &*self.state;
        let is_due = |tenant: &str, ms: u64| state.purge_ms(tenant, ms) <= state.retention_ms();
        let purges_early = state.safeguards().on_full_disks() != OnFullDisks::RefuseWrites;
        let may_go = |tenant: &str, ms: u64| {
            let is_meant = purge.tenants.is_empty() || purge.tenants.iter().any(|named| named == tenant);
            let may_go_early = purges_early && !state.is_stopped(tenant) && Some(ms) <= full_ms;
            is_meant && (is_due(tenant, ms) || may_go_early)
        };
        let mut is_early = false;
        for (path, version) in &state.deleted {
            let (tenant, deleted_ms) = (&path.0, version.deleted_ms);
            if self.found.deleted.contains_key(path) {
                ensure!(!must_finish || !may_go(tenant, deleted_ms), "{path:?} is not purged: {version:?}");
            } else {
                ensure!(
                    may_go(tenant, deleted_ms),
                    "{path:?} must stay until {}",
                    state.purge_ms(tenant, deleted_ms)
                );
                let is_noted =
                    self.after.ledger(tenant).is_none_or(|ledger| ledger.complete_from_ms >= deleted_ms);
                ensure!(is_noted, "a restore would not warn that {path:?} is purged");
                is_early |= !is_due(tenant, deleted_ms);
            }
        }
        for wire::Ledger { tenant, complete_from_ms, .. } in self.after.ledgers() {
            let is_same =
                self.before.ledger(tenant).is_none_or(|old| old.complete_from_ms == *complete_from_ms);
            ensure!(
                is_same || may_go(tenant, *complete_from_ms),
                "the earlier settings of {tenant} are purged too soon"
            );
        }
        self.notes.acts.extend(is_early.then_some("purge-early"));
        let State { deleted, watches, tenants, .. } = &mut *self.state;
        deleted.retain(|path, _| self.found.deleted.contains_key(path));
        // A deleted tenant keeps its freeze and its limit as long as its versions.
        watches.retain(|name, _| {
            self.found.watches.contains_key(name)
                || tenants.contains_key(name)
                || deleted.keys().any(|path| path.0 == *name)
        });
        Ok(())
    }

    /// After the upgrade to level 3, the cluster first counts the deleted versions of each tenant.
    pub(super) fn is_counting(&self) -> bool {
        let counted: u64 = self.before.ledgers().map(|ledger| ledger.deleted_versions).sum();
        self.state.level >= 3 && counted < self.state.deleted.len() as u64
    }
}
