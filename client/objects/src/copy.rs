//! Copies an object. No copy of an encrypted object is plain, and no plain copy gets into a bucket that encrypts.

use bytes::Bytes;
use client::{GetError, Precondition, PutError, PutOptions, S3Object, Source, SourceError};
use env::Env;
use proto::wire::S3Facts;
use proto::{ObjectKey, Version};

use crate::download::Download;
use crate::error::Error;
use crate::put::Order;
use crate::service::{Bucket, Stakes};

impl<E: Env> Bucket<E> {
    /// Copies a version, or the latest object, of the bucket `from` to `key`, with its metadata and tags but without its lock. The
    /// copy shares the bytes of its source if it can.
    ///
    /// # Errors
    ///
    /// Those of a get and of a put.
    pub async fn copy(
        &self,
        key: &ObjectKey,
        (from, from_key, version): (&Self, &ObjectKey, Option<Version>),
        precondition: Precondition,
    ) -> Result<Version, Error> {
        let encrypts = self.encrypts(Stakes::Low, self.timeout(None)).await.map_err(PutError::Service)?;
        let may_share = |source: &S3Object| !encrypts || source.facts.encryption.is_some();
        match self.client.share_object(key, (&from.client, from_key, version), precondition, may_share).await
        {
            Ok(Some(version)) => return Ok(version),
            Ok(None) => {}
            Err(error) if encrypts => return Err(error.into()),
            Err(error) => return Err(self.explain_refusal(error.into()).await),
        }
        let download = from.find(from_key, version).await?.open(None).await?;
        Box::pin(self.put_again(key, download, precondition)).await
    }

    async fn put_again(
        &self,
        key: &ObjectKey,
        mut download: Download<E>,
        precondition: Precondition,
    ) -> Result<Version, Error> {
        let S3Object { info, facts, .. } = download.object().clone();
        let S3Facts { headers, tags, storage_class, encryption, .. } = facts;
        let facts = S3Facts { headers, tags, storage_class, ..Default::default() };
        let options = PutOptions {
            content_type: info.content_type,
            user_metadata: info.user_metadata,
            precondition,
            size_hint: Some(info.size),
            // The get has its own limit for each stripe, and its error says more.
            timeout: Some(self.timeout(None).saturating_mul(2)),
        };
        let facts = Some(facts).filter(|facts| *facts != S3Facts::default());
        let order = Order { key, options, facts, must_encrypt: encryption.is_some(), copies: 2 };

        download.share_memory_with_put();
        let mut failure = None;
        let put = self.put_as(order, Downloaded { download, failure: &mut failure }).await;
        match failure {
            Some(error) => Err(error.into()),
            None => Ok(put?.0.version),
        }
    }
}

/// The bytes of an object, as the source of a put.
struct Downloaded<'a, E: Env> {
    download: Download<E>,
    /// The remedy for a failed get differs from that for a failed source.
    failure: &'a mut Option<GetError>,
}

impl<E: Env> Source for Downloaded<'_, E> {
    async fn read(&mut self, _: usize) -> Result<Option<Bytes>, SourceError> {
        self.download.next().await.map_err(|error| SourceError::new(self.failure.insert(error).clone()))
    }
}
