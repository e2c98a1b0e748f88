//! The part of the [check of a snapshot](crate::checks::snapshot) that is about recovery points. So one compromised
//! metadata server of a vault can neither change a point nor end it early.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use env::{KeyRange, KvRead, Order};
use proto::Timestamp;
use proto::wire::change_request::Change;
use proto::wire::{Collection, CopyHead, ObjectRow, Point, SitePhase, VaultRow};

use crate::checks::snapshot::{is_same_version, require};
use crate::db::error::Result;
use crate::db::tables as t;
use crate::db::tx::{CHUNK, decode, row};
use crate::sites::points::read_point;
use crate::sites::{SiteLayer, keys};

/// The comparison of the copies in a server's own state with those in a snapshot.
pub(crate) struct CopyComparison<'a> {
    own: &'a SiteLayer,
    new: &'a SiteLayer,
    /// The earliest cluster time and the latest retention time between the two states.
    time_ms: Range<u64>,
    /// The shortest retention between the two states.
    keep_ms: u64,
    /// The tenants whose points operators have given up.
    dropped: BTreeSet<String>,
    /// The cluster may have turned its own versions into copies.
    may_convert: bool,
    /// The cluster may have turned copies into its own versions.
    pub(crate) may_take_over: bool,
}

impl<'a> CopyComparison<'a> {
    /// `signed` has the changes that operators have signed between the two states.
    pub(crate) fn new(
        own: &'a SiteLayer,
        new: &'a SiteLayer,
        signed: &[&Change],
        time: Range<Timestamp>,
    ) -> Result<Self> {
        let (before, after) = (own.vault(), new.vault());
        let follows = || {
            signed.iter().filter_map(|change| if let Change::Follow(it) = change { Some(it) } else { None })
        };
        let of_two = || follows().filter(|follow| !follow.if_empty);
        let keep_ms = of_two().chain(&before.follow).map(|follow| follow.keep_ms).min().unwrap_or(u64::MAX);
        let may_convert = own.phase() == SitePhase::Converting || of_two().next().is_some();
        let may_take_over = own.phase() == SitePhase::TakingOver
            || signed.iter().any(|change| change.as_take_over().is_some());
        let mut dropped = dropped_tenants(own);
        dropped.extend(signed.iter().filter_map(|change| match change {
            Change::AcceptChanges(accept) if accept.drops_history => Some(accept.tenant.clone()),
            _ => None,
        }));
        let comparison = Self {
            dropped,
            own,
            new,
            time_ms: time.start.as_millis()..time.end.as_millis(),
            keep_ms,
            may_convert,
            may_take_over,
        };

        let is_vault =
            |state: &SiteLayer| matches!(state.phase(), SitePhase::Converting | SitePhase::Following);
        let is_signed = |change: Option<Change>| change.is_some_and(|change| signed.contains(&&change));
        let follows = after.follow != before.follow || is_vault(new) && !is_vault(own);
        let take_over =
            |vault: &VaultRow| Some(Change::take_over(vault.take_over?, vault.tenant_times.clone()));
        let takes_over = take_over(after) != take_over(before) || !is_vault(new) && is_vault(own);
        // One operator sets the retention only of a vault that is empty.
        let may_be_empty = own.site_rows().heads.values().all(|head| comparison.may_forget(head));
        require(
            (!follows || is_signed(after.follow.clone().map(Change::Follow)))
                && (!takes_over || is_signed(take_over(after)))
                && (new.phase() != SitePhase::Converting || may_convert)
                && (new.phase() != SitePhase::TakingOver || may_take_over)
                && dropped_tenants(new)
                    .iter()
                    .all(|tenant| !is_vault(new) && comparison.dropped.contains(tenant))
                && (new.keep_ms() >= keep_ms || may_be_empty),
            "it changes the vault without signatures",
        )?;
        Ok(comparison)
    }

    fn is_over(&self, of: &Collection, since_ms: u64) -> bool {
        self.dropped.contains(&of.tenant) || since_ms.saturating_add(self.keep_ms) <= self.time_ms.end
    }

    /// Whether there was time for the newest point to expire.
    fn may_forget(&self, head: &CopyHead) -> bool {
        self.is_over(
            head.collection(),
            head.newest.as_ref().filter(|it| it.is_empty()).map_or(self.time_ms.start, |it| it.completed_ms),
        )
    }

    fn may_expire(&self, own: &dyn KvRead, head: &CopyHead, number: u64) -> Result<bool> {
        if number.saturating_add(1) >= head.open_point() {
            return Ok(self.may_forget(head));
        }
        Ok(number <= head.expired
            || self.is_over(head.collection(), read_point(own, head.collection(), number + 1)?.completed_ms))
    }

    pub(crate) fn check_kept_row(
        &self,
        own: &dyn KvRead,
        new: &dyn KvRead,
        key: &Bytes,
        old: &ObjectRow,
    ) -> Result<()> {
        let (head, stay) = (self.own.head_or_new(&keys::collection_of(key)), old.stay.unwrap_or_default());
        let is_open = stay.arrived == head.open_point() && self.own.phase() != SitePhase::Converting;
        let first_without = if stay.left == 0 { head.open_point().max(stay.arrived + 1) } else { stay.left };
        if is_open
            || stay.locked_until_ms <= self.time_ms.end && self.may_expire(own, &head, first_without - 1)?
        {
            return Ok(());
        }
        let found: ObjectRow = row(new, t::COPIES, key)?.unwrap_or_default();
        let stays = found.stay.is_some_and(|found| {
            (found.left == stay.left || stay.left == 0 && found.left >= first_without)
                && found.arrived == stay.arrived
                && found.locked_until_ms >= stay.locked_until_ms
        });
        let is_kept =
            stays && found.s3 == old.s3 && is_same_version((own, old), (new, &found), self.time_ms.start)?;
        require(is_kept, "it loses or changes a row of a recovery point")
    }

    pub(crate) fn check_new_row(&self, own: &dyn KvRead, key: &Bytes, found: &ObjectRow) -> Result<()> {
        let head = self.own.head_or_new(&keys::collection_of(key));
        let is_later = found.stay.is_some_and(|stay| stay.arrived >= head.open_point());
        require(
            is_later || self.may_forget(&head) || own.get(t::COPIES, key)?.is_some(),
            "it adds a row to a recovery point",
        )
    }

    pub(crate) fn check_kept_point(
        &self,
        own: &dyn KvRead,
        new: &dyn KvRead,
        key: &Bytes,
        old: &Point,
    ) -> Result<()> {
        let [before, after] = [self.own, self.new].map(|state| state.head_or_new(&keys::collection_of(key)));
        let is_kept = row(new, t::POINTS, key)?.is_some_and(|found| is_same(old, &found))
            && (after.expired.saturating_add(1)..after.open_point()).contains(&old.number);
        require(is_kept || self.may_expire(own, &before, old.number)?, "it ends or changes a recovery point")
    }

    pub(crate) fn check_new_point(&self, own: &dyn KvRead, key: &Bytes, found: &Point) -> Result<()> {
        let newest = self.new.head_or_new(&keys::collection_of(key)).newest.unwrap_or_default();
        let is_possible = found.completed_ms >= self.time_ms.start
            || row(own, t::POINTS, key)?.is_some_and(|old| is_same(&old, found));
        require(
            is_possible && (found.number < newest.number || *found == newest),
            "it backdates a recovery point",
        )
    }

    /// Whether one of the cluster's own versions has become a copy. `place` is its key in `deleted`.
    pub(crate) fn has_converted(
        &self,
        own: &dyn KvRead,
        new: &dyn KvRead,
        place: &Bytes,
        old: &ObjectRow,
        locked_until_ms: u64,
    ) -> Result<bool> {
        if !self.may_convert
            || locked_until_ms <= self.time_ms.end
                && self.is_over(&keys::collection_of(place), self.time_ms.start)
        {
            return Ok(self.may_convert);
        }
        for (_, value) in new.scan(t::COPIES, &KeyRange::prefix(place), Order::Descending, CHUNK)? {
            let found: ObjectRow = decode(t::COPIES, value)?;
            let is_locked =
                found.stay.unwrap_or_default().locked_until_ms.max(self.time_ms.end) >= locked_until_ms;
            if is_locked && is_same_version((own, old), (new, &found), self.time_ms.start)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn dropped_tenants(state: &SiteLayer) -> BTreeSet<String> {
    state
        .site_rows()
        .tenants
        .values()
        .filter(|copy| copy.drops_history)
        .map(|copy| copy.tenant.clone())
        .collect()
}

/// Only the time up to which a point holds can change.
fn is_same(one: &Point, other: &Point) -> bool {
    *one == Point { time_ms: one.time_ms, source_ms: one.source_ms, ..other.clone() }
}
