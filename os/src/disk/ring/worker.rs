//! The thread of a disk, and its ring.

use std::collections::BTreeMap;
use std::os::fd::{AsRawFd, RawFd};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use env::disk::{Medium, PLACES_MAX, Shares};
use env::{Monotonic, Priority};
use io_uring::squeue::Entry;
use io_uring::{IoUring, Probe, opcode, types};
use rustix::io::Errno;
use slab::Slab;
use tokio::sync::oneshot;

use super::inbox::{Batch, Ended, Flush, Inbox, PendingWork};
use crate::disk::engine::{IoFailure, LOST_AFTER};
use crate::disk::file::OsFile;
use crate::disk::response_timer::{PAUSE_MIN, ResponseTimer};
use crate::disk::transfer::{Direction, Next, Transfer};
use crate::fatal;

/// The most flushes of different files at the same time.
const FLUSHES_MAX: usize = 16;
/// The most files that are registered with the ring. Other files are used by their descriptor.
const FILES_MAX: u32 = 256;
/// The most bytes that the kernel accepts in one call.
const WHOLE_BYTES: u32 = 1 << 30;
/// How often the thread checks whether the disk still answers.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The mark of the bell's entries in the ring.
const BELL: u64 = u64::MAX;
/// The mark of flushes in the ring, beside the id of the file.
const FLUSH: u64 = 1 << 63;
/// The position of the batch's key in the mark of a transfer. The transfer's place in the batch is in the bits below.
const BATCH_SHIFT: u32 = 32;

/// A batch that is under way.
struct Work {
    file: OsFile,
    priority: Priority,
    /// Each transfer is taken out when it has ended.
    transfers: Vec<Option<Transfer>>,
    ended: Ended,
    left: usize,
    bytes: usize,
    /// None once the caller was told that the disk is stuck.
    reply: Option<oneshot::Sender<Result<Ended, IoFailure>>>,
    timer: ResponseTimer,
}

/// Identifies a transfer: the key of its batch, and its place in the batch.
type TransferId = (usize, usize);

/// The flushes of one file.
struct Flushing {
    under_way: Vec<Flush>,
    waiting: Vec<Flush>,
    timer: ResponseTimer,
}

impl Flushing {
    fn new() -> Self {
        Self { under_way: Vec::new(), waiting: Vec::new(), timer: ResponseTimer::new() }
    }
}

pub(super) struct Worker {
    ring: IoUring,
    inbox: Arc<Inbox>,
    works: Slab<Work>,
    shares: Shares<TransferId>,
    /// The start of the clock of `shares`.
    started: Instant,
    flushing: BTreeMap<u64, Flushing>,
    flushes: usize,
    registered: BTreeMap<u64, u32>,
    free: Vec<u32>,
    /// The buffer for the kernel's reads from the bell.
    rung: Box<[u8; 8]>,
    bell_is_watched: bool,
    /// The calls that the kernel has, except for the bell.
    timer: ResponseTimer,
    looked: Instant,
    is_stuck: bool,
    stuck_after: Duration,
}

/// How the ring names a file.
enum Target {
    /// By its place in the table of registered files.
    Slot(types::Fixed),
    /// By its descriptor.
    File(types::Fd),
}

/// The mark with which the kernel returns a transfer. A batch has fewer than 2^32 transfers, and memory has room for
/// fewer than 2^31 batches.
fn mark_of((key, index): TransferId) -> u64 {
    ((key as u64) << BATCH_SHIFT) | index as u64
}

fn place_of(mark: u64) -> TransferId {
    let part = |bits: u64| usize::try_from(bits).unwrap_or(usize::MAX);
    (part(mark >> BATCH_SHIFT), part(mark & u64::from(u32::MAX)))
}

/// Builds a ring whose completions are processed when the thread asks for them, if the kernel supports that (6.1),
/// otherwise a plain ring.
fn build() -> std::io::Result<IoUring> {
    let entries = u32::try_from(PLACES_MAX + FLUSHES_MAX + 1).unwrap_or(u32::MAX);
    let best = IoUring::builder()
        .setup_single_issuer()
        .setup_defer_taskrun()
        // Without this flag, completions would wait until no new work comes.
        .setup_taskrun_flag()
        .build(entries);
    best.or_else(|_| IoUring::builder().build(entries))
}

impl Worker {
    /// Starts the thread, if the kernel provides a ring with all needed operations. Returns whether files can be
    /// registered with the ring.
    ///
    /// # Errors
    ///
    /// Why the thread cannot start, for operators.
    pub(super) fn start(inbox: Arc<Inbox>, stuck_after: Duration, medium: Medium) -> Result<bool, String> {
        let (ready, is_ready) = std::sync::mpsc::sync_channel(1);
        let run = move || match Self::new(inbox, stuck_after, medium) {
            Ok(mut worker) => {
                let _ = ready.send(Ok(!worker.free.is_empty()));
                if let Err(panic) = catch_unwind(AssertUnwindSafe(|| worker.run())) {
                    fatal::end(&format!("the thread of a disk panicked: {}", fatal::panic_message(&*panic)));
                }
            }
            Err(why) => {
                let _ = ready.send(Err(why));
            }
        };
        let thread = std::thread::Builder::new().name("disk".to_owned()).spawn(run);
        thread.map_err(|error| format!("no thread: {error}"))?;
        is_ready.recv().unwrap_or_else(|_| Err("its thread ended".to_owned()))
    }

    fn new(inbox: Arc<Inbox>, stuck_after: Duration, medium: Medium) -> Result<Self, String> {
        let ring = build().map_err(|error| format!("the kernel gives no io_uring: {error}"))?;
        let mut probe = Probe::new();
        ring.submitter().register_probe(&mut probe).map_err(|error| format!("io_uring: {error}"))?;
        for (code, name) in
            [(opcode::Read::CODE, "read"), (opcode::Write::CODE, "write"), (opcode::Fsync::CODE, "fsync")]
        {
            if !probe.is_supported(code) {
                return Err(format!("the kernel's io_uring has no {name}"));
            }
        }
        // Registration can fail because the table of descriptors has no room, or because it is forbidden. Then the
        // ring works without it.
        let free = match ring.submitter().register_files_sparse(FILES_MAX) {
            Ok(()) => (0..FILES_MAX).rev().collect(),
            Err(_) => Vec::new(),
        };
        Ok(Self {
            ring,
            inbox,
            works: Slab::new(),
            shares: Shares::new(medium),
            started: Instant::now(),
            flushing: BTreeMap::new(),
            flushes: 0,
            registered: BTreeMap::new(),
            free,
            rung: Box::default(),
            bell_is_watched: false,
            timer: ResponseTimer::new(),
            looked: Instant::now(),
            is_stuck: false,
            stuck_after,
        })
    }

    fn run(&mut self) {
        let mut pending = PendingWork::default();
        loop {
            let taken = self.inbox.take(&mut pending);
            self.accept(&mut pending);
            let is_idle = self.works.is_empty() && self.flushing.is_empty();
            if taken.ends && is_idle {
                return self.leave();
            }
            self.submit();
            self.watch_bell();
            self.enter(taken.may_sleep, is_idle);
            self.complete();
            self.look();
        }
    }

    /// Waits until the kernel has returned the last entry: the read from the bell.
    fn leave(&mut self) {
        while self.bell_is_watched {
            self.inbox.ring_bell();
            self.enter(true, true);
            self.complete();
        }
    }

    /// Accepts the work that callers handed over.
    fn accept(&mut self, pending: &mut PendingWork) {
        for batch in pending.batches.drain(..) {
            let Batch { file, priority, transfers, reply } = batch;
            let bytes = transfers.iter().map(Transfer::bytes).sum();
            let left = transfers.len();
            let transfers = transfers.into_iter().map(Some).collect();
            let ended = Vec::with_capacity(left);
            let (reply, timer) = (Some(reply), ResponseTimer::new());
            let work = Work { file, priority, transfers, ended, left, bytes, reply, timer };
            let key = self.works.insert(work);
            (0..left).for_each(|index| self.shares.push(priority, (key, index)));
            if left == 0 {
                self.end(key);
            }
        }
        for flush in pending.flushes.drain(..) {
            self.flushing.entry(flush.file.id()).or_insert_with(Flushing::new).waiting.push(flush);
        }
        for id in pending.closed.drain(..) {
            if let Some(slot) = self.registered.remove(&id) {
                // If this fails, the slot keeps the file open until the slot is used again.
                let _ = self.ring.submitter().register_files_update(slot, &[-1]);
                self.free.push(slot);
            }
        }
    }

    /// Submits the work that has a place at the disk.
    fn submit(&mut self) {
        let now = Instant::now();
        while let Some((key, index)) = self.shares.next(Monotonic::new(now - self.started)) {
            self.submit_transfer(key, index, now);
        }
        let ready: Vec<u64> = self
            .flushing
            .iter()
            .filter(|(_, flushing)| flushing.under_way.is_empty())
            .map(|(id, _)| *id)
            .take(FLUSHES_MAX.saturating_sub(self.flushes))
            .collect();
        for id in ready {
            self.submit_flush(id);
        }
    }

    fn submit_transfer(&mut self, key: usize, index: usize, now: Instant) {
        let Some(work) = self.works.get_mut(key) else { return };
        let is_wanted = work.reply.as_ref().is_some_and(|reply| !reply.is_closed());
        let Some(transfer) = work.transfers.get_mut(index).and_then(Option::as_mut) else { return };
        let direction = transfer.direction();
        let (at, rest) = match transfer.rest() {
            Ok(rest) => rest,
            Err(error) => return self.ended(key, index, Err(IoFailure::Errno(error))),
        };
        if !is_wanted {
            return self.ended(key, index, Err(IoFailure::Ended));
        }
        work.timer.asked(now);
        self.timer.asked(now);
        let file = work.file.clone();
        let piece = self.shares.piece_bytes(work.priority, Monotonic::new(now - self.started));
        let bytes = u32::try_from(rest.len().min(piece)).unwrap_or(WHOLE_BYTES).min(WHOLE_BYTES);
        let start = rest.as_mut_ptr();
        let entry = match (direction, self.target(&file)) {
            (Direction::FromDisk, Target::Slot(slot)) => {
                opcode::Read::new(slot, start, bytes).offset(at).build()
            }
            (Direction::FromDisk, Target::File(fd)) => opcode::Read::new(fd, start, bytes).offset(at).build(),
            (Direction::ToDisk, Target::Slot(slot)) => {
                opcode::Write::new(slot, start, bytes).offset(at).build()
            }
            (Direction::ToDisk, Target::File(fd)) => opcode::Write::new(fd, start, bytes).offset(at).build(),
        };
        self.push(entry.user_data(mark_of((key, index))));
    }

    fn submit_flush(&mut self, id: u64) {
        let Some(flushing) = self.flushing.get_mut(&id) else { return };
        flushing.under_way = std::mem::take(&mut flushing.waiting);
        let Some(file) = flushing.under_way.first().map(|flush| flush.file.clone()) else { return };
        let now = Instant::now();
        flushing.timer.asked(now);
        self.timer.asked(now);
        let flags = types::FsyncFlags::DATASYNC;
        let entry = match self.target(&file) {
            Target::Slot(slot) => opcode::Fsync::new(slot).flags(flags).build(),
            Target::File(fd) => opcode::Fsync::new(fd).flags(flags).build(),
        };
        self.flushes += 1;
        self.push(entry.user_data(FLUSH | id));
    }

    /// How the ring names a file.
    fn target(&mut self, file: &OsFile) -> Target {
        let fd = file.as_raw_fd();
        if let Some(slot) = self.registered.get(&file.id()) {
            return Target::Slot(types::Fixed(*slot));
        }
        let Some(slot) = self.free.pop() else { return Target::File(types::Fd(fd)) };
        match self.ring.submitter().register_files_update(slot, &[fd]) {
            Ok(_) => {
                self.registered.insert(file.id(), slot);
                Target::Slot(types::Fixed(slot))
            }
            Err(_) => {
                self.free.push(slot);
                Target::File(types::Fd(fd))
            }
        }
    }

    fn watch_bell(&mut self) {
        if !self.bell_is_watched {
            self.bell_is_watched = true;
            let bell: RawFd = self.inbox.bell().as_raw_fd();
            let entry = opcode::Read::new(types::Fd(bell), self.rung.as_mut_ptr(), 8).build();
            self.push(entry.user_data(BELL));
        }
    }

    #[allow(unsafe_code)]
    fn push(&mut self, entry: Entry) {
        loop {
            // SAFETY: the buffer that an entry names, if any, has to stay where it is, untouched, until
            // the entry's completion. That of a transfer is on the heap and belongs to its `Transfer` in
            // `works`, which nobody touches before `called`; that of the bell is `rung`, also on the heap.
            // Both outlive their entries: `run` returns when none is left with the kernel, and a
            // panic in it ends the process.
            let pushed = unsafe { self.ring.submission().push(&entry) };
            if pushed.is_ok() {
                return;
            }
            // The ring is full: the kernel takes the entries that are there.
            let _ = self.ring.submit();
        }
    }

    /// Submits the entries. If there is no other work, waits: without a limit when idle, otherwise until the next
    /// check of the disk.
    fn enter(&mut self, may_sleep: bool, is_idle: bool) {
        let result = match (may_sleep, is_idle) {
            (false, _) => self.ring.submit(),
            (true, true) => self.ring.submit_and_wait(1),
            (true, false) => {
                let until = types::Timespec::from(LOOK_EVERY);
                let args = types::SubmitArgs::new().timespec(&until);
                self.ring.submitter().submit_with_args(1, &args)
            }
        };
        if let Err(error) = result {
            let passes = matches!(
                Errno::from_io_error(&error),
                Some(Errno::TIME | Errno::INTR | Errno::AGAIN | Errno::BUSY)
            );
            if !passes {
                fatal::end(&format!("io_uring does not work any more: {error}"));
            }
        }
    }

    /// Processes the kernel's completions.
    fn complete(&mut self) {
        loop {
            let Some(entry) = self.ring.completion().next() else { return };
            let result = match entry.result() {
                bytes @ 0.. => Ok(bytes.unsigned_abs() as usize),
                error => Err(Errno::from_raw_os_error(error.saturating_neg())),
            };
            let mark = entry.user_data();
            if mark == BELL {
                self.bell_is_watched = false;
                continue;
            }
            self.timer.answered(Instant::now());
            if mark & FLUSH != 0 {
                self.flushed(mark & !FLUSH, result.map(drop));
            } else {
                let (key, index) = place_of(mark);
                self.called(key, index, result);
            }
        }
    }

    /// A call for a transfer has ended.
    fn called(&mut self, key: usize, index: usize, result: Result<usize, Errno>) {
        let Some(work) = self.works.get_mut(key) else { return };
        let (priority, now) = (work.priority, Instant::now());
        work.timer.answered(now);
        let Some(transfer) = work.transfers.get_mut(index).and_then(Option::as_mut) else { return };
        match transfer.called(result) {
            Next::Call => self.shares.piece_left(priority, (key, index), Monotonic::new(now - self.started)),
            Next::End(result) => self.ended(key, index, result.map_err(IoFailure::Errno)),
        }
    }

    /// A transfer has ended, and gives up its place at the disk.
    fn ended(&mut self, key: usize, index: usize, result: Result<(), IoFailure>) {
        let Some(work) = self.works.get_mut(key) else { return };
        let Some(transfer) = work.transfers.get_mut(index).and_then(Option::take) else { return };
        self.shares.left(work.priority, Monotonic::new(self.started.elapsed()));
        work.ended.push((index, transfer, result));
        work.left -= 1;
        if work.left == 0 {
            self.end(key);
        }
    }

    fn end(&mut self, key: usize) {
        let Work { file, transfers, ended, bytes, reply, .. } = self.works.remove(key);
        self.inbox.settle(transfers.len(), bytes);
        // The caller may close the disk as soon as it has the answer, and open it again at once.
        drop(file);
        if let Some(reply) = reply {
            let _ = reply.send(Ok(ended));
        }
    }

    /// Checks from time to time whether the disk still answers. If the disk is stuck, all waiting callers get an
    /// error. Otherwise only those get one whose call is lost.
    fn look(&mut self) {
        let now = Instant::now();
        // A stuck disk is checked each time, because its next answer ends that state.
        if !self.is_stuck && now.duration_since(self.looked) < LOOK_EVERY {
            return;
        }
        // The thread checks in time while any work is under way. A late check shows that the process did not run.
        if now.duration_since(self.looked) > LOOK_EVERY + PAUSE_MIN {
            self.timer.missed(now);
            self.works.iter_mut().for_each(|(_, work)| work.timer.missed(now));
            self.flushing.values_mut().for_each(|flushing| flushing.timer.missed(now));
        }
        self.looked = now;
        let (silence, stuck_after) = (self.timer.silence(now), self.stuck_after);
        let is_stuck = silence >= stuck_after;
        self.is_stuck = is_stuck;
        // New work is refused before the waiting callers get their errors, so that their next calls are refused
        // already.
        self.inbox.set_stuck(is_stuck.then_some(silence.as_secs()));
        let failure = |timer: &ResponseTimer| {
            let silence = if is_stuck { silence } else { timer.silence(now) };
            let is_lost = silence >= stuck_after.saturating_mul(LOST_AFTER);
            (is_stuck || is_lost).then_some(IoFailure::Stuck(silence.as_secs()))
        };
        for (_, work) in &mut self.works {
            if let Some(failure) = failure(&work.timer)
                && let Some(reply) = work.reply.take()
            {
                let _ = reply.send(Err(failure));
            }
        }
        for flushing in self.flushing.values_mut() {
            let Some(failure) = failure(&flushing.timer) else { continue };
            for flush in flushing.under_way.iter_mut().chain(&mut flushing.waiting) {
                if let Some(reply) = flush.reply.take() {
                    let _ = reply.send(Err(failure));
                }
            }
        }
    }

    fn flushed(&mut self, id: u64, result: Result<(), Errno>) {
        self.flushes = self.flushes.saturating_sub(1);
        let Some(flushing) = self.flushing.get_mut(&id) else { return };
        flushing.timer.answered(Instant::now());
        let ended = std::mem::take(&mut flushing.under_way);
        let is_over = flushing.waiting.is_empty();
        if result == Err(Errno::INTR) {
            flushing.waiting.splice(0..0, ended);
            return;
        }
        for Flush { file, reply, .. } in ended {
            if let Err(error) = result {
                file.note_failed_flush(error);
            }
            drop(file);
            if let Some(reply) = reply {
                let _ = reply.send(result.map_err(IoFailure::Errno));
            }
        }
        if is_over {
            self.flushing.remove(&id);
        }
    }
}
