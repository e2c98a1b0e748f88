//! The parts of an object that have been requested, and have not reached the reader yet.

use bytes::Bytes;
use env::{Env, Spawn, Task};
use futures_util::future::BoxFuture;
use tokio::sync::{Mutex, oneshot};
use tracing::Instrument;

use super::fetch::{Fetch, Fetched};
use super::plan::Footprint;
use crate::error::GetError;

/// A part that is being fetched, and its start in the object.
pub(super) struct UnderWay<E: Env> {
    pub(super) start: u64,
    pub(super) length: u64,
    pub(super) memory: Footprint,
    pub(super) source: Source<E>,
}

/// Where the bytes of a part come from.
pub(super) enum Source<E: Env> {
    /// The bytes came with the metadata.
    Here(Bytes),
    /// A task fetches the part, also while the reader does not ask for it.
    Task(Fetching<E>),
    /// The reader fetches the part itself. The mutex only keeps the stream `Sync`.
    Direct(Mutex<BoxFuture<'static, Fetched>>),
}

/// A task that fetches a part. Dropping this value stops the task.
pub(super) struct Fetching<E: Env> {
    task: <E::Spawn as Spawn>::Task,
    result: oneshot::Receiver<Fetched>,
}

impl<E: Env> Drop for Fetching<E> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl<E: Env> UnderWay<E> {
    /// Waits for the part. Dropping the future loses nothing.
    pub(super) async fn wait(&mut self) -> Fetched {
        let result = match &mut self.source {
            Source::Here(bytes) => Ok(vec![(bytes.clone(), Vec::new())]),
            Source::Direct(fetch) => return fetch.get_mut().await,
            Source::Task(fetching) => match (&mut fetching.result).await {
                Ok(fetched) => return fetched,
                // The task was dropped before it had a result.
                Err(_) => Err(GetError::Damaged("the host is stopping".to_owned())),
            },
        };
        Fetched { result, is_stale: false, is_temporary: false }
    }
}

impl<E: Env> Fetching<E> {
    pub(super) fn start(fetch: Fetch<E>) -> Self {
        let (sender, result) = oneshot::channel();
        let env = fetch.session.env.clone();
        let work = async move {
            // This fails only when the stream no longer waits for the part.
            let _ = sender.send(fetch.run().await);
        };
        let task = env.spawn().spawn("fetch stripe", work.in_current_span());
        Self { task, result }
    }
}
