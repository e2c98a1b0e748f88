//! Objects.

use proto::limits::LIST_PAGE_MAX;
use proto::wire::ChecksumKind;
use s3::Refusal;
use s3::cipher::Wanted;
use s3::delete::{Deleted, Deletion, Expected};
use s3::digest::Announced;
use s3::etag::{self, Matches};
use s3::get::{GetAsked, Head};
use s3::put::{Attributes, Done};
use s3s::{S3Request, S3Response, S3Result, dto, s3_error};

use crate::api::answers::{
    describe, grants, owner, refused, tag_set, tell_checksum, tell_checksum_type, tell_encryption,
    tell_part_checksum,
};
use crate::api::requests::{
    self, Body, asked, attributes, check_acl, check_promises, checksum_in_form, own_key, source,
};
use crate::api::{Api, answers};

/// Headers of gets and heads that depend on how much of the object was asked for.
macro_rules! tell_part_or_whole {
    ($output:ident, $input:ident, $head:expr, $is_part:expr, $range:expr) => {
        let facts = &$head.object.facts;
        $output.content_range = answers::content_range($is_part, &$range, $head.object.info.size);
        let number = $input.part_number.and_then(|number| usize::try_from(number).ok());
        let number = number.filter(|_| facts.parts > 0);
        $output.parts_count = number.and_then(|_| i32::try_from(facts.parts).ok());
        // The checksum of the whole would be compared with a part.
        if $input.checksum_mode.is_some() {
            if !$is_part {
                tell_checksum!($output, facts);
            } else if let Some(number) = number {
                tell_checksum_type!($output, facts);
                tell_part_checksum!($output, &answers::of_part(facts, number));
            }
        }
        tell_encryption!($output, facts.encryption, $input.sse_customer_key_md5);
    };
}

impl Api {
    pub(super) async fn put_object(
        &self,
        request: S3Request<dto::PutObjectInput>,
    ) -> S3Result<S3Response<dto::PutObjectOutput>> {
        let work = self.work(&request).await?;
        let checksum = requests::checksum(&request.headers, request.trailing_headers.clone())?;
        let input = request.input;
        let checksum = if checksum.is_none() { checksum_in_form!(input) } else { checksum };
        check_promises!(work, input);
        let size = input.content_length.and_then(|length| u64::try_from(length).ok());
        let size = size.ok_or_else(|| s3_error!(MissingContentLength))?;
        let announced =
            Announced { size: Some(size), md5: requests::md5(input.content_md5.as_deref())?, checksum };
        let condition = requests::condition(input.if_match, input.if_none_match)?;
        let (bucket, key, body) = (input.bucket, input.key, Body(input.body));
        let key_md5 = input.sse_customer_key_md5.clone();
        let attributes = attributes!(input);
        let put = work.put_object(&bucket, &key, body, attributes, condition, announced).await;
        let done = put.map_err(refused)?;
        let expiration = self.expiration(&work, &bucket, &key, size, done.modified, &done.facts).await;
        let mut output = dto::PutObjectOutput {
            expiration,
            e_tag: Some(answers::etag(done.etag)),
            version_id: done.version,
            ..Default::default()
        };
        tell_checksum!(output, &done.facts);
        tell_encryption!(output, done.facts.encryption, key_md5);
        Ok(S3Response::new(output))
    }

    pub(super) async fn get_object(
        &self,
        request: S3Request<dto::GetObjectInput>,
    ) -> S3Result<S3Response<dto::GetObjectOutput>> {
        type Output = dto::GetObjectOutput;
        requests::check_reading(&request.headers)?;
        let input = &request.input;
        let work = self.reader(&request, &input.bucket, input.version_id.as_deref()).await?;
        let input = request.input;
        let asked = asked!(input);
        let is_part = asked.range.is_some();
        let found = work.get_object(&input.bucket, asked).await.map_err(refused)?;
        let range = found.range.clone();
        let mut output: Output = describe!(found.head);
        output.content_length = Some(answers::number(range.end - range.start));
        output.expiration =
            self.expiration_of(&work, &input.bucket, input.version_id.as_deref(), &found.head).await;
        tell_part_or_whole!(output, input, found.head, is_part, range);
        output.body = Some(answers::body(found));
        Ok(S3Response::new(output))
    }

    pub(super) async fn head_object(
        &self,
        request: S3Request<dto::HeadObjectInput>,
    ) -> S3Result<S3Response<dto::HeadObjectOutput>> {
        type Output = dto::HeadObjectOutput;
        requests::check_reading(&request.headers)?;
        let input = &request.input;
        let work = self.reader(&request, &input.bucket, input.version_id.as_deref()).await?;
        let input = request.input;
        let asked = asked!(input);
        let is_part = asked.range.is_some();
        let (head, range) = work.head_object(&input.bucket, asked).await.map_err(refused)?;
        let mut output: Output = describe!(head);
        output.content_length = Some(answers::number(range.end - range.start));
        output.expiration =
            self.expiration_of(&work, &input.bucket, input.version_id.as_deref(), &head).await;
        tell_part_or_whole!(output, input, head, is_part, range);
        Ok(S3Response::new(output))
    }

    pub(super) async fn copy_object(
        &self,
        request: S3Request<dto::CopyObjectInput>,
    ) -> S3Result<S3Response<dto::CopyObjectOutput>> {
        let work = self.work(&request).await?;
        let input = request.input;
        check_promises!(work, input);
        let (from_bucket, from) = source!(input, None);
        let condition = requests::condition(input.if_match, input.if_none_match)?;
        let is_replace = |text: Option<&str>| text == Some("REPLACE");
        let replaces_metadata =
            is_replace(input.metadata_directive.as_ref().map(dto::MetadataDirective::as_str));
        let replaces_tags = is_replace(input.tagging_directive.as_ref().map(dto::TaggingDirective::as_str));
        let (bucket, key) = (input.bucket, input.key);
        let key_md5 = input.sse_customer_key_md5.clone();
        let own = attributes!(input);
        let attributes = if replaces_metadata
            || replaces_tags
            || own.lock.is_some()
            || own.encryption != Wanted::AsBucket
        {
            let head = work.describe(&from_bucket, &from).await.map_err(refused)?;
            let old = Attributes::of(&head.object);
            let tags = if replaces_tags { own.tags.clone() } else { old.tags.clone() };
            let is_asked = own.encryption != Wanted::AsBucket;
            let encryption = if is_asked { own.encryption.clone() } else { old.encryption.clone() };
            Some(Attributes { tags, encryption, lock: own.lock, ..if replaces_metadata { own } else { old } })
        } else {
            None
        };
        let (done, source_version) = work
            .copy_object((&from_bucket, from), (&bucket, &key), attributes, condition)
            .await
            .map_err(|refusal| {
                // A copy answers no conditional get.
                let is_known = refusal.code == s3::Code::NotModified;
                refused(if is_known {
                    Refusal { code: s3::Code::PreconditionFailed, ..refusal }
                } else {
                    refusal
                })
            })?;
        let mut output = dto::CopyObjectOutput {
            copy_object_result: Some(copied(&done)),
            version_id: done.version,
            copy_source_version_id: source_version,
            ..Default::default()
        };
        tell_encryption!(output, done.facts.encryption, key_md5);
        Ok(S3Response::new(output))
    }

    pub(super) async fn delete_object(
        &self,
        request: S3Request<dto::DeleteObjectInput>,
    ) -> S3Result<S3Response<dto::DeleteObjectOutput>> {
        let mut work = self.work(&request).await?;
        work.asks_bypass = request.input.bypass_governance_retention == Some(true);
        let input = request.input;
        let expected = Expected {
            etag: input.if_match.map(requests::matches),
            size: input.if_match_size.and_then(|size| u64::try_from(size).ok()),
            modified: input.if_match_last_modified_time.map(requests::time),
        };
        let deletion = Deletion { key: input.key, version: input.version_id, expected };
        let Deleted { version, marker } =
            work.delete_object(&input.bucket, &deletion).await.map_err(refused)?;
        let output = dto::DeleteObjectOutput {
            delete_marker: marker.is_some().then_some(true),
            version_id: version.or(marker),
            ..Default::default()
        };
        Ok(S3Response::with_status(output, http::StatusCode::NO_CONTENT))
    }

    pub(super) async fn delete_objects(
        &self,
        request: S3Request<dto::DeleteObjectsInput>,
    ) -> S3Result<S3Response<dto::DeleteObjectsOutput>> {
        let mut work = self.work(&request).await?;
        work.asks_bypass = request.input.bypass_governance_retention == Some(true);
        let is_checksum =
            |name: &http::HeaderName| name == "content-md5" || name.as_str().starts_with("x-amz-checksum-");
        if !request.headers.keys().any(is_checksum) {
            let text = "a list of keys to delete needs a checksum: send Content-MD5 or x-amz-checksum-crc32";
            return Err(s3_error!(InvalidRequest, "{text}"));
        }
        let dto::Delete { objects, quiet } = request.input.delete;
        if objects.is_empty() || objects.len() > LIST_PAGE_MAX {
            return Err(s3_error!(
                MalformedXML,
                "a list has 1 to {LIST_PAGE_MAX} keys, this one {}",
                objects.len()
            ));
        }
        let deletion = |object: &dto::ObjectIdentifier| Deletion {
            key: object.key.clone(),
            version: object.version_id.clone(),
            expected: Expected {
                etag: object.e_tag.clone().map(|etag| Matches::Etag(etag.into_value())),
                size: object.size.and_then(|size| u64::try_from(size).ok()),
                modified: object.last_modified_time.clone().map(requests::time),
            },
        };
        let deletions: Vec<Deletion> = objects.iter().map(deletion).collect();
        let outcomes = work.delete_objects(&request.input.bucket, &deletions).await.map_err(refused)?;
        let (mut deleted, mut errors) = (Vec::new(), Vec::new());
        for (object, outcome) in objects.into_iter().zip(outcomes) {
            match outcome {
                Ok(Deleted { version, marker }) => deleted.push(dto::DeletedObject {
                    key: Some(object.key),
                    version_id: version,
                    delete_marker: marker.is_some().then_some(true),
                    delete_marker_version_id: marker,
                }),
                Err(refusal) => errors.push(dto::Error {
                    code: Some(refusal.code.name().to_owned()),
                    key: Some(object.key),
                    message: Some(refusal.message),
                    version_id: object.version_id,
                }),
            }
        }
        let deleted = (quiet != Some(true)).then_some(deleted);
        Ok(S3Response::new(dto::DeleteObjectsOutput { deleted, errors: Some(errors), ..Default::default() }))
    }

    pub(super) async fn get_object_acl(
        &self,
        request: S3Request<dto::GetObjectAclInput>,
    ) -> S3Result<S3Response<dto::GetObjectAclOutput>> {
        let work = self.work(&request).await?;
        let input = request.input;
        let asked = GetAsked::new(&input.key, input.version_id.as_deref()).map_err(refused)?;
        work.describe(&input.bucket, &asked).await.map_err(refused)?;
        let owner = owner(&work);
        let grants = Some(grants(&owner));
        Ok(S3Response::new(dto::GetObjectAclOutput { grants, owner: Some(owner), ..Default::default() }))
    }

    pub(super) async fn get_object_tagging(
        &self,
        request: S3Request<dto::GetObjectTaggingInput>,
    ) -> S3Result<S3Response<dto::GetObjectTaggingOutput>> {
        let work = self.work(&request).await?;
        let input = request.input;
        let asked = GetAsked::new(&input.key, input.version_id.as_deref()).map_err(refused)?;
        let head = work.describe(&input.bucket, &asked).await.map_err(refused)?;
        let tag_set = tag_set(head.object.facts.tags);
        Ok(S3Response::new(dto::GetObjectTaggingOutput { tag_set, version_id: head.version }))
    }

    pub(super) async fn put_object_tagging(
        &self,
        request: S3Request<dto::PutObjectTaggingInput>,
    ) -> S3Result<S3Response<dto::PutObjectTaggingOutput>> {
        let work = self.work(&request).await?;
        let input = request.input;
        let tags = requests::tag_set(input.tagging.tag_set)?;
        let version = input.version_id;
        work.put_tags(&input.bucket, &input.key, version.as_deref(), tags).await.map_err(refused)?;
        Ok(S3Response::new(dto::PutObjectTaggingOutput { version_id: version }))
    }

    pub(super) async fn delete_object_tagging(
        &self,
        request: S3Request<dto::DeleteObjectTaggingInput>,
    ) -> S3Result<S3Response<dto::DeleteObjectTaggingOutput>> {
        let work = self.work(&request).await?;
        let input = request.input;
        let version = input.version_id;
        work.put_tags(&input.bucket, &input.key, version.as_deref(), Default::default())
            .await
            .map_err(refused)?;
        let output = dto::DeleteObjectTaggingOutput { version_id: version };
        Ok(S3Response::with_status(output, http::StatusCode::NO_CONTENT))
    }

    pub(super) async fn put_object_acl(
        &self,
        request: S3Request<dto::PutObjectAclInput>,
    ) -> S3Result<S3Response<dto::PutObjectAclOutput>> {
        let work = self.work(&request).await?;
        let input = request.input;
        check_acl(input.acl.as_ref().map(dto::ObjectCannedACL::as_str), work.is_public(&input.bucket))?;
        requests::check_grants(input.access_control_policy, &owner(&work))?;
        let asked = GetAsked::new(&input.key, input.version_id.as_deref()).map_err(refused)?;
        work.describe(&input.bucket, &asked).await.map_err(refused)?;
        Ok(S3Response::new(dto::PutObjectAclOutput::default()))
    }

    pub(super) async fn get_object_attributes(
        &self,
        request: S3Request<dto::GetObjectAttributesInput>,
    ) -> S3Result<S3Response<dto::GetObjectAttributesOutput>> {
        let work = self.work(&request).await?;
        let input = request.input;
        let customer_key = own_key!(input);
        let asked = GetAsked {
            customer_key,
            ..GetAsked::new(&input.key, input.version_id.as_deref()).map_err(refused)?
        };
        let (Head { object, version }, _) = work.head_object(&input.bucket, asked).await.map_err(refused)?;
        let (info, facts) = (&object.info, &object.facts);
        let all = input.object_attributes.iter().flat_map(|asked| asked.as_str().split(','));
        let asked: Vec<&str> = all.map(str::trim).collect();
        let wants = |name: &str| asked.contains(&name);
        let mut checksum = dto::Checksum::default();
        tell_checksum!(checksum, facts);
        let after = input.part_number_marker.and_then(|after| u32::try_from(after).ok()).unwrap_or(0);
        let most = input.max_parts.and_then(|most| usize::try_from(most).ok()).unwrap_or(LIST_PAGE_MAX);
        Ok(S3Response::new(dto::GetObjectAttributesOutput {
            e_tag: wants("ETag").then(|| answers::etag(etag::of(info, facts))),
            checksum: (wants("Checksum") && !facts.checksum.is_empty()).then_some(checksum),
            object_parts: (wants("ObjectParts") && facts.parts > 0)
                .then(|| answers::parts(facts, after, most.min(LIST_PAGE_MAX))),
            object_size: wants("ObjectSize").then(|| answers::number(info.size)),
            storage_class: wants("StorageClass").then(|| answers::storage_class(&object).into()),
            last_modified: Some(answers::time(info.modified)),
            version_id: version,
            ..Default::default()
        }))
    }
}

fn copied(done: &Done) -> dto::CopyObjectResult {
    let mut result = dto::CopyObjectResult {
        e_tag: Some(answers::etag(done.etag.clone())),
        last_modified: Some(answers::time(done.modified)),
        ..Default::default()
    };
    tell_checksum!(result, &done.facts);
    result
}
