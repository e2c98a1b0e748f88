//! One limit for the memory of all transfers of a service.
//!
//! The client knows how much a transfer needs, since that depends on the erasure code of its object. Each transfer waits for the memory
//! of one stripe, and takes that of further stripes only if nobody waits.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use client::Lender;
use env::{Clock, Env, Lock};
use futures_util::future::{BoxFuture, FutureExt};
use proto::{ErrorCode, Failure};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A semaphore gives at most 2³² permits at a time, so one stands for this many bytes.
const UNIT_BYTES: u64 = 1 << 10;

pub(crate) struct Memory<E: Env> {
    clock: E::Clock,
    free: Arc<Semaphore>,
    units: u32,
    /// A transfer gives up if no other has ended for this time. They may all be waiting for the program, which waits for this one.
    timeout: Duration,
    ended: AtomicU64,
}

impl<E: Env> Memory<E> {
    pub(crate) fn new(clock: E::Clock, bytes: u64, timeout: Duration) -> Arc<Self> {
        let units = u32::try_from(bytes / UNIT_BYTES).unwrap_or(u32::MAX).clamp(1, u32::MAX >> 4);
        Arc::new(Self {
            clock,
            free: Arc::new(Semaphore::new(units as usize)),
            units,
            timeout,
            ended: AtomicU64::new(0),
        })
    }

    pub(crate) fn in_use(&self) -> u64 {
        (u64::from(self.units) - self.free.available_permits() as u64) * UNIT_BYTES
    }

    /// The memory of one transfer. A copy counts each byte twice, for its get and its put: two loans could wait for each other.
    pub(crate) fn loan(self: &Arc<Self>, copies: u64) -> Arc<Loan<E>> {
        Arc::new(Loan { memory: self.clone(), copies, held: Lock::default() })
    }
}

/// The memory of one transfer, which is free again when this is dropped.
pub(crate) struct Loan<E: Env> {
    memory: Arc<Memory<E>>,
    copies: u64,
    held: Lock<Option<OwnedSemaphorePermit>>,
}

impl<E: Env> Loan<E> {
    fn units_for(&self, bytes: u64) -> u32 {
        u32::try_from(bytes.saturating_mul(self.copies).div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX)
    }

    /// Gives all memory back.
    pub(crate) fn end(&self) {
        if self.held.lock().take().is_some() {
            self.memory.ended.fetch_add(1, Ordering::Relaxed);
        }
    }

    async fn wait_for(&self, bytes: u64) -> Result<(), Failure> {
        let Memory { clock, free, units, timeout, ended } = &*self.memory;
        // A stripe that exceeds the limit gets all of it.
        let wanted = self.units_for(bytes).min(*units);
        let held = self.held.lock().as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        if held >= wanted as usize || self.try_hold(bytes) {
            return Ok(());
        }
        // Transfers that keep a part while they wait for the rest would block each other.
        self.held.lock().take();
        let mut permit = std::pin::pin!(free.clone().acquire_many_owned(wanted));
        loop {
            let ended_before = ended.load(Ordering::Relaxed);
            if let Ok(Ok(permit)) = clock.timeout(*timeout, permit.as_mut()).await {
                *self.held.lock() = Some(permit);
                return Ok(());
            }
            if ended.load(Ordering::Relaxed) == ended_before {
                let text = format!(
                    "other transfers of this program have kept its memory limit of {} bytes for {} ms: finish or drop them, or raise the limit",
                    u64::from(*units) * UNIT_BYTES,
                    timeout.as_millis()
                );
                return Err(Failure::new(ErrorCode::Overloaded, text));
            }
        }
    }
}

impl<E: Env> Lender for Loan<E> {
    fn reserve(&self, bytes: u64) -> BoxFuture<'_, Result<(), Failure>> {
        self.wait_for(bytes).boxed()
    }

    fn try_hold(&self, bytes: u64) -> bool {
        let wanted = self.units_for(bytes) as usize;
        let mut held = self.held.lock();
        let own = held.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        if wanted <= own {
            drop(held.as_mut().and_then(|permit| permit.split(own - wanted)));
            return true;
        }
        let more = u32::try_from(wanted - own).unwrap_or(u32::MAX);
        if more > self.memory.units {
            return false;
        }
        let Ok(more) = self.memory.free.clone().try_acquire_many_owned(more) else { return false };
        match &mut *held {
            Some(permit) => permit.merge(more),
            None => *held = Some(more),
        }
        true
    }
}

impl<E: Env> Drop for Loan<E> {
    fn drop(&mut self) {
        self.end();
    }
}

/// The memory for the get of a copy. The loan of its put covers one stripe.
pub(crate) struct OneStripe;

impl Lender for OneStripe {
    fn reserve(&self, _: u64) -> BoxFuture<'_, Result<(), Failure>> {
        std::future::ready(Ok(())).boxed()
    }

    fn try_hold(&self, _: u64) -> bool {
        false
    }
}
