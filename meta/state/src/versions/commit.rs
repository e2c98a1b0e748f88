//! The commit of a put, which makes an object visible.
//!
//! The client has written the shards before, so no node takes part here. The commit only has to decide whether what the client
//! reports is durable enough, and whether the bucket still accepts it. All checks come before the first write, since a refused
//! command must leave the state as it was.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use placement::{Group, Profile, Tolerance, slot_bit, tolerance_of_written};
use proto::limits::{
    CONTENT_TYPE_BYTES_MAX, EXTENT_BYTES_MAX, EXTENTS_MAX, INLINE_BYTES_MAX, OBJECT_BYTES_MAX,
    check_user_metadata,
};
use proto::{
    BucketId, Detail, Epoch, ErrorCode, ExtentId, Failure, GroupId, Level, ObjectKey, ProfileId, wire,
};
use wire::outcome::Outcome;

use crate::db::error::{Result, invalid, refuse};
use crate::db::parse::{check_precondition, granted_extent};
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::tenants::buckets::WriteProfiles;
use crate::tenants::quota::Usage;
use crate::versions::{ObjectEntry, VersionLayer, rechecks, s3_metadata};

/// An extent that has passed all checks, and may be committed.
pub(crate) struct NewExtent {
    id: ExtentId,
    group: GroupId,
    length: u64,
    /// One bit for each slot that the writer could not write. Repairs fill these slots later.
    missing: u32,
}

impl VersionLayer {
    /// Makes the object the newest version of its key.
    pub(crate) fn commit_object(&mut self, tx: &mut Tx<'_>, commit: wire::CommitObject) -> Result<Outcome> {
        // A part of an upload has the same command, but stays invisible.
        if let Some(part) = &commit.part {
            return self.commit_part(tx, &commit, part);
        }

        // The caller may be hostile, so the command is first checked by itself.
        let key = ObjectKey::parse(commit.key.clone())?;
        let s3 = commit.s3.as_ref();
        check_attributes(&commit.content_type, &commit.user_metadata)?;
        if let Some(s3) = s3 {
            s3_metadata::check(s3)?;
        }
        check_content(&commit)?;

        // The settings may have changed while the shards were written. Those of this moment count.
        let bucket = self.bucket(&commit.tenant, &commit.bucket)?;
        self.check_new_lock(bucket, s3)?;
        self.check_new_acl(tx, bucket, s3)?;
        rechecks::check_plain_bucket(tx, self.level(), bucket, s3)?;
        self.check_encryption(&commit.tenant, s3)?;
        let bucket_id = BucketId(bucket.id);
        let profiles = self.profiles_of(bucket);

        // Of two conditional puts, the one that stands first in the log wins.
        let found = ObjectEntry::read(tx, bucket_id, key.as_bytes())?;
        check_precondition(commit.precondition.as_ref(), found.version())?;
        let (extents, tolerance) = self.check_extents(tx, &commit, profiles)?;

        // A put that replaces an object may use the quota that this frees.
        let freed = || self.replaced(&tx.view(), bucket_id, key.as_bytes(), found.row.as_ref());
        self.check_quota(bucket_id, Usage::object(commit.size), freed)?;

        // The put is accepted. Its rows are written in one batch.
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
        Ok(self.committed(reply, tolerance))
    }

    /// The outcome of a commit whose extents have this tolerance.
    pub(crate) fn committed(
        &self,
        mut reply: wire::CommitObjectReply,
        tolerance: Option<Tolerance>,
    ) -> Outcome {
        reply.tolerance = tolerance.map(Into::into);
        // Outcomes are stored, so they must be the same on an older server.
        if self.level() >= Level::SITES {
            reply.site_tolerance = tolerance.and_then(Tolerance::site_promise);
        }
        Outcome::CommitObject(reply)
    }

    /// The extents of a commit, and the failures that the object tolerates; `None` for an object without extents.
    pub(crate) fn check_extents(
        &self,
        tx: &Tx<'_>,
        commit: &wire::CommitObject,
        profiles: WriteProfiles,
    ) -> Result<(Vec<NewExtent>, Option<Tolerance>)> {
        if commit.extents.is_empty() {
            return Ok((Vec::new(), None));
        }
        let mut ids = BTreeSet::new();
        let mut tolerance = Tolerance::UNLIMITED;
        let mut extents = Vec::with_capacity(commit.extents.len());
        for extent in &commit.extents {
            // Once its grant is over, nodes may drop the shards of an extent as orphans.
            let id = granted_extent(&extent.id, tx.now)?;
            if !ids.insert(id) {
                return Err(invalid(format!("the commit names extent {id} twice")));
            }

            // Nodes let no client write such an extent. Its commit could only keep a swap from adding it.
            if id.is_of_recoding() && self.level() >= Level::RULES_FOR_ALL {
                return Err(invalid(format!(
                    "the id of extent {id} is reserved for recodings: make another one"
                )));
            }

            // An object is as safe as its weakest extent.
            tolerance = tolerance.min_of(self.check_extent(extent, id, profiles)?);

            // A second owner would lose its bytes when the first one is deleted.
            let group = GroupId(extent.group);
            if self.is_known_extent(tx, &t::extent_key(group, id))? {
                let sentence =
                    format!("extent {id} was committed before, by another command: write the object anew");
                return Err(invalid(sentence));
            }
            extents.push(NewExtent { id, group, length: extent.length, missing: extent.missing });
        }
        Ok((extents, Some(tolerance)))
    }

    /// Checks that the extent lies in a group that the bucket may use. Returns the failures that the extent tolerates.
    fn check_extent(&self, extent: &wire::Extent, id: ExtentId, allowed: WriteProfiles) -> Result<Tolerance> {
        let Some(group) = self.map().groups().get(&GroupId(extent.group)) else {
            return Err(invalid(format!("extent {id}: there is no group {}", extent.group)));
        };
        let Some((main, profile)) = self.profile_of_group(group, allowed) else {
            let sentence = format!("extent {id}: group {} does not belong to the bucket's profile", group.id);
            return Err(invalid(sentence));
        };

        // The companion of a profile keeps whole copies, which would cost too much space for a large object.
        let is_companion = profile.id() != main;
        if is_companion && !self.is_small(main, extent.length) {
            let sentence = format!(
                "extent {id}: {} bytes are too many for group {}, which keeps small objects",
                extent.length, group.id
            );
            return Err(invalid(sentence));
        }
        check_mask(extent, id, group, profile)?;
        Ok(tolerance_of_written(self.map(), profile, &group.slots, extent.missing, Epoch(extent.epoch)))
    }

    /// The profile of the bucket that has this group, and the group's own profile. They differ for a group of small objects.
    fn profile_of_group(&self, group: &Group, allowed: WriteProfiles) -> Option<(ProfileId, &Profile)> {
        for main in allowed.both() {
            if let Some(profile) = self.with_companion(main).find(|profile| profile.id() == group.profile) {
                return Some((main, profile));
            }
        }
        None
    }

    /// Whether a profile leaves an extent of this length to its companion.
    fn is_small(&self, profile: ProfileId, length: u64) -> bool {
        match self.map().profiles().get(&profile).and_then(Profile::small) {
            Some(small) => length <= u64::from(small.bytes_max),
            None => false,
        }
    }

    /// Adds the extents of a new object or part.
    pub(crate) fn add_extents(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        key: &Bytes,
        extents: &[NewExtent],
    ) -> Result<Vec<wire::ExtentRef>> {
        self.add_extents_of(tx, bucket, (key, tx.version.0), extents)
    }

    /// Adds the extents of the version with this key and number.
    pub(crate) fn add_extents_of(
        &mut self,
        tx: &mut Tx<'_>,
        bucket: BucketId,
        (key, version): (&Bytes, u64),
        extents: &[NewExtent],
    ) -> Result<Vec<wire::ExtentRef>> {
        for &NewExtent { id, group, length, missing } in extents {
            let row = wire::ExtentRow {
                length,
                missing,
                bucket: bucket.0,
                key: key.clone(),
                version,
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

    // If a slot has moved since the put was opened, the writer's shards lie on a disk on which no reader will look for them.
    for (index, slot) in group.indexed_slots() {
        let is_written = extent.missing & slot_bit(index) == 0;
        if is_written && slot.since_epoch > epoch {
            let sentence = format!(
                "extent {id}: slot {index} of group {} moved in epoch {}; write its shards to the new disk, or name the \
                 slot as missing",
                group.id, group.epoch
            );
            return Err(Failure::new(ErrorCode::StaleEpoch, sentence)
                .with(Detail::Epoch(group.epoch))
                .into());
        }
    }

    // The receipt promises that the object survives failures from now on, before any repair has run.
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

/// Checks the content type and the user metadata. Each listing reads them, so they are bounded.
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

/// Checks the bytes of a tiny object, which lie in its row. No node sees them, so their checksum is verified here.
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
