//! The plan of a rebalance: the moves that it would make, and the balance before and after them.

use std::collections::BTreeSet;

use placement::{ClusterMap, Fills, Layout};
use proto::{DiskId, Failure, NodeId, wire};
use state::MetaState;

use crate::planning::capacity::{layout_of, of_profiles, to_numbers};
use crate::planning::effects;

/// A node with slots counts for the rack that its label names. If that is wrong, a rebalance would crowd the node's real rack.
pub(crate) fn doubtful_label(state: &MetaState) -> Option<Failure> {
    let map = state.map();
    let mut waiting = map.disks().values().filter(|disk| disk.awaits_confirmation());
    let node = waiting.find(|disk| map.groups_on(disk.id).next().is_some())?.node;
    let sentence = format!(
        "node {node} has data, and its site and rack are not confirmed: correct them, or type `clusterctl node confirm {node}`"
    );
    Some(Failure::new(proto::ErrorCode::NoLegalPlace, sentence))
}

pub(crate) fn plan_rebalance(state: &MetaState, fills: &Fills) -> wire::TaskPlan {
    let present = fills.after_return(state.map());
    let before = layout_of(state, &present, fills);
    let map = state.with_growth(&present);
    let mut after = layout_of(state, &map, fills);
    let plan = after.rebalance();
    let (fullest_disk, fullest_permille) = to_numbers(plan.after.fullest);
    let node_of = |disk: DiskId| map.disks().get(&disk).map(|disk| disk.node);
    let receivers: BTreeSet<NodeId> =
        plan.moves.iter().filter_map(|planned| node_of(planned.step.to)).collect();
    wire::TaskPlan {
        slots: u64::try_from(plan.moves.len()).unwrap_or(u64::MAX),
        bytes: plan.bytes,
        fullest_disk,
        fullest_permille,
        shortage: String::new(),
        before: Some(to_message(state, &present, &before)),
        after: Some(to_message(state, &map, &after)),
        stuck: plan.stuck.map(|stuck| stuck.to_string()).unwrap_or_default(),
        limit_bytes_per_s: 0,
        receivers: u32::try_from(receivers.len()).unwrap_or(u32::MAX),
        effects: Some(effects::compare(state, fills, &before, &after)),
    }
}

fn to_message(state: &MetaState, map: &ClusterMap, layout: &Layout<'_>) -> wire::Imbalance {
    let imbalance = layout.imbalance();
    let spread = layout.spread();
    let (fullest_disk, fullest_permille) = to_numbers(imbalance.fullest);
    let (emptiest_disk, emptiest_permille) = to_numbers(imbalance.emptiest);
    wire::Imbalance {
        mean_permille: imbalance.mean_permille,
        fullest_disk,
        fullest_permille,
        emptiest_disk,
        emptiest_permille,
        groups_crowded: spread.crowded,
        groups_without_spare: spread.without_spare,
        profiles: of_profiles(state, map, layout),
    }
}
