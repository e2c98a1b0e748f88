//! Copies an object. No copy of an encrypted object is plain, and no plain copy gets into a bucket that encrypts.

use bytes::Bytes;
use client::{CopyPlan, CopySource, GetError, Pieces, Precondition, PutError, S3Object};
use env::Env;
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
        let CopyPlan { options, facts } = CopyPlan::new(download.object(), precondition, self.timeout(None));
        let must_encrypt = download.object().facts.encryption.is_some();
        let order = Order { key, options, facts, must_encrypt, copies: 2 };

        download.share_memory_with_put();
        let mut failure = None;
        let put = self.put_as(order, CopySource { pieces: download, failure: &mut failure }).await;
        match failure {
            Some(error) => Err(error.into()),
            None => Ok(put?.receipt.version),
        }
    }
}

impl<E: Env> Pieces for Download<E> {
    async fn next_piece(&mut self) -> Result<Option<Bytes>, GetError> {
        self.next().await
    }
}
