//! The disks without which no data can return.

use std::time::Duration;

use env::{Clock, Env};
use proto::DiskId;
use proto::wire::{DiskStatus, Duty, GetStatusReply, Health};

use crate::guide::{ByHand, Error, Guide, Next, Progress};

/// The operator may just have started the nodes, which need some seconds to register.
const WAIT: Duration = Duration::from_secs(20);
const LOOK: Duration = Duration::from_millis(500);

impl<E: Env> Guide<E> {
    pub(crate) async fn look_at_hardware(&self, progress: Progress<'_>) -> Result<Option<Next>, Error> {
        let clock = self.site.env().clock();
        let end = clock.now().after(WAIT);
        loop {
            let status = self.site.admin().status().await?;
            let obstacle = obstacle(&status);
            if (obstacle.is_none() && is_settled(&status)) || clock.now() >= end {
                return Ok(obstacle.map(Next::ByHand));
            }
            progress("waiting for the storage nodes");
            clock.sleep(LOOK).await;
        }
    }
}

/// A new leader calls all disks up until their time to answer has passed, and a disk that has just died is only suspect.
fn is_settled(status: &GetStatusReply) -> bool {
    let nodes =
        status.nodes.iter().filter(|it| it.node.as_ref().is_some_and(|node| node.health() != Health::Down));
    let mut disks = status.disks.iter().flat_map(|it| &it.disk);
    // The shards from the vault need the new places of the slots.
    let is_leaving =
        |it: &DiskStatus| it.slots > 0 && it.disk.as_ref().is_some_and(|disk| disk.duty() == Duty::Failed);
    let is_moving = status.groups_unreadable > 0 && status.disks.iter().any(is_leaving);
    !is_moving
        && nodes.into_iter().all(|it| it.heard_ms_ago.is_some())
        && disks.all(|disk| disk.health() != Health::Suspect)
}

fn obstacle(status: &GetStatusReply) -> Option<ByHand> {
    if status.groups_unreadable == 0 && status.unwritable_profiles.is_empty() {
        return None;
    }
    let mut down = Vec::new();
    for entry in status.disks.iter().filter(|entry| entry.slots > 0) {
        let disk = entry.disk.clone().unwrap_or_default();
        // The slots of an unreadable group wait for their disks until an operator gives these up.
        let is_awaited = status.groups_unreadable > 0 || !status.disks_out.contains(&disk.id);
        let mut nodes = status.nodes.iter().flat_map(|it| &it.node);
        let is_down = disk.health() == Health::Down
            || nodes.any(|node| node.id == disk.node && node.health() == Health::Down);
        if is_down && disk.duty() == Duty::Unspecified && is_awaited {
            down.push(DiskId(disk.id));
        }
    }
    if !down.is_empty() {
        Some(ByHand::Disks(down))
    } else if !status.unwritable_profiles.is_empty() {
        Some(ByHand::AddDisks(status.unwritable_profiles.clone()))
    } else {
        None
    }
}
