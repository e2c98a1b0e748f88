//! The launcher for scripts and for `xtask`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::path::{Path, PathBuf};

use clap::{Parser, Subcommand};
use launcher::{Daemon, Layout, MetaServer, S3Gateway, StorageNode, select};
use proto::{Label, MetaId, NodeId};

/// Configures and starts the daemons of a test cluster. Daemons have the names of `cadoled dev kill`.
#[derive(Parser)]
struct Arguments {
    /// Directory of the cluster.
    dir: PathBuf,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    #[command(subcommand)]
    Add(Addition),
    /// Set keys in the configurations of daemons, as in `set nodes 'node.disk.capacity = "1GiB"'`.
    Set { name: String, settings: Vec<String> },
    /// Start daemons with the programs beside this `cadoled`, and wait until they serve.
    Start { cadoled: PathBuf, names: Vec<String> },
    /// Stop daemons cleanly.
    Stop { names: Vec<String> },
    /// Kill daemons.
    Kill { names: Vec<String> },
}

/// Write the files of a daemon, and add it to the layout. A new cluster needs only its authority, in DIR/ca.
#[derive(Subcommand)]
enum Addition {
    /// A metadata server.
    Meta { id: u64, address: String },
    /// A storage node.
    Node { id: u32, address: String, rack: Label, disks: u32 },
    /// A storage node with the settings of node 1. It listens on a free port of loopback.
    Twin { id: u32, rack: Label },
    /// An S3 gateway.
    Gateway { name: String, address: String, profile: String, sealing_key: String },
}

fn main() -> anyhow::Result<()> {
    let Arguments { dir, command } = Arguments::parse();
    let dir = std::path::absolute(dir)?;
    match command {
        Command::Add(addition) => add(&dir, addition),
        Command::Set { name, settings } => {
            select(&dir, &[name])?.iter().try_for_each(|daemon| daemon.set(&settings.join("\n")))
        }
        Command::Start { cadoled, names } => launcher::start(&select(&dir, &names)?, &cadoled),
        Command::Stop { names } => launcher::stop(&select(&dir, &names)?),
        Command::Kill { names } => select(&dir, &names)?.iter().try_for_each(Daemon::kill),
    }
}

fn add(dir: &Path, addition: Addition) -> anyhow::Result<()> {
    let mut layout = if Layout::exists(dir) { Layout::open(dir)? } else { Layout::default() };
    let installer = layout.installer(dir)?;
    match addition {
        Addition::Meta { id, address } => {
            let meta = MetaServer { id: MetaId(id), address };
            installer.meta(&format!("meta-{id}"), &meta)?;
            layout.metas.push(meta);
        }
        Addition::Node { id, address, rack, disks } => {
            let node = StorageNode { id: NodeId(id), rack, address };
            installer.node(&node, disks)?;
            layout.nodes.push(node);
        }
        Addition::Twin { id, rack } => {
            layout.add_twin(dir, NodeId(id), rack)?;
        }
        Addition::Gateway { name, address, profile, sealing_key } => {
            let gateway = S3Gateway { name, address };
            installer.gateway(&gateway, &profile, &sealing_key)?;
            layout.gateways.push(gateway);
        }
    }
    layout.save(dir)
}
