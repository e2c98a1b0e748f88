//! `cadoled setup portal`: the portal, and the API that it needs of a gateway on the same machine.
//!
//! Both have to name the same provider, so one command writes both files. The portal gets no certificate of the cluster, and no
//! sealing key.

use std::fs::{self, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::{Args, ValueEnum};
use url::Url;

use super::document::Document;
use super::https::{self, Https};
use super::{UNCHANGED, gateway};
use crate::init::files::{Files, private_directory};
use crate::init::invitation::{HostName, all_interfaces};
use crate::init::ports;
use crate::init::systemd::Unit;

/// The arguments of `cadoled setup portal`.
#[derive(Debug, Args)]
pub struct Arguments {
    /// The OpenID provider, exactly as in its discovery document.
    #[arg(long, value_name = "URL")]
    issuer: String,
    /// The portal's id at the provider.
    #[arg(long, value_name = "ID")]
    client_id: String,
    /// The values that prove a second factor.
    #[arg(long, value_name = "VALUES", value_delimiter = ',', required = true)]
    administrator_acr: Vec<String>,
    /// The claim of an ID token that has these values. Default: acr.
    #[arg(long, value_enum)]
    administrator_claim: Option<Claim>,
    /// The authorities of the provider's certificate. Default: those of this machine.
    #[arg(long, value_name = "FILE")]
    provider_ca: Option<PathBuf>,
    /// The portal's address in browsers. Without it, this machine gets no portal, and only its gateway is opened to one.
    #[arg(long, requires_all = ["s3_url", "client_secret_file"])]
    url: Option<Url>,
    /// The address of S3, which the portal shows in the settings for programs.
    #[arg(long, value_name = "URL", requires = "url")]
    s3_url: Option<Url>,
    /// The file with the portal's secret at the provider. It is copied.
    #[arg(long, value_name = "FILE", requires = "url")]
    client_secret_file: Option<PathBuf>,
    /// The label of the button that signs in. Default: the provider's host.
    #[arg(long, value_name = "TEXT", requires = "url")]
    provider_name: Option<String>,
    /// The gateways that the portal calls. Default: port 9100 at the host of --s3-url.
    #[arg(long, value_name = "URLS", value_delimiter = ',', requires = "url")]
    gateways: Vec<String>,
    /// The authorities of their certificates. Default: the self-signed one of this machine's gateway, or those of this machine.
    #[arg(long, value_name = "FILE", requires = "url")]
    gateway_ca: Option<PathBuf>,
    /// The address on which the portal listens. Default: all addresses, with the port of --url.
    #[arg(long, value_name = "IP:PORT", requires = "url")]
    listen: Option<SocketAddr>,
    #[command(flatten)]
    https: Https,
    /// Write all files below this directory, and start nothing.
    #[arg(long, value_name = "DIR", default_value = "/")]
    root: PathBuf,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Claim {
    Acr,
    Acrs,
    Amr,
}

impl Claim {
    /// The gateway's `administrator_claim`, and the portal's `acr_parameter` that asks for it.
    fn settings(self) -> (&'static str, &'static str) {
        match self {
            Self::Acr => ("acr", "acr_values"),
            Self::Acrs => ("acrs", "acrs"),
            Self::Amr => ("amr", "none"),
        }
    }
}

/// The work of one command.
struct Setup<'a> {
    arguments: &'a Arguments,
    files: Files,
    has_changed: bool,
    lines: Vec<String>,
}

pub(super) fn run(arguments: &Arguments) -> anyhow::Result<String> {
    arguments.https.check()?;
    let files = Files::below(&arguments.root)?;
    let mut gateway = Document::open(&files.etc.join("s3.toml"))?;
    let mut setup = Setup { arguments, files, has_changed: false, lines: Vec::new() };

    // The portal's file is saved first, since most mistakes are in its options. Then the gateway has not been restarted in vain.
    let mut portal = None;
    if let Some(url) = &arguments.url {
        portal = Some(setup.configure_portal(url, &gateway)?);
    } else {
        ensure!(
            !gateway.is_new(),
            "this machine has no gateway: add --url for a portal, or first type `cadoled setup gateway`"
        );
        ensure!(!arguments.https.is_chosen(), "--certificate is for the portal, which needs --url");
    }
    if !gateway.is_new() {
        setup.open_gateway(&mut gateway)?;
    }
    if let (Some(portal), Some(url)) = (&portal, &arguments.url) {
        setup.start_portal(portal, url)?;
    }
    if !setup.has_changed {
        setup.lines.push(UNCHANGED.to_owned());
    }
    Ok(setup.lines.join("\n"))
}

impl Setup<'_> {
    fn configure_portal(&mut self, url: &Url, gateway: &Document) -> anyhow::Result<Document> {
        let arguments = self.arguments;
        let mut config = Document::open(&self.files.etc.join("portal.toml"))?;
        let directory = self.files.etc.join("portal");
        private_directory(&directory)?;

        self.set_addresses(&mut config, url, gateway)?;
        if let Some(file) = arguments.gateway_ca.clone().or_else(|| https::self_signed(gateway)) {
            self.copy_in(&mut config, "gateway_ca", &file, "portal/gateways.crt")?;
        }
        let names = [host_of(url)?.to_string()];
        self.has_changed |= arguments.https.install(&mut config, &directory, &names)?;

        let issuer: Url = arguments.issuer.parse().context("--issuer is not a URL")?;
        match &arguments.provider_name {
            Some(name) => config.set("provider.name", name)?,
            None => config.propose("provider.name", &host_of(&issuer)?.to_string())?,
        }
        self.set_provider(&mut config, "provider")?;
        if let Some(claim) = arguments.administrator_claim {
            config.set("provider.acr_parameter", claim.settings().1)?;
        }
        if let Some(file) = &arguments.client_secret_file {
            self.copy_in(&mut config, "provider.client_secret_file", file, "portal/client.secret")?;
        }
        if let Some(file) = &arguments.provider_ca {
            self.copy_in(&mut config, "provider.ca", file, "portal/provider.crt")?;
        }
        share_with_group(&directory)
            .with_context(|| format!("cannot let the portal read {}", directory.display()))?;
        self.has_changed |= config.is_changed();
        config.save_for(&self.files, "portal")?;
        Ok(config)
    }

    fn set_addresses(&self, config: &mut Document, url: &Url, gateway: &Document) -> anyhow::Result<()> {
        let arguments = self.arguments;
        let s3_url = arguments.s3_url.as_ref().context("--url needs --s3-url")?;
        let port = url.port_or_known_default().context("--url must begin with https://")?;
        match arguments.listen {
            Some(listen) => config.set("listen", &listen.to_string())?,
            None => config.propose("listen", &all_interfaces(port))?,
        }
        ensure!(
            !collide(config.text("listen"), gateway.text("listen")),
            "the gateway of this machine has the portal's port: put another one into --url, such as 8443, or give each of \
             the two its own address with --listen"
        );
        config.set("url", url.as_str().trim_end_matches('/'))?;
        config.set("s3_url", s3_url.as_str().trim_end_matches('/'))?;
        if !arguments.gateways.is_empty() {
            config.set_list("gateways", &arguments.gateways)?;
        } else if !config.has("gateways") {
            config.set_list("gateways", &[format!("https://{}", host_of(s3_url)?.at(ports::PORTAL_API))])?;
        }
        Ok(())
    }

    /// Sets the keys that the portal and the gateways must have alike.
    fn set_provider(&self, config: &mut Document, section: &str) -> anyhow::Result<()> {
        config.set(&format!("{section}.issuer"), &self.arguments.issuer)?;
        config.set(&format!("{section}.client_id"), &self.arguments.client_id)?;
        config.set_list(&format!("{section}.administrator_acr"), &self.arguments.administrator_acr)
    }

    /// Copies a file to `place` below `/etc/cadole`, and names it in this key. Its daemon reads it only at its start.
    fn copy_in(&mut self, config: &mut Document, key: &str, file: &Path, place: &str) -> anyhow::Result<()> {
        if https::copy(file, &self.files.etc.join(place))? {
            self.has_changed = true;
            let (role, _) = place.split_once('/').unwrap_or_default();
            if let Some(unit) = Unit::of(&self.files, role) {
                unit.mark_outdated()?;
            }
        }
        config.set(key, place)
    }

    fn open_gateway(&mut self, config: &mut Document) -> anyhow::Result<()> {
        let (address, _) =
            config.text("listen").and_then(|listen| listen.rsplit_once(':')).unwrap_or_default();
        let listen = format!("{address}:{}", ports::PORTAL_API);
        config.propose("portal.listen", &listen)?;
        self.set_provider(config, "portal")?;
        if let Some(claim) = self.arguments.administrator_claim {
            config.set("portal.administrator_claim", claim.settings().0)?;
        }
        if let Some(file) = &self.arguments.provider_ca {
            self.copy_in(config, "portal.provider_ca", file, "s3/provider.crt")?;
        }
        self.has_changed |= config.is_changed();
        config.save_for(&self.files, "s3")?;
        let (line, has_started) = gateway::start(&self.files, config)?;
        self.has_changed |= has_started;
        self.lines.push(line);
        Ok(())
    }

    fn start_portal(&mut self, config: &Document, url: &Url) -> anyhow::Result<()> {
        let file = config.file().display();
        match Unit::of(&self.files, "portal") {
            Some(unit) if unit.start()? => {
                self.has_changed = true;
                self.lines.push(format!("started the portal from {file}"));
            }
            Some(_) => self.lines.push(format!("the portal runs from {file}")),
            None => {
                self.lines.push(format!("start or restart the portal with: cadole-portal --config {file}"))
            }
        }
        self.lines.extend(https::advice(config));
        if self.has_changed {
            let url = url.as_str().trim_end_matches('/');
            self.lines.push(format!(
                "Next:\n  clusterctl portal invite TENANT NAME --role administrator --url {url}"
            ));
        }
        Ok(())
    }
}

fn host_of(url: &Url) -> anyhow::Result<HostName> {
    url.host_str().unwrap_or_default().parse().with_context(|| format!("{url} has no valid host"))
}

/// Whether two daemons cannot both listen on these addresses.
fn collide(one: Option<&str>, other: Option<&str>) -> bool {
    let parse = |address: Option<&str>| address?.parse::<SocketAddr>().ok();
    let (Some(one), Some(other)) = (parse(one), parse(other)) else { return false };
    let share_address = one.ip() == other.ip() || one.ip().is_unspecified() || other.ip().is_unspecified();
    one.port() == other.port() && share_address
}

/// Lets the group of the directory read its files. They stay with root, so the portal cannot change them.
fn share_with_group(directory: &Path) -> std::io::Result<()> {
    let group = directory.metadata()?.gid();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            chown(entry.path(), None, Some(group))?;
            fs::set_permissions(entry.path(), Permissions::from_mode(0o640))?;
        }
    }
    Ok(())
}
