//! Simulated disks: durable data, unflushed data, and faults.
//!
//! A [`DiskDevice`] is the hardware with the kernel's cache. It survives the processes. It has two images of names and content:
//! the one that processes see, and the one that survives a power loss. A [`SimDisk`] is the open disk of one process. Every
//! operation waits in virtual time, may fail, and may be the moment at which the process dies.
//!
//! The state after a death:
//!
//! - [`Death::Process`](crate::host::Death::Process): completed operations are visible, but still unflushed. Operations in progress
//!   may have any effect.
//! - [`Death::Power`](crate::host::Death::Power): all flushed data survives. Of other content, any set of 512-byte sectors survives,
//!   drawn in one of several styles. A new length of a file survives completely or not at all. Of other changes of names, any set
//!   survives, each atomically. No file disappears that was not removed or replaced.
//!
//! A change whose future is dropped may take place, at once or later, or not at all. The owner of the device sets its faults;
//! without faults, no operation fails.
//!
//! [`SimDisk::scratch`] creates a disk without a machine and a simulated world, for tests.
//!
//! A batch takes as long as a single transfer, however many are in progress, unless the disk is
//! [a hard disk](DiskDevice::make_hard_disk), with the priorities of the real engine.

mod content;
mod device;
mod faults;
mod forensic;
mod handles;
mod names;
mod platters;
mod scratch;
mod session;
mod state;
mod turns;

#[cfg(test)]
mod tests;

pub use device::DiskDevice;
pub use faults::{
    Damage, DiskBugs, DiskCall, DiskCounters, DiskFaults, DiskFilter, DiskTrap, DiskWitness, Mishap,
};
pub use forensic::{ForensicDisk, ForensicFile};
pub use handles::{SimDisk, SimDisks, SimFile};
