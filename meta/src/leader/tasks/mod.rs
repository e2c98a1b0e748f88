//! TODO

pub mod pace;
pub mod plan;
