//! The public part of a bucket, for listings and for the warnings of plans.

use proto::wire;
use serde::Serialize;

pub(crate) fn to_json(bucket: &wire::Bucket) -> PublicJson {
    let exposure = bucket.exposure();
    let texts = |prefixes: &[bytes::Bytes]| {
        Vec::from_iter(prefixes.iter().map(|it| String::from_utf8_lossy(it).into_owned()))
    };
    PublicJson {
        allowed: bucket.allows_public,
        read_prefixes: texts(&exposure.read_prefixes),
        list_prefixes: texts(&exposure.list_prefixes),
        by_acl: exposure.by_acl,
        by_gateway: bucket.is_open_at_gateway,
    }
}

/// The permission to publish a bucket, and its public part.
#[derive(Serialize)]
pub(crate) struct PublicJson {
    allowed: bool,
    read_prefixes: Vec<String>,
    list_prefixes: Vec<String>,
    by_acl: bool,
    by_gateway: bool,
}

/// The line of a plan for a bucket of which something is public.
pub(crate) fn warning(place: &str, bucket: &wire::Bucket) -> Option<String> {
    bucket.is_public().then(|| format!("in bucket {place}, this will be public: {}", bucket.exposure()))
}
