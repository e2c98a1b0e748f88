//! The memory of a gateway's requests.
//!
//! The client library knows how much a transfer needs, since that depends on the erasure code of the object. It asks the transfer's
//! [`Memory`], which takes it from one of the gateway's two pools. Small requests have a pool of their own, so large transfers cannot
//! delay them.

use std::time::Duration;

use client::Lender;
use env::fair::{FairSemaphore, Party, Permit};
use env::{Clock, Env, Lock};
use futures_util::future::BoxFuture;
use proto::{ErrorCode, Failure};

use crate::access::Gateway;

/// The least memory that a request counts for.
pub(crate) const REQUEST_BYTES_MIN: u64 = 64 << 10;
/// The least memory of a gateway.
const MEMORY_BYTES_MIN: u64 = 16 << 20;
/// A request of at most this length is small. The client library reads this much of a body before it knows the erasure code.
const SMALL_BYTES_MAX: u64 = 1 << 20;
/// A large upload queues this much for its MD5.
const HASHED_BYTES_MAX: u64 = 3 << 20;
/// A document or a listing counts for at most this much.
const DOCUMENT_BYTES_MAX: u64 = 12 << 20;
/// The longest time that a request waits. Clients wait a minute.
const WAIT_MAX: Duration = Duration::from_secs(45);

/// The memory of a gateway.
pub(crate) struct Pools {
    pub(crate) small: FairSemaphore,
    large: FairSemaphore,
}

impl Pools {
    pub(crate) fn new(memory_bytes: u64) -> Self {
        let quarter = memory_bytes.max(MEMORY_BYTES_MIN) / 4;
        Self { small: FairSemaphore::new(quarter), large: FairSemaphore::new(quarter * 3) }
    }

    fn of_length(&self, bytes: u64) -> &FairSemaphore {
        if bytes <= SMALL_BYTES_MAX { &self.small } else { &self.large }
    }
}

/// The direction of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Get,
    Put,
    /// The get of a copy. It reserves the memory of the put, too. Otherwise many copies could each hold one half, and wait for the other.
    Copy,
}

/// The memory of one transfer, which is free again when this is dropped.
pub(crate) struct Memory<E: Env> {
    gateway: Gateway<E>,
    party: Party,
    purpose: Purpose,
    /// The length of the transfer; `u64::MAX` if it is not known.
    length: u64,
    /// The transfer goes on with this much if its stripes need more. It then has the pool for itself.
    bytes_max: u64,
    held: Lock<Held>,
}

#[derive(Default)]
struct Held {
    /// From the pool of the transfer's length.
    own: Option<Permit>,
    /// From the small pool, for the first bytes of a body of unknown length.
    beginning: Option<Permit>,
    /// The half of a copy's memory that its put will get.
    for_put: Option<Permit>,
}

impl<E: Env> Memory<E> {
    /// The memory of a get. It holds nothing until the library asks.
    pub(crate) fn of_get(gateway: Gateway<E>, party: Party, purpose: Purpose, length: u64) -> Self {
        let capacity = gateway.resources().pools.of_length(length).capacity();
        let bytes_max = if purpose == Purpose::Copy { capacity / 2 } else { capacity };
        Self { gateway, party, purpose, length, bytes_max, held: Lock::default() }
    }

    /// Waits for the memory that a put needs until the library asks.
    pub(crate) async fn of_put(
        gateway: Gateway<E>,
        party: Party,
        length: Option<u64>,
    ) -> Result<Self, Failure> {
        let mut memory = Self::of_get(gateway, party, Purpose::Put, length.unwrap_or(u64::MAX));
        let small = &memory.gateway.resources().pools.small;
        let take = |bytes| take(&memory.gateway, small, &memory.party, with_parity(bytes));
        match length {
            Some(bytes) if bytes > SMALL_BYTES_MAX => {}
            Some(bytes) => memory.held.get_mut().own = Some(take(bytes).await?),
            None => memory.held.get_mut().beginning = Some(take(SMALL_BYTES_MAX).await?),
        }
        Ok(memory)
    }

    /// The memory for the put of a copy, whose get has this one.
    pub(crate) fn for_put(&self) -> Self {
        let held = Lock::new(Held { own: self.held.lock().for_put.take(), ..Held::default() });
        let (gateway, party) = (self.gateway.clone(), self.party.clone());
        Self { gateway, party, purpose: Purpose::Put, length: self.length, bytes_max: self.bytes_max, held }
    }

    /// Notes that the transfer has moved bytes, so that the tenant's further requests are worth their wait.
    pub(crate) fn note_progress(&self, bytes: u64) {
        let held = self.held.lock();
        held.own.iter().chain(&held.beginning).for_each(|permit| permit.note_progress(bytes));
    }

    fn pool(&self) -> &FairSemaphore {
        self.gateway.resources().pools.of_length(self.length)
    }

    /// The memory of the whole transfer, if its stripes take `bytes`.
    fn with_overhead(&self, bytes: u64) -> u64 {
        let is_hashed_apart = self.purpose == Purpose::Put && self.length > SMALL_BYTES_MAX;
        let hashed = if is_hashed_apart { HASHED_BYTES_MAX.min(self.length) } else { 0 };
        (bytes + hashed).max(REQUEST_BYTES_MIN)
    }

    fn own_bytes(&self) -> u64 {
        self.held.lock().own.as_ref().map_or(0, Permit::amount)
    }

    fn add(&self, permit: Permit) {
        match &mut self.held.lock().own {
            Some(own) => own.merge(permit),
            none => *none = Some(permit),
        }
    }

    async fn wait_for(&self, bytes: u64) -> Result<(), Failure> {
        let (wanted, own) = (self.with_overhead(bytes).min(self.bytes_max), self.own_bytes());
        let take = |bytes| take(&self.gateway, self.pool(), &self.party, bytes);
        if wanted <= own {
            return Ok(());
        }
        if own > 0 {
            match self.pool().take_out_of_turn(&self.party, wanted - own) {
                Some(permit) => self.add(permit),
                None => self.add(take(wanted - own).await?),
            }
        } else if self.purpose == Purpose::Copy {
            let mut both = take(2 * wanted).await?;
            self.held.lock().for_put = Some(both.split_off(wanted));
            self.add(both);
        } else {
            self.add(take(wanted).await?);
        }
        let beginning = self.held.lock().beginning.take();
        drop(beginning);
        Ok(())
    }
}

impl<E: Env> Lender for Memory<E> {
    fn reserve(&self, bytes: u64) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(self.wait_for(bytes))
    }

    /// A tenant borrows only within a quarter of the pool. With more transfers than fit there, none of them needs to work ahead. The
    /// last quarter is never lent, so that new transfers can begin.
    fn try_hold(&self, bytes: u64) -> bool {
        let (wanted, own, pool) = (self.with_overhead(bytes), self.own_bytes(), self.pool());
        if wanted <= own {
            let surplus = self.held.lock().own.as_mut().map(|permit| permit.split_off(own - wanted));
            drop(surplus);
            return true;
        }
        let (more, quarter) = (wanted - own, pool.capacity() / 4);
        if pool.taken_by(&self.party) + more > quarter || !pool.has_capacity(more + quarter) {
            return false;
        }
        pool.try_take(&self.party, more).map(|permit| self.add(permit)).is_some()
    }
}

/// The memory of a short object under the usual codes, or of a document with its parsed form.
fn with_parity(bytes: u64) -> u64 {
    bytes.saturating_add(bytes / 2).max(REQUEST_BYTES_MIN)
}

/// Waits for the memory of a document or a listing of this length.
pub(crate) async fn for_document<E: Env>(
    gateway: &Gateway<E>,
    party: &Party,
    bytes: u64,
) -> Result<Permit, Failure> {
    let pool = gateway.resources().pools.of_length(bytes);
    take(gateway, pool, party, with_parity(bytes).min(DOCUMENT_BYTES_MAX)).await
}

async fn take<E: Env>(
    gateway: &Gateway<E>,
    pool: &FairSemaphore,
    party: &Party,
    bytes: u64,
) -> Result<Permit, Failure> {
    if let Some(permit) = pool.try_take(party, bytes) {
        return Ok(permit);
    }
    let (clock, local) = (gateway.env().clock(), gateway.cluster().local());
    let began = clock.now();
    let permit = pool.take_within(clock, WAIT_MAX, party, bytes).await;
    local.load().add(party, 0, 0, clock.now().since(began));
    permit.ok_or_else(|| {
        local.requests().record_limit("memory");
        let text = "the tenant has used up its share of this gateway's memory: run fewer transfers at a time, or ask an operator \
                    to give the gateway more memory";
        Failure::new(ErrorCode::Overloaded, text)
    })
}
