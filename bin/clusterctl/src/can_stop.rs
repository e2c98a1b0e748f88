//! `clusterctl can-stop`: whether a daemon can be stopped now.

use std::process::ExitCode;

use clap::Subcommand;
use proto::wire::can_stop::Daemons;
use proto::{ErrorCode, wire};
use serde::Serialize;

use crate::shared::exit::EXIT_CANNOT_STOP;
use crate::shared::session::Session;
use crate::shared::{level, output};

/// The daemons that an operator wants to stop.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Command {
    /// One metadata server.
    Meta {
        /// Id of the server.
        id: u64,
    },
    /// One storage node.
    Node {
        /// Id of the node.
        id: u32,
    },
    /// All storage nodes and metadata servers of a rack.
    Rack {
        /// RACK, or SITE/RACK if several sites have a rack of this name.
        rack: String,
    },
    /// All storage nodes and metadata servers of a site.
    Site {
        /// Name of the site.
        site: String,
    },
}

/// Prints the answer. The exit status is 5 if the daemons cannot stop.
///
/// # Errors
///
/// When there is no such daemon, or no metadata server answers.
pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<ExitCode> {
    let daemons = match command {
        Command::Meta { id } => Daemons::Meta(id),
        Command::Node { id } => Daemons::Node(id),
        Command::Rack { rack } => Daemons::Rack(rack),
        Command::Site { site } => Daemons::Site(site),
    };
    require_level(session, &daemons).await?;
    let answer = answer(session.admin().await?.can_stop(daemons.clone()).await)?;
    print(session, &daemons, &answer);
    Ok(if answer.yes { ExitCode::SUCCESS } else { EXIT_CANNOT_STOP.into() })
}

/// An older leader would answer a question about a site with "the request names no daemon".
pub(crate) async fn require_level(session: &Session, daemons: &Daemons) -> anyhow::Result<()> {
    if let Daemons::Site(_) = daemons {
        level::require(&session.connect().await?, "the stop of a whole site").await?;
    }
    Ok(())
}

pub(crate) fn print(session: &Session, daemons: &Daemons, answer: &wire::CanStopReply) {
    let json = AnswerJson {
        can_stop: answer.yes,
        obstacles: answer.obstacles.clone(),
        nodes: answer.nodes.clone(),
        metas: answer.members.clone(),
        metas_without_rack: answer.members_without_rack.clone(),
    };
    session.format.print(&json, || text(&name(daemons), answer));
    if let Some(warning) = not_counted(&answer.members_without_rack) {
        output::note(&warning);
    }
}

/// The reply of `can-stop`, and of a maintenance that is refused.
#[derive(Serialize)]
struct AnswerJson {
    can_stop: bool,
    obstacles: Vec<String>,
    nodes: Vec<u32>,
    metas: Vec<u64>,
    metas_without_rack: Vec<u64>,
}

pub(crate) fn name(daemons: &Daemons) -> String {
    match daemons {
        Daemons::Meta(id) => format!("metadata server {id}"),
        Daemons::Node(id) => format!("node {id}"),
        Daemons::Rack(rack) => format!("rack {rack}"),
        Daemons::Site(site) => format!("site {site}"),
    }
}

/// `meta-1, meta-2`.
pub(crate) fn servers(ids: &[u64]) -> String {
    Vec::from_iter(ids.iter().map(|id| format!("meta-{id}"))).join(", ")
}

/// The warning about metadata servers whose rack is not known.
pub(crate) fn not_counted(ids: &[u64]) -> Option<String> {
    (!ids.is_empty())
        .then(|| format!("assumed to stand elsewhere, since no `rack` is known for them: {}", servers(ids)))
}

/// An older leader does not know the question. Its refusal counts as "no".
fn answer(answer: Result<wire::CanStopReply, client::Error>) -> Result<wire::CanStopReply, client::Error> {
    match answer {
        Err(error) if error.code() == Some(ErrorCode::UpgradeNeeded) => {
            let text = "the leader runs an older version that cannot tell: make sure that `clusterctl status` finds \
                        nothing wrong, and upgrade the metadata servers first";
            Ok(wire::CanStopReply { yes: false, obstacles: vec![text.to_owned()], ..Default::default() })
        }
        answer => answer,
    }
}

fn text(name: &str, answer: &wire::CanStopReply) -> String {
    if answer.yes {
        return format!("yes: while {name} is stopped, every object can be read, and new ones written");
    }
    let mut lines = vec![format!("no: keep {name} running")];
    lines.extend(answer.obstacles.iter().map(|obstacle| format!("  {obstacle}")));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use proto::Failure;

    use super::*;

    /// The answer is yes only if the leader says so. A leader that does not know the question, or fails, does not count as yes.
    #[test]
    fn nothing_but_yes_is_yes() {
        let refused = |code| Err(client::Error::Refused(Failure::new(code, "it does not know can-stop")));
        let old = answer(refused(ErrorCode::UpgradeNeeded)).unwrap();
        assert!(!old.yes && text("node 3", &old).starts_with("no: keep node 3 running\n  the leader runs"));
        assert!(answer(refused(ErrorCode::StaleNode)).is_err());
        assert!(!answer(Ok(wire::CanStopReply::default())).unwrap().yes);
        let yes = wire::CanStopReply { yes: true, ..Default::default() };
        assert!(text("node 3", &answer(Ok(yes)).unwrap()).starts_with("yes: while node 3"));
    }
}
