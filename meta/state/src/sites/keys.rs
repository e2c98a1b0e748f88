//! The keys in the tables of vaults and their sources. [`tables`](t) draws them.

use bytes::Bytes;
use env::{KeyRange, StorageError};
use proto::wire::{Collection, RowName};

use crate::db::error::corrupt;
use crate::db::tables as t;

/// The two queues of a collection in `departures`.
#[derive(Clone, Copy)]
pub(super) enum Queue {
    /// By the point at which the row left.
    Point = 0,
    /// By the end of the row's lock.
    Lock = 1,
}

pub(super) fn vault() -> Bytes {
    t::key(&[&[0]])
}

pub(super) fn source() -> Bytes {
    t::key(&[&[1]])
}

pub(super) fn tenant(name: &str) -> Bytes {
    t::key(&[&[2], name.as_bytes()])
}

pub(super) fn head(of: &Collection) -> Bytes {
    t::key(&[&[3], of.tenant.as_bytes(), &[0], of.bucket.as_bytes(), &[0]])
}

pub(super) fn feed(period: u64, bucket: u32, position: u64) -> Bytes {
    t::key(&[&period.to_be_bytes(), &bucket.to_be_bytes(), &position.to_be_bytes()])
}

/// A key that begins with the names of a collection.
pub(super) fn within(of: &Collection, parts: &[&[u8]]) -> Bytes {
    t::tenant_key(&of.tenant, &[of.bucket.as_bytes(), &[0], &parts.concat()])
}

pub(crate) fn point(of: &Collection, number: u64) -> Bytes {
    within(of, &[&number.to_be_bytes()])
}

pub(super) fn copy(of: &Collection, name: &RowName) -> Bytes {
    within(of, &[&row(name)])
}

/// The rows of a collection in `copies` behind a name.
pub(crate) fn copies_after(of: &Collection, after: Option<&RowName>) -> KeyRange {
    after.iter().fold(KeyRange::prefix(&within(of, &[])), |all, after| all.after(&copy(of, after)))
}

/// The rows of one version in `copies`, the latest first.
pub(super) fn copies_of(of: &Collection, name: &RowName) -> KeyRange {
    KeyRange::prefix(&t::deleted_key(&of.tenant, &of.bucket, &name.key, name.version))
}

/// The beginning of the keys in `departures` with this point or time.
pub(super) fn queue(of: &Collection, queue: Queue, number: u64) -> Bytes {
    within(of, &[&[queue as u8], &number.to_be_bytes()])
}

pub(super) fn departure(of: &Collection, kind: Queue, number: u64, name: &RowName) -> Bytes {
    [&queue(of, kind, number)[..], &row(name)].concat().into()
}

/// The keys from `start` up to, but not including, `end`.
pub(super) fn between(start: &[u8], end: &[u8]) -> KeyRange {
    KeyRange { start: start.to_vec(), end: Some(end.to_vec()) }
}

fn row(name: &RowName) -> Vec<u8> {
    [&name.key[..], &[0], &(!name.version).to_be_bytes(), &(!name.point).to_be_bytes()].concat()
}

/// The collection of a key that begins with its names.
pub(crate) fn collection_of(key: &[u8]) -> Collection {
    let tenant = t::tenant_of(key);
    Collection { bucket: t::name_at(key, t::tenant_key(&tenant, &[]).len()), tenant }
}

/// The name in a key of `copies`.
pub(crate) fn name_of(of: &Collection, key: &Bytes) -> Result<RowName, StorageError> {
    name_at(key, base_bytes(of)).ok_or_else(|| corrupt("a key of copies is too short"))
}

/// The point or time, and the name in a key of `departures`.
pub(super) fn departure_of(of: &Collection, key: &Bytes) -> Result<(u64, RowName), StorageError> {
    let at = base_bytes(of) + 1;
    let number = key.get(at..).and_then(<[u8]>::first_chunk).map(|number| u64::from_be_bytes(*number));
    number.zip(name_at(key, at + size_of::<u64>())).ok_or_else(|| corrupt("a key of departures is too short"))
}

fn base_bytes(of: &Collection) -> usize {
    size_of::<proto::PartitionId>() + of.tenant.len() + of.bucket.len() + 2
}

fn name_at(key: &Bytes, at: usize) -> Option<RowName> {
    let (rest, point) = key.get(at..)?.split_last_chunk()?;
    let (rest, version) = rest.split_last_chunk()?;
    let key = key.slice_ref(rest.split_last()?.1);
    Some(RowName { key, version: !u64::from_be_bytes(*version), point: !u64::from_be_bytes(*point) })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The keys have frozen bytes, and give their parts back.
    #[test]
    fn keys_are_frozen() {
        let (of, name) = (Collection::new("t", "b"), RowName { key: "k".into(), version: 1, point: 2 });
        let (copied, left) = (copy(&of, &name), departure(&of, Queue::Lock, 3, &name));
        for (key, expected) in [
            (vault(), "000000"),
            (source(), "000001"),
            (tenant("t"), "00000274"),
            (head(&of), "00000374006200"),
            (feed(1, 2, 3), "00000000000000000001000000020000000000000003"),
            (point(&of, 3), "0000740062000000000000000003"),
            (copied.clone(), "0000740062006b00fffffffffffffffefffffffffffffffd"),
            (left.clone(), "0000740062000100000000000000036b00fffffffffffffffefffffffffffffffd"),
        ] {
            assert_eq!(format!("{key:x}"), expected);
        }
        assert_eq!((collection_of(&copied), name_of(&of, &copied).unwrap()), (of.clone(), name.clone()));
        assert_eq!(departure_of(&of, &left).unwrap(), (3, name));
    }
}
