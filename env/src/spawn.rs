//! Tasks.

use std::future::{Future, poll_fn};
use std::task::Poll;

/// Starts tasks that belong to this host and die with it.
///
/// # Contract
///
/// - A task runs until its future ends, its handle calls [`abort`](Task::abort), or its host dies. Dropping the
///   handle leaves the task running.
/// - A task that panics is a bug: on a real host the process ends.
pub trait Spawn: Clone + Send + Sync + 'static {
    /// The handle of a task.
    type Task: Task;

    /// Starts `work`. `name` appears in traces.
    fn spawn<F>(&self, name: &'static str, work: F) -> Self::Task
    where
        F: Future<Output = ()> + Send + 'static;

    /// Runs a computation that may take seconds. The calling task waits for it, and the other tasks go on. On a simulated host,
    /// the work is done at once.
    fn compute<T>(&self, work: impl FnOnce() -> T) -> T {
        work()
    }

    /// Like [`compute`](Self::compute), but when the processors are busy, `work` gets only a small share of them.
    fn compute_at_low_priority<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        self.compute(work)
    }

    /// The number of tasks that can compute at the same time; at least 1.
    fn processors(&self) -> usize {
        1
    }
}

/// A running task.
pub trait Task: Send + Sync + 'static {
    /// Drops the task's future at its next await point. The call has no effect when the task has ended.
    fn abort(&self);

    /// Waits until the task has ended or was aborted. Dropping the future leaves the task running.
    fn join(self) -> impl Future<Output = ()> + Send;
}

/// Puts the calling task behind the tasks that are ready to run, so that their work can join its batch.
pub async fn yield_now() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
