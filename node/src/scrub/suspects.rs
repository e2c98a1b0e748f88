//! Shards that a repair found to be wrong, kept until their nodes are told.

use std::collections::BTreeSet;

use env::Lock;
use proto::ShardName;
use tokio::sync::Notify;

/// A bounded set of suspect shards.
#[derive(Debug, Default)]
pub(crate) struct SuspectShards {
    waiting: Lock<BTreeSet<ShardName>>,
    more: Notify,
}

impl SuspectShards {
    /// Remembers a shard, if fewer than `waiting_max` wait. The next comparison finds the others.
    pub(crate) fn push(&self, shard: ShardName, waiting_max: usize) {
        let mut waiting = self.waiting.lock();
        if waiting.len() < waiting_max {
            waiting.insert(shard);
            self.more.notify_one();
        }
    }

    /// Waits for a shard, and takes it out.
    pub(super) async fn next(&self) -> ShardName {
        loop {
            let first = self.waiting.lock().pop_first();
            match first {
                Some(shard) => return shard,
                None => self.more.notified().await,
            }
        }
    }
}
