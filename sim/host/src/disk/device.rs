//! The hardware of a disk, which outlives the processes that use it.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use env::disk::SILENCE_MAX;
use env::{FileName, StorageError, StorageErrorKind};
use tokio::sync::Notify;

use super::faults::{Damage, DiskBugs, DiskCounters, DiskFaults, DiskFilter, DiskTrap, DiskWitness};
use super::forensic::{ForensicDisk, Image};
use super::platters::Platters;
use super::state::{Loss, State, error};
use crate::host::{Death, Host, HostId, HostState};
use crate::rng::{Stream, mix};
use crate::world::{World, lock};

/// The hardware of a disk in a host. It outlives the processes. Clones share the disk.
#[derive(Clone)]
pub struct DiskDevice(pub(super) Arc<Device>);

pub(super) struct Device {
    /// A weak reference, because the host owns the disk.
    host: Weak<HostState>,
    path: String,
    /// Identifies the disk in the trace.
    tag: u64,
    state: Mutex<State>,
    unstuck: Notify,
    latencies: Stream,
    pub(super) failures: Stream,
    deaths: Stream,
}

/// The kind of an operation, which determines its duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pace {
    Transfer,
    Flush,
}

impl DiskDevice {
    pub(crate) fn new(host: Host, path: &str, capacity_bytes: u64, stream: Stream) -> Self {
        Self::with_state(Arc::downgrade(&host.0), path, State::new(capacity_bytes), &stream)
    }

    /// A disk without a machine.
    pub(super) fn alone(path: &str, state: State) -> Self {
        Self::with_state(Weak::new(), path, state, &Stream::new(0))
    }

    fn with_state(host: Weak<HostState>, path: &str, state: State, stream: &Stream) -> Self {
        let tag = path.bytes().fold(0, |tag, byte| mix(tag ^ u64::from(byte)));
        Self(Arc::new(Device {
            host,
            path: path.to_owned(),
            tag,
            state: Mutex::new(state),
            unstuck: Notify::new(),
            latencies: stream.fork("latencies"),
            failures: stream.fork("failures"),
            deaths: stream.fork("deaths"),
        }))
    }

    /// The process that had the disk open has died. The disk is free. After a power loss, it has all flushed data and a part of
    /// the rest.
    pub(crate) fn owner_died(&self, death: Death) {
        let loss = self.with(|state| state.owner_died(death, &self.0.deaths));
        if death == Death::Power {
            self.report(loss);
        }
    }

    fn report(&self, Loss { sectors, names }: Loss) {
        let numbers = [sectors.kept, sectors.lost, names.kept, names.lost];
        self.event("disk.power-loss", &numbers, || {
            format!(
                "of what was not flushed, {} sectors and {} changes of names are lost, {} and {} are there",
                sectors.lost, names.lost, sectors.kept, names.kept
            )
        });
        self.probe(sectors.lost > 0, "disk: a power loss took content that was not flushed");
        self.probe(
            sectors.lost > 0 && sectors.kept > 0,
            "disk: a power loss tore content that was not flushed",
        );
        self.probe(names.lost > 0, "disk: a power loss undid changes of names");
        self.probe(names.lost > 0 && names.kept > 0, "disk: a power loss undid some changes of names");
    }

    /// Removes the disk permanently. Its operations fail, and its data is lost.
    pub(crate) fn remove(&self) {
        self.with(|state| {
            state.removed = true;
            state.stuck = false;
            state.empty();
        });
        self.event("disk.removed", &[], String::new);
        self.0.unstuck.notify_waiters();
    }

    /// Fills this empty disk with the contents of `other`.
    pub(crate) fn become_copy(&self, other: &Self) {
        let content = other.with(|state| state.copy());
        self.with(|state| *state = content);
    }

    /// From now on, reads, writes and flushes take the time of a hard disk, in addition to their latencies. Each byte stands for
    /// `scale` bytes.
    pub fn make_hard_disk(&self, scale: u64) {
        self.with(|state| state.platters = Some(Platters::new(scale)));
    }

    /// From now on, the disk says that it is a solid-state disk. Its times stay the same.
    pub fn make_solid(&self) {
        self.with(|state| state.is_solid = true);
    }

    /// From now on, pages of zeros take no memory of the simulator. Writes take more of its time.
    pub fn make_sparse(&self) {
        self.with(|state| state.is_sparse = true);
    }

    /// Sets the delays and error rates.
    pub fn configure(&self, faults: DiskFaults) {
        self.with(|state| state.faults = faults);
    }

    /// Sets the planted bugs.
    pub fn set_bugs(&self, bugs: DiskBugs) {
        self.with(|state| state.bugs = bugs);
    }

    /// Sets a filter that can change each write. `None` removes the filter.
    pub fn set_filter(&self, filter: Option<DiskFilter>) {
        let before = self.with(|state| std::mem::replace(&mut state.filter, filter));
        drop(before);
    }

    /// Sets a witness that observes each requested write. It may read the disk.
    pub fn set_witness(&self, witness: DiskWitness) {
        let before = self.with(|state| state.witness.replace(witness));
        drop(before);
    }

    /// Sets a trap that may strike single calls.
    pub fn set_trap(&self, trap: DiskTrap) {
        let before = self.with(|state| state.trap.replace(trap));
        drop(before);
    }

    /// Returns the transfers to execute for a requested write, after the witness has seen it.
    pub(super) fn passed(&self, name: &FileName, transfers: Vec<(u64, Bytes)>) -> Vec<(u64, Bytes)> {
        let (witness, filter) = self.with(|state| (state.witness.clone(), state.filter.clone()));
        if let Some(witness) = witness {
            transfers.iter().for_each(|(offset, data)| witness(name, *offset, data));
        }
        let Some(filter) = filter else { return transfers };
        let one = |(offset, data)| filter(name, offset, data).map(|data| (offset, data));
        transfers.into_iter().filter_map(one).collect()
    }

    /// Makes the disk absent, or present again. While it is absent, all operations fail with `Io`, and a flush that
    /// fails for this reason loses its data.
    pub fn set_gone(&self, gone: bool) {
        self.with(|state| state.gone = gone);
        self.event("disk.gone", &[u64::from(gone)], || gone.to_string());
    }

    /// Makes all operations with this name fail, for example `disk.rename`.
    pub fn fail(&self, what: &'static str) {
        self.with(|state| state.failing.insert(what));
    }

    /// Ends all failures set by [`fail`](Self::fail).
    pub fn heal(&self) {
        self.with(|state| state.failing.clear());
    }

    /// Makes the file system read-only, or writable again. Sessions that were opened while it was read-only can never
    /// write.
    pub fn set_read_only(&self, read_only: bool) {
        self.with(|state| state.read_only = read_only);
        self.event("disk.read-only", &[u64::from(read_only)], || read_only.to_string());
    }

    /// Makes the disk stuck, or responsive again. Operations wait while it is stuck, and fail after a timeout.
    pub fn set_stuck(&self, stuck: bool) {
        self.with(|state| (state.stuck, state.silent_since) = (stuck, None));
        self.event("disk.stuck", &[u64::from(stuck)], || stuck.to_string());
        self.0.unstuck.notify_waiters();
    }

    /// Changes the capacity. Space that is already reserved stays reserved, even if it exceeds the new capacity.
    pub fn set_capacity(&self, capacity_bytes: u64) {
        self.with(|state| state.capacity_bytes = capacity_bytes);
        self.event("disk.capacity", &[capacity_bytes], || format!("{capacity_bytes} bytes"));
    }

    /// The size of the file system.
    pub fn capacity_bytes(&self) -> u64 {
        self.with(|state| state.capacity_bytes)
    }

    /// From now on, other files use this much of its space. They are not visible otherwise.
    pub fn set_occupied(&self, occupied_bytes: u64) {
        self.with(|state| state.occupied_bytes = occupied_bytes);
        self.event("disk.occupied", &[occupied_bytes], || format!("{occupied_bytes} bytes"));
    }

    /// The space that other files use.
    pub fn occupied_bytes(&self) -> u64 {
        self.with(|state| state.occupied_bytes)
    }

    /// Names and lengths of the files, as processes see them.
    pub fn files(&self) -> Vec<(FileName, u64)> {
        self.with(|state| state.listed())
    }

    /// The error for opening an absent disk. The cause may be in the device, its mount, or the host.
    pub(super) fn absence(&self) -> StorageError {
        let failed = |kind| error(kind, format!("{} cannot be opened", self.path()));
        match self.0.failures.below(4) {
            0 => failed(StorageErrorKind::NotFound),
            1 => failed(StorageErrorKind::Busy),
            2 => failed(StorageErrorKind::Io)
                .because(std::io::Error::from(std::io::ErrorKind::PermissionDenied)),
            _ => failed(StorageErrorKind::Io),
        }
    }

    /// Returns true if a file with this name exists.
    pub fn has(&self, name: &FileName) -> bool {
        self.with(|state| state.names.get(name).is_some())
    }

    /// Returns true if the disk is absent or removed.
    pub fn is_gone(&self) -> bool {
        self.with(|state| state.gone || state.removed)
    }

    /// Returns true if the file and its present content before offset `end` would survive a power loss.
    pub fn is_durable_to(&self, name: &FileName, end: u64) -> bool {
        self.with(|state| state.is_durable_to(name, end))
    }

    /// Returns true if a file with this name and with flushed content would survive a power loss. It may be another
    /// flushed file that is about to replace the present one. `None` if there is no such file now.
    pub fn survives(&self, name: &FileName) -> Option<bool> {
        self.with(|state| state.survives(name))
    }

    /// Number of name changes by dead processes that a power loss may still undo.
    pub fn inherited(&self) -> usize {
        self.with(|state| state.names.inherited())
    }

    /// Damages a file at rest, whether it was flushed or not. Returns false if the damage would affect nothing.
    pub fn damage(&self, name: &FileName, damage: Damage) -> bool {
        let done = self.with(|state| state.damage(name, &damage));
        self.event("disk.damage", &[u64::from(done)], || format!("{name}: {damage:?}: {done}"));
        done
    }

    /// A number that stays the same only while the files that processes see do not change.
    pub fn revision(&self) -> u64 {
        self.with(|state| state.revision)
    }

    /// Returns true if both are the same disk.
    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Returns true if the disk was removed permanently.
    pub fn is_removed(&self) -> bool {
        self.with(|state| state.removed)
    }

    /// Returns true if the disk was ever damaged at rest.
    pub fn was_damaged(&self) -> bool {
        self.with(|state| state.defects > 0)
    }

    /// The present contents for checkers, without latency, errors or an owner, even if the host is down.
    pub fn forensic(&self) -> ForensicDisk {
        ForensicDisk::new(self.clone(), Image::Volatile)
    }

    /// The contents that certainly survive a power loss at this moment, for checkers.
    pub fn durable(&self) -> ForensicDisk {
        ForensicDisk::new(self.clone(), Image::Durable)
    }

    /// A disk without a machine with the same content. Changes to it do not affect the original.
    #[must_use]
    pub fn copy(&self) -> Self {
        Self::alone(&self.0.path, self.with(|state| state.copy()))
    }

    /// The counters of all operations.
    pub fn counters(&self) -> DiskCounters {
        self.with(|state| state.counters)
    }

    /// The path at which the disk is mounted.
    pub fn path(&self) -> &str {
        &self.0.path
    }

    /// Accesses the state. `work` must not wake tasks or wait.
    pub(super) fn with<T>(&self, work: impl FnOnce(&mut State) -> T) -> T {
        work(&mut lock(&self.0.state))
    }

    pub(super) fn latency(&self, pace: Pace) -> Duration {
        let faults = self.with(|state| state.faults);
        let stream = &self.0.latencies;
        let draw = |(low, high): (u64, u64)| stream.between(low, high);
        let usual = draw(match pace {
            Pace::Transfer => faults.latency_us,
            Pace::Flush => faults.flush_us,
        });
        let more = if stream.chance(faults.slow_ppm) { draw(faults.slow_us) } else { 0 };
        Duration::from_micros(usual.saturating_add(more))
    }

    /// The time at which waiting operations fail; `None` while the disk answers.
    pub(super) fn silent_until(&self, now: Duration) -> Option<Duration> {
        self.with(|state| {
            let since = state.stuck.then(|| *state.silent_since.get_or_insert(now))?;
            Some(since.saturating_add(SILENCE_MAX))
        })
    }

    /// Waits until the disk responds.
    pub(super) async fn unstuck(&self) {
        loop {
            let notified = self.0.unstuck.notified();
            if !self.with(|state| state.stuck) {
                return;
            }
            notified.await;
        }
    }

    fn world(&self) -> Option<(World, HostId)> {
        let host = self.0.host.upgrade()?;
        Some((host.world().clone(), host.id()))
    }

    pub(super) fn probe(&self, reached: bool, name: &'static str) {
        if reached && let Some((world, _)) = self.world() {
            world.probe(name);
        }
    }

    pub(super) fn event(&self, what: &'static str, numbers: &[u64], story: impl FnOnce() -> String) {
        let Some((world, host)) = self.world() else { return };
        let mut all = [self.0.tag, 0, 0, 0, 0, 0];
        for (slot, number) in all[1..].iter_mut().zip(numbers) {
            *slot = *number;
        }
        world.event(Some(host), what, &all[..=numbers.len().min(5)], || {
            format!("{} {}", self.0.path, story())
        });
    }
}
