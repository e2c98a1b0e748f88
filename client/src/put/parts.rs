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
use proto::{CommandId, ErrorCode, ExtentId, Level, Timestamp, Version, wire};

use super::back_references::ObjectFacts;
use super::extent::slots_missing;
use super::owner::Owner;
use super::span::Span;
use super::{Body, Put, commit_error};
use crate::error::{Error, PutError};
use crate::object::Receipt;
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

/// The end of the present part.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Due {
    at: Option<Monotonic>,
    /// The part ends earlier if the source stalls for this time, or if a slot moves.
    stall: Option<Duration>,
}

impl Due {
    pub(super) fn has_come(self, now: Monotonic) -> bool {
        self.at.is_some_and(|at| at <= now)
    }

    pub(super) fn may_come_early(self) -> bool {
        self.stall.is_some()
    }

    /// The time from `now` for which the part waits for its source.
    pub(super) fn patience(self, now: Monotonic) -> Option<Duration> {
        Some(self.at?.since(now).min(self.stall.unwrap_or(Duration::MAX)))
    }
}

/// The committed parts of a put.
pub(crate) struct Parts<'a, E: Env> {
    /// The S3 metadata that is known before the first byte.
    known: Option<&'a wire::S3Facts>,
    upload: Option<CommandId>,
    /// `None` for a resumable upload, which outlasts its put.
    owner: Option<Box<Owner<E>>>,
    named: Vec<wire::NamedPart>,
    /// The bytes that earlier puts have given to a resumable upload.
    resumed: Option<Span>,
    /// The committed bytes of this put's source.
    committed: Span,
    /// The cluster has refused the upload or its first part.
    is_refused: bool,
    /// The lowest tolerance of a part at its commit.
    tolerance: Option<wire::Tolerance>,
}

impl<'a, E: Env> Parts<'a, E> {
    /// The parts of a put that has no upload yet.
    pub(crate) fn new(known: Option<&'a wire::S3Facts>) -> Self {
        Self {
            known,
            upload: None,
            owner: None,
            named: Vec::new(),
            resumed: None,
            committed: Span::default(),
            is_refused: false,
            tolerance: None,
        }
    }

    /// The parts of a put that continues a resumable upload.
    pub(crate) fn resuming(upload: CommandId, named: Vec<wire::NamedPart>, stored: Span) -> Self {
        Self { upload: Some(upload), named, resumed: Some(stored), ..Self::new(None) }
    }

    pub(super) fn has_upload(&self) -> bool {
        self.upload.is_some()
    }

    fn next_number(&self) -> u32 {
        self.named.last().map_or(1, |part| part.number + 1)
    }

    /// The end of a part whose first lease is from `since`, in a cluster of this level.
    pub(super) fn due(&self, session: &Session<E>, since: Monotonic, level: u32) -> Due {
        // Below that level, the parts count for quotas in addition to the object that they replace.
        if !self.has_upload() && (self.is_refused || level < Level::LONG_PUTS.number()) {
            return Due { at: Some(since.after(LAST_MOMENT)), stall: None };
        }
        let part_time = Duration::from_millis(session.part_ms.load(Ordering::Relaxed));
        let stall = FIRST_STALL.saturating_mul(4_u32.saturating_pow(self.next_number() - 1));
        // A crash loses the present part of a resumable upload, so its first parts are short.
        let lasts = if self.resumed.is_some() { stall.min(part_time) } else { part_time };
        Due {
            at: (self.next_number() < PARTS_MAX).then(|| since.after(lasts)),
            stall: (stall < PART_TIME).then_some(stall),
        }
    }

    /// Makes the back-references describe the next part.
    pub(super) fn describe(&self, facts: &mut ObjectFacts<'_>) {
        let Some(upload) = self.upload else { return };
        facts.part = Some((upload, self.next_number()));
        if self.named.is_empty() {
            return;
        }
        facts.object_bytes = None;
        if !facts.encryption.is_empty()
            && let Ok(encryption) = wire::Encryption::decode(facts.encryption.clone())
        {
            facts.encryption =
                wire::Encryption { from: self.committed.bytes, ..encryption }.encode_to_vec().into();
        }
    }

    /// Commits the extents of `body` as the next part, and takes them out of it. With them, the checksum of the source is `crc32c`.
    /// `first` is the put of the part, whose first lease is from `since`.
    ///
    /// The extents stay in `body` if the cluster refuses an upload, and there is still time to do without one.
    pub(super) async fn checkpoint(
        &mut self,
        put: &Put<'_, E>,
        body: &mut Body,
        crc32c: u32,
        (first, since): (ExtentId, Monotonic),
    ) -> Result<(), PutError> {
        let is_first = !self.has_upload();
        let bytes = self.committed.bytes + body.extents.iter().map(|extent| extent.length).sum::<u64>();
        let committed = async {
            if is_first {
                self.create(put, first).await?;
            }
            self.commit(put, body, Span { bytes, crc32c }).await
        };
        match committed.await {
            Err(error)
                if is_first
                    && matches!(error.code(), Some(ErrorCode::UpgradeNeeded | ErrorCode::QuotaExceeded))
                    && put.session.env.clock().now() < since.after(LAST_MOMENT) =>
            {
                *self = Self { is_refused: true, ..Self::new(self.known) };
                Ok(())
            }
            other => other,
        }
    }

    async fn create(&mut self, put: &Put<'_, E>, first: ExtentId) -> Result<(), Error> {
        let id = CommandId::of_long_put(put.session.leader.cluster_now(), first);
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
        // The upload may exist even if no answer comes.
        self.owner = Some(Box::new(Owner::new(put.session, &create)));
        put.session.ask_within(create, put.idle.limit).await?;
        self.upload = Some(id);
        Ok(())
    }

    /// Commits the next part, with which the source has given `total`.
    async fn commit(&mut self, put: &Put<'_, E>, body: &mut Body, total: Span) -> Result<(), PutError> {
        let span = total.behind(self.committed);
        let number = self.next_number();
        let tag = self.resumed.map(|resumed| span.tag(resumed.bytes + self.committed.bytes));
        let call = wire::CommitObject {
            size: span.bytes,
            crc32c: span.crc32c,
            s3: tag.clone().map(|md5| wire::S3Facts { md5, ..Default::default() }),
            part: self.upload.map(|upload| wire::PartOf { upload: upload.to_wire(), number }),
            ..put.new_commit()
        };
        let reply = put.send(call, &mut body.extents).await.map_err(|error| match error {
            // No part is visible, so the key is unchanged.
            PutError::Unknown(error) => PutError::Service(Error::Unavailable(error)),
            other => other,
        })?;
        self.tolerance = self.tolerance.into_iter().chain(reply.tolerance).reduce(lower);
        self.named.push(wire::NamedPart { number, md5: tag.unwrap_or_default() });
        self.committed = total;
        body.slots_missing += slots_missing(&std::mem::take(&mut body.extents));
        Ok(())
    }

    /// Commits the last part, and makes the object visible.
    pub(super) async fn complete(
        mut self,
        put: &Put<'_, E>,
        mut body: Body,
    ) -> Result<(Receipt, wire::Versioning), PutError> {
        let total = Span { bytes: body.size, crc32c: body.crc32c };
        if !body.extents.is_empty() || self.named.is_empty() {
            self.commit(put, &mut body, total).await?;
        }
        let wire::CommitObject { tenant, bucket, key, command_id, .. } = put.new_commit();
        let call = wire::CompleteUpload {
            tenant,
            bucket,
            key,
            upload: self.upload.map(CommandId::to_wire).unwrap_or_default(),
            parts: std::mem::take(&mut self.named),
            command_id,
            precondition: put.options.precondition.to_wire(),
            s3: Some(body.facts.take().unwrap_or_default()),
        };
        let reply = put.session.ask_within(call, put.idle.limit).await.map_err(commit_error)?;
        let made = reply.object.ok_or_else(|| Error::odd_reply("complete-upload"))?;
        self.owner.iter_mut().for_each(|owner| owner.call = None);
        let whole = self.resumed.unwrap_or_default().followed_by(total);
        let mut receipt = Receipt {
            version: Version(made.version),
            size: whole.bytes,
            crc32c: whole.crc32c,
            modified: Timestamp::from_millis(made.modified_ms),
            tolerates: self.tolerance.unwrap_or_default().into(),
            below_policy: body.below_policy,
            slots_missing: body.slots_missing,
        };
        bring_up_to_date(put, &mut receipt, made.versioning()).await;
        Ok((receipt, made.versioning()))
    }
}

/// Disks may have failed or been repaired since the first parts. The receipt keeps the state at their commits if the object is gone
/// already, or if no answer comes.
async fn bring_up_to_date<E: Env>(put: &Put<'_, E>, receipt: &mut Receipt, versioning: wire::Versioning) {
    let wire::CommitObject { tenant, bucket, key, .. } = put.new_commit();
    let version = if versioning == wire::Versioning::Enabled { receipt.version.0 } else { 0 };
    let get = wire::GetObject { tenant, bucket, key, version, markers: true, ..Default::default() };
    if let Ok(found) = put.session.ask_within(get, put.idle.limit).await
        && found.object.is_some_and(|object| object.version == receipt.version.0)
    {
        receipt.tolerates = found.tolerance.unwrap_or_default().into();
        receipt.below_policy = found.placements.iter().any(|placement| placement.below_policy);
        receipt.slots_missing = slots_missing(&found.extents);
    }
}

fn lower(one: wire::Tolerance, other: wire::Tolerance) -> wire::Tolerance {
    wire::Tolerance {
        disks: one.disks.min(other.disks),
        nodes: one.nodes.min(other.nodes),
        racks: one.racks.min(other.racks),
    }
}
