//! The log of a disk on real file systems survives power cuts at any moment. `CADOLE_POWER_CUTS` sets the number of
//! cuts of each kind.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use env::{Disk, Disks, Kv, Priority};
use os::disk::{EngineChoice, OsDisks};
use prerequisites::Prerequisite;
use proto::{Epoch, TenantTag};
use simhost::Stream;
use store::{NewShard, ShardStore, StoreError, offline};
use tests::block::{
    Change, Cut, Cutter, Event, FileSystem, Image, Mounted, Promises, Recorder, Trace, Version, content,
    isolated, keep,
};
use tests::log_disk::{LogDisk, Store, name};
use tokio::runtime::Runtime;

const SEED: u64 = 4;
/// Size of the device. Only written pages take memory.
const DEVICE_BYTES: u64 = 320 << 20;
/// Duration of a flush, long enough for many concurrent writes.
const FLUSH: Duration = Duration::from_millis(1);
const WRITERS: u64 = 16;
/// Shards that a writer puts and deletes in turn. About half of them exist at any time.
const SHARDS: u64 = 6;
const CHANGES: u64 = 120;
/// Capacity of the disk. The test writes several times this amount, so that segments are reused.
const LIMIT_BYTES: u64 = 12 << 20;
const SEGMENT_BYTES: u64 = 512 << 10;
/// How often a writer repeats a put that a full disk has refused.
const FULL_ATTEMPTS_MAX: u32 = 500;
/// Number of the shard that is put after a cut, to check that the store continues to work.
const AFTERWARDS: u64 = 1_000_000;

/// A problem found after a cut.
enum Finding {
    /// An acknowledged shard is missing.
    Lost(String),
    /// A deleted shard exists.
    Back(String),
    /// Data is not as it was written.
    Damaged(String),
    /// The file system cannot be mounted, or the store cannot be opened or used.
    Unusable(String),
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, told) = match self {
            Self::Lost(told) => ("lost", told),
            Self::Back(told) => ("back", told),
            Self::Damaged(told) => ("damaged", told),
            Self::Unusable(told) => ("unusable", told),
        };
        write!(f, "{what}: {told}")
    }
}

/// The work before the power failed.
struct Recording {
    trace: Trace,
    promises: Promises,
}

/// The examination of the state after a cut.
struct Look<'a> {
    promises: &'a Promises,
    /// The position of the cut.
    at: usize,
    findings: Vec<Finding>,
}

fn log_disk(engine: EngineChoice) -> LogDisk {
    LogDisk { engine, segment_bytes: SEGMENT_BYTES, limit_bytes: LIMIT_BYTES }
}

fn runtime() -> Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().expect("a runtime")
}

/// Formats a disk, puts and deletes shards, and records the events of the device.
fn record(file_system: FileSystem, engine: EngineChoice) -> Recording {
    let image = file_system.fresh(DEVICE_BYTES).expect("a file system");
    let mounted = Mounted::new(image, FLUSH, file_system).expect("mounted");
    let promises = Arc::new(Promises::default());
    let trace = runtime().block_on(async {
        let (store, writer) = log_disk(engine).open(mounted.path()).await.expect("a store");
        let work = |writer| tokio::spawn(change(store.clone(), promises.clone(), mounted.recorder(), writer));
        for done in futures_util::future::join_all((0..WRITERS).map(work)).await {
            done.expect("a writer");
        }
        let trace = mounted.trace();
        eprintln!("{}, {}", file_system.name(), store.report().await.engine);
        drop(store);
        writer.await.expect("the writer ends");
        trace
    });
    mounted.unmount().expect("unmounted");
    let promises = Arc::into_inner(promises).expect("the writers have ended");
    let acknowledged = promises.acknowledgements();
    eprintln!(
        "{} changes acknowledged, {} MB written in {} calls, {} flushes",
        acknowledged.len(),
        trace.written_bytes() / 1_000_000,
        trace.end() - trace.flushes().len(),
        trace.flushes().len()
    );
    assert_eq!(acknowledged.len() as u64, WRITERS * CHANGES);
    assert!(trace.written_bytes() > 3 * LIMIT_BYTES, "the log does not go around");
    Recording { trace, promises }
}

async fn change(store: Store, promises: Arc<Promises>, recorder: Recorder, writer: u64) {
    let random = Stream::new(SEED + writer);
    let mut there: BTreeMap<u64, Version> = BTreeMap::new();
    for version in 0..CHANGES {
        // Some shards are changed more often than others, so that old and new records are mixed.
        let number = writer * SHARDS + random.below(SHARDS).min(random.below(SHARDS));
        let now = there.entry(number).or_default();
        let began = recorder.position();
        *now = match now {
            Some(_) => {
                store.delete(name(number)).await.expect("deleted");
                None
            }
            None => {
                put_when_there_is_room(&store, number, version).await.expect("put");
                Some(version)
            }
        };
        promises.add(number, Change { to: *now, began, acked: recorder.position() });
    }
}

/// The disk is small, and large shards leave much of a segment unused. So it is rightly full when many writers put such shards at
/// once. Their deletes then make room again.
async fn put_when_there_is_room(store: &Store, number: u64, version: u64) -> Result<(), StoreError> {
    for _ in 0..FULL_ATTEMPTS_MAX {
        match put(store, number, version).await {
            Err(StoreError::Full { .. }) => tokio::time::sleep(10 * FLUSH).await,
            result => return result,
        }
    }
    put(store, number, version).await
}

async fn put(store: &Store, number: u64, version: u64) -> Result<(), StoreError> {
    let bytes = content(number, version).bytes();
    let mut shard = NewShard::new(name(number), Epoch(1), TenantTag(1), bytes.len())?;
    shard.push(&bytes)?;
    store.put(shard.seal()?, Priority::Client).await.map(|_| ())
}

impl Look<'_> {
    /// Compares the shards of a store with the promises, and returns the existing ones.
    async fn compare<D: Disk, K: Kv>(&mut self, store: &ShardStore<D, K>) -> BTreeMap<u64, Version> {
        let mut there = BTreeMap::new();
        for number in self.promises.numbers() {
            let allowed = self.promises.allowed(number, self.at);
            let told = format!("shard {number}, which may be {allowed:?} at {}", self.at);
            let found = match store.read(name(number), 0, 0, Priority::Client).await {
                Ok(read) => {
                    let is = |version: u64| content(number, version).difference(&read.bytes).is_none();
                    let all = self.promises.of(number).into_iter().filter_map(|change| change.to);
                    let Some(version) = all.into_iter().find(|version| is(*version)) else {
                        self.findings.push(Finding::Damaged(format!("{told}: wrong bytes")));
                        continue;
                    };
                    if !allowed.contains(&Some(version)) {
                        self.findings.push(Finding::Back(format!("{told}: it is version {version}")));
                    }
                    Some(version)
                }
                Err(StoreError::NoSuchShard(_)) => {
                    if !allowed.contains(&None) {
                        self.findings.push(Finding::Lost(told));
                    }
                    None
                }
                Err(error) => {
                    self.findings.push(Finding::Damaged(format!("{told}: {error}")));
                    continue;
                }
            };
            there.insert(number, found);
        }
        let damaged = store.report().await.damaged_blocks;
        if damaged > 0 {
            self.findings
                .push(Finding::Damaged(format!("{damaged} blocks or records are counted as damaged")));
        }
        there
    }

    /// Checks the log alone, read-only and without an index. Its end may be torn, unless data was written since the
    /// cut.
    async fn inventory(
        &mut self,
        disk: &LogDisk,
        dir: &Path,
        may_be_torn: bool,
    ) -> Result<(BTreeMap<u64, Version>, u64), String> {
        let reader = offline::open(disk.disk(dir).await?).await.map_err(|error| error.to_string())?;
        let there = self.compare(&reader).await;
        let damage = reader.log_damage(|| ()).await.map_err(|error| error.to_string())?;
        for damage in damage.into_iter().filter(|damage| !(damage.is_torn_end && may_be_torn)) {
            self.findings.push(Finding::Damaged(format!("the log is damaged: {damage:?}")));
        }
        Ok((there, reader.used_bytes()))
    }

    /// Opens the disk like a node, continues to write, and checks the log again.
    async fn open(&mut self, disk: &LogDisk, dir: &Path) -> Result<(), String> {
        if dir.join("disk/superblock").exists() {
            self.inventory(disk, dir, true).await?;
        }
        let (store, writer) = disk.open(dir).await?;
        let there = self.compare(&store).await;
        put(&store, AFTERWARDS, 0).await.map_err(|error| error.to_string())?;
        let used_bytes = store.used_bytes();
        drop(store);
        writer.await.map_err(|error| error.to_string())?;
        let (in_log, in_log_bytes) = self.inventory(disk, dir, false).await?;
        if (&there, used_bytes) != (&in_log, in_log_bytes) {
            let told = format!("index and log disagree: {used_bytes} and {in_log_bytes} bytes");
            self.findings.push(Finding::Damaged(told));
        }
        for entry in std::fs::read_dir(dir.join("disk")).map_err(|error| error.to_string())?.flatten() {
            if entry.file_name().to_string_lossy().starts_with("foreign-") {
                self.findings.push(Finding::Damaged(format!("{:?} was put aside", entry.file_name())));
            }
        }
        Ok(())
    }
}

/// Starts a machine with this image after a cut at this position. Returns the problems, and the trace of the device.
fn examine(
    image: Image,
    (file_system, engine): (FileSystem, EngineChoice),
    (promises, at): (&Promises, usize),
    is_index_lost: bool,
) -> (Vec<Finding>, Option<Trace>) {
    let mounted = match Mounted::new(image, Duration::ZERO, file_system) {
        Ok(mounted) => mounted,
        Err(error) => return (vec![Finding::Unusable(error)], None),
    };
    if is_index_lost && mounted.path().join("data").exists() {
        std::fs::remove_dir_all(mounted.path().join("data")).expect("removed");
    }
    let mut look = Look { promises, at, findings: Vec::new() };
    if let Err(error) = runtime().block_on(look.open(&log_disk(engine), mounted.path())) {
        look.findings.push(Finding::Unusable(error));
    }
    let trace = mounted.trace();
    mounted.unmount().expect("unmounted");
    (look.findings, Some(trace))
}

/// Random positions, positions just before a flush completes, and positions of acknowledgements, in order.
fn positions(recording: &Recording, random: &Stream) -> Vec<usize> {
    let (flushes, acknowledged) = (recording.trace.flushes(), recording.promises.acknowledgements());
    let mut all = Vec::new();
    for _ in 0..tests::cases("CADOLE_POWER_CUTS", 5) {
        all.push(random.index(recording.trace.end() + 1));
        all.push(flushes[random.index(flushes.len())]);
        all.push(acknowledged[random.index(acknowledged.len())]);
    }
    all.sort_unstable();
    all
}

/// A cut on an honest disk.
fn cut(at: usize, trace: &Trace, file_system: FileSystem, random: &Stream) -> Cut {
    let kept_percent = [0, 10, 50, 90, 100][random.index(5)];
    let sectors = file_system.sectors_bytes();
    let sector_bytes = sectors[random.index(sectors.len())];
    Cut { at, lies_from: trace.end(), kept_percent, sector_bytes }
}

/// Returns the reason why the best engine falls back on threads here, if it does.
fn without_io_uring() -> Option<String> {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().to_str().expect("UTF-8");
    let engine = runtime().block_on(async { OsDisks::default().open(path).await.expect("a disk").engine() });
    (!engine.starts_with("io_uring")).then(|| format!("the best engine is {engine}"))
}

/// Cuts the power at many positions, and sometimes a second time while the machine restarts.
fn survive(test: &str, file_system: FileSystem, engine: EngineChoice) {
    if engine == EngineChoice::Best
        && let Some(reason) = without_io_uring()
    {
        return Prerequisite::IoUring.skip(&reason);
    }
    if !isolated(&format!("power_cut::{test}"), file_system) {
        return;
    }
    let machine = (file_system, engine);
    let recording = record(file_system, engine);
    let (trace, promises) = (&recording.trace, &recording.promises);
    let random = Stream::new(SEED);
    let mut cutter = Cutter::new(trace);
    let (mut cuts, mut unflushed) = (0, 0);
    for (round, at) in positions(&recording, &random).into_iter().enumerate() {
        let first = cut(at, trace, file_system, &random);
        let image = cutter.image(&first, &random);
        let is_index_lost = round % 4 == 3;
        let (findings, started) = examine(image.clone(), machine, (promises, at), is_index_lost);
        let told = format!("cut {round}: {first:?}, index lost: {is_index_lost}");
        expect_none(test, &told, &findings, &image);
        (cuts, unflushed) = (cuts + 1, unflushed + at - trace.durable(&first));
        if round % 4 < 2
            && let Some(started) = started
        {
            let at_start = random.index(started.end() + 1);
            let second = cut(at_start, &started, file_system, &random);
            let image = Cutter::new(&started).image(&second, &random);
            let (findings, _) = examine(image.clone(), machine, (promises, at), false);
            expect_none(test, &format!("{told}, then {second:?}"), &findings, &image);
            cuts += 1;
        }
    }
    eprintln!("{cuts} cuts survived; {unflushed} calls were not durable");
}

fn expect_none(test: &str, told: &str, findings: &[Finding], image: &Image) {
    if !findings.is_empty() {
        let path = prerequisites::real_disk().join(format!("{test}.img"));
        let kept = keep(image, &path).map_or_else(|error| error.to_string(), |()| path.display().to_string());
        let findings: Vec<String> = findings.iter().map(ToString::to_string).collect();
        panic!("{told}\n{}\nthe device's image: {kept}", findings.join("\n"));
    }
}

/// The power fails at any moment. All acknowledged shards exist byte for byte, deleted shards do not exist, and nothing
/// is reported as damaged. The store continues to work with the remaining index and without an index. On ext4, with
/// io_uring.
#[test]
fn ext4_and_io_uring() {
    survive("ext4_and_io_uring", FileSystem::Ext4, EngineChoice::Best);
}

/// The same with blocking calls in threads.
#[test]
fn ext4_and_threads() {
    survive("ext4_and_threads", FileSystem::Ext4, EngineChoice::Threads);
}

/// The same on xfs.
#[test]
fn xfs_and_io_uring() {
    survive("xfs_and_io_uring", FileSystem::Xfs, EngineChoice::Best);
}

/// The test detects a disk that falsely reports flushes as done, whether it loses all unflushed data or a part of it.
/// This proves that the other tests can fail.
#[test]
fn lying_disk_is_found() {
    if !isolated("power_cut::lying_disk_is_found", FileSystem::Ext4) {
        return;
    }
    let machine = (FileSystem::Ext4, EngineChoice::Best);
    let recording = record(machine.0, machine.1);
    let (trace, promises) = (&recording.trace, &recording.promises);
    let acknowledged = promises.acknowledgements();
    let random = Stream::new(SEED);
    let mut cutter = Cutter::new(trace);
    let (mut lost, mut back) = (0, 0);
    for round in 0..12 {
        let since = acknowledged.len() / 13 * (round + 1);
        let (lies_from, at) = (acknowledged[since], acknowledged[since + 60]);
        let kept_percent = if round % 2 == 0 { 0 } else { 50 };
        let cut = Cut { at, lies_from, kept_percent, sector_bytes: 4096 };
        let image = cutter.image(&cut, &random);
        let (findings, _) = examine(image, machine, (promises, at), false);
        assert!(!findings.is_empty(), "not found: {cut:?}");
        lost += findings.iter().filter(|finding| matches!(finding, Finding::Lost(_))).count();
        back += findings.iter().filter(|finding| matches!(finding, Finding::Back(_))).count();
    }
    eprintln!("{lost} shards were lost and {back} came back");
    assert!(lost > 0 && back > 0, "{lost} lost, {back} back");
}

/// A cut keeps all flushed data. Of later writes it keeps nothing, all, or some sectors. A false flush makes nothing
/// durable.
#[test]
fn a_cut_leaves_what_was_flushed() {
    let write = |page: u64, byte: u8| Event::Write { offset: page * 4096, data: vec![byte; 8192].into() };
    // The flush began before the second write.
    let events = vec![write(1, 1), write(3, 2), Event::Flush { begun: 1 }, write(5, 3), write(7, 4)];
    let trace = Trace::new(Image::new(1 << 20), events);
    let random = Stream::new(1);
    let left = |at, lies_from, kept_percent| {
        let cut = Cut { at, lies_from, kept_percent, sector_bytes: 512 };
        let image = Cutter::new(&trace).image(&cut, &random);
        (trace.durable(&cut), [1, 3, 5, 7].map(|page| image.read(page * 4096, 8192)))
    };
    let (durable, pages) = left(4, 5, 0);
    assert_eq!((durable, pages.map(|page| page[0])), (1, [1, 0, 0, 0]));
    let (durable, pages) = left(2, 5, 0);
    assert_eq!((durable, pages.map(|page| page[0])), (0, [0, 0, 0, 0]), "the flush has not ended");
    let (durable, pages) = left(5, 2, 0);
    assert_eq!((durable, pages.map(|page| page[0])), (0, [0, 0, 0, 0]), "the flush is a lie");
    let (mut whole, mut torn) = (0, 0);
    for _ in 0..40 {
        let (_, [first, _, third, fourth]) = left(4, 5, 100);
        assert!(first.iter().all(|byte| *byte == 1), "what is durable is not torn");
        assert!(fourth.iter().all(|byte| *byte == 0), "it came after the cut");
        assert!(third.chunks(512).all(|sector| sector.iter().all(|byte| *byte == sector[0])));
        let there = third.iter().filter(|byte| **byte == 3).count();
        (whole, torn) = (whole + usize::from(there == 8192), torn + usize::from(there < 8192));
    }
    assert!(whole > 5 && torn > 2, "{whole} whole, {torn} torn");
}
