//! `cargo xtask bench store` compares one shard store with fio on the same file system. Each round runs both, one after
//! the other.

// Sizes and counts are converted to ratios for the report.
#![allow(clippy::cast_precision_loss)]

mod figures;
mod programs;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail};
use comfy_table::Table;
use comfy_table::presets::UTF8_FULL_CONDENSED;
use serde_json::Value;
use support::packages;
use support::run::{self, Profile};
use support::stop::Stop;

use self::figures::{Figures, Goal};
use self::programs::{Load, Programs, number};
use super::machine;

/// Size of a large shard, and of fio's large blocks.
const LARGE: u64 = 1 << 20;
/// Number of large shards in flight.
const DEPTH: u64 = 16;
const SMALL_WRITERS: u64 = 64;
const SMALL_SHARDS: u64 = 100_000;
/// Size of the shortest shard.
const LEAST: u64 = 64;
/// The most disk space that a shard of up to 4 KiB takes.
const LEAST_RECORD: u64 = 8192;
/// Approximate disk space of the index for each shard, including data that is not merged yet.
const INDEX_ROW: u64 = 200;
/// The store is killed after writing more shards for this time. `KILLED_SHARDS` is the approximate maximum of these
/// shards.
const KILLED_AFTER: Duration = Duration::from_secs(2);
const KILLED_SHARDS: u64 = 120_000;
/// Object sizes in the table of the storage overhead. Shards have the same size, but at least 64 bytes.
const CURVE: [u64; 13] =
    [1, 16, 64, 256, 1 << 10, 4 << 10, 4160, 8 << 10, 16 << 10, 32 << 10, 64 << 10, 256 << 10, 1 << 20];
/// From this size on, the overhead has a goal.
const CURVE_GOAL_FROM: u64 = 4 << 10;
/// The default cache size for all indexes.
const INDEX_CACHE_MIB: f64 = 64.0;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Directory on the disk to measure. The default is a place below the working directory. All created files are
    /// removed.
    #[arg(long)]
    dir: Option<PathBuf>,
    /// MiB that each round writes and reads.
    #[arg(long, default_value_t = 4096)]
    mebibytes: u64,
    /// Number of rounds. The result is their median.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Number of small shards for the start after a crash and the rebuild of the index. 2000000 shards need 20 GB of
    /// free space.
    #[arg(long, default_value_t = 200_000)]
    shards: u64,
    /// Use this build of `bench-store` instead of building one.
    #[arg(long)]
    program: Option<PathBuf>,
}

impl Arguments {
    /// The disk space that the largest part needs, including the sixteenth that a store keeps free, its spare segments,
    /// and a reserve.
    fn bytes_max(&self) -> u64 {
        let rounds = (self.mebibytes << 20) + SMALL_SHARDS * LEAST_RECORD;
        let scale = self.shards.saturating_add(KILLED_SHARDS).saturating_mul(LEAST_RECORD + INDEX_ROW);
        let most = rounds.max(scale);
        most.saturating_add(most / 15).saturating_add(512 << 20)
    }
}

/// The results of one round.
#[derive(Clone, Copy, Debug)]
struct Pair {
    fio: f64,
    ours: f64,
    cpu_seconds_per_gb: f64,
    /// File flushes per batch. 0 for reads.
    flushes: f64,
    /// All flushes per batch, including those of the names of new segments.
    all_flushes: f64,
}

/// The measurements, and their results.
struct Bench {
    programs: Programs,
    figures: Figures,
}

pub(crate) fn run(arguments: &Arguments, profile: Profile, below: &Path) -> anyhow::Result<()> {
    if !packages::runs("fio") {
        bail!("fio is not installed: sudo apt-get install fio");
    }
    let program = match &arguments.program {
        Some(program) => program.clone(),
        None => run::build(profile, &["bench-store"])?.join("bench-store"),
    };
    let dir = arguments.dir.as_deref().unwrap_or(below).join("store");
    // After Ctrl-C or SIGTERM, the command ends like after an error, and removes its files.
    let programs = Programs::new(program, dir, Stop::on_signals()?)?;
    check_room(programs.dir(), arguments.bytes_max())?;
    println!("{}", machine());
    let mut bench = Bench { programs, figures: Figures::default() };
    bench.all(arguments)?;
    bench.figures.print();
    Ok(())
}

fn check_room(dir: &Path, needed: u64) -> anyhow::Result<()> {
    let stat = rustix::fs::statvfs(dir)?;
    let free = stat.f_bavail.saturating_mul(stat.f_frsize);
    if free < needed {
        let gb = |bytes: u64| bytes as f64 / 1e9;
        bail!(
            "it needs {:.1} GB below {}, and {:.1} GB are free: name another --dir, or less --mebibytes or --shards",
            gb(needed),
            dir.display(),
            gb(free)
        );
    }
    Ok(())
}

impl Bench {
    fn all(&mut self, arguments: &Arguments) -> anyhow::Result<()> {
        let count = (arguments.mebibytes << 20) / LARGE;
        let mut rounds: [Vec<Pair>; 3] = Default::default();
        for _ in 0..arguments.rounds.max(1) {
            self.round(arguments.mebibytes, &mut rounds)?;
        }
        self.rounds(&rounds);
        self.curve()?;
        self.latency(count.min(1024))?;
        self.scale(arguments.shards)
    }

    fn round(&self, mebibytes: u64, rounds: &mut [Vec<Pair>; 3]) -> anyhow::Result<()> {
        let programs = &self.programs;
        programs.empty()?;
        let load = Load { shard_bytes: LARGE, shards: (mebibytes << 20) / LARGE, in_flight: DEPTH, first: 0 };
        let fio = programs.fio(&["--rw=write", "--end_fsync=1"], LARGE, DEPTH, mebibytes)?;
        let read = programs.fio(&["--rw=randread"], LARGE, DEPTH, mebibytes)?;
        programs.remove_fio()?;
        let ours = programs.ours("large", "write", load)?;
        rounds[0].push(Pair::bandwidth(&fio["write"], &ours, LARGE)?);
        let ours = programs.ours("large", "read", load)?;
        rounds[1].push(Pair::bandwidth(&read["read"], &ours, LARGE)?);
        // fio overwrites existing bytes, which is faster, so the comparison is harder for the store.
        let sync = ["--rw=write", "--fdatasync=1", "--overwrite=1", "--runtime=5"];
        let sync = programs.fio(&sync, 4096, 1, 64)?;
        let load = Load { shard_bytes: 4096, shards: SMALL_SHARDS, in_flight: SMALL_WRITERS, first: 0 };
        let ours = programs.ours("small", "write", load)?;
        rounds[2].push(Pair::rate(&sync["write"], &ours)?);
        Ok(())
    }

    fn rounds(&mut self, rounds: &[Vec<Pair>; 3]) {
        let mut table =
            plain(&["", "fio", "store", "store / fio", "CPU-s/GB", "flushes / batch", "and of names"]);
        let names = [
            ("write 1 MiB x 16, durable, MB/s", 0.85),
            ("random read 1 MiB x 16, MB/s", 0.90),
            ("write 4 KiB x 64, durable, 1/s; fio: overwrite + fdatasync x 1", 5.0),
        ];
        for ((name, goal), pairs) in names.into_iter().zip(rounds) {
            let of = |value: fn(&Pair) -> f64| median(pairs.iter().map(value).collect());
            let (ratio, flushes) = (of(|pair| pair.ours / pair.fio), of(|pair| pair.flushes));
            let told =
                |flushes: f64| if flushes.is_finite() { format!("{flushes:.3}") } else { String::new() };
            table.add_row([
                name.to_owned(),
                format!("{:.0}", of(|pair| pair.fio)),
                format!("{:.0}", of(|pair| pair.ours)),
                format!("{ratio:.2}"),
                format!("{:.2}", of(|pair| pair.cpu_seconds_per_gb)),
                told(flushes),
                told(of(|pair| pair.all_flushes)),
            ]);
            self.figures.note(format!("store / fio: {name}"), ratio, Goal::AtLeast(goal));
            if flushes.is_finite() {
                self.figures.note(format!("flushes of files a batch: {name}"), flushes, Goal::AtMost(1.0));
            }
        }
        let cpu = median(rounds[0].iter().map(|pair| pair.cpu_seconds_per_gb).collect());
        self.figures.note("CPU-s/GB written, checksums included", cpu, Goal::AtMost(0.25));
        println!("{table}");
    }

    /// Measures how many bytes are written to the disk for each stored byte.
    fn curve(&mut self) -> anyhow::Result<()> {
        let head = ["bytes", "shard", "record bytes / byte", "device bytes / byte", "with the index"];
        let mut table = plain(&head);
        let mut told = Value::Null;
        for bytes in CURVE {
            let shard_bytes = bytes.max(LEAST);
            let shards = ((64 << 20) / shard_bytes).clamp(64, 20_000);
            if told.is_null() || bytes > LEAST {
                self.programs.empty()?;
                let load = Load { shard_bytes, shards, in_flight: SMALL_WRITERS, first: 0 };
                told = self.programs.ours("curve", "write", load)?;
            }
            let of = |key| anyhow::Ok(number(&told, key)? / (bytes * shards) as f64);
            let device = of("device_bytes")?;
            table.add_row([
                bytes.to_string(),
                shard_bytes.to_string(),
                format!("{:.3}", of("used_bytes")?),
                format!("{device:.3}"),
                format!("{:.3}", of("process_written_bytes")?),
            ]);
            if bytes >= CURVE_GOAL_FROM {
                let name = format!("device bytes per byte of a shard of {bytes}");
                self.figures.note(name, device, Goal::AtMost(if bytes < 64 << 10 { 1.5 } else { 1.15 }));
            }
        }
        println!("{table}");
        Ok(())
    }

    /// Measures the latency of 64 KiB reads, alone and while the store is verified and compacted.
    fn latency(&mut self, count: u64) -> anyhow::Result<()> {
        let programs = &self.programs;
        programs.empty()?;
        let load = Load { shard_bytes: LARGE, shards: count, in_flight: DEPTH, first: 0 };
        programs.ours("latency", "write", load)?;
        let told = programs.ours("latency", "latency", load)?;
        let of = |which: &str, key: &str| number(&told[which], key);
        let ratio = of("busy", "p99_us")? / of("idle", "p99_us")?;
        println!(
            "64 KiB reads: p50 {} us, p99 {} us alone; p50 {} us, p99 {} us ({ratio:.1} x) while {} shards were \
             verified and {} segments freed",
            of("idle", "p50_us")?,
            of("idle", "p99_us")?,
            of("busy", "p50_us")?,
            of("busy", "p99_us")?,
            told["verified"],
            told["segments_freed"],
        );
        let name = "p99 of a 64 KiB read while the store is verified and compacted / alone";
        self.figures.note(name, ratio, Goal::AtMost(2.0));
        Ok(())
    }

    /// Measures a store with many shards: memory, start after a kill, and rebuild of the index.
    fn scale(&mut self, shards: u64) -> anyhow::Result<()> {
        self.programs.empty()?;
        let load = Load { shard_bytes: 4 << 10, shards, in_flight: SMALL_WRITERS, first: 0 };
        let wrote = self.programs.ours("scale", "write", load)?;
        self.memory(format!("while {shards} shards were written"), &wrote)?;
        let more = Load { shards: 10_000_000, first: shards, ..load };
        self.programs.killed("scale", "write", more, KILLED_AFTER)?;
        let told = self.programs.open("scale")?;
        let seconds = number(&told, "open_seconds")?;
        println!("after kill -9: open in {seconds:.2} s with {} shards", told["shards"]);
        self.figures.note("seconds from kill -9 to an open store", seconds, Goal::AtMost(2.0));
        self.memory(format!("after a start with {} shards", told["shards"]), &told)?;
        self.rebuild()
    }

    fn memory(&mut self, when: String, told: &Value) -> anyhow::Result<()> {
        let mebibytes = number(told, "memory_peak_bytes")? / 1_048_576.0;
        let name = format!("MiB of memory at most, {when}; 64 and {INDEX_CACHE_MIB} of cache");
        self.figures.note(name, mebibytes, Goal::AtMost(64.0 + INDEX_CACHE_MIB));
        Ok(())
    }

    fn rebuild(&mut self) -> anyhow::Result<()> {
        let data = self.programs.dir().join("scale/data");
        std::fs::remove_dir_all(&data).with_context(|| format!("cannot remove {}", data.display()))?;
        let told = self.programs.open("scale")?;
        let (seconds, used) = (number(&told, "open_seconds")?, number(&told, "used_bytes")?);
        let read = self.programs.fio_segments("scale", LARGE, DEPTH)?;
        let ratio = used / seconds / number(&read["read"], "bw_bytes")?;
        println!(
            "index rebuilt from {} shards in {seconds:.1} s: {:.0} MB/s of log, {ratio:.2} of fio's sequential read",
            told["shards"],
            used / seconds / 1e6,
        );
        self.figures.note("index rebuilt / fio's sequential read of the log", ratio, Goal::AtLeast(0.8));
        Ok(())
    }
}

impl Pair {
    fn bandwidth(fio: &Value, ours: &Value, bytes: u64) -> anyhow::Result<Self> {
        let gigabytes = number(ours, "operations")? * bytes as f64 / 1e9;
        let (fio, rate) = (number(fio, "bw_bytes")? / 1e6, gigabytes * 1e3 / number(ours, "seconds")?);
        Self::new(fio, rate, gigabytes, ours)
    }

    fn rate(fio: &Value, ours: &Value) -> anyhow::Result<Self> {
        let operations = number(ours, "operations")?;
        let (fio, rate) = (number(fio, "iops")?, operations / number(ours, "seconds")?);
        Self::new(fio, rate, operations * 4096.0 / 1e9, ours)
    }

    fn new(fio: f64, rate: f64, gigabytes: f64, ours: &Value) -> anyhow::Result<Self> {
        let (flushes, writes) = (number(ours, "device_flushes")?, number(ours, "device_writes")?);
        Ok(Self {
            fio,
            ours: rate,
            cpu_seconds_per_gb: number(ours, "cpu_seconds")? / gigabytes,
            // A spare segment may be written before the measurement begins, and flushed during it.
            flushes: (flushes / writes * 100.0).round() / 100.0,
            all_flushes: (flushes + number(ours, "device_name_flushes")?) / writes,
        })
    }
}

fn plain(head: &[&str]) -> Table {
    let mut table = Table::new();
    table.load_style(UTF8_FULL_CONDENSED).set_header(head);
    table
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}
