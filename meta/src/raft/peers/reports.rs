//! Reports of other members about themselves, which come with each answer. They are not replicated: only the leader keeps them,
//! in memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::Lock;
use proto::wire;

/// The most ids that are kept of a list in a report.
const IDS_MAX: usize = 16;

/// One member's report about itself. Unknown values are 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Report {
    /// End of the certificate's validity, in milliseconds since 1970.
    pub(crate) certificate_end_ms: u64,
    /// Mean time of a flush in the last minute, in milliseconds.
    pub(crate) flush_ms: u64,
    /// Entries of the log that the member has not applied.
    pub(crate) unapplied_entries: u64,
    /// The age of the step at which the member is stalled, in milliseconds.
    pub(crate) stalled_ms: u64,
    /// The configured rack.
    pub(crate) rack: String,
    /// The other followers that keep answering the member: see [`links`](super::links).
    pub(crate) reached: Vec<u64>,
    /// The other followers that keep failing to answer the member.
    pub(crate) unreached: Vec<u64>,
}

/// The last report of each member. Clones share one set.
#[derive(Clone, Debug, Default)]
pub struct Reports(Arc<Lock<BTreeMap<u64, Report>>>);

impl Reports {
    /// Takes the report from a member's answer.
    pub(crate) fn heard(&self, member: u64, reply: &wire::RaftAppendReply) {
        let wire::RaftAppendReply { certificate_end_ms, flush_ms, unapplied_entries, stalled_ms, .. } =
            *reply;
        let rack = state::shortened(&reply.rack, 2 * proto::limits::NAME_BYTES_MAX + 1);
        let reached = reply.reached.iter().copied().take(IDS_MAX).collect();
        let unreached = reply.unreached.iter().copied().take(IDS_MAX).collect();
        let report =
            Report { certificate_end_ms, flush_ms, unapplied_entries, stalled_ms, rack, reached, unreached };
        self.0.lock().insert(member, report);
    }

    /// Forgets the stall of a member that has not answered, since its process may have ended.
    pub(crate) fn unanswered(&self, member: u64) {
        self.0.lock().entry(member).and_modify(|report| report.stalled_ms = 0);
    }

    /// The last report of a member. All values are 0 when there is none.
    pub(crate) fn of(&self, member: u64) -> Report {
        self.0.lock().get(&member).cloned().unwrap_or_default()
    }
}
