//! Text in headers and URLs.

use std::time::{SystemTime, UNIX_EPOCH};

use http::header::AsHeaderName;
use http::{HeaderMap, HeaderValue};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use proto::Timestamp;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc2822;

/// All characters but the unreserved ones of a URL and the slash.
const RESERVED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'/');

/// The text of a header; `None` if it is absent or empty. Repeated headers form one list. Programs send UTF-8, and browsers Latin-1.
pub(crate) fn header(headers: &HeaderMap, name: impl AsHeaderName) -> Option<String> {
    let decode = |value: &HeaderValue| match str::from_utf8(value.as_bytes()) {
        Ok(text) => text.to_owned(),
        Err(_) => value.as_bytes().iter().copied().map(char::from).collect(),
    };
    let values = headers.get_all(name).into_iter().filter(|value| !value.is_empty());
    values.map(decode).reduce(|list, next| list + ", " + &next)
}

/// Any text as the value of a header, in UTF-8. Control characters become spaces.
pub(crate) fn header_value(text: &str) -> HeaderValue {
    let printable = text.replace(|character: char| character.is_ascii_control(), " ");
    HeaderValue::from_bytes(printable.trim_matches(' ').as_bytes()).unwrap_or(HeaderValue::from_static(""))
}

/// Bytes as they are written in the path of a URL.
pub(crate) fn url_encoded(bytes: &[u8]) -> String {
    percent_encode(bytes, RESERVED).to_string()
}

/// Parses the dates of HTTP, and those of mail, which some S3 clients send.
pub(crate) fn date(text: &str) -> Option<Timestamp> {
    let of_mail = || OffsetDateTime::parse(text, &Rfc2822).ok().map(SystemTime::from);
    httpdate::parse_http_date(text).ok().or_else(of_mail).map(timestamp)
}

/// A time of the system as a time of the cluster. Times before 1970 become its beginning.
pub(crate) fn timestamp(time: impl Into<SystemTime>) -> Timestamp {
    let since = time.into().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp::from_millis(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Accents survive in both encodings, and no text can break out of its header.
    #[test]
    fn headers_carry_any_text() {
        for bytes in ["é".as_bytes(), b"\xe9"] {
            let headers =
                HeaderMap::from_iter([(http::header::EXPIRES, HeaderValue::from_bytes(bytes).unwrap())]);
            assert_eq!(header(&headers, "expires").as_deref(), Some("é"));
        }
        assert_eq!(header_value("é\r\nx: y\n").as_bytes(), "é  x: y".as_bytes());
        assert_eq!(url_encoded("a+b/c d%é".as_bytes()), "a%2Bb/c%20d%25%C3%A9");
    }

    /// The three forms of RFC 9110, and the form of s3cmd.
    #[test]
    fn dates_parse() {
        for text in [
            "Sun, 06 Nov 1994 08:49:37 GMT",
            "Sunday, 06-Nov-94 08:49:37 GMT",
            "Sun Nov  6 08:49:37 1994",
            "Sun, 06 Nov 1994 08:49:37 +0000",
        ] {
            assert_eq!(date(text), Some(Timestamp::from_millis(784_111_777_000)), "{text}");
        }
        assert_eq!(date("0"), None);
    }
}
