//! Putting an object.
//!
//! A put reads its source only once, and keeps only a few stripes in memory. Meanwhile disks may fail, and slots may move to other
//! disks. The object must still appear whole or not at all. So a put first writes shards to which no metadata refers, and one
//! commit at its end makes them an object. If the put fails, the nodes drop these shards after their lease has expired.
//!
//! A put takes these steps, and the modules are best read in this order:
//!
//! 1. [`store`] decides by the size where the bytes go: into the commit itself, to a group that replicates, or to erasure-coded
//!    groups. It asks for a [`lease`], which offers such groups.
//! 2. [`sequence`] writes the object extent after extent, and [`choice`] picks the group of each.
//! 3. [`extent`] encodes the stripes of one extent, and [`shard`] sends each shard to its disk. [`progress`] records which slots
//!    have which stripes.
//! 4. [`commit`] makes the object visible. It names the slots that miss shards, including those that moved during the put.
//!
//! Three modules handle the cases in which that is not enough:
//!
//! - When too few disks store their shards, the stripes in memory begin another extent in another group. [`retries`] limits that.
//! - While shards are overdue, [`detour`] looks for a better group.
//! - A slow put would outlast its lease, so it commits [`parts`] on its way.

mod back_references;
mod backlog;
mod choice;
mod commit;
mod detour;
mod extent;
mod lease;
mod owner;
pub(crate) mod parts;
mod progress;
mod retries;
mod sequence;
pub(crate) mod shard;
pub(crate) mod span;
mod store;
mod stripes;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use env::Env;
use proto::{BucketName, CommandId, ObjectKey, TenantName, wire};

use crate::bucket::Bucket;
use crate::copying::{Purpose, Stored};
use crate::doubts::{Effect, Intent, commit_of};
use crate::error::{PutError, SourceError};
use crate::memory::Lender;
use crate::object::FullReceipt;
use crate::options::PutOptions;
use crate::session::Session;
use crate::source::{Idle, Source};
pub use commit::commit_error;
use parts::Parts;

/// One put.
pub(crate) struct Put<'a, E: Env> {
    session: &'a Arc<Session<E>>,
    tenant: &'a TenantName,
    bucket: &'a BucketName,
    /// The owner of the memory for the stripes, if many transfers share it.
    lender: Option<Arc<dyn Lender>>,
    key: &'a ObjectKey,
    options: PutOptions,
    /// The upload and the part number, if the caller puts one part of its own upload.
    part: Option<(CommandId, u32)>,
    /// See [`Self::encrypted`].
    encryption: Bytes,
    dated: Option<proto::Timestamp>,
    purpose: Purpose,
    idle: Idle,
}

/// A short object is written a second time if the cluster refuses its first commit because of the places of its shards.
#[derive(Clone, Copy)]
enum Attempt {
    First,
    Second,
}

/// The written bytes of an object.
#[derive(Default)]
struct Body {
    /// The bytes of an object that is stored in its commit.
    inline: Bytes,
    /// The extents that are not committed yet.
    extents: Vec<wire::Extent>,
    /// The missing slots of the extents that are committed as parts.
    slots_missing: usize,
    /// An extent is in a group that violates the failure domain of its profile.
    below_policy: bool,
    size: u64,
    crc32c: u32,
    facts: Option<wire::S3Facts>,
    /// Present only after the first attempt of a short object.
    retained: Option<Retained>,
}

/// The bytes of a short object, which stay in memory for a second attempt.
struct Retained {
    bytes: VecDeque<Bytes>,
    /// The lease under which the first attempt was written.
    lease_origin: LeaseOrigin,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum LeaseOrigin {
    /// This put has requested the lease.
    Requested,
    /// An earlier put has requested the lease, and the session has kept it.
    Kept,
}

impl Body {
    /// The length of the extents that are not committed yet.
    fn uncommitted_bytes(&self) -> u64 {
        self.extents.iter().map(|extent| extent.length).sum()
    }
}

impl<'a, E: Env> Put<'a, E> {
    pub(crate) fn new(bucket: &'a Bucket<E>, key: &'a ObjectKey, options: PutOptions) -> Self {
        let session = bucket.session();
        let idle = Idle::new(session.limit(options.timeout));
        Self {
            session,
            tenant: bucket.tenant(),
            bucket: bucket.name(),
            lender: bucket.lender.clone(),
            key,
            options,
            part: None,
            encryption: Bytes::new(),
            dated: None,
            purpose: Purpose::Bucket,
            idle,
        }
    }

    /// Turns the put into the put of a part of an upload.
    pub(crate) fn of_part(self, upload: CommandId, number: u32) -> Self {
        Self { part: Some((upload, number)), ..self }
    }

    /// Declares that a gateway has encrypted the bytes of the source. The shards keep `encryption`, an encoded
    /// [`Encryption`](wire::Encryption).
    pub(crate) fn encrypted(self, encryption: Bytes) -> Self {
        Self { encryption, ..self }
    }

    /// See [`Piece::dated`](crate::copying::Piece::dated).
    pub(crate) fn dated(self, dated: Option<proto::Timestamp>) -> Self {
        Self { dated, ..self }
    }

    /// Runs the put. `facts` is awaited after the end of the source and before the commit. Without `parts`, the put has a single
    /// commit, however long it takes.
    pub(crate) async fn run<S, F>(
        self,
        source: S,
        mut parts: Option<Parts<'_, E>>,
        facts: F,
    ) -> Result<FullReceipt, PutError>
    where
        S: Source,
        F: Future<Output = Result<Option<wire::S3Facts>, SourceError>> + Send,
    {
        let mut body = self.store(source, Attempt::First, parts.as_mut()).await?;
        body.facts = self.within_idle_limit(async { Ok(facts.await?) }).await?;
        let mut intent = self.intent(&body);
        if parts.as_ref().is_some_and(Parts::is_resumable) {
            // The source is only the rest of the object. A repeat resumes the upload, and so learns of its completion.
            intent = intent.without_result();
        }
        let earlier = self.session.earlier(&intent, self.idle.limit).await.map_err(commit_error)?;
        if let Some(first) = earlier.reply.as_ref().and_then(commit_of) {
            // The first attempt has stored the object. The bytes of this one are dropped like those of a put that has failed.
            return Ok(Box::pin(parts::receipt_of_repeat(&self, &first, &body)).await);
        }
        match parts.filter(Parts::has_upload) {
            // The put has committed parts, or continues an upload. Few puts get here, so the others need no room for this future.
            Some(parts) => Box::pin(parts.complete(&self, intent, body)).await,
            None => self.commit(intent, body).await,
        }
    }

    /// Runs the put up to its commit.
    pub(crate) async fn without_commit<S: Source>(
        self,
        purpose: Purpose,
        source: S,
    ) -> Result<Stored, PutError> {
        let put = Self { purpose, ..self };
        let Body { inline, extents, size, crc32c, .. } = put.store(source, Attempt::First, None).await?;
        Ok(Stored { inline, extents, size, crc32c })
    }

    /// The intent by which a repeat of this put is recognised.
    fn intent(&self, body: &Body) -> Intent {
        let PutOptions { content_type, user_metadata, precondition, .. } = &self.options;
        let no_facts = wire::S3Facts::default();
        let facts = body.facts.as_ref().unwrap_or(&no_facts);
        // Each attempt encrypts with another key, so only the checksum of the plain bytes is the same.
        let crc32c = body.crc32c.to_be_bytes();
        let checksum = if facts.encryption.is_some() { &facts.checksum[..] } else { &crc32c };
        let metadata =
            (content_type, user_metadata, &facts.tags, &facts.headers, &facts.storage_class, facts.lock);
        let details = ("put", body.size, checksum, metadata, precondition);
        let intent =
            Intent::new(self.tenant, self.bucket, Some(self.key), Effect::of_put(*precondition), details);
        // A repeated part replaces the first one. Without a checksum, other bytes would pass for the same ones.
        if self.part.is_some() || checksum.is_empty() { intent.without_result() } else { intent }
    }

    fn part_of(&self) -> Option<wire::PartOf> {
        self.part.map(|(upload, number)| wire::PartOf { upload: upload.to_wire(), number })
    }

    /// Waits for `work`, and fails if the put makes no progress for its timeout.
    async fn within_idle_limit<T: Send>(
        &self,
        work: impl Future<Output = Result<T, PutError>> + Send,
    ) -> Result<T, PutError> {
        self.idle.wait(self.session.env.clock(), work).await?
    }
}
