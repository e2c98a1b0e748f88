//! The ring of a disk, whole: its handle, its inbox and its thread. The checks lie here because the ring is private to this module.

pub(crate) mod checks;
mod engine;
mod file;
#[path = "../../../../os/src/disk/load.rs"]
mod load;
#[path = "../../../../os/src/disk/response_timer.rs"]
mod response_timer;
#[path = "../../../../os/src/disk/ring/mod.rs"]
#[allow(dead_code, reason = "the checks do not ask whether files are registered")]
#[allow(unsafe_code, unused_unsafe, reason = "the model of the kernel touches no buffer")]
mod ring;
mod transfer;
