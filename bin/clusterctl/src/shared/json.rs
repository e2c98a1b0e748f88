//! The parts of JSON replies that several commands print.
//!
//! The type of a reply stands beside its command, and its name ends with `Json`. Scripts read these replies, so a field keeps its
//! name and its meaning. `None` is printed as `null`, unless the field is marked to be skipped.

use proto::wire;
use serde::Serialize;

/// The file systems that a daemon needs, as JSON.
pub(crate) fn volumes(volumes: &[wire::Volume]) -> Vec<VolumeJson> {
    let one = |volume: &wire::Volume| VolumeJson {
        path: volume.path.clone(),
        capacity_bytes: volume.capacity_bytes,
        available_bytes: volume.available_bytes,
    };
    volumes.iter().map(one).collect()
}

/// A file system that a daemon needs.
#[derive(Serialize)]
pub(crate) struct VolumeJson {
    path: String,
    capacity_bytes: u64,
    available_bytes: u64,
}

pub(crate) fn quantity_json(quantity: wire::Quantity) -> QuantityJson {
    QuantityJson { versions: quantity.versions, bytes: quantity.bytes }
}

/// A number of versions, and their size.
#[derive(Serialize)]
pub(crate) struct QuantityJson {
    versions: u64,
    bytes: u64,
}

/// The failures that data tolerates.
#[derive(Serialize)]
pub(crate) struct ToleranceJson {
    pub(crate) disks: u32,
    pub(crate) nodes: u32,
    pub(crate) racks: u32,
}

/// The sites whose loss an object survives.
#[derive(Serialize)]
pub(crate) struct ObjectSitesJson {
    sites: u32,
    further_disks: u32,
}

impl From<client::SiteTolerance> for ObjectSitesJson {
    fn from(tolerance: client::SiteTolerance) -> Self {
        Self { sites: tolerance.sites, further_disks: tolerance.further_disks }
    }
}

/// The sites whose loss the whole cluster survives, and those that its shards and its metadata servers survive by themselves.
#[derive(Serialize)]
pub(crate) struct SiteToleranceJson {
    sites: u32,
    further_disks: u32,
    sites_of_shards: u32,
    sites_of_metas: u32,
}

impl From<proto::wire::SiteTolerance> for SiteToleranceJson {
    fn from(tolerance: proto::wire::SiteTolerance) -> Self {
        Self {
            sites: tolerance.sites(),
            further_disks: tolerance.disks_after_a_site(),
            sites_of_shards: tolerance.sites_of_shards,
            sites_of_metas: tolerance.sites_of_voters,
        }
    }
}

/// The reason why a command has failed. A command that has done a part of its work adds these fields to its reply.
#[derive(Serialize)]
pub(crate) struct ErrorJson {
    pub(crate) error: String,
    /// The error code of the cluster, if the error came from the cluster.
    pub(crate) code: Option<&'static str>,
}
