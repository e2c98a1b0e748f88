//! The plan of a scrub: the slots and bytes that it would read.

use placement::Fills;
use proto::wire;
use state::MetaState;
use state::map::tasks::Scope;

use crate::planning::capacity::layout;

/// Each shard is read once, and once more when parity is compared.
pub(crate) fn plan_scrub(state: &MetaState, scope: Scope, fills: &Fills) -> wire::TaskPlan {
    let times = if scope.deep { 2 } else { 1 };
    let mut plan = wire::TaskPlan::default();
    let layout = layout(state, fills);
    for disk in state.disks_to_read(scope) {
        let used = layout.space(disk.id).used_bytes;
        plan.slots = plan.slots.saturating_add(state.map().slots_on(disk.id));
        plan.bytes = plan.bytes.saturating_add(used.saturating_mul(times));
    }
    plan
}
