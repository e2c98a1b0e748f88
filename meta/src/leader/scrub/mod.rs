//! TODO

pub(crate) mod plan;
pub mod progress;
pub mod step;
