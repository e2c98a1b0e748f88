//! Turns a slow put into a hidden upload.
//!
//! Shards count only once they are committed. Before that, their lease runs out within an hour, and a slot that moves leaves them
//! behind. So a put that takes long commits its stripes as the parts of an upload, and completes the upload at its end. A fast put
//! remains a single commit.
//!
//! A part ends at the end of a stripe. The shards of the first part were written before the upload existed, so the id of the upload
//! [names their put](CommandId::of_long_put). A salvage relies on both facts.

use std::sync::atomic::Ordering;
use std::time::Duration;

use env::{Clock, Env, Monotonic};
use proto::limits::{GRANT_MS, PARTS_MAX, UPLOAD_MS};
use proto::prost::Message;
use proto::{CommandId, ErrorCode, ExtentId, Level, ObjectKey, wire};

use super::back_references::ObjectFacts;
use super::extent::slots_missing;
use super::owner::Owner;
use super::span::Span;
use super::{Body, Put, commit, commit_error};
use crate::bucket::Bucket;
use crate::doubts::Intent;
use crate::error::{Error, PutError};
use crate::object::{FullReceipt, Receipt, SiteTolerance};
use crate::session::Session;

/// A part ends after this time.
pub(crate) const PART_TIME: Duration = Duration::from_mins(2);
/// The first part ends when the source gives no stripe for this time. Each further part waits four times as long, so that a source
/// that is always slow makes few parts.
const FIRST_STALL: Duration = Duration::from_secs(1);
/// The end of the first part if an upload might be refused where a single commit would not.
const LAST_MOMENT: Duration = Duration::from_mins(45);

const _: () = assert!(LAST_MOMENT.as_millis() < GRANT_MS as u128);
const _: () = assert!(PART_TIME.as_millis() * PARTS_MAX as u128 > UPLOAD_MS as u128);

/// When the current part ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Due {
    /// `None` if the part lasts until the end of the source.
    at: Option<Monotonic>,
    /// If this is set, the part ends earlier when the source stalls for this time, or when a slot moves.
    stall: Option<Duration>,
}

impl Due {
    /// For a put that has a single commit, however long it takes.
    pub(super) const NEVER: Self = Self { at: None, stall: None };

    pub(super) fn has_come(self, now: Monotonic) -> bool {
        self.at.is_some_and(|at| at <= now)
    }

    pub(super) fn may_come_early(self) -> bool {
        self.stall.is_some()
    }

    /// How long the part waits from `now` for the next stripe before it ends. `None` if it does not end.
    pub(super) fn source_timeout(self, now: Monotonic) -> Option<Duration> {
        let time_left = self.at?.since(now);
        match self.stall {
            Some(stall) => Some(time_left.min(stall)),
            None => Some(time_left),
        }
    }
}

/// A part whose extents are written, and which is ready for its commit.
#[derive(Clone, Copy)]
pub(super) struct WrittenPart {
    /// The extent that was begun first. Its id names the put in the back-references of the part.
    pub(super) first_extent: ExtentId,
    /// The time of the first lease of the part.
    pub(super) leased_at: Monotonic,
    /// The checksum of the source from its beginning to the end of the part.
    pub(super) source_crc32c: u32,
}

/// The upload that takes the parts of a put.
#[derive(Clone, Copy)]
enum Upload {
    /// The put has not needed an upload so far.
    NotCreated,
    /// The cluster has refused the upload or its first part. The put tries again at the [`LAST_MOMENT`].
    Refused,
    /// The put has created the upload for itself.
    Hidden(CommandId),
    /// The upload outlasts its put. Earlier puts have given it the bytes `stored`.
    Resumable { id: CommandId, stored: Span },
}

impl Upload {
    fn id(self) -> Option<CommandId> {
        match self {
            Self::NotCreated | Self::Refused => None,
            Self::Hidden(id) | Self::Resumable { id, .. } => Some(id),
        }
    }
}

/// The committed parts of a put.
pub(crate) struct Parts<'a, E: Env> {
    /// The S3 metadata that is known before the first byte.
    known: Option<&'a wire::S3Facts>,
    upload: Upload,
    /// Aborts a hidden upload if the put fails or is dropped.
    owner: Option<Box<Owner<E>>>,
    /// The parts that the completion will name.
    named: Vec<wire::NamedPart>,
    /// The committed bytes of this put's source.
    committed: Span,
    /// The lowest tolerance of a part at its commit.
    tolerance: Option<wire::Tolerance>,
}

impl<'a, E: Env> Parts<'a, E> {
    /// The parts of a put that has no upload yet.
    pub(crate) fn new(known: Option<&'a wire::S3Facts>) -> Self {
        Self {
            known,
            upload: Upload::NotCreated,
            owner: None,
            named: Vec::new(),
            committed: Span::default(),
            tolerance: None,
        }
    }

    /// The parts of a put that continues a resumable upload.
    pub(crate) fn resuming(id: CommandId, named: Vec<wire::NamedPart>, stored: Span) -> Self {
        Self { upload: Upload::Resumable { id, stored }, named, ..Self::new(None) }
    }

    pub(super) fn has_upload(&self) -> bool {
        self.upload.id().is_some()
    }

    pub(super) fn is_resumable(&self) -> bool {
        matches!(self.upload, Upload::Resumable { .. })
    }

    fn next_number(&self) -> u32 {
        self.named.last().map_or(1, |part| part.number + 1)
    }

    /// The end of a part whose first lease is from `leased_at`, in a cluster of this level.
    pub(super) fn due(&self, session: &Session<E>, leased_at: Monotonic, level: u32) -> Due {
        if self.may_be_refused(level) {
            return Due { at: Some(leased_at.after(LAST_MOMENT)), stall: None };
        }
        let number = self.next_number();
        let part_time = Duration::from_millis(session.part_ms.load(Ordering::Relaxed));
        let stall = FIRST_STALL.saturating_mul(4_u32.saturating_pow(number - 1));
        let lasts = match self.upload {
            // A crash loses the current part of a resumable upload, so its first parts are short.
            Upload::Resumable { .. } => stall.min(part_time),
            _ => part_time,
        };
        // The part with the highest number has to take the rest of the source.
        let at = if number < PARTS_MAX { Some(leased_at.after(lasts)) } else { None };
        let stall = if stall < PART_TIME { Some(stall) } else { None };
        Due { at, stall }
    }

    /// Returns true if the cluster might refuse an upload although it would accept a single commit.
    fn may_be_refused(&self, level: u32) -> bool {
        match self.upload {
            // Below that level, the parts count for quotas in addition to the object that they replace.
            Upload::NotCreated => level < Level::LONG_PUTS.number(),
            Upload::Refused => true,
            Upload::Hidden(_) | Upload::Resumable { .. } => false,
        }
    }

    /// Makes the back-references describe the next part.
    pub(super) fn describe(&self, facts: &mut ObjectFacts<'_>) {
        let Some(upload) = self.upload.id() else { return };
        facts.part = Some((upload, self.next_number()));
        if self.named.is_empty() {
            return;
        }
        // Only the first part declares the length of the whole object.
        facts.object_bytes = None;
        // All parts continue one encrypted stream. To decrypt a part, a salvage needs its offset in that stream.
        if !facts.encryption.is_empty()
            && let Ok(mut encryption) = wire::Encryption::decode(facts.encryption.clone())
        {
            encryption.from = self.committed.bytes;
            facts.encryption = encryption.encode_to_vec().into();
        }
    }

    /// Commits the extents of `body` as the next part, and takes them out of it.
    ///
    /// The extents stay in `body` if the cluster refuses an upload, and there is still time to do without one.
    pub(super) async fn checkpoint(
        &mut self,
        put: &Put<'_, E>,
        body: &mut Body,
        part: WrittenPart,
    ) -> Result<(), PutError> {
        let bytes = self.committed.bytes + body.uncommitted_bytes();
        let total = Span { bytes, crc32c: part.source_crc32c };
        if self.has_upload() {
            return self.commit(put, body, total).await;
        }

        let result = match self.create(put, part.first_extent).await {
            Ok(()) => self.commit(put, body, total).await,
            Err(error) => Err(error.into()),
        };
        let Err(error) = result else { return Ok(()) };
        let single_commit_may_pass =
            matches!(error.code(), Some(ErrorCode::UpgradeNeeded | ErrorCode::QuotaExceeded));
        if single_commit_may_pass && put.session.env.clock().now() < part.leased_at.after(LAST_MOMENT) {
            // This drops the owner, which aborts the upload in case it was created.
            *self = Self { upload: Upload::Refused, ..Self::new(self.known) };
            return Ok(());
        }
        Err(error)
    }

    /// Creates the hidden upload.
    async fn create(&mut self, put: &Put<'_, E>, first_extent: ExtentId) -> Result<(), Error> {
        let id = CommandId::of_long_put(put.session.leader.cluster_now(), first_extent);
        let create = wire::CreateUpload {
            tenant: put.tenant.to_string(),
            bucket: put.bucket.to_string(),
            key: put.key.as_bytes().clone(),
            command_id: id.to_wire(),
            content_type: put.options.content_type.clone(),
            user_metadata: put.options.user_metadata.clone(),
            s3: self.known.cloned(),
            is_hidden: true,
        };
        // The upload may exist even if no answer comes, so it gets its owner before the call.
        self.owner = Some(Box::new(Owner::new(put.session, &create)));
        put.session.ask_within(create, put.idle.limit).await?;
        self.upload = Upload::Hidden(id);
        Ok(())
    }

    /// Commits the next part. `total` spans the source from its beginning to the end of this part.
    async fn commit(&mut self, put: &Put<'_, E>, body: &mut Body, total: Span) -> Result<(), PutError> {
        let span = total.behind(self.committed);
        let number = self.next_number();
        let tag = match self.upload {
            Upload::Resumable { stored, .. } => Some(span.tag(stored.bytes + self.committed.bytes)),
            _ => None,
        };
        let call = wire::CommitObject {
            size: span.bytes,
            crc32c: span.crc32c,
            s3: tag.clone().map(|md5| wire::S3Facts { md5, ..Default::default() }),
            part: self.upload.id().map(|upload| wire::PartOf { upload: upload.to_wire(), number }),
            ..put.new_commit()
        };
        let reply = match put.send(None, call, &mut body.extents).await {
            Ok(reply) => reply,
            // A part is not visible. So the key is unchanged, whether this commit was applied or not.
            Err(PutError::Unknown(error)) => return Err(PutError::Service(Error::Unavailable(error))),
            Err(error) => return Err(error),
        };

        if let Some(tolerance) = reply.tolerance {
            let lowest = self.tolerance.unwrap_or(tolerance);
            self.tolerance = Some(lower(lowest, tolerance));
        }
        self.named.push(wire::NamedPart { number, md5: tag.unwrap_or_default() });
        self.committed = total;
        let extents = std::mem::take(&mut body.extents);
        body.slots_missing += slots_missing(&extents);
        Ok(())
    }

    /// Commits the last part, and makes the object visible.
    pub(super) async fn complete(
        mut self,
        put: &Put<'_, E>,
        intent: Intent,
        mut body: Body,
    ) -> Result<FullReceipt, PutError> {
        let total = Span { bytes: body.size, crc32c: body.crc32c };
        // All extents may be committed already. An empty object gets one empty part.
        if !body.extents.is_empty() || self.named.is_empty() {
            self.commit(put, &mut body, total).await?;
        }

        let wire::CommitObject { tenant, bucket, key, command_id, .. } = put.new_commit();
        let call = wire::CompleteUpload {
            tenant,
            bucket,
            key,
            upload: self.upload.id().map(CommandId::to_wire).unwrap_or_default(),
            parts: std::mem::take(&mut self.named),
            command_id,
            precondition: put.options.precondition.to_wire(),
            s3: Some(body.facts.take().unwrap_or_default()),
        };
        let reply = put
            .session
            .send_change(intent, call, &mut Vec::new(), put.idle.limit)
            .await
            .map_err(commit_error)?;
        let object = reply.object.ok_or_else(|| Error::odd_reply("complete-upload"))?;
        if let Some(owner) = &mut self.owner {
            owner.note_completed();
        }

        let stored_earlier = match self.upload {
            Upload::Resumable { stored, .. } => stored,
            _ => Span::default(),
        };
        let whole = stored_earlier.followed_by(total);
        let receipt = Receipt {
            size: whole.bytes,
            crc32c: whole.crc32c,
            tolerates: self.tolerance.unwrap_or_default().into(),
            slots_missing: body.slots_missing,
            ..commit::receipt(&object, &body).receipt
        };
        Ok(up_to_date(put, receipt, object.versioning()).await)
    }
}

/// The receipt for a put whose first attempt has had the reply `first`.
pub(super) async fn receipt_of_repeat<E: Env>(
    put: &Put<'_, E>,
    first: &wire::CommitObjectReply,
    body: &Body,
) -> FullReceipt {
    // The shards of the repeat are not those of the object, so they say nothing about it.
    let receipt = Receipt { below_policy: false, slots_missing: 0, ..commit::receipt(first, body).receipt };
    up_to_date(put, receipt, first.versioning()).await
}

impl<E: Env> Bucket<E> {
    /// Gives the receipt of a completed upload the tolerance that its object has now.
    #[doc(hidden)]
    pub async fn bring_up_to_date(
        &self,
        key: &ObjectKey,
        receipt: &mut Receipt,
        versioning: wire::Versioning,
    ) {
        *receipt =
            up_to_date(&Put::new(self, key, Default::default()), receipt.clone(), versioning).await.receipt;
    }
}

/// Disks may have failed or been repaired since the first parts. The receipt keeps the state at their commits if the object is gone
/// already, or if no answer comes. Then it promises no site.
async fn up_to_date<E: Env>(
    put: &Put<'_, E>,
    mut receipt: Receipt,
    versioning: wire::Versioning,
) -> FullReceipt {
    let mut sites = SiteTolerance::default();
    let wire::CommitObject { tenant, bucket, key, .. } = put.new_commit();
    // Only a version that was put with versioning enabled is found by its number. 0 asks for the latest version.
    let version = if versioning == wire::Versioning::Enabled { receipt.version.0 } else { 0 };
    let get = wire::GetObject { tenant, bucket, key, version, markers: true, ..Default::default() };
    if let Ok(found) = put.session.ask_within(get, put.idle.limit).await
        && found.object.is_some_and(|object| object.version == receipt.version.0)
    {
        receipt.tolerates = found.tolerance.unwrap_or_default().into();
        receipt.below_policy = found.placements.iter().any(|placement| placement.below_policy);
        receipt.slots_missing = slots_missing(&found.extents);
        sites = SiteTolerance::from_wire(found.site_tolerance);
    }
    FullReceipt { receipt, sites, versioning }
}

fn lower(one: wire::Tolerance, other: wire::Tolerance) -> wire::Tolerance {
    wire::Tolerance {
        disks: one.disks.min(other.disks),
        nodes: one.nodes.min(other.nodes),
        racks: one.racks.min(other.racks),
    }
}
