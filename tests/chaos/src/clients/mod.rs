//! The load: clients of the library and of S3, which work on the same few keys at the same time.
//!
//! The keys change as the run goes on, so that the history of each key stays short, and old objects live through many
//! faults. S3 shares only the versioned bucket with the library,
//! because its version ids are the versions that the checkers need.

mod http;
mod s3;
mod unversioned;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockWriteGuard};
use std::thread;
use std::time::Duration;

use history::{Condition, Key};
use load::{Book, Finding, Library, PLAIN, Promise, VERSIONED, draw_size, lock};
use simhost::Stream;

use crate::cluster::{Cluster, DEADLINE, Machine, Role, TENANT};
use crate::journal::Sample;
use crate::system::retry;
use s3::{Encryption, S3, Upload};
use unversioned::Unversioned;

/// The number of concurrent clients. Half of them use S3.
pub(crate) const WORKERS: usize = 8;
/// The time limit of the library's calls.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The size of the objects that show whether the cluster serves. They need all disks of a group.
const PROBE_BYTES: u64 = 270_000;
const FLOOD_PUTS: usize = 24;

pub(crate) struct Load {
    cluster: Arc<Cluster>,
    book: Arc<Book>,
    libraries: Vec<Library>,
    /// A client for each gateway.
    gateways: Vec<S3>,
    /// Only the last worker uses this client.
    unversioned: Unversioned,
    /// Each operation holds this lock for reading.
    gate: RwLock<()>,
    is_over: AtomicBool,
}

impl Load {
    pub(crate) fn new(cluster: &Arc<Cluster>) -> anyhow::Result<Self> {
        let book = Arc::new(Book::new(cluster.journal.start));
        let (mut libraries, mut gateways) = (Vec::new(), Vec::new());
        let mut unversioned = Unversioned::default();
        for (number, gateway) in (1..).zip(cluster.of(Role::Gateway)) {
            let tenant = cluster.connect(&format!("tenant/{TENANT}"), TIMEOUT)?.tenant(TENANT.parse()?);
            let buckets = vec![tenant.bucket("plain".parse()?), tenant.bucket("versioned".parse()?)];
            libraries.push(Library { book: book.clone(), number, buckets, timeout: TIMEOUT });
            let endpoint = |bucket| {
                http::Endpoint::new(&gateway.address(), bucket, &cluster.dir.join("ca/ca.crt"), number == 1)
            };
            unversioned.endpoints.push(endpoint("unversioned")?);
            gateways.push(S3 { book: book.clone(), number: 10 + number, endpoint: endpoint("versioned")? });
        }
        let (gate, is_over) = Default::default();
        Ok(Self { cluster: cluster.clone(), book, libraries, gateways, unversioned, gate, is_over })
    }

    /// Runs the operations of one client until the load ends. All clients together begin up to `rate` operations a second.
    /// They begin them at the same moments, so that they race even at a low rate.
    pub(crate) fn work(&self, worker: usize, rate: u64, draws: &Stream) {
        let beat_ms = 1000 * WORKERS as u64 / rate;
        let journal = &self.cluster.journal;
        loop {
            let late_ms = u64::try_from(journal.now().as_millis()).unwrap_or(0) % beat_ms;
            thread::sleep(Duration::from_millis(beat_ms - late_ms + draws.skewed(0, beat_ms / 4)));
            let _working = self.gate.read();
            if self.is_over.load(Ordering::SeqCst) {
                return;
            }
            let has_s3 = self.cluster.of(Role::Gateway).all(Machine::is_in_service);
            let (is_s3, index, start) =
                (has_s3 && worker >= WORKERS / 2, worker % self.gateways.len(), journal.now());
            let bucket = if is_s3 || has_s3 && draws.chance(400_000) { VERSIONED } else { PLAIN };
            let result = self.book.current_key(bucket, draws).and_then(|key| match is_s3 {
                true if worker == WORKERS - 1 && draws.chance(500_000) => {
                    self.perform(self.unversioned.any(draws))
                }
                true => self.perform(self.gateways[index].any(&key, draws)),
                false => {
                    // The library can neither read nor write the encrypted objects of gateways.
                    let has_bytes = bucket == PLAIN || Encryption::of(&key) == Encryption::None;
                    self.perform(self.libraries[index].any(&key, has_bytes.then(|| draw_size(draws)), draws))
                }
            });
            let sample = Sample { time: start..journal.now(), is_s3, has_succeeded: result.is_ok() };
            journal.entries().operations.push(sample);
        }
    }

    /// Runs an operation, and records its error or finding.
    fn perform<T>(&self, operation: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
        let limited = async { tokio::time::timeout(DEADLINE, Box::pin(operation)).await };
        let hangs =
            |_| Err(Promise::AVAILABLE.broken(format!("an operation has not ended in {DEADLINE:?}")).into());
        self.cluster.runtime.block_on(limited).unwrap_or_else(hangs).inspect_err(|error| {
            match error.downcast_ref::<Finding>() {
                Some(finding) => self.cluster.journal.report(finding.clone()),
                None => self.cluster.journal.note(&format!("an operation has failed: {error:#}")),
            }
        })
    }

    /// Repeats an operation, which the promise says has to succeed.
    fn insist(
        &self,
        promise: Promise,
        subject: &str,
        operation: impl AsyncFn() -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let attempt = || match self.perform(operation()) {
            Err(error) if !error.is::<Finding>() => Err(error),
            _ => Ok(()),
        };
        retry(DEADLINE / 2, attempt).map_err(|error| promise.broken(format!("{subject}: {error:#}")).into())
    }

    /// Waits until each client has put and read an object, except those whose gateways are victims.
    pub(crate) fn expect_service(&self, victims: &[&Machine]) -> anyhow::Result<()> {
        let probe = |bucket| anyhow::Ok(Key { bucket, name: "probe".parse()? });
        for library in &self.libraries {
            self.insist(Promise::AVAILABLE, "the library is not served", async || {
                library.put(&probe(PLAIN)?, PROBE_BYTES, Condition::Any).await?;
                library.get(&probe(PLAIN)?, None).await
            })?;
        }
        for (s3, gateway) in self.gateways.iter().zip(self.cluster.of(Role::Gateway)) {
            if gateway.is_in_service() && victims.iter().all(|victim| victim.name != gateway.name) {
                self.insist(Promise::AVAILABLE, &format!("{} does not serve", gateway.name), async || {
                    s3.put(&probe(VERSIONED)?, Upload::plain(PROBE_BYTES)).await?;
                    s3.get(&probe(VERSIONED)?, None).await
                })?;
            }
        }
        Ok(())
    }

    /// Puts large objects until one fails. The usual load is too light to use up the segments that full disks still have.
    pub(crate) fn flood(&self) -> anyhow::Result<()> {
        let (key, journal) = (Key { bucket: PLAIN, name: "flood".parse()? }, &self.cluster.journal);
        let end = journal.now() + TIMEOUT;
        let put = || self.perform(self.libraries[0].put(&key, 1 << 20, Condition::Any));
        let count = (0..FLOOD_PUTS).take_while(|_| journal.now() < end && put().is_ok()).count();
        journal.note(&format!("{count} large puts have succeeded"));
        Ok(())
    }

    /// Waits for the current operations, and holds back further ones until the guard is dropped.
    pub(crate) fn rest(&self) -> RwLockWriteGuard<'_, ()> {
        self.gate.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn end(&self) {
        self.is_over.store(true, Ordering::SeqCst);
        drop(self.rest());
    }

    /// Reads every key, and every version that no client has tried to delete.
    pub(crate) fn read_everything(&self) -> anyhow::Result<()> {
        let (keys, versions) = (lock(&self.book.ledger).keys(), lock(&self.book.versions).clone());
        for key in &keys {
            self.insist(Promise::DURABLE, &key.to_string(), async || match key.bucket {
                PLAIN => self.libraries[0].get(key, None).await,
                _ => self.gateways[0].get(key, None).await,
            })?;
        }
        if self.cluster.of(Role::Gateway).all(Machine::is_in_service) {
            for key in unversioned::KEYS {
                self.insist(Promise::DURABLE, key, async || {
                    self.unversioned.get(&self.unversioned.endpoints[0], key).await
                })?;
            }
        }
        versions.iter().try_for_each(|kept| {
            self.insist(Promise::DURABLE, &kept.to_string(), async || {
                self.gateways[1].get_version(kept).await
            })
        })
    }

    /// Gives the history to the simulator's checker, and writes it to a file.
    pub(crate) fn check_history(&self) -> anyhow::Result<()> {
        let line = |operation: &history::Operation| format!("{}: {operation}\n", operation.key);
        let lines = String::from_iter(lock(&self.book.ledger).operations().iter().map(line));
        std::fs::write(self.cluster.dir.join("history.log"), lines)?;
        self.book.check_history()?.into_iter().for_each(|finding| self.cluster.journal.report(finding));
        Ok(())
    }
}
