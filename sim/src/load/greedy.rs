//! A greedy tenant, which keeps many requests in flight, some of them over a slow link.
//!
//! During the storm it has a machine of its own, which faults strike like that of any client. There its operations may fail, while those
//! of the ordinary clients have to succeed as always. After the healing, the checker `fairness` times a modest tenant beside it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use client::{Bucket, Cluster as Client, GetOptions, Options, PutOptions};
use env::fair::Party;
use env::{Env, Spawn};
use futures_util::future::{join_all, try_join_all};
use proto::{Level, ObjectKey, TenantTag, wire};
use simhost::{Host, SimEnv, Stream};

use crate::history::{ValueId, content};
use crate::world::cluster::{Cluster, PROFILE};
use crate::world::fault_class::FaultClass;
use crate::world::process::Process;
use crate::world::verdict::{Checked, Kind, millis};

/// The greedy tenant.
pub(crate) const GREEDY: &str = "rouen";
/// The tenant that is timed beside it.
pub(crate) const MODEST: &str = "sens";
/// The bucket of each.
const BUCKET: &str = "files";
/// The object that each tenant reads.
const KEPT: &str = "kept";
/// All objects have a beginning of this content.
const VALUE: ValueId = ValueId(1);

/// A node limits each connection by its speed. With this many, a slow tenant still asks for more than its share of a small node.
pub(crate) const CONNECTIONS: usize = 12;
/// The bytes that a whole burst reads, which are three times the memory of a small node.
const READ_BYTES: u64 = 12 << 20;
/// The bytes that a whole burst writes, with their parity. The disks have no room for more.
const WRITTEN_BYTES: u64 = 3 << 20;
/// A slow link needs this time for the bytes of a burst.
const BACKLOG_S: u64 = 6;
/// The largest object that is read, and the largest one that is written.
const READ_OBJECT_BYTES_MAX: u64 = 768 << 10;
const WRITTEN_OBJECT_BYTES_MAX: u64 = 128 << 10;
/// The commands of a whole burst. They are more work than one round of the leader.
const COMMANDS: u64 = 150;
/// The batches of a whole burst of deletes, and the keys of each. The leader cuts such batches beside other tenants.
const BATCHES: u64 = 6;
const BATCH_KEYS: u64 = 250;
/// Puts go to this many keys, which the deletes remove again.
const KEYS: u64 = 16;

/// The number of bursts during a storm, and the part of a whole burst that each has.
const STORM_BURSTS: u32 = 4;
const STORM_DIVISOR: u64 = 3;

/// A way to be greedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Greed {
    /// Gets over a slow link.
    SlowReads,
    /// Puts over a slow link.
    SlowWrites,
    /// Gets over a fast link.
    Reads,
    /// Puts whose bytes lie in their rows.
    TinyPuts,
    /// Large batches of deletes.
    Deletes,
    /// The same command again and again.
    Repeats,
}

impl Greed {
    const ALL: [Self; 6] =
        [Self::SlowReads, Self::SlowWrites, Self::Reads, Self::TinyPuts, Self::Deletes, Self::Repeats];

    /// Slow reads take the most from a node, so they are drawn more often.
    pub(crate) fn draw(draws: &Stream) -> Self {
        Self::ALL.get(draws.index(Self::ALL.len() + 2)).copied().unwrap_or(Self::SlowReads)
    }

    pub(crate) fn has_slow_link(self) -> bool {
        matches!(self, Self::SlowReads | Self::SlowWrites)
    }
}

/// One connection of a tenant to the cluster.
pub(crate) struct Tenant<'a> {
    cluster: &'a Cluster,
    client: Client<SimEnv>,
    pub(crate) bucket: Bucket<SimEnv>,
}

/// Connects with the default timeouts, which leave room for the backlog of a slow link.
pub(crate) async fn connect(cluster: &Cluster, env: &SimEnv) -> Checked<Client<SimEnv>> {
    Ok(Client::connect(env.clone(), Options::new(cluster.meta_addresses())).await?)
}

impl<'a> Tenant<'a> {
    /// Uses the tenant's own certificate, or works as a gateway does for this tenant.
    pub(crate) fn new(cluster: &'a Cluster, client: &Client<SimEnv>, name: &str) -> Checked<Self> {
        let client = match client.env().life().host().identity() {
            proto::Identity::Gateway(_) => client.serving(Party::Tenant(TenantTag::of_text(name)), Some("")),
            _ => client.clone(),
        };
        let bucket = client.tenant(name.parse()?).bucket(BUCKET.parse()?);
        Ok(Self { cluster, client, bucket })
    }

    /// Makes several connections of the greedy tenant.
    pub(crate) async fn greedy(cluster: &'a Cluster, env: &SimEnv, connections: usize) -> Checked<Vec<Self>> {
        let clients = try_join_all((0..connections).map(|_| connect(cluster, env))).await?;
        clients.iter().map(|client| Self::new(cluster, client, GREEDY)).collect()
    }

    /// The size of the object that the tenant reads: as many stripes as a get has in flight.
    fn kept_bytes(&self) -> u64 {
        READ_OBJECT_BYTES_MAX.min(3 * self.stripe_bytes())
    }

    /// The size of the objects that the tenant writes.
    pub(crate) fn written_bytes(&self) -> u64 {
        WRITTEN_OBJECT_BYTES_MAX.min(self.stripe_bytes())
    }

    fn stripe_bytes(&self) -> u64 {
        let profile = &self.cluster.plan.profile;
        u64::from(profile.k) * u64::from(profile.shard_bytes)
    }

    pub(crate) async fn put(&self, key: &ObjectKey, bytes: u64) -> Checked {
        let mut source = vec![0; usize::try_from(bytes)?];
        content::fill(VALUE, 0, &mut source);
        self.bucket.put(key, Bytes::from(source), PutOptions::default()).await?;
        Ok(())
    }

    /// Stores the object that [`get`](Self::get) reads.
    pub(crate) async fn prepare(&self) -> Checked {
        self.put(&KEPT.parse()?, self.kept_bytes()).await
    }

    /// Reads an object, and compares each byte.
    pub(crate) async fn get(&self) -> Checked {
        let mut stream = self.bucket.get(&KEPT.parse()?, GetOptions::default()).await?;
        let (size, mut offset, mut is_right) = (self.kept_bytes(), 0, true);
        while let Some(piece) = stream.next().await? {
            is_right &= content::verify(VALUE, size, offset, &piece).is_ok();
            offset += piece.len() as u64;
        }
        if !is_right || offset != size {
            let text = format!(
                "a get of {} has returned {offset} bytes that are not its object",
                self.bucket.tenant()
            );
            self.cluster.findings.report(&self.cluster.world, Kind::Correctness, "integrity", text);
        }
        Ok(())
    }

    /// Sends the request with this number of a burst. `id` is the same for all its requests.
    async fn send(&self, greed: Greed, number: u64, id: &Bytes) -> Checked {
        match greed {
            Greed::SlowReads | Greed::Reads => self.get().await,
            Greed::SlowWrites => self.put(&key(number % KEYS)?, self.written_bytes()).await,
            Greed::TinyPuts => self.put(&key(number % KEYS)?, 100).await,
            Greed::Deletes => {
                let keys: Vec<_> =
                    (0..BATCH_KEYS).map(|number| Ok((key(number)?, 0))).collect::<Checked<_>>()?;
                let deleted = self.bucket.delete_many(&keys).await?.len();
                if deleted != keys.len() {
                    return Err(format!("a delete of {} keys has {deleted} results", keys.len()).into());
                }
                Ok(())
            }
            Greed::Repeats => {
                let commit = wire::CommitObject {
                    tenant: self.bucket.tenant().to_string(),
                    bucket: BUCKET.into(),
                    key: key(0)?.as_bytes().clone(),
                    command_id: id.clone(),
                    ..Default::default()
                };
                self.client.ask(commit).await?;
                Ok(())
            }
        }
    }
}

fn key(number: u64) -> Checked<ObjectKey> {
    Ok(format!("key-{number}").parse()?)
}

/// Sends the requests of a whole burst at once, or its part after a division by `divisor`. Returns the result of each.
pub(crate) async fn burst(connections: &[Tenant<'_>], greed: Greed, divisor: u64) -> Vec<Checked> {
    let Some(first) = connections.first() else { return Vec::new() };
    let (world, profile) = (&first.cluster.world, &first.cluster.plan.profile);
    let with_parity = first.written_bytes() * u64::from(profile.k + profile.m) / u64::from(profile.k);
    let (requests, link_bytes) = match greed {
        Greed::SlowReads => (READ_BYTES / first.kept_bytes(), Some(READ_BYTES)),
        Greed::SlowWrites => (WRITTEN_BYTES / with_parity, Some(WRITTEN_BYTES)),
        Greed::Reads => (READ_BYTES / first.kept_bytes(), None),
        Greed::TinyPuts | Greed::Repeats => (COMMANDS, None),
        Greed::Deletes => (BATCHES, None),
    };
    let requests = requests.div_ceil(divisor);
    let host = first.client.env().life().host().id();
    world.event(Some(host), "greed", &[requests], || format!("{requests} requests: {greed:?}"));
    world.network().set_bandwidth(host, link_bytes.map_or(u64::MAX, |bytes| bytes / divisor / BACKLOG_S));
    let id = first.client.command_id();
    let sends =
        (0..requests).zip(connections.iter().cycle()).map(|(number, own)| own.send(greed, number, &id));
    let results = join_all(sends).await;
    world.network().set_bandwidth(host, u64::MAX);
    for result in &results {
        first.cluster.count_operation(FaultClass::Greedy, result.is_ok());
    }
    results
}

/// Creates the two tenants and their buckets.
pub(crate) async fn found(cluster: &Cluster) -> Checked {
    let operator = cluster.operator().await?;
    for name in [GREEDY, MODEST] {
        operator.admin().create_tenant(&name.parse()?).await?;
        operator.tenant(name.parse()?).create_bucket(&BUCKET.parse()?, &PROFILE.parse()?).await?;
    }
    Ok(())
}

/// Adds a machine with this certificate.
pub(crate) fn add_host(cluster: &Cluster, name: &str, identity: &str) -> Host {
    // These names are valid.
    cluster.world.add_host(name, identity.parse().unwrap_or_else(|error| unreachable!("{identity}: {error}")))
}

/// Starts the machine that is greedy during the storm.
pub(crate) fn start(cluster: &Arc<Cluster>) {
    let draws = cluster.world.stream("load").fork(GREEDY);
    // A gateway that reports no keys would hold each rotation until the load ends.
    let is_gateway = draws.chance(300_000) && !cluster.plan.has(FaultClass::Rotation);
    let identity = if is_gateway { "gateway/greedy".to_owned() } else { format!("tenant/{GREEDY}") };
    let bursts = Arc::new(AtomicU64::new(0));
    // The cluster owns the process, so the process has only a weak reference to the cluster.
    let weak: Weak<Cluster> = Arc::downgrade(cluster);
    let process = Process::supervise(add_host(cluster, "greedy", &identity), Level::NEWEST, move |env, _| {
        let Some(cluster) = weak.upgrade() else { return };
        let (own, draws, bursts) = (env.clone(), draws.clone(), bursts.clone());
        env.spawn().spawn("greedy", async move {
            while let Err(error) = work(&cluster, &own, &draws, &bursts).await {
                cluster.world.tell(None, || format!("the greedy tenant begins again: {error}"));
                cluster.world.sleep(Duration::from_secs(1)).await;
            }
        });
    });
    cluster.add_client(process);
}

/// Sends bursts at random times. `bursts` counts those of all processes of the machine.
async fn work(cluster: &Cluster, env: &SimEnv, draws: &Stream, bursts: &AtomicU64) -> Checked {
    let is_over = || cluster.faults.is_calm() || bursts.load(Ordering::Relaxed) >= u64::from(STORM_BURSTS);
    if is_over() {
        return Ok(());
    }
    let connections = Tenant::greedy(cluster, env, CONNECTIONS / 4).await?;
    let mut has_room = true;
    if let Some(first) = connections.first()
        && first.bucket.head(&KEPT.parse()?).await.is_err()
    {
        match first.prepare().await {
            Err(_) if cluster.plan.may_fill_disks() => has_room = false,
            prepared => prepared?,
        }
    }
    loop {
        let pause_ms = draws.below(millis(cluster.plan.storm / STORM_BURSTS).max(1));
        cluster.world.sleep(Duration::from_millis(pause_ms)).await;
        if is_over() {
            return Ok(());
        }
        bursts.fetch_add(1, Ordering::Relaxed);
        // The smallest objects need no room on the disks.
        let greed = if has_room { Greed::draw(draws) } else { Greed::TinyPuts };
        burst(&connections, greed, STORM_DIVISOR).await;
    }
}
