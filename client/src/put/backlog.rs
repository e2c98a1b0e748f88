//! The stripes of a put that were read and are not on their way, and the memory for all its stripes.

use std::collections::VecDeque;

use bytes::Bytes;
use codec::Geometry;

use crate::error::Error;
use crate::memory::{STRIPES_MAX, Window};

/// The stripes that wait to be written.
pub(super) struct Backlog {
    pub(super) stripes: VecDeque<Bytes>,
    window: Window,
    need: Need,
}

/// The memory that an object takes with its parity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Need {
    stripe_bytes: u64,
    all_bytes: u64,
}

impl Need {
    fn of(geometry: Geometry, object_bytes: Option<u64>) -> Self {
        // The copies of a replicated stripe share their memory.
        let shards = if geometry.k() == 1 { 1 } else { geometry.slots() as u64 };
        let stripe_bytes = shards * geometry.shard_bytes() as u64;
        let all_bytes = match object_bytes {
            Some(bytes) => shards.saturating_mul(bytes.div_ceil(geometry.k() as u64)),
            None => u64::MAX,
        };
        Self { stripe_bytes, all_bytes }
    }
}

/// Waits for the memory that a put needs to begin.
///
/// # Errors
///
/// The refusal of the window's lender.
pub(super) async fn reserve(
    window: &mut Window,
    geometry: Geometry,
    object_bytes: Option<u64>,
) -> Result<(), Error> {
    let Need { stripe_bytes, all_bytes } = Need::of(geometry, object_bytes);
    window.reserve(stripe_bytes.min(all_bytes)).await
}

impl Backlog {
    /// An empty backlog, with the memory for the first stripe.
    ///
    /// # Errors
    ///
    /// The refusal of the window's lender.
    pub(super) async fn new(
        mut window: Window,
        geometry: Geometry,
        object_bytes: Option<u64>,
    ) -> Result<Self, Error> {
        reserve(&mut window, geometry, object_bytes).await?;
        Ok(Self { stripes: VecDeque::new(), window, need: Need::of(geometry, object_bytes) })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.stripes.is_empty()
    }

    /// Whether a further stripe may be read or sent while this many are on their way.
    pub(super) fn has_room(&mut self, on_their_way: usize) -> bool {
        // An empty backlog needs memory for the stripe that is read next.
        let waiting = self.stripes.len().max(1);
        let in_memory = (on_their_way + waiting).min(STRIPES_MAX) as u64;
        let bytes = self.need.all_bytes.min(in_memory * self.need.stripe_bytes);
        // This also returns memory that is no longer needed, so it is called in every case.
        let is_covered = self.window.covers(bytes);
        if on_their_way == 0 {
            // The memory for one stripe is reserved, so a put can always make progress.
            return true;
        }
        is_covered && on_their_way < STRIPES_MAX
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    /// The number of stripes that a long put of the library sends at once.
    fn stripes_at_once(k: u32, m: u32, shard_mib: u32) -> usize {
        let geometry = Geometry::new(k, m, shard_mib << 20).unwrap();
        let mut backlog = Backlog::new(Window::default(), geometry, None).now_or_never().unwrap().unwrap();
        (0..).take_while(|on_their_way| backlog.has_room(*on_their_way)).count()
    }

    /// The window has three stripes, or as many as fit in 128 MiB with their parity.
    #[test]
    fn the_window_counts_bytes() {
        assert_eq!([stripes_at_once(4, 2, 1), stripes_at_once(14, 4, 1)], [3, 3]);
        assert_eq!([stripes_at_once(8, 4, 4), stripes_at_once(20, 4, 4)], [2, 1]);
    }
}
