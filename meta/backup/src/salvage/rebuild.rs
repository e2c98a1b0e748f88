//! Writes the extents again that the restored state names, and that a later recoding has released.
//!
//! Their bytes are in the recoded shards, whose hints name the client's extent. The metadata does not change, so the versions keep
//! their ids and their locks. An extent that can be read is left to the scrub.

use std::collections::BTreeMap;

use client::rewrite::{Occasion, Rewrite};
use env::Env;
use proto::text::with_causes;
use proto::{ExtentId, ObjectHint, TenantTag, wire};

use super::inventory::Inventory;
use super::plan::{ObjectName, Part};
use super::recoded::{RecodedBytes, compare, reach, whole_stripes};
use super::{Fate, Found, Salvage};
use crate::{Error, invalid};

impl<E: Env> Salvage<E> {
    /// Rebuilds the released extents of one key, and returns a result for each of their puts.
    ///
    /// Afterwards, the inventory has recoded stripes only for lost puts that lack their own shards.
    pub(super) async fn rebuild_recoded(&self, inventory: &mut Inventory) -> Result<Vec<Found>, Error> {
        let mut puts = BTreeMap::new();
        for ((group, origin), (hint, stripes)) in inventory.take_recoded() {
            let mut note = |bytes, failure: Option<String>| {
                let name = ObjectName::of(&hint);
                let first = Found { name, put: hint.put, has_identity: true, bytes: 0, fate: Fate::Rebuilt };
                let found = puts.entry(hint.put).or_insert(first);
                found.bytes += bytes;
                if let Some(failure) = failure {
                    found.fate = Fate::Failed(failure);
                }
            };
            let current = self.cluster.admin().trace_extent(group, origin).await?;
            let parts = whole_stripes(inventory, &stripes);
            let mut extent_offset = hint.origin.as_ref().map_or(0, |origin| origin.offset);
            if current.is_empty() && self.lost_leases_ms().contains(&origin.granted().as_millis()) {
                let own = whole_stripes(inventory, inventory.stripes_of(group, origin));
                let end = parts.iter().map(Part::end).max().unwrap_or(extent_offset);
                if own.is_empty() || reach(&own, extent_offset) < end {
                    match compare(&self.disks, if self.options.is_dry { &[] } else { &parts }).await {
                        Ok(()) => inventory.stripes.extend(stripes),
                        Err(failure) => note(end.saturating_sub(extent_offset), Some(failure)),
                    }
                }
            }
            for extent in current {
                let hint = ObjectHint { extent_offset, ..(*hint).clone() };
                extent_offset = extent_offset.saturating_add(extent.length);
                match self.rebuild(&extent, &hint, &parts).await {
                    Ok(false) => {}
                    Ok(true) => note(extent.length, None),
                    Err(error) => note(
                        extent.length,
                        Some(format!("the rebuild of its old shards: {}", with_causes(&error))),
                    ),
                }
            }
        }
        Ok(puts.into_values().collect())
    }

    /// Writes an extent from these stripes of its put. Returns false if it can be read already.
    async fn rebuild(
        &self,
        extent: &wire::ExtentRef,
        hint: &ObjectHint,
        parts: &[Part],
    ) -> Result<bool, Error> {
        let range = hint.extent_offset..hint.extent_offset.saturating_add(extent.length);
        let before = |offset| parts.partition_point(|part| part.in_put < offset);
        let parts = &parts[before(range.start)..before(range.end)];
        let id = ExtentId::from_wire(&extent.id).map_err(client::Error::from)?;
        let hint = ObjectHint { origin: hint.origin.clone().filter(|_| id.is_of_recoding()), ..hint.clone() };
        let tenant = TenantTag::of(&hint.tenant);
        let mut target = Rewrite::new(self.cluster.admin(), extent, tenant, Occasion::Salvage).await?;
        let present = target.present_slots().await;
        if present.iter().all(|slots| target.is_decodable(*slots)) {
            return Ok(false);
        }
        if !target.has_places() {
            return Err(invalid(format!("too many disks of group {} are down", extent.group)));
        }
        if reach(parts, range.start) < range.end {
            return Err(invalid(format!("too few recoded shards of extent {id} were found")));
        }
        if self.options.is_dry {
            return Ok(true);
        }

        let mut source = RecodedBytes::new(parts, hint.extent_offset);
        for ((index, length), present) in (0..).zip(target.stripe_lengths()).zip(present) {
            let bytes = source.take(&self.disks, length as u64).await.map_err(invalid)?;
            target.write_stripe(index, bytes, Some(&hint), present).await?;
        }
        match target.slot_failure() {
            None => Ok(true),
            Some((slot, error)) => Err(invalid(format!(
                "the object is readable, but a scrub has to repair slot {slot}: {error}"
            ))),
        }
    }
}
