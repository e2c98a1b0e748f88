//! Unrepaired damage of disks at rest.

use std::collections::{BTreeMap, BTreeSet};

use proto::{DiskUuid, ShardName};
use simhost::HostId;
use store::offline::RecordPlace;

/// The damage that faults have done to disks at rest.
#[derive(Default)]
pub struct UnrepairedDamage {
    /// Shards that are damaged.
    pub damaged: BTreeSet<(DiskUuid, ShardName)>,
    /// Intact shards that earlier damage may still destroy: when the node searches its log again, or reads the shard at
    /// the wrong moment.
    pub endangered: BTreeMap<(DiskUuid, ShardName), RecordPlace>,
    /// Shards with valid checksums and wrong content. Nodes may drop them at any time.
    pub wrong_shards: BTreeSet<(DiskUuid, ShardName)>,
    /// Shards that had wrong content before a scrub. The log of a disk may still have their deleted records.
    pub former_wrong_shards: BTreeSet<ShardName>,
    /// Disks, by machine and path, whose log may lose reported shards, or restore dropped ones.
    pub logs: BTreeSet<(HostId, String)>,
}

impl UnrepairedDamage {
    /// Returns true if the shard may be missing or damaged.
    pub fn excuse(&self, disk: DiskUuid, shard: ShardName) -> bool {
        // A move may have copied a wrong shard to another disk.
        self.damaged.contains(&(disk, shard)) || self.wrong_shards.iter().any(|(_, wrong)| *wrong == shard)
    }
}
