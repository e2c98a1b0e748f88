//! The questions about a task of any kind. Each module passes its question to the task's job.
//!
//! | module | question |
//! | --- | --- |
//! | [`plan`] | What would this task do? |
//! | [`pace`] | How fast does it go, and how fast may it? |
//! | [`obstacle`] | Why does it stand still? |
//! | [`end`] | Is it over? |

pub(crate) mod end;
pub(crate) mod obstacle;
pub mod pace;
pub mod plan;
