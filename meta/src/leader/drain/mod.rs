//! TODO

pub(crate) mod obstacle;
pub(crate) mod step;
