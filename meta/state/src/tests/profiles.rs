//! Changes of profiles, and labels that wait for an operator.

use proto::limits::HOUR_MS;

use super::*;
use crate::features::get::list_group_extents;

#[test]
fn a_failure_domain_only_grows() {
    let mut cluster = with_other_profile(Cluster::with_racks(3));
    let Action::CreateProfile(wide) = cluster.profile("wide") else { unreachable!() };
    cluster.done(Action::CreateProfile(wire::CreateProfile {
        k: 3,
        min_durable: 0,
        failure_domain: wire::Domain::Disk.into(),
        ..wide
    }));
    send!(cluster, SetProfile, name: "wide", failure_domain: wire::Domain::Rack => NoLegalPlace, "add 1 rack");
    cluster.done(Action::RegisterNode(register(4, 1)));
    send!(cluster, SetProfile, name: "wide", failure_domain: wire::Domain::Rack);
    assert_eq!(cluster.state.groups_below_policy().len(), 5);
    assert_eq!(
        cluster.state.map().profile_named("wide.small").unwrap().failure_domain(),
        placement::FailureDomain::Rack
    );
    send!(cluster, SetProfile, name: "wide", failure_domain: wire::Domain::Node => InvalidRequest, "only become larger");
    cluster.verify();
    send!(cluster, DeleteProfile, name: "wide");
    assert_eq!(cluster.state.groups_below_policy().len(), 0);
    cluster.verify();
}

/// A running put commits with the former profile, and a copy of its object is written anew. The profile goes with its last shard.
#[test]
fn a_bucket_changes_its_profile() {
    let mut cluster = with_other_profile(Cluster::with_racks(3));
    let [running, mut late] = ["old", "late"].map(|key| cluster.extents(key, &[1 << 20]).unwrap());
    let group = running.extents[0].group;
    send!(cluster, DeleteProfile, name: "rs-2-1" => NotEmpty, "bucket set b");
    send!(cluster, SetBucketProfile, tenant: "t", bucket: "b", profile: "other");
    send!(cluster, DeleteProfile, name: "rs-2-1" => NotEmpty, "running puts");
    let options = OpenOptions {
        spread: 0,
        now: Timestamp::ZERO,
        tried: &BTreeSet::new(),
        full_disks: &BTreeSet::new(),
    };
    for (size_unknown, codes) in [(false, &[1, 1, 1, 1, 2, 2, 2, 2][..]), (true, &[1; 4])] {
        let open =
            message!(OpenPut, tenant: "t", bucket: "b", size_unknown: size_unknown, bytes_hint: 1_u64 << 20);
        let Ok(Opened::Granted(grant)) = open_put(&cluster.state, &open, options) else { unreachable!() };
        assert_eq!(Vec::from_iter(grant.groups.iter().map(|group| group.k)), codes);
    }
    let new = cluster.extents("new", &[1 << 20]).unwrap();
    for (commit, is_shared) in [(running, false), (new, true)] {
        let key = commit.key.clone();
        let version = cluster.commit(commit).version;
        let copied = send!(cluster, CopyObject, tenant: "t", bucket: "b", key: "copy", from_bucket: "b", from_key: key, from_version: version);
        assert_eq!(copied != Outcome::CopyObject(Default::default()), is_shared);
    }
    cluster.now_ms += 3 * HOUR_MS;
    cluster.done(Action::Tick(wire::Tick {}));
    late.command_id = cluster.command_id();
    late.extents[0].id = cluster.extent_id();
    cluster.refused(Action::CommitObject(late), ErrorCode::InvalidRequest, "bucket's profile");
    send!(cluster, DeleteProfile, name: "rs-2-1" => NotEmpty, "holds 1 MiB");
    send!(cluster, DeleteObject, tenant: "t", bucket: "b", key: "old");
    send!(cluster, DeleteProfile, name: "rs-2-1" => NotEmpty, "to drop");
    while (1..=3).map(|node| cluster.work(node)).sum::<usize>() > 0 {}
    send!(cluster, DeleteProfile, name: "rs-2-1");
    cluster.verify();
    assert_eq!(
        list_group_extents(&cluster.state, &cluster.kv, &message!(ListGroupExtents, group: group))
            .unwrap()
            .extents,
        []
    );
}

#[test]
fn a_bucket_is_restored_without_its_profile() {
    let mut cluster = with_other_profile(Cluster::with_ledgers());
    let restore = message!(Restore, tenant: "t", as_of_ms: cluster.now_ms);
    cluster.pass(10);
    send!(cluster, DeleteBucket, tenant: "t", bucket: "b");
    send!(cluster, DeleteProfile, name: "rs-2-1");
    cluster.restore_as(&restore, 0);
    assert_eq!(cluster.open(1 << 20).unwrap().k, 1);
    cluster.verify();
}
