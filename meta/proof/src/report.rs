//! The result of a proof. These types are a stable format, which docs/internals/formats.md specifies.

use serde::{Deserialize, Serialize};

/// The scope and the results of a proof.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Report {
    /// The id of the cluster.
    pub cluster: String,
    /// Cluster time at the beginning.
    pub began_ms: u64,
    /// Cluster time at the end.
    pub ended_ms: u64,
    /// The groups that were checked; `None` for the whole cluster.
    pub groups: Option<Vec<u32>>,
    /// The state of the worst extent.
    pub verdict: Verdict,
    /// The failures that every stripe tolerates; `None` without extents.
    pub tolerates: Option<Tolerated>,
    /// The amounts that were checked and found.
    pub counts: Counts,
    /// `None` if the sample is empty, or has a fault.
    pub confidence: Option<Confidence>,
    /// The extents that fall short, the unreadable ones first. `counts` also includes those beyond the limit of this list.
    pub findings: Vec<Finding>,
    /// The reason why the findings lack names of objects.
    pub naming_error: Option<String>,
    /// The recoding at whose end the proof was made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recoding: Option<Recoding>,
}

/// A recoding that was done when the proof began.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Recoding {
    /// The id of its task.
    pub task: u32,
    /// The text that operators have signed.
    pub order: String,
    /// Cluster time at its beginning.
    pub began_ms: u64,
    /// Cluster time at its end.
    pub ended_ms: u64,
    /// The extents that it has replaced.
    pub extents: u64,
    /// The bytes of objects in these extents.
    pub bytes: u64,
    /// The data that it has left out; usually empty.
    pub remark: String,
}

/// The answer of a proof.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// Every shard is in a legal place, and every shard that was read is intact.
    Passed,
    /// Some extents lack shards or legal places, but have enough shards to be read.
    Degraded,
    /// A get of some extent may fail.
    Unreadable,
}

/// The numbers of failures of one kind that may happen at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tolerated {
    /// Disks.
    pub disks: u32,
    /// Nodes.
    pub nodes: u32,
    /// Racks.
    pub racks: u32,
    /// Sites, as far as a majority of the metadata servers would be left, too.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub sites: u32,
    /// The disks that may fail in addition to one site.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub further_disks: u32,
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}

impl Tolerated {
    /// Takes back the promise of more sites than the metadata servers tolerate.
    pub(crate) fn limit_sites(&mut self, sites_of_voters: u32) {
        let both = proto::wire::SiteTolerance {
            sites_of_shards: self.sites,
            further_disks: self.further_disks,
            sites_of_voters,
        };
        self.sites = both.sites();
        self.further_disks = both.disks_after_a_site();
    }
}

/// The amounts that a proof has checked and found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Counts {
    /// The extents whose shards were looked up.
    pub extents: u64,
    /// The bytes of objects in these extents.
    pub bytes: u64,
    /// Their stripes.
    pub stripes: u64,
    /// The stripes that were chosen to be read.
    pub stripes_sampled: u64,
    /// The chosen stripes that have a fault.
    pub stripes_failed: u64,
    /// The bytes of the shards that were read with valid checksums, including parity.
    pub bytes_read: u64,
    /// The extents that fall short, but can be read.
    pub extents_degraded: u64,
    /// The extents of which a get may fail.
    pub extents_unreadable: u64,
}

impl Counts {
    pub(crate) fn add(&mut self, other: &Self) {
        self.extents += other.extents;
        self.bytes += other.bytes;
        self.stripes += other.stripes;
        self.stripes_sampled += other.stripes_sampled;
        self.stripes_failed += other.stripes_failed;
        self.bytes_read += other.bytes_read;
        self.extents_degraded += other.extents_degraded;
        self.extents_unreadable += other.extents_unreadable;
    }

    pub(crate) fn verdict(&self) -> Verdict {
        match (self.extents_unreadable, self.extents_degraded) {
            (0, 0) => Verdict::Passed,
            (0, _) => Verdict::Degraded,
            _ => Verdict::Unreadable,
        }
    }
}

/// An upper bound on the damage that a sample without faults has missed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Confidence {
    /// The confidence level; 100 if all stripes were read.
    pub percent: u8,
    /// The share of all stripes that may have a damaged or wrong shard, in millionths.
    pub faulty_ppm_max: u64,
}

/// An extent that falls short.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Finding {
    /// Its placement group.
    pub group: u32,
    /// Its id.
    pub extent: String,
    /// Whether every stripe has the shards that a get needs.
    pub readable: bool,
    /// The failures that it still tolerates.
    pub tolerates: Tolerated,
    /// The first fault of each kind in each slot.
    pub faults: Vec<ShardFault>,
    /// The rules of placement that it breaks, as sentences.
    pub violations: Vec<String>,
    /// The objects that contain it.
    pub objects: Vec<Owner>,
}

/// A fault and its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ShardFault {
    /// The kind of the fault.
    pub kind: Fault,
    /// The stripe within the extent.
    pub stripe: u32,
    /// `None` if the wrong shard of a stripe cannot be identified.
    pub slot: Option<usize>,
    /// The disk of the slot.
    pub disk: Option<u32>,
}

/// The reason why a shard does not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fault {
    /// The disk does not have the shard.
    Lost,
    /// The disk is down or unresponsive.
    Unreachable,
    /// The shard has a wrong checksum or length.
    Damaged,
    /// The shard has a valid checksum and wrong content.
    Wrong,
}

/// A version of an object, or a part of an upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Owner {
    /// The name of the tenant.
    pub tenant: String,
    /// The name of the bucket.
    pub bucket: String,
    /// The key. Bytes that are not UTF-8 are replaced by U+FFFD.
    pub key: String,
    /// The state of the version.
    pub kind: OwnerKind,
    /// The number of the version or of the part.
    pub number: u64,
}

/// The ways in which the metadata refers to an extent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OwnerKind {
    /// The latest version of a key.
    Current,
    /// An older version.
    Noncurrent,
    /// A deleted version in its grace period.
    Deleted,
    /// A version in the recovery points of a vault.
    Copied,
    /// A part of an incomplete upload.
    Part,
    /// A version or a part that is read from recoded extents now. Only older backups need this extent.
    Recoded,
}
