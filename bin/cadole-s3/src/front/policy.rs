//! The signed policy of a form, which decides on each of the form's fields.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use proto::Timestamp;
use s3::{Code, Error};
use s3s::post_policy::{PostPolicy, PostPolicyCondition};

use crate::text;

/// The fields of a form, by their names in lower case.
pub(super) type Fields = BTreeMap<String, String>;

/// Whether a field needs no condition: it belongs to the signature or to the page, or only asks for encryption with the cluster's key.
fn is_free(name: &str) -> bool {
    let free = [
        "awsaccesskeyid",
        "policy",
        "signature",
        "submit",
        "x-amz-server-side-encryption",
        "x-amz-signature",
    ];
    free.contains(&name) || name.starts_with("x-ignore-")
}

/// Checks the fields, which include the bucket, and returns the lengths that the file may have.
pub(super) fn check(policy: &str, fields: &Fields, now: Timestamp) -> Result<RangeInclusive<u64>, Error> {
    let PostPolicy { expiration, conditions } = PostPolicy::from_base64(policy).map_err(|error| {
        Error::new(Code::InvalidPolicyDocument, format!("the policy of the form is not valid: {error}"))
    })?;
    let denied = |text: String| Err(Error::new(Code::AccessDenied, text));
    if now >= text::timestamp(time::OffsetDateTime::from(expiration)) {
        return denied("Request has expired".to_owned());
    }
    let (mut lengths, mut covered) = (0..=u64::MAX, Vec::new());
    for condition in &conditions {
        let (field, holds) = match condition {
            PostPolicyCondition::Eq { field, value } => (field, fields.get(field) == Some(value)),
            PostPolicyCondition::StartsWith { field, prefix } => {
                let value = fields.get(field).map_or("", String::as_str);
                // Browsers use the last of several content types.
                let holds = match field.as_str() {
                    "content-type" => value.split(',').all(|kind| kind.trim().starts_with(prefix)),
                    _ => value.starts_with(prefix),
                };
                (field, holds)
            }
            PostPolicyCondition::ContentLengthRange { min, max } => {
                lengths = *min.max(lengths.start())..=*max.min(lengths.end());
                continue;
            }
        };
        if !holds {
            return denied(format!(
                "the field {field:?} does not meet its condition in the policy of the form"
            ));
        }
        covered.push(field);
    }
    match fields.keys().find(|name| !is_free(name) && !covered.contains(name)) {
        Some(name) => denied(format!(
            "the policy of the form has no condition for {name:?}: add one, or omit the field"
        )),
        None => Ok(lengths),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each field needs a condition that holds, and all ranges of the length count.
    #[test]
    fn policies_decide() {
        let policy = r#"{"expiration": "1970-01-02T00:00:00Z", "conditions": [{"bucket": "files"},
            ["starts-with", "$Content-Type", "image/"], ["content-length-range", 1, 9], ["content-length-range", 0, 5]]}"#;
        let check = |changed: (&str, &str), now_ms| {
            let fields = [("bucket", "files"), ("content-type", "image/png"), changed];
            let fields =
                fields.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
            check(&base64_simd::STANDARD.encode_to_string(policy), &fields, Timestamp::from_millis(now_ms))
                .ok()
        };
        assert_eq!(check(("x-ignore-me", ""), 0), Some(1..=5));
        assert_eq!(check(("x-ignore-me", ""), 86_400_000), None);
        for changed in [
            ("bucket", "other"),
            ("content-type", "image/png, text/html"),
            ("x-amz-server-side-encryption-customer-key", ""),
        ] {
            assert_eq!(check(changed, 0), None, "{changed:?}");
        }
    }
}
