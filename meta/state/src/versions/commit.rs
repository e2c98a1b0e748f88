//! The commit of a put, which makes an object visible.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use placement::{Group, Profile, Tolerance, slot_bit, tolerance_of_written};
use proto::limits::{
    CONTENT_TYPE_BYTES_MAX, EXTENT_BYTES_MAX, EXTENTS_MAX, INLINE_BYTES_MAX, OBJECT_BYTES_MAX,
    check_user_metadata,
};
use proto::{BucketId, Detail, Epoch, ErrorCode, ExtentId, Failure, GroupId, ObjectKey, wire};
use wire::outcome::Outcome;

use crate::db::error::{Result, invalid, refuse};
use crate::db::parse::{check_precondition, granted_extent};
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::tenants::buckets::WriteProfiles;
use crate::tenants::quota::Usage;
use crate::versions::{ObjectEntry, VersionLayer, rechecks, s3_metadata};

/// An extent that may be committed.
pub(crate) struct NewExtent {
    id: ExtentId,
    group: GroupId,
    length: u64,
    missing: u32,
}

impl VersionLayer {
    pub(crate) fn commit_object(&mut self, tx: &mut Tx<'_>, commit: wire::CommitObject) -> Result<Outcome> {
        if let Some(part) = &commit.part {
            return self.commit_part(tx, &commit, part);
        }
        let key = ObjectKey::parse(commit.key.clone())?;
        check_attributes(&commit.content_type, &commit.user_metadata)?;
        commit.s3.as_ref().map_or(Ok(()), s3_metadata::check)?;
        check_content(&commit)?;
        let bucket = self.bucket(&commit.tenant, &commit.bucket)?;
        self.check_new_lock(bucket, commit.s3.as_ref())?;
        self.check_new_acl(tx, bucket, commit.s3.as_ref())?;
        rechecks::check_plain_bucket(tx, bucket, commit.s3.as_ref())?;
        self.check_encryption(&commit.tenant, commit.s3.as_ref())?;
        let (bucket_id, profile) = (BucketId(bucket.id), self.profiles_of(bucket));
        let found = ObjectEntry::read(tx, bucket_id, key.as_bytes())?;
        check_precondition(commit.precondition.as_ref(), found.version())?;
        let (extents, tolerance) = self.check_extents(tx, &commit, profile)?;
        self.check_quota(bucket_id, Usage::object(commit.size), || {
            self.replaced(&tx.view(), bucket_id, key.as_bytes(), found.row.as_ref())
        })?;

        let extents = self.add_extents(tx, bucket_id, key.as_bytes(), &extents)?;
        let mut row = wire::ObjectRow {
            version: tx.version.0,
            size: commit.size,
            crc32c: commit.crc32c,
            modified_ms: tx.now.as_millis(),
            content_type: commit.content_type,
            user_metadata: commit.user_metadata,
            inline: commit.inline,
            s3: rechecks::stored(commit.s3),
            ..Default::default()
        };
        self.list_extents(tx, &mut row, extents);
        let reply = self.place(tx, bucket_id, key.as_bytes(), found, row)?;
        Ok(Outcome::CommitObject(wire::CommitObjectReply { tolerance, ..reply }))
    }

    /// The extents of a commit, and the failures that the object tolerates; `None` for an object without extents.
    pub(crate) fn check_extents(
        &self,
        tx: &Tx<'_>,
        commit: &wire::CommitObject,
        profile: WriteProfiles,
    ) -> Result<(Vec<NewExtent>, Option<wire::Tolerance>)> {
        let mut ids = BTreeSet::new();
        let mut tolerance = Tolerance::UNLIMITED;
        let mut extents = Vec::with_capacity(commit.extents.len());
        for extent in &commit.extents {
            let id = granted_extent(&extent.id, tx.now)?;
            if !ids.insert(id) {
                return Err(invalid(format!("the commit names extent {id} twice")));
            }
            tolerance = tolerance.min_of(self.check_extent(extent, id, profile)?);
            let group = GroupId(extent.group);
            if self.is_known_extent(tx, &t::extent_key(group, id))? {
                let sentence =
                    format!("extent {id} was committed before, by another command: write the object anew");
                return Err(invalid(sentence));
            }
            extents.push(NewExtent { id, group, length: extent.length, missing: extent.missing });
        }
        let tolerance = (!extents.is_empty()).then(|| tolerance.into());
        Ok((extents, tolerance))
    }

    fn check_extent(&self, extent: &wire::Extent, id: ExtentId, allowed: WriteProfiles) -> Result<Tolerance> {
        let group = self.map().groups().get(&GroupId(extent.group));
        let group =
            group.ok_or_else(|| invalid(format!("extent {id}: there is no group {}", extent.group)))?;
        let found = allowed.both().find_map(|main| {
            Some((main, self.with_companion(main).find(|profile| profile.id() == group.profile)?))
        });
        let (of_bucket, profile) = found.ok_or_else(|| {
            invalid(format!("extent {id}: group {} does not belong to the bucket's profile", group.id))
        })?;
        let small = self.map().profiles().get(&of_bucket).and_then(Profile::small);
        if profile.id() != of_bucket && small.is_none_or(|small| extent.length > u64::from(small.bytes_max)) {
            let sentence = format!(
                "extent {id}: {} bytes are too many for group {}, which keeps small objects",
                extent.length, group.id
            );
            return Err(invalid(sentence));
        }
        check_mask(extent, id, group, profile)?;
        Ok(tolerance_of_written(self.map(), profile, &group.slots, extent.missing, Epoch(extent.epoch)))
    }

    /// Adds the extents of a new object or part.
    pub(crate) fn add_extents(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        key: &Bytes,
        extents: &[NewExtent],
    ) -> Result<Vec<wire::ExtentRef>> {
        for &NewExtent { id, group, length, missing } in extents {
            let row = wire::ExtentRow {
                length,
                missing,
                bucket: bucket.0,
                key: key.clone(),
                version: tx.version.0,
                payer: tx.payer,
            };
            self.insert_extent(tx, group, id, row)?;
        }
        Ok(extents.iter().map(NewExtent::to_ref).collect())
    }
}

impl NewExtent {
    fn to_ref(&self) -> wire::ExtentRef {
        wire::ExtentRef { id: self.id.to_wire(), group: self.group.0, length: self.length }
    }
}

/// Checks that the slots that the writer wrote still belong to the group, and are enough.
fn check_mask(extent: &wire::Extent, id: ExtentId, group: &Group, profile: &Profile) -> Result<()> {
    let epoch = Epoch(extent.epoch);
    if epoch.0 == 0 || epoch > group.epoch {
        let sentence = format!("extent {id}: group {} was never in epoch {epoch}", group.id);
        return Err(invalid(sentence));
    }
    if extent.missing & !profile.all_slots() != 0 {
        let sentence =
            format!("extent {id}: the mask {:#x} names slots beyond {}", extent.missing, profile.slots());
        return Err(invalid(sentence));
    }
    let mut moved = group.indexed_slots().filter(|(_, slot)| slot.since_epoch > epoch);
    if let Some((slot, _)) = moved.find(|(slot, _)| extent.missing & slot_bit(*slot) == 0) {
        let sentence = format!(
            "extent {id}: slot {slot} of group {} moved in epoch {}; write its shards to the new disk, or name the \
             slot as missing",
            group.id, group.epoch
        );
        return Err(Failure::new(ErrorCode::StaleEpoch, sentence).with(Detail::Epoch(group.epoch)).into());
    }
    let missing = usize::try_from(extent.missing.count_ones()).unwrap_or(usize::MAX);
    let durable = profile.slots().saturating_sub(missing);
    if durable < profile.min_durable() {
        let sentence = format!(
            "extent {id}: {durable} slots are durable, profile {} wants {} or more: write it to another group",
            profile.name(),
            profile.min_durable()
        );
        return Err(invalid(sentence));
    }
    Ok(())
}

pub(crate) fn check_attributes(content_type: &str, metadata: &BTreeMap<String, String>) -> Result<()> {
    let type_bytes = content_type.len();
    if type_bytes > CONTENT_TYPE_BYTES_MAX {
        return Err(invalid(format!(
            "the content type has {type_bytes} bytes; at most {CONTENT_TYPE_BYTES_MAX} are allowed: shorten it"
        )));
    }
    if content_type.chars().any(char::is_control) {
        return Err(invalid("the content type has a control character in it"));
    }
    check_user_metadata(metadata).map_err(|error| invalid(format!("{error}: keep it in the object")))?;
    if metadata.contains_key("") {
        return Err(invalid("the user metadata has an entry without a name"));
    }
    Ok(())
}

/// Checks that the inline bytes or the extents add up to the size.
pub(crate) fn check_content(commit: &wire::CommitObject) -> Result<()> {
    let size = commit.size;
    if size > OBJECT_BYTES_MAX {
        return Err(invalid(format!(
            "the object has {size} bytes; at most {OBJECT_BYTES_MAX} are allowed: split it"
        )));
    }
    if commit.extents.is_empty() {
        return check_inline(commit);
    }
    if !commit.inline.is_empty() {
        return Err(invalid("the commit has both extents and bytes of its own: send one of them"));
    }
    if commit.extents.len() > EXTENTS_MAX {
        let sentence = format!(
            "the commit has {} extents; at most {EXTENTS_MAX} are allowed: make them larger",
            commit.extents.len()
        );
        return Err(invalid(sentence));
    }
    let mut sum = 0u64;
    for extent in &commit.extents {
        if extent.length == 0 || extent.length > EXTENT_BYTES_MAX {
            let sentence = format!("an extent has {} bytes; expected 1 to {EXTENT_BYTES_MAX}", extent.length);
            return Err(invalid(sentence));
        }
        sum = sum.saturating_add(extent.length);
    }
    if sum != size {
        return Err(invalid(format!("the object has {size} bytes, its extents {sum}: they must be equal")));
    }
    Ok(())
}

fn check_inline(commit: &wire::CommitObject) -> Result<()> {
    let found = commit.inline.len();
    if found > INLINE_BYTES_MAX {
        return Err(invalid(format!(
            "the commit carries {found} bytes; at most {INLINE_BYTES_MAX} are allowed: write them to a group"
        )));
    }
    if u64::try_from(found) != Ok(commit.size) {
        return Err(invalid(format!("the object has {} bytes, the commit carries {found}", commit.size)));
    }
    if crc32c::crc32c(&commit.inline) != commit.crc32c {
        return Err(refuse(
            ErrorCode::ChecksumMismatch,
            "the bytes in the commit do not match their CRC-32C: they were damaged on the way; send them again",
        ));
    }
    Ok(())
}
