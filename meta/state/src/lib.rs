//! The replicated state machine: the state of the metadata service, and the only code that changes it.
//!
//! [`MetaState::apply`] is a pure function of the state and a command. It uses no clock, no randomness and no floats, and its only
//! I/O is reading the store that it is given. Its changes go into a [`Pending`], which the caller writes together with the index
//! of the log. Equal logs give equal rows, byte for byte, however the commands are spread over batches and whenever the process
//! restarts.
//!
//! Memory holds the data that every call needs: the cluster map, the counters, tenants, buckets and access keys, tasks, bytes by
//! group, and which disk has work. Everything else is read from the store. [`MetaState::load`] builds the memory from the rows
//! alone.
//!
//! # Layers
//!
//! Features meet in the same few rows, so a change of one could reach all others. To keep that reach short, the crate has layers,
//! and a layer calls only those below it.
//!
//! | layer, from the top | type | subject |
//! | --- | --- | --- |
//! | [`apply`] | [`MetaState`] | the steps of each command, and signed changes |
//! | [`checks`] | | invariants, and the comparison with a snapshot |
//! | [`features`] | | lookups, listings, expiry, restores, recodings, the portal |
//! | [`sites`] | [`SiteLayer`](sites::SiteLayer) | a vault and its source |
//! | [`guards`] | [`GuardLayer`](guards::GuardLayer) | signatures, the audit log, the freeze, the alarm, purges |
//! | [`versions`] | [`VersionLayer`](versions::VersionLayer) | objects, uploads, locks, deleted versions |
//! | [`tenants`] | [`TenantLayer`](tenants::TenantLayer) | tenants, buckets, quotas, access keys, wrapped keys, ledgers |
//! | [`map`] | [`MapLayer`](map::MapLayer) | disks, groups, extents, the work of nodes, tasks |
//! | [`globals`] | [`GlobalLayer`](globals::GlobalLayer) | counters, level, time, settings, stored replies |
//! | [`db`] | | tables, transactions, errors |
//!
//! The type of a layer has the layer's own memory in private fields. It also contains the layer below, and dereferences to it. So
//! `self.bucket(…)` works in the tenants' layer and in all higher ones, and the compiler refuses it in the map. A function that takes
//! a `&VersionLayer` accepts a `&MetaState`, and its signature shows the most that it can touch.
//!
//! When a higher layer has to follow a change of a lower one, that is a step of [`apply`]. The test in `layers.rs` holds the order
//! for imports, too.
//!
//! # Promises
//!
//! - A refused command changes nothing but cluster time and the audit log, and no content of a command causes a panic.
//! - A command id has one effect and one answer for as long as a command with this id is accepted.
//! - Counters are exact, and every reference has its counterpart: [`checks`] looks at the changes of each command, and
//!   [`checks::verify::verify`] at everything.
//! - A disk drops a shard only after its replacement is recorded as whole.
//!
//! Queries must see the memory and the store in the same state. So the caller must not let a query run between an `apply` and the
//! write of its batch.
//!
//! Left to others: agreeing on the order of commands, waiting, and access rights.

/// Lets a layer dereference to the layer in its field `below`.
macro_rules! stands_on {
    ($layer:ty, $below:ty) => {
        impl std::ops::Deref for $layer {
            type Target = $below;

            fn deref(&self) -> &$below {
                &self.below
            }
        }

        impl std::ops::DerefMut for $layer {
            fn deref_mut(&mut self) -> &mut $below {
                &mut self.below
            }
        }
    };
}

pub mod apply;
pub mod checks;
pub mod db;
pub mod features;
pub mod globals;
pub mod guards;
pub mod map;
pub mod sites;
pub mod tenants;
pub mod versions;

// The test cluster is also compiled in `meta`, and names this crate as it does there.
#[cfg(test)]
extern crate self as state;
#[cfg(test)]
mod layers;
#[cfg(test)]
pub(crate) mod tests;

pub use apply::subject::Subject;
pub use apply::{MetaState, refused};
pub use db::cost::{Cost, Growth};
pub use db::error::catch_panic;
pub use db::error::{Error, Result};
pub use db::invariant::Invariant;
pub use db::parse::shortened;
pub use db::pending::{Overlay, Pending};
pub use globals::bounds::command_bytes_max;
pub use map::admin_state::damage_is_old;
pub use map::disk_history::printable;
pub use map::moves::{leftover_disks, to_placement_with_kept};
pub use map::profiles::SUBSTITUTES_MAX;
pub use map::work::report::REPORT_ITEMS_MAX;
