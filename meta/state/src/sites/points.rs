//! Completes, confirms and finds recovery points. Their times are those of the vault, so a source cannot backdate anything.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use env::{KvRead, Order};
use proto::digest::Digest;
use proto::limits::{COPIES_MAX, KEY_BYTES_MAX, LIST_PAGE_MAX, TROUBLE_BYTES_MAX};
use proto::wire::{self, Collection, CopyHead, Point};
use proto::{ClusterId, ErrorCode, TenantName, Timestamp, printable};
use wire::outcome::Outcome;

use super::keys;
use crate::db::error::{Result, corrupt, invalid, refuse};
use crate::db::tables as t;
use crate::db::tx::{Tx, decode, row};
use crate::sites::SiteLayer;

/// Makes a text of the source harmless and short.
pub(super) fn cut(text: &str) -> String {
    let text = printable(text);
    text[..text.floor_char_boundary(TROUBLE_BYTES_MAX)].to_owned()
}

/// Turns the open point into the newest one. With `None`, it is unproven.
pub(super) fn complete(tx: &mut Tx<'_>, head: &mut CopyHead, time_ms: Option<u64>) {
    let (number, completed_ms, summary) = (head.open_point(), tx.now.as_millis(), head.open.clone());
    if number == head.expired + 2 {
        head.replaced_ms = completed_ms;
    }
    head.newest = Some(Point {
        number,
        time_ms: 0,
        completed_ms,
        summary,
        is_unproven: time_ms.is_none(),
        missing: head.missing,
        source_ms: 0,
    });
    confirm(tx, head, time_ms.unwrap_or(0), 0);
}

/// Records that the source still had the rows of the newest point at a later time.
fn confirm(tx: &mut Tx<'_>, head: &mut CopyHead, time_ms: u64, source_ms: u64) {
    if let (Some(of), Some(newest)) = (&head.collection, &mut head.newest) {
        newest.time_ms = newest.time_ms.max(time_ms).min(tx.now.as_millis());
        newest.source_ms = newest.source_ms.max(source_ms);
        tx.put(t::POINTS, keys::point(of, newest.number), newest);
    }
    head.lag = None;
}

/// A point that has not expired.
pub(crate) fn read_point(kv: &dyn KvRead, of: &Collection, number: u64) -> Result<Point> {
    Ok(row(kv, t::POINTS, &keys::point(of, number))?
        .ok_or_else(|| corrupt(format!("point {number} of {of} has no row")))?)
}

/// The newest proven point that was complete at a time.
pub(super) fn point_as_of(kv: &dyn KvRead, head: &CopyHead, as_of_ms: u64) -> Result<Option<Point>> {
    if let Some(newest) = head.recovery_point().filter(|newest| newest.completed_ms <= as_of_ms) {
        return Ok(Some(newest.clone()));
    }
    let (mut earlier, mut later) = (head.expired, head.open_point());
    while earlier + 1 < later {
        let middle = earlier.midpoint(later);
        if read_point(kv, head.collection(), middle)?.completed_ms <= as_of_ms {
            earlier = middle
        } else {
            later = middle
        }
    }
    let mut points = (head.expired + 1..later).rev().map(|number| read_point(kv, head.collection(), number));
    points.find(|point| !point.as_ref().is_ok_and(|point| point.is_unproven)).transpose()
}

impl SiteLayer {
    pub(crate) fn mark_copy(&mut self, tx: &mut Tx<'_>, mark: wire::MarkCopy) -> Result<Outcome> {
        let (follow, mut head) = (self.following()?, self.head(&mark.collection)?.clone());
        if mark.bookmark.iter().flat_map(|it| &it.compared_to).any(|name| name.key.len() > KEY_BYTES_MAX) {
            return Err(invalid("the key of the bookmark is too long"));
        }
        if let Some(completion) = mark.completion {
            if completion.source != follow.source {
                return Err(refuse(
                    ErrorCode::Forbidden,
                    "the source is not the cluster that this vault follows",
                ));
            }
            let is_exact = completion.summary.unwrap_or_default() == head.open.clone().unwrap_or_default();
            if !is_exact && !head.collection().is_audit() {
                return Err(refuse(
                    ErrorCode::PreconditionFailed,
                    "the copied rows do not have the digest that the source states",
                ));
            }
            if head.has_changes() || head.recovery_point().is_none() {
                complete(tx, &mut head, Some(completion.time_ms));
            }
            confirm(tx, &mut head, completion.time_ms, completion.source_ms);
        }
        self.put_head(tx, CopyHead { bookmark: mark.bookmark, ..head });
        Ok(Outcome::Done(true))
    }

    pub(crate) fn record_pull(&mut self, tx: &mut Tx<'_>, note: wire::NotePull) -> Result<Outcome> {
        self.following()?;
        let pull = note.state.unwrap_or_default();
        pull.overflowing
            .iter()
            .chain(&pull.frozen)
            .try_for_each(|tenant| tenant.parse::<TenantName>().map(drop))?;
        pull.other_source.iter().try_for_each(|source| ClusterId::from_wire(&source.cluster_id).map(drop))?;
        let mut changed = BTreeMap::new();
        for lag in &note.changed {
            changed.insert(
                Collection::parse(&lag.collection)?,
                wire::Lag { collection: None, trouble: cut(&lag.trouble), ..*lag },
            );
        }
        let new = changed.keys().filter(|name| !self.sites.heads.contains_key(name)).count();
        if pull.frozen.len() > COPIES_MAX || new > COPIES_MAX.saturating_sub(self.sites.heads.len()) {
            return Err(invalid(format!("a vault has copies of at most {COPIES_MAX} buckets and tenants")));
        }
        let unchanged = self.sites.heads.values().filter(|head| !changed.contains_key(head.collection()));
        let unchanged: Vec<_> = unchanged.filter(|head| head.recovery_point().is_some()).cloned().collect();
        let digests = unchanged
            .iter()
            .flat_map(|head| &head.newest)
            .map(|point| Digest::from_wire(&point.summary().digest));
        if note.time_ms != 0 && digests.sum::<Digest>() == Digest::from_wire(&note.unchanged_digest) {
            for mut head in unchanged {
                confirm(tx, &mut head, note.time_ms, note.source_ms);
                self.put_head(tx, head);
            }
        }
        for (name, lag) in changed {
            self.put_head(tx, CopyHead { lag: Some(lag), ..self.head_or_new(name) });
        }
        let frozen = BTreeSet::from_iter(&pull.frozen);
        if self.vault().pull.iter().flat_map(|last| &last.frozen).any(|tenant| !frozen.contains(tenant)) {
            self.reject_requests(tx, |_, change| change.as_take_over().is_some_and(|(it, _)| it.is_final));
        }
        let (now_ms, pull) = (tx.now.as_millis(), wire::PullState { trouble: cut(&pull.trouble), ..pull });
        self.change_vault(tx, |vault| (vault.pulled_ms, vault.pull) = (now_ms, Some(pull)));
        Ok(Outcome::Done(true))
    }
}

/// The state of a vault, and a page of its copies.
///
/// # Errors
///
/// Those of the store.
pub fn get_vault(
    state: &SiteLayer,
    kv: &dyn KvRead,
    get: &wire::GetVault,
    wall: Timestamp,
) -> Result<wire::GetVaultReply> {
    let mut heads = state
        .sites
        .heads
        .range((get.after.clone().map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
    let mut copies = Vec::new();
    for (_, head) in heads.by_ref().take(LIST_PAGE_MAX) {
        let point = if get.as_of_ms == 0 { None } else { point_as_of(kv, head, get.as_of_ms)? };
        copies.push(wire::CollectionCopy { head: Some(head.clone()), point });
    }
    let (more, level, time_ms) = (heads.next().is_some(), state.level().number(), wall.as_millis());
    let began = |it: &wire::TenantCopy| {
        [it.losses_began_ms(), it.conflict_ms].into_iter().filter(|ms| *ms != 0).min()
    };
    let alarms_ms = state
        .sites
        .tenants
        .iter()
        .filter_map(|(name, tenant)| Some((name.clone(), began(tenant)?)))
        .collect();
    let mut mass_changes = Vec::new();
    if get.after.is_none() {
        let alarmed = state.sites.tenants.values().filter(|tenant| tenant.mass_change_began_ms != 0);
        // The reply has no room for the routines of all buckets.
        mass_changes.extend(alarmed.take(LIST_PAGE_MAX).map(|tenant| wire::TenantCopy {
            tenant: tenant.tenant.clone(),
            losses: tenant.losses.clone(),
            mass_change_ms: tenant.mass_change_ms,
            mass_change_began_ms: tenant.mass_change_began_ms,
            ..Default::default()
        }));
    }
    let vault = Some(state.vault().clone());
    Ok(wire::GetVaultReply { vault, alarms_ms, copies, more, level, time_ms, mass_changes })
}

/// A page of the points of a collection.
///
/// # Errors
///
/// `NoSuchBucket`, `InvalidRequest`; those of the store.
pub fn list_points(
    state: &SiteLayer,
    kv: &dyn KvRead,
    list: &wire::ListPoints,
) -> Result<wire::ListPointsReply> {
    let head = state.head(&list.collection)?;
    let [start, end] = [head.expired, list.from.max(head.expired)]
        .map(|it| keys::point(head.collection(), it.saturating_add(1)));
    let rows = kv.scan(t::POINTS, &keys::between(&start, &end), Order::Descending, LIST_PAGE_MAX)?;
    Ok(wire::ListPointsReply {
        points: rows.into_iter().map(|(_, value)| decode(t::POINTS, value)).collect::<Result<_, _>>()?,
    })
}
