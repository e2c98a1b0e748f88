//! The actual state of the cluster: the metadata of the server with the latest applied entry, and the shards on the
//! disks. The oracle reads the stores and disks directly, without requests to the servers.
//!
//! The contents of a disk are those that its node would find after a restart. The oracle uses the present index and the
//! later part of the log or, if the index is lost, the log alone.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::{AlignedBuf, Disk, DiskFile, FileName, Kv, KvRead, Monotonic, Order, Priority, Read, StorageError};
use meta::raft::{encoding, inspect};
use meta::state::db::tables;
use meta::state::features::expiry::Search;
use meta::state::{MetaState, Pending};
use placement::{AdminState, Group, SlotState};
use proto::limits::GRANT_MS;
use proto::prost::Message;
use proto::wire::entry::Payload;
use proto::{
    DiskId, DiskUuid, ExtentId, GroupId, NodeId, ShardName, SlotIndex, StripeIndex, Timestamp, wire,
};
use simhost::DiskDevice;
use simhost::disk::ForensicDisk;
use simhost::kv::{ForensicKv, ScratchKv};
use store::LogDamage;
use store::offline::{Inventory, RecordPlace, open, open_with};

use crate::world::cluster::{Cluster, MetaHost, NodeHost, index_of};
use crate::world::logs::quietly;
use crate::world::process::lock;
use crate::world::unrepaired_damage::UnrepairedDamage;
use crate::world::verdict::{Kind, WRECKS};

/// The unit of reads.
const PAGE_BYTES: u64 = 4096;

/// The rows of one metadata server.
pub struct Rows {
    /// The server.
    pub meta: Arc<MetaHost>,
    /// The last entry applied.
    pub applied: u64,
    /// The store.
    pub kv: ForensicKv,
}

/// The metadata of one metadata server.
pub struct Metadata {
    /// The stored rows.
    pub rows: Rows,
    /// The state that was loaded from the rows.
    pub machine: MetaState,
}

/// A committed extent.
#[derive(Clone, Debug)]
pub struct Committed {
    /// The present state of its group.
    pub group: Group,
    /// The id of the extent.
    pub id: ExtentId,
    /// Number of the object's bytes in the extent.
    pub length: u64,
    /// Slots that still miss shards of the extent, as a bit mask.
    pub missing: u32,
    /// The stored row of the extent.
    pub row: wire::ExtentRow,
}

impl Committed {
    /// Returns true if the slot's disk must have all its shards of the extent.
    pub fn is_promised(&self, slot: SlotIndex) -> bool {
        let whole =
            self.group.slots.get(usize::from(slot.0)).is_some_and(|slot| slot.state == SlotState::Whole);
        whole && self.missing & (1 << slot.0) == 0
    }
}

/// The rows of every metadata server with readable stores. The server with the latest applied entry is first.
pub fn rows(cluster: &Cluster) -> Vec<Rows> {
    let read = |meta: Arc<MetaHost>| {
        let kvs = meta.process.host().kvs();
        let root = kvs.forensic("raft")?;
        let kv = kvs.forensic(&inspect::state_store(&root).ok()?)?;
        let applied = inspect::applied(&kv).ok()??.index;
        Some(Rows { meta, applied, kv })
    };
    let mut all: Vec<Rows> = cluster.metas().into_iter().filter_map(read).collect();
    all.sort_by_key(|rows| (std::cmp::Reverse(rows.applied), rows.meta.id));
    all
}

impl Rows {
    /// Loads the state from the rows. `None` if the rows are invalid.
    pub fn load(self) -> Option<Metadata> {
        let machine = MetaState::load(&self.kv).ok()?;
        Some(Metadata { rows: self, machine })
    }
}

/// Whether a row is the account of a tenant. These rows share their table with the totals of the cluster.
pub(crate) fn is_account(table: env::Table, key: &[u8]) -> bool {
    table == tables::TOTALS && key != tables::totals_key()
}

/// The commands in at most `limit` entries of a log, from the index `first` on.
pub(crate) fn commands(raft: &impl KvRead, first: u64, limit: usize) -> Vec<wire::Command> {
    let entries = inspect::entries(raft, first, limit).unwrap_or_default();
    let command = |entry| match encoding::entry(entry).payload? {
        Payload::Command(bytes) => wire::Command::decode(bytes).ok(),
        _ => None,
    };
    entries.iter().filter_map(command).flat_map(wire::Command::into_commands).collect()
}

/// The commands of a whole search for the versions and uploads that have expired at `time`.
pub(crate) fn expired(rows: &dyn KvRead, time: Timestamp) -> Result<Vec<wire::Expire>, StorageError> {
    let (mut search, mut found) = (Search::default(), Vec::new());
    loop {
        found.extend(search.next(rows, time, Monotonic::default(), Duration::ZERO)?);
        if !search.is_under_way() {
            return Ok(found);
        }
    }
}

/// Returns true if the log of a server contains later entries than the last applied entry of `latest`.
pub fn has_more_in_logs(cluster: &Cluster, latest: &Metadata) -> bool {
    let goes_on = |meta: &Arc<MetaHost>| {
        let root = meta.process.host().kvs().forensic("raft")?;
        Some(!inspect::entries(&root, latest.rows.applied + 1, 1).ok()?.is_empty())
    };
    cluster.metas().iter().any(|meta| goes_on(meta).unwrap_or(false))
}

/// The metadata of the server with the latest applied entry. `None` before the cluster is bootstrapped.
pub fn latest(cluster: &Cluster) -> Option<Metadata> {
    rows(cluster).into_iter().find_map(Rows::load)
}

/// The [`latest`] metadata, for checks that fail without it.
pub(crate) fn metadata(cluster: &Cluster) -> Result<Metadata, &'static str> {
    latest(cluster).ok_or("no metadata can be read")
}

fn is_released(rows: &impl KvRead, group: GroupId, extent: ExtentId) -> bool {
    let get = |table| rows.get(table, &tables::extent_key(group, extent));
    matches!((get(tables::RECODED), get(tables::EXTENTS)), (Ok(Some(_)), Ok(None)))
}

impl Metadata {
    /// The version that belongs to the last applied command.
    pub fn last_version(&self) -> u64 {
        self.rows.applied.saturating_add(self.machine.totals().version_base)
    }

    /// All committed extents. Invalid rows are skipped here, because `meta::state::checks::verify` reports them.
    pub fn committed(&self) -> Vec<Committed> {
        let rows = self.rows.kv.scan(tables::EXTENTS, &tables::whole_table(), Order::Ascending, usize::MAX);
        rows.unwrap_or_default().into_iter().filter_map(|(key, value)| self.parse(&key, &value)).collect()
    }

    fn parse(&self, key: &[u8], value: &[u8]) -> Option<Committed> {
        let (group, id) = tables::extent_of(key).ok()?;
        let row = wire::ExtentRow::decode(value).ok()?;
        let group = self.machine.map().groups().get(&group)?.clone();
        Some(Committed { group, id, length: row.length, missing: row.missing, row })
    }

    /// Returns true if the extent can no longer be committed. Until then, its shards may be on disks without a commit.
    /// Grants of a leader whose clock was ahead end later.
    pub fn grant_is_over(&self, extent: ExtentId) -> bool {
        extent.granted().as_millis().saturating_add(GRANT_MS) < self.machine.orphan_time().as_millis()
    }

    /// Number of stripes of the extent.
    pub fn stripes(&self, extent: &Committed) -> u32 {
        self.stripe_layout(extent).map_or(0, |layout| layout.stripes())
    }

    /// Whether a recoding has given the extent a successor.
    pub(crate) fn is_recoded(&self, group: GroupId, extent: ExtentId) -> bool {
        matches!(self.rows.kv.get(tables::RECODED, &tables::extent_key(group, extent)), Ok(Some(_)))
    }

    /// Whether a recoding has released the shards of the extent.
    pub(crate) fn is_released(&self, group: GroupId, extent: ExtentId) -> bool {
        is_released(&self.rows.kv, group, extent)
    }

    /// The same, after this server has applied its whole log. A power loss takes the state back to its last flush.
    pub(crate) fn is_released_by_log(&self, group: GroupId, extent: ExtentId) -> bool {
        self.is_released(group, extent)
            || self.replayed().is_some_and(|rows| is_released(&rows, group, extent))
    }

    /// A copy of the rows, with the commands that are only in the log.
    fn replayed(&self) -> Option<ScratchKv> {
        let log = self.rows.meta.process.host().kvs().forensic("raft")?;
        let rows = self.rows.kv.scratch();
        let mut machine = self.machine.clone();
        for entry in inspect::entries(&log, self.rows.applied + 1, usize::MAX).ok()? {
            let index = entry.log_id.index;
            for (position, command) in commands(&log, index, 1).into_iter().enumerate() {
                let mut pending = Pending::new();
                machine.apply_within(&rows, index, position, command, &mut pending).ok()?;
                rows.write(pending.into_batch()).ok()?;
            }
        }
        Some(rows)
    }

    /// Returns true if these disks have enough shards of each stripe.
    pub fn is_decodable(&self, disks: &Disks, extent: &Committed) -> bool {
        let Some(profile) = self.machine.map().profiles().get(&extent.group.profile) else { return false };
        (0..self.stripes(extent)).all(|stripe| {
            let intact = disks.intact(self, extent, StripeIndex(stripe));
            profile.can_read(intact.iter().fold(0, |slots, slot| slots | 1 << slot.0))
        })
    }

    /// The layout of the extent's stripes. `None` if the profile is unknown.
    pub fn stripe_layout(&self, extent: &Committed) -> Option<codec::ExtentLayout> {
        let profile = self.machine.map().profiles().get(&extent.group.profile)?;
        let number = |count: usize| u32::try_from(count).ok();
        let geometry =
            codec::Geometry::new(number(profile.k())?, number(profile.m())?, profile.shard_bytes()).ok()?;
        let geometry = geometry.with_local_groups(profile.local_groups().to_wire()).ok()?;
        geometry.extent(extent.length).ok()
    }

    /// The retired disks.
    pub fn retired(&self) -> BTreeSet<DiskUuid> {
        let disks = self.machine.map().disks().values();
        disks.filter(|disk| disk.duty == AdminState::Retired).map(|disk| disk.uuid).collect()
    }

    /// The uuid of a disk in the map.
    pub fn disk_uuid(&self, disk: DiskId) -> Option<DiskUuid> {
        Some(self.machine.map().disks().get(&disk)?.uuid)
    }
}

/// The present disks of the cluster.
pub struct Disks {
    /// All formatted disks with their contents.
    pub by_uuid: BTreeMap<DiskUuid, Arc<Surveyed>>,
}

/// The contents of a disk.
#[derive(Clone)]
pub struct Surveyed {
    /// The node of the disk.
    pub node: NodeId,
    /// The rack of the node.
    pub rack: u32,
    /// The path at which the disk is mounted.
    pub path: String,
    /// The device of the disk.
    pub device: DiskDevice,
    /// The shards on the disk, with true for intact ones.
    pub shards: BTreeMap<ShardName, bool>,
    /// The places of the shards' records.
    pub places: BTreeMap<ShardName, RecordPlace>,
    /// The complete survey.
    pub survey: Inventory,
    /// The revision of the device, and the index. The survey holds until one of them changes.
    source: (u64, Option<ForensicKv>),
}

/// Reads all present disks without changing them, and without virtual time. No fault may keep a formatted disk from opening.
pub fn disks(cluster: &Cluster) -> Disks {
    let mut by_uuid = BTreeMap::new();
    for node in cluster.nodes() {
        for device in
            node.disks.iter().filter_map(|path| node.process.host().disk(path)).filter(|it| !it.is_gone())
        {
            let mut surveys = lock(&cluster.surveys);
            let last = surveys.iter().find(|last| last.device.is(&device));
            match look_at(&node, &device, last) {
                Ok(surveyed) => {
                    surveys.retain(|last| !last.device.is(&device));
                    surveys.push(surveyed.clone());
                    by_uuid.insert(surveyed.survey.superblock.uuid, surveyed);
                }
                Err(problem) if last.is_some() => {
                    let text = format!("node {} {} no longer opens: {problem}", node.id, device.path());
                    cluster.findings.report(&cluster.world, Kind::Correctness, WRECKS, text);
                }
                Err(_) => {}
            }
        }
    }
    Disks { by_uuid }
}

fn look_at(
    node: &NodeHost,
    device: &DiskDevice,
    last: Option<&Arc<Surveyed>>,
) -> Result<Arc<Surveyed>, String> {
    let source = (device.revision(), node.process.host().kvs().forensic(&index_of(device.path())));
    if let Some(last) = last.filter(|last| last.source == source) {
        return Ok(last.clone());
    }
    let survey = quietly(async {
        match &source.1 {
            Some(index) => open_with(device.forensic(), index.scratch()).await?.inventory().await,
            None => open(device.forensic()).await?.inventory().await,
        }
    });
    let survey = survey.ok_or("opening it does not end")?.map_err(|error| error.to_string())?;
    let shards = survey.shards.iter().map(|shard| (shard.name, shard.whole)).collect();
    let places = survey.shards.iter().map(|shard| (shard.name, shard.place.clone())).collect();
    let path = device.path().to_owned();
    let device = device.clone();
    Ok(Arc::new(Surveyed { node: node.id, rack: node.rack, path, device, shards, places, survey, source }))
}

/// Reads bytes of a file, without the code of a node.
pub fn read(disk: &ForensicDisk, file: &FileName, range: Range<u64>) -> Option<Bytes> {
    let offset = range.start / PAGE_BYTES * PAGE_BYTES;
    let within = |position: u64| usize::try_from(position - offset).ok();
    let buf = AlignedBuf::zeroed(within(range.end.next_multiple_of(PAGE_BYTES))?);
    let reading = async {
        let file = disk.open(file).await.ok()?;
        file.read(vec![Read { offset, buf }], Priority::Scrub).await.pop()?.ok()
    };
    let pages = quietly(reading)??;
    pages.as_slice().get(within(range.start)?..within(range.end)?).map(Bytes::copy_from_slice)
}

/// The shards that a node would find on its disk without an index, and the damage that `clusterctl offline check` would
/// report. `None` if the disk cannot be read.
pub fn without_index(
    node: &NodeHost,
    path: &str,
) -> Option<(BTreeMap<ShardName, RecordPlace>, Vec<LogDamage>)> {
    let device = node.process.host().disk(path)?;
    let (listed, damage) = quietly(async {
        let store = open(device.forensic()).await.ok()?;
        Some((store.listed().await.ok()?, store.log_damage(|| {}).await.ok()?))
    })??;
    Some((listed.into_iter().map(|(stat, place)| (stat.name, place)).collect(), damage))
}

impl Disks {
    /// Removes damage that was repaired. Endangered shards that have moved are no longer in danger.
    pub fn forget_repaired(&self, damage: &mut UnrepairedDamage) {
        let UnrepairedDamage { damaged, endangered, .. } = damage;
        endangered.retain(|(disk, shard), place| {
            let Some(there) = self.by_uuid.get(disk) else { return true };
            if there.shards.get(shard) != Some(&true) {
                damaged.insert((*disk, *shard));
                return false;
            }
            there.places.get(shard) == Some(place)
        });
        damaged.retain(|(disk, shard)| {
            self.by_uuid.get(disk).is_none_or(|disk| disk.shards.get(shard) != Some(&true))
        });
    }

    /// Returns true if the disk has an intact shard with this name.
    pub fn has(&self, metadata: &Metadata, disk: DiskId, shard: &ShardName) -> bool {
        let there = metadata.disk_uuid(disk).and_then(|uuid| self.by_uuid.get(&uuid));
        there.is_some_and(|disk| disk.shards.get(shard) == Some(&true))
    }

    /// Slots of a stripe with an intact shard, on the slot's disk or on the source disk of a move.
    pub fn intact(&self, metadata: &Metadata, extent: &Committed, stripe: StripeIndex) -> Vec<SlotIndex> {
        let mut intact = Vec::new();
        for (number, slot) in (0_u8..).zip(&extent.group.slots) {
            let shard = shard_name(extent.group.id, extent.id, stripe, SlotIndex(number));
            let source = slot.source().is_some_and(|source| self.has(metadata, source, &shard));
            if source || self.has(metadata, slot.disk, &shard) {
                intact.push(SlotIndex(number));
            }
        }
        intact
    }
}

/// Creates the name of a shard.
pub fn shard_name(group: GroupId, extent: ExtentId, stripe: StripeIndex, slot: SlotIndex) -> ShardName {
    ShardName { group, extent, stripe, slot }
}
