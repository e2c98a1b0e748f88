//! TODO

pub mod purge_turns;
