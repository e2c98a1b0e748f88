//! `cadoled init`: from nothing to a running cluster, with one command on each machine.
//!
//! The [`first`] machine makes the authority, and prints an [`invitation`] for each other machine. A machine redeems its
//! invitation for certificates, writes its [`files`], and starts its daemons. Each step leaves existing files alone, so an
//! interrupted command can be run again.

pub(crate) mod files;
mod first;
pub(crate) mod invitation;
pub(crate) mod profile;
pub(crate) mod prometheus;
mod storage;
pub(crate) mod systemd;
pub mod users;

use std::io::{self, Write};
use std::path::PathBuf;

use anyhow::{Context, ensure};
use clap::Args;
use daemon::config::machine::check_listen;
use os::CredentialPaths;
use proto::OperatorName;

use crate::daemon::{MissingDisks, check_aloud};
use files::{Files, private_directory};
pub(crate) use first::keep_token;
use invitation::{HostName, Invitation, Machine};
use storage::Storage;
use systemd::systemctl;

/// The arguments of `cadoled init`.
#[derive(Debug, Args)]
pub struct Arguments {
    /// On the first machine: the DNS names or IP addresses of the metadata servers, this machine first.
    #[arg(long, value_name = "HOSTS", value_delimiter = ',', required_unless_present = "token")]
    metas: Vec<HostName>,
    /// On the first machine: the DNS names or IP addresses of the storage nodes. Default: the same machines.
    #[arg(long, value_name = "HOSTS", value_delimiter = ',')]
    nodes: Vec<HostName>,
    /// On the first machine: the name in the first operator's certificate.
    #[arg(long, value_name = "NAME", default_value = "admin")]
    operator: OperatorName,
    /// On every other machine: the token that the first one has printed for it. It works once, within 24 hours.
    #[arg(long, conflicts_with_all = ["metas", "nodes", "operator"])]
    token: Option<Invitation>,
    #[command(flatten)]
    storage: Storage,
    /// Write all files below this directory, and start nothing.
    #[arg(long, value_name = "DIR", default_value = "/")]
    root: PathBuf,
}

/// The ports of a cluster that `cadoled init` makes.
pub(crate) mod ports {
    use proto::Identity;

    use super::HostName;

    pub(crate) const AUTHORITY: u16 = 7001;
    pub(super) const META: u16 = 7101;
    pub(super) const PAGE: u16 = 7180;
    pub(crate) const GATEWAY_METRICS: u16 = 7390;
    pub(crate) const PORTAL_API: u16 = 9100;

    /// The port of a daemon, and that of its metrics.
    pub(super) fn of(daemon: &Identity) -> (u16, u16) {
        if matches!(daemon, Identity::Meta(_)) { (META, 7190) } else { (7201, 7290) }
    }

    pub(super) fn metas(hosts: &[HostName]) -> Vec<String> {
        hosts.iter().map(|host| host.at(META)).collect()
    }
}

/// Carries out the command, and returns the message for the user.
///
/// # Errors
///
/// When an option does not fit this machine, the token is refused, or a daemon does not start.
pub fn run(arguments: &Arguments) -> anyhow::Result<String> {
    let (files, runtime) = (Files::below(&arguments.root)?, daemon::runtime()?);
    let Some(Invitation { machine, tokens }) = &arguments.token else {
        return runtime.block_on(first::run(arguments, &files));
    };
    check_listen(&machine.host.listen(0)).with_context(|| format!("this token is for {}", machine.host))?;
    let storage = arguments.storage.check(machine, &files)?;
    for token in tokens {
        let directory = files.certs(&token.identity);
        private_directory(&directory)?;
        let paths = CredentialPaths::of(&directory, &token.identity);
        if !paths.certificate.exists() {
            let file = files.config(&token.identity).0;
            ensure!(
                !file.exists(),
                "{} configures a daemon other than {}: is this the right token?",
                file.display(),
                token.identity
            );
            runtime
                .block_on(os::ca::join(token, &paths))
                .context("`cadoled init` must still be running on the first machine")?;
        }
    }
    files.configure(machine, &storage.prepare()?)?;
    start(&files, machine)
}

/// Checks the configurations of a machine, and has systemd start its daemons. Without systemd, returns their commands.
fn start(files: &Files, machine: &Machine) -> anyhow::Result<String> {
    let mut lines = Vec::new();
    for daemon in &machine.daemons {
        let (file, role) = files.config(daemon);
        check_aloud(&file, MissingDisks::Allowed)?;
        if files.has_systemd() {
            let unit = format!("cadole-{role}.service");
            systemctl(&["--quiet", "enable", "--now", &unit])
                .with_context(|| format!("{unit} did not start: see `journalctl --unit {unit}`"))?;
            lines.push(format!("started {daemon} from {}", file.display()));
        } else {
            lines.push(format!("start {daemon} with: cadoled {role} --config {}", file.display()));
        }
    }
    Ok(lines.join("\n"))
}

/// Prints a line at once, since more work follows.
pub(crate) fn say(text: &str) {
    // The command goes on without a reader.
    let _ = writeln!(io::stdout(), "{text}");
}
