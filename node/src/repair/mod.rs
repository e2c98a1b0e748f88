//! Repair: reconstructs lost shards, copies slots that move, and finds shards that are missing or should not be on a disk.
//!
//! [`work`] asks the metadata service for work and does it with [`slot`] and [`rebuild`], which gets its shards from
//! [`obtain`] and [`fetch`]. [`scheduler`] decides which work comes first.
//! [`limit`] keeps the rates. [`reconcile`] compares disks with the committed extents. [`damage`] keeps lost shards until [`report`] has reported them.
//! [`quarantine`] keeps the shards whose repair fails again and again. [`resume`] keeps the progress of rebuilds that broke off.
//! [`vacate`] drops the shards of slots that have moved away. [`offer`] takes the shards that only a vault still has.

pub(crate) mod damage;
pub(crate) mod fetch;
mod limit;
mod obtain;
pub(crate) mod offer;
pub(crate) mod quarantine;
pub(crate) mod rebuild;
pub(crate) mod reconcile;
pub(crate) mod report;
pub(crate) mod resume;
pub(crate) mod scheduler;
pub(crate) mod slot;
mod vacate;
pub(crate) mod work;

use std::collections::BTreeSet;
use std::sync::Arc;

use env::Lock;
use proto::{DiskId, GroupId};
use tokio::sync::Notify;

use crate::coalesce::Coalesced;
use crate::options::Options;
use crate::pace::{Meter, MovePacers, Pacer};
use crate::traffic::budget::FairBudget;
use damage::LostQueue;
use fetch::Latencies;
use quarantine::Quarantine;
use resume::Resume;

/// Largest number of groups without room that a report names for one disk.
const GROUPS_WITHOUT_ROOM_MAX: usize = 64;

/// The state of a node's repairs.
pub(crate) struct Repair {
    /// Bounds the memory for shards that are being repaired.
    pub(crate) memory: FairBudget,
    pub(crate) lost: LostQueue,
    /// Sends one report of lost shards at a time.
    pub(crate) reports: Coalesced,
    /// Limits the rate at which lost shards are reconstructed.
    pub(crate) repair_pace: Arc<Pacer>,
    /// Limits the rate at which slots that move are copied.
    pub(crate) move_paces: MovePacers,
    /// Limits the rate at which both read from other sites.
    pub(crate) link_pace: Pacer,
    /// Measures the rate at which shards are reconstructed or copied.
    pub(crate) made: Meter,
    latencies: Latencies,
    pub(crate) quarantine: Quarantine,
    /// The progress of rebuilds that broke off.
    pub(crate) resume: Resume,
    pub(crate) vacating: vacate::Vacating,
    /// Notified when the metadata service has work.
    pub(crate) work: Notify,
    /// Groups whose repair keeps failing because the disk has no room.
    without_room: Lock<BTreeSet<(DiskId, GroupId)>>,
}

impl Repair {
    pub(crate) fn new(options: &Options) -> Self {
        Self {
            memory: FairBudget::new(options.repair_bytes_in_flight.0),
            lost: LostQueue::new(options.queue_max),
            reports: Coalesced::default(),
            repair_pace: Arc::default(),
            move_paces: MovePacers::default(),
            link_pace: Pacer::default(),
            made: Meter::default(),
            latencies: Latencies::default(),
            quarantine: Quarantine::default(),
            resume: Resume::default(),
            vacating: vacate::Vacating::default(),
            work: Notify::new(),
            without_room: Lock::default(),
        }
    }

    /// Replaces the groups whose repair keeps failing because the disk has no room.
    pub(crate) fn set_without_room(&self, places: BTreeSet<(DiskId, GroupId)>) {
        *self.without_room.lock() = places;
    }

    /// The groups whose repair on the disk keeps failing for lack of room.
    pub(crate) fn groups_without_room(&self, disk: DiskId) -> Vec<GroupId> {
        let places = self.without_room.lock();
        let of_disk = places.range((disk, GroupId(0))..=(disk, GroupId(u32::MAX)));
        of_disk.take(GROUPS_WITHOUT_ROOM_MAX).map(|(_, group)| *group).collect()
    }
}
