//! A tenant's limits at a gateway: concurrent requests, memory, and the rates of requests and bytes.
//!
//! Small transfers have a quarter of the memory for themselves, so large ones cannot delay them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{Source, SourceError};
use env::{Clock, Env, Lock};
use proto::TenantName;

use crate::access::{Gateway, RequestContext};
use crate::error::{Code, Error};
use crate::md5_lanes::Hashers;
use crate::rate::Rate;
use crate::semaphore::{FairSemaphore, Party, Permit};

/// Least and most memory that a transfer counts for. The most is about the memory of its stripes, whatever the object's length.
const TRANSFER_BYTES_MIN: u64 = 64 << 10;
const TRANSFER_BYTES_MAX: u64 = 12 << 20;
/// The least memory of a gateway, which has room for one large transfer.
const MEMORY_BYTES_MIN: u64 = TRANSFER_BYTES_MAX / 3 * 4;
/// A transfer of at most this length is small.
const SMALL_BYTES_MAX: u64 = 1 << 20;
/// The memory that allows one more connection.
const CONNECTION_BYTES: u64 = 128 << 10;
/// A request waits at most this long for its turn under a rate. Clients and proxies wait half a minute or more.
const DEBT_MAX: Duration = Duration::from_secs(15);
/// A transfer with a limited rate moves in pieces of at most this length, so that its pauses are short.
const PACED_BYTES_MAX: u64 = 64 << 10;

/// Sizes for the handling of requests. The simulator has smaller ones.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Memory for the data in transit of all requests together.
    pub memory_bytes: u64,
    /// Smallest part of an upload, except for the last one.
    pub part_bytes_min: u64,
}

impl Default for Limits {
    /// 2 GiB of memory, and parts of 5 MiB.
    fn default() -> Self {
        Self { memory_bytes: 2 << 30, part_bytes_min: 5 << 20 }
    }
}

impl Limits {
    /// The most connections that the memory allows. Admitted requests can take three quarters of them.
    pub fn connections_max(&self) -> u64 {
        (self.memory_bytes / CONNECTION_BYTES).clamp(512, 10_000)
    }
}

/// A tenant and the anonymous readers of its public buckets have separate rates, so those readers cannot use up the tenant's.
pub(crate) type RateOwner = (TenantName, Party);

/// The resources of a gateway.
pub(crate) struct Resources {
    requests: FairSemaphore,
    small: FairSemaphore,
    large: FairSemaphore,
    pub(crate) hashers: Hashers,
    /// The use of requests and of bytes, for parties with a limit.
    rates: Lock<BTreeMap<RateOwner, (Rate, Rate)>>,
}

impl Resources {
    pub(crate) fn new(limits: &Limits) -> Self {
        let quarter = limits.memory_bytes.max(MEMORY_BYTES_MIN) / 4;
        Self {
            requests: FairSemaphore::new(limits.connections_max() / 4 * 3),
            small: FairSemaphore::new(quarter),
            large: FairSemaphore::new(quarter * 3),
            hashers: Hashers::default(),
            rates: Lock::default(),
        }
    }

    /// Whether a small request of a further tenant would be served now.
    pub(crate) fn has_capacity(&self) -> bool {
        self.requests.has_capacity(1) && self.small.has_capacity(TRANSFER_BYTES_MIN)
    }
}

/// The memory of a transfer: its bytes and their parity.
fn memory_for(bytes: u64) -> u64 {
    bytes.saturating_add(bytes / 2).clamp(TRANSFER_BYTES_MIN, TRANSFER_BYTES_MAX)
}

impl<E: Env> Gateway<E> {
    /// Counts an error that the limit with this name causes, and returns it.
    pub fn over_limit(&self, limit: &'static str, code: Code, message: impl Into<String>) -> Error {
        self.cluster().local().requests().record_limit(limit);
        Error::new(code, message)
    }
}

impl<E: Env> RequestContext<E> {
    /// Admits a request, which holds the permit until its response is sent. It first has to wait for the returned time, until its
    /// turn has come under the tenant's rate.
    ///
    /// # Errors
    ///
    /// `SlowDown` when the turn is too far away, or the tenant has its share of the requests in progress.
    pub fn admit(&self) -> Result<(Permit, Duration), Error> {
        let permit = self.resources().requests.try_take(&self.caller.party(), 1).ok_or_else(|| {
            let text =
                "the tenant has reached this gateway's limit of concurrent requests: send fewer at a time";
            self.gateway().over_limit("requests", Code::SlowDown, text)
        })?;
        let Some(per_s) = self.caller.rate_limit.requests_per_s else { return Ok((permit, Duration::ZERO)) };
        let mut rates = self.resources().rates.lock();
        let rate = &mut rates.entry(self.caller.rate_owner()).or_default().0;
        let now = self.env().clock().now();
        let wait = rate.debt(per_s, now);
        if wait > DEBT_MAX {
            let text = format!("the tenant is limited to {per_s} requests per second: send fewer at a time");
            return Err(self.gateway().over_limit("request-rate", Code::SlowDown, text));
        }
        rate.spend(1, per_s, now);
        Ok((permit, wait))
    }

    /// Waits until the request may keep this many bytes in memory.
    ///
    /// # Errors
    ///
    /// `SlowDown` when the memory does not become free soon.
    pub async fn reserve(&self, bytes: u64) -> Result<Permit, Error> {
        let resources = self.resources();
        let semaphore = if bytes <= SMALL_BYTES_MAX { &resources.small } else { &resources.large };
        semaphore.take(self.env().clock(), &self.caller.party(), memory_for(bytes)).await.ok_or_else(|| {
            let text = "the tenant has used up its share of this gateway's memory: run fewer transfers at a time, or ask an operator \
                        to give the gateway more memory";
            self.gateway().over_limit("memory", Code::SlowDown, text)
        })
    }

    /// Waits until the request may transfer this many bytes of an object.
    pub(crate) async fn begin_transfer(&self, bytes: u64) -> Result<Transfer<E>, Error> {
        if let Some(per_s) = self.caller.rate_limit.bytes_per_s {
            let now = self.env().clock().now();
            let debt =
                self.resources().rates.lock().entry(self.caller.rate_owner()).or_default().1.debt(per_s, now);
            if debt > DEBT_MAX {
                let text = format!(
                    "the tenant is limited to {per_s} bytes per second: transfer fewer objects at a time"
                );
                return Err(self.gateway().over_limit("byte-rate", Code::SlowDown, text));
            }
        }
        Ok(Transfer {
            permit: Arc::new(self.reserve(bytes).await?),
            gateway: self.gateway().clone(),
            paced: self.caller.rate_limit.bytes_per_s.map(|per_s| (self.caller.rate_owner(), per_s)),
        })
    }
}

/// The transfer of an object's bytes, with its memory and its rate.
pub(crate) struct Transfer<E: Env> {
    pub(crate) permit: Arc<Permit>,
    gateway: Gateway<E>,
    paced: Option<(RateOwner, u64)>,
}

impl<E: Env> Transfer<E> {
    /// Takes the bytes that may pass next from the front of `pending`, and waits until the rate allows them.
    pub(crate) async fn pass(&self, pending: &mut Bytes) -> Bytes {
        let mut bytes = pending.len() as u64;
        if let Some((owner, per_s)) = &self.paced {
            bytes = bytes.min((*per_s).clamp(1, PACED_BYTES_MAX));
            let (clock, rates) = (self.gateway.env().clock(), &self.gateway.resources().rates);
            let debt = rates.lock().entry(owner.clone()).or_default().1.spend(bytes, *per_s, clock.now());
            clock.sleep(debt).await;
        }
        self.permit.note_progress(bytes);
        pending.split_to(usize::try_from(bytes).unwrap_or(pending.len()))
    }

    /// The bytes of `source` as they pass through this transfer.
    pub(crate) fn of<S>(self, source: S) -> Metered<E, S> {
        Metered { transfer: self, source, pending: Bytes::new() }
    }
}

/// A source whose bytes count as a [`Transfer`].
pub(crate) struct Metered<E: Env, S> {
    transfer: Transfer<E>,
    source: S,
    pending: Bytes,
}

impl<E: Env, S: Source> Source for Metered<E, S> {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        if self.pending.is_empty() {
            let Some(piece) = self.source.read(max).await? else { return Ok(None) };
            self.pending = piece;
        }
        Ok(Some(self.transfer.pass(&mut self.pending).await))
    }
}
