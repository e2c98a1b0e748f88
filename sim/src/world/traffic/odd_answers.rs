//! Replies of the wrong type or with wrong content, as from a daemon with a bug, and replies that only a large, overloaded or older
//! cluster gives. The request may have been executed or not.

use std::mem::discriminant;
use std::time::Duration;

use proto::wire::response::Result as Reply;
use proto::{ErrorCode, Failure, wire};
use simhost::Stream;

/// How often a changed reply gets other content instead of another type, in a million.
const CONTENT_PPM: u32 = 700_000;
/// Length of a hint that is too long to be stored.
const HINT_BYTES: usize = 1 << 14;

/// The rate of wrong replies, and the time until which they occur.
#[derive(Debug)]
pub(crate) struct OddAnswers {
    /// The random stream.
    pub(crate) draws: Stream,
    /// How often a reply is changed, in a million.
    pub(crate) ppm: u32,
    /// The end of the changes, in virtual time.
    pub(crate) until: Duration,
}

impl OddAnswers {
    /// The reply that replaces this one; `None` if it is not changed.
    pub(crate) fn in_place_of(&self, now: Duration, reply: &Reply) -> Option<Reply> {
        if now >= self.until || !self.draws.chance(self.ppm) {
            return None;
        }
        if self.draws.chance(CONTENT_PPM)
            && let Some(other) = self.other_content(reply.clone())
        {
            return Some(other);
        }
        let others = [
            Reply::RaftHandOver(wire::RaftHandOverReply::default()),
            Reply::DeleteTenant(wire::DeleteTenantReply::default()),
        ];
        // A refusal is valid for every request, so it is not changed.
        let is_of_that_kind = |other: &Reply| discriminant(other) == discriminant(reply);
        others
            .into_iter()
            .find(|other| !is_of_that_kind(other))
            .filter(|_| !matches!(reply, Reply::Failure(_)))
    }

    fn other_content(&self, mut reply: Reply) -> Option<Reply> {
        let refusal = |code| Reply::Failure(Failure::new(code, "a simulated refusal").to_wire());
        let coin = self.draws.chance(500_000);
        match &mut reply {
            Reply::ReadShard(head) => self.wrong_header(head),
            Reply::WriteShard(_) if coin => reply = refusal(ErrorCode::Overloaded),
            Reply::WriteShard(_) => reply = refusal(ErrorCode::ChecksumMismatch),
            // The first release does not name the incarnation that a node has to pass.
            Reply::RegisterNode(_) if coin => reply = refusal(ErrorCode::StaleNode),
            Reply::RegisterNode(registered) => registered.cluster_id = vec![7; 16].into(),
            Reply::GetNodeMap(page) if coin => {
                page.more |= page.placements.len() > 1;
                page.placements.truncate(1);
            }
            Reply::GetNodeMap(page) => drop(page.placements.first_mut()?.places.pop()),
            Reply::ListGroupExtents(page) => (page.extents, page.more) = (Vec::new(), true),
            _ => return None,
        }
        Some(reply)
    }

    fn wrong_header(&self, head: &mut wire::ReadShardReply) {
        match self.draws.below(4) {
            0 => head.shard_bytes = head.shard_bytes.wrapping_mul(2),
            1 => head.hint = vec![0; HINT_BYTES].into(),
            2 => head.block_crc32c.iter_mut().take(1).for_each(|crc| *crc ^= 1),
            _ => head.digest = None,
        }
    }
}
