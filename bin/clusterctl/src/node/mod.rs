//! `clusterctl node`: the storage nodes.

mod limit;

use clap::Subcommand;
use monitor::summary::{counted_nodes, served_disks};
use proto::{DiskId, NodeId, wire};
use serde::Serialize;

use crate::shared::json::{VolumeJson, volumes};
use crate::shared::output::{count, health, table, view};
use crate::shared::question::ask;
use crate::shared::session::Session;
use crate::task;
use crate::task::moved::MoveOptions;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the nodes.
    Ls,
    /// Move all slots off the node's disks, and wait. The node still serves reads and writes meanwhile.
    Drain {
        /// Id of the node.
        node: u32,
        #[command(flatten)]
        options: MoveOptions,
    },
    /// Confirm the site and rack of a node that waits for this, so that its disks take slots.
    Confirm {
        /// Id of the node.
        node: u32,
    },
    /// Return the disks of a drained node to service.
    Undrain {
        /// Id of the node.
        node: u32,
    },
    /// Show or set the rates at which each node repairs and moves shards. A change takes effect within seconds.
    Limit(limit::Arguments),
    /// Remove a drained and stopped node permanently.
    Rm {
        /// Id of the node.
        node: u32,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
}

pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<()> {
    match command {
        Command::Ls => list(session).await,
        Command::Drain { node, options } => task::drain_node(session, NodeId(node), &options).await,
        Command::Confirm { node } => confirm_node(session, NodeId(node)).await,
        Command::Undrain { node } => undrain_node(session, NodeId(node)).await,
        Command::Limit(arguments) => limit::run(session, arguments).await,
        Command::Rm { node, yes } => remove_node(session, NodeId(node), yes).await,
    }
}

/// Prints the nodes.
///
/// # Errors
///
/// When no metadata server answers.
async fn list(session: &Session) -> anyhow::Result<()> {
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
        disks.any(|disk| disk.node == node.id && placement::labels::awaits_confirmation(&disk.duty_reason))
    };
    let to_json = |(node, status): &(wire::Node, &wire::NodeStatus)| NodeJson {
        id: node.id,
        site: node.site.clone(),
        rack: node.rack.clone(),
        address: node.address.clone(),
        health: health_of(node),
        disks: disks(node.id),
        heard_ms_ago: status.heard_ms_ago,
        unreachable: status.is_unreachable,
        unconfirmed: is_unconfirmed(node),
        volumes: volumes(&status.volumes),
        other_daemon: status.rival.as_ref().map(|rival| rival.address.clone()),
    };
    session.format.print(&nodes.iter().map(to_json).collect::<Vec<_>>(), || {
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

/// A storage node.
#[derive(Serialize)]
struct NodeJson {
    id: u32,
    site: String,
    rack: String,
    address: String,
    health: &'static str,
    disks: usize,
    heard_ms_ago: Option<u64>,
    unreachable: bool,
    unconfirmed: bool,
    volumes: Vec<VolumeJson>,
    other_daemon: Option<String>,
}

/// Whether the node was removed permanently. Its id is never used again.
pub(crate) fn is_removed(status: &wire::GetStatusReply, node: &wire::Node) -> bool {
    let disks = status.disks.iter().filter_map(|status| status.disk.as_ref());
    let mut disks = disks.filter(|disk| disk.node == node.id).peekable();
    let is_retired = disks.peek().is_some() && disks.all(|disk| disk.duty() == wire::Duty::Retired);
    is_retired && health(node.health) != "up"
}

#[allow(clippy::cast_precision_loss)]
fn seconds(millis: u64) -> f64 {
    millis as f64 / 1000.0
}

/// Returns the disks of a node to service.
///
/// # Errors
///
/// What the cluster refused.
async fn undrain_node(session: &Session, node: NodeId) -> anyhow::Result<()> {
    session.admin().await?.undrain_node(node).await?;
    session.format.print(&UndrainedJson { node: node.0, in_service: true }, || {
        format!(
            "the drained disks of node {node} are in service again; to move slots to them: clusterctl rebalance"
        )
    });
    Ok(())
}

/// The reply of `node undrain`.
#[derive(Serialize)]
struct UndrainedJson {
    node: u32,
    in_service: bool,
}

/// Confirms the label of a node. The disks that wait for this return to service, while drained disks stay drained.
///
/// # Errors
///
/// When the node is not known, or the cluster refuses.
async fn confirm_node(session: &Session, id: NodeId) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    let map = admin.map().await?;
    let Some(wire::Node { site, rack, .. }) = map.nodes.iter().find(|node| node.id == id.0) else {
        anyhow::bail!("there is no node {id}: see `clusterctl node ls`");
    };
    let waits =
        |disk: &&wire::Disk| disk.node == id.0 && placement::labels::awaits_confirmation(&disk.duty_reason);
    let waiting = Vec::from_iter(map.disks.iter().filter(waits).map(|disk| disk.id));
    for disk in &waiting {
        admin.undrain_disk(DiskId(*disk)).await?;
    }
    session.format.print(
        &ConfirmedJson { node: id.0, site: site.clone(), rack: rack.clone(), disks: waiting.clone() },
        || {
            if waiting.is_empty() {
                format!("node {id} in {site}/{rack} needs no confirmation")
            } else {
                format!("node {id} is confirmed in {site}/{rack}; to move slots to it: clusterctl rebalance")
            }
        },
    );
    Ok(())
}

/// The reply of `node confirm`.
#[derive(Serialize)]
struct ConfirmedJson {
    node: u32,
    site: String,
    rack: String,
    /// The disks that have waited for the confirmation.
    disks: Vec<u32>,
}

/// Removes a node: its disks are retired permanently.
///
/// # Errors
///
/// When the cluster refuses, because the node still has slots or still answers.
async fn remove_node(session: &Session, node: NodeId, yes: bool) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    let removal = Removal::of(&admin.status().await?, node);
    if let Removal::Retires(disks) = removal {
        let question = format!("retire {} of node {node} permanently?", count(disks, "disk"));
        ask(session, yes, &question, &format!("to retire them: clusterctl node rm {node} --yes"))?;
    }
    admin.forget_node(node).await?;
    let reply = RemovedJson { node: node.0, removed: true, still_answers: removal == Removal::StillUp };
    session.format.print(&reply, || removal.to_text(node));
    Ok(())
}

/// The effect of a node's removal. A disk that has moved to another node belongs to that node, and stays in service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Removal {
    /// The removal retires this number of disks.
    Retires(u64),
    /// The node's disks have moved, or are retired already.
    NoDisks,
    /// The node has no disks either, but its daemon runs. The status counts such a node until the daemon stops.
    StillUp,
}

impl Removal {
    fn of(status: &wire::GetStatusReply, id: NodeId) -> Self {
        let disks = served_disks(status).filter(|(disk, _)| disk.node == id.0).count() as u64;
        if disks > 0 {
            Self::Retires(disks)
        } else if counted_nodes(status).any(|(node, _)| node.id == id.0) {
            Self::StillUp
        } else {
            Self::NoDisks
        }
    }

    fn to_text(self, node: NodeId) -> String {
        match self {
            Self::Retires(_) => {
                format!("node {node} is removed: its disks are retired, and their ids are never used again")
            }
            Self::NoDisks => format!(
                "node {node} is removed, and had no disk left to retire. Disks that have moved to another node stay in service"
            ),
            Self::StillUp => format!(
                "node {node} is removed, and had no disk left to retire. The status counts the node until you stop its daemon"
            ),
        }
    }
}

/// The reply of `node rm`.
#[derive(Serialize)]
struct RemovedJson {
    node: u32,
    removed: bool,
    /// True if the daemon of a node without disks runs, so that the status still counts the node.
    still_answers: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the disks that the node still has are called retired.
    #[test]
    fn moved_disks_are_not_retired() {
        let text = |disk_on: u32, health: wire::Health| {
            let node = wire::Node { id: 1, health: health.into(), ..Default::default() };
            let disk = wire::Disk { node: disk_on, ..Default::default() };
            let status = wire::GetStatusReply {
                nodes: vec![wire::NodeStatus { node: Some(node), ..Default::default() }],
                disks: vec![wire::DiskStatus { disk: Some(disk), ..Default::default() }],
                ..Default::default()
            };
            Removal::of(&status, NodeId(1)).to_text(NodeId(1))
        };
        assert!(text(1, wire::Health::Down).contains("its disks are retired"));
        assert!(text(2, wire::Health::Down).contains("no disk left to retire. Disks that have moved"));
        assert!(text(2, wire::Health::Up).ends_with("stop its daemon"));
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
