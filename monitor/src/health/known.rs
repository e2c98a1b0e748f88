//! Disks whose shards were not all verified lately.

use proto::wire;

use crate::text::{count, duration};

use crate::summary::served_disks;

/// Lists disks that are not known to be whole: some group on the disk was not read within the scrub interval. A scrub
/// may be late by a quarter of its interval.
pub fn not_known(status: &wire::GetStatusReply) -> Vec<String> {
    let (mut unread, mut groups) = (Vec::new(), 0u64);
    let (mut late, mut oldest_s) = (Vec::new(), 0);
    for (disk, status_of) in served_disks(status).filter(|(_, status)| status.slots > 0) {
        let report = status_of.report.clone().unwrap_or_default();
        let age_s = status.cluster_time_ms.saturating_sub(report.verified_since_ms) / 1000;
        if report.verified_since_ms == 0 {
            unread.push(disk);
            groups += u64::from(report.groups_unverified);
        } else if age_s > report.audit_period_s.saturating_add(report.audit_period_s / 4) {
            late.push(disk);
            oldest_s = age_s.max(oldest_s);
        }
    }
    let unread = named(&unread).map(|disks| {
        // The count is 0 until the node has fetched its groups from the leader.
        let slots = if groups == 0 { "slots".to_owned() } else { count(groups, "slot") };
        format!("whether {disks} whole: {slots} not verified yet, see `clusterctl scrub status`")
    });
    let late = named(&late).map(|disks| {
        format!(
            "whether {disks} whole: some groups were last verified {} ago, longer than the scrub interval",
            duration(oldest_s)
        )
    });
    unread.into_iter().chain(late).collect()
}

/// `disk 4 (bay-1 of node 2) is`, `17 disks are`; `None` without disks.
fn named(disks: &[&wire::Disk]) -> Option<String> {
    match disks {
        [] => None,
        [disk] => Some(format!("disk {} ({} of node {}) is", disk.id, disk.name, disk.node)),
        disks => Some(format!("{} disks are", disks.len())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(slots: u32, verified_since_ms: u64) -> wire::GetStatusReply {
        let disk = wire::Disk { id: 4, name: "bay-1".into(), node: 2, ..Default::default() };
        let report = wire::DiskReport {
            verified_since_ms,
            groups_unverified: 3,
            audit_period_s: 100,
            ..Default::default()
        };
        wire::GetStatusReply {
            cluster_time_ms: 1_000_000,
            disks: vec![wire::DiskStatus { history: None, disk: Some(disk), report: Some(report), slots }],
            ..Default::default()
        }
    }

    /// A disk is known to be whole if all its groups were read within 1.25 periods of an audit. A disk without slots is never
    /// reported.
    #[test]
    fn what_was_read_is_known() {
        assert_eq!(not_known(&status(1, 875_000)), Vec::<String>::new());
        assert_eq!(not_known(&status(0, 0)), Vec::<String>::new());
        assert_eq!(
            not_known(&status(1, 0)),
            [
                "whether disk 4 (bay-1 of node 2) is whole: 3 slots not verified yet, see `clusterctl scrub status`"
            ]
        );
        let late = not_known(&status(1, 874_000));
        assert!(late[0].ends_with("last verified 2 min 6 s ago, longer than the scrub interval"), "{late:?}");
        let mut two = status(1, 0);
        two.disks.extend(status(1, 0).disks);
        assert!(not_known(&two)[0].starts_with("whether 2 disks are whole: 6 slots"), "{two:?}");
    }
}
