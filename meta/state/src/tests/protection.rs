//! Time, the grace period of deleted versions, the two-person rule, and the audit log.

use proto::limits::{DAY_MS, UNWITNESSED_MS_MAX};
use wire::change_request::Change;

use super::cluster::protection::{sign, signature, testimonies};
use super::*;

#[test]
fn one_server_gains_five_minutes() {
    let mut cluster = Cluster::protected();
    cluster.now_ms += 1_000 * DAY_MS;
    cluster.done(Action::Tick(wire::Tick {}));
    for signers in [["meta/1", "meta/1"], ["meta/1", "meta/4"], ["meta/1", "node/2"]] {
        let witness =
            wire::WitnessTime { clocks: testimonies(&signers, cluster.now_ms), elapsed_ms: u64::MAX };
        cluster.refused(Action::WitnessTime(witness), ErrorCode::InvalidRequest, "no majority");
    }
    assert_eq!(cluster.state.cluster_time().as_millis(), START_MS + UNWITNESSED_MS_MAX);
}

/// Many small jumps gain no more than one large jump. Operators can release the time.
#[test]
fn a_source_of_time_gains_one_day() {
    let mut cluster = Cluster::protected();
    (0..100).for_each(|_| cluster.step_clocks(DAY_MS / 2, 0));
    assert!(cluster.state.retention_time().as_millis() < START_MS + DAY_MS + 15 * MINUTE_MS);
    cluster.ask_for(Change::ReleaseTimeMs(cluster.state.protection().held_back_ms));
    assert_eq!(cluster.state.retention_time().as_millis(), cluster.now_ms);
}

/// An undelete restores the objects of any time within the grace, including those that an undelete has replaced.
#[test]
fn undelete_goes_back_and_forth() {
    let mut cluster = Cluster::protected();
    let first = cluster.store("a", 100_001);
    cluster.store("b", 100_002);
    cluster.pass(DAY_MS);
    let encrypted = cluster.store("a", 100_003);
    cluster.remove("b");
    cluster.store("c", 100_004);
    cluster.pass(DAY_MS);
    assert_eq!(cluster.restore(0), [100_003, 100_002, 100_004].map(Some));
    assert_eq!(cluster.restore(START_MS), [100_001, 100_002, 100_004].map(Some));
    assert_eq!(cluster.undeletion(START_MS).versions, []);
    assert_eq!(cluster.restore(START_MS + DAY_MS)[0], Some(100_003));
    assert_eq!(cluster.restore(START_MS)[0], Some(100_001));
    cluster.pass(3 * DAY_MS - 1);
    assert!(cluster.needs(&encrypted));
    cluster.pass(1);
    assert!(cluster.needs(&first) && !cluster.needs(&encrypted));
    cluster.verify();
}

/// A bucket that is being deleted still has the latest versions, so an undelete would restore older ones.
#[test]
fn undelete_waits_for_the_deletion_of_its_bucket() {
    let mut cluster = Cluster::protected();
    cluster.store("a", 100_001);
    cluster.store("a", 100_002);
    cluster.ask_for(Change::DeleteBucket(wire::DeleteBucket {
        tenant: "t".into(),
        bucket: "b".into(),
        ..Default::default()
    }));
    let again = cluster.bucket("b", "rs-2-1");
    cluster.done(again);
    assert_eq!(cluster.restore(0)[0], None);
    (0..5).for_each(|_| drop(cluster.apply(Action::Clear(wire::Clear { task: 1 }))));
    assert_eq!(cluster.restore(0)[0], Some(100_002));
}

#[test]
fn an_early_purge_needs_a_second_witness() {
    let mut cluster = Cluster::protected();
    let extent = cluster.store("a", 100_000);
    cluster.remove("a");
    let purge = |signer, time_ms| {
        Action::Purge(wire::Purge { full: testimonies(&[signer], time_ms), tenants: Vec::new() })
    };
    cluster.refused(purge("meta/1", START_MS), ErrorCode::InvalidRequest, "no proof");
    cluster.done(purge("node/1", START_MS - 1));
    assert!(cluster.needs(&extent), "the testimony is older than the deletion");
    cluster.done(purge("node/1", START_MS));
    assert!(!cluster.needs(&extent));
}

/// Neither the same operator, nor another role, nor a revoked, rejected or late signature completes a request.
#[test]
fn two_persons_are_two_operators_within_a_day() {
    let mut cluster = Cluster::protected();
    cluster.ask_for(Change::NeedsTwoPersons(true));
    cluster.ask_for(Change::Revoke("operator/eve".into()));
    let by = |request: &Bytes, signer| Action::SignChange(sign(request, signer));
    let [rejected, late, timely] = [0, 1, 2].map(|ms| cluster.ask_for(Change::GraceMs(ms)));
    cluster.done(by(&late, "operator/alice"));
    for signer in ["meta/1", "viewer/bob", "operator/eve"] {
        assert_eq!(cluster.refusal(by(&late, signer)), ErrorCode::Forbidden.number());
    }
    cluster.done(Action::RejectChange(wire::RejectChange { number: 3 }));
    assert_eq!(cluster.refusal(by(&rejected, "operator/bob")), ErrorCode::InvalidRequest.number());
    assert_eq!(cluster.state.safeguards().grace_ms, 3 * DAY_MS);
    cluster.pass(DAY_MS);
    cluster.done(by(&timely, "operator/bob"));
    assert_eq!(cluster.state.safeguards().grace_ms, 2);
    cluster.ask_for(Change::GraceMs(DAY_MS));
    cluster.done(by(&timely, "operator/bob"));
    cluster.pass(1);
    assert_eq!(cluster.refusal(by(&late, "operator/bob")), ErrorCode::CommandExpired.number());
    assert_eq!(cluster.state.safeguards().grace_ms, DAY_MS, "a request is carried out once");
}

#[test]
fn one_operator_cannot_fill_the_list_of_revocations() {
    let (mut cluster, half) = (Cluster::protected(), proto::limits::REVOKED_MAX / 2);
    (0..=half).for_each(|number| drop(cluster.ask_for(Change::Revoke(number.to_string().into()))));
    assert_eq!(cluster.state.revoked().len(), half);
    let request = cluster.request(Change::Revoke("operator/alice".into()));
    for signer in ["operator/bob", "operator/carol"] {
        cluster.done(Action::SignChange(sign(&request, signer)));
    }
    assert_eq!(cluster.state.revoked().len(), half + 1);
}

/// All servers must write the same records, so their texts are frozen.
#[test]
fn the_audit_is_frozen_and_kept_for_400_days() {
    let mut cluster = Cluster::protected();
    cluster.ask_for(Change::NeedsTwoPersons(true));
    let command_id = cluster.command_id();
    let action = Some(Action::DeleteTenant(wire::DeleteTenant { tenant: "t\n".into(), command_id }));
    cluster.apply_command(wire::Command {
        action,
        caller: signature("operator/alice").unwrap().holder,
        ..Default::default()
    });
    let records = cluster.records();
    let texts: Vec<_> =
        records.iter().map(|record| [&record.act[..], &record.detail, &record.refusal]).collect();
    let change =
        "request 1, signed by operator/alice: require two persons for changes that weaken protection";
    assert_eq!(
        texts,
        [
            ["begin-protection", "grace 3d", ""],
            ["set-voters", "[1, 2, 3]", ""],
            ["carry-out-change", change, ""],
            ["delete-tenant", r#""t\n""#, "approval-needed"]
        ]
    );
    assert!(records.windows(2).all(|pair| proto::audit::hash(&pair[0]) == pair[1].previous));
    for (ms, oldest) in [(400 * DAY_MS, 1), (1, 3)] {
        cluster.pass(ms);
        cluster.ask_for(Change::NeedsGrants(true));
        assert_eq!(cluster.records()[0].number, oldest);
    }
}
