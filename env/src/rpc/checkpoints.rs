//! Remembers the servers at which this client has begun full backups. Only that server has the backup's checkpoint.

use std::collections::VecDeque;

use proto::wire::request::Call;
use proto::wire::{BeginBackupReply, response};

/// A server keeps no more checkpoints than this.
const KEPT_MAX: usize = 8;

/// The log index of each checkpoint with the address of its server, the newest first.
#[derive(Debug, Default)]
pub(super) struct Checkpoints(VecDeque<(u64, String)>);

impl Checkpoints {
    /// Takes note of any reply of the server at `address`.
    pub(super) fn learn(&mut self, reply: &response::Result, address: &str) {
        if let response::Result::BeginBackup(BeginBackupReply { head: Some(head) }) = reply
            && head.after_index == 0
        {
            self.0.push_front((head.index, address.to_owned()));
            self.0.truncate(KEPT_MAX);
        }
    }

    /// The address of the only server that can answer this call. Each leader can serve an incremental backup from its log.
    pub(super) fn holder(&self, call: &Call) -> Option<String> {
        let Call::ReadBackup(read) = call else { return None };
        let known = self.0.iter().find(|(index, _)| read.after_index == 0 && *index == read.index);
        known.map(|(_, address)| address.clone())
    }
}
