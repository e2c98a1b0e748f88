//! The judgement of a plan's [`Effects`]. All plans share it, so that each of them warns of the same harms, and refuses the same.

use crate::wire::{Effects, ProfileEffect, Standing, Tolerance};

/// The figures of plans are right within this percentage. A smaller change is no reason for a warning.
const ACCURACY_PERCENT: u128 = 5;

/// A way in which a change makes the cluster worse.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Harm<'a> {
    /// The same objects take more space on the disks.
    MoreBytes,
    /// Less can be written to the buckets of a profile.
    LessRoom {
        /// The profile now.
        before: &'a Standing,
        /// The profile afterwards.
        after: &'a Standing,
    },
    /// The data of a profile tolerates fewer failures of some kind.
    LessTolerance {
        /// The profile now.
        before: &'a Standing,
        /// The profile afterwards.
        after: &'a Standing,
    },
}

impl Effects {
    /// All that gets worse.
    pub fn harms(&self) -> Vec<Harm<'_>> {
        let mut harms = Vec::new();
        for (before, after) in self.profiles.iter().filter_map(ProfileEffect::standings) {
            if is_clearly_less(after.writable_bytes, before.writable_bytes) {
                harms.push(Harm::LessRoom { before, after });
            }
            if after.tolerates_less_than(before) {
                harms.push(Harm::LessTolerance { before, after });
            }
        }
        if is_clearly_less(self.used_before_bytes, self.used_after_bytes) {
            harms.push(Harm::MoreBytes);
        }
        harms
    }

    /// The profile under which puts would be refused, although they succeed now.
    pub fn stops_puts(&self) -> Option<&Standing> {
        self.profiles.iter().find_map(|effect| {
            let (before, after) = effect.standings()?;
            let is_full = after.writable_bytes == 0 || effect.meanwhile_writable_bytes == Some(0);
            (before.writable_bytes > 0 && is_full).then_some(after)
        })
    }
}

impl ProfileEffect {
    /// The standings before and after the change.
    pub fn standings(&self) -> Option<(&Standing, &Standing)> {
        self.before.as_ref().zip(self.after.as_ref())
    }
}

impl Standing {
    /// Only the shards count, since no plan changes the metadata servers. A profile without groups has no data to lose.
    fn tolerates_less_than(&self, other: &Self) -> bool {
        let (Some(own), Some(others)) = (self.tolerance, other.tolerance) else { return false };
        let sites = self.site_tolerance.unwrap_or_default();
        let other_sites = other.site_tolerance.unwrap_or_default();
        own.is_worse_than(others)
            || sites.sites_of_shards < other_sites.sites_of_shards
            || sites.further_disks < other_sites.further_disks
    }
}

impl Tolerance {
    /// Whether this tolerates fewer failures of any kind.
    pub fn is_worse_than(self, other: Self) -> bool {
        self.disks < other.disks || self.nodes < other.nodes || self.racks < other.racks
    }
}

fn is_clearly_less(bytes: u64, than: u64) -> bool {
    u128::from(bytes) * 100 < u128::from(than) * (100 - ACCURACY_PERCENT)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn effects(before: (u64, u32), after: (u64, u32)) -> Effects {
        let [before, after] = [before, after].map(|(writable_bytes, racks)| {
            let tolerance = Some(Tolerance { disks: 2, nodes: 1, racks });
            Some(Standing { writable_bytes, tolerance, ..Default::default() })
        });
        Effects {
            profiles: vec![ProfileEffect { before, after, ..Default::default() }],
            ..Default::default()
        }
    }

    #[test]
    fn each_harm_is_found() {
        assert_eq!(effects((100, 1), (96, 2)).harms(), []);
        assert!(matches!(effects((100, 1), (94, 1)).harms()[..], [Harm::LessRoom { .. }]));
        assert!(matches!(effects((100, 1), (200, 0)).harms()[..], [Harm::LessTolerance { .. }]));
        let grown = Effects { used_before_bytes: 100, used_after_bytes: 133, ..Default::default() };
        assert_eq!(grown.harms(), [Harm::MoreBytes]);
    }

    #[test]
    fn the_loss_of_a_site_or_of_a_further_disk_is_a_harm() {
        let site_and = |further_disks| {
            Some(crate::wire::SiteTolerance { sites_of_shards: 1, further_disks, sites_of_voters: 0 })
        };
        for (after, harms) in [(None, 1), (site_and(0), 1), (site_and(1), 0), (site_and(2), 0)] {
            let mut effects = effects((100, 1), (100, 1));
            effects.profiles[0].before.as_mut().unwrap().site_tolerance = site_and(1);
            effects.profiles[0].after.as_mut().unwrap().site_tolerance = after;
            assert_eq!(effects.harms().len(), harms, "{after:?}");
        }
    }

    /// A cluster that is full already may still be changed, since the change may be the cure.
    #[test]
    fn only_working_puts_can_be_stopped() {
        assert!(effects((100, 1), (0, 1)).stops_puts().is_some());
        assert!(effects((0, 1), (0, 1)).stops_puts().is_none());
        let mut recoding = effects((100, 1), (200, 1));
        assert!(recoding.stops_puts().is_none());
        recoding.profiles[0].meanwhile_writable_bytes = Some(0);
        assert!(recoding.stops_puts().is_some());
    }
}
