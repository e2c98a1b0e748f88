//! Planted bugs that take a safeguard away, and lose no data as long as the leader is honest. [`ALL`](super::ALL) describes each.

use proto::ExtentId;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;

use super::BugState;

/// An id whose lease ended long ago, so that each voter frees it.
const ANCIENT: ExtentId = ExtentId(1);

pub(super) fn voters_asked_amiss(_: &mut BugState, call: &mut Call) -> bool {
    let Call::ConfirmDrops(question) = call else { return false };
    for name in &mut question.extents {
        name.extent = ANCIENT.to_wire();
    }
    true
}

/// Together with [`voters_asked_amiss`], a node drops a slot of which it has seen no shard on the new disk.
pub(super) fn nothing_listed(_: &mut BugState, _: &Call, reply: &mut Reply) -> bool {
    let Reply::ListShards(page) = reply else { return false };
    *page = Default::default();
    true
}

pub(super) fn released_like_garbage(_: &mut BugState, _: &Call, reply: &mut Reply) -> bool {
    let Reply::ConfirmDrops(answers) = reply else { return false };
    let mut is_changed = false;
    for (place, needed) in (0..).zip(&mut answers.stripes_needed) {
        if answers.successors.get(&place).is_some_and(|row| !row.is_empty()) {
            answers.successors.remove(&place);
            *needed = 0;
            is_changed = true;
        }
    }
    is_changed
}
