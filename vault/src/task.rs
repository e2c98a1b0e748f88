//! Work that runs on any core, and ends with its owner.

use env::{Env, Spawn};
use futures_util::FutureExt;
use futures_util::future::{AbortHandle, BoxFuture, abortable};
use tokio::sync::oneshot;

struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Starts `work` as a task. Dropping the returned future stops the task.
pub fn spawned<T: Send + 'static>(
    env: &impl Env,
    name: &'static str,
    work: BoxFuture<'static, T>,
) -> BoxFuture<'static, T> {
    let (sender, result) = oneshot::channel();
    let (work, handle) = abortable(work.map(|done| drop(sender.send(done))));
    env.spawn().spawn(name, work.map(drop).boxed());
    let owner = AbortOnDrop(handle);
    Box::pin(async move {
        let _owner = owner;
        match result.await {
            Ok(done) => done,
            // The host is stopping, and stops the caller, too.
            Err(_) => std::future::pending().await,
        }
    })
}
