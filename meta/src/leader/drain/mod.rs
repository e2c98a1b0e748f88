//! TODO

pub(crate) mod obstacle;
pub(crate) mod plan;
pub(crate) mod step;
