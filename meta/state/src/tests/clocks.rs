//! Cluster time that returns from the future.

use proto::limits::DAY_MS;
use wire::change_request::Change;

use super::cluster::protection::{sign, testimonies};
use super::*;
use crate::checks::snapshot::Comparison;
use crate::features::deletion;

const JUMP_MS: u64 = 400 * DAY_MS;

impl Cluster {
    /// A protected cluster at the newest level.
    pub(super) fn newest() -> Self {
        let mut cluster = Self::protected();
        cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: Level::NEWEST.number() }));
        cluster
    }

    /// Servers sign these clocks. Returns cluster time afterwards.
    fn show_clocks(&mut self, clocks: &[(&str, u64)]) -> u64 {
        let clocks = clocks.iter().flat_map(|(server, ms)| testimonies(&[*server], *ms)).collect();
        let action = Some(Action::WitnessTime(wire::WitnessTime { clocks, elapsed_ms: 0 }));
        self.apply_command(wire::Command { action, ..Default::default() });
        self.verify();
        self.state.cluster_time().as_millis()
    }

    fn set_clocks(&mut self, ms: u64) -> u64 {
        self.now_ms = ms;
        self.show_clocks(&[("meta/1", ms), ("meta/2", ms)])
    }

    /// Whether a server with an earlier state accepts the present one as a snapshot.
    pub(super) fn follows(&mut self, (state, kv): &(MetaState, TestKv)) -> crate::db::error::Result<()> {
        self.flush();
        let mut comparison = Comparison::new(state, &self.state, 7)?;
        while comparison.step(kv, &self.kv)? {}
        Ok(())
    }
}

fn name_of(commit: &wire::CommitObject) -> wire::ExtentName {
    wire::ExtentName { group: commit.extents[0].group, extent: commit.extents[0].id.clone() }
}

/// Nothing that cannot be undone happens in the future: a put that is under way keeps its shards, and a command its outcome.
#[test]
fn time_returns_with_the_clocks() {
    let mut cluster = Cluster::newest();
    let (done, open) = (cluster.inline("a", b"1"), cluster.extents("b", &[100_000]).unwrap());
    cluster.commit(done.clone());
    let before = cluster.replica();
    assert_eq!(cluster.set_clocks(START_MS + JUMP_MS), START_MS + JUMP_MS);
    cluster.done(Action::Tick(wire::Tick {}));
    assert!(cluster.needs(&name_of(&open)));
    assert!(!cluster.state.has_expired_commands(Timestamp::from_millis(cluster.now_ms)));
    let revoke = message!(RevokeHolder, identity: "tenant/t", until_ms: cluster.now_ms);
    let revoke = sign(&cluster.request(Change::RevokeHolder(revoke)), "operator/alice");
    assert_eq!(cluster.refusal(Action::SignChange(revoke)), ErrorCode::InvalidRequest.number());
    let late = cluster.inline("c", b"1");
    let (during, right_ms) = (cluster.replica(), START_MS + MINUTE_MS);

    assert_eq!(cluster.set_clocks(right_ms), right_ms);
    assert_eq!(
        (cluster.state.protection().held_back_ms, cluster.state.retention_time().as_millis()),
        (0, right_ms)
    );
    assert_eq!(cluster.refusal(Action::CommitObject(late)), ErrorCode::CommandExpired.number());
    assert!(cluster.commit(done).repeated);
    cluster.commit(open);
    cluster.follows(&before).unwrap();
    cluster.follows(&during).unwrap();
}

/// Neither one clock, nor signatures from before or after a real outage, take time back.
#[test]
fn only_a_majority_within_the_jump_takes_time_back() {
    let mut cluster = Cluster::newest();
    let (landed_ms, later_ms) = (START_MS + 10 * DAY_MS, START_MS + 11 * DAY_MS);
    cluster.set_clocks(landed_ms);
    cluster.step_clocks(DAY_MS, DAY_MS);
    assert_eq!(cluster.show_clocks(&[("meta/1", START_MS + 2 * DAY_MS), ("meta/2", later_ms)]), later_ms);
    for old_ms in [START_MS, landed_ms] {
        assert_eq!(cluster.set_clocks(old_ms), later_ms);
    }
}

/// Real time that has passed during the jump stays held back if it is long, and servers of level 2 never go back.
#[test]
fn a_return_releases_no_long_outage() {
    for (mut cluster, expected_ms) in [(Cluster::newest(), 5 * DAY_MS), (Cluster::protected(), JUMP_MS)] {
        cluster.set_clocks(START_MS + JUMP_MS);
        assert_eq!(cluster.set_clocks(START_MS + 5 * DAY_MS), START_MS + expected_ms);
        assert!(cluster.state.retention_time().as_millis() < START_MS + MINUTE_MS);
    }
}

/// Time that has settled in the future needs two operators, whose certificates have expired by that time. Earlier commands and
/// extents stay refused.
#[test]
fn two_operators_set_time_back() {
    let mut cluster = Cluster::newest();
    let rule = cluster.request(Change::NeedsTwoPersons(true));
    cluster.done(Action::SignChange(sign(&rule, "operator/alice")));
    let (done, mut open) = (cluster.inline("a", b"1"), cluster.extents("b", &[100_000]).unwrap());
    cluster.commit(done.clone());
    let before = cluster.replica();
    cluster.step_clocks(JUMP_MS, JUMP_MS);
    cluster.done(Action::Tick(wire::Tick {}));
    assert!(!cluster.needs(&name_of(&open)));
    let (during, right_ms) = (cluster.replica(), START_MS + MINUTE_MS);

    let request = cluster.request(Change::SetTimeBackMs(START_MS));
    for operator in ["operator/alice", "operator/bob"] {
        assert_eq!(cluster.set_clocks(right_ms), START_MS + JUMP_MS);
        let mut signed = sign(&request, operator);
        signed.signature.as_mut().unwrap().certificate_end_ms = START_MS + DAY_MS;
        cluster.done(Action::SignChange(signed));
    }
    let allowed = cluster.replica();
    assert_eq!(cluster.set_clocks(START_MS - 1), START_MS + JUMP_MS);
    assert_eq!(cluster.set_clocks(right_ms), right_ms);
    assert_eq!(cluster.state.retention_time().as_millis(), right_ms);

    cluster.refused(Action::CommitObject(done), ErrorCode::CommandExpired, "set back");
    open.command_id = cluster.command_id();
    assert!(matches!(cluster.apply(Action::CommitObject(open)), Outcome::Failure(_)));
    let new = cluster.extents("b", &[100_000]).unwrap();
    cluster.commit(new);
    for earlier in [before, during, allowed] {
        cluster.follows(&earlier).unwrap();
    }
}

/// A snapshot neither takes time back nor prepares that without signatures.
#[test]
fn a_snapshot_needs_proof_of_a_return() {
    let mut cluster = Cluster::newest();
    cluster.set_clocks(START_MS + JUMP_MS);
    let own = cluster.state.clone();
    let forgeries: [fn(&mut wire::ProtectionRow); 3] = [
        |row| row.set_back_to_ms = START_MS,
        |row| row.jumped_to_ms += DAY_MS,
        |row| (row.held_back_ms, row.undoable_ms) = (0, 0),
    ];
    for forge in forgeries {
        let mut forged = own.clone();
        forge(forged.forge_protection());
        assert!(Comparison::new(&own, &forged, 7).is_err());
    }
    cluster.set_clocks(START_MS + MINUTE_MS);
    cluster.state.forge_protection().returned = None;
    assert!(Comparison::new(&own, &cluster.state, 7).is_err());
}

/// Wrong clocks have ended a retention, and its bucket is being deleted when cluster time goes back.
#[test]
fn a_deletion_waits_for_retentions_that_apply_again() {
    let mut cluster = Cluster::newest();
    let id = cluster.command_id();
    let create =
        message!(CreateBucket, tenant: "t", bucket: "c", command_id: id, profile: "rs-2-1", with_lock: true);
    cluster.done(Action::CreateBucket(create));
    let retention = message!(Retention, mode: wire::LockMode::Compliance, until_ms: START_MS + DAY_MS);
    let (s3, commit) =
        (message!(S3Facts, lock: message!(Lock, retention: retention)), cluster.inline("a", b"1"));
    cluster.commit(wire::CommitObject { bucket: "c".into(), s3: Some(s3), ..commit });
    cluster.step_clocks(JUMP_MS, JUMP_MS);
    cluster.ask_for(Change::DeleteBucket(message!(DeleteBucket, tenant: "t", bucket: "c")));
    let clear = deletion::deletions(&cluster.state)[0];

    cluster.ask_for(Change::SetTimeBackMs(START_MS));
    assert_eq!(cluster.set_clocks(START_MS + MINUTE_MS), START_MS + MINUTE_MS);
    cluster.done(Action::Clear(clear));
    assert_eq!((cluster.state.totals.objects, deletion::deletions(&cluster.state).len()), (1, 0));

    cluster.step_clocks(DAY_MS, DAY_MS);
    cluster.done(Action::Clear(clear));
    assert_eq!((cluster.state.totals.objects, deletion::deletions(&cluster.state).len()), (0, 1));
}

/// An upload outlives the outcome under its id, and that id is accepted again after cluster time has gone back.
#[test]
fn the_id_of_an_open_upload_is_not_used_again() {
    for level in [3, 4] {
        let mut cluster = Cluster::protected();
        cluster.done(Action::RaiseLevel(wire::RaiseLevel { level }));
        cluster.pass(MINUTE_MS);
        let create =
            message!(CreateUpload, tenant: "t", bucket: "b", key: "x", command_id: cluster.command_id());
        cluster.done(Action::CreateUpload(create.clone()));
        cluster.step_clocks(DAY_MS, DAY_MS);
        cluster.done(Action::Tick(wire::Tick {}));
        cluster.ask_for(Change::SetTimeBackMs(START_MS));
        assert_eq!(cluster.set_clocks(START_MS), START_MS);
        let other = Action::CreateUpload(wire::CreateUpload { key: "y".into(), ..create });
        assert_eq!(cluster.refusal(other), ErrorCode::InvalidRequest.number());
        cluster.verify();
    }
}

/// An alarm that was raised under wrong clocks must not advise a time in the future, which no restore accepts.
#[test]
fn a_suspect_returns_with_the_clocks() {
    let mut cluster = Cluster::with_authors();
    cluster.put_files("NIGHTLY", "b", 0..100);
    let right_ms = cluster.now_ms + MINUTE_MS;
    cluster.step_clocks(DAY_MS, DAY_MS);
    cluster.delete_files("THIEF", "b", 0..100);
    cluster.ask_for(Change::SetTimeBackMs(right_ms));
    assert_eq!(cluster.set_clocks(right_ms), right_ms);
    assert_eq!(cluster.state.ledger("t").unwrap().advised_ms(), Some(right_ms - 1));
}
