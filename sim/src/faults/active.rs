//! Faults with a duration, and their combined effect.
//!
//! Several faults may affect the same disk, link or clock at once. For example, a link that two partitions cut stays
//! cut until both have ended. The state of a disk, link or clock is therefore always computed from all current faults.

use futures_util::FutureExt;
use simhost::Host;
use simhost::disk::DiskFaults;
use simhost::kv::KvFaults;
use simhost::net::{Link, NetFaults};

use super::victims;
use crate::world::active_fault::{ActiveFault, DiskAt, FaultRates, Subject};
use crate::world::cluster::Cluster;
use crate::world::process::lock;

/// Page size of the file system, the unit of used space.
const PAGE_BYTES: u64 = 4096;
/// The volume of a metadata server, of which a quarter is the reserve.
const VOLUME_BYTES: u64 = 1 << 30;
/// A capacity that is smaller than the spare segments of any disk.
const LIMITED: proto::ByteSize = proto::ByteSize(128 << 10);

/// Applies the normal delays of the plan to the network, disks and stores, and shows their calls to the traps. Called when
/// the storm begins, and for each new machine or disk.
pub(super) fn apply_normal_delays(cluster: &Cluster) {
    settle_network(cluster, &[]);
    for disk in victims::disks(cluster) {
        settle_disk(cluster, &disk);
    }
    for server in victims::servers(cluster) {
        settle_kv(cluster, server.host());
    }
    if cluster.plan.faults.keys().any(|class| class.is_aimed()) {
        cluster.traps.install(cluster);
    }
}

/// Begins the effects of a fault.
pub(crate) fn begin(cluster: &Cluster, number: u64, effects: Vec<ActiveFault>) {
    lock(&cluster.faults.active).0.insert(number, effects.clone());
    for effect in &effects {
        settle(cluster, effect);
    }
}

/// Ends the effects of a fault, unless they have ended already.
pub(crate) fn end(cluster: &Cluster, number: u64) {
    let ended = lock(&cluster.faults.active).0.remove(&number).unwrap_or_default();
    if !ended.is_empty() {
        cluster.world.event(None, "fault-ends", &[number], || number.to_string());
    }
    for effect in &ended {
        settle(cluster, effect);
    }
}

/// Ends all faults.
pub(super) fn end_all(cluster: &Cluster) {
    let numbers: Vec<u64> = lock(&cluster.faults.active).0.keys().copied().collect();
    for number in numbers {
        end(cluster, number);
    }
}

/// Changes the capacity of a disk in the configuration, and restarts its node.
fn limit(cluster: &Cluster, disk: &DiskAt, is_limited: bool) {
    let Some(node) = cluster.nodes().into_iter().find(|node| node.id == disk.node) else { return };
    lock(&node.capacities).remove(&disk.path);
    lock(&node.capacities).extend(is_limited.then(|| (disk.path.clone(), LIMITED)));
    if disk.host.is_alive() {
        disk.host.kill(simhost::Death::Process);
    }
}

/// Applies the combined effect of all faults on the same setting.
fn settle(cluster: &Cluster, changed: &ActiveFault) {
    let same = lock(&cluster.faults.active).of(&changed.subject());
    match changed {
        ActiveFault::Link { from, to, .. } => cluster.world.network().set_link(*from, *to, worst_link(&same)),
        ActiveFault::Firewall(host) => cluster.world.network().set_firewall(host.id(), !same.is_empty()),
        ActiveFault::Spikes { .. } => settle_network(cluster, &same),
        ActiveFault::Disk { disk, .. } => settle_disk(cluster, disk),
        ActiveFault::DiskLimited(disk) => limit(cluster, disk, !same.is_empty()),
        ActiveFault::DiskStuck(disk) => {
            if let Some(device) = disk.device() {
                device.set_stuck(!same.is_empty());
            }
        }
        ActiveFault::DiskAway(disk) => {
            // Permanently lost disks do not return.
            let lost = {
                let lost = lock(&cluster.faults.lost);
                lost.nodes.contains_key(&disk.node)
                    || lost.disks.contains_key(&(disk.node, disk.path.clone()))
            };
            if let Some(device) = disk.device().filter(|_| !lost) {
                device.set_gone(!same.is_empty());
            }
        }
        ActiveFault::DiskReadOnly(disk) => {
            if let Some(device) = disk.device() {
                device.set_read_only(!same.is_empty());
            }
        }
        ActiveFault::DiskFull { disk, capacity_bytes, .. } => settle_capacity(disk, *capacity_bytes, &same),
        ActiveFault::Kv { host, .. } => settle_kv(cluster, host),
        ActiveFault::KvStuck(host) => host.kvs().set_stuck(!same.is_empty()),
        ActiveFault::KvReadsStuck(host) => host.kvs().set_reads_stuck(!same.is_empty()),
        ActiveFault::KvFull(host) => host.kvs().set_full(!same.is_empty()),
        ActiveFault::VolumeFull(host) => {
            host.kvs().set_volume(VOLUME_BYTES, if same.is_empty() { 0 } else { VOLUME_BYTES / 8 * 7 });
        }
        ActiveFault::Pause(host) => match (same.is_empty(), host.is_paused()) {
            (false, false) if host.is_alive() => host.pause(),
            // If the process has died, it is no longer paused.
            (true, true) => host.resume(),
            _ => {}
        },
        ActiveFault::Drift { host, .. } => {
            let last = same.iter().rev().find_map(|effect| match effect {
                ActiveFault::Drift { ppm, .. } => Some(*ppm),
                _ => None,
            });
            host.drift(last.unwrap_or(0));
        }
        ActiveFault::Trap(number) => {
            if same.is_empty() {
                cluster.traps.remove(&cluster.world, *number);
            }
        }
    }
}

fn worst_link(same: &[ActiveFault]) -> Link {
    let worst = |worst: Link, effect: &ActiveFault| match (worst, effect) {
        (Link::Cut, _) | (_, ActiveFault::Link { link: Link::Cut, .. }) => Link::Cut,
        (Link::Slow { extra_us: one }, ActiveFault::Link { link: Link::Slow { extra_us: other }, .. }) => {
            Link::Slow { extra_us: one.max(*other) }
        }
        (Link::Up, ActiveFault::Link { link, .. }) => *link,
        (worst, _) => worst,
    };
    same.iter().fold(Link::Up, worst)
}

/// Applies the network settings. After the last fault, only the normal latency remains.
fn settle_network(cluster: &Cluster, same: &[ActiveFault]) {
    let plan = &cluster.plan.network;
    let mut faults = NetFaults {
        latency_us: plan.latency_us,
        spike_ppm: plan.spike_ppm,
        spike_us: (0, plan.spike_us_max),
        reset_ppm: plan.reset_ppm,
        ..NetFaults::default()
    };
    if cluster.faults.is_calm() {
        (faults.spike_ppm, faults.reset_ppm) = (0, 0);
    }
    for effect in same {
        if let ActiveFault::Spikes { ppm, us_max } = effect {
            faults.spike_ppm = faults.spike_ppm.max(*ppm);
            faults.spike_us.1 = faults.spike_us.1.max(*us_max);
        }
    }
    cluster.world.network().configure(faults);
}

/// The worst rates among all current faults of this disk or store.
fn worst_rates(cluster: &Cluster, subject: &Subject) -> FaultRates {
    let same = lock(&cluster.faults.active).of(subject);
    let rates = same.iter().filter_map(|effect| match effect {
        ActiveFault::Disk { rates, .. } | ActiveFault::Kv { rates, .. } => Some(*rates),
        _ => None,
    });
    rates.fold(FaultRates::default(), FaultRates::worse)
}

/// Applies the delays and error rates of a disk.
pub(super) fn settle_disk(cluster: &Cluster, disk: &DiskAt) {
    let rates = worst_rates(cluster, &Subject::Disk(disk.host.id(), disk.path.clone()));
    let us_max = cluster.plan.disk_us_max;
    if let Some(device) = disk.device() {
        device.configure(DiskFaults {
            latency_us: (us_max / 8, us_max),
            flush_us: (us_max / 4, us_max.saturating_mul(2)),
            slow_ppm: rates.slow_ppm,
            slow_us: (rates.slow_us_max / 8, rates.slow_us_max),
            busy_ppm: rates.busy_ppm,
            read_error_ppm: rates.read_error_ppm,
            write_error_ppm: rates.write_error_ppm,
            flush_error_ppm: rates.flush_error_ppm,
        });
    }
}

/// Applies the delays and error rates of a store.
pub(super) fn settle_kv(cluster: &Cluster, host: &Host) {
    let rates = worst_rates(cluster, &Subject::Kv(host.id()));
    let us_max = cluster.plan.disk_us_max;
    host.kvs().configure(KvFaults {
        flush_us: (us_max / 8, us_max),
        slow_ppm: rates.slow_ppm,
        slow_us: (rates.slow_us_max / 8, rates.slow_us_max),
        write_error_ppm: rates.write_error_ppm,
        flush_error_ppm: rates.flush_error_ppm,
    });
}

fn settle_capacity(disk: &DiskAt, capacity_bytes: u64, same: &[ActiveFault]) {
    let Some(device) = disk.device() else { return };
    let left = same.iter().filter_map(|effect| match effect {
        ActiveFault::DiskFull { left_bytes, .. } => Some(*left_bytes),
        _ => None,
    });
    let bytes = match left.min() {
        Some(left) => {
            let files = device.files();
            let used: u64 = files.iter().map(|(_, bytes)| bytes.next_multiple_of(PAGE_BYTES)).sum();
            used.saturating_add(device.occupied_bytes()).saturating_add(left).min(capacity_bytes)
        }
        None => capacity_bytes,
    };
    device.set_capacity(bytes);
}

/// The capacity of a disk without faults, in bytes.
pub(super) fn capacity_bytes(cluster: &Cluster, disk: &DiskAt) -> u64 {
    let subject = Subject::DiskFull(disk.host.id(), disk.path.clone());
    let shrunk = lock(&cluster.faults.active).of(&subject).into_iter().find_map(|effect| match effect {
        ActiveFault::DiskFull { capacity_bytes, .. } => Some(capacity_bytes),
        _ => None,
    });
    let asked = || {
        let device = disk.device()?;
        let space = env::Disk::space(&device.forensic()).now_or_never()?.ok()?;
        Some(space.capacity_bytes)
    };
    shrunk.or_else(asked).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use simhost::HostId;

    use super::*;

    fn link(link: Link) -> ActiveFault {
        ActiveFault::Link { from: HostId(1), to: HostId(2), link }
    }

    /// Of several faults on a link, the worst one counts, in any order.
    #[test]
    fn the_worst_link_counts() {
        let slow = |extra_us| link(Link::Slow { extra_us });
        assert_eq!(worst_link(&[]), Link::Up);
        assert_eq!(worst_link(&[slow(5), slow(9), slow(7)]), Link::Slow { extra_us: 9 });
        assert_eq!(worst_link(&[slow(5), link(Link::Cut)]), Link::Cut);
        assert_eq!(worst_link(&[link(Link::Cut), slow(5)]), Link::Cut);
    }

    /// Of several rates, the worst of each kind counts.
    #[test]
    fn the_worst_rates_counts() {
        let slow = FaultRates { slow_ppm: 10, slow_us_max: 500, ..FaultRates::default() };
        let failing = FaultRates { slow_ppm: 3, read_error_ppm: 7, ..FaultRates::default() };
        let both = FaultRates { slow_ppm: 10, slow_us_max: 500, read_error_ppm: 7, ..FaultRates::default() };
        assert_eq!(slow.worse(failing), both);
        assert_eq!(failing.worse(slow), both);
    }
}
