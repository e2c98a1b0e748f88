//! Copies versions between stores. `docs/operators/protection/vault.md` is the manual, and `meta::state::sites` has the rules.
//!
//! The [`Puller`] keeps a vault up to date. It has no state of its own: its progress is in the vault's metadata, so it may die at
//! any time. It is not trusted either: the vault accepts a recovery point only if its own rows have the digest that the source has
//! stated. [`Check`] reads a vault without its source.
//!
//! Three ways lead back. [`Exact`] returns versions with their ids, [`Restore`] puts objects as new versions, and [`Repair`] writes the
//! lost shards of versions that the cluster still lists. All new versions pass a [`Transfer`].
//!
//! Dropping any future of this crate stops its work, and loses at most the bytes that were not committed yet.

mod batch;
mod check;
mod compare;
mod error;
mod exact;
mod gaps;
mod job;
pub mod keys;
mod link;
mod look;
mod pieces;
mod puller;
mod repair;
mod restore;
mod route;
mod site;
mod task;
mod transfer;

pub use check::{Check, CheckState};
pub use client::copying::Purpose;
pub use error::Error;
pub use exact::{Exact, ExactCounts, Precedence};
pub use link::{Limit, Link};
pub use look::{Backlog, differences, versions_behind};
pub use pieces::piece_ranges;
pub use puller::Puller;
pub use repair::{Repair, RepairCounts};
pub use restore::{Restore, RestoreCounts, Unreadable};
pub use site::{Rows, SourceState, VaultState, authors, bucket_settings};
pub use task::spawned;
pub use transfer::{Origin, Transfer};
