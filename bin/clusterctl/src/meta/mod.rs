//! `clusterctl meta`: the metadata servers, and the backups of the metadata.

pub(crate) mod backup;

use std::process::ExitCode;

use clap::Subcommand;
use proto::wire::change_request::Change;
use proto::{MetaId, check_address, wire};
use serde::Serialize;

use crate::shared::approval;
use crate::shared::output::{table, view};
use crate::shared::session::Session;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create the cluster: once, when its metadata servers run for the first time.
    Bootstrap {
        /// All metadata servers, as ID=HOST:PORT.
        #[arg(required = true, value_parser = parse_member)]
        members: Vec<wire::Member>,
    },
    /// List the metadata servers.
    Ls,
    /// Add a running server with an empty data directory. It begins as a learner and then becomes a voter.
    Add {
        /// The server as ID=HOST:PORT. The id must never have been used before.
        #[arg(value_parser = parse_member)]
        member: wire::Member,
    },
    /// Remove a server permanently. Its id is never used again.
    Rm {
        /// Id of the metadata server.
        id: u64,
    },
    /// Make a server the leader.
    Lead {
        /// Id of the metadata server.
        id: u64,
    },
    #[command(flatten)]
    Backups(backup::Command),
}

pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Backups(command) => return backup::run(session, command).await,
        Command::Bootstrap { members } => {
            return bootstrap(session, members).await.map(|()| ExitCode::SUCCESS);
        }
        Command::Ls => {}
        Command::Add { member: wire::Member { id, address, .. } } => {
            approval::request(session, Change::AddMember(wire::AddMember { id, address }), false).await?;
        }
        Command::Rm { id } => {
            approval::request(session, Change::RemoveMember(wire::RemoveMember { id }), false).await?;
        }
        Command::Lead { id } => session.admin().await?.transfer_leader(MetaId(id)).await?,
    }
    list_members(session).await.map(|()| ExitCode::SUCCESS)
}

/// Parses `1=10.0.0.1:7101`.
///
/// # Errors
///
/// An error message that contains the correct form.
fn parse_member(text: &str) -> Result<wire::Member, String> {
    let wrong =
        || format!("{text:?} is not a metadata server: write ID=HOST:PORT, for example 1=10.0.0.1:7101");
    let (id, address) = text.split_once('=').ok_or_else(wrong)?;
    let id = id.parse().map_err(|_| wrong())?;
    check_address(address).map_err(|error| format!("{}; {error}", wrong()))?;
    Ok(wire::Member { id, address: address.to_owned(), voter: true })
}

/// Creates the cluster.
///
/// # Errors
///
/// When the cluster exists already, or not all members answer.
async fn bootstrap(session: &Session, members: Vec<wire::Member>) -> anyhow::Result<()> {
    let id = session.admin().await?.bootstrap(members).await?;
    session.format.print(&BootstrapJson { cluster_id: id.to_string() }, || {
        format!("created cluster {id}\nnext: start the storage nodes, then clusterctl profile create")
    });
    Ok(())
}

/// The reply of `meta bootstrap`.
#[derive(Serialize)]
struct BootstrapJson {
    cluster_id: String,
}

/// Prints the metadata servers.
///
/// # Errors
///
/// When no metadata server answers.
async fn list_members(session: &Session) -> anyhow::Result<()> {
    let status = session.admin().await?.status().await?;
    let members: Vec<(wire::Member, &wire::MemberStatus)> =
        status.members.iter().filter_map(|status| Some((status.member.clone()?, status))).collect();
    let to_json = |(member, status): &(wire::Member, &wire::MemberStatus)| MemberJson {
        id: member.id,
        address: member.address.clone(),
        voter: member.voter,
        leader: status.is_leader,
        matched_index: status.matched_index,
        answered_ms_ago: status.answered_ms_ago,
        rack: Some(status.rack.clone()).filter(|rack| !rack.is_empty()),
    };
    session.format.print(&members.iter().map(to_json).collect::<Vec<_>>(), || {
        let row = |(member, status): &(wire::Member, &wire::MemberStatus)| {
            let role = match (status.is_leader, member.voter) {
                (true, _) => "leader",
                (false, true) => "voter",
                (false, false) => "learner",
            };
            let answered = status.answered_ms_ago.map_or_else(String::new, |ms| format!("{ms} ms ago"));
            vec![
                member.id.to_string(),
                member.address.clone(),
                role.to_owned(),
                status.matched_index.to_string(),
                answered,
                status.rack.clone(),
            ]
        };
        let table = table(
            &["meta", "address", "role", "log", "answered", "rack"],
            &[0, 3],
            members.iter().map(row).collect(),
        );
        view(&status, &table)
    });
    Ok(())
}

/// A metadata server.
#[derive(Serialize)]
struct MemberJson {
    id: u64,
    address: String,
    voter: bool,
    leader: bool,
    matched_index: u64,
    answered_ms_ago: Option<u64>,
    rack: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Members are written ID=HOST:PORT. The error for any other text contains this form.
    #[test]
    fn members_parse() {
        let member = parse_member("2=[::1]:7102").expect("good");
        assert_eq!((member.id, member.address.as_str()), (2, "[::1]:7102"));
        for bad in ["", "2", "x=h:1", "2=h", "2=h:", "2=*:7101"] {
            assert!(parse_member(bad).expect_err(bad).contains("ID=HOST:PORT"));
        }
    }
}
