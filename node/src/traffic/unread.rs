//! Keeps the shards that wait for memory from filling the window of their connection.
//!
//! A waiting shard stays unread, so its first bytes take a part of the connection's window. With a full window, the shards that hold
//! the memory would get no further byte, and all would wait for each other. A sender over TCP leaves room for them, but one over QUIC
//! cannot, and neither do released versions. So the node refuses a shard whose wait could fill the window. Every release repeats it.

use std::collections::BTreeMap;
use std::pin::pin;

use env::Lock;
use futures_util::future::poll_immediate;
use proto::{ErrorCode, Failure};

/// The window of one stream, as `os` configures it. A sender gets no further with a shard that is not read.
const STREAM_BYTES_MAX: u64 = (1 << 20) + (64 << 10);
/// A connection's window has 16 MiB. quinn returns credit only when an eighth of it has been read, so more than that has to stay free.
const CONNECTION_BYTES_MAX: u64 = (14 << 20) - (128 << 10);

/// The bytes of each connection's window that waiting shards may take.
#[derive(Default)]
pub(crate) struct UnreadShards(Lock<BTreeMap<u64, u64>>);

/// One waiting shard. It counts until this is dropped.
struct Unread<'a> {
    all: &'a UnreadShards,
    connection: u64,
    bytes: u64,
}

impl UnreadShards {
    /// Waits for `memory`, while a shard of this length stays unread on its connection.
    ///
    /// A shard that gets its memory at once is never refused, so the shards of a disk that hangs stop no other disk.
    ///
    /// # Errors
    ///
    /// `Overloaded` when the connection has no room for a further waiting shard, and the error of `memory`.
    pub(crate) async fn wait<T>(
        &self,
        connection: u64,
        shard_bytes: u64,
        memory: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let mut memory = pin!(memory);
        if let Some(result) = poll_immediate(memory.as_mut()).await {
            return result;
        }
        let _unread = self.add(connection, shard_bytes.min(STREAM_BYTES_MAX))?;
        memory.await
    }

    fn add(&self, connection: u64, bytes: u64) -> Result<Unread<'_>, Failure> {
        let mut connections = self.0.lock();
        let unread = connections.entry(connection).or_default();
        if *unread + bytes > CONNECTION_BYTES_MAX {
            return Err(Failure::new(
                ErrorCode::Overloaded,
                "too many shards of this connection wait for memory",
            ));
        }
        *unread += bytes;
        Ok(Unread { all: self, connection, bytes })
    }
}

impl Drop for Unread<'_> {
    fn drop(&mut self) {
        let mut connections = self.all.0.lock();
        if let Some(unread) = connections.get_mut(&self.connection) {
            *unread -= self.bytes;
            if *unread == 0 {
                connections.remove(&self.connection);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures_util::FutureExt;

    use super::*;

    /// Thirteen long shards may wait on a connection. Other connections, and shards that need not wait, are not affected.
    #[test]
    fn waiting_shards_leave_room_in_the_window() {
        let unread = UnreadShards::default();
        let wait = |connection| Box::pin(unread.wait(connection, 4 << 20, pending::<Result<(), _>>()));
        let mut waiting = Vec::from_iter((0..13).map(|_| wait(1)));
        assert!(waiting.iter_mut().all(|shard| shard.now_or_never().is_none()));
        assert_eq!(wait(1).now_or_never().unwrap().unwrap_err().code, ErrorCode::Overloaded);
        assert!(wait(2).now_or_never().is_none());
        assert!(unread.wait(1, 4 << 20, ready(Ok(()))).now_or_never().unwrap().is_ok());

        waiting.pop();
        assert!(wait(1).now_or_never().is_none());
        drop(waiting);
        assert!(unread.0.lock().is_empty());
    }
}
