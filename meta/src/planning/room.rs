//! The room for each tenant's deleted versions, in a cluster that refuses writes instead of purging early.
//!
//! A tenant may have deleted versions until the disks are [`PURGE_PERCENT`] full. Beyond that, it may have as many bytes as are
//! still free. So the tenant that fills the disks is stopped first, and leaves as much space to the others as it holds. A tenant
//! with few deleted versions is refused only when the disks are nearly full anyway. This is the dynamic threshold of
//! shared-memory switches (Choudhury and Hahne, 1998). [`metadata_room`](super::metadata_room) has the rule for rows.

use std::collections::BTreeMap;

use placement::{Fills, Profile};
use proto::limits::PURGE_PERCENT;
use proto::{ProfileId, TenantId, wire};
use state::MetaState;

use crate::planning::capacity::{layout, leaving_disks, legalize};

/// Each tenant may have this part of the room for small objects, so that it can replace them while larger ones find no room.
const SMALL_ROOM_PART: u64 = 256;

/// Storage that deleted versions share with all other data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Space {
    /// The bytes of objects that fit until space is short. Negative if it is short already.
    until_short: i128,
    /// The bytes of objects that fit until nothing can be written.
    until_full: i128,
    /// The bytes of small objects that fit. Their groups need fewer disks.
    small: u64,
}

impl Space {
    /// The space of each profile in use. Disks that are being emptied do not count, if their slots find places.
    fn of_profiles(state: &MetaState, fills: &Fills) -> BTreeMap<ProfileId, Self> {
        let mut after = layout(state, fills);
        if after.drain(&leaving_disks(state)).obstacle.is_some() {
            after = layout(state, fills);
        }
        legalize(state, &mut after);
        let of_profile = |profile: &Profile| {
            let companion = state.with_companion(profile.id()).nth(1);
            let until_full = i128::from(after.capacity(profile).writable_bytes);
            Self {
                until_short: until_full - i128::from(after.bytes_above(profile, PURGE_PERCENT.into())),
                until_full,
                small: companion.map_or(0, |companion| after.capacity(companion).writable_bytes),
            }
        };
        let used = state.used_profiles();
        used.iter()
            .filter_map(|id| state.map().profiles().get(id))
            .map(|profile| (profile.id(), of_profile(profile)))
            .collect()
    }

    /// The most that a tenant may hold. It stays the same while the tenant overwrites objects, so it holds until the next look.
    fn allowance(self, held: u64) -> u64 {
        let held = i128::from(held);
        u64::try_from((held + self.until_short).max((held + self.until_full) / 2))
            .unwrap_or(u64::MAX)
            .max(self.small / SMALL_ROOM_PART)
    }
}

/// The leader's latest look at the free space. The default limits nothing.
#[derive(Clone, Debug, Default)]
pub struct Room {
    /// The allowance of each tenant, by the one of its profiles that has the least space.
    allowances: BTreeMap<String, u64>,
    /// The space for tenants that had no bucket or no ledger at that look.
    largest: Option<Space>,
}

impl Room {
    /// Looks at the reports.
    pub fn new(state: &MetaState, fills: &Fills) -> Self {
        if state.safeguards().on_full_disks() != wire::OnFullDisks::RefuseWrites
            && state.phase() != wire::SitePhase::Following
        {
            return Self::default();
        }
        let spaces = Space::of_profiles(state, fills);
        let largest = spaces.values().copied().max_by_key(|space| space.until_full);
        let of_tenant = |ledger: &wire::Ledger| {
            let buckets = state
                .tenant(&ledger.tenant)
                .into_iter()
                .flat_map(|tenant| state.buckets_of(TenantId(tenant.id)));
            let profiles = buckets.map(|bucket| ProfileId(bucket.profile)).chain(state.profile_of_copies());
            let least =
                profiles.filter_map(|id| spaces.get(&id).copied()).min_by_key(|space| space.until_full);
            Some((ledger.tenant.clone(), least.or(largest)?.allowance(ledger.deleted_bytes)))
        };
        Self { allowances: state.ledgers().filter_map(of_tenant).collect(), largest }
    }

    /// Whether the tenant has more deleted versions than it may.
    pub fn is_exceeded(&self, ledger: &wire::Ledger) -> bool {
        self.allowance(&ledger.tenant).is_some_and(|max| ledger.deleted_bytes > max)
    }

    /// The most deleted bytes that the tenant may have.
    pub fn allowance(&self, tenant: &str) -> Option<u64> {
        self.allowances.get(tenant).copied().or(self.largest.map(|space| space.allowance(0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn space(used: i128) -> Space {
        Space { until_short: 800 - used, until_full: (950 - used).max(0), small: 0 }
    }

    /// A tenant that overwrites for ever is stopped at the same point, however often the leader looks, and leaves room.
    #[test]
    fn the_tenant_that_fills_the_disks_is_stopped() {
        for (live, stop) in [(350, 450), (700, 125), (900, 25)] {
            for held in 0..=stop {
                assert_eq!(space((live + held).into()).allowance(held), stop, "{live} + {held}");
            }
            let other = space((live + stop).into()).allowance(0);
            assert!(other >= 12, "another tenant may delete {other} of 1000");
        }
        assert_eq!(space(990).allowance(0), 0);
    }
}
