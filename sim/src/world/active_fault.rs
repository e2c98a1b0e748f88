//! Descriptions of faults with a duration.

use std::collections::BTreeMap;

use proto::{DiskId, NodeId};
use simhost::net::Link;
use simhost::{DiskDevice, Host, HostId};

use crate::world::cluster::Cluster;
use crate::world::oracle::Metadata;

/// A disk in its machine.
#[derive(Clone)]
pub(crate) struct DiskAt {
    /// The machine.
    pub(crate) host: Host,
    /// The node of the machine.
    pub(crate) node: NodeId,
    /// The path at which the disk is mounted.
    pub(crate) path: String,
}

impl DiskAt {
    /// The place of a disk of the map.
    pub(crate) fn of(cluster: &Cluster, latest: &Metadata, disk: DiskId) -> Option<Self> {
        let disk = latest.machine.map().disks().get(&disk)?;
        let host = cluster.nodes().iter().find(|node| node.id == disk.node)?.process.host().clone();
        Some(Self { host, node: disk.node, path: format!("/{}", disk.name) })
    }

    /// The disk that is present now.
    pub(crate) fn device(&self) -> Option<DiskDevice> {
        self.host.disk(&self.path)
    }
}

/// The delays and error rates of a disk or store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FaultRates {
    /// How often an operation is slow, in a million.
    pub(crate) slow_ppm: u32,
    /// The longest additional delay, in microseconds.
    pub(crate) slow_us_max: u64,
    /// How often a batch of transfers is refused, in a million.
    pub(crate) busy_ppm: u32,
    /// How often a read fails, in a million.
    pub(crate) read_error_ppm: u32,
    /// How often a write fails, in a million.
    pub(crate) write_error_ppm: u32,
    /// How often a flush fails, in a million.
    pub(crate) flush_error_ppm: u32,
}

impl FaultRates {
    /// The larger of each rate and delay.
    pub(crate) fn worse(self, other: Self) -> Self {
        Self {
            slow_ppm: self.slow_ppm.max(other.slow_ppm),
            slow_us_max: self.slow_us_max.max(other.slow_us_max),
            busy_ppm: self.busy_ppm.max(other.busy_ppm),
            read_error_ppm: self.read_error_ppm.max(other.read_error_ppm),
            write_error_ppm: self.write_error_ppm.max(other.write_error_ppm),
            flush_error_ppm: self.flush_error_ppm.max(other.flush_error_ppm),
        }
    }
}

/// A fault with a duration.
#[derive(Clone)]
pub(crate) enum ActiveFault {
    /// The link from one host to another is cut or slow.
    Link { from: HostId, to: HostId, link: Link },
    /// A machine takes no connections, but opens its own.
    Firewall(Host),
    /// Some messages between all hosts are delayed.
    Spikes { ppm: u32, us_max: u64 },
    /// A disk is slow or fails.
    Disk { disk: DiskAt, rates: FaultRates },
    /// A disk does not respond.
    DiskStuck(DiskAt),
    /// A disk is absent.
    DiskAway(DiskAt),
    /// The file system of a disk is read-only.
    DiskReadOnly(DiskAt),
    /// A disk has only `left_bytes` of free space, counted from the begin of the fault. Its capacity is
    /// `capacity_bytes`.
    DiskFull { disk: DiskAt, left_bytes: u64, capacity_bytes: u64 },
    /// The configuration gives a disk less capacity than it uses.
    DiskLimited(DiskAt),
    /// A store is slow or fails.
    Kv { host: Host, rates: FaultRates },
    /// A store does not flush.
    KvStuck(Host),
    /// Reads of a store hang, so that no entry is applied.
    KvReadsStuck(Host),
    /// A store is full.
    KvFull(Host),
    /// Other files take so much of a metadata server's volume that only a part of its reserve is free.
    VolumeFull(Host),
    /// A process is paused.
    Pause(Host),
    /// A clock runs too fast or too slow.
    Drift { host: Host, ppm: i32 },
    /// The trap of the fault with this number waits for its call, or holds a message up.
    Trap(u64),
}

/// The setting that a kind of faults changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Subject {
    Link(HostId, HostId),
    Firewall(HostId),
    Spikes,
    Disk(HostId, String),
    DiskStuck(HostId, String),
    DiskAway(HostId, String),
    DiskReadOnly(HostId, String),
    DiskFull(HostId, String),
    DiskLimited(HostId, String),
    Kv(HostId),
    KvStuck(HostId),
    KvReadsStuck(HostId),
    KvFull(HostId),
    VolumeFull(HostId),
    Pause(HostId),
    Drift(HostId),
    Trap(u64),
}

/// The effects of all current faults, by the number of the fault.
#[derive(Default)]
pub(crate) struct ActiveFaults(pub(crate) BTreeMap<u64, Vec<ActiveFault>>);

impl ActiveFault {
    /// The setting that the fault changes.
    pub(crate) fn subject(&self) -> Subject {
        let at = |disk: &DiskAt| (disk.host.id(), disk.path.clone());
        match self {
            Self::Link { from, to, .. } => Subject::Link(*from, *to),
            Self::Firewall(host) => Subject::Firewall(host.id()),
            Self::Spikes { .. } => Subject::Spikes,
            Self::Disk { disk, .. } => Subject::Disk(at(disk).0, at(disk).1),
            Self::DiskStuck(disk) => Subject::DiskStuck(at(disk).0, at(disk).1),
            Self::DiskAway(disk) => Subject::DiskAway(at(disk).0, at(disk).1),
            Self::DiskReadOnly(disk) => Subject::DiskReadOnly(at(disk).0, at(disk).1),
            Self::DiskFull { disk, .. } => Subject::DiskFull(at(disk).0, at(disk).1),
            Self::DiskLimited(disk) => Subject::DiskLimited(at(disk).0, at(disk).1),
            Self::Kv { host, .. } => Subject::Kv(host.id()),
            Self::KvStuck(host) => Subject::KvStuck(host.id()),
            Self::KvReadsStuck(host) => Subject::KvReadsStuck(host.id()),
            Self::KvFull(host) => Subject::KvFull(host.id()),
            Self::VolumeFull(host) => Subject::VolumeFull(host.id()),
            Self::Pause(host) => Subject::Pause(host.id()),
            Self::Drift { host, .. } => Subject::Drift(host.id()),
            Self::Trap(number) => Subject::Trap(*number),
        }
    }
}

impl ActiveFaults {
    /// The current faults that change this setting.
    pub(crate) fn of(&self, subject: &Subject) -> Vec<ActiveFault> {
        self.0.values().flatten().filter(|effect| effect.subject() == *subject).cloned().collect()
    }
}
