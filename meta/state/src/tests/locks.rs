//! No action of the state machine releases a locked version early.

use std::cell::Cell;
use std::collections::BTreeMap;

use proto::limits::{DAY_MS, NULL_VERSION};
use wire::LockMode;
use wire::change_request::Change;

use super::cluster::protection::{sign, testimonies};
use super::keys::sealed;
use super::*;
use crate::checks::snapshot::Comparison;

/// A list of all actions, with their names. It does not compile while an action is missing.
macro_rules! every_action {
    ($($action:ident => $value:expr,)*) => {{
        let _is_complete = |action: Action| match action { $(Action::$action(_) => (),)* };
        vec![$((stringify!($action), Action::$action($value)),)*]
    }};
}

const KEYS: [&str; 3] = ["a", "b", "c"];
const FUTURE_MS: u64 = 40_000 * DAY_MS;

struct Run {
    cluster: Cluster,
    seed: Cell<u64>,
    /// The time that has really passed, or that operators have released.
    true_ms: u64,
    versions: Vec<(Bytes, u64)>,
    /// The key and the id of the last upload.
    upload: (Bytes, Bytes),
    /// The last change that was signed, which a second operator may sign.
    request: Bytes,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut cluster = Cluster::protected();
        // This version is older than the versioning, so a put could replace it.
        let commit = cluster.extents("a", &[100_000]).unwrap();
        cluster.commit(commit);
        let (first, second, versioning) =
            (cluster.command_id(), cluster.command_id(), i32::from(wire::Versioning::Enabled));
        cluster.done(Action::SetBucket(
            message!(SetBucket, tenant: "t", bucket: "b", command_id: first, versioning: versioning),
        ));
        cluster.done(Action::SetBucketLock(
            message!(SetBucketLock, tenant: "t", bucket: "b", command_id: second),
        ));
        let request = cluster.request(Change::GraceMs(0));
        Self {
            cluster,
            seed: seed.into(),
            true_ms: START_MS,
            versions: vec![("a".into(), NULL_VERSION)],
            upload: Default::default(),
            request,
        }
    }

    fn pick<T: Clone>(&self, choices: &[T]) -> T {
        self.seed.set(self.seed.get().wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
        choices[(self.seed.get() >> 33) as usize % choices.len()].clone()
    }

    fn retention(&self) -> wire::Retention {
        let mode = self.pick(&[LockMode::Governance, LockMode::Compliance]).into();
        wire::Retention { mode, until_ms: self.cluster.now_ms + self.pick(&[0, 1, 10, 30]) * DAY_MS }
    }

    fn set_lock(&self, id: &Bytes) -> wire::SetLock {
        let (key, version) = self.pick(&self.versions);
        let retention = self.pick(&[None, Some(self.retention()), Some(wire::Retention::default())]);
        let (hold, bypass) = (self.pick(&[None, Some(true), Some(false)]), self.pick(&[true, false]));
        wire::SetLock {
            tenant: "t".into(),
            bucket: "b".into(),
            command_id: id.clone(),
            key,
            version,
            retention,
            hold,
            bypass,
        }
    }

    fn sign_change(&mut self, id: &Bytes) -> wire::SignChange {
        let change = self.pick(&[
            Change::NeedsTwoPersons(self.pick(&[true, false])),
            Change::GraceMs(self.pick(&[0, DAY_MS])),
            Change::LongestRetentionMs(self.pick(&[2, 400]) * DAY_MS),
            Change::ReleaseTimeMs(DAY_MS),
            Change::DeleteTenant(message!(DeleteTenant, tenant: "t")),
            Change::DeleteBucket(message!(DeleteBucket, tenant: "t", bucket: "b")),
            Change::SetLock(self.set_lock(id)),
        ]);
        let new = self.cluster.request(change);
        self.pick(&[sign(&new, "operator/alice"), sign(&self.request, "operator/bob")])
    }

    /// One action of each kind, aimed at the bucket.
    #[allow(clippy::too_many_lines)]
    fn actions(&mut self) -> Vec<(&'static str, Action)> {
        let (id, (key, version), bypass) =
            (self.cluster.command_id(), self.pick(&self.versions), self.pick(&[true, false]));
        let (node, disk, task) =
            (self.pick(&[1_u32, 2]), self.pick(&[1_u32, 2, 3]), self.pick(&[1_u32, 2, 3]));
        let found = self.cluster.read(key.clone(), version).unwrap_or_default();
        let extent = found.extents.first().cloned().unwrap_or_default();
        let (upload_key, upload) = self.upload.clone();
        let hold = self.pick(&[wire::Hold::Never, wire::Hold::Never, wire::Hold::Set]).into();
        let lock = wire::Lock {
            retention: self.pick(&[None, Some(self.retention()), Some(self.retention())]),
            hold,
        };
        let facts = message!(S3Facts, lock: lock);
        let put = self.cluster.extents(self.pick(&KEYS), &[100_000]).unwrap_or_default();
        let part = wire::CommitObject {
            key: upload_key.clone(),
            part: Some(wire::PartOf { upload: upload.clone(), number: 1 }),
            ..put.clone()
        };
        let twin = wire::CommitObject { extents: found.extents, ..put.clone() };
        let put = wire::CommitObject { s3: Some(facts.clone()), ..put };
        let rule = message!(ExpiryRule, id: "all", after_ms: 1_u64, older_after_ms: 1_u64);
        let default = message!(DefaultRetention, mode: lock.retention.unwrap_or_default().mode, period_ms: self.pick(&[0, DAY_MS]));
        let shard = message!(DropExtent, group: extent.group, extent: extent.id, disk: disk);
        let health = self.pick(&[Health::Up, Health::Down]).to_wire();
        let name = wire::VersionName { key: key.clone(), version: found.object.unwrap_or_default().version };
        macro_rules! aimed {
($kind:ident $(, $field:ident: $value:expr)*) => {
message!($kind, tenant: "t", bucket: "b", command_id: id $(, $field: $value)*)
};
}
        every_action! {
            CommitObject => self.pick(&[put.clone(), put, part, twin]),
            DeleteObject => aimed!(DeleteObject, key: key, version: self.pick(&[0, version]), bypass: bypass),
            SetLock => self.set_lock(&id),
            NoteBackup => message!(NoteBackup, is_drill: bypass),
            NoteKeptBackups => message!(NoteKeptBackups, oldest_index: u64::MAX),
            SwapExtents => wire::SwapExtents::default(),
            ReleaseExtents => message!(ReleaseExtents, batch: version),
            SignChange => self.sign_change(&id),
            DeleteObjects => aimed!(DeleteObjects, keys: [key.clone()], versions: [version], bypass: bypass),
            Expire => message!(Expire, bucket: 1_u32, versions: [name]),
            SetBucket => self.pick(&[
                aimed!(SetBucket, versioning: self.pick(&[0, 1, 2])),
                aimed!(SetBucket, expiry: wire::ExpiryRules { rules: vec![rule] }),
            ]),
            CopyObject => aimed!(CopyObject, from_bucket: "b", from_key: key, from_version: version, key: self.pick(&KEYS)),
            CreateUpload => aimed!(CreateUpload, key: key, s3: facts),
            CompleteUpload => aimed!(CompleteUpload, key: upload_key, upload: upload, parts: [message!(NamedPart, number: 1_u32)]),
            AbortUpload => aimed!(AbortUpload, key: upload_key, upload: upload),
            SetObjectTags => aimed!(SetObjectTags, key: key, version: version, tags: wire::Tags::default()),
            SetObjectAccess => aimed!(SetObjectAccess, key: key, version: version),
            SetBucketLock => aimed!(SetBucketLock, default_retention: default),
            Undelete => self.cluster.undeletion(self.pick(&[0, START_MS])),
            CreateBucket => aimed!(CreateBucket, profile: "rs-2-1", with_lock: true),
            DeleteBucket => aimed!(DeleteBucket),
            BeginTask => self.pick(&[
                aimed!(BeginTask, kind: wire::TaskKind::DeleteBucket),
                message!(BeginTask, command_id: id, tenant: "t", kind: wire::TaskKind::DeleteTenant),
                message!(BeginTask, command_id: id, disk: disk, kind: self.pick(&[1, 2, 3, 4, 5])),
            ]),
            Clear => wire::Clear { task },
            SetTask => message!(SetTask, command_id: id, id: task, state: self.pick(&[1, 2, 3, 4, 5])),
            EndTask => message!(EndTask, id: task, state: self.pick(&[1, 2, 3, 4, 5])),
            NoteScrub => message!(NoteScrub, id: task),
            CreateTenant => message!(CreateTenant, command_id: id, tenant: "t"),
            SetTenant => message!(SetTenant, command_id: id, tenant: "t", quota: message!(Quota, objects: 20_u64)),
            DeleteTenant => message!(DeleteTenant, command_id: id, tenant: "t"),
            CreateProfile => message!(CreateProfile, command_id: id, name: "rs-2-1", k: 3_u32, m: 1_u32),
            AddAccessKey => message!(AddAccessKey, command_id: id, key: message!(AccessKey, id: "KEY", tenant: "t")),
            DeleteAccessKey => message!(DeleteAccessKey, command_id: id, id: "KEY"),
            FoundCluster => message!(FoundCluster, cluster_id: id),
            RaiseLevel => wire::RaiseLevel { level: self.pick(&[0, 1, 2]) },
            BeginProtection => wire::BeginProtection::default(),
            Tick => wire::Tick {},
            WitnessTime => wire::WitnessTime { clocks: testimonies(&["meta/3", "meta/3"], FUTURE_MS), elapsed_ms: u64::MAX },
            Purge => wire::Purge { full: self.pick(&[Vec::new(), testimonies(&["node/1"], self.cluster.now_ms)]), tenants: Vec::new() },
            RejectChange => wire::RejectChange { number: task },
            AddMember => message!(AddMember, id: 4_u64, address: "meta4:7000"),
            RemoveMember => wire::RemoveMember { id: 1 },
            NoteCalls => message!(NoteCalls, alarm: "alarm"),
            RegisterNode => register(node, self.cluster.index),
            ReportWork => message!(ReportWork, node: node, dropped: [shard.clone()], strays: [shard]),
            SetHealth => message!(SetHealth, disks: [message!(DiskHealth, disk: disk, health: health)]),
            FormSubstitutes => wire::FormSubstitutes { profile: 1, groups: 1 },
            GrowProfile => wire::GrowProfile { profile: 1 },
            MoveSlot => message!(MoveSlot, group: extent.group, epoch: extent.epoch, to_disk: disk),
            Undrain => message!(Undrain, command_id: id, disk: disk),
            SetProfile => message!(SetProfile, command_id: id, name: "rs-2-1", failure_domain: wire::Domain::Disk),
            DeleteProfile => message!(DeleteProfile, command_id: id, name: "rs-2-1"),
            SetBucketProfile => aimed!(SetBucketProfile, profile: "rs-2-1"),
            ForgetNode => message!(ForgetNode, command_id: id, node: node),
            FailDisk => message!(FailDisk, disk: disk, reason: "broken"),
            Freeze => message!(Freeze, command_id: id, tenant: self.pick(&["t", "other", "other", "other"])),
            Thaw => message!(Thaw, command_id: id),
            SetLossRules => message!(SetLossRules, command_id: id, tenant: "t", closes_alarm: true),
            SetAccessKey => message!(SetAccessKey, command_id: id, id: "KEY"),
            NoteKeyUse => wire::NoteKeyUse::default(),
            NoteTraffic => message!(NoteTraffic, reporter: "gateway/s3"),
            BeginRestore => message!(BeginRestore, command_id: id, restore: message!(Restore, tenant: "t", as_of_ms: START_MS, removes_newer: true)),
            ContinueRestore => message!(ContinueRestore, task: task),
            CopyRows => message!(CopyRows, command_id: id, collection: wire::Collection::new("t", "b"), removed: [message!(RowName, key: key, version: version)]),
            ImportVersions => aimed!(ImportVersions, added: [message!(Arrival, row: wire::CopyRow::from(message!(Object, key: key, is_marker: true)))]),
            ReturnVersions => message!(ReturnVersions, command_id: id, collection: wire::Collection::new("t", "b"), removed: [message!(Surplus, name: message!(RowName, key: key, version: version))]),
            StagePiece => message!(StagePiece, command_id: id, collection: wire::Collection::new("t", "b"), id: vec![1; 32]),
            MarkCopy => message!(MarkCopy, command_id: id, collection: wire::Collection::new("t", "b")),
            NotePull => message!(NotePull, command_id: id),
            NoteVault => message!(NoteVault, vault: "vault-1"),
            NoteVaultDrill => wire::NoteVaultDrill::default(),
            AddTenantKey => message!(AddTenantKey, tenant: "t", key: wire::TenantKey::new(7, sealed(task.into(), 0))),
            SetSealingKey => message!(SetSealingKey, command_id: id, id: task, expected: self.cluster.state.sealing().current),
            Rewrap => message!(Rewrap, command_id: id, tenant_keys: [message!(Resealed, owner: "t", old: sealed(disk.into(), 0), new: sealed(task.into(), 0))]),
            RequireEncryption => message!(RequireEncryption, command_id: id, tenant: "t"),
            PortalAct => message!(PortalAct, command_id: id),
            ManagePortal => message!(ManagePortal, command_id: id, tenant: "t"),
            TendSites => wire::TendSites { rows_max: 2 },
            StartMaintenance => message!(StartMaintenance, command_id: id, of: super::node(1), duration_ms: 1000_u64),
            EndMaintenance => message!(EndMaintenance, command_id: id, of: super::node(1)),
            SetNodeLimits => message!(SetNodeLimits, command_id: id),
            Withdraw => message!(Withdraw, tenant: "t", command: id),
            ClearDisk => message!(ClearDisk, disk: disk, command_id: id),
            NoteDisk => wire::NoteDisk { disk, became_slow: true, ..Default::default() },
            ExpireMaintenance => wire::ExpireMaintenance { node: 1, until_ms: 0 },
            ForgetLeftovers => wire::ForgetLeftovers { disk },
        }
    }

    /// Applies an action, and returns its name and the code of its refusal.
    fn step(&mut self) -> (&'static str, Option<u32>) {
        let actions = self.actions();
        // The first kinds of the list come more often.
        let (name, action) = self.pick(&actions[..self.pick(&[1, 10, actions.len(), actions.len()])]);
        let before: Vec<_> = self
            .versions
            .iter()
            .filter_map(|(key, version)| Some((*version, self.cluster.read(key.clone(), *version)?)))
            .collect();
        let held_ms = self.cluster.state.protection().held_back_ms;
        let caller = self.pick(&["operator/alice", "gateway/s3", "tenant/t"]);
        let proposed_ms = self.pick(&[self.cluster.now_ms, FUTURE_MS]);
        let caller = message!(Holder, identity: caller);
        let command = message!(Command, proposed_ms: proposed_ms, action: action, caller: caller);
        let answer = self.cluster.apply_command(command);
        let bypass = match action {
            Action::SetLock(wire::SetLock { bypass, .. })
            | Action::DeleteObject(wire::DeleteObject { bypass, .. })
            | Action::DeleteObjects(wire::DeleteObjects { bypass, .. }) => bypass,
            Action::SignChange(wire::SignChange { request, .. }) => {
                self.request = request;
                self.true_ms += held_ms - self.cluster.state.protection().held_back_ms;
                matches!(wire::ChangeRequest::parse(&self.request), Ok((_, Change::SetLock(set))) if set.bypass)
            }
            Action::CreateUpload(create) => {
                self.upload = (create.key, create.command_id);
                false
            }
            _ => false,
        };
        before.into_iter().for_each(|(version, before)| self.check(name, version, before, bypass));
        let new = KEYS.map(|key| (Bytes::from(key), self.cluster.index));
        self.versions.extend(
            new.into_iter().filter(|(key, version)| self.cluster.read(key.clone(), *version).is_some()),
        );
        (name, if let Outcome::Failure(failure) = answer { Some(failure.code) } else { None })
    }

    /// A locked version can still be read, its extents are still needed, and its lock is no weaker.
    fn check(&self, action: &str, version: u64, before: wire::GetObjectReply, bypass: bool) {
        let lock_of = |reply: &wire::GetObjectReply| {
            reply.object.as_ref().and_then(|object| object.s3.as_ref()?.lock).unwrap_or_default()
        };
        let lock = lock_of(&before);
        let binds = |retention: &wire::Retention| {
            retention.until_ms > self.true_ms + 6 * MINUTE_MS
                && (!bypass || retention.mode() == LockMode::Compliance)
        };
        let retention = lock.retention.filter(binds);
        if retention.is_none() && !lock.is_held() {
            return;
        }
        let after = self
            .cluster
            .read(before.object.unwrap().key, version)
            .unwrap_or_else(|| panic!("{action} has deleted a version with {lock:?}"));
        let new = lock_of(&after).retention.unwrap_or_default();
        assert!(
            retention.is_none_or(|old| new.mode == old.mode && new.until_ms >= old.until_ms),
            "{action} has weakened {lock:?}"
        );
        assert!(bypass || !lock.is_held() || lock_of(&after).is_held(), "{action} has lifted a hold");
        let [old, new] = [before.extents, after.extents].map(|extents| {
            Vec::from_iter(
                extents.into_iter().map(|extent| wire::ExtentName { group: extent.group, extent: extent.id }),
            )
        });
        assert!(
            old == new && old.iter().all(|extent| self.cluster.needs(extent)),
            "{action} has freed an extent"
        );
    }
}

/// Any caller proposes any action at any time, while days pass and all clocks jump. A server in any earlier state of the run
/// accepts the snapshot of each later one.
#[test]
fn no_action_releases_a_locked_version() {
    let mut outcomes = BTreeMap::<_, u32>::new();
    for seed in 0..proptest::test_runner::Config::default().cases {
        eprintln!("seed {seed}");
        let (mut run, mut earlier) = (Run::new(seed.into()), Vec::<(MetaState, TestKv)>::new());
        for _ in 0..8 {
            (0..25).for_each(|_| *outcomes.entry(run.step()).or_default() += 1);
            let (step_ms, elapsed_ms) =
                run.pick(&[(0, 0), (DAY_MS, DAY_MS), (9 * DAY_MS, 9 * DAY_MS), (40 * DAY_MS, 0)]);
            run.true_ms += elapsed_ms;
            let cluster = &mut run.cluster;
            cluster.step_clocks(step_ms, elapsed_ms);
            cluster.verify();
            cluster.flush();
            for (state, kv) in &earlier {
                let mut comparison = Comparison::new(state, &cluster.state, 7).unwrap();
                while comparison.step(kv, &cluster.kv).unwrap() {}
            }
            earlier.push((cluster.state.clone(), cluster.kv.clone()));
        }
    }
    for name in ["DeleteObject", "SetLock", "SignChange", "BeginTask"] {
        assert!(
            outcomes.contains_key(&(name, Some(ErrorCode::Locked.number()))),
            "no {name} met a lock: {outcomes:?}"
        );
    }
    for name in [
        "DeleteObject",
        "DeleteObjects",
        "Expire",
        "Clear",
        "Purge",
        "CopyObject",
        "CompleteUpload",
        "Undelete",
    ] {
        assert!(outcomes.contains_key(&(name, None)), "no {name} was carried out: {outcomes:?}");
    }
}
