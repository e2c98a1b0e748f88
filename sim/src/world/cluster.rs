//! The cluster of a run: its machines and daemons, and the calls of its operators.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use client::{Admin, Cluster as Client};
use keys::SealingKeyRing;
use placement::FailureDomain;
use proto::wire::command::Action;
use proto::wire::outcome::Outcome;
use proto::{BucketName, ByteSize, Failure, Identity, Label, MetaId, NodeId, TenantName, Timestamp, wire};
use simdaemons::{MetaServer, StorageNode};
use simhost::kv::{KvAct, KvBugs};
use simhost::{Death, Host, SimEnv, World};

use crate::history::Ledger;
use crate::world::fault_class::FaultClass;
use crate::world::fault_state::FaultState;
use crate::world::late_state::LateState;
use crate::world::oracle::Surveyed;
use crate::world::plan::{NodePlan, Plan};
use crate::world::process::{Process, SECOND_PORT, lock};
use crate::world::sites::{self, SitesPlan};
use crate::world::traffic::Traffic;
use crate::world::traps::Traps;
use crate::world::unrepaired_damage::UnrepairedDamage;
use crate::world::verdict::Findings;
use crate::world::versions::first_version;

/// The tenant of all clients.
pub const TENANT: &str = "dijon";
/// The bucket of all clients.
pub const BUCKET: &str = "archive";
/// The bucket of clients that break the rules. The ledger does not record its objects.
pub(crate) const MISBEHAVING_BUCKET: &str = "rude";
/// In runs with `poison`, metadata servers panic when they look up a key with this end.
pub(crate) const POISON: &str = "poisoned key";
/// The name of the profile.
pub const PROFILE: &str = "coded";
/// If more than this share of the disks is down at once, none of them is marked as out.
pub(crate) const OUT_SHARE_MAX_PERCENT: u8 = 50;
/// How often leaders search for expired objects.
const EXPIRY_EVERY: Duration = Duration::from_secs(2);
/// The shards that a recoding has written stay at least this long.
const RECODING_LEASE: Duration = Duration::from_secs(24);
/// Port of metadata servers.
const META_PORT: u16 = 7000;
/// Port of storage nodes.
const NODE_PORT: u16 = 7100;
/// How often a second daemon checks whether it should stop.
const SECOND_LOOK: Duration = Duration::from_millis(200);
/// The year 2096: no run lasts until then.
const CERTIFICATES_END_MS: u64 = 4_000_000_000_000;
/// Longest time to wait for the outcome of a proposal.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(3);

/// A running metadata server, and the number of its host's start.
type RunningMeta = Option<(u64, Arc<dyn MetaServer>)>;
/// A running node, the number of its host's start, and the node's environment.
type RunningNode = Option<(u64, Box<dyn StorageNode>, SimEnv)>;

/// Sees each action of a metadata server on the store with this name, directly after its effect.
type Observer = Arc<dyn Fn(&MetaHost, &str, KvAct<'_>) + Send + Sync>;

/// The machine of a metadata server.
pub struct MetaHost {
    /// The id of the server. Never reused.
    pub id: MetaId,
    /// The process of the server.
    pub process: Process,
    running: Arc<Mutex<RunningMeta>>,
}

/// The machine of a storage node.
pub struct NodeHost {
    /// The id of the node.
    pub id: NodeId,
    /// The rack in which the machine really stands.
    pub rack: u32,
    /// The paths of the disks.
    pub disks: Vec<String>,
    /// The process of the node.
    pub process: Process,
    running: Arc<Mutex<RunningNode>>,
    /// The `capacity` of disks in the configuration, by path. The node reads it at each start.
    pub capacities: Arc<Mutex<BTreeMap<String, ByteSize>>>,
}

/// The cluster of a run. Shared by the load, the faults and the checkers.
pub struct Cluster {
    /// The virtual time, tasks and network.
    pub world: World,
    /// The parameters derived from the seed.
    pub plan: Plan,
    /// The beginning of the names of its machines. It is empty for the first cluster of a world.
    pub(crate) prefix: &'static str,
    /// The violations found so far.
    pub findings: Findings,
    /// The operations of all clients.
    pub ledger: Mutex<Ledger>,
    /// Number of the operations that the ledger does not record, and of the acknowledged ones among them.
    pub(crate) other_operations: Mutex<(u64, u64)>,
    /// The last survey of each disk that the oracle has opened.
    pub(super) surveys: Mutex<Vec<Arc<Surveyed>>>,
    /// The file with the sealing keys. Some runs begin with only a legacy key.
    pub(crate) sealing: Arc<Mutex<SealingKeyRing>>,
    observers: Arc<Mutex<Vec<Observer>>>,
    metas: Mutex<Vec<Arc<MetaHost>>>,
    nodes: Mutex<Vec<Arc<NodeHost>>>,
    clients: Mutex<Vec<Process>>,
    /// The records of the messages on the network, once the tap is installed.
    pub traffic: Mutex<Option<Arc<Traffic>>>,
    /// The damage that faults have done to disks at rest.
    pub damage: Mutex<UnrepairedDamage>,
    /// The state of the fault injection.
    pub faults: FaultState,
    /// The faults that wait for a single call.
    pub(crate) traps: Arc<Traps>,
    /// The clients and nodes that repeat old or invalid requests.
    pub late: LateState,
    /// The last time at which a metadata server lost power.
    meta_power_lost: Mutex<Option<Duration>>,
    /// The latest applied entry in any sample of the metadata servers.
    furthest_applied: Mutex<u64>,
    operator: Host,
    admin: Mutex<Option<Client<SimEnv>>>,
    next_meta: AtomicU64,
}

/// The name of the key-value store with the index of the disk at this path.
pub fn index_of(path: &str) -> String {
    format!("index-{}", path.trim_start_matches('/'))
}

/// The end of a server's certificate. Each server has a different one.
pub(crate) fn certificate_end(host: &Host) -> Timestamp {
    Timestamp::from_millis(CERTIFICATES_END_MS + u64::from(host.id().0))
}

fn identity(text: &str) -> Identity {
    // The simulator uses only valid names.
    text.parse().unwrap_or_else(|error| unreachable!("{text}: {error}"))
}

impl Cluster {
    /// Creates the machines and processes of the plan. The cluster is not bootstrapped yet.
    pub fn build(world: &World, plan: Plan) -> Arc<Self> {
        Self::build_with_prefix(world, plan, "")
    }

    /// Creates a further cluster. The name of a machine determines its random numbers, so each cluster needs another prefix.
    pub fn build_with_prefix(world: &World, plan: Plan, prefix: &'static str) -> Arc<Self> {
        world.network().set_tcp(plan.has_tcp);
        let operator = world.add_host(&format!("{prefix}operator"), identity("operator/alice"));
        let late = LateState::new(world, &plan);
        let needs_tenant_keys =
            plan.has(FaultClass::Portal) || plan.has(FaultClass::Vault) && plan.has(FaultClass::Rotation);
        let legacy =
            SealingKeyRing::parse(&"07".repeat(32)).ok().filter(|_| plan.seed % 8 < 4 && !needs_tenant_keys);
        let cluster = Arc::new(Self {
            sealing: Arc::new(Mutex::new(
                legacy.unwrap_or_else(|| SealingKeyRing::generate(&simhost::Stream::new(7))),
            )),
            world: world.clone(),
            plan,
            prefix,
            findings: Findings::default(),
            ledger: Mutex::default(),
            other_operations: Mutex::default(),
            surveys: Mutex::default(),
            observers: Arc::default(),
            metas: Mutex::default(),
            nodes: Mutex::default(),
            clients: Mutex::default(),
            traffic: Mutex::default(),
            damage: Mutex::default(),
            faults: FaultState::default(),
            traps: Arc::default(),
            late,
            meta_power_lost: Mutex::default(),
            furthest_applied: Mutex::default(),
            operator,
            admin: Mutex::default(),
            next_meta: AtomicU64::new(1),
        });
        for _ in 0..cluster.plan.metas {
            cluster.add_meta();
        }
        let racks = cluster.plan.racks.clone();
        for (rack, nodes) in (1..).zip(racks) {
            for node in nodes {
                cluster.add_node(rack, &node);
            }
        }
        cluster
    }

    /// All machines of metadata servers, including abandoned ones.
    pub fn metas(&self) -> Vec<Arc<MetaHost>> {
        lock(&self.metas).clone()
    }

    /// All machines of nodes, including abandoned ones.
    pub fn nodes(&self) -> Vec<Arc<NodeHost>> {
        lock(&self.nodes).clone()
    }

    /// All machines of clients.
    pub fn clients(&self) -> Vec<Process> {
        lock(&self.clients).clone()
    }

    /// Adds the machine of a client.
    pub fn add_client(&self, client: Process) {
        lock(&self.clients).push(client);
    }

    /// Returns true if a metadata server lost power within this time, or is still down after an earlier power loss.
    pub fn meta_lost_power_within(&self, time: Duration) -> bool {
        let now = self.world.now();
        let mut last = lock(&self.meta_power_lost);
        for meta in self.metas().iter().filter(|meta| meta.process.is_wanted()) {
            let host = meta.process.host();
            let failed = host.last_power_failure();
            *last = (*last).max(if host.is_alive() { failed } else { failed.map(|_| now) });
        }
        last.is_some_and(|last| now.saturating_sub(last) < time)
    }

    /// Returns true if an earlier sample of the metadata servers had applied a later entry than `applied`.
    pub fn knew_more_than(&self, applied: u64) -> bool {
        let mut furthest = lock(&self.furthest_applied);
        *furthest = applied.max(*furthest);
        applied < *furthest
    }

    /// Records the permanent loss of a metadata server. Entries that it has not replicated are lost.
    pub fn note_meta_lost(&self) {
        *lock(&self.meta_power_lost) = Some(self.world.now());
    }

    /// Addresses of all metadata servers that should run.
    pub fn meta_addresses(&self) -> Vec<String> {
        self.metas().iter().filter(|meta| meta.process.is_wanted()).map(|meta| meta.address()).collect()
    }

    /// Adds a machine with a metadata server and a new id. The server takes part once an operator adds it to the
    /// cluster.
    pub fn add_meta(&self) -> Arc<MetaHost> {
        let id = MetaId(self.next_meta.fetch_add(1, Ordering::Relaxed));
        let host = self.world.add_host(&format!("{}meta-{id}", self.prefix), identity(&format!("meta/{id}")));
        host.set_certificate_end(certificate_end(&host));
        if let Some(sites) = self.plan.sites {
            sites.place(&self.world, &host, SitesPlan::of_meta(id));
        }
        if self.plan.has(FaultClass::Poison) {
            host.kvs().set_bugs(KvBugs { panics_at: Some(POISON), ..KvBugs::default() });
        }
        let running: Arc<Mutex<RunningMeta>> = Arc::default();
        let options = self.meta_options(id, &host);
        let (shared, machine) = (running.clone(), host.clone());
        let version = first_version(&self.world, &self.plan, &Identity::Meta(id));
        let process = Process::supervise(host, version, move |env, knows| {
            let (shared, machine) = (shared.clone(), machine.clone());
            let options = meta::Options { knows, ..options.clone() };
            let main = run_meta(env.clone(), machine, options, shared);
            env::Spawn::spawn(env::Env::spawn(&env), "main", main);
        });
        let meta = Arc::new(MetaHost { id, process, running });
        let weak = Arc::downgrade(&meta);
        let observers = self.observers.clone();
        meta.process.host().kvs().set_witness(Arc::new(move |store: &str, act: KvAct<'_>| {
            let Some(meta) = weak.upgrade() else { return };
            let observers = lock(&observers).clone();
            observers.iter().for_each(|observe| observe(&meta, store, act));
        }));
        lock(&self.metas).push(meta.clone());
        meta
    }

    /// Shows `observe` each action of the present and the future metadata servers on their stores.
    pub(crate) fn observe(&self, observe: impl Fn(&MetaHost, &str, KvAct<'_>) + Send + Sync + 'static) {
        lock(&self.observers).push(Arc::new(observe));
    }

    /// Repeats a step of an operator until it succeeds, at most for `limit`.
    ///
    /// # Errors
    ///
    /// The error of the last attempt.
    pub async fn persist<T, E: std::fmt::Display>(
        &self,
        limit: Duration,
        pause: Duration,
        step: impl AsyncFn() -> Result<T, E>,
    ) -> Result<T, E> {
        let end = self.world.now() + limit;
        loop {
            match step().await {
                Err(error) if self.world.now() < end => {
                    self.world.tell(None, || format!("an operator tries again: {error}"))
                }
                result => return result,
            }
            self.world.sleep(pause).await;
        }
    }

    /// Counts an operation of a feature whose operations the ledger does not record.
    pub(crate) fn count_operation(&self, feature: FaultClass, is_acknowledged: bool) {
        let (all, acknowledged) = &mut *lock(&self.other_operations);
        (*all, *acknowledged) = (*all + 1, *acknowledged + u64::from(is_acknowledged));
        if is_acknowledged {
            self.faults.note_work(feature);
        }
    }

    pub(crate) fn meta_options(&self, id: MetaId, host: &Host) -> meta::Options {
        let tunables = &self.plan.tunables;
        let mut options = meta::Options::new(id, format!("{}:{META_PORT}", host.address()));
        if self.plan.sites.is_some() {
            options.site = Some(sites::label(SitesPlan::of_meta(id)));
            options.rack = Some(label("metadata"));
        }
        options.raft.heartbeat = tunables.raft_heartbeat;
        options.raft.election_min = tunables.election_min;
        options.raft.election_max = tunables.election_max;
        options.raft.snapshot_every_entries = tunables.snapshot_every;
        options.raft.entries_kept = tunables.snapshot_every;
        options.first_grace = tunables.grace;
        options.restore_step_versions = tunables.restore_step_versions;
        tunables.limits.apply_to_meta(&mut options);
        match tunables.scale {
            Some(scale) => options.recoding.bytes_max /= scale,
            None => {
                options.recoding.lease = RECODING_LEASE;
                options.recoding.extents_max = options.recoding.extents_max.min(tunables.page_max);
                options.recoding.stripes_max = tunables.recoded_stripes_max;
            }
        }
        if self.plan.focus.has_episodes {
            // The end of a rebalance that stands still then falls within an episode.
            options.rounds.rebalance_idle_max = Duration::from_secs(25);
        }
        options.expiry_every = EXPIRY_EVERY;
        options.follower_reads = tunables.follower_reads;
        options.page_bytes = tunables.page_bytes;
        options.delete_objects_per_s = tunables.delete_objects_per_s;
        options.detection.suspect_after = tunables.suspect_after;
        options.detection.down_after = tunables.down_after;
        options.detection.out_after = tunables.out_after;
        // The simulator keeps the share of lost machines below the default limit. Machines that were only paused count
        // too, and could exceed it, so the limit is higher here.
        options.detection.out_share_max_percent = OUT_SHARE_MAX_PERCENT;
        options
    }

    /// Adds a machine with a storage node and empty disks.
    pub fn add_node(&self, rack: u32, plan: &NodePlan) -> Arc<NodeHost> {
        let id = NodeId(u32::try_from(lock(&self.nodes).len()).unwrap_or(u32::MAX) + 1);
        let host = self.world.add_host(&format!("{}node-{id}", self.prefix), identity(&format!("node/{id}")));
        host.set_certificate_end(certificate_end(&host));
        if let Some(sites) = self.plan.sites {
            sites.place(&self.world, &host, sites.of_rack(rack));
        }
        let mut disks = Vec::new();
        for (number, capacity) in plan.disks.iter().enumerate() {
            let path = format!("/disk-{number}");
            self.insert_disk(&host, &path, *capacity);
            disks.push(path);
        }
        let running: Arc<Mutex<RunningNode>> = Arc::default();
        let options = self.node_options(id, rack, &host, &disks);
        let (shared, machine) = (running.clone(), host.clone());
        let version = first_version(&self.world, &self.plan, &Identity::Node(id));
        let capacities: Arc<Mutex<BTreeMap<String, ByteSize>>> = Arc::default();
        let configured = capacities.clone();
        let process = Process::supervise(host, version, move |env, knows| {
            let (shared, machine) = (shared.clone(), machine.clone());
            let mut options = node::Options { knows, ..options.clone() };
            options
                .disks
                .iter_mut()
                .for_each(|disk| disk.capacity = lock(&configured).get(&disk.path).copied());
            let main = run_node(env.clone(), machine, options, shared);
            env::Spawn::spawn(env::Env::spawn(&env), "main", main);
        });
        let node = Arc::new(NodeHost { id, rack, disks, process, running, capacities });
        lock(&self.nodes).push(node.clone());
        node
    }

    /// Adds an empty disk to a machine, with the free space of the plan.
    pub(crate) fn insert_disk(&self, host: &Host, path: &str, capacity_bytes: u64) {
        let device = host.insert_disk(path, capacity_bytes);
        // The log treats hard disks differently, so a share of the seeds with faults has the other kind.
        if !self.plan.faults.is_empty() && self.plan.seed.is_multiple_of(3) {
            device.make_solid();
        }
        if let Some(node) = self.nodes().iter().find(|node| node.process.host().id() == host.id())
            && lock(&node.capacities).remove(path).is_some()
        {
            // The running node would format the new disk for the lowered capacity of the old one.
            node.stop();
        }
        if let Some(room) = self.plan.room.filter(|_| !self.faults.is_calm()) {
            device.set_occupied(capacity_bytes.saturating_sub(room.of(capacity_bytes)));
        }
    }

    pub(crate) fn node_options(&self, id: NodeId, rack: u32, host: &Host, disks: &[String]) -> node::Options {
        let tunables = &self.plan.tunables;
        let disk = |path: &String| node::DiskOptions {
            name: label(path.trim_start_matches('/')),
            path: path.clone(),
            capacity: None,
        };
        let mut options = node::Options::new(
            id,
            sites::label(self.plan.site_of(rack)),
            label(&format!("r{rack}")),
            format!("{}:{NODE_PORT}", host.address()),
            self.meta_addresses(),
            disks.iter().map(disk).collect(),
        );
        options.heartbeat = tunables.node_heartbeat;
        options.disk_retry = tunables.disk_retry;
        options.run_bytes =
            options.run_bytes.min(tunables.run_shards * self.plan.profile.shard_bytes as usize);
        for budget in [&mut options.payload_bytes_in_flight, &mut options.repair_bytes_in_flight] {
            budget.0 = tunables.scale.map_or(tunables.bytes_in_flight, |scale| budget.0 / scale);
        }
        options.scrub_bytes_per_s /= tunables.scale.unwrap_or(1);
        options.scrub_period = tunables.audit_period;
        options.parity_period = tunables.parity_period;
        options.orphan_period = tunables.orphan_period;
        // Runs begin at midnight, and clocks leap by more than an hour after the storm.
        let late = "1-24".parse().ok().filter(|_| tunables.scrubs_late);
        options.scrub_hours = late.unwrap_or_else(|| hours_around(host.wall_ms()));
        options.queue_max = tunables.queue_max;
        options.limits = tunables.limits.of_node(tunables.page_max);
        options
    }

    /// The operators' connection. It is opened again after a failure.
    ///
    /// # Errors
    ///
    /// When no metadata server answers.
    pub async fn operator(&self) -> Result<Client<SimEnv>, client::Error> {
        if let Some(known) = lock(&self.admin).clone() {
            return Ok(known);
        }
        if !self.operator.is_alive() {
            self.operator.boot();
        }
        let env = self.operator_env();
        let mut options = client::Options::new(self.meta_addresses());
        options.timeout = self.plan.tunables.timeout;
        let made = Client::connect(env, options).await?;
        lock(&self.admin).replace(made.clone());
        Ok(made)
    }

    /// Creates an access key with all rights, and seals its secret with the present key file.
    pub(crate) async fn add_access_key(
        &self,
        operator: &Client<SimEnv>,
        id: &str,
        tenant: &str,
    ) -> Result<(), keys::KeyError> {
        let ring = lock(&self.sealing).clone();
        let grants = vec![s3::access_keys::Preset::Full.grant(None, "")];
        let key = wire::AccessKey { id: id.into(), tenant: tenant.into(), grants, ..Default::default() };
        let key = ring.current_key(operator).await?.seal_secret(env::Env::rng(operator.env()), key, "secret");
        Ok(operator.admin().add_access_key(key).await.map(drop)?)
    }

    fn operator_env(&self) -> SimEnv {
        if self.operator.is_alive() {
            self.operator.kill(Death::Process);
        }
        self.operator.boot()
    }

    /// The records of the tap. `None` until it is installed.
    pub(crate) fn traffic(&self) -> Option<Arc<Traffic>> {
        lock(&self.traffic).clone()
    }

    /// The metadata server that considers itself the leader. If there are several, the one with the latest term.
    pub(crate) fn leader(&self) -> Option<Arc<MetaHost>> {
        let term = |meta: &Arc<MetaHost>| {
            let leadership = meta.server()?.leadership()?;
            leadership.leads.then_some(leadership.term)
        };
        let members = self.metas().into_iter().filter(|meta| meta.process.is_wanted());
        members
            .filter_map(|meta| Some((term(&meta)?, meta)))
            .max_by_key(|(term, _)| *term)
            .map(|(_, meta)| meta)
    }

    /// Makes the leader of the metadata servers propose a command, like its own rounds. Returns `None` without a leader, or after
    /// a timeout; the command may still be executed then.
    pub(crate) async fn propose(&self, action: Action) -> Option<Result<Outcome, Failure>> {
        let leader = self.leader()?.server()?;
        if let Action::MoveSlot(to) = &action {
            lock(&self.faults.injected_moves).insert((to.group, to.slot, to.epoch));
        }
        tokio::select! {
            biased;
            proposed = leader.propose(action) => Some(proposed),
            () = self.world.sleep(PROPOSAL_TIMEOUT) => None,
        }
    }

    /// The operators' machine.
    pub fn operator_host(&self) -> &Host {
        &self.operator
    }

    /// Connects for the calls of operators.
    ///
    /// # Errors
    ///
    /// As [`operator`](Self::operator).
    pub async fn admin(&self) -> Result<Admin<SimEnv>, client::Error> {
        Ok(self.operator().await?.admin())
    }

    /// Bootstraps the cluster, creates its tenant, profile and bucket, and waits for all nodes.
    ///
    /// # Errors
    ///
    /// A description of the refused call. Without faults, no call may be refused.
    pub async fn found(&self) -> Result<(), String> {
        let text = |error: client::Error| error.to_string();
        let admin = self.admin().await.map_err(text)?;
        let members = self.metas().iter().map(|meta| meta.member()).collect();
        admin.bootstrap(members).await.map_err(text)?;
        let operator = self.operator().await.map_err(text)?;
        let tenant: TenantName = TENANT.parse().map_err(|error| format!("{error}"))?;
        admin.create_tenant(&tenant).await.map_err(text)?;
        self.wait_for_nodes(&admin).await?;
        admin.create_profile(self.profile()).await.map_err(text)?;
        let bucket: BucketName = BUCKET.parse().map_err(|error| format!("{error}"))?;
        let profile = PROFILE.parse().map_err(|error| format!("{error}"))?;
        let tenant = operator.tenant(tenant);
        tenant.create_bucket(&bucket, &profile).await.map_err(text)?;
        let bucket: BucketName = MISBEHAVING_BUCKET.parse().map_err(|error| format!("{error}"))?;
        tenant.create_bucket(&bucket, &profile).await.map_err(text)?;
        Ok(())
    }

    pub(crate) async fn wait_for_nodes(&self, admin: &Admin<SimEnv>) -> Result<(), String> {
        let wanted: usize = self.nodes().iter().map(|node| node.disks.len()).sum();
        for _ in 0..600 {
            let status = admin.status().await.map_err(|error| error.to_string())?;
            if status.disks.len() == wanted {
                return Ok(());
            }
            self.world.sleep(Duration::from_millis(100)).await;
        }
        Err("the nodes did not register within a minute, though nothing is wrong with them".to_owned())
    }

    /// The command that creates the profile of the plan.
    pub fn profile(&self) -> wire::CreateProfile {
        let plan = &self.plan.profile;
        let domain = match plan.domain {
            "site" => FailureDomain::Site,
            "rack" => FailureDomain::Rack,
            "node" => FailureDomain::Node,
            _ => FailureDomain::Disk,
        };
        wire::CreateProfile {
            name: PROFILE.to_owned(),
            k: plan.k,
            m: plan.m,
            local_groups: plan.local_groups,
            shard_bytes: plan.shard_bytes,
            failure_domain: domain.to_wire(),
            small_bytes_max: plan.small_bytes_max,
            min_durable: plan.min_durable,
            refuse_below_policy: plan.refuse_below_policy,
            slots_per_disk: plan.slots_per_disk,
            further_disks: self.plan.sites.map_or(0, |sites| sites.further_disks),
            ..Default::default()
        }
    }
}

/// All hours of the day except the one that is furthest from this time. No clock jumps that far.
fn hours_around(wall_ms: u64) -> node::Hours {
    let hour = wall_ms / 3_600_000 % 24;
    format!("{}-{}", (hour + 13) % 24, (hour + 12) % 24).parse().unwrap_or_default()
}

fn label(text: &str) -> Label {
    text.parse().unwrap_or_else(|error| unreachable!("{text}: {error}"))
}

impl MetaHost {
    /// `host:port`.
    pub fn address(&self) -> String {
        format!("{}:{META_PORT}", self.process.host().address())
    }

    /// The server as a member of the cluster, as operators name it.
    pub fn member(&self) -> wire::Member {
        wire::Member { id: self.id.0, address: self.address(), voter: true }
    }

    /// The server. `None` if it is not running.
    pub fn server(&self) -> Option<Arc<dyn MetaServer>> {
        let host = self.process.host();
        let running = lock(&self.running);
        let (life, server) = running.as_ref()?;
        (host.is_alive() && *life == host.lives()).then(|| server.clone())
    }

    /// Stops the process cleanly, as operators do. Returns false if no server is running.
    pub fn stop(&self) -> bool {
        let Some(server) = self.server() else { return false };
        let host = self.process.host().clone();
        let life = host.lives();
        // The task belongs to the world, because it must outlive the process.
        self.process.host().world().spawn("stop-meta", async move {
            server.stop().await;
            if host.lives() == life {
                host.kill(Death::Process);
            }
        });
        true
    }
}

impl NodeHost {
    /// Starts a second daemon with the configuration of this node, but on another port. It ends when `is_over` returns
    /// true, or with the process. If the node is not running, nothing happens.
    pub fn start_second(&self, cluster: &Cluster, is_over: impl Fn() -> bool + Send + 'static) {
        let host = self.process.host();
        let env = lock(&self.running).as_ref().map(|(life, _, env)| (*life, env.clone()));
        let Some((_, env)) = env.filter(|(life, _)| host.is_alive() && *life == host.lives()) else { return };
        let mut options = cluster.node_options(self.id, self.rack, host, &self.disks);
        options.listen = format!("{}:{SECOND_PORT}", host.address());
        let (own, world) = (env.clone(), host.world().clone());
        env::Spawn::spawn(env::Env::spawn(&env), "second", async move {
            match simdaemons::start_node(own, options).await {
                Ok(second) => {
                    while !is_over() {
                        world.sleep(SECOND_LOOK).await;
                    }
                    second.stop().await;
                }
                Err(error) => world.tell(None, || format!("the second daemon did not start: {error}")),
            }
        });
    }

    /// `host:port`.
    pub fn address(&self) -> String {
        format!("{}:{NODE_PORT}", self.process.host().address())
    }

    /// Stops the process cleanly, as operators do. Returns false if no node is running.
    pub fn stop(&self) -> bool {
        let host = self.process.host().clone();
        let life = host.lives();
        let running = lock(&self.running).take();
        let Some((_, server, _)) = running.filter(|(started, ..)| host.is_alive() && *started == life) else {
            return false;
        };
        self.process.host().world().spawn("stop-node", async move {
            server.stop().await;
            if host.lives() == life {
                host.kill(Death::Process);
            }
        });
        true
    }
}

async fn run_meta(env: SimEnv, host: Host, options: meta::Options, running: Arc<Mutex<RunningMeta>>) {
    let life = host.lives();
    match simdaemons::start_meta(env, options).await {
        Ok(server) => {
            lock(&running).replace((life, server.clone()));
            let ended = server.stopped().await;
            if let meta::Stopped::Failed(reason) = ended {
                host.world().tell(Some(host.id()), || format!("the metadata server cannot go on: {reason}"));
                host.world().probe("a metadata server could not go on");
                host.kill(Death::Process);
            }
        }
        Err(error) => {
            host.world().tell(Some(host.id()), || format!("the metadata server did not start: {error}"));
            host.kill(Death::Process);
        }
    }
}

async fn run_node(env: SimEnv, host: Host, options: node::Options, running: Arc<Mutex<RunningNode>>) {
    let life = host.lives();
    match simdaemons::start_node(env.clone(), options).await {
        Ok(server) => {
            lock(&running).replace((life, server, env));
        }
        Err(error) => {
            host.world().tell(Some(host.id()), || format!("the node did not start: {error}"));
            host.kill(Death::Process);
        }
    }
}
