//! Indexes that are lost, old, or belong to another disk.

use super::logs::heard;
use super::*;

type Content = Vec<(ShardStat, Vec<u8>)>;

/// All shards of a store, as the store returns them.
async fn all(store: &Store) -> Content {
    let mut shards = Vec::new();
    for group in store.groups().unwrap() {
        for stat in store.list(group, None, 100).await.unwrap().shards {
            shards.push((stat, get(store, stat.name).await.unwrap()));
        }
    }
    shards
}

/// A disk with a history, its index after each step, and its content.
fn aged() -> (SimDisk, Vec<ScratchKv>, Content) {
    let (disk, index) = (disk(), kv());
    let mut indexes = vec![kv()];
    let shards = with(&disk, &index, async |store| {
        for number in 0..24 {
            put(&store, numbered(number), &content(number, 30 << 10)).await.unwrap();
            if number % 3 == 1 {
                store.delete(numbered(number / 2)).await.unwrap();
            }
            if number % 8 == 7 {
                store.compact().await.unwrap();
            }
            indexes.push(index.copy());
        }
        all(&store).await
    });
    (disk, indexes, shards)
}

/// The store is opened with the index of any earlier moment, even one from before the last flush. All shards are
/// there, deleted ones are not, the accounts are exact, and the store works on.
#[test]
fn stale_indexes_are_brought_up_to_date() {
    let (disk, indexes, shards) = aged();
    assert!(shards.len() > 10);
    for (age, index) in indexes.iter().enumerate() {
        let disk = disk.copy();
        let report = with(&disk, index, async |store| {
            assert_eq!(all(&store).await, shards, "index {age}");
            put(&store, numbered(99), &content(99, 64)).await.unwrap();
            store.report().await
        });
        assert_eq!((report.shards, report.damaged_blocks), (shards.len() as u64 + 1, 0), "index {age}");
        with(&disk, &kv(), async |store| assert_eq!(store.report().await.shards, shards.len() as u64 + 1));
    }
}

/// The index is rebuilt when it belongs to another disk, or to this disk before it was formatted, or has impossible
/// rows. The log says so, and nothing is lost.
#[test]
fn indexes_that_do_not_fit_are_made_anew() {
    let (disk, indexes, shards) = aged();
    let last = indexes.last().unwrap();
    let other = kv();
    let elsewhere = Superblock { uuid: DiskUuid(9), ..SUPERBLOCK };
    block_on(async {
        let opened = ShardStore::open(SimDisk::scratch(1 << 20), other.clone(), elsewhere, None).await;
        let (store, writer) = opened.unwrap();
        join(
            async {
                put(&store, numbered(50), &[1; 64]).await.unwrap();
                drop(store)
            },
            writer,
        )
        .await;
    });
    let broken = last.copy();
    broken.plant("log", b"position", &[7; 28]);
    let newer = last.copy();
    newer.plant("log", b"format", &[2, 0, 0, 0]);
    for (what, index) in [("another disk's", other), ("broken", broken), ("newer", newer)] {
        let (found, lines) = heard(|| with(&disk.copy(), &index, async |store| all(&store).await));
        assert_eq!(found, shards, "{what}");
        assert!(lines.iter().any(|line| line.contains("made anew")), "{what}: {lines:?}");
        with(&disk.copy(), &index, async |store| assert_eq!(all(&store).await, shards, "{what}, again"));
    }
}

/// An index without the row of one of its segments is detected before any segment is freed, and is rebuilt. Nothing
/// is lost, not even at the next start.
#[test]
fn indexes_without_a_segment_are_made_anew() {
    let (disk, indexes, shards) = aged();
    let index = indexes.last().unwrap();
    let segments = index.rows("segments");
    assert!(segments.len() > 3);
    for key in segments.keys() {
        let (disk, index) = (disk.copy(), index.copy());
        index.uproot("segments", key);
        for start in 0..2 {
            with(&disk, &index, async |store| {
                assert_eq!(all(&store).await, shards, "without {key:?}, start {start}");
                assert_eq!(store.report().await.damaged_blocks, 0, "without {key:?}, start {start}");
                put(&store, numbered(90 + start), &content(9, 64)).await.unwrap();
                store.delete(numbered(90 + start)).await.unwrap();
            });
        }
    }
}

/// A row that points to the record of another shard counts as damage, and never returns the other shard's bytes.
#[test]
fn a_row_that_points_elsewhere_gives_no_bytes() {
    let (disk, index) = (disk(), kv());
    with(&disk, &index, async |store| {
        for number in 0..2 {
            put(&store, numbered(number), &content(number, 64)).await.unwrap();
        }
    });
    let rows: Vec<_> = index.rows("shards").into_iter().collect();
    index.plant("shards", &rows[0].0, &rows[1].1);
    with(&disk, &index, async |store| {
        let read = get(&store, numbered(0)).await;
        assert!(matches!(read, Err(StoreError::Damaged { .. })), "{read:?}");
        assert_eq!(get(&store, numbered(1)).await.unwrap(), content(1, 64));
    });
}
