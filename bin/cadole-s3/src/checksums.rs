//! The checksums that a request declares, in headers or in trailers.
//!
//! The crate `s3` computes and stores one checksum of an object. Further checksums, kinds that are not stored, and the checksums of XML
//! documents are compared here.

use bytes::Bytes;
use http::HeaderMap;
use proto::wire::ChecksumKind;
use s3::digest::ExpectedChecksum;
use s3::{Code, Error};
use s3s::checksum::ChecksumHasher;
use s3s::dto;

use crate::body_end::Trailers;
use crate::text;

const PREFIX: &str = "x-amz-checksum-";
/// Headers with the prefix that do not carry a checksum.
const OTHER_HEADERS: [&str; 3] = ["algorithm", "mode", "type"];

/// An algorithm of S3.
pub(crate) struct Algorithm {
    name: &'static str,
    /// The kind as which it is stored, if it can be.
    kind: Option<ChecksumKind>,
    begin: fn(&mut ChecksumHasher),
    result: fn(&dto::Checksum) -> Option<&str>,
}

macro_rules! algorithms {
    ($($name:ident, $result:ident, $kind:expr;)*) => {
        static ALGORITHMS: &[Algorithm] = &[$(Algorithm {
            name: stringify!($name),
            kind: $kind,
            begin: |hasher| hasher.$name = Some(s3s::crypto::Checksum::new()),
            result: |sums| sums.$result.as_deref(),
        },)*];
    };
}

algorithms! {
    crc32, checksum_crc32, Some(ChecksumKind::Crc32);
    crc32c, checksum_crc32c, Some(ChecksumKind::Crc32c);
    crc64nvme, checksum_crc64nvme, Some(ChecksumKind::Crc64nvme);
    sha1, checksum_sha1, Some(ChecksumKind::Sha1);
    sha256, checksum_sha256, Some(ChecksumKind::Sha256);
    md5, checksum_md5, None;
    sha512, checksum_sha512, None;
    xxhash3, checksum_xxhash3, None;
    xxhash64, checksum_xxhash64, None;
    xxhash128, checksum_xxhash128, None;
}

impl Algorithm {
    pub(crate) fn named(name: &str) -> Result<&'static Self, Error> {
        ALGORITHMS.iter().find(|known| known.name.eq_ignore_ascii_case(name)).ok_or_else(|| unsupported(name))
    }

    /// The kind as which the checksum is stored. Other algorithms are refused.
    pub(crate) fn stored(&self) -> Result<ChecksumKind, Error> {
        self.kind.ok_or_else(|| unsupported(self.name))
    }

    /// Whether this is the checksum of no bytes at all.
    pub(crate) fn is_of_nothing(&self, value: &str) -> bool {
        let mut hasher = ChecksumHasher::default();
        (self.begin)(&mut hasher);
        (self.result)(&hasher.finalize()) == Some(value)
    }
}

fn unsupported(name: &str) -> Error {
    let text = format!(
        "the checksum algorithm {name:?} is not supported for this request: use CRC32, CRC32C, CRC64NVME, SHA1 or SHA256"
    );
    Error::new(Code::InvalidRequest, text)
}

/// The algorithm of a header that carries a checksum; `None` for other headers.
pub(crate) fn algorithm_of(header: &str) -> Option<Result<&'static Algorithm, Error>> {
    header.strip_prefix(PREFIX).filter(|name| !OTHER_HEADERS.contains(name)).map(Algorithm::named)
}

pub(crate) fn from_base64(text: &str) -> Option<Bytes> {
    base64_simd::STANDARD.decode_to_vec(text.trim()).ok().map(Bytes::from)
}

/// The value of a checksum in a request.
pub(crate) fn value(text: &str) -> Result<Bytes, Error> {
    from_base64(text)
        .ok_or_else(|| Error::new(Code::BadDigest, "a checksum in the request is not valid base64"))
}

/// The value of `Content-MD5`.
pub(crate) fn content_md5(headers: &HeaderMap) -> Result<Option<Bytes>, Error> {
    let parse = |text: String| from_base64(&text).filter(|bytes| bytes.len() == 16);
    let wrong = || Error::new(Code::InvalidDigest, "Content-MD5 must be 16 bytes in base64");
    text::header(headers, "content-md5").map(|text| parse(text).ok_or_else(wrong)).transpose()
}

/// The checksums that a body has to match.
#[derive(Default)]
pub(crate) struct Checksums {
    /// A checksum without a value comes in a trailer.
    expected: Vec<(&'static Algorithm, Option<Bytes>)>,
    /// The algorithm that the request has chosen.
    chosen: Option<&'static Algorithm>,
    trailers: Option<Trailers>,
    hasher: Option<Box<ChecksumHasher>>,
}

impl Checksums {
    /// The checksums in `x-amz-checksum-…`.
    pub(crate) fn of(headers: &HeaderMap, trailers: Option<Trailers>) -> Result<Self, Error> {
        let mut expected = Vec::new();
        for name in headers.keys() {
            if let Some(algorithm) = algorithm_of(name.as_str())
                && let Some(text) = text::header(headers, name)
            {
                expected.push((algorithm?, Some(value(&text)?)));
            }
        }
        for name in text::header(headers, "x-amz-trailer").unwrap_or_default().to_ascii_lowercase().split(',')
        {
            expected.extend(algorithm_of(name.trim()).transpose()?.map(|algorithm| (algorithm, None)));
        }
        let names = ["x-amz-sdk-checksum-algorithm", "x-amz-checksum-algorithm"];
        let chosen = names.into_iter().find_map(|name| text::header(headers, name));
        Ok(Self {
            expected,
            chosen: chosen.as_deref().map(Algorithm::named).transpose()?,
            trailers,
            hasher: None,
        })
    }

    /// Adds `Content-MD5`.
    pub(crate) fn with_content_md5(mut self, headers: &HeaderMap) -> Result<Self, Error> {
        if let Some(md5) = content_md5(headers)? {
            self.expected.push((Algorithm::named("md5")?, Some(md5)));
        }
        Ok(self)
    }

    /// Removes the checksum that the crate `s3` will compare and store.
    pub(crate) fn take_stored(&mut self) -> Option<(ChecksumKind, ExpectedChecksum)> {
        let Some(place) = self.expected.iter().position(|(algorithm, _)| algorithm.kind.is_some()) else {
            return Some((self.chosen?.kind?, ExpectedChecksum::Unknown));
        };
        let ((algorithm, value), trailers) = (self.expected.remove(place), self.trailers.clone());
        let in_trailer =
            || ExpectedChecksum::Trailer(Box::new(move || trailer(trailers.as_ref(), algorithm)));
        Some((algorithm.kind?, value.map_or_else(in_trailer, ExpectedChecksum::Known)))
    }

    /// Takes the next bytes of the body.
    pub(crate) fn update(&mut self, bytes: &[u8]) {
        if !self.expected.is_empty() {
            self.hasher().update(bytes);
        }
    }

    /// Compares the checksums at the end of the body.
    pub(crate) fn compare(&mut self) -> Result<(), Error> {
        if self.expected.is_empty() {
            return Ok(());
        }
        let sums = std::mem::take(self.hasher()).finalize();
        for (algorithm, value) in std::mem::take(&mut self.expected) {
            let expected = value.or_else(|| trailer(self.trailers.as_ref(), algorithm));
            if expected.is_none() || expected != (algorithm.result)(&sums).and_then(from_base64) {
                let text = format!(
                    "the request body does not match its checksum ({}): it may have been damaged in transit; send it again",
                    algorithm.name.to_uppercase()
                );
                return Err(Error::new(Code::BadDigest, text));
            }
        }
        Ok(())
    }

    fn hasher(&mut self) -> &mut ChecksumHasher {
        self.hasher.get_or_insert_with(|| {
            let mut hasher = Box::default();
            self.expected.iter().for_each(|(algorithm, _)| (algorithm.begin)(&mut hasher));
            hasher
        })
    }
}

fn trailer(trailers: Option<&Trailers>, algorithm: &Algorithm) -> Option<Bytes> {
    from_base64(&trailers?.get(&format!("{PREFIX}{}", algorithm.name))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checksums(headers: &[(&str, &str)]) -> Result<Checksums, Error> {
        let headers =
            headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
        Checksums::of(&headers, None)?.with_content_md5(&headers)
    }

    /// Every declared checksum is compared, and an unknown one is refused.
    #[test]
    fn all_checksums_count() {
        let compare = |headers: &[(&str, &str)]| {
            let compared = checksums(headers).and_then(|mut checksums| {
                checksums.update(b"x");
                checksums.compare()
            });
            compared.map_err(|error| error.code)
        };
        let (crc, md5) = (("x-amz-checksum-crc32", "jNwWgw=="), ("content-md5", "ndTkYSaMgDT1yFZOFVxnpg=="));
        assert_eq!(compare(&[crc, md5, ("x-amz-checksum-type", "FULL_OBJECT")]), Ok(()));
        assert_eq!(compare(&[crc, ("x-amz-checksum-xxhash64", "AAAAAAAAAAA=")]), Err(Code::BadDigest));
        assert_eq!(compare(&[md5, ("x-amz-trailer", "x-amz-checksum-sha512")]), Err(Code::BadDigest));
        assert_eq!(compare(&[("x-amz-checksum-crc16", "AAA=")]), Err(Code::InvalidRequest));
        assert_eq!(compare(&[("content-md5", "AAAA")]), Err(Code::InvalidDigest));
    }

    /// The stored checksum is the declared one, or else one of the chosen algorithm.
    #[test]
    fn one_checksum_is_stored() {
        let stored =
            |headers: &[(&str, &str)]| checksums(headers).unwrap().take_stored().map(|(kind, _)| kind);
        assert_eq!(stored(&[("x-amz-trailer", "X-Amz-Checksum-CRC32C")]), Some(ChecksumKind::Crc32c));
        assert_eq!(stored(&[("x-amz-sdk-checksum-algorithm", "SHA1")]), Some(ChecksumKind::Sha1));
        assert_eq!(stored(&[("x-amz-checksum-sha512", "AAAA")]), None);
    }
}
