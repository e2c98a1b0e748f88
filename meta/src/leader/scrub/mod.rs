//! TODO

pub(crate) mod plan;
pub mod progress;
pub(crate) mod step;
