//! A restore brings a tenant back to any time within the grace period.

use proto::limits::{DAY_MS, NULL_VERSION};
use simhost::Stream;
use wire::{LockMode, TaskState};

use super::*;
use crate::features::deletion;
use crate::features::get::get_object;
use crate::features::list::list_versions;
use crate::features::restore::{self, plan_restore};
use crate::tenants::list::list_buckets;

/// All that a client can see of the tenant: each bucket with its settings, and with its versions in their order.
type View = Vec<(wire::Bucket, Vec<wire::Object>)>;

impl Cluster {
    pub(super) fn view(&self) -> View {
        let kv = self.pending.over(&self.kv);
        let buckets = |name: &str| {
            list_buckets(&self.state, &kv, &message!(ListBuckets, tenant: "t", bucket: name)).unwrap().buckets
        };
        let with_versions = |listed: wire::Bucket| {
            let mut bucket = wire::Bucket { id: 0, created_ms: 0, ..buckets(&listed.name).remove(0) };
            bucket.lock = bucket.lock.map(|lock| wire::BucketLock { retained_until_ms: 0, ..lock });
            let list =
                list_versions(&self.state, &kv, &message!(ListVersions, tenant: "t", bucket: listed.name))
                    .unwrap();
            let whole = |brief: wire::Object| {
                let get = |version: u64| {
                    let get = message!(GetObject, tenant: "t", bucket: listed.name, key: brief.key, version: version);
                    get_object(&self.state, &kv, &get).ok()?.object
                };
                let mut object = get(brief.version)
                    .or_else(|| get(NULL_VERSION).filter(|it| it.version == brief.version))
                    .unwrap_or(brief);
                object.s3 = object.s3.filter(|facts| *facts != wire::S3Facts::default());
                object
            };
            (bucket, list.versions.into_iter().map(whole).collect())
        };
        buckets("").into_iter().map(with_versions).collect()
    }

    /// Runs a restore to its end, in steps of this many versions. Its plan has the same counts.
    pub(super) fn restore_as(&mut self, restore: &wire::Restore, versions_max: u32) -> wire::RestoreCounts {
        self.pass(1);
        let (id, task) = (self.command_id(), self.state.totals.next_task.max(1));
        let plan = message!(PlanRestore, restore: restore.clone());
        let plan = plan_restore(&self.state, &self.pending.over(&self.kv), plan, Timestamp::ZERO).unwrap();
        self.done(Action::BeginRestore(message!(BeginRestore, command_id: id, restore: restore.clone())));
        if self.state.is_frozen("t") {
            let id = self.command_id();
            let hold = message!(SetLock, tenant: "t", bucket: "b", key: "x", command_id: id, hold: true);
            assert_eq!(self.send("THIEF", Action::SetLock(hold)), Some(ErrorCode::Locked));
        }
        while !restore::restores(&self.state, 0).is_empty() {
            self.done(Action::ContinueRestore(wire::ContinueRestore { task, versions_max }));
            self.verify();
        }
        let task = self.state.task_rows().get(proto::TaskId(task)).unwrap();
        assert_eq!(task.state(), TaskState::Done, "{task:?}");
        let counts = task.restored.clone().unwrap().counts.unwrap();
        if versions_max == 0 {
            // Only a plan reviews the evidence, and below level 5 a task does not count its copies.
            let planned = plan.progress.unwrap().counts.unwrap();
            let copies = if self.state.has_authors() { planned.copies } else { 0 };
            let expected = wire::RestoreCounts {
                copies,
                existed: None,
                losses_left: 0,
                own_work: 0,
                unknown_changes: 0,
                without_author: 0,
                ..planned
            };
            assert_eq!(counts, expected);
        }
        counts
    }

    /// A random change of a client. Many of them are refused.
    pub(super) fn change_something(&mut self, draws: &Stream) {
        let (id, bucket, key) = (
            self.command_id(),
            *draws.pick(&["b", "b", "c"]).unwrap(),
            *draws.pick(&["x", "y", "z"]).unwrap(),
        );
        let versions: Vec<_> =
            self.view().into_iter().flat_map(|(_, versions)| versions).filter(|it| it.key == key).collect();
        let version =
            draws.pick(&versions).map_or(0, |it| if draws.below(3) == 0 { NULL_VERSION } else { it.version });
        let tags = wire::Tags { tags: [("n".to_owned(), self.index.to_string())].into() };
        let retention = message!(Retention, mode: LockMode::Governance, until_ms: self.now_ms + DAY_MS);
        let default =
            message!(DefaultRetention, mode: LockMode::Governance, period_ms: (1 + draws.below(3)) * DAY_MS);
        macro_rules! of_bucket {
            ($kind:ident $(, $field:ident: $value:expr)*) => {
                Action::$kind(message!($kind, tenant: "t", bucket: bucket, command_id: id $(, $field: $value)*))
            };
        }
        let action = match draws.below(24) {
            0..=7 => {
                let commit =
                    self.extents(key, &[100_000 + self.index]).unwrap_or_else(|| self.inline(key, &id));
                Action::CommitObject(wire::CommitObject { bucket: bucket.into(), ..commit })
            }
            8..=10 => of_bucket!(DeleteObject, key: key),
            11..=13 => of_bucket!(DeleteObject, key: key, version: version),
            14 | 15 => of_bucket!(SetObjectTags, key: key, version: version, tags: tags),
            16 => of_bucket!(CopyObject, key: key, from_bucket: "b", from_key: "x"),
            17 => of_bucket!(SetBucket, versioning: *draws.pick(&[1, 1, 2]).unwrap()),
            18 => of_bucket!(SetBucket, tags: tags, encrypts: draws.below(2) == 0),
            19 if draws.below(2) == 0 => of_bucket!(SetBucketLock, default_retention: default),
            19 | 20 => {
                of_bucket!(SetLock, key: key, version: version, retention: retention, hold: draws.below(2) == 0)
            }
            21 if draws.below(2) == 0 => of_bucket!(BeginTask, kind: wire::TaskKind::DeleteBucket),
            _ => of_bucket!(CreateBucket, profile: "rs-2-1"),
        };
        self.send("THIEF", action);
    }
}

/// The keys and sizes of the current objects of a bucket.
fn current(view: &View, name: &str) -> BTreeSet<(Bytes, u64)> {
    let versions = view.iter().filter(|(bucket, _)| bucket.name == name).flat_map(|(_, versions)| versions);
    let mut seen = BTreeSet::new();
    let objects = versions.filter(|it| seen.insert(it.key.clone()) && it.size > 0);
    objects.map(|it| (it.key.clone(), it.size)).collect()
}

pub(super) fn exactly(as_of_ms: u64) -> wire::Restore {
    message!(Restore, tenant: "t", as_of_ms: as_of_ms, removes_newer: true, unlocks: true)
}

/// Restores go back and forth, and a step may end after any version. A follower that is behind accepts each result.
#[test]
fn a_frozen_tenant_returns_to_any_earlier_state() {
    for seed in 0..60 {
        let (mut cluster, draws, mut views) = (Cluster::with_ledgers(), Stream::new(seed), Vec::new());
        for _ in 0..60 {
            views.push((cluster.now_ms, cluster.view()));
            cluster.pass(1);
            let deletions = deletion::deletions(&cluster.state);
            cluster.change_something(&draws);
            for clear in deletions {
                (0..4).for_each(|_| drop(cluster.apply(Action::Clear(clear))));
            }
        }
        while let Some(clear) = deletion::deletions(&cluster.state).pop() {
            cluster.done(Action::Clear(clear));
        }
        cluster.freeze(true);
        for round in 0..4 {
            let (follower, (time_ms, view)) = (cluster.replica(), draws.pick(&views).unwrap());
            cluster.restore_as(&exactly(*time_ms), *draws.pick(&[0, 1, 3]).unwrap());
            assert_eq!(&cluster.view(), view, "seed {seed}, round {round}, as of {time_ms}");
            cluster.follows(&follower).unwrap();
        }
        cluster.freeze(false);
        cluster.pass(3 * DAY_MS);
        cluster.verify();
        assert_eq!(cluster.state.ledger("t").unwrap().row_bytes, 0);
    }
}

/// Without the order to remove them, newer keys and versions stay. The objects of that time are current again, here or in copies.
#[test]
fn a_plain_restore_keeps_newer_keys() {
    for seed in 0..40 {
        let (mut cluster, draws) = (Cluster::with_ledgers(), Stream::new(seed));
        let run = |cluster: &mut Cluster| {
            for _ in 0..20 {
                cluster.pass(1);
                cluster.change_something(&draws);
                while let Some(clear) = deletion::deletions(&cluster.state).pop() {
                    cluster.done(Action::Clear(clear));
                }
            }
            (cluster.now_ms, current(&cluster.view(), "b"))
        };
        let ((as_of_ms, then), (_, mut expected)) = (run(&mut cluster), run(&mut cluster));
        let restore = message!(Restore, tenant: "t", bucket: "b", as_of_ms: as_of_ms);
        cluster.restore_as(&wire::Restore { into: "copies".into(), ..restore.clone() }, 2);
        assert_eq!(
            (current(&cluster.view(), "copies"), &current(&cluster.view(), "b")),
            (then.clone(), &expected),
            "seed {seed}"
        );
        expected.retain(|(key, _)| then.iter().all(|(old, _)| old != key));
        assert_eq!(cluster.restore_as(&restore, 0).newer_keys, expected.len() as u64, "seed {seed}");
        expected.extend(then);
        assert_eq!(current(&cluster.view(), "b"), expected, "seed {seed}");
        assert_eq!(cluster.restore_as(&restore, 0).objects, 0, "seed {seed}: a second restore has no work");
    }
}

/// Restores of both kinds follow one another, also to times at which an earlier restore had made copies.
#[test]
fn restores_undo_restores() {
    for seed in 0..std::env::var("CADOLE_RESTORES").map_or(4, |count| count.parse::<u64>().unwrap()) * 10 {
        let (mut cluster, draws, mut views) = (Cluster::with_ledgers(), Stream::new(seed), Vec::new());
        for round in 0..12 {
            views.push((cluster.now_ms, cluster.view()));
            cluster.pass(1);
            (0..draws.below(20)).for_each(|_| cluster.change_something(&draws));
            while let Some(clear) = deletion::deletions(&cluster.state).pop() {
                cluster.done(Action::Clear(clear));
            }
            views.push((cluster.now_ms, cluster.view()));
            let ((time_ms, then), is_exact) = (draws.pick(&views).unwrap(), draws.below(3) == 0);
            let restore = wire::Restore { removes_newer: is_exact, unlocks: is_exact, ..exactly(*time_ms) };
            cluster.freeze(true);
            cluster.restore_as(&restore, *draws.pick(&[0, 0, 2]).unwrap());
            cluster.freeze(false);
            let now = cluster.view();
            assert!(current(then, "b").is_subset(&current(&now, "b")), "seed {seed}, round {round}");
            assert!(!is_exact || now == *then, "seed {seed}, round {round}: {now:?} is not {then:?}");
        }
    }
}

/// The current object equals the wanted one, but is older than another version that returns.
#[test]
fn an_older_twin_does_not_stand_for_the_restored_object() {
    let mut cluster = Cluster::with_ledgers();
    cluster.store("a", 100_001);
    cluster.pass(1);
    let id = cluster.command_id();
    cluster.done(Action::SetBucket(
        message!(SetBucket, tenant: "t", bucket: "b", command_id: id, versioning: 1),
    ));
    cluster.store("a", 100_002);
    let plain = |as_of_ms: u64| message!(Restore, tenant: "t", as_of_ms: as_of_ms);
    cluster.restore_as(&plain(START_MS), 0);
    let copied_ms = cluster.now_ms;
    cluster.restore_as(&exactly(START_MS), 0);
    cluster.restore_as(&plain(copied_ms), 0);
    assert_eq!(current(&cluster.view(), "b"), [("a".into(), 100_001)].into());
}

/// Nobody can delete the intruder's locked version, but his default retention does not reach the restored object.
#[test]
fn a_later_compliance_lock_stays_on_the_later_version() {
    let mut cluster = Cluster::with_ledgers();
    cluster.store("a", 100_001);
    cluster.pass(1);
    let (first, second) = (cluster.command_id(), cluster.command_id());
    let default = message!(DefaultRetention, mode: LockMode::Compliance, period_ms: 400 * DAY_MS);
    cluster.done(Action::SetBucket(
        message!(SetBucket, tenant: "t", bucket: "b", command_id: first, versioning: 1),
    ));
    cluster.done(Action::SetBucketLock(
        message!(SetBucketLock, tenant: "t", bucket: "b", command_id: second, default_retention: default),
    ));
    cluster.store("a", 100_002);
    cluster.store("ransom-note", 100_003);
    cluster.freeze(true);
    let counts = cluster.restore_as(&exactly(START_MS), 0);
    assert_eq!((counts.objects, counts.locks_kept, counts.buckets_differing), (1, 2, 1));
    let object = cluster.read("a".into(), 0).unwrap().object.unwrap();
    assert_eq!((object.size, object.s3.unwrap_or_default().lock), (100_001, None));
    assert_eq!(cluster.read("ransom-note".into(), 0), None);
    assert_eq!(cluster.view()[0].0.lock.unwrap().default_retention, None);
}

/// Changes under clocks that were far ahead have dates in the future. They count as made when the clocks returned.
#[test]
fn wrong_clocks_do_not_mislead_a_restore() {
    let (mut cluster, draws, mut views) = (Cluster::with_ledgers(), Stream::new(7), Vec::new());
    for now_ms in
        [START_MS + MINUTE_MS, START_MS + 400 * DAY_MS, START_MS + 5 * MINUTE_MS, START_MS + 6 * MINUTE_MS]
    {
        cluster.now_ms = now_ms;
        let clocks = cluster::protection::testimonies(&["meta/1", "meta/2"], now_ms);
        cluster.apply_command(wire::Command {
            action: Some(Action::WitnessTime(message!(WitnessTime, clocks: clocks))),
            ..Default::default()
        });
        assert_eq!(cluster.state.cluster_time().as_millis(), now_ms);
        (0..25).for_each(|_| cluster.change_something(&draws));
        while let Some(clear) = deletion::deletions(&cluster.state).pop() {
            cluster.done(Action::Clear(clear));
        }
        views.push((now_ms, cluster.view()));
    }
    cluster.freeze(true);
    for (time_ms, view) in [&views[2], &views[0]] {
        cluster.restore_as(&exactly(*time_ms), 0);
        assert_eq!(&cluster.view(), view, "as of {time_ms}");
    }
}

/// A restore to a time under clocks that were ahead must not end as done once those clocks have returned.
#[test]
fn a_restore_fails_when_time_goes_back_before_it() {
    let mut cluster = Cluster::with_ledgers();
    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: Level::SOUND_RESTORES.number() }));
    let set_clocks = |cluster: &mut Cluster, now_ms| {
        cluster.now_ms = now_ms;
        let clocks = cluster::protection::testimonies(&["meta/1", "meta/2"], now_ms);
        let action = Some(Action::WitnessTime(message!(WitnessTime, clocks: clocks)));
        cluster.apply_command(wire::Command { action, ..Default::default() });
    };
    set_clocks(&mut cluster, START_MS + MINUTE_MS);
    set_clocks(&mut cluster, START_MS + 400 * DAY_MS);
    let restore = exactly(cluster.now_ms);
    cluster.pass(1);
    cluster.store("newer", 100_001);
    let task = cluster.state.totals.next_task.max(1);
    let id = cluster.command_id();
    cluster.done(Action::BeginRestore(message!(BeginRestore, command_id: id, restore: restore)));
    set_clocks(&mut cluster, START_MS + 5 * MINUTE_MS);
    cluster.done(Action::ContinueRestore(wire::ContinueRestore { task, versions_max: 0 }));
    let task = cluster.state.task_rows().get(proto::TaskId(task)).unwrap();
    assert_eq!(task.state(), wire::TaskState::Failed, "{task:?}");
    assert!(task.reason.contains("set back"), "{task:?}");
}

/// Begins an upload of the key `x`, sends one part, and returns the completion.
fn upload_a_part(cluster: &mut Cluster, bucket: &str, s3: wire::S3Facts) -> Action {
    let (upload, id) = (cluster.command_id(), cluster.command_id());
    let create = message!(CreateUpload, tenant: "t", bucket: bucket, key: "x", command_id: upload, s3: s3);
    cluster.done(Action::CreateUpload(create));
    let part = Some(wire::PartOf { upload: upload.clone(), number: 1 });
    let commit = cluster.extents("x", &[100_000]).unwrap();
    cluster.commit(wire::CommitObject { bucket: bucket.into(), part, ..commit });
    let parts = [message!(NamedPart, number: 1_u32)];
    Action::CompleteUpload(
        message!(CompleteUpload, tenant: "t", bucket: bucket, key: "x", upload: upload, command_id: id, parts: parts),
    )
}

/// One step aborts the uploads of a newer bucket, and removes the bucket.
#[test]
fn a_newer_bucket_goes_with_its_parts() {
    let mut cluster = Cluster::with_ledgers();
    let restore = message!(Restore, tenant: "t", as_of_ms: cluster.now_ms, removes_newer: true);
    cluster.pass(10);
    let create = cluster.bucket("c", "rs-2-1");
    cluster.done(create);
    upload_a_part(&mut cluster, "c", wire::S3Facts::default());
    cluster.restore_as(&restore, 0);
    assert!(cluster.state.bucket("t", "c").is_err());
}

/// An upload brings no lock into a bucket whose object lock a restore has switched off.
#[test]
fn an_upload_does_not_bring_object_lock_back() {
    let mut cluster = Cluster::with_ledgers();
    let restore = message!(Restore, tenant: "t", as_of_ms: cluster.now_ms, unlocks: true);
    cluster.pass(10);
    let (id, enabled) = (cluster.command_id(), i32::from(wire::Versioning::Enabled));
    cluster.done(Action::SetBucket(
        message!(SetBucket, tenant: "t", bucket: "b", command_id: id, versioning: enabled),
    ));
    let id = cluster.command_id();
    cluster.done(Action::SetBucketLock(message!(SetBucketLock, tenant: "t", bucket: "b", command_id: id)));
    let complete =
        upload_a_part(&mut cluster, "b", message!(S3Facts, lock: message!(Lock, hold: wire::Hold::Set)));
    cluster.freeze(true);
    cluster.restore_as(&restore, 0);
    cluster.freeze(false);
    assert_eq!(cluster.send("THIEF", complete), Some(ErrorCode::WrongBucketState));
}

/// A restore enables versioning for versions that are older than the history. The next restore knows that it was not enabled.
#[test]
fn the_history_has_the_versioning_that_a_restore_has_replaced() {
    let mut cluster = Cluster::protected();
    let (id, enabled) = (cluster.command_id(), i32::from(wire::Versioning::Enabled));
    cluster.done(Action::SetBucket(
        message!(SetBucket, tenant: "t", bucket: "b", command_id: id, versioning: enabled),
    ));
    let commit = cluster.inline("x", b"old");
    let version = cluster.commit(commit).version;
    let to_versioned = message!(Restore, tenant: "t", as_of_ms: cluster.now_ms);
    cluster.pass(10);
    let id = cluster.command_id();
    cluster.done(Action::DeleteObject(
        message!(DeleteObject, tenant: "t", bucket: "b", key: "x", version: version, command_id: id),
    ));
    let id = cluster.command_id();
    cluster.done(Action::DeleteBucket(message!(DeleteBucket, tenant: "t", bucket: "b", command_id: id)));
    let create = cluster.bucket("b", "rs-2-1");
    cluster.done(create);
    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: Level::SOUND_RESTORES.number() }));
    cluster.done(Action::Purge(wire::Purge::default()));
    cluster.pass(10);
    let plain = cluster.view();
    let to_plain = message!(Restore, tenant: "t", as_of_ms: cluster.now_ms, removes_newer: true);
    cluster.pass(10);

    assert_eq!(cluster.restore_as(&to_versioned, 0).objects, 1);
    cluster.freeze(true);
    cluster.restore_as(&to_plain, 0);
    assert_eq!(cluster.view(), plain);
}

/// The only object of the bucket gets a lock for a second, and is deleted with its bucket. Returns the earlier view and time.
fn lock_and_delete(cluster: &mut Cluster) -> (View, wire::Restore) {
    let commit = cluster.inline("x", b"deed");
    cluster.commit(commit);
    let earlier = (cluster.view(), message!(Restore, tenant: "t", as_of_ms: cluster.now_ms));
    cluster.pass(10);
    let retention = message!(Retention, mode: LockMode::Governance, until_ms: cluster.now_ms + 1_000);
    macro_rules! change {
        ($kind:ident $(, $field:ident: $value:expr)*) => {
            let id = cluster.command_id();
            cluster.done(Action::$kind(message!($kind, tenant: "t", bucket: "b", command_id: id $(, $field: $value)*)));
        };
    }
    change!(SetBucket, versioning: i32::from(wire::Versioning::Enabled));
    change!(SetBucketLock);
    change!(SetLock, key: "x", retention: retention);
    change!(DeleteObject, key: "x", version: NULL_VERSION, bypass: true);
    change!(DeleteBucket);
    earlier
}

fn lock_and_versioning(cluster: &Cluster) -> (bool, wire::Versioning) {
    let row = cluster.state.bucket("t", "b").unwrap();
    (row.lock.is_some(), row.versioning())
}

/// A lock that has ended leaves no trace. A lock that still applies brings object lock and versioning with it.
#[test]
fn a_restored_lock_has_versioning() {
    for has_ended in [false, true] {
        let mut cluster = Cluster::with_ledgers();
        cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: Level::SOUND_RESTORES.number() }));
        let (view, restore) = lock_and_delete(&mut cluster);
        cluster.pass(if has_ended { 2_000 } else { 10 });
        cluster.restore_as(&restore, 0);
        if has_ended {
            assert_eq!(cluster.view(), view);
        } else {
            assert_eq!(lock_and_versioning(&cluster), (true, wire::Versioning::Enabled));
        }
    }
}

/// Level 3 stores the rows of 0.3.0. Level 4 repairs them, and a restore to the time before the repair keeps the versioning.
#[test]
fn level_4_repairs_a_lock_without_versioning() {
    let mut cluster = Cluster::with_ledgers();
    let (_, restore) = lock_and_delete(&mut cluster);
    cluster.pass(2_000);
    cluster.restore_as(&restore, 0);
    assert_eq!(lock_and_versioning(&cluster), (true, wire::Versioning::Never));
    assert_eq!(cluster.state.repairs(Bytes::new).len(), 1);
    let before_repair = message!(Restore, tenant: "t", as_of_ms: cluster.now_ms);
    cluster.pass(10);
    let id = cluster.command_id();
    cluster.done(Action::SetBucket(
        message!(SetBucket, tenant: "t", bucket: "b", command_id: id, encrypts: true),
    ));

    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: Level::SOUND_RESTORES.number() }));
    assert_eq!(lock_and_versioning(&cluster), (true, wire::Versioning::Enabled));
    let id = cluster.command_id();
    cluster.done(Action::DeleteObject(
        message!(DeleteObject, tenant: "t", bucket: "b", key: "x", version: NULL_VERSION, command_id: id),
    ));
    let id = cluster.command_id();
    cluster.done(Action::DeleteBucket(message!(DeleteBucket, tenant: "t", bucket: "b", command_id: id)));
    cluster.restore_as(&before_repair, 0);
    assert_eq!(lock_and_versioning(&cluster), (true, wire::Versioning::Enabled));
}

/// An undelete adds a locked version behind the position of a restore. Level 3 switches object lock off, as 0.3.0 does.
#[test]
fn a_restore_keeps_the_lock_of_an_undeleted_version() {
    for level in [3, 4] {
        let mut cluster = Cluster::protected();
        macro_rules! done {
            ($kind:ident $(, $field:ident: $value:expr)*) => {
                let id = cluster.command_id();
                let action = Action::$kind(message!($kind, command_id: id $(, $field: $value)*));
                let caller = message!(Holder, identity: "operator/alice");
                let outcome = cluster.apply_command(message!(Command, action: action, caller: caller));
                assert!(!matches!(outcome, Outcome::Failure(_)), "{outcome:?}");
            };
        }
        cluster.done(Action::RaiseLevel(wire::RaiseLevel { level }));
        let restore = exactly(cluster.now_ms);
        cluster.pass(MINUTE_MS);
        let put = cluster.inline("x", b"1");
        let version = message!(Restorable, key: "x", version: cluster.commit(put).version);
        done!(Freeze, tenant: "t");
        done!(BeginRestore, restore: restore);
        cluster.done(Action::ContinueRestore(restore::restores(&cluster.state, 1)[0]));
        let default = message!(DefaultRetention, mode: LockMode::Compliance, period_ms: DAY_MS);
        done!(SetBucket, tenant: "t", bucket: "b", versioning: i32::from(wire::Versioning::Enabled));
        done!(SetBucketLock, tenant: "t", bucket: "b", default_retention: default);
        done!(Undelete, tenant: "t", bucket: "b", versions: [version]);
        cluster.done(Action::ContinueRestore(restore::restores(&cluster.state, 0)[0]));
        let wrong = verify(&cluster.state, &cluster.pending.over(&cluster.kv)).unwrap();
        assert_eq!(wrong.iter().any(|text| text.starts_with("INV-14")), level == 3, "{wrong:?}");
        assert_eq!(cluster.state.bucket("t", "b").unwrap().lock.is_some(), level == 4);

        // These are the steps of docs/reference/invariants.md.
        cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: 4 }));
        let retention =
            message!(Retention, mode: LockMode::Compliance, until_ms: cluster.now_ms + DAY_MS + 1_000);
        done!(SetBucket, tenant: "t", bucket: "b", versioning: i32::from(wire::Versioning::Enabled));
        done!(SetBucketLock, tenant: "t", bucket: "b");
        done!(SetLock, tenant: "t", bucket: "b", key: "x", retention: retention);
        cluster.verify();
    }
}
