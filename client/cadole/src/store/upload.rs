//! Multipart uploads.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::FutureExt;
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{
    MultipartId, MultipartUpload, PutMultipartOptions, PutPayload, PutResult, Result, UploadPart,
};
use proto::{CommandId, InvalidInput, ObjectKey, wire};

use super::attributes::StoredMetadata;
use super::errors::{at, elsewhere};
use super::{BucketStore, key, put_result};
use crate::bucket::Bucket;

/// An upload in progress. If the upload is dropped, the cluster deletes its parts after a week.
pub(super) struct Upload {
    open: Arc<Open>,
    parts: u32,
}

/// The state that all parts of an upload share.
struct Open {
    bucket: Bucket,
    location: Path,
    key: ObjectKey,
    id: CommandId,
}

impl Upload {
    pub(super) async fn begin(
        bucket: &Bucket,
        location: &Path,
        options: &PutMultipartOptions,
    ) -> Result<Self> {
        let StoredMetadata { content_type, user_metadata, facts } =
            StoredMetadata::new(&options.attributes, &options.tags)?;
        let create = wire::CreateUpload { content_type, user_metadata, s3: facts, ..Default::default() };
        let key = key(location)?;
        let id = bucket
            .run("create_upload", key.as_bytes(), bucket.objects().create_multipart(&key, create))
            .await
            .map_err(|error| at(location, error))?;
        let open = Open { bucket: bucket.clone(), location: location.clone(), key, id };
        Ok(Self { open: Arc::new(open), parts: 0 })
    }
}

impl Open {
    /// Parts are numbered from 1.
    async fn put_part(&self, number: u32, payload: PutPayload) -> Result<()> {
        let size = payload.content_length() as u64;
        let pieces: VecDeque<Bytes> = payload.into_iter().collect();
        let put = self.bucket.objects().put_part(&self.key, (self.id, number), pieces, Some(size));
        self.bucket
            .run("put_part", self.key.as_bytes(), put)
            .await
            .map_err(|error| at(&self.location, error))?;
        self.bucket.calls().note_put(size);
        Ok(())
    }

    /// Assembles the object from parts 1 to `parts`.
    async fn complete(&self, parts: u32) -> Result<PutResult> {
        if parts == 0 {
            // An empty object needs a part, too.
            self.put_part(1, PutPayload::new()).await?;
        }
        let complete = self.bucket.objects().complete_multipart(&self.key, self.id, parts.max(1));
        let made = self.bucket.run("complete_upload", self.key.as_bytes(), complete).await;
        let made = made.map_err(|error| at(&self.location, error))?;
        Ok(put_result(made.version, made.versioning))
    }

    async fn abort(&self) -> Result<()> {
        let abort = self.bucket.client().abort_upload(&self.key, self.id);
        self.bucket
            .run("abort_upload", self.key.as_bytes(), abort)
            .await
            .map_err(|error| at(&self.location, error))
    }
}

#[async_trait]
impl MultipartUpload for Upload {
    fn put_part(&mut self, payload: PutPayload) -> UploadPart {
        self.parts += 1;
        let (open, number) = (self.open.clone(), self.parts);
        async move { open.put_part(number, payload).await }.boxed()
    }

    async fn complete(&mut self) -> Result<PutResult> {
        self.open.complete(self.parts).await
    }

    async fn abort(&mut self) -> Result<()> {
        self.open.abort().await
    }
}

impl fmt::Debug for Upload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Upload").field("location", &self.open.location).finish_non_exhaustive()
    }
}

impl BucketStore {
    /// An upload that another call has begun.
    fn upload(&self, location: &Path, id: &MultipartId) -> Result<Open> {
        let id = id.parse().map_err(elsewhere)?;
        Ok(Open { bucket: self.0.clone(), location: location.clone(), key: key(location)?, id })
    }
}

#[async_trait]
impl MultipartStore for BucketStore {
    async fn create_multipart(&self, location: &Path) -> Result<MultipartId> {
        self.create_multipart_opts(location, PutMultipartOptions::default()).await
    }

    async fn create_multipart_opts(
        &self,
        location: &Path,
        options: PutMultipartOptions,
    ) -> Result<MultipartId> {
        Ok(Upload::begin(&self.0, location, &options).await?.open.id.to_string())
    }

    async fn put_part(
        &self,
        location: &Path,
        id: &MultipartId,
        index: usize,
        payload: PutPayload,
    ) -> Result<PartId> {
        let number = u32::try_from(index.saturating_add(1)).map_err(elsewhere)?;
        self.upload(location, id)?.put_part(number, payload).await?;
        Ok(PartId { content_id: number.to_string() })
    }

    async fn complete_multipart(
        &self,
        location: &Path,
        id: &MultipartId,
        parts: Vec<PartId>,
    ) -> Result<PutResult> {
        for (number, part) in (1_usize..).zip(&parts) {
            if part.content_id != number.to_string() {
                let text = format!(
                    "place {number} of the list has the part {:?}: name the parts in the order of their indexes, without a gap",
                    part.content_id
                );
                return Err(elsewhere(InvalidInput::new(text)));
            }
        }
        self.upload(location, id)?.complete(u32::try_from(parts.len()).map_err(elsewhere)?).await
    }

    async fn abort_multipart(&self, location: &Path, id: &MultipartId) -> Result<()> {
        self.upload(location, id)?.abort().await
    }
}
