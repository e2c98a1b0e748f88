//! The next work of a node, read from the tables each time. No record says which node works on what.
//!
//! The disks of a node share a page, so that blocked work of one disk does not keep the other disks waiting.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use env::{KeyRange, KvRead, Order, Row, StorageError, Table};
use placement::{Group, Health, Slot, SlotState, slot_bit};
use proto::limits::{WAITING_MAX, WORK_PAGE_MAX};
use proto::{DiskId, ExtentId, GroupId, NodeId, SlotIndex, wire};

use crate::db::error::{Result, corrupt};
use crate::db::pages::page_limit;
use crate::db::tables as t;
use crate::db::tx::{decode, row};
use crate::map::moves::to_placement_with_kept;
use crate::map::work::batching::Batching;
use crate::map::{MapLayer, known_node, wrong_map};

/// The most incomplete extents of a group that [`misses_for_good`] checks.
const CHECKED_EXTENTS_MAX: usize = 4096;
/// Drops of one disk that a request passes over because a voter is absent. They pile up for as long as it is, and the node asks
/// with each heartbeat. The groups take turns, so that later requests find the other drops.
const HELD_BACK_MAX: usize = 256;

/// The bounds of the search for a node's work. They concern only the leader's answers, so servers may differ in them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SearchLimits {
    /// Rows of one group that one search reads. The limit keeps a group whose work is for other nodes from delaying the other groups.
    /// The next search continues behind these rows.
    pub rows_per_group: usize,
    /// Rows that are read from the store at once.
    pub rows_per_scan: usize,
}

impl Default for SearchLimits {
    fn default() -> Self {
        Self { rows_per_group: 4096, rows_per_scan: 256 }
    }
}

/// Whether all voters can confirm drops now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attendance {
    /// They can.
    AllVoters,
    /// Nodes cannot drop the extents of recodings. Offers of them would only keep other drops off the page.
    VoterAbsent,
}

/// The places at which searches stopped among rows that are the work of other disks, such as a disk that is down and leaves its
/// deletions undone, or among drops that wait for a voter. It does no harm to lose them: the searches then start over.
#[derive(Clone, Debug, Default)]
pub struct Cursors {
    limits: SearchLimits,
    rows: BTreeMap<Queue, Bytes>,
    /// By disk: the group with which requests begin since one has reached [`HELD_BACK_MAX`].
    groups: BTreeMap<DiskId, GroupId>,
}

/// Work that a node postpones: extents, or whole slots when the extent is empty.
type Waiting = BTreeSet<(DiskId, GroupId, Bytes)>;

/// One kind of work of a disk in a group.
type Queue = (Table, DiskId, GroupId);

impl Cursors {
    /// Cursors for searches that begin with the first rows, and have these limits.
    pub fn new(limits: SearchLimits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// True when no search stopped early.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.groups.is_empty()
    }

    fn forget_done(&mut self, state: &MapLayer) {
        let drops = |disk, group| state.work().drops(disk).any(|(other, _)| other == group);
        self.rows.retain(|(table, disk, group), _| match *table {
            t::GARBAGE => drops(*disk, *group),
            _ => state.work().misses(*disk, *group),
        });
        self.groups.retain(|disk, _| state.work().drops(*disk).next().is_some());
    }
}

/// Whether [`assign_work`] may have work for the node, by the data in memory. The answer may be yes for work that has to wait.
pub fn has_work(state: &MapLayer, node: NodeId) -> bool {
    let mut disks = working_disks(state, node);
    disks.any(|disk| state.work().has_any(disk))
}

/// The next work for the node's healthy disks, at most `limit` pieces (0: as many as fit a reply).
///
/// Extents to fill come first, then slots to rebuild, then extents to drop. Each kind leaves room for the other kinds, and each
/// disk for the other disks. Repairs are sorted by the number of failures that their group still tolerates, the lowest first.
///
/// `cursors` are those of the node's previous request. The reply leaves out work that the node postpones, slots whose move is
/// paused, drops of whole slots whose new disk is not whole yet, and drops that `batching` or `attendance` holds back.
///
/// Fills without `k` readable slots come behind the other fills and the rebuilds of all disks. They succeed only where a shard
/// was taken for lost and is whole all the same.
///
/// # Errors
///
/// `StaleNode` when there is no such node; those of the store.
pub fn assign_work(
    state: &MapLayer,
    kv: &dyn KvRead,
    request: &wire::TakeWork,
    cursors: &mut Cursors,
    batching: Batching,
    attendance: Attendance,
) -> Result<wire::TakeWorkReply> {
    let node = NodeId(request.node);
    known_node(state, node)?;
    cursors.forget_done(state);
    let limit = page_limit(request.limit, WORK_PAGE_MAX);
    let key = |work: &wire::WaitingWork| (DiskId(work.disk), GroupId(work.group), work.extent.clone());
    let waiting: Waiting = request.waiting.iter().take(WAITING_MAX).map(key).collect();
    let mut reply = wire::TakeWorkReply::default();
    let work = state.work();
    let filling = least_first(state, node, |disk| work.fills(disk).map(|(_, count)| count).sum());
    let mut without_sources = BTreeMap::new();
    share_out(filling.clone(), limit.div_ceil(2), &mut reply.fills, |disk, limit, fills| {
        without_sources.insert(disk, take_fills(state, kv, disk, limit, (cursors, &waiting), fills)?);
        Ok(())
    })?;
    let disks = least_first(state, node, |disk| work.rebuilds(disk).map(|_| 1_u64).sum());
    let left = limit.saturating_sub(reply.fills.len());
    share_out(disks, left.div_ceil(2), &mut reply.rebuilds, |disk, limit, rebuilds| {
        take_rebuilds(state, kv, disk, limit, &waiting, rebuilds)
    })?;
    let left = limit.saturating_sub(reply.rebuilds.len());
    share_out(filling, left.div_ceil(2), &mut reply.fills, |disk, limit, fills| {
        let room = limit.saturating_sub(fills.len());
        fills.extend(without_sources.remove(&disk).into_iter().flatten().take(room));
        Ok(())
    })?;
    let due = |disk| work.drops(disk).filter(|(group, count)| batching.is_due(*group, *count));
    let disks = least_first(state, node, |disk| due(disk).map(|(_, count)| count).sum());
    let left = left.saturating_sub(reply.fills.len());
    share_out(disks, left, &mut reply.drops, |disk, limit, drops| {
        take_drops(state, kv, disk, due(disk), limit, (cursors, attendance), drops)
    })?;
    Ok(reply)
}

/// The node's disks that have work, those with the least work first.
fn least_first(state: &MapLayer, node: NodeId, amount: impl Fn(DiskId) -> u64) -> Vec<DiskId> {
    let amounts = working_disks(state, node).map(|disk| (amount(disk), disk));
    let mut disks: Vec<(u64, DiskId)> = amounts.filter(|(amount, _)| *amount > 0).collect();
    disks.sort_unstable();
    disks.into_iter().map(|(_, disk)| disk).collect()
}

/// Lets each disk add work to the page, up to its share of `limit`. `take` gets the length that the page may have after its call.
/// The disks that follow share the room that a disk does not need.
fn share_out<T>(
    disks: Vec<DiskId>,
    limit: usize,
    page: &mut Vec<T>,
    mut take: impl FnMut(DiskId, usize, &mut Vec<T>) -> Result<()>,
) -> Result<()> {
    let mut sharers = disks.len();
    for disk in disks {
        let left = limit.saturating_sub(page.len());
        if left > 0 {
            take(disk, page.len().saturating_add(left.div_ceil(sharers)), page)?;
        }
        sharers = sharers.saturating_sub(1).max(1);
    }
    Ok(())
}

/// The node's disks that can work. The node itself is up, since it sent the request, but a failed disk cannot work.
fn working_disks(state: &MapLayer, node: NodeId) -> impl Iterator<Item = DiskId> {
    state.map().disks_of(node).filter(|disk| disk.health != Health::Down).map(|disk| disk.id)
}

/// Adds the fills that have enough sources to `fills`. Returns those that have not.
fn take_fills(
    state: &MapLayer,
    kv: &dyn KvRead,
    disk: DiskId,
    limit: usize,
    (cursors, waiting): (&mut Cursors, &Waiting),
    fills: &mut Vec<wire::FillExtent>,
) -> Result<Vec<wire::FillExtent>> {
    let mut without_sources = Vec::new();
    let mut groups = Vec::new();
    for (id, count) in state.work().fills(disk) {
        // Groups that cannot be read come last.
        groups.push((spare(state, group_of(state, id)?).unwrap_or(usize::MAX), id, count));
    }
    groups.sort_unstable();
    for (_, id, count) in groups {
        if fills.len() >= limit {
            break;
        }
        let group = group_of(state, id)?;
        let Some((index, _)) = group.slot_on(disk) else { continue };
        let readable = readable(state, group);
        let profile = state.map().profiles().get(&group.profile);
        let placement = to_placement_with_kept(state, kv, group)?;
        let mut search = Search::new(kv, cursors, (t::INCOMPLETE, disk, id), count);
        while let Some((key, value)) = search.next()? {
            let missing = t::mask_of(&value)?;
            if missing & slot_bit(index) == 0 {
                continue;
            }
            search.found();
            let (_, extent) = t::extent_of(&key)?;
            if waiting.contains(&(disk, id, extent.to_wire())) {
                continue;
            }
            let can_make = profile.is_some_and(|profile| profile.can_make(readable & !missing, index));
            let kind = if can_make { &mut *fills } else { &mut without_sources };
            if kind.len() >= limit {
                continue;
            }
            let row: Option<wire::ExtentRow> = row(kv, t::EXTENTS, &key)?;
            let row = row.ok_or_else(|| corrupt(format!("incomplete extent {extent} has no row")))?;
            kind.push(wire::FillExtent {
                placement: Some(placement.clone()),
                extent: extent.to_wire(),
                length: row.length,
                slot: index.0.into(),
                missing,
            });
            if fills.len() >= limit {
                break;
            }
        }
    }
    Ok(without_sources)
}

/// The number of further slots that the group may lose now. Slots that only single extents miss are not counted as lost. `None`
/// when the group cannot be read.
pub fn spare(state: &MapLayer, group: &Group) -> Option<usize> {
    let profile = state.map().profiles().get(&group.profile)?;
    let readable = readable(state, group);
    let count = usize::try_from(readable.count_ones()).unwrap_or_default();
    match count.checked_sub(profile.slots_needed()) {
        // With local groups, fewer slots may be enough.
        None => profile.can_read(readable).then_some(0),
        spare => spare,
    }
}

/// Slots whose shards can be read now, apart from shards that are recorded as missing. For a slot that moves, the source has the
/// shards from before the move, and only the new disk has later ones. So both disks have to be up.
pub(crate) fn readable(state: &MapLayer, group: &Group) -> u32 {
    let up = |disk: DiskId| state.map().disk_health(disk) != Health::Down;
    let has_all = |slot: &Slot| match slot.state {
        SlotState::Whole => up(slot.disk),
        SlotState::Rebuilding { source } => up(slot.disk) && source.is_some_and(up),
    };
    group.indexed_slots().filter(|(_, slot)| has_all(slot)).map(|(index, _)| slot_bit(index)).sum()
}

/// Whether every extent has enough shards on disks that are not down. A slot that some extent misses counts for no extent. A
/// group without extents has nothing to reconstruct.
///
/// # Errors
///
/// Those of the store.
pub fn can_be_made(state: &MapLayer, kv: &dyn KvRead, group: &Group) -> Result<bool, StorageError> {
    let Some(profile) = state.map().profiles().get(&group.profile) else { return Ok(false) };
    let readable = readable(state, group);
    let missing = group.indexed_slots().filter(|(_, slot)| state.work().misses(slot.disk, group.id));
    if profile.can_read(readable & !missing.map(|(index, _)| slot_bit(index)).sum::<u32>()) {
        return Ok(true);
    }
    let any = kv.scan(t::EXTENTS, &t::rows_of(group.id.0), Order::Ascending, 1)?;
    Ok(any.is_empty())
}

/// Whether an extent misses the slot and cannot be reconstructed from the slots that are in reach. Then a former disk may have
/// the last copy of its shard. The answer is also yes when there are too many extents to check.
pub(crate) fn misses_for_good(
    state: &MapLayer,
    kv: &dyn KvRead,
    group: &Group,
    index: SlotIndex,
) -> Result<bool, StorageError> {
    if !group.slot(index).is_ok_and(|slot| state.work().misses(slot.disk, group.id)) {
        return Ok(false);
    }
    let Some(profile) = state.map().profiles().get(&group.profile) else { return Ok(true) };
    let readable = readable(state, group);
    let rows = kv.scan(t::INCOMPLETE, &t::rows_of(group.id.0), Order::Ascending, CHECKED_EXTENTS_MAX)?;
    let mut found = rows.len() == CHECKED_EXTENTS_MAX;
    for (_, value) in &rows {
        let missing = t::mask_of(value)?;
        found |= missing & slot_bit(index) != 0 && !profile.can_make(readable & !missing, index);
    }
    Ok(found)
}

fn take_rebuilds(
    state: &MapLayer,
    kv: &dyn KvRead,
    disk: DiskId,
    limit: usize,
    waiting: &Waiting,
    rebuilds: &mut Vec<wire::RebuildSlot>,
) -> Result<()> {
    let mut groups = Vec::new();
    for id in state.work().rebuilds(disk) {
        let group = group_of(state, id)?;
        if waiting.contains(&(disk, id, Bytes::new()))
            || group.slots.iter().any(|slot| slot.disk == disk && state.is_paused(slot))
        {
            continue;
        }
        // Slots that must be reconstructed come before slots that are only copied.
        let has_source = group.slots.iter().any(|slot| slot.disk == disk && slot.source().is_some());
        groups.push((spare(state, group).unwrap_or(usize::MAX), has_source, id));
    }
    groups.sort_unstable();
    for (_, _, id) in groups {
        if rebuilds.len() >= limit {
            return Ok(());
        }
        let group = group_of(state, id)?;
        let Some((index, slot)) = group.slot_on(disk) else { continue };
        let mut placement = to_placement_with_kept(state, kv, group)?;
        if let Some(place) = placement.places.get_mut(usize::from(index.0)) {
            place.task = slot.task.map_or(0, |task| task.0);
        }
        rebuilds.push(wire::RebuildSlot { placement: Some(placement), slot: index.0.into() });
    }
    Ok(())
}

fn take_drops(
    state: &MapLayer,
    kv: &dyn KvRead,
    disk: DiskId,
    groups: impl Iterator<Item = (GroupId, u64)>,
    limit: usize,
    (cursors, attendance): (&mut Cursors, Attendance),
    drops: &mut Vec<wire::DropExtent>,
) -> Result<()> {
    let mut groups = Vec::from_iter(groups);
    if let Some(first) = cursors.groups.get(&disk) {
        let passed = groups.partition_point(|(id, _)| id < first);
        groups.rotate_left(passed);
    }
    let mut held_back = 0;
    for (place, (id, count)) in groups.into_iter().enumerate() {
        if drops.len() >= limit {
            break;
        }
        let mut search = Search::new(kv, cursors, (t::GARBAGE, disk, id), count);
        while drops.len() < limit
            && let Some((key, value)) = search.next()?
        {
            let (group, extent) = t::extent_of(&key)?;
            let row: wire::GarbageRow = decode(t::GARBAGE, value)?;
            let whole = extent == t::WHOLE_SLOT;
            for slot in row.slots.iter().filter(|slot| slot.disk == disk.0) {
                search.found();
                let index = wire::slot_index(slot.slot).map_err(wrong_map)?;
                if whole && !state.may_drop_slot(kv, group, index)? || state.may_become_successor(extent) {
                    continue;
                }
                if attendance == Attendance::VoterAbsent && needs_all_voters(state, kv, &key, extent)? {
                    held_back += 1;
                    continue;
                }
                drops.push(wire::DropExtent {
                    group: group.0,
                    extent: if whole { Bytes::new() } else { extent.to_wire() },
                    slot: slot.slot,
                    disk: disk.0,
                    epoch: if whole { group_of(state, group)?.epoch.0 } else { 0 },
                });
            }
            if held_back >= HELD_BACK_MAX {
                search.stop_at(key);
                break;
            }
        }
        if held_back >= HELD_BACK_MAX {
            // A group that has got only the rest of this request comes first in the next one.
            let next = if place == 0 { GroupId(id.0.saturating_add(1)) } else { id };
            cursors.groups.insert(disk, next);
            break;
        }
    }
    drops.truncate(limit);
    Ok(())
}

/// Whether the garbage with this key is a new or a released extent of a recoding.
fn needs_all_voters(state: &MapLayer, kv: &dyn KvRead, key: &[u8], extent: ExtentId) -> Result<bool> {
    Ok(extent.is_of_recoding() || state.forwarding(kv, key)?.is_some())
}

fn group_of(state: &MapLayer, group: GroupId) -> Result<&Group, StorageError> {
    state.map().groups().get(&group).ok_or_else(|| corrupt(format!("group {group} is unknown")))
}

/// Reads the rows of a group from the place where the last search stopped, and continues with the rows before that place. The
/// search ends when it has found as many rows as memory counts, or has read too many.
struct Search<'a> {
    kv: &'a dyn KvRead,
    cursors: &'a mut Cursors,
    place: Queue,
    range: KeyRange,
    /// The range to read after the current one: the rows before the cursor.
    around: Option<KeyRange>,
    rows: std::vec::IntoIter<Row>,
    left_to_find: u64,
    left_to_read: usize,
}

impl<'a> Search<'a> {
    fn new(kv: &'a dyn KvRead, cursors: &'a mut Cursors, place: Queue, count: u64) -> Self {
        let all = t::rows_of(place.2.0);
        let (range, around) = match cursors.rows.get(&place) {
            None => (all, None),
            Some(last) => {
                let behind = all.clone().after(last);
                let end = Some(behind.start.clone());
                (behind, Some(KeyRange { end, ..all }))
            }
        };
        let left_to_read = cursors.limits.rows_per_group;
        Self {
            kv,
            cursors,
            place,
            range,
            around,
            rows: Vec::new().into_iter(),
            left_to_find: count,
            left_to_read,
        }
    }

    fn found(&mut self) {
        self.left_to_find = self.left_to_find.saturating_sub(1);
    }

    /// Lets the next search begin behind this row.
    fn stop_at(&mut self, key: Bytes) {
        self.cursors.rows.insert(self.place, key);
    }

    /// The next row. As long as searches find all their rows, they begin at the same place, so unfinished work is found again.
    fn next(&mut self) -> Result<Option<Row>, StorageError> {
        if self.left_to_find == 0 || self.left_to_read == 0 {
            return Ok(None);
        }
        if self.rows.as_slice().is_empty() {
            self.read()?;
        }
        self.left_to_read -= 1;
        let row = self.rows.next();
        if self.left_to_read == 0
            && let Some((last, _)) = &row
        {
            self.stop_at(last.clone());
        }
        Ok(row)
    }

    fn read(&mut self) -> Result<(), StorageError> {
        loop {
            let rows = self.kv.scan(
                self.place.0,
                &self.range,
                Order::Ascending,
                self.cursors.limits.rows_per_scan,
            )?;
            if let Some((last, _)) = rows.last() {
                self.range = std::mem::take(&mut self.range).after(last);
                self.rows = rows.into_iter();
                return Ok(());
            }
            match self.around.take() {
                Some(around) => self.range = around,
                None => return Ok(()),
            }
        }
    }
}
