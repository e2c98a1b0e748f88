//! Deletions of objects, and their tags and access control lists.

use proto::limits::LIST_PAGE_MAX;
use s3::delete::{Deleted, Deletion, Expected};
use s3::etag::Matches;
use s3::get::GetRequest;
use s3::{Code, Error};
use s3s::dto;
use s3s::xml::Serialize;

use super::fields::fields;
use super::requests::{self, malformed, optional};
use super::responses::{self, document, grants, no_content, ok, owner, with_document};
use super::{ApiResult, Call};
use crate::xml;

pub(super) async fn delete_object(
    call: &Call,
    input: dto::DeleteObjectInput,
) -> ApiResult<dto::DeleteObjectOutput> {
    fields!(input: DeleteObjectInput { bucket, bypass_governance_retention, if_match_last_modified_time, if_match_size, key, version_id } except { expected_bucket_owner, if_match, mfa, request_payer });
    let expected = Expected {
        etag: call.conditions("").matches,
        size: optional("x-amz-if-match-size", if_match_size)?,
        modified: if_match_last_modified_time.map(requests::time),
    };
    let context = call.context.with_bypass(bypass_governance_retention == Some(true));
    let Deleted { version, marker } =
        context.delete_object(&bucket, &Deletion { key, version: version_id, expected }).await?;
    let output = dto::DeleteObjectOutput {
        delete_marker: marker.is_some().then_some(true),
        version_id: version.or(marker),
        ..Default::default()
    };
    no_content(output)
}

pub(super) async fn delete_objects(
    call: &Call,
    input: dto::DeleteObjectsInput,
) -> ApiResult<dto::DeleteObjectsOutput> {
    fields!(input: DeleteObjectsInput { bucket, bypass_governance_retention, delete } except { checksum_algorithm, expected_bucket_owner, mfa, request_payer });
    let is_checksum =
        |name: &str| ["content-md5", "x-amz-trailer"].contains(&name) || name.starts_with("x-amz-checksum-");
    if !call.headers.keys().any(|name| is_checksum(name.as_str())) {
        let text = "DeleteObjects requires a checksum: send Content-MD5 or x-amz-checksum-crc32";
        return Err(Error::new(Code::InvalidRequest, text));
    }
    fields!(delete: Delete { objects, quiet });
    if objects.is_empty() || objects.len() > LIST_PAGE_MAX {
        return Err(malformed(format!(
            "DeleteObjects accepts 1 to {LIST_PAGE_MAX} keys, but the request has {}",
            objects.len()
        )));
    }
    let deletions: Vec<Deletion> = objects.into_iter().map(deletion).collect::<Result<_, _>>()?;
    let context = call.context.with_bypass(bypass_governance_retention == Some(true));
    call.record.note_deletions(&deletions);
    let outcomes = context.delete_objects(&bucket, &deletions).await?;
    call.record.note_refusals(outcomes.iter().map(Result::is_err));
    let (mut deleted, mut errors) = (Vec::new(), Vec::new());
    for (deletion, outcome) in deletions.into_iter().zip(outcomes) {
        match outcome {
            Ok(Deleted { version, marker }) => deleted.push(dto::DeletedObject {
                key: Some(deletion.key),
                version_id: version,
                delete_marker: marker.is_some().then_some(true),
                delete_marker_version_id: marker,
            }),
            Err(error) => errors.push(dto::Error {
                code: Some(error.code.name().to_owned()),
                key: Some(deletion.key),
                message: Some(error.message),
                version_id: deletion.version,
            }),
        }
    }
    let deleted = (quiet != Some(true)).then_some(deleted);
    document(&dto::DeleteObjectsOutput { deleted, errors: Some(errors), ..Default::default() })
}

fn deletion(object: dto::ObjectIdentifier) -> Result<Deletion, Error> {
    fields!(object: ObjectIdentifier { e_tag, key, last_modified_time, size, version_id });
    let expected = Expected {
        etag: e_tag.map(|etag| Matches::parse(etag.value(), false)),
        size: optional("Size", size)?,
        modified: last_modified_time.map(requests::time),
    };
    Ok(Deletion { key, version: version_id, expected })
}

pub(super) async fn get_object_acl(
    call: &Call,
    input: dto::GetObjectAclInput,
) -> ApiResult<dto::GetObjectAclOutput> {
    fields!(input: GetObjectAclInput { bucket, key, version_id } except { expected_bucket_owner, request_payer });
    let request = GetRequest::new(&key, version_id.as_deref())?;
    let is_public = call.context.is_object_public(&bucket, &request).await?;
    let owner = owner(call);
    let grants = Some(grants(&owner, is_public));
    ok(dto::GetObjectAclOutput { grants, owner: Some(owner), ..Default::default() })
}

pub(super) async fn get_object_tagging(
    call: &Call,
    input: dto::GetObjectTaggingInput,
) -> ApiResult<dto::GetObjectTaggingOutput> {
    fields!(input: GetObjectTaggingInput { bucket, key, version_id } except { expected_bucket_owner, request_payer });
    let request = GetRequest::new(&key, version_id.as_deref())?;
    let head = call.context.describe(&bucket, &request).await?;
    let output = dto::GetObjectTaggingOutput {
        tag_set: responses::tag_set(head.object.facts.tags),
        version_id: head.version,
    };
    with_document(
        xml::write(|xml| output.serialize(xml))?,
        dto::GetObjectTaggingOutput { tag_set: Vec::new(), ..output },
    )
}

pub(super) async fn put_object_tagging(
    call: &Call,
    input: dto::PutObjectTaggingInput,
) -> ApiResult<dto::PutObjectTaggingOutput> {
    fields!(input: PutObjectTaggingInput { bucket, key, tagging, version_id } except { checksum_algorithm, content_md5, expected_bucket_owner, request_payer });
    fields!(tagging: Tagging { tag_set });
    let tags = requests::tag_set(tag_set)?;
    call.context.put_tags(&bucket, &key, version_id.as_deref(), tags).await?;
    ok(dto::PutObjectTaggingOutput { version_id })
}

pub(super) async fn delete_object_tagging(
    call: &Call,
    input: dto::DeleteObjectTaggingInput,
) -> ApiResult<dto::DeleteObjectTaggingOutput> {
    fields!(input: DeleteObjectTaggingInput { bucket, key, version_id } except { expected_bucket_owner });
    call.context.put_tags(&bucket, &key, version_id.as_deref(), Default::default()).await?;
    let output = dto::DeleteObjectTaggingOutput { version_id };
    no_content(output)
}

pub(super) async fn put_object_acl(
    call: &Call,
    input: dto::PutObjectAclInput,
) -> ApiResult<dto::PutObjectAclOutput> {
    fields!(input: PutObjectAclInput { access_control_policy, acl, bucket, grant_full_control, grant_read, grant_read_acp, grant_write, grant_write_acp, key, version_id } except { checksum_algorithm, content_md5, expected_bucket_owner, request_payer });
    let others = [grant_full_control, grant_read_acp, grant_write, grant_write_acp];
    let mut acl = requests::acl(acl.as_ref().map(dto::ObjectCannedACL::as_str), grant_read, others);
    acl.grants.extend(requests::grants(access_control_policy));
    let request = GetRequest::new(&key, version_id.as_deref())?;
    call.context.put_object_acl(&bucket, &request, &acl).await?;
    ok(dto::PutObjectAclOutput::default())
}
