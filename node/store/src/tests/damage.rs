//! Each kind of damage of the log is found and reported with disk and place, and undamaged shards are still served.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use proto::limits::BLOCK_BYTES;

use super::logs::heard;
use super::*;

/// Lengths of the shards on the disk, one after the other. The first four shards and a seal are in one segment, the
/// others in the next.
const LENGTHS: [usize; 7] = [BLOCK_BYTES + 64, 128, 128, BLOCK_BYTES, 2 * BLOCK_BYTES, 192, 4096];
const SEALED: &str = "seg-00000000";
const OPEN: &str = "seg-00000001";

/// The state of a shard after the damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Whole,
    Damaged,
    Gone,
}
use Fate::{Damaged, Gone, Whole};

/// A disk with its shards, its index, and the place of each shard.
struct PreparedDisk {
    disk: SimDisk,
    kv: ScratchKv,
    places: Vec<(String, usize)>,
}

fn bytes_of(number: usize) -> Vec<u8> {
    content(u32::try_from(number).unwrap(), LENGTHS[number])
}

fn name_of(number: usize) -> ShardName {
    numbered(u32::try_from(number).unwrap())
}

fn prepared() -> PreparedDisk {
    let (disk, kv) = (disk(), kv());
    let places = with(&disk, &kv, async |store| {
        for number in 0..LENGTHS.len() {
            put(&store, name_of(number), &bytes_of(number)).await.unwrap();
        }
        (0..LENGTHS.len()).map(|number| place(&store, name_of(number))).collect::<Vec<_>>()
    });
    let files: Vec<&str> = places.iter().map(|(file, _)| file.as_str()).collect();
    assert_eq!(files, [SEALED, SEALED, SEALED, SEALED, OPEN, OPEN, OPEN]);
    PreparedDisk { disk, kv, places }
}

impl PreparedDisk {
    fn copy(&self) -> Self {
        Self { disk: self.disk.copy(), kv: self.kv.copy(), places: self.places.clone() }
    }

    /// Flips a bit `within` bytes after the start of a shard's record.
    fn flip(&self, number: usize, within: usize) {
        let (file, offset) = &self.places[number];
        self.disk.flip(file, offset + within);
    }

    /// Bytes of a shard's record, from `within` on.
    fn at(&self, number: usize, within: usize, bytes: usize) -> Vec<u8> {
        let (file, offset) = &self.places[number];
        self.disk.content(file)[offset + within..][..bytes].to_vec()
    }

    fn overwrite(&self, number: usize, within: usize, bytes: &[u8]) {
        let (file, offset) = &self.places[number];
        self.disk.overwrite(file, offset + within, bytes);
    }
}

async fn fate(store: &Store, number: usize) -> Fate {
    let presence = store.check(name_of(number), Priority::Scrub).await.unwrap();
    match get(store, name_of(number)).await {
        Ok(bytes) => {
            assert!(bytes == bytes_of(number), "{number}: other bytes");
            assert!(matches!(presence, Presence::Whole(_)), "{number}: {presence:?}");
            Whole
        }
        Err(StoreError::Damaged { name, .. }) => {
            assert_eq!((name, presence), (name_of(number), Presence::Damaged));
            Damaged
        }
        Err(StoreError::NoSuchShard(_)) => {
            assert_eq!(presence, Presence::Absent);
            Gone
        }
        Err(error) => panic!("{number}: {error}"),
    }
}

/// A kind of damage, and the state of the shards afterwards, with the index and without it.
struct Case {
    what: &'static str,
    harm: fn(&PreparedDisk),
    with_index: [Fate; 7],
    without: [Fate; 7],
    /// A part of the expected log message; empty when no reader needs the damaged bytes.
    logged: &'static str,
    /// False if the loss cannot be noticed without an index.
    is_known: bool,
}

const UNHARMED: [Fate; 7] = [Whole; 7];

/// All shards are whole except for these.
const fn but(numbers: &[usize], fate: Fate) -> [Fate; 7] {
    let mut fates = UNHARMED;
    let mut at = 0;
    while at < numbers.len() {
        fates[numbers[at]] = fate;
        at += 1;
    }
    fates
}

fn cases() -> Vec<Case> {
    damaged_records().into_iter().chain(damaged_segments()).collect()
}

fn damaged_records() -> Vec<Case> {
    vec![
        Case {
            what: "a header of a record is damaged",
            harm: |prepared| prepared.flip(1, 40),
            with_index: but(&[1], Damaged),
            without: but(&[1], Gone),
            logged: SEALED,
            is_known: true,
        },
        Case {
            what: "the first record of a segment is damaged",
            harm: |prepared| prepared.flip(0, 40),
            with_index: but(&[0], Damaged),
            without: but(&[0], Gone),
            logged: SEALED,
            is_known: true,
        },
        Case {
            what: "a block is damaged",
            harm: |prepared| prepared.flip(0, HEADER_BYTES + BLOCK_BYTES + 1),
            with_index: but(&[0], Damaged),
            without: but(&[0], Damaged),
            logged: "blocks [1]",
            is_known: true,
        },
        Case {
            what: "a record went astray, over another",
            harm: |prepared| prepared.overwrite(2, 0, &prepared.at(1, 0, 8192)),
            with_index: but(&[2], Damaged),
            without: but(&[2], Gone),
            logged: SEALED,
            is_known: true,
        },
        Case {
            what: "a block went astray",
            harm: |prepared| prepared.overwrite(4, HEADER_BYTES, &prepared.at(3, HEADER_BYTES, BLOCK_BYTES)),
            with_index: but(&[4], Damaged),
            without: but(&[4], Damaged),
            logged: "blocks [0]",
            is_known: true,
        },
        Case {
            what: "a write was lost",
            harm: |prepared| prepared.overwrite(2, 0, &[0; 8192]),
            with_index: but(&[2], Damaged),
            without: but(&[2], Gone),
            logged: SEALED,
            is_known: true,
        },
        Case {
            what: "half of a write was lost",
            harm: |prepared| prepared.overwrite(4, HEADER_BYTES + 512, &[0; BLOCK_BYTES]),
            with_index: but(&[4], Damaged),
            without: but(&[4], Damaged),
            logged: "blocks [0, 1]",
            is_known: true,
        },
    ]
}

fn damaged_segments() -> Vec<Case> {
    vec![
        Case {
            what: "the header of a segment that is full is damaged",
            harm: |prepared| prepared.disk.flip(SEALED, 70),
            with_index: UNHARMED,
            without: UNHARMED,
            logged: "",
            is_known: true,
        },
        Case {
            what: "the header of the last segment is damaged",
            harm: |prepared| prepared.disk.flip(OPEN, 70),
            with_index: UNHARMED,
            without: UNHARMED,
            logged: OPEN,
            is_known: true,
        },
        Case {
            what: "a segment was deleted by hand",
            harm: |prepared| prepared.disk.lose(SEALED),
            with_index: but(&[0, 1, 2, 3], Gone),
            without: but(&[0, 1, 2, 3], Gone),
            logged: SEALED,
            is_known: false,
        },
        Case {
            what: "the last segment was deleted by hand",
            harm: |prepared| prepared.disk.lose(OPEN),
            with_index: but(&[4, 5, 6], Gone),
            without: but(&[4, 5, 6], Gone),
            logged: OPEN,
            is_known: false,
        },
        Case {
            what: "a segment was cut short",
            harm: |prepared| {
                let short = prepared.disk.content(SEALED)[..prepared.places[3].1].to_vec();
                prepared.disk.plant(SEALED, short);
            },
            with_index: but(&[3], Damaged),
            without: but(&[3], Gone),
            logged: SEALED,
            is_known: false,
        },
        Case {
            what: "the seal is damaged",
            harm: |prepared| prepared.overwrite(3, HEADER_BYTES + BLOCK_BYTES, &[0; HEADER_BYTES]),
            with_index: UNHARMED,
            without: UNHARMED,
            logged: "",
            is_known: true,
        },
    ]
}

/// Each kind of damage affects only the shards that it hit, with the index and without it. The damage is counted, the
/// log says where it is, and shards can be put, even the lost ones.
#[test]
fn damage_is_found_logged_and_repaired() {
    let prepared = prepared();
    for Case { what, harm, with_index, without, logged, is_known } in cases() {
        for (has_index, fates) in [(true, with_index), (false, without)] {
            let index = if has_index { prepared.kv.copy() } else { kv() };
            let harmed = prepared.copy();
            harm(&harmed);
            let (damaged_blocks, lines) = heard(|| {
                with(&harmed.disk, &index, async |store| {
                    for (number, expected) in fates.iter().enumerate() {
                        assert_eq!(
                            fate(&store, number).await,
                            *expected,
                            "{what}, {number}, index: {has_index}"
                        );
                    }
                    store.report().await.damaged_blocks
                })
            });
            let is_logged =
                lines.iter().any(|line| line.contains(logged) && line.contains(&DiskUuid(2).to_string()));
            if !logged.is_empty() && (has_index || is_known) {
                assert!(
                    damaged_blocks > 0 && is_logged,
                    "{what}, index: {has_index}: {damaged_blocks} {lines:?}"
                );
            }
            with(&harmed.disk, &index, async |store| {
                for (number, fate) in fates.iter().enumerate().filter(|(_, fate)| **fate != Whole) {
                    if *fate == Damaged {
                        store.delete(name_of(number)).await.unwrap();
                    }
                    put(&store, name_of(number), &bytes_of(number)).await.unwrap();
                }
                assert_eq!(store.report().await.shards, 7, "{what}");
            });
            for index in [index, kv()] {
                with(&harmed.disk, &index, async |store| {
                    for number in 0..LENGTHS.len() {
                        assert_eq!(fate(&store, number).await, Whole, "{what}, healed");
                    }
                });
            }
        }
    }
}

/// Without an index, too, a record that is missing in the middle of the log is counted and reported.
#[test]
fn a_rebuild_counts_what_is_missing() {
    let prepared = prepared();
    for number in [0, 1, 3] {
        let harmed = prepared.copy();
        harmed.flip(number, 40);
        let (damaged_blocks, lines) =
            heard(|| with(&harmed.disk, &kv(), async |store| store.report().await.damaged_blocks));
        assert!(damaged_blocks > 0, "record {number} is missing");
        assert!(lines.iter().any(|line| line.contains(SEALED)), "{lines:?}");
    }
}

/// The undamaged blocks of a damaged shard can be read.
#[test]
fn whole_blocks_of_a_damaged_shard_are_served() {
    let prepared = prepared();
    prepared.flip(4, HEADER_BYTES + BLOCK_BYTES + 9);
    with(&prepared.disk, &prepared.kv, async |store| {
        let read = store.read(name_of(4), 0, 1, Priority::Client).await.unwrap();
        assert_eq!(&read.bytes[..], &bytes_of(4)[..BLOCK_BYTES]);
        assert!(store.read(name_of(4), 1, 1, Priority::Client).await.is_err());
    });
}

/// A put replaces a shard whose header is damaged, whatever its bytes were.
#[test]
fn put_replaces_a_damaged_header() {
    let prepared = prepared();
    prepared.flip(2, 40);
    with(&prepared.disk, &prepared.kv, async |store| {
        let used_bytes = store.used_bytes();
        put(&store, name_of(2), &content(77, 128)).await.unwrap();
        assert_eq!(get(&store, name_of(2)).await.unwrap(), content(77, 128));
        assert_eq!(store.used_bytes(), used_bytes);
    });
}

/// Read errors may pass, so only a repair replaces a shard whose record the disk does not return.
#[test]
fn only_a_repair_replaces_an_unreadable_record() {
    let prepared = prepared();
    let (file, offset) = &prepared.places[4];
    let damage = simhost::disk::Damage::Unreadable { offset: *offset as u64, bytes: 512 };
    with(&prepared.disk, &prepared.kv, async |store| {
        assert!(prepared.disk.device().damage(&file.parse().unwrap(), damage));
        let other = put(&store, name_of(4), &content(77, 128)).await;
        assert!(matches!(other, Err(StoreError::Failed(_))), "{other:?}");
        assert_eq!(place(&store, name_of(4)), prepared.places[4]);
        store.put(shard(name_of(4), &bytes_of(4)), Priority::Repair).await.unwrap();
        assert_eq!(fate(&store, 4).await, Whole);
    });
}

/// A put of the same bytes replaces a shard with a damaged block. A put of other bytes is refused.
#[test]
fn put_replaces_damaged_blocks() {
    let prepared = prepared();
    prepared.flip(3, HEADER_BYTES + 7);
    with(&prepared.disk, &prepared.kv, async |store| {
        let other = put(&store, name_of(3), &content(77, LENGTHS[3])).await;
        assert_eq!(other, Err(StoreError::Conflict(name_of(3))));
        put(&store, name_of(3), &bytes_of(3)).await.unwrap();
        assert_eq!(fate(&store, 3).await, Whole);
    });
    with(&prepared.disk, &kv(), async |store| assert_eq!(fate(&store, 3).await, Whole));
}

/// A shard could not be read for a while, was put again, and was deleted. It stays deleted, whichever of its records
/// is freed first, and whatever happens to the index.
#[test]
fn what_was_unreadable_for_a_while_stays_deleted() {
    let prepared = prepared();
    prepared.flip(1, 40);
    with(&prepared.disk, &prepared.kv, async |store| {
        put(&store, name_of(1), &bytes_of(1)).await.unwrap();
        assert_eq!(place(&store, name_of(1)).0, OPEN);
        for number in [1, 4, 5, 6] {
            store.delete(name_of(number)).await.unwrap();
        }
        // The segment of the newer record is sealed, and no shard lives in it.
        put(&store, numbered(9), &content(9, 2 * BLOCK_BYTES)).await.unwrap();
        assert_ne!(place(&store, numbered(9)).0, OPEN);
        assert!(store.compact().await.unwrap());
    });
    prepared.flip(1, 40);
    with(&prepared.disk, &kv(), async |store| {
        assert_eq!(fate(&store, 1).await, Gone);
        assert_eq!(fate(&store, 0).await, Whole);
    });
}

/// Compaction reports damage. It does not copy a record with a damaged header. It copies a record with damaged
/// blocks, because the other blocks are still useful.
#[test]
fn compaction_tells_of_damage() {
    let prepared = prepared();
    prepared.flip(1, 40);
    prepared.flip(3, HEADER_BYTES + 7);
    with(&prepared.disk, &prepared.kv, async |store| {
        store.delete(name_of(0)).await.unwrap();
        while store.compact().await.unwrap() {}
        for (number, expected) in [Gone, Gone, Whole, Damaged, Whole, Whole, Whole].into_iter().enumerate() {
            assert_eq!(fate(&store, number).await, expected, "{number}");
        }
        assert!(store.report().await.damaged_blocks >= 2);
        let found: BTreeSet<ShardName> = store.take_damaged().into_iter().collect();
        assert_eq!(found, BTreeSet::from([1, 3].map(name_of)));
        assert_eq!(store.take_damaged(), []);
    });
}

/// A torn record at the end of the log, and the records after it, are left out without a report of damage, and the
/// log goes on.
#[test]
fn a_torn_tail_is_no_damage() {
    let prepared = prepared();
    for within in [0, HEADER_BYTES - 1, HEADER_BYTES + 100] {
        let torn = prepared.copy();
        torn.flip(6, within);
        let (report, lines) = heard(|| {
            with(&torn.disk, &kv(), async |store| {
                for (number, expected) in but(&[6], Gone).into_iter().enumerate() {
                    assert_eq!(fate(&store, number).await, expected, "{number}");
                }
                put(&store, name_of(6), &bytes_of(6)).await.unwrap();
                store.report().await
            })
        });
        assert_eq!((report.damaged_blocks, report.shards), (0, 7), "{lines:?}");
        with(&torn.disk, &kv(), async |store| assert_eq!(fate(&store, 6).await, Whole));
    }
}

/// A disk whose log ends with these many shards of [`LENGTHS`], and the places of its records in the order of the log.
/// A seal has no shard number.
fn log_of(shards: usize) -> (SimDisk, Vec<(Option<usize>, String, usize)>) {
    let disk = disk();
    let mut records = with(&disk, &kv(), async |store| {
        let mut records = Vec::new();
        for number in 0..shards {
            put(&store, name_of(number), &bytes_of(number)).await.unwrap();
            let (file, offset) = place(&store, name_of(number));
            records.push((Some(number), file, offset));
        }
        records
    });
    let seal = records[3].2 + usize::try_from(record_bytes(LENGTHS[3])).unwrap();
    records.insert(4, (None, SEALED.to_owned(), seal));
    (disk, records)
}

/// No later record proves that the last record of the log is durable. A rebuild keeps that record even if the records
/// before it are damaged, because it says itself that they were durable. This tries each set of damaged headers among the
/// last four records. The shards also survive a further write, a restart and another rebuild.
#[test]
fn a_rebuild_keeps_intact_records_after_damage_at_the_end() {
    for shards in 5..=LENGTHS.len() {
        let (intact, records) = log_of(shards);
        for set in 1..16_u8 {
            let (disk, index, mut expected) = (intact.copy(), kv(), vec![Whole; shards]);
            // Without an index, only a later record of the same segment shows that a record is missing.
            let (mut with_later, mut is_known) = (BTreeSet::new(), false);
            for (back, (number, file, offset)) in records.iter().rev().take(4).enumerate() {
                if set & (1 << back) == 0 {
                    with_later.insert(file);
                } else {
                    is_known |= with_later.contains(file);
                    disk.flip(file, offset + 40);
                    number.inspect(|number| expected[*number] = Gone);
                }
            }
            let case = format!("{shards} shards, damaged from the end: {set:04b}");
            for (start, index) in [&index, &index, &kv()].into_iter().enumerate() {
                with(&disk, index, async |store| {
                    if start == 0 {
                        assert!(!is_known || store.report().await.damaged_blocks > 0, "{case}: not counted");
                        put(&store, numbered(9), &content(9, 128)).await.unwrap();
                    }
                    for (number, expected) in expected.iter().enumerate() {
                        assert_eq!(fate(&store, number).await, *expected, "{case}, start {start}: {number}");
                    }
                    assert_eq!(get(&store, numbered(9)).await, Ok(content(9, 128)), "{case}, start {start}");
                });
            }
        }
    }
}

/// A deletion at the end of the log holds in a rebuild, even if the record before it is damaged.
#[test]
fn a_rebuild_keeps_a_last_deletion_after_damage() {
    let prepared = prepared();
    with(&prepared.disk, &prepared.kv, async |store| store.delete(name_of(1)).await.unwrap());
    prepared.flip(6, 40);
    with(&prepared.disk, &kv(), async |store| {
        for (number, expected) in but(&[1, 6], Gone).into_iter().enumerate() {
            assert_eq!(fate(&store, number).await, expected, "{number}");
        }
    });
}

/// The log ends in a segment that was freed and used again. Its header and its only new record are lost, so only old records
/// name an incarnation. The log must go on in the incarnation of the seal, or the next start would not find later shards.
#[test]
fn a_rebuild_goes_on_in_a_reused_segment_without_a_header() {
    let disk = disk();
    let last = with(&disk, &kv(), async |store| {
        for number in 0..20 {
            put(&store, numbered(number), &content(number, BLOCK_BYTES)).await.unwrap();
            if number == 4 {
                for old in 0..3 {
                    store.delete(numbered(old)).await.unwrap();
                }
                store.compact().await.unwrap();
            } else if number > 4 && place(&store, numbered(number)).0 == SEALED {
                return number;
            }
        }
        panic!("the first segment was not used again");
    });
    disk.overwrite(SEALED, 0, &[0; 2 * HEADER_BYTES]);
    let index = kv();
    with(&disk, &index, async |store| put(&store, numbered(99), &content(99, 128)).await.unwrap());
    for index in [&index, &kv()] {
        with(&disk, index, async |store| {
            assert_eq!(get(&store, numbered(99)).await, Ok(content(99, 128)));
            assert_eq!(store.report().await.shards, u64::from(last) - 3 + 1);
        });
    }
}

/// An index from before a seal learns of the records behind it, even if the seal and the record after it are damaged.
#[test]
fn a_replay_passes_a_damaged_seal_and_the_next_record() {
    let (disk, kv) = (disk(), kv());
    let put_all = |numbers: std::ops::Range<usize>| {
        with(&disk, &kv, async |store| {
            for number in numbers.clone() {
                put(&store, name_of(number), &bytes_of(number)).await.unwrap();
            }
            Vec::from_iter((0..numbers.end).map(|number| place(&store, name_of(number))))
        })
    };
    put_all(0..1);
    let older = kv.copy();
    let places = put_all(1..LENGTHS.len());
    let prepared = PreparedDisk { disk, kv: older, places };
    assert_eq!([3, 4].map(|number| prepared.places[number].0.as_str()), [SEALED, OPEN]);
    prepared.flip(3, usize::try_from(record_bytes(LENGTHS[3])).unwrap() + 40);
    prepared.flip(4, 40);
    let fates = with(&prepared.disk, &prepared.kv, async |store| {
        join_all((0..LENGTHS.len()).map(|number| fate(&store, number))).await
    });
    assert_eq!(fates, but(&[4], Gone));
}
