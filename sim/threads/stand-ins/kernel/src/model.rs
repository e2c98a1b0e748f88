//! The state of the kernel. Each system call is one step of the schedule.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::RawFd;
use std::time::Duration;

use loom::sync::{Condvar, Mutex, MutexGuard};

use crate::io::Errno;

/// The one event descriptor.
pub(crate) const BELL: RawFd = -2;

loom::lazy_static! {
    static ref KERNEL: Kernel = Kernel { state: Mutex::default(), changed: Condvar::new() };
}

std::thread_local! {
    /// The addresses of the buffers that the kernel may touch. Asking for them is no step of the schedule.
    static LENT: RefCell<BTreeSet<usize>> = const { RefCell::new(BTreeSet::new()) };
}

/// Whether the kernel may still touch the buffer at this address.
pub fn is_lent(address: usize) -> bool {
    LENT.with_borrow(|lent| lent.contains(&address))
}

/// When the disk completes a call. Only the ring's thread sees completions, so the checks try the two extremes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Pace {
    /// While the call is submitted.
    #[default]
    Quick,
    /// When the thread waits and nothing else wakes it: one call each time, and the newest first.
    Slow,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Operation {
    Read,
    Write,
    Flush,
}

/// The file of an entry.
#[derive(Clone, Copy, Debug)]
pub enum Target {
    /// Its descriptor.
    Descriptor(RawFd),
    /// Its place in the table of registered files.
    Slot(u32),
}

/// An entry of the submission queue.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    pub(crate) operation: Operation,
    pub(crate) target: Target,
    pub(crate) buffer: Option<usize>,
    pub(crate) bytes: u32,
    pub(crate) offset: u64,
    pub(crate) mark: u64,
}

/// An entry of the completion queue.
pub struct Completion {
    pub(crate) result: i32,
    pub(crate) mark: u64,
}

/// Whether a system call waits for a completion.
#[derive(Clone, Copy)]
pub(crate) enum Wait {
    No,
    AtMost(Duration),
    ForEver,
}

/// An entry that was submitted, and is not complete.
struct Call {
    entry: Entry,
    file: RawFd,
    /// The offsets of the writes to the file that were complete at the submission. A flush covers only these.
    earlier_writes: Vec<u64>,
}

#[derive(Default)]
struct State {
    pace: Pace,
    hanging_file: Option<RawFd>,
    timeouts_left: usize,
    flush_error: Option<Errno>,
    is_bell_rung: bool,
    bell_read: Option<Entry>,
    calls: Vec<Call>,
    calls_max: usize,
    slots: BTreeMap<u32, RawFd>,
    submitted_writes: Vec<u64>,
    complete_writes: Vec<(RawFd, u64)>,
    durable_writes: BTreeSet<u64>,
    flushes: usize,
    /// True from the start of the thread's sleep until an event that ends it.
    is_asleep: bool,
    is_sleep_awaited: bool,
}

/// The kernel of the current schedule. The checks identify a write by its offset.
pub struct Kernel {
    state: Mutex<State>,
    changed: Condvar,
}

impl Kernel {
    /// The kernel of the current schedule.
    pub fn get() -> &'static Self {
        &KERNEL
    }

    /// Sets the speed of the disk.
    pub fn set_pace(&self, pace: Pace) {
        self.lock().pace = pace;
    }

    /// Completes no call of this file until [`resume`](Self::resume).
    pub fn hang(&self, file: RawFd) {
        self.lock().hanging_file = Some(file);
    }

    /// Completes the calls that hang.
    pub fn resume(&self) {
        let mut state = self.lock();
        state.hanging_file = None;
        self.wake(&mut state);
    }

    /// Lets this many waits reach their time limit. Other waits have none, so that no timer hides a lost wake-up.
    pub fn allow_timeouts(&self, count: usize) {
        self.lock().timeouts_left = count;
    }

    /// Fails the next flush that completes.
    pub fn fail_flush(&self, error: Errno) {
        self.lock().flush_error = Some(error);
    }

    /// The writes in the order of their submission.
    pub fn submitted_writes(&self) -> Vec<u64> {
        self.lock().submitted_writes.clone()
    }

    /// Whether the write has ended.
    pub fn is_complete(&self, write: u64) -> bool {
        self.lock().complete_writes.iter().any(|(_, offset)| *offset == write)
    }

    /// Whether a flush has succeeded that began after the end of the write.
    pub fn is_durable(&self, write: u64) -> bool {
        self.lock().durable_writes.contains(&write)
    }

    /// The most calls that the disk had at the same time.
    pub fn calls_max(&self) -> usize {
        self.lock().calls_max
    }

    /// The number of flushes that have ended.
    pub fn flushes(&self) -> usize {
        self.lock().flushes
    }

    /// The files that the ring keeps open.
    pub fn registered_files(&self) -> Vec<RawFd> {
        self.lock().slots.values().copied().collect()
    }

    /// Waits until the ring's thread sleeps, and nothing is about to wake it.
    pub fn wait_until_asleep(&self) {
        let mut state = self.lock();
        while !state.is_asleep {
            state.is_sleep_awaited = true;
            state = self.changed.wait(state).unwrap();
        }
        state.is_sleep_awaited = false;
    }

    pub(crate) fn ring_bell(&self) {
        let mut state = self.lock();
        state.is_bell_rung = true;
        self.wake(&mut state);
    }

    /// A negative descriptor empties the slot.
    pub(crate) fn register(&self, slot: u32, file: RawFd) {
        let mut state = self.lock();
        if file < 0 {
            state.slots.remove(&slot);
        } else {
            state.slots.insert(slot, file);
        }
    }

    /// Submits the entries, and returns completions. After a wait, there are none only if it has timed out.
    pub(crate) fn enter(&self, entries: Vec<Entry>, wait: Wait) -> Vec<Completion> {
        let mut state = self.lock();
        for entry in entries {
            state.submit(entry);
        }
        loop {
            let completions = state.complete(wait);
            if !completions.is_empty() {
                return completions;
            }
            match wait {
                Wait::No => return completions,
                Wait::AtMost(limit) if state.timeouts_left > 0 => {
                    state.timeouts_left -= 1;
                    std::time::advance(limit);
                    return completions;
                }
                Wait::AtMost(_) | Wait::ForEver => {}
            }
            state.is_asleep = true;
            if state.is_sleep_awaited {
                self.changed.notify_all();
            }
            state = self.changed.wait(state).unwrap();
        }
    }

    /// The owner of the ring frees its buffers next.
    pub(crate) fn close_ring(&self) {
        let state = self.lock();
        assert!(state.calls.is_empty(), "the ring is closed while the disk has calls");
        assert!(state.bell_read.is_none(), "the ring is closed while the kernel reads the bell");
    }

    fn wake(&self, state: &mut State) {
        if state.is_asleep {
            state.is_asleep = false;
            self.changed.notify_all();
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }
}

impl State {
    fn submit(&mut self, entry: Entry) {
        if let Some(address) = entry.buffer {
            let is_new = LENT.with_borrow_mut(|lent| lent.insert(address));
            assert!(is_new, "two calls have the same buffer");
        }
        let file = match entry.target {
            Target::Descriptor(file) => file,
            Target::Slot(slot) => *self.slots.get(&slot).expect("a call names an empty slot"),
        };
        if file == BELL {
            self.bell_read = Some(entry);
            return;
        }
        if let Operation::Write = entry.operation {
            self.submitted_writes.push(entry.offset);
        }
        let of_file = self.complete_writes.iter().filter(|(written, _)| *written == file);
        let earlier_writes = of_file.map(|(_, offset)| *offset).collect();
        self.calls.push(Call { entry, file, earlier_writes });
        self.calls_max = self.calls_max.max(self.calls.len());
    }

    fn complete(&mut self, wait: Wait) -> Vec<Completion> {
        let mut completions = Vec::new();
        if self.is_bell_rung
            && let Some(entry) = self.bell_read.take()
        {
            self.is_bell_rung = false;
            completions.push(completion(entry, None));
        }
        while let Some(newest) = self.calls.iter().rposition(|call| Some(call.file) != self.hanging_file) {
            let would_sleep = completions.is_empty() && !matches!(wait, Wait::No);
            if self.pace == Pace::Slow && !would_sleep {
                break;
            }
            let call = self.calls.remove(newest);
            let error = self.perform(&call);
            completions.push(completion(call.entry, error));
        }
        completions
    }

    fn perform(&mut self, call: &Call) -> Option<Errno> {
        match call.entry.operation {
            Operation::Read => {}
            Operation::Write => self.complete_writes.push((call.file, call.entry.offset)),
            Operation::Flush => {
                self.flushes += 1;
                if let Some(error) = self.flush_error.take() {
                    return Some(error);
                }
                self.durable_writes.extend(&call.earlier_writes);
            }
        }
        None
    }
}

/// Gives the buffer of the entry back.
fn completion(entry: Entry, error: Option<Errno>) -> Completion {
    if let Some(address) = entry.buffer {
        LENT.with_borrow_mut(|lent| lent.remove(&address));
    }
    let result = match error {
        Some(error) => -error.0,
        None => entry.bytes.cast_signed(),
    };
    Completion { result, mark: entry.mark }
}
