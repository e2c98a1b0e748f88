//! The number of copies that a profile keeps of a small object. This is a rule of `apply`, which the planner shares.

use crate::profile::Profile;

/// The whole copies of a small object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Copies {
    /// Their number.
    pub all: u32,
    /// The disks that may fail in addition to a site.
    pub further_disks: u32,
}

impl Copies {
    /// Usually the copies tolerate as many failures as the profile. A code for sites has so much parity only to survive a site, and
    /// 10+14 would make 15 copies. So if it promises further disks, each site gets two copies, or as many as that promise needs.
    pub fn of(main: &Profile) -> Self {
        let number = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let further_disks = main.further_disks();
        let like_main = Self { all: number(main.losses_max() + 1), further_disks };
        if further_disks == 0 {
            return like_main;
        }
        // A site has fewer slots than the parity, so there are at least two sites.
        let sites = number(main.slots().div_ceil(main.domain_slots_max())).max(2);
        let at_each_site = (further_disks + 1).div_ceil(sites - 1).max(2);
        let all = sites * at_each_site;
        if all <= like_main.all { Self { all, further_disks: all - 1 - at_each_site } } else { like_main }
    }
}
