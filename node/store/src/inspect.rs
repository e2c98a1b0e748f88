//! Finds damage in the log of a disk, for operators who examine the disk.
//!
//! Every segment of the log is scanned from record to record. Each record names the one before it, a sealed segment
//! ends with its seal, and the end of the whole log is known. Anything else is damage.
//!
//! The loss is unknown, since a record that cannot be read does not say what it was. It may have been obsolete. The
//! bytes of shards are checked by [`ShardStore::read`](super::ShardStore::read), not here.

use env::{Disk, Kv, Priority, StorageErrorKind};

use super::compact::tombstones;
use super::index::{Position, SegmentState};
use super::offline::OfflineReader;
use super::record::{Body, PAGE_BYTES, Record, SegmentId};
use super::scan::{PageContent, Scan, read_header};
use crate::StoreError;
use crate::shard::RecordPlace;

const PAGE: u64 = PAGE_BYTES as u64;

/// A damaged part of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDamage {
    /// Where the damage is.
    pub place: RecordPlace,
    /// A description of the damage.
    pub problem: String,
    /// The damage is at the end of the log. Either the power failed while this record was written, and it was never
    /// acknowledged, or it was damaged later. Without an index the two cannot be distinguished.
    pub is_torn_end: bool,
}

/// The scan of one segment.
struct Walk {
    segment: SegmentId,
    incarnation: u64,
    /// The end of the log, if it is in this segment.
    end: Option<u64>,
    found: Vec<LogDamage>,
}

impl<D: Disk, K: Kv> OfflineReader<D, K> {
    /// Segments that are part of the log.
    pub fn segments(&self) -> usize {
        self.inner.index.segments().values().filter(|row| row.state != SegmentState::Free).count()
    }

    /// Looks for damage in all segments, and calls `walked` after each segment.
    ///
    /// # Errors
    ///
    /// `Busy`. An unreadable segment is not an error but part of the result.
    pub async fn log_damage(&self, mut walked: impl FnMut()) -> Result<Vec<LogDamage>, StoreError> {
        let position = self.inner.index.position();
        let mut all = Vec::new();
        for (&segment, &row) in self.inner.index.segments().iter() {
            if row.state == SegmentState::Free {
                continue;
            }
            let ends_here = |position: &Position| position.segment == segment;
            let end = position.filter(ends_here).map(|position| position.end);
            let mut walk = Walk { segment, incarnation: row.incarnation, end, found: Vec::new() };
            self.walk(&mut walk).await?;
            all.append(&mut walk.found);
            walked();
        }
        Ok(all)
    }

    fn is_unwritten(&self) -> bool {
        self.inner.index.position().is_none_or(|position| position.sequence == 0)
    }

    async fn walk(&self, walk: &mut Walk) -> Result<(), StoreError> {
        let (identity, segment_bytes) = (self.inner.identity, self.inner.segment_bytes);
        let file = match self.inner.file(walk.segment).await {
            Ok(file) => file,
            // The first segment of a log without records is created only when a store opens the disk for writing.
            Err(error) if error.kind() == StorageErrorKind::NotFound && self.is_unwritten() => return Ok(()),
            Err(error) => {
                walk.damaged(0, segment_bytes, format!("it cannot be opened: {error}"));
                return Ok(());
            }
        };
        if let Err(problem) = read_header(&file, &identity, walk.segment).await? {
            walk.damaged(0, PAGE, format!("the segment's header: {problem}"));
        }
        let at = (walk.segment, walk.incarnation);
        let mut scan = Scan::new(file.clone(), identity, at, segment_bytes, Priority::Scrub);
        let (mut offset, mut last) = (PAGE, None);
        let end = walk.end.unwrap_or(segment_bytes);
        while offset < end {
            let record = match scan.record_at(offset).await? {
                PageContent::Record(record) if last.is_none_or(|last| record.previous == last) => record,
                PageContent::Newer(problem) => {
                    walk.damaged(offset, end - offset, problem);
                    return Ok(());
                }
                PageContent::Record(_) | PageContent::Nothing => {
                    let is_later = |sequence| last.is_none_or(|last| sequence > last);
                    let next = scan.find(offset, end, |record| is_later(record.sequence)).await?;
                    let next_at = next.as_ref().map_or(end, |record| record.place.offset);
                    walk.damaged(offset, next_at - offset, "no record can be read here".to_owned());
                    let Some(record) = next else { return Ok(()) };
                    record
                }
            };
            if let Body::Tombstones { count, payload_crc } = &record.body
                && tombstones(&scan, &record, *count, *payload_crc).await?.is_none()
            {
                walk.damaged(record.place.offset, record.bytes(), "its deletions cannot be read".to_owned());
            }
            if matches!(record.body, Body::Seal { .. }) {
                return Ok(());
            }
            (offset, last) = (record.end(), Some(record.sequence));
        }
        if let Some(end) = walk.end
            && let Some(last) = self.inner.index.position().map(|position| position.sequence)
            // A damaged page may hide newer records behind it.
            && let Some(record) = scan.find(end, segment_bytes, |record| record.sequence > last).await?
        {
            walk.torn_end(&record);
        }
        Ok(())
    }
}

impl Walk {
    fn damaged(&mut self, offset: u64, bytes: u64, problem: String) {
        let place = RecordPlace::new(self.segment, offset, bytes);
        self.found.push(LogDamage { place, problem, is_torn_end: false });
    }

    fn torn_end(&mut self, record: &Record) {
        let place = RecordPlace::new(self.segment, record.place.offset, record.bytes());
        let what = match &record.body {
            Body::Shard(meta) => format!("shard {}", meta.name),
            Body::Pack(shards) => {
                let names: Vec<String> = shards.iter().map(|meta| format!("shard {}", meta.name)).collect();
                names.join(", ")
            }
            Body::Tombstones { .. } => "deletions".to_owned(),
            Body::Seal { .. } => "a seal".to_owned(),
        };
        let problem = format!("the log's end is not whole: {what}");
        self.found.push(LogDamage { place, problem, is_torn_end: true });
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use env::MemoryKv;
    use proto::{
        ClusterId, DiskUuid, Epoch, ExtentId, GroupId, ShardName, SlotIndex, StripeIndex, TenantTag,
        Timestamp,
    };
    use simhost::disk::SimDisk;

    use super::*;
    use crate::record::segment_file;
    use crate::superblock::{self, Superblock};
    use crate::testing::block_on;
    use crate::{INDEX_TABLES, NewShard, ShardStore, offline};

    fn name(stripe: u32) -> ShardName {
        let (group, extent) = (GroupId(1), ExtentId(7));
        ShardName { group, extent, stripe: StripeIndex(stripe), slot: SlotIndex(0) }
    }

    /// A disk with 20 shards in several segments, each with two pages and a hint, and one shard that was deleted.
    async fn disk() -> SimDisk {
        let disk = SimDisk::scratch(4 << 20);
        let (cluster, uuid, created) = (ClusterId(1), DiskUuid(2), Timestamp::from_millis(3));
        let superblock = Superblock { cluster, uuid, created, salt: 4, segment_bytes: 64 << 10 };
        superblock::format(&disk, &superblock).await.unwrap();
        let index = MemoryKv::new(INDEX_TABLES);
        let (store, writer) = ShardStore::open(disk.clone(), index, superblock, None).await.unwrap();
        let work = async {
            for stripe in 0..21 {
                let mut shard = NewShard::new(name(stripe), Epoch(1), TenantTag(5), 8192).unwrap();
                shard.push(&[u8::try_from(stripe).unwrap(); 8192]).unwrap();
                let shard = shard.with_hint(stripe.to_string().into()).unwrap();
                store.put(shard.seal().unwrap(), Priority::Client).await.unwrap();
            }
            store.delete(name(20)).await.unwrap();
            drop(store);
        };
        futures_util::future::join(writer, work).await;
        disk
    }

    /// A healthy disk has no damage. Each damaged page of a live record, or of a segment's header, is found in its
    /// place. Only the shard of the damaged page is no longer served.
    #[test]
    fn each_damaged_page_is_found() {
        block_on(async {
            let disk = disk().await;
            let reader = offline::open(disk.clone()).await.unwrap();
            assert_eq!(reader.log_damage(|| ()).await.unwrap(), []);
            assert!(reader.segments() > 3);
            let mut places = BTreeSet::new();
            for stripe in 0..20 {
                let place = reader.place(name(stripe)).unwrap().unwrap();
                places.insert((place.file.to_string(), place.offset, Some(stripe)));
                places.insert((place.file.to_string(), 0, None));
            }
            for (file, offset, stripe) in places {
                let at = usize::try_from(offset).unwrap() + 30;
                disk.flip(&file, at);
                let reader = offline::open(disk.clone()).await.unwrap();
                let found = reader.log_damage(|| ()).await.unwrap();
                let [damage] = &found[..] else { panic!("{file} {offset}: {found:?}") };
                assert_eq!((damage.place.file.as_str(), damage.place.offset), (file.as_str(), offset));
                let expected = if offset == 0 { PAGE } else { 3 * PAGE };
                assert_eq!((damage.place.bytes, damage.is_torn_end), (expected, false), "{file} {offset}");
                for other in 0..20 {
                    let header = reader.header(name(other), Priority::Client).await.unwrap();
                    let hint = header.map(|header| header.hint);
                    let whole = (Some(other) != stripe).then(|| bytes::Bytes::from(other.to_string()));
                    assert_eq!(hint, whole, "{file} {offset}: {other}");
                }
                disk.flip(&file, at);
            }
        });
    }

    /// Shards that a damaged page hides at the end of the log are no longer served, and the damage is reported.
    #[test]
    fn a_hidden_end_is_reported() {
        block_on(async {
            let disk = disk().await;
            let superblock = superblock::peek(&disk).await.unwrap().unwrap();
            let index = MemoryKv::new(INDEX_TABLES);
            let (store, writer) = ShardStore::open(disk.clone(), index, superblock, None).await.unwrap();
            let work = async {
                let put = |stripe| {
                    let mut shard = NewShard::new(name(stripe), Epoch(1), TenantTag(5), 8192).unwrap();
                    shard.push(&[7; 8192]).unwrap();
                    store.put(shard.seal().unwrap(), Priority::Client)
                };
                // Both shards are written at once, so no later record proves that they are durable.
                let (one, other) = futures_util::future::join(put(30), put(31)).await;
                one.and(other).unwrap();
                drop(store);
            };
            futures_util::future::join(writer, work).await;
            let whole = offline::open(disk.clone()).await.unwrap();
            let mut places = [30, 31].map(|stripe| whole.place(name(stripe)).unwrap().unwrap());
            places.sort_by_key(|place| place.offset);
            let [first, last] = places;
            disk.flip(first.file.as_str(), usize::try_from(first.offset).unwrap() + 30);
            let reader = offline::open(disk).await.unwrap();
            let found = reader.log_damage(|| ()).await.unwrap();
            let [torn] = &found[..] else { panic!("{found:?}") };
            assert_eq!(
                (&torn.place, torn.is_torn_end),
                (&RecordPlace { shard: 0..0, ..last }, true),
                "{torn:?}"
            );
        });
    }

    /// A last record that is not whole may have been torn by a crash, and is reported as such. A record before it is
    /// known to have been durable, and is reported as damaged.
    #[test]
    fn a_torn_end_differs_from_damage() {
        block_on(async {
            let disk = disk().await;
            let whole = offline::open(disk.clone()).await.unwrap();
            let end = whole.inner.index.position().unwrap();
            // The payload of the last record, which holds a tombstone.
            let page = end.end - PAGE;
            disk.flip(&segment_file(end.segment).to_string(), usize::try_from(page).unwrap() + 30);
            let reader = offline::open(disk).await.unwrap();
            let found = reader.log_damage(|| ()).await.unwrap();
            let [torn] = &found[..] else { panic!("{found:?}") };
            let place = RecordPlace::new(end.segment, end.end - 2 * PAGE, 2 * PAGE);
            assert_eq!((&torn.place, torn.is_torn_end), (&place, true), "{torn:?}");
            assert!(torn.problem.contains("deletions"), "{torn:?}");
        });
    }
}
