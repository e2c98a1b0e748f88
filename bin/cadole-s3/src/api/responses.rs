//! Conversion of results of the crate `s3` into responses of `s3s`.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use http::StatusCode;
use proto::Timestamp;
use proto::wire::{ChecksumKind, Encryption, S3Facts};
use s3::digest;
use s3::expiry::Expiring;
use s3s::xml::Serialize;
use s3s::{S3Response, dto};

use super::requests::EVERYONE;
use super::{ApiResult, Call};
use crate::{text, xml};

/// The region of a bucket that was created without one.
pub(super) const REGION: &str = "us-east-1";
/// The last second of the year 9999. No later date can be written.
const LATEST_MS: u64 = 253_402_300_799_000;

/// The body of a response, in place of the one that `s3s` writes.
#[derive(Clone)]
pub(crate) struct Document(pub(crate) Bytes);

pub(super) fn ok<T>(output: T) -> ApiResult<T> {
    Ok(S3Response::new(output))
}

pub(super) fn no_content<T>(output: T) -> ApiResult<T> {
    Ok(S3Response::with_status(output, StatusCode::NO_CONTENT))
}

/// A response whose document contains users' text, which `s3s` might refuse to write. `headers` has the rest of the response.
pub(super) fn with_document<T>(document: Bytes, headers: T) -> ApiResult<T> {
    let mut response = S3Response::new(headers);
    response.extensions.insert(Document(document));
    Ok(response)
}

/// A response that consists only of such a document.
pub(super) fn document<T: Serialize + Default>(output: &T) -> ApiResult<T> {
    with_document(xml::write(|xml| output.serialize(xml))?, T::default())
}

pub(super) fn time(time: Timestamp) -> dto::Timestamp {
    (UNIX_EPOCH + Duration::from_millis(time.as_millis().min(LATEST_MS))).into()
}

pub(super) fn etag(text: String) -> dto::ETag {
    dto::ETag::Strong(text)
}

pub(super) fn number(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

pub(super) fn count(number: impl TryInto<i32>) -> i32 {
    number.try_into().unwrap_or(i32::MAX)
}

/// The header that says when an object expires, and by which rule.
pub(super) async fn expiration(call: &Call, bucket: &str, object: Expiring<'_>) -> Option<String> {
    let (due, rule) = call.context.expiry(bucket, object, call.day_ms).await?;
    let date = httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_millis(due.as_millis().min(LATEST_MS)));
    Some(format!("expiry-date=\"{date}\", rule-id=\"{}\"", text::url_encoded(rule.as_bytes())))
}

/// The checksum of an object besides its MD5, in base64.
pub(super) fn checksum(facts: &S3Facts) -> Option<(ChecksumKind, String)> {
    let mut text = base64_simd::STANDARD.encode_to_string(&facts.checksum);
    if facts.checksum_of_parts {
        text = format!("{text}-{}", facts.parts);
    }
    let kind = ChecksumKind::try_from(facts.checksum_kind).unwrap_or_default();
    (!facts.checksum.is_empty()).then_some((kind, text))
}

/// Whether the checksum of an object is composite or covers the full object.
pub(super) fn checksum_type(facts: &S3Facts) -> Option<dto::ChecksumType> {
    let kind =
        if facts.checksum_of_parts { dto::ChecksumType::COMPOSITE } else { dto::ChecksumType::FULL_OBJECT };
    (!facts.checksum.is_empty()).then(|| dto::ChecksumType::from_static(kind))
}

/// Sets the checksum of an object and its type. Each output of `s3s` is a type of its own, so this cannot be a function.
macro_rules! set_checksum {
    ($response:expr, $facts:expr) => {
        crate::api::responses::set_part_checksum!($response, $facts);
        $response.checksum_type = crate::api::responses::checksum_type($facts);
    };
}
pub(super) use set_checksum;

/// Sets the checksum alone: responses about parts have no checksum type.
macro_rules! set_part_checksum {
    ($response:expr, $facts:expr) => {
        if let Some((kind, text)) = crate::api::responses::checksum($facts) {
            use proto::wire::ChecksumKind;
            match kind {
                ChecksumKind::Unspecified => {}
                ChecksumKind::Crc32 => $response.checksum_crc32 = Some(text),
                ChecksumKind::Crc32c => $response.checksum_crc32c = Some(text),
                ChecksumKind::Crc64nvme => $response.checksum_crc64nvme = Some(text),
                ChecksumKind::Sha1 => $response.checksum_sha1 = Some(text),
                ChecksumKind::Sha256 => $response.checksum_sha256 = Some(text),
            }
        }
    };
}
pub(super) use set_part_checksum;

/// Sets the encryption fields of a response. `$md5` is the MD5 of the SSE-C key in the request.
macro_rules! set_encryption {
    ($response:expr, $encryption:expr, $md5:expr) => {
        match &$encryption {
            Some(encryption) if encryption.is_customers => {
                $response.sse_customer_algorithm = Some(s3s::dto::ServerSideEncryption::AES256.to_owned());
                $response.sse_customer_key_md5 = $md5;
            }
            _ => {
                $response.server_side_encryption = crate::api::responses::server_side_encryption(&$encryption)
            }
        }
    };
}
pub(super) use set_encryption;

/// The value of `x-amz-server-side-encryption`, which only SSE-S3 objects have.
pub(super) fn server_side_encryption(encryption: &Option<Encryption>) -> Option<dto::ServerSideEncryption> {
    let is_kept = encryption.as_ref().is_some_and(|encryption| !encryption.is_customers);
    is_kept.then(|| dto::ServerSideEncryption::from_static(dto::ServerSideEncryption::AES256))
}

/// S3 metadata with only the checksum of one part of an object.
pub(super) fn of_part(facts: &S3Facts, number: usize) -> S3Facts {
    S3Facts {
        checksum_kind: facts.checksum_kind,
        checksum: digest::of_part(facts, number),
        ..Default::default()
    }
}

pub(super) fn owner(call: &Call) -> dto::Owner {
    let tenant = call.context.caller.tenant.to_string();
    dto::Owner { display_name: Some(tenant.clone()), id: Some(tenant) }
}

/// The owner has full control, and everyone may read a public object.
pub(super) fn grants(owner: &dto::Owner, is_public: bool) -> Vec<dto::Grant> {
    let nobody = |kind| dto::Grantee {
        display_name: None,
        email_address: None,
        id: None,
        type_: dto::Type::from_static(kind),
        uri: None,
    };
    let grant = |grantee, permission| dto::Grant {
        grantee: Some(grantee),
        permission: Some(dto::Permission::from_static(permission)),
    };
    let dto::Owner { display_name, id } = owner.clone();
    let tenant = dto::Grantee { display_name, id, ..nobody(dto::Type::CANONICAL_USER) };
    let everyone = dto::Grantee { uri: Some(EVERYONE.to_owned()), ..nobody(dto::Type::GROUP) };
    let public = is_public.then(|| grant(everyone, dto::Permission::READ));
    [grant(tenant, dto::Permission::FULL_CONTROL)].into_iter().chain(public).collect()
}

pub(super) fn tag_set(tags: BTreeMap<String, String>) -> dto::TagSet {
    let tag = |(name, value)| dto::Tag { key: Some(name), value: Some(value) };
    tags.into_iter().map(tag).collect()
}

/// The parts of an object after the one with the number `after`.
pub(super) fn parts(facts: &S3Facts, after: u32, most: usize) -> dto::GetObjectAttributesParts {
    let sizes = facts.part_sizes.iter().flat_map(|sizes| (0..sizes.parts).map(|_| sizes.size));
    let to_part = |(place, size): (usize, u64)| {
        let mut part = dto::ObjectPart {
            part_number: Some(count(place + 1)),
            size: Some(number(size)),
            ..Default::default()
        };
        set_part_checksum!(part, &of_part(facts, place + 1));
        part
    };
    let parts: Vec<dto::ObjectPart> =
        sizes.enumerate().skip(after as usize).take(most).map(to_part).collect();
    let end = (after as usize).saturating_add(parts.len());
    dto::GetObjectAttributesParts {
        is_truncated: Some(end < facts.parts as usize),
        max_parts: Some(count(most)),
        next_part_number_marker: Some(count(end)),
        part_number_marker: Some(count(after)),
        parts: Some(parts),
        total_parts_count: Some(count(facts.parts)),
    }
}

pub(super) fn storage_class(facts: &S3Facts) -> String {
    if facts.storage_class.is_empty() { "STANDARD".to_owned() } else { facts.storage_class.clone() }
}
