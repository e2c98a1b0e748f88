//! Signs of an attack, and protection that does not work as it should.

use proto::limits::{DAY_MS, PURGE_PERCENT, UNWITNESSED_MS_MAX};
use proto::{Timestamp, wire};

use super::{Problem, Subject};
use crate::text::duration;

/// An alarm or an early purge is a problem for this long.
const REMEMBERED_MS: u64 = DAY_MS;
/// A daily backup may take some hours.
const BACKUP_AGE_MS_MAX: u64 = DAY_MS + DAY_MS / 4;
/// Cluster time is not set back by so little. It waits for the clocks.
const AWAITED_MS_MAX: u64 = 125 * 60 * 1000;

pub(super) fn protection(status: &wire::GetStatusReply) -> Vec<Problem> {
    let Some(protection) = &status.protection else { return Vec::new() };
    let is_recent = |time_ms: u64| {
        time_ms > 0
            && status.cluster_time_ms.checked_sub(time_ms).is_some_and(|age_ms| age_ms < REMEMBERED_MS)
    };
    let alarm = protection.alarm.as_ref().filter(|alarm| is_recent(alarm.time_ms)).map(|alarm| Problem {
        code: "META_REFUSED",
        subject: Subject::Cluster,
        text: format!("at {}, {}", Timestamp::from_millis(alarm.time_ms), alarm.text),
        next: "a metadata server may be compromised: \
               follow docs/operators/emergencies/metadata-server-is-compromised.md"
            .to_owned(),
    });
    // A return of the clocks leaves a small rest.
    let held = (protection.held_back_ms > UNWITNESSED_MS_MAX).then(|| Problem {
        code: "TIME_HELD_BACK",
        subject: Subject::Cluster,
        text: format!(
            "cluster time has jumped: retentions, grace periods and expiry rules end {} late",
            duration(protection.held_back_ms / 1000)
        ),
        next: format!(
            "if it is {} now: clusterctl protect release-time; otherwise correct the clocks, and cluster time follows them",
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
    [alarm, time_ahead(status.cluster_time_ms, protection.clock_ms).or(held), purged]
        .into_iter()
        .flatten()
        .collect()
}

fn time_ahead(cluster_time_ms: u64, clock_ms: u64) -> Option<Problem> {
    let ahead_ms = cluster_time_ms.saturating_sub(clock_ms);
    (clock_ms > 0 && ahead_ms > UNWITNESSED_MS_MAX).then(|| Problem {
        code: "TIME_AHEAD",
        subject: Subject::Cluster,
        text: format!(
            "cluster time stands still at {}, {} ahead of the clocks of the metadata servers",
            Timestamp::from_millis(cluster_time_ms),
            duration(ahead_ms / 1000)
        ),
        next: if ahead_ms <= AWAITED_MS_MAX {
            "correct the clocks if they are wrong; cluster time goes on when they reach it".to_owned()
        } else {
            let clock = Timestamp::from_millis(clock_ms);
            format!("if it is {clock} now: clusterctl protect set-time-back; otherwise correct the clocks")
        },
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Time that is ahead hides the time that is held back. A purge that is dated in the future is not recent.
    #[test]
    fn clocks_go_back() {
        let cluster_time_ms = 100 * DAY_MS;
        for (clock_ms, code, step) in [
            (0, "TIME_HELD_BACK", "release-time"),
            (cluster_time_ms - UNWITNESSED_MS_MAX, "TIME_HELD_BACK", "release-time"),
            (cluster_time_ms - AWAITED_MS_MAX, "TIME_AHEAD", "goes on when they reach it"),
            (DAY_MS, "TIME_AHEAD", "if it is 1970-01-02T00:00:00Z now: clusterctl protect set-time-back"),
        ] {
            let row = wire::ProtectionStatus {
                clock_ms,
                held_back_ms: DAY_MS,
                full_ms: cluster_time_ms + 1,
                ..Default::default()
            };
            let found = protection(&wire::GetStatusReply {
                protection: Some(row),
                cluster_time_ms,
                ..Default::default()
            });
            assert_eq!((found.len(), found[0].code), (1, code), "{found:?}");
            assert!(found[0].next.contains(step), "{found:?}");
        }
    }
}
