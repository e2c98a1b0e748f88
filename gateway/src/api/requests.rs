//! Conversion of requests of `s3s` into those of the crate `s3`.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use client::{Source, SourceError};
use futures_util::StreamExt;
use http::HeaderMap;
use proto::Timestamp;
use proto::wire::ChecksumKind;
use s3::cipher::{CustomerKey, Wanted};
use s3::digest::{Value, name};
use s3::etag::Matches;
use s3::get::{Bytewise, Conditions, GetAsked};
use s3::put::Condition;
use s3::{Code, Refusal};
use s3s::dto::{self, CopySource, ETagCondition, StreamingBlob};
use s3s::stream::aws_chunked_stream::AwsChunkedStreamError;
use s3s::stream::upload_stream::UploadStreamError;
use s3s::{S3Result, TrailingHeaders, s3_error};

use crate::api::answers::refused;

const KINDS: [ChecksumKind; 5] = [
    ChecksumKind::Crc32,
    ChecksumKind::Crc32c,
    ChecksumKind::Crc64nvme,
    ChecksumKind::Sha1,
    ChecksumKind::Sha256,
];

/// The bytes of a request.
pub(super) struct Body(pub(super) Option<StreamingBlob>);

impl Source for Body {
    async fn read(&mut self, _: usize) -> Result<Option<Bytes>, SourceError> {
        let Some(stream) = &mut self.0 else { return Ok(None) };
        match stream.next().await {
            None => Ok(None),
            Some(Ok(bytes)) => Ok(Some(bytes)),
            Some(Err(error)) => Err(explained(error)),
        }
    }
}

/// The error of a body that `s3s` rejected; any other error means that the client disconnected.
fn explained(error: Box<dyn std::error::Error + Send + Sync>) -> SourceError {
    let chunked = error.downcast_ref::<AwsChunkedStreamError>().map(AwsChunkedStreamError::to_s3_error_code);
    let code = chunked
        .or_else(|| error.downcast_ref::<UploadStreamError>().map(UploadStreamError::to_s3_error_code));
    let (code, text) = match code.as_ref().map(s3s::S3ErrorCode::as_str) {
        Some("BadDigest") => (Code::BadDigest, "the bytes do not match the SHA-256 that was signed"),
        Some("SignatureDoesNotMatch") => {
            (Code::SignatureDoesNotMatch, "a piece of the body has a wrong signature")
        }
        Some("EntityTooLarge") => {
            (Code::EntityTooLarge, "a signed piece of the body is too large: send smaller ones")
        }
        Some("IncompleteBody") => (Code::IncompleteBody, "other bytes came than were announced"),
        _ => return SourceError::new(error),
    };
    SourceError::new(Refusal::new(code, text))
}

/// 16 bytes in base64.
pub(super) fn md5(text: Option<&str>) -> S3Result<Option<Bytes>> {
    let Some(text) = text else { return Ok(None) };
    let bytes = decoded(text).filter(|bytes| bytes.len() == 16);
    bytes.map(Some).ok_or_else(|| s3_error!(InvalidDigest, "Content-MD5 is no MD5 in base64"))
}

fn decoded(text: &str) -> Option<Bytes> {
    base64_simd::STANDARD.decode_to_vec(text).ok().map(Bytes::from)
}

fn header(kind: ChecksumKind) -> String {
    format!("x-amz-checksum-{}", name(kind).to_lowercase())
}

/// The checksum that an object is expected to have once it is put together, as it stands in the request.
pub(super) fn expected(headers: &HeaderMap) -> Option<(ChecksumKind, String)> {
    KINDS.into_iter().find_map(|kind| Some((kind, headers.get(header(kind))?.to_str().ok()?.to_owned())))
}

/// The checksum that a request has, or announces behind its body.
pub(super) fn checksum(
    headers: &HeaderMap,
    behind: Option<TrailingHeaders>,
) -> S3Result<Option<(ChecksumKind, Value)>> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    for kind in KINDS {
        if let Some(value) = text(&header(kind)) {
            return known(kind, value).map(Some);
        }
    }
    let Some(announced) = text("x-amz-trailer") else { return Ok(None) };
    let is_announced = |kind: &ChecksumKind| {
        announced.split(',').any(|name| name.trim().eq_ignore_ascii_case(&header(*kind)))
    };
    let Some(kind) = KINDS.into_iter().find(is_announced) else { return Ok(None) };
    let ask = move || {
        let headers = behind?.take()?;
        decoded(headers.get(header(kind))?.to_str().ok()?.trim())
    };
    Ok(Some((kind, Value::Behind(Box::new(ask)))))
}

pub(super) fn known(kind: ChecksumKind, text: &str) -> S3Result<(ChecksumKind, Value)> {
    let value = decoded(text).ok_or_else(|| s3_error!(BadDigest, "{} is no base64", header(kind)))?;
    Ok((kind, Value::Known(value)))
}

/// The checksum of an object that comes in a form, which has fields in place of headers.
macro_rules! checksum_in_form {
    ($input:ident) => {
        [
            (ChecksumKind::Crc32, &$input.checksum_crc32),
            (ChecksumKind::Crc32c, &$input.checksum_crc32c),
            (ChecksumKind::Crc64nvme, &$input.checksum_crc64nvme),
            (ChecksumKind::Sha1, &$input.checksum_sha1),
            (ChecksumKind::Sha256, &$input.checksum_sha256),
        ]
        .into_iter()
        .find_map(|(kind, text)| Some(requests::known(kind, text.as_deref()?)))
        .transpose()?
    };
}
pub(super) use checksum_in_form;

/// The kind of checksum that an upload's parts will have, and whether the object's is one of theirs. S3 says that by default it is,
/// but for CRC-64/NVME.
pub(super) fn checksum_of_upload(
    algorithm: Option<&dto::ChecksumAlgorithm>,
    kind: Option<&dto::ChecksumType>,
) -> S3Result<Option<(ChecksumKind, bool)>> {
    let Some(algorithm) = algorithm else { return Ok(None) };
    let found = KINDS.into_iter().find(|known| name(*known).eq_ignore_ascii_case(algorithm.as_str()));
    let found = found.ok_or_else(|| {
        s3_error!(
            InvalidRequest,
            "the checksum {} is not supported: take one of CRC32, CRC32C, CRC64NVME, SHA1, SHA256",
            algorithm.as_str()
        )
    })?;
    let is_of_parts = match kind.map(dto::ChecksumType::as_str) {
        Some("FULL_OBJECT") if matches!(found, ChecksumKind::Sha1 | ChecksumKind::Sha256) => {
            return Err(s3_error!(InvalidRequest, "a full-object checksum of parts has to be a CRC"));
        }
        Some("FULL_OBJECT") => false,
        Some(_) => true,
        None => found != ChecksumKind::Crc64nvme,
    };
    Ok(Some((found, is_of_parts)))
}

/// The number of a part.
pub(super) fn part(number: i32) -> S3Result<u32> {
    u32::try_from(number)
        .map_err(|_| s3_error!(InvalidArgument, "part {number}: parts are numbered from 1 on"))
}

/// Tags as they stand in a header: `a=1&b=2`.
pub(super) fn tags(text: Option<&str>) -> S3Result<BTreeMap<String, String>> {
    let mut tags = BTreeMap::new();
    for (name, value) in form_urlencoded::parse(text.unwrap_or_default().as_bytes()) {
        if tags.insert(name.into_owned(), value.into_owned()).is_some() {
            return Err(s3_error!(InvalidTag, "a tag is there twice"));
        }
    }
    Ok(tags)
}

/// Tags as they stand in XML.
pub(super) fn tag_set(set: dto::TagSet) -> S3Result<BTreeMap<String, String>> {
    let mut tags = BTreeMap::new();
    for tag in set {
        if tags.insert(tag.key.unwrap_or_default(), tag.value.unwrap_or_default()).is_some() {
            return Err(s3_error!(InvalidTag, "a tag is there twice"));
        }
    }
    Ok(tags)
}

/// A key of the client's own, with which an object is encrypted.
pub(super) fn customer_key(
    algorithm: Option<&str>,
    key: Option<&str>,
    md5: Option<&str>,
) -> S3Result<Option<CustomerKey>> {
    let (algorithm, key) = match (algorithm, key) {
        (None, None) if md5.is_none() => return Ok(None),
        (Some(algorithm), Some(key)) => (algorithm, key),
        _ => {
            return Err(s3_error!(
                InvalidArgument,
                "a key to encrypt with comes with its algorithm and its MD5"
            ));
        }
    };
    if algorithm != dto::ServerSideEncryption::AES256 {
        return Err(s3_error!(InvalidArgument, "there is no encryption with {algorithm:?}: take AES256"));
    }
    let key = decoded(key).and_then(|key| CustomerKey::new(&key));
    let key = key.ok_or_else(|| s3_error!(InvalidArgument, "a key to encrypt with is 32 bytes in base64"))?;
    if md5.and_then(decoded) != Some(key.md5()) {
        return Err(s3_error!(
            InvalidArgument,
            "the MD5 of the key to encrypt with is missing, or is that of another key"
        ));
    }
    Ok(Some(key))
}

/// Refuses a header that asks for something which cannot be had when an object is read.
pub(super) fn check_reading(headers: &HeaderMap) -> S3Result<()> {
    if headers.contains_key("x-amz-server-side-encryption") {
        return Err(s3_error!(InvalidArgument, "x-amz-server-side-encryption is for objects that are put"));
    }
    Ok(())
}

/// How an object is to be encrypted: by the store, with a key that only the client has, or as its bucket says.
pub(super) fn wanted(store: Option<&str>, names_key: bool, own: Option<CustomerKey>) -> S3Result<Wanted> {
    use dto::ServerSideEncryption as Known;
    match (store, own) {
        (None, Some(own)) if !names_key => Ok(Wanted::Customer(own)),
        (None, None) if !names_key => Ok(Wanted::AsBucket),
        (Some(Known::AES256), None) if !names_key => Ok(Wanted::Store),
        (Some(Known::AWS_KMS | Known::AWS_KMS_DSSE), None) => {
            Err(s3_error!(NotImplemented, "there is no service for keys here: take AES256"))
        }
        (Some(store), None) if !names_key => {
            Err(s3_error!(InvalidArgument, "there is no encryption with {store:?}: take AES256"))
        }
        _ => Err(s3_error!(
            InvalidArgument,
            "the headers for encryption contradict each other: send those of one kind"
        )),
    }
}

/// `gzip, aws-chunked`: the second is how the body came, and no property of the object.
pub(super) fn encoding(text: Option<String>) -> Option<String> {
    let text = text?;
    let kept: Vec<&str> = text
        .split(',')
        .map(str::trim)
        .filter(|part| !part.eq_ignore_ascii_case("aws-chunked") && !part.is_empty())
        .collect();
    (!kept.is_empty()).then(|| kept.join(", "))
}

pub(super) fn matches(condition: ETagCondition) -> Matches {
    match condition {
        ETagCondition::Any => Matches::Any,
        ETagCondition::ETag(etag) => Matches::Etag(etag.into_value()),
    }
}

/// The condition of a put.
pub(super) fn condition(
    if_match: Option<ETagCondition>,
    if_none_match: Option<ETagCondition>,
) -> S3Result<Condition> {
    match (if_match.map(matches), if_none_match.map(matches)) {
        (None, None) => Ok(Condition::None),
        (None, Some(Matches::Any)) => Ok(Condition::Absent),
        (Some(matches), None) => Ok(Condition::Match(matches)),
        (None, Some(other)) => Ok(Condition::Other(other)),
        (Some(_), Some(_)) => {
            Err(s3_error!(InvalidRequest, "If-Match and If-None-Match contradict each other"))
        }
    }
}

/// The conditions of a get.
pub(super) fn conditions(
    if_match: Option<ETagCondition>,
    if_none_match: Option<ETagCondition>,
    modified_since: Option<dto::Timestamp>,
    unmodified_since: Option<dto::Timestamp>,
) -> Conditions {
    Conditions {
        matches: if_match.map(matches),
        none_match: if_none_match.map(matches),
        modified_since: modified_since.map(time),
        unmodified_since: unmodified_since.map(time),
    }
}

pub(super) fn time(time: dto::Timestamp) -> Timestamp {
    let time = SystemTime::from(time::OffsetDateTime::from(time));
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp::from_millis(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Which bytes.
pub(super) fn range(range: Option<dto::Range>, part: Option<i32>) -> S3Result<Option<Bytewise>> {
    match (range, part) {
        (None, None) => Ok(None),
        (Some(dto::Range::Int { first, last }), None) => Ok(Some(Bytewise::From(first, last))),
        (Some(dto::Range::Suffix { length }), None) => Ok(Some(Bytewise::Last(length))),
        (None, Some(number)) => Ok(Some(Bytewise::Part(self::part(number)?))),
        (Some(_), Some(_)) => Err(s3_error!(InvalidRequest, "a request has a range or a part, not both")),
    }
}

/// The key of the client's own in a request.
macro_rules! own_key {
    ($input:expr) => {
        requests::customer_key(
            $input.sse_customer_algorithm.as_deref(),
            $input.sse_customer_key.as_deref(),
            $input.sse_customer_key_md5.as_deref(),
        )?
    };
}
pub(super) use own_key;

/// Object attributes, from the fields that puts, copies and new uploads share.
macro_rules! attributes {
    ($input:ident) => {{
        let headers = [
            ("cache-control", $input.cache_control),
            ("content-disposition", $input.content_disposition),
            ("content-encoding", requests::encoding($input.content_encoding)),
            ("content-language", $input.content_language),
            ("expires", $input.expires),
            ("x-amz-website-redirect-location", $input.website_redirect_location),
        ];
        let headers = headers.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
        Attributes {
            content_type: $input.content_type.unwrap_or_default(),
            user_metadata: $input.metadata.unwrap_or_default().into_iter().collect(),
            headers: headers.collect(),
            lock: crate::api::locks::of_headers(
                $input.object_lock_mode,
                $input.object_lock_retain_until_date,
                $input.object_lock_legal_hold_status,
            )?,
            tags: requests::tags($input.tagging.as_deref())?,
            storage_class: $input.storage_class.map(|class| class.as_str().to_owned()).unwrap_or_default(),
            encryption: requests::wanted(
                $input.server_side_encryption.as_ref().map(dto::ServerSideEncryption::as_str),
                $input.ssekms_key_id.is_some(),
                requests::own_key!($input),
            )?,
        }
    }};
}
pub(super) use attributes;

/// Refuses access lists, which the gateway does not support.
macro_rules! check_promises {
    ($work:ident, $input:ident) => {
        let is_public = $work.is_public(&$input.bucket);
        requests::check_acl($input.acl.as_ref().map(dto::ObjectCannedACL::as_str), is_public)?;
    };
}
pub(super) use check_promises;

/// Access lists that change nothing are taken; the objects of a public bucket can be read by everybody anyway.
pub(super) fn check_acl(acl: Option<&str>, is_public: bool) -> S3Result<()> {
    match acl {
        None | Some("" | "private" | "bucket-owner-full-control" | "bucket-owner-read") => Ok(()),
        Some("public-read") if is_public => Ok(()),
        Some(acl) => Err(s3_error!(
            AccessControlListNotSupported,
            "the access list {acl} is not supported: what others may do is up to the grants of access keys, and to the gateway's list of \
             public buckets"
        )),
    }
}

/// Accepts an access list in XML only if it grants nothing to anyone but the owner.
pub(super) fn check_grants(policy: Option<dto::AccessControlPolicy>, owner: &dto::Owner) -> S3Result<()> {
    let grants = policy.and_then(|policy| policy.grants).unwrap_or_default();
    let is_owner = |grant: &dto::Grant| grant.grantee.as_ref().is_some_and(|grantee| grantee.id == owner.id);
    if grants.iter().all(is_owner) { Ok(()) } else { check_acl(Some("with other grantees"), false) }
}

/// The object, range and conditions of a get or head.
macro_rules! asked {
    ($input:ident) => {
        s3::get::GetAsked {
            customer_key: requests::own_key!($input),
            range: requests::range($input.range, $input.part_number)?,
            conditions: requests::conditions(
                $input.if_match,
                $input.if_none_match,
                $input.if_modified_since,
                $input.if_unmodified_since,
            ),
            ..s3::get::GetAsked::new(&$input.key, $input.version_id.as_deref()).map_err(refused)?
        }
    };
}
pub(super) use asked;

/// The bucket and the object from which a copy is made.
macro_rules! source {
    ($input:ident, $range:expr) => {{
        let (bucket, asked) = requests::copied($input.copy_source)?;
        let conditions = requests::conditions(
            $input.copy_source_if_match,
            $input.copy_source_if_none_match,
            $input.copy_source_if_modified_since,
            $input.copy_source_if_unmodified_since,
        );
        let customer_key = requests::customer_key(
            $input.copy_source_sse_customer_algorithm.as_deref(),
            $input.copy_source_sse_customer_key.as_deref(),
            $input.copy_source_sse_customer_key_md5.as_deref(),
        )?;
        let range = requests::range($range, None)?;
        (bucket, s3::get::GetAsked { range, conditions, customer_key, ..asked })
    }};
}
pub(super) use source;

pub(super) fn copied(source: CopySource) -> S3Result<(String, GetAsked)> {
    match source {
        CopySource::Bucket { bucket, key, version_id } => {
            Ok((bucket.into(), GetAsked::new(&key, version_id.as_deref()).map_err(refused)?))
        }
        _ => Err(s3_error!(NotImplemented, "copies have a source of the form BUCKET/KEY")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How a body came is no property of the object.
    #[test]
    fn encodings() {
        let of = |text: &str| encoding(Some(text.to_owned()));
        assert_eq!(
            [of("aws-chunked"), of("gzip,aws-chunked"), of("gzip")],
            [None, Some("gzip".into()), Some("gzip".into())]
        );
    }

    /// Headers for encryption belong together; there is no service for keys.
    #[test]
    fn encryption_is_asked_for() {
        let own = || CustomerKey::new(&[1; 32]);
        assert_eq!(wanted(None, false, None).unwrap(), Wanted::AsBucket);
        assert_eq!(wanted(Some("AES256"), false, None).unwrap(), Wanted::Store);
        assert!(matches!(wanted(None, false, own()).unwrap(), Wanted::Customer(_)));
        for (store, names_key, own, code) in [
            (Some("AES256"), false, own(), "InvalidArgument"),
            (Some("AES256"), true, None, "InvalidArgument"),
            (Some("aes:kms"), false, None, "InvalidArgument"),
            (None, true, None, "InvalidArgument"),
            (Some("aws:kms"), true, None, "NotImplemented"),
        ] {
            assert_eq!(wanted(store, names_key, own).unwrap_err().code().as_str(), code);
        }
        let text = |bytes: &[u8]| base64_simd::STANDARD.encode_to_string(bytes);
        let (key, md5) = (text(&[1; 32]), text(&own().unwrap().md5()));
        assert_eq!(customer_key(Some("AES256"), Some(&key), Some(&md5)).unwrap(), own());
        for (algorithm, key, md5) in [
            (None, Some(&*key), Some(&*md5)),
            (Some("AES128"), Some(&*key), Some(&*md5)),
            (Some("AES256"), Some("AAAA"), Some(&*md5)),
            (Some("AES256"), Some(&*key), Some("AAAAAAAAAAAAAAAAAAAAAA==")),
            (Some("AES256"), Some(&*key), None),
        ] {
            assert!(customer_key(algorithm, key, md5).is_err(), "{algorithm:?} {key:?} {md5:?}");
        }
    }

    /// Tags with characters of any kind; each once.
    #[test]
    fn tags_parse() {
        let found = tags(Some("a=1&b+c=%C3%A9")).unwrap();
        assert_eq!(found, BTreeMap::from([("a".into(), "1".into()), ("b c".into(), "é".into())]));
        assert!(tags(Some("a=1&a=2")).is_err());
        assert!(tags(Some("")).unwrap().is_empty() && tags(None).unwrap().is_empty());
    }

    /// A checksum comes before the body or behind it.
    #[test]
    fn checksums_are_found() {
        let headers = |name: &'static str, value: &'static str| {
            HeaderMap::from_iter([(
                http::HeaderName::from_static(name),
                http::HeaderValue::from_static(value),
            )])
        };
        let kind = |headers: &HeaderMap| checksum(headers, None).map(|found| found.map(|(kind, _)| kind));
        assert_eq!(kind(&headers("x-amz-checksum-crc32", "AAAAAA==")).unwrap(), Some(ChecksumKind::Crc32));
        assert_eq!(
            kind(&headers("x-amz-trailer", "x-amz-checksum-crc64nvme")).unwrap(),
            Some(ChecksumKind::Crc64nvme)
        );
        assert_eq!(kind(&HeaderMap::new()).unwrap(), None);
        assert!(kind(&headers("x-amz-checksum-sha1", "?")).is_err());
        assert!(md5(Some("AAAA")).is_err() && md5(Some("AAAAAAAAAAAAAAAAAAAAAA==")).unwrap().is_some());
    }
}
