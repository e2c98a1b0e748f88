//! Multipart uploads.

use bytes::Bytes;
use proto::wire::ChecksumKind;
use s3::complete::{ExpectedObject, ListedPart};
use s3::get::GetRequest;
use s3::uploads::UploadRef;
use s3::{Code, Error};
use s3s::dto;
use s3s::xml::Serialize;

use super::fields::fields;
use super::requests::{self, invalid, new_object, optional, unsigned};
use super::responses::{
    self, no_content, ok, set_checksum, set_encryption, set_part_checksum, with_document,
};
use super::{ApiResult, Call};
use crate::checksums::{self, Algorithm};
use crate::{text, xml};

pub(super) async fn create_multipart_upload(
    call: &Call,
    input: dto::CreateMultipartUploadInput,
) -> ApiResult<dto::CreateMultipartUploadOutput> {
    new_object!(new, key_md5 = input: CreateMultipartUploadInput { bucket, checksum_algorithm, checksum_type, key } except {});
    let checksum = checksum_of_upload(checksum_algorithm.as_ref(), checksum_type.as_ref())?;
    let (id, encryption) =
        call.context.create_upload(&bucket, &key, new.attributes(call, &bucket).await?, checksum).await?;
    let mut output = dto::CreateMultipartUploadOutput {
        bucket: Some(bucket),
        key: Some(key),
        upload_id: Some(id),
        checksum_algorithm,
        checksum_type,
        ..Default::default()
    };
    set_encryption!(output, encryption, key_md5);
    with_document(
        xml::write(|xml| output.serialize(xml))?,
        dto::CreateMultipartUploadOutput { key: None, ..output },
    )
}

/// The kind of checksum that an upload's parts will have, and whether the object's checksum is composite. As in S3, that is the
/// default except for CRC-64/NVME.
fn checksum_of_upload(
    algorithm: Option<&dto::ChecksumAlgorithm>,
    checksum_type: Option<&dto::ChecksumType>,
) -> Result<Option<(ChecksumKind, bool)>, Error> {
    let kind = algorithm.map(|name| Algorithm::named(name.as_str())?.stored()).transpose()?;
    let wrong = |text| Err(Error::new(Code::InvalidRequest, text));
    match (kind, is_composite(checksum_type)?) {
        // Without an algorithm, the object gets a CRC of all bytes.
        (None, None | Some(false)) => Ok(None),
        (None, Some(true)) => wrong("the checksum type COMPOSITE requires x-amz-checksum-algorithm"),
        (Some(ChecksumKind::Sha1 | ChecksumKind::Sha256), Some(false)) => {
            wrong("the checksum type FULL_OBJECT requires CRC32, CRC32C or CRC64NVME in a multipart upload")
        }
        (Some(kind), is_composite) => {
            Ok(Some((kind, is_composite.unwrap_or(kind != ChecksumKind::Crc64nvme))))
        }
    }
}

fn is_composite(checksum_type: Option<&dto::ChecksumType>) -> Result<Option<bool>, Error> {
    match checksum_type.map(dto::ChecksumType::as_str) {
        None => Ok(None),
        Some(dto::ChecksumType::COMPOSITE) => Ok(Some(true)),
        Some(dto::ChecksumType::FULL_OBJECT) => Ok(Some(false)),
        Some(other) => {
            Err(invalid(format!("{other:?} is not a valid checksum type: use COMPOSITE or FULL_OBJECT")))
        }
    }
}

pub(super) async fn upload_part(
    call: &Call,
    input: dto::UploadPartInput,
) -> ApiResult<dto::UploadPartOutput> {
    fields!(input: UploadPartInput {
        body, bucket, key, part_number, sse_customer_algorithm, sse_customer_key, sse_customer_key_md5, upload_id,
    } except {
        checksum_algorithm, checksum_crc32, checksum_crc32c, checksum_crc64nvme, checksum_md5, checksum_sha1, checksum_sha256,
        checksum_sha512, checksum_xxhash128, checksum_xxhash3, checksum_xxhash64, content_length, content_md5,
        expected_bucket_owner, request_payer,
    });
    let customer_key =
        requests::customer_key([&sse_customer_algorithm, &sse_customer_key, &sse_customer_key_md5])?;
    let upload_ref =
        UploadRef { bucket: &bucket, key: &key, upload: &upload_id, customer_key: customer_key.as_ref() };
    let (body, expected) = call.upload(body)?;
    let stored =
        call.context.put_part(upload_ref, unsigned("partNumber", part_number)?, body, expected).await?;
    let mut output =
        dto::UploadPartOutput { e_tag: Some(responses::etag(stored.etag)), ..Default::default() };
    set_part_checksum!(output, &stored.facts);
    set_encryption!(output, stored.facts.encryption, sse_customer_key_md5);
    ok(output)
}

pub(super) async fn upload_part_copy(
    call: &Call,
    input: dto::UploadPartCopyInput,
) -> ApiResult<dto::UploadPartCopyOutput> {
    fields!(input: UploadPartCopyInput {
        bucket, copy_source_range, copy_source_sse_customer_algorithm, copy_source_sse_customer_key,
        copy_source_sse_customer_key_md5, key, part_number, sse_customer_algorithm, sse_customer_key, sse_customer_key_md5,
        upload_id,
    } except {
        copy_source, copy_source_if_match, copy_source_if_modified_since, copy_source_if_none_match,
        copy_source_if_unmodified_since, expected_bucket_owner, expected_source_bucket_owner, request_payer,
    });
    let wrong_range = || invalid("x-amz-copy-source-range must have the form bytes=FIRST-LAST");
    let range = copy_source_range.map(|text| requests::range(&text).ok_or_else(wrong_range)).transpose()?;
    let source_key = [
        &copy_source_sse_customer_algorithm,
        &copy_source_sse_customer_key,
        &copy_source_sse_customer_key_md5,
    ];
    let (from_bucket, from) = call.source()?;
    let from = GetRequest { range, customer_key: requests::customer_key(source_key)?, ..from };
    let customer_key =
        requests::customer_key([&sse_customer_algorithm, &sse_customer_key, &sse_customer_key_md5])?;
    let upload_ref =
        UploadRef { bucket: &bucket, key: &key, upload: &upload_id, customer_key: customer_key.as_ref() };
    let copied =
        call.context.copy_part(upload_ref, unsigned("partNumber", part_number)?, (&from_bucket, from));
    let (stored, copy_source_version_id) = copied.await?;
    let mut result = dto::CopyPartResult {
        e_tag: Some(responses::etag(stored.etag)),
        last_modified: Some(responses::time(stored.modified)),
        ..Default::default()
    };
    set_part_checksum!(result, &stored.facts);
    let mut output = dto::UploadPartCopyOutput {
        copy_part_result: Some(result),
        copy_source_version_id,
        ..Default::default()
    };
    set_encryption!(output, stored.facts.encryption, sse_customer_key_md5);
    ok(output)
}

/// Takes a value apart like [`fields`], and collects its checksums for [`expected_checksums`].
macro_rules! with_checksums {
    ($sums:ident = $input:ident: $kind:ident { $($used:ident),* $(,)? } $($rest:tt)*) => {
        fields!($input: $kind {
            checksum_crc32, checksum_crc32c, checksum_crc64nvme, checksum_md5, checksum_sha1, checksum_sha256, checksum_sha512,
            checksum_xxhash128, checksum_xxhash3, checksum_xxhash64, $($used),*
        } $($rest)*);
        let $sums = [
            ("crc32", checksum_crc32), ("crc32c", checksum_crc32c), ("crc64nvme", checksum_crc64nvme), ("md5", checksum_md5),
            ("sha1", checksum_sha1), ("sha256", checksum_sha256), ("sha512", checksum_sha512), ("xxhash128", checksum_xxhash128),
            ("xxhash3", checksum_xxhash3), ("xxhash64", checksum_xxhash64),
        ];
    };
}

/// A composite checksum may have the number of its parts after a hyphen, which the checksum itself implies.
fn expected_checksums(all: [(&str, Option<String>); 10]) -> Result<Vec<(ChecksumKind, Bytes)>, Error> {
    let given =
        all.into_iter().filter_map(|(name, text)| Some((name, text.filter(|text| !text.is_empty())?)));
    given
        .map(|(name, text)| {
            Ok((
                Algorithm::named(name)?.stored()?,
                checksums::value(text.split('-').next().unwrap_or_default())?,
            ))
        })
        .collect()
}

fn listed_part(part: dto::CompletedPart) -> Result<ListedPart, Error> {
    with_checksums!(checksums = part: CompletedPart { e_tag, part_number });
    let checksums = expected_checksums(checksums)?;
    let etag = e_tag.map(dto::ETag::into_value).unwrap_or_default();
    Ok(ListedPart { number: unsigned("PartNumber", part_number.unwrap_or_default())?, etag, checksums })
}

pub(super) async fn complete_multipart_upload(
    call: &Call,
    input: dto::CompleteMultipartUploadInput,
) -> ApiResult<dto::CompleteMultipartUploadOutput> {
    with_checksums!(checksums = input: CompleteMultipartUploadInput {
        bucket, checksum_type, key, mpu_object_size, multipart_upload, sse_customer_algorithm, sse_customer_key,
        sse_customer_key_md5, upload_id,
    } except { expected_bucket_owner, if_match, if_none_match, request_payer });
    let checksums = expected_checksums(checksums)?;
    let listed =
        multipart_upload.and_then(|dto::CompletedMultipartUpload { parts }| parts).unwrap_or_default();
    let listed: Vec<ListedPart> = listed.into_iter().map(listed_part).collect::<Result<_, _>>()?;
    let size = optional("x-amz-mp-object-size", mpu_object_size)?;
    let expected = ExpectedObject { size, checksums, is_composite: is_composite(checksum_type.as_ref())? };
    let customer_key =
        requests::optional_key([&sse_customer_algorithm, &sse_customer_key, &sse_customer_key_md5]);
    let upload_ref =
        UploadRef { bucket: &bucket, key: &key, upload: &upload_id, customer_key: customer_key.as_ref() };
    let stored = call.context.complete_upload(upload_ref, &listed, call.condition()?, expected).await?;
    let mut output = dto::CompleteMultipartUploadOutput {
        location: Some(format!("/{bucket}/{}", text::url_encoded(key.as_bytes()))),
        bucket: Some(bucket),
        key: Some(key),
        e_tag: Some(responses::etag(stored.etag)),
        server_side_encryption: responses::server_side_encryption(&stored.facts.encryption),
        version_id: stored.version,
        ..Default::default()
    };
    set_checksum!(output, &stored.facts);
    with_document(
        xml::write(|xml| output.serialize(xml))?,
        dto::CompleteMultipartUploadOutput { key: None, ..output },
    )
}

pub(super) async fn abort_multipart_upload(
    call: &Call,
    input: dto::AbortMultipartUploadInput,
) -> ApiResult<dto::AbortMultipartUploadOutput> {
    fields!(input: AbortMultipartUploadInput {
        bucket, if_match_initiated_time, key, upload_id
    } except { expected_bucket_owner, request_payer });
    let upload_ref = UploadRef { bucket: &bucket, key: &key, upload: &upload_id, customer_key: None };
    call.context.abort_upload(upload_ref, if_match_initiated_time.map(requests::time)).await?;
    no_content(dto::AbortMultipartUploadOutput::default())
}
