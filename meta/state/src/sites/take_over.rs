//! A vault turns one recovery point of each collection into its own tenants and buckets. They share the bytes of the copies.
//!
//! Each copy ends with an empty point, so the history expires after its usual retention. The rows of a point may contradict each
//! other if the source was hostile. Such rows are adjusted and never refused, since a take-over cannot be undone halfway.

use std::collections::BTreeSet;
use std::ops::Bound;

use bytes::Bytes;
use env::KvRead;
use proto::limits::{NULL_VERSION, SUSPECTS_MAX, VERSIONS_PER_MS_MAX};
use proto::recovery::Sifted;
use proto::wire::{self, Collection, CopyHead, ObjectRow, SitePhase, TenantTime, Versioning, Walk};
use proto::{BucketId, ErrorCode, TenantName, Timestamp};

use super::keys;
use super::points::{complete, point_as_of};
use super::rows::{copies, from_copy, has_same_content, name_of, to_copy};
use crate::db::error::{Result, invalid, refuse};
use crate::db::tables as t;
use crate::db::tx::{Tx, decode};
use crate::guards::audit::Act;
use crate::sites::SiteLayer;
use crate::versions::contents::share;
use crate::versions::older::find_version;

/// New versions begin this far above the highest copied one, for a source whose numbers are ahead of the vault's clock.
const VERSIONS_UNSEEN: u64 = 1 << 28;

/// The points that one collection gets. Each is `None` if the collection did not exist yet.
struct Choice {
    versions: Option<u64>,
    /// The point of its settings and access keys.
    records: Option<u64>,
    /// The changes that are left out.
    without: Option<TenantTime>,
}

impl SiteLayer {
    pub(crate) fn begin_take_over(
        &mut self,
        tx: &mut Tx<'_>,
        take_over: wire::TakeOver,
        tenants: &[TenantTime],
    ) -> Result<()> {
        self.following()?;
        self.check_tenant_times(take_over, tenants)?;
        let versions_total = self.versions_as_of(&tx.view(), take_over.as_of_ms, tenants)?;
        if take_over.is_final {
            self.check_nothing_later(take_over.as_of_ms)?;
        }
        let first = self.number_versions_above(tx, self.vault().highest_version);
        self.begin_phase(tx, SitePhase::TakingOver);
        // The copied tenants keep the times of their creation, but their counts stay at the source.
        self.note_uncounted(tx, 0..tx.now.as_millis());
        self.begin_taking_keys(tx);
        let walk =
            Walk { collection: self.copy_after(Collection::default()), versions_total, ..Default::default() };
        self.change_vault(tx, |vault| {
            (vault.take_over, vault.walk, vault.highest_version, vault.pull) =
                (Some(take_over), Some(walk), first, None);
            vault.tenant_times = tenants.to_vec();
        });
        Ok(())
    }

    /// Lets all further versions get higher numbers than those of another cluster. Returns the number below the first of them.
    pub(super) fn number_versions_above(&mut self, tx: &Tx<'_>, highest: u64) -> u64 {
        // The source has given numbers to puts that never arrived. All of them are below the number that follows from the time.
        let by_time = tx.now.as_millis().saturating_mul(VERSIONS_PER_MS_MAX);
        let first = by_time.max(highest.saturating_add(VERSIONS_UNSEEN)).max(tx.version.0);
        self.totals.version_base = self.totals.version_base.saturating_add(first - tx.version.0);
        first
    }

    fn check_tenant_times(&self, take_over: wire::TakeOver, tenants: &[TenantTime]) -> Result<()> {
        let mut names = BTreeSet::new();
        for TenantTime { tenant, authors, .. } in tenants {
            tenant.parse::<TenantName>()?;
            if self.heads_of(tenant).next().is_none() {
                return Err(refuse(
                    ErrorCode::NoSuchTenant,
                    format!("the vault has no copy of tenant {tenant}"),
                ));
            }
            if !names.insert(tenant) || authors.len() > SUSPECTS_MAX {
                return Err(invalid(format!(
                    "tenant {tenant} has one time, and at most {SUSPECTS_MAX} authors"
                )));
            }
        }
        if take_over.is_final && !tenants.is_empty() {
            return Err(invalid("a final take-over loses nothing, so no tenant has a time of its own"));
        }
        Ok(())
    }

    /// The second operator may approve a day after the first one has compared both sites.
    fn check_nothing_later(&self, as_of_ms: u64) -> Result<()> {
        let is_current = |head: &CopyHead| {
            let position = head.bookmark.as_ref().map_or(0, |bookmark| bookmark.position);
            !head.has_changes()
                && head.recovery_point().is_some_and(|point| point.completed_ms <= as_of_ms)
                && head.lag.as_ref().is_none_or(|lag| lag.position <= position)
        };
        let has_gap = |copy: &&wire::TenantCopy| {
            copy.gap_ms != 0 && self.heads_of(&copy.tenant).any(|head| head.missing > 0)
        };
        if let Some(wire::TenantCopy { tenant, .. }) = self.sites.tenants.values().find(has_gap) {
            let sentence = format!(
                "the copy lacks versions of tenant {tenant}: restart the puller to ask for them again, or give them up with `clusterctl vault accept {tenant}`"
            );
            return Err(refuse(ErrorCode::PreconditionFailed, sentence));
        }
        let changed = self.sites.heads.iter().find(|(name, head)| !name.is_audit() && !is_current(head));
        changed.map_or(Ok(()), |(name, _)| {
            let sentence = format!("the source has changed {name} since the request: freeze its tenants, and request the take-over again");
            Err(refuse(ErrorCode::PreconditionFailed, sentence))
        })
    }

    fn versions_as_of(&self, kv: &dyn KvRead, common_ms: u64, tenants: &[TenantTime]) -> Result<u64> {
        let mut versions = None::<u64>;
        for head in self.sites.heads.values().filter(|head| !head.collection().is_audit()) {
            let own = tenants.iter().find(|it| it.tenant == head.collection().tenant);
            // A recovery that leaves changes out needs the rows from before them.
            let as_of_ms = own.map_or(common_ms, |own| own.as_of_ms);
            let time = Timestamp::from_millis(as_of_ms);
            match point_as_of(kv, head, as_of_ms)? {
                Some(point) => {
                    versions = Some(versions.unwrap_or(0).saturating_add(point.summary().versions))
                }
                None if head.expired == 0 || point_as_of(kv, head, u64::MAX)?.is_none() => {}
                None => {
                    let sentence = format!(
                        "the point of {} as of {time} has expired: choose a later time",
                        head.collection()
                    );
                    return Err(refuse(ErrorCode::PreconditionFailed, sentence));
                }
            }
        }
        if tenants.iter().any(|own| !own.authors.is_empty()) {
            // The authors' tenants get later points, which may have more versions.
            let newest = self.sites.heads.values().flat_map(CopyHead::recovery_point);
            versions = Some(newest.map(|point| point.summary().versions).fold(0, u64::saturating_add));
        }
        versions.ok_or_else(|| {
            let time = Timestamp::from_millis(common_ms);
            refuse(ErrorCode::PreconditionFailed, format!("the vault had no recovery point at {time}"))
        })
    }

    /// The audit log has the first name, so it is never taken over.
    fn copy_after(&self, name: Collection) -> Option<Collection> {
        self.sites.heads.range((Bound::Excluded(name), Bound::Unbounded)).next().map(|(name, _)| name.clone())
    }

    pub(super) fn continue_take_over(&mut self, tx: &mut Tx<'_>, rows_max: usize) -> Result<()> {
        let mut walk = self.vault().walk.clone().unwrap_or_default();
        let Some(of) = walk.collection.clone() else {
            self.change_vault(tx, |vault| vault.set_phase(SitePhase::Serving));
            if self.vault().take_over.is_some_and(|take_over| take_over.freezes) {
                let actor = wire::Actor { identity: "the take-over".to_owned(), ..Default::default() };
                for tenant in Vec::from_iter(self.tenant_rows().keys().cloned()) {
                    self.freeze_tenant(tx, &tenant, actor.clone(), actor.identity.clone())?;
                }
            }
            let detail = format!("versions {}, skipped {}", walk.versions_done, walk.versions_skipped);
            return Ok(self.record(tx, None, Act::new("end-take-over", detail))?);
        };
        let mut head = self.head_or_new(&of);
        if walk.after.is_none() && head.has_changes() {
            complete(tx, &mut head, None);
        }
        let choice = self.choose_points(&tx.view(), &head)?;
        let rows;
        (rows, walk.after) = copies(&tx.view(), &of, walk.after.as_ref(), rows_max)?;
        for (key, mut row) in rows {
            let stay = row.stay.unwrap_or_default();
            if !of.is_bucket() && key.is_empty() {
                self.install_keys(tx, &of.tenant, &row, choice.records.unwrap_or(0))?;
            }
            if row.version != 0 {
                self.take_version(tx, &of, &choice, (&key, &mut row), &mut walk)?;
            } else if choice.records.is_some_and(|point| stay.includes(point)) {
                self.install_record(tx, &of, &key, row.inline.clone())?;
            }
            if stay.left == 0 {
                self.leave(tx, &mut head, &key, row)?;
            }
        }
        if walk.after.is_none() {
            complete(tx, &mut head, None);
            if !of.is_bucket() {
                self.end_served_tenant(tx, &of.tenant)?;
            }
            (walk.collection, walk.newer_key) = (self.copy_after(of), Bytes::new());
            walk.sieve = None;
        }
        self.put_head(tx, CopyHead { bookmark: None, ..head });
        self.change_vault(tx, |vault| vault.walk = Some(walk));
        Ok(())
    }

    fn time_of(&self, tenant: &str) -> Option<&TenantTime> {
        self.vault().tenant_times.iter().find(|it| it.tenant == tenant)
    }

    fn choose_points(&self, kv: &dyn KvRead, head: &CopyHead) -> Result<Choice> {
        let common_ms = self.vault().take_over.unwrap_or_default().as_of_ms;
        let own = self.time_of(&head.collection().tenant);
        let point = point_as_of(kv, head, own.map_or(common_ms, |own| own.points_ms(common_ms)))?;
        let versions = point.map(|point| point.number);
        let mut choice = Choice { versions, records: versions, without: None };
        if let Some(own) = own.filter(|own| !own.authors.is_empty() && head.collection().is_bucket()) {
            let earlier = point_as_of(kv, head, own.settings_ms())?.filter(|point| !point.is_empty());
            choice.records = earlier.map(|point| point.number).or(versions);
            choice.without = Some(own.clone());
        }
        Ok(choice)
    }

    /// Installs a row of any point, if the tenant gets it.
    fn take_version(
        &mut self,
        tx: &mut Tx<'_>,
        of: &Collection,
        choice: &Choice,
        (key, copy): (&Bytes, &mut ObjectRow),
        walk: &mut Walk,
    ) -> Result<()> {
        let Some(point) = choice.versions else { return Ok(()) };
        let fate = match &choice.without {
            Some(without) => {
                let row = wire::CopyRow { stay: copy.stay, ..to_copy(key, copy) };
                walk.sieve.get_or_insert_default().sift(&row, point, without)
            }
            None if copy.stay.unwrap_or_default().includes(point) => Sifted::Kept,
            None => Sifted::Absent,
        };
        match fate {
            Sifted::Absent => Ok(()),
            _ if copy.is_missing => {
                walk.versions_skipped += 1;
                Ok(())
            }
            Sifted::Kept => self.install_version(tx, of, copy.decided_ms, (key, copy), walk),
            Sifted::Revived => self.install_version(tx, of, tx.now.as_millis(), (key, copy), walk),
        }
    }

    fn install_tenant(&mut self, tx: &mut Tx<'_>, tenant: &str) -> Result<()> {
        self.add_tenant(tx, tenant)?;
        // The versions that the source had deleted are not here, so a restore to an earlier time would be incomplete.
        let now_ms = tx.now.as_millis();
        self.change_ledger(tx, tenant, |ledger| ledger.complete_from_ms = now_ms);
        Ok(())
    }

    fn install_bucket(&mut self, tx: &mut Tx<'_>, of: &Collection) -> Result<BucketId> {
        if self.bucket(&of.tenant, &of.bucket).is_err() {
            let profile =
                self.profile_for_bucket(self.vault().follow.as_ref().map_or("", |follow| &follow.profile))?.0;
            self.install_tenant(tx, &of.tenant)?;
            self.add_bucket(
                tx,
                &of.tenant,
                wire::BucketRow { name: of.bucket.clone(), profile, ..Default::default() },
            )?;
        }
        Ok(BucketId(self.bucket(&of.tenant, &of.bucket)?.id))
    }

    fn install_record(&mut self, tx: &mut Tx<'_>, of: &Collection, key: &Bytes, record: Bytes) -> Result<()> {
        if !of.is_bucket()
            && key.is_empty()
            && decode::<wire::TenantRecord>(t::COPIES, record.clone())?.is_removed
        {
            return Ok(());
        }
        self.install_tenant(tx, &of.tenant)?;
        if of.is_bucket() {
            let (id, record) =
                (self.install_bucket(tx, of)?, decode::<wire::BucketRecord>(t::COPIES, record)?);
            // The points of two tenants may be of different times, between which a short name has passed to another bucket.
            let has_short_name = record.has_short_name && self.short_name_holder(&of.bucket).is_none();
            self.change_bucket(tx, id, |row| {
                row.allows_public = record.allows_public;
                row.routine = record.routine;
                row.has_short_name |= has_short_name;
                row.set_versioning(if record.lock.is_some() {
                    Versioning::Enabled
                } else {
                    record.versioning()
                });
                (row.created_ms, row.quota, row.is_quota_of_tenant) =
                    (record.created_ms, record.quota, record.is_quota_of_tenant);
                row.lock =
                    record.lock.map(|lock| wire::BucketLock { retained_until_ms: 0, holds: 0, ..lock });
            })?;
            self.put_settings(tx, id, &record.settings.unwrap_or_default())?;
        } else if key.is_empty() {
            let wire::TenantRecord {
                created_ms,
                quota,
                rate_limit,
                limit,
                alarm_percent,
                keys: _,
                sealing: _,
                is_removed: _,
                advised_undo: _,
            } = decode(t::COPIES, record)?;
            let row = wire::TenantRow { created_ms, quota, rate_limit, ..self.tenant(&of.tenant)?.clone() };
            self.put_tenant_row(tx, row);
            self.change_ledger(tx, &of.tenant, |ledger| {
                (ledger.limit, ledger.alarm_percent) = (limit, alarm_percent)
            });
        } else if wire::Author::has_record_key(key) {
            let author: wire::Author = decode(t::COPIES, record)?;
            tx.put(t::AUTHORS, t::author_key(&of.tenant, author.id()), &author);
        } else if !self.vault().take_over.unwrap_or_default().without_access_keys {
            let mut key: wire::AccessKey = decode(t::COPIES, record)?;
            if self.time_of(&of.tenant).is_some_and(|own| own.distrusts(&key.id, key.created_ms)) {
                key.suspended_ms = tx.now.as_millis();
            }
            // The points of two tenants may be of different times, between which an id was used again.
            if self.access_key_rows().get(&key.id).is_none_or(|other| other.created_ms < key.created_ms) {
                self.put_access_key(tx, key);
            }
        }
        Ok(())
    }

    /// The versions of a key come from the newest to the oldest.
    fn install_version(
        &mut self,
        tx: &mut Tx<'_>,
        of: &Collection,
        decided_ms: u64,
        (key, copy): (&Bytes, &mut ObjectRow),
        walk: &mut Walk,
    ) -> Result<()> {
        let bucket = self.install_bucket(tx, of)?;
        let mut row = ObjectRow { decided_ms, ..from_copy(&to_copy(key, copy)) };
        let is_older = walk.newer_key == *key;
        if is_older {
            row.named |= find_version(&tx.view(), bucket, key, NULL_VERSION)?.is_some();
            row.replaced_ms = if row.is_marker { 0 } else { walk.newer_ms };
        }
        // This cluster may have deleted the same version while it served, and a version is never both present and deleted.
        let place = t::deleted_key(&of.tenant, &of.bucket, key, row.version);
        match tx.row::<ObjectRow>(t::DELETED, &place)? {
            Some(mut deleted) if has_same_content(&deleted, &row) => {
                row.arrived_ms = deleted.arrived_ms;
                self.take_deleted(tx, &of.tenant, place, &deleted);
                share(tx, &mut deleted, &mut row)?;
                self.discard(tx, &deleted)?;
            }
            Some(_) => {
                walk.versions_skipped += 1;
                return Ok(());
            }
            None => {
                share(tx, copy, &mut row)?;
                tx.put(t::COPIES, keys::copy(of, &name_of(key, copy)), copy);
            }
        }
        let needed = match self.versioning(bucket) {
            _ if row.lock() != wire::Lock::default() => Versioning::Enabled,
            Versioning::Never if is_older || row.named || row.is_marker => Versioning::Suspended,
            present => present,
        };
        if needed != self.versioning(bucket) {
            self.change_bucket(tx, bucket, |row| row.set_versioning(needed))?;
        }
        (walk.newer_key, walk.newer_ms, walk.versions_done) =
            (key.clone(), row.modified_ms, walk.versions_done + 1);
        self.insert_version(tx, bucket, key, &row)
    }
}
