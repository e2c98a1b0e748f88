//! The way from the extents that versions name to those that have their bytes now.
//!
//! A forwarding row takes the place of its old extent, and owns the new ones. A new extent may be forwarded again, to extents with
//! higher ids, so each way ends.

use bytes::Bytes;
use env::{KvRead, StorageError};
use proto::wire::{self, ExtentRef, ForwardingRow};
use proto::{ExtentId, GroupId};

use crate::db::error::Result;
use crate::db::parse::is_over;
use crate::db::tables as t;
use crate::db::tx::{Tx, row};
use crate::map::MapLayer;
use crate::map::extents::{bytes_of, extent_id};
use crate::map::swaps::end_use;

/// The key of an extent in `extents` and in `recoded`.
///
/// # Errors
///
/// `Corrupt` when the id does not parse.
pub fn key_of(extent: &ExtentRef) -> Result<Bytes, StorageError> {
    Ok(t::extent_key(GroupId(extent.group), extent_id(extent)?))
}

/// The old extent of a forwarding row.
pub(crate) fn old_of(key: &[u8], row: &ForwardingRow) -> Result<ExtentRef, StorageError> {
    let (group, id) = t::extent_of(key)?;
    Ok(ExtentRef { id: id.to_wire(), group: group.0, length: bytes_of(&row.new) })
}

impl MapLayer {
    /// Whether an extent with this id can have a forwarding row. A lookup reads no row that cannot exist.
    pub(crate) fn may_be_forwarded(&self, extent: ExtentId) -> bool {
        self.totals.has_recoded && (self.totals.has_recoded_twice || !extent.is_of_recoding())
    }

    /// The forwarding row with this key.
    ///
    /// # Errors
    ///
    /// Those of the store.
    pub fn forwarding(&self, kv: &dyn KvRead, key: &[u8]) -> Result<Option<ForwardingRow>, StorageError> {
        if self.may_be_forwarded(t::extent_of(key)?.1) { row(kv, t::RECODED, key) } else { Ok(None) }
    }

    /// The extents that have the bytes of these extents now, in their order.
    ///
    /// # Errors
    ///
    /// Those of the store.
    pub fn current_extents(
        &self,
        kv: &dyn KvRead,
        named: Vec<ExtentRef>,
    ) -> Result<Vec<ExtentRef>, StorageError> {
        if !self.totals.has_recoded {
            return Ok(named);
        }
        let mut current = Vec::with_capacity(named.len());
        let mut waiting = named;
        while let Some(extent) = waiting.pop() {
            if self.may_be_forwarded(extent_id(&extent)?)
                && let Some(ForwardingRow { new, .. }) = row(kv, t::RECODED, &key_of(&extent)?)?
            {
                waiting.extend(new);
            } else {
                current.push(extent);
            }
        }
        current.reverse();
        Ok(current)
    }

    /// Tells a salvage where the bytes of an extent belong.
    ///
    /// # Errors
    ///
    /// When the id does not parse; those of the store.
    pub fn trace_extent(&self, kv: &dyn KvRead, trace: &wire::TraceExtent) -> Result<wire::TraceExtentReply> {
        let key = t::extent_key(GroupId(trace.group), ExtentId::from_wire(&trace.extent)?);
        let current = match self.forwarding(kv, &key)? {
            Some(row) => self.current_extents(kv, row.new)?,
            None => Vec::from_iter(row(kv, t::EXTENTS, &key)?.map(|wire::ExtentRow { length, .. }| {
                ExtentRef { id: trace.extent.clone(), group: trace.group, length }
            })),
        };
        let restoration = self.upkeep().restoration.filter(|_| self.is_salvaging());
        Ok(wire::TraceExtentReply { current, restored_ms: restoration.map_or(0, |last| last.restored_ms()) })
    }

    /// These extents and all that they lead to, each before its successors and with its forwarding row.
    pub(crate) fn with_successors(
        &self,
        kv: &dyn KvRead,
        mut waiting: Vec<ExtentRef>,
    ) -> Result<Vec<(ExtentRef, Option<ForwardingRow>)>, StorageError> {
        let mut all = Vec::with_capacity(waiting.len());
        waiting.reverse();
        while let Some(extent) = waiting.pop() {
            let row = self.forwarding(kv, &key_of(&extent)?)?;
            waiting.extend(row.iter().flat_map(|row| row.new.iter().rev().cloned()));
            all.push((extent, row));
        }
        Ok(all)
    }

    /// Removes the forwarding row of an extent that has no owner any more, and the old extent if it is still kept.
    pub(crate) fn end_forwarding(
        &mut self,
        tx: &mut Tx<'_>,
        old: &ExtentRef,
        row: &ForwardingRow,
    ) -> Result<()> {
        tx.delete(t::RECODED, key_of(old)?);
        end_use(tx, row.batch)?;
        if row.keeps_old { self.retire_old(tx, old) } else { Ok(()) }
    }

    pub(crate) fn retire_old(&mut self, tx: &mut Tx<'_>, old: &ExtentRef) -> Result<()> {
        self.count_replaced(tx, GroupId(old.group), old.length, 0);
        self.retire_extent(tx, old)
    }

    /// Whether a swap may still name the extent as a new one. Its shards stay until then, whatever its rows say. Otherwise a leader
    /// could commit the extent under an invented name, have it dropped, and propose the signed swap afterwards.
    pub(crate) fn may_become_successor(&self, extent: ExtentId) -> bool {
        extent.is_of_recoding() && !is_over(extent.granted(), self.orphan_time())
    }
}
