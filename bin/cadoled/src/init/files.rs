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

use std::fs::{self, DirBuilder, Permissions};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use os::CredentialPaths;
use os::file::NewFile;
use proto::Identity;
use toml::{Table, toml};

use super::invitation::{HostName, Machine};
use super::{ports, users};

/// The directories of a machine.
pub(crate) struct Files {
    pub(crate) root: PathBuf,
    pub(crate) etc: PathBuf,
    pub(crate) state: PathBuf,
}

impl Files {
    pub(crate) fn at(root: &Path) -> anyhow::Result<Self> {
        let root = std::path::absolute(root)?;
        Ok(Self { etc: root.join("etc/cadole"), state: root.join("var/lib/cadole"), root })
    }

    /// Creates the directories that all daemons share.
    pub(crate) fn below(root: &Path) -> anyhow::Result<Self> {
        let files = Self::at(root)?;
        for directory in [&files.etc, &files.state] {
            fs::create_dir_all(directory)
                .with_context(|| format!("cannot create {}: are you root?", directory.display()))?;
        }
        Ok(files)
    }

    pub(crate) fn has_systemd(&self) -> bool {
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

    /// Writes the configurations of the daemons, unless they exist. `node` has further keys of `[node]`. Gives each daemon's files and disks to its user.
    pub(super) fn configure(&self, machine: &Machine, node: &Table) -> anyhow::Result<()> {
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
                    own.extend(toml! { id = id metas = metas }.into_iter().chain(node.clone()));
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
}

pub(crate) fn tls(directory: &str, holder: &Identity) -> anyhow::Result<Table> {
    Ok(Table::try_from(CredentialPaths::of(Path::new(directory), holder))?)
}

pub(crate) fn private_directory(path: &Path) -> anyhow::Result<()> {
    let parent = path.parent().map_or(Ok(()), fs::create_dir_all);
    let made = parent.and_then(|()| DirBuilder::new().recursive(true).mode(0o700).create(path));
    made.with_context(|| format!("cannot create {}", path.display()))
}

fn write_new(file: &Path, text: &str) -> anyhow::Result<()> {
    if file.exists() { Ok(()) } else { write(file, text) }
}

/// Writes a file as a whole or not at all. An existing file keeps its owner and its mode. Everybody may read a new one, whatever the
/// umask, since the daemons have users of their own.
pub(crate) fn write(file: &Path, text: &str) -> anyhow::Result<()> {
    let write = || {
        if let Ok(file) = file.canonicalize() {
            let mut new = NewFile::successor_of(&file)?;
            new.write(text.as_bytes())?;
            return new.replace(&file);
        }
        let new = NewFile::beside(file, text.as_bytes(), 0o644)?;
        new.as_file().set_permissions(Permissions::from_mode(0o644))?;
        new.replace(file)
    };
    write().with_context(|| format!("cannot write {}", file.display()))
}

/// Writes a file that only this user may read, as a whole or not at all.
pub(crate) fn write_secret(file: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    Ok(os::ca::replace(file, bytes, 0o600)?)
}
