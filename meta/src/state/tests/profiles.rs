//! Changes of profiles, and labels that wait for an operator.

use placement::{AdminState, DiskSpace, Fills};
use proto::limits::HOUR_MS;

use super::*;
use crate::planning::capacity::shortage_for_domain;
use crate::planning::plan::plan;
use crate::planning::room::Room;
use crate::state::objects::get::list_group_extents;

macro_rules! command {
    ($cluster:expr, $kind:ident $(, $field:ident: $value:expr)*) => {{
        let id = $cluster.command_id();
        Action::$kind(message!($kind, command_id: id $(, $field: $value)*))
    }};
}

/// Sends a command that succeeds, or is refused with a code and a part of the message.
macro_rules! send {
    ($cluster:expr, $kind:ident $(, $field:ident: $value:expr)*) => {{
        let action = command!($cluster, $kind $(, $field: $value)*);
        $cluster.done(action)
    }};
    ($cluster:expr, $kind:ident $(, $field:ident: $value:expr)* => $code:ident, $part:literal) => {{
        let action = command!($cluster, $kind $(, $field: $value)*);
        $cluster.refused(action, ErrorCode::$code, $part)
    }};
}

/// The cluster also has the profile `other`, whose code is 1+1.
fn with_other_profile(mut cluster: Cluster) -> Cluster {
    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: 4 }));
    let Action::CreateProfile(other) = cluster.profile("other") else { unreachable!() };
    cluster.done(Action::CreateProfile(wire::CreateProfile { k: 1, ..other }));
    cluster
}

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

#[test]
fn a_larger_failure_domain_needs_room() {
    let mut cluster = with_other_profile(Cluster::with_racks(3));
    let Action::CreateProfile(wide) = cluster.profile("wide") else { unreachable!() };
    let failure_domain = wire::Domain::Disk.into();
    cluster.done(Action::CreateProfile(wire::CreateProfile { k: 3, min_durable: 0, failure_domain, ..wide }));
    send!(cluster, SetBucketProfile, tenant: "t", bucket: "b", profile: "wide");
    let put = cluster.extents("key", &[1 << 20]).unwrap();
    cluster.commit(put);
    cluster.done(Action::RegisterNode(register(4, 1)));
    let set = message!(SetProfile, name: "wide", failure_domain: wire::Domain::Rack);
    let closed = cluster.state.map().disks_of(proto::NodeId(4)).map(|disk| disk.id).collect();
    assert!(shortage_for_domain(&cluster.state, &set, &Fills { closed, ..Fills::default() }).is_some());
    assert_eq!(shortage_for_domain(&cluster.state, &set, &Fills::default()), None);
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

/// The code 2+1 needs three disks, and only the two disks of one group with 1+1 have room.
#[test]
fn a_full_profile_stops_only_its_tenants() {
    let mut cluster = with_other_profile(Cluster::with_ledgers());
    let choice =
        cluster.request(wire::change_request::Change::OnFullDisks(wire::OnFullDisks::RefuseWrites.into()));
    cluster.done(Action::SignChange(protection::sign(&choice, "operator/alice")));
    send!(cluster, CreateTenant, tenant: "u");
    send!(cluster, CreateBucket, tenant: "u", bucket: "b", profile: "other");
    for tenant in ["t", "u"] {
        let mut commit = cluster.inline("key", b"bytes");
        commit.tenant = tenant.into();
        cluster.commit(commit);
        send!(cluster, DeleteObject, tenant: tenant, bucket: "b", key: "key");
    }
    let full = DiskSpace::new(1 << 40, 1 << 40);
    let map = cluster.state.map();
    let other = map.profile_named("other").unwrap().id();
    let group = map.groups().values().find(|group| group.profile == other).unwrap();
    let disks = map
        .disks()
        .values()
        .filter(|disk| group.slot_on(disk.id).is_none())
        .map(|disk| (disk.id, full))
        .collect();
    let room = Room::new(&cluster.state, &Fills { disks, ..Fills::default() });
    assert!(room.allowance("t").unwrap() < room.allowance("u").unwrap() / 100);
}

#[test]
fn metadata_servers_find_their_racks() {
    let cluster = Cluster::with_racks(3);
    let map = cluster.state.map();
    let beside = map.nodes()[&proto::NodeId(2)].address.as_str();
    for (address, rack, expected) in [
        (beside, "", "s/r2"),
        ("far:1", "", ""),
        (beside, "r1", "s/r1"),
        ("far:1", "s/rack-03", "s/r3"),
        ("far:1", "rack-03", "s/r3"),
        ("far:1", "s/own", "s/own"),
    ] {
        let member = message!(MemberStatus, member: message!(Member, address: address), rack: rack);
        assert_eq!(crate::planning::voters::with_racks(map, vec![member])[0].rack, expected);
    }
}

/// The disks of such a node wait across its restarts, until its label is corrected or confirmed.
#[test]
fn a_doubtful_label_waits() {
    let mut cluster = Cluster::with_racks(3);
    let serves = |cluster: &mut Cluster, node: u32, site: &str, rack: &str| {
        cluster.done(Action::RegisterNode(wire::RegisterNode {
            site: site.into(),
            rack: rack.into(),
            ..register(node, 1)
        }));
        cluster.verify();
        cluster.state.map().disks_of(proto::NodeId(node)).all(|disk| disk.duty == AdminState::InService)
    };
    assert!(serves(&mut cluster, 4, "old", "r1"), "below level 4");
    cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: 4 }));
    for (node, site, rack, expected) in [
        (4, "old", "r1", true),
        (5, "s", "rack-2", false),
        (5, "s", "r2", true),
        (6, "new", "r1", false),
        (6, "new", "r1", false),
        (7, "new", "r1", false),
        (3, "s", "r01", false),
        (3, "s", "r3", true),
    ] {
        assert_eq!(serves(&mut cluster, node, site, rack), expected, "node {node} in {site}/{rack}");
        let rebalance = message!(BeginTask, kind: wire::TaskKind::Rebalance);
        let planned = plan(&cluster.state, &rebalance, &Fills::default()).unwrap();
        assert_eq!(planned.refused.is_some(), node == 3 && !expected, "only node 3 has slots");
    }
    send!(cluster, Undrain, node: 6_u32);
    assert!(serves(&mut cluster, 6, "new", "r1") && serves(&mut cluster, 8, "new", "r2"));
}
