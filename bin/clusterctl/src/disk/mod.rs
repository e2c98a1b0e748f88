//! `clusterctl node ls`, `disk ls`, `group ls`.

pub(crate) mod device;
pub(crate) mod replace;

use monitor::summary::served_disks;
use proto::text::hex;
use proto::{ShardName, wire};
use serde_json::{Value, json};
use wire::DiskTrouble;

use crate::shared::output::{duty, health, size, table, time, view, volumes};
use crate::shared::session::Session;

/// Prints the nodes.
///
/// # Errors
///
/// When no metadata server answers.
pub(crate) async fn nodes(session: &Session) -> anyhow::Result<()> {
    let status = session.admin().await?.status().await?;
    let heard =
        |ms: Option<u64>| ms.map_or_else(|| "never".to_owned(), |ms| format!("{:.1} s ago", seconds(ms)));
    let nodes: Vec<(wire::Node, &wire::NodeStatus)> =
        status.nodes.iter().filter_map(|status| Some((status.node.clone()?, status))).collect();
    let disks = |node: u32| served_disks(&status).filter(|(disk, _)| disk.node == node).count();
    let health_of =
        |node: &wire::Node| if is_removed(&status, node) { "removed" } else { health(node.health) };
    let is_unconfirmed = |node: &wire::Node| {
        let mut disks = status.disks.iter().flat_map(|status| &status.disk);
        disks.any(|disk| disk.node == node.id && disk.duty_reason == placement::labels::UNCONFIRMED)
    };
    let to_json = |(node, status): &(wire::Node, &wire::NodeStatus)| {
        json!({
            "id": node.id, "site": node.site, "rack": node.rack, "address": node.address,
            "health": health_of(node), "disks": disks(node.id), "heard_ms_ago": status.heard_ms_ago,
            "unreachable": status.is_unreachable, "unconfirmed": is_unconfirmed(node), "volumes": volumes(&status.volumes),
            "other_daemon": status.rival.as_ref().map(|rival| rival.address.clone()),
        })
    };
    session.format.print(&nodes.iter().map(to_json).collect::<Value>(), || {
        let row = |(node, status): &(wire::Node, &wire::NodeStatus)| {
            vec![
                node.id.to_string(),
                node.site.clone(),
                format!("{}{}", node.rack, if is_unconfirmed(node) { ", unconfirmed" } else { "" }),
                node.address.clone(),
                format!("{}{}", health_of(node), if status.is_unreachable { ", unreachable" } else { "" }),
                disks(node.id).to_string(),
                heard(status.heard_ms_ago),
            ]
        };
        let header = ["node", "site", "rack", "address", "health", "disks", "heard"];
        view(&status, &table(&header, &[0, 5], nodes.iter().map(row).collect()))
    });
    Ok(())
}

/// Whether the node was removed permanently. Its id is never used again.
fn is_removed(status: &wire::GetStatusReply, node: &wire::Node) -> bool {
    let disks = status.disks.iter().filter_map(|status| status.disk.as_ref());
    let mut disks = disks.filter(|disk| disk.node == node.id).peekable();
    let is_retired = disks.peek().is_some() && disks.all(|disk| disk.duty() == wire::Duty::Retired);
    is_retired && health(node.health) != "up"
}

/// Prints the disks.
///
/// # Errors
///
/// When no metadata server answers.
pub(crate) async fn disks(session: &Session) -> anyhow::Result<()> {
    let status = session.admin().await?.status().await?;
    let disks = || status.disks.iter().filter_map(|of_disk| Some((of_disk.disk.as_ref()?, of_disk)));
    session.format.print(&disks().map(|(disk, of_disk)| disk_json(&status, disk, of_disk)).collect::<Value>(), || {
        let row = |(disk, of_disk): (&wire::Disk, &wire::DiskStatus)| {
            let report = of_disk.report.clone().unwrap_or_default();
            let health = health_of(&status, disk);
            let mut row = vec![
                disk.id.to_string(),
                disk.node.to_string(),
                disk.name.clone(),
                match disk.reason.as_str() {
                    _ if disk.duty() == wire::Duty::Retired => "-".to_owned(),
                    "" => health.to_owned(),
                    reason if health == "out" => format!("out: {reason}"),
                    reason => reason.to_owned(),
                },
                duty(disk.duty).to_owned(),
                of_disk.slots.to_string(),
                report.shards.to_string(),
                size(report.used_bytes),
                size(disk.capacity_bytes),
                format!("{} %", monitor::space::disk_space(&status, of_disk).percent()),
                report.damaged_blocks.to_string(),
                time(report.verified_since_ms),
                report.engine,
            ];
            row.extend(device::columns(of_disk));
            row
        };
        let header = "disk,node,name,health,duty,slots,shards,used,capacity,fill,damaged,read since,engine,device,model,serial,bay";
        view(&status, &table(&Vec::from_iter(header.split(',')), &[0, 1, 5, 6, 7, 8, 9, 10], disks().map(row).collect()))
    });
    Ok(())
}

/// A disk is out when it has been down so long that its slots move to other disks.
fn health_of(status: &wire::GetStatusReply, disk: &wire::Disk) -> &'static str {
    if status.disks_out.contains(&disk.id) { "out" } else { health(disk.health) }
}

/// A disk as JSON.
pub(crate) fn disk_json(
    status: &wire::GetStatusReply,
    disk: &wire::Disk,
    of_disk: &wire::DiskStatus,
) -> Value {
    let report = of_disk.report.clone().unwrap_or_default();
    let mut json = json!({
        "id": disk.id, "uuid": hex(&disk.uuid), "node": disk.node, "name": disk.name,
        "health": health_of(status, disk), "reason": disk.reason, "trouble": trouble(report.trouble()), "slots": of_disk.slots,
        "duty": duty(disk.duty), "duty_reason": disk.duty_reason, "damaged_extents": disk.damaged_shards,
        "verified_since_ms": (report.verified_since_ms != 0).then_some(report.verified_since_ms),
        "made_bytes_per_s": report.made_bytes_per_s, "stripes_set_aside": report.set_aside_total,
        "set_aside": report.set_aside.iter().map(aside_json).collect::<Value>(),
        "capacity_bytes": disk.capacity_bytes, "used_bytes": report.used_bytes, "shards": report.shards,
        "damaged_blocks": report.damaged_blocks, "full": report.full,
        "fill_percent": monitor::space::disk_space(status, of_disk).percent(),
        "groups_without_room": report.groups_without_room, "engine": report.engine,
    });
    for (name, value) in device::to_json(of_disk) {
        json[name] = value;
    }
    json
}

/// The JSON name of the cause that keeps a disk from serving. `None` while the disk serves, or if the cause is unknown.
fn trouble(trouble: DiskTrouble) -> Option<&'static str> {
    match trouble {
        DiskTrouble::Unspecified => None,
        DiskTrouble::Broken => Some("broken"),
        DiskTrouble::Opening => Some("opening"),
        DiskTrouble::NotMounted => Some("not-mounted"),
        DiskTrouble::NotPermitted => Some("not-permitted"),
        DiskTrouble::InUse => Some("in-use"),
        DiskTrouble::OpenFiles => Some("open-files"),
        DiskTrouble::ReadOnly => Some("read-only"),
        DiskTrouble::Index => Some("index"),
        DiskTrouble::Refused => Some("refused"),
    }
}

/// Prints all placement groups, or only those that are incomplete or below policy.
///
/// # Errors
///
/// When no metadata server answers.
pub(crate) async fn groups(session: &Session, only_problems: bool) -> anyhow::Result<()> {
    let map = session.admin().await?.map().await?;
    let rebuilding = i32::from(wire::SlotState::Rebuilding);
    let profile =
        |id: u32| map.profiles.iter().find(|p| p.id == id).map_or_else(|| id.to_string(), |p| p.name.clone());
    let fine =
        |group: &wire::Group| !group.below_policy && group.slots.iter().all(|slot| slot.state != rebuilding);
    let groups: Vec<&wire::Group> = map.groups.iter().filter(|g| !only_problems || !fine(g)).collect();
    let to_json = |group: &&wire::Group| {
        let slot = |slot: &wire::Slot| {
            json!({
                "disk": slot.disk, "rebuilding": slot.state == rebuilding,
                "source_disk": (slot.source_disk != 0).then_some(slot.source_disk),
                "since_epoch": slot.since_epoch,
            })
        };
        json!({
            "id": group.id, "profile": profile(group.profile), "epoch": group.epoch,
            "below_policy": group.below_policy, "slots": group.slots.iter().map(slot).collect::<Vec<_>>(),
        })
    };
    session.format.print(&groups.iter().map(to_json).collect::<Value>(), || {
        let slot = |slot: &wire::Slot| {
            if slot.state == rebuilding && slot.source_disk != 0 {
                format!("{}<-{}", slot.disk, slot.source_disk)
            } else if slot.state == rebuilding {
                format!("{}*", slot.disk)
            } else {
                slot.disk.to_string()
            }
        };
        let row = |group: &&wire::Group| {
            vec![
                group.id.to_string(),
                profile(group.profile),
                group.epoch.to_string(),
                if group.below_policy { "below" } else { "legal" }.to_owned(),
                group.slots.iter().map(slot).collect::<Vec<_>>().join(" "),
            ]
        };
        let header = [
            "group",
            "profile",
            "epoch",
            "policy",
            "disks by slot (a<-b: a is being rebuilt, b still serves; a*: a is being rebuilt)",
        ];
        format!(
            "cluster map, version {}\n{}",
            map.version,
            table(&header, &[0, 2], groups.iter().map(row).collect())
        )
    });
    Ok(())
}

/// A stripe whose shard cannot be reconstructed.
fn aside_json(aside: &wire::SetAside) -> Value {
    let shard = aside.shard.clone().and_then(|shard| ShardName::try_from(shard).ok());
    json!({ "shard": shard.map(|shard| shard.to_string()), "object": aside.object, "reason": aside.reason })
}

#[allow(clippy::cast_precision_loss)]
fn seconds(millis: u64) -> f64 {
    millis as f64 / 1000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Quarantined stripes are listed with the reason.
    #[test]
    fn what_is_set_aside_is_named() {
        let shard = wire::ShardName { group: 4, extent: vec![1; 16].into(), stripe: 2, slot: 3 };
        let (reason, object) = ("too few".into(), "t/b/k".into());
        let aside = wire::SetAside { shard: Some(shard), reason, object, ..Default::default() };
        let name = format!("4/{}/2/3", "01".repeat(16));
        assert_eq!(aside_json(&aside), json!({ "shard": name, "object": "t/b/k", "reason": "too few" }));
    }

    /// A node counts as removed if all its disks are retired. A node without disks, or with a serving disk, does not.
    #[test]
    fn removed_nodes_are_marked() {
        let node = |health: wire::Health| wire::Node { id: 1, health: health.into(), ..Default::default() };
        let status = |duties: &[wire::Duty]| wire::GetStatusReply {
            disks: duties
                .iter()
                .map(|duty| wire::Disk { node: 1, duty: (*duty).into(), ..Default::default() })
                .map(|disk| wire::DiskStatus { disk: Some(disk), ..Default::default() })
                .collect(),
            ..Default::default()
        };
        use wire::Duty::{Retired, Unspecified};
        let down = node(wire::Health::Down);
        assert!(is_removed(&status(&[Retired, Retired]), &down));
        assert!(!is_removed(&status(&[Retired, Unspecified]), &down));
        assert!(!is_removed(&status(&[]), &down));
        assert!(!is_removed(&status(&[Retired]), &node(wire::Health::Up)));
    }
}
