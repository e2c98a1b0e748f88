//! TODO

pub mod deletion;
pub mod drain;
mod growth;
pub mod healer;
mod maintenance;
pub mod rebalance;
pub mod recode;
pub mod repair;
pub(crate) mod round;
pub mod scrub;
pub(crate) mod stalls;
pub mod tasks;
