//! The numbered invariants. Any layer may find one broken, so their names are here. [`checks`](crate::checks) has most of the checks.

use std::fmt;

use env::StorageError;

use crate::db::error::corrupt;

macro_rules! invariants {
    ($($(#[$doc:meta])* $name:ident = $number:literal;)*) => {
        /// The invariants of the state. Their numbers are stable: new numbers are added, and none is used again.
        /// docs/reference/invariants.md has a line for each.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(u8)]
        pub enum Invariant {
            $($(#[$doc])* $name = $number,)*
        }

        impl Invariant {
            /// All invariants, in the order of their numbers.
            pub const ALL: &[Self] = &[$(Self::$name,)*];
        }
    };
}

invariants! {
    /// Cluster time falls only when it returns with the clocks, to a time that a majority has signed.
    ClusterTime = 1;
    /// No id is given twice, and the cluster never goes back to a lower level or an older version of its map.
    Progress = 2;
    /// A group has as many slots as its profile wants, on different disks that exist.
    GroupSlots = 3;
    /// The epoch of a group never falls, and rises when a slot moves to another disk.
    GroupEpoch = 4;
    /// No disk is told to drop a slot that it holds.
    SlotInUse = 5;
    /// An extent misses only slots that its group has, and the table of incomplete extents has the same slots.
    ExtentSlots = 6;
    /// At its commit an extent has as many durable slots as its profile wants.
    ExtentDurable = 7;
    /// The size of an object or a part is the sum of its extents, or the number of its inline bytes.
    ObjectSize = 8;
    /// An extent belongs to exactly one object, part or shared content, which has the extent's length.
    ExtentOwner = 9;
    /// An extent is either in use or garbage, and what is no longer in use becomes garbage.
    ExtentGarbage = 10;
    /// A shared content counts the objects that have it.
    ContentObjects = 11;
    /// Counters change by the number of added and removed items, and never fall below zero.
    Counters = 12;
    /// An upload is listed among the open uploads of its bucket, under its key, until it is completed or aborted.
    UploadListed = 13;
    /// A bucket with locked versions has object lock, and is not being deleted. A bucket with object lock has versioning.
    LockedBucket = 14;
    /// The keys of a tenant have different ids. Each has a wrap, unless it is erased, and then it has none.
    TenantKeys = 15;
}

impl Invariant {
    /// The number in messages and in docs/reference/invariants.md.
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// The error of a command that would break the invariant.
    pub(crate) fn broken(self, values: impl fmt::Display) -> StorageError {
        corrupt(format!("{self} does not hold: {values}"))
    }

    /// Whether [`broken`](Self::broken) has made this error.
    pub fn has_caused(self, error: &StorageError) -> bool {
        error.to_string().starts_with(&format!("{self} "))
    }
}

impl fmt::Display for Invariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "INV-{}", self.number())
    }
}
