//! What the checker remembers of each extent: its acknowledged shards, and the rows that it has had.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;
use env::{KvRead, Order};
use guards::{Answer, ExtentView, Row, Rules, Slots, Verdict};
use meta::state::db::tables;
use placement::{Group, slot_bit};
use proto::prost::Message;
use proto::wire::request::Call;
use proto::{ExtentId, GroupId, ShardName, SlotIndex, StripeIndex, wire};

use super::log::{Log, OF_EXTENTS, group_in, stripes_of};
use crate::model::Checked;

/// The name of an extent, or of all extents of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ExtentKey {
    pub(super) group: GroupId,
    pub(super) id: ExtentId,
}

impl ExtentKey {
    /// All extents of a group. The garbage has the slots that have moved away under this key.
    pub(super) fn whole(group: GroupId) -> Self {
        Self { group, id: ExtentId(0) }
    }

    pub(super) fn is_whole(self) -> bool {
        self == Self::whole(self.group)
    }

    pub(super) fn of(shard: ShardName) -> Self {
        Self { group: shard.group, id: shard.extent }
    }

    /// An empty id stands for all extents.
    pub(super) fn of_wire(group: u32, id: &[u8]) -> Checked<Self> {
        let group = GroupId(group);
        Ok(if id.is_empty() { Self::whole(group) } else { Self { group, id: ExtentId::from_wire(id)? } })
    }

    pub(super) fn of_row(key: &[u8]) -> Checked<Self> {
        let (group, id) = tables::extent_of(key)?;
        Ok(Self { group, id })
    }

    pub(super) fn to_row(self) -> Bytes {
        tables::extent_key(self.group, self.id)
    }

    /// Whether a message names this extent.
    pub(super) fn is(self, group: u32, id: &[u8]) -> bool {
        Self::of_wire(group, id).is_ok_and(|named| named == self)
    }
}

impl fmt::Display for ExtentKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.is_whole() {
            write!(f, "extent {} of ", self.id)?;
        }
        write!(f, "group {}", self.group)
    }
}

/// The rows of an extent in one state. The second part is the forwarding row of a released extent.
type Rows = (Row, Option<Bytes>);

#[derive(Default)]
struct Life {
    /// The acknowledged shards, each with its disk.
    written: BTreeSet<(u32, SlotIndex, StripeIndex)>,
    /// The hint that the writer has sent with each stripe.
    hints: BTreeMap<StripeIndex, Bytes>,
    /// A voter that lags may answer from any of these. The time before the commit is not among them: its lease had not ended.
    past: Vec<Rows>,
    /// The number of stripes, from the commit on.
    stripes: Option<u32>,
    /// A misbehaving client has written or committed the extent, so its shards may be wrong or absent.
    is_distrusted: bool,
}

/// The lives of all extents of a run.
#[derive(Default)]
pub(super) struct Extents(BTreeMap<ExtentKey, Life>);

impl Extents {
    /// Records an acknowledged shard. Returns whether it is the extent's first one in this slot of the disk.
    pub(super) fn note_write(&mut self, disk: u32, shard: ShardName, hint: &Bytes) -> bool {
        let Life { written, hints, .. } = self.0.entry(ExtentKey::of(shard)).or_default();
        hints.insert(shard.stripe, hint.clone());
        let of_slot = (disk, shard.slot, StripeIndex(0))..=(disk, shard.slot, StripeIndex(u32::MAX));
        let is_first = written.range(of_slot).next().is_none();
        written.insert((disk, shard.slot, shard.stripe));
        is_first
    }

    /// Records the extents in a request of a misbehaving client.
    pub(super) fn distrust(&mut self, call: &Call) {
        let named = match call {
            Call::WriteShard(write) => Vec::from_iter(write.shard.iter().map(|it| (it.group, &it.extent))),
            Call::CommitObject(commit) => Vec::from_iter(commit.extents.iter().map(|it| (it.group, &it.id))),
            _ => Vec::new(),
        };
        for key in named.into_iter().filter_map(|(group, id)| ExtentKey::of_wire(group, id).ok()) {
            self.0.entry(key).or_default().is_distrusted = true;
        }
    }

    pub(super) fn is_distrusted(&self, key: ExtentKey) -> bool {
        self.0.get(&key).is_some_and(|life| life.is_distrusted)
    }

    /// Whether the judge has seen the extent written or stored. Others may have been freed during the founding, before it began.
    pub(super) fn is_followed(&self, key: ExtentKey) -> bool {
        self.0.get(&key).is_some_and(|life| life.stripes.is_some() || !life.written.is_empty())
    }

    /// The hint of a stripe. `None` unless only honest writers were seen.
    pub(super) fn hint(&self, key: ExtentKey, stripe: StripeIndex) -> Option<&Bytes> {
        self.0.get(&key).filter(|life| !life.is_distrusted)?.hints.get(&stripe)
    }

    /// The number of stripes of an extent that is or was stored.
    pub(super) fn stripes(&self, key: ExtentKey) -> Option<u32> {
        self.0.get(&key)?.stripes
    }

    /// The slots whose present disks have acknowledged all stripes. `None` unless only honest writers were seen.
    pub(super) fn written(&self, key: ExtentKey, group: &Group, stripes: u32) -> Option<Slots> {
        let life = self.0.get(&key).filter(|life| !life.is_distrusted)?;
        let mut written = 0;
        for (index, slot) in group.indexed_slots() {
            if (0..stripes).all(|stripe| life.written.contains(&(slot.disk.0, index, StripeIndex(stripe)))) {
                written |= slot_bit(index);
            }
        }
        Some(Slots(written))
    }

    /// Adds the present rows of an extent to its past.
    pub(super) fn remember(&mut self, log: &Log, key: ExtentKey) -> Checked {
        let rows = rows_of(log, key)?;
        if key.is_whole() || rows == (Row::Absent, None) {
            return Ok(());
        }
        let life = self.0.entry(key).or_default();
        if let Some(row) = log.row::<wire::ExtentRow>(tables::EXTENTS, key)? {
            life.stripes = Some(stripes_of(group_in(log.machine.map(), key.group)?.1, row.length));
        }
        if !life.past.contains(&rows) {
            life.past.push(rows);
        }
        Ok(())
    }

    pub(super) fn remember_all(&mut self, log: &Log) -> Checked {
        for table in OF_EXTENTS {
            for (key, _) in log.rows.scan(table, &tables::whole_table(), Order::Ascending, usize::MAX)? {
                self.remember(log, ExtentKey::of_row(&key)?)?;
            }
        }
        Ok(())
    }

    /// The model's answers about an extent in all earlier states of the log.
    pub(super) fn past_answers(&self, rules: Rules, log: &Log, key: ExtentKey) -> Vec<Answer<Bytes>> {
        let past = self.0.get(&key).into_iter().flat_map(|life| &life.past);
        past.filter_map(|rows| rules.answer(view(log, key, rows.clone())).ok()).collect()
    }
}

/// The model's answer about an extent in the present state.
pub(super) fn present_answer(rules: Rules, log: &Log, key: ExtentKey) -> Checked<Verdict<Answer<Bytes>>> {
    Ok(rules.answer(view(log, key, rows_of(log, key)?)))
}

pub(super) fn row_of(log: &Log, key: ExtentKey) -> Checked<Row> {
    let key = key.to_row();
    Ok(if log.rows.get(tables::EXTENTS, &key)?.is_some() {
        Row::Stored
    } else if log.rows.get(tables::GARBAGE, &key)?.is_some() {
        Row::Garbage
    } else {
        Row::Absent
    })
}

fn rows_of(log: &Log, key: ExtentKey) -> Checked<Rows> {
    let released = match log.rows.get(tables::RECODED, &key.to_row())? {
        Some(row) if !wire::ForwardingRow::decode(row.clone())?.keeps_old => Some(row),
        _ => None,
    };
    Ok((row_of(log, key)?, released))
}

fn view(log: &Log, key: ExtentKey, (row, released_for): Rows) -> ExtentView<Bytes> {
    let is_lease_over = log.is_lease_over_for_good(key.id);
    ExtentView { row, is_successor: key.id.is_of_recoding(), is_lease_over, released_for }
}
