//! Advice for a cluster that works. Notices have codes and alerts, but do not change the exit status of `clusterctl`.

use proto::limits::DAY_MS;
use proto::text::quoted;
use proto::{Timestamp, wire};

use super::{Problem, Subject};
use crate::space::quota_percent;
use crate::summary::{counted_nodes, is_gateway_up, is_up, served_disks};
use crate::text::{count, duration, size};

/// The timer runs a drill each week.
const DRILL_AGE_MS_MAX: u64 = 8 * DAY_MS;
/// A tenant is near its quota from this percentage on.
const QUOTA_NEAR_PERCENT: u64 = 90;

/// Returns the notices.
pub fn notices(status: &wire::GetStatusReply, tenants: &[wire::Tenant]) -> Vec<Problem> {
    let of_cluster = [purges_held(status), undecided(status), backups(status), node_limits(status)];
    let of_cluster = of_cluster.into_iter().flatten();
    let gateways = status.gateways.iter().filter_map(silent_gateway).chain(super::sealing::notices(status));
    of_cluster
        .chain(status.maintenance().iter().map(maintenance))
        .chain(super::tasks::paused(status))
        .chain(super::wear::stale_readings(status))
        .chain(gateways)
        .chain(status.gateways.iter().filter_map(old_gateway))
        .chain(super::vault::undrilled(status, false))
        .chain(tenants.iter().filter_map(quota))
        .chain(without_slots(status))
        .chain(super::topology::notices(status))
        .collect()
}

pub(super) fn of_cluster(code: &'static str, text: String, next: &str) -> Problem {
    Problem { code, subject: Subject::Cluster, text, next: next.to_owned() }
}

fn maintenance(row: &wire::Maintenance) -> Problem {
    let reason = if row.reason.is_empty() { String::new() } else { format!(": {}", quoted(&row.reason)) };
    Problem {
        code: "MAINTENANCE",
        subject: Subject::Node(row.node),
        text: format!(
            "node {} is in maintenance until {}{reason}",
            row.node,
            Timestamp::from_millis(row.until_ms)
        ),
        next: format!("when the work is done: clusterctl maintenance end node {}", row.node),
    }
}

/// A limit outlasts the reason for which an operator has set it. That of the links between sites is meant to stay.
fn node_limits(status: &wire::GetStatusReply) -> Option<Problem> {
    let set = status.upkeep.as_ref()?.node_limits?;
    let limit = |(work, rate): (&str, Option<u64>)| {
        Some(format!("{work} to {}/s", size(rate.filter(|rate| *rate > 0)?)))
    };
    let of_nodes =
        [("repairs", set.repair_bytes_per_s), ("moves", set.move_bytes_per_s)].into_iter().filter_map(limit);
    let of_nodes = of_nodes.reduce(|repairs, moves| format!("{repairs} and the {moves}"))?;
    let text = format!("an operator has limited the {of_nodes} on each node");
    Some(of_cluster(
        "NODES_LIMITED",
        text,
        "when the limit is no longer needed: clusterctl node limit --reset",
    ))
}

/// The last restore of the metadata, while the nodes keep the shards for a salvage.
pub(super) fn recent_restore(status: &wire::GetStatusReply) -> Option<wire::Restoration> {
    status.upkeep.as_ref()?.restoration.filter(|last| status.cluster_time_ms < last.orphans_kept_until_ms)
}

fn purges_held(status: &wire::GetStatusReply) -> Option<Problem> {
    let restoration = recent_restore(status)?;
    let is_held = status.protection.as_ref()?.has_ledgers;
    let text = format!(
        "the metadata was restored: objects that were lost since {} can be salvaged until {}, and nothing is purged or expired \
         until then",
        Timestamp::from_millis(restoration.state_ms),
        Timestamp::from_millis(restoration.orphans_kept_until_ms)
    );
    is_held.then(|| {
        of_cluster(
            "PURGES_HELD",
            text,
            "unless you have recovered the later puts already, before that time: clusterctl meta salvage",
        )
    })
}

fn undecided(status: &wire::GetStatusReply) -> Option<Problem> {
    let protection = status.protection.as_ref().filter(|protection| protection.has_ledgers)?;
    (protection.safeguards?.on_full_disks() == wire::OnFullDisks::Undecided).then(|| {
        of_cluster(
            "FULL_DISKS_UNDECIDED",
            "this cluster was upgraded, and still purges early when its disks fill, so one tenant can end the grace period of all"
                .to_owned(),
            "clusterctl protect full-disks refuse-writes; or, to keep this behaviour: clusterctl protect full-disks purge-early",
        )
    })
}

fn backups(status: &wire::GetStatusReply) -> Option<Problem> {
    let (backup_ms, drill_ms) = status.upkeep.as_ref().map_or((0, 0), |row| (row.backup_ms, row.drill_ms));
    if backup_ms == 0 {
        let next = match status.protection {
            Some(_) => "clusterctl meta backup-key, then systemctl enable --now cadole-backup.timer",
            None => "finalize the upgrade, since a cluster at level 1 records no backups",
        };
        return Some(of_cluster("NO_BACKUP", "no backup of the metadata is recorded".to_owned(), next));
    }
    let text = match status.cluster_time_ms.saturating_sub(drill_ms) {
        _ if drill_ms == 0 => "no drill has shown that the backups can be restored".to_owned(),
        0..=DRILL_AGE_MS_MAX => return None,
        age_ms => format!("the last drill that passed was {} ago", duration(age_ms / 1000)),
    };
    let next = "systemctl enable --now cadole-drill.timer, then systemctl start cadole-drill";
    Some(of_cluster("DRILL_OLD", text, next))
}

fn silent_gateway(gateway: &wire::GatewayStatus) -> Option<Problem> {
    (!is_gateway_up(gateway)).then(|| Problem {
        code: "GATEWAY_SILENT",
        subject: Subject::Gateway(gateway.name.clone()),
        text: format!(
            "gateway {} has not called the leader for {}",
            gateway.name,
            duration(gateway.heard_ms_ago / 1000)
        ),
        next: "start it again, unless it was removed on purpose".to_owned(),
    })
}

fn old_gateway(gateway: &wire::GatewayStatus) -> Option<Problem> {
    gateway.is_too_old.then(|| Problem {
        code: "GATEWAY_OLD",
        subject: Subject::Gateway(gateway.name.clone()),
        text: format!(
            "gateway {} is older than 0.5.0: it counts and records no reads, so a theft through it raises no alarm",
            gateway.name
        ),
        next: "upgrade the package on its machine, then: systemctl restart cadole-s3".to_owned(),
    })
}

fn quota(tenant: &wire::Tenant) -> Option<Problem> {
    let percent = quota_percent(tenant).filter(|percent| *percent >= QUOTA_NEAR_PERCENT)?;
    let name = &tenant.name;
    Some(Problem {
        code: "QUOTA_NEAR_FULL",
        subject: Subject::Tenant(name.clone()),
        text: format!("tenant {name} uses {percent} % of its quota"),
        next: format!(
            "have the tenant delete objects, or raise the quota: clusterctl tenant quota {name} --help"
        ),
    })
}

/// A rebalance helps only if another disk has a slot to spare. While slots move, they may be on their way to these disks.
fn without_slots(status: &wire::GetStatusReply) -> impl Iterator<Item = Problem> {
    let helps = status.slots_rebuilding == 0 && served_disks(status).any(|(_, of)| of.slots > 1);
    counted_nodes(status).filter(move |_| helps).filter_map(|(node, _)| {
        let unused = served_disks(status).filter(|(disk, of)| {
            let is_usable = || is_up(status, disk) && disk.duty() == wire::Duty::Unspecified;
            of.slots == 0 && disk.node == node.id && is_usable()
        });
        let disks = unused.count() as u64;
        (disks > 0).then(|| Problem {
            code: "NO_SLOTS",
            subject: Subject::Node(node.id),
            text: format!(
                "node {} has {} without slots, where no data is written",
                node.id,
                count(disks, "disk")
            ),
            next: "clusterctl rebalance".to_owned(),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::{Kind, problems};
    use crate::tests::{NOW_MS, healthy};

    type Change = fn(&mut wire::GetStatusReply);

    fn upkeep(status: &mut wire::GetStatusReply) -> &mut wire::Upkeep {
        status.upkeep.get_or_insert_default()
    }

    fn restored(status: &mut wire::GetStatusReply, orphans_kept_until_ms: u64) {
        upkeep(status).restoration.get_or_insert_default().orphans_kept_until_ms = orphans_kept_until_ms;
    }

    fn upgraded(status: &mut wire::GetStatusReply, has_ledgers: bool) {
        let safeguards = Some(wire::Safeguards::default());
        status.protection = Some(wire::ProtectionStatus { safeguards, has_ledgers, ..Default::default() });
    }

    /// Each cause has its notice, and none is a problem.
    #[test]
    fn notices_are_no_problems() {
        let cases: [(Change, Option<&str>); 14] = [
            (|_| (), None),
            (|status| status.upkeep = None, Some("NO_BACKUP")),
            (|status| upkeep(status).drill_ms = 0, Some("DRILL_OLD")),
            (|status| upkeep(status).drill_ms = NOW_MS - 8 * DAY_MS, None),
            (|status| upkeep(status).drill_ms = NOW_MS - 9 * DAY_MS, Some("DRILL_OLD")),
            (|status| restored(status, NOW_MS + 1), Some("PURGES_HELD")),
            (|status| restored(status, NOW_MS), None),
            (|status| upgraded(status, true), Some("FULL_DISKS_UNDECIDED")),
            (|status| upgraded(status, false), None),
            (|status| status.gateways[0].heard_ms_ago = 600_000, Some("GATEWAY_SILENT")),
            (|status| status.gateways[0].is_too_old = true, Some("GATEWAY_OLD")),
            (
                |status| upkeep(status).node_limits.get_or_insert_default().move_bytes_per_s = Some(1),
                Some("NODES_LIMITED"),
            ),
            (
                |status| status.disks[0].report.get_or_insert_default().smart = Some(wire::Smart::default()),
                Some("SMART_STALE"),
            ),
            (|status| status.disks[7].slots = 0, Some("NO_SLOTS")),
        ];
        for (case, (change, code)) in cases.into_iter().enumerate() {
            let mut status = healthy();
            change(&mut status);
            let found = notices(&status, &[]);
            assert_eq!(
                Vec::from_iter(found.iter().map(|notice| notice.code)),
                Vec::from_iter(code),
                "{case}"
            );
            assert!(found.iter().all(|notice| notice.kind() == Kind::Notice), "{case}");
            assert_eq!(problems(&status), [], "{case}");
        }
    }

    /// Both quotas count, and so do older versions.
    #[test]
    fn quotas_are_watched() {
        for (bytes, objects, is_near) in [
            (None, None, false),
            (Some(101), Some(11), false),
            (Some(100), None, true),
            (Some(999), Some(10), true),
        ] {
            let limits = Some(wire::Quota { bytes, objects });
            let tenant = wire::Tenant {
                bytes: 80,
                older_bytes: 10,
                objects: 8,
                older_versions: 1,
                quota: limits,
                ..Default::default()
            };
            assert_eq!(quota(&tenant).is_some(), is_near, "{limits:?}");
        }
    }
}
