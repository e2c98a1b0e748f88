//! Reads one group on one disk.

use std::time::Duration;

use env::{Clock, DaemonEnv, Monotonic, Priority};
use proto::{DiskId, ErrorCode, ExtentId, Failure, GroupId, ShardName, Timestamp, wire};
use tokio::sync::Mutex;
use tracing::{debug, warn};

use super::memory::Level;
use super::parity::{self, StripeVerdict};
use super::period_of;
use super::schedule::{Urgency, even_bytes_per_s, interval};
use crate::disks::StoreOf;
use crate::node::Node;
use crate::repair::damage::Loss;
use crate::repair::reconcile::Pass;
use crate::repair::report::{record_lost, report_lost};
use crate::run::{ExpectedShard, bytes_of, names_of, runs};
use store::{Presence, StoreError};

/// The bytes that a hard disk reads in about the time of a seek.
const SEEK_BYTES: u64 = 1 << 20;

/// The work of reading shards, in bytes. At a pace by their bytes alone, small shards would take all seeks of a hard disk.
fn effort_bytes(bytes: u64, shards: u64) -> u64 {
    bytes.saturating_add(shards.saturating_mul(SEEK_BYTES))
}

/// The size and time of the last read. The next read waits as long as these bytes take at the present rate.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LastRead {
    bytes: u64,
    shards: u64,
    at: Monotonic,
}

impl LastRead {
    /// Time until the next read; rate 0 is no limit.
    fn pause(self, bytes_per_s: u64, now: Monotonic) -> Duration {
        let nanos = u128::from(self.bytes).saturating_mul(1_000_000_000).checked_div(bytes_per_s.into());
        let takes = Duration::from_nanos(u64::try_from(nanos.unwrap_or(0)).unwrap_or(u64::MAX));
        takes.saturating_sub(now.since(self.at))
    }
}

/// Reads groups of a disk on one level.
pub(super) struct Reader<'a, E: DaemonEnv> {
    pub(super) node: &'a Node<E>,
    pub(super) turn: &'a Mutex<()>,
    pub(super) disk: DiskId,
    pub(super) store: StoreOf<E>,
    pub(super) level: Level,
    pub(super) urgency: Urgency,
    pub(super) stride: &'a mut LastRead,
}

impl<E: DaemonEnv> Reader<'_, E> {
    /// Reads all shards that the disk has of the group, from where an earlier reading broke off.
    ///
    /// # Errors
    ///
    /// When some shards cannot be read or compared now. The shards that were read until then count.
    pub(super) async fn read(&mut self, group: GroupId) -> Result<(), Failure> {
        let (node, uuid) = (self.node, self.store.superblock().uuid);
        if self.level == Level::Parity
            && !node.membership.placement(group).is_some_and(|known| known.is_all_there())
        {
            // Slots that are not available are left out of the comparison. The newest map is needed, so that no slot is
            // left out that is available again.
            node.membership.refresh_map().await?;
        }
        let mut progress = node.scrub.memory.progress(uuid, group, self.level);
        let mut cursor =
            progress.cursor.take().filter(|cursor| self.may_go_on(cursor)).unwrap_or_else(|| {
                wire::ScrubCursor {
                    began_ms: node.membership.leader.cluster_now().as_millis(),
                    ..Default::default()
                }
            });
        let mut pass = Pass::reading(node, self.turn, self.disk, self.store.clone());
        loop {
            let page = pass.page(group, ExtentId::from_wire(&cursor.through).ok()).await?;
            // Stripes are compared one by one.
            let run_bytes = if self.level == Level::Shards { node.options.run_bytes } else { 0 };
            for run in Vec::from_iter(runs(&page.to_verify, run_bytes)) {
                self.take_time().await;
                self.look_at(run, &mut cursor).await?;
            }
            // A crash would forget the lost shards, and keep the record that they were read.
            while node.repair.lost.has(self.disk) {
                report_lost(node).await?;
            }
            let Some(through) = page.next_after else { break };
            cursor.through = through.to_wire();
            let so_far = wire::ScrubProgress { cursor: Some(cursor.clone()), ..progress.clone() };
            node.scrub.memory.set(uuid, group, self.level, so_far);
        }
        pass.tell_removed();
        let wire::ScrubCursor { began_ms, bytes, contradictions, contradiction, .. } = cursor;
        progress =
            wire::ScrubProgress { read_ms: began_ms, bytes, contradictions, contradiction, cursor: None };
        node.scrub.memory.set(uuid, group, self.level, progress);
        Ok(())
    }

    /// Can the earlier reading continue? It begins anew if it began so long ago that it would end late, or if it began
    /// before an operator asked for a reading.
    fn may_go_on(&self, cursor: &wire::ScrubCursor) -> bool {
        let (began, now) =
            (Timestamp::from_millis(cursor.began_ms), self.node.membership.leader.cluster_now());
        let order = self.node.scrub.orders.of(self.disk).filter(|order| order.asks_for(self.level));
        let is_asked_later = order.is_some_and(|order| began < order.since);
        began <= now
            && now.since(began) < interval(period_of(&self.node.options, self.level))
            && !is_asked_later
    }

    /// Waits until the next run may be read.
    async fn take_time(&self) {
        let (node, clock) = (self.node, self.node.env.clock());
        loop {
            let changed = node.scrub.orders.changed();
            let order = node.scrub.orders.of(self.disk).filter(|order| order.asks_for(self.level));
            let pause = match order {
                Some(order) if order.bytes_per_s > 0 => self.stride.pause(order.bytes_per_s, clock.now()),
                Some(_) => self.stride.pause(node.options.scrub_bytes_per_s, clock.now()),
                None => self.scheduled_pause(clock.now()),
            };
            if pause.is_zero() {
                return;
            }
            tokio::select! {
                biased;
                () = changed => {}
                () = clock.sleep(pause) => {}
            }
        }
    }

    fn scheduled_pause(&self, now: Monotonic) -> Duration {
        let options = &self.node.options;
        let closed = options.scrub_hours.wait(self.node.membership.leader.cluster_now());
        if !closed.is_zero() {
            // Cluster time may jump meanwhile.
            return closed.min(Duration::from_mins(1));
        }
        let bound = options.scrub_bytes_per_s;
        let pause = self.stride.pause(bound, now);
        if self.urgency == Urgency::Late {
            return pause;
        }
        // A disk compares the parity of its share of the groups, and reads all disks of these groups. That is about as
        // much as it holds.
        let (bytes, hours) =
            (effort_bytes(self.store.used_bytes(), self.store.shards()), options.scrub_hours.count());
        let evenly = even_bytes_per_s(bytes, period_of(&self.node.options, self.level), hours);
        let last = LastRead { bytes: effort_bytes(self.stride.bytes, self.stride.shards), ..*self.stride };
        pause.max(last.pause(evenly, now))
    }

    async fn look_at(
        &mut self,
        run: &[ExpectedShard],
        cursor: &mut wire::ScrubCursor,
    ) -> Result<(), Failure> {
        let slots = match self.level {
            Level::Shards => self.verify(run).await.map(|()| 1)?,
            Level::Parity => self.compare(run[0].name, run[0].bytes, cursor).await?,
        };
        let now = self.node.env.clock().now();
        let bytes = slots * bytes_of(run) as u64;
        let shards = slots * run.len() as u64;
        cursor.bytes = cursor.bytes.saturating_add(bytes);
        *self.stride = LastRead { bytes, shards, at: now };
        self.node.scrub.read_again.note(self.disk, bytes, now);
        Ok(())
    }

    /// Reads shards, and records those that are damaged.
    async fn verify(&self, run: &[ExpectedShard]) -> Result<(), Failure> {
        let presences = self.store.check_run(&names_of(run), Priority::Scrub).await;
        for (ExpectedShard { name, bytes }, presence) in run.iter().zip(presences) {
            let good = match presence {
                Ok(Presence::Whole(stat)) => stat.shard_bytes as usize == *bytes,
                Ok(Presence::Damaged) => false,
                // The shard was dropped after the page was compared. If that was wrong, the next reading finds the loss.
                Ok(Presence::Absent) => true,
                Err(StoreError::Invalid(text)) => {
                    debug!(shard = %name, text, "shard of an odd length");
                    false
                }
                Err(error) => return Err(error.into()),
            };
            if !good {
                record_lost(self.node, self.disk, name, Loss::Damaged).await?;
            }
        }
        Ok(())
    }

    /// Compares a stripe. Returns the number of shards that were read.
    async fn compare(
        &self,
        name: ShardName,
        shard_bytes: usize,
        cursor: &mut wire::ScrubCursor,
    ) -> Result<u64, Failure> {
        let Some(placement) = self.node.membership.placement(name.group) else {
            return Err(Failure::new(ErrorCode::NotMine, "the group has moved away"));
        };
        let looked = parity::look(self.node, &placement, self.disk, name, shard_bytes).await?;
        if looked.verdict == StripeVerdict::Contradiction {
            warn!(disk = %self.disk, shard = %name, "the shards of a stripe contradict one another, and cannot be made right");
            cursor.contradictions = cursor.contradictions.saturating_add(1);
            cursor.contradiction.get_or_insert(name.into());
        }
        Ok(looked.shards)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pause after a read depends on its bytes and on the present rate.
    #[test]
    fn strides() {
        let at = |millis| Monotonic::new(Duration::from_millis(millis));
        let stride = LastRead { bytes: 1000, shards: 1, at: at(100) };
        assert_eq!(stride.pause(1000, at(100)), Duration::from_secs(1));
        assert_eq!(stride.pause(1000, at(600)), Duration::from_millis(500));
        assert_eq!(stride.pause(2000, at(600)), Duration::ZERO);
        assert_eq!(stride.pause(0, at(100)), Duration::ZERO);
        assert_eq!(LastRead::default().pause(1, at(0)), Duration::ZERO);
        assert!(LastRead { bytes: u64::MAX, shards: 1, at: at(0) }.pause(1, at(0)) > Duration::from_hours(1));
    }
}
