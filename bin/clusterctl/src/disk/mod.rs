//! `clusterctl disk`: the disks of the storage nodes.

pub(crate) mod device;
pub(crate) mod replace;

use proto::text::hex;
use proto::{DiskId, ShardName, wire};
use serde_json::{Value, json};
use wire::DiskTrouble;

use crate::shared::output::{duty, health, size, table, time, view};
use crate::shared::session::Session;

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

/// A stripe whose shard cannot be reconstructed.
fn aside_json(aside: &wire::SetAside) -> Value {
    let shard = aside.shard.clone().and_then(|shard| ShardName::try_from(shard).ok());
    json!({ "shard": shard.map(|shard| shard.to_string()), "object": aside.object, "reason": aside.reason })
}

/// Returns a disk to service.
///
/// # Errors
///
/// What the cluster refused.
pub(crate) async fn undrain_disk(session: &Session, disk: DiskId) -> anyhow::Result<()> {
    session.admin().await?.undrain_disk(disk).await?;
    session.format.print(&json!({ "disk": disk.0, "in_service": true }), || {
        format!("disk {disk} is in service again; to move slots to it: clusterctl rebalance")
    });
    Ok(())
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
}
