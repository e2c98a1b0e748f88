//! Reads of several shards at once.

use super::*;

const SHARD_BYTES: usize = 40_000;

/// Writes the shards 0 to 3 in another order, with a stranger before the last one. Returns the names 0 to 4.
async fn write_run(store: &Store) -> Vec<ShardName> {
    for number in [1, 0, 2, 9, 3] {
        put(store, numbered(number), &content(number, SHARD_BYTES)).await.unwrap();
    }
    (0..5).map(numbered).collect()
}

/// Adjacent records share a transfer, in whichever order they were written. Each name gets its own result.
#[test]
fn adjacent_records_share_a_transfer() {
    let disk = disk();
    with(&disk, &kv(), async |store| {
        let names = write_run(&store).await;
        let before = disk.device().counters().reads;
        let mut read = store.read_run(&names, Priority::Repair).await;
        assert_eq!(disk.device().counters().reads - before, 2);
        assert!(matches!(read.pop(), Some(Err(StoreError::NoSuchShard(_)))));
        for (name, read) in names.iter().zip(read) {
            let read = read.unwrap();
            let alone = store.read(*name, 0, 0, Priority::Repair).await.unwrap();
            assert_eq!((read.bytes, read.block_crcs, read.hint), (alone.bytes, alone.block_crcs, alone.hint));
        }
    });
}

/// Damage in the header or in the bytes of a shard costs no neighbour in its run.
#[test]
fn damage_spares_the_neighbours() {
    for within in [100, 20_000] {
        let disk = disk();
        with(&disk, &kv(), async |store| {
            let names = write_run(&store).await;
            let (file, offset) = place(&store, names[0]);
            disk.flip(&file, offset + within);
            let found = store.check_run(&names[..3], Priority::Scrub).await;
            assert!(
                matches!(found[..], [Ok(Presence::Damaged), Ok(Presence::Whole(_)), Ok(Presence::Whole(_))]),
                "{found:?}"
            );
            assert_eq!(store.report().await.damaged_blocks, 1);
        });
    }
}
