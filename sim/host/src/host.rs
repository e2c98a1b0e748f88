//! Hosts: machines whose processes can be started, killed and paused.

use std::collections::BTreeMap;
use std::future::{Future, pending};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use env::{DaemonEnv, Env, Volume};
use proto::{Identity, Serial, Timestamp};

use crate::clock::{ClockState, SimClock};
use crate::disk::{DiskDevice, SimDisks};
use crate::kv::{KvDevice, SimKvs};
use crate::net::SimNet;
use crate::rng::Stream;
use crate::world::{Owner, Processor, ProcessorSpeed, Task, TaskHandle, World, lock};

/// The id of a host. 0 is the world itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostId(pub u32);

/// The kinds of death of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Death {
    /// The process is killed. Its writes remain, but unflushed ones may be lost in a later power loss.
    Process,
    /// The machine loses power. Any part of the unflushed data may be lost.
    Power,
}

/// A planned death of a host.
#[derive(Clone, Copy, Debug)]
struct PlannedDeath {
    /// Only operations with this name count. `None` for all operations.
    at: Option<&'static str>,
    /// Number of operations until the death.
    operations: u64,
    death: Death,
    /// True if the last operation takes effect.
    after: bool,
}

/// The parked tasks of a paused host.
type Parked = Option<Vec<Arc<Task>>>;

pub(crate) struct HostState {
    world: World,
    id: HostId,
    name: String,
    identity: Identity,
    serial: Mutex<Serial>,
    life: AtomicU64,
    lives: AtomicU64,
    power_failed: Mutex<Option<Duration>>,
    doom: Mutex<Option<PlannedDeath>>,
    operations: AtomicU64,
    parked: Mutex<Parked>,
    /// Without one, computing takes no time.
    pub(crate) processor: OnceLock<Arc<Processor>>,
    pub(crate) clock: Mutex<ClockState>,
    pub(crate) certificate_end: Mutex<Option<Timestamp>>,
    pub(crate) confinement: Mutex<Option<proto::Confinement>>,
    pub(crate) stream: Stream,
    disks: Mutex<BTreeMap<String, DiskDevice>>,
    kvs: KvDevice,
}

/// A machine with an address, a certificate, disks and stores. It runs one process at a time. Clones share the machine.
#[derive(Clone)]
pub struct Host(pub(crate) Arc<HostState>);

/// The life number of a host without a process.
const DEAD: u64 = 0;

impl HostState {
    pub(crate) fn id(&self) -> HostId {
        self.id
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn identity(&self) -> &Identity {
        &self.identity
    }

    pub(crate) fn serial(&self) -> Serial {
        lock(&self.serial).clone()
    }

    pub(crate) fn world(&self) -> &World {
        &self.world
    }

    pub(crate) fn is_life(&self, life: u64) -> bool {
        life != DEAD && self.life.load(Ordering::Relaxed) == life
    }

    pub(crate) fn is_paused(&self) -> bool {
        lock(&self.parked).is_some()
    }

    /// Keeps the task until the host resumes, if the host is paused.
    pub(crate) fn park(&self, task: &Arc<Task>) -> bool {
        let mut parked = lock(&self.parked);
        let Some(tasks) = parked.as_mut() else { return false };
        tasks.push(task.clone());
        true
    }

    pub(crate) fn end_life(&self) -> u64 {
        lock(&self.doom).take();
        self.life.swap(DEAD, Ordering::Relaxed)
    }
}

impl World {
    /// Creates a machine that is switched off. `name` is for messages. Hosts are numbered from 1 on.
    pub fn add_host(&self, name: &str, identity: Identity) -> Host {
        let mut hosts = lock(&self.0.hosts);
        let id = HostId(u32::try_from(hosts.len()).unwrap_or(u32::MAX).saturating_add(1));
        let stream = self.stream(name);
        let state = HostState {
            world: self.clone(),
            id,
            name: name.to_owned(),
            identity,
            serial: Mutex::new(Serial::new(&[&[0x40][..], &id.0.to_be_bytes()].concat())),
            confinement: Mutex::default(),
            life: AtomicU64::new(DEAD),
            lives: AtomicU64::new(0),
            power_failed: Mutex::new(None),
            doom: Mutex::new(None),
            operations: AtomicU64::new(0),
            parked: Mutex::new(None),
            processor: OnceLock::new(),
            clock: Mutex::new(ClockState::default()),
            certificate_end: Mutex::new(None),
            kvs: KvDevice::new(stream.fork("kv")),
            disks: Mutex::default(),
            stream,
        };
        let state = Arc::new(state);
        hosts.push(state.clone());
        Host(state)
    }

    /// All machines.
    pub fn hosts(&self) -> Vec<Host> {
        lock(&self.0.hosts).iter().cloned().map(Host).collect()
    }
}

impl Host {
    /// The id of the host.
    pub fn id(&self) -> HostId {
        self.0.id
    }

    /// The name of the host.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// The host part of the machine's addresses.
    pub fn address(&self) -> String {
        format!("h{}", self.0.id.0)
    }

    /// The identity in the host's certificate.
    pub fn identity(&self) -> &Identity {
        &self.0.identity
    }

    /// The world.
    pub fn world(&self) -> &World {
        &self.0.world
    }

    /// Starts a process on the machine, and returns its environment. No state in memory of an earlier process remains.
    ///
    /// # Panics
    ///
    /// When a process is already running.
    pub fn boot(&self) -> SimEnv {
        assert!(!self.is_alive(), "{} runs already", self.0.name);
        let life = self.0.lives.fetch_add(1, Ordering::Relaxed) + 1;
        self.0.life.store(life, Ordering::Relaxed);
        lock(&self.0.clock).boot(self.0.world.now(), &self.0.stream);
        self.0.world.event(Some(self.0.id), "boot", &[life], || format!("life {life}"));
        SimEnv::new(Life { host: self.0.clone(), number: life })
    }

    /// Returns true if a process is running.
    pub fn is_alive(&self) -> bool {
        self.0.life.load(Ordering::Relaxed) != DEAD
    }

    /// Number of processes that were started so far.
    pub fn lives(&self) -> u64 {
        self.0.lives.load(Ordering::Relaxed)
    }

    /// Kills the process at once, wherever its tasks are waiting. Its connections break, and its disks and stores keep
    /// the data that survives this kind of death. Without a process, nothing happens.
    pub fn kill(&self, death: Death) {
        let life = self.0.end_life();
        if life == DEAD {
            return;
        }
        let world = &self.0.world;
        world.event(Some(self.0.id), "death", &[life], || format!("{death:?} of life {life}"));
        if death == Death::Power {
            *lock(&self.0.power_failed) = Some(world.now());
        }
        lock(&self.0.parked).take();
        world.died(self.0.id, life);
        for disk in lock(&self.0.disks).values() {
            disk.owner_died(death);
        }
        self.0.kvs.owner_died(death);
        world.network().host_died(world, self.0.id, death);
    }

    /// The last time at which the power failed while a process was running.
    pub fn last_power_failure(&self) -> Option<Duration> {
        *lock(&self.0.power_failed)
    }

    /// Plans the death of the process during one of its operations: a disk transfer, a flush, a write to a store, or a
    /// message. `operations` is the number of operations before it. With `after`, the fatal operation still takes
    /// effect.
    pub fn doom(&self, operations: u64, death: Death, after: bool) {
        *lock(&self.0.doom) = Some(PlannedDeath { at: None, operations, death, after });
    }

    /// Like [`doom`](Self::doom), but counts only operations with this name, for example `disk.rename`.
    pub fn doom_at(&self, at: &'static str, operations: u64, death: Death, after: bool) {
        *lock(&self.0.doom) = Some(PlannedDeath { at: Some(at), operations, death, after });
    }

    /// Pauses the process. None of its tasks runs until [`resume`](Self::resume).
    pub fn pause(&self) {
        lock(&self.0.parked).get_or_insert_default();
        self.0.world.network().host_paused(self.0.id);
        self.0.world.event(Some(self.0.id), "pause", &[], String::new);
    }

    /// Resumes the process.
    pub fn resume(&self) {
        let tasks = lock(&self.0.parked).take().unwrap_or_default();
        self.0.world.network().host_resumed(self.0.id);
        self.0.world.event(Some(self.0.id), "resume", &[], String::new);
        self.0.world.unpark(tasks);
    }

    /// Returns true if the process is paused.
    pub fn is_paused(&self) -> bool {
        self.0.is_paused()
    }

    /// Lets computing take virtual time on this host. A second call has no effect.
    pub fn limit_processor(&self, speed: ProcessorSpeed) {
        self.0.processor.get_or_init(|| Processor::start(&self.0.world, speed));
    }

    /// Lets the wall clock jump.
    pub fn jump_wall(&self, by_ms: i64) {
        lock(&self.0.clock).jump(by_ms);
        self.0.world.event(Some(self.0.id), "clock-jump", &[by_ms.unsigned_abs()], || format!("{by_ms} ms"));
    }

    /// Sets the drift of the clocks in parts per million. Negative values slow them down.
    pub fn drift(&self, ppm: i32) {
        lock(&self.0.clock).drift(self.0.world.now(), ppm);
        self.0
            .world
            .event(Some(self.0.id), "clock-drift", &[u64::from(ppm.unsigned_abs())], || format!("{ppm} ppm"));
    }

    /// The time of the wall clock, in milliseconds since 1970.
    pub fn wall_ms(&self) -> u64 {
        lock(&self.0.clock).wall_ms(self.0.world.now())
    }

    /// The serial number of the host's certificate. That of a new host has no date.
    pub fn serial(&self) -> Serial {
        self.0.serial()
    }

    /// Gives the host a certificate that is first issued at this time.
    pub fn issue_certificate(&self, now: Timestamp) {
        *lock(&self.0.serial) = Serial::issue(&self.0.identity, now, self.0.id.0.into());
    }

    /// Limits the host's certificate to a part of its tenant, for new connections.
    pub fn confine(&self, confinement: proto::Confinement) {
        *lock(&self.0.confinement) = Some(confinement);
    }

    /// Sets the end of the host's certificate. Peers do not refuse the certificate afterwards.
    pub fn set_certificate_end(&self, end: Timestamp) {
        *lock(&self.0.certificate_end) = Some(end);
    }

    /// Installs an empty disk, mounted at `path`. An existing disk there is lost permanently.
    pub fn insert_disk(&self, path: &str, capacity_bytes: u64) -> DiskDevice {
        let number = self.0.lives.load(Ordering::Relaxed);
        let stream = self.0.stream.fork(&format!("disk {path} {number}"));
        let device = DiskDevice::new(self.clone(), path, capacity_bytes, stream);
        if let Some(before) = lock(&self.0.disks).insert(path.to_owned(), device.clone()) {
            before.remove();
        }
        device
    }

    /// Installs a disk with the contents of `other`. An existing disk there is lost permanently.
    pub fn insert_copy(&self, path: &str, other: &DiskDevice) -> DiskDevice {
        let device = self.insert_disk(path, 0);
        device.become_copy(other);
        device
    }

    /// The disk at `path`, if there is one.
    pub fn disk(&self, path: &str) -> Option<DiskDevice> {
        lock(&self.0.disks).get(path).cloned()
    }

    /// All disks of the machine, by path.
    pub fn disks(&self) -> BTreeMap<String, DiskDevice> {
        lock(&self.0.disks).clone()
    }

    /// The key-value stores of the machine.
    pub fn kvs(&self) -> &KvDevice {
        &self.0.kvs
    }
}

/// One process of a host, from its start to its death. Clones share it.
#[derive(Clone)]
pub struct Life {
    pub(crate) host: Arc<HostState>,
    pub(crate) number: u64,
}

impl Life {
    /// Returns true if the process is still running.
    pub fn is_alive(&self) -> bool {
        self.host.is_life(self.number)
    }

    /// The world.
    pub fn world(&self) -> &World {
        &self.host.world
    }

    /// The machine.
    pub fn host(&self) -> Host {
        Host(self.host.clone())
    }

    /// Returns immediately if the process is running, and never if it is dead.
    pub async fn alive(&self) {
        if !self.is_alive() {
            pending().await
        }
    }

    /// Reports the begin or the end of an operation of `env`. Each operation calls this once before and once after its
    /// effect. Returns false if the host is dead or has just died. The operation must then never return, which
    /// [`alive`](Self::alive) ensures.
    pub fn step(&self, what: &'static str, after: bool) -> bool {
        if !self.is_alive() {
            return false;
        }
        if !after {
            self.host.operations.fetch_add(1, Ordering::Relaxed);
        }
        let death = {
            let mut doom = lock(&self.host.doom);
            match doom.as_mut() {
                Some(due) if due.after != after || due.at.is_some_and(|at| at != what) => None,
                Some(due) if due.operations > 0 => {
                    due.operations -= 1;
                    None
                }
                _ => doom.take().map(|doom| doom.death),
            }
        };
        if let Some(death) = death {
            self.world().tell(Some(self.host.id), || {
                format!("dies {} {what}", if after { "just after" } else { "just before" })
            });
            self.world().probe(if after {
                "died just after a seam operation"
            } else {
                "died just before a seam operation"
            });
            self.host().kill(death);
            return false;
        }
        true
    }

    pub(crate) fn spawn(
        &self,
        name: &'static str,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> TaskHandle {
        let owner = Owner { host: self.host.clone(), life: self.number };
        self.world().start(name, Some(owner), Box::pin(work))
    }

    pub(crate) fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send + 'static {
        self.world().sleep(duration)
    }
}

/// The simulated environment of one process.
#[derive(Clone)]
pub struct SimEnv {
    life: Life,
    clock: SimClock,
    rng: Stream,
    spawn: SimSpawn,
    disks: SimDisks,
    net: SimNet,
    kvs: SimKvs,
}

impl SimEnv {
    fn new(life: Life) -> Self {
        Self {
            clock: SimClock::new(life.clone()),
            rng: life.host.stream.fork(&format!("life {}", life.number)),
            spawn: SimSpawn(life.clone()),
            disks: SimDisks::new(life.clone()),
            net: SimNet::new(life.clone()),
            kvs: SimKvs::new(life.clone()),
            life,
        }
    }

    /// The process of this environment.
    pub fn life(&self) -> &Life {
        &self.life
    }
}

impl Env for SimEnv {
    type Clock = SimClock;
    type Rng = Stream;
    type Spawn = SimSpawn;
    type Net = SimNet;

    fn clock(&self) -> &SimClock {
        &self.clock
    }

    fn rng(&self) -> &Stream {
        &self.rng
    }

    fn spawn(&self) -> &SimSpawn {
        &self.spawn
    }

    fn net(&self) -> &SimNet {
        &self.net
    }
}

impl DaemonEnv for SimEnv {
    type Disks = SimDisks;
    type Kvs = SimKvs;

    fn disks(&self) -> &SimDisks {
        &self.disks
    }

    fn kvs(&self) -> &SimKvs {
        &self.kvs
    }

    async fn volumes(&self) -> Vec<Volume> {
        vec![self.life.host.kvs.volume()]
    }
}

/// Spawns tasks of a process. They end with the process.
#[derive(Clone)]
pub struct SimSpawn(Life);

impl env::Spawn for SimSpawn {
    type Task = TaskHandle;

    fn spawn<F>(&self, name: &'static str, work: F) -> TaskHandle
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.0.spawn(name, work)
    }

    /// Enough for a process to spread its work, and few enough for it to run out of them.
    fn processors(&self) -> usize {
        4
    }
}
