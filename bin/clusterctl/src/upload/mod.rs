//! `clusterctl upload`: the uploads that are neither completed nor aborted.
//!
//! Their parts count for quotas, but no listing of objects shows them, and S3 does not list the hidden ones either.

mod abort;
mod list;
mod open;
mod search;

use std::process::ExitCode;

use crate::shared::session::Session;

/// The commands for uploads.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List the unfinished uploads of a tenant or a bucket, also those that S3 clients do not see.
    Ls(list::Arguments),
    /// Abort an upload, which frees its part of the quota. With --idle or --all: shows the plan, asks, and aborts many.
    Abort(abort::Arguments),
}

/// Runs the command.
///
/// # Errors
///
/// When the cluster refuses, or the operator does not confirm.
pub(crate) async fn run(session: &Session, command: &Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Ls(arguments) => list::run(session, arguments).await.map(|()| ExitCode::SUCCESS),
        Command::Abort(arguments) => abort::run(session, arguments).await,
    }
}
