//! The files of a machine.
//!
//! ```text
//! /etc/cadole/meta.toml  node.toml    the daemons
//!             backup.toml             clusterctl as the metadata server, for the timer of backups
//!             meta/  node/            the certificate and the key of each daemon, which its user may renew
//! and on the first machine, for root alone:
//!             ca/                     the authority
//!             clusterctl.toml  operator/
//!             prometheus/             a configuration of Prometheus, with the certificate of a viewer
//! ```

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use os::CredentialPaths;
use proto::{Identity, Label};
use toml::{Table, toml};

use super::invitation::{HostName, Machine};
use super::{Storage, ports, users};

/// The directories of a machine.
pub(super) struct Files {
    pub(super) root: PathBuf,
    pub(super) etc: PathBuf,
    pub(super) state: PathBuf,
}

impl Files {
    pub(super) fn at(root: &Path) -> anyhow::Result<Self> {
        let root = std::path::absolute(root)?;
        Ok(Self { etc: root.join("etc/cadole"), state: root.join("var/lib/cadole"), root })
    }

    /// Creates the directories that all daemons share.
    pub(super) fn below(root: &Path) -> anyhow::Result<Self> {
        let files = Self::at(root)?;
        for directory in [&files.etc, &files.state] {
            fs::create_dir_all(directory)
                .with_context(|| format!("cannot create {}: are you root?", directory.display()))?;
        }
        Ok(files)
    }

    pub(super) fn has_systemd(&self) -> bool {
        self.root == Path::new("/") && sd_notify::booted().unwrap_or(false)
    }

    /// The name of the directory with a daemon's certificate. Up to 0.2.0, all daemons had their certificates in `certs`.
    fn certs_name(&self, daemon: &Identity) -> &'static str {
        let is_shared = CredentialPaths::of(&self.etc.join("certs"), daemon).certificate.exists();
        if is_shared { "certs" } else { self.config(daemon).1 }
    }

    pub(super) fn certs(&self, daemon: &Identity) -> PathBuf {
        self.etc.join(self.certs_name(daemon))
    }

    /// Whether a daemon of this machine has joined a cluster.
    pub(super) fn has_joined(&self) -> bool {
        ["meta", "node", "certs"].iter().any(|name| self.etc.join(name).join("ca.crt").exists())
    }

    /// The configuration file of a daemon, and its role.
    pub(super) fn config(&self, daemon: &Identity) -> (PathBuf, &'static str) {
        let role = if matches!(daemon, Identity::Meta(_)) { "meta" } else { "node" };
        (self.etc.join(role).with_extension("toml"), role)
    }

    /// Writes the configurations of the daemons, unless they exist. Gives each daemon's files and disks to its user.
    pub(super) fn configure(&self, machine: &Machine, storage: &Storage) -> anyhow::Result<()> {
        let (host, metas) = (&machine.host, ports::metas(&machine.metas));
        for daemon in &machine.daemons {
            let (file, role) = self.config(daemon);
            let (port, metrics) = ports::of(daemon);
            let (listen, advertise, metrics) = (host.listen(port), host.at(port), host.listen(metrics));
            let data = self.state.join(role).display().to_string();
            let (mut own, mut monitor) =
                (toml! { listen = listen advertise = advertise data = data }, toml! { metrics = metrics });
            match daemon {
                Identity::Meta(id) => {
                    own.insert("id".into(), i64::try_from(id.0)?.into());
                    let page = if host.is_loopback() {
                        host.at(ports::PAGE)
                    } else {
                        format!("127.0.0.1:{}", ports::PAGE)
                    };
                    monitor.insert("page".into(), page.into());
                    self.write_client("backup.toml", &machine.metas, self.certs_name(daemon), daemon)?;
                }
                Identity::Node(id) => {
                    let (id, metas) = (id.0, metas.clone());
                    own.extend(toml! { id = id metas = metas }.into_iter().chain(storage.keys()?));
                }
                other => bail!("{other} is not a daemon"),
            }
            let sections =
                [("tls", tls(self.certs_name(daemon), daemon)?), ("monitor", monitor), (role, own)];
            write_new(
                &file,
                &Table::from_iter(sections.map(|(name, keys)| (name.to_owned(), keys.into()))).to_string(),
            )?;
            users::hand_over_new(self, &file)?;
        }
        Ok(())
    }

    /// Writes a configuration of `clusterctl`, unless it exists. The certificate is stored in `directory`.
    pub(super) fn write_client(
        &self,
        name: &str,
        metas: &[HostName],
        directory: &str,
        holder: &Identity,
    ) -> anyhow::Result<()> {
        let (metas, tls) = (ports::metas(metas), tls(directory, holder)?);
        write_new(&self.etc.join(name), &toml! { metas = metas tls = tls }.to_string())
    }

    /// Writes the configuration of Prometheus for all daemons. It is replaced, since there may be new nodes.
    pub(super) fn write_prometheus(&self, machines: &[Machine], viewer: &Identity) -> anyhow::Result<()> {
        let rules = self.root.join("usr/share/cadole/prometheus/alerts.yml");
        let mut text = format!(
            "global:\n  scrape_interval: 15s\n  evaluation_interval: 15s\nrule_files: [{rules:?}]\nscrape_configs:\n"
        );
        let CredentialPaths { ca, certificate, key } = CredentialPaths::of(Path::new(""), viewer);
        for role in ["meta", "node"] {
            let daemons = machines
                .iter()
                .flat_map(|machine| machine.daemons.iter().map(move |daemon| (&machine.host, daemon)));
            let targets: Vec<String> = daemons
                .filter(|(_, daemon)| self.config(daemon).1 == role)
                .map(|(host, daemon)| host.at(ports::of(daemon).1))
                .collect();
            text += &format!(
                "  - job_name: cadole-{role}\n    static_configs:\n      - targets: {targets:?}\n        labels: {{ job: cadole }}\n"
            );
            if !machines.iter().all(|machine| machine.host.is_loopback()) {
                text += &format!(
                    "    scheme: https\n    tls_config:\n      server_name: {role}.cadole.internal\n      ca_file: {ca:?}\n      cert_file: \
                     {certificate:?}\n      key_file: {key:?}\n"
                );
            }
        }
        write(&self.etc.join("prometheus/prometheus.yml"), &text)
    }
}

/// A disk on the command line: `PATH`, or `NAME=PATH`.
#[derive(Clone, Debug)]
pub(super) struct Disk {
    name: Label,
    path: PathBuf,
}

impl std::str::FromStr for Disk {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let last = || (text.trim_end_matches('/').rsplit('/').next().unwrap_or_default(), text);
        let (name, path) = text.split_once('=').unwrap_or_else(last);
        let name = name.parse().map_err(|error| format!("{error}; name the disk as in bay-01={path}"))?;
        Ok(Self { name, path: std::path::absolute(path).map_err(|error| error.to_string())? })
    }
}

impl Storage {
    /// Checks the options before anything is changed. A machine that is configured already needs none.
    pub(super) fn check(&self, machine: &Machine, files: &Files) -> anyhow::Result<()> {
        let Some(node) = machine.daemons.iter().find(|daemon| matches!(daemon, Identity::Node(_))) else {
            anyhow::ensure!(
                self.disks.is_empty(),
                "{} runs no storage node: omit --disk, or add it to --nodes on the first machine",
                machine.host
            );
            return Ok(());
        };
        if files.config(node).0.exists() {
            return Ok(());
        }
        self.keys()?;
        for (place, Disk { name, path }) in self.disks.iter().enumerate() {
            let mut entries = fs::read_dir(path)
                .with_context(|| format!("disk {name}: {} cannot be read", path.display()))?;
            let problem =
                if self.disks[..place].iter().any(|other| other.name == *name || other.path == *path) {
                    "has the name or the path of another disk"
                } else if !self.any_directory && !os::disk::is_mount_point(path)? {
                    "is not a mount point: mount the disk, or add --any-directory for a trial"
                } else if entries.any(|entry| !entry.is_ok_and(|entry| entry.file_name() == "lost+found")) {
                    "is not empty: a new node accepts only empty disks"
                } else {
                    continue;
                };
            bail!("disk {name}: {} {problem}", path.display());
        }
        Ok(())
    }

    /// The keys of `[node]` that follow from the options.
    fn keys(&self) -> anyhow::Result<Table> {
        let Some(rack) = self.rack.as_ref().filter(|_| !self.disks.is_empty()) else {
            bail!(
                "this machine runs a storage node: add --rack NAME, and --disk with the mount point of each disk"
            );
        };
        let disk = |Disk { name, path }: &Disk| {
            let (name, path) = (name.to_string(), path.display().to_string());
            toml! { name = name path = path }
        };
        let (site, rack, only_mounted) = (self.site.to_string(), rack.to_string(), !self.any_directory);
        let disks: Vec<Table> = self.disks.iter().map(disk).collect();
        Ok(toml! { site = site rack = rack only_mounted = only_mounted disk = disks })
    }
}

fn tls(directory: &str, holder: &Identity) -> anyhow::Result<Table> {
    Ok(Table::try_from(CredentialPaths::of(Path::new(directory), holder))?)
}

pub(super) fn private_directory(path: &Path) -> anyhow::Result<()> {
    let parent = path.parent().map_or(Ok(()), fs::create_dir_all);
    let made = parent.and_then(|()| DirBuilder::new().recursive(true).mode(0o700).create(path));
    made.with_context(|| format!("cannot create {}", path.display()))
}

fn write_new(file: &Path, text: &str) -> anyhow::Result<()> {
    if file.exists() { Ok(()) } else { write(file, text) }
}

/// Writes a file that everybody may read, as a whole or not at all.
pub(super) fn write(file: &Path, text: &str) -> anyhow::Result<()> {
    Ok(os::ca::replace(file, text.as_bytes(), 0o644)?)
}
