//! Signs of an attack, and protection that does not work as it should.

use proto::limits::{DAY_MS, PURGE_PERCENT};
use proto::{Timestamp, wire};

use super::Problem;
use crate::output::duration;

/// An alarm or an early purge is a problem for this long.
const REMEMBERED_MS: u64 = DAY_MS;

pub(super) fn protection(status: &wire::GetStatusReply) -> Vec<Problem> {
    let Some(protection) = &status.protection else { return Vec::new() };
    let is_recent =
        |time_ms: u64| time_ms > 0 && status.cluster_time_ms < time_ms.saturating_add(REMEMBERED_MS);
    let alarm = protection.alarm.as_ref().filter(|alarm| is_recent(alarm.time_ms)).map(|alarm| Problem {
        code: "META_REFUSED",
        text: format!("at {}, {}", Timestamp::from_millis(alarm.time_ms), alarm.text),
        next: "a metadata server may be compromised: follow docs/security.md".to_owned(),
    });
    let held = (protection.held_back_ms > 0).then(|| Problem {
        code: "TIME_HELD_BACK",
        text: format!(
            "cluster time has jumped: retentions, graces and expiry rules end {} late",
            duration(protection.held_back_ms / 1000)
        ),
        next: format!(
            "if it is {} now: clusterctl protect release-time",
            Timestamp::from_millis(status.cluster_time_ms)
        ),
    });
    let purged = is_recent(protection.full_ms).then(|| Problem {
code: "PURGED_EARLY",
text: format!("deleted objects were purged before the end of their grace, since disks were over {PURGE_PERCENT} % full"),
next: "add disks, or find the tenant that fills them: clusterctl usage".to_owned(),
});
    [alarm, held, purged].into_iter().flatten().collect()
}
