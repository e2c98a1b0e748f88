//! Conversion of results of the crate `s3` into answers of `s3s`.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, UNIX_EPOCH};

use client::S3Object;
use env::Env;
use futures_util::stream::unfold;
use http::{HeaderMap, HeaderName};
use proto::Timestamp;
use proto::wire::{ChecksumKind, Encryption, S3Facts};
use s3::get::Found;
use s3::{Code, Refusal, Work};
use s3s::dto::{self, StreamingBlob};
use s3s::{S3Error, S3ErrorCode};
use sync_wrapper::SyncStream;
use tracing::error;

/// Unreserved characters of a URL, and the delimiter of most listings.
const PLAIN: &[u8] = b"-_.~/";

/// An error with S3's code and our sentence.
pub(super) fn refused(refusal: Refusal) -> S3Error {
    if refusal.code == Code::InternalError {
        error!(%refusal, "a request failed, and asking again may not help: see whether the cluster is well");
    }
    let code = S3ErrorCode::from_bytes(refusal.code.name().as_bytes()).unwrap_or(S3ErrorCode::InternalError);
    let mut error = S3Error::with_message(code, refusal.message);
    let header =
        |(name, value): (&'static str, String)| Some((HeaderName::from_static(name), value.parse().ok()?));
    let headers: HeaderMap = refusal.headers.into_iter().filter_map(header).collect();
    if !headers.is_empty() {
        error.set_headers(headers);
    }
    if let Ok(status) = http::StatusCode::from_u16(refusal.code.status()) {
        error.set_status_code(status);
    }
    error
}

pub(super) fn time(time: Timestamp) -> dto::Timestamp {
    (UNIX_EPOCH + Duration::from_millis(time.as_millis())).into()
}

pub(super) fn etag(text: String) -> dto::ETag {
    dto::ETag::Strong(text)
}

pub(super) fn number(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

/// Of a part of an object. There is none of nothing.
pub(super) fn content_range(is_part: bool, range: &Range<u64>, size: u64) -> Option<String> {
    let last = range.end.saturating_sub(1);
    (is_part && !range.is_empty()).then(|| format!("bytes {}-{last}/{size}", range.start))
}

/// The bytes of an object. When they break off, so does the connection: no client takes them for all.
pub(super) fn body<E: Env>(found: Found<E>) -> StreamingBlob {
    let pieces = unfold(Some(found), |found| async {
        let mut found = found?;
        match found.next().await {
            Ok(Some(bytes)) => Some((Ok(bytes), Some(found))),
            Ok(None) => None,
            Err(refusal) => {
                error!(%refusal, "an object broke off: the connection is closed, so that the client notices");
                Some((Err(refusal), None))
            }
        }
    });
    StreamingBlob::wrap(SyncStream::new(Box::pin(pieces)))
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

/// Is the checksum of an object that was put together the one that the client expects, if both are of the same kind? Some clients
/// leave out the number of parts behind it.
pub(super) fn is_expected(facts: &S3Facts, expected: &Option<(ChecksumKind, String)>) -> bool {
    match (checksum(facts), expected) {
        (Some((kind, found)), Some((asked, text))) if kind == *asked => {
            found == *text || found.split('-').next() == Some(text)
        }
        _ => true,
    }
}

/// Sets the fields of an answer that the checksum belongs to.
macro_rules! tell_checksum {
    ($answer:expr, $facts:expr) => {
        crate::api::answers::tell_part_checksum!($answer, $facts);
        crate::api::answers::tell_checksum_type!($answer, $facts);
    };
}
pub(super) use tell_checksum;

/// Says whether the checksum of an object is one of its parts' checksums.
macro_rules! tell_checksum_type {
    ($answer:expr, $facts:expr) => {
        if !$facts.checksum.is_empty() {
            let is_of_parts = $facts.checksum_of_parts;
            let kind =
                if is_of_parts { dto::ChecksumType::COMPOSITE } else { dto::ChecksumType::FULL_OBJECT };
            $answer.checksum_type = Some(dto::ChecksumType::from_static(kind));
        }
    };
}
pub(super) use tell_checksum_type;

/// Sets the checksum alone: answers about parts have no checksum type.
macro_rules! tell_part_checksum {
    ($answer:expr, $facts:expr) => {
        if let Some((kind, text)) = crate::api::answers::checksum($facts) {
            use proto::wire::ChecksumKind;
            match kind {
                ChecksumKind::Unspecified => {}
                ChecksumKind::Crc32 => $answer.checksum_crc32 = Some(text),
                ChecksumKind::Crc32c => $answer.checksum_crc32c = Some(text),
                ChecksumKind::Crc64nvme => $answer.checksum_crc64nvme = Some(text),
                ChecksumKind::Sha1 => $answer.checksum_sha1 = Some(text),
                ChecksumKind::Sha256 => $answer.checksum_sha256 = Some(text),
            }
        }
    };
}
pub(super) use tell_part_checksum;

/// Says how an object is encrypted; `$md5` is that of the key in the request.
macro_rules! tell_encryption {
    ($answer:expr, $encryption:expr, $md5:expr) => {
        match &$encryption {
            Some(encryption) if encryption.is_customers => {
                $answer.sse_customer_algorithm = Some(dto::ServerSideEncryption::AES256.to_owned());
                $answer.sse_customer_key_md5 = $md5;
            }
            _ => $answer.server_side_encryption = crate::api::answers::with_kept_key(&$encryption),
        }
    };
}
pub(super) use tell_encryption;

/// Of an object whose key the cluster keeps.
pub(super) fn with_kept_key(encryption: &Option<Encryption>) -> Option<dto::ServerSideEncryption> {
    let is_kept = encryption.as_ref().is_some_and(|encryption| !encryption.is_customers);
    is_kept.then(|| dto::ServerSideEncryption::from_static(dto::ServerSideEncryption::AES256))
}

/// The checksum of a part of an object, which has them one behind the other.
pub(super) fn of_part(facts: &S3Facts, number: usize) -> S3Facts {
    let length = facts.part_checksums.len() / facts.parts.max(1) as usize;
    let start = number.saturating_sub(1).saturating_mul(length);
    let checksum = facts.part_checksums.get(start..start.saturating_add(length)).unwrap_or_default();
    let checksum = facts.part_checksums.slice_ref(checksum);
    S3Facts { checksum_kind: facts.checksum_kind, checksum, ..Default::default() }
}

/// Headers of an object in the answers to gets and heads.
macro_rules! describe {
    ($head:expr) => {{
        let (info, facts) = (&$head.object.info, &$head.object.facts);
        let header = |name: &str| facts.headers.get(name).cloned();
        let tags = i32::try_from(facts.tags.len()).unwrap_or(i32::MAX);
        Output {
            accept_ranges: Some("bytes".to_owned()),
            object_lock_mode: facts.lock.and_then(crate::api::locks::mode_of),
            object_lock_retain_until_date: facts.lock.and_then(crate::api::locks::end_of),
            object_lock_legal_hold_status: facts.lock.and_then(crate::api::locks::hold_of),
            cache_control: header("cache-control"),
            content_disposition: header("content-disposition"),
            content_encoding: header("content-encoding"),
            content_language: header("content-language"),
            expires: header("expires"),
            website_redirect_location: header("x-amz-website-redirect-location"),
            content_type: Some(if info.content_type.is_empty() {
                "binary/octet-stream".to_owned()
            } else {
                info.content_type.clone()
            }),
            e_tag: Some(answers::etag(etag::of(info, facts))),
            last_modified: Some(answers::time(info.modified)),
            metadata: Some(info.user_metadata.clone().into_iter().collect()),
            storage_class: (!["", "STANDARD"].contains(&facts.storage_class.as_str()))
                .then(|| facts.storage_class.clone().into()),
            tag_count: (tags > 0).then_some(tags),
            version_id: $head.version.clone(),
            ..Default::default()
        }
    }};
}
pub(super) use describe;

pub(super) fn owner<E: env::Env>(work: &Work<E>) -> dto::Owner {
    let tenant = work.caller.tenant.to_string();
    dto::Owner { display_name: Some(tenant.clone()), id: Some(tenant) }
}

/// The only access list that exists here: the owner has full control.
pub(super) fn grants(owner: &dto::Owner) -> Vec<dto::Grant> {
    let grantee = dto::Grantee {
        display_name: owner.display_name.clone(),
        email_address: None,
        id: owner.id.clone(),
        type_: dto::Type::from_static(dto::Type::CANONICAL_USER),
        uri: None,
    };
    let all = dto::Permission::from_static(dto::Permission::FULL_CONTROL);
    vec![dto::Grant { grantee: Some(grantee), permission: Some(all) }]
}

pub(super) fn tag_set(tags: BTreeMap<String, String>) -> dto::TagSet {
    let tag = |(name, value)| dto::Tag { key: Some(name), value: Some(value) };
    tags.into_iter().map(tag).collect()
}

/// The parts of an object behind the one with the number `after`.
pub(super) fn parts(facts: &S3Facts, after: u32, most: usize) -> dto::GetObjectAttributesParts {
    let sizes = facts.part_sizes.iter().flat_map(|sizes| (0..sizes.parts).map(|_| sizes.size));
    let signed = |number: usize| i32::try_from(number).unwrap_or(i32::MAX);
    let to_part = |(place, size): (usize, u64)| {
        let mut part = dto::ObjectPart {
            part_number: Some(signed(place + 1)),
            size: Some(number(size)),
            ..Default::default()
        };
        tell_part_checksum!(part, &of_part(facts, place + 1));
        part
    };
    let parts: Vec<dto::ObjectPart> =
        sizes.enumerate().skip(after as usize).take(most).map(to_part).collect();
    let end = (after as usize).saturating_add(parts.len());
    dto::GetObjectAttributesParts {
        is_truncated: Some(end < facts.parts as usize),
        max_parts: Some(signed(most)),
        next_part_number_marker: Some(signed(end)),
        part_number_marker: Some(signed(after as usize)),
        parts: Some(parts),
        total_parts_count: Some(signed(facts.parts as usize)),
    }
}

pub(super) fn storage_class(object: &S3Object) -> String {
    let class = &object.facts.storage_class;
    if class.is_empty() { "STANDARD".to_owned() } else { class.clone() }
}

/// A key in a listing: as it is, or encoded as a client asked that cannot read every character in XML.
pub(super) fn key(bytes: &[u8], is_encoded: bool) -> String {
    if !is_encoded {
        return String::from_utf8_lossy(bytes).into_owned();
    }
    let encoded = |byte: &u8| {
        if byte.is_ascii_alphanumeric() || PLAIN.contains(byte) {
            char::from(*byte).to_string()
        } else {
            format!("%{byte:02X}")
        }
    };
    bytes.iter().map(encoded).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every code of the crate `s3` is one that `s3s` knows, with its status.
    #[test]
    fn refusals_keep_their_codes() {
        for code in
            [Code::AccessDenied, Code::NotModified, Code::InvalidRange, Code::SlowDown, Code::InvalidTag]
        {
            let error = refused(Refusal::new(code, "why"));
            assert_eq!((error.code().as_str(), error.message()), (code.name(), Some("why")));
            assert_eq!(error.status_code().map(|status| status.as_u16()), Some(code.status()));
        }
    }

    /// As other tools decode them.
    #[test]
    fn keys_are_encoded() {
        assert_eq!(key("a+b/c d%é".as_bytes(), true), "a%2Bb/c%20d%25%C3%A9");
        assert_eq!(key("a+b/é".as_bytes(), false), "a+b/é");
    }
}
