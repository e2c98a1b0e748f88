//! The disks of a node, and whether each one serves, waits for another attempt, or is refused.
//!
//! Each disk is opened on its own, so a disk that hangs does not delay the others. Neither does a disk that has to
//! rebuild its index, which takes hours on a large disk.
//!
//! A disk may stop taking writes for a cause outside of it: its index has no room, or its file system was made read-only.
//! When the cause has passed, the node opens the disk again. The log has every acknowledged shard, so nothing is lost.
//!
//! A disk that is retired or cannot be read any more is closed, so that it can be unmounted. The node keeps looking at the path of
//! each disk that does not serve, and takes the disk that an operator mounts there. A disk that only refuses writes stays open,
//! since a repair may need its shards.
//!
//! The leader refuses a disk that is the copy of another one. Such a disk is closed, and stays so while it is mounted. Otherwise it
//! would take the place of the original whenever the original's node restarts.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use env::{
    Clock, DaemonEnv, Disk, Disks, Kvs, Lock, LockGuard, Monotonic, Rng, Space, Spawn, StorageError,
    StorageErrorKind,
};
use futures_util::future::join_all;
use proto::wire::DiskTrouble;
use proto::{ClusterId, DiskId, DiskUuid, Level, wire};
use tokio::sync::Notify;
use tracing::{debug, error, info, warn};

use crate::options::DiskOptions;
use crate::retry::Retry;
use store::fault_cause;
use store::superblock::{self, DiskState, Superblock, SuperblockError};
use store::{ShardStore, StoreError, StoreLimits, StoreReport, open_index};

/// How long a report waits for the answer of a disk. Heartbeats wait for reports.
const ANSWER_WITHIN: Duration = Duration::from_millis(500);
/// A disk that is unresponsive for this long counts as failed until it answers.
const UNRESPONSIVE_AFTER: Duration = Duration::from_secs(15);
/// When an attempt to open a disk takes longer than this, reports name the attempt instead of the last failure.
const ATTEMPT_TOLD_AFTER: Duration = Duration::from_secs(5);
/// When a disk is to be opened again, its users release it within this time.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);
/// Time between two attempts to open the disk until then.
const REOPEN_INTERVAL: Duration = Duration::from_millis(100);
/// Longest back-off before a disk whose index keeps failing is opened again.
const REOPEN_PAUSE_MAX: Duration = Duration::from_mins(10);
/// A heartbeat that arrives this long after a refusal was sent after it.
const HEARTBEAT_DELAY_MAX: Duration = Duration::from_secs(2);
/// A disk is registered again when its capacity has changed by more than one part in this many.
const CAPACITY_CHANGE_PART: u64 = 100;
/// An index has enough room when one part in `INDEX_ROOM_SHARE` of its file system is free, or `INDEX_ROOM_BYTES`.
const INDEX_ROOM_SHARE: u64 = 20;
const INDEX_ROOM_BYTES: u64 = 1 << 30;

/// The disk type of a host.
type DiskOf<E> = <<E as DaemonEnv>::Disks as Disks>::Disk;

/// The key-value stores of a host.
pub(crate) type KvOf<E> = <<E as DaemonEnv>::Kvs as Kvs>::Kv;

pub(crate) type StoreOf<E> = ShardStore<DiskOf<E>, KvOf<E>>;

const OPENING: &str = "it is being opened, which takes long when its index has to be rebuilt";

/// All disks of a node, in the order of its options.
pub(crate) struct DiskSet<E: DaemonEnv> {
    slots: Vec<Slot<E>>,
    /// Notified when an attempt to open a disk has ended.
    tried: Notify,
    /// Set when a disk begins to serve that is not registered yet.
    has_new: AtomicBool,
}

struct Slot<E: DaemonEnv> {
    options: DiskOptions,
    limits: StoreLimits,
    /// The level that the disk's superblock is known to require. Software that does not know this level cannot open the disk.
    level: Lock<Level>,
    state: Lock<State<E>>,
    /// When the current attempt to open the disk began.
    attempt: Lock<Option<Monotonic>>,
    /// The disk that this attempt has found.
    found: Lock<Option<DiskUuid>>,
    /// When the leader first refused the disk, while it may only have moved here.
    refused_since: Lock<Option<Monotonic>>,
    /// The capacity with which the disk is registered.
    registered_bytes: AtomicU64,
    /// The segments that this attempt has read.
    segments_read: AtomicU64,
    question: Lock<Option<Question>>,
    /// The disk could not be read at its last report.
    is_unreadable: AtomicBool,
    /// Notified when the disk is closed to be opened again.
    left: Notify,
}

/// A request for the disk's report that is not answered yet. The disk is not asked again meanwhile.
struct Question {
    since: Monotonic,
    answer: Pin<Box<dyn Future<Output = StoreReport> + Send>>,
}

enum State<E: DaemonEnv> {
    /// The first attempt has not ended.
    Opening,
    /// Not open, and another attempt follows.
    Waiting(NotOpen),
    /// Closed until another disk takes its place, or the cluster needs it again after a restore of the metadata.
    Retired(DiskId, DiskUuid),
    /// Closed for this reason, until the disk is unmounted.
    Refused(DiskUuid, String),
    /// The disk serves. It gets its id with the registration.
    Open(StoreOf<E>, Option<DiskId>),
    /// The node has stopped.
    Closed,
}

impl<E: DaemonEnv> State<E> {
    fn keeps_closed(&self, disk: DiskUuid) -> bool {
        matches!(self, Self::Retired(_, uuid) | Self::Refused(uuid, _) if *uuid == disk)
    }

    fn is_broken(&self) -> bool {
        matches!(self, Self::Waiting(why) if why.trouble == DiskTrouble::Broken)
    }
}

/// Why a disk is not open.
#[derive(Clone, Debug, PartialEq, Eq)]
struct NotOpen {
    reason: String,
    trouble: DiskTrouble,
}

/// Whether a disk needs another attempt to be opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Attempt {
    Serves,
    Waits,
    Over,
}

#[derive(Debug, thiserror::Error)]
enum OpenError {
    #[error(transparent)]
    Superblock(#[from] SuperblockError),
    #[error("its file system is read-only ({0})")]
    ReadOnly(Box<OpenError>),
    #[error("its index: {0}")]
    Index(StorageError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("it is retired or refused")]
    Unwanted,
}

impl OpenError {
    /// Whether the cause may pass without an operator.
    fn may_pass(&self) -> bool {
        match self {
            Self::Superblock(SuperblockError::Storage(error)) => error.kind() != StorageErrorKind::Invalid,
            Self::Superblock(_) | Self::Unwanted => false,
            Self::ReadOnly(_) | Self::Index(_) | Self::Store(_) => true,
        }
    }

    /// Whether a process has the disk or its index open.
    fn is_in_use(&self) -> bool {
        self.trouble() == DiskTrouble::InUse
    }

    fn trouble(&self) -> DiskTrouble {
        match self {
            Self::Superblock(SuperblockError::Storage(error)) => fault_cause::of_disk(error),
            Self::Superblock(_) | Self::Unwanted => DiskTrouble::Refused,
            Self::ReadOnly(_) => DiskTrouble::ReadOnly,
            Self::Index(error) => fault_cause::of_index(error),
            Self::Store(StoreError::IndexFailed(_) | StoreError::IndexDamaged(_)) => DiskTrouble::Index,
            Self::Store(StoreError::Busy(_)) => DiskTrouble::OpenFiles,
            Self::Store(_) => DiskTrouble::Broken,
        }
    }
}

impl<E: DaemonEnv> DiskSet<E> {
    /// No disk is open yet.
    pub(crate) fn new(options: Vec<DiskOptions>, limits: StoreLimits) -> Self {
        let slot = |options| Slot {
            options,
            limits,
            level: Lock::new(Level::FIRST),
            state: Lock::new(State::Opening),
            attempt: Lock::default(),
            found: Lock::default(),
            refused_since: Lock::default(),
            registered_bytes: AtomicU64::new(0),
            segments_read: AtomicU64::new(0),
            question: Lock::default(),
            is_unreadable: AtomicBool::new(false),
            left: Notify::new(),
        };
        let slots = options.into_iter().map(slot).collect();
        Self { slots, tried: Notify::new(), has_new: AtomicBool::new(false) }
    }

    /// Opens the disk at this place of the options, and opens it again whenever that is needed. A fresh disk is
    /// formatted first. Returns when the node has stopped.
    pub(crate) async fn serve(&self, place: usize, env: &E, cluster: ClusterId, retry: Duration) {
        let Some(slot) = self.slots.get(place) else { return };
        let mut attempts = Retry::default();
        let mut released_until = Monotonic::default();
        loop {
            let attempt = slot.take(slot.try_open(env, cluster, released_until).await);
            if attempt == Attempt::Serves {
                self.has_new.store(true, Ordering::SeqCst);
            }
            self.tried.notify_waiters();
            match attempt {
                Attempt::Serves => {
                    if let Some(why) = slot.until_to_close(env, retry, &mut attempts).await {
                        slot.close(State::Waiting(why));
                    }
                    released_until = env.clock().now().after(RELEASE_TIMEOUT);
                }
                Attempt::Waits => env.clock().sleep(retry).await,
                Attempt::Over => return,
            }
        }
    }

    /// Runs `work`, which never ends and uses the disk at this place for long. When the disk is closed to be opened
    /// again, the work is dropped and begins anew.
    pub(crate) async fn hold<F: Future<Output = ()>>(&self, place: usize, work: impl Fn() -> F) {
        let Some(slot) = self.slots.get(place) else { return };
        loop {
            tokio::select! {
                biased;
                () = slot.left.notified() => {}
                () = work() => {}
            }
        }
    }

    /// Waits until an attempt to open each disk has ended.
    pub(crate) async fn all_tried(&self) {
        loop {
            let tried = self.tried.notified();
            if !self.slots.iter().any(|slot| matches!(&*slot.state(), State::Opening)) {
                return;
            }
            tried.await;
        }
    }

    /// Whether a disk has begun to serve since the last call.
    pub(crate) fn take_new(&self) -> bool {
        self.has_new.swap(false, Ordering::SeqCst)
    }

    /// The store of a disk that serves and is registered.
    pub(crate) fn store(&self, disk: DiskId) -> Option<StoreOf<E>> {
        self.slots.iter().find_map(|slot| match &*slot.state() {
            State::Open(store, Some(id)) if *id == disk => Some(store.clone()),
            _ => None,
        })
    }

    /// The disk at this place of the options, when it serves and is registered.
    pub(crate) fn serving(&self, place: usize) -> Option<(DiskId, StoreOf<E>)> {
        match &*self.slots.get(place)?.state() {
            State::Open(store, Some(id)) => Some((*id, store.clone())),
            _ => None,
        }
    }

    /// Makes the agent register the node again.
    pub(crate) fn ask_for_registration(&self) {
        self.has_new.store(true, Ordering::SeqCst);
    }

    /// The disks that are still being opened, and have the UUID of one of these open ones. A quick copy must not pass for the
    /// original because that has to rebuild its index.
    pub(crate) fn opening_twins(&self, open: &[wire::DiskReport]) -> Vec<wire::DiskReport> {
        let mut twins = Vec::new();
        for slot in &self.slots {
            let Some(uuid) = slot.found.lock().map(DiskUuid::to_wire) else { continue };
            let name = slot.options.name.to_string();
            if open.iter().any(|disk| disk.uuid == uuid && disk.name != name) {
                twins.push(wire::DiskReport {
                    uuid,
                    name,
                    trouble: DiskTrouble::Opening.into(),
                    ..Default::default()
                });
            }
        }
        twins
    }

    /// Takes the ids that the metadata service gave to the `registered` disks.
    pub(crate) fn assign(&self, registered: &[wire::DiskReport], ids: &[DiskId]) {
        for (report, given) in registered.iter().zip(ids).filter(|(_, id)| id.0 != 0) {
            let Some(slot) = self.named(&report.name) else { continue };
            if let State::Open(store, id) = &mut *slot.state()
                && store.superblock().uuid.to_wire() == report.uuid
            {
                *id = Some(*given);
                *slot.refused_since.lock() = None;
                slot.registered_bytes.store(report.capacity_bytes, Ordering::Relaxed);
            }
        }
    }

    /// Closes the disks that the leader has refused. A disk that may only have moved here is tried again, until its other node
    /// has served it at the same time.
    pub(crate) fn refuse(&self, refusals: &[wire::DiskRefusal], now: Monotonic) {
        for refusal in refusals {
            let Some(slot) = self.named(&refusal.name) else { continue };
            let Some(store) = slot.store() else { continue };
            let refused_for = now.since(*slot.refused_since.lock().get_or_insert(now));
            let served_ago = refusal.served_ms_ago.map(Duration::from_millis);
            let is_copy = served_ago.is_some_and(|ago| ago.saturating_add(HEARTBEAT_DELAY_MAX) < refused_for);
            let reason = refusal.reason.clone();
            if refusal.may_have_moved && !is_copy {
                slot.close(State::Waiting(NotOpen { reason, trouble: DiskTrouble::Refused }));
            } else {
                error!(disk = %slot.options.name, reason, "disk refused and closed: it can be unmounted");
                *slot.refused_since.lock() = None;
                slot.close(State::Refused(store.superblock().uuid, reason));
            }
        }
    }

    fn named(&self, name: &str) -> Option<&Slot<E>> {
        self.slots.iter().find(|slot| slot.options.name.as_str() == name)
    }

    /// Closes the disks with these ids, and opens those again that were closed for an earlier list.
    pub(crate) fn close_retired(&self, retired: &[u32]) {
        for slot in &self.slots {
            let mut state = slot.state();
            match &*state {
                State::Open(store, Some(id)) if retired.contains(&id.0) => {
                    info!(disk = %slot.options.name, "disk is retired and closed: it can be unmounted");
                    *state = State::Retired(*id, store.superblock().uuid);
                    slot.release();
                }
                State::Retired(id, _) if !retired.contains(&id.0) => {
                    *state =
                        State::Waiting(NotOpen { reason: OPENING.to_owned(), trouble: DiskTrouble::Opening });
                }
                _ => {}
            }
        }
    }

    /// Raises the superblocks to the level of the cluster, so that software that does not know this level cannot open
    /// the disks. A disk that fails is tried again with the next call.
    pub(crate) async fn raise_formats(&self, level: Level) {
        join_all(self.slots.iter().map(|slot| slot.raise_format(level))).await;
    }

    /// The state of each disk that is not retired, including the disks that do not serve. An unresponsive disk does not delay the others.
    pub(crate) async fn reports(&self, clock: &E::Clock) -> Vec<wire::DiskReport> {
        join_all(self.slots.iter().map(|slot| slot.report(clock))).await.into_iter().flatten().collect()
    }

    /// Asks for a registration if a file system has grown or shrunk. Only a registration changes the capacity in the map.
    pub(crate) fn note_capacities(&self, reports: &[wire::DiskReport]) {
        for report in reports.iter().filter(|report| report.failure.is_empty() && report.capacity_bytes > 0) {
            let Some(slot) = self.named(&report.name) else { continue };
            let registered = slot.registered_bytes.load(Ordering::Relaxed);
            if report.capacity_bytes.abs_diff(registered) > registered / CAPACITY_CHANGE_PART {
                self.ask_for_registration();
            }
        }
    }

    /// Closes all disks.
    pub(crate) fn close(&self) {
        for slot in &self.slots {
            *slot.state() = State::Closed;
            // The pending request has the disk open.
            drop(slot.question().take());
        }
    }
}

impl<E: DaemonEnv> Slot<E> {
    fn state(&self) -> LockGuard<'_, State<E>> {
        self.state.lock()
    }

    fn question(&self) -> LockGuard<'_, Option<Question>> {
        self.question.lock()
    }

    async fn raise_format(&self, level: Level) {
        let store = match &*self.state() {
            State::Open(store, _) if *self.level() < level => store.clone(),
            _ => return,
        };
        match store.raise_format(level).await {
            Ok(()) => *self.level() = level,
            Err(error) => {
                debug!(disk = %self.options.name, %error, "the superblock cannot be raised to the level of the cluster");
            }
        }
    }

    fn level(&self) -> LockGuard<'_, Level> {
        self.level.lock()
    }

    /// Opens the disk as [`open`](Self::open) does. Until `released_until`, tasks of this node may still have the disk open, so
    /// the attempt is repeated.
    async fn try_open(
        &self,
        env: &E,
        cluster: ClusterId,
        released_until: Monotonic,
    ) -> Result<StoreOf<E>, OpenError> {
        let clock = env.clock();
        let attempt = || self.attempt.lock();
        *attempt() = Some(clock.now());
        self.segments_read.store(0, Ordering::Relaxed);
        let opened = loop {
            match self.open(env, cluster).await {
                Err(error) if error.is_in_use() && clock.now() < released_until => {
                    clock.sleep(REOPEN_INTERVAL).await
                }
                opened => break opened,
            }
        };
        *attempt() = None;
        *self.found.lock() = None;
        opened
    }

    /// Stores the result of an attempt to open the disk.
    fn take(&self, opened: Result<StoreOf<E>, OpenError>) -> Attempt {
        let (mut state, DiskOptions { name, path, .. }) = (self.state(), &self.options);
        if matches!(&*state, State::Closed) {
            return Attempt::Over;
        }
        match opened {
            Ok(store) => {
                info!(disk = %name, path, uuid = %store.superblock().uuid, "disk serves");
                *state = State::Open(store, None);
                *self.level() = Level::FIRST;
                self.is_unreadable.store(false, Ordering::Relaxed);
                Attempt::Serves
            }
            Err(OpenError::Unwanted) => Attempt::Waits,
            // Transfers of this node that hang on a dead disk keep its lock.
            Err(error) if error.is_in_use() && state.is_broken() => Attempt::Waits,
            Err(error) => {
                let why = NotOpen { reason: error.to_string(), trouble: error.trouble() };
                let is_news = !matches!(&*state, State::Waiting(before) if *before == why);
                if is_news && error.may_pass() {
                    warn!(disk = %name, path, error = why.reason, "disk cannot be opened, will be tried again");
                } else if is_news {
                    error!(disk = %name, path, %error, "disk refused");
                }
                *state = State::Waiting(why);
                Attempt::Waits
            }
        }
    }

    /// The store of a disk that is open.
    fn store(&self) -> Option<StoreOf<E>> {
        match &*self.state() {
            State::Open(store, _) => Some(store.clone()),
            _ => None,
        }
    }

    /// Returns when an open disk stays unreadable; or when it takes no writes, and the cause, which lies outside of the disk, has
    /// passed. The back-off grows when the index keeps failing. `None` when the disk is closed already.
    async fn until_to_close(&self, env: &E, retry: Duration, attempts: &mut Retry) -> Option<NotOpen> {
        let (clock, opened) = (env.clock(), env.clock().now());
        let mut is_noted = false;
        let mut was_unreadable = false;
        loop {
            clock.sleep(retry).await;
            let store = self.store()?;
            let StoreReport { failure, trouble, .. } = store.last_report();
            let is_unreadable = self.is_unreadable.load(Ordering::Relaxed);
            if std::mem::replace(&mut was_unreadable, is_unreadable) && is_unreadable {
                warn!(disk = %self.options.name, "disk cannot be read and is closed: it can be unmounted");
                let reason = failure.unwrap_or_else(|| "it cannot be read".to_owned());
                return Some(NotOpen { reason, trouble: DiskTrouble::Broken });
            }
            let now = clock.now();
            if !is_noted && trouble == DiskTrouble::Index {
                is_noted = true;
                if now.since(opened) > REOPEN_PAUSE_MAX {
                    *attempts = Retry::default();
                }
                attempts.fail(now, retry, REOPEN_PAUSE_MAX);
            }
            let has_passed = match trouble {
                DiskTrouble::Index => !attempts.waits(now) && has_index_room(env).await,
                DiskTrouble::ReadOnly => matches!(store.is_read_only().await, Ok(false)),
                _ => false,
            };
            if has_passed {
                let reason = failure.unwrap_or_default();
                info!(disk = %self.options.name, reason, "the cause has passed: the disk is opened anew");
                return Some(NotOpen { reason, trouble });
            }
        }
    }

    /// Closes the disk, if it is open.
    fn close(&self, closed: State<E>) {
        let mut state = self.state();
        if matches!(&*state, State::Open(..)) {
            *state = closed;
            self.release();
        }
    }

    /// Makes the tasks that use the disk for long let go of it.
    fn release(&self) {
        drop(self.question().take());
        self.left.notify_waiters();
    }

    async fn open(&self, env: &E, cluster: ClusterId) -> Result<StoreOf<E>, OpenError> {
        let disk = env.disks().open(&self.options.path).await.map_err(SuperblockError::from)?;
        let opened = self.open_store(env, cluster, disk.clone()).await;
        match opened {
            Err(error @ (OpenError::Superblock(SuperblockError::Storage(_)) | OpenError::Store(_)))
                if matches!(disk.is_read_only().await, Ok(true)) =>
            {
                Err(OpenError::ReadOnly(Box::new(error)))
            }
            opened => opened,
        }
    }

    async fn open_store(
        &self,
        env: &E,
        cluster: ClusterId,
        disk: DiskOf<E>,
    ) -> Result<StoreOf<E>, OpenError> {
        let limit_bytes = self.options.capacity.map(|capacity| capacity.0);
        let superblock = match superblock::inspect(&disk, cluster).await? {
            DiskState::Ours(ours) if self.state().keeps_closed(ours.uuid) => return Err(OpenError::Unwanted),
            DiskState::Ours(superblock) => superblock,
            DiskState::Fresh => {
                let (uuid, salt) = (DiskUuid(env.rng().u128()), env.rng().u64());
                let room = disk.space().await.map_err(SuperblockError::from)?.capacity_bytes;
                let segment_bytes = superblock::segment_bytes(limit_bytes.unwrap_or(u64::MAX).min(room));
                let created = env.clock().wall();
                let superblock = Superblock { cluster, uuid, created, salt, segment_bytes };
                superblock::format(&disk, &superblock).await?;
                info!(disk = %self.options.name, %uuid, segment_bytes, "disk formatted");
                superblock
            }
        };
        *self.found.lock() = Some(superblock.uuid);
        // Another disk may have had this name before. An index that belongs to another disk is rebuilt.
        let index = format!("index-{}", self.options.name);
        let index = open_index(&disk, env.kvs(), &index).await.map_err(OpenError::Index)?;
        let (store, writer) =
            ShardStore::open_counting(disk, index, superblock, limit_bytes, self.limits, &self.segments_read)
                .await?;
        env.spawn().spawn("log", writer);
        Ok(store)
    }

    /// The disk's own report, or the last known one when the disk does not answer in time. The store has no clock, so these
    /// regular questions also let it confirm the end of its log.
    async fn ask(&self, clock: &E::Clock, store: &StoreOf<E>) -> StoreReport {
        store.confirm_end();
        let asked = self.question().take();
        let mut question = asked.unwrap_or_else(|| {
            let store = store.clone();
            Question { since: clock.now(), answer: Box::pin(async move { store.report().await }) }
        });
        if let Ok(report) = clock.timeout(ANSWER_WITHIN, &mut question.answer).await {
            self.is_unreadable.store(report.is_unreadable, Ordering::Relaxed);
            return report;
        }
        let silence = clock.now().since(question.since);
        self.keep(question);
        let mut report = store.last_report();
        if silence >= UNRESPONSIVE_AFTER {
            report.failure.get_or_insert_with(|| {
                report.trouble = DiskTrouble::Broken;
                format!("it has not answered for {} s", silence.as_secs())
            });
        }
        report
    }

    /// Keeps the older of two pending requests, unless the disk was closed.
    fn keep(&self, question: Question) {
        let state = self.state();
        let mut kept = self.question();
        if matches!(&*state, State::Open(..)) && kept.as_ref().is_none_or(|kept| question.since < kept.since)
        {
            *kept = Some(question);
        }
    }

    /// Has the current attempt to open the disk taken so long that the disk must be rebuilding its index?
    fn is_opening(&self, now: Monotonic) -> bool {
        let attempt = *self.attempt.lock();
        attempt.is_some_and(|since| now.since(since) >= ATTEMPT_TOLD_AFTER)
    }

    /// `None` for a retired disk.
    async fn report(&self, clock: &E::Clock) -> Option<wire::DiskReport> {
        let name = self.options.name.to_string();
        let is_opening = self.is_opening(clock.now());
        let segments_read = if is_opening { self.segments_read.load(Ordering::Relaxed) } else { 0 };
        let not_open = |reason: &str, trouble| NotOpen { reason: reason.to_owned(), trouble };
        let serving = match &*self.state() {
            State::Open(store, id) => Ok((store.clone(), *id)),
            State::Opening => Err(not_open(OPENING, DiskTrouble::Opening)),
            // An attempt to open a dead disk may hang.
            state @ State::Waiting(_) if is_opening && (segments_read > 0 || !state.is_broken()) => {
                Err(not_open(OPENING, DiskTrouble::Opening))
            }
            State::Waiting(why) => Err(why.clone()),
            State::Refused(_, reason) => Err(not_open(reason, DiskTrouble::Refused)),
            State::Retired(..) => return None,
            State::Closed => Err(not_open("the node is stopping", DiskTrouble::Unspecified)),
        };
        let (store, id) = match serving {
            Ok(serving) => serving,
            Err(NotOpen { reason: failure, trouble }) => {
                let trouble = trouble.into();
                return Some(wire::DiskReport {
                    name,
                    failure,
                    trouble,
                    segments_read,
                    ..Default::default()
                });
            }
        };
        let report = self.ask(clock, &store).await;
        Some(wire::DiskReport {
            disk: id.map_or(0, |id| id.0),
            uuid: store.superblock().uuid.to_wire(),
            name,
            capacity_bytes: report.capacity_bytes,
            used_bytes: report.used_bytes,
            usable_bytes: Some(report.usable_bytes),
            unused_end_bytes: report.unused_end_bytes,
            shard_bytes_max: Some(store.shard_bytes_max()),
            shards: report.shards,
            failure: report.failure.unwrap_or_default(),
            engine: report.engine,
            damaged_blocks: report.damaged_blocks,
            full: report.full,
            trouble: report.trouble.into(),
            ..Default::default()
        })
    }
}

/// Whether the file system of the indexes has enough room. The answer is yes when the room is unknown.
pub(crate) async fn has_index_room<E: DaemonEnv>(env: &E) -> bool {
    env.volumes().await.first().is_none_or(|volume| is_roomy(volume.space))
}

fn is_roomy(Space { capacity_bytes, available_bytes }: Space) -> bool {
    available_bytes >= (capacity_bytes / INDEX_ROOM_SHARE).min(INDEX_ROOM_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A small file system needs its share free. A large one needs only `INDEX_ROOM_BYTES`.
    #[test]
    fn room_of_indexes() {
        let is_roomy = |capacity_bytes, available_bytes| is_roomy(Space { capacity_bytes, available_bytes });
        let small = INDEX_ROOM_BYTES;
        assert!(is_roomy(small, small / INDEX_ROOM_SHARE) && !is_roomy(small, small / INDEX_ROOM_SHARE - 1));
        let large = INDEX_ROOM_BYTES * INDEX_ROOM_SHARE * 10;
        assert!(is_roomy(large, INDEX_ROOM_BYTES) && !is_roomy(large, INDEX_ROOM_BYTES - 1));
    }

    /// A disk that is invalid or has a newer format needs an operator. An I/O error or a full index may pass.
    #[test]
    fn what_may_pass() {
        let storage = |kind| OpenError::Superblock(SuperblockError::Storage(StorageError::new(kind, "x")));
        assert!(storage(StorageErrorKind::Io).may_pass() && !storage(StorageErrorKind::Invalid).may_pass());
        assert!(!OpenError::Superblock(SuperblockError::NewerVersion { found: 9 }).may_pass());
        assert!(OpenError::Index(StorageError::new(StorageErrorKind::Full, "x")).may_pass());
    }
}
