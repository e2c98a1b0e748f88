//! Counts the traffic of access keys and certificates, and reports it to the cluster.
//!
//! A thief would not count his own reads, so the processes that send the bytes count them: gateways, nodes and metadata servers.
//! A get must cause no entry in the Raft log, so they count in memory, and report sums.
//!
//! - **Each byte counts once.** A process repeats a report, with the same number, until the cluster has answered it.
//! - **A download cannot outrun the count.** It waits while its access key has [`UNCOUNTED_BYTES_MAX`] that the cluster has not counted.
//!   That bounds both the loss in a crash, and the bytes beyond a limit.
//!
//! [`UNCOUNTED_BYTES_MAX`]: proto::traffic::UNCOUNTED_BYTES_MAX

mod books;

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use proto::wire::{self, Traffic};
use proto::{ErrorCode, Identity, Serial};
use tokio::sync::Notify;

use crate::{Clock, Env, Lock, Monotonic, Rng};
use books::{Admission, Books};

/// The time between two reports of a busy source.
const ROUND: Duration = Duration::from_secs(5);
/// The time between two reports of any source.
const ALL_EVERY: Duration = Duration::from_mins(1);
/// The pause after a report that got no answer.
const RETRY_AFTER: Duration = Duration::from_millis(250);

/// A credential of a tenant, or its anonymous readers.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Source {
    access_key: String,
    serial: Bytes,
    identity: String,
    tenant: String,
}

impl Source {
    /// The holder of an access key.
    pub fn of_key(tenant: &str, id: &str) -> Self {
        Self { tenant: tenant.to_owned(), access_key: id.to_owned(), ..Self::default() }
    }

    /// The readers of a tenant's public buckets.
    pub fn anonymous(tenant: &str) -> Self {
        Self { tenant: tenant.to_owned(), identity: wire::Actor::ANONYMOUS.to_owned(), ..Self::default() }
    }

    /// The holder of a certificate. `None` unless it belongs to a tenant.
    pub fn of_certificate(holder: &Identity, serial: &Serial) -> Option<Self> {
        let (Identity::Tenant(tenant) | Identity::Writer(tenant)) = holder else { return None };
        Some(Self {
            tenant: tenant.to_string(),
            identity: holder.to_string(),
            serial: serial.to_wire(),
            access_key: String::new(),
        })
    }

    fn actor(&self) -> wire::Actor {
        let Self { access_key, serial, identity, tenant: _ } = self.clone();
        wire::Actor { identity, serial, access_key }
    }
}

/// The two ends of some traffic.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// Empty if the traffic concerns no bucket.
    pub bucket: String,
    /// The address of the client.
    pub address: Option<IpAddr>,
}

/// The traffic of one process that the cluster has not counted yet.
#[derive(Debug, Default)]
pub struct TrafficMeter {
    books: Lock<Books>,
    /// The random number of the process. It is 0 until reports begin, and no download waits until then.
    instance: AtomicU64,
    has_due: Notify,
    has_answer: Notify,
}

impl TrafficMeter {
    /// Counts traffic that has taken place.
    pub fn add(&self, source: &Source, place: &Place, traffic: Traffic) {
        self.books.lock().add(source, place, traffic);
    }

    /// Lowers the bytes that a key may read before the cluster has counted them. Small objects never reach the usual number.
    #[doc(hidden)]
    pub fn set_uncounted_bytes_max(&self, bytes: u64) {
        self.books.lock().uncounted_bytes_max = bytes;
    }

    /// Begins a download. The cluster has confirmed its access key at `valid_at`, or later.
    pub fn download(self: &Arc<Self>, source: Source, place: Place, valid_at: Monotonic) -> Download {
        self.books.lock().begin_download(&source);
        Download { meter: self.clone(), source, place, valid_at }
    }

    /// Sends reports until the future is dropped, which loses no count. `send` fails with the code of the cluster's refusal, if any.
    pub async fn report<E: Env, F>(&self, env: &E, send: impl Fn(wire::NoteTraffic) -> F) -> Infallible
    where
        F: Future<Output = Result<wire::NoteTrafficReply, Option<ErrorCode>>>,
    {
        let clock = env.clock();
        self.instance(env);
        let mut round_at = clock.now().after(ROUND);
        let mut all_at = clock.now().after(ALL_EVERY);
        loop {
            let now = clock.now();
            if now >= round_at {
                self.books.lock().begin_round(now >= all_at, now);
                round_at = now.after(ROUND);
                if now >= all_at {
                    all_at = now.after(ALL_EVERY);
                }
            }
            if !self.send_next(env, &send).await {
                // A timeout only means that the next round is due.
                let _ = clock.timeout(round_at.since(clock.now()), self.has_due.notified()).await;
            }
        }
    }

    /// Reports all counts. A process calls this before it stops, in place of [`report`](Self::report).
    pub async fn report_all<E: Env, F>(&self, env: &E, send: impl Fn(wire::NoteTraffic) -> F)
    where
        F: Future<Output = Result<wire::NoteTrafficReply, Option<ErrorCode>>>,
    {
        self.books.lock().begin_round(true, env.clock().now());
        while self.send_next(env, &send).await {}
    }

    /// Makes one attempt. Returns false if there is nothing to report.
    async fn send_next<E: Env, F>(&self, env: &E, send: impl Fn(wire::NoteTraffic) -> F) -> bool
    where
        F: Future<Output = Result<wire::NoteTrafficReply, Option<ErrorCode>>>,
    {
        let instance = self.instance(env);
        let Some(note) = self.books.lock().next_report(instance) else { return false };
        let stopped_keys = match send(note).await {
            Ok(reply) => reply.stopped_keys,
            // A cluster below level 5 counts nothing, and must not hold up downloads.
            Err(Some(ErrorCode::UpgradeNeeded | ErrorCode::InvalidRequest)) => Vec::new(),
            Err(_) => {
                env.clock().sleep(RETRY_AFTER).await;
                return true;
            }
        };
        self.books.lock().settle(&stopped_keys, env.clock().now());
        self.has_answer.notify_waiters();
        true
    }

    fn instance<E: Env>(&self, env: &E) -> u64 {
        if self.instance.load(Ordering::Relaxed) == 0 {
            self.instance.store(env.rng().u64().max(1), Ordering::Relaxed);
        }
        self.instance.load(Ordering::Relaxed)
    }
}

/// The bytes that a gateway sends for one get.
#[derive(Debug)]
pub struct Download {
    meter: Arc<TrafficMeter>,
    source: Source,
    place: Place,
    valid_at: Monotonic,
}

/// The access key of a download was suspended or removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stopped;

impl Download {
    /// Waits until these bytes may be sent, and counts them. A cancelled call counts nothing.
    ///
    /// # Errors
    ///
    /// When the cluster has stopped the access key.
    pub async fn admit(&self, traffic: Traffic) -> Result<(), Stopped> {
        let meter = &self.meter;
        if meter.instance.load(Ordering::Relaxed) == 0 {
            meter.add(&self.source, &self.place, traffic);
            return Ok(());
        }
        loop {
            // An answer that arrives between the question and the wait still ends the wait.
            let answer = meter.has_answer.notified();
            let admission = meter.books.lock().admit(&self.source, &self.place, traffic, self.valid_at);
            match admission {
                Admission::Counted => return Ok(()),
                Admission::CountedAndDue => {
                    meter.has_due.notify_one();
                    return Ok(());
                }
                Admission::Wait => {
                    meter.has_due.notify_one();
                    answer.await;
                }
                Admission::Stopped => return Err(Stopped),
            }
        }
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        self.meter.books.lock().end_download(&self.source);
    }
}
