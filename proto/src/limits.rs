//! Limits shared by all parts, and the relations between them, checked at compile time.

use std::collections::BTreeMap;

use crate::InvalidInput;

/// Block of a shard that has its own CRC-32C.
pub const BLOCK_BYTES: usize = 64 * 1024;
/// Largest shard of a profile.
pub const SHARD_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Smallest shard of a profile.
pub const SHARD_BYTES_MIN: usize = BLOCK_BYTES;
/// Shard size of a profile that does not specify one.
pub const SHARD_BYTES_DEFAULT: usize = 1024 * 1024;
/// The length of the last stripe's shards is rounded up to a multiple of this, to whole cache lines.
pub const SHARD_ALIGN_BYTES: usize = 64;
/// Slots of a group: as many as the bits that a `missing` mask uses.
pub const SLOTS_MAX: usize = 24;

/// Most bytes of an object in one extent.
pub const EXTENT_BYTES_MAX: u64 = 1 << 30;
/// Most bytes of an object in an extent with such stripes: [`EXTENT_BYTES_MAX`], rounded down to whole stripes.
pub const fn extent_bytes_max(stripe_bytes: u64) -> u64 {
    EXTENT_BYTES_MAX / stripe_bytes * stripe_bytes
}
/// Largest object.
pub const OBJECT_BYTES_MAX: u64 = 5 << 40;
/// Most extents of an object that was put as a whole.
pub const EXTENTS_MAX: usize = 5 * 1024;
/// In messages: the null version of a key.
pub const NULL_VERSION: u64 = u64::MAX;
/// Most extents of an object that was completed from parts.
pub const PARTS_EXTENTS_MAX: usize = 16 * 1024;
/// Most parts of an upload.
pub const PARTS_MAX: u32 = 10_000;
/// Cluster time after which an incomplete upload is aborted.
pub const UPLOAD_MS: u64 = 7 * 24 * 60 * 60 * 1000;
/// Cluster time during which completing an upload again gives the same answer.
pub const COMPLETED_MS: u64 = 24 * 60 * 60 * 1000;
/// The leader aborts the hidden upload of a slow put after this time without a part and without a sign of life.
pub const SILENT_PUT_MS: u64 = 6 * HOUR_MS;
/// Objects up to this size are stored inline in the metadata record.
pub const INLINE_BYTES_MAX: usize = 4 * 1024;
/// Objects up to this size are replicated instead of erasure coded, unless the profile says otherwise.
pub const SMALL_BYTES_MAX_DEFAULT: u32 = 64 * 1024;

/// Longest key of an object, in bytes of UTF-8.
pub const KEY_BYTES_MAX: usize = 1024;
/// Longest name of a tenant, bucket, profile, rack or site.
pub const NAME_BYTES_MAX: usize = 63;
/// User metadata of an object: names and values together.
pub const USER_METADATA_BYTES_MAX: usize = 2 * 1024;
/// Longest content type.
pub const CONTENT_TYPE_BYTES_MAX: usize = 255;

/// Longest storage class of an object.
pub const STORAGE_CLASS_BYTES_MAX: usize = 32;
/// Headers that S3 keeps with an object: names and values together.
pub const S3_HEADERS_BYTES_MAX: usize = 2 * 1024;
/// Tags of an object.
pub const TAGS_MAX: usize = 10;
/// Tags of a bucket.
pub const BUCKET_TAGS_MAX: usize = 50;
/// Longest name of a tag, in characters.
pub const TAG_NAME_CHARS_MAX: usize = 128;
/// Longest value of a tag, in characters.
pub const TAG_VALUE_CHARS_MAX: usize = 256;
/// Longest id of an access key.
pub const ACCESS_KEY_BYTES_MAX: usize = 128;
/// In messages: a quota is lifted.
pub const NO_QUOTA: u64 = u64::MAX;
/// Expiry rules of a bucket, as many as S3 allows.
pub const EXPIRY_RULES_MAX: usize = 1000;
/// Longest id of an expiry rule.
pub const EXPIRY_RULE_ID_BYTES_MAX: usize = 255;
/// CORS rules of a bucket, in bytes of the message.
pub const CORS_BYTES_MAX: usize = 64 * 1024;
/// Most older versions that an expiry rule can keep.
pub const OLDER_KEPT_MAX: u32 = 100;
/// Grants of an access key.
pub const GRANTS_MAX: usize = 32;

/// Most encryption keys of a tenant, including erased ones.
pub const TENANT_KEYS_MAX: usize = 64;
/// Most sealing keys that wrap one tenant key at a time.
pub const WRAPS_MAX: usize = 32;
/// Most values in one `Rewrap`.
pub const REWRAPS_MAX: usize = 256;
/// Most earlier sealing keys whose ids are remembered.
pub const RETIRED_KEYS_MAX: usize = 256;
/// Most sealing keys in a gateway's report.
pub const REPORTED_KEYS_MAX: usize = 1024;
/// The interval at which a gateway reports its sealing keys.
pub const KEY_REPORT_MS: u64 = 2000;
/// A gateway whose last report is older counts as stopped.
pub const KEY_REPORT_LIFE_MS: u64 = 3 * KEY_REPORT_MS;

/// Longest hint of a shard.
pub const HINT_BYTES_MAX: usize = 2 * 1024;

/// Longest header of a request or reply.
pub const HEADER_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Longest payload of a request: one shard.
pub const PAYLOAD_BYTES_MAX: usize = SHARD_BYTES_MAX;
/// The most bytes of consecutive shards that a node reads from another one at once. This is the longest payload of a reply.
pub const RUN_BYTES_MAX: usize = 5 * 1024 * 1024;
/// The most shards of such a run.
pub const RUN_SHARDS_MAX: usize = 16;
/// Longest time that a caller may wait for an answer.
pub const TIMEOUT_MS_MAX: u64 = 10 * 60 * 1000;
/// Longest time that a caller may wait for a snapshot, which holds the whole state of a metadata server.
pub const SNAPSHOT_TIMEOUT_MS_MAX: u64 = 24 * 60 * 60 * 1000;

/// Entries of one page of a listing.
pub const LIST_PAGE_MAX: usize = 1000;
/// Most lookups that one call carries.
pub const LOOKUPS_MAX: usize = 32;
/// Most parties in one report of a daemon's load.
pub const REPORTED_PARTIES_MAX: usize = 256;
/// Keys or versions that one entry of the log deletes.
pub const DELETE_KEYS_MAX: usize = 2048;
/// Items of one `TakeWork`.
pub const WORK_PAGE_MAX: usize = 256;
/// Most deferred work items that a node may report in one `TakeWork`.
pub const WAITING_MAX: usize = 1024;

/// Period for which damage counts against a disk.
pub const DAMAGE_MS: u64 = 24 * 60 * 60 * 1000;
/// A disk that damages shards of more extents than this within [`DAMAGE_MS`] is marked as failed.
pub const DAMAGED_EXTENTS_MAX: u32 = 16;

/// A metadata server is slow if the average flush of its log takes this long, because every change waits for a flush.
pub const SLOW_FLUSH_MS: u64 = 200;
/// Operators are warned of a certificate that expires within this time.
pub const CERTIFICATE_WARNING_MS: u64 = 30 * 24 * 60 * 60 * 1000;

/// Cluster time from a grant to the end of its commits.
pub const GRANT_MS: u64 = 60 * 60 * 1000;

/// An hour.
pub const HOUR_MS: u64 = 60 * 60 * 1000;
/// A day.
pub const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// How far cluster time may be ahead of the time that a majority of the metadata servers has signed.
pub const UNWITNESSED_MS_MAX: u64 = 5 * 60 * 1000;
/// The longest maintenance of a node that can be announced at once.
pub const MAINTENANCE_MS_MAX: u64 = 3 * DAY_MS;
/// How long a signed change waits for its approval.
pub const APPROVAL_MS: u64 = DAY_MS;
/// Deleted versions may be purged before the end of their grace when disks are this full.
pub const PURGE_PERCENT: u8 = 80;
/// A recoding fills no disk above this level, so that it causes no early purge.
pub const RECODE_PERCENT: u8 = PURGE_PERCENT - 5;
/// A recoding usually keeps old extents as long as backups are usually kept.
pub const RECODE_KEEP_MS: u64 = 7 * DAY_MS;
/// The longest time for old extents. They take the room of new data, so a slip of the unit must not keep them for decades.
pub const RECODE_KEEP_MS_MAX: u64 = 366 * DAY_MS;
/// A put may begin with a grant from before a change of profile, and may then take as long as a grant lasts.
pub const FORMER_PROFILE_MS: u64 = 2 * GRANT_MS;
/// Most old extents in one batch of a recoding.
pub const SWAPS_MAX: usize = 64;
/// After a restore of the metadata, orphaned shards stay this long.
pub const ORPHANS_KEPT_MS: u64 = 7 * DAY_MS;
/// Most certificates that can be revoked.
pub const REVOKED_MAX: usize = 10_000;
/// Most counts in one report of calls.
pub const CALL_COUNTS_MAX: usize = 2_048;

/// A tenant that loses this share of its versions or bytes within 24 hours raises the alarm, unless it has its own threshold.
pub const ALARM_PERCENT: u32 = 10;
/// Fewer lost versions raise no alarm by their number.
pub const ALARM_VERSIONS_MIN: u64 = 100;
/// Fewer lost bytes raise no alarm by their size.
pub const ALARM_BYTES_MIN: u64 = 1 << 30;
/// A version that its own author removes sooner may be a scratch object.
pub const SCRATCH_MS: u64 = HOUR_MS;
/// An intruder may prepare his attack this long before its first loss. The usual level of losses is taken from as many days.
pub const LOOK_BACK_MS: u64 = 7 * DAY_MS;
/// The most suspects of one tenant, and the most authors that one restore undoes.
pub const SUSPECTS_MAX: usize = 64;
/// Most access keys that the status names.
pub const KEY_NOTICES_MAX: usize = 100;
/// Most access keys in one report of their last use.
pub const KEY_USES_MAX: usize = 1_000;

/// No cluster commits more commands in a millisecond. So a version that follows from the time is higher than any lost one.
pub const VERSIONS_PER_MS_MAX: u64 = 256;
/// In place of the number of a recovery point: the point that is being copied.
pub const OPEN_POINT: u64 = u64::MAX;
/// Most rows that one call copies or locates.
pub const COPY_ROWS_MAX: usize = 128;
/// Most extents of each located row. A reader asks for further ones.
pub const LOCATED_EXTENTS_MAX: u32 = 4;
/// Most collections of which a vault has copies. The names of all of them fit into one command.
pub const COPIES_MAX: usize = 5_000;
/// Most collections of one tenant of which a vault has copies.
pub const TENANT_COPIES_MAX: usize = 1_000;
/// Most alarms of a vault in a status.
pub const COPY_NOTICES_MAX: usize = 500;
/// Longest description of a puller's trouble.
pub const TROUBLE_BYTES_MAX: usize = 400;
/// A bucket is behind when its recovery point is older than this.
pub const VAULT_BEHIND_MS: u64 = 30 * HOUR_MS;

const _: () = assert!(SHARD_BYTES_MAX.is_multiple_of(BLOCK_BYTES));
const _: () = assert!(BLOCK_BYTES.is_multiple_of(SHARD_ALIGN_BYTES));
const _: () = assert!(SHARD_BYTES_MIN >= BLOCK_BYTES && SHARD_BYTES_DEFAULT <= SHARD_BYTES_MAX);
const _: () = assert!(PAYLOAD_BYTES_MAX >= SHARD_BYTES_MAX && RUN_BYTES_MAX >= SHARD_BYTES_MAX);
const _: () = assert!(SLOTS_MAX <= u32::BITS as usize);
const _: () = assert!(EXTENTS_MAX as u64 * EXTENT_BYTES_MAX >= OBJECT_BYTES_MAX);
// A page of the largest rows fits a header: key, user metadata, content type, 128 bytes of numbers and as many of checksums.
const _: () = assert!(
    LIST_PAGE_MAX
        * (KEY_BYTES_MAX + USER_METADATA_BYTES_MAX + CONTENT_TYPE_BYTES_MAX + STORAGE_CLASS_BYTES_MAX + 256)
        <= HEADER_BYTES_MAX
);
// An object's extents, 48 bytes each in a message, fit a header.
const _: () = assert!(EXTENTS_MAX * 48 <= HEADER_BYTES_MAX / 2);
const _: () = assert!(INLINE_BYTES_MAX <= SMALL_BYTES_MAX_DEFAULT as usize);
const _: () = assert!(TIMEOUT_MS_MAX < GRANT_MS);
const _: () = assert!(COMPLETED_MS < UPLOAD_MS);
// Each part has at least one extent, and a full-size object needs at most `EXTENTS_MAX` more.
const _: () = assert!(PARTS_EXTENTS_MAX >= EXTENTS_MAX + PARTS_MAX as usize);
// A hint holds the longest names and key, 288 bytes for numbers and encryption, and the digests of all shards.
const _: () = assert!(KEY_BYTES_MAX + 2 * NAME_BYTES_MAX + 288 + 8 * SLOTS_MAX + 3 <= HINT_BYTES_MAX);

/// Checks the size of an object's user metadata.
///
/// # Errors
///
/// When names and values together exceed [`USER_METADATA_BYTES_MAX`].
pub fn check_user_metadata(metadata: &BTreeMap<String, String>) -> Result<(), InvalidInput> {
    let bytes: usize = metadata.iter().map(|(name, value)| name.len() + value.len()).sum();
    if bytes > USER_METADATA_BYTES_MAX {
        return Err(InvalidInput::new(format!(
            "the user metadata has {bytes} bytes; at most {USER_METADATA_BYTES_MAX} are allowed"
        )));
    }
    Ok(())
}
