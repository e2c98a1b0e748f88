//! The ledger of a tenant: its deleted bytes, its alarm, its limits, its freeze and its purge.

use proto::limits::{DAY_MS, HOUR_MS};
use wire::OnFullDisks;
use wire::change_request::Change;

use super::cluster::protection::{sign, testimonies};
use super::*;
use crate::features::expiry;
use crate::guards::purge::{NextPurge, plan_purge};
use crate::tenants::access_keys;

impl Cluster {
    pub(super) fn freeze(&mut self, is_frozen: bool) {
        let id = self.command_id();
        let action = if is_frozen {
            Action::Freeze(message!(Freeze, command_id: id))
        } else {
            Action::Thaw(message!(Thaw, command_id: id))
        };
        assert_eq!(self.send("operator/alice", action), None);
    }

    /// The state with its rows, as a follower that is behind has them.
    pub(super) fn replica(&mut self) -> (MetaState, TestKv) {
        self.flush();
        (self.state.clone(), self.kv.clone())
    }

    fn write(&mut self, sender: &str, key: usize) -> Option<ErrorCode> {
        let commit = self.inline(&key.to_string(), b"0123456789");
        self.send(sender, Action::CommitObject(commit))
    }

    pub(super) fn ledger(&self) -> &wire::Ledger {
        self.state.ledger("t").unwrap()
    }

    fn limit_key(&mut self, limit: wire::LossLimit) {
        let id = self.command_id();
        self.done(Action::SetAccessKey(message!(SetAccessKey, command_id: id, id: "THIEF", limit: limit)));
    }
}

/// Overwrites count like deletions. The ordinary work of another key, and of the same key, is not taken for the attack.
#[test]
fn the_alarm_names_the_key_and_the_beginning() {
    let mut cluster = Cluster::with_ledgers();
    (0..2_000).chain(0..30).for_each(|key| assert_eq!(cluster.write("NIGHTLY", key), None));
    cluster.write("THIEF", 30);
    cluster.pass(5 * HOUR_MS);
    let began_ms = cluster.now_ms;
    for key in 100..269 {
        assert_eq!(cluster.ledger().alarm, None, "before key {key}");
        cluster.write("THIEF", key);
        cluster.now_ms += 1;
    }
    assert_eq!(cluster.ledger().alarm, None, "200 of 2001 versions are less than a tenth");
    cluster.write("THIEF", 0);
    cluster.pass(2 * DAY_MS);
    let alarm = cluster.ledger().alarm.clone().unwrap();
    assert_eq!(
        (&alarm.actor.unwrap().access_key[..], alarm.began_ms, alarm.versions),
        ("THIEF", began_ms, 201)
    );
    assert_eq!((cluster.ledger().deleted_versions, cluster.ledger().deleted_bytes), (201, 2_010));
    assert!(
        cluster
            .records()
            .iter()
            .any(|it| it.act == "mass-deletion" && it.detail.contains("access key THIEF"))
    );
    let id = cluster.command_id();
    cluster.done(Action::SetLossRules(
        message!(SetLossRules, command_id: id, tenant: "t", closes_alarm: true, alarm_percent: 0_u32),
    ));
    (0..500).for_each(|key| assert_eq!(cluster.write("NIGHTLY", key), None));
    assert_eq!(cluster.ledger().alarm, None);
    cluster.verify();
}

/// The alarm names the intruder although another key had more losses at first. It begins with the losses of that key only if
/// they were a mass deletion themselves, and operators have not closed their alarm.
#[test]
fn earlier_losses_of_another_key_do_not_hide_an_intruder() {
    for (pruned, is_closed, stolen) in [(90, false, 150), (300, true, 150), (120, false, 200)] {
        let mut cluster = Cluster::with_ledgers();
        let pruned_ms = cluster.now_ms;
        (0..1_000).chain(0..pruned).for_each(|key| assert_eq!(cluster.write("NIGHTLY", key), None));
        let id = cluster.command_id();
        let set = message!(SetLossRules, command_id: id, tenant: "t", closes_alarm: is_closed);
        cluster.done(Action::SetLossRules(set));
        cluster.pass(5 * HOUR_MS);
        let began_ms = if cluster.ledger().alarm.is_some() { pruned_ms } else { cluster.now_ms };
        (0..stolen).for_each(|key| assert_eq!(cluster.write("THIEF", key), None));
        cluster.pass(2 * DAY_MS);
        (0..50).for_each(|key| assert_eq!(cluster.write("NIGHTLY", key), None));
        let alarm = cluster.ledger().alarm.clone().unwrap();
        assert_eq!(
            (&alarm.actor.unwrap().access_key[..], alarm.began_ms),
            ("THIEF", began_ms),
            "{pruned} pruned"
        );
    }
}

#[test]
fn a_limit_suspends_its_key_or_freezes_the_tenant() {
    for suspends in [true, false] {
        let mut cluster = Cluster::with_ledgers();
        cluster.limit_key(message!(LossLimit, versions: 2_u64, suspends: suspends));
        (0..3).for_each(|_| assert_eq!(cluster.write("THIEF", 0), None));
        cluster.pass(DAY_MS);
        (0..3).for_each(|_| {
            assert_eq!(cluster.write("THIEF", 0), None, "the losses of yesterday do not count")
        });
        assert_eq!(cluster.write("THIEF", 0), Some(ErrorCode::Locked));
        assert_eq!(cluster.write("NIGHTLY", 0), (!suspends).then_some(ErrorCode::Locked));
        assert_eq!(access_keys::get(&cluster.state, &message!(GetAccessKey, id: "THIEF")).is_err(), suspends);
        assert!(cluster.ledger().alarm.is_some());
        cluster.verify();
    }
}

/// Neither a client, nor an expiry rule, nor the end of the grace, nor full disks, nor an order to purge take a version.
#[test]
fn a_frozen_tenant_loses_no_version() {
    let mut cluster = Cluster::with_ledgers();
    let (deleted, _) = (cluster.store("a", 100_000), cluster.store("b", 100_000));
    let version = cluster.index;
    cluster.remove("a");
    let (id, rule) = (cluster.command_id(), message!(ExpiryRule, id: "all", after_ms: 1_u64));
    cluster.done(Action::SetBucket(message!(SetBucket, tenant: "t", bucket: "b", command_id: id, expiry: message!(ExpiryRules, rules: [rule]))));
    cluster.freeze(true);
    cluster.pass(30 * DAY_MS);
    let id = cluster.command_id();
    for action in [
        Action::CommitObject(cluster.inline("b", b"")),
        Action::DeleteObjects(
            message!(DeleteObjects, tenant: "t", bucket: "b", command_id: id, keys: [Bytes::from("b")]),
        ),
        Action::BeginTask(
            message!(BeginTask, tenant: "t", command_id: id, kind: wire::TaskKind::DeleteTenant),
        ),
        Action::Expire(
            message!(Expire, bucket: 1_u32, versions: [message!(VersionName, key: "b", version: version)]),
        ),
    ] {
        assert_eq!(cluster.send("operator/alice", action), Some(ErrorCode::Locked));
    }
    cluster.done(Action::Purge(wire::Purge {
        full: testimonies(&["node/1"], cluster.now_ms),
        tenants: Vec::new(),
    }));
    let order =
        cluster.request(Change::PurgeDeleted(message!(PurgeDeleted, tenant: "t", until_ms: START_MS)));
    assert_eq!(
        cluster.refusal(Action::SignChange(sign(&order, "operator/alice"))),
        ErrorCode::Locked.number()
    );
    assert!(cluster.needs(&deleted) && cluster.read("b".into(), 0).is_some());
    cluster.freeze(false);
    cluster.pass(3 * DAY_MS - 1);
    assert!(cluster.needs(&deleted), "the grace begins anew");
    cluster.pass(1);
    assert!(!cluster.needs(&deleted));
    cluster.verify();
}

/// The versions that were deleted before the upgrade count, too. A follower that is behind accepts the ordered purge.
#[test]
fn only_operators_end_a_grace_where_writes_are_refused() {
    let mut cluster = Cluster::protected();
    let (first, second) = (cluster.store("a", 100_000), cluster.store("b", 100_001));
    cluster.remove("a");
    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: Level::RECOVERY.number() }));
    cluster.pass(HOUR_MS);
    cluster.remove("b");
    assert_eq!(cluster.ledger().deleted_bytes, 200_001);
    let next = |it: &Cluster| it.state.next_purge(&it.pending.over(&it.kv), Timestamp::ZERO).unwrap();
    assert_eq!(next(&cluster), NextPurge::IfFull(START_MS), "an upgraded cluster purges early");
    cluster.ask_for(Change::OnFullDisks(OnFullDisks::RefuseWrites.into()));
    cluster.done(Action::Purge(wire::Purge {
        full: testimonies(&["node/1"], cluster.now_ms),
        tenants: Vec::new(),
    }));
    assert!(next(&cluster) == NextPurge::None && cluster.needs(&first));

    let action = Some(Action::CommitObject(cluster.inline("c", b"")));
    let outcome = cluster.apply_command(wire::Command { action, lacks_room: true, ..Default::default() });
    assert!(matches!(outcome, Outcome::Failure(it) if it.code == ErrorCode::QuotaExceeded.number()));

    let plan = message!(PlanPurge, tenant: "t", until_ms: START_MS);
    let plan = plan_purge(&cluster.state, &cluster.pending.over(&cluster.kv), &plan).unwrap();
    assert_eq!(plan.buckets["b"], wire::Quantity::version(100_000));
    let follower = cluster.replica();
    cluster.ask_for(Change::PurgeDeleted(message!(PurgeDeleted, tenant: "t", until_ms: START_MS)));
    cluster.pass(1);
    assert!(!cluster.needs(&first) && cluster.needs(&second));
    cluster.follows(&follower).unwrap();
    cluster
        .state
        .forge_requests()
        .retain(|_, request| follower.0.requests().values().any(|known| known == request));
    assert!(
        cluster.follows(&follower).unwrap_err().to_string().contains("loses"),
        "the snapshot lacks the order"
    );
}

#[test]
fn nothing_is_purged_or_expired_during_the_time_for_salvage() {
    let mut cluster = Cluster::with_ledgers();
    let deleted = cluster.store("a", 100_000);
    cluster.remove("a");
    cluster.flush();
    let now = Timestamp::from_millis(cluster.now_ms);
    cluster.pending = cluster
        .state
        .clone()
        .restored(&cluster.kv, (cluster.index, cluster.index), vec![1, 2, 3], &[], now)
        .unwrap();
    cluster.flush();
    cluster.state = MetaState::load(&cluster.kv).unwrap();
    let expire = message!(Expire, bucket: 1_u32);
    cluster.pass(7 * DAY_MS - 1);
    assert!(cluster.needs(&deleted) && !expiry::may_expire(&cluster.state, &expire));
    cluster.pass(1);
    assert!(!cluster.needs(&deleted) && expiry::may_expire(&cluster.state, &expire));
}

#[test]
fn a_tenant_changes_only_its_own_quotas() {
    let mut cluster = Cluster::with_ledgers();
    let mut set = |sender, bytes: u64| {
        let (id, quota) = (cluster.command_id(), message!(Quota, bytes: bytes));
        cluster.send(
            sender,
            Action::SetBucket(message!(SetBucket, tenant: "t", bucket: "b", command_id: id, quota: quota)),
        )
    };
    assert_eq!([set("tenant/t", 1), set("tenant/t", 2), set("operator/alice", 3)], [None; 3]);
    assert_eq!(set("tenant/t", proto::limits::NO_QUOTA), Some(ErrorCode::Forbidden));
}

/// A frozen tenant can extend a COMPLIANCE retention, but only operators can set a new one. A thaw ends a pending restore.
#[test]
fn nothing_final_slips_through_a_freeze() {
    let mut cluster = Cluster::with_ledgers();
    let id = cluster.command_id();
    let create =
        message!(CreateBucket, tenant: "t", bucket: "c", command_id: id, profile: "rs-2-1", with_lock: true);
    cluster.done(Action::CreateBucket(create));
    let commit = cluster.inline("a", b"1");
    cluster.commit(wire::CommitObject { bucket: "c".into(), ..commit });
    cluster.freeze(true);
    for (days, sender, refusal) in
        [(1, "THIEF", Some(ErrorCode::Locked)), (2, "operator/alice", None), (3, "THIEF", None)]
    {
        let retention =
            message!(Retention, mode: wire::LockMode::Compliance, until_ms: START_MS + days * DAY_MS);
        let id = cluster.command_id();
        let set = message!(SetLock, tenant: "t", bucket: "c", key: "a", command_id: id, retention: retention);
        assert_eq!(cluster.send(sender, Action::SetLock(set)), refusal);
    }
    // A retention that has ended cannot be renewed.
    cluster.step_clocks(4 * DAY_MS, 4 * DAY_MS);
    let retention = message!(Retention, mode: wire::LockMode::Compliance, until_ms: START_MS + 9 * DAY_MS);
    let id = cluster.command_id();
    let set = message!(SetLock, tenant: "t", bucket: "c", key: "a", command_id: id, retention: retention);
    assert_eq!(cluster.send("THIEF", Action::SetLock(set)), Some(ErrorCode::Locked));
    let restore = message!(Restore, tenant: "t", as_of_ms: START_MS, unlocks: true);
    for change in [Change::NeedsTwoPersons(true), Change::Restore(restore)] {
        let request = cluster.request(change);
        cluster.done(Action::SignChange(sign(&request, "operator/alice")));
    }
    assert_eq!(cluster.state.waiting_changes().count(), 1);
    cluster.freeze(false);
    assert_eq!(cluster.state.waiting_changes().count(), 0);
}
