//! The end of all faults: everything that was not lost returns, and operators do the tasks that need an operator.
//!
//! Operators free space on disks, boot machines that are off, and restart nodes with a disk that refuses writes after an error. They
//! replace lost and drained disks and nodes if there are no legal places otherwise, and complete the tasks that they began. The
//! cluster has to do everything else by itself afterwards.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use proto::limits::GRANT_MS;
use proto::wire;
use simhost::{Death, Host};

use super::admin;
use super::losses::{replace_disk, replace_node};
use super::topology::can_heal;
use super::victims;
use crate::faults::{active, late};
use crate::world::cluster::{Cluster, NodeHost};
use crate::world::excuse::Excuse;
use crate::world::oracle;
use crate::world::plan::NodePlan;
use crate::world::process::{Process, lock};
use crate::world::verdict::Kind;

/// Interval between two checks.
const LOOK: Duration = Duration::from_millis(500);
/// All machines are up within this time.
const BOOT_LIMIT: Duration = Duration::from_secs(60);
/// Operators have completed their tasks within this time.
const OPERATORS_LIMIT: Duration = Duration::from_secs(300);
/// Nodes with broken disks are restarted during this time.
const RESTARTS_LIMIT: Duration = Duration::from_secs(120);
/// Time between the restart of a node and the next check.
const RESTART_REST: Duration = Duration::from_secs(4);
/// The most nodes that operators add after the last fault.
const NODES_ADDED_MAX: usize = 12;
/// The capacity of each of their disks.
const DISK_BYTES: u64 = 128 << 20;
/// Longer than any grant.
const BEYOND_GRANTS_MS: u64 = GRANT_MS + 60_000;

/// Ends all faults. Returns when all machines that should run are running, and operators have completed their tasks.
pub async fn calm(cluster: &Arc<Cluster>) {
    end_faults(cluster);
    let processes = everything(cluster);
    for process in &processes {
        // Postpones the planned death of the host beyond the end of any run.
        process.host().doom(u64::MAX, Death::Process, false);
        process.want(true);
    }
    admin::install_everywhere(cluster);
    wait(cluster, BOOT_LIMIT, "machines are not up", all_are_up).await;
    wait_for_metadata(cluster).await;
    admin::conclude(cluster).await;
    replace_what_is_needed(cluster);
    wait(cluster, BOOT_LIMIT, "machines are not up", all_are_up).await;
    wait(cluster, BOOT_LIMIT, "a running node has not taken a new disk", all_are_formatted).await;
    // The tasks of operators may depend on these nodes.
    restart_nodes_with_broken_disks(cluster).await;
    confirm_labels(cluster).await;
    admin::await_tasks(cluster).await;
    make_room(cluster);
    // Beyond the promises, a slot may have shards that cannot be reconstructed, so a drain of its disk would never end.
    let in_vain = cluster.world.now() + OPERATORS_LIMIT / 2;
    let idle = |cluster: &Cluster| {
        cluster.faults.operators.load(Ordering::Relaxed) == 0
            || cluster.plan.beyond && cluster.world.now() > in_vain
    };
    wait(cluster, OPERATORS_LIMIT, "commands of operators do not succeed", idle).await;
    admin::finalize(cluster).await;
    late::end(cluster);
    restart_nodes_with_broken_disks(cluster).await;
    wait(cluster, BOOT_LIMIT, "machines are not up", all_are_up).await;
}

/// Ends the faults that last.
pub(crate) fn end_faults(cluster: &Arc<Cluster>) {
    cluster.faults.set_calm();
    super::clocks::set_clocks_right(cluster);
    active::end_all(cluster);
    cluster.world.network().heal();
    active::apply_normal_delays(cluster);
}

/// Operators free the disk space that other files use.
fn make_room(cluster: &Cluster) {
    for disk in victims::disks(cluster) {
        if let Some(device) = disk.device().filter(|device| device.occupied_bytes() > 0) {
            device.set_occupied(0);
            cluster.findings.excuse(Excuse::RoomMade);
        }
    }
}

/// All processes that should run.
fn everything(cluster: &Cluster) -> Vec<Process> {
    let clients = cluster.clients().into_iter().filter(Process::is_wanted);
    victims::servers(cluster).into_iter().chain(clients).collect()
}

fn all_are_up(cluster: &Cluster) -> bool {
    everything(cluster).iter().all(|process| process.host().is_alive())
}

/// Whether each disk that has room for a superblock has files.
fn all_are_formatted(cluster: &Cluster) -> bool {
    let devices = victims::disks(cluster).into_iter().filter_map(|disk| disk.device());
    devices.filter(|device| device.occupied_bytes() == 0).all(|device| !device.files().is_empty())
}

async fn wait(cluster: &Cluster, limit: Duration, what: &str, done: impl Fn(&Cluster) -> bool) {
    let deadline = cluster.world.now() + limit;
    while !done(cluster) {
        if cluster.world.now() > deadline {
            let text = format!("{} s after the last fault {what}", limit.as_secs());
            cluster.findings.report(&cluster.world, Kind::Liveness, "operations end", text);
            return;
        }
        cluster.world.sleep(LOOK).await;
    }
}

/// Waits until a leader answers. Before that, the stored state of the servers may be outdated.
async fn wait_for_metadata(cluster: &Cluster) {
    let deadline = cluster.world.now() + BOOT_LIMIT;
    while cluster.world.now() < deadline {
        if let Ok(admin) = cluster.admin().await
            && admin.status().await.is_ok()
        {
            return;
        }
        cluster.world.sleep(LOOK).await;
    }
}

/// Replaces lost disks and nodes one by one, and then adds nodes in all racks, until the cluster has enough hardware to heal.
fn replace_what_is_needed(cluster: &Arc<Cluster>) {
    let Some(latest) = oracle::latest(cluster) else { return };
    let racks = BTreeSet::from_iter(cluster.nodes().iter().map(|node| node.rack));
    let mut racks = racks.iter().cycle().take(NODES_ADDED_MAX);
    while !can_heal(cluster, &latest) {
        let (disk, node) = {
            let lost = lock(&cluster.faults.lost);
            (lost.disks.keys().next().cloned(), lost.nodes.keys().next().copied())
        };
        if let Some((node, path)) = disk {
            replace_disk(cluster, node, &path);
        } else if let Some(node) = node {
            replace_node(cluster, node);
        } else {
            let Some(rack) = racks.next() else { return };
            let id = cluster.add_node(*rack, &NodePlan { disks: vec![DISK_BYTES; 2] }).id;
            cluster
                .world
                .event(None, "operator", &[id.0.into()], || format!("adds node {id} in rack {rack}"));
            active::apply_normal_delays(cluster);
        }
        cluster.findings.excuse(Excuse::HardwareAdded);
    }
}

/// Confirms the labels of new nodes. A node needs this if all other disks of its site are out of service.
async fn confirm_labels(cluster: &Cluster) {
    let deadline = cluster.world.now() + BOOT_LIMIT;
    while cluster.world.now() < deadline
        && let Some(latest) = oracle::latest(cluster)
    {
        let map = latest.machine.map();
        let waiting = map.disks().values().find(|disk| disk.awaits_confirmation());
        if let (Some(disk), Ok(admin)) = (waiting, cluster.admin().await) {
            admin.undrain_disk(disk.id).await.ok();
        } else if victims::nodes(cluster).iter().all(|node| map.nodes().contains_key(&node.id)) {
            return;
        }
        cluster.world.sleep(LOOK).await;
    }
}

/// Restarts nodes whose disks refuse writes after a write error.
pub(super) async fn restart_nodes_with_broken_disks(cluster: &Arc<Cluster>) {
    let deadline = cluster.world.now() + RESTARTS_LIMIT;
    while cluster.world.now() < deadline {
        let mut restarted = false;
        for node in victims::nodes(cluster) {
            if has_broken_disk(cluster, &node).await {
                cluster.world.event(Some(node.process.host().id()), "operator", &[], || {
                    "restarts it for a broken disk".to_owned()
                });
                node.stop();
                cluster.findings.excuse(Excuse::NodeRestarted);
                restarted = true;
            }
        }
        if !restarted {
            return;
        }
        cluster.world.sleep(RESTART_REST).await;
    }
}

/// Returns true if the node reports the failure of a disk that is not lost. If the node does not answer, it is checked
/// again later.
async fn has_broken_disk(cluster: &Cluster, node: &NodeHost) -> bool {
    let lost = cluster.faults.lost_disks();
    for _ in 0..5 {
        let info = match cluster.admin().await {
            Ok(admin) => admin.node_info(&node.address(), node.id).await,
            Err(error) => Err(error),
        };
        if let Ok(info) = info {
            let broken = |report: &wire::DiskReport| {
                !report.failure.is_empty() && !lost.contains(&(node.id, format!("/{}", report.name)))
            };
            return info.disks.iter().any(broken);
        }
        cluster.world.sleep(LOOK).await;
    }
    false
}

/// Sets all wall clocks to a time at which every grant has expired, so that orphaned shards can be dropped. Called
/// after the end of the load and after the last puts, because later writes have later grants. The new time is later than
/// all earlier clock jumps, since cluster time does not follow small jumps back.
pub fn leap(cluster: &Cluster) {
    let hosts = cluster.world.hosts();
    let cluster_time =
        oracle::latest(cluster).map_or(0, |metadata| metadata.machine.cluster_time().as_millis());
    let last = hosts.iter().map(Host::wall_ms).chain([cluster_time]).max().unwrap_or(0);
    for host in hosts {
        let by_ms = last.saturating_add(BEYOND_GRANTS_MS).saturating_sub(host.wall_ms());
        host.jump_wall(i64::try_from(by_ms).unwrap_or(i64::MAX));
    }
}
