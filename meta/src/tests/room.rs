//! Tests of the room that the leader finds for profiles, tenants and nodes with new labels.

use placement::{AdminState, DiskSpace, Fills};
use wire::OnFullDisks;
use wire::change_request::Change;

use super::cluster::protection::sign;
use super::*;
use crate::leader::tasks::plan::plan;
use crate::planning::profiles::of_larger_domain;
use crate::planning::room::Room;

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
    let shortage = |fills| of_larger_domain(&cluster.state, &set, &fills).unwrap().shortage;
    assert_ne!(shortage(Fills { closed, ..Fills::default() }), "");
    assert_eq!(shortage(Fills::default()), "");
}

/// The code 2+1 needs three disks, and only the two disks of one group with 1+1 have room.
#[test]
fn a_full_profile_stops_only_its_tenants() {
    let mut cluster = with_other_profile(Cluster::with_ledgers());
    let choice =
        cluster.request(wire::change_request::Change::OnFullDisks(wire::OnFullDisks::RefuseWrites.into()));
    cluster.done(Action::SignChange(sign(&choice, "operator/alice")));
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

/// Empty disks give a tenant no room if every group also has a full one.
#[test]
fn only_space_that_puts_can_reach_is_room() {
    let mut cluster = Cluster::with_ledgers();
    let choice = cluster.request(Change::OnFullDisks(OnFullDisks::RefuseWrites.into()));
    cluster.done(Action::SignChange(sign(&choice, "operator/alice")));
    let map = cluster.state.map();
    let mut full = placement::Fills::default();
    let ledger = message!(Ledger, tenant: "t", deleted_bytes: 1_u64);
    for group in map.groups().values() {
        if group.slots.iter().all(|slot| !full.disks.contains_key(&slot.disk)) {
            assert!(!Room::new(&cluster.state, &full).is_exceeded(&ledger));
            let disk = group.slots.iter().map(|slot| slot.disk).min().unwrap();
            full.disks.insert(disk, placement::DiskSpace::new(1, 1));
        }
    }
    assert!(full.disks.len() < map.disks().len());
    assert!(Room::new(&cluster.state, &full).is_exceeded(&ledger));
}
