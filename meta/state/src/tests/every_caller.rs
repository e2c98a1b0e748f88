//! Rules that a program checks first, and that `apply` holds for the callers that do not.

use proto::Level;
use proto::limits::DAY_MS;
use wire::change_request::Change;
use wire::portal_request::Call;
use wire::{PortalAct, PortalProblem as Problem, PortalRole, PortalSession, Versioning};

use super::portal::act;
use super::*;

/// The last level without the rules, and the first one with them.
const LEVELS: [Level; 2] = [Level::SELF_SERVICE, Level::RULES_FOR_ALL];

/// A cluster at this level, and an administrator of the tenant `t`.
fn cluster_at(level: Level) -> (Cluster, PortalSession) {
    let mut cluster = Cluster::with_ledgers();
    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: level.number() }));
    let chief = cluster.new_member("chief", PortalRole::Administrator);
    (cluster, chief)
}

fn set_bucket(cluster: &mut Cluster, set: wire::SetBucket) {
    let (tenant, bucket, command_id) = ("t".into(), "b".into(), cluster.command_id());
    cluster.done(Action::SetBucket(wire::SetBucket { tenant, bucket, command_id, ..set }));
}

fn set_versioning(cluster: &mut Cluster, versioning: Versioning) {
    set_bucket(cluster, wire::SetBucket { versioning: Some(versioning.into()), ..Default::default() });
}

fn add_expiry_rule(cluster: &mut Cluster) {
    let rule = message!(ExpiryRule, id: "tidy", after_ms: DAY_MS);
    set_bucket(cluster, message!(SetBucket, expiry: message!(ExpiryRules, rules: [rule])));
}

fn add_default_retention(cluster: &mut Cluster) {
    set_versioning(cluster, Versioning::Enabled);
    let retention = message!(DefaultRetention, mode: wire::LockMode::Compliance, period_ms: 30 * DAY_MS);
    let id = cluster.command_id();
    cluster.done(Action::SetBucketLock(
        message!(SetBucketLock, tenant: "t", bucket: "b", command_id: id, default_retention: retention),
    ));
}

fn publish(cluster: &mut Cluster) {
    set_bucket(cluster, message!(SetBucket, allows_public: true));
}

fn add_tag(cluster: &mut Cluster) {
    let tags = wire::Tags { tags: [("owner".to_owned(), "archive".to_owned())].into() };
    set_bucket(cluster, message!(SetBucket, tags: tags));
}

/// Stores the file `a`. Returns a later time, which lies before the next command.
fn store_file(cluster: &mut Cluster) -> u64 {
    cluster.store("a", 100_000);
    cluster.pass(10);
    let as_of_ms = cluster.now_ms;
    cluster.pass(10);
    as_of_ms
}

/// Overwrites the file, and lets a member go back to the time. Returns the refusal, and the size that the file has afterwards.
fn go_back(cluster: &mut Cluster, member: &PortalSession, as_of_ms: u64) -> (Option<Problem>, u64) {
    cluster.store("a", 200_000);
    let versions = cluster.undeletion(as_of_ms).versions;
    let undelete = Call::Undelete(message!(PortalUndelete, bucket: "b", as_of_ms: as_of_ms));
    let problem = cluster.problem(PortalAct { versions, ..act(member, undelete) });
    (problem, cluster.read("a".into(), 0).unwrap().object.unwrap().size)
}

/// An intruder's expiry rule, default retention or public access does not reach the files that a member gets back.
#[test]
fn the_portal_stops_at_later_settings() {
    for intrusion in [add_expiry_rule, add_default_retention, publish] {
        for (level, expected) in
            LEVELS.into_iter().zip([(None, 100_000), (Some(Problem::LaterSettings), 200_000)])
        {
            let (mut cluster, chief) = cluster_at(level);
            let as_of_ms = store_file(&mut cluster);
            intrusion(&mut cluster);
            assert_eq!(go_back(&mut cluster, &chief, as_of_ms), expected, "level {level}");
        }
    }
}

#[test]
fn earlier_and_harmless_settings_do_not_stop_the_portal() {
    let (mut cluster, chief) = cluster_at(Level::RULES_FOR_ALL);
    add_expiry_rule(&mut cluster);
    let as_of_ms = store_file(&mut cluster);
    add_tag(&mut cluster);
    assert_eq!(go_back(&mut cluster, &chief, as_of_ms), (None, 100_000));
}

#[test]
fn a_member_does_not_get_around_the_second_operator() {
    for (level, expected) in LEVELS.into_iter().zip([None, Some(Problem::Forbidden)]) {
        let (mut cluster, chief) = cluster_at(level);
        add_default_retention(&mut cluster);
        cluster.ask_for(Change::NeedsTwoPersons(true));
        assert_eq!(cluster.problem(act(&chief, Call::DeleteBucket("b".into()))), expected);
        assert_eq!(cluster.state.bucket("t", "b").is_ok(), expected.is_some());
    }
}

#[test]
fn a_member_is_not_named_like_an_operator() {
    for (level, expected) in LEVELS.into_iter().zip([None, Some(Problem::Invalid)]) {
        let (mut cluster, chief) = cluster_at(level);
        let role = PortalRole::Member;
        let end_ms = cluster.now_ms + DAY_MS;
        let invitation = message!(PortalInvitation, id: "1", name: "operator/carol", tenant: "t", role: role, expires_ms: end_ms);
        let invite =
            PortalAct { invitation: Some(invitation), ..act(&chief, Call::Invite(Default::default())) };
        assert_eq!(cluster.problem(invite), expected);
    }
}

#[test]
fn an_import_stops_while_versioning_is_suspended() {
    for (level, expected) in LEVELS.into_iter().zip([None, Some(ErrorCode::WrongBucketState)]) {
        let (mut cluster, _) = cluster_at(level);
        set_versioning(&mut cluster, Versioning::Enabled);
        set_versioning(&mut cluster, Versioning::Suspended);
        let arrival =
            message!(Arrival, row: wire::CopyRow::from(message!(Object, key: "a", modified_ms: 1_u64)));
        let id = cluster.command_id();
        let import = message!(ImportVersions, command_id: id, tenant: "t", bucket: "b", added: [arrival]);
        assert_eq!(cluster.send("operator/carol", Action::ImportVersions(import.clone())), expected);

        // The refusal advises to enable versioning, and to import again.
        if expected.is_some() {
            set_versioning(&mut cluster, Versioning::Enabled);
            let again = wire::ImportVersions { command_id: cluster.command_id(), ..import };
            assert_eq!(cluster.send("operator/carol", Action::ImportVersions(again)), None);
        }
    }
}
