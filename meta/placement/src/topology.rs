//! Nodes and disks, with their health and duty.

use proto::{DiskId, DiskUuid, Incarnation, InvalidInput, Label, NodeId, Timestamp, wire};
use serde::Serialize;

/// Longest address of a node, in bytes.
pub const ADDRESS_BYTES_MAX: usize = 255;
/// Longest reason why a disk is not up, in bytes.
pub const REASON_BYTES_MAX: usize = 1024;

/// The health of a node or a disk. Ordered from well to unwell, so that the worse of two is their maximum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Health {
    /// The node or disk answers and works.
    Up,
    /// The node or disk has been unresponsive for a moment. Clients avoid it, but its slots are not rebuilt.
    Suspect,
    /// The node or disk has been unresponsive for long, or has failed. Its shards count as lost until it returns.
    Down,
}

impl Health {
    /// From the number in a message.
    ///
    /// # Errors
    ///
    /// When the number is unspecified or unknown.
    pub fn from_wire(number: i32) -> Result<Self, InvalidInput> {
        match wire::Health::try_from(number) {
            Ok(wire::Health::Up) => Ok(Self::Up),
            Ok(wire::Health::Suspect) => Ok(Self::Suspect),
            Ok(wire::Health::Down) => Ok(Self::Down),
            Ok(wire::Health::Unspecified) | Err(_) => {
                Err(InvalidInput::new(format!("health {number} is unknown: expected 1, 2 or 3")))
            }
        }
    }

    /// The number in a message.
    pub fn to_wire(self) -> i32 {
        i32::from(match self {
            Self::Up => wire::Health::Up,
            Self::Suspect => wire::Health::Suspect,
            Self::Down => wire::Health::Down,
        })
    }

    /// A word for operators.
    pub fn name(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Suspect => "suspect",
            Self::Down => "down",
        }
    }
}

impl std::fmt::Display for Health {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// The duty of a disk, which is independent of its health.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum AdminState {
    /// The disk takes slots.
    #[default]
    InService,
    /// The disk takes no slot, and its slots move away. It is still read and written.
    Draining,
    /// Like draining, but its slots move first, and it receives no new data.
    Failed,
    /// The disk has no slot and never gets one.
    Retired,
}

impl AdminState {
    /// From the number in a message.
    ///
    /// # Errors
    ///
    /// When the number is unknown.
    pub fn from_wire(number: i32) -> Result<Self, InvalidInput> {
        match wire::Duty::try_from(number) {
            Ok(wire::Duty::Unspecified) => Ok(Self::InService),
            Ok(wire::Duty::Draining) => Ok(Self::Draining),
            Ok(wire::Duty::Failed) => Ok(Self::Failed),
            Ok(wire::Duty::Retired) => Ok(Self::Retired),
            Err(_) => Err(InvalidInput::new(format!("duty {number} is unknown: expected 0 to 3"))),
        }
    }

    /// The number in a message.
    pub fn to_wire(self) -> i32 {
        i32::from(match self {
            Self::InService => wire::Duty::Unspecified,
            Self::Draining => wire::Duty::Draining,
            Self::Failed => wire::Duty::Failed,
            Self::Retired => wire::Duty::Retired,
        })
    }

    /// Words for operators.
    pub fn name(self) -> &'static str {
        match self {
            Self::InService => "in service",
            Self::Draining => "draining",
            Self::Failed => "failed",
            Self::Retired => "retired",
        }
    }

    /// Whether the disk receives no new data, not even for the slots that it has.
    pub fn is_given_up(self) -> bool {
        self >= Self::Failed
    }
}

impl std::fmt::Display for AdminState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// A storage node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The node's id.
    pub id: NodeId,
    /// The site of the node.
    pub site: Label,
    /// The rack, named within its site: `a/r1` and `b/r1` are two racks.
    pub rack: Label,
    /// `host:port` of the shard service.
    pub address: String,
    /// The node's health.
    pub health: Health,
    /// Raised at each start of the daemon.
    pub incarnation: Incarnation,
}

impl TryFrom<wire::Node> for Node {
    type Error = InvalidInput;

    fn try_from(wire: wire::Node) -> Result<Self, InvalidInput> {
        let id = NodeId(wire.id);
        let bad = |rule: String| InvalidInput::new(format!("node {id}: {rule}"));
        if wire.address.is_empty() || wire.address.len() > ADDRESS_BYTES_MAX {
            return Err(bad(format!(
                "the address has {} bytes; expected 1 to {ADDRESS_BYTES_MAX}",
                wire.address.len()
            )));
        }
        Ok(Self {
            id,
            site: wire.site.parse().map_err(|e| bad(format!("site: {e}")))?,
            rack: wire.rack.parse().map_err(|e| bad(format!("rack: {e}")))?,
            address: wire.address,
            health: Health::from_wire(wire.health).map_err(|e| bad(e.to_string()))?,
            incarnation: Incarnation(wire.incarnation),
        })
    }
}

impl From<&Node> for wire::Node {
    fn from(node: &Node) -> Self {
        Self {
            id: node.id.0,
            site: node.site.to_string(),
            rack: node.rack.to_string(),
            address: node.address.clone(),
            health: node.health.to_wire(),
            incarnation: node.incarnation.0,
        }
    }
}

/// A disk of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disk {
    /// The disk's id. It is never 0, which stands for no disk in messages.
    pub id: DiskId,
    /// The identity in the disk's superblock.
    pub uuid: DiskUuid,
    /// The node to which the disk is attached.
    pub node: NodeId,
    /// The operator's name for the disk.
    pub name: Label,
    /// The disk's capacity. Slots are assigned in proportion to it, and a disk of capacity 0 gets none.
    pub capacity_bytes: u64,
    /// The disk's own health. [`ClusterMap::disk_health`](crate::ClusterMap::disk_health) includes the health of its node.
    pub health: Health,
    /// Why the disk is not up; empty when it is up.
    pub reason: String,
    /// The disk's duty.
    pub duty: AdminState,
    /// Why the disk is not in service; empty when it is in service.
    pub duty_reason: String,
    /// Extents whose shards were found damaged on the disk since `damaged_since`.
    pub damaged_shards: u32,
    /// Cluster time at which the count of damaged extents began.
    pub damaged_since: Timestamp,
    /// Cluster time since which the disk has been down, by itself or with its node; zero when it is not down.
    pub down_since: Timestamp,
}

impl Disk {
    /// Whether the disk is out of service until an operator confirms the label of its node.
    pub fn awaits_confirmation(&self) -> bool {
        crate::labels::awaits_confirmation(&self.duty_reason)
    }
}

impl TryFrom<wire::Disk> for Disk {
    type Error = InvalidInput;

    fn try_from(wire: wire::Disk) -> Result<Self, InvalidInput> {
        let id = DiskId(wire.id);
        let bad = |rule: String| InvalidInput::new(format!("disk {id}: {rule}"));
        if id.0 == 0 {
            return Err(bad("0 stands for no disk and cannot be an id".into()));
        }
        if wire.reason.len().max(wire.duty_reason.len()) > REASON_BYTES_MAX {
            return Err(bad(format!("the reason has more than {REASON_BYTES_MAX} bytes")));
        }
        Ok(Self {
            id,
            uuid: DiskUuid::from_wire(&wire.uuid).map_err(|e| bad(e.to_string()))?,
            node: NodeId(wire.node),
            name: wire.name.parse().map_err(|e| bad(format!("name: {e}")))?,
            capacity_bytes: wire.capacity_bytes,
            health: Health::from_wire(wire.health).map_err(|e| bad(e.to_string()))?,
            reason: wire.reason,
            duty: AdminState::from_wire(wire.duty).map_err(|e| bad(e.to_string()))?,
            duty_reason: wire.duty_reason,
            damaged_shards: wire.damaged_shards,
            damaged_since: Timestamp::from_millis(wire.damaged_since_ms),
            down_since: Timestamp::from_millis(wire.down_since_ms),
        })
    }
}

impl From<&Disk> for wire::Disk {
    fn from(disk: &Disk) -> Self {
        Self {
            id: disk.id.0,
            uuid: disk.uuid.to_wire(),
            node: disk.node.0,
            name: disk.name.to_string(),
            capacity_bytes: disk.capacity_bytes,
            health: disk.health.to_wire(),
            reason: disk.reason.clone(),
            duty: disk.duty.to_wire(),
            duty_reason: disk.duty_reason.clone(),
            damaged_shards: disk.damaged_shards,
            damaged_since_ms: disk.damaged_since.as_millis(),
            down_since_ms: disk.down_since.as_millis(),
        }
    }
}
