//! `clusterctl maintenance`: planned work on a storage node, a rack or a site.

use std::process::ExitCode;
use std::time::Duration;

use clap::Subcommand;
use monitor::text::duration;
use proto::time::Period;
use proto::wire;
use proto::wire::can_stop::Daemons;
use serde::Serialize;

use crate::can_stop;
use crate::shared::exit::EXIT_CANNOT_STOP;
use crate::shared::output::{health, note, table, time};
use crate::shared::session::Session;

/// The commands.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Command {
    /// Announce that a node, a rack or a site will be away, so that its slots are not rebuilt elsewhere. Exit status 5 if it cannot stop.
    ///
    /// A second start gives a running maintenance a new end.
    Start {
        #[command(flatten)]
        of: Place,
        /// The time after which the maintenance ends by itself, at most 3d.
        #[arg(long = "for", value_name = "PERIOD")]
        lasts: Period,
        /// A note for other operators.
        #[arg(long, default_value = "", hide_default_value = true)]
        reason: String,
        /// Start although `can-stop` says no.
        #[arg(long)]
        force: bool,
    },
    /// List the nodes in maintenance.
    Ls,
    /// End a maintenance early. The slots of disks that are still away are then rebuilt elsewhere, unless that is an outage.
    End(Place),
}

/// A storage node, a rack or a site.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Place {
    #[arg(value_enum)]
    kind: Kind,
    /// The id of the node; or the name of the site; or RACK, or SITE/RACK if several sites have a rack of this name.
    name: String,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Kind {
    Node,
    Rack,
    Site,
}

impl Place {
    fn daemons(&self) -> anyhow::Result<Daemons> {
        match self.kind {
            Kind::Rack => Ok(Daemons::Rack(self.name.clone())),
            Kind::Site => Ok(Daemons::Site(self.name.clone())),
            Kind::Node => self.name.parse().map(Daemons::Node).map_err(|_| {
                anyhow::anyhow!("{:?} is not the id of a node: see `clusterctl node ls`", self.name)
            }),
        }
    }
}

/// Runs a command. The exit status is 5 if a maintenance was not started, because its daemons cannot stop.
///
/// # Errors
///
/// When there is no such node, rack or site, or the cluster refuses.
pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Start { of, lasts, reason, force } => {
            return start(session, of.daemons()?, Duration::from_millis(lasts.0), &reason, force).await;
        }
        Command::Ls => list(session, &session.admin().await?.status().await?),
        Command::End(of) => end(session, of.daemons()?).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn start(
    session: &Session,
    daemons: Daemons,
    lasts: Duration,
    reason: &str,
    force: bool,
) -> anyhow::Result<ExitCode> {
    can_stop::require_level(session, &daemons).await?;
    let admin = session.admin().await?;
    let answer = admin.can_stop(daemons.clone()).await?;
    if !answer.yes && !force {
        can_stop::print(session, &daemons, &answer);
        note("no maintenance was started; --force starts it nevertheless");
        return Ok(EXIT_CANNOT_STOP.into());
    }
    admin.start_maintenance(daemons.clone(), lasts, reason, force).await?;
    list(session, &admin.status().await?);
    let name = can_stop::name(&daemons);
    if answer.yes {
        note(&format!("{name} may stop now; when the work is done, see `clusterctl maintenance end`"));
    } else {
        note(&format!("{name} cannot stop safely: {}", answer.obstacles.join("; ")));
    }
    can_stop::not_counted(&answer.members_without_rack).iter().for_each(|warning| note(warning));
    Ok(ExitCode::SUCCESS)
}

async fn end(session: &Session, daemons: Daemons) -> anyhow::Result<()> {
    can_stop::require_level(session, &daemons).await?;
    let admin = session.admin().await?;
    let before = admin.status().await?;
    admin.end_maintenance(daemons.clone()).await?;
    let after = admin.status().await?;
    let remains = |node: &u32| after.maintenance_of(*node).is_some();
    let ended = Vec::from_iter(before.maintenance().iter().map(|row| row.node).filter(|node| !remains(node)));
    let name = can_stop::name(&daemons);
    session.format.print(&EndedJson { ended: ended.clone() }, || match ended.as_slice() {
        [] => format!("{name} is not in maintenance"),
        nodes => Vec::from_iter(nodes.iter().map(|node| format!("the maintenance of node {node} has ended")))
            .join("\n"),
    });
    let is_away = |disk: &wire::Disk| ended.contains(&disk.node) && monitor::summary::is_down(&after, disk);
    if monitor::summary::awaited_disks(&after).into_iter().any(is_away) {
        note(
            "some of its disks are still down. That counts as an outage, so their slots are not rebuilt: see `clusterctl health`",
        );
    } else if monitor::summary::served_disks(&after).any(|(disk, _)| is_away(disk)) {
        note(
            "some of its disks are still down, so their slots will be rebuilt elsewhere: see `clusterctl health`",
        );
    }
    Ok(())
}

/// The reply of `maintenance end`: the ids of the nodes.
#[derive(Serialize)]
struct EndedJson {
    ended: Vec<u32>,
}

fn list(session: &Session, status: &wire::GetStatusReply) {
    let mut json = Vec::new();
    let mut rows = Vec::new();
    for row in status.maintenance() {
        let mut nodes = status.nodes.iter().flat_map(|status| &status.node);
        let node = nodes.find(|node| node.id == row.node).cloned().unwrap_or_default();
        let left_s = row.until_ms.saturating_sub(status.cluster_time_ms) / 1000;
        json.push(MaintenanceJson {
            node: row.node,
            site: node.site.clone(),
            rack: node.rack.clone(),
            with_rack: row.with_rack,
            health: health(node.health),
            since_ms: row.since_ms,
            until_ms: row.until_ms,
            reason: row.reason.clone(),
        });
        rows.push(vec![
            row.node.to_string(),
            node.rack,
            health(node.health).to_owned(),
            time(row.until_ms),
            duration(left_s),
            row.reason.escape_debug().to_string(),
        ]);
    }
    session.format.print(&json, || {
        if rows.is_empty() {
            return "no node is in maintenance".to_owned();
        }
        table(&["node", "rack", "health", "ends at", "left", "reason"], &[0], rows)
    });
}

/// A node in maintenance.
#[derive(Serialize)]
struct MaintenanceJson {
    node: u32,
    site: String,
    rack: String,
    with_rack: bool,
    health: &'static str,
    since_ms: u64,
    until_ms: u64,
    reason: String,
}
