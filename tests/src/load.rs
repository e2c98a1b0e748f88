//! Clients that work on a cluster during a test. None of their operations may fail.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::{Bucket, DeleteError, ListOptions, Precondition, PutError, PutOptions};
use os::Host;
use proto::Version;
use tokio::task::JoinHandle;

use crate::{Content, Ledger, Random, TestCluster, get, key, put_with};

/// Sizes of objects that are inline, replicated, or part of a stripe.
pub const SIZES: [u64; 5] = [100, 5_000, 60_000, 300_000, 1_500_000];
/// Number of keys of each client.
const KEYS: u64 = 40;
/// Operations must continue to succeed within this time, whatever happens to one daemon.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A set of running clients.
pub struct Load {
    shared: Arc<Progress>,
    clients: Vec<JoinHandle<()>>,
}

#[derive(Clone, Copy)]
enum Work {
    Mixed,
    Writes(&'static [u64]),
}

#[derive(Default)]
struct Progress {
    ledger: Mutex<Ledger>,
    stop: AtomicBool,
    done: AtomicU64,
    slowest: Mutex<(Duration, String)>,
    failures: Mutex<Vec<String>>,
}

impl Load {
    /// Starts `count` clients that use all operations, each with its own connection and keys. They pause before each operation.
    pub async fn mixed(cluster: &TestCluster, count: usize, pause: Duration) -> Self {
        Self::start(cluster.buckets(count).await, Ledger::new(), Work::Mixed, pause)
    }

    /// Starts a client for each connection, which adds objects of these sizes to the ledger.
    pub fn writers(
        buckets: Vec<Bucket<Host>>,
        ledger: Ledger,
        sizes: &'static [u64],
        pause: Duration,
    ) -> Self {
        Self::start(buckets, ledger, Work::Writes(sizes), pause)
    }

    fn start(buckets: Vec<Bucket<Host>>, ledger: Ledger, work: Work, pause: Duration) -> Self {
        // An aborted put may still commit, so a later load on the same ledger uses other keys.
        let earlier = ledger.key_count();
        let shared = Arc::new(Progress { ledger: ledger.into(), ..Progress::default() });
        let start = |(number, bucket)| {
            let client = Client {
                bucket,
                prefix: format!("load/{earlier}-{number}/"),
                random: Random::new(number * 1_000_000 + earlier as u64),
                shared: shared.clone(),
                versions: BTreeMap::new(),
            };
            tokio::spawn(client.work(work, pause))
        };
        Self { clients: (0_u64..).zip(buckets).map(start).collect(), shared }
    }

    /// Waits until `more` further operations have succeeded, and prints the duration of the slowest one since the last
    /// call.
    pub async fn go_on(&self, more: u64, when: &str) {
        let (start, from) = (Instant::now(), self.shared.done.load(Ordering::Relaxed));
        while self.shared.done.load(Ordering::Relaxed) < from + more {
            fail_if_any(&lock(&self.shared.failures), when);
            assert!(start.elapsed() < TIMEOUT, "{when}: operations neither succeed nor fail");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let (took, what) = std::mem::take(&mut *lock(&self.shared.slowest));
        eprintln!("{when}: the slowest operation took {} ms, {what}", took.as_millis());
    }

    /// Stops the clients, fails if any operation failed, and returns the stored objects.
    pub async fn finish(self, when: &str) -> Ledger {
        self.shared.stop.store(true, Ordering::Relaxed);
        for client in self.clients {
            client.await.expect("a client");
        }
        let Progress { ledger, done, failures, .. } = &*self.shared;
        fail_if_any(&lock(failures), when);
        assert_ne!(done.load(Ordering::Relaxed), 0, "{when}: no operation has run");
        eprintln!("{when}: {} operations succeeded, and none failed", done.load(Ordering::Relaxed));
        std::mem::take(&mut *lock(ledger))
    }

    /// Ends the clients at once, as if their machine had died. Their last operations may have failed.
    pub async fn abort(self) -> Ledger {
        self.clients.iter().for_each(JoinHandle::abort);
        futures_util::future::join_all(self.clients).await;
        std::mem::take(&mut *lock(&self.shared.ledger))
    }
}

fn fail_if_any(failures: &[String], when: &str) {
    assert!(failures.is_empty(), "{when}: operations failed:\n{}", failures.join("\n"));
}

fn under(precondition: Precondition) -> PutOptions {
    PutOptions { precondition, ..PutOptions::default() }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Client {
    bucket: Bucket<Host>,
    prefix: String,
    random: Random,
    shared: Arc<Progress>,
    /// The known version and content of each object.
    versions: BTreeMap<String, (Version, Content)>,
}

impl Client {
    async fn work(mut self, work: Work, pause: Duration) {
        while !self.shared.stop.load(Ordering::Relaxed) {
            tokio::time::sleep(pause).await;
            let number = match work {
                Work::Mixed => self.random.below(KEYS),
                Work::Writes(_) => self.versions.len() as u64,
            };
            let name = format!("{}{number}", self.prefix);
            let start = Instant::now();
            let (what, outcome) = match (work, self.random.below(10)) {
                (Work::Writes(sizes), _) => (
                    "put",
                    self.put(&name, sizes[self.versions.len() % sizes.len()], Precondition::None).await,
                ),
                (_, 0) => ("list", self.list().await),
                (_, 1 | 2) => ("delete", self.delete(&name).await),
                (_, 3..6) => ("get", self.get(&name).await),
                _ => ("put", self.put_conditionally(&name).await),
            };
            if let Err(error) = outcome {
                // After a failure, the state of the object is unknown.
                lock(&self.shared.failures).push(format!("{what} {name}: {error}"));
                return;
            }
            self.shared.done.fetch_add(1, Ordering::Relaxed);
            let mut slowest = lock(&self.shared.slowest);
            *slowest = std::mem::take(&mut *slowest).max((start.elapsed(), format!("{what} {name}")));
        }
    }

    /// Puts an object under a condition that holds. Before that, sometimes tries a condition that does not hold.
    async fn put_conditionally(&mut self, name: &str) -> Result<(), String> {
        let size = SIZES[usize::try_from(self.random.below(5)).expect("below 5")];
        let (holds, fails) = match self.versions.get(name) {
            Some((version, _)) => (Precondition::IfVersion(*version), Precondition::IfAbsent),
            None => (Precondition::IfAbsent, Precondition::IfVersion(Version(1))),
        };
        if self.random.below(5) == 0 {
            match put_with(&self.bucket, name, Content::new(0, size), under(fails)).await {
                Err(PutError::PreconditionFailed(_)) => {}
                other => return Err(format!("{fails:?} does not hold, and the answer is {other:?}")),
            }
        }
        self.put(name, size, holds).await
    }

    async fn put(&mut self, name: &str, size: u64, holds: Precondition) -> Result<(), String> {
        let content = Content::new(self.random.number(), size);
        lock(&self.shared.ledger).begin(name, content);
        let receipt = put_with(&self.bucket, name, content, under(holds)).await;
        let receipt = receipt.map_err(|error| format!("{holds:?}: {error}"))?;
        lock(&self.shared.ledger).acknowledge(name, content);
        self.versions.insert(name.to_owned(), (receipt.version, content));
        Ok(())
    }

    async fn get(&self, name: &str) -> Result<(), String> {
        match (get(&self.bucket, name).await, self.versions.get(name)) {
            (Ok(bytes), Some((_, content))) => content.difference(&bytes).map_or(Ok(()), Err),
            (Err(client::GetError::NoSuchObject(_)), None) => Ok(()),
            (Ok(bytes), None) => Err(format!("{} bytes, though it was deleted", bytes.len())),
            (Err(error), _) => Err(error.to_string()),
        }
    }

    async fn delete(&mut self, name: &str) -> Result<(), String> {
        let known = self.versions.get(name).map(|(version, _)| *version);
        let condition = known.map_or(Precondition::None, Precondition::IfVersion);
        let existed = self.bucket.delete(&key(name), condition).await;
        let existed = existed.map_err(|error: DeleteError| error.to_string())?;
        if existed != known.is_some() {
            return Err(format!("existed: {existed}, known: {known:?}"));
        }
        self.versions.remove(name);
        lock(&self.shared.ledger).delete(name);
        Ok(())
    }

    async fn list(&self) -> Result<(), String> {
        let prefix = Bytes::from(self.prefix.clone());
        let mut listing = self.bucket.list(ListOptions { prefix, ..ListOptions::default() });
        let mut found = BTreeSet::new();
        while let Some(page) = listing.next_page().await.map_err(|error| error.to_string())? {
            found.extend(page.objects.into_iter().map(|object| (object.key.to_string(), object.version)));
        }
        let known: BTreeSet<(String, Version)> =
            self.versions.iter().map(|(name, (version, _))| (name.clone(), *version)).collect();
        if found != known { Err(format!("found {found:?}, expected {known:?}")) } else { Ok(()) }
    }
}
