//! `clusterctl disk`: the disks of the storage nodes.

mod device;
mod replace;

use clap::Subcommand;
use proto::text::hex;
use proto::{DiskId, ShardName, wire};
use serde::Serialize;
use wire::DiskTrouble;

use crate::shared::output::{duty, health, narrowed_table, size, time, view};
use crate::shared::session::Session;
use crate::task;
use crate::task::moved::MoveOptions;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the disks.
    Ls,
    /// Show a disk's device, serial number, bay, SMART data and history.
    Show {
        /// Id of the disk.
        disk: u32,
    },
    /// Switch on the light of a disk's bay, also after the disk has died.
    Locate {
        /// Id of the disk.
        disk: u32,
        /// Switch the light off.
        #[arg(long)]
        off: bool,
    },
    /// Clear the warnings of a disk whose cause was elsewhere, such as a cable. Its history stays.
    Clear {
        /// Id of the disk.
        disk: u32,
    },
    /// Move all slots off the disk, and wait. The disk still serves reads and writes meanwhile.
    Drain {
        /// Id of the disk.
        disk: u32,
        #[command(flatten)]
        options: MoveOptions,
    },
    /// Return a drained disk to service.
    Undrain {
        /// Id of the disk.
        disk: u32,
    },
    /// Replace a working or failed disk, step by step. Run the command again to continue an interrupted replacement.
    Replace {
        /// Id of the disk.
        disk: u32,
        /// Id of the new disk, if it is already registered.
        #[arg(long, value_name = "DISK")]
        new: Option<u32>,
        #[command(flatten)]
        options: MoveOptions,
    },
    /// Mark a disk as failed: the cluster moves its slots to other disks first, and writes no new data to it.
    Fail {
        /// Id of the disk.
        disk: u32,
        /// The reason, shown to other operators.
        #[arg(long, default_value = "")]
        reason: String,
        #[command(flatten)]
        options: MoveOptions,
    },
}

pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<()> {
    match command {
        Command::Ls => disks(session).await,
        Command::Show { disk } => device::show(session, disk).await,
        Command::Locate { disk, off } => device::locate(session, disk, !off).await,
        Command::Clear { disk } => device::clear(session, disk).await,
        Command::Drain { disk, options } => task::drain_disk(session, DiskId(disk), &options).await,
        Command::Undrain { disk } => undrain_disk(session, DiskId(disk)).await,
        Command::Replace { disk, new, options } => {
            replace::replace(session, DiskId(disk), new.map(DiskId), &options).await
        }
        Command::Fail { disk, reason, options } => {
            task::fail_disk(session, DiskId(disk), reason, &options).await
        }
    }
}

/// Prints the disks.
///
/// # Errors
///
/// When no metadata server answers.
async fn disks(session: &Session) -> anyhow::Result<()> {
    let status = session.admin().await?.status().await?;
    let disks = || status.disks.iter().filter_map(|of_disk| Some((of_disk.disk.as_ref()?, of_disk)));
    session.format.print(&disks().map(|(disk, of_disk)| disk_json(&status, disk, of_disk)).collect::<Vec<_>>(), || {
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
        let header = Vec::from_iter(header.split(','));
        let optional = [12, 14, 11, 13, 16, 15, 6, 10, 7];
        let more = "for all columns, widen the terminal, or type: clusterctl disk show ID";
        view(&status, &narrowed_table(&header, &[0, 1, 5, 6, 7, 8, 9, 10], &optional, &Vec::from_iter(disks().map(row)), more))
    });
    Ok(())
}

/// A disk is out when it has been down so long that its slots move to other disks.
pub(crate) fn health_of(status: &wire::GetStatusReply, disk: &wire::Disk) -> &'static str {
    if status.disks_out.contains(&disk.id) {
        "out"
    } else {
        health(monitor::summary::disk_health(status, disk).into())
    }
}

/// A disk as JSON.
fn disk_json(status: &wire::GetStatusReply, disk: &wire::Disk, of_disk: &wire::DiskStatus) -> DiskJson {
    let report = of_disk.report.clone().unwrap_or_default();
    DiskJson {
        id: disk.id,
        uuid: hex(&disk.uuid),
        node: disk.node,
        name: disk.name.clone(),
        health: health_of(status, disk),
        reason: disk.reason.clone(),
        trouble: trouble(report.trouble()),
        slots: of_disk.slots,
        duty: duty(disk.duty),
        duty_reason: disk.duty_reason.clone(),
        damaged_extents: disk.damaged_shards,
        verified_since_ms: (report.verified_since_ms != 0).then_some(report.verified_since_ms),
        made_bytes_per_s: report.made_bytes_per_s,
        stripes_set_aside: report.set_aside_total,
        set_aside: report.set_aside.iter().map(aside_json).collect(),
        capacity_bytes: disk.capacity_bytes,
        used_bytes: report.used_bytes,
        shards: report.shards,
        damaged_blocks: report.damaged_blocks,
        full: report.full,
        fill_percent: monitor::space::disk_space(status, of_disk).percent(),
        groups_without_room: report.groups_without_room.clone(),
        engine: report.engine.clone(),
        hardware: device::to_json(of_disk),
    }
}

/// A disk, for `disk ls` and `disk show`.
#[derive(Serialize)]
struct DiskJson {
    id: u32,
    uuid: String,
    node: u32,
    name: String,
    health: &'static str,
    reason: String,
    trouble: Option<&'static str>,
    slots: u32,
    duty: &'static str,
    duty_reason: String,
    damaged_extents: u32,
    verified_since_ms: Option<u64>,
    made_bytes_per_s: u64,
    stripes_set_aside: u32,
    set_aside: Vec<SetAsideJson>,
    capacity_bytes: u64,
    used_bytes: u64,
    shards: u64,
    damaged_blocks: u64,
    full: bool,
    fill_percent: u32,
    groups_without_room: Vec<u32>,
    engine: String,
    #[serde(flatten)]
    hardware: device::HardwareJson,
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
fn aside_json(aside: &wire::SetAside) -> SetAsideJson {
    let shard = aside.shard.clone().and_then(|shard| ShardName::try_from(shard).ok());
    SetAsideJson {
        shard: shard.map(|shard| shard.to_string()),
        object: aside.object.clone(),
        reason: aside.reason.clone(),
    }
}

/// A quarantined stripe, and the reason.
#[derive(Serialize)]
struct SetAsideJson {
    shard: Option<String>,
    object: String,
    reason: String,
}

/// Returns a disk to service.
///
/// # Errors
///
/// What the cluster refused.
async fn undrain_disk(session: &Session, disk: DiskId) -> anyhow::Result<()> {
    session.admin().await?.undrain_disk(disk).await?;
    session.format.print(&UndrainedJson { disk: disk.0, in_service: true }, || {
        format!("disk {disk} is in service again; to move slots to it: clusterctl rebalance")
    });
    Ok(())
}

/// The reply of `disk undrain`.
#[derive(Serialize)]
struct UndrainedJson {
    disk: u32,
    in_service: bool,
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn aside_json(aside: &wire::SetAside) -> Value {
        json!(super::aside_json(aside))
    }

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
