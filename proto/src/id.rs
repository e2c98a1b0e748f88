//! Identifiers. Each has its own type, so that a group cannot be mistaken for a disk.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::error::InvalidInput;
use crate::time::Timestamp;

macro_rules! number_id {
    ($(#[$doc:meta])* $name:ident($int:ty), $label:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $int);

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($label, "{}"), self.0)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}", self.0)
            }
        }

        impl FromStr for $name {
            type Err = InvalidInput;

            fn from_str(text: &str) -> Result<Self, InvalidInput> {
                text.parse().map(Self).map_err(|_| {
                    InvalidInput::new(format!(
                        "{text:?} is not a {} id: expected a whole number",
                        $label.trim_end_matches('-')
                    ))
                })
            }
        }
    };
}

number_id!(
    /// A metadata server and its Raft id. Never reused after removal.
    MetaId(u64),
    "meta-"
);
number_id!(
    /// A storage node, as named in its certificate.
    NodeId(u32),
    "node-"
);
number_id!(
    /// A disk. The metadata service assigns the id at registration; 0 means none.
    DiskId(u32),
    "disk-"
);
number_id!(
    /// A placement group.
    GroupId(u32),
    "group-"
);
number_id!(
    /// An erasure-code profile.
    ProfileId(u32),
    "profile-"
);
number_id!(
    /// A tenant.
    TenantId(u32),
    "tenant-"
);
number_id!(
    /// A bucket, unique over all tenants.
    BucketId(u32),
    "bucket-"
);
number_id!(
    /// A long-running task of an operator. Never reused.
    TaskId(u32),
    "task-"
);
number_id!(
    /// A version of an object. Grows with every change of the cluster.
    Version(u64),
    "version-"
);
number_id!(
    /// A group's epoch. Raised whenever the group's slots change.
    Epoch(u64),
    "epoch-"
);
number_id!(
    /// Index of a stripe in its extent, from 0.
    StripeIndex(u32),
    "stripe-"
);
number_id!(
    /// Index of a shard in its stripe, from 0: `0..k` are data, `k..k + m` parity.
    SlotIndex(u8),
    "slot-"
);
number_id!(
    /// Raised at each start of a daemon, to distinguish the process from its predecessors.
    Incarnation(u64),
    "incarnation-"
);
number_id!(
    /// A part of the metadata key space. Always 0 until the object index is split.
    PartitionId(u16),
    "partition-"
);

macro_rules! wide_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u128);

        impl $name {
            /// Big endian, so that byte order is numeric order.
            pub const fn to_bytes(self) -> [u8; 16] {
                self.0.to_be_bytes()
            }

            /// Converts the id to its wire form.
            pub fn to_wire(self) -> bytes::Bytes {
                bytes::Bytes::copy_from_slice(&self.to_bytes())
            }

            /// Reads an id from a message.
            ///
            /// # Errors
            ///
            /// When `bytes` is not exactly 16 bytes long.
            pub fn from_wire(bytes: &[u8]) -> Result<Self, InvalidInput> {
                let bytes: [u8; 16] = bytes.try_into().map_err(|_| {
                    InvalidInput::new(format!(
                        concat!(stringify!($name), " has {} bytes, expected 16"),
                        bytes.len()
                    ))
                })?;
                Ok(Self(u128::from_be_bytes(bytes)))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:032x}", self.0)
            }
        }

        impl FromStr for $name {
            type Err = InvalidInput;

            fn from_str(text: &str) -> Result<Self, InvalidInput> {
                let valid = text.len() == 32 && text.bytes().all(|b| b.is_ascii_hexdigit());
                match u128::from_str_radix(text, 16) {
                    Ok(id) if valid => Ok(Self(id)),
                    _ => Err(InvalidInput::new(format!(
                        concat!("{:?} is not a ", stringify!($name), ": expected 32 hexadecimal digits"),
                        text
                    ))),
                }
            }
        }

        impl Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = std::borrow::Cow::<'de, str>::deserialize(deserializer)?;
                text.parse().map_err(serde::de::Error::custom)
            }
        }
    };
}

wide_id!(
    /// A cluster. Created once, at bootstrap.
    ClusterId
);
wide_id!(
    /// A disk's identity, stored in its superblock.
    DiskUuid
);
wide_id!(
    /// An extent: 48 bits of cluster time (the start of the grant under which it was written), then 80 random bits.
    /// Extents need no allocation, and the id reveals their age.
    ExtentId
);
wide_id!(
    /// A command that changes something: 48 bits of cluster time, then 80 random bits. Repeating a command under the
    /// same id has no second effect.
    CommandId
);

const RANDOM_BITS: u32 = 80;
const TIME_BITS: u32 = 128 - RANDOM_BITS;
/// The 24 bits behind the time.
const LONG_PUT_MARK: u128 = 0xff_ffff << (RANDOM_BITS - 24);
/// The 48 bits behind the time: "recode" in ASCII.
const RECODED_MARK: u128 = 0x7265_636f_6465 << u32::BITS;

fn timed(at: Timestamp, random: u128) -> u128 {
    let time = u128::from(at.as_millis() & ((1 << TIME_BITS) - 1));
    time << RANDOM_BITS | random & ((1 << RANDOM_BITS) - 1)
}

fn time_of(id: u128) -> Timestamp {
    // 48 bits fit.
    #[allow(clippy::cast_possible_truncation)]
    Timestamp::from_millis((id >> RANDOM_BITS) as u64)
}

impl ExtentId {
    /// Makes the id of an extent under a grant that began at `granted`, with the low 80 bits of `random`.
    pub fn new(granted: Timestamp, random: u128) -> Self {
        Self(timed(granted, random))
    }

    /// Makes the id of an extent that a recoding writes. Storage nodes write only such extents, and clients none.
    pub fn of_recoding(granted: Timestamp, random: u128) -> Self {
        Self::new(granted, RECODED_MARK | random & u128::from(u32::MAX))
    }

    /// Whether [`of_recoding`](Self::of_recoding) has made the id.
    pub fn is_of_recoding(self) -> bool {
        self == Self::of_recoding(self.granted(), self.0)
    }

    /// The start of the grant.
    pub fn granted(self) -> Timestamp {
        time_of(self.0)
    }
}

impl CommandId {
    /// Makes the id of a command at cluster time `now`, with the low 80 bits of `random`.
    pub fn new(now: Timestamp, random: u128) -> Self {
        Self(timed(now, random))
    }

    /// Makes the id of an upload whose parts end with full stripes, except for the last one. The id has a mark, and the random bits
    /// of the put that has written its first part.
    pub fn of_long_put(now: Timestamp, first: ExtentId) -> Self {
        Self::new(now, LONG_PUT_MARK | first.0)
    }

    /// Whether [`of_long_put`](Self::of_long_put) has made the id. One in 16 million other ids has the mark, too.
    pub fn is_of_long_put(self) -> bool {
        self.0 & LONG_PUT_MARK == LONG_PUT_MARK
    }

    /// The cluster time at which the id was made.
    pub fn made(self) -> Timestamp {
        time_of(self.0)
    }
}

/// Names one shard in the whole cluster. Ordered by group, extent, stripe and slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardName {
    /// The placement group of the extent.
    pub group: GroupId,
    /// The extent.
    pub extent: ExtentId,
    /// The stripe within the extent.
    pub stripe: StripeIndex,
    /// The shard within the stripe.
    pub slot: SlotIndex,
}

impl fmt::Display for ShardName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}/{}", self.group, self.extent, self.stripe, self.slot)
    }
}

/// Identifies the tenant that owns a shard, so that nodes need no copy of the tenant table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TenantTag(pub u64);

impl TenantTag {
    /// FNV-1a, 64 bits, of the tenant's name. Operators choose the names, so an attacker cannot cause a collision. The
    /// tag separates tenants that hold valid certificates of this cluster.
    pub fn of(tenant: &crate::name::TenantName) -> Self {
        Self::of_text(tenant.as_str())
    }

    /// The tag of a name that need not be valid, such as that in a request.
    pub fn of_text(tenant: &str) -> Self {
        let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
        for byte in tenant.bytes() {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
        Self(hash)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The time in an id can be read back, and ids are ordered by time.
    #[test]
    fn timed_ids_are_ordered_by_time() {
        let early = ExtentId::new(Timestamp::from_millis(1_000), u128::MAX);
        let late = ExtentId::new(Timestamp::from_millis(1_001), 0);
        assert!(early < late);
        assert_eq!(early.granted(), Timestamp::from_millis(1_000));
        assert_eq!(late.granted(), Timestamp::from_millis(1_001));
    }

    /// A salvage finds the first part of a long put by the id of its upload, so the id keeps its format.
    #[test]
    fn golden_id_of_a_long_put() {
        let id = CommandId::of_long_put(Timestamp::from_millis(2), ExtentId(0x1_0000_0701_2345_6789_abcd));
        assert_eq!(id, CommandId(0x2_ffff_ff01_2345_6789_abcd));
        assert!(id.is_of_long_put() && !CommandId(id.0 ^ 1 << 60).is_of_long_put());
    }

    /// Text forms parse back; anything else is refused.
    #[test]
    fn wide_ids_parse() {
        let id = ClusterId(0x0123_4567_89ab_cdef);
        assert_eq!(id.to_string().parse::<ClusterId>().ok(), Some(id));
        for bad in ["", "12", "+0000000000000000000000000000001", "g0000000000000000000000000000001"] {
            assert!(bad.parse::<ClusterId>().is_err(), "{bad:?} was taken");
        }
    }
}
