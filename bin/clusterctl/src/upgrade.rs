//! `clusterctl upgrade`: the versions of all daemons, and the level of the cluster.

use anyhow::bail;
use clap::Subcommand;
use proto::{ErrorCode, Failure, Level, wire};
use serde::Serialize;

use crate::shared::output::note;
use crate::shared::output::table;
use crate::shared::question::ask;
use crate::shared::session::Session;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show the version of each daemon, the level of the cluster, and the next step.
    Status,
    /// Enable the features of the new version, once every daemon runs it. A downgrade is impossible afterwards.
    Finalize {
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
}

/// Runs the command.
///
/// # Errors
///
/// When no metadata server answers, or daemons are not ready.
pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<()> {
    match command {
        Command::Status => status(session).await,
        Command::Finalize { yes } => finalize(session, yes).await,
    }
}

async fn status(session: &Session) -> anyhow::Result<()> {
    let reply = toward_newest(session.admin().await?.upgrade().await?);
    session.format.print(&to_json(&reply), || text(&reply));
    Ok(())
}

async fn finalize(session: &Session, yes: bool) -> anyhow::Result<()> {
    let cluster = session.connect().await?;
    let before = toward_newest(cluster.admin().upgrade().await?);
    if let Some(unknown) = may_be_newer(&before) {
        let text = format!(
            "cannot tell whether an upgrade has begun, since the leader runs an older version than this program, and {} {}",
            unknown.daemon, unknown.problem
        );
        bail!(Failure::new(ErrorCode::UpgradeNeeded, text));
    }
    if before.level < before.newest_level {
        let unready = before.daemons.iter().filter(|daemon| !daemon.problem.is_empty());
        let unready: Vec<_> = unready.map(|daemon| format!("{} {}", daemon.daemon, daemon.problem)).collect();
        if !unready.is_empty() {
            let text =
                format!("the cluster cannot go to level {} yet: {}", before.newest_level, unready.join("; "));
            bail!(Failure::new(ErrorCode::UpgradeNeeded, text));
        }
        let status = cluster.admin().status().await?;
        for copy in status.sites.iter().flat_map(|sites| &sites.copies).filter(|copy| !copy.vault.is_empty())
        {
            note(&format!(
                "warning: vault {} stops copying unless it has level {} already: upgrade and finalize it first",
                copy.vault, before.newest_level
            ));
        }
        let question = format!(
            "raise the cluster from level {} to {}? the cluster will refuse daemons of older versions permanently",
            before.level, before.newest_level
        );
        ask(session, yes, &question, "to raise it: clusterctl upgrade finalize --yes")?;
    }
    let level = cluster.admin().finalize_upgrade().await?;
    session.format.print(&FinalizedJson { level: level.number(), was: before.level }, || {
        format!("the cluster has reached level {level}: the upgrade is finalized")
    });
    Ok(())
}

/// The reply of `upgrade finalize`: the present level, and the one before.
#[derive(Serialize)]
struct FinalizedJson {
    level: u32,
    was: u32,
}

/// Measures the daemons against the newest version that one of them runs. A leader of an older version takes its own level
/// for the newest one, and would report an upgrade as finalized that has only begun.
fn toward_newest(mut reply: wire::GetUpgradeReply) -> wire::GetUpgradeReply {
    let newest = reply.daemons.iter().map(|daemon| daemon.level).max().unwrap_or_default();
    if newest > reply.newest_level {
        reply.newest_level = newest;
        let release = Level::from_wire(newest).release().unwrap_or("the version of the other daemons");
        for daemon in reply.daemons.iter_mut().filter(|daemon| (1..newest).contains(&daemon.level)) {
            daemon.problem = format!("runs {}: upgrade it to {release}", daemon.software);
        }
    }
    reply
}

/// A daemon of unknown version in a cluster that seems finalized at an older level. A new leader has not heard the nodes yet.
fn may_be_newer(reply: &wire::GetUpgradeReply) -> Option<&wire::DaemonVersion> {
    let seems_finalized = (reply.newest_level..Level::NEWEST.number()).contains(&reply.level);
    reply.daemons.iter().find(|daemon| seems_finalized && daemon.level == 0)
}

fn to_json(reply: &wire::GetUpgradeReply) -> StatusJson {
    let daemon = |daemon: &wire::DaemonVersion| DaemonJson {
        daemon: daemon.daemon.clone(),
        software: daemon.software.clone(),
        level: (daemon.level != 0).then_some(daemon.level),
        ready: daemon.problem.is_empty(),
        problem: daemon.problem.clone(),
    };
    StatusJson {
        level: reply.level,
        newest_level: reply.newest_level,
        finalized: reply.level >= reply.newest_level && may_be_newer(reply).is_none(),
        daemons: reply.daemons.iter().map(daemon).collect(),
    }
}

/// The reply of `upgrade status`.
#[derive(Serialize)]
struct StatusJson {
    level: u32,
    newest_level: u32,
    finalized: bool,
    daemons: Vec<DaemonJson>,
}

/// The version of a daemon.
#[derive(Serialize)]
struct DaemonJson {
    daemon: String,
    software: String,
    level: Option<u32>,
    ready: bool,
    problem: String,
}

fn text(reply: &wire::GetUpgradeReply) -> String {
    let row = |daemon: &wire::DaemonVersion| {
        let problem = if daemon.problem.is_empty() { "ready" } else { &daemon.problem };
        let level = if daemon.level == 0 { String::new() } else { daemon.level.to_string() };
        vec![daemon.daemon.clone(), daemon.software.clone(), level, problem.to_owned()]
    };
    let table = table(&["daemon", "software", "level", ""], &[2], reply.daemons.iter().map(row).collect());
    let release = |level: u32| {
        let release = Level::from_wire(level).release();
        release.map(|release| format!(" ({release})")).unwrap_or_default()
    };
    let waiting = reply.daemons.iter().filter(|daemon| !daemon.problem.is_empty()).count();
    let next = match waiting {
        _ if may_be_newer(reply).is_some() => {
            "a daemon of unknown version may already run a newer one".to_owned()
        }
        _ if reply.level >= reply.newest_level => "there is nothing to finalize".to_owned(),
        0 => "every daemon is ready\nnext: clusterctl upgrade finalize".to_owned(),
        _ => format!("{waiting} of {} daemons are not ready", reply.daemons.len()),
    };
    format!("{table}\nthe cluster has reached level {}{}; {next}", reply.level, release(reply.level))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn to_json(reply: &wire::GetUpgradeReply) -> Value {
        json!(super::to_json(reply))
    }

    /// The output names the next command only if it would succeed.
    #[test]
    fn next_step_is_true() {
        let daemon = |problem: &str| wire::DaemonVersion {
            daemon: "node/3".into(),
            software: "cadole 0.1.0".into(),
            level: 1,
            problem: problem.into(),
        };
        let reply =
            |level, problem| wire::GetUpgradeReply { level, newest_level: 2, daemons: vec![daemon(problem)] };
        assert!(text(&reply(1, "")).ends_with("next: clusterctl upgrade finalize"));
        assert!(text(&reply(1, "is old")).ends_with("level 1 (0.1.0); 1 of 1 daemons are not ready"));
        assert!(text(&reply(2, "")).ends_with("level 2 (0.2.0); there is nothing to finalize"));
        assert_eq!(to_json(&reply(1, "is old"))["daemons"][0]["ready"], json!(false));
    }

    /// Only an older leader can mistake an upgrade for a finalized one, and only if it lacks the version of a daemon.
    #[test]
    fn an_unheard_daemon_may_be_newer() {
        let is_open = |level, newest_level, of_node| {
            let daemons = vec![wire::DaemonVersion { level: of_node, ..Default::default() }];
            let reply = wire::GetUpgradeReply { level, newest_level, daemons };
            let is_open = may_be_newer(&reply).is_some();
            assert_eq!(text(&reply).ends_with("may already run a newer one"), is_open);
            assert_eq!(to_json(&reply)["finalized"], level == newest_level && !is_open);
            is_open
        };
        let newest = Level::NEWEST.number();
        assert!(is_open(2, 2, 0));
        assert!(!is_open(2, 2, 2) && !is_open(1, 2, 0) && !is_open(newest, newest, 0));
    }

    /// An upgrade has begun, and the leader still runs the version whose level the cluster has.
    #[test]
    fn an_old_leader_hides_no_upgrade() {
        let daemon = |daemon: &str, software: &str, level| wire::DaemonVersion {
            daemon: daemon.into(),
            software: software.into(),
            level,
            problem: String::new(),
        };
        let daemons = vec![daemon("meta/1", "cadole 0.2.0", 2), daemon("meta/2", "cadole 0.3.0", 3)];
        let reply = toward_newest(wire::GetUpgradeReply { level: 2, newest_level: 2, daemons });
        assert_eq!(to_json(&reply)["finalized"], json!(false));
        assert_eq!(reply.daemons[0].problem, "runs cadole 0.2.0: upgrade it to 0.3.0");
        assert!(text(&reply).ends_with("level 2 (0.2.0); 1 of 2 daemons are not ready"));
    }
}
