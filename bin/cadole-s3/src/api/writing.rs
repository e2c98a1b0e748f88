//! Puts and copies of objects.

use s3::Error;
use s3::copy::CopyOptions;
use s3::expiry::Expiring;
use s3::get::GetRequest;
use s3s::dto;

use super::requests::{self, invalid, new_object, unsupported};
use super::responses::{self, ok, set_checksum, set_encryption};
use super::{ApiResult, Call};
use crate::checksums::Algorithm;

pub(super) async fn put_object(call: &Call, input: dto::PutObjectInput) -> ApiResult<dto::PutObjectOutput> {
    new_object!(new, key_md5 = input: PutObjectInput { body, bucket, key, write_offset_bytes } except {
        checksum_algorithm, checksum_crc32, checksum_crc32c, checksum_crc64nvme, checksum_md5, checksum_sha1, checksum_sha256,
        checksum_sha512, checksum_xxhash128, checksum_xxhash3, checksum_xxhash64, content_length, content_md5, if_match,
        if_none_match,
    });
    if write_offset_bytes.is_some() {
        return Err(unsupported("appending to an object is not supported: upload the whole object"));
    }
    let attributes = new.attributes(call, &bucket).await?;
    let condition = call.condition()?;
    let (body, expected) = call.upload(body)?;
    let stored = call.context.put_object(&bucket, &key, body, attributes, condition, expected).await?;
    // The length of a form's file is unknown here, and the response to a form has no expiry header.
    let expiration = match call.length {
        Some(size) => {
            let object = Expiring { key: &key, size, modified: stored.modified, tags: &stored.facts.tags };
            responses::expiration(call, &bucket, object).await
        }
        None => None,
    };
    let mut output = dto::PutObjectOutput {
        expiration,
        e_tag: Some(responses::etag(stored.etag)),
        version_id: stored.version,
        ..Default::default()
    };
    set_checksum!(output, &stored.facts);
    set_encryption!(output, stored.facts.encryption, key_md5);
    ok(output)
}

pub(super) async fn copy_object(
    call: &Call,
    input: dto::CopyObjectInput,
) -> ApiResult<dto::CopyObjectOutput> {
    new_object!(new, key_md5 = input: CopyObjectInput {
        bucket, checksum_algorithm, copy_source_sse_customer_algorithm, copy_source_sse_customer_key,
        copy_source_sse_customer_key_md5, key, metadata_directive, tagging_directive,
    } except {
        annotation_directive, copy_source, copy_source_if_match, copy_source_if_modified_since, copy_source_if_none_match,
        copy_source_if_unmodified_since, expected_source_bucket_owner, if_match, if_none_match,
    });
    let options = CopyOptions {
        attributes: new.attributes(call, &bucket).await?,
        replaces_metadata: replaces(metadata_directive.as_ref().map(dto::MetadataDirective::as_str))?,
        replaces_tags: replaces(tagging_directive.as_ref().map(dto::TaggingDirective::as_str))?,
        checksum: checksum_algorithm.map(|name| Algorithm::named(name.as_str())?.stored()).transpose()?,
    };
    let source_key = [
        &copy_source_sse_customer_algorithm,
        &copy_source_sse_customer_key,
        &copy_source_sse_customer_key_md5,
    ];
    let (from_bucket, from) = call.source()?;
    let from = GetRequest { customer_key: requests::customer_key(source_key)?, ..from };
    let copied = call.context.copy_object((&from_bucket, from), (&bucket, &key), options, call.condition()?);
    let (stored, copy_source_version_id) = copied.await?;
    let mut result = dto::CopyObjectResult {
        e_tag: Some(responses::etag(stored.etag)),
        last_modified: Some(responses::time(stored.modified)),
        ..Default::default()
    };
    set_checksum!(result, &stored.facts);
    let mut output = dto::CopyObjectOutput {
        copy_object_result: Some(result),
        version_id: stored.version,
        copy_source_version_id,
        ..Default::default()
    };
    set_encryption!(output, stored.facts.encryption, key_md5);
    ok(output)
}

/// Whether a directive of a copy takes attributes from the request instead of the source.
fn replaces(directive: Option<&str>) -> Result<bool, Error> {
    match directive {
        None | Some("COPY") => Ok(false),
        Some("REPLACE") => Ok(true),
        Some(other) => Err(invalid(format!(
            "{other:?} is not a valid metadata or tagging directive: use COPY or REPLACE"
        ))),
    }
}
