//! The work of storage nodes: repairs, moves and drops are assigned from the tables, and nodes report the results.

pub mod assign;
pub mod batching;
pub mod index;
pub(crate) mod report;
