//! The I/O that writes cost, and the I/O of an idle store.

use std::pin::pin;
use std::sync::{Arc, Mutex};

use futures_util::future::{join_all, select};

use super::*;

/// Writes at the same time share a write and a flush. They wait neither for a flush of the index nor for one of
/// names.
#[test]
fn writes_share_a_flush() {
    let (disk, kv) = (SimDisk::scratch(16 << 20), kv());
    with(&disk, &kv, async |store| {
        let (before, flushes) = (disk.device().counters(), kv.flushes());
        let bytes = content(1, 64);
        let all = join_all((0..20).map(|number| put(&store, numbered(number), &bytes))).await;
        assert!(all.iter().all(Result::is_ok));
        let after = disk.device().counters();
        let batches = after.writes - before.writes;
        assert!(batches <= 3, "{batches} batches for 20 writes");
        assert_eq!(after.flushes - before.flushes, batches);
        assert_eq!((after.name_flushes, kv.flushes()), (before.name_flushes, flushes));
        disk.crash();
        kv.crash(0);
    });
    with(&disk, &kv, async |store| assert_eq!(store.report().await.shards, 20));
}

/// On a hard disk, most small writes overwrite zeros, so that their flush needs no journal. Large writes and a solid-state
/// disk get no zeros.
#[test]
fn small_writes_follow_zeros() {
    const KIB: u64 = 1024;
    let written = |disk: &SimDisk, shard_bytes| {
        with(disk, &kv(), async |store| {
            settle().await;
            let mut written = Vec::new();
            for number in 0..6 {
                let before = disk.device().counters().bytes_written;
                put(&store, numbered(number), &content(number, shard_bytes)).await.unwrap();
                written.push((disk.device().counters().bytes_written - before) / KIB);
            }
            disk.crash();
            written
        })
    };
    let rotating = disk();
    assert_eq!(written(&rotating, 64), [72, 8, 8, 8, 8, 8]);
    with(&rotating, &kv(), async |store| assert_eq!(store.report().await.shards, 6));
    assert_eq!(written(&disk(), 16 << 10), [20; 6]);
    let solid = disk();
    solid.device().make_solid();
    assert_eq!(written(&solid, 64), [8; 6]);
}

/// Each single write costs one flush. A new segment costs one more, for the seal that names it.
#[test]
fn a_write_costs_a_flush() {
    let disk = disk();
    with(&disk, &kv(), async |store| {
        let mut flushes = Vec::new();
        for number in 0..4 {
            let before = disk.device().counters().flushes;
            put(&store, numbered(number), &content(number, 64 << 10)).await.unwrap();
            flushes.push(disk.device().counters().flushes - before);
        }
        assert_eq!(flushes, [1, 1, 1, 2]);
    });
}

/// Three segments exist before they are needed. So no write waits for them, and other files cannot take their room.
#[test]
fn segments_are_made_ahead() {
    let disk = disk();
    with(&disk, &kv(), async |store| {
        let mut segments = Vec::new();
        for number in 0..8 {
            put(&store, numbered(number), &content(number, 64 << 10)).await.unwrap();
            settle().await;
            segments.push(disk.names().iter().filter(|name| name.starts_with("seg-")).count());
        }
        assert_eq!(segments, [4, 4, 4, 5, 5, 5, 6, 6]);
    });
}

/// All bytes that are not flushed lie in one segment. Nothing is written to the next segment before the seal that
/// names it is durable, however many writes run at the same time. Otherwise a power loss could take the seal and the
/// first record after it, but leave later records, and recovery would not find them to cut them off.
#[test]
fn a_seal_is_durable_before_what_follows() {
    let disk = disk();
    let (seen, last) = (disk.clone(), Mutex::new(None));
    disk.device().set_witness(Arc::new(move |name, offset, bytes| {
        // The headers of new segments are written at any time.
        if offset == 0 {
            return;
        }
        let written = (name.to_string(), usize::try_from(offset).unwrap(), bytes.clone());
        let before = last.lock().unwrap().replace(written);
        if let Some((file, at, bytes)) = before.filter(|(file, ..)| file != name.as_str()) {
            let left = seen.copy();
            left.crash();
            assert!(left.content(&file)[at..].starts_with(&bytes), "{name} goes on before {file} is durable");
        }
    }));
    with(&disk, &kv(), async |store| {
        let bytes = content(1, 40 << 10);
        for round in 0..4 {
            let all = join_all((0..8).map(|number| put(&store, numbered(round * 8 + number), &bytes))).await;
            assert!(all.iter().all(Result::is_ok));
        }
        assert!(disk.names().len() > 4, "{:?}", disk.names());
    });
}

/// A store without requests does nothing: no read, no write, no flush.
#[test]
fn an_idle_store_sees_no_io() {
    let (disk, kv) = (disk(), kv());
    block_on(async {
        let (store, writer) = open(&disk, &kv).await.unwrap();
        let idle = pin!(async {
            for number in 0..4 {
                put(&store, numbered(number), &content(number, 64 << 10)).await.unwrap();
                if number % 2 == 0 {
                    store.delete(numbered(number)).await.unwrap();
                }
            }
            settle().await;
            let (before, flushes) = (disk.device().counters(), kv.flushes());
            for _ in 0..10_000 {
                yield_now().await;
            }
            assert_eq!((disk.device().counters(), kv.flushes()), (before, flushes));
        });
        select(idle, pin!(writer)).await;
    });
}

/// The index is flushed twice when a segment is freed: before the segment's header is written, and before the segment
/// is used again. So the index that a crash leaves knows the places of the copies and the free segments, and needs no
/// rebuild.
#[test]
fn freeing_a_segment_flushes_the_index() {
    let (disk, kv) = (disk(), kv());
    with(&disk, &kv, async |store| {
        for number in 0..4 {
            put(&store, numbered(number), &content(number, 64 << 10)).await.unwrap();
        }
        store.delete(numbered(0)).await.unwrap();
        let flushes = kv.flushes();
        assert!(store.compact().await.unwrap());
        assert_eq!(kv.flushes(), flushes + 2);
        disk.crash();
        kv.crash(0);
    });
    let before = disk.device().counters().reads;
    let reads = with(&disk, &kv, async |store| {
        let reads = disk.device().counters().reads - before;
        for number in 1..4 {
            assert_eq!(get(&store, numbered(number)).await.unwrap(), content(number, 64 << 10));
        }
        reads
    });
    assert!(reads < 10, "{reads} reads: the whole disk was read");
}
