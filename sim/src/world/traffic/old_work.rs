//! Outdated work. For a while, nodes are sometimes asked to drop slots that they still need.
//!
//! This can happen in production if a metadata server is behind, or if a node was paused between receiving and
//! executing its work. A node must check the present state before it drops a whole slot. The tap reports a violation if
//! a node has dropped a slot that it still needs.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use proto::wire;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use simhost::Stream;

use super::places::Places;

/// How often a reply to a heartbeat or to a request for work is changed, in a million.
const REWRITTEN_PPM: u32 = 300_000;

/// Group, slot, disk.
pub(crate) type SlotOnDisk = (u32, u32, u32);

/// The outdated work that was sent.
#[derive(Debug)]
pub(crate) struct OldWork {
    draws: Stream,
    until: Duration,
    /// The slots that nodes were asked to drop, with the epoch since which each slot belongs to the node.
    asked: BTreeMap<SlotOnDisk, u64>,
}

impl OldWork {
    /// Begins to send outdated work, until the given time.
    pub(crate) fn new(draws: Stream, until: Duration) -> Self {
        Self { draws, until, asked: BTreeMap::new() }
    }

    /// Keeps the record of earlier outdated work.
    pub(crate) fn after(self, before: Option<Self>) -> Self {
        Self { asked: before.map(|before| before.asked).unwrap_or_default(), ..self }
    }

    /// Changes a reply. Returns false if it is unchanged.
    pub(crate) fn rewrite(
        &mut self,
        now: Duration,
        places: &Places,
        asked: &Call,
        reply: &mut Reply,
    ) -> bool {
        if now >= self.until {
            return false;
        }
        match (asked, reply) {
            (Call::Heartbeat(_), Reply::Heartbeat(beat)) if !beat.work => {
                beat.work = self.draws.chance(REWRITTEN_PPM);
                beat.work
            }
            (Call::TakeWork(take), Reply::TakeWork(work)) if self.draws.chance(REWRITTEN_PPM) => {
                let slots = places.of_node(take.node);
                let Some((group, slot, place)) = self.draws.pick(&slots).copied() else { return false };
                let Ok(slot) = u32::try_from(slot) else { return false };
                self.asked.insert((group, slot, place.disk), place.since);
                let (disk, epoch) = (place.disk, place.since);
                work.drops.push(wire::DropExtent { group, extent: Bytes::new(), slot, disk, epoch });
                true
            }
            _ => false,
        }
    }

    /// The slots that the node reports as dropped because of outdated work, with the epoch since which each slot
    /// belongs to the node.
    pub(crate) fn done(&self, report: &wire::ReportWork) -> Vec<(SlotOnDisk, u64)> {
        let whole = report.dropped.iter().filter(|drop| drop.extent.is_empty());
        let spots = whole.map(|drop| ((drop.group, drop.slot, drop.disk), drop.epoch));
        spots.filter(|(spot, since)| self.asked.get(spot) == Some(since)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes are asked to drop their own slots until the end time, and a report about such a slot is recognised.
    #[test]
    fn work_is_added_while_it_lasts() {
        let mut places = Places::default();
        let place = |disk| wire::Place { disk, node: disk, since_epoch: 3, ..Default::default() };
        let all = [1, 2].map(place).to_vec();
        places.learn(&wire::Placement { group: 7, epoch: 3, places: all, ..Default::default() });
        let mut old = OldWork::new(Stream::new(1), Duration::from_secs(1));
        let take = Call::TakeWork(wire::TakeWork { node: 2, ..Default::default() });
        let mut added = |now| {
            let mut reply = Reply::TakeWork(wire::TakeWorkReply::default());
            let mut any = false;
            for _ in 0..50 {
                any |= old.rewrite(Duration::from_secs(now), &places, &take, &mut reply);
            }
            any
        };
        assert!(!added(1));
        assert!(added(0));
        let drop = |disk| wire::DropExtent { group: 7, slot: disk - 1, disk, epoch: 3, ..Default::default() };
        let report = wire::ReportWork { dropped: vec![drop(1), drop(2)], ..Default::default() };
        assert_eq!(old.done(&report), [((7, 1, 2), 3)]);
    }
}
