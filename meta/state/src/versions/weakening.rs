//! The changes with which an intruder prepares an attack: those after which data is easier to destroy, or to read.
//!
//! The stolen key is often that of a backup program, which extends locks and creates buckets every day. If such changes counted as
//! preparation, the advised restore would undo a week of its work.

use proto::wire::{Lock, Versioning};

use crate::versions::VersionLayer;
use crate::versions::history::{BucketState, Properties};
use crate::versions::lock::is_weaker_default;

/// Whether a change at this time has shortened or lifted a lock, or has published the version.
pub(crate) fn of_version(before: &Properties, after: &Properties, time_ms: u64) -> bool {
    let is_published = after.is_public && !before.is_public;
    is_published || of_lock(before.lock.unwrap_or_default(), after.lock.unwrap_or_default(), time_ms)
}

fn of_lock(before: Lock, after: Lock, time_ms: u64) -> bool {
    if before.is_held() && !after.is_held() {
        return true;
    }
    let Some(old) = before.retention.filter(|old| old.until_ms > time_ms) else { return false };
    let new = after.retention.unwrap_or_default();
    new.mode < old.mode || new.until_ms < old.until_ms
}

/// Whether the bucket protects its versions less than before. A new bucket has nothing to protect yet.
pub(crate) fn of_bucket(state: &VersionLayer, before: &BucketState, after: &BucketState) -> bool {
    let Some(old) = before.describe(state) else { return false };
    let Some(new) = after.describe(state) else {
        // A bucket of the same name would have none of these.
        return old.lock.is_some() || old.versioning() == Versioning::Enabled || old.encrypts;
    };
    let new_default = new.default_retention().unwrap_or_default();
    let weakenings = [
        old.versioning() == Versioning::Enabled && new.versioning() != Versioning::Enabled,
        old.default_retention().is_some_and(|old| is_weaker_default(new_default, old)),
        new.deleting_rules().any(|rule| !old.expiry.contains(rule)),
        old.encrypts && !new.encrypts,
        new.is_public() && new.exposure() != old.exposure(),
        new.routine.is_some() && new.routine != old.routine,
    ];
    weakenings.contains(&true)
}
