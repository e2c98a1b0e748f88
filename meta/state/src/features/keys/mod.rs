//! The commands and queries about the keys of tenants.

pub mod census;
mod erasure;
pub mod queries;
mod rotation;
