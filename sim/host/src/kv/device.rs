//! The device of a host's key-value stores. It survives processes, and has the faults that tests set.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use env::{Batch, Space, StorageError, Table, Volume};
use tokio::sync::Notify;

use super::forensic::{DurableKv, ForensicKv};
use super::store::Store;
use super::tables::Tables;
use super::{KvAct, KvBugs, KvDamage, KvFaults, KvFilter, KvWitness, names};
use crate::host::Death;
use crate::rng::Stream;
use crate::world::lock;

/// Size of the file system of the stores.
const VOLUME_BYTES: u64 = 1 << 30;

/// The device below a host's key-value stores. Clones are the same device.
#[derive(Clone)]
pub struct KvDevice(Arc<Device>);

struct Device {
    stream: Stream,
    state: Mutex<State>,
    /// Notifies waiting flushes and reads when they may continue.
    unstuck: Notify,
}

#[derive(Default)]
struct State {
    stores: BTreeMap<String, StoreCell>,
    /// Locked names, with the number of the lock.
    locks: BTreeMap<String, u64>,
    locks_so_far: u64,
    faults: KvFaults,
    bugs: KvBugs,
    filter: Option<KvFilter>,
    witness: Option<KvWitness>,
    full: bool,
    stuck: bool,
    reads_stuck: bool,
    /// The size of the file system, and the bytes of other files on it, if rows take space.
    volume: Option<(u64, u64)>,
    damaged: BTreeMap<String, KvDamage>,
}

/// The cell of a store on the device. Empty if the device was replaced while the store was open.
pub(super) type StoreCell = Arc<Mutex<Option<Store>>>;

/// The lock of a store's name. It is released when it is dropped, or when its process ends.
pub(super) struct NameLock {
    device: KvDevice,
    name: String,
    number: u64,
}

impl KvDevice {
    /// Creates a device without stores. `stream` determines latencies, errors, and the losses of power failures.
    pub(crate) fn new(stream: Stream) -> Self {
        Self(Arc::new(Device { stream, state: Mutex::default(), unstuck: Notify::new() }))
    }

    /// Handles the death of the process that used the device.
    pub(crate) fn owner_died(&self, death: Death) {
        let mut state = lock(&self.0.state);
        state.locks.clear();
        match death {
            Death::Process => {}
            Death::Power => {
                for cell in state.stores.values() {
                    if let Some(store) = lock(cell).as_mut() {
                        store.lose_power(&self.0.stream);
                    }
                }
            }
        }
    }

    /// Sets latencies and error rates.
    pub fn configure(&self, faults: KvFaults) {
        lock(&self.0.state).faults = faults;
    }

    /// Makes the device full, or gives it free space again. While it is full, writes and checkpoints fail with `Full`.
    pub fn set_full(&self, full: bool) {
        lock(&self.0.state).full = full;
    }

    /// Puts the stores on a file system of this size, of which other files take `other_bytes`. From now on its free space follows
    /// the rows. Snapshots take no space, and only [`set_full`](Self::set_full) makes writes fail.
    pub fn set_volume(&self, capacity_bytes: u64, other_bytes: u64) {
        lock(&self.0.state).volume = Some((capacity_bytes, other_bytes));
    }

    /// The bytes of the rows in all stores whose names have this prefix.
    pub fn row_bytes(&self, prefix: &str) -> u64 {
        let of_store = |store: ForensicKv| -> u64 {
            store
                .0
                .all()
                .flat_map(|(_, rows)| rows)
                .map(|(key, value)| (key.len() + value.len()) as u64)
                .sum()
        };
        self.stores()
            .iter()
            .filter(|name| name.starts_with(prefix))
            .filter_map(|name| self.forensic(name))
            .map(of_store)
            .sum()
    }

    /// Damages a store until it is removed.
    pub fn damage(&self, name: &str, damage: KvDamage) {
        lock(&self.0.state).damaged.insert(name.to_owned(), damage);
    }

    /// Makes flushes and checkpoints wait, or lets them continue.
    pub fn set_stuck(&self, stuck: bool) {
        lock(&self.0.state).stuck = stuck;
        if !stuck {
            self.0.unstuck.notify_waiters();
        }
    }

    /// Makes the callers of [`env::Kv::readable`] wait, or lets them continue.
    pub fn set_reads_stuck(&self, stuck: bool) {
        lock(&self.0.state).reads_stuck = stuck;
        self.0.unstuck.notify_waiters();
    }

    /// Sets the planted bugs.
    pub fn set_bugs(&self, bugs: KvBugs) {
        lock(&self.0.state).bugs = bugs;
    }

    /// Sets a filter that can change each batch before it is written. `None` removes the filter.
    pub fn set_filter(&self, filter: Option<KvFilter>) {
        let before = std::mem::replace(&mut lock(&self.0.state).filter, filter);
        drop(before);
    }

    /// Sets a witness that observes the changes of processes. It may read the device.
    pub fn set_witness(&self, witness: KvWitness) {
        let before = lock(&self.0.state).witness.replace(witness);
        drop(before);
    }

    /// Replaces the device with a new, empty one. Processes with an open store get `Io` from then on.
    pub fn wipe(&self) {
        let stores = std::mem::take(&mut lock(&self.0.state).stores);
        for cell in stores.values() {
            let store = lock(cell).take();
            drop(store);
        }
    }

    /// Removes a store. Returns false if a process has it open, or it does not exist.
    pub fn remove_at_rest(&self, name: &str) -> bool {
        self.lock_name(name).is_some_and(|lock| self.remove(&lock))
    }

    /// The names of all stores, in byte order.
    pub fn stores(&self) -> Vec<String> {
        lock(&self.0.state).stores.keys().cloned().collect()
    }

    /// The present content of a store, even if no process is running. `None` if there is no such store.
    pub fn forensic(&self, name: &str) -> Option<ForensicKv> {
        let cell = self.cell(name)?;
        let store = lock(&cell);
        store.as_ref().map(|store| ForensicKv(store.tables().clone()))
    }

    /// The content of a store that certainly survives a power loss at this moment. `None` if there is no such store.
    pub fn durable(&self, name: &str) -> Option<DurableKv> {
        let cell = self.cell(name)?;
        let store = lock(&cell);
        store.as_ref().map(DurableKv::of)
    }

    /// Number of batches that a power loss at this moment could undo. `None` if there is no such store.
    pub fn unflushed(&self, name: &str) -> Option<u64> {
        let cell = self.cell(name)?;
        let store = lock(&cell);
        store.as_ref().map(|store| store.written() - store.durable())
    }

    fn cell(&self, name: &str) -> Option<StoreCell> {
        lock(&self.0.state).stores.get(name).cloned()
    }

    /// Takes the lock of a name; `None` if it is taken.
    pub(super) fn lock_name(&self, name: &str) -> Option<NameLock> {
        let mut state = lock(&self.0.state);
        if state.locks.contains_key(name) {
            return None;
        }
        state.locks_so_far += 1;
        let number = state.locks_so_far;
        state.locks.insert(name.to_owned(), number);
        Some(NameLock { device: self.clone(), name: name.to_owned(), number })
    }

    /// Opens a store with these tables, and creates it if it does not exist. The caller has its lock.
    pub(super) fn open(&self, name: &NameLock, tables: &[Table]) -> StoreCell {
        let make = || Arc::new(Mutex::new(Some(Store::default())));
        let cell = lock(&self.0.state).stores.entry(name.name.clone()).or_insert_with(make).clone();
        if let Some(store) = lock(&cell).as_mut() {
            store.add_tables(tables);
        }
        cell
    }

    /// Adds a store. The caller has its lock.
    pub(super) fn insert(&self, name: &NameLock, tables: Tables) {
        let cell = Arc::new(Mutex::new(Some(Store::with(tables))));
        lock(&self.0.state).stores.insert(name.name.clone(), cell);
    }

    /// Removes a store. The caller has its lock. Returns false if there is no such store.
    pub(super) fn remove(&self, name: &NameLock) -> bool {
        let mut state = lock(&self.0.state);
        state.damaged.remove(&name.name);
        let removed = state.stores.remove(&name.name);
        drop(state);
        removed.is_some()
    }

    /// Checks that this part of the store is not damaged.
    ///
    /// # Errors
    ///
    /// `Corrupt`, if it is damaged.
    pub(super) fn check(&self, name: &str, part: KvDamage) -> Result<(), StorageError> {
        let is_damaged = lock(&self.0.state).damaged.get(name) == Some(&part);
        if is_damaged { Err(names::damaged(name)) } else { Ok(()) }
    }

    pub(super) fn holds(&self, name: &str) -> bool {
        lock(&self.0.state).stores.contains_key(name)
    }

    /// The file system of the stores.
    pub(crate) fn volume(&self) -> Volume {
        let volume = lock(&self.0.state).volume;
        let (capacity_bytes, used_bytes) = volume
            .map_or((VOLUME_BYTES, VOLUME_BYTES / 2), |(capacity, other)| {
                (capacity, other + self.row_bytes("raft") + self.row_bytes("state-"))
            });
        let available_bytes = if self.is_full() { 0 } else { capacity_bytes.saturating_sub(used_bytes) };
        Volume { path: "data".to_owned(), space: Space { capacity_bytes, available_bytes } }
    }

    pub(super) fn is_full(&self) -> bool {
        lock(&self.0.state).full
    }

    pub(super) fn bugs(&self) -> KvBugs {
        lock(&self.0.state).bugs
    }

    /// Informs the witness, if there is one. The caller must not hold any lock.
    pub(super) fn witness(&self, name: &str, act: KvAct<'_>) {
        let witness = lock(&self.0.state).witness.clone();
        if let Some(witness) = witness {
            witness(name, act);
        }
    }

    /// Returns true if flushes of this store have the planted bug, and make nothing durable.
    pub(super) fn flush_lies(&self, name: &str) -> bool {
        let bugs = self.bugs();
        bugs.flush_lies && name.starts_with(bugs.flush_lies_of)
    }

    /// The batch that replaces `batch`, according to the filter.
    pub(super) fn filtered(&self, name: &str, batch: Batch) -> Batch {
        let filter = lock(&self.0.state).filter.clone();
        match filter {
            Some(filter) => filter(name, batch),
            None => batch,
        }
    }

    /// Randomly decides whether a write fails.
    pub(super) fn fails_to_write(&self) -> bool {
        let ppm = lock(&self.0.state).faults.write_error_ppm;
        ppm > 0 && self.0.stream.chance(ppm)
    }

    /// Randomly decides whether a flush fails.
    pub(super) fn fails_to_flush(&self) -> bool {
        let ppm = lock(&self.0.state).faults.flush_error_ppm;
        ppm > 0 && self.0.stream.chance(ppm)
    }

    /// The random duration of the next operation.
    pub(super) fn latency(&self) -> Duration {
        let faults = lock(&self.0.state).faults;
        let stream = &self.0.stream;
        let mut us = stream.between(faults.flush_us.0, faults.flush_us.1);
        if stream.chance(faults.slow_ppm) {
            us = us.saturating_add(stream.between(faults.slow_us.0, faults.slow_us.1));
        }
        Duration::from_micros(us)
    }

    /// Randomly decides whether a checkpoint copies the state at the begin of its call or at the end.
    pub(super) fn copies_early(&self) -> bool {
        self.0.stream.chance(500_000)
    }

    /// Waits while flushes are stuck. Cancelling this has no effect.
    pub(super) async fn wait_unstuck(&self) {
        self.wait_while(|state| state.stuck).await;
    }

    /// Waits while reads are stuck. Cancelling this has no effect.
    pub(super) async fn wait_readable(&self) {
        self.wait_while(|state| state.reads_stuck).await;
    }

    async fn wait_while(&self, is_stuck: fn(&State) -> bool) {
        loop {
            let unstuck = self.0.unstuck.notified();
            if !is_stuck(&lock(&self.0.state)) {
                return;
            }
            unstuck.await;
        }
    }
}

impl NameLock {
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// The number of this lock. Each lock of the device has a different one.
    pub(super) fn number(&self) -> u64 {
        self.number
    }
}

impl Drop for NameLock {
    fn drop(&mut self) {
        let mut state = lock(&self.device.0.state);
        // After the death of a process, another process may already have the lock.
        if state.locks.get(&self.name) == Some(&self.number) {
            state.locks.remove(&self.name);
        }
    }
}
