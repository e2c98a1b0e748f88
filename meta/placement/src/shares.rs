//! The widest spread of a profile's groups that wastes no capacity.
//!
//! The share of a disk or a domain is its number of slots in the average group. Shares are in proportion to capacity, as far as
//! the policy allows. A group is well spread if each site, rack and node has its share of slots, rounded up or down.
//!
//! New groups depend on this in `apply`, so `docs/internals/placement.md` specifies it bit by bit.

use crate::domain::FailureDomain;
use crate::profile::Profile;
use crate::tree::{Branch, TIERS, Tree, tier};

/// The share of one slot in each group.
pub(crate) const SLOT: u64 = 1 << 32;
/// A share that is this close to a whole number counts as that number.
const ROUNDING: u64 = SLOT >> 10;
/// If all domains of a tier are within this part of a whole number of slots, they get exactly these numbers. So racks of nearly
/// equal size hold one shard each, at the cost of at most 2 % of the capacity.
const EQUAL_WITHIN: u64 = 50;

/// The fewest and the most slots that a well-spread group has in a domain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Bounds {
    pub(crate) min: i8,
    pub(crate) max: i8,
}

impl Bounds {
    /// The harm of a further slot beside `slots` others: negative if the domain lacks slots, and positive if it has enough.
    pub(crate) fn crowding(self, slots: i8) -> i8 {
        (slots - self.min).min(0) + (slots + 1 - self.max).max(0)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Shares {
    /// The share of each disk of the tree.
    pub(crate) disks: Vec<u64>,
    /// The bounds of each domain of the tree.
    pub(crate) bounds: Vec<Bounds>,
    /// The domains in which each group should have a slot.
    pub(crate) required: Vec<usize>,
}

impl Shares {
    /// The shares of disks with these sizes, if the profile's limit of slots applies to domains of this kind. `None` if no group
    /// can keep that limit.
    pub(crate) fn new(
        tree: &Tree<'_>,
        sizes: &[u64],
        profile: &Profile,
        kind: FailureDomain,
    ) -> Option<Self> {
        let total = profile.slots() as u64 * SLOT;
        let limit = tier(kind).map_or(total, |_| profile.domain_slots_max() as u64 * SLOT);
        let domains = Vec::from_iter(tree.of_tier(tier(kind).unwrap_or(0)).map(|(_, domain)| &domain.disks));
        let share = |disk: usize, level: u128| {
            u64::try_from(level.saturating_mul(sizes[disk].into()) >> 64)
                .map_or(SLOT, |share| share.min(SLOT))
        };
        let sum = |disks: &[usize], level| disks.iter().map(|disk| share(*disk, level)).sum::<u64>();
        let common = lowest_level(|level| {
            domains.iter().map(|disks| sum(disks, level).min(limit)).sum::<u64>() >= total
        })?;
        let mut disks = vec![0; sizes.len()];
        for members in domains {
            let level = lowest_level(|level| level >= common || sum(members, level) >= limit)?;
            members.iter().for_each(|disk| disks[*disk] = share(*disk, level));
        }
        let bounds = bounds(tree, &disks);
        let required = (0..bounds.len()).filter(|domain| bounds[*domain].min > 0).collect();
        Some(Self { disks, bounds, required })
    }
}

fn bounds(tree: &Tree<'_>, disks: &[u64]) -> Vec<Bounds> {
    let shares = Vec::from_iter(
        tree.domains.iter().map(|domain| domain.disks.iter().map(|disk| disks[*disk]).sum::<u64>()),
    );
    let nearest = |share: u64| (share + SLOT / 2) / SLOT * SLOT;
    let is_whole: [bool; TIERS.len()] = std::array::from_fn(|tier| {
        tree.of_tier(tier)
            .all(|(at, _)| shares[at].abs_diff(nearest(shares[at])) <= shares[at] / EQUAL_WITHIN)
    });
    let slots = |slots: u64| i8::try_from(slots).unwrap_or(i8::MAX);
    let of_domain = |(domain, share): (&Branch<'_>, &u64)| {
        let is_near = nearest(*share) > 0 && share.abs_diff(nearest(*share)) <= ROUNDING;
        let share = if is_near || is_whole[domain.tier] { nearest(*share) } else { *share };
        Bounds { min: slots(share / SLOT), max: slots(share.div_ceil(SLOT)) }
    };
    tree.domains.iter().zip(&shares).map(of_domain).collect()
}

/// The lowest level from which on `is_enough` holds. At the highest level, a disk of one byte has a whole slot.
fn lowest_level(is_enough: impl Fn(u128) -> bool) -> Option<u128> {
    let mut low = 0;
    let mut high = Some(u128::from(SLOT) << 64).filter(|level| is_enough(*level))?;
    while low < high {
        let middle = u128::midpoint(low, high);
        if is_enough(middle) { high = middle } else { low = middle + 1 }
    }
    Some(high)
}
