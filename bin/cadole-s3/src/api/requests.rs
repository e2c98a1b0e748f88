//! Conversion of the fields that several calls share into the values of the crate `s3`.

use std::collections::BTreeMap;

use keys::cipher::CustomerKey;
use proto::Timestamp;
use s3::acl::{Acl, AclGrant};
use s3::encryption::SseMode;
use s3::get::RangeSpec;
use s3::put::Attributes;
use s3::{Code, Error};
use s3s::dto;

use super::fields::fields;
use super::{Call, locks};
use crate::checksums::from_base64;
use crate::text;

pub(super) const EVERYONE: &str = "http://acs.amazonaws.com/groups/global/AllUsers";

pub(super) fn invalid(text: impl Into<String>) -> Error {
    Error::new(Code::InvalidArgument, text)
}

pub(super) fn malformed(text: impl Into<String>) -> Error {
    Error::new(Code::MalformedXML, text)
}

pub(super) fn unsupported(text: impl Into<String>) -> Error {
    Error::new(Code::NotImplemented, text)
}

/// A number of the request that cannot be negative.
pub(super) fn unsigned<T: TryInto<U>, U>(name: &str, number: T) -> Result<U, Error> {
    number.try_into().map_err(|_| invalid(format!("{name} must not be negative")))
}

/// The same for a number that may be absent.
pub(super) fn optional<T: TryInto<U>, U>(name: &str, number: Option<T>) -> Result<Option<U>, Error> {
    number.map(|number| unsigned(name, number)).transpose()
}

pub(super) fn time(time: dto::Timestamp) -> Timestamp {
    text::timestamp(time::OffsetDateTime::from(time))
}

/// Collects tags, and refuses duplicate keys.
pub(super) fn distinct_tags(
    pairs: impl IntoIterator<Item = (String, String)>,
) -> Result<BTreeMap<String, String>, Error> {
    let mut tags = BTreeMap::new();
    for (name, value) in pairs {
        if tags.insert(name, value).is_some() {
            return Err(Error::new(Code::InvalidTag, "a tag key appears more than once"));
        }
    }
    Ok(tags)
}

/// Parses tags from XML.
pub(super) fn tag_set(set: dto::TagSet) -> Result<BTreeMap<String, String>, Error> {
    distinct_tags(
        set.into_iter().map(|dto::Tag { key, value }| (key.unwrap_or_default(), value.unwrap_or_default())),
    )
}

/// Parses the SSE-C headers: the algorithm, the key and its MD5.
pub(super) fn customer_key(headers: [&Option<String>; 3]) -> Result<Option<CustomerKey>, Error> {
    let (algorithm, key, md5) = match headers {
        [None, None, None] => return Ok(None),
        [Some(algorithm), Some(key), Some(md5)] => (algorithm, key, md5),
        _ => {
            return Err(invalid(
                "SSE-C requires three headers: the customer algorithm, the key and the MD5 of the key",
            ));
        }
    };
    if algorithm != dto::ServerSideEncryption::AES256 {
        return Err(invalid(format!("the SSE-C algorithm {algorithm:?} is not supported: use AES256")));
    }
    let key = from_base64(key).and_then(|key| CustomerKey::new(&key));
    let key = key.ok_or_else(|| invalid("the SSE-C key must be 32 bytes in base64"))?;
    if from_base64(md5) != Some(key.md5()) {
        return Err(invalid("the SSE-C key does not match the key MD5 in the request"));
    }
    Ok(Some(key))
}

/// The same in a call that needs no key. A key in another form is ignored there, because older SDKs do not encode it for these calls.
pub(super) fn optional_key(headers: [&Option<String>; 3]) -> Option<CustomerKey> {
    customer_key(headers).unwrap_or_default()
}

/// The encryption that a request selects, from `x-amz-server-side-encryption`, the presence of a KMS key, and the SSE-C key.
pub(super) fn sse_mode(
    algorithm: Option<&str>,
    has_kms_key: bool,
    own: Option<CustomerKey>,
) -> Result<SseMode, Error> {
    use dto::ServerSideEncryption as Known;
    match (algorithm, own) {
        (None, Some(own)) if !has_kms_key => Ok(SseMode::SseC(own)),
        (None, None) if !has_kms_key => Ok(SseMode::BucketDefault),
        (Some(Known::AES256), None) if !has_kms_key => Ok(SseMode::SseS3),
        (Some(Known::AWS_KMS | Known::AWS_KMS_DSSE), None) => {
            Err(unsupported("SSE-KMS is not supported: use AES256"))
        }
        (Some(algorithm), None) if !has_kms_key => Err(invalid(format!(
            "the server-side encryption algorithm {algorithm:?} is not supported: use AES256"
        ))),
        _ => Err(invalid(
            "the encryption headers conflict: send either those for SSE-S3 (AES256) or those for SSE-C, and no KMS key",
        )),
    }
}

/// Removes `aws-chunked` from a `Content-Encoding`, because it describes the transfer and not the object.
pub(super) fn encoding(text: &str) -> Option<String> {
    let is_kept = |part: &&str| !part.eq_ignore_ascii_case("aws-chunked") && !part.is_empty();
    let kept: Vec<&str> = text.split(',').map(str::trim).filter(is_kept).collect();
    (!kept.is_empty()).then(|| kept.join(", "))
}

/// One range of bytes; `None` for any other text.
pub(super) fn range(text: &str) -> Option<RangeSpec> {
    Some(match dto::Range::parse(text).ok()? {
        dto::Range::Int { first, last } => RangeSpec::From(first, last),
        dto::Range::Suffix { length } => RangeSpec::Last(length),
    })
}

/// An access control list from headers: a canned list, the grants to read, and the other grants.
pub(super) fn acl<const N: usize>(
    canned: Option<&str>,
    read: Option<String>,
    others: [Option<String>; N],
) -> Acl {
    let mut grants = Vec::new();
    for (grantees, is_read) in
        read.iter().map(|text| (text, true)).chain(others.iter().flatten().map(|text| (text, false)))
    {
        let pairs = grantees.split(',').map(|grantee| grantee.split_once('=').unwrap_or_default());
        grants.extend(pairs.map(|(kind, name)| match (kind.trim(), name.trim().trim_matches('"')) {
            ("id", id) => AclGrant::Account(id.to_owned()),
            ("uri", EVERYONE) if is_read => AclGrant::PublicRead,
            _ => AclGrant::Other,
        }));
    }
    Acl { canned: canned.map(ToOwned::to_owned), grants }
}

/// The grants of an access control list in XML.
pub(super) fn grants(policy: Option<dto::AccessControlPolicy>) -> impl Iterator<Item = AclGrant> {
    let policy = policy.unwrap_or_default();
    fields!(policy: AccessControlPolicy { grants } except { owner });
    grants.unwrap_or_default().into_iter().map(|dto::Grant { grantee, permission }| {
        let Some(grantee) = grantee else { return AclGrant::Other };
        fields!(grantee: Grantee { id, uri } except { display_name, email_address, type_ });
        match (id, uri.as_deref(), permission.as_ref().map(dto::Permission::as_str)) {
            (Some(id), None, _) => AclGrant::Account(id),
            (None, Some(EVERYONE), Some(dto::Permission::READ)) => AclGrant::PublicRead,
            _ => AclGrant::Other,
        }
    })
}

/// The fields that puts, copies and new uploads share.
pub(super) struct NewObject {
    pub(super) acl: Option<dto::ObjectCannedACL>,
    pub(super) grant_read: Option<String>,
    pub(super) other_grants: [Option<String>; 3],
    pub(super) metadata: Option<dto::Metadata>,
    pub(super) lock:
        (Option<dto::ObjectLockMode>, Option<dto::Timestamp>, Option<dto::ObjectLockLegalHoldStatus>),
    pub(super) storage_class: Option<dto::StorageClass>,
    pub(super) server_side_encryption: Option<dto::ServerSideEncryption>,
    /// The id and the context of a key in a key management service.
    pub(super) kms_key: [Option<String>; 2],
    /// The headers of SSE-C: the algorithm, the key and its MD5.
    pub(super) customer_key: [Option<String>; 3],
}

impl NewObject {
    /// Checks the access control list, and returns the attributes of the object.
    pub(super) async fn attributes(self, call: &Call, bucket: &str) -> Result<Attributes, Error> {
        let customer_key = customer_key(self.customer_key.each_ref())?;
        let canned = self.acl.as_ref().map(dto::ObjectCannedACL::as_str);
        let acl = acl(canned, self.grant_read, self.other_grants);
        let is_public = call.context.check_new_acl(bucket, &acl).await?;
        let algorithm = self.server_side_encryption.as_ref().map(dto::ServerSideEncryption::as_str);
        Ok(Attributes {
            user_metadata: self.metadata.unwrap_or_default().into_iter().collect(),
            lock: locks::of_headers(self.lock)?,
            storage_class: self.storage_class.map(|class| class.as_str().to_owned()).unwrap_or_default(),
            encryption: sse_mode(algorithm, self.kms_key.iter().any(Option::is_some), customer_key)?,
            is_public,
            ..call.attributes()?
        })
    }
}

/// Takes apart the input of a put, a copy or a new upload, like [`fields`]. The fields that these share become a [`NewObject`].
macro_rules! new_object {
    ($new:ident, $key_md5:ident = $input:ident: $kind:ident { $($used:ident),* $(,)? } except { $($other:ident),* $(,)? }) => {
        crate::api::fields::fields!($input: $kind {
            acl, grant_full_control, grant_read, grant_read_acp, grant_write_acp, metadata, object_lock_legal_hold_status,
            object_lock_mode, object_lock_retain_until_date, server_side_encryption, sse_customer_algorithm, sse_customer_key,
            sse_customer_key_md5, ssekms_encryption_context, ssekms_key_id, storage_class, $($used),*
        } except {
            bucket_key_enabled, cache_control, content_disposition, content_encoding, content_language, content_type,
            expected_bucket_owner, expires, request_payer, tagging, website_redirect_location, $($other),*
        });
        let $new = crate::api::requests::NewObject {
            acl,
            grant_read,
            other_grants: [grant_full_control, grant_read_acp, grant_write_acp],
            metadata,
            lock: (object_lock_mode, object_lock_retain_until_date, object_lock_legal_hold_status),
            storage_class,
            server_side_encryption,
            kms_key: [ssekms_key_id, ssekms_encryption_context],
            customer_key: [sse_customer_algorithm, sse_customer_key, sse_customer_key_md5.clone()],
        };
        let $key_md5 = sse_customer_key_md5;
    };
}
pub(super) use new_object;

#[cfg(test)]
mod tests {
    use super::*;

    /// `aws-chunked` is not stored with the object.
    #[test]
    fn encodings() {
        assert_eq!(
            ["aws-chunked", "gzip,aws-chunked", "gzip"].map(encoding),
            [None, Some("gzip".into()), Some("gzip".into())]
        );
    }

    /// The encryption headers must be consistent, and SSE-KMS is refused.
    #[test]
    fn encryption_headers_parse() {
        let own = || CustomerKey::new(&[1; 32]);
        assert_eq!(sse_mode(None, false, None).unwrap(), SseMode::BucketDefault);
        assert_eq!(sse_mode(Some("AES256"), false, None).unwrap(), SseMode::SseS3);
        assert!(matches!(sse_mode(None, false, own()).unwrap(), SseMode::SseC(_)));
        for (algorithm, has_kms_key, own, code) in [
            (Some("AES256"), false, own(), Code::InvalidArgument),
            (Some("AES256"), true, None, Code::InvalidArgument),
            (Some("aes:kms"), false, None, Code::InvalidArgument),
            (None, true, None, Code::InvalidArgument),
            (Some("aws:kms"), true, None, Code::NotImplemented),
        ] {
            assert_eq!(sse_mode(algorithm, has_kms_key, own).unwrap_err().code, code);
        }
        let text = |bytes: &[u8]| base64_simd::STANDARD.encode_to_string(bytes);
        let (key, md5) = (text(&[1; 32]), text(&own().unwrap().md5()));
        let parse = |headers: [Option<&str>; 3]| {
            customer_key(headers.map(|text| text.map(ToOwned::to_owned)).each_ref())
        };
        assert_eq!(parse([Some("AES256"), Some(&key), Some(&md5)]).unwrap(), own());
        for headers in [
            [None, Some(&*key), Some(&*md5)],
            [Some("AES128"), Some(&*key), Some(&*md5)],
            [Some("AES256"), Some("AAAA"), Some(&*md5)],
            [Some("AES256"), Some(&*key), Some("AAAAAAAAAAAAAAAAAAAAAA==")],
            [Some("AES256"), Some(&*key), None],
        ] {
            assert!(parse(headers).is_err(), "{headers:?}");
        }
    }

    /// Each grantee of each header is found.
    #[test]
    fn grants_parse() {
        let everyone = Some(format!("id=\"dijon\", uri=\"{EVERYONE}\""));
        let dijon = || AclGrant::Account("dijon".into());
        assert_eq!(
            acl(None, everyone.clone(), [everyone]).grants,
            [dijon(), AclGrant::PublicRead, dijon(), AclGrant::Other]
        );
    }
}
