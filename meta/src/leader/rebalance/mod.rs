//! TODO

pub(crate) mod step;
