//! `clusterctl offline`: disks that no daemon serves.
//!
//! These commands need only the directories of disks: no cluster, no certificate, and no configuration. Each disk is locked
//! as a daemon locks it, and read like the disk of a store that has lost its index. Nothing on a disk is changed.

mod check;
mod disks;
mod extract;
mod list;
mod salvage;

use std::process::ExitCode;

use env::Priority;
use proto::{ExtentId, ShardName, wire};

use crate::shared::session::Session;

/// The priority of reads. No other process uses the disks.
const PRIORITY: Priority = Priority::Client;

/// The commands for disks.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List disks, and the shards on them.
    List(list::Arguments),
    /// Verify every record and block. Exit status 1 if there is damage.
    Check(check::Arguments),
    /// Copy shards into files.
    Extract(extract::Arguments),
    /// Save objects without any metadata, from the back-references in their shards. Exit status 1 if an object that was found
    /// cannot be saved.
    Salvage(salvage::Arguments),
}

/// Runs the command.
///
/// # Errors
///
/// When disks cannot be used, or files cannot be written.
pub(crate) async fn run(session: &Session, command: &Command) -> anyhow::Result<ExitCode> {
    let is_whole = match command {
        Command::List(arguments) => list::run(session, arguments).await?,
        Command::Check(arguments) => check::run(session, arguments).await?,
        Command::Extract(arguments) => extract::run(session, arguments).await?,
        Command::Salvage(arguments) => salvage::run(session, arguments).await?,
    };
    Ok(if is_whole { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Parses `GROUP/EXTENT/STRIPE/SLOT`, as shards are printed everywhere.
///
/// # Errors
///
/// An error message with the correct form.
fn parse_shard(text: &str) -> Result<ShardName, String> {
    let wrong =
        || format!("{text:?} is not a shard: write GROUP/EXTENT/STRIPE/SLOT, as `offline list` prints it");
    let parts: Vec<&str> = text.split('/').collect();
    let [group, extent, stripe, slot] = parts[..] else { return Err(wrong()) };
    Ok(ShardName {
        group: group.parse().map_err(|_| wrong())?,
        extent: extent.parse::<ExtentId>().map_err(|_| wrong())?,
        stripe: stripe.parse().map_err(|_| wrong())?,
        slot: wire::slot_index(slot.parse().map_err(|_| wrong())?).map_err(|_| wrong())?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The printed form of a shard is parsed. The error for any other text contains the correct form.
    #[test]
    fn shards_parse() {
        let text = "7/000001a2b3c4d5e6f708090a0b0c0d0e/3/5";
        assert_eq!(parse_shard(text).expect("good").to_string(), text);
        for bad in
            ["", "7", "7/1/3/5", &text.replace("/5", "/24"), &text.replace("/5", "/-1"), &format!("{text}/1")]
        {
            assert!(parse_shard(bad).expect_err(bad).contains("GROUP/EXTENT/STRIPE/SLOT"));
        }
    }
}
