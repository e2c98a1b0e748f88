//! Decides from the lists of both sites which collections have changed, and what each site is told. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use proto::digest::Digest;
use proto::wire::{BucketPoint, Collection, CollectionState, CopyHead, Lag, Quantity, VaultReport};

use crate::site::OVERFLOWING_MAX;
use crate::{SourceState, VaultState};

/// The work that a look at both sites has found.
#[derive(Clone, Debug, Default)]
pub struct Backlog {
    /// The buckets of the source.
    pub buckets: usize,
    /// The changed collections, with an estimate of the versions and bytes that are not copied yet.
    pub changed: BTreeMap<Collection, Quantity>,
    /// The tenants of which some buckets are not copied, because the vault has too many.
    pub overflowing: BTreeSet<String>,
    /// The buckets whose copy lacks the bytes of versions, with the number of these versions.
    pub missing: BTreeMap<Collection, u64>,
}

/// The collections whose newest point is not the present state of the source.
pub fn differences(vault: &VaultState, source: &SourceState) -> BTreeSet<Collection> {
    let absent = CollectionState { has_digest: true, ..Default::default() };
    let is_current = |name| {
        vault
            .heads
            .get(name)
            .is_some_and(|head| is_current(head, source.collections.get(name).unwrap_or(&absent)))
    };
    vault.heads.keys().chain(source.collections.keys()).filter(|name| !is_current(*name)).cloned().collect()
}

fn is_current(head: &CopyHead, source: &CollectionState) -> bool {
    let has_digest = |point: &proto::wire::Point| {
        source.has_digest && point.summary() == source.summary.clone().unwrap_or_default()
    };
    !head.has_changes()
        && head.bookmark.as_ref().is_some_and(|it| it.position == source.position && it.compared_to.is_none())
        && head.recovery_point().is_some_and(|point| head.collection().is_audit() || has_digest(point))
}

/// Estimates the versions and bytes that the open point lacked at the puller's last look. Replaced bytes are not known.
pub fn versions_behind(head: &CopyHead) -> Quantity {
    let Some(lag) = &head.lag else { return Quantity::default() };
    let (source, open) = (lag.source.unwrap_or_default(), head.open.clone().unwrap_or_default());
    let changes = head.bookmark.as_ref().map_or(0, |bookmark| lag.position.saturating_sub(bookmark.position));
    Quantity {
        versions: source.versions.saturating_sub(open.versions).max(changes),
        bytes: source.bytes.saturating_sub(open.bytes),
    }
}

pub(crate) fn lag(source: &SourceState, name: &Collection) -> Lag {
    let listed = source.collections.get(name).cloned().unwrap_or_default();
    let source = listed.summary.map(|summary| summary.quantity());
    Lag { collection: Some(name.clone()), source, position: listed.position, trouble: String::new() }
}

impl Backlog {
    pub(crate) fn new(vault: &VaultState, source: &SourceState, changed: BTreeSet<Collection>) -> Self {
        let behind = |name: &_| {
            versions_behind(&CopyHead {
                lag: Some(lag(source, name)),
                ..vault.heads.get(name).cloned().unwrap_or_default()
            })
        };
        Self {
            buckets: source.collections.keys().filter(|name| name.is_bucket()).count(),
            changed: changed.iter().map(|name| (name.clone(), behind(name))).collect(),
            overflowing: source.overflowing.clone(),
            missing: vault
                .heads
                .iter()
                .filter(|(_, head)| head.missing > 0)
                .map(|(name, head)| (name.clone(), head.missing))
                .collect(),
        }
    }

    /// The bytes that are not copied yet, as far as they are known.
    pub fn bytes(&self) -> u64 {
        self.changed.values().fold(0, |sum, behind| sum.saturating_add(behind.bytes))
    }

    pub(crate) fn unchanged_digest(&self, vault: &VaultState) -> Digest {
        let unchanged = vault.heads.values().filter(|head| !self.changed.contains_key(head.collection()));
        unchanged
            .flat_map(CopyHead::recovery_point)
            .map(|point| Digest::from_wire(&point.summary().digest))
            .sum()
    }

    /// The report for the source. `now_ms` is an upper bound of the vault's time when the source was read, so no point looks newer
    /// than it is.
    pub(crate) fn report(&self, vault: &VaultState, source: &SourceState, now_ms: u64) -> VaultReport {
        let behind = self.changed.keys().filter(|name| !name.is_audit()).map(|name| {
            let point =
                vault.heads.get(name).and_then(CopyHead::recovery_point).filter(|point| point.time_ms != 0);
            let point_ms =
                point.map_or(0, |point| source.time_ms.saturating_sub(now_ms.abs_diff(point.time_ms)));
            BucketPoint {
                tenant: name.tenant.clone(),
                bucket: name.bucket.clone(),
                point_ms,
                ..Default::default()
            }
        });
        let time_ms = if self.overflowing.len() < OVERFLOWING_MAX { source.time_ms } else { 0 };
        VaultReport {
            time_ms,
            behind: behind.collect(),
            overflowing: self.overflowing.iter().cloned().collect(),
            since_ms: 0,
        }
    }
}
