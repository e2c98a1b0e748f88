//! Deletion of objects.

use proto::limits::DELETE_KEYS_MAX;
use proto::{BucketId, ErrorCode, ObjectKey, wire};
use wire::outcome::Outcome;

use crate::db::error::{Error, Result, invalid};
use crate::db::parse::check_precondition;
use crate::db::tx::Tx;
use crate::globals::bounds::EXTENTS_PER_COMMAND;
use crate::tenants::quota::Usage;
use crate::versions::{ObjectEntry, VersionLayer};

impl VersionLayer {
    /// Removes the object, or one version of it.
    pub(crate) fn delete_object(&mut self, tx: &mut Tx<'_>, delete: wire::DeleteObject) -> Result<Outcome> {
        let key = ObjectKey::parse(delete.key)?;
        let bucket = BucketId(self.bucket(&delete.tenant, &delete.bucket)?.id);
        let found = ObjectEntry::read(tx, bucket, key.as_bytes())?;
        check_precondition(delete.precondition.as_ref(), found.version())?;
        let (reply, _) = self.delete_for_client(tx, bucket, key.as_bytes(), delete.version, delete.bypass)?;
        Ok(Outcome::DeleteObject(reply))
    }

    /// Deletes many objects, without preconditions. Locked versions stay, and the reply says so.
    pub(crate) fn delete_objects(&mut self, tx: &mut Tx<'_>, delete: wire::DeleteObjects) -> Result<Outcome> {
        if delete.keys.len() > DELETE_KEYS_MAX {
            let sentence =
                format!("{} keys at once; at most {DELETE_KEYS_MAX} are allowed", delete.keys.len());
            return Err(invalid(sentence));
        }
        let keys: Vec<ObjectKey> = delete.keys.into_iter().map(ObjectKey::parse).collect::<Result<_, _>>()?;
        let bucket = BucketId(self.bucket(&delete.tenant, &delete.bucket)?.id);
        let versions = delete.versions.into_iter().chain(std::iter::repeat(0));
        let (mut reply, mut extents) = (wire::DeleteObjectsReply::default(), 0);
        for (key, version) in keys.into_iter().zip(versions) {
            if extents >= EXTENTS_PER_COMMAND || self.is_spent(tx) {
                break;
            }
            let (deleted, retired) =
                match self.delete_for_client(tx, bucket, key.as_bytes(), version, delete.bypass) {
                    Err(Error::Refused(failure)) if failure.code == ErrorCode::Locked => (
                        wire::DeleteObjectReply {
                            is_locked: true,
                            versioning: self.versioning(bucket).into(),
                            ..Default::default()
                        },
                        0,
                    ),
                    result => result?,
                };
            extents += retired;
            reply.done += 1;
            if deleted.versioning() != wire::Versioning::Never {
                reply.deleted.push(deleted);
            }
        }
        Ok(Outcome::DeleteObjects(reply))
    }

    /// Like [`delete_version`](Self::delete_version), but a marker that hides no object is left out if a quota has no room for it.
    /// So a delete never fails for a quota, and adds at most one marker for each object beyond it.
    fn delete_for_client(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        key: &[u8],
        version: u64,
        bypass: bool,
    ) -> Result<(wire::DeleteObjectReply, usize)> {
        if version == 0 && self.has_bounds() && ObjectEntry::read(tx, bucket, key)?.row.is_none() {
            match self.check_quota(bucket, Usage::object(0), || self.replaced(&tx.view(), bucket, key, None))
            {
                Err(Error::Refused(_)) => {
                    let versioning = self.versioning(bucket).into();
                    return Ok((wire::DeleteObjectReply { versioning, ..Default::default() }, 0));
                }
                checked => checked?,
            }
        }
        self.delete_version(tx, bucket, key, version, bypass)
    }
}
