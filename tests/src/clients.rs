//! Clients that work on a cluster during a test. None of their operations may fail.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use client::Bucket;
use history::Condition;
use load::{Library, lock};
use os::Host;
use simhost::Stream;
use tokio::task::JoinHandle;

use crate::{Ledger, TIMEOUT, TestCluster, ledger};

/// Sizes of objects that are inline, replicated, or part of a stripe.
pub const SIZES: [u64; 5] = [100, 5_000, 60_000, 300_000, 1_500_000];
/// Number of keys of each client.
const KEYS: usize = 40;

/// A set of running clients.
pub struct Load {
    ledger: Ledger,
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
    stop: AtomicBool,
    done: AtomicU64,
    slowest: Mutex<(Duration, String)>,
    failures: Mutex<Vec<String>>,
}

impl Load {
    /// Starts `count` clients that use all operations, each with its own connection and keys. They pause before each operation.
    pub async fn mixed(cluster: &TestCluster, count: usize, pause: Duration) -> Self {
        Self::start(&cluster.buckets(count).await, Ledger::default(), Work::Mixed, pause)
    }

    /// Starts a client for each connection, which adds objects of these sizes to the ledger.
    pub fn writers(buckets: &[Bucket<Host>], ledger: Ledger, sizes: &'static [u64], pause: Duration) -> Self {
        Self::start(buckets, ledger, Work::Writes(sizes), pause)
    }

    fn start(buckets: &[Bucket<Host>], ledger: Ledger, work: Work, pause: Duration) -> Self {
        // An aborted put may still commit, so a later load on the same ledger uses other keys.
        let earlier = ledger.operation_count();
        let shared = Arc::new(Progress::default());
        let start = |(number, bucket)| {
            let client = Client {
                library: ledger.client(bucket, number),
                prefix: format!("load/{earlier}-{number}/"),
                shared: shared.clone(),
            };
            tokio::spawn(client.work(work, pause))
        };
        let clients = (1..).zip(buckets).map(start).collect();
        Self { ledger, shared, clients }
    }

    /// Waits until `more` further operations have succeeded, and prints the duration of the slowest one since the last
    /// call.
    pub async fn go_on(&self, more: u64, when: &str) {
        let start = Instant::now();
        let from = self.shared.done.load(Ordering::Relaxed);
        while self.shared.done.load(Ordering::Relaxed) < from + more {
            let failures = lock(&self.shared.failures).join("\n");
            assert!(failures.is_empty(), "{when}: operations failed:\n{failures}");
            assert!(start.elapsed() < TIMEOUT, "{when}: operations neither succeed nor fail");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let (took, key) = std::mem::take(&mut *lock(&self.shared.slowest));
        eprintln!("{when}: the slowest operation took {} ms, {key}", took.as_millis());
    }

    /// Stops the clients, fails if any operation failed or had a wrong result, and returns the record of all operations.
    pub async fn finish(self, when: &str) -> Ledger {
        self.shared.stop.store(true, Ordering::Relaxed);
        for client in self.clients {
            client.await.expect("a client");
        }
        let Progress { done, failures, .. } = &*self.shared;
        self.ledger.judge(lock(failures).clone(), when);
        assert_ne!(done.load(Ordering::Relaxed), 0, "{when}: no operation has run");
        eprintln!("{when}: {} operations succeeded, and none failed", done.load(Ordering::Relaxed));
        self.ledger
    }

    /// Ends the clients at once, as if their machine had died. Their last operations may have failed.
    pub async fn abort(self) -> Ledger {
        self.clients.iter().for_each(JoinHandle::abort);
        futures_util::future::join_all(self.clients).await;
        self.ledger
    }
}

struct Client {
    library: Library,
    prefix: String,
    shared: Arc<Progress>,
}

impl Client {
    async fn work(self, work: Work, pause: Duration) {
        let draws = Stream::new(0).fork(&self.prefix);
        for turn in (0..).take_while(|_| !self.shared.stop.load(Ordering::Relaxed)) {
            tokio::time::sleep(pause).await;
            let start = Instant::now();
            let number = if matches!(work, Work::Mixed) { draws.index(KEYS) } else { turn };
            let key = ledger::key(&format!("{}{number:02}", self.prefix));
            let result = match work {
                Work::Mixed => self.library.any(&key, draws.pick(&SIZES).copied(), &draws).await,
                Work::Writes(sizes) => {
                    self.library.put(&key, sizes[turn % sizes.len()], Condition::Any).await.map(drop)
                }
            };
            if let Err(error) = result {
                lock(&self.shared.failures).push(format!("{key}: {error:#}"));
                return;
            }
            self.shared.done.fetch_add(1, Ordering::Relaxed);
            let mut slowest = lock(&self.shared.slowest);
            *slowest = std::mem::take(&mut *slowest).max((start.elapsed(), key.name.to_string()));
        }
    }
}
