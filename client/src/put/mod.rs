//! Putting an object.
//!
//! The size of the object decides where [`Put`] stores the bytes: in the commit itself, in a group that
//! replicates, or in erasure-coded groups, extent after extent. An [`ExtentWriter`] sends the stripes of one
//! extent. When too few disks store their shards, the stripes that are still in memory begin another extent in
//! another group. One commit at the end makes the whole object visible. The commit names the slots that miss
//! shards, including the slots that moved during the put. While shards are overdue, a [`Detour`] looks for a better group.
//! A slow put commits [`Parts`] on its way.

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
use crate::error::{PutError, SourceError};
use crate::memory::Lender;
use crate::object::Receipt;
use crate::options::PutOptions;
use crate::session::Session;
use crate::source::{Idle, Source};
pub(crate) use commit::commit_error;
use parts::Parts;

/// One put.
pub(crate) struct Put<'a, E: Env> {
    session: &'a Arc<Session<E>>,
    tenant: &'a TenantName,
    bucket: &'a BucketName,
    lender: Option<Arc<dyn Lender>>,
    key: &'a ObjectKey,
    options: PutOptions,
    part: Option<(CommandId, u32)>,
    encryption: Bytes,
    purpose: Purpose,
    idle: Idle,
}

/// The written bytes of an object.
#[derive(Default)]
struct Body {
    inline: Bytes,
    /// The extents that are not committed yet.
    extents: Vec<wire::Extent>,
    /// The missing slots of the other extents.
    slots_missing: usize,
    below_policy: bool,
    size: u64,
    crc32c: u32,
    facts: Option<wire::S3Facts>,
    /// The bytes of a short object, until they have been written a second time.
    again: Option<VecDeque<Bytes>>,
    /// Whether an earlier put has requested the lease.
    is_lease_kept: bool,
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

    /// Runs the put. `facts` is awaited after the end of the source and before the commit. Without `parts`, the put has a single
    /// commit, however long it takes.
    pub(crate) async fn run<S, F>(
        self,
        source: S,
        mut parts: Option<Parts<'_, E>>,
        facts: F,
    ) -> Result<(Receipt, wire::Versioning), PutError>
    where
        S: Source,
        F: Future<Output = Result<Option<wire::S3Facts>, SourceError>> + Send,
    {
        let mut body = self.store(source, true, parts.as_mut()).await?;
        body.facts = self.moving(async { Ok(facts.await?) }).await?;
        match parts.filter(Parts::has_upload) {
            // Few puts get here, so the others need no room for this future.
            Some(parts) => Box::pin(parts.complete(&self, body)).await,
            None => self.commit(body).await,
        }
    }

    /// Runs the put up to its commit.
    pub(crate) async fn without_commit<S: Source>(
        self,
        purpose: Purpose,
        source: S,
    ) -> Result<Stored, PutError> {
        let Body { inline, extents, size, crc32c, .. } =
            Self { purpose, ..self }.store(source, true, None).await?;
        Ok(Stored { inline, extents, size, crc32c })
    }

    fn part_of(&self) -> Option<wire::PartOf> {
        self.part.map(|(upload, number)| wire::PartOf { upload: upload.to_wire(), number })
    }

    /// Waits for `work` within the idle limit.
    async fn moving<T: Send>(
        &self,
        work: impl Future<Output = Result<T, PutError>> + Send,
    ) -> Result<T, PutError> {
        self.idle.wait(self.session.env.clock(), work).await?
    }
}
