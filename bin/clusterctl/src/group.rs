//! `clusterctl group`: the placement groups.

use clap::Subcommand;
use proto::wire;
use serde::Serialize;

use crate::shared::output::table;
use crate::shared::session::Session;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the placement groups.
    Ls {
        /// Only groups with a slot that is being rebuilt, and groups below policy.
        #[arg(long)]
        problems: bool,
    },
}

pub(crate) async fn run(session: &Session, Command::Ls { problems }: Command) -> anyhow::Result<()> {
    list(session, problems).await
}

/// Prints all placement groups, or only those that are incomplete or below policy.
///
/// # Errors
///
/// When no metadata server answers.
async fn list(session: &Session, only_problems: bool) -> anyhow::Result<()> {
    let map = session.admin().await?.map().await?;
    let rebuilding = i32::from(wire::SlotState::Rebuilding);
    let profile =
        |id: u32| map.profiles.iter().find(|p| p.id == id).map_or_else(|| id.to_string(), |p| p.name.clone());
    let fine =
        |group: &wire::Group| !group.below_policy && group.slots.iter().all(|slot| slot.state != rebuilding);
    let groups: Vec<&wire::Group> = map.groups.iter().filter(|g| !only_problems || !fine(g)).collect();
    let to_json = |group: &&wire::Group| {
        let slot = |slot: &wire::Slot| SlotJson {
            disk: slot.disk,
            rebuilding: slot.state == rebuilding,
            source_disk: (slot.source_disk != 0).then_some(slot.source_disk),
            since_epoch: slot.since_epoch,
        };
        GroupJson {
            id: group.id,
            profile: profile(group.profile),
            epoch: group.epoch,
            below_policy: group.below_policy,
            slots: group.slots.iter().map(slot).collect(),
        }
    };
    session.format.print(&groups.iter().map(to_json).collect::<Vec<_>>(), || {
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

/// A placement group.
#[derive(Serialize)]
struct GroupJson {
    id: u32,
    profile: String,
    epoch: u64,
    below_policy: bool,
    slots: Vec<SlotJson>,
}

/// A slot of a placement group.
#[derive(Serialize)]
struct SlotJson {
    disk: u32,
    rebuilding: bool,
    source_disk: Option<u32>,
    since_epoch: u64,
}
