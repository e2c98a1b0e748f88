//! The bounds of the pages, batches and queues of a node's background work.
//!
//! They decide only the speed and the memory of that work. Every real node has the defaults. Simulations set small ones, since
//! their clusters have too few shards to meet the defaults, and the code behind a full page or batch would never run.

use proto::limits::{HEADER_BYTES_MAX, HINT_BYTES_MAX, LIST_PAGE_MAX, WORK_PAGE_MAX};
use store::StoreLimits;

/// The bounds of a node's background work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The lengths of pages.
    pub pages: PageLimits,
    /// The bounds of the repair of one slot.
    pub repair: RepairLimits,
    /// The jobs that run at the same time.
    pub jobs: SchedulerLimits,
    /// The extents that are dropped at once, when some of a slot that has moved away must stay.
    pub drops_at_once: usize,
    /// The bounds of each disk's store.
    pub store: StoreLimits,
}

/// The most entries of each kind of page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageLimits {
    /// Pieces of work that the node takes at once.
    pub work: usize,
    /// Lost shards in one report.
    pub lost_shards: usize,
    /// Extents that the rebuild of a slot asks for.
    pub rebuild_extents: usize,
    /// Shards of a slot that has moved away, which are compared with its new disk at once.
    pub vacated_shards: usize,
    /// Shards that the node asks this new disk for.
    pub listed_shards: usize,
    /// Shards that a search for orphans or a scrub compares at once. The shards of the last extent may exceed this number.
    pub reconciled_shards: usize,
    /// Extents that such a comparison asks for.
    pub reconciled_extents: usize,
    /// Extents whose drop the metadata servers confirm at once.
    pub confirmed_extents: usize,
    /// Shards that the node lists for a salvage.
    pub salvaged_shards: usize,
}

/// The bounds of the repair of one slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RepairLimits {
    /// The bytes of this many runs are repaired under one hold of a group's lock. The last extent may exceed them.
    pub held_runs: usize,
    /// Extents that are repaired at the same time.
    pub extents_in_flight: usize,
    /// The full runs that are under way: one is fetched while another is written. More than two would only delay clients.
    pub runs_in_flight: usize,
    /// Failed stripes of an extent after which its other stripes wait for the next attempt.
    pub failed_stripes: usize,
    /// Failed extents after which an attempt ends. The next attempt begins with the last of them, so it takes two to get past one.
    pub failed_extents: usize,
    /// Failed extents that are remembered for a later attempt. Further ones are reported as missing.
    pub remembered_extents: usize,
}

/// The jobs of each kind that a node runs at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SchedulerLimits {
    /// Drops of extents and of slots.
    pub drops: usize,
    /// Repairs of single extents.
    pub fills: usize,
    /// Reconstructions of slots.
    pub rebuilds: usize,
    /// Copies of slots that move.
    pub copies: usize,
    /// The drops for which a disk always has room. The drops of a group share a flush.
    pub drops_of_disk: usize,
    /// The jobs of each other kind for which a disk always has room.
    pub jobs_of_disk: usize,
    /// Extra room of each kind, for stripes that tolerate no further failure.
    pub urgent: usize,
}

impl Limits {
    /// The limits of every real node.
    pub const DEFAULT: Self = Self {
        pages: PageLimits {
            work: WORK_PAGE_MAX,
            lost_shards: WORK_PAGE_MAX,
            rebuild_extents: 256,
            vacated_shards: 1_000,
            listed_shards: LIST_PAGE_MAX,
            reconciled_shards: 4096,
            reconciled_extents: 1024,
            confirmed_extents: WORK_PAGE_MAX,
            salvaged_shards: 256,
        },
        repair: RepairLimits {
            held_runs: 16,
            extents_in_flight: 8,
            runs_in_flight: 2,
            failed_stripes: 4,
            failed_extents: 16,
            remembered_extents: 4096,
        },
        jobs: SchedulerLimits {
            drops: 32,
            fills: 32,
            rebuilds: 16,
            copies: 16,
            drops_of_disk: 128,
            jobs_of_disk: 2,
            urgent: 4,
        },
        drops_at_once: 32,
        store: StoreLimits::DEFAULT,
    };

    /// Whether all work makes progress with these limits, and each page fits into its message.
    pub(crate) fn are_valid(&self) -> bool {
        let Self { pages, repair, jobs, drops_at_once, store } = *self;
        let default = Self::DEFAULT.pages;
        let lengths = [
            (pages.work, default.work),
            (pages.lost_shards, default.lost_shards),
            (pages.rebuild_extents, default.rebuild_extents),
            (pages.vacated_shards, default.vacated_shards),
            (pages.listed_shards, default.listed_shards),
            (pages.reconciled_shards, default.reconciled_shards),
            (pages.reconciled_extents, default.reconciled_extents),
            (pages.confirmed_extents, default.confirmed_extents),
            (pages.salvaged_shards, default.salvaged_shards),
        ];
        let counts = [
            repair.held_runs,
            repair.extents_in_flight,
            repair.runs_in_flight,
            repair.failed_stripes,
            repair.remembered_extents,
            jobs.drops_of_disk,
            jobs.jobs_of_disk,
            drops_at_once,
        ];
        lengths.into_iter().all(|(length, length_max)| (1..=length_max).contains(&length))
            && !counts.contains(&0)
            && repair.failed_extents >= 2
            && store.are_valid()
    }
}

// The shards of a salvage fit into a reply, with their hints.
const _: () = assert!(Limits::DEFAULT.pages.salvaged_shards * HINT_BYTES_MAX <= HEADER_BYTES_MAX / 2);

/// The length of a page, as requests carry it.
pub(crate) fn to_wire(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}
