//! Values of the whole cluster.

mod level;
pub(crate) mod upkeep;
