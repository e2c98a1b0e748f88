//! The memory of one put or get.
//!
//! A stripe has between 64 KiB and 96 MiB, depending on the profile. So a window that counts stripes bounds no memory, and this one
//! counts bytes. A transfer always has room for one stripe. It works on further stripes at the same time as far as its limit allows,
//! and as far as a [`Lender`] has memory to spare.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use proto::Failure;

use crate::error::Error;

/// More stripes at a time do not make a transfer faster.
pub(crate) const STRIPES_MAX: usize = 3;
/// A transfer has no further stripe in memory if all together, with their parity, would exceed this.
const WINDOW_BYTES_MAX: u64 = 128 << 20;
/// A reader that takes longer for one stripe would keep the borrowed ones for long, and gains nothing from them.
const SLOW_READER: Duration = Duration::from_secs(1);

/// The owner of memory that many transfers share, such as a gateway. Each transfer has a lender of its own, which frees the memory
/// when it is dropped.
pub trait Lender: Send + Sync {
    /// Waits until the transfer holds at least `bytes`. The transfer cannot go on without them.
    fn reserve(&self, bytes: u64) -> BoxFuture<'_, Result<(), Failure>>;

    /// Makes the transfer hold `bytes`, if that is less than before or memory is plentiful. Returns whether it does.
    fn try_hold(&self, bytes: u64) -> bool;
}

/// The bytes that a transfer may keep in memory.
#[derive(Default)]
pub(crate) struct Window {
    lender: Option<Arc<dyn Lender>>,
    /// These bytes stay with the transfer until its last stripe.
    reserved: u64,
    /// The reserved bytes, and those that are borrowed.
    held: u64,
}

impl Window {
    pub(crate) fn new(lender: Option<Arc<dyn Lender>>) -> Self {
        Self { lender, reserved: 0, held: 0 }
    }

    /// Waits for the memory of one stripe, which takes `bytes` with its parity.
    ///
    /// # Errors
    ///
    /// The lender's refusal.
    pub(crate) async fn reserve(&mut self, bytes: u64) -> Result<(), Error> {
        let Some(lender) = self.lender.as_ref().filter(|_| bytes > self.reserved) else { return Ok(()) };
        lender.reserve(bytes).await.map_err(Error::Refused)?;
        self.reserved = bytes;
        self.held = self.held.max(bytes);
        Ok(())
    }

    /// The stripes that a get may have in memory, if its reader has taken this long for the last one.
    pub(crate) fn stripes_for_reader(&self, took: Duration) -> usize {
        if self.lender.is_some() && took > SLOW_READER { 1 } else { STRIPES_MAX }
    }

    /// Whether the transfer may keep `bytes` in memory now. It borrows the difference, or gives back what it does not need.
    pub(crate) fn covers(&mut self, bytes: u64) -> bool {
        if bytes > WINDOW_BYTES_MAX {
            return false;
        }
        let wanted = bytes.max(self.reserved);
        if self.lender.as_ref().is_some_and(|lender| wanted != self.held && !lender.try_hold(wanted)) {
            return false;
        }
        self.held = wanted;
        true
    }

    /// Gives back all but `bytes`. No further stripe is expected, but a slow reader may keep the last one for long.
    pub(crate) fn keep_only(&mut self, bytes: u64) {
        self.reserved = self.reserved.min(bytes);
        self.covers(self.held.min(bytes));
    }
}

#[cfg(test)]
mod tests {
    use env::Lock;
    use futures_util::FutureExt;

    use super::*;

    const MIB: u64 = 1 << 20;

    /// Lends up to a limit.
    struct UpTo {
        limit: u64,
        held: Lock<u64>,
    }

    impl Lender for UpTo {
        fn reserve(&self, bytes: u64) -> BoxFuture<'_, Result<(), Failure>> {
            *self.held.lock() = bytes;
            async { Ok(()) }.boxed()
        }

        fn try_hold(&self, bytes: u64) -> bool {
            let mut held = self.held.lock();
            let fits = bytes <= self.limit.max(*held);
            *held = if fits { bytes } else { *held };
            fits
        }
    }

    /// Further stripes are borrowed while the lender has room, and go back as soon as they are not needed.
    #[test]
    fn further_stripes_are_borrowed() {
        let lender = Arc::new(UpTo { limit: 40 * MIB, held: Lock::default() });
        let mut window = Window::new(Some(lender.clone()));
        window.reserve(18 * MIB).now_or_never().unwrap().unwrap();
        assert!(window.covers(36 * MIB) && !window.covers(54 * MIB));
        assert_eq!(*lender.held.lock(), 36 * MIB);
        assert!(window.covers(MIB));
        assert_eq!(*lender.held.lock(), 18 * MIB);
        window.keep_only(MIB);
        assert_eq!(*lender.held.lock(), MIB);
    }

    /// Without a lender, the widest code has one stripe in memory.
    #[test]
    fn the_library_has_a_limit_of_its_own() {
        let mut window = Window::default();
        assert!(window.covers(3 * 18 * MIB) && window.covers(96 * MIB) && !window.covers(2 * 96 * MIB));
    }
}
