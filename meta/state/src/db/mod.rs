//! Storage of the state: its tables, typed transactions over them, and the containers for the part in memory.

pub(crate) mod cost;
pub(crate) mod cow;
pub(crate) mod error;
pub(crate) mod gaps;
pub(crate) mod invariant;
pub mod pages;
pub(crate) mod parse;
pub mod pending;
pub mod tables;
pub(crate) mod touched_rows;
pub mod tx;
