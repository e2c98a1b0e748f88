//! The limits of pages, batches, queues and steps that a seed makes small.
//!
//! A simulated cluster has too few shards to fill a real page, so the code behind a full one would never run. But a small limit also
//! hides the limits behind it: a page of one extent never fills a batch of eight. So each limit is small in only some seeds, and
//! independently of the others, like the knobs of FoundationDB's simulator.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde::Serialize;
use simhost::Stream;

use Place::{Meta, Node, Page};

/// The shares of the limits that a seed may make small, in a million.
const SMALL_PPM: [u32; 3] = [200_000, 350_000, 550_000];

/// A limit of the daemons.
#[derive(Debug)]
pub struct Limit {
    /// The name in a plan and in a recipe.
    pub name: &'static str,
    /// The things that it counts.
    pub meaning: &'static str,
    /// The values that a simulated cluster meets.
    pub(crate) small: RangeInclusive<usize>,
    place: Place,
}

/// Sets a limit in the options of a daemon.
#[derive(Debug)]
enum Place {
    Page(fn(&mut node::PageLimits, usize)),
    Node(fn(&mut node::Limits, usize)),
    Meta(fn(&mut meta::Options, usize)),
}

/// All limits that a seed draws.
#[rustfmt::skip]
pub const LIMITS: &[Limit] = &[
    limit("work-page", "pieces of work that a node takes at once", 1..=5, Page(|limits, it| limits.work = it)),
    limit("lost-page", "lost shards in a report", 1..=3, Page(|limits, it| limits.lost_shards = it)),
    limit("rebuild-page", "extents on a page of a rebuild", 1..=5, Page(|limits, it| limits.rebuild_extents = it)),
    limit("vacate-page", "shards of a slot that has left, which are compared at once", 1..=5, Page(|limits, it| limits.vacated_shards = it)),
    limit("list-page", "shards on a page from that slot's new disk", 1..=5, Page(|limits, it| limits.listed_shards = it)),
    limit("search-page", "shards that a search for orphans or a scrub compares at once", 1..=6, Page(|limits, it| limits.reconciled_shards = it)),
    limit("extents-page", "extents on a page of such a comparison", 1..=5, Page(|limits, it| limits.reconciled_extents = it)),
    limit("confirm-page", "drops that are confirmed at once", 1..=3, Page(|limits, it| limits.confirmed_extents = it)),
    limit("salvage-page", "shards on a page of a salvage", 1..=5, Page(|limits, it| limits.salvaged_shards = it)),
    limit("held-runs", "runs of a rebuild under one hold of the group's lock", 1..=2, Node(|limits, it| limits.repair.held_runs = it)),
    limit("extents-in-flight", "extents of a slot that are repaired at once", 1..=3, Node(|limits, it| limits.repair.extents_in_flight = it)),
    limit("runs-in-flight", "runs of a slot that are repaired at once", 1..=1, Node(|limits, it| limits.repair.runs_in_flight = it)),
    limit("failed-stripes", "failed stripes after which an extent waits", 1..=2, Node(|limits, it| limits.repair.failed_stripes = it)),
    limit("failed-extents", "failed extents after which a rebuild breaks off", 2..=3, Node(|limits, it| limits.repair.failed_extents = it)),
    limit("remembered-extents", "failed extents that a rebuild remembers", 1..=3, Node(|limits, it| limits.repair.remembered_extents = it)),
    limit("repair-jobs", "repairs and copies of each kind that a node runs at once", 1..=3, Node(set_repair_jobs)),
    limit("drop-jobs", "drops that a node runs at once", 1..=3, Node(set_drop_jobs)),
    limit("drops-at-once", "extents of a slot that has left, which are dropped at once", 1..=3, Node(|limits, it| limits.drops_at_once = it)),
    limit("delete-batch", "shards that one record deletes", 1..=4, Node(|limits, it| limits.store.delete_shards = it)),
    limit("log-batch", "records that share a write and a flush", 1..=3, Node(|limits, it| limits.store.batch_records = it)),
    limit("checkpoint-records", "records between two flushes of an index", 1..=20, Node(|limits, it| limits.store.checkpoint_records = it)),
    limit("compaction-kib", "the bytes of one step of a compaction", 16..=64, Node(|limits, it| limits.store.compaction_step_bytes = (it as u64) << 10)),
    limit("missed-batch", "shards that a compaction takes from the index at once", 1..=2, Node(|limits, it| limits.store.missed_shards = it)),
    limit("search-rows", "rows of a group that the leader reads for the work of a node", 1..=8, Meta(|options, it| options.work_search.rows_per_group = it)),
    limit("scan-rows", "rows of that search that are read at once", 1..=3, Meta(|options, it| options.work_search.rows_per_scan = it)),
    limit("round-moves", "moves that the leader proposes in a round", 1..=3, Meta(|options, it| options.rounds.moves_max = it)),
    limit("lost-slots", "lost slots that a round checks", 1..=4, Meta(|options, it| options.rounds.lost_slots_max = it)),
    limit("drained-slots", "slots of each drained disk that a round checks", 1..=3, Meta(|options, it| options.rounds.drained_slots_max = it)),
    limit("drain-tries", "slots of drained disks for which a round searches a place", 1..=3, Meta(|options, it| options.rounds.drain_tries_max = it)),
    limit("crowded-slots", "slots without room that a round checks", 1..=2, Meta(|options, it| options.rounds.crowded_slots_max = it)),
    limit("illegal-groups", "groups below policy that a round checks", 1..=2, Meta(|options, it| options.rounds.illegal_groups_max = it)),
    limit("job-extents", "old extents of a job of a recoding", 1..=5, Meta(|options, it| options.recoding.extents_max = it)),
    limit("job-kib", "the bytes after which such a job takes no further extent", 1..=200, Meta(|options, it| options.recoding.bytes_max = (it as u64) << 10)),
    limit("walk-steps", "steps of the search for the extents of such a job", 1..=4, Meta(|options, it| options.recoding.steps_max = it)),
    limit("switched-buckets", "buckets that get their new profile in a round", 1..=2, Meta(|options, it| options.recoding.switches_max = it)),
    limit("release-page", "batches of old extents that a round looks at", 1..=3, Meta(|options, it| options.recoding.releases_max = it)),
    limit("shortened-page", "batches among which a round searches those with a shortened time", 1..=3, Meta(|options, it| options.recoding.searched_releases_max = it)),
];

const fn limit(
    name: &'static str,
    meaning: &'static str,
    small: RangeInclusive<usize>,
    place: Place,
) -> Limit {
    Limit { name, meaning, small, place }
}

fn set_repair_jobs(limits: &mut node::Limits, count: usize) {
    limits.jobs.fills = count;
    limits.jobs.rebuilds = count;
    limits.jobs.copies = count;
    limits.jobs.jobs_of_disk = 1;
    limits.jobs.urgent = 1;
}

fn set_drop_jobs(limits: &mut node::Limits, count: usize) {
    limits.jobs.drops = count;
    limits.jobs.drops_of_disk = 1;
}

/// The small limits of a run, by name. All others have their defaults.
#[derive(Clone, Debug, Default, Serialize)]
pub struct SmallLimits(BTreeMap<&'static str, usize>);

impl SmallLimits {
    pub(crate) fn draw(stream: &Stream) -> Self {
        let share = SMALL_PPM[stream.index(SMALL_PPM.len())];
        let mut drawn = Self::default();
        for limit in LIMITS {
            // With a stream for each limit, a new one changes no other.
            let draws = stream.fork(limit.name);
            if draws.chance(share) {
                let (low, high) = limit.small.clone().into_inner();
                drawn.set(limit, low + draws.index(high - low + 1));
            }
        }
        drawn
    }

    pub(crate) fn set(&mut self, limit: &Limit, value: usize) {
        self.0.insert(limit.name, value);
    }

    /// The limits of a node. A `page_max` other than `usize::MAX` is the length of all pages that are not shorter.
    pub(crate) fn of_node(&self, page_max: usize) -> node::Limits {
        let mut limits = node::Limits::DEFAULT;
        for limit in LIMITS {
            match (&limit.place, self.0.get(limit.name)) {
                (Node(set), Some(value)) => set(&mut limits, *value),
                (Page(set), Some(length)) => set(&mut limits.pages, page_max.min(*length)),
                (Page(set), None) if page_max < usize::MAX => set(&mut limits.pages, page_max),
                _ => {}
            }
        }
        limits
    }

    /// Sets the limits of a metadata server.
    pub(crate) fn apply_to_meta(&self, options: &mut meta::Options) {
        for limit in LIMITS {
            if let (Meta(set), Some(value)) = (&limit.place, self.0.get(limit.name)) {
                set(options, *value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Within a hundred seeds, each limit is small while any other one has its default.
    #[test]
    fn no_limit_hides_another() {
        let seeds = Vec::from_iter((0..100).map(|seed| SmallLimits::draw(&Stream::new(seed)).0));
        for small in LIMITS {
            for large in LIMITS.iter().filter(|large| large.name != small.name) {
                let meeting =
                    seeds.iter().filter(|it| it.contains_key(small.name) && !it.contains_key(large.name));
                assert!(meeting.count() >= 5, "a small {} beside a large {}", small.name, large.name);
            }
        }
    }

    /// Each limit changes the options of a daemon, and no two change them in the same way.
    #[test]
    fn each_limit_has_its_own_effect() {
        let options_of = |limits: &SmallLimits| {
            let mut options = meta::Options::new(proto::MetaId(1), "h1:7000");
            limits.apply_to_meta(&mut options);
            assert_eq!(options.check(), Ok(()));
            format!("{options:?} {:?}", limits.of_node(usize::MAX))
        };
        let mut seen = BTreeSet::from([options_of(&SmallLimits::default())]);
        for limit in LIMITS {
            let mut limits = SmallLimits::default();
            limits.set(limit, *limit.small.start());
            assert!(seen.insert(options_of(&limits)), "{}", limit.name);
        }
    }
}
