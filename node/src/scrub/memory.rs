//! When each group was last read on each disk, how far it was searched for orphans, and the progress of the readings that are under way.
//!
//! A store of the node keeps this, so that the scrub continues after a restart. Nothing depends on the store: a group
//! that it does not know is read again. So the store is never flushed. When the store fails, it is closed, and the
//! scrub continues without it. When it is opened again, it gets all changes that it has missed.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use env::{Batch, KeyRange, Kv, Lock, LockGuard, Order, StorageError, Table};
use proto::prost::Message;
use proto::{DiskUuid, GroupId, Timestamp, wire};
use tokio::sync::Notify;
use tracing::warn;

/// The store's name.
pub(crate) const STORE: &str = "scrub";
/// The tables of the store.
pub(crate) const TABLES: &[Table] = &[GROUPS];
const GROUPS: Table = "groups";
/// Rows per read when the store is opened.
const PAGE: usize = 1024;
const KEY_BYTES: usize = 20;

/// The two kinds of readings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    /// Each shard against its checksums.
    Shards,
    /// The shards of each stripe against one another.
    Parity,
}

impl Level {
    /// Both levels.
    pub(crate) const ALL: [Self; 2] = [Self::Shards, Self::Parity];
}

type Rows = BTreeMap<(DiskUuid, GroupId), wire::ScrubRow>;

/// The readings of all groups, in memory and in the store.
#[derive(Debug)]
pub(crate) struct ScrubMemory<K> {
    store: Lock<Option<K>>,
    /// Notified when the store has failed.
    failed: Notify,
    rows: Lock<Rows>,
}

impl<K> Default for ScrubMemory<K> {
    fn default() -> Self {
        Self { store: Lock::default(), failed: Notify::new(), rows: Lock::default() }
    }
}

impl<K: Kv> ScrubMemory<K> {
    /// Loads the rows of the store, and keeps all later changes there. Rows older than `worth` are deleted, since their
    /// disk may be gone for good.
    ///
    /// # Errors
    ///
    /// When the store cannot be read.
    pub(crate) fn open(&self, store: K, now: Timestamp, worth: Duration) -> Result<(), StorageError> {
        let (mut range, mut changes) = (KeyRange::all(), Batch::new());
        let mut there = BTreeSet::new();
        loop {
            let page = store.scan(GROUPS, &range, Order::Ascending, PAGE)?;
            let Some((last, _)) = page.last() else { break };
            range = KeyRange::all().after(last);
            for (key, value) in page {
                let row = parse(&key, &value).filter(|(_, row)| now.since(newest(row)) < worth);
                match row {
                    // A row from a reading since the start is newer.
                    Some((at, row)) => {
                        if let Entry::Vacant(new) = self.rows().entry(at) {
                            new.insert(row);
                            there.insert(at);
                        }
                    }
                    None => changes.delete(GROUPS, key),
                }
            }
        }
        // The lock is held, so that later changes are written after these.
        let mut kept = self.store.lock();
        for ((disk, group), row) in self.rows().iter().filter(|(at, _)| !there.contains(at)) {
            changes.put(GROUPS, key_of(*disk, *group), row.encode_to_vec());
        }
        store.write(changes)?;
        *kept = Some(store);
        Ok(())
    }

    /// Closes the store.
    pub(crate) fn close(&self) {
        self.store.lock().take();
    }

    /// Returns once the store has failed.
    pub(crate) async fn has_failed(&self) {
        self.failed.notified().await;
    }

    /// The progress of a group on this level.
    pub(crate) fn progress(&self, disk: DiskUuid, group: GroupId, level: Level) -> wire::ScrubProgress {
        let mut rows = self.rows();
        rows.get_mut(&(disk, group)).and_then(|row| part(row, level).clone()).unwrap_or_default()
    }

    /// The progress of several groups, which must be in order. Each heartbeat asks for all groups, so none is looked up.
    pub(crate) fn progress_of_all(
        &self,
        disk: DiskUuid,
        groups: &[GroupId],
        level: Level,
    ) -> Vec<wire::ScrubProgress> {
        let mut rows = self.rows();
        let mut rows = rows.range_mut((disk, GroupId(0))..).peekable();
        let progress = |group: &GroupId| {
            while rows.next_if(|(key, _)| **key < (disk, *group)).is_some() {}
            let row = rows.next_if(|(key, _)| **key == (disk, *group));
            row.and_then(|(_, row)| part(row, level).clone()).unwrap_or_default()
        };
        groups.iter().map(progress).collect()
    }

    /// Records the progress of a group on this level.
    pub(crate) fn set(&self, disk: DiskUuid, group: GroupId, level: Level, progress: wire::ScrubProgress) {
        self.change(disk, group, |row| *part(row, level) = Some(progress));
    }

    /// The extents of the group that were granted before this time have been searched for orphans.
    pub(crate) fn searched(&self, disk: DiskUuid, group: GroupId) -> Timestamp {
        Timestamp::from_millis(self.rows().get(&(disk, group)).map_or(0, |row| row.searched_ms))
    }

    /// Records where the next search of the group begins.
    pub(crate) fn set_searched(&self, disk: DiskUuid, group: GroupId, time: Timestamp) {
        if self.searched(disk, group) != time {
            self.change(disk, group, |row| row.searched_ms = time.as_millis());
        }
    }

    fn change(&self, disk: DiskUuid, group: GroupId, change: impl FnOnce(&mut wire::ScrubRow)) {
        let row = {
            let mut rows = self.rows();
            let row = rows.entry((disk, group)).or_default();
            change(row);
            row.encode_to_vec()
        };
        let mut batch = Batch::new();
        batch.put(GROUPS, key_of(disk, group), row);
        self.write(batch);
    }

    /// Forgets groups that the disk does not have any more. `groups` must be in order.
    pub(crate) fn retain(&self, disk: DiskUuid, groups: &[GroupId]) {
        let mut batch = Batch::new();
        let of_disk = (disk, GroupId(0))..=(disk, GroupId(u32::MAX));
        for ((_, group), _) in
            self.rows().extract_if(of_disk, |(_, group), _| groups.binary_search(group).is_err())
        {
            batch.delete(GROUPS, key_of(disk, group));
        }
        if !batch.is_empty() {
            self.write(batch);
        }
    }

    fn write(&self, batch: Batch) {
        let mut store = self.store.lock();
        if let Some(Err(error)) = store.as_ref().map(|store| store.write(batch)) {
            warn!(%error, "the store \"scrub\" has failed: until it is opened anew, a restart forgets what is read");
            store.take();
            self.failed.notify_one();
        }
    }

    fn rows(&self) -> LockGuard<'_, Rows> {
        self.rows.lock()
    }
}

fn part(row: &mut wire::ScrubRow, level: Level) -> &mut Option<wire::ScrubProgress> {
    match level {
        Level::Shards => &mut row.shards,
        Level::Parity => &mut row.parity,
    }
}

/// The time of the newest reading in the row.
fn newest(row: &wire::ScrubRow) -> Timestamp {
    let of = |progress: &wire::ScrubProgress| {
        progress.cursor.as_ref().map_or(0, |cursor| cursor.began_ms).max(progress.read_ms)
    };
    Timestamp::from_millis(row.shards.iter().chain(&row.parity).map(of).fold(row.searched_ms, u64::max))
}

/// The disk in 16 bytes and the group in 4, both big endian.
fn key_of(disk: DiskUuid, group: GroupId) -> Vec<u8> {
    [&disk.0.to_be_bytes()[..], &group.0.to_be_bytes()].concat()
}

fn parse(key: &[u8], value: &[u8]) -> Option<((DiskUuid, GroupId), wire::ScrubRow)> {
    let (disk, group) = key.split_first_chunk::<16>()?;
    let group = group.try_into().ok().filter(|_| key.len() == KEY_BYTES)?;
    let row = wire::ScrubRow::decode(value);
    if let Err(error) = &row {
        warn!(%error, "a row of the store \"scrub\" is not understood: its group is read again");
    }
    Some(((DiskUuid(u128::from_be_bytes(*disk)), GroupId(u32::from_be_bytes(group))), row.ok()?))
}

#[cfg(test)]
mod tests {
    use env::{KvRead, MemoryKv};

    use super::*;

    const DISK: DiskUuid = DiskUuid(7);
    const WORTH: Duration = Duration::from_secs(10);

    fn read_at(read_ms: u64) -> wire::ScrubProgress {
        wire::ScrubProgress { read_ms, ..Default::default() }
    }

    fn open(store: &MemoryKv, now_ms: u64) -> ScrubMemory<MemoryKv> {
        let memory = ScrubMemory::default();
        memory.open(store.clone(), Timestamp::from_millis(now_ms), WORTH).unwrap();
        memory
    }

    /// After a restart, all readings are known again, except rows that are too old or not valid.
    #[test]
    fn restarts_remember() {
        let store = MemoryKv::new(TABLES);
        let memory = open(&store, 0);
        memory.set(DISK, GroupId(1), Level::Shards, read_at(5_000));
        memory.set(DISK, GroupId(1), Level::Parity, read_at(4_000));
        memory.set(DISK, GroupId(2), Level::Shards, read_at(20_000));
        let mut junk = Batch::new();
        junk.put(GROUPS, b"short".to_vec(), b"".to_vec());
        junk.put(GROUPS, key_of(DISK, GroupId(3)), b"\xff\xff".to_vec());
        store.write(junk).unwrap();
        let again = open(&store, 14_000);
        assert_eq!(again.progress(DISK, GroupId(1), Level::Shards).read_ms, 5_000);
        assert_eq!(again.progress(DISK, GroupId(1), Level::Parity).read_ms, 4_000);
        let late = open(&store, 16_000);
        assert_eq!(late.progress(DISK, GroupId(1), Level::Shards), Default::default());
        assert_eq!(late.progress(DISK, GroupId(2), Level::Shards).read_ms, 20_000);
        assert_eq!(store.scan(GROUPS, &KeyRange::all(), Order::Ascending, 9).unwrap().len(), 1);
    }

    /// Readings from the time when the store had failed are in the store once it is opened again.
    #[test]
    fn what_was_missed_is_kept_later() {
        let store = MemoryKv::new(TABLES);
        let memory = ScrubMemory::default();
        memory.set(DISK, GroupId(1), Level::Shards, read_at(5_000));
        memory.open(store.clone(), Timestamp::from_millis(6_000), WORTH).unwrap();
        assert_eq!(open(&store, 6_000).progress(DISK, GroupId(1), Level::Shards).read_ms, 5_000);
    }

    /// Each group gets its own progress, whichever other groups and disks have rows.
    #[test]
    fn many_groups_are_read_at_once() {
        let memory = open(&MemoryKv::new(TABLES), 0);
        for (disk, group) in [(DISK, 1), (DISK, 2), (DISK, 4), (DiskUuid(8), 5)] {
            memory.set(disk, GroupId(group), Level::Shards, read_at(group.into()));
        }
        assert_eq!(
            memory.progress_of_all(DISK, &[2, 3, 4, 5].map(GroupId), Level::Shards),
            [2, 0, 4, 0].map(read_at)
        );
    }

    /// Groups that a disk does not have any more are forgotten, for that disk alone.
    #[test]
    fn what_has_moved_is_forgotten() {
        let store = MemoryKv::new(TABLES);
        let memory = open(&store, 0);
        for (disk, group) in [(DISK, 1), (DISK, 2), (DiskUuid(8), 2)] {
            memory.set(disk, GroupId(group), Level::Shards, read_at(1));
        }
        memory.retain(DISK, &[GroupId(1)]);
        for memory in [&memory, &open(&store, 0)] {
            let read = |disk, group| memory.progress(disk, GroupId(group), Level::Shards).read_ms;
            assert_eq!([read(DISK, 1), read(DISK, 2), read(DiskUuid(8), 2)], [1, 0, 1]);
        }
    }
}
