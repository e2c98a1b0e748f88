//! The lowest layer: tables, transactions and errors. It knows the form of keys and rows, but none of their rules.
//!
//! A command reads and writes through a [`Tx`](tx::Tx). Its changes wait in a [`Pending`](pending::Pending) until the caller writes
//! them, so a command that fails leaves the store as it was. [`tables`] has the keys of all tables.

pub(crate) mod cost;
pub(crate) mod cow;
pub(crate) mod error;
pub(crate) mod gaps;
pub(crate) mod invariant;
pub mod pages;
pub(crate) mod parse;
pub mod pending;
pub mod tables;
pub(crate) mod tally;
pub(crate) mod touched_rows;
pub mod tx;
