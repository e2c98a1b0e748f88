//! Uploads from the forms of web pages.
//!
//! A form becomes a put: its fields become headers, and its file the body. So a form has the options and the checks of a put. The
//! fields come first, and the signature is checked before any byte of the file is read. As in S3, fields after the file are ignored,
//! because browsers send the submit button there. Fields with other names only serve the conditions of the policy.

use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use env::{Clock, Env};
use futures_util::stream::{BoxStream, unfold};
use futures_util::{StreamExt, TryStreamExt};
use http::header::{CONTENT_TYPE, ETAG, LOCATION};
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, Uri};
use os::Host;
use s3::{Caller, Code, Error, Gateway};
use s3s::Body;
use s3s::dto::{self, StreamingBlob};
use s3s::xml::{Deserialize, Deserializer};
use s3s_multipart::{Boundary, Multipart, parse_content_disposition};
use sync_wrapper::SyncStream;

use super::head::{Head, host_of, is_header, to_header};
use super::policy::{self, Fields};
use super::signature::{Verifier, compare};
use crate::body_end::of_body;
use crate::{text, xml};

/// The most bytes and the longest time before the file begins. Amazon S3 allows 20 KB.
const FIELDS_BYTES_MAX: usize = 64 << 10;
const FIELDS_MAX: usize = 200;
const FIELDS_TIME: Duration = Duration::from_secs(60);

type File = BoxStream<'static, Result<Bytes, s3s_multipart::Error>>;

/// The fields of a form.
pub(super) struct Form(Fields);

/// The boundary between the fields, if the request is sent as a form.
pub(super) fn boundary_of(head: &Head) -> Option<String> {
    let content_type = head.header("content-type").filter(|_| head.parts.method == Method::POST)?;
    let mut parameters = content_type.split(';').map(str::trim);
    parameters.next().filter(|kind| kind.eq_ignore_ascii_case("multipart/form-data"))?;
    let boundary = parameters
        .filter_map(|parameter| parameter.split_once('='))
        .find(|(name, _)| name.eq_ignore_ascii_case("boundary"));
    Some(boundary.map_or("", |(_, value)| value.trim_matches('"')).to_owned())
}

fn malformed(problem: &str) -> Error {
    Error::new(Code::MalformedPOSTRequest, format!("the form cannot be read: {problem}"))
}

fn unreadable(error: s3s_multipart::Error) -> Error {
    match error {
        s3s_multipart::Error::StreamReadFailed(cause) => of_body(&*cause),
        error => malformed(&error.to_string()),
    }
}

fn utf8(bytes: &[u8]) -> Result<String, Error> {
    let wrong =
        |_| malformed("a field is not in UTF-8: give the form the attribute accept-charset=\"utf-8\"");
    str::from_utf8(bytes).map(ToOwned::to_owned).map_err(wrong)
}

impl Form {
    /// Reads the fields up to the file.
    pub(super) async fn read(
        gateway: &Gateway<Host>,
        boundary: &str,
        body: Body,
    ) -> Result<(Self, File), Error> {
        let too_long = || {
            let text = format!(
                "the form is too long: at most {FIELDS_MAX} fields and {FIELDS_BYTES_MAX} bytes may precede the file"
            );
            gateway.over_limit("form", Code::MaxMessageLengthExceeded, text)
        };
        let read = tokio::time::timeout(FIELDS_TIME, Self::read_fields(boundary, body, too_long)).await;
        let late = |_| {
            Err(gateway.over_limit(
                "stalled",
                Code::RequestTimeout,
                "the fields of the form did not arrive within a minute: try again",
            ))
        };
        read.unwrap_or_else(late)
    }

    async fn read_fields(
        boundary: &str,
        body: Body,
        too_long: impl Fn() -> Error,
    ) -> Result<(Self, File), Error> {
        let boundary = Boundary::new(boundary.as_bytes()).map_err(unreadable)?;
        let mut parser = Multipart::new(
            body.map_err(s3s_multipart::Error::stream_read_failed),
            &boundary,
            FIELDS_BYTES_MAX,
        );
        let (mut fields, mut bytes) = (Fields::new(), 0);
        for _ in 0..=FIELDS_MAX {
            let mut part = parser
                .next_part()
                .await
                .map_err(unreadable)?
                .ok_or_else(|| malformed("it has no field named file"))?;
            let (mut name, mut file_name) = (String::new(), None);
            while let Some(header) = part.next_header().await.map_err(unreadable)? {
                let is_disposition = header.name.eq_ignore_ascii_case("content-disposition");
                if let Some(disposition) = parse_content_disposition(header.value).filter(|_| is_disposition)
                {
                    name = utf8(disposition.name.unwrap_or_default())?.to_ascii_lowercase();
                    file_name = disposition.file_name.map(utf8).transpose()?;
                }
            }
            if name == "file" {
                if let Some(key) = fields.get_mut("key") {
                    let file_name = file_name.unwrap_or(name);
                    if key.matches("${filename}").count().saturating_mul(file_name.len()) > FIELDS_BYTES_MAX {
                        return Err(too_long());
                    }
                    *key = key.replace("${filename}", &file_name);
                }
                return Ok((Self(fields), part.take_data_stream().map_err(unreadable)?.boxed()));
            }
            let mut value = Vec::new();
            bytes += name.len();
            while bytes <= FIELDS_BYTES_MAX
                && let Some(piece) = part.next_data().await.map_err(unreadable)?
            {
                bytes += piece.len();
                value.extend_from_slice(&piece);
            }
            if bytes > FIELDS_BYTES_MAX {
                break;
            }
            if !name.starts_with("x-ignore-") && fields.insert(name.clone(), utf8(&value)?).is_some() {
                return Err(Error::new(
                    Code::InvalidArgument,
                    format!("the form has the field {name:?} more than once"),
                ));
            }
        }
        Err(too_long())
    }

    pub(super) fn field(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    fn required(&self, name: &str) -> Result<&str, Error> {
        let missing = || {
            Error::new(Code::InvalidArgument, format!("the form must have the field {name} before the file"))
        };
        self.field(name).ok_or_else(missing)
    }

    /// The access key that the form names.
    pub(super) fn access_key(&self) -> Option<&str> {
        self.field("x-amz-credential")
            .and_then(|credential| credential.split('/').next())
            .or(self.field("awsaccesskeyid"))
    }

    /// Checks the signature of the policy. The date of the signature does not count, because the policy says when it expires.
    pub(super) async fn verify(&self, gateway: &Gateway<Host>, verifier: &Verifier) -> Result<Caller, Error> {
        let unsigned =
            || Error::new(Code::AccessDenied, "the form is not signed: sign its policy with an access key");
        let (key, policy) = (self.access_key().ok_or_else(unsigned)?, self.required("policy")?);
        let Some(credential) = self.field("x-amz-credential") else {
            verifier.check_version_2_is_accepted()?;
            let (signature, signer) = (self.required("signature")?, gateway.signer(key).await?);
            compare(signature, &s3s_sigv2::calculate_signature(&signer.secret, policy))?;
            return Ok(signer.caller.clone());
        };
        let wrong = |name: &str| {
            Error::new(Code::InvalidRequest, format!("the form field {name} has an invalid value"))
        };
        if self.required("x-amz-algorithm")? != "AWS4-HMAC-SHA256" {
            return Err(wrong("x-amz-algorithm"));
        }
        let date =
            s3s_sigv4::AmzDate::parse(self.required("x-amz-date")?).map_err(|_| wrong("x-amz-date"))?;
        let scope = s3s_sigv4::CredentialV4::parse(credential).ok().filter(|scope| scope.aws_service == "s3");
        let scope = scope.ok_or_else(|| wrong("x-amz-credential"))?;
        let (signature, signer) = (self.required("x-amz-signature")?, gateway.signer(key).await?);
        compare(
            signature,
            &s3s_sigv4::calculate_signature(policy, &signer.secret, &date, scope.aws_region, "s3"),
        )?;
        Ok(signer.caller.clone())
    }

    /// Checks the policy, and turns `head` into that of the put. Returns the put's body.
    pub(super) fn to_put(&self, gateway: &Gateway<Host>, head: &mut Head, file: File) -> Result<Body, Error> {
        let (key, mut fields) = (self.required("key")?, self.0.clone());
        if fields.insert("bucket".to_owned(), head.bucket.clone()).is_some_and(|bucket| bucket != head.bucket)
        {
            return Err(Error::new(
                Code::AccessDenied,
                "the bucket field of the form differs from the bucket in the URL",
            ));
        }
        let lengths = policy::check(self.required("policy")?, &fields, gateway.env().clock().wall())?;
        if self.redirect().is_some_and(|url| !url.parse::<Uri>().is_ok_and(|url| url.scheme().is_some())) {
            return Err(Error::new(Code::InvalidArgument, "success_action_redirect must be an absolute URL"));
        }
        (head.parts.method, head.parts.headers) = (Method::PUT, self.headers()?);
        (head.key, head.query) = (key.to_owned(), Vec::new());
        Ok(within(lengths, file))
    }

    fn headers(&self) -> Result<HeaderMap, Error> {
        let mut headers = HeaderMap::new();
        for (name, value) in self.0.iter().filter(|(_, value)| !value.is_empty()) {
            let (name, value) = match name.as_str() {
                "acl" => to_header("x-amz-acl", value)?,
                "tagging" => to_header("x-amz-tagging", &tags_as_query(value)?)?,
                "expires" | "if-match" | "if-none-match" => to_header(name, value)?,
                name if name.starts_with("x-amz-copy-source") => {
                    return Err(Error::new(Code::InvalidArgument, "a form cannot copy an object"));
                }
                name if is_header(name) => to_header(name, value)?,
                _ => continue,
            };
            headers.append(name, value);
        }
        Ok(headers)
    }

    fn redirect(&self) -> Option<&str> {
        self.field("success_action_redirect").or(self.field("redirect"))
    }

    /// The URL of the object that the form uploads.
    pub(super) fn location(&self, head: &Head, is_https: bool) -> String {
        let is_https = is_https || head.header("x-forwarded-proto").is_some_and(|scheme| scheme == "https");
        let bucket = if head.is_virtual_host { String::new() } else { format!("/{}", head.bucket) };
        let key = text::url_encoded(self.field("key").unwrap_or_default().as_bytes());
        format!("{}://{}{bucket}/{key}", if is_https { "https" } else { "http" }, host_of(&head.parts))
    }

    /// Turns the response to the put into the response that the form asks for.
    pub(super) fn finish_response(
        &self,
        bucket: &str,
        mut location: String,
        mut response: Response<Body>,
    ) -> Result<Response<Body>, Error> {
        let (key, etag) = (self.required("key")?, text::header(response.headers(), ETAG).unwrap_or_default());
        *response.status_mut() = match (self.redirect(), self.field("success_action_status")) {
            (Some(url), _) => {
                let (url, fragment) = url.split_at(url.find('#').unwrap_or(url.len()));
                let mut query = form_urlencoded::Serializer::new(String::new());
                let query = query.extend_pairs([("bucket", bucket), ("key", key), ("etag", &etag)]).finish();
                location = format!("{url}{}{query}{fragment}", if url.contains('?') { '&' } else { '?' });
                StatusCode::SEE_OTHER
            }
            (None, Some("200")) => StatusCode::OK,
            (None, Some("201")) => {
                let elements = [("Location", &*location), ("Bucket", bucket), ("Key", key), ("ETag", &etag)];
                let document = xml::write(|xml| {
                    xml.element("PostResponse", |xml| {
                        elements.iter().try_for_each(|(name, text)| xml.content(name, text))
                    })
                });
                *response.body_mut() = Body::from(document?);
                response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
                StatusCode::CREATED
            }
            // S3 defines this response for any other value.
            (None, _) => StatusCode::NO_CONTENT,
        };
        response.headers_mut().insert(LOCATION, text::header_value(&location));
        Ok(response)
    }
}

/// A form has its tags in XML, and a put has them as a query.
fn tags_as_query(document: &str) -> Result<String, Error> {
    let tagging = dto::Tagging::deserialize(&mut Deserializer::new(&xml::normalize(document.as_bytes())?));
    let tagging = tagging.map_err(|error| {
        Error::new(Code::MalformedXML, format!("the form field tagging is not valid: {error}"))
    })?;
    let pairs =
        tagging.tag_set.into_iter().map(|tag| (tag.key.unwrap_or_default(), tag.value.unwrap_or_default()));
    Ok(form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish())
}

/// The file as a body, which fails unless it has one of these lengths.
fn within(lengths: RangeInclusive<u64>, file: File) -> Body {
    let (least, most) = lengths.into_inner();
    let pieces = unfold((file, 0), move |(mut file, bytes)| async move {
        let wrong = |code| {
            Error::new(code, format!("the policy of the form allows files of {least} to {most} bytes"))
        };
        let piece = match file.next().await {
            None if bytes < least => Err(wrong(Code::EntityTooSmall)),
            Some(Ok(piece)) if bytes + piece.len() as u64 > most => Err(wrong(Code::EntityTooLarge)),
            piece => piece?.map_err(unreadable),
        };
        let bytes = bytes + piece.as_ref().map_or(0, |piece| piece.len() as u64);
        Some((piece, (file, bytes)))
    });
    StreamingBlob::wrap(SyncStream::new(Box::pin(pieces))).into()
}
