//! The digest of a set of rows, by which a vault knows that it has exactly the rows of its source.
//!
//! It is the sum of the rows' SHA-256, taken as two big-endian numbers of 128 bits that wrap around. So both sides update it with
//! each change, in any order. Such a sum reveals mistakes, but a party that chooses many rows can make two sums equal.

use std::iter::Sum;
use std::ops::{Add, Sub};

use bytes::Bytes;
use prost::Message;
use ring::digest::{SHA256, digest};

use crate::wire::{CopyRow, Summary};

/// The digest of a set of rows. The default is that of the empty set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest([u128; 2]);

impl Digest {
    /// The digest of one row.
    pub fn of(row: &CopyRow) -> Self {
        match (row.point, row.is_missing) {
            (0, false) => Self::of_bytes(&row.encode_to_vec()),
            _ => Self::of(&CopyRow { point: 0, is_missing: false, ..row.clone() }),
        }
    }

    /// The SHA-256 of some bytes.
    pub fn of_bytes(bytes: &[u8]) -> Self {
        Self::from_wire(digest(&SHA256, bytes).as_ref())
    }

    /// Reads 32 bytes. Any other length stands for the empty set.
    pub fn from_wire(bytes: &[u8]) -> Self {
        match bytes.as_chunks() {
            ([high, low], []) => Self([*high, *low].map(u128::from_be_bytes)),
            _ => Self::default(),
        }
    }

    /// 32 bytes, or none for the empty set.
    pub fn to_wire(self) -> Bytes {
        if self == Self::default() { Bytes::new() } else { self.0.map(u128::to_be_bytes).concat().into() }
    }
}

impl Add for Digest {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self([0, 1].map(|half| self.0[half].wrapping_add(other.0[half])))
    }
}

impl Sub for Digest {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self([0, 1].map(|half| self.0[half].wrapping_sub(other.0[half])))
    }
}

impl Sum for Digest {
    fn sum<I: Iterator<Item = Self>>(digests: I) -> Self {
        digests.fold(Self::default(), Add::add)
    }
}

impl Summary {
    /// Counts a row.
    pub fn insert(&mut self, row: &CopyRow) {
        self.digest = (Digest::from_wire(&self.digest) + Digest::of(row)).to_wire();
        if !row.is_record() {
            self.versions = self.versions.wrapping_add(1);
            self.bytes = self.bytes.wrapping_add(row.object().size);
        }
    }

    /// Undoes [`insert`](Self::insert).
    pub fn remove(&mut self, row: &CopyRow) {
        self.digest = (Digest::from_wire(&self.digest) - Digest::of(row)).to_wire();
        if !row.is_record() {
            self.versions = self.versions.wrapping_sub(1);
            self.bytes = self.bytes.wrapping_sub(row.object().size);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Object;

    /// The digest has frozen bytes, and depends neither on the order of the changes nor on the points.
    #[test]
    fn digests_are_frozen_sums() {
        let row = |key: &'static str, version| {
            CopyRow::from(Object { key: key.into(), version, size: 3, ..Default::default() })
        };
        let mut summary = Summary::default();
        [row("b", 2), row("c", 3), CopyRow { point: 7, ..row("a", 1) }]
            .iter()
            .for_each(|row| summary.insert(row));
        summary.remove(&row("c", 3));
        assert_eq!(
            format!("{:x}", summary.digest),
            "66c1c520241666c52f062d185c7cb754dd0f4d0ac7be7c07e315daa0b14af88f"
        );
        assert_eq!((summary.versions, summary.bytes), (2, 6));
        [row("a", 1), row("b", 2)].iter().for_each(|row| summary.remove(row));
        assert_eq!(summary, Summary::default());
    }
}
