//! XML on its way to and from `s3s`.
//!
//! `s3s` drops CDATA sections and some unknown elements silently, reads `1e3` as 1, and refuses some character references. So
//! each document is checked and rewritten in a plain form first. `s3s` also refuses to write control characters, which keys may
//! have, so the gateway writes the documents that contain users' text.

use std::fmt::Write;

use bytes::Bytes;
use quick_xml::Reader;
use quick_xml::escape::{partial_escape, resolve_xml_entity};
use quick_xml::events::Event;
use s3::{Code, Error};
use s3s::xml::{SerResult, Serializer};

/// The deepest document of S3 has 6 levels.
const DEPTH_MAX: usize = 16;
/// The longest list of S3 has 10 000 parts. Each element becomes a structure of hundreds of bytes, however short it is.
const CHILDREN_MAX: usize = 10_000;
const ELEMENTS_MAX: usize = 100_000;
/// The longest text of an element. A key has at most 1 KiB.
const TEXT_BYTES_MAX: usize = 64 << 10;

/// The elements in which `s3s` skips unknown children, each with its known children.
const CHILDREN: [(&str, &[&str]); 19] = [
    ("AccessControlList", &["Grant"]),
    ("AccessControlPolicy", &["AccessControlList", "Owner"]),
    ("BucketLifecycleConfiguration", &["Rule"]),
    ("CORSConfiguration", &["CORSRule"]),
    ("CompleteMultipartUpload", &["Part"]),
    ("CreateBucketConfiguration", &["Bucket", "Location", "LocationConstraint", "Tags"]),
    ("Delete", &["Object", "Quiet"]),
    ("LegalHold", &["Status"]),
    ("LifecycleConfiguration", &["Rule"]),
    ("ObjectLockConfiguration", &["ObjectLockEnabled", "Rule"]),
    ("ObjectLockRetention", &["Mode", "RetainUntilDate"]),
    ("OwnershipControls", &["Rule"]),
    (
        "PublicAccessBlockConfiguration",
        &["BlockPublicAcls", "BlockPublicPolicy", "IgnorePublicAcls", "RestrictPublicBuckets"],
    ),
    ("Retention", &["Mode", "RetainUntilDate"]),
    ("ServerSideEncryptionConfiguration", &["Rule"]),
    ("TagSet", &["Tag"]),
    ("Tagging", &["TagSet"]),
    ("Tags", &["Tag"]),
    ("VersioningConfiguration", &["MfaDelete", "Status"]),
];

/// The elements that contain a whole number.
const NUMBERS: [&str; 10] = [
    "Days",
    "DaysAfterInitiation",
    "MaxAgeSeconds",
    "NewerNoncurrentVersions",
    "NoncurrentDays",
    "ObjectSizeGreaterThan",
    "ObjectSizeLessThan",
    "PartNumber",
    "Size",
    "Years",
];

fn malformed(problem: impl std::fmt::Display) -> Error {
    Error::new(Code::MalformedXML, format!("the XML of the request is not valid: {problem}"))
}

/// Rewrites a document with nothing but elements and text.
pub(crate) fn normalize(document: &[u8]) -> Result<Bytes, Error> {
    let document = str::from_utf8(document).map_err(|_| malformed("it is not in UTF-8"))?;
    let mut reader = Reader::from_str(document);
    reader.config_mut().expand_empty_elements = true;
    let (mut plain, mut open, mut text) = (String::with_capacity(document.len()), Vec::new(), String::new());
    // The number of children so far, for the document and for each open element.
    let (mut children, mut elements) = (vec![0], 0);
    loop {
        if plain.len() > 2 * document.len() + TEXT_BYTES_MAX {
            return Err(malformed("it has too many characters that need escaping"));
        }
        match reader.read_event().map_err(malformed)? {
            Event::Start(start) => {
                let name = start.name().as_ref().to_owned();
                check_child(&open, &name)?;
                let siblings = children.pop().unwrap_or_default() + 1;
                children.extend([siblings, 0]);
                elements += 1;
                if siblings > CHILDREN_MAX || elements > ELEMENTS_MAX {
                    return Err(malformed("it has too many elements"));
                }
                // Text beside elements is indentation.
                if !std::mem::take(&mut text).trim().is_empty() {
                    return Err(malformed(format!("there is text before <{name}>")));
                }
                plain.extend(["<", &start, ">"]);
                open.push(name);
            }
            Event::End(_) => {
                let (name, text) = (open.pop().unwrap_or_default(), std::mem::take(&mut text));
                children.pop();
                if text.len() > TEXT_BYTES_MAX {
                    return Err(malformed(format!(
                        "<{name:.40}> has more than {TEXT_BYTES_MAX} bytes of text"
                    )));
                }
                let is_number = NUMBERS.contains(&name.as_str());
                if is_number && text.trim().parse::<i64>().is_err() {
                    return Err(malformed(format!("<{name}> must be a whole number")));
                }
                if ["Filter", "And"].contains(&name.as_str()) && !text.trim().is_empty() {
                    return Err(malformed(format!("<{name}> must contain elements, such as <Prefix>")));
                }
                plain.extend([
                    &partial_escape(if is_number { text.trim() } else { &text }),
                    "</",
                    &name,
                    ">",
                ]);
            }
            Event::Text(piece) => text.push_str(&piece),
            Event::CData(piece) => text.push_str(&piece),
            Event::GeneralRef(reference) => match reference.resolve_char_ref().map_err(malformed)? {
                Some(character) => text.push(character),
                None => text.push_str(
                    resolve_xml_entity(&reference).ok_or_else(|| malformed("it uses an unknown entity"))?,
                ),
            },
            Event::DocType(_) => {
                return Err(malformed("it has a document type declaration, which is not allowed"));
            }
            Event::Eof if open.is_empty() && text.trim().is_empty() => return Ok(plain.into()),
            Event::Eof => return Err(malformed("it does not end with the closing tag of its root element")),
            Event::Empty(_) | Event::Comment(_) | Event::Decl(_) | Event::PI(_) => {}
        }
    }
}

fn check_child(open: &[String], name: &str) -> Result<(), Error> {
    if open.len() >= DEPTH_MAX {
        return Err(malformed(format!("it has more than {DEPTH_MAX} levels")));
    }
    match CHILDREN.iter().find(|(parent, _)| open.last().is_some_and(|last| last == parent)) {
        Some((parent, known)) if !known.contains(&name) => {
            Err(malformed(format!("<{parent}> cannot contain <{name:.40}>, only {}", known.join(", "))))
        }
        _ => Ok(()),
    }
}

/// Writes a document. Control characters become character references, as in Amazon S3.
pub(crate) fn write(
    content: impl FnOnce(&mut Serializer<&mut Vec<u8>>) -> SerResult,
) -> Result<Bytes, Error> {
    let mut raw = Vec::new();
    let mut serializer = Serializer::new(&mut raw);
    let written = serializer.decl().and_then(|()| content(&mut serializer));
    written.map_err(|error| Error::new(Code::InternalError, error.to_string()))?;
    let raw = String::from_utf8(raw).map_err(|error| Error::new(Code::InternalError, error.to_string()))?;
    let is_special =
        |character| matches!(character, '\0'..='\x08' | '\x0b'..='\x1f' | '\u{fffe}' | '\u{ffff}');
    if !raw.contains(is_special) {
        return Ok(raw.into());
    }
    let mut escaped = String::with_capacity(raw.len());
    for character in raw.chars() {
        if is_special(character) {
            // Writing to a string cannot fail.
            let _ = write!(escaped, "&#x{:x};", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    Ok(escaped.into())
}

/// The text of an element in the document of an error response.
pub(crate) fn error_element(response: &http::Response<s3s::Body>, name: &str) -> Option<String> {
    let body = response.body().bytes()?;
    let (_, rest) = str::from_utf8(&body).ok()?.split_once(&format!("<{name}>"))?;
    Some(quick_xml::escape::unescape(rest.split_once('<')?.0).ok()?.into_owned())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use s3s::dto;
    use s3s::xml::{Deserialize, Deserializer, Serialize};

    use super::*;

    fn keys(document: &[u8]) -> Vec<String> {
        let plain = normalize(document).unwrap();
        let delete = dto::Delete::deserialize(&mut Deserializer::new(&plain)).unwrap();
        delete.objects.into_iter().map(|object| object.key).collect()
    }

    /// Each way to write text in XML gives that text.
    #[test]
    fn text_is_kept() {
        let document = "\u{feff}<?xml version='1.0'?>\r\n<Delete>\r\n <!-- - --><Object><Key> <![CDATA[<a>]]>&#3;&#x1F600;&amp;lt;\
                        </Key></Object>\r\n</Delete>\r\n";
        assert_eq!(keys(document.as_bytes()), [" <a>\u{3}😀&lt;"]);
    }

    /// Documents that would be misread are refused.
    #[test]
    fn mistakes_are_refused() {
        for (document, cause) in [
            (&b"<Retention><Mod>COMPLIANCE</Mod></Retention>"[..], "cannot contain <Mod>"),
            (b"<Days>1e3</Days>", "whole number"),
            (b"<Filter>tmp/</Filter>", "must contain elements"),
            (b"<!DOCTYPE a><a/>", "document type"),
            (b"<a>&e;</a>", "entity"),
            (b"<a>", "closing tag"),
            (b"<a>\xe9</a>", "UTF-8"),
            ("<a/>".repeat(CHILDREN_MAX + 1).as_bytes(), "too many elements"),
            ("<a>".repeat(DEPTH_MAX + 1).as_bytes(), "levels"),
        ] {
            let error = normalize(document).unwrap_err();
            assert!(error.code == Code::MalformedXML && error.message.contains(cause), "{error}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        /// A key that a listing returns can be named in a request.
        #[test]
        fn keys_round_trip(key in "[\\x01-\\x7fé😀]{1,20}") {
            let object = dto::ObjectIdentifier { key: key.clone(), ..Default::default() };
            let delete = dto::Delete { objects: vec![object], quiet: None };
            prop_assert_eq!(keys(&write(|xml| delete.serialize(xml)).unwrap()), [key]);
        }

        /// Any mix of markup is refused, or rewritten in a form that stays the same from then on.
        #[test]
        fn rewriting_is_stable(document in "(<a>|</a>|<a/>|<!\\[CDATA\\[|\\]\\]>|&#|&lt;|<!--|-->|[<>&;x3 \r]){0,12}") {
            if let Ok(plain) = normalize(document.as_bytes()) {
                prop_assert_eq!(normalize(&plain), Ok(plain));
            }
        }
    }
}
