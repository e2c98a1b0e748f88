//! The metadata of an object.

use std::collections::BTreeMap;
use std::fmt;

use proto::limits::{CONTENT_TYPE_BYTES_MAX, check_user_metadata};
use proto::{InvalidInput, ObjectKey, Timestamp, Version, wire};

/// An object without its bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectInfo {
    /// Its key.
    pub key: ObjectKey,
    /// Its version. A later version of a key has a higher number.
    pub version: Version,
    /// Its size in bytes.
    pub size: u64,
    /// CRC-32C of its bytes.
    pub crc32c: u32,
    /// Cluster time of its commit.
    pub modified: Timestamp,
    /// The MIME type given at the put; empty when there was none.
    pub content_type: String,
    /// The user metadata given at the put.
    pub user_metadata: BTreeMap<String, String>,
}

impl ObjectInfo {
    pub(crate) fn parse(wire: wire::Object) -> Result<Self, InvalidInput> {
        Ok(Self {
            key: ObjectKey::parse(wire.key)?,
            version: Version(wire.version),
            size: wire.size,
            crc32c: wire.crc32c,
            modified: Timestamp::from_millis(wire.modified_ms),
            content_type: wire.content_type,
            user_metadata: wire.user_metadata,
        })
    }
}

/// An object with its S3 metadata.
#[derive(Clone, Debug, PartialEq)]
pub struct S3Object {
    /// The metadata that every object has.
    pub info: ObjectInfo,
    /// S3 metadata; empty when no gateway put the object. Listings omit the headers and tags.
    pub facts: wire::S3Facts,
    /// The version has a name. Otherwise it is the version called `null`.
    pub is_named: bool,
    /// The version is a delete marker and no object: the object under the key was deleted then.
    pub is_marker: bool,
    /// In listings of versions: this is the latest version, which a request without a version means.
    pub is_latest: bool,
}

impl S3Object {
    pub(crate) fn parse(mut wire: wire::Object) -> Result<Self, InvalidInput> {
        let facts = wire.s3.take().unwrap_or_default();
        let (is_named, is_marker, is_latest) = (wire.named, wire.is_marker, wire.is_latest);
        Ok(Self { info: ObjectInfo::parse(wire)?, facts, is_named, is_marker, is_latest })
    }
}

/// An object and the places of its bytes, for operators who inspect it.
#[derive(Clone, Debug)]
pub struct ObjectStat {
    /// The object.
    pub info: ObjectInfo,
    /// The failures that the object tolerates now.
    pub tolerates: Tolerance,
    /// True when the bytes are in the metadata record. Then there are no extents.
    pub is_inline: bool,
    /// Its extents, in order.
    pub extents: Vec<wire::Extent>,
    /// The placement of each group that has extents of the object, as the metadata service knows it now.
    pub placements: Vec<wire::Placement>,
}

/// The condition for a put or a delete.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Precondition {
    /// There is no condition.
    #[default]
    None,
    /// No object is under the key.
    IfAbsent,
    /// This version is under the key.
    IfVersion(Version),
}

impl Precondition {
    pub(crate) fn to_wire(self) -> Option<wire::Precondition> {
        use wire::precondition::Condition;
        let condition = match self {
            Self::None => return None,
            Self::IfAbsent => Condition::IfAbsent(true),
            Self::IfVersion(version) => Condition::IfVersion(version.0),
        };
        Some(wire::Precondition { condition: Some(condition) })
    }
}

/// The numbers of disks, nodes or racks that may fail at the same time without any loss of data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tolerance {
    /// Number of disks, whichever they are.
    pub disks: u32,
    /// Number of nodes, whichever they are.
    pub nodes: u32,
    /// Number of racks, whichever they are.
    pub racks: u32,
}

impl From<wire::Tolerance> for Tolerance {
    fn from(wire: wire::Tolerance) -> Self {
        Self { disks: wire.disks, nodes: wire.nodes, racks: wire.racks }
    }
}

/// `2 disks, 1 rack`.
impl fmt::Display for Tolerance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plural = |count| if count == 1 { "" } else { "s" };
        let Self { disks, racks, .. } = self;
        write!(f, "{disks} disk{}, {racks} rack{}", plural(*disks), plural(*racks))
    }
}

/// The receipt of a put. The object is durable and visible.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The version that the put made.
    pub version: Version,
    /// Bytes of the object.
    pub size: u64,
    /// CRC-32C of the object.
    pub crc32c: u32,
    /// Cluster time of the commit.
    pub modified: Timestamp,
    /// The failures that the object tolerates now.
    pub tolerates: Tolerance,
    /// Some extents are in groups that violate the profile's failure domain, until the missing domains are
    /// back.
    pub below_policy: bool,
    /// Number of slots that still miss shards, over all extents. The nodes fill these slots first.
    pub slots_missing: usize,
}

/// `tolerates: 2 disks, 1 rack`.
impl fmt::Display for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "tolerates: {}", self.tolerates)?;
        self.write_remarks(f)
    }
}

impl Receipt {
    fn write_remarks(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.below_policy {
            f.write_str(" (below the profile's policy until its failure domains are back)")?;
        }
        match self.slots_missing {
            0 => Ok(()),
            1 => f.write_str(" (1 slot still to be filled)"),
            more => write!(f, " ({more} slots still to be filled)"),
        }
    }
}

/// The sites that may be lost at the same time, while the object stays readable.
///
/// This covers the metadata servers, too. Both numbers are 0 in a cluster at one site.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SiteTolerance {
    /// Number of sites, whichever they are.
    pub sites: u32,
    /// Number of disks that may fail in addition to one site.
    pub further_disks: u32,
}

impl SiteTolerance {
    /// The promise of a reply that may have none.
    #[doc(hidden)]
    pub fn from_wire(wire: Option<wire::SiteTolerance>) -> Self {
        let wire = wire.unwrap_or_default();
        Self { sites: wire.sites(), further_disks: wire.disks_after_a_site() }
    }

    /// The losses that both tolerate.
    #[must_use]
    pub fn min_of(self, other: Self) -> Self {
        Self {
            sites: self.sites.min(other.sites),
            further_disks: self.further_disks.min(other.further_disks),
        }
    }
}

/// `1 site and 2 further disks`.
impl fmt::Display for SiteTolerance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.sites, self.further_disks) {
            (0, _) => f.write_str("no site"),
            (1, 0) => f.write_str("1 site"),
            (1, 1) => f.write_str("1 site and 1 further disk"),
            (1, disks) => write!(f, "1 site and {disks} further disks"),
            (sites, _) => write!(f, "{sites} sites"),
        }
    }
}

/// A [`Receipt`], with the facts for which that type has no fields.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FullReceipt {
    /// The version, its size, and the disks and racks that it tolerates.
    pub receipt: Receipt,
    /// The sites that the object tolerates now.
    pub sites: SiteTolerance,
    /// The versioning state of the bucket.
    pub versioning: wire::Versioning,
}

/// `tolerates: 4 disks, 2 racks, or 1 site and 1 further disk`. If no site is tolerated, this is the text of the [`Receipt`].
impl fmt::Display for FullReceipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "tolerates: {}", self.receipt.tolerates)?;
        if self.sites.sites > 0 {
            write!(f, ", or {}", self.sites)?;
        }
        self.receipt.write_remarks(f)
    }
}

/// Checks the metadata of an object, before anything is sent.
pub(crate) fn check_metadata(
    content_type: &str,
    user_metadata: &BTreeMap<String, String>,
) -> Result<(), InvalidInput> {
    if content_type.len() > CONTENT_TYPE_BYTES_MAX {
        return Err(InvalidInput::new(format!(
            "the content type has {} bytes; at most {CONTENT_TYPE_BYTES_MAX} are allowed",
            content_type.len()
        )));
    }
    check_user_metadata(user_metadata)
}

#[cfg(test)]
mod tests {
    use proto::limits::USER_METADATA_BYTES_MAX;

    use super::*;

    /// A receipt names the tolerated failures.
    #[test]
    fn receipts_read_well() {
        let receipt = Receipt {
            version: Version(7),
            size: 1,
            crc32c: 0,
            modified: Timestamp::ZERO,
            tolerates: Tolerance { disks: 2, nodes: 2, racks: 1 },
            below_policy: false,
            slots_missing: 0,
        };
        assert_eq!(receipt.to_string(), "tolerates: 2 disks, 1 rack");
        let low =
            Receipt { tolerates: Tolerance { disks: 1, nodes: 1, racks: 0 }, slots_missing: 1, ..receipt };
        assert_eq!(low.to_string(), "tolerates: 1 disk, 0 racks (1 slot still to be filled)");
    }

    /// The limits are exact.
    #[test]
    fn metadata_are_checked() {
        let of = |bytes: usize| BTreeMap::from([("k".to_owned(), "v".repeat(bytes - 1))]);
        assert!(check_metadata("", &of(USER_METADATA_BYTES_MAX)).is_ok());
        assert!(check_metadata("", &of(USER_METADATA_BYTES_MAX + 1)).is_err());
        assert!(check_metadata(&"t".repeat(CONTENT_TYPE_BYTES_MAX), &BTreeMap::new()).is_ok());
        assert!(check_metadata(&"t".repeat(CONTENT_TYPE_BYTES_MAX + 1), &BTreeMap::new()).is_err());
    }
}
