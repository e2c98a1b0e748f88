//! TODO

pub mod progress;
