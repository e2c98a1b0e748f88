//! The head of a request, with its bucket, key and query.

use http::header::HOST;
use http::request::Parts;
use http::{HeaderName, HeaderValue};
use percent_encoding::percent_decode_str;
use proto::limits::KEY_BYTES_MAX;
use s3::public::PublicName;
use s3::{Code, Error};

use crate::{checksums, text};

/// The parameters of presigned URLs, in lower case.
const SIGNATURE_PARAMETERS: [&str; 10] = [
    "awsaccesskeyid",
    "expires",
    "signature",
    "x-amz-algorithm",
    "x-amz-content-sha256",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-expires",
    "x-amz-signature",
    "x-amz-signedheaders",
];

/// The head of a request.
#[derive(Clone)]
pub(super) struct Head {
    pub(super) parts: Parts,
    /// Empty for a request to the whole service.
    pub(super) bucket: String,
    /// Whether the host names the bucket, instead of the path.
    pub(super) is_virtual_host: bool,
    /// Empty for a request to a bucket.
    pub(super) key: String,
    /// Names and values, sorted by name.
    pub(super) query: Vec<(String, String)>,
}

/// The host that a request names. HTTP/2 has it in the URL.
pub(super) fn host_of(parts: &Parts) -> String {
    text::header(&parts.headers, HOST)
        .or_else(|| parts.uri.authority().map(ToString::to_string))
        .unwrap_or_default()
}

/// Whether a parameter of the query or a field of a form stands for the header of this name, which is in lower case.
pub(super) fn is_header(name: &str) -> bool {
    let standard = [
        "cache-control",
        "content-disposition",
        "content-encoding",
        "content-language",
        "content-md5",
        "content-type",
    ];
    standard.contains(&name) || name.starts_with("x-amz-") && !is_of_signature(name)
}

/// Whether a parameter of the query or a field of a form, in lower case, belongs to the signature.
pub(super) fn is_of_signature(name: &str) -> bool {
    SIGNATURE_PARAMETERS.contains(&name)
}

/// A parameter of the query or a field of a form as a header.
pub(super) fn to_header(name: &str, text: &str) -> Result<(HeaderName, HeaderValue), Error> {
    let encoded = || s3s_rfc2047::encode(text).ok().filter(|_| name.starts_with("x-amz-meta-"))?.parse().ok();
    let header = name.parse().ok().zip(HeaderValue::from_bytes(text.as_bytes()).ok().or_else(encoded));
    header.ok_or_else(|| {
        let text = format!("{name:?} cannot be returned as a header: use a name of letters, digits and hyphens, and one line of text");
        Error::new(Code::InvalidArgument, text)
    })
}

impl Head {
    /// A request to `BUCKET.DOMAIN` is for that bucket. In other requests, the path begins with the bucket.
    pub(super) fn parse(parts: Parts, domain: Option<&str>) -> Result<Self, Error> {
        let path = percent_decode_str(parts.uri.path()).decode_utf8().ok();
        let path = path.as_deref().and_then(|path| path.strip_prefix('/'));
        let path =
            path.ok_or_else(|| Error::new(Code::InvalidURI, "the path of the request is not in UTF-8"))?;
        let without_port = |host: &str| host.split(':').next().unwrap_or_default().to_ascii_lowercase();
        let host = without_port(&host_of(&parts));
        let of_host = domain.and_then(|domain| host.strip_suffix(&without_port(domain))?.strip_suffix('.'));
        let (bucket, key) = match of_host {
            Some(bucket) => (bucket, path),
            None => path.split_once('/').unwrap_or((path, "")),
        };
        if of_host.is_some() || !path.is_empty() {
            PublicName::parse(bucket)?;
        }
        if key.len() > KEY_BYTES_MAX {
            return Err(Error::new(
                Code::KeyTooLongError,
                format!("the object key is longer than {KEY_BYTES_MAX} bytes"),
            ));
        }
        let query = form_urlencoded::parse(parts.uri.query().unwrap_or_default().as_bytes());
        let mut query: Vec<(String, String)> = query.into_owned().collect();
        query.sort();
        let (bucket, key, is_virtual_host) = (bucket.to_owned(), key.to_owned(), of_host.is_some());
        Ok(Self { parts, bucket, is_virtual_host, key, query })
    }

    pub(super) fn parameter(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(found, _)| found == name).map(|(_, value)| value.as_str())
    }

    pub(super) fn header(&self, name: &str) -> Option<String> {
        text::header(&self.parts.headers, name)
    }

    /// Adds the headers that a presigned URL has in its query. They replace headers of the request, which may be unsigned.
    pub(super) fn adopt_query(&mut self) -> Result<(), Error> {
        for (name, text) in &self.query {
            let name = name.to_ascii_lowercase();
            // The SDK for JavaScript signs the checksum of an empty body when it does not know the body yet.
            let is_placeholder = checksums::algorithm_of(&name)
                .is_some_and(|found| found.is_ok_and(|found| found.is_of_nothing(text)));
            if !is_header(&name) || is_placeholder {
                continue;
            }
            let (header, value) = to_header(&name, text)?;
            let replaced = self.parts.headers.insert(header, value.clone());
            if replaced.is_some_and(|replaced| replaced != value) && name.starts_with("x-amz-") {
                return Err(Error::new(
                    Code::InvalidArgument,
                    format!("the request has two different values of {name}"),
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::front) fn head(method: &str, url: &str, headers: &[(&str, &str)]) -> Result<Head, Error> {
        let request = http::Request::builder().method(method).uri(url);
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        Head::parse(request.body(()).unwrap().into_parts().0, Some("s3.example.org"))
    }

    /// The bucket is found wherever clients put it.
    #[test]
    fn buckets_and_keys_are_found() {
        let found =
            |url, headers| head("GET", url, headers).map(|head| format!("{} {}", head.bucket, head.key));
        assert_eq!(found("/a//b%20+", &[("host", "Files.s3.example.org:443")]).unwrap(), "files a//b +");
        assert_eq!(found("https://files.s3.example.org/a", &[]).unwrap(), "files a");
        assert_eq!(found("/files/a", &[("host", "s3.example.org")]).unwrap(), "files a");
        assert_eq!(found("/", &[]).unwrap(), " ");
        for (url, code) in [("/files/%ff", Code::InvalidURI), ("//a", Code::InvalidBucketName)] {
            assert_eq!(found(url, &[]).unwrap_err().code, code);
        }
    }

    /// Headers in the query count, except for the checksum of an unknown body.
    #[test]
    fn queries_carry_headers() {
        let url = "/files/k?X-Amz-Meta-A=%C3%A9&x-amz-checksum-crc32=AAAAAA%3D%3D&x-amz-checksum-crc32c=AAAB&X-Amz-Date=1";
        let mut adopting = head("PUT", url, &[]).unwrap();
        adopting.adopt_query().unwrap();
        let names = ["x-amz-meta-a", "x-amz-checksum-crc32", "x-amz-checksum-crc32c", "x-amz-date"];
        assert_eq!(
            names.map(|name| adopting.header(name)),
            [Some("é".into()), None, Some("AAAB".into()), None]
        );
        let mut typed =
            head("PUT", "/files/k?Content-Type=image/png", &[("content-type", "text/html")]).unwrap();
        typed.adopt_query().unwrap();
        assert_eq!(typed.header("content-type").as_deref(), Some("image/png"));
        assert!(head("PUT", url, &[("x-amz-meta-a", "other")]).unwrap().adopt_query().is_err());
    }
}
