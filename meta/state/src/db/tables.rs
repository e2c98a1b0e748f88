//! Tables and keys of the state.
//!
//! Every key begins with the partition, so that the object index can be split later. Numbers are big endian, so that byte order
//! is numeric order. Values are the messages of `state.proto` and `map.proto`.
//!
//! ```text
//! table       key                                            value
//! totals      partition u16                                  Totals
//! totals      partition u16 | tenant u32                     Charges
//! nodes       partition u16 | node u32                       Node
//! disks       partition u16 | disk u32                       Disk
//! profiles    partition u16 | profile u32                    Profile
//! groups      partition u16 | group u32                      Group
//! tenants     partition u16 | tenant u32                     TenantRow
//! buckets     partition u16 | bucket u32                     BucketRow
//! bucket_settings partition u16 | bucket u32                 BucketSettings
//! objects     partition u16 | bucket u32 | key, 1 to 1024 B  ObjectRow
//! extents     partition u16 | group u32  | extent 16 B       ExtentRow
//! incomplete  partition u16 | group u32  | extent 16 B       missing u32, never 0
//! garbage     partition u16 | group u32  | extent 16 B       GarbageRow
//! commands    partition u16 | command 16 B                   CommandRow
//! tasks       partition u16 | task u32                       Task
//! group_bytes partition u16 | group u32                      bytes of objects u64, never 0
//! access_keys partition u16 | id, 1 to 128 B                 AccessKey
//! contents    partition u16 | content 16 B | end u64         ContentRow
//! uploads     partition u16 | upload 16 B                    UploadRow
//! open_uploads partition u16 | bucket u32 | key | 0 | upload 16 B   nothing, or `h`: not listed
//! parts       partition u16 | upload 16 B | part u32         PartRow
//! versions    partition u16 | bucket u32 | key | 0 | not(version) u64   ObjectRow: older ones and markers, the newest first
//! nulls       partition u16 | bucket u32 | key               version u64 of the row in `versions` that has no name
//! deleted     partition u16 | tenant name | 0 | bucket name | 0 | key | 0 | not(version) u64   ObjectRow
//! deletions   partition u16 | time u64 | key in `deleted`    nothing
//! protection  partition u16                                  ProtectionRow
//! changes     partition u16 | request 16 B                   SignedChange
//! revoked     partition u16 | serial                         serial
//! audit       partition u16 | number u64                     AuditRecord
//! upkeep      partition u16                                  Upkeep
//! upkeep      partition u16 | disk u32                       DiskHistory
//! ledgers     partition u16 | tenant name | 0                Ledger
//! purges      partition u16 | tenant name | 0 | time u64 | key in `deleted` or `history`   nothing, or `h` for `history`
//! history     partition u16 | tenant name | 0 | 1 | bucket name | 0 | time u64 | index u64   HistoryRow of a bucket
//! history     partition u16 | tenant name | 0 | 2 | bucket name | 0 | key | 0 | not(version) u64 | time u64 | index u64   of a version
//! activity    partition u16 | tenant name | 0 | hour u64 | actor as text [| 0 | bucket name]   Activity
//! authors     partition u16 | tenant name | 0 | author u64   Author
//! losses      partition u16 | bucket u32                     BucketLosses
//! traffic     see `tenants/traffic.rs`
//! sites       partition u16 | 0, 1, 2 | tenant name, or 3 | collection   VaultRow, SourceRow, TenantCopy or CopyHead
//! feed        partition u16 | period u64 | bucket u32 | position u64   FeedRow
//! copies      partition u16 | collection | key | 0 | not(version) u64 | not(point of arrival) u64   ObjectRow
//! points      partition u16 | collection | number u64        Point
//! departures  partition u16 | collection | 0 | point u64, or 1 | end of the lock u64 | rest of the key in `copies`   nothing
//! arrivals    partition u16 | collection | id 32 B           ObjectRow with the bytes so far
//! keys        partition u16 | 0, 1 | tenant name, or 2 | digest   Sealing, TenantKeys or SurvivingWraps
//! portal      see `portal/rows.rs`
//! recoded     partition u16 | group u32  | extent 16 B       ForwardingRow
//! swaps       see `recode/rows.rs`
//! ```
//!
//! A collection is `tenant name | 0 | bucket name | 0`.
//!
//! In `garbage`, the extent 0 stands for all shards that a slot has left on a disk from which it moved away. No extent of an
//! object has that id. `incomplete` repeats the masks of those rows of `extents` that miss a slot, so that they are found without
//! reading all other rows.

use bytes::Bytes;
use env::{KeyRange, StorageError, Table};
use proto::{BucketId, CommandId, ExtentId, GroupId, PartitionId, Serial};

use crate::db::error::corrupt;

/// Counters, cluster time and the cluster id; and the charges of each tenant.
pub const TOTALS: Table = "totals";
/// The map's nodes.
pub const NODES: Table = "nodes";
/// The map's disks.
pub const DISKS: Table = "disks";
/// The map's profiles.
pub const PROFILES: Table = "profiles";
/// The map's groups.
pub const GROUPS: Table = "groups";
/// Tenants.
pub const TENANTS: Table = "tenants";
/// Buckets with their counters.
pub const BUCKETS: Table = "buckets";
/// Settings of buckets that puts do not need.
pub const BUCKET_SETTINGS: Table = "bucket_settings";
/// The object index.
pub const OBJECTS: Table = "objects";
/// The owner of each extent, and the slots that it misses.
pub const EXTENTS: Table = "extents";
/// Extents that miss a slot.
pub const INCOMPLETE: Table = "incomplete";
/// Shards to be dropped.
pub const GARBAGE: Table = "garbage";
/// Outcomes of commands that may be repeated.
pub const COMMANDS: Table = "commands";

/// Tasks of operators and of the cluster itself.
pub const TASKS: Table = "tasks";
/// Bytes of objects in each group.
pub const GROUP_BYTES: Table = "group_bytes";
/// Access keys of S3 clients.
pub const ACCESS_KEYS: Table = "access_keys";
/// Extents of objects that have many extents, or share them.
pub const CONTENTS: Table = "contents";
/// Uploads of the last week, including completed ones.
pub const UPLOADS: Table = "uploads";
/// Uploads that are not completed, by bucket and key.
pub const OPEN_UPLOADS: Table = "open_uploads";
/// Parts of uploads.
pub const PARTS: Table = "parts";
/// Older versions of objects, and markers of their deletion.
pub const VERSIONS: Table = "versions";
/// For each key, the version without a name.
pub const NULLS: Table = "nulls";
/// Deleted versions during their grace.
pub const DELETED: Table = "deleted";
/// The same versions in the order of their deletion.
pub const DELETIONS: Table = "deletions";
/// The settings of protection, and signed time.
pub const PROTECTION: Table = "protection";
/// Changes that operators have signed.
pub const CHANGES: Table = "changes";
/// Revoked certificates.
pub const REVOKED: Table = "revoked";
/// The records of the audit log.
pub const AUDIT: Table = "audit";
/// Backups, growth and the last restore; and the histories of disks.
pub const UPKEEP: Table = "upkeep";
/// The deleted data, the freeze and the alarm of each tenant.
pub const LEDGERS: Table = "ledgers";
/// The rows of `deleted` and `history`, by tenant and time. From level 3 on, it replaces `deletions`.
pub const PURGES: Table = "purges";
/// The earlier settings of buckets, and the earlier tags and locks of versions.
pub const HISTORY: Table = "history";
/// The changes of each actor, by the hour.
pub const ACTIVITY: Table = "activity";
/// The settings of a vault and the heads of its copies, and the reports that a source has of its vaults.
pub const SITES: Table = "sites";
/// The names of the versions that have changed lately, while a vault follows.
pub const FEED: Table = "feed";
/// The rows of a vault's recovery points.
pub const COPIES: Table = "copies";
/// The recovery points of a vault.
pub const POINTS: Table = "points";
/// The rows of `copies` that have left, in the order of their purge.
pub const DEPARTURES: Table = "departures";
/// The first bytes of large versions that are being copied or imported.
pub const ARRIVALS: Table = "arrivals";
/// The wrapped keys of tenants, and the ids of the sealing keys.
pub const KEYS: Table = "keys";
/// The members of tenants, their events and their usage.
pub const PORTAL: Table = "portal";
/// The extents that a recoding has replaced, with their successors.
pub const RECODED: Table = "recoded";
/// The signed batches of recodings, and the queue of their releases.
pub const SWAPS: Table = "swaps";
/// The names of the authors that versions name by their ids.
pub const AUTHORS: Table = "authors";
/// The recent losses of each bucket, for its alarm.
pub const LOSSES: Table = "losses";
/// The traffic of each tenant and of its credentials, and the last report of each daemon.
pub const TRAFFIC: Table = "traffic";

/// All tables of the state.
pub const ALL: [Table; 46] = [
    TOTALS,
    NODES,
    DISKS,
    PROFILES,
    GROUPS,
    TENANTS,
    BUCKETS,
    OBJECTS,
    EXTENTS,
    INCOMPLETE,
    GARBAGE,
    COMMANDS,
    TASKS,
    GROUP_BYTES,
    ACCESS_KEYS,
    CONTENTS,
    UPLOADS,
    OPEN_UPLOADS,
    PARTS,
    VERSIONS,
    NULLS,
    BUCKET_SETTINGS,
    DELETED,
    DELETIONS,
    PROTECTION,
    CHANGES,
    REVOKED,
    AUDIT,
    UPKEEP,
    LEDGERS,
    PURGES,
    HISTORY,
    ACTIVITY,
    SITES,
    FEED,
    COPIES,
    POINTS,
    DEPARTURES,
    ARRIVALS,
    KEYS,
    PORTAL,
    RECODED,
    SWAPS,
    AUTHORS,
    LOSSES,
    TRAFFIC,
];

/// The only partition for now.
pub const PARTITION: PartitionId = PartitionId(0);

/// In the garbage table: all extents of a slot.
pub(crate) const WHOLE_SLOT: ExtentId = ExtentId(0);

const PARTITION_BYTES: usize = size_of::<u16>();
const NUMBER_BYTES: usize = PARTITION_BYTES + size_of::<u32>();
const EXTENT_KEY_BYTES: usize = NUMBER_BYTES + size_of::<u128>();

pub(crate) fn key(parts: &[&[u8]]) -> Bytes {
    // With its exact capacity, the key takes a single allocation.
    let mut key = Vec::with_capacity(PARTITION_BYTES + parts.iter().map(|part| part.len()).sum::<usize>());
    key.extend_from_slice(&PARTITION.0.to_be_bytes());
    parts.iter().for_each(|part| key.extend_from_slice(part));
    key.into()
}

/// Key of the first row of `totals`.
pub fn totals_key() -> Bytes {
    key(&[])
}

/// Key of a row with a number of its own: node, disk, profile, group, tenant, bucket or task.
pub fn number_key(number: u32) -> Bytes {
    key(&[&number.to_be_bytes()])
}

/// Key of an object.
pub fn object_key(bucket: BucketId, object: &[u8]) -> Bytes {
    key(&[&bucket.0.to_be_bytes(), object])
}

/// Key in `extents`, `incomplete`, `garbage` and `recoded`.
pub fn extent_key(group: GroupId, extent: ExtentId) -> Bytes {
    key(&[&group.0.to_be_bytes(), &extent.to_bytes()])
}

/// Key of a command.
pub fn command_key(command: CommandId) -> Bytes {
    key(&[&command.to_bytes()])
}

/// Key of an access key.
pub fn access_key(id: &str) -> Bytes {
    key(&[id.as_bytes()])
}

/// Key in `contents` for the extents up to the byte `end`. With 0, the key of the row that counts the content's objects.
pub fn content_key(content: &[u8], end: u64) -> Bytes {
    key(&[content, &end.to_be_bytes()])
}

/// Key in `parts`.
pub fn part_key(upload: CommandId, part: u32) -> Bytes {
    key(&[&upload.to_bytes(), &part.to_be_bytes()])
}

/// All rows of a content, or of the parts of an upload.
pub fn rows_of_id(id: &[u8]) -> KeyRange {
    KeyRange::prefix(&key(&[id]))
}

/// Key in `versions`.
pub fn version_key(bucket: BucketId, object: &[u8], version: u64) -> Bytes {
    key(&[&bucket.0.to_be_bytes(), object, &[0], &(!version).to_be_bytes()])
}

/// All rows of a key in `versions`.
pub fn versions_of(bucket: BucketId, object: &[u8]) -> KeyRange {
    KeyRange::prefix(&key(&[&bucket.0.to_be_bytes(), object, &[0]]))
}

/// The object's key of a key in `versions`.
pub(crate) fn versioned_object_of(key: &Bytes) -> Result<Bytes, StorageError> {
    let end = key.len().checked_sub(size_of::<u64>() + 1).filter(|end| *end > NUMBER_BYTES);
    let end = end.ok_or_else(|| corrupt(format!("a key of versions has {} bytes", key.len())))?;
    Ok(key.slice(NUMBER_BYTES..end))
}

/// The beginning of all keys of a bucket in `deleted`.
pub fn deleted_of(tenant: &str, bucket: &str) -> Bytes {
    key(&[tenant.as_bytes(), &[0], bucket.as_bytes(), &[0]])
}

/// Key in `deleted`.
pub fn deleted_key(tenant: &str, bucket: &str, object: &[u8], version: u64) -> Bytes {
    [&deleted_of(tenant, bucket), object, &[0], &(!version).to_be_bytes()].concat().into()
}

/// Key in `deletions`.
pub fn deletion_key(deleted_ms: u64, deleted_key: &[u8]) -> Bytes {
    key(&[&deleted_ms.to_be_bytes(), deleted_key])
}

/// The time and the key in `deleted` of a key in `deletions`.
pub(crate) fn deletion_of(key: &Bytes) -> Result<(u64, Bytes), StorageError> {
    let parts = key.get(PARTITION_BYTES..).and_then(<[u8]>::split_first_chunk);
    let (time, rest) = parts.ok_or_else(|| corrupt(format!("a key of deletions has {} bytes", key.len())))?;
    Ok((u64::from_be_bytes(*time), key.slice_ref(rest)))
}

/// The object's key of a key in `deleted` whose bucket ends after `base` bytes.
pub(crate) fn deleted_object_of(key: &Bytes, base: usize) -> Result<Bytes, StorageError> {
    let end = key.len().checked_sub(size_of::<u64>() + 1).filter(|end| *end > base);
    let end = end.ok_or_else(|| corrupt(format!("a key of deleted has {} bytes", key.len())))?;
    Ok(key.slice(base..end))
}

/// A key that begins with the name of a tenant. Without further parts, it is the key in `ledgers`.
pub fn tenant_key(tenant: &str, parts: &[&[u8]]) -> Bytes {
    key(&[tenant.as_bytes(), &[0], &parts.concat()])
}

/// The name of a tenant or bucket that begins at this byte of a key.
pub(crate) fn name_at(key: &[u8], at: usize) -> String {
    let name = key.get(at..).and_then(|rest| rest.split(|byte| *byte == 0).next());
    String::from_utf8_lossy(name.unwrap_or_default()).into_owned()
}

/// The tenant of a key that begins with its name.
pub(crate) fn tenant_of(key: &[u8]) -> String {
    name_at(key, PARTITION_BYTES)
}

/// Key in `purges`, for a row of `deleted` or `history`.
pub fn purge_key(tenant: &str, time_ms: u64, row_key: &[u8]) -> Bytes {
    tenant_key(tenant, &[&time_ms.to_be_bytes(), row_key])
}

/// The time and the row's key of a key in `purges`.
pub(crate) fn purge_of(key: &Bytes, tenant: &str) -> Result<(u64, Bytes), StorageError> {
    let parts = key.get(PARTITION_BYTES + tenant.len() + 1..).and_then(<[u8]>::split_first_chunk);
    let (time, rest) = parts.ok_or_else(|| corrupt(format!("a key of purges has {} bytes", key.len())))?;
    Ok((u64::from_be_bytes(*time), key.slice_ref(rest)))
}

/// The beginning of the keys in `history` of all buckets of a tenant.
pub(crate) fn bucket_histories(tenant: &str) -> Bytes {
    tenant_key(tenant, &[&[1]])
}

/// A bucket as a subject in `history`. The empty name stands for the tenant itself.
pub(crate) fn bucket_history(tenant: &str, bucket: &str) -> Bytes {
    [&bucket_histories(tenant), bucket.as_bytes(), &[0]].concat().into()
}

/// A version as a subject in `history`.
pub fn version_history(tenant: &str, bucket: &str, object: &[u8], version: u64) -> Bytes {
    tenant_key(tenant, &[&[2], bucket.as_bytes(), &[0], object, &[0], &(!version).to_be_bytes()])
}

/// Key in `history`. `index` is the place of the change in the log.
pub(crate) fn history_key(subject: &[u8], time_ms: u64, index: u64) -> Bytes {
    [subject, &time_ms.to_be_bytes(), &index.to_be_bytes()].concat().into()
}

/// The time of a key in `history`.
pub(crate) fn history_time(key: &[u8]) -> Result<u64, StorageError> {
    let time = key.last_chunk::<16>().and_then(|end| end.first_chunk());
    time.map(|time| u64::from_be_bytes(*time))
        .ok_or_else(|| corrupt(format!("a key of history has {} bytes", key.len())))
}

/// Key in `activity`. The bucket is empty below level 5.
pub(crate) fn activity_key(tenant: &str, hour: u64, actor: &proto::wire::Actor, bucket: &str) -> Bytes {
    let separator: &[u8] = if bucket.is_empty() { &[] } else { &[0] };
    tenant_key(tenant, &[&hour.to_be_bytes(), actor.to_string().as_bytes(), separator, bucket.as_bytes()])
}

/// Key in `authors`.
pub fn author_key(tenant: &str, author: u64) -> Bytes {
    tenant_key(tenant, &[&author.to_be_bytes()])
}

/// Key in `revoked`.
pub fn revoked_key(serial: &Serial) -> Bytes {
    key(&[&serial.to_wire()])
}

/// Key in `audit`.
pub fn audit_key(number: u64) -> Bytes {
    key(&[&number.to_be_bytes()])
}

/// Key in `open_uploads`.
pub fn open_upload_key(bucket: u32, object: &[u8], upload: CommandId) -> Bytes {
    key(&[&bucket.to_be_bytes(), object, &[0], &upload.to_bytes()])
}

/// The object's key and the upload of a key in `open_uploads`.
///
/// # Errors
///
/// `Corrupt` when the key has another form.
pub fn open_upload_of(key: &Bytes) -> Result<(Bytes, CommandId), StorageError> {
    let wrong = || corrupt(format!("a key of open_uploads has {} bytes, and no upload", key.len()));
    let at =
        key.len().checked_sub(size_of::<u128>() + 1).filter(|at| *at > NUMBER_BYTES).ok_or_else(wrong)?;
    let upload = key.get(at + 1..).and_then(|upload| CommandId::from_wire(upload).ok()).ok_or_else(wrong)?;
    Ok((key.slice(NUMBER_BYTES..at), upload))
}

/// The content of a key of `contents`, and the byte at which the row's extents end.
pub(crate) fn content_of(key: &Bytes) -> Result<(Bytes, u64), StorageError> {
    const ID_END: usize = PARTITION_BYTES + size_of::<u128>();
    let end = key.get(ID_END..).and_then(|end| end.try_into().ok()).map(u64::from_be_bytes);
    let end =
        end.ok_or_else(|| corrupt(format!("a key of contents has {} bytes, expected 26", key.len())))?;
    Ok((key.slice(PARTITION_BYTES..ID_END), end))
}

/// The upload and the part of a key of `parts`.
pub(crate) fn part_of(key: &[u8]) -> Result<(CommandId, u32), StorageError> {
    const ID_END: usize = PARTITION_BYTES + size_of::<u128>();
    let part = key.get(ID_END..).and_then(|part| part.try_into().ok()).map(u32::from_be_bytes);
    let part = part.ok_or_else(|| corrupt(format!("a key of parts has {} bytes, expected 22", key.len())))?;
    Ok((command_of(key.get(..ID_END).unwrap_or_default())?, part))
}

/// All rows of the partition in a table.
pub fn whole_table() -> KeyRange {
    KeyRange::prefix(&totals_key())
}

/// All rows of a bucket in `objects`, or of a group in the tables of extents.
pub fn rows_of(number: u32) -> KeyRange {
    KeyRange::prefix(&number_key(number))
}

/// The object's key within its bucket.
pub(crate) fn object_of(key: &Bytes) -> Result<Bytes, StorageError> {
    if key.len() <= NUMBER_BYTES {
        return Err(corrupt(format!(
            "a key of objects has {} bytes, expected more than {NUMBER_BYTES}",
            key.len()
        )));
    }
    Ok(key.slice(NUMBER_BYTES..))
}

/// Bucket of a key of `objects`, or group of a key of extents.
pub(crate) fn number_of(key: &[u8]) -> Result<u32, StorageError> {
    key.get(PARTITION_BYTES..NUMBER_BYTES)
        .and_then(|number| number.try_into().ok())
        .map(u32::from_be_bytes)
        .ok_or_else(|| corrupt(format!("a key has {} bytes, expected {NUMBER_BYTES} or more", key.len())))
}

/// Group and extent of a key of `extents`, `incomplete` or `garbage`.
///
/// # Errors
///
/// `Corrupt` when `key` has another form.
pub fn extent_of(key: &[u8]) -> Result<(GroupId, ExtentId), StorageError> {
    let extent = key.get(NUMBER_BYTES..EXTENT_KEY_BYTES).filter(|_| key.len() == EXTENT_KEY_BYTES);
    let extent = extent.and_then(|extent| ExtentId::from_wire(extent).ok());
    let wrong =
        || corrupt(format!("a key of an extent has {} bytes, expected {EXTENT_KEY_BYTES}", key.len()));
    Ok((GroupId(number_of(key)?), extent.ok_or_else(wrong)?))
}

/// The command of a key.
pub(crate) fn command_of(key: &[u8]) -> Result<CommandId, StorageError> {
    let command = key.get(PARTITION_BYTES..).and_then(|command| CommandId::from_wire(command).ok());
    command.ok_or_else(|| corrupt(format!("a key of a command has {} bytes, expected 18", key.len())))
}

/// The value of a row of `incomplete`.
pub(crate) fn mask_value(missing: u32) -> Bytes {
    Bytes::copy_from_slice(&missing.to_be_bytes())
}

/// The mask in a row of `incomplete`.
pub(crate) fn mask_of(value: &[u8]) -> Result<u32, StorageError> {
    value
        .try_into()
        .map(u32::from_be_bytes)
        .map_err(|_| corrupt(format!("a row of incomplete has {} bytes, expected 4", value.len())))
}

/// The value of a row of `group_bytes`.
pub(crate) fn bytes_value(bytes: u64) -> Bytes {
    Bytes::copy_from_slice(&bytes.to_be_bytes())
}

/// The number in a row of `group_bytes`.
///
/// # Errors
///
/// `Corrupt` when the value has another length.
pub fn bytes_of(value: &[u8]) -> Result<u64, StorageError> {
    value
        .try_into()
        .map(u64::from_be_bytes)
        .map_err(|_| corrupt(format!("a row of group_bytes has {} bytes, expected 8", value.len())))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The keys on disk never change: these bytes are the format.
    #[test]
    fn golden_keys() {
        let extent = ExtentId(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10);
        assert_eq!(&totals_key()[..], b"\0\0");
        assert_eq!(&number_key(0x0a0b_0c0d)[..], b"\0\0\x0a\x0b\x0c\x0d");
        assert_eq!(&object_key(BucketId(7), b"a/b")[..], b"\0\0\0\0\0\x07a/b");
        let bytes = b"\0\0\0\0\x01\x02\x01\x02\x03\x04\x05\x06\x07\x08\x09\x0a\x0b\x0c\x0d\x0e\x0f\x10";
        assert_eq!(&extent_key(GroupId(258), extent)[..], bytes);
        assert_eq!(&command_key(CommandId(1))[..], b"\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01");
        assert_eq!(&access_key("AKIA1")[..], b"\0\0AKIA1");
        let upload = CommandId(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10);
        let id = b"\x01\x02\x03\x04\x05\x06\x07\x08\x09\x0a\x0b\x0c\x0d\x0e\x0f\x10";
        assert_eq!(content_key(id, 258), [&b"\0\0"[..], id, b"\0\0\0\0\0\0\x01\x02"].concat());
        assert_eq!(part_key(upload, 258), [&b"\0\0"[..], id, b"\0\0\x01\x02"].concat());
        let open = open_upload_key(7, b"a/b", upload);
        assert_eq!(open, [&b"\0\0\0\0\0\x07a/b\0"[..], id].concat());
        assert_eq!(open_upload_of(&open).unwrap(), (Bytes::from_static(b"a/b"), upload));
        assert_eq!(content_of(&content_key(id, 9)).unwrap(), (Bytes::from_static(id), 9));
        assert_eq!(part_of(&part_key(upload, 9)).unwrap(), (upload, 9));
        let version = version_key(BucketId(7), b"a/b", 258);
        assert_eq!(&version[..], b"\0\0\0\0\0\x07a/b\0\xff\xff\xff\xff\xff\xff\xfe\xfd");
        assert_eq!(&versioned_object_of(&version).unwrap()[..], b"a/b");
        assert!(versions_of(BucketId(7), b"a/b").contains(&version));
        assert!(versioned_object_of(&number_key(1)).is_err());
        assert!(open_upload_of(&number_key(1)).is_err() && part_of(b"1").is_err());
        assert!(content_of(&number_key(1)).is_err());
        assert_eq!(&mask_value(5)[..], b"\0\0\0\x05");
        assert_eq!(&bytes_value(258)[..], b"\0\0\0\0\0\0\x01\x02");
        assert_eq!(bytes_of(&bytes_value(u64::MAX)).unwrap(), u64::MAX);
        assert!(bytes_of(b"\0\0\0\x05").is_err());
    }

    /// The same for the keys that begin with the name of a tenant.
    #[test]
    fn golden_keys_of_tenants() {
        let deleted = deleted_key("t", "b", b"k", 258);
        assert_eq!(&deleted[..], b"\0\0t\0b\0k\0\xff\xff\xff\xff\xff\xff\xfe\xfd");
        assert_eq!((tenant_of(&deleted), name_at(&deleted, 4)), ("t".to_owned(), "b".to_owned()));
        assert_eq!(&deleted_object_of(&deleted, 6).unwrap()[..], b"k");
        let purge = purge_key("t", 7, &deleted);
        assert_eq!(purge, [&b"\0\0t\0\0\0\0\0\0\0\0\x07"[..], &deleted].concat());
        assert_eq!(purge_of(&purge, "t").unwrap(), (7, deleted));
        let of_bucket = history_key(&bucket_history("t", "b"), 7, 9);
        assert_eq!(&of_bucket[..], b"\0\0t\0\x01b\0\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\x09");
        let of_version = version_history("t", "b", b"k", 258);
        assert_eq!(&of_version[..], b"\0\0t\0\x02b\0k\0\xff\xff\xff\xff\xff\xff\xfe\xfd");
        let actor = proto::wire::Actor { access_key: "K".into(), ..Default::default() };
        assert_eq!(&activity_key("t", 7, &actor, "")[..], b"\0\0t\0\0\0\0\0\0\0\0\x07access key K");
        assert_eq!(&activity_key("t", 7, &actor, "b")[..], b"\0\0t\0\0\0\0\0\0\0\0\x07access key K\0b");
        assert_eq!(&author_key("t", 258)[..], b"\0\0t\0\0\0\0\0\0\0\x01\x02");
    }

    /// Keys parse back, and a key of another form is an error.
    #[test]
    fn keys_parse_back() {
        let extent = ExtentId(u128::MAX - 1);
        assert_eq!(extent_of(&extent_key(GroupId(9), extent)).unwrap(), (GroupId(9), extent));
        assert_eq!(command_of(&command_key(CommandId(3))).unwrap(), CommandId(3));
        assert_eq!(&object_of(&object_key(BucketId(1), b"k")).unwrap()[..], b"k");
        assert_eq!(mask_of(&mask_value(9)).unwrap(), 9);
        for bad in [&b""[..], b"\0\0", b"\0\0\0\0\0\x01", &[0; 23]] {
            assert!(extent_of(bad).is_err());
            assert!(command_of(bad).is_err());
        }
        assert!(object_of(&number_key(1)).is_err());
        assert!(mask_of(b"123").is_err());
    }

    /// Rows sort by group, then by extent; a group's range holds its rows alone.
    #[test]
    fn ranges_hold_their_rows() {
        assert!(extent_key(GroupId(1), ExtentId(u128::MAX)) < extent_key(GroupId(2), ExtentId(0)));
        assert!(rows_of(1).contains(&extent_key(GroupId(1), ExtentId(u128::MAX))));
        assert!(!rows_of(1).contains(&extent_key(GroupId(2), ExtentId(0))));
        assert!(whole_table().contains(&number_key(u32::MAX)));
    }
}
