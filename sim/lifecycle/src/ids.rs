//! The names of disks, slots, groups and extents, and small sets of them.

use std::marker::PhantomData;
use std::ops::{BitOr, Index, IndexMut, Sub};

/// The number of shards that are enough to read an extent. An extent has one stripe.
pub const K: u8 = 2;
/// The most disks of a configuration.
pub const DISKS_MAX: usize = 6;
/// The most slots of a group.
pub const SLOTS_MAX: usize = 4;
/// The number of variants of [`Extent`].
pub const EXTENTS: usize = 4;

/// A disk, and the node that has only this disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Disk(pub u8);

/// A position in a placement group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Slot(pub u8);

/// A placement group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Group {
    /// Clients write to this group.
    Old,
    /// Recodings write to this group.
    New,
}

/// An extent. Each extent of a client is one version of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Extent {
    /// The first put.
    A,
    /// The second put.
    B,
    /// The first recoding of `A`.
    X,
    /// A second recoding of `A`, which competes with the first one.
    Y,
}

impl Extent {
    /// All extents.
    pub const ALL: [Self; EXTENTS] = [Self::A, Self::B, Self::X, Self::Y];
    /// The extents that clients write.
    pub const PUTS: [Self; 2] = [Self::A, Self::B];
    /// The extents that may replace `A`.
    pub const SUCCESSORS: [Self; 2] = [Self::X, Self::Y];

    /// The group that has the shards of the extent.
    pub fn group(self) -> Group {
        match self {
            Self::A | Self::B => Group::Old,
            Self::X | Self::Y => Group::New,
        }
    }
}

/// A name that can be a member of a [`Set`].
pub trait Id: Copy {
    /// A number below 8.
    fn number(self) -> u8;
}

/// Makes a name a member of sets, and an index of arrays.
macro_rules! id {
    ($name:ty, |$id:ident| $number:expr) => {
        impl Id for $name {
            fn number(self) -> u8 {
                let $id = self;
                $number
            }
        }

        impl<T, const N: usize> Index<$name> for [T; N] {
            type Output = T;

            fn index(&self, id: $name) -> &T {
                &self[usize::from(id.number())]
            }
        }

        impl<T, const N: usize> IndexMut<$name> for [T; N] {
            fn index_mut(&mut self, id: $name) -> &mut T {
                &mut self[usize::from(id.number())]
            }
        }
    };
}

id!(Disk, |disk| disk.0);
id!(Slot, |slot| slot.0);
id!(Group, |group| group as u8);
id!(Extent, |extent| extent as u8);

/// A set in one byte, so that a state is cheap to copy and to hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Set<T>(u8, PhantomData<T>);

impl<T: Id> Set<T> {
    pub(crate) const EMPTY: Self = Self(0, PhantomData);

    /// Whether `id` is a member.
    pub fn contains(self, id: T) -> bool {
        self.0 & (1 << id.number()) != 0
    }

    pub(crate) fn insert(&mut self, id: T) {
        self.0 |= 1 << id.number();
    }

    pub(crate) fn remove(&mut self, id: T) {
        self.0 &= !(1 << id.number());
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }
}

impl Set<Slot> {
    /// Whether the shards of these slots are enough to read an extent.
    pub(crate) fn is_readable(self) -> bool {
        self.0.count_ones() >= u32::from(K)
    }
}

impl From<Set<Slot>> for guards::Slots {
    fn from(slots: Set<Slot>) -> Self {
        Self(slots.0.into())
    }
}

impl<T: Id> FromIterator<T> for Set<T> {
    fn from_iter<I: IntoIterator<Item = T>>(ids: I) -> Self {
        let mut set = Self::EMPTY;
        ids.into_iter().for_each(|id| set.insert(id));
        set
    }
}

impl<T> BitOr for Set<T> {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0, PhantomData)
    }
}

impl<T> Sub for Set<T> {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0, PhantomData)
    }
}
