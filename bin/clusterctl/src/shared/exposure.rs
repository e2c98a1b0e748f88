//! The public part of a bucket, for listings and for the warnings of plans.

use proto::wire;
use serde_json::{Value, json};

pub(crate) fn to_json(bucket: &wire::Bucket) -> Value {
    let exposure = bucket.exposure();
    let texts =
        |prefixes: &[bytes::Bytes]| Value::from_iter(prefixes.iter().map(|it| String::from_utf8_lossy(it)));
    json!({
        "allowed": bucket.allows_public, "read_prefixes": texts(&exposure.read_prefixes),
        "list_prefixes": texts(&exposure.list_prefixes), "by_acl": exposure.by_acl, "by_gateway": bucket.is_open_at_gateway,
    })
}

/// The line of a plan for a bucket of which something is public.
pub(crate) fn warning(place: &str, bucket: &wire::Bucket) -> Option<String> {
    bucket.is_public().then(|| format!("in bucket {place}, this will be public: {}", bucket.exposure()))
}
