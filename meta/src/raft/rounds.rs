//! Rounds in which reads learn which entries they have to see.
//!
//! The leader asks all followers for each confirmation that it still leads, and a follower asks its leader. Under load that would
//! be half of the work of a small read. So reads share rounds: one round is under way at a time, and all reads that arrive
//! meanwhile are answered by the next one. A round that began before a read says nothing about it, since entries may have been
//! committed in between.

use std::sync::Arc;

use env::Lock;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};

type Round<T> = Shared<BoxFuture<'static, T>>;

/// The rounds of one server, which have the result `T`. Clones share them.
#[derive(Clone)]
pub(crate) struct Rounds<T> {
    /// The round that has not begun.
    next: Arc<Lock<Option<Round<T>>>>,
    /// Held by the round that is under way.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl<T: Clone + Send + Sync + 'static> Rounds<T> {
    pub(crate) fn new() -> Self {
        Self { next: Arc::default(), turn: Arc::default() }
    }

    /// The result of a round that begins after this call. `work` makes that round, unless another caller has made it.
    ///
    /// Dropping the future does not disturb the others that wait for the same round.
    pub(crate) async fn join<F: Future<Output = T> + Send + 'static>(&self, work: impl FnOnce() -> F) -> T {
        let round = self.next.lock().get_or_insert_with(|| self.round(work())).clone();
        round.await
    }

    fn round(&self, work: impl Future<Output = T> + Send + 'static) -> Round<T> {
        // `next` owns the round, so the round must not own `next`.
        let (next, turn) = (Arc::downgrade(&self.next), self.turn.clone());
        async move {
            let _turn = turn.lock().await;
            if let Some(next) = next.upgrade() {
                next.lock().take();
            }
            work.await
        }
        .boxed()
        .shared()
    }
}
