//! Writes the certificates, the configurations and the directories of daemons and clients.
//!
//! A configuration has only the keys that each release knows. [`Daemon::set`] adds others. Paths are relative, so a cluster can be moved.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail};
use os::CredentialPaths;
use os::ca::Authority;
use proto::Identity;
use toml::{Table, Value, toml};

use crate::settings::merge;
use crate::{Daemon, MetaServer, S3Gateway, StorageNode, read_toml, write_toml};

const VALIDITY: Duration = Duration::from_hours(3650 * 24);

/// The directory of a cluster, with its certificate authority. Each method fails when a file cannot be read or written.
#[allow(missing_debug_implementations, reason = "the authority has a secret key")]
pub struct Installer {
    dir: PathBuf,
    authority: Authority,
    metas: Vec<String>,
}

#[allow(clippy::missing_errors_doc, reason = "the type describes the errors")]
impl Installer {
    /// Creates the authority of a new cluster, and refuses a directory that has one. `metas` are the addresses of the metadata servers.
    pub fn create(dir: &Path, metas: Vec<String>) -> anyhow::Result<Self> {
        Ok(Self { dir: dir.to_owned(), authority: Authority::init(&dir.join("ca"))?, metas })
    }

    pub(crate) fn open(dir: &Path, metas: Vec<String>) -> anyhow::Result<Self> {
        Ok(Self { dir: dir.to_owned(), authority: Authority::open(&dir.join("ca"))?, metas })
    }

    /// The cluster's authority.
    pub fn authority(&self) -> &Authority {
        &self.authority
    }

    /// Issues a certificate, whose files replace the holder's earlier ones.
    pub fn issue(&self, identity: &Identity, validity: Duration) -> anyhow::Result<CredentialPaths> {
        Ok(self.authority.issue(identity, validity, &[])?.write(&self.dir.join("certs"))?)
    }

    /// Installs a metadata server as the daemon `name`, which begins with `meta-`.
    pub fn meta(&self, name: &str, meta: &MetaServer) -> anyhow::Result<Daemon> {
        let (id, listen) = (i64::try_from(meta.id.0)?, meta.address.as_str());
        self.install(
            name,
            &Identity::Meta(meta.id),
            toml! { meta = { id = id, listen = listen, data = "data" } },
        )
    }

    /// Installs a storage node, whose disks are plain directories.
    pub fn node(&self, node: &StorageNode, disks: u32) -> anyhow::Result<Daemon> {
        let names = (0..disks).map(|number| format!("disk-{number}"));
        let disks = Vec::from_iter(names.map(|name| toml! { name = (name.as_str()) path = (name.as_str()) }));
        let config = toml! {
            [node]
            id = (node.id.0)
            rack = (node.rack.as_str())
            listen = (node.address.as_str())
            metas = (self.metas.clone())
            data = "data"
            only_mounted = false
            disk = disks
        };
        self.install(&format!("node-{}", node.id), &Identity::Node(node.id), config)
    }

    /// Installs a metadata server or a storage node with the settings of the one whose id is 1.
    pub fn twin(&self, identity: &Identity, address: &str) -> anyhow::Result<Daemon> {
        let (role, id) = match identity {
            Identity::Meta(id) => ("meta", i64::try_from(id.0)?),
            Identity::Node(id) => ("node", id.0.into()),
            other => bail!("{other} is neither a metadata server nor a storage node"),
        };
        let mut config = read_toml(&Daemon::new(&self.dir, &format!("{role}-1")).config())?;
        merge(&mut config, &Table::from_iter([(role.to_owned(), toml! { id = id listen = address }.into())]));
        self.install(&format!("{role}-{id}"), identity, config)
    }

    /// Installs an S3 gateway, whose name begins with `s3-`. The path `sealing_key` begins in the gateway's directory.
    pub fn gateway(&self, gateway: &S3Gateway, profile: &str, sealing_key: &str) -> anyhow::Result<Daemon> {
        let (listen, metas) = (gateway.address.as_str(), self.metas.clone());
        let config = toml! { listen = listen metas = metas profile = profile sealing_key = sealing_key };
        self.install(&gateway.name, &Identity::Gateway(gateway.name.parse()?), config)
    }

    /// Writes a configuration of `clusterctl` or of the client library. `file` lies in the cluster's directory: it is a bare name, or
    /// an absolute path. The paths in the file are absolute in the second case.
    pub fn client(&self, file: impl AsRef<Path>, identity: &Identity, tenant: &str) -> anyhow::Result<()> {
        let tls = self.certify(identity, file.as_ref().parent().context("the path names no file")?)?;
        let metas = self.metas.clone();
        write_toml(&self.dir.join(file), &toml! { metas = metas tenant = tenant tls = tls })
    }

    fn install(&self, name: &str, identity: &Identity, mut config: Table) -> anyhow::Result<Daemon> {
        let disks = config.get("node").and_then(|node| node.get("disk")?.as_array());
        let paths = disks.into_iter().flatten().filter_map(|disk| disk.get("path")?.as_str());
        for directory in paths.chain([""]).map(|path| self.dir.join(name).join(path)) {
            fs::create_dir_all(&directory)
                .with_context(|| format!("cannot create {}", directory.display()))?;
        }
        config.insert("tls".to_owned(), self.certify(identity, Path::new(".."))?);
        let daemon = Daemon::new(&self.dir, name);
        write_toml(&daemon.config(), &config)?;
        Ok(daemon)
    }

    /// Issues a certificate, and returns the section `[tls]` of a file from which the path `dir` leads to the cluster.
    fn certify(&self, identity: &Identity, dir: &Path) -> anyhow::Result<Value> {
        self.issue(identity, VALIDITY)?;
        Ok(Value::try_from(credentials(dir, identity))?)
    }
}

/// The certificate files of a holder in the cluster `dir`.
pub(crate) fn credentials(dir: &Path, identity: &Identity) -> CredentialPaths {
    CredentialPaths { ca: dir.join("ca/ca.crt"), ..CredentialPaths::of(&dir.join("certs"), identity) }
}
