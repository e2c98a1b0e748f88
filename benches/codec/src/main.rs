//! Prints how fast Cadole's erasure code and checksums are, beside others in the same run.
//!
//! GB of data per second of CPU time, on one core. The contestants take turns on the same stripes, and the best of their rounds
//! counts, so that other work on the machine harms all alike, and little.

use std::cell::{Cell, RefCell};
use std::hint::black_box;

use cadole_codec_bench::contestants::{self, Contestant};
use cadole_codec_bench::isal;
use cadole_codec_bench::memory::Memory;
use cadole_codec_bench::stripes::{Arena, Stripe};
use cadole_codec_bench::time::seconds;
use clap::Parser;
use codec::{BlockChecksums, Codec, Geometry, SlotMask, block_checksums};

const CODES: [(u32, u32, u32); 6] = [(4, 2, 0), (8, 3, 0), (8, 4, 0), (10, 4, 0), (17, 3, 0), (12, 4, 2)];
const SHARD_BYTES: [u32; 2] = [64 << 10, 1 << 20];

#[derive(Debug, Parser)]
#[command(about = "How fast the erasure code is, beside others.")]
struct Arguments {
    /// Turns of each contestant.
    #[arg(long, default_value_t = 15)]
    rounds: usize,
    /// Only codes whose name contains this.
    #[arg(long, default_value = "")]
    code: String,
    /// MiB over which stripes that are in no cache are spread.
    #[arg(long, default_value_t = 1024)]
    cold_mebibytes: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Work {
    Encode,
    Restore { lost: usize },
    Verify,
}

fn main() {
    let arguments = Arguments::parse();
    let mut arena = Arena::new(arguments.cold_mebibytes << 20);
    let memory = Memory::measure(arena.bytes());
    let [reads, writes, copies] = [memory.reads, memory.writes, memory.copies].map(|rate| rate / 1e9);
    println!("Memory, one core: {reads:.1} GB/s read, {writes:.1} written, {copies:.1} copied.\n");
    for work in [Work::Encode, Work::Restore { lost: 1 }, Work::Restore { lost: usize::MAX }, Work::Verify] {
        table(&arguments, &mut arena, memory, work);
    }
    if cfg!(feature = "simd") {
        checksums(&arguments, &mut arena);
        both(&arguments, &mut arena);
    }
}

/// One table: a row for each code, length of shards, and state of the caches.
fn table(arguments: &Arguments, arena: &mut Arena, memory: Memory, work: Work) {
    println!(
        "{}\n",
        match work {
            Work::Encode => "### Encode",
            Work::Restore { lost: 1 } => "### Restore 1 lost data shard",
            Work::Restore { .. } => "### Restore as many lost data shards as are sure to be borne",
            Work::Verify => "### Verify",
        }
    );
    let mut head = Vec::new();
    for (k, m, groups) in CODES {
        let name =
            if groups == 0 { format!("rs-{k}-{m}") } else { format!("lrc-{k}-{groups}-{}", m - groups) };
        if !name.contains(&arguments.code) {
            continue;
        }
        for shard_bytes in SHARD_BYTES {
            let geometry = Geometry::new(k, m, shard_bytes).and_then(|code| code.with_local_groups(groups));
            let codec = Codec::new(geometry.expect("a shape"));
            for is_cold in [false, true] {
                let row = row(arguments, arena, &codec, work, is_cold);
                if row.iter().map(|(name, _)| name).ne(&head) && groups == 0 {
                    head = row.iter().map(|(name, _)| name.clone()).collect();
                    println!(
                        "| code | shards | | {} | to the best other | of memory's ceiling |",
                        head.join(" | ")
                    );
                    println!("| --- | --- | --- |{}", " --- |".repeat(head.len() + 2));
                }
                print_row(&name, &codec, &head, &row, work, is_cold.then_some(memory));
            }
        }
    }
    println!();
}

/// The bytes of data in a second that each contestant does.
fn row(
    arguments: &Arguments,
    arena: &mut Arena,
    codec: &Codec,
    work: Work,
    is_cold: bool,
) -> Vec<(String, f64)> {
    let shard_bytes = codec.geometry().shard_bytes();
    let stripes = RefCell::new(arena.stripes(codec, shard_bytes, if is_cold { usize::MAX } else { 1 }));
    let (count, at) = (stripes.borrow().len(), Cell::new(0));
    let mut all = contestants::all(codec, shard_bytes, lost(codec, work));
    if work == Work::Verify {
        all.retain_mut(|contestant| contestant.verify(&stripes.borrow()[0]).is_some());
    }
    let names: Vec<String> = all.iter().map(|contestant| contestant.name()).collect();
    let mut runs: Vec<_> = all
        .iter_mut()
        .map(|contestant| {
            || {
                at.set((at.get() + 1) % count);
                run(contestant.as_mut(), &mut stripes.borrow_mut()[at.get()], work);
            }
        })
        .collect();
    let mut runs: Vec<&mut dyn FnMut()> = runs.iter_mut().map(|run| run as _).collect();
    let seconds = seconds(&mut runs, arguments.rounds, if is_cold { 0.01 } else { 0.002 });
    let bytes = (codec.geometry().k() * shard_bytes) as f64;
    names.into_iter().zip(seconds.into_iter().map(|seconds| bytes / seconds)).collect()
}

fn run(contestant: &mut dyn Contestant, stripe: &mut Stripe<'_>, work: Work) {
    match work {
        Work::Encode => contestant.encode(stripe),
        Work::Restore { .. } => contestant.restore(stripe),
        Work::Verify => assert_eq!(contestant.verify(stripe), Some(true), "{}", contestant.name()),
    }
}

fn lost(codec: &Codec, work: Work) -> usize {
    match work {
        Work::Restore { lost } => lost.min(codec.geometry().losses_max()),
        Work::Encode | Work::Verify => 1,
    }
}

fn print_row(
    name: &str,
    codec: &Codec,
    head: &[String],
    row: &[(String, f64)],
    work: Work,
    memory: Option<Memory>,
) {
    let rate = |name: &String| row.iter().find(|(other, _)| other == name).map(|(_, rate)| *rate);
    let cells: Vec<String> = head
        .iter()
        .map(|name| rate(name).map_or(String::new(), |rate| format!("{:.1}", rate / 1e9)))
        .collect();
    let ours = row[0].1;
    let others = row.iter().filter(|(name, _)| !name.starts_with("cadole")).map(|(_, rate)| *rate);
    let ratio = others.reduce(f64::max).map_or(String::new(), |best| format!("{:.2}", ours / best));
    let ceiling = memory.map(|memory| {
        let geometry = codec.geometry();
        let all = SlotMask::first(geometry.slots());
        let lost = SlotMask::first(lost(codec, work));
        let (read, written) = match work {
            Work::Encode => (geometry.k(), geometry.m()),
            Work::Restore { .. } => {
                (codec.sources(all.difference(lost), lost).map_or(0, SlotMask::len), lost.len())
            }
            Work::Verify => (geometry.slots(), 0),
        };
        let seconds = read as f64 / memory.reads + written as f64 / memory.writes;
        format!("{:.2}", ours / (geometry.k() as f64 / seconds))
    });
    println!(
        "| {name} | {} KiB | {} | {} | {ratio} | {} |",
        codec.geometry().shard_bytes() >> 10,
        if memory.is_some() { "cold" } else { "hot" },
        cells.join(" | "),
        ceiling.unwrap_or_default()
    );
}

/// Parity of a stripe and the checksums of all its shards: first one, then the other, or both range by range, while the
/// range is in the cache.
fn both(arguments: &Arguments, arena: &mut Arena) {
    const RANGES: [usize; 4] = [1 << 20, 64 << 10, 32 << 10, 8 << 10];
    println!("### Encode and checksums together, shards of 1 MiB\n");
    println!("| | one after the other | 64 KiB at a time | 32 KiB | 8 KiB |\n|{}", " --- |".repeat(5));
    for (k, m) in [(4, 2), (8, 3)] {
        let codec = Codec::new(Geometry::new(k, m, 1 << 20).expect("a shape"));
        for (state, count) in [("hot", 1), ("cold", usize::MAX)] {
            let stripes = RefCell::new(arena.stripes(&codec, 1 << 20, count));
            let (count, at) = (stripes.borrow().len(), Cell::new(0));
            let mut runs = RANGES.map(|range| {
                let (stripes, at, codec) = (&stripes, &at, &codec);
                move || {
                    at.set((at.get() + 1) % count);
                    encode_and_check(codec, &mut stripes.borrow_mut()[at.get()], range);
                }
            });
            let mut runs: Vec<&mut dyn FnMut()> = runs.iter_mut().map(|run| run as _).collect();
            let seconds = seconds(&mut runs, arguments.rounds, 0.01);
            let bytes = codec.geometry().stripe_bytes() as f64;
            let rates: Vec<String> =
                seconds.iter().map(|took| format!("{:.1}", bytes / took / 1e9)).collect();
            println!("| rs-{k}-{m} {state} | {} |", rates.join(" | "));
        }
    }
    println!();
}

fn encode_and_check(codec: &Codec, stripe: &mut Stripe<'_>, range: usize) {
    let shard_bytes = codec.geometry().shard_bytes();
    let mut sums = vec![BlockChecksums::with_capacity(shard_bytes); stripe.shards.len()];
    for start in (0..shard_bytes).step_by(range) {
        let (data, parity) = stripe.shards.split_at_mut(codec.geometry().k());
        let data: Vec<&[u8]> = data.iter().map(|shard| &shard[start..start + range]).collect();
        let mut parity: Vec<&mut [u8]> =
            parity.iter_mut().map(|shard| &mut shard[start..start + range]).collect();
        codec.encode_slices(&data, &mut parity).expect("encoded");
        for (sums, shard) in sums.iter_mut().zip(&stripe.shards) {
            sums.update(&shard[start..start + range]);
        }
    }
    sums.into_iter().for_each(|sums| drop(black_box(sums.finish())));
}

/// CRC-32C of blocks of 64 KiB.
fn checksums(arguments: &Arguments, arena: &mut Arena) {
    let mut all: Vec<(&str, Box<dyn Fn(&[u8]) -> u32>)> = vec![
        ("cadole", Box::new(|block| block_checksums(block)[0])),
        ("crc32c", Box::new(crc32c::crc32c)),
    ];
    all.extend(isal::crc32c().map(|crc| ("ISA-L", Box::new(crc) as _)));
    let names: Vec<&str> = all.iter().map(|(name, _)| *name).collect();
    println!(
        "### CRC-32C of blocks of 64 KiB\n\n| | {} |\n|{}",
        names.join(" | "),
        " --- |".repeat(names.len() + 1)
    );
    let blocks: Vec<&[u8]> = arena.bytes().chunks_exact(64 << 10).collect();
    for (state, blocks) in [("hot", &blocks[..1]), ("cold", &blocks)] {
        let expected = block_checksums(blocks[0])[0];
        let at = Cell::new(0);
        let mut runs: Vec<_> = all
            .iter()
            .map(|(name, crc)| {
                assert_eq!(crc(blocks[0]), expected, "{name} has another checksum");
                || {
                    at.set((at.get() + 1) % blocks.len());
                    black_box(crc(blocks[at.get()]));
                }
            })
            .collect();
        let mut runs: Vec<&mut dyn FnMut()> = runs.iter_mut().map(|run| run as _).collect();
        let seconds = seconds(&mut runs, arguments.rounds, 0.005);
        let rates: Vec<String> =
            seconds.iter().map(|seconds| format!("{:.1}", blocks[0].len() as f64 / seconds / 1e9)).collect();
        println!("| {state} | {} |", rates.join(" | "));
    }
    println!();
}
