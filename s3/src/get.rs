//! Gets and heads of objects, with their ranges and conditions.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use client::{Bucket, GetOptions, Lender, ObjectStream, S3Object, Source, SourceError};
use env::Env;
use keys::cipher::CustomerKey;
use proto::wire::{Right, Versioning};
use proto::{ObjectKey, Timestamp};

use crate::access::RequestContext;
use crate::encryption::{Decryption, show_plain_sizes};
use crate::error::{Code, Error};
use crate::etag::{self, Matches};
use crate::limits::Transfer;
use crate::memory::Purpose;
use crate::traffic::CountedGet;
use crate::versions;

/// How often a get restarts when other requests keep replacing the object.
const ATTEMPTS: u32 = 5;

/// A request to read an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GetRequest {
    /// Its key.
    pub key: ObjectKey,
    /// Its version, as [`versions::parse`] gives it; 0 for the latest.
    pub version: u64,
    /// The range to read; `None` for the whole object.
    pub range: Option<RangeSpec>,
    /// Conditions on the object.
    pub conditions: Conditions,
    /// The key that the client has encrypted the object with.
    pub customer_key: Option<CustomerKey>,
}

impl GetRequest {
    /// The whole object, without conditions.
    ///
    /// # Errors
    ///
    /// When the key or the version breaks a rule.
    pub fn new(key: &str, version: Option<&str>) -> Result<Self, Error> {
        let version = versions::parse(version)?;
        let conditions = Conditions::default();
        Ok(Self { key: key.parse()?, version, range: None, conditions, customer_key: None })
    }

    /// Checks the conditions, and returns the range to send; `None` for the whole object.
    fn select(&self, head: &Head) -> Result<Option<Range<u64>>, Error> {
        self.conditions.check(head)?;
        let is_current = self.conditions.if_range.as_ref().is_none_or(|known| known.is_of(&head.object));
        let range = self.range.filter(|range| is_current || matches!(range, RangeSpec::Part(_)));
        range.map(|range| range.of(&head.object)).transpose()
    }
}

/// The range or the part that a request selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RangeSpec {
    /// The first and the last byte, inclusive. Without a last byte, the range extends to the end.
    From(u64, Option<u64>),
    /// This many bytes at the end of the object.
    Last(u64),
    /// A part of a multipart object; part 1 of any other object is the whole object.
    Part(u32),
}

impl RangeSpec {
    fn of(self, object: &S3Object) -> Result<Range<u64>, Error> {
        let size = object.info.size;
        let range = match self {
            Self::From(first, last) => first..last.map_or(size, |last| last.saturating_add(1).min(size)),
            Self::Last(bytes) => size.saturating_sub(bytes)..size,
            Self::Part(number) => return part(object, number),
        };
        if range.is_empty() {
            let text = format!("the requested range is outside the object, which has {size} bytes");
            let headers = vec![("content-range", format!("bytes */{size}"))];
            return Err(Error { headers, ..Error::new(Code::InvalidRange, text) });
        }
        Ok(range)
    }
}

/// The range of a part.
fn part(object: &S3Object, number: u32) -> Result<Range<u64>, Error> {
    let (mut start, mut left) = (0_u64, u64::from(number.saturating_sub(1)));
    for sizes in &object.facts.part_sizes {
        let parts = u64::from(sizes.parts);
        if number > 0 && left < parts {
            start = start.saturating_add(left.saturating_mul(sizes.size));
            return Ok(start..start.saturating_add(sizes.size).min(object.info.size));
        }
        left = left.saturating_sub(parts);
        start = start.saturating_add(parts.saturating_mul(sizes.size));
    }
    if number == 1 && object.facts.parts == 0 {
        return Ok(0..object.info.size);
    }
    Err(Error::new(Code::InvalidPart, format!("the object has no part {number}")))
}

/// Conditions of a get or head.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conditions {
    /// `If-Match`.
    pub matches: Option<Matches>,
    /// `If-None-Match`.
    pub none_match: Option<Matches>,
    /// `If-Modified-Since`.
    pub modified_since: Option<Timestamp>,
    /// `If-Unmodified-Since`.
    pub unmodified_since: Option<Timestamp>,
    /// `If-Range`: if the object has changed, the client gets all of it instead of the range.
    pub if_range: Option<Validator>,
}

/// The value of `If-Range`, which identifies the object that a client has partly downloaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Validator {
    /// Its ETag.
    Etag(Matches),
    /// The time at which it was stored.
    Modified(Timestamp),
}

impl Validator {
    fn is_of(&self, object: &S3Object) -> bool {
        match self {
            Self::Etag(matches) => *matches != Matches::Any && matches.holds(&object.info, &object.facts),
            Self::Modified(time) => seconds(*time) == seconds(object.info.modified),
        }
    }
}

/// Times in HTTP have whole seconds.
pub(crate) fn seconds(time: Timestamp) -> u64 {
    time.as_millis() / 1000
}

impl Conditions {
    /// RFC 9110, section 13.2.2: ETags count before times, which have whole seconds.
    fn check(&self, Head { object, version }: &Head) -> Result<(), Error> {
        let holds = |matches: &Matches| matches.holds(&object.info, &object.facts);
        let is_newer = |time: Timestamp| seconds(object.info.modified) > seconds(time);
        let expected = match (&self.matches, self.unmodified_since) {
            (Some(matches), _) => holds(matches),
            (None, Some(time)) => !is_newer(time),
            (None, None) => true,
        };
        if !expected {
            return Err(Error::new(
                Code::PreconditionFailed,
                "the object does not meet the If-Match or If-Unmodified-Since condition",
            ));
        }
        let is_known = match (&self.none_match, self.modified_since) {
            (Some(matches), _) => holds(matches),
            (None, Some(time)) => !is_newer(time),
            (None, None) => false,
        };
        if is_known {
            let etag = format!("\"{}\"", etag::of(&object.info, &object.facts));
            // RFC 9110, section 15.4.5: caches update their copy from these headers.
            let stored = |name| Some((name, object.facts.headers.get(name)?.clone()));
            let version = version.clone().map(|version| ("x-amz-version-id", version));
            let headers = [Some(("etag", etag)), stored("cache-control"), stored("expires"), version];
            let error = Error::new(Code::NotModified, "the object has not changed");
            return Err(Error { headers: headers.into_iter().flatten().collect(), ..error });
        }
        Ok(())
    }
}

/// Metadata of an object.
#[derive(Clone, Debug, PartialEq)]
pub struct Head {
    /// The object.
    pub object: S3Object,
    /// Its version id, if its bucket was versioned at any time.
    pub version: Option<String>,
}

impl Head {
    /// `requested` is the version in the request. A delete marker is refused.
    fn parse(mut object: S3Object, versioning: Versioning, requested: u64) -> Result<Self, Error> {
        show_plain_sizes(&mut object);
        let version = versions::version_id(versioning, object.is_named, object.info.version);
        if !object.is_marker {
            return Ok(Self { object, version });
        }
        let error = if requested == 0 {
            Error::new(
                Code::NoSuchKey,
                "the object was deleted: its latest version is a delete marker, and older versions may exist",
            )
        } else {
            let text = "this version is a delete marker: it has no content, and can only be deleted";
            Error::new(Code::MethodNotAllowed, text)
        };
        let headers = [("x-amz-delete-marker", Some("true".to_owned())), ("x-amz-version-id", version)];
        let headers = headers.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
        Err(Error { headers, ..error })
    }
}

/// Metadata of the object under a key.
pub(crate) async fn read_head<E: Env>(
    bucket: &Bucket<E>,
    key: &ObjectKey,
    version: u64,
) -> Result<Head, Error> {
    let described = bucket.describe(key, version).await;
    let (object, versioning) = described.map_err(|error| missing(error.into(), version))?;
    Head::parse(object, versioning, version)
}

/// Turns `NoSuchKey` into `NoSuchVersion` if the request names a version.
pub(crate) fn missing(error: Error, version: u64) -> Error {
    let is_version = error.code == Code::NoSuchKey && version != 0;
    if is_version { Error { code: Code::NoSuchVersion, ..error } } else { error }
}

/// An object, or a range of it, whose bytes are being read.
pub struct ObjectReader<E: Env> {
    /// The object.
    pub head: Head,
    /// The range that is read; `None` for the whole object.
    pub range: Option<Range<u64>>,
    decryption: Option<Box<Decryption>>,
    /// Plain bytes that were read and not yet returned.
    pending: Bytes,
    /// Boxed, because it is large and a copy moves it many times.
    stream: Box<ObjectStream<E>>,
    transfer: Transfer<E>,
    /// `None` if the bytes stay in the cluster.
    counted: Option<Box<CountedGet<E>>>,
}

impl<E: Env> ObjectReader<E> {
    /// The next bytes; none after the last.
    ///
    /// # Errors
    ///
    /// The object is incomplete, or not authentic; or the access key was stopped meanwhile.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        if !self.fill().await? {
            return Ok(None);
        }
        let bytes = self.transfer.pass(&mut self.pending).await;
        if let Some(counted) = &mut self.counted {
            counted.admit(bytes.len() as u64).await?;
        }
        Ok(Some(bytes))
    }

    /// The number of bytes that are read in all.
    pub fn length(&self) -> u64 {
        self.range.as_ref().map_or(self.head.object.info.size, |range| range.end - range.start)
    }

    /// The memory of the transfer. A caller that buffers the bytes keeps it until they are sent.
    pub fn memory(&self) -> Arc<dyn Lender> {
        self.transfer.memory()
    }

    /// The memory for the put of a copy that reads from here.
    pub(crate) fn memory_for_put(&self) -> Arc<dyn Lender> {
        self.transfer.memory_for_put()
    }

    /// Reads until plain bytes are pending. Returns false at the end.
    async fn fill(&mut self) -> Result<bool, Error> {
        while self.pending.is_empty() {
            if let Some(decryption) = self.decryption.as_mut().filter(|it| !it.stored.is_empty()) {
                self.pending = decryption.step(&self.head.object.facts)?;
            } else if let Some(piece) = self.stream.next().await? {
                self.receive(piece);
            } else {
                self.decryption.iter().try_for_each(|it| it.decryptor.finish())?;
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn receive(&mut self, piece: Bytes) {
        *self.decryption.as_mut().map_or(&mut self.pending, |it| &mut it.stored) = piece;
    }
}

/// For copies.
impl<E: Env> Source for ObjectReader<E> {
    async fn read(&mut self, _: usize) -> Result<Option<Bytes>, SourceError> {
        self.next().await.map_err(SourceError::new)
    }
}

impl<E: Env> RequestContext<E> {
    /// Reads an object. Its version is fixed once this returns.
    ///
    /// # Errors
    ///
    /// `NoSuchKey`, `NoSuchBucket`, `InvalidRange`, `PreconditionFailed`, `NotModified`, `AccessDenied`, `SlowDown`.
    pub async fn get_object(&self, bucket: &str, request: GetRequest) -> Result<ObjectReader<E>, Error> {
        let mut reader = self.read_object(bucket, request, Purpose::Get).await?;
        reader.counted = self.count_get(bucket, &reader.head).map(Box::new);
        // An empty object has no piece, and a stopped key should get a refusal instead of a broken body.
        if let Some(counted) = &mut reader.counted {
            counted.admit(0).await?;
        }
        Ok(reader)
    }

    /// Reads the source of a copy.
    pub(crate) async fn read_source(
        &self,
        bucket: &str,
        request: GetRequest,
    ) -> Result<ObjectReader<E>, Error> {
        Box::pin(self.read_object(bucket, request, Purpose::Copy)).await
    }

    async fn read_object(
        &self,
        bucket: &str,
        request: GetRequest,
        purpose: Purpose,
    ) -> Result<ObjectReader<E>, Error> {
        let bucket = self.bucket(Right::Read, bucket, request.key.as_bytes())?;
        let mut attempts = 0;
        loop {
            let stream = bucket.get_version(&request.key, request.version, GetOptions::default()).await;
            let stream = stream.map_err(|error| missing(error.into(), request.version));
            let head = stream.as_ref().map_err(Clone::clone).and_then(|stream| {
                Head::parse(stream.s3_object().clone(), stream.versioning(), request.version)
            });
            let head = self.screen(&request, head).await?;
            let mut stream = stream?;
            let version = head.object.info.version;
            let range = request.select(&head)?;
            let cipher = self.cipher_of(&head.object.facts, request.customer_key.as_ref()).await?;
            let begin = |cipher| Decryption::new(&cipher, stream.s3_object(), range.clone()).map(Box::new);
            let decryption = cipher.map(begin).transpose()?;
            if let Some(range) = &range {
                stream.narrow(decryption.as_ref().map_or(range.clone(), |it| it.decryptor.stored_range()))?;
            }
            let Range { start: offset, end } = stream.range();
            let transfer = self.begin_get(purpose, end - offset)?;
            stream.borrow_from(transfer.memory());
            let first = stream.next().await?;
            // Until the first read, the stream may switch to a newer version with a different size and ETag.
            if stream.info().version == version {
                let (stream, pending) = (Box::new(stream), Bytes::new());
                let mut reader =
                    ObjectReader { head, range, decryption, pending, stream, transfer, counted: None };
                reader.receive(first.unwrap_or_default());
                // An error in the first segments becomes the status of the response.
                reader.fill().await?;
                return Ok(reader);
            }
            attempts += 1;
            if attempts >= ATTEMPTS {
                let text = "other requests keep replacing the object while it is being read: try again";
                return Err(Error::new(Code::SlowDown, text));
            }
        }
    }

    /// Metadata of an object, and the range that a get would return.
    ///
    /// # Errors
    ///
    /// As [`get_object`](Self::get_object).
    pub async fn head_object(
        &self,
        bucket: &str,
        request: GetRequest,
    ) -> Result<(Head, Option<Range<u64>>), Error> {
        let head = self.describe(bucket, &request).await?;
        let range = request.select(&head)?;
        self.cipher_of(&head.object.facts, request.customer_key.as_ref()).await?;
        Ok((head, range))
    }

    /// The metadata that any reader of the object may see, even without its SSE-C key.
    ///
    /// # Errors
    ///
    /// `NoSuchKey`, `NoSuchBucket`, `AccessDenied`.
    pub async fn describe(&self, bucket: &str, request: &GetRequest) -> Result<Head, Error> {
        let bucket = self.bucket(Right::Read, bucket, request.key.as_bytes())?;
        self.screen(request, read_head(&bucket, &request.key, request.version).await).await
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::BTreeMap;

    use client::ObjectInfo;
    use proto::Version;
    use proto::wire::{PartSizes, S3Facts};

    use super::*;

    pub(crate) fn object(size: u64, facts: S3Facts) -> S3Object {
        let info = ObjectInfo {
            key: "k".parse().unwrap(),
            version: Version(1),
            size,
            crc32c: 0,
            modified: Timestamp::from_millis(5_700),
            content_type: String::new(),
            user_metadata: BTreeMap::new(),
        };
        S3Object { info, facts, is_named: false, is_marker: false, is_latest: true }
    }

    /// As in S3, an empty object has no valid range, and a range is cut at the end of the object.
    #[test]
    fn ranges() {
        let of =
            |range: RangeSpec, size| range.of(&object(size, S3Facts::default())).map_err(|error| error.code);
        assert_eq!(of(RangeSpec::From(4, None), 11), Ok(4..11));
        assert_eq!(of(RangeSpec::From(4, Some(4)), 11), Ok(4..5));
        assert_eq!(of(RangeSpec::From(0, Some(u64::MAX)), 11), Ok(0..11));
        assert_eq!(of(RangeSpec::Last(3), 11), Ok(8..11));
        assert_eq!(of(RangeSpec::Last(30), 11), Ok(0..11));
        for (range, size) in
            [(RangeSpec::From(11, None), 11), (RangeSpec::From(0, None), 0), (RangeSpec::Last(0), 5)]
        {
            assert_eq!(of(range, size), Err(Code::InvalidRange));
        }
        assert_eq!(
            [of(RangeSpec::Part(1), 0), of(RangeSpec::Part(2), 9)],
            [Ok(0..0), Err(Code::InvalidPart)]
        );
    }

    /// Parts are contiguous, whatever their sizes.
    #[test]
    fn parts() {
        let sizes = [(3, 10), (1, 4), (1, 2)].map(|(parts, size)| PartSizes { parts, size });
        let object = object(36, S3Facts { parts: 5, part_sizes: sizes.to_vec(), ..Default::default() });
        let of = |number| part(&object, number).map_err(|error| error.code);
        assert_eq!([of(1), of(3), of(4), of(5)], [Ok(0..10), Ok(20..30), Ok(30..34), Ok(34..36)]);
        assert!([0, 6, u32::MAX].into_iter().all(|number| of(number) == Err(Code::InvalidPart)));
    }

    /// A client that has a piece of another object gets the whole new one.
    #[test]
    fn ranges_are_of_the_known_object() {
        let object = object(6, S3Facts { md5: vec![0xaa; 16].into(), ..Default::default() });
        let head = Head { object, version: None };
        let etag = |text: &str| Validator::Etag(Matches::parse(text, false));
        let time = |ms| Validator::Modified(Timestamp::from_millis(ms));
        for (known, range) in [
            (etag(&"aa".repeat(16)), Some(3..6)),
            (etag("b"), None),
            (time(5_000), Some(3..6)),
            (time(6_000), None),
        ] {
            let mut request = GetRequest::new("k", None).unwrap();
            (request.range, request.conditions.if_range) = (Some(RangeSpec::From(3, None)), Some(known));
            assert_eq!(request.select(&head), Ok(range));
        }
    }

    /// ETags take precedence over times, and times are compared in whole seconds.
    #[test]
    fn conditions() {
        let object = object(0, S3Facts { md5: vec![0xaa; 16].into(), ..Default::default() });
        let (right, wrong) = (Matches::parse(&"aa".repeat(16), false), Matches::parse("b", false));
        let [before, then] = [4_000, 5_000].map(Timestamp::from_millis);
        let head = Head { object, version: None };
        let check = |conditions: Conditions| conditions.check(&head).map_err(|error| error.code);
        let none = Conditions::default();
        assert_eq!(check(none.clone()), Ok(()));
        assert_eq!(
            check(Conditions {
                matches: Some(right.clone()),
                unmodified_since: Some(before),
                ..none.clone()
            }),
            Ok(())
        );
        assert_eq!(
            check(Conditions { none_match: Some(wrong.clone()), modified_since: Some(then), ..none.clone() }),
            Ok(())
        );
        for (conditions, code) in [
            (Conditions { matches: Some(wrong), ..none.clone() }, Code::PreconditionFailed),
            (Conditions { unmodified_since: Some(before), ..none.clone() }, Code::PreconditionFailed),
            (Conditions { none_match: Some(right), ..none.clone() }, Code::NotModified),
            (Conditions { none_match: Some(Matches::Any), ..none.clone() }, Code::NotModified),
            (Conditions { modified_since: Some(then), ..none }, Code::NotModified),
        ] {
            assert_eq!(check(conditions), Err(code));
        }
    }
}
