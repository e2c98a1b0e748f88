//! An erasure removes a tenant's keys from the metadata. Backups, vaults and exports still have them, so the erasure is final only
//! when the sealing keys that have wrapped them are gone.

use std::collections::BTreeSet;

use proto::wire::{Sealing, TenantKeys};

use crate::key_id::KeyId;
use crate::sealing_keys::SealingKeyRing;

/// How far the erasure of the keys in a row has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ErasureStage {
    /// One of the [`wrapping_keys`] is still in use, also after a rotation that was under way during the erasure.
    NeedsRotation,
    /// The file still has these retired sealing keys.
    Rotated(Vec<KeyId>),
    /// The file has none of the [`wrapping_keys`]. Nothing is known about other copies of the file.
    SealingKeysRemoved,
}

impl ErasureStage {
    /// `ring` has to be [the cluster's](super::SealedValues::check_is_known), since a foreign file would look like a final erasure.
    pub fn of(row: &TenantKeys, sealing: &Sealing, ring: &SealingKeyRing) -> Self {
        let ids = wrapping_keys(row);
        if ids.iter().any(|id| *id == sealing.current || ring.has_active(*id)) {
            return Self::NeedsRotation;
        }
        let left: Vec<_> = ids.into_iter().filter(|id| ring.has(*id)).map(KeyId).collect();
        if left.is_empty() { Self::SealingKeysRemoved } else { Self::Rotated(left) }
    }
}

/// The sealing keys that open the keys of this row in backups, vaults and exports.
pub fn wrapping_keys(row: &TenantKeys) -> BTreeSet<u64> {
    row.keys.iter().chain(&row.erased).flat_map(|key| key.wrapped_by.iter().copied()).collect()
}
