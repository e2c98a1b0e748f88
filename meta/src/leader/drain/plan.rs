//! The plan of a drain: whether all slots of the disks find a place elsewhere.

use std::collections::BTreeSet;

use placement::Fills;
use proto::{DiskId, Failure, wire};
use state::MetaState;

use crate::planning::capacity::{layout_of, leaving_disks, legalize, to_numbers};
use crate::planning::effects;

/// Plans to empty disks. The slots that other tasks still have to move need places, too, and get them first.
pub(crate) fn plan_leave(
    state: &MetaState,
    disks: &BTreeSet<DiskId>,
    fills: &Fills,
) -> (wire::TaskPlan, Option<Failure>) {
    let map = fills.after_return(state.map());
    let mut after = layout_of(state, &map, fills);
    after.close(disks.iter().copied());
    after.drain(&(&leaving_disks(state) - disks));
    let drain = after.drain(disks);
    let plan = wire::TaskPlan { slots: drain.slots, bytes: drain.bytes, ..Default::default() };
    let Some(mut failure) = drain.obstacle.map(Failure::from) else {
        let (fullest_disk, fullest_permille) = to_numbers(after.fullest());
        legalize(state, &mut after);
        let effects = Some(effects::compare(state, fills, &effects::settled(state, &map, fills), &after));
        return (wire::TaskPlan { fullest_disk, fullest_permille, effects, ..plan }, None);
    };
    // The operator may prefer to cancel another drain, so say whether that would help.
    let mut others =
        state.tasks().active().filter(|task| task.disks().iter().any(|disk| !disks.contains(disk)));
    if let Some(first) = others.next()
        && layout_of(state, &map, fills).drain(disks).obstacle.is_none()
    {
        let more = match others.count() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        failure.message += &format!("; the room would be enough without {first}{more}");
    }
    (wire::TaskPlan { shortage: failure.message.clone(), ..plan }, Some(failure))
}
