//! The promises of group commit: `GroupFlush` of the disks and stores, and `Coalesced` of a storage node.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use env::{Lock, StorageError, StorageErrorKind};
use loom::thread;

use crate::coalesce::Coalesced;
use crate::explore::Schedules::{All, Bounded};
use crate::explore::{Check, reach};
use crate::flush::{Broken, GroupFlush};
use crate::task::{begin, block_on};

pub(crate) const ALL: &[Check] = &[
    Check { name: "flush-covers", schedules: Bounded, scenario: covers, outcomes: &["shared", "apart"] },
    Check { name: "flush-fails", schedules: Bounded, scenario: fails, outcomes: &[] },
    Check { name: "flush-give-up", schedules: All, scenario: give_up, outcomes: &[] },
    Check { name: "flush-ahead", schedules: All, scenario: ahead, outcomes: &[] },
    Check { name: "flush-coalesced", schedules: All, scenario: coalesced, outcomes: &["shared", "apart"] },
];

/// A device with a cache, and two writers.
#[derive(Default)]
struct Device {
    /// The accesses are relaxed, so a flush sees the write of another thread only if the checked code orders the two.
    written: [AtomicU64; 2],
    state: Lock<DeviceState>,
}

#[derive(Default)]
struct DeviceState {
    is_durable: [bool; 2],
    is_flushing: bool,
    /// As in the kernel, only one flush gets the error.
    has_error: bool,
    flushes: usize,
}

impl Device {
    fn write(&self, writer: usize) {
        self.written[writer].store(1, Relaxed);
    }

    /// Covers the writes before its start. Other threads can run between its start and its end.
    fn flush(&self) -> Result<(), StorageError> {
        let is_written = self.written.each_ref().map(|written| written.load(Relaxed) == 1);
        let was_flushing = std::mem::replace(&mut self.state.lock().is_flushing, true);
        assert!(!was_flushing, "two flushes are under way at once");
        let mut state = self.state.lock();
        state.is_flushing = false;
        state.flushes += 1;
        if std::mem::take(&mut state.has_error) {
            return Err(StorageError::new(StorageErrorKind::Io, "a page is lost"));
        }
        for (is_durable, is_written) in state.is_durable.iter_mut().zip(is_written) {
            *is_durable |= is_written;
        }
        Ok(())
    }

    fn assert_durable(&self, writer: usize) {
        assert!(self.state.lock().is_durable[writer], "a flush has missed an earlier write");
    }

    fn note_sharing(&self) {
        reach(if self.state.lock().flushes == 1 { "shared" } else { "apart" });
    }
}

#[derive(Clone, Default)]
struct Store {
    device: Arc<Device>,
    group: GroupFlush,
    broken: Arc<Broken>,
}

impl Store {
    fn with_lost_page() -> Self {
        let store = Self::default();
        store.device.state.lock().has_error = true;
        store
    }

    async fn flush(&self) -> Result<(), StorageError> {
        let device = Arc::clone(&self.device);
        self.group.flush(&self.broken, move || device.flush()).await
    }
}

/// Runs the same steps for both writers, on two threads.
fn both(steps: impl Fn(usize) + Clone + 'static) {
    let other = thread::spawn({
        let steps = steps.clone();
        move || steps(1)
    });
    steps(0);
    other.join().unwrap();
}

/// A caller's write is durable after its call, whichever flush has served it.
fn covers() {
    let store = Store::default();
    let device = Arc::clone(&store.device);
    both(move |writer| {
        store.device.write(writer);
        block_on(store.flush()).unwrap();
        store.device.assert_durable(writer);
    });
    device.note_sharing();
}

/// The device reports a lost page once, and both callers fail.
fn fails() {
    let store = Store::with_lost_page();
    both(move |_| assert!(block_on(store.flush()).is_err(), "a flush succeeds after a page was lost"));
}

/// A flush keeps its turn after its caller has given up, and the next caller gets its error.
fn give_up() {
    let store = Store::with_lost_page();
    drop(begin(store.flush()));
    assert!(block_on(store.flush()).is_err(), "the error of an abandoned flush is lost");
}

/// A background flush does not take the error away from a caller.
fn ahead() {
    let store = Store::with_lost_page();
    let background = thread::spawn({
        let store = store.clone();
        move || store.group.flush_ahead(&store.broken, || store.device.flush())
    });
    assert!(block_on(store.flush()).is_err(), "the error of a background flush is lost");
    background.join().unwrap();
}

/// A caller's write is durable after its call, whichever run has served it.
fn coalesced() {
    let device = Arc::new(Device::default());
    let coalesced = Arc::new(Coalesced::default());
    both({
        let device = Arc::clone(&device);
        move |writer| {
            device.write(writer);
            block_on(coalesced.run(|| async { device.flush() })).unwrap();
            device.assert_durable(writer);
        }
    });
    device.note_sharing();
}
