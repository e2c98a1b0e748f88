//! TODO

pub(crate) mod end;
pub(crate) mod obstacle;
pub mod pace;
pub mod plan;
