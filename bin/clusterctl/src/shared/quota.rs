//! The flags and the result of `tenant quota` and `bucket quota`.

use proto::limits::NO_QUOTA;
use proto::units::Count;
use proto::{TypedSize, wire};
use serde::Serialize;

use super::arguments::Limit;
use super::session::Session;

/// Limits on the command line.
#[derive(Clone, Copy, Debug, clap::Args)]
#[group(required = true, multiple = true)]
pub(crate) struct Limits {
    /// The maximum size of objects, older versions and parts of uploads together: 9TB, 1.5TiB, 2To, or none.
    #[arg(long, value_name = "SIZE")]
    bytes: Option<Limit<TypedSize>>,
    /// The maximum number of objects, older versions and delete markers together: 1000000, or none.
    #[arg(long, value_name = "COUNT")]
    objects: Option<Limit<Count>>,
}

impl From<Limits> for wire::Quota {
    fn from(limits: Limits) -> Self {
        Self {
            bytes: limits.bytes.map(|Limit(bytes)| bytes.map_or(NO_QUOTA, |typed| typed.size().0)),
            objects: limits.objects.map(|Limit(objects)| objects.map_or(NO_QUOTA, |count| count.0)),
        }
    }
}

pub(crate) fn tell_quota(session: &Session, of: &str, quota: Option<wire::Quota>, typed: Limits) {
    let quota = quota.unwrap_or_default();
    session.format.print(&QuotaJson { quota_bytes: quota.bytes, quota_objects: quota.objects }, || {
        let typed =
            typed.bytes.and_then(|Limit(typed)| typed).filter(|typed| Some(typed.size().0) == quota.bytes);
        let bytes = typed.or(quota.bytes.map(TypedSize::of_limit)).map(|size| format!("{size} at most"));
        let objects = quota.objects.map(|objects| format!("{objects} objects at most"));
        let limits: Vec<String> = bytes.into_iter().chain(objects).collect();
        if limits.is_empty() { format!("{of} has no quota") } else { format!("{of}: {}", limits.join(", ")) }
    });
}

/// The quota after the change.
#[derive(Serialize)]
struct QuotaJson {
    quota_bytes: Option<u64>,
    quota_objects: Option<u64>,
}
