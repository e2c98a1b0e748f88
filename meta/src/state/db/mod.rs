//! Storage of the state: its tables, typed transactions over them, and the containers for the part in memory.

pub(super) mod cow;
pub(super) mod gaps;
pub(super) mod pending;
pub mod tables;
pub(super) mod touched_rows;
pub(crate) mod tx;
