//! What is stored: objects and their versions, from the commit of a put to the grace period of a deleted version.
//!
//! | module | subject |
//! | --- | --- |
//! | [`commit`], [`copy`], [`delete`], [`uploads`] | the commands of clients |
//! | [`rechecks`], [`s3_metadata`] | checks of the fields that gateways send |
//! | [`older`] | the one way in which a version enters or leaves its bucket |
//! | [`lock`] | a locked version does not leave |
//! | [`deleted`] | a version that has left keeps its bytes during its grace |
//! | [`history`], [`past`] | earlier tags, locks and settings, and the versions that a key had at a time |
//! | [`walk`] | all versions of a tenant in one order, for restores and reports |
//! | [`weakening`] | the changes that prepare an attack |
//! | [`contents`] | the lists of extents, which copies share |

pub(crate) mod commit;
pub(crate) mod contents;
pub(crate) mod copy;
pub(crate) mod delete;
pub mod deleted;
pub mod history;
pub(crate) mod lock;
pub mod older;
pub(crate) mod past;
pub mod rechecks;
pub(crate) mod s3_metadata;
pub mod uploads;
pub(crate) mod walk;
pub(crate) mod weakening;

use bytes::Bytes;
use env::{KvRead, StorageError};
use proto::{BucketId, CommandId, ErrorCode, ObjectKey, wire};

use crate::db::error::{Error, Result, refuse};
use crate::db::tables as t;
use crate::db::tx::{Tx, oldest_id};
use crate::map::extents::changed;
use crate::tenants::TenantLayer;

/// The versions of objects, and the layers below. Versions are too many for memory, so they are read from the store.
#[derive(Clone, Debug, Default)]
pub struct VersionLayer {
    below: TenantLayer,
    /// No upload older than this has a row.
    oldest_upload: Option<CommandId>,
}

stands_on!(VersionLayer, TenantLayer);

/// An object's row with its key.
pub(crate) struct ObjectEntry {
    pub(crate) table_key: Bytes,
    pub(crate) row: Option<wire::ObjectRow>,
}

impl ObjectEntry {
    pub(crate) fn read(tx: &Tx<'_>, bucket: BucketId, key: &[u8]) -> Result<Self, StorageError> {
        let table_key = t::object_key(bucket, key);
        let row = tx.row(t::OBJECTS, &table_key)?;
        Ok(Self { table_key, row })
    }

    pub(crate) fn version(&self) -> Option<u64> {
        self.row.as_ref().map(|row| row.version)
    }
}

impl VersionLayer {
    /// Reads the memory of this layer, and of those below it.
    pub(crate) fn load(kv: &dyn KvRead) -> Result<Self, StorageError> {
        Ok(Self { below: TenantLayer::load(kv)?, oldest_upload: oldest_id(kv, t::UPLOADS)? })
    }

    /// No upload older than this has a row.
    pub(crate) fn oldest_upload(&self) -> Option<CommandId> {
        self.oldest_upload
    }

    /// Updates the counters for a latest object of `before` bytes that is replaced by one of `after` bytes. `None` stands for no
    /// object.
    pub(crate) fn count_object(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        before: Option<u64>,
        after: Option<u64>,
    ) -> Result<()> {
        let change = |objects: &mut u64, bytes: &mut u64| {
            *objects = changed(*objects, before.map(|_| 1), after.map(|_| 1));
            *bytes = changed(*bytes, before, after);
        };
        self.change_bucket(tx, bucket, |row| change(&mut row.objects, &mut row.bytes))?;
        let totals = &mut self.totals;
        change(&mut totals.objects, &mut totals.object_bytes);
        Ok(())
    }
}

/// An object as clients see it.
pub(crate) fn describe(key: &Bytes, row: &wire::ObjectRow) -> wire::Object {
    wire::Object {
        key: key.clone(),
        version: row.version,
        size: row.size,
        crc32c: row.crc32c,
        modified_ms: row.modified_ms,
        content_type: row.content_type.clone(),
        user_metadata: row.user_metadata.clone(),
        s3: row.s3.clone(),
        named: row.named,
        is_marker: row.is_marker,
        is_latest: false,
    }
}

/// The error for a key without an object, or without the requested version.
pub(crate) fn no_such_object(bucket: &str, key: &ObjectKey) -> Error {
    refuse(ErrorCode::NoSuchObject, format!("bucket {bucket} has no object under {key:?}"))
}
