//! No history makes a command slow, and no tenant makes a table or a reply too large. The tests count rows, not seconds.

use std::cell::Cell;
use std::time::Duration;

use env::{KeyRange, KvRead, Monotonic, Order, Row, StorageError, Table};
use proto::limits::{DAY_MS, EXTENTS_MAX, HEADER_BYTES_MAX, HOUR_MS};
use proto::prost::Message;
use wire::LockMode::{Compliance, Governance};

use super::*;
use crate::features::expiry::Search;
use crate::features::restore::{self, plan_restore};
use crate::features::{deletion, list};
use crate::guards::purge::NextPurge;
use crate::sites;
use crate::tenants::bounds::{BUCKETS_MAX, SETTINGS_BYTES_MAX, TENANT_BYTES_MAX, TENANT_SETTINGS_BYTES_MAX};
use crate::tenants::quota::UPLOAD_OBJECTS_SPARE;
use crate::versions::uploads;

/// A command for the bucket `b`.
macro_rules! ask {
    ($run:expr, $kind:ident $(, $field:ident: $value:expr)*) => {{
        let id = $run.cluster.command_id();
        $run.send(Action::$kind(message!($kind, tenant: "t", bucket: "b", command_id: id $(, $field: $value)*)))
    }};
}

/// A store that never compacts. It counts the rows and tombstones that scans step over.
struct Uncompacted<'a> {
    kv: &'a TestKv,
    /// All keys that were ever written or deleted.
    keys: &'a TestKv,
    steps: Cell<usize>,
}

impl KvRead for Uncompacted<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.kv.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        order: Order,
        limit: usize,
    ) -> Result<Vec<Row>, StorageError> {
        let rows = self.kv.scan(table, range, order, limit)?;
        let crossed = match (rows.last().filter(|_| rows.len() == limit), order) {
            _ if limit == 0 => return Ok(rows),
            (None, _) => range.clone(),
            (Some((last, _)), Order::Ascending) => KeyRange { end: Some(last.to_vec()), ..range.clone() },
            (Some((last, _)), Order::Descending) => range.clone().after(last),
        };
        self.steps.set(self.steps.get() + 1 + self.keys.scan(table, &crossed, order, usize::MAX)?.len());
        Ok(rows)
    }
}

/// A cluster with a versioned bucket on such a store.
struct Run {
    cluster: Cluster,
    keys: TestKv,
    /// The most that one command has cost: steps of scans, and written bytes.
    steps_max: usize,
    bytes_max: usize,
}

impl Run {
    fn new(level: Level) -> Self {
        let mut run =
            Self { cluster: Cluster::with_ledgers(), keys: TestKv::default(), steps_max: 0, bytes_max: 0 };
        run.raise(level);
        ask!(run, SetBucket, versioning: 1).unwrap();
        run
    }

    fn raise(&mut self, level: Level) {
        self.cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: level.number() }));
    }

    fn send(&mut self, action: Action) -> Result<Outcome, ErrorCode> {
        let cluster = &mut self.cluster;
        cluster.flush();
        cluster.index += 1;
        let store = Uncompacted { kv: &cluster.kv, keys: &self.keys, steps: Cell::new(0) };
        let command =
            wire::Command { proposed_ms: cluster.now_ms, action: Some(action), ..Default::default() };
        let outcome = cluster.state.apply(&store, cluster.index, command, &mut cluster.pending).unwrap();
        self.steps_max = self.steps_max.max(store.steps.get());
        let mut bytes = 0;
        for change in cluster.pending.clone().into_batch().into_changes() {
            if let env::kv::Change::Put(table, key, value) = change {
                bytes += value.len();
                self.keys.tables.entry(table).or_default().insert(key, Bytes::new());
            }
        }
        self.bytes_max = self.bytes_max.max(bytes);
        cluster.flush();
        match outcome.outcome.unwrap() {
            Outcome::Failure(failure) => Err(ErrorCode::from_number(failure.code)),
            outcome => Ok(outcome),
        }
    }

    fn put(&mut self, key: &str) -> u64 {
        ask!(self, CommitObject, key: key.to_owned()).unwrap();
        self.cluster.index
    }

    fn upload(&mut self, key: &'static str) -> Result<Bytes, ErrorCode> {
        let id = self.cluster.command_id();
        let create = message!(CreateUpload, tenant: "t", bucket: "b", key: key, command_id: id);
        self.send(Action::CreateUpload(create)).map(|_| id)
    }

    /// Sends a part for the key `k`, with extents of 5 MiB.
    fn part(&mut self, upload: &Bytes, number: u32, extents: usize) -> Result<Outcome, ErrorCode> {
        let one = self.cluster.extents("k", &[5 << 20]).unwrap().extents.remove(0);
        let all = Vec::from_iter(
            (0..extents).map(|_| wire::Extent { id: self.cluster.extent_id(), ..one.clone() }),
        );
        let part = message!(PartOf, upload: upload, number: number);
        ask!(self, CommitObject, key: "k", part: part, size: extents as u64 * one.length, extents: all)
    }

    fn limit_objects(&mut self, objects: u64) {
        let id = self.cluster.command_id();
        let set = message!(SetTenant, tenant: "t", command_id: id, quota: message!(Quota, objects: objects));
        self.send(Action::SetTenant(set)).unwrap();
    }

    fn add_bucket(&mut self, name: &str) -> Result<Outcome, ErrorCode> {
        let create = self.cluster.bucket(name, "rs-2-1");
        self.send(create)
    }

    /// Sets disabled rules of a little more than 1 KiB each.
    fn set_rules(&mut self, bucket: &str, count: usize) -> Result<Outcome, ErrorCode> {
        let rule = |id: usize| message!(ExpiryRule, id: id.to_string(), prefix: vec![b'p'; 1024], markers: true, is_off: true);
        let rules = wire::ExpiryRules { rules: (0..count).map(rule).collect() };
        let id = self.cluster.command_id();
        self.send(Action::SetBucket(
            message!(SetBucket, tenant: "t", bucket: bucket, command_id: id, expiry: rules),
        ))
    }

    /// Returns the present time, and lets a millisecond pass.
    fn moment(&mut self) -> u64 {
        self.cluster.step_clocks(1, 1);
        self.cluster.now_ms - 1
    }

    /// Plans a restore that removes newer data, begins it, and returns the number of changed buckets in the plan.
    fn begin_restore(&mut self, as_of_ms: u64) -> usize {
        let restore = message!(Restore, tenant: "t", as_of_ms: as_of_ms, removes_newer: true);
        let mut page = wire::PlanRestoreReply::default();
        let mut buckets = 0;
        while !page.is_done {
            let plan = message!(PlanRestore, restore: restore, progress: page.progress);
            page =
                plan_restore(&self.cluster.state, &self.cluster.kv, plan.clone(), Timestamp::ZERO).unwrap();
            assert!(
                page.encoded_len() < HEADER_BYTES_MAX && (page.is_done || page.progress != plan.progress)
            );
            buckets += page.buckets.len();
        }
        let id = self.cluster.command_id();
        self.send(Action::BeginRestore(message!(BeginRestore, command_id: id, restore: restore))).unwrap();
        buckets
    }

    /// Applies the next command of the leader's background work. Returns false if there is none.
    fn step(&mut self) -> bool {
        self.cluster.flush();
        let Cluster { state, kv, .. } = &self.cluster;
        let now = state.cluster_time();
        let ticks = state.has_expired_uploads(now) || state.has_extensions_to_record(now);
        let purges = state.next_purge(kv, now).unwrap() == NextPurge::Due;
        let next = (restore::restores(state, 128).pop().map(Action::ContinueRestore))
            .or(deletion::deletions(state).pop().map(Action::Clear))
            .or(ticks.then_some(Action::Tick(wire::Tick {})))
            .or(purges.then(|| Action::Purge(wire::Purge::default())))
            .or_else(|| {
                Search::default()
                    .next(kv, now, Monotonic::default(), Duration::ZERO)
                    .unwrap()
                    .map(Action::Expire)
            });
        next.map(|action| self.send(action).unwrap()).is_some()
    }

    fn settle(&mut self) {
        while self.step() {}
        self.cluster.verify();
    }

    fn rows(&self, table: Table) -> usize {
        self.cluster.kv.tables.get(table).map_or(0, std::collections::BTreeMap::len)
    }
}

/// In each order, and at each level, a deleted version costs a few steps.
#[test]
fn deleting_versions_crosses_no_tombstones() {
    let orders: [fn(u64) -> u64; 4] =
        [|it| it, |it| !it, |it| it.abs_diff(500), |it| it.wrapping_mul(0x9e37_79b9_7f4a_7c15)];
    for (case, order) in orders.into_iter().enumerate() {
        for (level, batch, has_marker) in
            [(Level::RECOVERY, 1, true), (Level::BOUNDS, 1, false), (Level::BOUNDS, 250, false)]
        {
            let mut run = Run::new(level);
            let mut versions = Vec::from_iter((0..1_000).map(|_| run.put("k")));
            if has_marker {
                ask!(run, DeleteObject, key: "k").unwrap();
                versions.push(run.cluster.index);
            }
            versions.sort_by_key(|version| order(*version));
            for some in versions.chunks(batch) {
                ask!(run, DeleteObjects, keys: vec![Bytes::from("k"); some.len()], versions: some.to_vec())
                    .unwrap();
            }
            run.cluster.verify();
            assert_eq!(run.rows(tables::VERSIONS) + run.rows(tables::OBJECTS), 0);
            assert!(run.steps_max <= 8 + 5 * batch, "order {case}, batch {batch}: {}", run.steps_max);
        }
    }
}

/// A lock file comes and goes above an old version. After a restart, one round crosses its tombstones.
#[test]
fn a_reused_key_stays_cheap() {
    let mut run = Run::new(Level::BOUNDS);
    run.put("k");
    for round in 0..400 {
        let version = run.put("k");
        ask!(run, DeleteObject, key: "k").unwrap();
        for version in [version, version + 1] {
            ask!(run, DeleteObject, key: "k", version: version).unwrap();
        }
        assert_eq!(std::mem::take(&mut run.steps_max) > 12, round == 201, "round {round}");
        if round == 200 {
            run.cluster.state = MetaState::load(&run.cluster.kv).unwrap();
        }
    }
}

/// With a longer history, the most expensive command of each kind of background work costs the same.
#[test]
fn background_work_crosses_no_tombstones() {
    let steps = |work: &str, count: usize| {
        let mut run = Run::new(Level::BOUNDS);
        let empty_ms = run.moment();
        for _ in 0..count {
            if work == "uploads" {
                drop(run.upload("k"))
            } else {
                run.put("k");
            }
        }
        let full_ms = run.moment();
        match work {
            "expiry" => {
                let rule = message!(ExpiryRule, older_after_ms: 1_u64, older_kept: 2_u32);
                ask!(run, SetBucket, expiry: message!(ExpiryRules, rules: [rule.clone()])).unwrap();
            }
            "restore" => {
                run.begin_restore(empty_ms);
                run.settle();
                run.begin_restore(full_ms);
            }
            _ => drop(ask!(run, BeginTask, kind: wire::TaskKind::DeleteBucket).unwrap()),
        }
        run.settle();
        if work == "purge" {
            run.cluster.step_clocks(4 * DAY_MS, 4 * DAY_MS);
            run.settle();
        }
        let left = run.rows(tables::VERSIONS) + run.rows(tables::UPLOADS);
        assert_eq!(
            left,
            match work {
                "expiry" => 2,
                "restore" => count - 1,
                _ => 0,
            },
            "{work}"
        );
        run.steps_max
    };
    for (work, count) in [("expiry", 600), ("restore", 400), ("uploads", 100), ("purge", 2_100)] {
        let [short, long] = [count, 3 * count].map(|count| steps(work, count));
        assert!(long <= short + short / 8, "{work}: {short} steps, then {long}");
    }
}

/// A listing crosses the tombstones behind the last older version once, and a scan reads few rows beside many pending ones.
#[test]
fn reads_are_lazy() {
    let mut run = Run::new(Level::BOUNDS);
    for number in 0..200 {
        run.put(&number.to_string());
        ask!(run, DeleteObject, key: "z").unwrap();
        ask!(run, DeleteObject, key: "z", version: run.cluster.index).unwrap();
    }
    let store = Uncompacted { kv: &run.cluster.kv, keys: &run.keys, steps: Cell::new(0) };
    list::list_versions(&run.cluster.state, &store, &message!(ListVersions, tenant: "t", bucket: "b"))
        .unwrap();
    assert!(store.steps.take() < 410);
    let mut pending = Pending::new();
    for key in run.keys.tables[tables::OBJECTS].keys().skip(1) {
        pending.set(tables::OBJECTS, key.clone(), None);
    }
    let first =
        pending.over(&store).scan(tables::OBJECTS, &tables::whole_table(), Order::Ascending, 1).unwrap();
    assert_eq!((first.len(), store.steps.get()), (1, 1));
}

/// Ticks, rules, deletions and restores abort one large upload at a time. Below level 4 they abort all at once, as 0.3.0 does.
#[test]
fn a_command_aborts_one_large_upload() {
    for (work, level) in [("tick", 3), ("tick", 4), ("expiry", 4), ("deletion", 4), ("restore", 4)] {
        let mut run = Run::new(Level::from_wire(level));
        let empty_ms = run.moment();
        for _ in 0..2 {
            let upload = run.upload("k").unwrap();
            run.part(&upload, 1, 4_096).unwrap();
        }
        run.moment();
        let rules = message!(ExpiryRules, rules: [message!(ExpiryRule, uploads_after_ms: 1_u64)]);
        match work {
            "tick" => run.cluster.step_clocks(8 * DAY_MS, 8 * DAY_MS),
            "expiry" => drop(ask!(run, SetBucket, expiry: rules)),
            "deletion" => drop(ask!(run, BeginTask, kind: wire::TaskKind::DeleteBucket)),
            _ => assert_eq!(run.begin_restore(empty_ms), 0),
        }
        run.step();
        assert_eq!(run.rows(tables::UPLOADS), usize::from(level == 4), "{work}");
        run.settle();
        assert_eq!(run.rows(tables::UPLOADS), 0, "{work}");
    }
}

/// Each way of aborting an upload drops its parts in steps, and the rest of the upload never becomes an object.
#[test]
fn a_long_upload_is_aborted_in_steps() {
    for work in ["abort", "tick", "expiry", "deletion", "restore"] {
        let mut run = Run::new(Level::BOUNDS);
        let empty_ms = run.moment();
        let upload = run.upload("k").unwrap();
        let last = u32::try_from(3 * uploads::PARTS_PER_COMMAND).unwrap();
        (1..=last).for_each(|number| drop(run.part(&upload, number, usize::from(number % 8 == 0)).unwrap()));
        run.moment();
        let id = run.cluster.command_id();
        let abort = Action::AbortUpload(
            message!(AbortUpload, tenant: "t", bucket: "b", key: "k", upload: upload, command_id: id),
        );
        assert_eq!(run.send(abort.clone()), Ok(Outcome::Done(false)));
        assert_eq!(run.rows(tables::PARTS), 2 * uploads::PARTS_PER_COMMAND);
        run.cluster.verify();
        let completed =
            ask!(run, CompleteUpload, key: "k", upload: upload, parts: [message!(NamedPart, number: last)]);
        assert_eq!([completed.err(), run.part(&upload, 1, 1).err()], [Some(ErrorCode::NoSuchUpload); 2]);
        let rules = message!(ExpiryRules, rules: [message!(ExpiryRule, uploads_after_ms: 1_u64)]);
        match work {
            "abort" => while run.send(abort.clone()).unwrap() == Outcome::Done(false) {},
            "tick" => run.cluster.step_clocks(8 * DAY_MS, 8 * DAY_MS),
            "expiry" => drop(ask!(run, SetBucket, expiry: rules)),
            "deletion" => drop(ask!(run, BeginTask, kind: wire::TaskKind::DeleteBucket)),
            _ => assert_eq!(run.begin_restore(empty_ms), 0),
        }
        run.settle();
        assert_eq!(
            [tables::UPLOADS, tables::PARTS, tables::EXTENTS].map(|it| run.rows(it)),
            [0; 3],
            "{work}"
        );
    }
}

/// An upload has no more extents than the largest object.
#[test]
fn the_extents_of_an_upload_are_bounded() {
    let mut run = Run::new(Level::BOUNDS);
    let upload = run.upload("k").unwrap();
    (1..=3).for_each(|number| drop(run.part(&upload, number, EXTENTS_MAX).unwrap()));
    assert_eq!(run.part(&upload, 4, 1_025), Err(ErrorCode::InvalidRequest));
    run.part(&upload, 4, 1_024).unwrap();
    run.part(&upload, 4, 1_024).unwrap();
    run.cluster.verify();
}

/// Neither many newer uploads nor many older ones before them keep a restore or its plan from its end.
#[test]
fn a_restore_reaches_all_newer_uploads() {
    let mut run = Run::new(Level::BOUNDS);
    (0..1_100).for_each(|_| drop(run.upload("m")));
    let as_of_ms = run.moment();
    (0..150).flat_map(|_| ["a", "z"]).for_each(|key| drop(run.upload(key)));
    run.begin_restore(as_of_ms);
    run.settle();
    assert_eq!(run.rows(tables::UPLOADS), 1_100);
}

/// Batches of versions with 10 000 parts each end early, and the next command goes on.
#[test]
fn large_rows_shorten_a_command() {
    let mut run = Run::new(Level::BOUNDS);
    let facts = message!(S3Facts, parts: 10_000_u32, checksum_kind: wire::ChecksumKind::Sha256, part_checksums: vec![1; 320_000]);
    let keys = Vec::from_iter((0..128).map(|number| Bytes::from(number.to_string())));
    for key in &keys {
        ask!(run, CommitObject, key: key, s3: facts).unwrap();
    }
    let as_of_ms = run.moment();
    ask!(run, DeleteObjects, keys: keys).unwrap();
    ask!(run, BeginTask, kind: wire::TaskKind::DeleteBucket).unwrap();
    run.settle();
    run.begin_restore(as_of_ms);
    run.settle();
    assert_eq!(run.rows(tables::OBJECTS), keys.len());
    assert!(run.bytes_max < 33 << 20, "{}", run.bytes_max);
}

/// Beyond a quota, each delete succeeds and hides its object, but leaves no marker that hides nothing.
#[test]
fn markers_count_for_quotas() {
    for (level, markers) in [(Level::RECOVERY, 22), (Level::BOUNDS, 5)] {
        let mut run = Run::new(level);
        run.limit_objects(5);
        run.put("k");
        ask!(run, DeleteObjects, keys: Vec::from_iter((0..20).map(|key| Bytes::from(key.to_string()))))
            .unwrap();
        (0..2).for_each(|_| drop(ask!(run, DeleteObject, key: "k").unwrap()));
        assert_eq!((run.rows(tables::OBJECTS), run.rows(tables::VERSIONS)), (0, 1 + markers));
        run.cluster.verify();
    }
}

/// Uploads and small parts count. An upload from before level 4 does not, and each upload can still get its large parts and its last.
#[test]
fn open_uploads_count_for_quotas() {
    let mut run = Run::new(Level::RECOVERY);
    let old = run.upload("k").unwrap();
    run.raise(Level::BOUNDS);
    run.limit_objects(5);
    run.put("k");
    let open = Vec::from_iter((0..2_000).map_while(|_| run.upload("k").ok()));
    assert_eq!(open.len() as u64, 4 + UPLOAD_OBJECTS_SPARE);
    for (upload, number, extents) in [(&old, 1, 0), (&open[0], 1, 1), (&open[0], 2, 0), (&open[0], 2, 0)] {
        run.part(upload, number, extents).unwrap();
    }
    assert_eq!(run.part(&open[0], 3, 0), Err(ErrorCode::QuotaExceeded));
    run.cluster.verify();
    ask!(run, AbortUpload, key: "k", upload: old).unwrap();
    ask!(run, CompleteUpload, key: "k", upload: open[0], parts: [message!(NamedPart, number: 1_u32)])
        .unwrap();
    assert_eq!(run.upload("k"), Err(ErrorCode::QuotaExceeded));
    ask!(run, AbortUpload, key: "k", upload: open[1]).unwrap();
    run.upload("k").unwrap();
    run.cluster.verify();
}

/// The settings of a bucket, those of a tenant, and its number of buckets have limits.
#[test]
fn buckets_and_their_settings_are_bounded() {
    let mut run = Run::new(Level::BOUNDS);
    let count = SETTINGS_BYTES_MAX >> 10;
    assert_eq!(run.set_rules("b", count), Err(ErrorCode::InvalidRequest));
    for number in 0..TENANT_SETTINGS_BYTES_MAX / SETTINGS_BYTES_MAX as u64 {
        run.add_bucket(&format!("n{number}")).unwrap();
        run.set_rules(&format!("n{number}"), count - 10).unwrap();
    }
    assert_eq!(run.set_rules("b", count - 10), Err(ErrorCode::QuotaExceeded));
    run.set_rules("n0", 0).unwrap();
    run.set_rules("b", count - 10).unwrap();
    run.cluster.verify();

    let state = &mut run.cluster.state;
    for id in (1_000_u32..).take(BUCKETS_MAX - 1 - state.bucket_rows().len()) {
        state.remember_bucket(message!(BucketRow, id: id, tenant: 1_u32, name: id.to_string()));
    }
    run.add_bucket("last").unwrap();
    assert_eq!(run.add_bucket("further"), Err(ErrorCode::QuotaExceeded));
    run.add_bucket("last").unwrap();
}

/// The largest settings of level 3 can shrink, fit the pages of a plan and of a vault, and are restored and copied.
#[test]
fn the_largest_old_settings_are_carried() {
    let mut run = Run::new(Level::RECOVERY);
    let names = ["b", "c", "d"];
    for name in names {
        run.add_bucket(name).unwrap();
        run.set_rules(name, 1_000).unwrap();
    }
    ask!(run, SetBucket, cors: wire::CorsRules { rules: vec![wire::CorsRule::default(); 524_000] }).unwrap();
    let settings = run.cluster.kv.tables[tables::BUCKET_SETTINGS].clone();
    run.raise(Level::BOUNDS);
    let as_of_ms = run.moment();
    for name in names {
        run.set_rules(name, 999).unwrap();
    }
    assert_eq!(run.set_rules("c", 1_000), Err(ErrorCode::InvalidRequest));
    assert_eq!(run.begin_restore(as_of_ms), names.len());
    run.settle();
    assert!(run.cluster.kv.tables[tables::BUCKET_SETTINGS] == settings);

    run.put("k");
    let of = wire::Collection::new("t", "b");
    let page = |after: Option<wire::RowName>| {
        sites::list_rows(
            &run.cluster.state,
            &run.cluster.kv,
            &message!(ListRows, collection: of, after: after),
        )
        .unwrap()
    };
    let first = page(None);
    assert_eq!((first.rows.len(), page(first.next).rows.len()), (1, 1));
    let mut vault = Cluster::as_vault();
    let note = message!(NotePull, command_id: vault.command_id(), changed: [message!(Lag, collection: of)]);
    vault.done(Action::NotePull(note));
    let copy = message!(CopyRows, command_id: vault.command_id(), collection: of, added: [message!(Arrival, row: first.rows[0])]);
    let command = message!(Command, action: Action::CopyRows(copy.clone()));
    assert!(command.encoded_len() + (256 << 10) < crate::globals::bounds::command_bytes_max(&command));
    assert_eq!(vault.apply_command(command), Outcome::Done(true));
}

/// Pages of objects with the largest user metadata, and of the largest parts, fit a message.
#[test]
fn listings_fit_a_message() {
    let mut run = Run::new(Level::RECOVERY);
    let names = ('\u{100}'..).take(1_024).map(|name| (name.to_string(), String::new()));
    let metadata = std::collections::BTreeMap::from_iter(names);
    for number in 0..600 {
        ask!(run, CommitObject, key: format!("{number:01024}"), user_metadata: metadata).unwrap();
    }
    let upload = run.upload("k").unwrap();
    let facts = message!(S3Facts, parts: u32::MAX, checksum_kind: wire::ChecksumKind::Sha256, part_checksums: vec![1; 1_000_000]);
    for number in 1..=5_u32 {
        ask!(run, CommitObject, key: "k", part: message!(PartOf, upload: upload, number: number), s3: facts)
            .unwrap();
    }
    let Cluster { state, kv, .. } = &run.cluster;
    let objects = list::list_objects(state, kv, &message!(ListObjects, tenant: "t", bucket: "b")).unwrap();
    let all = list::list_versions(state, kv, &message!(ListVersions, tenant: "t", bucket: "b")).unwrap();
    let parts = uploads::list_parts(
        state,
        kv,
        &message!(ListParts, tenant: "t", bucket: "b", key: "k", upload: upload),
    )
    .unwrap();
    assert!(
        [objects.encoded_len(), all.encoded_len(), parts.encoded_len()]
            .iter()
            .all(|bytes| *bytes < HEADER_BYTES_MAX)
    );
    assert_eq!(objects.next_token, objects.objects.last().unwrap().key);
    assert_eq!((&all.next_key, parts.more), (&all.versions.last().unwrap().key, true));
}

/// Copies end long before a counter overflows. The tenant can still be restored, and can delete.
#[test]
fn counters_cannot_overflow() {
    let mut run = Run::new(Level::BOUNDS);
    let version = run.put("k");
    let refused = Some(ErrorCode::QuotaExceeded);
    for (own, deleted, expected) in [
        (TENANT_BYTES_MAX - 1, 0, [None, None]),
        (TENANT_BYTES_MAX, 0, [refused, None]),
        (2 * TENANT_BYTES_MAX, 0, [refused, refused]),
        (0, 1 << 63, [refused, refused]),
    ] {
        run.cluster.state.forge_usage().values_mut().for_each(|usage| usage.bytes = own);
        run.cluster.state.totals.deleted_bytes = deleted;
        let copied =
            ask!(run, CopyObject, key: "copy", from_bucket: "b", from_key: "k", from_version: version);
        assert_eq!([copied.err(), ask!(run, Undelete).err()], expected);
        ask!(run, DeleteObject, key: "copy").unwrap();
    }
}

/// Extensions are counted by access key and hour. A new lock, a shorter one and another mode each have their record.
#[test]
fn extensions_of_locks_are_counted() {
    for level in [Level::RECOVERY, Level::BOUNDS] {
        let mut run = Run::new(level);
        ask!(run, SetBucketLock).unwrap();
        run.put("k");
        for (sender, mode, days, is_counted) in [
            ("NIGHTLY", Governance, 1, false),
            ("NIGHTLY", Governance, 2, false),
            ("NIGHTLY", Governance, 3, true),
            ("NIGHTLY", Governance, 4, true),
            ("THIEF", Governance, 5, false),
            ("NIGHTLY", Governance, 2, false),
            ("NIGHTLY", Governance, 1, false),
            ("NIGHTLY", Compliance, 6, false),
            ("operator/alice", Compliance, 7, false),
            ("operator/alice", Compliance, 8, false),
        ] {
            let cluster = &mut run.cluster;
            let retention = message!(Retention, mode: mode, until_ms: days * DAY_MS);
            let set = message!(SetLock, tenant: "t", bucket: "b", key: "k", command_id: cluster.command_id(), retention: retention, bypass: true);
            let before = cluster.records().len();
            assert_eq!(cluster.send(sender, Action::SetLock(set)), None);
            assert_eq!(
                cluster.records().len() == before,
                is_counted && level == Level::BOUNDS,
                "{sender} {days}"
            );
        }
        assert!(!run.step());
        let before = run.cluster.records().len();
        run.cluster.step_clocks(HOUR_MS, HOUR_MS);
        run.settle();
        let texts = Vec::from_iter(
            run.cluster.records()[before..].iter().map(|it| format!("{} {}", it.act, it.detail)),
        );
        let text = "extend-locks \"t/b\", further extensions 2 in the hour from 1970-01-01T16:00:00Z, at most until \
                    1970-01-05T00:00:00Z, with access key \"NIGHTLY\"";
        assert_eq!(texts, Vec::from_iter((level == Level::BOUNDS).then_some(text)));
    }
}

/// The manual has a line for each table and each command, and for nothing else.
#[test]
fn each_table_and_command_has_its_bound() {
    let page = include_str!("../../../../docs/internals/bounds.md");
    let listed = |heading: &str| {
        let section = page.split("\n## ").find(|section| section.starts_with(heading)).unwrap();
        let cells = section.lines().filter_map(|line| line.split('|').nth(1));
        BTreeSet::from_iter(cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)))
    };
    assert_eq!(listed("Tables"), tables::ALL.into());
    let schema = include_str!("../../../../proto/schema/state.proto");
    let fields = schema.split_once("oneof action {").unwrap().1.split_once('}').unwrap().0;
    let commands =
        fields.lines().filter_map(|line| line.split_whitespace().next()).filter(|word| *word != "//");
    assert_eq!(listed("Commands"), commands.collect());
}
