//! TODO

pub(crate) mod failing;
pub(crate) mod relieve;
pub(crate) mod step;
