//! Tasks, on tokio.

use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::task::Poll;
use std::thread;

use env::{Spawn, Task};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::JoinHandle;
use tracing::Instrument;

use crate::fatal;
use crate::task_times::timed;

/// Linux gives a thread whose nice value is this much higher a tenth of a processor that it shares with another thread.
#[cfg(target_os = "linux")]
const LOW_PRIORITY_NICE: i32 = 10;
/// A runtime that shuts down does not cancel a task that computes. The task's next timer panics with this message.
const SHUTDOWN_PANIC: &str = "A Tokio 1.x context was found, but it is being shutdown.";

/// Starts tasks on the tokio runtime of the caller.
///
/// A task that panics ends the process: the task may have left an incomplete change in memory, and only a restart
/// from the durable state is sure to remove it.
#[derive(Clone, Copy, Debug, Default)]
pub struct OsSpawn {
    survives_panics: bool,
    /// The runtime of a host that serves a library.
    has_own_runtime: bool,
}

impl OsSpawn {
    /// Starts tasks on the tokio runtime of the caller. A panic ends the process.
    pub fn new() -> Self {
        Self::default()
    }

    /// As [`new`](Self::new), for a library in a program of other authors: a panic ends only the task.
    pub fn surviving_panics() -> Self {
        Self { survives_panics: true, has_own_runtime: false }
    }

    #[cfg(feature = "net")]
    pub(crate) fn for_library() -> Self {
        Self { survives_panics: true, has_own_runtime: true }
    }
}

impl Spawn for OsSpawn {
    type Task = OsTask;

    /// # Panics
    ///
    /// Outside of a tokio runtime.
    fn spawn<F>(&self, name: &'static str, work: F) -> OsTask
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let on_panic = if self.survives_panics { tell } else { end };
        // Each request has tasks, and an enabled span costs time at each poll.
        let task = timed(name, guarded(name, work, on_panic)).instrument(tracing::debug_span!("task", name));
        match crate::own_runtime::handle() {
            Some(runtime) if self.has_own_runtime => OsTask(runtime.spawn(task)),
            _ => OsTask(tokio::spawn(task)),
        }
    }

    fn compute<T>(&self, work: impl FnOnce() -> T) -> T {
        // A busy worker holds up the task that it has woken last, and may hold up all timers and sockets.
        match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
            Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
            _ => work(),
        }
    }

    fn compute_at_low_priority<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        self.compute(|| at_low_priority(work))
    }

    fn processors(&self) -> usize {
        match crate::own_runtime::handle() {
            Some(runtime) if self.has_own_runtime => runtime.metrics().num_workers(),
            _ => Handle::try_current().map_or(1, |runtime| runtime.metrics().num_workers()),
        }
    }
}

/// Runs `work` on a new thread, since a thread without privileges cannot raise its priority again. If the system refuses the
/// thread or its priority, `work` runs at the priority of the caller.
fn at_low_priority<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    let mut work = Some(work);
    let mut run = || work.take().map(|work| work());
    let output = thread::scope(|scope| {
        let thread = thread::Builder::new().name("low-priority".to_owned()).spawn_scoped(scope, || {
            // Only on Linux does each thread have its own nice value.
            #[cfg(target_os = "linux")]
            let _ = rustix::process::nice(LOW_PRIORITY_NICE);
            run()
        });
        thread.ok()?.join().unwrap_or_else(|panic| resume_unwind(panic))
    });
    output.or_else(run).unwrap_or_else(|| unreachable!("the work runs once"))
}

/// Runs `work`, and `on_panic` if it panics for another reason than the shutdown of the runtime.
fn guarded<F: Future<Output = ()>>(
    name: &'static str,
    work: F,
    on_panic: OnPanic,
) -> impl Future<Output = ()> {
    // On the heap, a large future is moved once, and not at each step to its task.
    let mut work = Box::pin(work);
    poll_fn(move |context| {
        // `work` is not used after a panic.
        let polled = catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(context)));
        polled.unwrap_or_else(|panic| {
            let message = fatal::panic_message(panic.as_ref());
            if message != SHUTDOWN_PANIC {
                on_panic(name, message);
            }
            Poll::Ready(())
        })
    })
}

/// Receives the name of the task and the message of the panic.
type OnPanic = fn(&str, &str);

fn end(name: &str, panic: &str) {
    fatal::end(&format!("task {name} panicked: {panic}"));
}

fn tell(name: &str, panic: &str) {
    tracing::error!(name, panic, "a task panicked: what it worked on has failed");
}

/// A running task.
#[derive(Debug)]
pub struct OsTask(JoinHandle<()>);

impl Task for OsTask {
    fn abort(&self) {
        self.0.abort();
    }

    async fn join(self) {
        // An error says that the task was aborted. So the task has ended, which is all that `join` waits for.
        let _ = self.0.await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The only worker computes, and waits for another task meanwhile.
    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_computation_stops_no_other_task() {
        let computing = tokio::spawn(async {
            let (sender, receiver) = std::sync::mpsc::channel();
            tokio::spawn(async move { sender.send(()) });
            OsSpawn::default().compute(|| receiver.recv_timeout(std::time::Duration::from_secs(60)))
        });
        assert_eq!(computing.await.unwrap(), Ok(()));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 3)]
    async fn each_worker_is_a_processor() {
        assert_eq!(OsSpawn::new().processors(), 3);
    }

    /// If a task computes during the shutdown of its runtime, only that task panics. The process keeps its exit status.
    #[test]
    fn a_computation_may_outlive_its_runtime() {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let (sender, receiver) = std::sync::mpsc::channel();
        let poll_timers = move || {
            sender.send(()).unwrap();
            loop {
                let timer = std::pin::pin!(tokio::time::sleep(std::time::Duration::from_secs(60)));
                let _ = timer.poll(&mut std::task::Context::from_waker(std::task::Waker::noop()));
                thread::yield_now();
            }
        };
        let spawn = OsSpawn::new();
        runtime.block_on(async { drop(spawn.spawn("late", async move { spawn.compute(poll_timers) })) });
        receiver.recv().unwrap();
        drop(runtime);
        assert_eq!(receiver.try_recv(), Err(std::sync::mpsc::TryRecvError::Disconnected));
    }

    /// The work has a lower priority, and its caller keeps its own.
    #[test]
    #[cfg(target_os = "linux")]
    fn only_the_work_has_a_low_priority() {
        let nice = || rustix::process::getpriority_process(None).unwrap();
        let before = nice();
        assert_eq!(OsSpawn::new().compute_at_low_priority(nice), (before + LOW_PRIORITY_NICE).min(19));
        assert_eq!(nice(), before);
    }

    /// The panic reaches the task, whose host decides what follows.
    #[test]
    #[should_panic(expected = "a bug")]
    fn a_panic_at_low_priority_reaches_the_caller() {
        OsSpawn::new().compute_at_low_priority(|| panic!("a bug"));
    }
}
