//! A model of io_uring, of an event descriptor and of a disk.
//!
//! The thread of a disk sleeps inside the kernel, so a lost wake-up shows only together with the kernel. [`Kernel`] is the model,
//! and the checks control it. The other modules offer it to the product with the interfaces of the crates `io-uring` and `rustix`.

mod io_uring;
mod model;
mod rustix;

pub use io_uring::*;
pub use model::{Kernel, Pace, is_lent};
pub use rustix::*;
