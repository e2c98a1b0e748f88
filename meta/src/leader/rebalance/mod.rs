//! TODO

pub(crate) mod plan;
pub(crate) mod step;
