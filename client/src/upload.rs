//! Multipart uploads, and copies of objects.

use bytes::Bytes;
use env::Env;
use proto::{CommandId, ErrorCode, ObjectKey, Timestamp, Version, wire};

use crate::bucket::Bucket;
use crate::doubts::{Effect, Intent};
use crate::error::{Error, PutError, SourceError};
use crate::object::{Precondition, Receipt, S3Object, check_metadata};
use crate::options::PutOptions;
use crate::put::Put;
use crate::source::Source;

/// The result of a completed upload or of a copy.
#[derive(Clone, Debug, PartialEq)]
pub struct CreatedVersion {
    /// Its version.
    pub version: Version,
    /// Cluster time of the commit.
    pub modified: Timestamp,
    /// S3 metadata of the object.
    pub facts: wire::S3Facts,
    /// Versioning of its bucket.
    pub versioning: wire::Versioning,
}

impl<E: Env> Bucket<E> {
    /// Begins a multipart upload. The cluster aborts the upload if it is not completed within a week. `create`
    /// has the metadata of the object. This method sets the tenant, the bucket, the key and the command id in
    /// `create`.
    ///
    /// # Errors
    ///
    /// When the bucket does not exist, or no server answers.
    pub async fn create_upload(
        &self,
        key: &ObjectKey,
        create: wire::CreateUpload,
    ) -> Result<CommandId, Error> {
        let id = self.session().command_id();
        self.create_upload_as(id, key, create).await.map(|()| id)
    }

    pub(crate) async fn create_upload_as(
        &self,
        id: CommandId,
        key: &ObjectKey,
        create: wire::CreateUpload,
    ) -> Result<(), Error> {
        check_metadata(&create.content_type, &create.user_metadata)?;
        let call = wire::CreateUpload {
            tenant: self.tenant().to_string(),
            bucket: self.name().to_string(),
            key: key.as_bytes().clone(),
            command_id: id.to_wire(),
            ..create
        };
        self.change(self.intent(Some(key), Effect::Setting, ()).without_result(), call).await.map(drop)
    }

    /// Puts a part of an upload like [`put_with_facts`](Self::put_with_facts). A part that was sent before
    /// under the same number is dropped. No part is visible before the upload is completed.
    ///
    /// # Errors
    ///
    /// See [`PutError`].
    pub async fn put_part<S, F>(
        &self,
        key: &ObjectKey,
        (upload, number): (CommandId, u32),
        source: S,
        size_hint: Option<u64>,
        encryption: Bytes,
        facts: F,
    ) -> Result<Receipt, PutError>
    where
        S: Source,
        F: Future<Output = Result<Option<wire::S3Facts>, SourceError>> + Send,
    {
        let options = PutOptions { size_hint, ..PutOptions::default() };
        self.put_part_with(key, (upload, number), source, options, encryption, facts).await
    }

    /// Like [`put_part`](Self::put_part), with the size hint and the time limit of `options`.
    ///
    /// # Errors
    ///
    /// See [`PutError`].
    #[doc(hidden)]
    pub async fn put_part_with<S, F>(
        &self,
        key: &ObjectKey,
        (upload, number): (CommandId, u32),
        source: S,
        options: PutOptions,
        encryption: Bytes,
        facts: F,
    ) -> Result<Receipt, PutError>
    where
        S: Source,
        F: Future<Output = Result<Option<wire::S3Facts>, SourceError>> + Send,
    {
        let put = Put::new(self, key, options);
        Ok(put.of_part(upload, number).encrypted(encryption).run(source, None, facts).await?.receipt)
    }

    /// Assembles the object from its parts. `parts` names them with their MD5 digests.
    ///
    /// # Errors
    ///
    /// `NoSuchUpload`, `PreconditionFailed`, `InvalidRequest` when a stored part differs from the named part.
    pub async fn complete_upload(
        &self,
        key: &ObjectKey,
        upload: CommandId,
        parts: Vec<wire::NamedPart>,
        facts: wire::S3Facts,
        precondition: Precondition,
    ) -> Result<CreatedVersion, Error> {
        let session = self.session();
        let call = wire::CompleteUpload {
            tenant: self.tenant().to_string(),
            bucket: self.name().to_string(),
            key: key.as_bytes().clone(),
            upload: upload.to_wire(),
            parts,
            command_id: session.command_id().to_wire(),
            precondition: precondition.to_wire(),
            s3: Some(facts),
        };
        // The cluster itself answers a repeated completion as it has answered the first one.
        let reply = self.change(self.intent(Some(key), Effect::Unique, ()).without_result(), call).await?;
        let object = reply.object.ok_or_else(|| Error::odd_reply("complete-upload"))?;
        Ok(created(&object, reply.s3.unwrap_or_default()))
    }

    /// Aborts an upload, and drops its parts.
    ///
    /// # Errors
    ///
    /// `NoSuchUpload`.
    pub async fn abort_upload(&self, key: &ObjectKey, upload: CommandId) -> Result<(), Error> {
        let session = self.session();
        let call = wire::AbortUpload {
            tenant: self.tenant().to_string(),
            bucket: self.name().to_string(),
            key: key.as_bytes().clone(),
            upload: upload.to_wire(),
            command_id: session.command_id().to_wire(),
        };
        self.change(self.intent(Some(key), Effect::Unique, ("abort", upload)), call).await.map(drop)
    }

    /// Returns a page of the open uploads. This method sets the tenant and the bucket in `ask`.
    ///
    /// # Errors
    ///
    /// When the bucket does not exist, or no server answers.
    pub async fn uploads(&self, ask: wire::ListUploads) -> Result<wire::ListUploadsReply, Error> {
        let session = self.session();
        let call =
            wire::ListUploads { tenant: self.tenant().to_string(), bucket: self.name().to_string(), ..ask };
        session.ask(call).await
    }

    /// Returns a page of the parts of an upload, from the first part after number `after`.
    ///
    /// # Errors
    ///
    /// `NoSuchUpload`.
    pub async fn parts(
        &self,
        key: &ObjectKey,
        upload: CommandId,
        after: u32,
        limit: u32,
    ) -> Result<wire::ListPartsReply, Error> {
        let session = self.session();
        let call = wire::ListParts {
            tenant: self.tenant().to_string(),
            bucket: self.name().to_string(),
            key: key.as_bytes().clone(),
            upload: upload.to_wire(),
            after,
            limit,
            is_sign_of_life: false,
        };
        session.ask(call).await
    }

    /// Copies `object` of the bucket `from` to `key` in this bucket, without moving its bytes. `object` is the
    /// description of the source. Returns `None` when the two buckets code their objects differently. Then the
    /// caller must read and put the object.
    ///
    /// # Errors
    ///
    /// `PreconditionFailed`, also when the source was replaced meanwhile.
    pub async fn copy(
        &self,
        key: &ObjectKey,
        from: &Self,
        object: S3Object,
        precondition: Precondition,
    ) -> Result<Option<CreatedVersion>, Error> {
        self.copy_expecting(key, from, object, precondition, None).await
    }

    /// Like [`copy`](Self::copy), but only if the source still has the `expected` properties. Clusters below level 3
    /// do not compare them.
    ///
    /// # Errors
    ///
    /// `PreconditionFailed`, also when the source has changed meanwhile.
    pub async fn copy_expecting(
        &self,
        key: &ObjectKey,
        from: &Self,
        object: S3Object,
        precondition: Precondition,
        expected: Option<wire::SourceExpectation>,
    ) -> Result<Option<CreatedVersion>, Error> {
        let source = (from.name(), &object.info.key, object.info.version);
        let details = ("copy", source, &object.info.content_type, &object.info.user_metadata, precondition);
        let intent = self.intent(Some(key), Effect::of_put(precondition), details);
        self.copy_as(intent, key, (from, object), precondition, expected).await
    }

    pub(crate) async fn copy_as(
        &self,
        intent: Intent,
        key: &ObjectKey,
        (from, object): (&Self, S3Object),
        precondition: Precondition,
        expected: Option<wire::SourceExpectation>,
    ) -> Result<Option<CreatedVersion>, Error> {
        let session = self.session();
        let S3Object { info, facts, .. } = object;
        let call = wire::CopyObject {
            tenant: self.tenant().to_string(),
            from_bucket: from.name().to_string(),
            from_key: info.key.as_bytes().clone(),
            from_version: info.version.0,
            bucket: self.name().to_string(),
            key: key.as_bytes().clone(),
            command_id: session.command_id().to_wire(),
            precondition: precondition.to_wire(),
            content_type: info.content_type,
            user_metadata: info.user_metadata,
            s3: Some(facts.clone()),
            expected,
        };
        let reply = self.change(intent, call).await?;
        Ok(reply
            .object
            .map(|object| created(&object, wire::S3Facts { assumes_plain_bucket: false, ..facts })))
    }

    /// Aborts all open uploads, also the hidden ones of slow puts.
    pub(crate) async fn abort_uploads(&self) -> Result<(), Error> {
        loop {
            let page = self.uploads(wire::ListUploads { with_hidden: true, ..Default::default() }).await?;
            for upload in page.uploads {
                let (key, id) = (ObjectKey::parse(upload.key)?, CommandId::from_wire(&upload.id)?);
                match self.abort_upload(&key, id).await {
                    Err(error) if error.code() != Some(ErrorCode::NoSuchUpload) => return Err(error),
                    _ => {}
                }
            }
            if !page.more {
                return Ok(());
            }
        }
    }
}

fn created(object: &wire::CommitObjectReply, facts: wire::S3Facts) -> CreatedVersion {
    CreatedVersion {
        version: Version(object.version),
        modified: Timestamp::from_millis(object.modified_ms),
        facts,
        versioning: object.versioning(),
    }
}
