//! Places that failed a moment ago. They are asked last, so that a dead host delays one stripe and not every
//! stripe.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Monotonic;
use proto::wire::Health;
use proto::{DiskId, NodeId};

use crate::group::SlotPlace;

/// How long a place that failed is avoided.
const FAILED_FOR: Duration = Duration::from_secs(10);
/// How long a place that was only slow is avoided.
const SLOW_FOR: Duration = Duration::from_secs(3);
/// A shard is overdue after this time, unless its disk has stored another shard meanwhile.
pub(crate) const OVERDUE_AFTER: Duration = Duration::from_millis(200);
/// Maximum number of entries. Places beyond this limit are not remembered, so each of them may cost another
/// wait.
const SUSPECTS_MAX: usize = 4096;

/// Disks and addresses to avoid, each until a point in time.
#[derive(Debug, Default)]
pub(crate) struct Suspects {
    failed: BTreeMap<DiskId, Monotonic>,
    slow: BTreeMap<DiskId, Monotonic>,
    addresses: BTreeMap<String, Monotonic>,
    /// The nodes that were not up when the leader was last asked about overdue shards.
    unresponsive: BTreeMap<NodeId, Monotonic>,
    /// Disks that have just stored a shard.
    storing: BTreeMap<DiskId, Monotonic>,
    /// Disks about which a put has just asked the leader, and whether that put was ready to leave a slow disk.
    asked: BTreeMap<(DiskId, bool), Monotonic>,
}

impl Suspects {
    /// The disk failed.
    pub(crate) fn disk_failed(&mut self, disk: DiskId, now: Monotonic) {
        note(&mut self.failed, disk, now, FAILED_FOR);
    }

    /// The disk was slow to answer.
    pub(crate) fn disk_slow(&mut self, disk: DiskId, now: Monotonic) {
        note(&mut self.slow, disk, now, SLOW_FOR);
    }

    /// The host at `address` did not answer. All its disks are avoided.
    pub(crate) fn address_failed(&mut self, address: &str, now: Monotonic) {
        note(&mut self.addresses, address.to_owned(), now, FAILED_FOR);
    }

    /// The disk has stored a shard. So it is only busy, however long other shards wait for it.
    pub(crate) fn disk_stored(&mut self, disk: DiskId, now: Monotonic) {
        note(&mut self.storing, disk, now, OVERDUE_AFTER);
    }

    /// Returns true if the caller should ask the leader about the late places. For each disk, one put asks at a time. Puts
    /// that are ready to leave a slow disk have their own turns, so that younger puts cannot starve them.
    pub(crate) fn take_turn_to_ask(&mut self, late: &[&SlotPlace], leaves: bool, now: Monotonic) -> bool {
        let is_due = late.iter().any(|place| {
            !noted(self.storing.get(&place.disk), now) && !noted(self.asked.get(&(place.disk, leaves)), now)
        });
        if is_due {
            late.iter().for_each(|place| note(&mut self.asked, (place.disk, leaves), now, OVERDUE_AFTER));
        }
        is_due
    }

    /// The leader says that exactly these nodes are unresponsive.
    pub(crate) fn set_unresponsive(&mut self, nodes: &[u32], now: Monotonic) {
        self.unresponsive =
            nodes.iter().take(SUSPECTS_MAX).map(|node| (NodeId(*node), now.after(FAILED_FOR))).collect();
    }

    /// Returns true if the leader has said a moment ago that the node of the place is unresponsive.
    pub(crate) fn is_unresponsive(&self, place: &SlotPlace, now: Monotonic) -> bool {
        noted(self.unresponsive.get(&place.node), now)
    }

    /// Returns true if the place has failed or was slow a moment ago.
    pub(crate) fn suspect(&self, place: &SlotPlace, now: Monotonic) -> bool {
        self.failed(place, now) || noted(self.slow.get(&place.disk), now)
    }

    /// Returns true if the place has failed a moment ago. An unresponsive node counts only until it is offered as up again.
    pub(crate) fn failed(&self, place: &SlotPlace, now: Monotonic) -> bool {
        noted(self.failed.get(&place.disk), now)
            || noted(self.addresses.get(&place.address), now)
            || (place.health != Health::Up && self.is_unresponsive(place, now))
    }

    /// The disks that failed.
    pub(crate) fn failed_disks(&self, now: Monotonic) -> Vec<u32> {
        self.failed.iter().filter(|(_, until)| noted(Some(until), now)).map(|(disk, _)| disk.0).collect()
    }
}

fn noted(until: Option<&Monotonic>, now: Monotonic) -> bool {
    until.is_some_and(|until| *until > now)
}

fn note<K: Ord>(entries: &mut BTreeMap<K, Monotonic>, key: K, now: Monotonic, duration: Duration) {
    if entries.len() >= SUSPECTS_MAX {
        entries.retain(|_, until| *until > now);
    }
    if entries.len() < SUSPECTS_MAX || entries.contains_key(&key) {
        let until = entries.entry(key).or_default();
        *until = now.after(duration).max(*until);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::tests::group;

    /// A failure is remembered for `FAILED_FOR`, and not longer. A slow answer neither shortens this time nor
    /// counts as a failure. A dead host makes all its disks suspect.
    #[test]
    fn suspicion_passes() {
        let mut suspects = Suspects::default();
        let group = group(4, 2);
        let (start, place) = (Monotonic::new(Duration::from_secs(5)), &group.places[1]);
        assert!(!suspects.suspect(place, start));
        suspects.disk_failed(place.disk, start);
        suspects.disk_slow(place.disk, start);
        let late = start.after(FAILED_FOR - Duration::from_millis(1));
        assert!(suspects.suspect(place, late));
        assert_eq!(suspects.failed_disks(late), [place.disk.0]);
        assert!(!suspects.suspect(place, start.after(FAILED_FOR)));
        suspects.disk_slow(group.places[3].disk, start);
        assert!(suspects.suspect(&group.places[3], start) && !suspects.failed(&group.places[3], start));
        assert!(!suspects.suspect(&group.places[2], late));
        suspects.address_failed(&group.places[2].address, start);
        assert!(suspects.suspect(&group.places[2], late));
    }

    /// The number of entries is bounded. New entries replace expired entries.
    #[test]
    fn memory_is_bounded() {
        let mut suspects = Suspects::default();
        let start = Monotonic::default();
        for disk in 0..10_000 {
            suspects.disk_failed(DiskId(disk), start);
        }
        assert_eq!(suspects.failed.len(), SUSPECTS_MAX);
        suspects.disk_failed(DiskId(20_000), start.after(FAILED_FOR));
        assert_eq!(suspects.failed_disks(start.after(FAILED_FOR)), [20_000]);
    }
}
