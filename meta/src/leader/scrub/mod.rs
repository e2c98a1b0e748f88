//! Scrub: disks are read and checked, so that damage is found while it can still be repaired.
//!
//! Nodes also scrub by their own schedule. This job is for the scrubs that operators ask for.
//!
//! | part | where |
//! | --- | --- |
//! | plan | [`plan`] |
//! | step | [`step`] tells nodes which disks to read |
//! | progress | [`progress`] writes the reports of the disks into the state, and ends the task |
//! | obstacle | none is reported. A scrub waits for a disk that is down |

pub(crate) mod plan;
pub mod progress;
pub mod step;
