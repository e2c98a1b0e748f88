//! Time.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use proto::Timestamp;

/// A point on this host's monotonic clock: the time since an arbitrary start, which differs between hosts and
/// between processes. This value is never sent to a peer and never stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Monotonic(Duration);

impl Monotonic {
    /// A point `since_start` after the arbitrary start.
    pub const fn new(since_start: Duration) -> Self {
        Self(since_start)
    }

    /// Time since the arbitrary start.
    pub const fn since_start(self) -> Duration {
        self.0
    }

    /// Time from `earlier` to this point; zero if `earlier` is the later of the two.
    pub fn since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }

    /// This point and `duration`, saturating.
    #[must_use]
    pub fn after(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(duration))
    }
}

/// The time limit was over before the work was done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Elapsed;

impl fmt::Display for Elapsed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the time was over")
    }
}

impl std::error::Error for Elapsed {}

/// Time on one host.
///
/// # Contract
///
/// - [`now`](Clock::now) never goes backwards, also across clones, and advances while tasks sleep.
/// - [`wall`](Clock::wall) is the time that the host believes. It may jump in both directions.
/// - [`sleep`](Clock::sleep) ends no earlier than requested. It lets other tasks run even when `duration` is
///   zero. Dropping the future cancels the sleep.
pub trait Clock: Clone + Send + Sync + 'static {
    /// The monotonic clock.
    fn now(&self) -> Monotonic;

    /// The wall clock.
    fn wall(&self) -> Timestamp;

    /// Waits for `duration`.
    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send;

    /// Waits until `deadline`; not at all if it has passed.
    fn sleep_until(&self, deadline: Monotonic) -> impl Future<Output = ()> + Send {
        async move {
            let now = self.now();
            if deadline > now {
                self.sleep(deadline.since(now)).await;
            }
        }
    }

    /// Runs `work` for at most `duration`, then drops it.
    ///
    /// # Errors
    ///
    /// [`Elapsed`] when `work` was dropped. Work that is ready at the deadline wins.
    fn timeout<F>(
        &self,
        duration: Duration,
        work: F,
    ) -> impl Future<Output = Result<F::Output, Elapsed>> + Send
    where
        F: Future + Send,
        F::Output: Send,
    {
        Timeout { work, sleep: self.sleep(duration) }
    }
}

pin_project_lite::pin_project! {
    /// An `async` block would hold `work` twice, so each nested time limit would double the size of a request's future.
    struct Timeout<F, S> {
        #[pin]
        work: F,
        #[pin]
        sleep: S,
    }
}

impl<F: Future, S: Future<Output = ()>> Future for Timeout<F, S> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let timeout = self.project();
        match timeout.work.poll(context) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            Poll::Pending => timeout.sleep.poll(context).map(|()| Err(Elapsed)),
        }
    }
}
