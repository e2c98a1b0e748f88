//! The standard library, with the threads and atomics of Loom and a clock that the checks move.
//!
//! The other crates depend on this one under the name `std`, so the product's files need no change. The modules here hide those
//! of the real library, and have only the items that these files use. So a file that begins to use another kind of lock stops
//! compiling, and cannot escape Loom unnoticed.

pub mod sync;
pub mod thread;
pub mod time;

pub use std::*;
