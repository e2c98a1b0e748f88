//! The command line of `cadoled`.

use std::path::PathBuf;

use clap::{Parser, Subcommand};

use crate::{ca, dev, init, setup};

/// The arguments of `cadoled`.
#[derive(Debug, Parser)]
#[command(name = "cadoled", version, about = "Runs the parts of a Cadole cluster.", long_about = None)]
pub struct Arguments {
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
}

/// The subcommands of `cadoled`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Set up this machine as part of a new cluster: certificates, configuration and services.
    Init(Box<init::Arguments>),
    /// Prepare the disks of this machine, or set up an S3 gateway or the portal on it.
    #[command(subcommand)]
    Setup(setup::Command),
    /// Run a metadata server.
    Meta {
        /// Configuration file of the server.
        #[arg(long)]
        config: PathBuf,
    },
    /// Run a storage node.
    Node {
        /// Configuration file of the node.
        #[arg(long)]
        config: PathBuf,
    },
    /// Get the certificate of a new storage node with a token from `cadoled ca token`.
    Join {
        /// Configuration file of the node. The files of its section tls are created.
        #[arg(long)]
        config: PathBuf,
        /// The file with the token.
        #[arg(long)]
        token_file: PathBuf,
    },
    /// Run a development cluster of separate processes on loopback.
    Dev(dev::Arguments),
    /// Manage the cluster's certificates.
    #[command(subcommand)]
    Ca(ca::Command),
    /// Work with configuration files.
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Print the completions for a shell.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Write the man pages.
    #[command(hide = true)]
    Manual {
        /// An existing directory.
        directory: PathBuf,
    },
}

/// The subcommands of `cadoled config`.
#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Check the configuration file of a metadata server or a storage node, without starting anything.
    Check {
        /// The configuration file.
        file: PathBuf,
        /// Only warn of disks that are not mounted or have failed. A node starts without them.
        #[arg(long)]
        allow_missing_disks: bool,
    },
    /// Give the keys, data and disks of a daemon to its own user, and check the configuration as that user.
    Chown {
        /// The configuration file of a metadata server, a storage node or an S3 gateway.
        file: PathBuf,
        /// The directory below which the package is installed.
        #[arg(long, value_name = "DIR", default_value = "/")]
        root: PathBuf,
    },
}
