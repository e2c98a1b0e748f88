//! The state of a disk: files, names, space, and the changes in progress.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::Duration;

use bytes::Bytes;
use env::buf::ALIGN_BYTES;
use env::{FileName, Priority, Space, StorageError, StorageErrorKind};

use super::content::{Content, Settled, Survival, in_pages};
use super::faults::{Damage, DiskBugs, DiskCounters, DiskFaults, DiskFilter, DiskTrap, DiskWitness};
use super::names::{FileNumber, Names};
use super::platters::Platters;
use super::session::Session;
use crate::host::Death;
use crate::rng::Stream;

pub(super) type Result<T> = std::result::Result<T, StorageError>;

pub(super) fn error(kind: StorageErrorKind, what: impl Into<String>) -> StorageError {
    StorageError::new(kind, what)
}

/// A requested change that the device has not made yet. It can take place even if its caller no longer waits
/// for it.
#[derive(Clone, Debug)]
pub(super) enum Change {
    Write { file: FileNumber, transfers: Vec<(u64, Bytes)> },
    Create { name: FileName, bytes: u64 },
    Rename { from: FileName, to: FileName },
    Remove { name: FileName },
}

#[derive(Clone, Debug)]
struct File {
    content: Content,
    /// Number of handles that the living process has open.
    handles: u64,
    /// Space that the file uses. 0 once it has neither a name nor a handle.
    used_bytes: u64,
}

/// The amounts of data that survived and that were lost.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Loss {
    pub(super) sectors: Settled,
    pub(super) names: Settled,
}

/// The state of a disk, as described in the module.
#[derive(Default)]
pub(super) struct State {
    pub(super) capacity_bytes: u64,
    pub(super) occupied_bytes: u64,
    pub(super) faults: DiskFaults,
    /// Only a hard disk has them.
    pub(super) platters: Option<Platters>,
    /// The disk tells its owner that it does not rotate.
    pub(super) is_solid: bool,
    /// The end of the last transfer; `None` after a flush.
    pub(super) head: Option<(FileNumber, u64)>,
    /// Pages of zeros take no memory.
    pub(super) is_sparse: bool,
    pub(super) bugs: DiskBugs,
    pub(super) filter: Option<DiskFilter>,
    pub(super) witness: Option<DiskWitness>,
    pub(super) trap: Option<DiskTrap>,
    /// The priority of the last batch of writes.
    pub(super) write_priority: Option<Priority>,
    pub(super) counters: DiskCounters,
    pub(super) gone: bool,
    /// Names of the operations that fail.
    pub(super) failing: BTreeSet<&'static str>,
    pub(super) read_only: bool,
    /// The number of times that anything was damaged at rest, even if it has been overwritten since.
    pub(super) defects: u64,
    /// Rises whenever the files that processes see may have changed.
    pub(super) revision: u64,
    pub(super) removed: bool,
    pub(super) stuck: bool,
    /// The time at which an operation first found the disk stuck.
    pub(super) silent_since: Option<Duration>,
    pub(super) owner: Weak<Session>,
    pub(super) names: Names,
    /// Number of owners that have died. Handles of earlier owners are invalid.
    pub(super) deaths: u64,
    files: BTreeMap<FileNumber, File>,
    next_file: FileNumber,
    used_bytes: u64,
    under_way: BTreeMap<u64, Change>,
    next_change: u64,
}

impl State {
    /// An empty disk.
    pub(super) fn new(capacity_bytes: u64) -> Self {
        Self { capacity_bytes, ..Self::default() }
    }

    /// Fails if the device is absent.
    pub(super) fn check(&self) -> Result<()> {
        if self.gone || self.removed {
            return Err(error(StorageErrorKind::Io, "the device is gone"));
        }
        Ok(())
    }

    /// Fails if operations with this name are set to fail.
    pub(super) fn allows(&self, what: &'static str) -> Result<()> {
        if self.failing.contains(what) {
            return Err(error(StorageErrorKind::Io, "it was told to fail"));
        }
        Ok(())
    }

    /// Fails if the file system is read-only.
    pub(super) fn check_writable(&self) -> Result<()> {
        if self.read_only {
            let cause = std::io::Error::from(std::io::ErrorKind::ReadOnlyFilesystem);
            return Err(error(StorageErrorKind::Io, "nothing can be changed").because(cause));
        }
        Ok(())
    }

    pub(super) fn space(&self) -> Space {
        let taken_bytes = self.used_bytes.saturating_add(self.occupied_bytes);
        let available_bytes = self.capacity_bytes.saturating_sub(taken_bytes);
        Space { capacity_bytes: self.capacity_bytes, available_bytes }
    }

    pub(super) fn named(&self, name: &FileName) -> Result<FileNumber> {
        self.names.get(name).ok_or_else(|| error(StorageErrorKind::NotFound, "there is no such file"))
    }

    pub(super) fn content(&mut self, file: FileNumber) -> Result<&mut Content> {
        let there = self.files.get_mut(&file).map(|file| &mut file.content);
        there.ok_or_else(|| error(StorageErrorKind::Io, "the file is gone with its disk"))
    }

    /// A copy of the contents, for experiments of checkers.
    pub(super) fn copy(&self) -> Self {
        Self {
            capacity_bytes: self.capacity_bytes,
            occupied_bytes: self.occupied_bytes,
            names: self.names.clone(),
            files: self.files.clone(),
            next_file: self.next_file,
            used_bytes: self.used_bytes,
            ..Self::default()
        }
    }

    /// Returns true if the file and its present content before `end` would survive a power loss.
    pub(super) fn is_durable_to(&self, name: &FileName, end: u64) -> bool {
        let file = self.names.get(name).and_then(|file| self.files.get(&file));
        self.names.is_durable(name) && file.is_some_and(|file| file.content.is_durable_to(end))
    }

    /// Returns true if a file with this name and with flushed content would certainly survive a power loss. `None` if
    /// there is no such file now.
    pub(super) fn survives(&self, name: &FileName) -> Option<bool> {
        self.names.get(name)?;
        let is_clean = |file: &FileNumber| self.files.get(file).is_some_and(|file| file.content.is_clean());
        Some(self.names.holders(name).is_some_and(|holders| holders.iter().all(is_clean)))
    }

    /// Names and lengths of all files.
    pub(super) fn listed(&self) -> Vec<(FileName, u64)> {
        let len = |file| self.files.get(&file).map_or(0, |file| file.content.len());
        self.names.list().map(|(name, file)| (name.clone(), len(file))).collect()
    }

    /// Counts a handle of the file. Has no effect if the file no longer exists.
    pub(super) fn opened(&mut self, file: FileNumber) {
        if let Some(there) = self.files.get_mut(&file) {
            there.handles += 1;
        }
    }

    /// Removes a handle of the file.
    pub(super) fn closed(&mut self, file: FileNumber, deaths: u64) {
        if deaths == self.deaths
            && let Some(there) = self.files.get_mut(&file)
        {
            there.handles = there.handles.saturating_sub(1);
            self.tidy(file);
        }
    }

    /// Updates the used space, and removes the file when it has no name and is not open.
    fn tidy(&mut self, file: FileNumber) {
        let Some(there) = self.files.get_mut(&file) else { return };
        let in_use = there.handles > 0 || self.names.name_of(file).is_some();
        let used = if in_use { in_pages(there.content.len()) } else { 0 };
        self.used_bytes = self.used_bytes.saturating_sub(there.used_bytes).saturating_add(used);
        there.used_bytes = used;
        if !in_use && !self.names.may_name(file) {
            self.files.remove(&file);
        }
    }

    /// Accepts a change. [`apply`](Self::apply) executes it later.
    pub(super) fn take_on(&mut self, change: Change) -> u64 {
        self.next_change += 1;
        self.under_way.insert(self.next_change, change);
        self.next_change
    }

    /// Removes an accepted change that was neither executed nor cancelled.
    pub(super) fn take_back(&mut self, number: u64) -> Option<Change> {
        self.under_way.remove(&number)
    }

    /// Executes a change. Returns the file that it created or changed.
    pub(super) fn apply(&mut self, change: Change) -> Result<FileNumber> {
        self.check()?;
        self.revision += 1;
        match change {
            Change::Write { file, transfers } => {
                for (offset, data) in transfers {
                    self.write(file, offset, &data)?;
                }
                Ok(file)
            }
            Change::Create { name, bytes } => self.create(name, bytes),
            Change::Rename { from, to } => {
                let file = self.named(&from)?;
                if let Some(replaced) = self.names.put(to, file) {
                    self.tidy(replaced);
                }
                Ok(file)
            }
            Change::Remove { name } => {
                let file = self.named(&name)?;
                self.names.remove(&name);
                self.tidy(file);
                Ok(file)
            }
        }
    }

    fn create(&mut self, name: FileName, bytes: u64) -> Result<FileNumber> {
        if self.names.get(&name).is_some() {
            return Err(error(StorageErrorKind::AlreadyExists, "there is such a file"));
        }
        if in_pages(bytes) > self.space().available_bytes {
            return Err(error(StorageErrorKind::Full, format!("no room for {bytes} bytes")));
        }
        self.next_file += 1;
        let file = self.next_file;
        self.files.insert(file, File { content: Content::new(bytes), handles: 0, used_bytes: 0 });
        self.names.put(name, file);
        self.tidy(file);
        Ok(file)
    }

    fn write(&mut self, file: FileNumber, offset: u64, data: &Bytes) -> Result<()> {
        if data.is_empty() {
            return Ok(());
        }
        let (available, is_sparse) = (self.space().available_bytes, self.is_sparse);
        let content = self.content(file)?;
        let end = offset.saturating_add(data.len() as u64);
        let more = in_pages(end).saturating_sub(in_pages(content.len()));
        if more > available {
            return Err(error(
                StorageErrorKind::Full,
                format!("no room for {more} bytes beyond the file's end"),
            ));
        }
        if is_sparse {
            content.write_sparse(offset, data);
        } else {
            content.write(offset, data);
        }
        self.counters.writes += 1;
        self.counters.bytes_written += data.len() as u64;
        if more > 0 {
            self.tidy(file);
        }
        Ok(())
    }

    /// Executes a change completely, partly, or not at all.
    pub(super) fn apply_partly(&mut self, change: Change, stream: &Stream) {
        let part = match change {
            Change::Write { file, transfers } => {
                let torn = transfers.into_iter().map(|(offset, data)| (offset, torn(&data, stream)));
                Change::Write { file, transfers: torn.collect() }
            }
            names if stream.chance(500_000) => names,
            _ => return,
        };
        // An error has the same effect as a change that was not executed.
        drop(self.apply(part));
    }

    /// Handles the death of the owner. Changes in progress are executed completely, partly, or not at all.
    pub(super) fn owner_died(&mut self, death: Death, stream: &Stream) -> Loss {
        self.owner = Weak::new();
        self.deaths += 1;
        for change in std::mem::take(&mut self.under_way).into_values() {
            self.apply_partly(change, stream);
        }
        self.names.bequeath();
        let loss = if death == Death::Power { self.lose_power(stream) } else { Loss::default() };
        self.files.values_mut().for_each(|file| file.handles = 0);
        self.tidy_all();
        loss
    }

    fn tidy_all(&mut self) {
        self.revision += 1;
        let all: Vec<FileNumber> = self.files.keys().copied().collect();
        all.into_iter().for_each(|file| self.tidy(file));
    }

    /// Simulates a power loss in which all unflushed data is lost.
    pub(super) fn lose_unflushed(&mut self) {
        self.names.lose_unflushed();
        for file in self.files.values_mut() {
            file.content.lose_power(Survival::Nothing, &Stream::new(0));
        }
        self.tidy_all();
    }

    /// Gives a file this content, which is durable at once. All names become durable, too.
    pub(super) fn plant(&mut self, name: FileName, content: Content) -> Result<()> {
        let file = self.named(&name).or_else(|_| self.create(name, 0))?;
        *self.content(file)? = content;
        self.tidy(file);
        self.settle_names();
        Ok(())
    }

    /// Removes a file. All names become durable.
    pub(super) fn lose(&mut self, name: &FileName) {
        self.names.remove(name);
        self.settle_names();
    }

    fn settle_names(&mut self) {
        let began = self.names.begin_flush();
        self.end_name_flush(began, None);
    }

    fn lose_power(&mut self, stream: &Stream) -> Loss {
        let (names, _) = self.names.lose_power(stream);
        let survival = Survival::draw(stream);
        let mut sectors = Settled::default();
        for file in self.files.values_mut().filter(|file| !file.content.is_clean()) {
            sectors = sectors.plus(file.content.lose_power(survival, stream));
        }
        Loss { sectors, names }
    }

    /// Ends a flush of names.
    pub(super) fn end_name_flush(&mut self, began: u64, failed: Option<&Stream>) {
        self.revision += 1;
        let passes_over_inherited = self.bugs.inherited_flush_lies;
        for file in self.names.end_flush(began, failed, passes_over_inherited) {
            self.tidy(file);
        }
    }

    /// Damages content at rest. Returns false if there is no such content.
    pub(super) fn damage(&mut self, name: &FileName, damage: &Damage) -> bool {
        let is_done = self.try_damage(name, damage).is_some();
        self.defects += u64::from(is_done);
        self.revision += 1;
        is_done
    }

    fn try_damage(&mut self, name: &FileName, damage: &Damage) -> Option<()> {
        let source = match damage {
            Damage::Misdirected { bytes, from, from_offset, .. } => {
                let content = self.named(from).and_then(|from| self.content(from)).ok()?;
                content.copy(&content.clip(*from_offset, *bytes))
            }
            _ => Vec::new(),
        };
        let content = self.named(name).and_then(|file| self.content(file)).ok()?;
        let (offset, bytes) = match damage {
            Damage::Flip { offset, .. } => (*offset, 1),
            Damage::Zero { offset, bytes }
            | Damage::Unreadable { offset, bytes }
            | Damage::StaleOnce { offset, bytes } => (*offset, *bytes),
            Damage::Misdirected { offset, .. } => (*offset, source.len() as u64),
        };
        let range = content.clip(offset, bytes);
        if range.is_empty() || matches!(damage, Damage::Flip { mask: 0, .. }) {
            return None;
        }
        match damage {
            Damage::Flip { mask, .. } => content.edit(&range, |_, byte| *byte ^= mask),
            Damage::Zero { .. } => content.edit(&range, |_, byte| *byte = 0),
            Damage::Unreadable { .. } => content.spoil(&range),
            Damage::Misdirected { .. } => content.edit(&range, |at, byte| {
                let index = usize::try_from(at - offset).unwrap_or(usize::MAX);
                *byte = source.get(index).copied().unwrap_or(*byte);
            }),
            Damage::StaleOnce { .. } => content.make_stale(range),
        }
        Some(())
    }

    /// Removes all files.
    pub(super) fn empty(&mut self) {
        self.revision += 1;
        self.names = Names::default();
        self.files.clear();
        self.under_way.clear();
        self.used_bytes = 0;
    }
}

/// The first pages of `data`: none, some or all.
fn torn(data: &Bytes, stream: &Stream) -> Bytes {
    let pages = data.len() / ALIGN_BYTES;
    let kept = match stream.below(3) {
        0 => 0,
        1 => pages,
        _ => stream.index(pages + 1),
    };
    data.slice(..kept * ALIGN_BYTES)
}
