//! Slots that are under way, and tasks that stand still.

use proto::wire;
use wire::TaskState;

use super::Problem;
use super::notices::of_cluster;
use super::problems::HEALS;
use crate::text::{count, size};

/// The slots that are being repaired or copied. Those of a paused task do not count: their old disks have all their shards.
pub(super) fn rebuilding(status: &wire::GetStatusReply) -> Option<Problem> {
    let slots = status.slots_rebuilding.saturating_sub(paused_moves(status).map(|moves| moves.slots).sum());
    if slots == 0 {
        return None;
    }
    let text = format!("{} being rebuilt", count(slots, "slot"));
    let is_limited =
        |moves: &&wire::MovesUnderWay| moves.limit_bytes_per_s > 0 && moves.state() != TaskState::Paused;
    let next = match status.moves.iter().find(is_limited) {
        Some(wire::MovesUnderWay { task, slots, limit_bytes_per_s, .. }) => format!(
            "nothing to do; task {task} moves {slots} of them at {}/s. To lift that limit: clusterctl task limit {task} 0",
            size(*limit_bytes_per_s)
        ),
        None => HEALS.to_owned(),
    };
    Some(of_cluster("REBUILDING", text, &next))
}

/// A notice for each paused task that has begun to move slots.
pub(super) fn paused(status: &wire::GetStatusReply) -> impl Iterator<Item = Problem> {
    paused_moves(status).map(|wire::MovesUnderWay { task, slots, .. }| {
        let text = format!(
            "task {task} is paused in the middle of moving {}, whose data is safe, and takes space on two disks",
            count(*slots, "slot")
        );
        of_cluster("TASK_PAUSED", text, &format!("clusterctl task resume {task}"))
    })
}

pub(super) fn blocked(status: &wire::GetStatusReply) -> impl Iterator<Item = Problem> {
    status.blocked_tasks.iter().map(|wire::TaskPace { id, stuck, .. }| {
        let next =
            format!("remove that cause, and the task goes on by itself; or clusterctl task cancel {id}");
        of_cluster("TASK_BLOCKED", format!("task {id} stands still: {stuck}"), &next)
    })
}

fn paused_moves(status: &wire::GetStatusReply) -> impl Iterator<Item = &wire::MovesUnderWay> {
    status.moves.iter().filter(|moves| moves.state() == TaskState::Paused)
}
