//! Tenants.

pub mod access_keys;
pub(crate) mod bounds;
pub mod buckets;
pub mod charges;
pub mod keys;
pub mod ledger;
pub mod list;
pub mod public;
pub mod quota;
