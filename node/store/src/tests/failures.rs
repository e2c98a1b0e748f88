//! Disks and indexes that fail, and locks.

use env::{DaemonEnv, Disks};
use futures_util::future::join_all;
use simhost::disk::{Damage, DiskFaults};
use simhost::kv::KvDamage;
use simhost::{World, WorldOptions};

use super::*;

/// An I/O error at any step of a write stops all writes to the disk. The cause is kept, and reads go on.
#[test]
fn write_errors_fail_the_disk() {
    // Three shards fit the first segment. The next one makes the store create a further segment in the background.
    for (step, before, aside) in
        [("disk.write", 1, 0), ("disk.flush", 1, 0), ("disk.create", 3, 1), ("disk.flush-names", 3, 1)]
    {
        let disk = disk();
        with(&disk, &kv(), async |store| {
            let bytes = content(1, 64 << 10);
            for number in 0..before {
                put(&store, numbered(number), &bytes).await.unwrap();
            }
            disk.device().fail(step);
            let stored = before + aside;
            for number in before..stored {
                put(&store, numbered(number), &bytes).await.unwrap();
                settle().await;
            }
            let (late, used_bytes) = (numbered(9), store.used_bytes());
            let error = put(&store, late, &bytes).await.unwrap_err();
            assert_eq!(error.code(), proto::ErrorCode::DiskFailed, "{step}");
            let cause = store.report().await.failure.unwrap();
            assert!(cause.contains(step), "{step}: {cause}");
            disk.device().heal();
            // The disk has failed, so a later success would prove nothing.
            for refused in [put(&store, late, &bytes).await, store.delete(numbered(0)).await.map(|_| ())] {
                assert_eq!(refused, Err(StoreError::Failed(cause.clone())), "{step}");
            }
            assert_eq!(store.compact().await, Err(StoreError::Failed(cause.clone())), "{step}");
            assert_eq!(get(&store, numbered(0)).await.unwrap(), bytes, "{step}");
            assert_eq!(get(&store, late).await, Err(StoreError::NoSuchShard(late)), "{step}");
            assert_eq!(store.used_bytes(), used_bytes, "{step}");
            let listed = store.list(GroupId(1), None, 9).await.unwrap().shards;
            assert!(listed.iter().map(|stat| stat.name).eq((0..stored).map(numbered)), "{step}");
        });
    }
}

/// None of the writes that share a failing flush is acknowledged.
#[test]
fn a_failed_flush_fails_all_that_share_it() {
    let disk = disk();
    with(&disk, &kv(), async |store| {
        disk.device().fail("disk.flush");
        let all = join_all((0..9).map(|number| put(&store, numbered(number), &[1; 64]))).await;
        assert!(all.iter().all(|one| matches!(one, Err(StoreError::Failed(_)))), "{all:?}");
        assert_eq!(store.report().await.shards, 0);
    });
}

/// A disk that does not report its free room is reported as failed before a write to it fails. It cannot be opened.
#[test]
fn silence_about_room_is_reported() {
    let (disk, kv) = (disk(), kv());
    with(&disk, &kv, async |store| {
        assert_eq!(store.report().await.failure, None);
        disk.device().fail("disk.space");
        assert!(store.report().await.failure.unwrap().contains("space"));
        disk.device().heal();
        assert_eq!(store.report().await.failure, None);
        disk.device().fail("disk.space");
    });
    assert!(matches!(refusal(&disk, &kv), Some(StoreError::Failed(cause)) if cause.contains("space")));
}

/// A shard is not damaged while the disk is unresponsive. The disk is reported as failed, and once it answers again,
/// everything is as before.
#[test]
fn silence_is_no_damage() {
    let (disk, kv) = (disk(), kv());
    let bytes = content(1, 100 << 10);
    with(&disk, &kv, async |store| {
        for number in 0..9 {
            put(&store, numbered(number), &bytes).await.unwrap();
        }
    });
    for step in ["disk.open-file", "disk.read"] {
        with(&disk, &kv, async |store| {
            disk.device().fail(step);
            for number in 0..9 {
                let refused = get(&store, numbered(number)).await;
                assert!(matches!(refused, Err(StoreError::Failed(_))), "{step}, {number}: {refused:?}");
                let checked = store.check(numbered(number), Priority::Scrub).await;
                assert!(matches!(checked, Err(StoreError::Failed(_))), "{step}, {number}: {checked:?}");
            }
            let report = store.report().await;
            assert!(report.failure.is_some() && report.damaged_blocks == 0, "{step}: {report:?}");
            disk.device().heal();
            let report = store.report().await;
            assert_eq!((report.failure, report.damaged_blocks), (None, 0), "{step}");
            assert_eq!(get(&store, numbered(0)).await.unwrap(), bytes, "{step}");
        });
    }
}

/// A place that cannot be read is damaged if other places of the disk can be read. A place that can be read at the
/// second attempt is not.
#[test]
fn unreadable_sectors_are_damage() {
    let world = World::new(WorldOptions::new(1));
    let host = world.add_host("a", "node/1".parse().unwrap());
    let device = host.insert_disk("/disk", 1 << 22);
    let env = host.boot();
    let test = async {
        let disk = env.disks().open("/disk").await.unwrap();
        let (store, writer) = ShardStore::open(disk, kv(), SUPERBLOCK, None).await.unwrap();
        let work = async move {
            for number in 0..3 {
                store.put(shard(numbered(number), &[1; 8192]), Priority::Client).await.unwrap();
            }
            let RecordPlace { file, offset, .. } = store.place(numbered(1)).unwrap().unwrap();
            let bytes = 1;
            assert!(device.damage(&file, Damage::Unreadable { offset: offset + 5000, bytes }));
            for (number, presence) in [(0, true), (1, false), (2, true)] {
                let found = store.check(numbered(number), Priority::Scrub).await.unwrap();
                assert_eq!(matches!(found, Presence::Whole(_)), presence, "{number}: {found:?}");
            }
            let report = store.report().await;
            assert_eq!((report.failure, report.damaged_blocks), (None, 1));
            // One read in ten fails, so about one in a hundred fails twice.
            device.configure(DiskFaults { read_error_ppm: 100_000, ..DiskFaults::default() });
            for _ in 0..1000 {
                store.check(numbered(0), Priority::Scrub).await.unwrap();
            }
            let damaged = store.report().await.damaged_blocks - 1;
            assert!(damaged < 40, "{damaged} of 1000 reads");
        };
        join(work, writer).await;
    };
    world.run(std::time::Duration::from_secs(100), test).unwrap();
    world.end_of_days();
}

/// A failing index stops the store, which reports this cause. A write that the index did not accept is not
/// acknowledged.
#[test]
fn a_failing_index_fails_the_store() {
    let (disk, kv) = (disk(), kv());
    with(&disk, &kv, async |store| {
        put(&store, numbered(0), &[1; 64]).await.unwrap();
        kv.set_failure(Some(StorageErrorKind::Full));
        let refused = put(&store, numbered(1), &[1; 64]).await;
        assert!(matches!(&refused, Err(StoreError::Failed(cause)) if cause.contains("index")), "{refused:?}");
        assert!(store.report().await.failure.unwrap().contains("index"));
        assert_eq!(get(&store, numbered(0)).await.unwrap(), [1; 64]);
        kv.set_failure(None);
    });
    // The write is in the log all the same, and no caller was told that it is not.
    with(&disk, &kv, async |store| assert_eq!(store.report().await.failure, None));
}

/// A disk that cannot be read while the store is opened is not taken for an empty disk.
#[test]
fn an_unreadable_disk_is_not_empty() {
    let (disk, index) = (disk(), kv());
    with(&disk, &index, async |store| put(&store, numbered(0), &[1; 64]).await.unwrap());
    let before: Vec<Vec<u8>> = disk.names().iter().map(|name| disk.content(name)).collect();
    disk.device().fail("disk.read");
    for index in [index.copy(), kv()] {
        if let Ok((store, _)) = block_on(open(&disk, &index)) {
            disk.device().heal();
            drop(store);
        }
        disk.device().heal();
        with(&disk, &index, async |store| {
            assert_eq!(get(&store, numbered(0)).await.unwrap(), [1; 64]);
        });
        disk.device().fail("disk.read");
    }
    let after: Vec<Vec<u8>> = disk.names().iter().map(|name| disk.content(name)).collect();
    assert!(before == after, "the disk was changed");
}

/// A damaged index is rebuilt. This happens at once when the index cannot be opened, at the next attempt when the
/// damage is found while the disk is opened, and at the next start when it is found later. Nothing is lost, and no
/// mark is left.
#[test]
fn a_damaged_index_is_made_anew() {
    const INDEX: &str = "index-a";
    let world = World::new(WorldOptions::new(1));
    let host = world.add_host("a", "node/1".parse().unwrap());
    host.insert_disk("/disk", 16 * SEGMENT_BYTES);
    let env = host.boot();
    // Returns the bytes of the shard, if the disk can be opened. `later` is damage that follows then.
    let start = async |later: Option<KvDamage>| {
        let disk = env.disks().open("/disk").await.unwrap();
        let index = open_index(&disk, env.kvs(), INDEX).await.unwrap();
        let (store, writer) = ShardStore::open(disk.clone(), index, SUPERBLOCK, None).await?;
        let work = async {
            put(&store, numbered(0), &[1; 64]).await.unwrap();
            let files = disk.list().await.unwrap();
            assert!(files.iter().all(|file| file.as_str().starts_with("seg-")), "{files:?}");
            if let Some(damage) = later {
                host.kvs().damage(INDEX, damage);
            }
            let read = get(&store, numbered(0)).await;
            drop(store);
            read
        };
        join(work, writer).await.0
    };
    let ran = world.run(std::time::Duration::from_secs(100), async {
        assert_eq!(start(None).await.unwrap(), [1; 64]);
        host.kvs().damage(INDEX, KvDamage::Root);
        assert_eq!(start(None).await.unwrap(), [1; 64]);
        host.kvs().damage(INDEX, KvDamage::Rows);
        assert!(matches!(start(None).await, Err(StoreError::IndexDamaged(_))));
        assert_eq!(start(None).await.unwrap(), [1; 64]);
        assert!(matches!(start(Some(KvDamage::Rows)).await, Err(StoreError::Failed(_))));
        assert_eq!(start(None).await.unwrap(), [1; 64]);
    });
    ran.unwrap();
    world.end_of_days();
}

/// A segment that cannot be opened at the start does not mean that the index is wrong: the index stays unchanged.
#[test]
fn an_index_survives_failed_opens() {
    let (disk, kv) = (disk(), kv());
    with(&disk, &kv, async |store| {
        for number in 0..9 {
            put(&store, numbered(number), &content(1, 100 << 10)).await.unwrap();
        }
    });
    let rows = || INDEX_TABLES.iter().map(|table| kv.rows(table)).collect::<Vec<_>>();
    let before = rows();
    disk.device().fail("disk.open-file");
    assert!(matches!(refusal(&disk, &kv), Some(StoreError::Failed(_))));
    assert!(rows() == before, "the index was changed");
}

/// One directory has one store. The disk is locked until the last clone of the store and its writer are gone.
#[test]
fn two_stores_on_one_directory() {
    let world = World::new(WorldOptions::new(1));
    let host = world.add_host("a", "node/1".parse().unwrap());
    host.insert_disk("/disk", 1 << 22);
    let env = host.boot();
    world
        .run(std::time::Duration::from_secs(100), async {
            let disk = env.disks().open("/disk").await.unwrap();
            let (store, writer) = ShardStore::open(disk, kv(), SUPERBLOCK, None).await.unwrap();
            let other = store.clone();
            drop(store);
            let locked = env.disks().open("/disk").await.err().map(|error| error.kind());
            assert_eq!(locked, Some(StorageErrorKind::Locked));
            drop(other);
            writer.await;
            assert!(env.disks().open("/disk").await.is_ok());
        })
        .unwrap();
    world.end_of_days();
}

/// A new segment whose header cannot be written is never used.
#[test]
fn a_segment_needs_its_header() {
    let (disk, index) = (disk(), kv());
    block_on(async {
        let (store, writer) = open(&disk, &index).await.unwrap();
        disk.device().fail("disk.write");
        let work = async move {
            settle().await;
            assert_eq!(store.inner.index.segments().len(), 1);
            assert!(store.report().await.failure.unwrap().contains("disk.write"));
        };
        join(work, writer).await;
    });
}
