//! Full disks, and room that is reclaimed.

use std::iter::repeat;

use futures_util::future::join_all;

use super::*;

/// Puts shards of this length until one is refused. Returns their number and the error.
async fn fill(store: &Store, first: u32, length: usize) -> (u32, StoreError) {
    let mut number = first;
    loop {
        match put(store, numbered(number), &content(number, length)).await {
            Ok(()) => number += 1,
            Err(error) => return (number - first, error),
        }
    }
}

/// A full disk reports that it is full, and does not use its reserve. Deletions still work. When shards are deleted
/// all over the disk, so that no segment is empty, compaction makes room for about the same number of shards, again
/// and again. Only ends of segments that no shard fits are lost.
#[test]
fn a_full_disk_deletes_and_gets_room_back() {
    let (disk, kv) = (disk(), kv());
    with(&disk, &kv, async |store| {
        let length = 40 << 10;
        let (stored, refused) = fill(&store, 0, length).await;
        assert!(matches!(refused, StoreError::Full { used_bytes } if used_bytes == store.used_bytes()));
        let report = store.report().await;
        assert!(report.full && report.failure.is_none());
        assert!(u64::from(stored) * record_bytes(length) > 9 * SEGMENT_BYTES, "{stored} shards");
        let (mut numbers, mut next) = ((0..stored).collect::<Vec<u32>>(), stored);
        for round in 0..6 {
            let (gone, kept): (Vec<u32>, Vec<u32>) =
                numbers.iter().partition(|number| **number % 3 == round % 3);
            for number in &gone {
                assert_eq!(store.delete(numbered(*number)).await.unwrap().get().shards, 1);
            }
            assert!(!store.report().await.full);
            let (again, refused) = fill(&store, next, length).await;
            assert!(matches!(refused, StoreError::Full { .. }), "{refused:?}");
            assert!((again + 2) as usize >= gone.len(), "round {round}: {again} for {}", gone.len());
            numbers = kept.into_iter().chain(next..next + again).collect();
            next += again;
            for number in &numbers {
                assert_eq!(get(&store, numbered(*number)).await.unwrap(), content(*number, length));
            }
        }
        assert!(numbers.len() >= stored as usize * 9 / 10, "{} of {stored}", numbers.len());
    });
    // A power loss makes no difference, and a full disk can be opened. After the start, the store does not know which
    // ends of segments are unusable, so it accepts a few more shards until it finds out.
    disk.crash();
    kv.crash(0);
    with(&disk, &kv, async |store| {
        let (more, refused) = fill(&store, 900, 40 << 10).await;
        assert!(more <= 12 && matches!(refused, StoreError::Full { .. }), "{more}: {refused:?}");
        let removed = store.delete_slot(GroupId(1), SlotIndex(0)).await.unwrap();
        assert!(removed.get().shards > 0);
        assert_eq!(store.used_bytes(), 0);
        assert!(u64::from(fill(&store, 900, 40 << 10).await.0 + more) >= removed.get().shards);
    });
}

/// Shards that are deleted before their segment is sealed make room, too. When every third shard lives only for a
/// moment, the disk holds the usual number of others, and a full disk still deletes them.
#[test]
fn what_dies_young_makes_room() {
    with(&disk(), &kv(), async |store| {
        let (bytes, young) = (content(1, 40 << 10), numbered(10_000));
        let mut kept = 0;
        let refused = loop {
            if let Err(refused) = put(&store, numbered(kept), &bytes).await {
                break refused;
            }
            kept += 1;
            if kept % 2 == 0 {
                if let Err(refused) = put(&store, young, &bytes).await {
                    break refused;
                }
                store.delete(young).await.unwrap();
            }
        };
        assert!(matches!(refused, StoreError::Full { .. }), "{refused:?}");
        assert!(kept > 55, "room for {kept} shards");
        for number in 0..kept {
            assert_eq!(store.delete(numbered(number)).await.unwrap().get().shards, 1, "{number}");
        }
    });
}

/// A disk that refuses a write reports that it is full, however much is unusable at the ends of its segments, and
/// also after a start. After a few deletions it is no longer full, and accepts writes again.
#[test]
fn a_disk_that_refuses_writes_says_that_it_is_full() {
    for length in [20 << 10, 80 << 10, 130 << 10, 200 << 10] {
        let (disk, kv) = (disk(), kv());
        let (mut first, mut next) = (0, 0);
        for start in 0..3 {
            with(&disk, &kv, async |store| {
                let (stored, refused) = fill(&store, next, length).await;
                next += stored;
                assert!(matches!(refused, StoreError::Full { .. }), "{refused:?}");
                assert!(store.report().await.full, "{length}, start {start}: room for {stored}");
                let before = first;
                while store.report().await.full {
                    store.delete(numbered(first)).await.unwrap();
                    first += 1;
                }
                assert!(first < before + 16, "{length}, start {start}: {} are gone", first - before);
                put(&store, numbered(next), &content(next, length)).await.unwrap();
                next += 1;
            });
        }
    }
}

/// While clients wait for room, compaction copies with their priority. Otherwise it copies with a lower priority.
#[test]
fn compaction_hurries_for_clients() {
    let disk = disk();
    with(&disk, &kv(), async |store| {
        let length = 40 << 10;
        let (stored, _) = fill(&store, 0, length).await;
        let before = disk.device().counters();
        let gone: Vec<u32> = (0..stored).filter(|number| number % 3 == 0).collect();
        join_all(gone.iter().map(|number| store.delete(numbered(*number)))).await;
        assert_eq!(disk.device().counters().patient_writes, before.patient_writes);
        let bytes = content(1, length);
        let again = (stored..).take(gone.len() - 4).map(|number| put(&store, numbered(number), &bytes));
        assert!(join_all(again).await.iter().all(Result::is_ok));
        assert_eq!(disk.device().counters().patient_writes, before.patient_writes);
        settle().await;
        assert!(disk.device().counters().patient_writes > before.patient_writes);
    });
}

/// The store keeps the operator's limit, like the size of the disk.
#[test]
fn the_limit_is_kept() {
    block_on(async {
        let (disk, limit) = (disk(), 8 * SEGMENT_BYTES);
        let opened = ShardStore::open(disk.clone(), kv(), SUPERBLOCK, Some(limit)).await;
        let (store, writer) = opened.unwrap();
        let work = async {
            let (stored, _) = fill(&store, 0, 40 << 10).await;
            assert!(stored > 0);
            assert_eq!(store.report().await.capacity_bytes, limit);
            drop(store);
        };
        join(work, writer).await;
        let bytes: usize = disk.names().iter().map(|name| disk.content(name).len()).sum();
        assert!(bytes as u64 <= limit, "{bytes} bytes are taken");
    });
}

/// When other files fill the disk, too, the store uses the room that is left, and does not fail.
#[test]
fn a_disk_that_others_fill_is_full() {
    let disk = disk();
    disk.plant("somebody-elses", vec![1; usize::try_from(8 * SEGMENT_BYTES).unwrap()]);
    with(&disk, &kv(), async |store| {
        let (stored, refused) = fill(&store, 0, 40 << 10).await;
        assert!(stored > 0 && matches!(refused, StoreError::Full { .. }), "{refused:?}");
        disk.plant("and-more", vec![1; usize::try_from(2 * SEGMENT_BYTES).unwrap()]);
        let report = store.report().await;
        assert_eq!((report.failure, report.full), (None, true));
        store.delete(numbered(0)).await.unwrap();
    });
}

/// Shards are deleted one at a time from segments in which other shards stay. Each deletion takes as much room as the
/// deleted shard, and compaction has to keep the tombstone while the deleted record exists. All the same, there is
/// room for the deletions, and for more shards.
#[test]
fn deletions_find_room_on_a_crowded_disk() {
    let (disk, kv) = (disk(), kv());
    with(&disk, &kv, async |store| {
        for round in 0..6_u32 {
            let (mut kept, mut gone) = (Vec::new(), Vec::new());
            'full: for segment in 0..16 {
                let first = round * 1_000 + segment * 50;
                for (number, length) in (first..first + 22).zip([80 << 10].into_iter().chain(repeat(64))) {
                    match put(&store, numbered(number), &content(number, length)).await {
                        Ok(()) if number == first => kept.push(number),
                        Ok(()) => gone.push(number),
                        Err(StoreError::Full { .. }) => break 'full,
                        Err(error) => panic!("{number}: {error}"),
                    }
                }
            }
            assert!(gone.len() > 30, "round {round}: room for {} and {}", kept.len(), gone.len());
            for number in gone {
                assert_eq!(store.delete(numbered(number)).await.unwrap().get().shards, 1, "round {round}");
            }
            for number in &kept {
                assert_eq!(get(&store, numbered(*number)).await.unwrap(), content(*number, 80 << 10));
            }
            for number in kept.iter().skip(usize::from(round % 2 == 0)) {
                store.delete(numbered(*number)).await.unwrap();
            }
        }
    });
}

/// When other files fill the whole file system at once, the store keeps the segments that it needs for deletions and
/// compaction. So it can make room by itself.
#[test]
fn others_leave_the_reserve() {
    let disk = disk();
    with(&disk, &kv(), async |store| {
        let length = 40 << 10;
        for number in 0..4 {
            put(&store, numbered(number), &content(number, length)).await.unwrap();
        }
        settle().await;
        let left = disk.space().await.unwrap().available_bytes;
        disk.plant("others", vec![7; usize::try_from(left).unwrap()]);
        let (stored, refused) = fill(&store, 4, length).await;
        assert!(matches!(refused, StoreError::Full { .. }), "{refused:?}");
        assert!(stored > 0);
        for number in 0..4 + stored {
            assert_eq!(store.delete(numbered(number)).await.unwrap().get().shards, 1, "{number}");
        }
        // The new shards take the room of the deleted ones, except for the ends of segments.
        let (again, refused) = fill(&store, 900, length).await;
        assert!(
            again >= 4 && matches!(refused, StoreError::Full { .. }),
            "{again} of {}: {refused:?}",
            4 + stored
        );
    });
}

/// Tombstones that are still needed do not count as dead space. Once each segment was compacted in spite of them,
/// compaction ends.
#[test]
fn needed_deletions_end_compaction() {
    let disk = SimDisk::scratch(64 * SEGMENT_BYTES);
    with(&disk, &kv(), async |store| {
        let (stored, _) = fill(&store, 0, 64).await;
        for number in (0..stored).filter(|number| number % 3 == 0) {
            store.delete(numbered(number)).await.unwrap();
        }
        let mut compactions = 0;
        while store.compact().await.unwrap() {
            compactions += 1;
            assert!(compactions < 200, "compaction does not end");
        }
        for number in 0..stored {
            let there = get(&store, numbered(number)).await.is_ok();
            assert_eq!(there, number % 3 != 0, "{number}");
        }
    });
}
