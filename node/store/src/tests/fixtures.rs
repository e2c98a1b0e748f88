//! Disks of earlier versions of this software, which must open for ever.
//!
//! A fixture is a disk as text, so that changes of it can be reviewed. For each file it has the name and the length,
//! then every 32 bytes that are not zeros, in hexadecimal. It also has the rows of the disk's index at two moments,
//! in the same format.
//!
//! When the environment variable `CADOLE_WRITE_FIXTURES` names a directory, [`version_1`] is written there by this
//! version of the software. A fixture is written once, when its format is released, and never again.

use std::fmt::Write;
use std::path::Path;

use super::*;
use crate::offline::inventory;
use crate::record::{Body, PageAddress, Record, SegmentHeader};
use crate::superblock::{self, DiskState};

const FIXTURES: &str = "tests/fixtures";
/// The superblock with the smallest segments that are possible.
const SUPERBLOCK_V1: Superblock = Superblock {
    cluster: ClusterId(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10),
    uuid: DiskUuid(0xabcd),
    created: Timestamp::from_millis(0x1122_3344_5566),
    salt: 0x0807_0605_0403_0201,
    segment_bytes: 64 << 10,
};
const ROW: usize = 32;

/// The shards in the fixture: number and length of each.
const SHARDS: [(u32, usize); 6] = [(1, 3_008), (3, 64), (5, 16 << 10), (6, 1_024), (7, 64), (8, 128)];
/// Shards that are not in the fixture: they were deleted, deleted after they had been copied, or torn.
const GONE: [u32; 4] = [0, 2, 4, 9];

/// Content with few bytes that are not zeros, so that the fixture is short.
fn sparse(number: u32, length: usize) -> Vec<u8> {
    let mut bytes = content(number, length);
    bytes.iter_mut().skip(200).for_each(|byte| *byte = 0);
    bytes
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").unwrap();
        text
    })
}

fn bytes_of(hex: &str) -> Vec<u8> {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

fn disk_to_text(disk: &SimDisk) -> String {
    let mut text = String::new();
    for name in disk.names() {
        let content = disk.content(&name);
        writeln!(text, "file {name} {}", content.len()).unwrap();
        for (at, row) in content.chunks(ROW).enumerate().filter(|(_, row)| row.iter().any(|byte| *byte != 0))
        {
            let used = row.iter().rposition(|byte| *byte != 0).unwrap() + 1;
            writeln!(text, "{:05x} {}", at * ROW, hex(&row[..used])).unwrap();
        }
    }
    text
}

fn disk_of_text(text: &str) -> SimDisk {
    let disk = SimDisk::scratch(1 << 20);
    let mut name = "";
    for line in text.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        match words[..] {
            ["file", file, bytes] => {
                name = file;
                disk.plant(name, vec![0; bytes.parse().unwrap()]);
            }
            [at, row] => disk.overwrite(name, usize::from_str_radix(at, 16).unwrap(), &bytes_of(row)),
            _ => panic!("{line:?}"),
        }
    }
    disk
}

fn index_to_text(kv: &ScratchKv) -> String {
    let mut text = String::new();
    for table in INDEX_TABLES {
        for (key, value) in kv.rows(table) {
            writeln!(text, "{table} {} {}", hex(&key), hex(&value)).unwrap();
        }
    }
    text
}

fn index_of_text(text: &str) -> ScratchKv {
    let kv = kv();
    for line in text.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        let [table, key, value] = words[..] else { panic!("{line:?}") };
        let table = INDEX_TABLES.iter().find(|known| **known == table).unwrap();
        kv.plant(table, &bytes_of(key), &bytes_of(value));
    }
    kv
}

/// A disk with everything that version 1 has: shards, seals, tombstones, copies of shards and tombstones, a segment
/// that was freed and used again, a shard that was put again after its deletion, and a torn tail. Also returns the
/// disk's index, once from the middle of this history and once from before the torn record.
fn version_1() -> (SimDisk, ScratchKv, ScratchKv) {
    let (disk, kv) = (SimDisk::scratch(20 * SUPERBLOCK_V1.segment_bytes), kv());
    block_on(async {
        superblock::format(&disk, &SUPERBLOCK_V1).await.unwrap();
        let opened = ShardStore::open(disk.clone(), kv.clone(), SUPERBLOCK_V1, None).await;
        let (store, writer) = opened.unwrap();
        let work = async {
            let put = async |number: u32, length| {
                put(&store, numbered(number), &sparse(number, length)).await.unwrap();
            };
            let delete =
                async |number: u32| assert_eq!(store.delete(numbered(number)).await.unwrap().get().shards, 1);
            for (number, length) in [(0, 20 << 10), (1, 3_008), (2, 8 << 10), (3, 64)] {
                put(number, length).await;
            }
            // The first segment is compacted, and is used again when the second one is full.
            for number in [0, 2] {
                delete(number).await;
            }
            put(4, 24 << 10).await;
            assert!(store.compact().await.unwrap());
            let middle = kv.copy();
            for (number, length) in [(5, 16 << 10), (6, 1_024), (7, 64)] {
                put(number, length).await;
            }
            for number in [7, 4] {
                delete(number).await;
            }
            put(7, 64).await;
            assert!(store.compact().await.unwrap());
            put(8, 128).await;
            let end = kv.copy();
            put(9, 64).await;
            let torn = place(&store, numbered(9));
            drop(store);
            (middle, end, torn)
        };
        let ((middle, end, (file, offset)), ()) = join(work, writer).await;
        disk.flip(&file, offset + HEADER_BYTES + 9);
        (disk, middle, end)
    })
}

/// Counts the records in the current incarnations of all segments: shards, copies among them, tombstones, and seals.
/// Also counts the segments that were used again.
fn census(disk: &SimDisk) -> [usize; 5] {
    let mut counts = [0; 5];
    let identity = SUPERBLOCK_V1.identity();
    for file in disk.names().iter().filter(|name| name.starts_with("seg-")) {
        let segment = disk.content(file);
        let header = SegmentHeader::decode(&identity, &segment[..HEADER_BYTES]).unwrap();
        let SegmentHeader { segment: id, incarnation, .. } = header;
        let records = segment.chunks(HEADER_BYTES).enumerate().filter_map(|(page, bytes)| {
            let place = PageAddress { segment: id, incarnation, offset: (page * HEADER_BYTES) as u64 };
            Record::decode(&identity, &place, bytes).ok()
        });
        let mut is_used_again = false;
        for record in records {
            is_used_again = incarnation > 1;
            match record.body {
                Body::Shard(meta) => {
                    counts[0] += 1;
                    counts[1] += usize::from(meta.from.is_some());
                }
                Body::Tombstones { .. } => counts[2] += 1,
                Body::Pack(_) => panic!("version 1 has no packs"),
                Body::Seal { .. } => counts[3] += 1,
            }
        }
        counts[4] += usize::from(is_used_again);
    }
    counts
}

/// The fixture is written only when `CADOLE_WRITE_FIXTURES` is set.
#[test]
fn fixtures_are_written_when_asked_for() {
    let (disk, middle, end) = version_1();
    let texts = [
        ("disk.txt", disk_to_text(&disk)),
        ("index-old.txt", index_to_text(&middle)),
        ("index.txt", index_to_text(&end)),
    ];
    assert_eq!(disk_to_text(&disk_of_text(&texts[0].1)), texts[0].1);
    assert_eq!(index_to_text(&index_of_text(&texts[2].1)), texts[2].1);
    if let Some(directory) = std::env::var_os("CADOLE_WRITE_FIXTURES") {
        for (name, text) in texts {
            std::fs::write(Path::new(&directory).join(name), text).unwrap();
        }
    }
}

fn fixture(name: &str) -> String {
    std::fs::read_to_string(Path::new(FIXTURES).join("v1").join(name)).unwrap()
}

/// A disk of format version 1 opens with its index, with an older index, and without one. Its content is the same to
/// the byte. The disk can be written to, and read offline.
#[test]
fn version_1_opens() {
    let disk = disk_of_text(&fixture("disk.txt"));
    let found = block_on(superblock::inspect(&disk, SUPERBLOCK_V1.cluster)).unwrap();
    assert_eq!(found, DiskState::Ours(SUPERBLOCK_V1));
    let listed = block_on(inventory(disk.copy())).unwrap();
    let census = census(&disk);
    assert!(census.iter().all(|count| *count > 0), "{census:?}");
    let shards: Vec<(ShardName, usize)> =
        listed.shards.iter().map(|shard| (shard.name, shard.shard_bytes as usize)).collect();
    assert_eq!(shards, SHARDS.map(|(number, length)| (numbered(number), length)));
    assert!(listed.shards.iter().all(|shard| shard.whole && shard.epoch == EPOCH));
    assert_eq!((listed.superblock, listed.damaged_records), (SUPERBLOCK_V1, 0));
    let indexes = [index_of_text(&fixture("index.txt")), index_of_text(&fixture("index-old.txt")), kv()];
    for index in indexes {
        let disk = disk.copy();
        block_on(async {
            let (store, writer) = ShardStore::open(disk.clone(), index, SUPERBLOCK_V1, None).await.unwrap();
            let work = async {
                for (number, length) in SHARDS {
                    let read = store.read(numbered(number), 0, 0, Priority::Client).await.unwrap();
                    assert!(
                        read.bytes == sparse(number, length)
                            && read.tenant_tag == TAG
                            && read.hint == hint(&read.bytes),
                        "{number}"
                    );
                }
                for number in GONE {
                    assert_eq!(
                        get(&store, numbered(number)).await,
                        Err(StoreError::NoSuchShard(numbered(number)))
                    );
                }
                let report = store.report().await;
                let used_bytes: u64 = SHARDS.iter().map(|(_, length)| record_bytes(*length)).sum();
                assert_eq!((report.used_bytes, report.damaged_blocks), (used_bytes, 0));
                put(&store, numbered(9), &content(9, 64)).await.unwrap();
                while store.compact().await.unwrap() {}
                assert_eq!(get(&store, numbered(9)).await.unwrap(), content(9, 64));
                drop(store);
            };
            join(work, writer).await;
        });
    }
}

/// The index of version 1 is used as it is: only the end of the log is read from the disk.
#[test]
fn the_index_of_version_1_is_used() {
    let disk = disk_of_text(&fixture("disk.txt"));
    let index = index_of_text(&fixture("index.txt"));
    let (store, _) = block_on(ShardStore::open(disk.clone(), index, SUPERBLOCK_V1, None)).unwrap();
    let reads = disk.device().counters().reads;
    assert!(reads <= 8, "{reads} reads");
    assert_eq!(block_on(store.report()).shards, SHARDS.len() as u64);
}
