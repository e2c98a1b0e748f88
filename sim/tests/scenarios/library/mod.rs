//! Services on the client library. They know only what its errors say.

#![allow(clippy::panic, reason = "a panic is how a test fails")]

mod encryption;
mod interruptions;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{GetOptions, Precondition, PutOptions, Receipt, Selection, Source, SourceError};
use futures_util::future::join_all;
use keys::SealingKeyRing;
use objects::{Advice, Download, Error, Holder, Service};
use proto::wire::change_request::Change;
use proto::{Confinement, ErrorCode, ObjectKey, Remedy, wire};
use sim::world::cluster::{BUCKET, Cluster};
use sim::world::plan::{NodePlan, Plan};
use simhost::{Host, SimEnv, Stream, World};

use crate::keys::site::{Site, TENANTS};
use crate::scenario;
use crate::small::{self, SECOND};

const TENANT: &str = TENANTS[0];
/// The time limit of a service's calls. A gateway needs up to two seconds for the first delivery of keys.
const TIMEOUT: Duration = Duration::from_secs(4);
/// Two stripes of the small cluster.
const SIZE: usize = 140_000;

type Bucket = objects::Bucket<SimEnv>;

/// A service on a host of its own.
struct Program {
    host: Host,
    service: Service<SimEnv>,
    bucket: Bucket,
}

impl Program {
    async fn start(cluster: &Cluster, tenant: &str) -> Self {
        Self::start_with(cluster, tenant, None, None).await
    }

    async fn start_with(cluster: &Cluster, tenant: &str, limits: Option<&str>, memory: Option<u64>) -> Self {
        let name = format!("service-{}", cluster.world.hosts().len());
        let host = cluster.world.add_host(&name, format!("tenant/{tenant}").parse().unwrap());
        if let Some(limits) = limits {
            host.confine(Confinement::parse(limits).unwrap());
        }
        let mut options = client::Options::new(cluster.meta_addresses());
        options.timeout = TIMEOUT;
        let client = client::Cluster::connect(host.boot(), options).await.unwrap();
        let service = Service::new(&client, Holder::Service, memory);
        let bucket = service.bucket(tenant.parse().unwrap(), BUCKET.parse().unwrap());
        Self { host, service, bucket }
    }
}

fn plan() -> Plan {
    Plan { racks: vec![vec![NodePlan { disks: vec![256 << 20] }]; 3], ..small::plan(3) }
}

fn ring() -> SealingKeyRing {
    SealingKeyRing::generate(&Stream::new(1))
}

/// A site with one gateway.
async fn site(cluster: &Arc<Cluster>) -> (Site, s3::Gateway<SimEnv>) {
    let site = Site::new(cluster, &ring()).await;
    let gateway = site.gateway("s3-1", &ring()).await;
    (site, gateway)
}

fn key(text: &str) -> ObjectKey {
    text.parse().unwrap()
}

fn content(number: u64, size: usize) -> Bytes {
    let mut bytes = vec![0; size];
    Stream::new(number).fill(&mut bytes);
    bytes.into()
}

async fn encrypt(bucket: &Bucket) {
    bucket.client().set(wire::SetBucket { encrypts: Some(true), ..Default::default() }).await.unwrap();
    bucket.forget_setting();
}

async fn put(bucket: &Bucket, key: &ObjectKey, bytes: Bytes) -> Result<Receipt, Error> {
    let options = PutOptions { size_hint: Some(bytes.len() as u64), ..Default::default() };
    Ok(bucket.put(key, bytes, options, None).await?.0)
}

async fn open(
    bucket: &Bucket,
    key: &ObjectKey,
    range: Option<Range<u64>>,
) -> Result<Download<SimEnv>, Error> {
    bucket.get(key, Selection::default(), GetOptions { range, timeout: None }).await
}

async fn read(bucket: &Bucket, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Bytes, Error> {
    let mut download = open(bucket, key, range).await?;
    let mut bytes = Vec::new();
    while let Some(piece) = download.next().await? {
        bytes.extend_from_slice(&piece);
    }
    Ok(bytes.into())
}

/// Repeats a call as long as its error advises that.
async fn obey<T, E: Into<Error>>(
    world: &World,
    mut call: impl AsyncFnMut() -> Result<T, E>,
) -> Result<T, Error> {
    for _ in 0..30 {
        match call().await.map_err(Into::into) {
            Err(error) if error.advice() == Remedy::Retry => world.sleep(SECOND / 2).await,
            result => return result,
        }
    }
    panic!("the advice to repeat the call does not help");
}

/// A source that stalls once, behind its first stripe. That makes a put or an upload commit a part.
struct Stalling {
    world: World,
    rest: Bytes,
    /// The source stalls when this number of bytes is left.
    stalls_at: Option<usize>,
}

impl Stalling {
    fn new(world: &World, rest: Bytes) -> Self {
        Self { world: world.clone(), stalls_at: rest.len().checked_sub(135_000), rest }
    }
}

impl Source for Stalling {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        if self.stalls_at == Some(self.rest.len()) {
            self.world.sleep(3 * SECOND / 2).await;
            self.stalls_at = None;
            return self.rest.read(1).await;
        }
        self.rest.read(max.min(self.rest.len() - self.stalls_at.unwrap_or(0)).max(1)).await
    }
}

/// Causes that only an operator can remove say so, and the same call succeeds afterwards.
#[test]
fn each_cause_has_its_remedy() {
    scenario(plan(), async |cluster, world| {
        let (site, _gateway) = site(cluster).await;
        let admin = site.alice.admin();
        let tenant = TENANT.parse().unwrap();
        let Program { host, bucket, .. } = Program::start(cluster, TENANT).await;
        let attempt = async || put(&bucket, &key("a"), content(1, SIZE)).await;
        let advice = async || attempt().await.unwrap_err().advice();
        attempt().await.unwrap();

        admin.freeze(Some(&tenant)).await.unwrap();
        let frozen = bucket.client().delete(&key("a"), Precondition::None).await.unwrap_err();
        assert!(frozen.is_freeze() && frozen.advice() == Remedy::AskOperator, "{frozen}");
        assert_eq!(advice().await, Remedy::AskOperator);
        admin.thaw(Some(&tenant)).await.unwrap();
        attempt().await.unwrap();

        let options = PutOptions { precondition: Precondition::IfAbsent, ..Default::default() };
        let taken = bucket.put(&key("a"), content(1, 1), options, None).await.unwrap_err();
        assert_eq!(taken.advice(), Remedy::FixRequest);
        assert_eq!(read(&bucket, &key("b"), None).await.unwrap_err().advice(), Remedy::FixRequest);

        admin.request_change(Change::Revoke(host.serial().to_wire())).await.unwrap();
        world.sleep(3 * SECOND).await;
        let revoked = attempt().await.unwrap_err();
        assert!(revoked.refuses_certificate() && revoked.advice() == Remedy::AskOperator, "{revoked}");
    });
}

/// Many transfers share the memory of two stripes, and all of them end. Readers that keep it make a put fail, instead of wait for ever.
#[test]
fn transfers_share_one_memory_limit() {
    const LIMIT: u64 = 512 << 10;
    scenario(plan(), async |cluster, world| {
        let _site = site(cluster).await;
        let Program { service, bucket, .. } = Program::start_with(cluster, TENANT, None, Some(LIMIT)).await;
        for encrypts in [false, true] {
            if encrypts {
                encrypt(&bucket).await;
            }
            let transfer = async |(number, size): (u64, usize)| {
                let name = key(&number.to_string());
                let bytes = content(number, size);
                put(&bucket, &name, bytes.clone()).await.unwrap();
                assert!(read(&bucket, &name, None).await.unwrap() == bytes);
            };
            let sizes = (0..30).zip([100, SIZE, 1_200_000].into_iter().cycle());
            let mut most = 0;
            let watch = async {
                loop {
                    most = most.max(service.memory_in_use());
                    world.sleep(SECOND / 1000).await;
                }
            };
            tokio::select! { biased; _ = join_all(sizes.map(transfer)) => {}, () = watch => {} }
            assert!((1..=LIMIT).contains(&most) && service.memory_in_use() == 0, "{most}");
        }

        let mut reader = open(&bucket, &key("2"), None).await.unwrap();
        reader.next().await.unwrap();
        let unknown_size =
            async || bucket.put(&key("a"), content(1, SIZE), PutOptions::default(), None).await;
        let refused = unknown_size().await.unwrap_err();
        assert!(
            refused.to_string().contains("memory limit") && refused.advice() == Remedy::Retry,
            "{refused}"
        );
        drop(reader);
        unknown_size().await.unwrap();
    });
}

/// A reader that stops after a few bytes has fetched one block, and one that goes on gets all bytes.
#[test]
fn the_read_ahead_begins_small() {
    scenario(plan(), async |cluster, world| {
        let _site = site(cluster).await;
        let Program { host, bucket, .. } = Program::start(cluster, TENANT).await;
        let bytes = content(1, 2_000_000);
        put(&bucket, &key("a"), bytes.clone()).await.unwrap();
        let calls = crate::calls::Calls::watch(world);
        let mut download = open(&bucket, &key("a"), Some(700_000..2_000_000)).await.unwrap();
        download.begin_slowly();
        let mut found = Vec::from(download.next().await.unwrap().unwrap());
        world.sleep(SECOND).await;
        assert_eq!(calls.times("read-shard", host.id()).len(), 1);
        while let Some(piece) = download.next().await.unwrap() {
            found.extend_from_slice(&piece);
        }
        assert!(found == bytes[700_000..]);
    });
}

/// A certificate has only the rights that it names, and only at its prefix.
#[test]
fn a_limited_certificate_stays_within_its_limits() {
    scenario(plan(), async |cluster, _| {
        let _site = site(cluster).await;
        let wide = Program::start(cluster, TENANT).await.bucket;
        let versioning = Some(wire::Versioning::Enabled.into());
        wide.client().set(wire::SetBucket { versioning, ..Default::default() }).await.unwrap();
        for name in ["in/a", "out/a"] {
            put(&wide, &key(name), content(1, SIZE)).await.unwrap();
        }
        let version = wide.describe(&key("in/a"), None).await.unwrap().info.version;

        // The prefix is `in/`.
        for (rights, expected) in [
            ("read,list", "get list"),
            ("read,write,delete,list", "get list put upload copy tags delete"),
            ("write", "put upload tags"),
            ("delete,delete-versions", "delete"),
        ] {
            let limits = format!("bucket={BUCKET}&prefix=696e2f&rights={rights}");
            let bucket = Program::start_with(cluster, TENANT, Some(&limits), None).await.bucket;
            assert_eq!(allowed_calls(&bucket, "out/").await, "", "{rights}");
            assert_eq!(allowed_calls(&bucket, "in/").await, expected, "{rights}");
            let stolen =
                bucket.copy(&key("in/stolen"), (&bucket, &key("out/a"), None), Precondition::None).await;
            assert_eq!(stolen.unwrap_err().code(), Some(ErrorCode::Forbidden));
            let deleted = bucket.client().delete_version(&key("in/a"), version.0, Precondition::None).await;
            assert_eq!(deleted.is_ok(), rights.contains("delete-versions"), "{rights}");
        }
    });
}

/// The calls at this prefix that are not forbidden.
async fn allowed_calls(bucket: &Bucket, prefix: &'static str) -> String {
    let old = key(&format!("{prefix}a"));
    let new = key(&format!("{prefix}b"));
    let client = bucket.client();
    let list = client::ListOptions { prefix: prefix.into(), ..Default::default() };
    let upload = async {
        bucket.create_upload(&new, Default::default()).await?.put(content(1, SIZE), Default::default()).await
    };
    let results: [(_, Result<(), Error>); 8] = [
        ("get", read(bucket, &old, None).await.map(drop)),
        ("list", client.list(list).next_page().await.map(drop).map_err(Into::into)),
        ("put", put(bucket, &new, content(1, SIZE)).await.map(drop)),
        ("upload", upload.await.map(drop)),
        ("copy", bucket.copy(&new, (bucket, &old, None), Precondition::None).await.map(drop)),
        ("tags", client.set_tags(&old, 0, Default::default()).await.map_err(Into::into)),
        ("delete", client.delete(&new, Precondition::None).await.map(drop).map_err(Into::into)),
        ("settings", client.set(Default::default()).await.map_err(Into::into)),
    ];
    let mut allowed = Vec::new();
    for (name, result) in results {
        match result {
            Ok(()) => allowed.push(name),
            Err(error) => assert_eq!(error.code(), Some(ErrorCode::Forbidden), "{name}: {error}"),
        }
    }
    allowed.join(" ")
}
