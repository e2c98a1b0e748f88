//! The copy of a disk is mounted in a free bay.

use monitor::health::problems;
use proto::DiskId;
use sim::world::cluster::Cluster;
use sim::world::plan::NodePlan;
use simhost::{Death, DiskDevice};

use crate::small::*;
use crate::{scenario, wait_for};

const FREE_BAY: &str = "/disk-1";

/// Adds a node whose second bay is empty, and a disk with data. Returns that disk.
async fn with_free_bay(cluster: &Cluster) -> DiskId {
    put(cluster, "a", 2).await;
    let node = cluster.add_node(0, &NodePlan { disks: vec![16 << 20; 2] });
    node.process.host().disk(FREE_BAY).unwrap().set_gone(true);
    wait_for(cluster, "the first bay serves", |status| status.disks.len() == 4).await;
    extent(cluster).group.slots[0].disk
}

fn mount_copy(cluster: &Cluster, of: DiskId) -> DiskDevice {
    cluster.nodes()[3].process.host().insert_copy(FREE_BAY, &device(cluster, of))
}

async fn expect_refusal(cluster: &Cluster, of: DiskId, place: (proto::NodeId, proto::Label)) {
    cluster.world.sleep(60 * SECOND).await;
    let found = problems(&cluster.admin().await.unwrap().status().await.unwrap());
    assert!(
        matches!(&found[..], [one] if one.code == "DISK_NOT_SERVED" && one.text.contains("is a copy")),
        "{found:?}"
    );
    assert_eq!(place_of(cluster, of), place);
}

fn place_of(cluster: &Cluster, disk: DiskId) -> (proto::NodeId, proto::Label) {
    let disk = metadata(cluster).machine.map().disks()[&disk].clone();
    (disk.node, disk.name)
}

/// The copy stays refused while the node of the original restarts slowly, and its problem ends when it is unmounted.
#[test]
fn a_copy_in_another_node_never_takes_over() {
    scenario(plan(3), async |cluster, world| {
        world.network().set_tap(None);
        let original = with_free_bay(cluster).await;
        let place = place_of(cluster, original);
        let copy = mount_copy(cluster, original);
        expect_refusal(cluster, original, place.clone()).await;
        node_of(cluster, original).process.kill(Death::Power, 45 * SECOND);
        expect_refusal(cluster, original, place).await;
        copy.set_gone(true);
        wait_for(cluster, "the problem has ended", |status| problems(status).is_empty()).await;
    });
}

/// The node serves its other disk, also after a restart with both disks in place.
#[test]
fn a_copy_in_the_same_node_takes_nothing_down() {
    scenario(plan(3), async |cluster, world| {
        world.network().set_tap(None);
        with_free_bay(cluster).await;
        let place = place_of(cluster, DiskId(4));
        mount_copy(cluster, DiskId(4));
        expect_refusal(cluster, DiskId(4), place.clone()).await;
        cluster.nodes()[3].process.kill(Death::Process, SECOND);
        expect_refusal(cluster, DiskId(4), place).await;
    });
}

/// A disk that an operator has carried over from a dead node is no copy, however quick the operator is.
#[test]
fn a_disk_may_move_from_a_dead_node() {
    scenario(plan(3), async |cluster, world| {
        world.network().set_tap(None);
        let moved = with_free_bay(cluster).await;
        let dead = node_of(cluster, moved);
        dead.process.want(false);
        dead.process.host().kill(Death::Power);
        mount_copy(cluster, moved);
        world.sleep(60 * SECOND).await;
        assert_eq!(place_of(cluster, moved).0, proto::NodeId(4));
        assert_eq!(metadata(cluster).machine.map().disk_health(moved), placement::Health::Up);
    });
}

#[test]
fn a_grown_file_system_shows_its_capacity() {
    scenario(plan(3), async |cluster, _| {
        let capacity =
            |status: &proto::wire::GetStatusReply| status.disks[0].disk.as_ref().unwrap().capacity_bytes;
        device(cluster, DiskId(1)).set_capacity(32 << 20);
        wait_for(cluster, "the map has the new capacity", |status| capacity(status) > 30 << 20).await;
    });
}
