//! `clusterctl disk replace`: all steps that replace a failed disk.
//!
//! The command derives the current step from the state of the cluster, so an operator can interrupt it and run it again at
//! any time. The steps: the slots leave the disk, the operator replaces the disk, the new disk registers, and the cluster
//! restores full redundancy.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use anyhow::bail;
use client::Admin;
use os::Host;
use proto::{DiskId, NodeId, wire};
use serde::Serialize;
use wire::{Duty, TaskKind};

use super::device;
use crate::shared::output::{count, health};
use crate::shared::session::Session;
use crate::task::begin::begin_or_find;
use crate::task::moved::{MoveOptions, MoveProof, ProofJson};
use crate::task::{TaskJson, to_json, watch};

/// The interval between two checks.
const POLL: Duration = Duration::from_secs(1);
/// The interval while the node does not answer. Each check then reads the whole map.
const SILENT_NODE_POLL: Duration = Duration::from_secs(5);

/// Replaces a disk; see the module.
///
/// # Errors
///
/// When the cluster refuses, or no metadata server answers. A task that was begun continues.
pub(crate) async fn replace(
    session: &Session,
    disk: DiskId,
    new: Option<DiskId>,
    options: &MoveOptions,
) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    let status = admin.status().await?;
    let (old, of_old) = device::find(&status, disk.0)?;
    let old = old.clone();
    let (proof, options) = (options.prepare(&admin).await?, &options.task);
    let mut bay = pin!(report_bay(session, &admin, &old));
    let (mut task, mut is_new) = (None, false);
    if old.duty() != Duty::Retired {
        session.say(&steps(&old, new.is_some()));
        if let Some(label) = device::label(of_old) {
            let light = of_old
                .bay()
                .map_or(String::new(), |_| format!("; to light its bay: clusterctl disk locate {disk}"));
            session.say(&format!("the old disk has {label}{light}"));
        }
        let to_disk = new.map_or(0, |new| new.0);
        let kind = TaskKind::ReplaceDisk.into();
        let begin = wire::BeginTask { kind, disk: disk.0, to_disk, ..Default::default() };
        let Some((plan, begun)) = begin_or_find(session, &admin, begin, options).await? else {
            proof.into_iter().for_each(MoveProof::skip);
            return Ok(());
        };
        is_new = plan.is_some();
        if options.no_wait {
            session.format.print(&UnfinishedJson { task: Some(to_json(&begun, None)) }, || {
                format!("step 1 continues in the cluster; to watch it and continue: clusterctl disk replace {disk}")
            });
            return Ok(());
        }
        task = Some(tokio::select! {
            done = watch(session, &admin, begun.id) => done?,
            never = &mut bay => match never {},
        });
    }
    let state = match successor(&admin.map().await?, &old, new) {
        Some(new) => {
            format!("disk {disk} has no slots any more, and is retired; disk {} has taken its place", new.id)
        }
        None => format!("disk {disk} has no slots any more, and is retired: replace it now (steps 2 and 3)"),
    };
    if options.no_wait || options.dry_run {
        session.format.print(&UnfinishedJson { task: None }, || state);
        return Ok(());
    }
    session.say(&state);
    let new = tokio::select! {
        new = wait_for_new(session, &admin, &old, new) => new?,
        never = &mut bay => match never {},
    };
    wait_for_redundancy(session, &admin).await?;
    let mut json = ReplacedJson {
        disk: disk.0,
        new_disk: new.id,
        task: task.as_ref().map(|task| to_json(task, None)),
        proof: None,
    };
    if let Some(proof) = proof {
        json.proof = Some(proof.finish(session, &admin, is_new).await);
    }
    let proof = json.proof.as_ref().map(ProofJson::to_text).unwrap_or_default();
    session.format.print(&json, || {
        format!(
            "disk {disk} is replaced by disk {} ({} of node {}), and no shard is missing\nnext, to move slots to it: clusterctl \
             rebalance",
            new.id, new.name, new.node
        ) + &proof
    });
    Ok(())
}

/// The reply at the end of the replacement.
#[derive(Serialize)]
struct ReplacedJson {
    disk: u32,
    new_disk: u32,
    task: Option<TaskJson>,
    #[serde(flatten)]
    proof: Option<ProofJson>,
}

/// The reply of a command that does not wait for the new disk. A retired disk needs no task.
#[derive(Serialize)]
struct UnfinishedJson {
    task: Option<TaskJson>,
}

/// The steps, and who does each: the operator, the cluster or this command.
fn steps(old: &wire::Disk, has_new: bool) -> String {
    let wire::Disk { id, name, node, .. } = old;
    let serves = health(old.health) == "up";
    let pull = if serves {
        "after step 1, since it still serves data"
    } else {
        "after step 1; or now, if the node has closed it because it cannot be read"
    };
    let mut lines = vec![
        format!("steps to replace disk {id} ({name} of node {node}, {}):", health(old.health)),
        "  1. the cluster moves its slots to other disks; this command waits".to_owned(),
    ];
    lines.push(format!("  2. unmount and remove the disk {pull}"));
    if !has_new {
        lines.push(format!(
            "  3. put the new disk in, and type on its machine: cadoled setup disks {name}=DEVICE; or mount it yourself, empty, \
             at the path of {name}, and give it to the node's user: the running node takes it (a node older than 0.4.0 has \
             to be stopped for steps 2 and 3)"
        ));
        lines.push("  4. the new disk registers and gets a new id; this command waits".to_owned());
    }
    lines.push(format!("  {}. the cluster restores full redundancy; this command waits", lines.len()));
    lines.push("the old disk keeps its data: destroy its encryption key before it leaves the building (docs/operators/routine/disks.md)".to_owned());
    lines.join("\n")
}

/// The disk that replaces `old`: the disk that the operator named, or else the disk with the same name on the same node.
fn successor<'a>(map: &'a wire::Map, old: &wire::Disk, new: Option<DiskId>) -> Option<&'a wire::Disk> {
    let serves = |disk: &&wire::Disk| disk.duty() == Duty::Unspecified && health(disk.health) == "up";
    let mut serving = map.disks.iter().filter(serves);
    match new {
        Some(new) => serving.find(|disk| disk.id == new.0),
        None => serving.find(|disk| disk.node == old.node && disk.name == old.name && disk.id > old.id),
    }
}

async fn wait_for_new(
    session: &Session,
    admin: &Admin<Host>,
    old: &wire::Disk,
    new: Option<DiskId>,
) -> anyhow::Result<wire::Disk> {
    let mut is_announced = false;
    loop {
        let map = admin.map().await?;
        if let Some(new) = successor(&map, old, new) {
            session.say(&format!("the new disk {} ({} of node {}) serves", new.id, new.name, new.node));
            return Ok(new.clone());
        }
        if let Some(new) = new
            && device::find(&admin.status().await?, new.0)?.0.duty() != Duty::Unspecified
        {
            bail!("disk {new} is not in service: specify a different one with --new");
        }
        if !std::mem::replace(&mut is_announced, true) {
            session.say("waiting for the new disk; you can interrupt this command and run it again");
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Prints each change in the bay of the old disk. That matters during step 1, too: if no other disk can take the slots, that step
/// ends only after the swap.
async fn report_bay(session: &Session, admin: &Admin<Host>, old: &wire::Disk) -> Infallible {
    let mut printed = None;
    let mut report_while_answering = async |address: &str| {
        while let Ok(info) = admin.node_info(address, NodeId(old.node)).await {
            if let Some(state) = state_of_bay(&info.disks, &old.name)
                && printed.as_ref() != Some(&state)
            {
                session.say(&format!("{} of node {}: {state}", old.name, old.node));
                printed = Some(state);
            }
            tokio::time::sleep(POLL).await;
        }
    };
    // The node may restart at another address.
    loop {
        let nodes = admin.map().await.map(|map| map.nodes).unwrap_or_default();
        if let Some(node) = nodes.iter().find(|node| node.id == old.node) {
            report_while_answering(&node.address).await;
        }
        tokio::time::sleep(SILENT_NODE_POLL).await;
    }
}

/// Describes the bay with this name. `None` while the node has a working disk open there.
fn state_of_bay(reports: &[wire::DiskReport], name: &str) -> Option<String> {
    match reports.iter().find(|report| report.name == name) {
        None => Some("the old disk is closed, and can be unmounted".to_owned()),
        // Only an open disk has a UUID.
        Some(report) if report.uuid.is_empty() && report.trouble() == wire::DiskTrouble::Broken => {
            Some(format!("{}; the disk is closed, and you can swap it now", report.failure))
        }
        Some(report) => Some(report.failure.clone()).filter(|failure| !failure.is_empty()),
    }
}

async fn wait_for_redundancy(session: &Session, admin: &Admin<Host>) -> anyhow::Result<()> {
    let mut printed = None;
    loop {
        let status = admin.status().await?;
        let left = (status.slots_rebuilding, status.slots_missing);
        if left == (0, 0) {
            return Ok(());
        }
        if printed != Some(left) {
            let (rebuilding, missing) = left;
            let slots = count(rebuilding, "slot");
            session.say(&format!(
                "waiting: {slots} being rebuilt, shards missing in {}",
                count(missing, "extent slot")
            ));
            printed = Some(left);
        }
        tokio::time::sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk(id: u32, node: u32, name: &str, health: wire::Health, duty: Duty) -> wire::Disk {
        let (health, duty) = (health.into(), duty.into());
        wire::Disk { id, node, name: name.into(), health, duty, ..Default::default() }
    }

    /// The successor is a serving disk with the name and the node of the old disk, or the disk that the operator named.
    #[test]
    fn successors() {
        use wire::Health::{Down, Up};
        let old = disk(3, 1, "bay-1", Down, Duty::Retired);
        let others = [
            disk(1, 1, "bay-0", Up, Duty::Unspecified),
            disk(2, 2, "bay-1", Up, Duty::Unspecified),
            disk(4, 1, "bay-1", Up, Duty::Retired),
        ];
        let mut map = wire::Map { disks: others.to_vec(), ..Default::default() };
        assert_eq!(successor(&map, &old, None), None);
        assert_eq!(successor(&map, &old, Some(DiskId(1))).map(|disk| disk.id), Some(1));
        map.disks.push(disk(5, 1, "bay-1", Up, Duty::Unspecified));
        assert_eq!(successor(&map, &old, None).map(|disk| disk.id), Some(5));
        map.disks.last_mut().expect("a disk").health = Down.into();
        assert_eq!(successor(&map, &old, None), None);
    }

    /// The operator is asked to swap only a disk that the node has closed.
    #[test]
    fn only_a_closed_disk_is_to_be_swapped() {
        use wire::DiskTrouble::{Broken, NotPermitted, Unspecified};
        let state = |uuid: &'static [u8], failure: &str, trouble: wire::DiskTrouble| {
            let report = wire::DiskReport {
                name: "bay-1".into(),
                uuid: uuid.into(),
                failure: failure.into(),
                trouble: trouble.into(),
                ..Default::default()
            };
            state_of_bay(&[report], "bay-1")
        };
        assert_eq!(state(b"open", "", Unspecified), None);
        assert_eq!(state(b"open", "a write failed", Broken).as_deref(), Some("a write failed"));
        assert_eq!(state(b"", "permission denied", NotPermitted).as_deref(), Some("permission denied"));
        assert!(state(b"", "I/O error", Broken).is_some_and(|text| text.contains("swap it now")));
        assert!(state_of_bay(&[], "bay-1").is_some_and(|text| text.contains("can be unmounted")));
    }

    /// A disk that still serves must not be removed yet. A dead disk can be removed at once.
    #[test]
    fn steps_fit_the_disk() {
        let (up, down) = (wire::Health::Up, wire::Health::Down);
        let text = steps(&disk(7, 3, "bay-1", up, Duty::Unspecified), false);
        assert!(text.contains("destroy its encryption key"), "{text}");
        assert!(text.contains("after step 1") && text.contains("path of bay-1"), "{text}");
        let text = steps(&disk(7, 3, "bay-1", down, Duty::Failed), true);
        assert!(text.contains("or now, if") && !text.contains("3. put"), "{text}");
    }
}
