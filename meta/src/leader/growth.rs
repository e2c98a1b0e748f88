//! New groups for profiles whose cluster has outgrown them.
//!
//! The leader waits until no more disks come or go. Groups that were formed while nodes join one by one would crowd the first of
//! them.

use std::collections::BTreeSet;
use std::time::Duration;

use env::Monotonic;
use placement::{Growth, check_hardware};
use proto::{Level, ProfileId, wire};
use state::MetaState;
use tracing::info;

use crate::leader::rebalance::step;

/// The growth of profiles under one leader.
#[derive(Clone, Debug, Default)]
pub(super) struct Grower {
    /// The number of usable disks, and since when it is the same.
    disks: Option<(usize, Monotonic)>,
    /// The profiles that were found to lack groups with this number of disks; `None` before the first check.
    growing: Option<BTreeSet<ProfileId>>,
}

impl Grower {
    /// The next step of the growth. A profile without legal places waits.
    ///
    /// An operator who begins a rebalance has added all nodes, and its plan counts on the new groups. So a rebalance does not
    /// wait, and has the profiles checked again: the estimate for a profile of level 1 rises as its slots move.
    pub(super) fn next(
        &mut self,
        state: &MetaState,
        now: Monotonic,
        settled_after: Option<Duration>,
    ) -> Vec<wire::GrowProfile> {
        let map = state.map();
        let disks = map.disks().values().filter(|disk| map.is_usable(disk)).count();
        if self.disks.take_if(|(known, _)| *known != disks).is_some() {
            self.growing = None;
        }
        let (_, since) = *self.disks.get_or_insert((disks, now));
        let is_rebalancing = step::running(state).is_some();
        let is_settled = settled_after.is_some_and(|wait| is_rebalancing || now.since(since) >= wait);
        if state.level() < Level::GROWTH || !is_settled {
            return Vec::new();
        }
        let needs_check = self.growing.is_none() || is_rebalancing;
        let growing = self.growing.get_or_insert_default();
        if needs_check {
            for profile in map.profiles().values() {
                let growth @ Growth { groups, wanted } = Growth::of(map, profile);
                if growth.is_due() && growing.insert(profile.id()) {
                    info!(profile = %profile.name(), groups, wanted, disks, "a profile gets new groups");
                }
            }
        }
        growing.retain(|id| {
            map.profiles().get(id).is_some_and(|profile| Growth::of(map, profile).lacking() > 0)
        });
        growing
            .iter()
            .filter(|id| check_hardware(map, &map.profiles()[id]).is_ok())
            .map(|id| wire::GrowProfile { profile: id.0 })
            .collect()
    }
}
