//! Listings of buckets, objects, versions, uploads and parts.

use bytes::Bytes;
use client::S3Object;
use proto::limits::LIST_PAGE_MAX;
use proto::text::{from_hex, hex};
use proto::wire::{Part, Upload};
use proto::{CommandId, Timestamp, Version};
use s3::etag;
use s3::list::ListRequest;
use s3::uploads::UploadRef;
use s3::{Error, versions};
use s3s::dto;
use s3s::xml::SerializeContent;

use super::fields::fields;
use super::requests::{self, invalid, optional};
use super::responses::{self, count, document, owner, set_part_checksum, storage_class, with_document};
use super::{ApiResult, Call};
use crate::{text, xml};

const NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";
const TOKEN_LETTER: char = 'K';

/// The parameters that the listings of keys share.
struct Keys {
    prefix: String,
    delimiter: Option<String>,
    entries_max: usize,
    is_encoded: bool,
}

/// The entries of a page: a thousand, unless the client asks for fewer.
fn entries_max(requested: Option<i32>) -> Result<usize, Error> {
    Ok(optional("max-keys, max-uploads or max-parts", requested)?
        .map_or(LIST_PAGE_MAX, |requested| LIST_PAGE_MAX.min(requested)))
}

/// Some clients turn a token into a number if it looks like one, so such a token gets a letter that no token begins with. Other
/// tokens stay as gateways of earlier releases read them.
fn token(text: String) -> String {
    let is_numeric = text.parse::<f64>().is_ok() || text.starts_with("0x") || text.starts_with("0b");
    if is_numeric { format!("{TOKEN_LETTER}{text}") } else { text }
}

fn of_token(token: &str) -> &str {
    token.strip_prefix(TOKEN_LETTER).unwrap_or(token)
}

impl Keys {
    fn new(
        prefix: Option<String>,
        delimiter: Option<String>,
        most: Option<i32>,
        encoding: Option<&dto::EncodingType>,
    ) -> Result<Self, Error> {
        if encoding.is_some_and(|encoding| !encoding.as_str().eq_ignore_ascii_case(dto::EncodingType::URL)) {
            return Err(invalid("encoding-type must be url"));
        }
        Ok(Self {
            prefix: prefix.unwrap_or_default(),
            delimiter: delimiter.filter(|delimiter| !delimiter.is_empty()),
            entries_max: entries_max(most)?,
            is_encoded: encoding.is_some(),
        })
    }

    fn after(&self, after: impl Into<Bytes>) -> ListRequest {
        let (prefix, delimiter) =
            (self.prefix.clone().into(), self.delimiter.clone().unwrap_or_default().into());
        ListRequest { prefix, delimiter, after: after.into(), entries_max: self.entries_max }
    }

    /// A key as it is, or encoded for a client that cannot read every character in XML.
    fn show(&self, key: impl AsRef<[u8]>) -> String {
        if self.is_encoded {
            text::url_encoded(key.as_ref())
        } else {
            String::from_utf8_lossy(key.as_ref()).into_owned()
        }
    }

    fn shown_delimiter(&self) -> Option<String> {
        self.delimiter.as_ref().map(|delimiter| self.show(delimiter))
    }

    fn common_prefixes(&self, prefixes: &[Bytes]) -> Option<Vec<dto::CommonPrefix>> {
        Some(prefixes.iter().map(|prefix| dto::CommonPrefix { prefix: Some(self.show(prefix)) }).collect())
    }

    fn object(&self, S3Object { info, facts, .. }: &S3Object, owner: Option<&dto::Owner>) -> dto::Object {
        dto::Object {
            key: Some(self.show(info.key.as_bytes())),
            e_tag: Some(responses::etag(etag::of(info, facts))),
            last_modified: Some(responses::time(info.modified)),
            size: Some(responses::number(info.size)),
            storage_class: Some(storage_class(facts).into()),
            owner: owner.cloned(),
            ..Default::default()
        }
    }
}

pub(super) async fn list_buckets(
    call: &Call,
    input: dto::ListBucketsInput,
) -> ApiResult<dto::ListBucketsOutput> {
    fields!(input: ListBucketsInput { continuation_token, max_buckets, prefix } except { bucket_region });
    let most = optional("max-buckets", max_buckets)?.unwrap_or(usize::MAX);
    if most == 0 {
        return Err(invalid("max-buckets must be at least 1"));
    }
    let (start, after) = (prefix.clone().unwrap_or_default(), continuation_token.unwrap_or_default());
    let after = of_token(&after).to_owned();
    let mut buckets = call.context.list_buckets().await?;
    buckets.retain(|bucket| bucket.name.starts_with(&start) && bucket.name > after);
    let is_cut = buckets.len() > most;
    buckets.truncate(most);
    let continuation_token = buckets.last().map(|bucket| token(bucket.name.clone())).filter(|_| is_cut);
    let to_dto = |bucket: proto::wire::Bucket| dto::Bucket {
        creation_date: Some(responses::time(Timestamp::from_millis(bucket.created_ms))),
        name: Some(bucket.name),
        ..Default::default()
    };
    let buckets = Some(buckets.into_iter().map(to_dto).collect());
    document(&dto::ListBucketsOutput { buckets, owner: Some(owner(call)), continuation_token, prefix })
}

pub(super) async fn list_objects(
    call: &Call,
    input: dto::ListObjectsInput,
) -> ApiResult<dto::ListObjectsOutput> {
    fields!(input: ListObjectsInput {
        bucket, delimiter, encoding_type, marker, max_keys, prefix
    } except { expected_bucket_owner, optional_object_attributes, request_payer });
    let (keys, marker) =
        (Keys::new(prefix, delimiter, max_keys, encoding_type.as_ref())?, marker.unwrap_or_default());
    let (page, owner) = (call.context.list(&bucket, keys.after(marker.clone())).await?, owner(call));
    let is_truncated = !page.token.is_empty();
    document(&dto::ListObjectsOutput {
        contents: Some(page.objects.iter().map(|object| keys.object(object, Some(&owner))).collect()),
        common_prefixes: keys.common_prefixes(&page.prefixes),
        is_truncated: Some(is_truncated),
        next_marker: is_truncated.then(|| keys.show(&page.token)),
        marker: Some(keys.show(marker)),
        delimiter: keys.shown_delimiter(),
        max_keys: Some(count(keys.entries_max)),
        // Clients do not decode this one.
        prefix: Some(keys.prefix),
        encoding_type,
        name: Some(bucket),
        ..Default::default()
    })
}

pub(super) async fn list_objects_v2(
    call: &Call,
    input: dto::ListObjectsV2Input,
) -> ApiResult<dto::ListObjectsV2Output> {
    fields!(input: ListObjectsV2Input {
        bucket, continuation_token, delimiter, encoding_type, fetch_owner, max_keys, prefix, start_after
    } except { expected_bucket_owner, optional_object_attributes, request_payer });
    let keys = Keys::new(prefix, delimiter, max_keys, encoding_type.as_ref())?;
    let after = match continuation_token.as_ref().filter(|token| !token.is_empty()) {
        Some(token) => from_hex(of_token(token)).ok_or_else(|| {
            invalid("the continuation token is not valid: use the NextContinuationToken of the previous page")
        })?,
        None => start_after.clone().unwrap_or_default().into(),
    };
    let page = call.context.list(&bucket, keys.after(after)).await?;
    let (owner, is_truncated) = ((fetch_owner == Some(true)).then(|| owner(call)), !page.token.is_empty());
    document(&dto::ListObjectsV2Output {
        contents: Some(page.objects.iter().map(|object| keys.object(object, owner.as_ref())).collect()),
        common_prefixes: keys.common_prefixes(&page.prefixes),
        is_truncated: Some(is_truncated),
        next_continuation_token: is_truncated.then(|| token(hex(&page.token))),
        continuation_token,
        start_after: start_after.map(|key| keys.show(key)),
        prefix: Some(keys.show(&keys.prefix)),
        delimiter: keys.shown_delimiter(),
        key_count: Some(count(page.objects.len() + page.prefixes.len())),
        max_keys: Some(count(keys.entries_max)),
        encoding_type,
        name: Some(bucket),
        ..Default::default()
    })
}

pub(super) async fn list_object_versions(
    call: &Call,
    input: dto::ListObjectVersionsInput,
) -> ApiResult<dto::ListObjectVersionsOutput> {
    fields!(input: ListObjectVersionsInput {
        bucket, delimiter, encoding_type, key_marker, max_keys, prefix, version_id_marker
    } except { expected_bucket_owner, optional_object_attributes, request_payer });
    let (keys, key_marker) =
        (Keys::new(prefix, delimiter, max_keys, encoding_type.as_ref())?, key_marker.unwrap_or_default());
    let after = versions::parse(version_id_marker.as_deref())?;
    if after != 0 && key_marker.is_empty() {
        return Err(invalid("version-id-marker requires key-marker"));
    }
    let (page, owner) =
        (call.context.list_versions(&bucket, keys.after(key_marker.clone()), after).await?, owner(call));
    let (next_key, next_version) = page.next.unzip();
    let frame = dto::ListObjectVersionsOutput {
        is_truncated: Some(next_key.is_some()),
        next_key_marker: next_key.map(|key| keys.show(key)),
        // A common prefix has no version.
        next_version_id_marker: next_version
            .filter(|next| *next != 0)
            .map(|next| versions::name(true, Version(next))),
        key_marker: Some(keys.show(key_marker)),
        version_id_marker,
        prefix: Some(keys.show(&keys.prefix)),
        delimiter: keys.shown_delimiter(),
        max_keys: Some(count(keys.entries_max)),
        encoding_type,
        name: Some(bucket),
        ..Default::default()
    };
    // Versions and delete markers are one sequence, and programs rely on its order. `s3s` would write two lists.
    let written = xml::write(|xml| {
        xml.element_with_ns("ListVersionsResult", NAMESPACE, |xml| {
            frame.serialize_content(xml)?;
            for found in &page.versions {
                let dto::Object { key, e_tag, last_modified, size, owner, .. } =
                    keys.object(found, Some(&owner));
                let (is_latest, version_id) =
                    (Some(found.is_latest), Some(versions::name(found.is_named, found.info.version)));
                if found.is_marker {
                    xml.content(
                        "DeleteMarker",
                        &dto::DeleteMarkerEntry { is_latest, key, last_modified, owner, version_id },
                    )?;
                    continue;
                }
                let storage_class = Some(storage_class(&found.facts).into());
                let version = dto::ObjectVersion {
                    e_tag,
                    is_latest,
                    key,
                    last_modified,
                    owner,
                    size,
                    storage_class,
                    version_id,
                    ..Default::default()
                };
                xml.content("Version", &version)?;
            }
            xml.flattened_list("CommonPrefixes", keys.common_prefixes(&page.prefixes).iter().flatten())
        })
    });
    with_document(written?, Default::default())
}

pub(super) async fn list_multipart_uploads(
    call: &Call,
    input: dto::ListMultipartUploadsInput,
) -> ApiResult<dto::ListMultipartUploadsOutput> {
    fields!(input: ListMultipartUploadsInput {
        bucket, delimiter, encoding_type, key_marker, max_uploads, prefix, upload_id_marker
    } except { expected_bucket_owner, request_payer });
    let (keys, key_marker) =
        (Keys::new(prefix, delimiter, max_uploads, encoding_type.as_ref())?, key_marker.unwrap_or_default());
    // S3 ignores this marker without one for the key.
    let after = upload_id_marker.as_deref().filter(|_| !key_marker.is_empty()).unwrap_or_default();
    let after = from_hex(after).ok_or_else(|| invalid("upload-id-marker is not a valid upload ID"))?;
    let (page, owner) = (
        call.context.list_uploads(&bucket, keys.after(key_marker.clone()), after.into()).await?,
        owner(call),
    );
    let to_dto = |upload: &Upload| dto::MultipartUpload {
        key: Some(keys.show(&upload.key)),
        upload_id: Some(hex(&upload.id)),
        initiated: CommandId::from_wire(&upload.id).map(|id| responses::time(id.made())).ok(),
        owner: Some(owner.clone()),
        storage_class: Some(dto::StorageClass::from_static(dto::StorageClass::STANDARD)),
        ..Default::default()
    };
    document(&dto::ListMultipartUploadsOutput {
        uploads: Some(page.uploads.iter().map(to_dto).collect()),
        common_prefixes: keys.common_prefixes(&page.prefixes),
        is_truncated: Some(page.next.is_some()),
        next_key_marker: page.next.as_ref().map(|next| keys.show(&next.key)),
        next_upload_id_marker: page.next.as_ref().map(|next| hex(&next.id)),
        key_marker: Some(keys.show(key_marker)),
        upload_id_marker,
        prefix: Some(keys.show(&keys.prefix)),
        delimiter: keys.shown_delimiter(),
        max_uploads: Some(count(keys.entries_max)),
        encoding_type,
        bucket: Some(bucket),
        ..Default::default()
    })
}

pub(super) async fn list_parts(call: &Call, input: dto::ListPartsInput) -> ApiResult<dto::ListPartsOutput> {
    fields!(input: ListPartsInput {
        bucket, key, max_parts, part_number_marker, sse_customer_algorithm, sse_customer_key, sse_customer_key_md5, upload_id
    } except { expected_bucket_owner, request_payer });
    let (after, most) =
        (optional("part-number-marker", part_number_marker)?.unwrap_or(0), entries_max(max_parts)?);
    let customer_key =
        requests::optional_key([&sse_customer_algorithm, &sse_customer_key, &sse_customer_key_md5]);
    let upload_ref =
        UploadRef { bucket: &bucket, key: &key, upload: &upload_id, customer_key: customer_key.as_ref() };
    let (created, parts, is_truncated) = call.context.list_parts(upload_ref, after, most).await?;
    let to_dto = |part: &Part| {
        let facts = part.s3.clone().unwrap_or_default();
        let mut response = dto::Part {
            part_number: Some(count(part.number)),
            size: Some(responses::number(part.size)),
            e_tag: Some(responses::etag(hex(&facts.md5))),
            last_modified: Some(responses::time(Timestamp::from_millis(part.modified_ms))),
            ..Default::default()
        };
        set_part_checksum!(response, &facts);
        response
    };
    let algorithm = s3::digest::name(created.checksum_kind());
    document(&dto::ListPartsOutput {
        next_part_number_marker: parts.last().filter(|_| is_truncated).map(|part| count(part.number)),
        parts: Some(parts.iter().map(to_dto).collect()),
        is_truncated: Some(is_truncated),
        part_number_marker: Some(count(after)),
        max_parts: Some(count(most)),
        checksum_algorithm: (!algorithm.is_empty()).then(|| dto::ChecksumAlgorithm::from_static(algorithm)),
        storage_class: Some(storage_class(&created).into()),
        owner: Some(owner(call)),
        bucket: Some(bucket),
        key: Some(key),
        upload_id: Some(upload_id),
        ..Default::default()
    })
}
