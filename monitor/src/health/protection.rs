//! Signs of an attack, and protection that does not work as it should.

use proto::limits::{DAY_MS, PURGE_PERCENT};
use proto::{Timestamp, wire};

use super::{Problem, Subject};
use crate::text::duration;

/// An alarm or an early purge is a problem for this long.
const REMEMBERED_MS: u64 = DAY_MS;
/// A daily backup may take some hours.
const BACKUP_AGE_MS_MAX: u64 = DAY_MS + DAY_MS / 4;

pub(super) fn protection(status: &wire::GetStatusReply) -> Vec<Problem> {
    let Some(protection) = &status.protection else { return Vec::new() };
    let is_recent =
        |time_ms: u64| time_ms > 0 && status.cluster_time_ms < time_ms.saturating_add(REMEMBERED_MS);
    let alarm = protection.alarm.as_ref().filter(|alarm| is_recent(alarm.time_ms)).map(|alarm| Problem {
        code: "META_REFUSED",
        subject: Subject::Cluster,
        text: format!("at {}, {}", Timestamp::from_millis(alarm.time_ms), alarm.text),
        next: "a metadata server may be compromised: follow docs/security.md".to_owned(),
    });
    let held = (protection.held_back_ms > 0).then(|| Problem {
        code: "TIME_HELD_BACK",
        subject: Subject::Cluster,
        text: format!(
            "cluster time has jumped: retentions, grace periods and expiry rules end {} late",
            duration(protection.held_back_ms / 1000)
        ),
        next: format!(
            "if it is {} now: clusterctl protect release-time",
            Timestamp::from_millis(status.cluster_time_ms)
        ),
    });
    let purged = is_recent(protection.full_ms).then(|| Problem {
        code: "PURGED_EARLY",
        subject: Subject::Cluster,
        text: format!(
            "deleted objects were purged before the end of their grace period, because disks were over {PURGE_PERCENT} % full"
        ),
        next: "add disks, or find the tenant that fills them: clusterctl usage".to_owned(),
    });
    [alarm, held, purged].into_iter().flatten().collect()
}

/// A cluster that never had a backup has a notice instead, so that its exit status stays as scripts expect it.
pub(super) fn backup(status: &wire::GetStatusReply) -> Option<Problem> {
    let backup_ms = status.upkeep.as_ref()?.backup_ms;
    let age_ms = status.cluster_time_ms.saturating_sub(backup_ms);
    (backup_ms > 0 && age_ms > BACKUP_AGE_MS_MAX).then(|| Problem {
        code: "BACKUP_OLD",
        subject: Subject::Cluster,
        text: format!("the newest backup of the metadata is {} old", duration(age_ms / 1000)),
        next: "find out why the timer cadole-backup fails, or run clusterctl meta backup".to_owned(),
    })
}
