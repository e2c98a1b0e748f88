//! Checks all rows against each other, for drills of backups, tests and the simulator. This reads all rows, and keeps the extents in memory.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use env::{KvRead, Order, StorageError};
use placement::{AdminState, check_group};
use proto::{BucketId, ExtentId, GroupId, Level, TenantId, wire};

use crate::db::error::corrupt;
use crate::db::invariant::Invariant;
use crate::db::tables as t;
use crate::db::tx::{decode, for_each_row, row};
use crate::map::extents::{bytes_of, extent_id};
use crate::map::swaps::{all_evidence, evidence_key, uses_key};
use crate::sites::SiteLayer;
use crate::tenants::buckets::lacks_versioning;
use crate::tenants::charges;
use crate::versions::deleted::{deleted_row_bytes, row_bytes};
use crate::versions::uploads::PartCounts;

/// Recomputes every counter, follows every reference both ways, and compares memory with the rows. Each discrepancy is a
/// sentence. An empty result means that the state is consistent.
///
/// # Errors
///
/// Those of the store, and `Corrupt` when rows do not parse.
pub fn verify(state: &SiteLayer, kv: &dyn KvRead) -> Result<Vec<String>, StorageError> {
    let mut check = Check { state, wrong: Vec::new(), locks: BTreeMap::new() };
    check.memory(&SiteLayer::load(kv)?);
    check.groups();
    check.duties();
    let mut claims = Claims::new();
    let mut contents = check.contents(kv, &mut claims)?;
    check.deleted(kv, &mut claims, &mut contents)?;
    check.copies(kv, &mut claims, &mut contents)?;
    check.audit(kv)?;
    let counted = check.uploads(kv, &mut claims)?;
    check.objects(kv, &mut claims, contents, counted)?;
    check.locks();
    check.forwardings(kv, &mut claims)?;
    check.extents(kv, claims)?;
    check.garbage(kv)?;
    check.expect(|| "the charges of the tenants".into(), state.accounts(), &charges::recount(kv)?);
    for (table, gap) in state.gaps().ranges() {
        check.expect(
            || format!("rows in a gap of {table}"),
            kv.scan(table, &gap, Order::Ascending, 1)?,
            Vec::new(),
        );
    }
    Ok(check.wrong)
}

type Claims = BTreeMap<(GroupId, ExtentId), Claim>;

/// The row that an extent must have, by the object, part or content that names the extent.
#[derive(Clone)]
struct Claim {
    length: u64,
    /// `None` for an extent of a shared content, whose row names the object that had the content first.
    owner: Option<(BucketId, Bytes)>,
    /// The latest version that the extent's row may name.
    version: u64,
}

/// For each content, its bytes and its own count of objects.
type Contents = BTreeMap<Bytes, (u64, u32)>;

/// The counters of a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Counted {
    objects: u64,
    bytes: u64,
    older: u64,
    older_bytes: u64,
    upload_bytes: u64,
    upload_objects: u64,
}

struct Check<'a> {
    state: &'a SiteLayer,
    wrong: Vec<String>,
    /// The sums over the locks of each bucket that has a version with a lock.
    locks: BTreeMap<BucketId, wire::BucketLock>,
}

impl Check<'_> {
    fn expect<T: PartialEq + std::fmt::Debug>(&mut self, what: impl Fn() -> String, found: T, expected: T) {
        if found != expected {
            self.wrong.push(format!("{}: found {found:?}, expected {expected:?}", what()));
        }
    }

    /// Like `expect`, for an [invariant](crate::checks) that each command checks, too.
    fn expect_held<T: PartialEq + std::fmt::Debug>(
        &mut self,
        invariant: Invariant,
        what: impl Fn() -> String,
        found: T,
        expected: T,
    ) {
        self.expect(|| format!("{invariant}: {}", what()), found, expected);
    }

    /// Memory has the same content as a state that is loaded from the rows.
    fn memory(&mut self, loaded: &SiteLayer) {
        let state = self.state;
        self.expect(|| "totals".into(), &state.totals, &loaded.totals);
        self.expect(|| "accounts".into(), state.accounts(), loaded.accounts());
        self.expect(|| "tenants".into(), state.tenant_rows(), loaded.tenant_rows());
        self.expect(|| "access keys".into(), state.access_key_rows(), loaded.access_key_rows());
        for key in state.access_key_rows().values() {
            let known = state.tenant_rows().contains_key(&key.tenant);
            self.expect(|| format!("tenant {} of access key {}", key.tenant, key.id), known, true);
        }
        self.expect(|| "buckets".into(), state.bucket_rows(), loaded.bucket_rows());
        self.expect(|| "usage of tenants".into(), state.usage_by_tenant(), loaded.usage_by_tenant());
        self.expect(|| "bucket names".into(), state.bucket_ids(), loaded.bucket_ids());
        self.expect(|| "index of work".into(), state.work(), loaded.work());
        self.expect(|| "protection".into(), state.protection(), loaded.protection());
        self.expect(|| "signed changes".into(), state.requests(), loaded.requests());
        self.expect(|| "ledgers".into(), state.ledger_rows(), loaded.ledger_rows());
        self.expect(|| "sites".into(), state.site_rows(), loaded.site_rows());
        self.expect(|| "keys".into(), state.key_rows(), loaded.key_rows());
        self.expect(|| "upkeep".into(), state.upkeep(), loaded.upkeep());
        self.expect(|| "revocations".into(), state.revoked(), loaded.revoked());
        self.expect(|| "tasks".into(), state.tasks(), loaded.tasks());
        for (task, row) in loaded.tasks().all().zip(loaded.task_rows().all()) {
            self.expect(|| format!("the row of {task}"), row, &task.to_row());
        }
        self.expect(|| "bytes by group".into(), state.all_group_bytes(), loaded.all_group_bytes());
        self.expect(|| "replaced bytes".into(), state.replaced_bytes(), loaded.replaced_bytes());
        let maps = [state, loaded].map(|state| wire::Map::from(state.map()));
        self.expect(|| "map".into(), &maps[0], &maps[1]);
        let oldest = loaded.oldest_upload();
        if oldest.is_some() && state.oldest_upload().is_none_or(|known| Some(known) > oldest) {
            self.wrong.push(format!("oldest upload: {:?}, the rows have {oldest:?}", state.oldest_upload()));
        }
        let first = loaded.oldest_command();
        if first.is_some() && state.oldest_command().is_none_or(|oldest| Some(oldest) > first) {
            self.wrong.push(format!("oldest command: {:?}, the rows have {first:?}", state.oldest_command()));
        }
    }

    /// The flag of each group agrees with the validator.
    fn groups(&mut self) {
        let map = self.state.map();
        for group in map.groups().values() {
            let Some(profile) = map.profiles().get(&group.profile) else { continue };
            let below_policy = check_group(map, profile, &group.slots).is_err();
            self.expect(|| format!("group {} below policy", group.id), group.below_policy, below_policy);
        }
    }

    /// Retired disks are in no group, and disks that a task empties are not in service.
    fn duties(&mut self) {
        let map = self.state.map();
        for disk in map.disks().values() {
            let groups = map.groups_on(disk.id).count();
            if disk.duty == AdminState::Retired {
                self.expect(|| format!("groups of retired disk {}", disk.id), groups, 0);
            }
            let task = self.state.tasks().of_disk(disk.id);
            self.expect(
                || format!("disk {} in service, and emptied by a task", disk.id),
                disk.duty == AdminState::InService && task.is_some(),
                false,
            );
        }
        let slots = map.groups().values().flat_map(|group| &group.slots);
        for task in slots.filter_map(|slot| slot.task) {
            let known = task.0 < self.state.totals.next_task;
            self.expect(|| format!("task {task} of a slot was begun"), known, true);
        }
    }

    fn claim(
        &mut self,
        claims: &mut Claims,
        extents: Vec<wire::ExtentRef>,
        owner: Option<&(BucketId, Bytes)>,
        version: u64,
    ) -> Result<(), StorageError> {
        for extent in extents {
            let id = extent_id(&extent)?;
            let claim = Claim { length: extent.length, owner: owner.cloned(), version };
            if claims.insert((GroupId(extent.group), id), claim).is_some() {
                self.wrong.push(format!("{}: extent {id} belongs to two objects", Invariant::ExtentOwner));
            }
        }
        Ok(())
    }

    fn contents(&mut self, kv: &dyn KvRead, claims: &mut Claims) -> Result<Contents, StorageError> {
        let mut contents = Contents::new();
        for_each_row(kv, t::CONTENTS, t::whole_table(), |key, value| {
            let (id, end) = t::content_of(&key)?;
            let row: wire::ContentRow = decode(t::CONTENTS, value)?;
            if end == 0 {
                contents.insert(id, (0, row.objects));
                return Ok(());
            }
            let known = contents.get_mut(&id);
            let Some((bytes, _)) = known else {
                self.wrong.push(format!("extents of content {id:?} without its first row"));
                return Ok(());
            };
            *bytes = bytes.saturating_add(bytes_of(&row.extents));
            let found = *bytes;
            self.expect(|| format!("end of a row of content {id:?}"), found, end);
            self.claim(claims, row.extents, None, u64::MAX)
        })?;
        Ok(contents)
    }

    /// Deleted versions are counted, and listed by the time of their deletion.
    fn deleted(
        &mut self,
        kv: &dyn KvRead,
        claims: &mut Claims,
        contents: &mut Contents,
    ) -> Result<(), StorageError> {
        let (mut listed, mut found, mut bytes) = (BTreeSet::new(), BTreeSet::new(), 0_u64);
        let totals = self.state.totals();
        let unpurged =
            t::whole_table().from(&t::deletion_key(totals.purged_to_ms.max(totals.moved_to_ms), &[]));
        for_each_row(kv, t::DELETIONS, unpurged, |key, _| {
            listed.insert(t::deletion_of(&key)?);
            Ok(())
        })?;
        listed.extend(self.ledgers(kv)?);
        for_each_row(kv, t::DELETED, t::whole_table(), |key, value| {
            let row: wire::ObjectRow = decode(t::DELETED, value)?;
            found.insert((row.deleted_ms, key.clone()));
            bytes = bytes.saturating_add(row.size);
            self.object(claims, contents, (None, key), row)
        })?;
        let counted = (totals.deleted_versions, totals.deleted_bytes);
        self.expect_held(
            Invariant::Counters,
            || "deleted versions".into(),
            counted,
            (found.len() as u64, bytes),
        );
        self.expect(|| "deletions".into(), listed, found);
        Ok(())
    }

    /// Copies and staged bytes own their extents, and all digests agree with their rows.
    fn copies(
        &mut self,
        kv: &dyn KvRead,
        claims: &mut Claims,
        contents: &mut Contents,
    ) -> Result<(), StorageError> {
        self.wrong.extend(crate::checks::verify_sites::verify(self.state, kv)?);
        [t::COPIES, t::ARRIVALS].into_iter().try_for_each(|table| {
            for_each_row(kv, table, t::whole_table(), |key, value| {
                // The number of a copied version says nothing about the age of its extents.
                let mut row = wire::ObjectRow { version: u64::MAX, ..decode(table, value)? };
                if row.is_missing {
                    row.size = 0;
                }
                self.object(claims, contents, (None, key), row)
            })
        })
    }

    /// Each ledger counts the rows in the purge queue of its tenant. Returns the deleted versions in these queues.
    fn ledgers(&mut self, kv: &dyn KvRead) -> Result<Vec<(u64, Bytes)>, StorageError> {
        let (mut deleted, mut sums, mut history_rows) =
            (Vec::new(), BTreeMap::<String, [u64; 3]>::new(), 0_i64);
        for_each_row(kv, t::PURGES, t::whole_table(), |place, kind| {
            let tenant = t::tenant_of(&place);
            let (time_ms, key) = t::purge_of(&place, &tenant)?;
            let is_reached = self.state.ledger(&tenant).is_some_and(|ledger| ledger.oldest_ms <= time_ms);
            self.expect(|| format!("the ledger of {tenant} reaches {key:?}"), is_reached, true);
            let [versions, bytes, rows] = sums.entry(tenant).or_default();
            if kind.is_empty() {
                let row: wire::ObjectRow = row(kv, t::DELETED, &key)?.unwrap_or_default();
                (*versions, *bytes) = (*versions + 1, bytes.saturating_add(row.size));
                *rows += deleted_row_bytes(&key, &row);
                deleted.push((time_ms, key));
            } else {
                *rows += row_bytes(&key, kv.get(t::HISTORY, &key)?.unwrap_or_default().len());
                history_rows += 1;
            }
            Ok(())
        })?;
        for_each_row(kv, t::HISTORY, t::whole_table(), |_, value| {
            history_rows -= 1;
            decode::<wire::HistoryRow>(t::HISTORY, value).map(drop)
        })?;
        self.expect(|| "rows of history in queues, less all rows of history".into(), history_rows, 0);
        for ledger in self.state.ledgers() {
            let counted = [ledger.deleted_versions, ledger.deleted_bytes, ledger.row_bytes];
            let found = sums.remove(&ledger.tenant).unwrap_or_default();
            self.expect_held(Invariant::Counters, || format!("ledger of {}", ledger.tenant), counted, found);
        }
        Ok(deleted)
    }

    /// The records of the audit log form a chain.
    fn audit(&mut self, kv: &dyn KvRead) -> Result<(), StorageError> {
        let totals = self.state.totals();
        let (mut number, mut hash) = (totals.audit_dropped, None);
        for_each_row(kv, t::AUDIT, t::whole_table(), |_, value| {
            let record: wire::AuditRecord = decode(t::AUDIT, value)?;
            number += 1;
            let previous =
                hash.replace(proto::audit::hash(&record)).unwrap_or_else(|| record.previous.clone());
            self.expect(
                || "record of the audit".into(),
                (record.number, record.previous),
                (number, previous),
            );
            Ok(())
        })?;
        self.expect(
            || "end of the audit".into(),
            (number, &hash.unwrap_or_default()),
            (totals.audit_newest, &totals.audit_hash),
        );
        Ok(())
    }

    /// Parts belong to open uploads, and these are listed. Returns the bytes of parts by bucket.
    fn uploads(
        &mut self,
        kv: &dyn KvRead,
        claims: &mut Claims,
    ) -> Result<BTreeMap<BucketId, Counted>, StorageError> {
        let mut counted: BTreeMap<BucketId, Counted> = BTreeMap::new();
        let mut open = BTreeMap::new();
        for_each_row(kv, t::UPLOADS, t::whole_table(), |key, value| {
            let row: wire::UploadRow = decode(t::UPLOADS, value)?;
            if row.quota_objects > 0 {
                let counted = counted.entry(BucketId(row.bucket)).or_default();
                counted.upload_objects = counted.upload_objects.saturating_add(row.quota_objects);
                self.upload_counts(kv, &key, &row)?;
            }
            if row.completed.is_none() {
                open.insert(t::command_of(&key)?, (BucketId(row.bucket), row.key));
            }
            Ok(())
        })?;
        let mut listed = BTreeMap::new();
        for_each_row(kv, t::OPEN_UPLOADS, t::whole_table(), |key, _| {
            let (object, id) = t::open_upload_of(&key)?;
            listed.insert(id, (BucketId(t::number_of(&key)?), object));
            Ok(())
        })?;
        self.expect(|| "open uploads".into(), &listed, &open);
        for (bucket, _) in open.values() {
            let known = self.state.bucket_rows().contains_key(bucket);
            self.expect(|| format!("bucket {bucket} of an upload"), known, true);
        }
        for_each_row(kv, t::PARTS, t::whole_table(), |key, value| {
            let row: wire::PartRow = decode(t::PARTS, value)?;
            let upload = t::part_of(&key)?.0;
            let Some(owner) = open.get(&upload) else {
                self.wrong.push(format!("a part of upload {upload}, which is not open"));
                return Ok(());
            };
            let what = || format!("bytes of a part of {upload}");
            self.expect_held(Invariant::ObjectSize, what, bytes_of(&row.extents), row.size);
            let counted = counted.entry(owner.0).or_default();
            counted.upload_bytes = counted.upload_bytes.saturating_add(row.size);
            self.claim(claims, row.extents, Some(owner), u64::MAX)
        })?;
        Ok(counted)
    }

    /// An upload counts itself and its parts, whose keys begin with its own.
    fn upload_counts(
        &mut self,
        kv: &dyn KvRead,
        key: &Bytes,
        upload: &wire::UploadRow,
    ) -> Result<(), StorageError> {
        let mut found = (1, 0);
        for_each_row(kv, t::PARTS, env::KeyRange::prefix(key), |_, value| {
            let part = PartCounts::of(&decode(t::PARTS, value)?);
            found = (found.0 + part.objects, found.1 + part.extents);
            Ok(())
        })?;
        let counts = (upload.quota_objects, upload.extents);
        self.expect_held(Invariant::Counters, || format!("counts of upload {key:x}"), counts, found);
        Ok(())
    }

    /// Counts objects, and collects the rows that their extents must have.
    fn objects(
        &mut self,
        kv: &dyn KvRead,
        claims: &mut Claims,
        mut contents: Contents,
        mut counted: BTreeMap<BucketId, Counted>,
    ) -> Result<(), StorageError> {
        let mut latest = BTreeSet::new();
        for_each_row(kv, t::OBJECTS, t::whole_table(), |key, value| {
            let bucket = BucketId(t::number_of(&key)?);
            let object = t::object_of(&key)?;
            let row: wire::ObjectRow = decode(t::OBJECTS, value)?;
            let counted = counted.entry(bucket).or_default();
            counted.objects += 1;
            counted.bytes = counted.bytes.saturating_add(row.size);
            self.expect(|| format!("{object:?} is a marker"), row.is_marker, false);
            latest.insert((bucket, object.clone()));
            self.object(claims, &mut contents, (Some(bucket), object), row)
        })?;
        let mut nulls = BTreeMap::new();
        for_each_row(kv, t::VERSIONS, t::whole_table(), |key, value| {
            let bucket = BucketId(t::number_of(&key)?);
            let object = t::versioned_object_of(&key)?;
            let row: wire::ObjectRow = decode(t::VERSIONS, value)?;
            let counted = counted.entry(bucket).or_default();
            counted.older += 1;
            counted.older_bytes = counted.older_bytes.saturating_add(row.size);
            if !row.named {
                nulls.insert((bucket, object.clone()), row.version);
            }
            // A conversion takes the newest version of a key first.
            if latest.insert((bucket, object.clone())) && self.state.phase() != wire::SitePhase::Converting {
                self.expect(|| format!("the newest version of {object:?} is a marker"), row.is_marker, true);
            }
            self.object(claims, &mut contents, (Some(bucket), object), row)
        })?;
        let mut listed = BTreeMap::new();
        for_each_row(kv, t::NULLS, t::whole_table(), |key, value| {
            listed.insert((BucketId(t::number_of(&key)?), t::object_of(&key)?), t::bytes_of(&value)?);
            Ok(())
        })?;
        self.expect(|| "older versions without a name".into(), listed, nulls);
        for (id, (_, left)) in contents {
            let what = || format!("objects that content {id:?} counts and that do not have it");
            self.expect_held(Invariant::ContentObjects, what, left, 0);
        }
        self.buckets(kv, counted)
    }

    /// Checks the counters of buckets, and their settings.
    fn buckets(
        &mut self,
        kv: &dyn KvRead,
        mut counted: BTreeMap<BucketId, Counted>,
    ) -> Result<(), StorageError> {
        let (mut objects, mut bytes) = (0_u64, 0_u64);
        for (id, bucket) in self.state.bucket_rows().iter() {
            let found = counted.remove(id).unwrap_or_default();
            let counts = Counted {
                objects: bucket.objects,
                bytes: bucket.bytes,
                older: bucket.older_versions,
                older_bytes: bucket.older_bytes,
                upload_bytes: bucket.upload_bytes,
                upload_objects: bucket.upload_objects,
            };
            self.expect_held(Invariant::Counters, || format!("counters of bucket {id}"), counts, found);
            let has_profile = self.state.map().profiles().contains_key(&proto::ProfileId(bucket.profile));
            self.expect(|| format!("profile of bucket {id}"), has_profile, true);
            objects = objects.saturating_add(found.objects);
            bytes = bytes.saturating_add(found.bytes);
            let known = bucket.clearing.is_some()
                || self.state.tenant_rows().values().any(|tenant| tenant.id == bucket.tenant);
            self.expect(|| format!("tenant {} of bucket {id}", TenantId(bucket.tenant)), known, true);
        }
        self.expect(|| "buckets without a row".into(), counted.len(), 0);
        for_each_row(kv, t::BUCKET_SETTINGS, t::whole_table(), |key, value| {
            let bytes = value.len() as u64;
            decode::<wire::BucketSettings>(t::BUCKET_SETTINGS, value)?;
            let id = BucketId(t::number_of(&key)?);
            if let Some(bucket) = self.state.bucket_rows().get(&id).filter(|bucket| bucket.settings_bytes > 0)
            {
                self.expect(|| format!("bytes of the settings of bucket {id}"), bucket.settings_bytes, bytes);
            }
            self.expect(
                || format!("bucket {id} of settings"),
                self.state.bucket_rows().contains_key(&id),
                true,
            );
            Ok(())
        })?;
        let totals = self.state.totals();
        let counts = (totals.objects, totals.object_bytes);
        self.expect_held(Invariant::Counters, || "objects and bytes".into(), counts, (objects, bytes));
        Ok(())
    }

    /// A bucket knows the locks of its versions, since that keeps it from being deleted. Object lock needs versioning.
    fn locks(&mut self) {
        for (id, bucket) in self.state.bucket_rows().iter() {
            if let Some(sums) = self.locks.remove(id) {
                let covers = |lock: wire::BucketLock| {
                    lock.holds >= sums.holds && lock.retained_until_ms >= sums.retained_until_ms
                };
                let what = || format!("the object lock of bucket {id} covers {sums:?}");
                self.expect_held(Invariant::LockedBucket, what, bucket.lock.is_some_and(covers), true);
            }
            if self.state.level() >= Level::SOUND_RESTORES {
                let what = || format!("bucket {id} has object lock, and no versioning");
                self.expect_held(Invariant::LockedBucket, what, lacks_versioning(bucket), false);
            }
        }
    }

    /// Counts one version of an object, and claims its extents.
    fn object(
        &mut self,
        claims: &mut Claims,
        contents: &mut Contents,
        (bucket, object): (Option<BucketId>, Bytes),
        row: wire::ObjectRow,
    ) -> Result<(), StorageError> {
        if let Some(bucket) = bucket.filter(|_| row.lock() != wire::Lock::default()) {
            let sums = self.locks.entry(bucket).or_default();
            sums.holds += u64::from(row.lock().is_held());
            sums.retained_until_ms =
                sums.retained_until_ms.max(row.lock().retention.unwrap_or_default().until_ms);
        }
        let mut content = bytes_of(&row.extents);
        if !row.content.is_empty() {
            match contents.get_mut(&row.content) {
                Some((bytes, objects)) => {
                    content = content.saturating_add(*bytes);
                    let what = || format!("the content of {object:?} counts it");
                    self.expect_held(Invariant::ContentObjects, what, *objects > 0, true);
                    *objects = objects.saturating_sub(1);
                }
                None => self.wrong.push(format!("{object:?} has a content that is not there")),
            }
        }
        let inline = u64::try_from(row.inline.len()).unwrap_or(u64::MAX);
        let what = || format!("bytes of {object:?}");
        self.expect_held(Invariant::ObjectSize, what, content.saturating_add(inline), row.size);
        // The parts of an upload are older than the object.
        self.claim(claims, row.extents, bucket.map(|bucket| (bucket, object)).as_ref(), row.version)
    }

    /// Passes the claims on recoded extents on to their successors.
    fn forwardings(&mut self, kv: &dyn KvRead, claims: &mut Claims) -> Result<(), StorageError> {
        let mut rows = Vec::new();
        for_each_row(kv, t::RECODED, t::whole_table(), |key, value| {
            rows.push((t::extent_of(&key)?, decode::<wire::ForwardingRow>(t::RECODED, value)?));
            Ok(())
        })?;
        // In this order, each extent comes before its successors.
        rows.sort_by_key(|((_, id), _)| (id.is_of_recoding(), *id));
        let mut replaced = BTreeMap::<GroupId, u64>::new();
        let mut uses = BTreeMap::<u64, u64>::new();
        for (old, row) in rows {
            *uses.entry(row.batch).or_default() += 1;
            let claim = if row.keeps_old { claims.get(&old).cloned() } else { claims.remove(&old) };
            let what = || format!("bytes that the owner of the recoded extent {old:?} names");
            self.expect_held(
                Invariant::ExtentOwner,
                what,
                claim.as_ref().map(|it| it.length),
                Some(bytes_of(&row.new)),
            );
            let Some(claim) = claim else { continue };
            if row.keeps_old {
                let sum = replaced.entry(old.0).or_default();
                *sum = sum.saturating_add(claim.length);
            }
            self.claim(claims, row.new, claim.owner.as_ref(), claim.version)?;
        }
        self.expect(
            || "bytes of kept old extents".into(),
            self.state.replaced_bytes(),
            &replaced.into_iter().collect(),
        );
        for (batch, rows) in &uses {
            let counted = kv.get(t::SWAPS, &uses_key(*batch))?;
            self.expect(|| format!("forwarding rows of batch {batch}"), counted, Some(t::bytes_value(*rows)));
        }
        let mut evidence = Vec::new();
        for_each_row(kv, t::SWAPS, all_evidence(), |key, _| {
            evidence.push(key);
            Ok(())
        })?;
        self.expect(|| "evidence of swaps".into(), evidence, uses.into_keys().map(evidence_key).collect());
        Ok(())
    }

    fn extents(&mut self, kv: &dyn KvRead, mut claims: Claims) -> Result<(), StorageError> {
        let mut masks = BTreeMap::new();
        for_each_row(kv, t::INCOMPLETE, t::whole_table(), |key, value| {
            masks.insert(t::extent_of(&key)?, t::mask_of(&value)?);
            Ok(())
        })?;
        let (incomplete, mut count) = (masks.len(), 0u64);
        let mut bytes: BTreeMap<GroupId, u64> = BTreeMap::new();
        let missing: u64 = masks.values().map(|mask| u64::from(mask.count_ones())).sum();
        for_each_row(kv, t::EXTENTS, t::whole_table(), |key, value| {
            count += 1;
            let id = t::extent_of(&key)?;
            let row: wire::ExtentRow = decode(t::EXTENTS, value)?;
            let sum = bytes.entry(id.0).or_default();
            *sum = sum.saturating_add(row.length);
            let mask = masks.remove(&id).unwrap_or_default();
            self.expect_held(Invariant::ExtentSlots, || format!("mask of extent {id:?}"), mask, row.missing);
            let Some(claim) = claims.remove(&id) else {
                self.wrong.push(format!("{}: extent {id:?} belongs to no object", Invariant::ExtentOwner));
                return Ok(());
            };
            let what = || format!("bytes of extent {id:?}");
            self.expect_held(Invariant::ExtentOwner, what, row.length, claim.length);
            let latest = claim.version;
            self.expect(
                || format!("extent {id:?} is newer than version {latest}"),
                row.version > latest,
                false,
            );
            if let Some(owner) = claim.owner {
                self.expect(|| format!("object of extent {id:?}"), (BucketId(row.bucket), row.key), owner);
            }
            Ok(())
        })?;
        self.expect(
            || "bytes of extents by group".into(),
            &bytes.into_iter().collect(),
            self.state.all_group_bytes(),
        );
        self.expect_held(
            Invariant::ExtentOwner,
            || "extents of objects without a row".into(),
            claims.into_keys().collect::<Vec<_>>(),
            Vec::new(),
        );
        self.expect_held(
            Invariant::ExtentSlots,
            || "incomplete extents without a row".into(),
            masks.into_keys().collect::<Vec<_>>(),
            Vec::new(),
        );
        let totals = self.state.totals();
        let incomplete = u64::try_from(incomplete).unwrap_or(u64::MAX);
        self.expect_held(
            Invariant::Counters,
            || "extents, incomplete, slots missing".into(),
            (totals.extents, totals.extents_incomplete, totals.slots_missing),
            (count, incomplete, missing),
        );
        Ok(())
    }

    fn garbage(&mut self, kv: &dyn KvRead) -> Result<(), StorageError> {
        let mut count = 0u64;
        for_each_row(kv, t::GARBAGE, t::whole_table(), |key, value| {
            count += 1;
            let (group, extent) = t::extent_of(&key)?;
            let row: wire::GarbageRow = decode(t::GARBAGE, value)?;
            let slots: BTreeSet<(u32, u32)> = row.slots.iter().map(|slot| (slot.slot, slot.disk)).collect();
            self.expect(|| format!("repeated garbage of {group} {extent}"), slots.len(), row.slots.len());
            self.expect(|| format!("empty garbage of {group} {extent}"), slots.is_empty(), false);
            if kv.get(t::EXTENTS, &key)?.is_some() {
                let invariant = Invariant::ExtentGarbage;
                self.wrong
                    .push(format!("{invariant}: extent {extent} of group {group} is in use and garbage"));
            }
            let known = self.state.map().groups().get(&group);
            for (slot, disk) in slots.into_iter().filter(|_| extent == t::WHOLE_SLOT) {
                let index = wire::slot_index(slot)
                    .map_err(|error| corrupt(format!("garbage of group {group}")).because(error))?;
                let place = known.and_then(|group| group.slot(index).ok());
                let used = place.is_some_and(|at| at.disks().any(|at| at.0 == disk));
                self.expect_held(
                    Invariant::SlotInUse,
                    || format!("group {group} slot {slot} uses disk {disk}, which is to drop it"),
                    used,
                    false,
                );
            }
            Ok(())
        })?;
        let counted = self.state.totals().garbage_extents;
        self.expect_held(Invariant::Counters, || "garbage".into(), counted, count);
        Ok(())
    }
}
