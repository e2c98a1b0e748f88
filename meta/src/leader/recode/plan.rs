//! The effects of a recoding, before it begins.

use placement::{Fills, Profile, Tolerance, tolerance};
use proto::wire;
use state::features::recode::{self, is_weaker};
use state::{MetaState, Result};

use super::job::fill_percent_max;
use crate::planning::capacity::layout;

/// The bytes of objects that a cluster of hard disks recodes in a second for each of its nodes.
const NODE_BYTES_PER_S: u64 = 40_000_000;

/// Plans an order.
///
/// # Errors
///
/// The reason why the order would be refused, unless it only lacks the approval of a weaker code.
pub fn plan(state: &MetaState, order: &wire::Recode, fills: &Fills) -> Result<wire::PlanRecodeReply> {
    let map = state.map();
    let (conversion, from) = recode::check_recode(state, order)?;
    let to = state.profile(conversion.to)?;
    let bytes = recode::bytes_of_source(state, conversion.source);
    let stored =
        |profile: &Profile| bytes.div_ceil(profile.k() as u64).saturating_mul(profile.slots() as u64);
    let tolerates = |main: &Profile| {
        let groups = recode::groups_of(state, main.id()).filter(|group| !group.below_policy);
        let each = groups
            .filter_map(|group| Some(tolerance(map, map.profiles().get(&group.profile)?, &group.slots, 0)));
        each.reduce(Tolerance::min_of).map(Into::into)
    };
    let fills = Fills { full_percent: fill_percent_max(fills), ..fills.clone() };
    let nodes =
        map.nodes().keys().filter(|node| map.disks_of(**node).any(|disk| map.is_usable(disk))).count() as u64;
    let limit = Some(order.limit_bytes_per_s).filter(|limit| *limit > 0);
    Ok(wire::PlanRecodeReply {
        bytes,
        stored_before_bytes: stored(from),
        stored_after_bytes: stored(to),
        room_bytes: layout(state, &fills).capacity(to).writable_bytes,
        tolerance_before: tolerates(from),
        tolerance_after: tolerates(to),
        is_weaker: is_weaker(to, from),
        buckets: u32::try_from(recode::buckets_to_switch(state, conversion).count()).unwrap_or(u32::MAX),
        bytes_per_s: (nodes * NODE_BYTES_PER_S).min(limit.unwrap_or(u64::MAX)),
    })
}
