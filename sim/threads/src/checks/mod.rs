//! The checks of everything but the ring, whose checks are in [`crate::disk::checks`].

pub(crate) mod fair;
pub(crate) mod flush;
pub(crate) mod pool;
