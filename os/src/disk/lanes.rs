//! Blocking calls to a disk, on threads: all calls on names, and without a ring also transfers and flushes.
//!
//! Both the calls that wait and the calls that are at the disk are bounded. A disk that answers no call for too long
//! is stuck: waiting callers get an error, and so do new ones, until the disk has answered. A call that was given up
//! still has its thread.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use env::{Lock, Priority, StorageError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinHandle;

use super::engine::{IoFailure, LOST_AFTER};
use super::load::Load;
use super::response_timer::{PAUSE_MIN, ResponseTimer};
use crate::blocking;
use crate::flush::{Broken, GroupFlush};

/// The most calls to one disk at the same time: enough to keep an SSD busy, and few enough that sixty disks do not
/// need more threads than a runtime has.
const IN_FLIGHT_MAX: usize = 8;
/// The most of these calls that are repairs or moves.
const REPAIRS_MAX: usize = 4;
/// The most of these calls that are scrubs. The rest is always left to clients.
const SCRUBS_MAX: usize = 2;
const _: () = assert!(REPAIRS_MAX + SCRUBS_MAX < IN_FLIGHT_MAX);

/// The places of one disk. A less urgent call first needs a place in a narrower lane, so that less urgent calls never
/// take all places.
#[derive(Debug)]
pub(super) struct Lanes {
    all: Arc<Semaphore>,
    repairs: Arc<Semaphore>,
    scrubs: Arc<Semaphore>,
    load: Lock<Load>,
    timer: Arc<Lock<ResponseTimer>>,
    stuck_after: Duration,
}

/// A place, which is free again when this is dropped.
#[derive(Debug)]
struct LanePermit {
    _lane: Option<OwnedSemaphorePermit>,
    _all: OwnedSemaphorePermit,
}

/// A call that counts as being at the disk until this is dropped.
struct Call(Arc<Lock<ResponseTimer>>);

impl Call {
    fn new(timer: &Arc<Lock<ResponseTimer>>) -> Self {
        timer.lock().asked(Instant::now());
        Self(Arc::clone(timer))
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.0.lock().answered(Instant::now());
    }
}

/// Calls and bytes that were admitted, until this is dropped.
pub(super) struct Admitted<'a> {
    lanes: &'a Lanes,
    calls: usize,
    bytes: usize,
}

impl Drop for Admitted<'_> {
    fn drop(&mut self) {
        self.lanes.load.lock().settle(self.calls, self.bytes);
    }
}

/// Work that runs on a thread.
pub(super) struct Started<T> {
    result: JoinHandle<T>,
    since: Instant,
}

impl Lanes {
    /// The places of a disk that counts as stuck after `stuck_after` without any answer.
    pub(super) fn new(stuck_after: Duration) -> Self {
        let lane = |places| Arc::new(Semaphore::new(places));
        Self {
            all: lane(IN_FLIGHT_MAX),
            repairs: lane(REPAIRS_MAX),
            scrubs: lane(SCRUBS_MAX),
            load: Lock::default(),
            timer: Arc::new(Lock::new(ResponseTimer::new())),
            stuck_after,
        }
    }

    /// Runs one piece of work on a thread.
    ///
    /// # Errors
    ///
    /// `Busy`, `Stuck`, `Ended`.
    pub(super) async fn run<T, F>(&self, priority: Priority, work: F) -> Result<T, IoFailure>
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        let _admitted = self.admit(1, 0)?;
        let started = self.start(priority, work).await?;
        self.finish(started).await
    }

    /// Admits `calls` calls that wait, and transfer `bytes` bytes.
    ///
    /// # Errors
    ///
    /// `Busy`.
    pub(super) fn admit(&self, calls: usize, bytes: usize) -> Result<Admitted<'_>, IoFailure> {
        self.load.lock().add(calls, bytes)?;
        Ok(Admitted { lanes: self, calls, bytes })
    }

    /// Starts work as soon as there is a free place, first come, first served within a priority. Dropping this future
    /// before that cancels the work. Afterwards, the work goes on even if no task waits for it.
    ///
    /// # Errors
    ///
    /// `Stuck`, `Ended`.
    pub(super) async fn start<T, F>(&self, priority: Priority, work: F) -> Result<Started<T>, IoFailure>
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        let place = self.answer(None, self.enter(priority)).await??;
        let call = Call::new(&self.timer);
        let result = blocking::start(move || {
            let result = work();
            drop((call, place));
            result
        });
        Ok(Started { result, since: Instant::now() })
    }

    /// Waits for the result of work that was started.
    ///
    /// # Errors
    ///
    /// `Stuck`, `Ended`.
    pub(super) async fn finish<T>(&self, started: Started<T>) -> Result<T, IoFailure> {
        let ended = self.answer(Some(started.since), blocking::join(started.result)).await?;
        ended.ok_or(IoFailure::Ended)
    }

    /// Runs one flush for all callers that wait meanwhile. A flush takes no place.
    ///
    /// # Errors
    ///
    /// `Stuck`; and those of [`GroupFlush::flush`].
    pub(super) async fn flush<F>(
        &self,
        group: &GroupFlush,
        broken: &Arc<Broken>,
        flush: F,
    ) -> Result<Result<(), StorageError>, IoFailure>
    where
        F: FnOnce() -> Result<(), StorageError> + Send + 'static,
    {
        let timer = Arc::clone(&self.timer);
        let counted = move || {
            let _call = Call::new(&timer);
            flush()
        };
        self.answer(Some(Instant::now()), group.flush(broken, counted)).await
    }

    async fn enter(&self, priority: Priority) -> Result<LanePermit, IoFailure> {
        let lane = match priority {
            Priority::Client => None,
            Priority::Repair | Priority::Move => Some(enter(&self.repairs).await?),
            Priority::Scrub => Some(enter(&self.scrubs).await?),
        };
        Ok(LanePermit { _lane: lane, _all: enter(&self.all).await? })
    }

    /// Waits for `work`. This fails when the disk answers no call at all for too long. After a longer time it also
    /// fails when the disk answers other calls, but not this one, which the disk got at `since`.
    async fn answer<T>(&self, since: Option<Instant>, work: impl Future<Output = T>) -> Result<T, IoFailure> {
        let (mut work, mut since) = (pin!(work), since);
        let lost_after = self.stuck_after.saturating_mul(LOST_AFTER);
        let mut look_at = Instant::now();
        loop {
            let now = Instant::now();
            let pause = now.saturating_duration_since(look_at);
            if pause > PAUSE_MIN {
                self.timer.lock().missed(now);
                since = since.map(|since| since + pause);
            }
            let silence = self.timer.lock().silence(now);
            let age = since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since));
            if silence >= self.stuck_after || age >= lost_after {
                return Err(IoFailure::Stuck(silence.max(age).as_secs()));
            }
            let left = (self.stuck_after - silence).min(lost_after - age);
            look_at = now + left;
            if let Ok(done) = tokio::time::timeout(left, &mut work).await {
                return Ok(done);
            }
        }
    }
}

async fn enter(lane: &Arc<Semaphore>) -> Result<OwnedSemaphorePermit, IoFailure> {
    Arc::clone(lane).acquire_owned().await.map_err(|_| IoFailure::Ended)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const STUCK_AFTER: Duration = Duration::from_secs(1);

    /// Repairs and scrubs that fill their lanes leave places to clients.
    #[tokio::test]
    async fn clients_find_a_place() {
        let lanes = Lanes::new(STUCK_AFTER);
        let mut places = Vec::new();
        for _ in 0..REPAIRS_MAX {
            places.push(lanes.enter(Priority::Repair).await.unwrap());
        }
        for _ in 0..SCRUBS_MAX {
            places.push(lanes.enter(Priority::Scrub).await.unwrap());
        }
        assert_eq!(lanes.repairs.available_permits() + lanes.scrubs.available_permits(), 0);
        assert_eq!(lanes.all.available_permits(), IN_FLIGHT_MAX - REPAIRS_MAX - SCRUBS_MAX);
        places.push(lanes.enter(Priority::Client).await.unwrap());
        drop(places);
        assert_eq!(lanes.all.available_permits(), IN_FLIGHT_MAX);
        assert_eq!(lanes.scrubs.available_permits(), SCRUBS_MAX);
    }

    /// No caller waits long for a disk that hangs with all its places taken: neither callers with a call at the disk,
    /// nor those that wait for a place, nor new ones. The disk serves again once it has answered.
    #[tokio::test(flavor = "multi_thread")]
    async fn a_stuck_disk_is_reported() {
        let lanes = Lanes::new(STUCK_AFTER);
        let (release, hangs) = mpsc::channel::<()>();
        let hangs = Arc::new(Lock::new(hangs));
        let hang = || {
            let hangs = Arc::clone(&hangs);
            move || {
                let _ = hangs.lock().recv();
            }
        };
        let stuck = |result| matches!(result, Err(IoFailure::Stuck(1..)));
        let calls = (0..2 * IN_FLIGHT_MAX).map(|_| lanes.run(Priority::Client, hang()));
        let answers = futures_util::future::join_all(calls).await;
        assert!(answers.into_iter().all(stuck));
        assert!(stuck(lanes.run(Priority::Client, || ()).await));
        let (group, broken) = (GroupFlush::default(), Arc::default());
        assert!(stuck(lanes.flush(&group, &broken, || Ok(())).await.map(drop)));
        drop(release);
        while lanes.run(Priority::Client, || ()).await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        lanes.flush(&group, &broken, || Ok(())).await.unwrap().unwrap();
    }

    /// A call that waits long is served in the end, if the disk answers other calls meanwhile.
    #[tokio::test(flavor = "multi_thread")]
    async fn a_busy_disk_is_not_stuck() {
        let lanes = Lanes::new(STUCK_AFTER);
        let work = || std::thread::sleep(Duration::from_millis(300));
        let calls = (0..6 * IN_FLIGHT_MAX).map(|_| lanes.run(Priority::Client, work));
        let answers = futures_util::future::join_all(calls).await;
        assert!(answers.iter().all(Result::is_ok), "{answers:?}");
    }

    /// The number of waiting calls is bounded.
    #[tokio::test]
    async fn too_much_is_refused() {
        let lanes = Lanes::new(STUCK_AFTER);
        let admitted = lanes.admit(usize::MAX / 2, 0).unwrap();
        assert_eq!(lanes.run(Priority::Client, || ()).await, Err(IoFailure::Busy));
        drop(admitted);
        assert_eq!(lanes.run(Priority::Client, || ()).await, Ok(()));
    }
}
