//! Planted bugs in the reports of traffic.

use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{ErrorCode, Failure, wire};

use super::BugState;

/// Each attempt of a report passes for another report …
pub(super) fn repeat_is_new(memory: &mut BugState, call: &mut Call) -> bool {
    let Call::NoteTraffic(note) = call else { return false };
    note.instance = memory.stream.u64();
    true
}

/// … and some answers are lost.
pub(super) fn answer_lost(memory: &mut BugState, _: &Call, reply: &mut Reply) -> bool {
    let is_lost = matches!(reply, Reply::NoteTraffic(_)) && memory.stream.chance(300_000);
    if is_lost {
        *reply = Reply::Failure(Failure::new(ErrorCode::Unavailable, "the answer is lost").to_wire());
    }
    is_lost
}

/// A server that no longer leads confirms a report.
pub(super) fn deposed_leader_confirms(_: &mut BugState, asked: &Call, reply: &mut Reply) -> bool {
    let is_refused = matches!((asked, &*reply), (Call::NoteTraffic(_), Reply::Failure(_)));
    if is_refused {
        *reply = Reply::NoteTraffic(wire::NoteTrafficReply::default());
    }
    is_refused
}
