//! The probability that a cluster loses any data in a year, if its disks fail independently.
//!
//! With the failure rate `λ` and the repair time `T`, a given set of `j` disks is down at once `j · λ · (λT)^(j−1)` times a year.
//! A group of `n` slots has `C(n, j)` such sets. A set that several groups share counts once.

use placement::{Group, Node, slot_bit, tolerance};
use proto::NodeId;
use serde::Serialize;

use crate::{Site, YEAR_HOURS};

/// The number of groups whose sets of disks are looked up in the other groups.
const SAMPLE_GROUPS: usize = 300;

/// The risks of a site. The probabilities are for the loss of any data in the whole cluster, in one year.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Risk {
    /// More disks of a group fail within one repair than the profile tolerates.
    pub of_disks: f64,
    /// As many disks fail as the profile tolerates, and the repair meets an unreadable sector.
    pub of_sectors: f64,
    /// The disks that may fail after the loss of a node. `None` if that loss makes data unreadable.
    pub disks_after_node: Option<u32>,
    /// The same after the loss of a rack.
    pub disks_after_rack: Option<u32>,
    /// The share of the groups that tolerate no further failure after the loss of a rack.
    pub bare_percent_after_rack: f64,
}

impl Risk {
    /// Below this probability, causes outside the model dominate.
    pub const LEAST: f64 = 1e-11;

    /// The probability of either cause.
    pub fn total(&self) -> f64 {
        self.of_disks + self.of_sectors - self.of_disks * self.of_sectors
    }
}

impl Site<'_> {
    /// The risks, if the repair of a disk takes this long.
    pub(crate) fn risk(&self, repair_seconds: u64) -> Risk {
        let profile = &self.shape.profile;
        let repair_years = repair_seconds as f64 / 3600.0 / YEAR_HOURS;
        let errors = self.errors_in_group();
        let left = self.tolerated_without(|node| node.rack == self.map.nodes()[&NodeId(1)].rack);
        Risk {
            of_disks: at_least_once(self.losses(profile.losses_max() + 1, repair_years, |_| 1.0)),
            of_sectors: at_least_once(
                self.losses(profile.losses_max(), repair_years, |groups| at_least_once(groups * errors)),
            ),
            disks_after_node: self.tolerated_without(|node| node.id == NodeId(1)).into_iter().min().flatten(),
            disks_after_rack: left.iter().copied().min().flatten(),
            bare_percent_after_rack: 100.0 * left.iter().filter(|disks| **disks < Some(1)).count() as f64
                / left.len() as f64,
        }
    }

    /// The expected number of unreadable sectors in the slots that the repair of one group reads.
    pub(crate) fn errors_in_group(&self) -> f64 {
        let profile = &self.shape.profile;
        let slot_bytes = self.used_bytes() as f64 / self.slots();
        profile.slots_needed() as f64 * slot_bytes * 8.0 / self.wish.hardware.bits_per_error
    }

    /// The yearly number of losses while `failed` disks of a group are down. `harm` is the probability of a loss if this many
    /// groups have all of these disks.
    fn losses(&self, failed: usize, repair_years: f64, harm: impl Fn(f64) -> f64) -> f64 {
        let slots = self.shape.profile.slots();
        let sets_of_group: f64 =
            (0..failed).map(|taken| (slots - taken) as f64 / (taken + 1) as f64).product();
        // A hash orders the slots of a group, so its first disks are a random set.
        let weight = |group: &Group| {
            let has_set =
                |other: &&Group| group.disks().take(failed).all(|disk| other.slot_on(disk).is_some());
            let others = self.map.groups_on(group.slots[0].disk).filter(has_set).count() as f64 - 1.0;
            // In a larger site than the map, each further disk of the set is that much rarer in another group.
            let sharing = 1.0 + others / self.scale().powf(failed as f64 - 1.0);
            harm(sharing) / sharing
        };
        let mean_weight = self.sample().map(weight).sum::<f64>() / self.sample().count() as f64;
        let rate = self.wish.hardware.failure_percent / 100.0;
        let overlaps = failed as f64 * rate * (rate * repair_years).powf(failed as f64 - 1.0);
        self.slots() / slots as f64 * sets_of_group * mean_weight * overlaps
    }

    fn sample(&self) -> impl Iterator<Item = &Group> {
        self.map.groups().values().take(SAMPLE_GROUPS)
    }

    /// The disks that each group of the sample tolerates without these nodes; `None` for a group that cannot be read.
    fn tolerated_without(&self, is_lost: impl Fn(&Node) -> bool) -> Vec<Option<u32>> {
        let map = &self.map;
        let of_group = |group: &Group| {
            let lost = group
                .indexed_slots()
                .filter(|(_, slot)| is_lost(&map.nodes()[&map.disks()[&slot.disk].node]));
            let left = tolerance(
                map,
                &self.shape.profile,
                &group.slots,
                lost.map(|(index, _)| slot_bit(index)).sum(),
            );
            left.readable.then_some(left.disks)
        };
        self.sample().map(of_group).collect()
    }
}

/// The probability of at least one event of a Poisson process with this mean.
fn at_least_once(mean: f64) -> f64 {
    -(-mean).exp_m1()
}
