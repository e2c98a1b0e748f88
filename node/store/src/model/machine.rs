//! A simulated host with one disk, on which a store runs, dies and is opened again.

use std::collections::VecDeque;
use std::future::Future;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use env::{Batch, Clock, DaemonEnv, Disks, Env, KeyRange, Kv, KvRead, Kvs, Order, Spawn, Task};
use futures_util::future::join_all;
use proto::{ClusterId, DiskUuid, ExtentId, GroupId, Timestamp};
use simhost::kv::ForensicKv;
use simhost::{Death, Host, SimEnv, TaskHandle, TraceOutput, World, WorldOptions, lock};

use super::acts::{Answer, Store};
use super::crowd;
use super::history::{Doom, Fate, Operation, When};
use super::plants::{Bug, Plant, PlantedDisk, PlantedKv};
use super::universe::{NAMES, SEGMENT_BYTES, SEGMENTS, group};
use crate::index::TABLES;
use crate::superblock::Superblock;
use crate::{Held, ShardStat, ShardStore, StoreError, StoreReport};

const PATH: &str = "/disk";
const INDEX: &str = "index";
const SUPERBLOCK: Superblock = Superblock {
    cluster: ClusterId(1),
    uuid: DiskUuid(2),
    created: Timestamp::ZERO,
    salt: 0x5a17_5a17,
    segment_bytes: SEGMENT_BYTES,
};
/// The most steps whose index is remembered.
const SNAPSHOTS_MAX: usize = 12;
/// Shards on a page of a listing when everything is read.
const PAGE: usize = 3;

/// This many bytes have room in any case: each record may need a segment that is then half empty, and some segments
/// are spare.
pub(super) const ROOM_BYTES: u64 = (SEGMENTS - 4) * (SEGMENT_BYTES / 2 - 4096);

/// An open store.
struct Running {
    store: Store,
    writer: TaskHandle,
}

/// The host and its store; see the module.
pub(super) struct Machine {
    host: Host,
    plant: Plant,
    /// The environment of the last process, dead or alive.
    env: Option<SimEnv>,
    running: Option<Running>,
    /// The index before each step; the latest is at the end.
    snapshots: VecDeque<ForensicKv>,
    /// The deaths that are to come, in their order.
    dooms: VecDeque<Doom>,
    /// True when the first of these deaths is prepared.
    armed: bool,
    killer: Option<TaskHandle>,
}

/// All data that a store returns.
pub(super) struct Look {
    /// A whole read of each name.
    pub(super) reads: Vec<(Operation, Answer)>,
    /// The listing of each group, or why it failed.
    pub(super) listed: Vec<(GroupId, Result<Vec<ShardStat>, String>)>,
    /// The shards of each group up to an extent, as `held` returns them.
    pub(super) held: Vec<(GroupId, ExtentId, Result<Vec<Held>, String>)>,
    pub(super) groups: Result<Vec<GroupId>, StoreError>,
    pub(super) used_bytes: u64,
    pub(super) report: StoreReport,
}

/// A world for one machine.
pub(super) fn world(seed: u64, story: TraceOutput) -> World {
    World::new(WorldOptions { story, ..WorldOptions::new(seed) })
}

impl Machine {
    /// A machine with an empty disk, switched off.
    pub(super) fn new(world: &World, bug: Option<Bug>) -> Self {
        let host = world.add_host("a", "node/1".parse().unwrap());
        let disk = host.insert_disk(PATH, SEGMENTS * SEGMENT_BYTES);
        // The writer treats hard disks differently. Some planted bugs show only with two batches under way.
        if bug.is_some() || world.seed().is_multiple_of(2) {
            disk.make_solid();
        }
        Self {
            host,
            plant: Plant::new(bug, SUPERBLOCK.identity()),
            env: None,
            running: None,
            snapshots: VecDeque::new(),
            dooms: VecDeque::new(),
            armed: false,
            killer: None,
        }
    }

    pub(super) fn is_alive(&self) -> bool {
        self.host.is_alive()
    }

    /// The number of deaths that have not come yet.
    pub(super) fn dooms(&self) -> usize {
        self.dooms.len()
    }

    /// Remembers the present content of the index.
    pub(super) fn remember(&mut self) {
        self.snapshots.extend(self.host.kvs().forensic(INDEX));
        if self.snapshots.len() > SNAPSHOTS_MAX {
            self.snapshots.pop_front();
        }
    }

    /// Replaces all deaths that are to come.
    pub(super) fn doom(&mut self, dooms: &[Doom]) {
        self.disarm();
        self.dooms = dooms.iter().copied().collect();
        if self.host.is_alive() {
            self.arm();
        }
    }

    fn arm(&mut self) {
        let Some(Doom { when, death, .. }) = self.dooms.front().copied().filter(|_| !self.armed) else {
            return;
        };
        self.armed = true;
        match when {
            When::Operations { count, after } => self.host.doom(count, death, after),
            When::Micros(micros) => {
                let host = self.host.clone();
                self.killer = Some(self.host.world().spawn("killer", async move {
                    host.world().sleep(Duration::from_micros(micros)).await;
                    host.kill(death);
                }));
            }
        }
    }

    fn disarm(&mut self) {
        self.host.doom(u64::MAX, Death::Process, false);
        if let Some(killer) = self.killer.take() {
            killer.abort();
        }
        self.armed = false;
    }

    /// Makes the power fail, and cancels all other deaths.
    pub(super) fn lose_power(&mut self) {
        self.doom(&[]);
        self.host.kill(Death::Power);
    }

    /// The state of the index after the death of a process.
    fn fate(&mut self) -> Fate {
        self.running = None;
        self.killer = None;
        if !std::mem::take(&mut self.armed) {
            return Fate::Kept;
        }
        self.dooms.pop_front().map_or(Fate::Kept, |doom| doom.index)
    }

    /// Opens the store again after a death.
    pub(super) async fn reopen(&mut self) -> Result<(), String> {
        let fate = self.fate();
        self.open(fate).await
    }

    /// Opens the store with the index of this fate. If the host dies meanwhile, the store is opened again.
    pub(super) async fn open(&mut self, mut fate: Fate) -> Result<(), String> {
        loop {
            if !self.host.is_alive() {
                self.env = Some(self.host.boot());
            }
            match self.recover(fate).await {
                Some(Ok(running)) => {
                    self.running = Some(running);
                    return Ok(());
                }
                Some(Err(error)) => return Err(format!("the store cannot be opened: {error}")),
                None => fate = self.fate(),
            }
        }
    }

    async fn recover(&mut self, fate: Fate) -> Option<Result<Running, String>> {
        let env = self.env.clone()?;
        let kv = self.on_host(index(env.clone(), self.plant.clone(), self.snapshot(fate), fate)).await?;
        self.arm();
        self.plant.booted();
        let plant = self.plant.clone();
        self.on_host(async move { start(env, plant, kv?).await }).await
    }

    fn snapshot(&self, fate: Fate) -> Option<ForensicKv> {
        let Fate::Older(steps) = fate else { return None };
        self.snapshots.iter().nth_back(steps).or(self.snapshots.front()).cloned()
    }

    /// Closes the store. When this returns, the writer has ended, and the store can be opened again.
    pub(super) async fn close(&mut self) {
        if let Some(Running { store, writer }) = self.running.take() {
            drop(store);
            writer.join().await;
        }
    }

    /// Lets time pass.
    pub(super) async fn wait(&self, duration: Duration) {
        self.host.world().sleep(duration).await;
    }

    /// Performs all operations at the same time. There is no answer for an operation during which the host died.
    pub(super) async fn at_once(&self, operations: &[Operation]) -> Vec<Option<Answer>> {
        let ask = |operation: &Operation| {
            let (operation, store) = (operation.clone(), self.store());
            self.on_host(async move { Some(operation.perform(store?).await) })
        };
        join_all(operations.iter().map(ask)).await.into_iter().map(Option::flatten).collect()
    }

    /// Performs a change and gives up after a while. Then performs another change, which ends only when the first one
    /// cannot happen any more. There is no answer for a change that was given up, or during which the host died.
    pub(super) async fn give_up(
        &self,
        change: &Operation,
        wait: Duration,
        then: &Operation,
    ) -> (Option<Answer>, Option<Answer>) {
        let (Some(store), Some(env)) = (self.store(), self.env.clone()) else { return (None, None) };
        let (change, then) = (change.clone(), then.clone());
        let answers = self.on_host(async move {
            let first = tokio::select! {
                biased;
                answer = change.perform(store.clone()) => Some(answer),
                () = env.clock().sleep(wait) => None,
            };
            (first, then.perform(store).await)
        });
        answers.await.map_or((None, None), |(first, then)| (first, Some(then)))
    }

    /// Fills the disk with a crowd. Returns the bytes of its shards; none when the host dies meanwhile.
    pub(super) async fn gather(&self, passing: u32) -> Option<Result<u64, String>> {
        let store = self.store()?;
        self.on_host(crowd::gather(store, passing)).await
    }

    /// Deletes a crowd; none when the host dies meanwhile.
    pub(super) async fn disperse(&self) -> Option<Result<(), String>> {
        let store = self.store()?;
        self.on_host(crowd::disperse(store)).await
    }

    /// Reads everything; none when the host dies meanwhile.
    pub(super) async fn look(&self) -> Option<Look> {
        let store = self.store()?;
        self.on_host(look(store)).await
    }

    fn store(&self) -> Option<Store> {
        self.running.as_ref().map(|running| running.store.clone())
    }

    /// Runs a task on the host, and returns its result; none when the host dies first.
    async fn on_host<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> Option<T> {
        let env = self.env.as_ref().filter(|env| env.life().is_alive())?;
        let outcome = Arc::new(Mutex::new(None));
        let (life, place) = (env.life().clone(), outcome.clone());
        let task = env.spawn().spawn("model", async move {
            let value = work.await;
            // The result of a dead process is dropped.
            if life.is_alive() {
                *lock(&place) = Some(value);
            }
        });
        task.join().await;
        lock(&outcome).take()
    }
}

/// Opens the index in the state that `fate` demands.
async fn index(
    env: SimEnv,
    plant: Plant,
    snapshot: Option<ForensicKv>,
    fate: Fate,
) -> Result<PlantedKv, String> {
    let kvs = env.kvs();
    let restored = async {
        if fate != Fate::Kept {
            kvs.remove(INDEX).await?;
        }
        let kv = kvs.open(INDEX, TABLES).await?;
        let Some(snapshot) = snapshot else { return Ok(kv) };
        let mut batch = Batch::new();
        for &table in TABLES {
            for (key, value) in snapshot.scan(table, &KeyRange::all(), Order::Ascending, usize::MAX)? {
                batch.put(table, key, value);
            }
        }
        kv.write(batch)?;
        kv.flush().await?;
        Ok(kv)
    };
    let kv = restored.await.map_err(|error: env::StorageError| format!("its index: {error}"));
    kv.map(|kv| PlantedKv::new(kv, plant))
}

async fn start(env: SimEnv, plant: Plant, kv: PlantedKv) -> Result<Running, String> {
    let disk = env.disks().open(PATH).await.map_err(|error| error.to_string())?;
    let disk = PlantedDisk::new(disk, plant.clone());
    let opened: Result<(Store, _), StoreError> = ShardStore::open(disk, kv, SUPERBLOCK, None).await;
    let (store, work) = opened.map_err(|error| error.to_string())?;
    store.inner.packs.store(plant.opened(), std::sync::atomic::Ordering::Relaxed);
    Ok(Running { store, writer: env.spawn().spawn("log", work) })
}

async fn look(store: Store) -> Look {
    let mut reads = Vec::new();
    for name in 0..NAMES {
        let read = Operation::Read { name, first: 0, blocks: 0 };
        reads.push((read.clone(), read.perform(store.clone()).await));
    }
    let (mut listed, mut held) = (Vec::new(), Vec::new());
    for group in [group(0), group(1), GroupId(5)] {
        listed.push((group, list(&store, group).await));
        for through in [ExtentId(7), ExtentId(u128::MAX)] {
            held.push((group, through, hold(&store, group, through)));
        }
    }
    let report = store.report().await;
    // A compaction may change the padding of packed shards while the report waits for the disk.
    let (groups, used_bytes) = (store.groups(), store.used_bytes());
    Look { reads, listed, held, groups, used_bytes, report }
}

/// Reads all pages of the listing of a group.
async fn list(store: &Store, group: GroupId) -> Result<Vec<ShardStat>, String> {
    let mut all: Vec<ShardStat> = Vec::new();
    loop {
        let after = all.last().map(|stat| stat.name);
        let page = store.list(group, after, PAGE).await.map_err(|error| error.to_string())?;
        if page.shards.len() > PAGE || page.more && page.shards.len() < PAGE || all.len() > usize::from(NAMES)
        {
            return Err(format!("a page has {} shards, more: {}", page.shards.len(), page.more));
        }
        all.extend(page.shards);
        if !page.more {
            return Ok(all);
        }
    }
}

/// Reads all pages of `held` for a group.
fn hold(store: &Store, group: GroupId, through: ExtentId) -> Result<Vec<Held>, String> {
    let mut all: Vec<Held> = Vec::new();
    loop {
        let after = all.last().map(|held| held.extent);
        let (page, more) = store.held(group, after, through, PAGE).map_err(|error| error.to_string())?;
        let shards: usize = page.iter().map(|held| held.stripes.len()).sum();
        if more && shards < PAGE || all.len() > usize::from(NAMES) {
            return Err(format!("a page holds {shards} shards, more: {more}"));
        }
        all.extend(page);
        if !more {
            return Ok(all);
        }
    }
}
