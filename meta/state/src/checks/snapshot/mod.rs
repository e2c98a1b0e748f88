//! Checks that commands could have led from a server's own state to the state of a snapshot.
//!
//! The check needs no other server, so a follower catches up while the third server is down. It has three parts:
//!
//! 1. Time, settings, voters and the keys of tenants differ only as far as the snapshot has signatures for that.
//! 2. Each version of the own state is in the snapshot, unless there was time to delete and purge it. No retention in
//!    COMPLIANCE mode is shorter, and no record of the audit has changed. The same holds for the recovery points of a vault.
//! 3. Each extent of the snapshot has exactly one owner. Otherwise deleting an invented object could free a locked extent. Each
//!    new forwarding row of a recoding has the signatures of two storage nodes, and a known one goes only with its owner.
//!
//! The rows are read page by page, and memory does not grow with their number.

pub(crate) mod keys;
pub(crate) mod recode;
mod sites;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use env::{KeyRange, KvRead, Order, Table};
use proto::commands::{Signed, attested};
use proto::limits::UNWITNESSED_MS_MAX;
use proto::text::quoted;
use proto::{BucketId, ErrorCode, GroupId, Statement, Timestamp, wire};
use wire::change_request::Change;
use wire::{ChangeRequest, LockMode, ObjectRow};

use crate::checks::snapshot::sites::CopyComparison;
use crate::db::error::{Result, refuse};
use crate::db::tables as t;
use crate::db::tx::{CHUNK, decode, row};
use crate::guards::requests::Request;
use crate::map;
use crate::map::extents::{bytes_of, extent_id};
use crate::map::tasks::Job;
use crate::sites::SiteLayer;
use crate::versions::contents::extents_from;

/// The state whose table a pass reads.
#[derive(Clone, Copy)]
enum Side {
    Own,
    Snapshot,
}

const PASSES: &[(Side, Table)] = &[
    (Side::Own, t::OBJECTS),
    (Side::Own, t::VERSIONS),
    (Side::Own, t::DELETED),
    (Side::Own, t::AUDIT),
    (Side::Own, t::COPIES),
    (Side::Own, t::POINTS),
    (Side::Own, t::RECODED),
    (Side::Snapshot, t::SWAPS),
    (Side::Snapshot, t::RECODED),
    (Side::Snapshot, t::POINTS),
    (Side::Snapshot, t::COPIES),
    (Side::Snapshot, t::ARRIVALS),
    (Side::Snapshot, t::OBJECTS),
    (Side::Snapshot, t::VERSIONS),
    (Side::Snapshot, t::DELETED),
    (Side::Snapshot, t::PARTS),
    (Side::Snapshot, t::CONTENTS),
    (Side::Snapshot, t::EXTENTS),
];

/// The comparison of a server's own state with a snapshot.
pub struct Comparison<'a> {
    own: &'a SiteLayer,
    new: &'a SiteLayer,
    /// The shortest grace between the two states.
    grace_ms: u64,
    /// Full disks may have ended the grace of the versions that were deleted until this time.
    full_ms: u64,
    /// By tenant: operators have ordered the purge of the versions that were deleted until this time.
    purged_ms: BTreeMap<&'a str, u64>,
    /// The buckets of the snapshot, by the beginning of their keys in `deleted`. A restore may have made them anew.
    buckets: BTreeMap<Bytes, Vec<BucketId>>,
    /// The earliest cluster time between the two states.
    earliest_ms: u64,
    /// The snapshot's state, with the latest retention time between the two states.
    at_latest: SiteLayer,
    copies: CopyComparison<'a>,
    /// The tenant keys that may have been destroyed between the two states.
    unsafe_keys: BTreeSet<(&'a str, u64)>,
    passes: &'static [(Side, Table)],
    range: KeyRange,
    /// The sum of the hashes of all references, less those of the rows that they refer to.
    balance: u64,
    secret: u128,
    /// The evidence of swaps on the last page that the own state does not have.
    new_swaps: Vec<wire::SwapExtents>,
}

/// How far cluster time may have gone back between the two states.
struct Return {
    /// The earliest cluster time.
    earliest: Timestamp,
    /// The latest cluster time from which operators have set it back; 0 if they have not.
    latest_ms: u64,
    /// The held-back time that may have been undone.
    undone_ms: u64,
    /// The times to which operators have allowed it to go back. [`signed_changes`] checks their signatures.
    allowed_ms: Vec<u64>,
}

impl Return {
    fn between(own: &SiteLayer, new: &SiteLayer) -> Self {
        let (before, after, own_ms) = (own.protection(), new.protection(), own.totals.cluster_time_ms);
        let signed = changed_requests(own, new).filter_map(|(id, request)| match request.change {
            Change::SetTimeBackMs(ms) if request.is_proof() => {
                Some((ms, ChangeRequest::lapses(*id).as_millis()))
            }
            _ => None,
        });
        let pending = (before.set_back_to_ms > 0)
            .then(|| (before.set_back_to_ms, own_ms.saturating_add(UNWITNESSED_MS_MAX)));
        let (allowed_ms, latest_ms): (Vec<_>, Vec<_>) = signed.chain(pending).unzip();
        let latest_ms = latest_ms.into_iter().max().unwrap_or(0);
        let mut earliest_ms = allowed_ms.iter().copied().fold(own_ms, u64::min);
        let mut undone_ms = latest_ms.saturating_sub(earliest_ms);
        let returned = after.returned.as_ref().filter(|_| after.returned != before.returned);
        if returned.is_some_and(|time| own.undoes_jump(time.time_ms) && is_signed(own, time)) {
            earliest_ms = earliest_ms.min(own.settled_time().as_millis());
            undone_ms = undone_ms.max(before.undoable_ms);
        }
        Self { earliest: Timestamp::from_millis(earliest_ms), latest_ms, undone_ms, allowed_ms }
    }
}

fn is_signed(own: &SiteLayer, time: &wire::Witnessed) -> bool {
    own.seconded_time(&time.testimonies) >= Some(time.time_ms)
}

pub(crate) fn require(holds: bool, problem: impl Into<String>) -> Result<()> {
    if holds { Ok(()) } else { Err(refuse(ErrorCode::Forbidden, problem)) }
}

impl<'a> Comparison<'a> {
    /// Compares the memory of both states. `secret` is a random number that the sender of the snapshot does not know.
    ///
    /// # Errors
    ///
    /// `Forbidden`, with the difference that commands could not have made.
    pub fn new(own: &'a SiteLayer, new: &'a SiteLayer, secret: u128) -> Result<Self> {
        require(
            new.cluster_id() == own.cluster_id() && new.level() >= own.level() && new.is_protected(),
            "it has no protection",
        )?;
        let back = Return::between(own, new);
        let (weakest, released_ms) = signed_changes(own, new, back.earliest)?;
        let found = new.safeguards();
        let is_kept = found.needs_two_persons >= weakest.needs_two_persons
            && found.needs_grants >= weakest.needs_grants
            && found.grace_ms >= weakest.grace_ms
            && purges_early(found) <= purges_early(weakest);
        require(is_kept, "it weakens protection without signatures")?;
        let [before, after] = [own, new].map(|state| BTreeSet::from_iter(state.protection().voters.clone()));
        require(
            !weakest.needs_two_persons || new.approves_voters(&before, &after),
            "it changes the voters without approval",
        )?;
        let is_known = |id: &u64| after.contains(id) || new.protection().former_members.contains(id);
        let stays_revoked =
            |(holder, until_ms)| new.protection().revoked_holders.get::<String>(holder) >= Some(until_ms);
        require(
            own.revoked().is_subset(new.revoked())
                && own.protection().revoked_holders.iter().all(stays_revoked)
                && own.protection().former_members.iter().all(is_known),
            "it forgets a revocation",
        )?;
        check_time(own, new, released_ms, &back)?;
        let held_ms = own.protection().held_back_ms.saturating_sub(released_ms.unwrap_or(0));
        let mut at_latest = new.clone();
        at_latest.assume_retention_time(back.latest_ms.saturating_sub(held_ms));
        let code = |state: &'a SiteLayer, group| {
            state.map().profiles().get(&state.map().groups().get(group)?.profile)
        };
        // A policy may become stricter. A group may go with its profile, if no extent is left in it.
        let is_kept = |(own, new): (&placement::Profile, &placement::Profile)| {
            own.at_least(new.failure_domain(), new.further_disks()).is_ok_and(|stricter| stricter == *new)
        };
        require(
            own.map().groups().keys().all(|group| code(own, group).zip(code(new, group)).is_none_or(is_kept)),
            "it changes the profile of a group",
        )?;
        let is_same =
            |id: &BucketId| !new.bucket_rows().contains_key(id) || own.names_of(*id) == new.names_of(*id);
        require(own.bucket_rows().keys().all(is_same), "it renames a bucket")?;
        require(new.totals.audit_newest >= own.totals.audit_newest, "it shortens the audit")?;
        let signed = changed_requests(own, new).filter(|(_, request)| request.is_proof());
        let signed: Vec<_> = signed
            .map(|(_, it)| (&it.change, own.operators(&it.signed.signatures, back.earliest).len()))
            .collect();
        let changes: Vec<_> = signed.iter().map(|(change, _)| *change).collect();
        let copies = CopyComparison::new(own, new, &changes, back.earliest..at_latest.retention_time())?;
        Ok(Self {
            // A take-over replaces the keys with those of the source.
            unsafe_keys: if copies.may_take_over {
                BTreeSet::new()
            } else {
                keys::compare(own, new, &signed)?
            },
            copies,
            own,
            new,
            grace_ms: weakest.grace_ms,
            full_ms: if purges_early(weakest) { new.full_ms() } else { 0 },
            purged_ms: ordered_purges(new),
            buckets: buckets_by_name(new),
            earliest_ms: back.earliest.as_millis(),
            at_latest,
            passes: PASSES,
            range: t::whole_table(),
            balance: 0,
            new_swaps: Vec::new(),
            secret,
        })
    }

    /// The signatures of the snapshot that the own state does not have. The caller must verify them.
    pub fn signed(&self) -> Vec<Signed<'a>> {
        let (own, new) = (self.own.protection(), self.new.protection());
        let mut signed = Vec::new();
        for (known, found, statement) in [
            (&own.time, &new.time, Statement::Clock as fn(_) -> _),
            (&own.returned, &new.returned, Statement::Clock),
            (&own.full, &new.full, Statement::Full),
        ] {
            signed.extend(
                found
                    .iter()
                    .filter(|_| known != found)
                    .flat_map(|found| attested(&found.testimonies, statement)),
            );
        }
        for (_, Request { signed: change, .. }) in changed_requests(self.own, self.new) {
            signed.extend(
                change.signatures.iter().map(|signature| (Statement::Change(&change.request), signature)),
            );
        }
        signed
    }

    /// The new signatures in the rows of the last [`step`](Self::step). The caller must verify them, too.
    pub fn signed_in_step(&self) -> Vec<Signed<'_>> {
        self.new_swaps.iter().flat_map(wire::SwapExtents::signed).collect()
    }

    /// Compares the next page of rows. Returns false after the last one.
    ///
    /// # Errors
    ///
    /// As [`new`](Self::new); those of the stores.
    pub fn step(&mut self, own: &dyn KvRead, new: &dyn KvRead) -> Result<bool> {
        self.new_swaps.clear();
        let Some((&(side, table), rest)) = self.passes.split_first() else {
            return require(self.balance == 0, "its extents do not have one owner each").map(|()| false);
        };
        let rows = match side {
            Side::Own => own.scan(table, &self.range, Order::Ascending, CHUNK)?,
            Side::Snapshot => new.scan(table, &self.range, Order::Ascending, CHUNK)?,
        };
        match rows.last().filter(|_| rows.len() == CHUNK) {
            Some((last, _)) => self.range = t::whole_table().after(last),
            None => (self.passes, self.range) = (rest, t::whole_table()),
        }
        let earliest = Timestamp::from_millis(self.earliest_ms);
        for (key, value) in rows {
            match (side, table) {
                (Side::Own, t::AUDIT) => self.check_record(new, &key, value)?,
                (Side::Own, t::COPIES) => {
                    self.copies.check_kept_row(own, new, &key, &decode(table, value)?)?
                }
                (Side::Own, t::POINTS) => {
                    self.copies.check_kept_point(own, new, &key, &decode(table, value)?)?
                }
                (Side::Snapshot, t::POINTS) => {
                    self.copies.check_new_point(own, &key, &decode(table, value)?)?
                }
                (Side::Snapshot, t::COPIES) => {
                    self.copies.check_new_row(own, &key, &decode(table, value.clone())?)?;
                    self.enter(table, &key, value)?;
                }
                (Side::Own, t::RECODED) => recode::check_kept(new, &key, &decode(table, value)?, earliest)?,
                (Side::Snapshot, t::SWAPS) => {
                    if map::swaps::all_evidence().contains(&key)
                        && own.get(table, &key)?.as_ref() != Some(&value)
                    {
                        self.new_swaps.push(decode(table, value)?);
                    }
                }
                (Side::Snapshot, t::RECODED) => {
                    let found = decode(table, value.clone())?;
                    recode::check_found((self.own, own), (self.new, new), (&key, &found), earliest)?;
                    self.enter(table, &key, value)?;
                }
                (Side::Own, _) => self.check_version(own, new, table, &key, &decode(table, value)?)?,
                (Side::Snapshot, _) => self.enter(table, &key, value)?,
            }
        }
        Ok(true)
    }

    fn check_record(&self, new: &dyn KvRead, key: &[u8], value: Bytes) -> Result<()> {
        let record: wire::AuditRecord = decode(t::AUDIT, value.clone())?;
        let is_kept = record.number > self.new.totals.audit_dropped && new.get(t::AUDIT, key)? == Some(value);
        require(is_kept || self.at_latest.may_drop_record(&record), "it changes the audit")
    }

    fn check_version(
        &self,
        own: &dyn KvRead,
        new: &dyn KvRead,
        table: Table,
        key: &Bytes,
        old: &ObjectRow,
    ) -> Result<()> {
        let now = self.at_latest.retention_time();
        let strict = old
            .lock()
            .retention
            .filter(|retention| retention.mode() == LockMode::Compliance && table != t::DELETED);
        let until_ms = strict.map_or(0, |retention| retention.until_ms);
        let is_free = until_ms <= now.as_millis();
        // The version cannot have been deleted earlier.
        let earliest_ms = if table == t::DELETED { old.deleted_ms } else { until_ms.max(self.earliest_ms) };
        let place = self.place_in_deleted(table, key, old.version)?;
        if !is_free
            && let Some(id) = old.s3.as_ref().and_then(|facts| facts.encryption.as_ref()?.tenant_key())
        {
            require(
                !self.unsafe_keys.contains(&(t::tenant_of(&place).as_str(), id)),
                "it loses the key of a locked version",
            )?;
        }
        // A take-over or an exact restore may have brought a purged version back, with other extents.
        let may_have_returned = self.copies.may_take_over || self.new.records_decisions();
        let found = self.find(new, &place, old.version)?;
        let is_changed = match &found {
            Some((_, found)) => !is_same_version((own, old), (new, found), self.earliest_ms)?,
            None => false,
        };
        let found = if is_changed && may_have_returned { None } else { found };
        let is_possible = match found {
            None => {
                let purged_ms =
                    self.purged_ms.get(t::tenant_of(&place).as_str()).copied().unwrap_or_default();
                is_free
                    && (self.grace_ms == 0
                        || earliest_ms.saturating_add(self.grace_ms) <= now.as_millis()
                        || earliest_ms <= self.full_ms.max(purged_ms))
            }
            Some(_) if is_changed => false,
            Some((t::DELETED, found)) => {
                // An earlier departure would hide the version from restores.
                let may_have_left =
                    [0, old.left_ms].contains(&found.left_ms)
                        || found.left_ms >= self.earliest_ms
                        || self.own.tasks().active().any(|task| {
                            matches!(task.job, Job::Deletion(_)) && task.created_ms == found.left_ms
                        });
                is_free && found.deleted_ms >= earliest_ms && may_have_left
            }
            Some((_, found)) => {
                is_free
                    || found.lock().retention.is_some_and(|found| {
                        found.mode() == LockMode::Compliance && found.until_ms >= until_ms
                    })
            }
        };
        if is_possible || self.copies.has_converted(own, new, &place, old, until_ms)? {
            return Ok(());
        }
        require(
            false,
            format!("it loses or changes version {} in the row {} of {table}", old.version, quoted(key)),
        )
    }

    /// The key that a version of the own state has once it is deleted.
    fn place_in_deleted(&self, table: Table, key: &Bytes, version: u64) -> Result<Bytes> {
        let object = match table {
            t::DELETED => return Ok(key.clone()),
            t::OBJECTS => t::object_of(key)?,
            _ => t::versioned_object_of(key)?,
        };
        Ok(self.own.deleted_key(BucketId(t::number_of(key)?), &object, version)?)
    }

    /// Finds a version in the snapshot, by its key in `deleted`.
    fn find(&self, new: &dyn KvRead, place: &Bytes, version: u64) -> Result<Option<(Table, ObjectRow)>> {
        let bucket =
            self.buckets.range(..=place.clone()).next_back().filter(|(base, _)| place.starts_with(base));
        let mut places = Vec::new();
        if let Some((base, ids)) = bucket {
            let object = t::deleted_object_of(place, base.len())?;
            for id in ids {
                places.extend([
                    (t::OBJECTS, t::object_key(*id, &object)),
                    (t::VERSIONS, t::version_key(*id, &object, version)),
                ]);
            }
        }
        for (table, key) in places.into_iter().chain([(t::DELETED, place.clone())]) {
            if let Some(found) = row::<ObjectRow>(new, table, &key)?.filter(|row| row.version == version) {
                return Ok(Some((table, found)));
            }
        }
        Ok(None)
    }

    /// Enters a row of the snapshot in the balance.
    fn enter(&mut self, table: Table, key: &Bytes, value: Bytes) -> Result<()> {
        let extents = match table {
            t::EXTENTS => {
                require(
                    self.new.map().groups().contains_key(&t::extent_of(key)?.0),
                    "it has an extent without a group",
                )?;
                self.book((t::extent_of(key)?, decode::<wire::ExtentRow>(table, value)?.length), -1);
                Vec::new()
            }
            t::RECODED => {
                let row: wire::ForwardingRow = decode(table, value)?;
                self.book((t::extent_of(key)?, bytes_of(&row.new)), -i64::from(!row.keeps_old));
                row.new
            }
            t::PARTS => decode::<wire::PartRow>(table, value)?.extents,
            t::CONTENTS => {
                let (row, (content, end)) = (decode::<wire::ContentRow>(table, value)?, t::content_of(key)?);
                if end == 0 {
                    self.book(content, -i64::from(row.objects));
                }
                row.extents
            }
            _ => {
                let row: ObjectRow = decode(table, value)?;
                if !row.content.is_empty() {
                    self.book(row.content, 1);
                }
                row.extents
            }
        };
        for extent in extents {
            self.book(((GroupId(extent.group), extent_id(&extent)?), extent.length), 1);
        }
        Ok(())
    }

    fn book(&mut self, item: impl Hash, times: i64) {
        let mut hasher = DefaultHasher::new();
        (self.secret, item).hash(&mut hasher);
        self.balance = self.balance.wrapping_add(hasher.finish().wrapping_mul(times.cast_unsigned()));
    }
}

/// Whether a row of the snapshot has the constant fields of an own row, and leads to its bytes. `earliest_ms` is the earliest
/// cluster time between the states.
fn is_same_version(
    (own, old): (&dyn KvRead, &ObjectRow),
    (new, found): (&dyn KvRead, &ObjectRow),
    earliest_ms: u64,
) -> Result<bool> {
    let fields = constant(own, old)?;
    if fields != constant(new, found)? {
        return Ok(false);
    }
    recode::keeps_swaps_of_version(own, new, &fields.extents, Timestamp::from_millis(earliest_ms))
}

/// The fields of a version that no command changes, with all its extents.
fn constant(kv: &dyn KvRead, row: &ObjectRow) -> Result<ObjectRow> {
    let (_, extents) = extents_from(kv, row, 0, usize::MAX)?;
    Ok(ObjectRow {
        extents,
        content: Bytes::new(),
        s3: Some(row.s3.clone().unwrap_or_default().into_constant()),
        replaced_ms: 0,
        deleted_ms: 0,
        left_ms: 0,
        deleted_by: 0,
        decided_ms: 0,
        stay: None,
        ..row.clone()
    })
}

fn purges_early(safeguards: wire::Safeguards) -> bool {
    safeguards.on_full_disks() != wire::OnFullDisks::RefuseWrites
}

/// [`signed_changes`] checks the signatures of these orders.
fn ordered_purges(state: &SiteLayer) -> BTreeMap<&str, u64> {
    let mut ordered = BTreeMap::new();
    for request in state.requests().values().filter(|request| request.is_proof()) {
        if let Change::PurgeDeleted(purge) = &request.change {
            let until_ms = ordered.entry(purge.tenant.as_str()).or_default();
            *until_ms = purge.until_ms.max(*until_ms);
        }
    }
    ordered
}

fn buckets_by_name(state: &SiteLayer) -> BTreeMap<Bytes, Vec<BucketId>> {
    let mut buckets = BTreeMap::<_, Vec<_>>::new();
    for (id, (tenant, name)) in state.bucket_rows().keys().filter_map(|id| Some((*id, state.names_of(*id)?)))
    {
        buckets.entry(t::deleted_of(tenant, name)).or_default().push(id);
    }
    buckets
}

fn changed_requests<'a>(
    own: &'a SiteLayer,
    new: &'a SiteLayer,
) -> impl Iterator<Item = (&'a proto::CommandId, &'a Request)> {
    new.requests().iter().filter(|(id, request)| own.requests().get(id) != Some(request))
}

/// The weakest settings that signed changes allow between the two states, and the time that they release, if any does.
fn signed_changes(
    own: &SiteLayer,
    new: &SiteLayer,
    then: Timestamp,
) -> Result<(wire::Safeguards, Option<u64>)> {
    let is_kept =
        |(id, request): (_, &Request)| !request.is_proof() || new.requests().get(id) == Some(request);
    require(own.requests().iter().all(is_kept), "it forgets a signed change")?;
    let mut done: Vec<_> = changed_requests(own, new).filter(|(_, request)| request.is_proof()).collect();
    done.sort_by_key(|(_, request)| request.signed.done_index);
    let (mut weakest, mut released_ms) = (own.safeguards(), None::<u64>);
    for (id, Request { change, signed }) in done {
        let is_signed = own.operators(&signed.signatures, then).len() >= change.signatures_needed(weakest);
        require(is_signed && then <= ChangeRequest::lapses(*id), format!("it lacks signatures to {change}"))?;
        match change {
            Change::NeedsTwoPersons(is_on) => weakest.needs_two_persons &= is_on,
            Change::NeedsGrants(is_on) => weakest.needs_grants &= is_on,
            Change::GraceMs(ms) => weakest.grace_ms = weakest.grace_ms.min(*ms),
            Change::OnFullDisks(choice) if !purges_early(weakest) => weakest.on_full_disks = *choice,
            Change::ReleaseTimeMs(ms) => released_ms = Some(released_ms.unwrap_or(0).saturating_add(*ms)),
            _ => {}
        }
    }
    Ok((weakest, released_ms))
}

fn check_time(own: &SiteLayer, new: &SiteLayer, released_ms: Option<u64>, back: &Return) -> Result<()> {
    let (before, after) = (own.protection(), new.protection());
    let is_witnessed =
        after.time == before.time || after.time.as_ref().is_some_and(|time| is_signed(own, time));
    let now = new.cluster_time();
    require(
        is_witnessed && new.limit_time(now) == now && back.earliest <= now,
        format!("no second server has signed its time, {now}"),
    )?;
    let is_old_jump = after.undoable_ms <= before.undoable_ms && after.jumped_to_ms <= before.jumped_to_ms;
    require(
        after.undoable_ms <= after.held_back_ms
            && (is_old_jump || new.settled_time() >= back.earliest)
            && (after.set_back_to_ms == 0 || back.allowed_ms.contains(&after.set_back_to_ms)),
        "it lets time go back without signatures",
    )?;
    let held_ms = before.held_back_ms.saturating_sub(released_ms.unwrap_or(0)).saturating_sub(back.undone_ms);
    let is_held = after.held_back_ms >= held_ms
        && (released_ms.is_some() || after.has_several_witnesses >= before.has_several_witnesses);
    let latest_ms = now.as_millis().saturating_sub(held_ms);
    require(
        is_held && after.retention_ms_min <= latest_ms.max(before.retention_ms_min),
        "it releases time without signatures",
    )?;
    let is_proven = |full: &wire::Witnessed| own.proven_full_ms(&full.testimonies) >= Some(full.time_ms);
    require(
        after.full == before.full || after.full.as_ref().is_some_and(is_proven),
        "it has no proof that space was short",
    )
}
