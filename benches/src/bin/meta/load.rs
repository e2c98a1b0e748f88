//! The requests of clients, and their times.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use env::rpc::CallError;
use env::{Clock, Lock};
use futures_util::future::join_all;
use os::clock::OsClock;
use proto::{CommandId, ExtentId, wire};
use tokio::task::JoinSet;

use crate::model::{self, Objects};
use crate::peers::Peer;

/// The rates of the standard load, in a second.
pub(crate) const COMMITS_PER_S: u32 = 2_000;
const LOOKUPS_PER_S: u32 = 200;
const LISTINGS_PER_S: u32 = 2;
/// One of this many commits replaces an object. The others add one at a random place of the index.
const REPLACING: u64 = 10;

/// Makes requests about random objects.
pub(crate) struct Client {
    pub(crate) peer: Peer,
    /// Lookups and listings come from other clients than commits, so they have connections of their own.
    pub(crate) looking: Peer,
    pub(crate) listing: Peer,
    pub(crate) objects: Objects,
    /// The groups for large objects, with their epochs.
    pub(crate) groups: Vec<(u32, u64)>,
    pub(crate) draws: AtomicU64,
}

#[derive(Clone, Copy)]
enum Kind {
    Commit,
    Lookup,
    Listing,
}

/// The requests of one kind that have ended.
#[derive(Default)]
pub(crate) struct Times {
    /// For each success: when it ended, and how long it took.
    ended: Vec<(Instant, Duration)>,
    failures: Vec<CallError>,
}

/// The commits, the lookups and the listings of a measurement.
pub(crate) struct Measured(pub(crate) [Times; 3]);

impl Client {
    /// A random object: the names of its tenant and bucket, and its number.
    fn draw(&self) -> (String, String, u64) {
        let lasting = self.objects.lasting();
        let object = lasting.start + self.random() as u64 % (lasting.end - lasting.start);
        let (tenant, bucket) = model::names(self.objects.bucket(object));
        (tenant, bucket, object)
    }

    fn random(&self) -> u128 {
        model::random(self.draws.fetch_add(1, Ordering::Relaxed))
    }

    pub(crate) fn command_id(&self) -> bytes::Bytes {
        CommandId::new(OsClock::new().wall(), self.random()).to_wire()
    }

    pub(crate) async fn look_up(&self) -> Result<(), CallError> {
        let (tenant, bucket, object) = self.draw();
        self.looking
            .ask(wire::GetObject { tenant, bucket, key: model::key(object), ..Default::default() })
            .await
            .map(drop)
    }

    async fn list(&self) -> Result<(), CallError> {
        let (tenant, bucket, object) = self.draw();
        self.listing
            .ask(wire::ListObjects { tenant, bucket, token: model::key(object), ..Default::default() })
            .await
            .map(drop)
    }

    async fn commit(&self) -> Result<(), CallError> {
        let ((tenant, bucket, object), random) = (self.draw(), self.random());
        let (mut key, size) = (model::key(object).to_vec(), model::size(object));
        if !(random as u64).is_multiple_of(REPLACING) {
            key.extend(format!(".{:x}", random as u32).bytes());
        }
        let (group, epoch) = self.groups[(random >> 64) as usize % self.groups.len()];
        let id = ExtentId::new(OsClock::new().wall(), random).to_wire();
        let commit = wire::CommitObject {
            tenant,
            bucket,
            key: key.into(),
            command_id: self.command_id(),
            size,
            content_type: "application/pdf".into(),
            extents: vec![wire::Extent { id, group, epoch, length: size, missing: 0 }],
            ..Default::default()
        };
        self.peer.ask(commit).await.map(drop)
    }

    async fn time(&self, kind: Kind, times: &Lock<[Times; 3]>) {
        let began = Instant::now();
        let result = match kind {
            Kind::Commit => self.commit().await,
            Kind::Lookup => self.look_up().await,
            Kind::Listing => self.list().await,
        };
        let times = &mut times.lock()[kind as usize];
        match result {
            Ok(()) => times.ended.push((Instant::now(), began.elapsed())),
            Err(error) => times.failures.push(error),
        }
    }

    /// Commits as fast as the server allows, with this many requests at a time.
    pub(crate) async fn saturate(&self, requests: usize, length: Duration) -> Times {
        let (times, began) = (Lock::default(), Instant::now());
        let work = async || {
            while began.elapsed() < length {
                self.time(Kind::Commit, &times).await;
            }
        };
        join_all((0..requests).map(|_| work())).await;
        std::mem::take(&mut times.lock()[Kind::Commit as usize])
    }

    /// Begins requests at fixed rates, however long the earlier ones take, until `other` has ended.
    pub(crate) async fn beside<T>(
        self: &Arc<Self>,
        commits_per_s: u32,
        other: impl Future<Output = T>,
    ) -> (Measured, T) {
        let (times, began, mut requests) = (Arc::new(Lock::default()), Instant::now(), JoinSet::new());
        let mut begun = [
            (Kind::Commit, commits_per_s, 0),
            (Kind::Lookup, LOOKUPS_PER_S, 0),
            (Kind::Listing, LISTINGS_PER_S, 0),
        ];
        let mut other = std::pin::pin!(other);
        let output = loop {
            for (kind, rate, count) in &mut begun {
                while *count < (began.elapsed() * *rate).as_secs() {
                    let (client, kind, times) = (self.clone(), *kind, times.clone());
                    requests.spawn(async move { client.time(kind, &times).await });
                    *count += 1;
                }
            }
            while requests.try_join_next().is_some() {}
            if let Ok(output) = tokio::time::timeout(Duration::from_millis(1), &mut other).await {
                break output;
            }
        };
        requests.join_all().await;
        let times = std::mem::take(&mut *times.lock());
        (Measured(times), output)
    }
}

impl Times {
    /// The longest time in which no request ended. For commits, no pause of `apply` was longer.
    fn longest_gap(&self) -> Duration {
        self.ended.windows(2).map(|pair| pair[1].0 - pair[0].0).max().unwrap_or_default()
    }

    pub(crate) fn all_succeed_within(&self, limit: Duration) -> bool {
        self.failures.is_empty() && self.ended.iter().all(|(_, took)| *took < limit)
    }

    /// The rate, and the longest gap.
    pub(crate) fn pace(&self) -> String {
        let length = self
            .ended
            .first()
            .zip(self.ended.last())
            .map_or(0.0, |(first, last)| (last.0 - first.0).as_secs_f64());
        format!(
            "{:.0}/s, longest pause {:.0} ms",
            self.ended.len() as f64 / length,
            milliseconds(self.longest_gap())
        )
    }
}

pub(crate) fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}

/// The median, the 99th percentile and the longest of these times.
pub(crate) fn spread(mut times: Vec<Duration>) -> String {
    times.sort();
    let at = |percent: usize| times.get((times.len() * percent).div_ceil(100).saturating_sub(1)).copied();
    let [median, slow, longest] = [50, 99, 100].map(|percent| milliseconds(at(percent).unwrap_or_default()));
    format!("p50 {median:.2} ms, p99 {slow:.2} ms, longest {longest:.0} ms")
}

impl fmt::Display for Times {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&spread(self.ended.iter().map(|(_, took)| *took).collect()))?;
        self.failures
            .first()
            .map_or(Ok(()), |first| write!(f, "; {} FAILED, the first with: {first}", self.failures.len()))
    }
}

impl fmt::Display for Measured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [commits, lookups, listings] = &self.0;
        if !commits.ended.is_empty() || !commits.failures.is_empty() {
            writeln!(f, "  commits   {commits}; {}", commits.pace())?;
        }
        write!(f, "  lookups   {lookups}\n  listings  {listings}")
    }
}
