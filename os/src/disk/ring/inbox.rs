//! The work that callers hand over to the thread of a disk.

use env::{Lock, LockGuard, Priority};
use rustix::event::{EventfdFlags, eventfd};
use rustix::fd::OwnedFd;
use rustix::io::{self, Errno};
use tokio::sync::oneshot;

use crate::disk::engine::IoFailure;
use crate::disk::file::OsFile;
use crate::disk::load::Load;
use crate::disk::transfer::Transfer;

/// How each transfer of a batch ended: its place in the batch, and its result.
pub(in super::super) type Ended = Vec<(usize, Transfer, Result<(), IoFailure>)>;

/// Transfers that are answered together.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) file: OsFile,
    pub(super) priority: Priority,
    pub(super) transfers: Vec<Transfer>,
    pub(super) reply: oneshot::Sender<Result<Ended, IoFailure>>,
}

/// A file that is to be flushed.
#[derive(Debug)]
pub(super) struct Flush {
    pub(super) file: OsFile,
    /// None once the caller was told that the disk is stuck.
    pub(super) reply: Option<oneshot::Sender<Result<(), IoFailure>>>,
}

/// The work that the thread has to do.
#[derive(Debug, Default)]
pub(super) struct PendingWork {
    pub(super) batches: Vec<Batch>,
    pub(super) flushes: Vec<Flush>,
    /// Ids of files that are closed.
    pub(super) closed: Vec<u64>,
}

impl PendingWork {
    fn is_empty(&self) -> bool {
        self.batches.is_empty() && self.flushes.is_empty() && self.closed.is_empty()
    }
}

/// The state that callers and the thread share.
#[derive(Debug)]
struct State {
    pending: PendingWork,
    /// No caller will hand over anything more.
    ends: bool,
    /// True while the thread looks at the inbox again before it sleeps.
    is_awake: bool,
    load: Load,
    stuck_seconds: Option<u64>,
}

/// What the thread learns when it takes the work.
#[derive(Clone, Copy, Debug)]
pub(super) struct Taken {
    pub(super) may_sleep: bool,
    /// No caller will hand over anything more.
    pub(super) ends: bool,
}

/// The inbox of one disk's thread.
#[derive(Debug)]
pub(super) struct Inbox {
    state: Lock<State>,
    bell: OwnedFd,
}

impl Inbox {
    /// # Errors
    ///
    /// The error of the kernel, when no event descriptor is available.
    pub(super) fn new() -> Result<Self, Errno> {
        let bell = eventfd(0, EventfdFlags::CLOEXEC)?;
        let state = State {
            pending: PendingWork::default(),
            ends: false,
            is_awake: true,
            load: Load::default(),
            stuck_seconds: None,
        };
        Ok(Self { state: Lock::new(state), bell })
    }

    /// The descriptor on which the thread waits while it sleeps: 8 bytes can be read when there is work.
    pub(super) fn bell(&self) -> &OwnedFd {
        &self.bell
    }

    /// Whether new work would be accepted.
    ///
    /// # Errors
    ///
    /// `Stuck`, `Ended`.
    pub(super) fn check(&self) -> Result<(), IoFailure> {
        self.lock().check()
    }

    /// Hands over a batch.
    ///
    /// # Errors
    ///
    /// `Busy`, `Stuck`, `Ended`. Then no part of the batch is done.
    pub(super) fn push(&self, batch: Batch) -> Result<(), IoFailure> {
        let bytes: usize = batch.transfers.iter().map(Transfer::bytes).sum();
        let mut state = self.lock();
        state.check()?;
        state.load.add(batch.transfers.len(), bytes)?;
        state.pending.batches.push(batch);
        self.ring(state);
        Ok(())
    }

    /// Hands over a flush.
    ///
    /// # Errors
    ///
    /// `Stuck`, `Ended`.
    pub(super) fn push_flush(&self, flush: Flush) -> Result<(), IoFailure> {
        let mut state = self.lock();
        state.check()?;
        state.pending.flushes.push(flush);
        self.ring(state);
        Ok(())
    }

    /// Hands over the id of a file that is closed.
    pub(super) fn close_file(&self, id: u64) {
        let mut state = self.lock();
        state.pending.closed.push(id);
        self.ring(state);
    }

    /// Tells the thread that no more work will come.
    pub(super) fn end(&self) {
        let mut state = self.lock();
        state.ends = true;
        self.ring(state);
    }

    /// Exchanges the waiting work for the empty `pending`, whose memory is reused. If there was no work, the thread may
    /// sleep, and the next call that hands over work rings the bell.
    pub(super) fn take(&self, pending: &mut PendingWork) -> Taken {
        let mut state = self.lock();
        std::mem::swap(&mut state.pending, pending);
        let may_sleep = pending.is_empty();
        state.is_awake = !may_sleep;
        Taken { may_sleep, ends: state.ends }
    }

    /// Removes transfers that have ended from the load.
    pub(super) fn settle(&self, transfers: usize, bytes: usize) {
        self.lock().load.settle(transfers, bytes);
    }

    /// Refuses all new work because the disk is stuck, or with `None` accepts work again.
    pub(super) fn set_stuck(&self, seconds: Option<u64>) {
        self.lock().stuck_seconds = seconds;
    }

    fn lock(&self) -> LockGuard<'_, State> {
        self.state.lock()
    }

    /// Wakes the thread if it sleeps.
    fn ring(&self, mut state: LockGuard<'_, State>) {
        let was_awake = std::mem::replace(&mut state.is_awake, true);
        drop(state);
        if !was_awake {
            self.ring_bell();
        }
    }

    /// Wakes the thread that watches the bell.
    pub(super) fn ring_bell(&self) {
        // The counter cannot overflow: the thread reads it before it sleeps again.
        let _ = io::write(&self.bell, &1_u64.to_ne_bytes());
    }
}

impl State {
    fn check(&self) -> Result<(), IoFailure> {
        match self.stuck_seconds {
            _ if self.ends => Err(IoFailure::Ended),
            Some(seconds) => Err(IoFailure::Stuck(seconds)),
            None => Ok(()),
        }
    }
}
