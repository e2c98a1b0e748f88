//! Small shards share records.

use std::ops::Range;

use futures_util::future::try_join_all;
use proto::Level;
use simhost::disk::Damage;

use super::*;

/// The shortest shard of an object that is too long for the metadata.
const BYTES: usize = 4160;

async fn put_at_once(store: &Store, numbers: Range<u32>, bytes: usize) {
    let puts = numbers.map(async |number| put(store, numbered(number), &content(number, bytes)).await);
    try_join_all(puts).await.unwrap();
}

/// The numbers of the shards that cannot be read. All others have the right bytes.
async fn missing(store: &Store, numbers: Range<u32>, bytes: usize) -> Vec<u32> {
    let mut missing = Vec::new();
    for number in numbers {
        match get(store, numbered(number)).await {
            Ok(read) => assert!(read == content(number, bytes), "{number}"),
            Err(_) => missing.push(number),
        }
    }
    missing
}

/// Bytes of the records that have these shards.
fn bytes_on_disk(store: &Store, numbers: Range<u32>) -> u64 {
    let places = numbers.map(|number| store.place(numbered(number)).unwrap().unwrap());
    let records: std::collections::BTreeMap<_, _> =
        places.map(|place| ((place.file, place.offset), place.bytes)).collect();
    records.values().sum()
}

/// Shards of 4 to 64 KiB that arrive together take at most 1.5 times their bytes, and the log alone has them.
#[test]
fn small_shards_take_little_room() {
    for bytes in [4096, BYTES, 5504, 8192, 8256, 12_352, 32 << 10, (32 << 10) + 64, 64 << 10] {
        for count in [2, 3, 30] {
            let disk = disk();
            let used_bytes = with(&disk, &kv(), async |store| {
                store.raise_format(Level::PACKS).await.unwrap();
                put_at_once(&store, 0..count, bytes).await;
                let (taken, stored) = (bytes_on_disk(&store, 0..count), u64::from(count) * bytes as u64);
                assert!(2 * taken <= 3 * stored, "{count} shards of {bytes} bytes take {taken}");
                assert!((stored..=taken).contains(&store.used_bytes()));
                store.used_bytes()
            });
            with(&disk, &kv(), async |store| {
                assert_eq!(missing(&store, 0..count, bytes).await, [0; 0]);
                assert_eq!(store.used_bytes(), used_bytes);
            });
        }
    }
}

/// No pack is written while the previous version may still open the disk.
#[test]
fn packs_wait_for_the_level() {
    with(&disk(), &kv(), async |store| {
        store.raise_format(Level::FIRST).await.unwrap();
        put_at_once(&store, 0..8, BYTES).await;
        assert_eq!(bytes_on_disk(&store, 0..8), 8 * record_bytes(BYTES));
    });
}

/// Shards that arrive one at a time are packed by compaction when the disk fills up. Then compaction rests, and the
/// full disk can be emptied.
#[test]
fn a_disk_fills_up_with_lone_shards() {
    with(&disk(), &kv(), async |store| {
        store.raise_format(Level::PACKS).await.unwrap();
        let mut count = 0;
        while put(&store, numbered(count), &content(count, BYTES)).await.is_ok() {
            count += 1;
        }
        let stored = u64::from(count) * BYTES as u64;
        assert!(3 * stored > 2 * (16 - crate::free_space::SPARE) * SEGMENT_BYTES, "{count} shards");
        assert!(4 * bytes_on_disk(&store, 0..count) < 5 * stored);
        let mut compactions = 0;
        while store.compact().await.unwrap() {
            compactions += 1;
            assert!(compactions < 32, "compaction does not end");
        }
        assert_eq!(missing(&store, 0..count, BYTES).await, [0; 0]);
        store.delete_slot(GroupId(1), SlotIndex(0)).await.unwrap();
        assert_eq!(store.used_bytes(), 0);
    });
}

/// Damage within one shard costs no other shard of its pack, before and after compaction. A deleted shard stays
/// deleted. The copies are packed although the store has not been told the level since its start.
#[test]
fn shards_of_a_pack_are_independent() {
    let (disk, index, bytes) = (disk(), kv(), 8192);
    let places = with(&disk, &index, async |store| {
        store.raise_format(Level::PACKS).await.unwrap();
        put_at_once(&store, 0..7, bytes).await;
        store.delete(numbered(6)).await.unwrap();
        put_at_once(&store, 7..8, 240 << 10).await;
        [0, 2, 4].map(|number| store.place(numbered(number)).unwrap().unwrap())
    });
    let [first, flipped, unreadable] = places;
    assert_eq!(first.offset, unreadable.offset);
    disk.flip(first.file.as_str(), usize::try_from(flipped.shard.start).unwrap());
    let offset = unreadable.shard.start.next_multiple_of(4096);
    assert!(disk.device().damage(&first.file, Damage::Unreadable { offset, bytes: 512 }));
    with(&disk, &index, async |store| {
        assert_eq!(missing(&store, 0..7, bytes).await, [2, 4, 6]);
        assert!(store.compact().await.unwrap());
        assert_eq!(store.take_damaged(), [numbered(2), numbered(4)]);
        assert_ne!(place(&store, numbered(0)).0, first.file.to_string());
        assert_eq!(place(&store, numbered(0)), place(&store, numbered(5)));
    });
    with(&disk, &kv(), async |store| assert_eq!(missing(&store, 0..7, bytes).await, [2, 4, 6]));
}

/// A pack at the end of the log is cut off as a whole if one of its shards is torn.
#[test]
fn a_torn_pack_is_cut_off() {
    let disk = disk();
    let last = with(&disk, &kv(), async |store| {
        store.raise_format(Level::PACKS).await.unwrap();
        put_at_once(&store, 0..3, BYTES).await;
        put_at_once(&store, 3..6, BYTES).await;
        store.place(numbered(5)).unwrap().unwrap()
    });
    disk.flip(last.file.as_str(), usize::try_from(last.shard.end - 1).unwrap());
    with(&disk, &kv(), async |store| assert_eq!(missing(&store, 0..6, BYTES).await, [3, 4, 5]));
}

/// Once the end of an idle log is confirmed, damage in its last batch costs only the damaged shard. That holds without an index, and
/// with one that has lost that batch in a power failure.
#[test]
fn damage_at_a_confirmed_end_costs_no_other_shard() {
    for level in [Level::FIRST, Level::PACKS] {
        let disk = disk();
        let index = kv();
        with(&disk, &index, async |store| {
            store.raise_format(level).await.unwrap();
            put_at_once(&store, 3..6, BYTES).await;
        });
        let older_index = index.copy();
        let damaged = with(&disk, &index, async |store| {
            store.raise_format(level).await.unwrap();
            put_at_once(&store, 0..3, BYTES).await;
            store.confirm_end();
            store.confirm_end();
            store.place(numbered(1)).unwrap().unwrap()
        });
        disk.flip(damaged.file.as_str(), usize::try_from(damaged.shard.end - 1).unwrap());
        for (name, index) in [("no index", kv()), ("older index", older_index)] {
            let lost = with(&disk.copy(), &index, async |store| missing(&store, 0..6, BYTES).await);
            assert_eq!(lost, [1], "{level}, {name}");
        }
    }
}
