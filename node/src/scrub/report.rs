//! Reports the progress of the scrub on each disk to operators and to the metadata service.

use std::time::Duration;

use env::{Clock, DaemonEnv};
use proto::{DiskId, DiskUuid, GroupId, Timestamp, wire};

use super::memory::Level;
use super::orders::Order;
use super::period_of;
use super::schedule::known_at;
use crate::membership::map::NodeMap;
use crate::node::Node;

/// The groups whose parity the disk compares: those of which it has the lowest slot that is whole and up. An order for
/// this disk alone covers all of its groups.
pub(crate) fn parity_groups(map: &NodeMap, disk: DiskId, order: Option<&Order>) -> Vec<GroupId> {
    let all = order.is_some_and(|order| order.deep && order.alone);
    if all { map.groups_on(disk) } else { map.compared_by(disk) }
}

/// The readings of all groups of a disk on one level, summed up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ScrubSummary {
    groups: u32,
    /// Every group was read after this time; zero while a group is unread.
    since: Timestamp,
    unread: u32,
    /// Groups that were read since the time that was asked about, and the bytes that were read since then.
    done: u32,
    bytes: u64,
    contradictions: u64,
    contradiction: Option<wire::ShardName>,
}

impl ScrubSummary {
    fn of(progress: &[wire::ScrubProgress], asked: Timestamp, now: Timestamp) -> Self {
        let mut known = Self::default();
        let mut oldest = None;
        for row in progress {
            let read = known_at(Timestamp::from_millis(row.read_ms), now);
            oldest = Some(oldest.map_or(read, |oldest: Timestamp| oldest.min(read)));
            known.groups = known.groups.saturating_add(1);
            known.unread = known.unread.saturating_add(u32::from(read == Timestamp::ZERO));
            let cursor = row.cursor.as_ref().filter(|cursor| cursor.began_ms >= asked.as_millis());
            if read >= asked && read > Timestamp::ZERO {
                known.done = known.done.saturating_add(1);
                known.bytes = known.bytes.saturating_add(row.bytes);
            } else if let Some(cursor) = cursor {
                known.bytes = known.bytes.saturating_add(cursor.bytes);
            }
            known.contradictions = known.contradictions.saturating_add(row.contradictions);
            known.contradiction = known.contradiction.or_else(|| row.contradiction.clone());
        }
        known.since = oldest.unwrap_or(Timestamp::ZERO);
        known
    }
}

/// Adds the progress of the scrub to a disk's report.
pub(crate) fn complete<E: DaemonEnv>(node: &Node<E>, report: &mut wire::DiskReport) {
    let Ok(uuid) = DiskUuid::from_wire(&report.uuid) else { return };
    let (disk, now, map) = (DiskId(report.disk), node.membership.leader.cluster_now(), node.membership.map());
    let order = node.scrub.orders.of(disk);
    let known = |groups: &[GroupId], level| {
        let rows = node.scrub.memory.progress_of_all(uuid, groups, level);
        let asked = order.map_or_else(|| before(now, period_of(&node.options, level)), |order| order.since);
        ScrubSummary::of(&rows, asked, now)
    };
    let all = map.groups_on(disk);
    let shards = known(&all, Level::Shards);
    let compared = parity_groups(&map, disk, order.as_ref());
    let parity = known(&compared, Level::Parity);
    report.verified_since_ms = shards.since.as_millis();
    report.groups_unverified = shards.unread;
    report.audit_period_s = node.options.scrub_period.as_secs();
    let mut scrub = wire::ScrubReport {
        task: order.map_or(0, |order| order.task),
        groups_total: shards.groups,
        groups_done: shards.done,
        bytes_total: report.used_bytes.max(shards.bytes),
        bytes_done: shards.bytes,
        bytes_per_s: node.scrub.read_again.per_s(disk, node.env.clock().now()),
        parity_since_ms: parity.since.as_millis(),
        groups_not_compared: parity.unread,
        contradictions: parity.contradictions,
        contradiction: parity.contradiction,
    };
    if order.is_some_and(|order| order.deep) {
        let average = report.used_bytes.checked_div(u64::from(shards.groups)).unwrap_or(0);
        let slots = compared.iter().filter_map(|group| map.groups.get(group)).map(|group| group.places.len());
        let expected = average.saturating_mul(u64::try_from(slots.sum::<usize>()).unwrap_or(u64::MAX));
        scrub.groups_total = scrub.groups_total.saturating_add(parity.groups);
        scrub.groups_done = scrub.groups_done.saturating_add(parity.done);
        scrub.bytes_total = scrub.bytes_total.saturating_add(expected.max(parity.bytes));
        scrub.bytes_done = scrub.bytes_done.saturating_add(parity.bytes);
    }
    if order.is_some() && node.repair.lost.has(disk) {
        // An operator who sees that all groups are done concludes that nothing more was found. So one group stays open
        // until all losses are reported.
        scrub.groups_done = scrub.groups_done.min(scrub.groups_total.saturating_sub(1));
    }
    report.scrub = Some(scrub);
}

fn before(now: Timestamp, period: Duration) -> Timestamp {
    let period_ms = u64::try_from(period.as_millis()).unwrap_or(u64::MAX);
    Timestamp::from_millis(now.as_millis().saturating_sub(period_ms))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::map::tests::placement;

    /// One disk compares a group for all. A disk that an operator wants to be read alone compares all its groups.
    #[test]
    fn one_disk_compares_a_group() {
        let mut only = placement(5);
        only.places.iter_mut().for_each(|place| place.node = 1);
        let mut map = NodeMap::default();
        map.add_page(GroupId(0), wire::GetNodeMapReply { placements: vec![only], ..Default::default() })
            .unwrap();
        map.index(proto::NodeId(1));
        let order = Order { task: 1, since: Timestamp::ZERO, deep: true, alone: true, bytes_per_s: 0 };
        let compared = |disk, order| parity_groups(&map, DiskId(disk), order).len();
        assert_eq!([compared(11, None), compared(12, None), compared(12, Some(&order))], [1, 0, 1]);
        assert_eq!(compared(12, Some(&Order { alone: false, ..order })), 0);
    }

    /// The time of a disk is that of its group that was read longest ago, and a group that was never read makes it unknown.
    /// Groups that were read since the order are done. A reading that is under way adds the bytes that it has read.
    #[test]
    fn the_oldest_counts() {
        let row = |read_ms, cursor_ms: u64| wire::ScrubProgress {
            read_ms,
            bytes: 10,
            cursor: (cursor_ms > 0).then(|| wire::ScrubCursor {
                began_ms: cursor_ms,
                bytes: 3,
                ..Default::default()
            }),
            ..Default::default()
        };
        let at = Timestamp::from_millis;
        let of = |rows: &[wire::ScrubProgress]| {
            let known = ScrubSummary::of(rows, at(100), at(1_000));
            (known.since.as_millis(), known.unread, known.done, known.bytes)
        };
        assert_eq!(of(&[]), (0, 0, 0, 0));
        assert_eq!(of(&[row(90, 0), row(100, 0), row(300, 400)]), (90, 0, 2, 20));
        assert_eq!(of(&[row(90, 99), row(0, 100)]), (0, 1, 0, 3));
        // A time that is hours ahead proves nothing.
        assert_eq!(of(&[row(100_000_000, 0)]), (0, 1, 0, 0));
    }
}
