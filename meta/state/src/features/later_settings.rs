//! The guard that keeps an intruder's settings off restored files.
//!
//! A restored file is a new version, so the present settings of its bucket apply to it. An intruder who has set an expiry rule, a
//! default retention or a policy would thus delete, lock or publish all that the tenant gets back. So whoever returns files to
//! an earlier time first asks for the settings that were made after that time.

use bytes::Bytes;
use proto::public::Exposure;
use proto::wire::{Bucket, DefaultRetention, ExpiryRule};

use crate::db::error::Result;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::versions::VersionLayer;
use crate::versions::history::BucketState;

/// A setting of a bucket that acts on each new version.
#[derive(Clone, Debug, PartialEq)]
pub enum AppliedSetting {
    /// Locks the version.
    DefaultRetention(DefaultRetention),
    /// Deletes the version later.
    ExpiryRule(ExpiryRule),
    /// Lets everyone read the version.
    PublicAccess(Exposure),
}

/// The settings of a bucket that lock, delete or publish a new version.
pub fn applied(bucket: &Bucket) -> Vec<AppliedSetting> {
    let mut settings = Vec::new();
    if let Some(retention) = bucket.default_retention() {
        settings.push(AppliedSetting::DefaultRetention(retention));
    }
    for rule in bucket.deleting_rules() {
        settings.push(AppliedSetting::ExpiryRule(rule.clone()));
    }
    if bucket.is_public() {
        settings.push(AppliedSetting::PublicAccess(bucket.exposure()));
    }
    settings
}

/// The applied settings that a bucket has now, and did not have then. `then` is `None` if the bucket did not exist.
pub fn between(then: Option<&Bucket>, now: &Bucket) -> Vec<AppliedSetting> {
    let known = then.map(applied).unwrap_or_default();
    // The setting of a gateway has no history, and no intruder can have made it.
    let mut later = applied(&Bucket { is_open_at_gateway: false, ..now.clone() });
    later.retain(|setting| match setting {
        // A later block only takes a part of the earlier public access away.
        AppliedSetting::PublicAccess(exposure) => {
            !then.is_some_and(|then| is_within(exposure, &then.exposure()))
        }
        setting => !known.contains(setting),
    });
    later
}

/// Whether each public part of one exposure is public in the other one, too.
fn is_within(own: &Exposure, wider: &Exposure) -> bool {
    let has_all = |own: &[Bytes], wider: &[Bytes]| {
        own.iter().all(|it| wider.iter().any(|prefix| it.starts_with(prefix)))
    };
    has_all(&own.read_prefixes, &wider.read_prefixes)
        && has_all(&own.list_prefixes, &wider.list_prefixes)
        && (wider.by_acl || !own.by_acl)
}

/// The applied settings that a bucket has got after this time, according to its history.
pub(crate) fn since(
    state: &VersionLayer,
    tx: &Tx<'_>,
    tenant: &str,
    bucket: &str,
    time_ms: u64,
) -> Result<Vec<AppliedSetting>> {
    let Some(before_change) = state.first_after(tx, &t::bucket_history(tenant, bucket), time_ms)? else {
        return Ok(Vec::new());
    };
    let then = BucketState { row: before_change.bucket, settings: before_change.settings }.describe(state);
    match state.bucket_state(tx, tenant, bucket)?.describe(state) {
        Some(now) => Ok(between(then.as_ref(), &now)),
        None => Ok(Vec::new()),
    }
}

#[cfg(test)]
mod tests {
    use proto::wire::{BucketPolicy, PublicAccess};

    use super::*;

    /// A stricter block is no later setting, but its removal is.
    #[test]
    fn only_wider_access_is_later() {
        let policy = Some(BucketPolicy { read_prefixes: vec!["web/".into()], ..Default::default() });
        let open = Bucket { allows_public: true, policy, ..Default::default() };
        let public_access = Some(PublicAccess { ignores_lists: true, ..Default::default() });
        let stricter = Bucket { public_access, ..open.clone() };
        assert_eq!(between(Some(&open), &stricter), []);
        assert_eq!(between(Some(&stricter), &open), [AppliedSetting::PublicAccess(open.exposure())]);
    }
}
