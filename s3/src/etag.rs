//! ETags, by which clients recognize an object that they have.

use client::ObjectInfo;
use proto::Version;
use proto::text::hex;
use proto::wire::S3Facts;

/// A condition on the ETag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Matches {
    /// `*`: there is an object.
    Any,
    /// One of these, without quotes.
    OneOf(Vec<String>),
}

impl Matches {
    /// Parses `*` or a list of ETags, with or without their quotes. Weak ETags count only in a weak comparison (RFC 9110, section
    /// 8.8.3.2).
    pub fn parse(text: &str, is_weak: bool) -> Self {
        if text.trim() == "*" {
            return Self::Any;
        }
        let unquoted = |etag: &str| match etag.trim().strip_prefix("W/") {
            Some(weak) => is_weak.then(|| weak.trim_matches('"').to_owned()),
            None => Some(etag.trim().trim_matches('"').to_owned()),
        };
        Self::OneOf(text.split(',').filter_map(unquoted).collect())
    }

    /// Whether the ETag of this object matches.
    pub fn holds(&self, info: &ObjectInfo, facts: &S3Facts) -> bool {
        match self {
            Self::Any => true,
            Self::OneOf(requested) => requested.contains(&of(info, facts)),
        }
    }
}

/// The ETag of an object, without quotes: its MD5 in hexadecimal. A multipart object has the MD5 of its parts' MD5s, followed by
/// the number of parts. An object without an MD5 gets an ETag that no client mistakes for one.
pub fn of(info: &ObjectInfo, facts: &S3Facts) -> String {
    text(info.version, info.crc32c, facts)
}

pub(crate) fn text(version: Version, crc32c: u32, facts: &S3Facts) -> String {
    match (facts.md5.is_empty(), facts.parts) {
        (true, _) => format!("{:016x}{crc32c:08x}-1", version.0),
        (false, 0) => hex(&facts.md5),
        (false, parts) => format!("{}-{parts}", hex(&facts.md5)),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proto::Timestamp;

    use super::*;

    /// Three kinds of ETag, told apart by their ends.
    #[test]
    fn etags() {
        let info = ObjectInfo {
            key: "k".parse().unwrap(),
            version: Version(7),
            size: 1,
            crc32c: 0xab,
            modified: Timestamp::ZERO,
            content_type: String::new(),
            user_metadata: BTreeMap::new(),
        };
        let md5 = vec![0x0f; 16];
        let whole = S3Facts { md5: md5.into(), ..Default::default() };
        assert_eq!(of(&info, &S3Facts::default()), "0000000000000007000000ab-1");
        assert_eq!(of(&info, &whole), "0f".repeat(16));
        assert_eq!(of(&info, &S3Facts { parts: 3, ..whole.clone() }), "0f".repeat(16) + "-3");
        let holds = |text: &str, is_weak| {
            Matches::parse(&text.replace("ETAG", &"0f".repeat(16)), is_weak).holds(&info, &whole)
        };
        assert!(["*", "ETAG", r#""x", "ETAG""#].iter().all(|text| holds(text, false)));
        assert!(holds(r#"W/"ETAG""#, true) && !holds(r#"W/"ETAG""#, false) && !holds(r#""x""#, true));
    }
}
