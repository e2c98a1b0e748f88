//! Large objects that come in one request.
//!
//! A put must commit within an hour, which is too short for a large object on a slow link. So the gateway stores such an object
//! as a hidden multipart upload. It starts a new part every half hour, and completes the upload at the end of the body.
//! The object is like any other: its ETag and its checksum are those of all bytes.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use client::{Bucket, PutError, Source, SourceError};
use env::{Clock, Env, Monotonic, Spawn};
use proto::wire::{NamedPart, S3Facts};
use proto::{CommandId, ObjectKey};
use tracing::info;

use crate::access::RequestContext;
use crate::cipher::Encrypted;
use crate::digest::{ExpectedBody, digested};
use crate::error::Error;
use crate::put::{Attributes, PutResult, Target};

/// Bytes that are read to see whether there are more.
const PEEK_BYTES: usize = 64 << 10;

/// An upload that is aborted unless it is completed, also when the client goes away.
struct Open<E: Env> {
    env: E,
    bucket: Bucket<E>,
    key: ObjectKey,
    id: Option<CommandId>,
}

impl<E: Env> Drop for Open<E> {
    fn drop(&mut self) {
        let Some(id) = self.id else { return };
        let (bucket, key) = (self.bucket.clone(), self.key.clone());
        // If this fails, the cluster aborts the upload after a week.
        self.env.spawn().spawn("abort", async move { drop(bucket.abort_upload(&key, id).await) });
    }
}

/// A source that ends at a deadline, but returns at least one piece.
struct Until<'a, S, C> {
    source: &'a mut S,
    first: Option<Bytes>,
    has_begun: bool,
    clock: &'a C,
    end: Monotonic,
    has_ended: &'a mut bool,
}

impl<S: Source, C: Clock> Source for Until<'_, S, C> {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        let has_begun = std::mem::replace(&mut self.has_begun, true);
        if let Some(first) = self.first.take() {
            return Ok(Some(first));
        }
        if has_begun && self.clock.now() >= self.end {
            return Ok(None);
        }
        let piece = self.source.read(max).await?;
        *self.has_ended = piece.is_none();
        Ok(piece)
    }

    fn count_progress_in(&mut self, counter: &Arc<AtomicU64>) {
        self.source.count_progress_in(counter);
    }
}

impl<E: Env> RequestContext<E> {
    /// Puts an object as a hidden upload, with one part for each `part_time`.
    pub(crate) async fn put_long<S: Source>(
        &self,
        target: &Target<E>,
        source: S,
        attributes: Attributes,
        expected: ExpectedBody,
    ) -> Result<PutResult, Error> {
        let Target { bucket, key, precondition } = target;
        let (id, data_key) = self.begin_upload(target, attributes, |create| create.is_hidden = true).await?;
        let mut open =
            Open { env: self.env().clone(), bucket: bucket.clone(), key: key.clone(), id: Some(id) };
        let size = expected.size;
        let (source, sums) = digested(self.gateway(), source, expected);
        let (mut source, mut size_hint) = Encrypted::new(self.env(), source, data_key.as_ref(), 0, size);
        let (clock, mut has_ended, mut first) = (self.env().clock(), false, None);
        let mut parts = Vec::new();
        for number in 1.. {
            let end = clock.now().after(self.limits().part_time);
            let from =
                source.offset.saturating_sub(first.as_ref().map_or(0, |first: &Bytes| first.len() as u64));
            let hint_encryption =
                data_key.as_ref().map(|data_key| data_key.encryption_of(0, from)).unwrap_or_default();
            let piece = Until {
                source: &mut source,
                first: first.take(),
                has_begun: false,
                clock,
                end,
                has_ended: &mut has_ended,
            };
            bucket
                .put_part(key, (id, number), piece, size_hint.take(), hint_encryption, ready(Ok(None)))
                .await?;
            parts.push(NamedPart { number, md5: Bytes::new() });
            if !has_ended {
                first = source.read(PEEK_BYTES).await.map_err(PutError::Source)?;
            }
            if first.is_none() {
                break;
            }
        }
        let encryption = data_key.as_ref().map(|data_key| data_key.encryption.clone());
        let facts = S3Facts { encryption, ..sums.await.map_err(PutError::Source)? };
        if parts.len() > 1 {
            let (tenant, access_key) = (self.caller.tenant.as_str(), self.caller.key.as_deref());
            let (bucket, key, parts) = (bucket.name().as_str(), key.as_str(), parts.len());
            info!(tenant, access_key, bucket, key, parts, "a slow put was stored in several parts");
        }
        let made = bucket.complete_upload(key, id, parts, facts, *precondition).await?;
        open.id = None;
        Ok(PutResult::of(made, 0))
    }
}
