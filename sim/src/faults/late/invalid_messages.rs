//! Clients that receive invalid messages, and a client that sends them. One value of each message is changed, as by a
//! peer with a bug.

use std::collections::VecDeque;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{
    Admin, Bucket, Cluster as Client, GetOptions, ListOptions, Options, Precondition, PutOptions, Source,
    SourceError,
};
use placement::ClusterMap;
use proto::error::{ErrorCode, Remedy};
use proto::wire::can_stop::Daemons;
use proto::{BucketName, GroupId, NodeId};
use simhost::{Death, Host, SimEnv, Stream};

use crate::history::Op;
use crate::history::content::{identify, verify};
use crate::world::cluster::{BUCKET, Cluster, MISBEHAVING_BUCKET, TENANT};
use crate::world::process::lock;
use crate::world::verdict::Kind;

/// The name of this checker in [`crate::checkers::TABLE`].
pub(crate) const NAME: &str = "nonsense";
/// How often a run has such clients, in a million.
const SHARE_PPM: u32 = 500_000;
/// Number of operations of each client.
const OPERATIONS: u32 = 25;
/// Timeout of an operation.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Every operation must have ended after this time, which allows for a timeout for each stripe and some retries.
const END: Duration = Duration::from_mins(2);
/// Shorter objects cannot be matched to the put that wrote them.
const IDENTIFIED: usize = 32;
/// Size of an object in the metadata record.
const SMALL: usize = 500;
/// Sizes of objects that are written but never committed: one replicated, one erasure-coded.
const BEGUN: [usize; 2] = [7_000, 150_000];

/// The role of a client. The messages that the writer sends are changed, and those that the other clients receive.
#[derive(Clone, Copy, Debug)]
enum ClientRole {
    Reader,
    Writer,
    Operator,
}

impl ClientRole {
    const ALL: [Self; 3] = [Self::Reader, Self::Writer, Self::Operator];

    fn identity(self) -> String {
        match self {
            Self::Reader | Self::Writer => format!("tenant/{TENANT}"),
            Self::Operator => "operator/carol".to_owned(),
        }
    }
}

/// A client on its own machine, whose messages are changed.
struct GarbledClient<'a> {
    cluster: &'a Cluster,
    host: Host,
    client: Client<SimEnv>,
    draws: Stream,
}

/// Runs such clients.
pub(crate) async fn send_invalid_messages(cluster: &Arc<Cluster>) {
    let draws = cluster.world.stream(NAME);
    if !cluster.findings.is_empty() || !draws.chance(SHARE_PPM) {
        return;
    }
    for part in ClientRole::ALL {
        let Some(client) = GarbledClient::start(cluster, part).await else { continue };
        for _ in 0..OPERATIONS {
            let work = async {
                match part {
                    ClientRole::Reader => client.read().await,
                    ClientRole::Writer => client.write().await,
                    ClientRole::Operator => client.ask().await,
                }
            };
            let done = tokio::select! {
                biased;
                done = work => done.map_err(|text| (Kind::Correctness, text)),
                () = cluster.world.sleep(END) => {
                    Err((Kind::Liveness, format!("an operation did not end within {} s", END.as_secs())))
                }
            };
            if let Err((kind, text)) = done {
                cluster.findings.report(&cluster.world, kind, NAME, format!("{part:?}: {text}"));
            }
        }
        client.host.kill(Death::Process);
    }
    cluster.world.probe("clients heard and said what makes no sense");
}

impl<'a> GarbledClient<'a> {
    /// `None` if no server answers.
    async fn start(cluster: &'a Cluster, part: ClientRole) -> Option<Self> {
        let name = format!("{part:?}");
        let host = cluster.world.add_host(&name, part.identity().parse().ok()?);
        cluster.late.add_odd(host.id());
        let mut options = Options::new(cluster.meta_addresses());
        (options.timeout, options.shard_timeout) = (TIMEOUT, TIMEOUT);
        let env = host.boot();
        if let Ok(client) = Client::connect(env.clone(), Options::new(Vec::new())).await {
            let text = format!("connected to nobody: {client:?}");
            cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
        }
        let client = Client::connect(env, options).await.ok()?;
        let draws = cluster.world.stream(NAME).fork(&name);
        cluster.traffic()?.garble(host.id(), draws.fork("messages"), matches!(part, ClientRole::Writer));
        Some(Self { cluster, host, client, draws })
    }

    fn bucket(&self, name: &str) -> Option<Bucket<SimEnv>> {
        let name: BucketName = name.parse().ok()?;
        Some(self.client.tenant(TENANT.parse().ok()?).bucket(name))
    }

    /// Reads or lists objects. Every result without an error must have been put under its key.
    async fn read(&self) -> Result<(), String> {
        let keys: Vec<_> = lock(&self.cluster.ledger).keys().into_iter().collect();
        let (Some(bucket), Some(key)) = (self.bucket(BUCKET), self.draws.pick(&keys)) else { return Ok(()) };
        if self.draws.chance(200_000) {
            let mut listing = bucket.list(ListOptions { page: Some(3), ..Default::default() });
            // A changed token may lead to any other page.
            for _ in 0..10 {
                if !matches!(listing.next_page().await, Ok(Some(_))) {
                    break;
                }
            }
            return Ok(());
        }
        let timeout = self.draws.chance(300_000).then(|| Duration::from_millis(self.draws.between(1, 300)));
        let mut stream = match bucket.get(&key.name, GetOptions { timeout, ..Default::default() }).await {
            Ok(stream) => stream,
            Err(error) => return has_remedy(&error, error.remedy(), error.code()),
        };
        let mut bytes = Vec::new();
        loop {
            match stream.next().await {
                Ok(Some(piece)) => bytes.extend_from_slice(&piece),
                Ok(None) => break,
                Err(error) => return has_remedy(&error, error.remedy(), error.code()),
            }
        }
        if bytes.len() < IDENTIFIED {
            return Ok(());
        }
        let size = bytes.len() as u64;
        let value = identify(0, &bytes).ok_or_else(|| format!("{key}: {size} bytes that nobody has put"))?;
        let was_put = lock(&self.cluster.ledger).put_of(value).is_some_and(|put| {
            put.key == *key && matches!(put.op, Op::Put { size: whole, .. } if whole == size)
        });
        if was_put && verify(value, size, 0, &bytes).is_ok() {
            return Ok(());
        }
        Err(format!("{key}: {size} bytes that look like {value} came without an error"))
    }

    /// Puts or deletes an object that no other client uses. The outcome is unknown. Shards on disks are written but never
    /// committed, because the metadata service has to trust the places that a client names in a commit.
    async fn write(&self) -> Result<(), String> {
        let key = format!("{}", self.draws.below(20)).parse().map_err(|error| format!("{error}"))?;
        let Some(bucket) = self.bucket(MISBEHAVING_BUCKET) else { return Ok(()) };
        let small = || Bytes::from(vec![7; SMALL]);
        match (self.draws.below(6), self.draws.pick(&BEGUN)) {
            (0, _) => {
                if let Err(error) = bucket.delete(&key, Precondition::None).await {
                    return has_remedy(&error, error.remedy(), error.code());
                }
            }
            (1, _) => {
                let pieces = VecDeque::from([Bytes::new(), small(), small()]);
                if let Err(error) = bucket.put(&key, pieces, PutOptions::default()).await {
                    return has_remedy(&error, error.remedy(), error.code());
                }
            }
            (2, _) => {
                let options = PutOptions { content_type: "x".repeat(10_000), ..Default::default() };
                let user_metadata = [("x".repeat(10_000), String::new())].into();
                for options in [options, PutOptions { user_metadata, ..Default::default() }] {
                    match bucket.put(&key, small(), options).await {
                        Err(error) => has_remedy(&error, error.remedy(), error.code())?,
                        Ok(_) => return Err(format!("{key} was put with too much beside its bytes")),
                    }
                }
            }
            (3, _) => {
                if bucket.put(&key, StalledSource, PutOptions::default()).await.is_ok() {
                    return Err(format!("{key} was put though its source gave nothing"));
                }
            }
            (_, size) => {
                let begun = FailingSource(vec![7; size.copied().unwrap_or_default()].into());
                if bucket.put(&key, begun, PutOptions::default()).await.is_ok() {
                    return Err(format!("{key} was put though its source failed"));
                }
            }
        }
        Ok(())
    }

    /// Sends the queries of operators.
    async fn ask(&self) -> Result<(), String> {
        let admin: Admin<SimEnv> = self.client.admin();
        match self.draws.below(7) {
            0 | 1 => {
                let map = admin.map().await.ok().and_then(|map| ClusterMap::try_from(map).ok());
                let explained = map
                    .iter()
                    .flat_map(|map| map.groups().values().filter_map(|group| placement::explain(map, group)));
                explained.for_each(|explained| drop(explained.to_string()));
            }
            2 => drop(admin.status().await),
            3 => drop(admin.placement(GroupId(1)).await),
            4 => drop(admin.can_stop(Daemons::Node(1)).await),
            5 => {
                if let Some(node) = self.draws.pick(&self.cluster.nodes()) {
                    drop(admin.node_info(&node.address(), node.id).await);
                }
            }
            _ => drop(admin.node_info("nowhere:1", NodeId(1)).await),
        }
        Ok(())
    }
}

/// An error has a message, and a code that matches its remedy.
fn has_remedy(error: &dyn Display, remedy: Remedy, code: Option<ErrorCode>) -> Result<(), String> {
    let is_odd = error.to_string().is_empty() || (remedy == Remedy::FixRequest && code.is_none());
    if is_odd {
        Err(format!("an error of no use: {error:?}, {remedy:?}, {code:?}", error = error.to_string()))
    } else {
        Ok(())
    }
}

/// A source that never returns any bytes.
struct StalledSource;

impl Source for StalledSource {
    async fn read(&mut self, _: usize) -> Result<Option<Bytes>, SourceError> {
        std::future::pending().await
    }
}

/// A source that fails after these bytes.
struct FailingSource(Bytes);

impl Source for FailingSource {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        if self.0.is_empty() {
            return Err(SourceError::new("there is no more, on purpose"));
        }
        Ok(Some(self.0.split_to(max.min(self.0.len()))))
    }
}
