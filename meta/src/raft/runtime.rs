//! openraft's runtime: the tasks, the clock and the randomness of the host on which openraft runs.
//!
//! openraft asks for time and tasks by static methods, but every host has its own. So the host is *ambient*: [`scope`] sets it
//! for a piece of work, and each task started there inherits it. Only [`core`](super::core) and this module enter a scope. Asking
//! for time or a task outside of a scope is a bug, and stops the process.
//!
//! Channels and locks are those of tokio, which need no running runtime. [`HostRuntime::new`] is for openraft's own suites, which
//! start a runtime: see [`standalone`](super::standalone).

use std::fmt;
use std::future::Future;
use std::io;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use env::{Clock, Elapsed, Monotonic, Spawn};
use futures_util::future::BoxFuture;
use openraft::rt::deterministic_rng::DeterministicRng;
use openraft::{AsyncRuntime, Instant, OptionalSend};
use openraft_rt_tokio::{TokioMpsc, TokioMutex, TokioOneshot, TokioRuntime, TokioWatch};
use tokio::sync::oneshot;

use super::standalone::Standalone;

/// The name of openraft's tasks.
const TASK: &str = "raft";

openraft::rt::task_local! {
    static HOST: Arc<dyn Host>;
}

/// The functions of a host that openraft needs.
pub(crate) trait Host: Send + Sync {
    /// Starts a task.
    fn spawn(&self, work: BoxFuture<'static, ()>);
    /// The monotonic clock.
    fn now(&self) -> Monotonic;
    /// Waits until `deadline`. Other tasks can run even if the deadline has passed.
    fn sleep_until(&self, deadline: Monotonic) -> BoxFuture<'static, ()>;
    /// Runs `work` as [`Spawn::compute`] does.
    fn compute(&self, work: &mut dyn FnMut()) {
        work();
    }
}

/// Tasks and clock of the seam. Other parts of [`env::DaemonEnv`] are not kept, so that openraft's tasks hold no store open.
struct Seam<S, C> {
    spawn: S,
    clock: C,
}

impl<S: Spawn, C: Clock> Host for Seam<S, C> {
    fn spawn(&self, work: BoxFuture<'static, ()>) {
        self.spawn.spawn(TASK, work);
    }

    fn now(&self) -> Monotonic {
        self.clock.now()
    }

    fn sleep_until(&self, deadline: Monotonic) -> BoxFuture<'static, ()> {
        let clock = self.clock.clone();
        Box::pin(async move { clock.sleep(deadline.since(clock.now())).await })
    }

    fn compute(&self, work: &mut dyn FnMut()) {
        self.spawn.compute(work);
    }
}

/// A host of the seam, as openraft needs it.
pub(crate) fn host(spawn: impl Spawn, clock: impl Clock) -> Arc<dyn Host> {
    Arc::new(Seam { spawn, clock })
}

/// Runs `work` on `host`, with openraft's randomness from `seed`.
pub(crate) fn scope<F: Future>(
    host: Arc<dyn Host>,
    seed: u64,
    work: F,
) -> impl Future<Output = F::Output> + use<F> {
    HOST.scope(host, DeterministicRng::<HostRuntime>::scope(seed, work))
}

/// Runs a computation beside the other tasks of the host in scope, if there is one.
pub(super) fn compute<T>(work: impl FnOnce() -> T) -> T {
    let Ok(host) = HOST.try_get() else { return work() };
    let (mut work, mut output) = (Some(work), None);
    host.compute(&mut || output = work.take().map(|work| work()));
    output.unwrap_or_else(|| unreachable!("a host runs each computation"))
}

fn ambient() -> Arc<dyn Host> {
    let Ok(host) = HOST.try_get() else {
        unreachable!(
            "openraft asked for time or a task outside of a host's scope: call it through raft::core"
        )
    };
    host
}

/// openraft's runtime on the seam. Its randomness comes from the seed in scope, so openraft must be given [`DeterministicRng`] of
/// this runtime.
pub struct HostRuntime {
    tokio: TokioRuntime,
    host: Arc<Standalone>,
}

impl fmt::Debug for HostRuntime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HostRuntime").finish_non_exhaustive()
    }
}

impl AsyncRuntime for HostRuntime {
    type JoinError = Dropped;
    type JoinHandle<T: OptionalSend + 'static> = JoinHandle<T>;
    type Sleep = BoxFuture<'static, ()>;
    type Instant = HostInstant;
    type TimeoutError = Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = Timeout<T>;
    type ThreadLocalRng = <DeterministicRng<TokioRuntime> as AsyncRuntime>::ThreadLocalRng;

    fn spawn<T>(future: T) -> JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        let (sender, receiver) = oneshot::channel();
        let host = ambient();
        let work = HOST.scope(host.clone(), async move {
            // The task's values are dropped before its end is announced.
            let output = future.await;
            // The caller that started the task may not wait for its output.
            drop(sender.send(output));
        });
        host.spawn(Box::pin(work));
        JoinHandle(receiver)
    }

    /// The time begins at this call, not when the future is first polled.
    fn sleep(duration: Duration) -> Self::Sleep {
        let host = ambient();
        host.sleep_until(host.now().after(duration))
    }

    fn sleep_until(deadline: HostInstant) -> Self::Sleep {
        ambient().sleep_until(deadline.0)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> Timeout<F> {
        Timeout { work: Box::pin(future), sleep: Self::sleep(duration) }
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: HostInstant, future: F) -> Timeout<F> {
        Timeout { work: Box::pin(future), sleep: Self::sleep_until(deadline) }
    }

    /// Always false, since a host does not outlive a task that panics.
    fn is_panic(_: &Dropped) -> bool {
        false
    }

    /// # Panics
    ///
    /// Outside of a scope.
    fn thread_rng() -> Self::ThreadLocalRng {
        DeterministicRng::<TokioRuntime>::thread_rng()
    }

    type Mpsc = TokioMpsc;
    type Watch = TokioWatch;
    type Oneshot = TokioOneshot;
    type Mutex<T: OptionalSend + 'static> = TokioMutex<T>;

    /// A host for openraft's own suites, with its own threads.
    fn new(threads: usize) -> Self {
        Self { tokio: TokioRuntime::new(threads), host: Arc::new(Standalone::new()) }
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.tokio.block_on(HOST.scope(self.host.clone(), future))
    }

    /// Always an error: this side of the seam has no threads, and openraft asks for none.
    async fn spawn_blocking<F, T>(_: F) -> Result<T, io::Error>
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        Err(io::Error::from(io::ErrorKind::Unsupported))
    }
}

/// The task was dropped before it ended, since its host has died.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the task was dropped before it ended")]
pub struct Dropped;

/// Waits for a task's output. Dropping it leaves the task running.
#[derive(Debug)]
pub struct JoinHandle<T>(oneshot::Receiver<T>);

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, Dropped>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(context).map_err(|_| Dropped)
    }
}

/// Work with a deadline. If the work is ready at the deadline, its output counts.
pub struct Timeout<F> {
    work: Pin<Box<F>>,
    sleep: BoxFuture<'static, ()>,
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Poll::Ready(output) = self.work.as_mut().poll(context) {
            return Poll::Ready(Ok(output));
        }
        self.sleep.as_mut().poll(context).map(|()| Err(Elapsed))
    }
}

/// A point on the host's monotonic clock. Arithmetic saturates at the clock's start. Nothing has happened on this host before, so
/// the start stands for every earlier point.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostInstant(Monotonic);

impl HostInstant {
    /// A point that the host's clock has returned.
    pub(crate) fn new(point: Monotonic) -> Self {
        Self(point)
    }
}

impl Instant for HostInstant {
    fn now() -> Self {
        Self(ambient().now())
    }

    fn checked_add(&self, duration: Duration) -> Option<Self> {
        self.0.since_start().checked_add(duration).map(Monotonic::new).map(Self)
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        self.0.since_start().checked_sub(duration).map(Monotonic::new).map(Self)
    }
}

impl Add<Duration> for HostInstant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0.after(duration))
    }
}

impl AddAssign<Duration> for HostInstant {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl Sub<Duration> for HostInstant {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(Monotonic::new(self.0.since_start().saturating_sub(duration)))
    }
}

impl SubAssign<Duration> for HostInstant {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

impl Sub for HostInstant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.0.since(earlier.0)
    }
}
