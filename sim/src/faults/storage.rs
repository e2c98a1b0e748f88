//! Disks that are slow, stuck, full, absent or failing for a while. Flushed data is not lost.

use std::collections::BTreeSet;
use std::time::Duration;

use placement::SlotState;

use super::stores::restart_after;
use super::victims;
use crate::faults::active;
use crate::faults::fault::{Fault, Outcome};
use crate::world::active_fault::{ActiveFault, DiskAt, FaultRates};
use crate::world::cluster::Cluster;
use crate::world::oracle;

/// Longest duration of a fault, in milliseconds.
const LASTING_MS_MAX: u64 = 20_000;
/// How often a disk hangs for long, in a million, and the shortest such time.
const LONG_PPM: u32 = 200_000;
const LONG_MS_MIN: u64 = 17_000;
/// How often a fault waits for a moving slot, in a million, and the time between its checks.
const WAITING_PPM: u32 = 300_000;
const WAITING_STEP: Duration = Duration::from_millis(100);
/// How often a random disk is full, rather than one that is being filled, in a million.
const ANY_PPM: u32 = 400_000;

/// Makes a disk slow. It may refuse operations that it cannot do in time.
pub(super) fn slow(fault: &Fault<'_>) -> Outcome {
    let refuses = fault.draws.below(3) == 0;
    let rates = FaultRates {
        slow_ppm: fault.ppm(1_000, 1_000_000),
        slow_us_max: fault.draws.skewed(10_000, 3_000_000),
        busy_ppm: if refuses { fault.ppm(1_000, 500_000) } else { 0 },
        ..FaultRates::default()
    };
    let Some(disk) = fault.pick(&victims::disks(fault.cluster)) else { return Outcome::Nobody };
    lasts(fault, &disk, &format!("slow: {rates:?}"), ActiveFault::Disk { disk: disk.clone(), rates });
    Outcome::Injected
}

/// A disk does not respond. Some disks hang until their node counts them as failed, and an operator may restart the node meanwhile.
pub(super) fn stuck(fault: &Fault<'_>) -> Outcome {
    let Some(disk) = fault.pick(&victims::disks(fault.cluster)) else { return Outcome::Nobody };
    let lasting = fault.lasting(if fault.draws.chance(LONG_PPM) { LONG_MS_MIN } else { 100 }, LASTING_MS_MAX);
    fault.hits(Some(&disk.host), || format!("{} stuck, for {lasting:?}", disk.path));
    fault.begin_effects(vec![ActiveFault::DiskStuck(disk.clone())], lasting);
    restart_after(fault, disk.node, lasting / 4);
    Outcome::Injected
}

/// Some operations of a disk fail.
pub(super) fn errors(fault: &Fault<'_>) -> Outcome {
    let kinds = 1 + fault.draws.below(7);
    let rate = |kind: u64| if kinds & kind != 0 { fault.ppm(500, 200_000) } else { 0 };
    let rates = FaultRates {
        read_error_ppm: rate(1),
        write_error_ppm: rate(2),
        flush_error_ppm: rate(4),
        ..FaultRates::default()
    };
    let Some(disk) = fault.pick(&victims::disks(fault.cluster)) else { return Outcome::Nobody };
    let lasting =
        lasts(fault, &disk, &format!("fails: {rates:?}"), ActiveFault::Disk { disk: disk.clone(), rates });
    restart_after(fault, disk.node, lasting);
    Outcome::Injected
}

/// A disk is full. Some faults wait until a slot begins to move, and hit its new disk.
pub(super) fn full(fault: &Fault<'_>) -> Outcome {
    fill_up(fault, fault.draws.chance(WAITING_PPM))
}

fn fill_up(fault: &Fault<'_>, waits: bool) -> Outcome {
    // A disk that is formatted while it seems very small would remain nearly useless.
    let mut disks = victims::disks(fault.cluster);
    disks.retain(|disk| disk.device().is_some_and(|device| !device.files().is_empty()));
    let filled: Vec<DiskAt> = filled(fault.cluster, &disks);
    if waits && filled.is_empty() {
        let (number, class, draws) = (fault.number, fault.class, fault.draws.clone());
        fault.later(WAITING_STEP, move |cluster| {
            drop(fill_up(&Fault { cluster, number, class, draws }, true))
        });
        return Outcome::Injected;
    }
    let disks = if !waits && (filled.is_empty() || fault.draws.chance(ANY_PPM)) { disks } else { filled };
    let Some(disk) = fault.pick(&disks) else { return Outcome::Nobody };
    // On a full file system, the segments of a disk still have room for a whole slot.
    if waits {
        lasts(fault, &disk, "full: its capacity is lowered", ActiveFault::DiskLimited(disk.clone()));
        return Outcome::Injected;
    }
    let left_bytes = fault.draws.skewed(0, 4 << 20);
    let capacity_bytes = active::capacity_bytes(fault.cluster, &disk);
    let effect = ActiveFault::DiskFull { disk: disk.clone(), left_bytes, capacity_bytes };
    lasts(fault, &disk, &format!("full: {left_bytes} bytes are left"), effect);
    Outcome::Injected
}

/// The disks to which a slot is moving.
fn filled(cluster: &Cluster, disks: &[DiskAt]) -> Vec<DiskAt> {
    let Some(metadata) = oracle::latest(cluster) else { return Vec::new() };
    let map = metadata.machine.map();
    let slots = map.groups().values().flat_map(|group| &group.slots);
    let coming =
        slots.filter(|slot| slot.state != SlotState::Whole).filter_map(|slot| map.disks().get(&slot.disk));
    let coming: BTreeSet<_> = coming.map(|disk| (disk.node, format!("/{}", disk.name))).collect();
    disks.iter().filter(|disk| coming.contains(&(disk.node, disk.path.clone()))).cloned().collect()
}

/// The file system of a disk is read-only. Afterwards, the disk recovers by itself.
pub(super) fn read_only(fault: &Fault<'_>) -> Outcome {
    let Some(disk) = fault.pick(&victims::disks(fault.cluster)) else { return Outcome::Nobody };
    lasts(fault, &disk, "read-only", ActiveFault::DiskReadOnly(disk.clone()));
    Outcome::Injected
}

/// A disk is absent for a while.
pub(super) fn away(fault: &Fault<'_>) -> Outcome {
    let Some(disk) = fault.pick(&victims::disks(fault.cluster)) else { return Outcome::Nobody };
    let lasting = lasts(fault, &disk, "away", ActiveFault::DiskAway(disk.clone()));
    restart_after(fault, disk.node, lasting);
    Outcome::Injected
}

fn lasts(fault: &Fault<'_>, disk: &DiskAt, what: &str, effect: ActiveFault) -> Duration {
    let lasting = fault.lasting(100, LASTING_MS_MAX);
    fault.hits(Some(&disk.host), || format!("{} {what}, for {lasting:?}", disk.path));
    fault.begin_effects(vec![effect], lasting);
    lasting
}
