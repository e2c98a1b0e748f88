//! The processor time of each task.
//!
//! A task runs on one core at a time, so the busiest one limits a process however many cores it has. A profile cannot show that
//! task, since it adds up all tasks that run the same code. With the log filter `os::task_times=trace`, each new task reports its
//! own time. Without it, no clock is read.

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use pin_project_lite::pin_project;
use tracing::Level;

/// A task writes a line whenever it has used this much, so the many short tasks write none.
const REPORT_EVERY: Duration = Duration::from_millis(5);

pin_project! {
    /// The future of a task, with the account of its time.
    pub(crate) struct Timed<F> {
        #[pin]
        work: F,
        account: Option<Account>,
    }
}

struct Account {
    name: &'static str,
    /// Tells the tasks of one name apart.
    number: u64,
    unreported: Duration,
}

/// Counts the time of `work`, if the log asks for that now.
pub(crate) fn timed<F: Future>(name: &'static str, work: F) -> Timed<F> {
    static TASKS: AtomicU64 = AtomicU64::new(0);
    #[cfg(lock_times)]
    env::lock_times::measure_with(thread_time);
    if !tracing::event_enabled!(Level::TRACE) {
        return Timed { work, account: None };
    }
    let number = TASKS.fetch_add(1, Ordering::Relaxed);
    Timed { work, account: Some(Account { name, number, unreported: Duration::ZERO }) }
}

impl<F: Future> Future for Timed<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let Some(account) = this.account else {
            return this.work.poll(context);
        };
        let before = thread_time();
        let polled = this.work.poll(context);
        account.add(thread_time().saturating_sub(before));
        polled
    }
}

impl Account {
    fn add(&mut self, time: Duration) {
        self.unreported += time;
        if self.unreported >= REPORT_EVERY {
            let cpu_us = std::mem::take(&mut self.unreported).as_micros();
            tracing::trace!(task = self.name, number = self.number, cpu_us, "a task has used the processor");
        }
    }
}

/// The processor time of this thread, which leaves out the time for which other threads had its core.
#[cfg(target_os = "linux")]
fn thread_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    time.try_into().unwrap_or_default()
}

/// The daemons, whose tasks are of interest, run only on Linux.
#[cfg(not(target_os = "linux"))]
fn thread_time() -> Duration {
    Duration::ZERO
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    /// A task that blocks its thread has not used the processor for that time.
    #[tokio::test]
    async fn only_computing_counts() {
        let computes = REPORT_EVERY / 5;
        let work = async {
            let began = thread_time();
            while thread_time() < began + computes {}
            std::thread::sleep(10 * REPORT_EVERY);
        };
        let account = Account { name: "test", number: 0, unreported: Duration::ZERO };
        let mut task = std::pin::pin!(Timed { work, account: Some(account) });
        let began = thread_time();
        task.as_mut().await;
        let used = thread_time().saturating_sub(began);
        let counted = task.account.as_ref().unwrap().unreported;
        // On a stalled machine, the thread itself is charged so much that the task reports it.
        assert!((computes..=used).contains(&counted) || used >= REPORT_EVERY, "{counted:?} of {used:?}");
    }

    #[test]
    fn tasks_are_not_timed_unless_the_log_asks() {
        assert!(timed("test", async {}).account.is_none());
    }
}
