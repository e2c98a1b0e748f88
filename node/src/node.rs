//! The state that the parts of one node share.

use std::future::Future;
use std::time::Duration;

use env::{BackOff, Clock, DaemonEnv, Priority, Spawn};
use proto::{DiskId, ErrorCode, ExtentId, Failure, GroupId, ShardName, Timestamp, wire};
use store::{KeyedLocks, StoreError};
use tokio::sync::oneshot;
use tracing::warn;

use crate::devices::Devices;
use crate::disks::{DiskSet, KvOf};
use crate::membership::Membership;
use crate::options::Options;
use crate::repair::Repair;
use crate::repair::damage::Loss;
use crate::scrub::Scrub;
use crate::traffic::Traffic;

/// The back-off between attempts to reach the metadata service or to open a store.
const BACK_OFF: BackOff = BackOff::new(Duration::from_millis(100), Duration::from_secs(5));

pub(crate) struct Node<E: DaemonEnv> {
    pub(crate) env: E,
    pub(crate) options: Options,
    pub(crate) disks: DiskSet<E>,
    pub(crate) devices: Devices,
    /// Held while shards of a group are dropped or repaired. Otherwise a repair that learned of an extent before its
    /// deletion could bring the dropped shards back.
    pub(crate) groups: KeyedLocks<GroupId>,
    /// A scrub takes this lock before that of `groups`. So a move can tell it from work that has to hurry.
    pub(crate) scrubbed_groups: KeyedLocks<GroupId>,
    pub(crate) membership: Membership<E>,
    pub(crate) repair: Repair,
    pub(crate) scrub: Scrub<KvOf<E>>,
    pub(crate) traffic: Traffic<E::Clock>,
}

impl<E: DaemonEnv> Node<E> {
    pub(crate) fn new(env: E, options: Options, advertised: String) -> Self {
        Self {
            disks: DiskSet::new(options.disks.clone(), options.limits.store),
            devices: Devices::default(),
            groups: KeyedLocks::default(),
            scrubbed_groups: KeyedLocks::default(),
            membership: Membership::new(env.clone(), &options, advertised),
            repair: Repair::new(&options),
            scrub: Scrub::default(),
            traffic: Traffic::new(env.clock(), &options),
            env,
            options,
        }
    }

    /// Returns a page of a group's committed extents. The page is as of cluster time `not_before` or later, if the
    /// leader's clock has reached that time.
    ///
    /// # Errors
    ///
    /// When the metadata service does not answer, or sends an empty page that is not the last.
    pub(crate) async fn group_extents(
        &self,
        group: GroupId,
        after: Option<ExtentId>,
        limit: usize,
        not_before: Timestamp,
    ) -> Result<wire::ListGroupExtentsReply, Failure> {
        let after = after.map(ExtentId::to_wire).unwrap_or_default();
        let limit = crate::limits::to_wire(limit);
        let not_before_ms = not_before.as_millis();
        let page = self
            .membership
            .ask(wire::ListGroupExtents { group: group.0, after, limit, not_before_ms })
            .await?;
        page.checked().map_err(|error| Failure::new(ErrorCode::Internal, error.to_string()))
    }

    /// Records a shard that should be whole and is not, so that the shard is repaired.
    pub(crate) fn note_lost(&self, disk: DiskId, shard: &ShardName, error: &StoreError) {
        let should_be_there = || {
            let map = self.membership.map();
            let place = map.groups.get(&shard.group).and_then(|group| group.place(shard.slot));
            place.is_some_and(|place| place.at.disk == disk && !place.rebuilding)
        };
        let loss = match error {
            StoreError::Damaged { .. } => Some(Loss::Damaged),
            // The metadata service ignores extents that were deleted or never committed.
            StoreError::NoSuchShard(_) => should_be_there().then_some(Loss::Absent),
            _ => None,
        };
        if loss.is_some_and(|loss| !self.repair.lost.push(disk, shard, loss)) {
            warn!(%shard, "too many lost shards wait for being reported");
        }
    }

    /// Records the damage that the disk's store found on its own.
    pub(crate) fn note_damaged(&self, disk: DiskId) {
        let damaged = self.disks.store(disk).map(|store| store.take_damaged()).unwrap_or_default();
        for shard in damaged {
            // When the queue is full, a later scrub finds the shard.
            let _ = self.repair.lost.push(disk, &shard, Loss::Damaged);
        }
    }

    /// Waits for `work` on the disk, and records how long that took when the work is for a client.
    pub(crate) async fn timed<T>(
        &self,
        disk: DiskId,
        priority: Priority,
        work: impl Future<Output = T>,
    ) -> T {
        let began = self.env.clock().now();
        let done = work.await;
        if priority == Priority::Client {
            let now = self.env.clock().now();
            let waited_us = u64::try_from(now.since(began).as_micros()).unwrap_or(u64::MAX);
            self.traffic.waits.note(disk, waited_us, now);
        }
        done
    }

    /// Waits for a back-off that grows with the number of failures, from 100 ms to about 5 s, with jitter.
    pub(crate) async fn back_off(&self, failures: u32) {
        self.env.clock().sleep(BACK_OFF.jittered(failures, self.env.rng())).await;
    }

    /// Runs `work` to its end in a task of its own, even when the caller is dropped meanwhile.
    ///
    /// # Errors
    ///
    /// `Unavailable` when the host stops before the work has ended.
    pub(crate) async fn finish<T, F>(&self, name: &'static str, work: F) -> Result<T, Failure>
    where
        F: Future<Output = T> + Send + 'static,
        T: Send + 'static,
    {
        let (send, receive) = oneshot::channel();
        let task = async move {
            // The caller may have been dropped. The work is done all the same.
            let _ = send.send(work.await);
        };
        self.env.spawn().spawn(name, task);
        receive.await.map_err(|_| Failure::new(ErrorCode::Unavailable, "the node is stopping"))
    }
}
