//! A disk that a process has open: the duration and effect of its operations, and their end when the process dies.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use drive::Request;
use env::{Priority, StorageError, StorageErrorKind};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::oneshot;

use super::content::{FlushTicket, Survival};
use super::device::{DiskDevice, Pace};
use super::faults::{DiskCall, Mishap};
use super::names::FileNumber;
use super::platters::{Platters, Span};
use super::state::{Change, Result, State, error};
use super::turns::Turns;
use crate::host::Life;

/// The open disk of one process. While it exists, no other process can open the disk.
pub(super) struct Session {
    device: DiskDevice,
    /// `None` for a disk without a machine. Its operations take no time, and only let other tasks run.
    life: Option<Life>,
    deaths: u64,
    /// The file system was read-only when the disk was opened, so its files can never be written.
    reads_only: bool,
    turns: Turns,
}

/// An operation, as described in the trace and in errors.
pub(super) struct Operation<'a> {
    pub(super) what: &'static str,
    /// The name of the target.
    pub(super) to: &'a str,
    pub(super) numbers: &'a [u64],
}

impl Session {
    /// Opens the disk for a process.
    pub(super) async fn open(device: DiskDevice, life: Life) -> Result<Arc<Self>> {
        let (deaths, reads_only) = device.with(|state| (state.deaths, state.read_only));
        let opening =
            Self { device: device.clone(), life: Some(life), deaths, reads_only, turns: Turns::new() };
        let operation = Operation { what: "disk.open", to: "", numbers: &[] };
        opening.operate(&operation, |state| state.check()).await?;
        let session = Arc::new(opening);
        // The process is still alive, because otherwise its operations would never return.
        let owned = device.with(|state| {
            let free = state.owner.strong_count() == 0;
            if free {
                state.owner = Arc::downgrade(&session);
            }
            free
        });
        if !owned {
            return Err(error(StorageErrorKind::Locked, format!("{} is in use", device.path())));
        }
        Ok(session)
    }

    /// Opens a disk without a machine.
    pub(super) fn alone(device: DiskDevice) -> Arc<Self> {
        Arc::new(Self { device, life: None, deaths: 0, reads_only: false, turns: Turns::new() })
    }

    pub(super) fn device(&self) -> &DiskDevice {
        &self.device
    }

    /// Counts an open handle of the file.
    pub(super) fn opened(&self, file: FileNumber) {
        self.device.with(|state| state.opened(file));
    }

    /// Removes an open handle of the file.
    pub(super) fn closed(&self, file: FileNumber) {
        self.device.with(|state| state.closed(file, self.deaths));
    }

    pub(super) async fn begin(&self, what: &'static str) {
        self.step(what, false).await;
    }

    async fn end(&self, what: &'static str) {
        self.step(what, true).await;
    }

    async fn step(&self, what: &'static str, after: bool) {
        if let Some(life) = &self.life
            && !life.step(what, after)
        {
            life.alive().await;
        }
    }

    /// Counts the seeks of a batch. On a hard disk, waits until each transfer has had its turn and its time.
    pub(super) async fn transfer(
        &self,
        spans: impl Iterator<Item = Span>,
        priority: Priority,
        locate: fn(&mut Platters, Span) -> Request,
    ) {
        let is_hard_disk = self.device.with(|state| state.platters.is_some());
        let Some(life) = self.life.as_ref().filter(|_| is_hard_disk) else {
            spans.for_each(|span| self.count_seek(Some(span)));
            return;
        };
        let transfers = spans.map(|span| {
            let turn = self.turns.ask(life.world(), priority);
            async move {
                let _turn = turn.await;
                self.count_seek(Some(span));
                if let Some(request) = self.with_platters(|platters| locate(platters, span)) {
                    self.await_drive(life, request).await;
                }
            }
        });
        FuturesUnordered::from_iter(transfers).count().await;
    }

    /// Counts the seek of a flush. On a hard disk, waits until the bytes of the file are on the platters.
    pub(super) async fn write_back(&self, file: FileNumber) {
        self.count_seek(None);
        let Some(life) = &self.life else { return };
        for request in self.with_platters(|platters| platters.flush(file)).unwrap_or_default() {
            self.await_drive(life, request).await;
        }
    }

    /// `None` stands for a flush.
    fn count_seek(&self, span: Option<Span>) {
        self.device.with(|state| {
            let continues = span.is_some_and(|span| state.head == Some((span.file, span.offset)));
            state.counters.seeks += u64::from(!continues);
            state.head = span.map(Span::end);
        });
    }

    fn with_platters<T>(&self, work: impl FnOnce(&mut Platters) -> T) -> Option<T> {
        self.device.with(|state| state.platters.as_mut().map(work))
    }

    /// The drive has no task of its own, so each task that waits for it moves it on.
    async fn await_drive(&self, life: &Life, request: Request) {
        let world = life.world();
        let (ticket, mut answer) = oneshot::channel();
        let mut done = Vec::new();
        self.with_platters(|platters| platters.submit(request, ticket, world.now(), &mut done));
        loop {
            let next = self.with_platters(|platters| platters.advance(world.now(), &mut done)).flatten();
            for ticket in done.drain(..) {
                // The task may have died.
                let _ = ticket.send(());
            }
            let Some(next) = next else { break };
            tokio::select! {
                biased;
                _ = &mut answer => break,
                () = world.sleep_until(next) => {}
            }
        }
        life.alive().await;
    }

    /// Waits until the device has processed or refused the operation, or has not responded for too long.
    async fn wait(&self, what: &'static str, pace: Pace) -> Result<()> {
        match &self.life {
            Some(life) => self.wait_in(life, pace).await?,
            None => give_way().await,
        }
        self.device.with(|state| state.allows(what))
    }

    async fn wait_in(&self, life: &Life, pace: Pace) -> Result<()> {
        let world = life.world();
        world.sleep(self.device.latency(pace)).await;
        let answered = match self.device.silent_until(world.now()) {
            None => true,
            Some(deadline) => tokio::select! {
                biased;
                () = self.device.unstuck() => true,
                () = world.sleep_until(deadline) => false,
            },
        };
        life.alive().await;
        self.device.probe(!answered, "disk: whoever waited for a stuck disk was told");
        if answered { Ok(()) } else { Err(error(StorageErrorKind::Io, "the disk does not answer")) }
    }

    fn happened(&self, operation: &Operation<'_>, failure: Option<&StorageError>) {
        let mut numbers = [u64::from(failure.is_some()), 0, 0, 0, 0];
        for (slot, number) in numbers[1..].iter_mut().zip(operation.numbers) {
            *slot = *number;
        }
        let numbers = &numbers[..=operation.numbers.len().min(4)];
        self.device.event(operation.what, numbers, || {
            let failed = failure.map_or_else(String::new, |error| format!(" fails: {error}"));
            match operation.numbers {
                [_, first, count, bytes] => {
                    format!("{} {bytes} bytes in {count} from offset {first} on{failed}", operation.to)
                }
                _ => format!("{}{failed}", operation.to),
            }
        });
    }

    fn named<T>(&self, operation: &Operation<'_>, result: Result<T>) -> Result<T> {
        let Operation { what, to, .. } = operation;
        result.map_err(|cause| {
            error(cause.kind(), format!("{what} {}/{to}", self.device.path())).because(cause)
        })
    }

    /// Shows a call to the trap of the disk, and waits if the trap delays it. Returns any other mishap. A call without a
    /// `priority` has that of the last write.
    pub(super) async fn pass_trap(&self, call: DiskCall, priority: Option<Priority>) -> Option<Mishap> {
        let (trap, priority) = self.device.with(|state| {
            if call == DiskCall::Write {
                state.write_priority = priority;
            }
            (state.trap.clone(), priority.or(state.write_priority))
        });
        let life = self.life.as_ref()?;
        let trap = trap?;
        match trap(call, priority?)? {
            Mishap::Delayed(delay) => {
                life.sleep(delay).await;
                None
            }
            mishap => Some(mishap),
        }
    }

    /// Refuses a random share of transfer batches, and a batch with that mishap.
    pub(super) fn admit(&self, operation: &Operation<'_>, mishap: Option<Mishap>) -> Result<()> {
        let busy_ppm = self.device.with(|state| state.faults.busy_ppm);
        if mishap == Some(Mishap::Refused) || (busy_ppm > 0 && self.device.0.failures.chance(busy_ppm)) {
            return self
                .refuse(operation, error(StorageErrorKind::Busy, "too much waits for the disk already"));
        }
        Ok(())
    }

    /// Ends an operation at once with this error.
    pub(super) fn refuse<T>(&self, operation: &Operation<'_>, refusal: StorageError) -> Result<T> {
        self.happened(operation, Some(&refusal));
        self.named(operation, Err(refusal))
    }

    /// Fails a change that has already begun. Any part of it takes effect.
    pub(super) async fn fail_change<T>(&self, operation: &Operation<'_>, change: Change) -> Result<T> {
        let _ = self.wait(operation.what, Pace::Transfer).await;
        self.device.with(|state| {
            if !self.reads_only && !state.read_only {
                state.apply_partly(change, &self.device.0.failures);
            }
        });
        let failed = self.refuse(operation, error(StorageErrorKind::Io, "a write failed"));
        self.end(operation.what).await;
        failed
    }

    /// Executes an operation that changes nothing, or everything at once.
    pub(super) async fn operate<T>(
        &self,
        operation: &Operation<'_>,
        effect: impl FnOnce(&mut State) -> Result<T>,
    ) -> Result<T> {
        self.begin(operation.what).await;
        let waited = self.wait(operation.what, Pace::Transfer).await;
        let result = waited.and_then(|()| self.device.with(effect));
        self.happened(operation, result.as_ref().err());
        self.end(operation.what).await;
        self.named(operation, result)
    }

    /// Like [`operate`](Self::operate), with the error rate of reads.
    pub(super) async fn look<T>(
        &self,
        operation: &Operation<'_>,
        effect: impl FnOnce(&mut State) -> Result<T>,
    ) -> Result<T> {
        let failures = &self.device.0.failures;
        self.operate(operation, |state| {
            state.check()?;
            if failures.chance(state.faults.read_error_ppm) {
                return Err(error(StorageErrorKind::Io, "a read failed"));
            }
            effect(state)
        })
        .await
    }

    /// Executes a change that has already begun. If its future is dropped, the change may still take effect, even
    /// later. `keep` is not dropped before that.
    pub(super) async fn change<K: Send + 'static>(
        self: &Arc<Self>,
        operation: &Operation<'_>,
        change: Change,
        keep: K,
    ) -> Result<FileNumber> {
        let mut under_way = UnderWay::new(self.clone(), operation.what, change, keep);
        let waited = self.wait(operation.what, Pace::Transfer).await;
        let result = waited.and_then(|()| under_way.take_effect());
        drop(under_way);
        self.happened(operation, result.as_ref().err());
        self.end(operation.what).await;
        self.named(operation, result)
    }

    /// Applies an accepted change, or fails with the error rate of writes.
    fn take_effect(&self, number: u64) -> Result<FileNumber> {
        let failures = &self.device.0.failures;
        self.device.with(|state| {
            let change = state.take_back(number);
            let change = change.ok_or_else(|| error(StorageErrorKind::Io, "the device gave it up"))?;
            state.check()?;
            state.check_writable()?;
            if self.reads_only {
                return Err(error(StorageErrorKind::Io, "the file was opened to be read"));
            }
            if failures.chance(state.faults.write_error_ppm) {
                state.apply_partly(change, failures);
                return Err(error(StorageErrorKind::Io, "a write failed"));
            }
            state.apply(change)
        })
    }

    /// Applies a change whose caller no longer waits.
    fn take_effect_late(&self, what: &'static str, number: u64) {
        let result = self.take_effect(number);
        let operation = Operation { what, to: "(nobody waits for it)", numbers: &[] };
        self.happened(&operation, result.err().as_ref());
    }

    /// Makes all earlier writes to a file durable.
    pub(super) async fn flush(&self, operation: &Operation<'_>, file: FileNumber) -> Result<()> {
        self.begin(operation.what).await;
        let fails = self.pass_trap(DiskCall::Flush, None).await.is_some();
        let ticket = self.device.with(|state| state.content(file).map(|content| content.begin_flush()));
        let answered = self.wait(operation.what, Pace::Flush).await;
        let result = self.device.with(|state| {
            answered?;
            state.counters.flushes += 1;
            self.end_flush(state, file, ticket?, fails)
        });
        self.happened(operation, result.as_ref().err());
        self.end(operation.what).await;
        self.named(operation, result)
    }

    fn end_flush(&self, state: &mut State, file: FileNumber, ticket: FlushTicket, fails: bool) -> Result<()> {
        let failures = &self.device.0.failures;
        if let Err(gone) = state.check() {
            state.content(file)?.fail_flush(ticket, Survival::Nothing, failures);
            return Err(gone);
        }
        if fails || failures.chance(state.faults.flush_error_ppm) {
            let settled = state.content(file)?.fail_flush(ticket, Survival::draw(failures), failures);
            self.device.probe(settled.lost > 0, "disk: a failed flush lost content");
            return Err(error(StorageErrorKind::Io, "a flush failed"));
        }
        if state.bugs.flush_lies || state.content(file)?.end_flush(ticket) {
            return Ok(());
        }
        Err(error(StorageErrorKind::Io, "another flush failed meanwhile"))
    }

    /// Makes all earlier changes of names durable.
    pub(super) async fn flush_names(&self, operation: &Operation<'_>) -> Result<()> {
        self.begin(operation.what).await;
        let began = self.device.with(|state| state.names.begin_flush());
        let answered = self.wait(operation.what, Pace::Flush).await;
        let failures = &self.device.0.failures;
        let result = self.device.with(|state| {
            answered?;
            state.counters.name_flushes += 1;
            state.check()?;
            let failed = failures.chance(state.faults.flush_error_ppm);
            if failed || !state.bugs.name_flush_lies {
                state.end_name_flush(began, failed.then_some(failures));
            }
            if failed { Err(error(StorageErrorKind::Io, "a flush of names failed")) } else { Ok(()) }
        });
        self.happened(operation, result.as_ref().err());
        self.end(operation.what).await;
        self.named(operation, result)
    }
}

/// Lets other tasks run, with any executor.
async fn give_way() {
    let mut gave_way = false;
    poll_fn(|context| {
        context.waker().wake_by_ref();
        if std::mem::replace(&mut gave_way, true) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

/// An accepted change, as seen by its caller.
struct UnderWay<K: Send + 'static> {
    session: Arc<Session>,
    what: &'static str,
    /// `None` after the change has taken effect.
    number: Option<u64>,
    keep: Option<K>,
}

impl<K: Send + 'static> UnderWay<K> {
    fn new(session: Arc<Session>, what: &'static str, change: Change, keep: K) -> Self {
        let number = session.device.with(|state| state.take_on(change));
        Self { session, what, number: Some(number), keep: Some(keep) }
    }

    fn take_effect(&mut self) -> Result<FileNumber> {
        match self.number.take() {
            Some(number) => self.session.take_effect(number),
            None => Err(error(StorageErrorKind::Io, "it has taken effect before")),
        }
    }
}

impl<K: Send + 'static> Drop for UnderWay<K> {
    fn drop(&mut self) {
        let Some(number) = self.number.take() else { return };
        // If the process has died, the result was already decided at its death.
        if self.session.life.as_ref().is_some_and(|life| !life.is_alive()) {
            return;
        }
        let device = self.session.device.clone();
        match (device.0.failures.below(3), &self.session.life) {
            (0, _) => drop(device.with(|state| state.take_back(number))),
            (1, _) | (_, None) => self.session.take_effect_late(self.what, number),
            (_, Some(life)) => {
                let (session, keep, what) = (self.session.clone(), self.keep.take(), self.what);
                device.probe(true, "disk: a change took place after its future was dropped");
                life.spawn("disk.late", async move {
                    if session.wait(what, Pace::Transfer).await.is_err() {
                        session.device.unstuck().await;
                    }
                    session.take_effect_late(what, number);
                    drop(keep);
                });
            }
        }
    }
}
