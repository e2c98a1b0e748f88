//! The features that need no memory of their own. Each is a module of functions, so it can be read alone.
//!
//! A function takes the highest layer that its feature needs. A feature may use those that stand before it in this table.
//!
//! | module | subject |
//! | --- | --- |
//! | [`get`], [`list`], [`open_put`] | the queries of clients |
//! | [`silent_puts`] | the search for uploads whose put has died |
//! | [`status`], [`can_stop`] | the queries of operators about redundancy |
//! | [`expiry`] | objects and uploads that the rules of their bucket end |
//! | [`deletion`] | the task that deletes a bucket with all its objects |
//! | [`later_settings`] | the guard that keeps an intruder's settings off restored files |
//! | [`restore`], [`undelete`] | a tenant or single files return to an earlier time, or the changes of some authors are undone |
//! | [`trace`] | the history of a file, and the changes of an author |
//! | [`recode`], [`profile_changes`] | stored data and buckets get another erasure code |
//! | [`keys`] | new keys of tenants, rotation and erasure |
//! | [`portal`] | the members of tenants, and their acts |
//! | [`shares`] | the space that each tenant takes in the store |

pub mod can_stop;
pub mod deletion;
pub mod expiry;
pub mod get;
pub mod keys;
pub mod later_settings;
pub mod list;
pub mod open_put;
pub mod portal;
pub mod profile_changes;
pub mod recode;
pub mod restore;
pub mod shares;
pub mod silent_puts;
pub mod status;
pub mod trace;
pub mod undelete;
