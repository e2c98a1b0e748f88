//! Finds the disks that still serve, and whose history says that they will fail.

use proto::limits::DAY_MS;
use proto::wire;
use wire::DiskEventKind;

use super::{Problem, Subject};
use crate::summary::served_disks;
use crate::text::{count, disk_place, duration};

/// Grown defects are a problem for this many days.
const DEFECTS_DAYS: u64 = 30;
/// A disk that became slow `SLOW_TIMES` times within `SLOW_DAYS` is a problem, even while clients avoid it and it looks well.
const SLOW_TIMES: usize = 3;
const SLOW_DAYS: u64 = 7;

/// A notice for each disk whose readings of SMART have stopped. A device that never had a reading may have no SMART.
pub(super) fn stale_readings(status: &wire::GetStatusReply) -> Vec<Problem> {
    let mut notices = Vec::new();
    for (disk, of_disk) in served_disks(status) {
        let Some(report) = &of_disk.report else { continue };
        let had_readings = of_disk.history.as_ref().is_some_and(|history| history.defects.is_some());
        let state = match report.smart {
            Some(smart) if !is_recent(status, smart) => "is not from the last day",
            // Only a node that has the disk open reads its device.
            None if had_readings && report.device.is_some() => "can no longer be read",
            _ => continue,
        };
        notices.push(Problem {
            code: "SMART_STALE",
            subject: Subject::Disk(disk.id),
            text: format!("the SMART data of {} {state}", disk_place(disk)),
            next: format!(
                "on node {}: systemctl start cadole-smart.service; if this notice stays, check the disk with smartctl",
                disk.node
            ),
        });
    }
    notices
}

fn is_recent(status: &wire::GetStatusReply, smart: wire::Smart) -> bool {
    smart.read_ms.abs_diff(status.cluster_time_ms) <= DAY_MS
}

pub(super) fn worn_disks(status: &wire::GetStatusReply) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (disk, of_disk) in served_disks(status).filter(|(disk, _)| disk.duty() == wire::Duty::Unspecified) {
        let age_ms = |event: &wire::DiskEvent| status.cluster_time_ms.saturating_sub(event.time_ms);
        let recent = |kind, days: u64| {
            let events = of_disk.history.iter().flat_map(wire::DiskHistory::open_events);
            Vec::from_iter(events.filter(|event| event.kind() == kind && age_ms(event) / DAY_MS < days))
        };
        let mut add = |code, text: String| {
            let id = disk.id;
            let next = match code {
                "DISK_HOT" => format!(
                    "check the cooling of node {}; the problem ends with the next cool reading",
                    disk.node
                ),
                _ => format!(
                    "clusterctl disk show {id}, then clusterctl disk replace {id}; if the cause was not the disk: clusterctl disk clear {id}"
                ),
            };
            problems.push(Problem {
                code,
                subject: Subject::Disk(disk.id),
                text: format!("{} {text}", disk_place(disk)),
                next,
            });
        };
        // The report counts, too, since clusters below level 4 keep no history.
        let smart = of_disk.report.as_ref().and_then(|report| report.smart);
        if smart.is_some_and(|smart| smart.is_failing)
            || !recent(DiskEventKind::ExpectsFailure, u64::MAX).is_empty()
        {
            add("DISK_WEARING", "has reported through SMART that it is going to fail".to_owned());
        } else if let Some(last) = recent(DiskEventKind::DefectsGrew, DEFECTS_DAYS).last() {
            add(
                "DISK_WEARING",
                format!(
                    "has grown to {}, {} ago",
                    count(last.defects, "defect"),
                    duration(age_ms(last) / 1000)
                ),
            );
        }
        let current = smart.filter(|smart| is_recent(status, *smart)).unwrap_or_default();
        if current.has_warning && !current.is_failing {
            add("DISK_WEARING", "has a warning in its SMART data, which smartctl names".to_owned());
        }
        if current.is_hot {
            let celsius = current.celsius.map(|celsius| format!(", at {celsius} °C")).unwrap_or_default();
            add("DISK_HOT", format!("is outside its range of temperature{celsius}"));
        }
        let slow = recent(DiskEventKind::Slow, SLOW_DAYS).len();
        if slow >= SLOW_TIMES {
            add("DISK_OFTEN_SLOW", format!("became slow at least {slow} times in the last {SLOW_DAYS} days"));
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use DiskEventKind::{Cleared, DefectsGrew, ExpectsFailure, Slow};

    use super::*;
    use crate::health::Kind;

    /// The problems last although the disk looks well, end with time or with its service, and delay no maintenance.
    #[test]
    fn signs_of_wear_last() {
        let codes = |kinds: &[DiskEventKind], days_ago: u64, duty: wire::Duty| {
            let events =
                kinds.iter().map(|kind| wire::DiskEvent { kind: (*kind).into(), ..Default::default() });
            let disk = wire::DiskStatus {
                disk: Some(wire::Disk { duty: duty.into(), ..Default::default() }),
                history: Some(wire::DiskHistory { events: events.collect(), ..Default::default() }),
                ..Default::default()
            };
            let found = worn_disks(&wire::GetStatusReply {
                disks: vec![disk],
                cluster_time_ms: days_ago * DAY_MS,
                ..Default::default()
            });
            assert!(found.iter().all(|problem| problem.kind() == Kind::Wear));
            Vec::from_iter(found.iter().map(|problem| problem.code)).join(" ")
        };
        for (kinds, days_ago, expected) in [
            (&[Slow, Slow][..], 0, ""),
            (&[Slow, Slow, Slow, DefectsGrew], 6, "DISK_WEARING DISK_OFTEN_SLOW"),
            (&[Slow, Slow, Slow, DefectsGrew], 7, "DISK_WEARING"),
            (&[DefectsGrew], 30, ""),
            (&[ExpectsFailure], 900, "DISK_WEARING"),
            (&[Slow, Slow, ExpectsFailure, Cleared, Slow], 0, ""),
            (&[Cleared, DefectsGrew], 0, "DISK_WEARING"),
        ] {
            assert_eq!(
                codes(kinds, days_ago, wire::Duty::Unspecified),
                expected,
                "{kinds:?}, {days_ago} days ago"
            );
            assert_eq!(codes(kinds, days_ago, wire::Duty::Failed), "");
        }
    }
}
