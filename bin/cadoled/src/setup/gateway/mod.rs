//! `cadoled setup gateway`: an S3 gateway from one command.
//!
//! A gateway needs a certificate from the authority, and the sealing key from an [`operator`]. On a machine that has both, the
//! command takes them directly. Any other machine gets them with a token, through a [`handover`]. The configuration is written
//! last, so a machine that has it needs neither again.

mod handover;
mod operator;

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context, ensure};
use clap::Args;
use keys::SealingKeyRing;
use os::CredentialPaths;
use proto::{GatewayName, Identity, ProfileName};
use serde::{Deserialize, Serialize};

use super::UNCHANGED;
use super::document::Document;
use super::https::{self, Https};
use crate::ca::{CERTIFICATE_DAYS, issue_into};
use crate::init::files::{Files, private_directory, write_secret};
use crate::init::invitation::HostName;
use crate::init::systemd::Unit;
use crate::init::{ports, prometheus, say, users};
use handover::Invitation;
use operator::Operator;

const HTTPS_PORT: u16 = 443;

/// The arguments of `cadoled setup gateway`.
#[derive(Debug, Args)]
pub struct Arguments {
    /// On the machine with the certificate authority: set up a gateway here, where this is the DNS name or the IP address.
    #[arg(long, conflicts_with_all = ["invite", "token"])]
    host: Option<HostName>,
    /// On the machine with the certificate authority: print the command for a gateway on that other machine, and wait for it.
    #[arg(long, value_name = "HOST", conflicts_with_all = ["token", "listen", "certificate"])]
    invite: Option<HostName>,
    /// With --invite: the DNS name or IP address of this machine. Default: that of the first metadata server.
    #[arg(long, value_name = "HOST", requires = "invite")]
    from: Option<HostName>,
    /// On the other machine: the token that --invite has printed. It works once, within 24 hours.
    #[arg(long, conflicts_with_all = ["ca", "config"])]
    token: Option<Invitation>,
    /// The directory of the certificate authority. Default: /etc/cadole/ca.
    #[arg(long, value_name = "DIR")]
    ca: Option<PathBuf>,
    /// The operator's configuration of clusterctl. Default: /etc/cadole/clusterctl.toml.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The profile of the buckets that S3 clients create. Default: the cluster's only profile.
    #[arg(long)]
    profile: Option<ProfileName>,
    /// The name of the S3 service in DNS. BUCKET.DOMAIN then works, too.
    #[arg(long)]
    domain: Option<HostName>,
    /// The address on which the gateway listens. Default: port 443 of this machine.
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<SocketAddr>,
    #[command(flatten)]
    https: Https,
    /// Write all files below this directory, and start nothing.
    #[arg(long, value_name = "DIR", default_value = "/")]
    root: PathBuf,
}

/// All that a new gateway learns from the operator.
#[derive(Deserialize, Serialize)]
struct Welcome {
    metas: Vec<String>,
    profile: String,
    domain: Option<String>,
    /// The content of the file.
    sealing_key: String,
}

pub(super) fn run(arguments: &Arguments) -> anyhow::Result<String> {
    let runtime = daemon::runtime()?;
    if let Some(host) = &arguments.invite {
        return runtime.block_on(handover::invite(arguments, host));
    }
    arguments.https.check()?;
    let files = Files::below(&arguments.root)?;
    let mut config = Document::open(&files.etc.join("s3.toml"))?;
    let is_new = config.is_new();
    if is_new {
        private_directory(&files.etc.join("s3"))?;
        runtime.block_on(create(arguments, &files, &mut config))?;
    }

    arguments.apply(&mut config)?;
    let has_new_files = arguments.https.install(&mut config, &files.etc.join("s3"), &[])?;
    let has_changed = is_new || has_new_files || config.is_changed();
    config.save_for(&files, "s3")?;
    let (started, has_started) = start(&files, &config)?;

    let mut lines = vec![started];
    lines.extend(https::advice(&config));
    if is_new {
        lines.push(
            "Next:\n  clusterctl tenant create TENANT\n  clusterctl --tenant TENANT s3 key add".to_owned(),
        );
    } else if !has_changed && !has_started {
        lines.push(UNCHANGED.to_owned());
    }
    Ok(lines.join("\n"))
}

/// Gets the certificate and the sealing key, and saves the first configuration.
async fn create(arguments: &Arguments, files: &Files, config: &mut Document) -> anyhow::Result<()> {
    let directory = files.etc.join("s3");
    if let Some(invitation) = &arguments.token {
        let store = |paths: &CredentialPaths, welcome: &Welcome| {
            arguments.store(files, config, &invitation.host, paths, welcome)
        };
        return handover::accept(invitation, &directory, store).await;
    }
    let host = arguments.host.as_ref().context(
        "this machine has no gateway yet: add --host with its name, or the --token that `cadoled setup gateway --invite HOST` \
         prints on the machine with the certificate authority",
    )?;
    let mut operator = Operator::connect(arguments, files).await?;
    let welcome = operator.welcome(arguments).await?;
    let name = name_of(host)?;
    let paths =
        issue_into(&operator.authority, &Identity::Gateway(name.clone()), CERTIFICATE_DAYS, &directory)?;
    let port = arguments.listen.map_or(HTTPS_PORT, |listen| listen.port());
    operator.propose_endpoint(arguments.domain.as_ref().unwrap_or(host), port)?;
    say(&prometheus::add_gateway(files, &name, host)?);
    arguments.store(files, config, host, &paths, &welcome)
}

impl Arguments {
    /// Writes the files of a new gateway.
    fn store(
        &self,
        files: &Files,
        config: &mut Document,
        host: &HostName,
        paths: &CredentialPaths,
        welcome: &Welcome,
    ) -> anyhow::Result<()> {
        let sealing_key = files.etc.join("s3.key");
        if sealing_key.exists() {
            let present = SealingKeyRing::parse(&fs::read_to_string(&sealing_key)?).ok();
            ensure!(
                present == Some(SealingKeyRing::parse(&welcome.sealing_key)?),
                "{} is not the operator's sealing key, and is never overwritten: move it to a safe place",
                sealing_key.display()
            );
        } else {
            write_secret(&sealing_key, welcome.sealing_key.as_bytes())?;
        }

        config.set("listen", &host.listen(HTTPS_PORT))?;
        config.set_list("metas", &welcome.metas)?;
        config.set("profile", &welcome.profile)?;
        config.set_path("sealing_key", &sealing_key)?;
        if let Some(domain) = &welcome.domain {
            config.set("domain", domain)?;
        }
        self.apply(config)?;
        let mut names = vec![host.to_string()];
        if let Some(domain) = config.text("domain") {
            names.extend([domain.to_owned(), format!("*.{domain}")]);
        }
        self.https.install(config, &files.etc.join("s3"), &names)?;
        config.set_path("tls.ca", &paths.ca)?;
        config.set_path("tls.certificate", &paths.certificate)?;
        config.set_path("tls.key", &paths.key)?;
        config.set("monitor.metrics", &host.listen(ports::GATEWAY_METRICS))?;
        config.save_for(files, "s3")
    }

    /// Sets the keys for which an option is given.
    fn apply(&self, config: &mut Document) -> anyhow::Result<()> {
        if let Some(listen) = self.listen {
            config.set("listen", &listen.to_string())?;
        }
        if let Some(profile) = &self.profile {
            config.set("profile", profile.as_str())?;
        }
        if let Some(domain) = &self.domain {
            config.set("domain", &domain.to_string())?;
        }
        Ok(())
    }
}

/// Gives the gateway its files, and has it run with them. Returns a line for the user, and whether the daemon was started.
pub(super) fn start(files: &Files, config: &Document) -> anyhow::Result<(String, bool)> {
    users::hand_over_new(files, config.file())?;
    let file = config.file().display();
    let Some(unit) = Unit::of(files, "s3") else {
        return Ok((format!("start or restart the gateway with: cadole-s3 --config {file}"), false));
    };
    if unit.start()? {
        Ok((format!("started the gateway from {file}"), true))
    } else {
        Ok((format!("the gateway runs from {file}"), false))
    }
}

/// The name in the certificate of the gateway on this machine.
fn name_of(host: &HostName) -> anyhow::Result<GatewayName> {
    let name = format!("s3-{host}").replace(['.', ':', '_'], "-");
    name.parse()
        .with_context(|| format!("{host} gives no name for a gateway: use a shorter name of the machine"))
}
