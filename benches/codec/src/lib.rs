//! The parts of the codec's benchmark, which gives the same stripes to each library in turn.

#![allow(missing_docs)]

pub mod contestants;
pub mod isal;
pub mod memory;
pub mod stripes;
pub mod time;
