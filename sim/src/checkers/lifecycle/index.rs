//! Reads the index of a disk by the layout in `node/store/src/index/rows.rs`.
//!
//! An index learns of a record when that is durable. So its writes tell at once, and at almost no cost, which shards come and go.

use env::kv::Change;
use env::{KvRead, Table};
use placement::ClusterMap;
use proto::{DiskId, DiskUuid, ExtentId, GroupId, ShardName, SlotIndex, StripeIndex};
use simhost::kv::ForensicKv;
use simhost::{DiskDevice, Host};

use crate::world::cluster::index_of;

pub(super) const SHARDS: Table = "shards";
const LOG: Table = "log";
const POSITION: &[u8] = b"position";

/// A disk of the map with a complete index.
pub(super) struct IndexedDisk {
    pub(super) id: DiskId,
    pub(super) uuid: DiskUuid,
    pub(super) device: DiskDevice,
    pub(super) index: ForensicKv,
}

impl IndexedDisk {
    /// The disks of a machine, without those whose indexes are being rebuilt.
    pub(super) fn all(map: &ClusterMap, host: &Host) -> Vec<Self> {
        host.disks().into_values().filter_map(|device| Self::of(map, host, device)).collect()
    }

    fn of(map: &ClusterMap, host: &Host, device: DiskDevice) -> Option<Self> {
        let index = host.kvs().forensic(&index_of(device.path()))?;
        index.get(LOG, POSITION).ok()??;
        let identity = index.get(LOG, b"disk").ok()??;
        let uuid = DiskUuid::from_wire(identity.get(16..32)?).ok()?;
        let id = map.disks().values().find(|disk| disk.uuid == uuid)?.id;
        Some(Self { id, uuid, device, index })
    }
}

/// Whether a batch follows records of the log. Other batches only forget shards that can no longer be read.
pub(super) fn follows_log(changes: &[Change]) -> bool {
    changes.iter().any(|change| matches!(change, Change::Put(LOG, key, _) if key[..] == *POSITION))
}

/// The shard of a key in the table [`SHARDS`].
pub(super) fn shard_of(key: &[u8]) -> Option<ShardName> {
    let (group, rest) = key.split_first_chunk()?;
    let (extent, rest) = rest.split_first_chunk()?;
    let (stripe, rest) = rest.split_first_chunk()?;
    Some(ShardName {
        group: GroupId(u32::from_be_bytes(*group)),
        extent: ExtentId(u128::from_be_bytes(*extent)),
        stripe: StripeIndex(u32::from_be_bytes(*stripe)),
        slot: SlotIndex(*rest.first()?),
    })
}
