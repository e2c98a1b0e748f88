//! `clusterctl disk show` and `disk locate`: the device of a disk, its history, and its bay.

use anyhow::{Context, bail};
use monitor::text::{count, disk_place};
use proto::{DiskId, ErrorCode, NodeId, wire};
use serde::Serialize;
use wire::DiskEventKind;

use super::{disk_json, health_of};
use crate::shared::output::{duty, size, time};
use crate::shared::session::Session;

/// Prints all that the cluster knows of a disk.
///
/// # Errors
///
/// When there is no such disk, or no metadata server answers.
pub(crate) async fn show(session: &Session, id: u32) -> anyhow::Result<()> {
    let status = session.admin().await?.status().await?;
    let (disk, of_disk) = find(&status, id)?;
    session.format.print(&disk_json(&status, disk, of_disk), || {
        let lines =
            facts(&status, disk, of_disk).into_iter().map(|(name, text)| format!("\n{name:<9} {text}"));
        format!("{}, as metadata server {} sees it", disk_place(disk), status.leader_id)
            + &String::from_iter(lines)
    });
    Ok(())
}

/// Clears the warnings of a disk.
///
/// # Errors
///
/// When there is no such disk, or the cluster refuses.
pub(crate) async fn clear(session: &Session, id: u32) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    let status = admin.status().await?;
    let (disk, of_disk) = find(&status, id)?;
    admin.clear_disk(DiskId(id)).await?;
    let smart = of_disk.report.as_ref().and_then(|report| report.smart).unwrap_or_default();
    let still_warns = smart.is_failing || smart.has_warning || smart.is_hot;
    session.format.print(&ClearedJson { disk: id, still_warns }, || {
        let cleared = format!("the earlier warnings of {} are cleared", disk_place(disk));
        if still_warns {
            format!("{cleared}, but its device still warns: clusterctl disk show {id}")
        } else {
            cleared
        }
    });
    Ok(())
}

/// The reply of `disk clear`.
#[derive(Serialize)]
struct ClearedJson {
    disk: u32,
    /// The last reading of SMART has a warning, so the problem stays.
    still_warns: bool,
}

/// Switches the light of a disk's bay.
///
/// # Errors
///
/// When the bay is unknown, or its node does not answer or cannot switch the light.
pub(crate) async fn locate(session: &Session, id: u32, is_on: bool) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    let status = admin.status().await?;
    let (disk, of_disk) = find(&status, id)?;
    let place = disk_place(disk);
    let by_label = match of_disk.device().filter(|device| !device.serial.is_empty()) {
        Some(device) => format!("find the disk by its serial number {}", device.serial),
        None => format!("find the disk by the path of {} in the node's configuration", disk.name),
    };
    let Some(bay) = of_disk.bay() else { bail!("no enclosure has told the bay of {place}: {by_label}") };
    let is_successor = |(other, of_other): &(&wire::Disk, &wire::DiskStatus)| {
        other.node == disk.node && other.id > id && of_other.bay() == Some(bay)
    };
    if let Some((other, _)) = monitor::summary::served_disks(&status)
        .find(is_successor)
        .filter(|_| is_on && disk.health() == wire::Health::Down)
    {
        bail!("{place} was in {}, which now has disk {}: do not pull that one", bay_name(bay), other.id);
    }
    let mut nodes = status.nodes.iter().flat_map(|status| &status.node);
    let node = nodes.find(|node| node.id == disk.node).context("the node of the disk is unknown")?;
    if let Err(error) = admin.locate_bay(&node.address, NodeId(node.id), bay.clone(), is_on).await {
        let hint = match error.code() {
            Some(ErrorCode::Forbidden) => String::new(),
            _ => format!("; {place} is in {}, or {by_label}", bay_name(bay)),
        };
        bail!("node {} has not switched the light: {error}{hint}", node.id);
    }
    session.format.print(&LocateJson { disk: id, node: node.id, bay: bay_json(bay), light: is_on }, || {
        let light = format!("the light of {} in node {}, rack {},", bay_name(bay), node.id, node.rack);
        if is_on {
            format!("{light} is on; afterwards: clusterctl disk locate {id} --off")
        } else {
            format!("{light} is off")
        }
    });
    Ok(())
}

/// The reply of `disk locate`.
#[derive(Serialize)]
struct LocateJson {
    disk: u32,
    node: u32,
    bay: BayJson,
    light: bool,
}

/// The disk with this id.
pub(crate) fn find(
    status: &wire::GetStatusReply,
    id: u32,
) -> anyhow::Result<(&wire::Disk, &wire::DiskStatus)> {
    let mut disks = status.disks.iter().filter_map(|of_disk| Some((of_disk.disk.as_ref()?, of_disk)));
    disks
        .find(|(disk, _)| disk.id == id)
        .with_context(|| format!("there is no disk {id}: see `clusterctl disk ls`"))
}

/// The fields that the JSON of a disk has about its hardware.
pub(crate) fn to_json(of_disk: &wire::DiskStatus) -> HardwareJson {
    let known = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
    let device = of_disk.device().map(|device| DeviceJson {
        name: device.name.clone(),
        model: known(&device.model),
        serial: known(&device.serial),
        bay: device.bay.as_ref().map(bay_json),
        rotating: device.is_rotating,
    });
    let smart = of_disk.report.as_ref().and_then(|report| report.smart).map(|smart| SmartJson {
        read_ms: smart.read_ms,
        failing: smart.is_failing,
        hot: smart.is_hot,
        warning: smart.has_warning,
        defects: smart.defects,
        power_on_hours: smart.power_on_hours,
        celsius: smart.celsius,
    });
    let events = events(of_disk).map(|event| {
        let (kind, defects) = match event.kind() {
            DiskEventKind::Slow => ("slow", None),
            DiskEventKind::DefectsGrew => ("defects-grew", Some(event.defects)),
            DiskEventKind::ExpectsFailure => ("expects-failure", None),
            DiskEventKind::Cleared => ("cleared", None),
            DiskEventKind::Unspecified => ("unknown", None),
        };
        EventJson { time_ms: event.time_ms, kind, defects }
    });
    HardwareJson { device, smart, history: events.collect() }
}

/// The hardware of a disk, as far as it is known.
#[derive(Serialize)]
pub(crate) struct HardwareJson {
    device: Option<DeviceJson>,
    smart: Option<SmartJson>,
    history: Vec<EventJson>,
}

/// An event in the history of a disk.
#[derive(Serialize)]
struct EventJson {
    time_ms: u64,
    kind: &'static str,
    defects: Option<u64>,
}

/// The last reading of SMART.
#[derive(Serialize)]
struct SmartJson {
    read_ms: u64,
    failing: bool,
    hot: bool,
    warning: bool,
    defects: Option<u64>,
    power_on_hours: Option<u64>,
    celsius: Option<u32>,
}

/// The device of a disk.
#[derive(Serialize)]
struct DeviceJson {
    name: String,
    model: Option<String>,
    serial: Option<String>,
    bay: Option<BayJson>,
    rotating: bool,
}

/// The name, the model, the serial number and the bay of a disk's device, each `-` if it is unknown.
pub(crate) fn columns(of_disk: &wire::DiskStatus) -> [String; 4] {
    let wire::Device { name, model, serial, bay, .. } = of_disk.device().cloned().unwrap_or_default();
    [name, model, serial, bay.unwrap_or_default().name]
        .map(|text| if text.is_empty() { "-".to_owned() } else { text })
}

/// The serial number and the bay, by which an operator finds the disk. `None` if neither is known.
pub(crate) fn label(of_disk: &wire::DiskStatus) -> Option<String> {
    let serial = of_disk.device().map(|device| &device.serial).filter(|serial| !serial.is_empty());
    let parts = [serial.map(|serial| format!("serial number {serial}")), of_disk.bay().map(bay_name)];
    parts.into_iter().flatten().reduce(|serial, bay| format!("{serial}, {bay}"))
}

fn events(of_disk: &wire::DiskStatus) -> impl Iterator<Item = &wire::DiskEvent> {
    of_disk.history.iter().flat_map(|history| &history.events)
}

fn bay_json(bay: &wire::Bay) -> BayJson {
    BayJson { enclosure: bay.enclosure.clone(), name: bay.name.clone() }
}

/// A bay of an enclosure.
#[derive(Serialize)]
struct BayJson {
    enclosure: String,
    name: String,
}

fn bay_name(bay: &wire::Bay) -> String {
    format!("bay {:?} of enclosure {}", bay.name, bay.enclosure)
}

fn facts(
    status: &wire::GetStatusReply,
    disk: &wire::Disk,
    of_disk: &wire::DiskStatus,
) -> Vec<(&'static str, String)> {
    let report = of_disk.report.clone().unwrap_or_default();
    let because = |state: &str, reason: &str| {
        if reason.is_empty() { state.to_owned() } else { format!("{state}: {reason}") }
    };
    let [name, model, serial, _] = columns(of_disk);
    let medium =
        of_disk.device().map_or("", |device| if device.is_rotating { ", rotating" } else { ", solid-state" });
    let last_seen =
        if report.device.is_none() && of_disk.device().is_some() { ", when it was last seen" } else { "" };
    let mut facts = vec![
        (
            "health",
            if disk.duty() == wire::Duty::Retired {
                "-".to_owned()
            } else {
                because(health_of(status, disk), &disk.reason)
            },
        ),
        ("duty", because(duty(disk.duty), &disk.duty_reason)),
        (
            "stores",
            format!(
                "{} of {} in {}",
                size(report.used_bytes),
                size(disk.capacity_bytes),
                count(of_disk.slots.into(), "slot")
            ),
        ),
        ("device", format!("{name}{medium}{last_seen}")),
        ("model", model),
        ("serial", serial),
        ("bay", of_disk.bay().map_or("-".to_owned(), bay_name)),
        (
            "SMART",
            report.smart.map_or(
                "no valid reading of this device; see \"The devices of disks\" in the manual".to_owned(),
                smart_text,
            ),
        ),
    ];
    facts.extend(events(of_disk).map(|event| {
        let text = match event.kind() {
            DiskEventKind::Slow => "it became slow".to_owned(),
            DiskEventKind::DefectsGrew => format!("its defects grew to {}", event.defects),
            DiskEventKind::ExpectsFailure => "it reported that it is going to fail".to_owned(),
            DiskEventKind::Cleared => "an operator cleared its warnings".to_owned(),
            DiskEventKind::Unspecified => "an event of a newer version".to_owned(),
        };
        ("history", format!("{}: {text}", time(event.time_ms)))
    }));
    let problems = monitor::health::problems(status).into_iter();
    let of_this = problems.filter(|problem| problem.subject == monitor::health::Subject::Disk(disk.id));
    facts.extend(of_this.map(|problem| ("problem", format!("{}: {}", problem.code, problem.text))));
    facts
}

fn smart_text(smart: wire::Smart) -> String {
    let verdict = match smart {
        wire::Smart { is_failing: true, .. } => "FAILING",
        wire::Smart { is_hot: true, .. } => "OUTSIDE ITS RANGE OF TEMPERATURE",
        wire::Smart { has_warning: true, .. } => "WARNING",
        _ => "no warning",
    };
    let parts = [
        Some(verdict.to_owned()),
        smart.defects.map(|defects| count(defects, "defect")),
        smart.power_on_hours.map(|hours| format!("powered on for {}", count(hours, "hour"))),
        smart.celsius.map(|celsius| format!("{celsius} °C")),
    ];
    format!("{}; read at {}", Vec::from_iter(parts.into_iter().flatten()).join(", "), time(smart.read_ms))
}
