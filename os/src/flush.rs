//! Work that waits for a device, and flushes that several calls share.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use env::{StorageError, StorageErrorKind};
use tokio::sync::Mutex;

use crate::blocking;

/// Runs `work`, which waits for a device, on a thread for blocking calls.
///
/// # Errors
///
/// The errors of `work`, and `Io` when the runtime shuts down.
pub(crate) async fn run<T, F>(work: F) -> Result<T, StorageError>
where
    T: Send + 'static,
    F: FnOnce() -> Result<T, StorageError> + Send + 'static,
{
    let ended = || StorageError::new(StorageErrorKind::Io, "the process is shutting down");
    blocking::join(blocking::start(work)).await.unwrap_or_else(|| Err(ended()))
}

/// Remembers the first failed flush for good. After a flush of the device has failed, the kernel may have dropped the
/// dirty pages and report the next flush as a success. So every later flush that this mark covers fails.
#[derive(Debug, Default)]
pub(crate) struct Broken(OnceLock<(StorageErrorKind, String)>);

impl Broken {
    /// Returns the first failure again, if there was one.
    pub(crate) fn check(&self) -> Result<(), StorageError> {
        let again = |(kind, what): &(StorageErrorKind, String)| {
            Err(StorageError::new(*kind, format!("an earlier flush failed: {what}")))
        };
        self.0.get().map_or(Ok(()), again)
    }

    pub(crate) fn mark(&self, error: &StorageError) {
        // Only the first failure is kept.
        let _ = self.0.set((error.kind(), error.to_string()));
    }
}

/// Group commit: calls that wait together share one flush of the device, which begins after all of them.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupFlush(Arc<FlushTurns>);

#[derive(Debug, Default)]
struct FlushTurns {
    /// The number of calls so far, which is also the number of the last call.
    called: AtomicU64,
    /// All calls up to this number are covered by a flush that succeeded.
    covered: AtomicU64,
    /// Held by the flush under way until its end, even when its caller is gone. Two flushes at once could share one
    /// error of the device, so that one of them misses the error.
    turn: Arc<Mutex<()>>,
}

impl GroupFlush {
    /// Makes durable what was written before this call, either by `flush` or by another call's flush that began
    /// later. Dropping this future cancels no flush under way. If that flush fails, `broken` keeps the failure.
    ///
    /// # Errors
    ///
    /// The errors of `flush`. After the first one, every later call fails, too.
    pub(crate) async fn flush<F>(&self, broken: &Arc<Broken>, flush: F) -> Result<(), StorageError>
    where
        F: FnOnce() -> Result<(), StorageError> + Send + 'static,
    {
        let call = self.0.called.fetch_add(1, Ordering::AcqRel) + 1;
        let turn = Arc::clone(&self.0.turn).lock_owned().await;
        broken.check()?;
        if self.0.covered.load(Ordering::Acquire) >= call {
            return Ok(());
        }
        // All calls that were counted until now wrote before this flush begins.
        let covers = self.0.called.load(Ordering::Acquire);
        let (shared, broken) = (Arc::clone(&self.0), Arc::clone(broken));
        // The thread of the flush stores the result, because the caller may be gone by then.
        run(move || {
            flush().inspect_err(|error| broken.mark(error))?;
            shared.covered.fetch_max(covers, Ordering::AcqRel);
            drop(turn);
            Ok(())
        })
        .await
    }

    /// Runs a flush for which no caller waits, on a thread that may block. If it fails, the next call of
    /// [`flush`](Self::flush) returns the failure.
    pub(crate) fn flush_ahead(&self, broken: &Broken, flush: impl FnOnce() -> Result<(), StorageError>) {
        let _turn = self.0.turn.blocking_lock();
        if let Err(error) = broken.check().and_then(|()| flush()) {
            broken.mark(&error);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed() -> Result<(), StorageError> {
        Err(StorageError::new(StorageErrorKind::Io, "the device is gone"))
    }

    /// The failure of a flush for which no caller has waited is not lost.
    #[tokio::test]
    async fn a_failure_ahead_is_reported() {
        let (group, broken) = (GroupFlush::default(), Arc::new(Broken::default()));
        std::thread::scope(|scope| _ = scope.spawn(|| group.flush_ahead(&broken, failed)));
        let error = group.flush(&broken, || Ok(())).await.unwrap_err();
        assert!(error.to_string().contains("the device is gone"), "{error}");
    }

    /// Calls that wait while one flush is under way share the next one.
    #[tokio::test]
    async fn calls_share_a_flush() {
        let (group, broken) = (GroupFlush::default(), Arc::new(Broken::default()));
        let flushes = Arc::new(AtomicU64::new(0));
        // No call gets its turn before all have called.
        let turn = group.0.turn.lock().await;
        let mut calls = tokio::task::JoinSet::new();
        for _ in 0..20 {
            let (group, broken, flushes) = (group.clone(), Arc::clone(&broken), Arc::clone(&flushes));
            calls.spawn(async move {
                let count = move || {
                    flushes.fetch_add(1, Ordering::AcqRel);
                    Ok(())
                };
                group.flush(&broken, count).await.unwrap();
            });
        }
        while group.0.called.load(Ordering::Acquire) < 20 {
            tokio::task::yield_now().await;
        }
        drop(turn);
        calls.join_all().await;
        assert_eq!(flushes.load(Ordering::Acquire), 1);
        // A later call is not covered by an earlier flush.
        group.flush(&broken, failed).await.unwrap_err();
    }

    /// After one failure no flush succeeds, whatever the device says.
    #[tokio::test]
    async fn failure_is_for_good() {
        let (group, broken) = (GroupFlush::default(), Arc::new(Broken::default()));
        group.flush(&broken, || Ok(())).await.unwrap();
        group.flush(&broken, failed).await.unwrap_err();
        let error = group.flush(&broken, || Ok(())).await.unwrap_err();
        assert_eq!(error.kind(), StorageErrorKind::Io);
        assert!(error.to_string().contains("the device is gone"), "{error}");
    }
}
