//! The features.

pub mod can_stop;
pub(crate) mod deletion;
pub mod expiry;
pub mod get;
pub mod keys;
pub mod list;
pub mod open_put;
pub mod portal;
pub(crate) mod profile_changes;
pub mod recode;
pub mod restore;
pub mod shares;
pub mod silent_puts;
pub mod status;
pub mod undelete;
