//! `cadoled setup`: adds [`disks`], a [`gateway`] or the [`portal`] to a machine.
//!
//! Each command can be repeated, after an interruption or by a tool such as Ansible. It does what is still missing, and keeps the
//! settings and comments that an operator has added to a configuration.

pub(crate) mod disks;
mod document;
mod gateway;
mod https;
mod portal;
pub(crate) mod tools;

use clap::Subcommand;

/// The last line of a command that has found all its work done. Scripts look for it.
const UNCHANGED: &str = "nothing has changed";

/// The subcommands of `cadoled setup`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the devices of this machine, or format and mount some of them, and add them to its storage node.
    Disks(disks::Arguments),
    /// Set up an S3 gateway: its certificates, the sealing key, its configuration, its metrics and its unit.
    Gateway(Box<gateway::Arguments>),
    /// Set up the portal, and open the gateway of this machine to it.
    Portal(Box<portal::Arguments>),
}

/// Carries out the command, and returns the message for the user.
///
/// # Errors
///
/// When an option does not fit this machine or its cluster, or a daemon does not start.
pub fn run(command: &Command) -> anyhow::Result<String> {
    match command {
        Command::Disks(arguments) => disks::run(arguments),
        Command::Gateway(arguments) => gateway::run(arguments),
        Command::Portal(arguments) => portal::run(arguments),
    }
}
