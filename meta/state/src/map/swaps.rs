//! The rows of the table `swaps`. A batch has the index of its `SwapExtents` in the log.
//!
//! ```text
//! key                                       value
//! partition u16 | 0 | batch u64             SwapExtents, while a forwarding row of the batch exists
//! partition u16 | 1 | batch u64             the number of these forwarding rows, u64
//! partition u16 | 2 | due u64 | batch u64   ReleaseExtents
//! partition u16 | 3 | group u32             the bytes of the group's kept old extents, u64, never 0
//! ```

use bytes::Bytes;
use env::{KeyRange, KvRead, StorageError};
use proto::{GroupId, wire};

use crate::db::error::corrupt;
use crate::db::tables as t;
use crate::db::tx::{Tx, for_each_row};
use crate::map::MapLayer;
use crate::map::group_bytes::GroupBytes;

const EVIDENCE: &[u8] = &[0];
const USES: &[u8] = &[1];
const RELEASES: &[u8] = &[2];
const REPLACED: &[u8] = &[3];

pub(crate) fn evidence_key(batch: u64) -> Bytes {
    t::key(&[EVIDENCE, &batch.to_be_bytes()])
}

pub(crate) fn all_evidence() -> KeyRange {
    t::rows_of_id(EVIDENCE)
}

pub(crate) fn uses_key(batch: u64) -> Bytes {
    t::key(&[USES, &batch.to_be_bytes()])
}

pub(crate) fn release_key(release: &wire::ReleaseExtents) -> Bytes {
    t::key(&[RELEASES, &release.due_ms.to_be_bytes(), &release.batch.to_be_bytes()])
}

/// The keys of all batches that still keep old extents, in the order in which they are due.
pub fn all_releases() -> KeyRange {
    t::rows_of_id(RELEASES)
}

fn replaced_key(group: GroupId) -> Bytes {
    t::key(&[REPLACED, &group.0.to_be_bytes()])
}

pub(crate) fn load_replaced_bytes(kv: &dyn KvRead) -> Result<GroupBytes, StorageError> {
    let mut all = GroupBytes::default();
    for_each_row(kv, t::SWAPS, t::rows_of_id(REPLACED), |key, value| {
        let group = key.last_chunk().ok_or_else(|| corrupt("a key of swaps has no group"))?;
        all.insert(GroupId(u32::from_be_bytes(*group)), t::bytes_of(&value)?);
        Ok(())
    })?;
    Ok(all)
}

/// Counts a forwarding row that has gone. The evidence of a batch goes with its last row.
pub(super) fn end_use(tx: &mut Tx<'_>, batch: u64) -> Result<(), StorageError> {
    let uses = tx.get(t::SWAPS, &uses_key(batch))?.map_or(Ok(0), |value| t::bytes_of(&value))?;
    if uses > 1 {
        tx.put_bytes(t::SWAPS, uses_key(batch), t::bytes_value(uses - 1));
    } else {
        tx.delete(t::SWAPS, uses_key(batch));
        tx.delete(t::SWAPS, evidence_key(batch));
    }
    Ok(())
}

impl MapLayer {
    /// The bytes of objects that clients read from the group. The kept old extents of recodings are left out.
    pub fn current_bytes(&self, group: GroupId) -> u64 {
        self.group_bytes(group).saturating_sub(self.replaced_bytes.get(&group).copied().unwrap_or(0))
    }

    /// The bytes of the kept old extents, by group.
    pub(crate) fn replaced_bytes(&self) -> &GroupBytes {
        &self.replaced_bytes
    }

    /// Counts an old extent that is kept from now on, or no longer.
    pub(crate) fn count_replaced(&mut self, tx: &mut Tx<'_>, group: GroupId, gone: u64, come: u64) {
        let bytes = self.replaced_bytes.remove(&group).unwrap_or(0).saturating_add(come).saturating_sub(gone);
        if bytes == 0 {
            tx.delete(t::SWAPS, replaced_key(group));
        } else {
            self.replaced_bytes.insert(group, bytes);
            tx.put_bytes(t::SWAPS, replaced_key(group), t::bytes_value(bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The keys on disk never change.
    #[test]
    fn golden_keys() {
        let release = wire::ReleaseExtents { batch: 258, due_ms: 7, ..Default::default() };
        assert_eq!(&evidence_key(258)[..], b"\0\0\0\0\0\0\0\0\0\x01\x02");
        assert_eq!(&uses_key(258)[..], b"\0\0\x01\0\0\0\0\0\0\x01\x02");
        assert_eq!(&release_key(&release)[..], b"\0\0\x02\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\x01\x02");
        assert_eq!(&replaced_key(GroupId(258))[..], b"\0\0\x03\0\0\x01\x02");
    }
}
