//! Gets and heads of objects.

use std::ops::Range;

use futures_util::stream::unfold;
use http::{HeaderMap, HeaderName, HeaderValue};
use os::Host;
use proto::limits::LIST_PAGE_MAX;
use s3::expiry::Expiring;
use s3::get::{GetRequest, Head, ObjectReader, RangeSpec};
use s3::{Code, Error, etag};
use s3s::S3Response;
use s3s::dto::{self, StreamingBlob};
use sync_wrapper::SyncStream;

use super::fields::fields;
use super::requests::{self, invalid, optional};
use super::responses::{self, ok, set_checksum, set_encryption, set_part_checksum};
use super::{ApiResult, Call, archive, locks};
use crate::record::Record;
use crate::text;

/// A get or a head.
struct Read {
    bucket: String,
    request: GetRequest,
    wants_checksum: bool,
    key_md5: Option<String>,
}

/// Parses the [`Read`] in the input of a get or a head, which have the same fields.
macro_rules! read {
    ($call:ident, $input:ident: $kind:ident) => {{
        fields!($input: $kind {
            bucket, checksum_mode, key, part_number, sse_customer_algorithm, sse_customer_key, sse_customer_key_md5, version_id,
        } except {
            expected_bucket_owner, if_match, if_modified_since, if_none_match, if_unmodified_since, range, request_payer,
            response_cache_control, response_content_disposition, response_content_encoding, response_content_language,
            response_content_type, response_expires,
        });
        let customer_key = [&sse_customer_algorithm, &sse_customer_key, &sse_customer_key_md5];
        let request = parse_request($call, &key, version_id.as_deref(), part_number, customer_key);
        request.map(|request| Read { bucket, request, wants_checksum: checksum_mode.is_some(), key_md5: sse_customer_key_md5 })
    }};
}

/// The response to a get or a head without the bytes. Their outputs have the same fields.
macro_rules! describe {
    ($kind:ident, $call:ident, $read:ident, $head:expr, $range:expr, $expiration:ident) => {{
        let (head, range): (&Head, &Option<Range<u64>>) = (&$head, &$range);
        let (info, facts) = (&head.object.info, &head.object.facts);
        let part = $read.part().filter(|_| facts.parts > 0);
        let metadata = info.user_metadata.iter().filter(|(name, _)| HeaderName::try_from(*name).is_ok());
        let metadata: dto::Metadata = metadata.map(|(name, value)| (name.clone(), value.clone())).collect();
        let mut output = dto::$kind {
            accept_ranges: Some("bytes".to_owned()),
            content_length: Some(responses::number(
                range.as_ref().map_or(info.size, |range| range.end - range.start),
            )),
            content_range: range.as_ref().and_then(|range| content_range(range, info.size)),
            e_tag: Some(responses::etag(etag::of(info, facts))),
            expiration: $expiration,
            last_modified: Some(responses::time(info.modified)),
            // The client library can store names that no header can have.
            missing_meta: Some(responses::count(info.user_metadata.len() - metadata.len()))
                .filter(|missing| *missing > 0),
            metadata: Some(metadata),
            object_lock_legal_hold_status: facts.lock.and_then(locks::hold_of),
            object_lock_mode: facts.lock.and_then(locks::mode_of),
            object_lock_retain_until_date: facts.lock.and_then(locks::end_of),
            parts_count: part.map(|_| responses::count(facts.parts)),
            restore: archive::restore_header(facts),
            storage_class: Some(responses::storage_class(facts))
                .filter(|class| class != "STANDARD")
                .map(Into::into),
            tag_count: Some(responses::count(facts.tags.len())).filter(|tags| *tags > 0),
            version_id: head.version.clone(),
            ..Default::default()
        };
        // A client would compare the checksum of the whole object with a range.
        if $read.wants_checksum && range.is_none() {
            set_checksum!(output, facts);
        } else if let Some(number) = part.filter(|_| $read.wants_checksum) {
            output.checksum_type = responses::checksum_type(facts);
            set_part_checksum!(output, &responses::of_part(facts, number as usize));
        }
        set_encryption!(output, facts.encryption, $read.key_md5);
        S3Response::with_headers(output, stored_headers($call, head))
    }};
}

pub(super) async fn get_object(call: &Call, input: dto::GetObjectInput) -> ApiResult<dto::GetObjectOutput> {
    let read = read!(call, input: GetObjectInput)?;
    let reader = call.context.get_object(&read.bucket, read.request.clone()).await?;
    call.exchange.admit(reader.memory());
    let expiration = read.expiration(call, &reader.head).await;
    let mut response = describe!(GetObjectOutput, call, read, reader.head, reader.range, expiration);
    response.output.body = Some(body(reader, call.record.clone()));
    Ok(response)
}

pub(super) async fn head_object(
    call: &Call,
    input: dto::HeadObjectInput,
) -> ApiResult<dto::HeadObjectOutput> {
    let read = read!(call, input: HeadObjectInput)?;
    let (head, range) = call.context.head_object(&read.bucket, read.request.clone()).await?;
    let expiration = read.expiration(call, &head).await;
    Ok(describe!(HeadObjectOutput, call, read, head, range, expiration))
}

fn parse_request(
    call: &Call,
    key: &str,
    version: Option<&str>,
    part: Option<i32>,
    customer_key: [&Option<String>; 3],
) -> Result<GetRequest, Error> {
    let customer_key = requests::customer_key(customer_key)?;
    if call.header("x-amz-server-side-encryption").is_some() {
        return Err(invalid(
            "x-amz-server-side-encryption is not allowed when reading an object: omit the header",
        ));
    }
    // A request for several ranges or a wrong one gets the whole object, as RFC 9110, section 14.2, allows and S3 does.
    let range =
        match (call.header("range").and_then(|text| requests::range(&text)), optional("partNumber", part)?) {
            (Some(_), Some(_)) => {
                return Err(Error::new(
                    Code::InvalidRequest,
                    "a request must not have both Range and partNumber",
                ));
            }
            (range, part) => range.or(part.map(RangeSpec::Part)),
        };
    Ok(GetRequest { range, customer_key, conditions: call.conditions(""), ..GetRequest::new(key, version)? })
}

impl Read {
    fn part(&self) -> Option<u32> {
        if let Some(RangeSpec::Part(number)) = self.request.range { Some(number) } else { None }
    }

    async fn expiration(&self, call: &Call, Head { object, .. }: &Head) -> Option<String> {
        // Older versions have rules of their own.
        if self.request.version != 0 {
            return None;
        }
        let (info, tags) = (&object.info, &object.facts.tags);
        let object = Expiring { key: info.key.as_str(), size: info.size, modified: info.modified, tags };
        responses::expiration(call, &self.bucket, object).await
    }
}

/// An empty part has no range.
fn content_range(range: &Range<u64>, size: u64) -> Option<String> {
    (!range.is_empty()).then(|| format!("bytes {}-{}/{size}", range.start, range.end - 1))
}

/// The headers that were stored with the object, or that the request chooses. They may have any text.
fn stored_headers(call: &Call, Head { object, .. }: &Head) -> HeaderMap {
    let content_type = Some(object.info.content_type.as_str()).filter(|kind| !kind.is_empty());
    let content_type = ("content-type", content_type.unwrap_or("binary/octet-stream"));
    let stored = object.facts.headers.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    // The client library can store any name, also one that would change the meaning of the response.
    let stored = stored.filter(|(name, _)| s3::put::STORED_HEADERS.contains(name));
    let chosen =
        call.overrides.iter().map(|(name, value)| (name.trim_start_matches("response-"), value.as_str()));
    let mut headers = HeaderMap::<HeaderValue>::new();
    for (name, value) in stored.chain([content_type]).chain(chosen) {
        if let Ok(name) = HeaderName::try_from(name) {
            headers.insert(name, text::header_value(value));
        }
    }
    headers
}

/// The bytes of an object. A failed read closes the connection, so no client mistakes a truncated body for the object.
fn body(reader: ObjectReader<Host>, record: Record) -> StreamingBlob {
    let pieces = unfold(Some((reader, record)), |state| async {
        let (mut reader, record) = state?;
        match reader.next().await {
            Ok(bytes) => Some((Ok(bytes?), Some((reader, record)))),
            Err(error) => {
                record.log_broken_read(&error);
                Some((Err(error), None))
            }
        }
    });
    StreamingBlob::wrap(SyncStream::new(Box::pin(pieces)))
}

pub(super) async fn get_object_attributes(
    call: &Call,
    input: dto::GetObjectAttributesInput,
) -> ApiResult<dto::GetObjectAttributesOutput> {
    const KNOWN: [&str; 5] = ["Checksum", "ETag", "ObjectParts", "ObjectSize", "StorageClass"];
    fields!(input: GetObjectAttributesInput {
        bucket, key, max_parts, object_attributes, part_number_marker, sse_customer_algorithm, sse_customer_key,
        sse_customer_key_md5, version_id,
    } except { expected_bucket_owner, request_payer });
    let names: Vec<&str> =
        object_attributes.iter().flat_map(|names| names.as_str().split(',')).map(str::trim).collect();
    if let Some(name) = names.iter().find(|name| !KNOWN.contains(name)) {
        return Err(invalid(format!(
            "{name:?} is not a valid object attribute: use any of {}",
            KNOWN.join(", ")
        )));
    }
    let after = optional("x-amz-part-number-marker", part_number_marker)?.unwrap_or(0);
    let most = optional("x-amz-max-parts", max_parts)?.map_or(LIST_PAGE_MAX, |most| LIST_PAGE_MAX.min(most));
    let customer_key =
        requests::customer_key([&sse_customer_algorithm, &sse_customer_key, &sse_customer_key_md5])?;
    let request = GetRequest { customer_key, ..GetRequest::new(&key, version_id.as_deref())? };
    let (Head { object, version }, _) = call.context.head_object(&bucket, request).await?;
    let (info, facts, wants) = (&object.info, &object.facts, |name: &str| names.contains(&name));
    let mut checksum = dto::Checksum::default();
    set_checksum!(checksum, facts);
    ok(dto::GetObjectAttributesOutput {
        e_tag: wants("ETag").then(|| responses::etag(etag::of(info, facts))),
        checksum: (wants("Checksum") && !facts.checksum.is_empty()).then_some(checksum),
        object_parts: (wants("ObjectParts") && facts.parts > 0).then(|| responses::parts(facts, after, most)),
        object_size: wants("ObjectSize").then(|| responses::number(info.size)),
        storage_class: wants("StorageClass").then(|| responses::storage_class(facts).into()),
        last_modified: Some(responses::time(info.modified)),
        version_id: version,
        ..Default::default()
    })
}
