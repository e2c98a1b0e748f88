//! Copies of objects that share extents with their source.

use proto::{BucketId, ErrorCode, ObjectKey, ProfileId, wire};
use wire::outcome::Outcome;

use crate::db::error::{Result, refuse};
use crate::db::parse::check_precondition;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::tenants::bounds::Sharing;
use crate::tenants::quota::Usage;
use crate::versions::commit::check_attributes;
use crate::versions::contents::share;
use crate::versions::{ObjectEntry, VersionLayer, rechecks, s3_metadata};

impl VersionLayer {
    /// Gives the copy the extents of the source. No byte moves.
    pub(crate) fn copy_object(&mut self, tx: &mut Tx<'_>, copy: wire::CopyObject) -> Result<Outcome> {
        let (from_key, key) = (ObjectKey::parse(copy.from_key)?, ObjectKey::parse(copy.key)?);
        check_attributes(&copy.content_type, &copy.user_metadata)?;
        copy.s3.as_ref().map_or(Ok(()), s3_metadata::check)?;
        let from = self.bucket(&copy.tenant, &copy.from_bucket)?;
        let to = self.bucket(&copy.tenant, &copy.bucket)?;
        self.check_new_lock(to, copy.s3.as_ref())?;
        self.check_new_acl(tx, to, copy.s3.as_ref())?;
        rechecks::check_plain_bucket(tx, self.level(), to, copy.s3.as_ref())?;
        self.check_encryption(&copy.tenant, copy.s3.as_ref())?;
        let (from_bucket, bucket) = (BucketId(from.id), BucketId(to.id));
        let latest = ObjectEntry::read(tx, from_bucket, from_key.as_bytes())?;
        let older = || t::version_key(from_bucket, from_key.as_bytes(), copy.from_version);
        let source = match latest.row {
            Some(row) if row.version == copy.from_version => Some((t::OBJECTS, latest.table_key, row)),
            _ => tx.row(t::VERSIONS, &older())?.map(|row| (t::VERSIONS, older(), row)),
        };
        let source = source.filter(|(_, _, row): &(_, _, wire::ObjectRow)| !row.is_marker);
        let Some((table, table_key, mut old)) = source else {
            let sentence = format!("the object under {from_key:?} is gone, or was replaced: copy it again");
            return Err(refuse(ErrorCode::PreconditionFailed, sentence));
        };
        if let Some(expected) = &copy.expected {
            rechecks::check_source(expected, &old, table == t::OBJECTS)?;
        }
        let found = ObjectEntry::read(tx, bucket, key.as_bytes())?;
        check_precondition(copy.precondition.as_ref(), found.version())?;
        let is_coded_alike = from.profile == to.profile
            && (from.former_profile == 0 || self.has_profile(tx, &old, ProfileId(to.profile))?);
        if !is_coded_alike && old.inline.is_empty() && old.size > 0 {
            return Ok(Outcome::CopyObject(wire::CopyObjectReply { object: None }));
        }
        self.check_counted_bytes(&copy.tenant, Sharing::Copy)?;
        self.check_quota(bucket, Usage::object(old.size), || {
            self.replaced(&tx.view(), bucket, key.as_bytes(), found.row.as_ref())
        })?;
        let mut new = wire::ObjectRow {
            version: tx.version.0,
            size: old.size,
            crc32c: old.crc32c,
            modified_ms: tx.now.as_millis(),
            content_type: copy.content_type,
            user_metadata: copy.user_metadata,
            s3: rechecks::stored(copy.s3),
            ..Default::default()
        };
        share(tx, &mut old, &mut new)?;
        tx.put(table, table_key, &old);
        // The row is read again, since the copy may replace the source itself.
        let found = ObjectEntry::read(tx, bucket, key.as_bytes())?;
        let object = self.place(tx, bucket, key.as_bytes(), found, new)?;
        Ok(Outcome::CopyObject(wire::CopyObjectReply { object: Some(object) }))
    }
}
