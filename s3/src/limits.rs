//! A tenant's limits at a gateway: concurrent requests, [memory](crate::memory), and the rates of requests and bytes.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{Lender, Source, SourceError};
use env::fair::{FairSemaphore, LoadMeter, Party, Permit};
use env::{Clock, Env, Lock};
use proto::{Failure, TenantName};

use crate::access::{Gateway, RequestContext};
use crate::error::{Code, Error};
use crate::md5_lanes::Hashers;
use crate::memory::{self, Memory, Pools, Purpose, REQUEST_BYTES_MIN};
use crate::rate::Rate;

/// The memory that allows one more connection.
const CONNECTION_BYTES: u64 = 128 << 10;
/// A request waits at most this long for its turn under a rate. Clients and proxies wait half a minute or more.
const DEBT_MAX: Duration = Duration::from_secs(15);
/// A transfer with a limited rate moves in pieces of at most this length, so that its pauses are short.
const PACED_BYTES_MAX: u64 = 64 << 10;
/// The time that requests need to end once their connections are closed.
const ENDED_WITHIN: Duration = Duration::from_secs(2);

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
    pub(crate) pools: Pools,
    pub(crate) hashers: Hashers,
    /// The use of requests and of bytes, for parties with a limit.
    rates: Lock<BTreeMap<RateOwner, (Rate, Rate)>>,
}

impl Resources {
    pub(crate) fn new(limits: &Limits) -> Self {
        Self {
            requests: FairSemaphore::new(limits.connections_max() / 4 * 3),
            pools: Pools::new(limits.memory_bytes),
            hashers: Hashers::default(),
            rates: Lock::default(),
        }
    }

    /// Whether a small request of a further tenant would be served now.
    pub(crate) fn has_capacity(&self) -> bool {
        self.requests.has_capacity(1) && self.pools.small.has_capacity(REQUEST_BYTES_MIN)
    }
}

fn no_memory(failure: Failure) -> Error {
    Error::new(Code::SlowDown, failure.message)
}

impl<E: Env> Gateway<E> {
    /// Counts an error that the limit with this name causes, and returns it.
    pub fn over_limit(&self, limit: &'static str, code: Code, message: impl Into<String>) -> Error {
        self.cluster().local().requests().record_limit(limit);
        Error::new(code, message)
    }

    /// Tells the leader which tenants keep this gateway busy, until the future is dropped.
    pub(crate) async fn report_load(&self) -> Infallible {
        loop {
            self.env().clock().sleep(LoadMeter::REPORT_EVERY).await;
            self.cluster().report_load().await;
        }
    }

    /// Aborts the hidden uploads of the puts that were broken off. A gateway calls this after it has closed its connections, and
    /// before it stops. Otherwise their parts would count for the quotas of their tenants for hours.
    pub async fn abort_broken_puts(&self) {
        let (clock, requests) = (self.env().clock(), &self.resources().requests);
        let deadline = clock.now().after(ENDED_WITHIN);
        while !requests.has_capacity(requests.capacity()) && clock.now() < deadline {
            clock.sleep(ENDED_WITHIN / 100).await;
        }
        self.cluster().settle().await;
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
        let (party, load) = (self.caller.party(), self.gateway().cluster().local().load());
        load.add(&party, 1, 0, Duration::ZERO);
        let permit = self.resources().requests.try_take(&party, 1).ok_or_else(|| {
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
        load.add(&party, 0, 0, wait);
        Ok((permit, wait))
    }

    /// Waits until the request may keep a document or a listing of this length in memory.
    ///
    /// # Errors
    ///
    /// `SlowDown` when the memory does not become free soon.
    pub async fn reserve(&self, bytes: u64) -> Result<Permit, Error> {
        memory::for_document(self.gateway(), &self.caller.party(), bytes).await.map_err(no_memory)
    }

    /// Begins the get of this many bytes of an object.
    pub(crate) fn begin_get(&self, purpose: Purpose, bytes: u64) -> Result<Transfer<E>, Error> {
        self.check_byte_rate()?;
        Ok(self.transfer(Memory::of_get(self.gateway().clone(), self.caller.party(), purpose, bytes)))
    }

    /// Waits until the request may read a body of this length.
    pub(crate) async fn begin_put(&self, bytes: Option<u64>) -> Result<Transfer<E>, Error> {
        self.check_byte_rate()?;
        let memory = Memory::of_put(self.gateway().clone(), self.caller.party(), bytes).await;
        Ok(self.transfer(memory.map_err(no_memory)?))
    }

    fn check_byte_rate(&self) -> Result<(), Error> {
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
        Ok(())
    }

    fn transfer(&self, memory: Memory<E>) -> Transfer<E> {
        Transfer {
            memory: Arc::new(memory),
            gateway: self.gateway().clone(),
            party: self.caller.party(),
            paced: self.caller.rate_limit.bytes_per_s.map(|per_s| (self.caller.rate_owner(), per_s)),
        }
    }
}

/// The transfer of an object's bytes, with its memory and its rate.
pub(crate) struct Transfer<E: Env> {
    memory: Arc<Memory<E>>,
    gateway: Gateway<E>,
    party: Party,
    paced: Option<(RateOwner, u64)>,
}

impl<E: Env> Transfer<E> {
    /// The memory of the transfer, which stays in use as long as this value lives.
    pub(crate) fn memory(&self) -> Arc<dyn Lender> {
        self.memory.clone()
    }

    /// The memory for the put of a copy whose get this is.
    pub(crate) fn memory_for_put(&self) -> Arc<dyn Lender> {
        Arc::new(self.memory.for_put())
    }

    /// Takes the bytes that may pass next from the front of `pending`, and waits until the rate allows them.
    pub(crate) async fn pass(&self, pending: &mut Bytes) -> Bytes {
        let (mut bytes, mut debt) = (pending.len() as u64, Duration::ZERO);
        if let Some((owner, per_s)) = &self.paced {
            bytes = bytes.min((*per_s).clamp(1, PACED_BYTES_MAX));
            let (clock, rates) = (self.gateway.env().clock(), &self.gateway.resources().rates);
            debt = rates.lock().entry(owner.clone()).or_default().1.spend(bytes, *per_s, clock.now());
            clock.sleep(debt).await;
        }
        self.memory.note_progress(bytes);
        self.gateway.cluster().local().load().add(&self.party, 0, bytes, debt);
        pending.split_to(usize::try_from(bytes).unwrap_or(pending.len()))
    }

    /// The bytes of a client's `source` as they pass through this transfer.
    pub(crate) fn of<S>(self, context: &RequestContext<E>, source: S) -> Metered<E, S> {
        Metered { transfer: self, source, pending: Bytes::new(), context: context.clone(), received_bytes: 0 }
    }
}

/// A source whose bytes count as a [`Transfer`].
pub(crate) struct Metered<E: Env, S> {
    transfer: Transfer<E>,
    source: S,
    pending: Bytes,
    context: RequestContext<E>,
    received_bytes: u64,
}

/// A put that fails has used the network, too.
impl<E: Env, S> Drop for Metered<E, S> {
    fn drop(&mut self) {
        self.context.count_put(self.received_bytes);
    }
}

impl<E: Env, S: Source> Source for Metered<E, S> {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        if self.pending.is_empty() {
            let Some(piece) = self.source.read(max).await? else { return Ok(None) };
            self.received_bytes += piece.len() as u64;
            self.pending = piece;
        }
        Ok(Some(self.transfer.pass(&mut self.pending).await))
    }
}
