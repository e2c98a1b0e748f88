//! The daemons of a development cluster and the places of their files.
//!
//! ```text
//! DIR/
//!   cluster.toml       the layout: read again by the next start
//!   clusterctl.toml    for clusterctl, as operator
//!   ca/  certs/
//!   meta-1/  meta.toml  data/  log  pid
//!   node-1/  node.toml  data/  disk-0/  disk-1/  log  pid
//! ```

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use daemon::config::{Log, Monitor, parse};
use os::CredentialPaths;
use os::ca::Authority;
use proto::{Identity, Label, MetaId, NodeId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::ca::issue_into;
use crate::config::{Config, Disk, Meta, Network, Node, Power};
use crate::dev::ports;

/// The name in the operator certificate of the development cluster.
const OPERATOR: &str = "developer";
pub(super) const CERTIFICATE_DAYS: u32 = 3650;

/// The size and settings of a new development cluster.
#[derive(Clone, Debug)]
pub struct Shape {
    /// Metadata servers.
    pub metas: u32,
    /// Racks.
    pub racks: u32,
    /// Storage nodes in each rack.
    pub nodes_per_rack: u32,
    /// Disks of each node.
    pub disks: u32,
    /// First port. 0 selects any free ports.
    pub base_port: u16,
    /// Log filter of the daemons.
    pub log: String,
    /// Time without heartbeats after which a node is suspect, in milliseconds.
    pub suspect_after_ms: u64,
    /// Time without heartbeats after which a node is down, in milliseconds.
    pub down_after_ms: u64,
    /// Log entries between two snapshots.
    pub snapshot_every_entries: u64,
}

/// A cluster on loopback.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Layout {
    /// Metadata servers.
    pub metas: Vec<MetaServer>,
    /// Storage nodes.
    pub nodes: Vec<StorageNode>,
    /// S3 gateways.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gateways: Vec<S3Gateway>,
}

/// One S3 gateway.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct S3Gateway {
    /// The name in the gateway's certificate.
    pub name: String,
    /// The address on which the gateway listens.
    pub address: String,
}

/// One metadata server.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct MetaServer {
    /// Its id.
    pub id: MetaId,
    /// The address on which the server listens.
    pub address: String,
}

/// One storage node.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct StorageNode {
    /// Its id.
    pub id: NodeId,
    /// Its rack.
    pub rack: Label,
    /// The address on which the node listens.
    pub address: String,
}

impl Layout {
    /// Opens the cluster in `dir`, or creates one of this shape.
    ///
    /// # Errors
    ///
    /// When files cannot be read or written, or no ports are free.
    pub fn open_or_make(dir: &Path, shape: &Shape) -> anyhow::Result<Self> {
        if dir.join("cluster.toml").exists() { Self::open(dir) } else { Self::make(dir, shape) }
    }

    /// Opens the cluster in `dir`.
    ///
    /// # Errors
    ///
    /// When `dir` contains no cluster.
    pub fn open(dir: &Path) -> anyhow::Result<Self> {
        let file = dir.join("cluster.toml");
        let text = fs::read_to_string(&file).with_context(|| {
            format!("{} has no development cluster: start one with `cadoled dev`", dir.display())
        })?;
        match parse(&text) {
            Ok(layout) => Ok(layout),
            Err(error) => bail!("{}: {error}", file.display()),
        }
    }

    /// Addresses of the metadata servers.
    pub fn meta_addresses(&self) -> Vec<String> {
        self.metas.iter().map(|meta| meta.address.clone()).collect()
    }

    /// Returns the daemons selected by a name: `meta-1`, `node-3`, `s3-1`, `rack-2`, `metas`, `nodes`, `gateways` or
    /// `all`.
    ///
    /// # Errors
    ///
    /// When the name selects no daemon.
    pub fn select(&self, name: &str) -> anyhow::Result<Vec<String>> {
        let metas = self.metas.iter().map(|meta| (format!("meta-{}", meta.id), "metas"));
        let nodes = self.nodes.iter().map(|node| (format!("node-{}", node.id), node.rack.as_str()));
        let gateways = self.gateways.iter().map(|gateway| (gateway.name.clone(), "gateways"));
        let means = |daemon: &str, group: &str| {
            name == "all" || name == daemon || name == group || name == "nodes" && daemon.starts_with("node-")
        };
        let daemons: Vec<String> = metas
            .chain(nodes)
            .chain(gateways)
            .filter(|(daemon, group)| means(daemon, group))
            .map(|(daemon, _)| daemon)
            .collect();
        if daemons.is_empty() {
            bail!(
                "{name:?} names no daemon: use meta-1, node-1, s3-1, portal, rack-1, metas, nodes, gateways or all; \
                 the puller is a daemon of the second site, which --dir selects"
            );
        }
        Ok(daemons)
    }

    /// The certificate and key of the cluster's operator.
    pub fn operator(dir: &Path) -> CredentialPaths {
        paths(dir, &format!("operator-{OPERATOR}"))
    }

    /// The configuration file of `clusterctl`.
    pub fn clusterctl_config(dir: &Path) -> PathBuf {
        dir.join("clusterctl.toml")
    }

    fn make(dir: &Path, shape: &Shape) -> anyhow::Result<Self> {
        fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
        let count = shape.metas + shape.racks * shape.nodes_per_rack;
        let mut ports = ports::free(shape.base_port, count)?.into_iter();
        let mut address = || format!("127.0.0.1:{}", ports.next().unwrap_or_default());
        let metas =
            (1..=shape.metas).map(|id| MetaServer { id: MetaId(id.into()), address: address() }).collect();
        let nodes = (0..shape.racks * shape.nodes_per_rack)
            .map(|i| {
                let rack = format!("rack-{}", i / shape.nodes_per_rack + 1).parse()?;
                Ok(StorageNode { id: NodeId(i + 1), rack, address: address() })
            })
            .collect::<anyhow::Result<_>>()?;
        let layout = Self { metas, nodes, gateways: Vec::new() };
        layout.write(dir, shape)?;
        Ok(layout)
    }

    fn write(&self, dir: &Path, shape: &Shape) -> anyhow::Result<()> {
        let authority = Authority::init(&dir.join("ca"))?;
        let certs = dir.join("certs");
        fs::create_dir_all(&certs)?;
        let issue =
            |identity: &Identity| issue_into(&authority, identity, CERTIFICATE_DAYS, &certs).map(|_| ());
        issue(&Identity::Operator(OPERATOR.parse()?))?;
        for meta in &self.metas {
            issue(&Identity::Meta(meta.id))?;
            let home = dir.join(format!("meta-{}", meta.id));
            fs::create_dir_all(&home)?;
            write_toml(&home.join("meta.toml"), &meta_config(meta, shape)?)?;
        }
        for node in &self.nodes {
            issue(&Identity::Node(node.id))?;
            let home = dir.join(format!("node-{}", node.id));
            let config = self.node_config(node, shape)?;
            for disk in config.node.iter().flat_map(|node| &node.disks) {
                fs::create_dir_all(home.join(&disk.path))?;
            }
            write_toml(&home.join("node.toml"), &config)?;
        }
        self.write_client(&Self::clusterctl_config(dir), Self::operator(Path::new("")))?;
        // The layout is saved last, because it marks the directory as a complete cluster.
        self.save(dir)
    }

    /// Writes a configuration of `clusterctl` with this certificate.
    pub(super) fn write_client(&self, file: &Path, tls: CredentialPaths) -> anyhow::Result<()> {
        write_toml(file, &Clusterctl { metas: self.meta_addresses(), tenant: super::TENANT.into(), tls })
    }

    pub(super) fn save(&self, dir: &Path) -> anyhow::Result<()> {
        write_toml(&dir.join("cluster.toml"), self)
    }

    /// The number of disks in the configurations of all storage nodes.
    ///
    /// # Errors
    ///
    /// When a configuration cannot be read.
    pub fn disks(&self, dir: &Path) -> anyhow::Result<usize> {
        let mut disks = 0;
        for node in &self.nodes {
            let config = Config::read(&dir.join(format!("node-{}", node.id)).join("node.toml"))?;
            disks += config.node.map_or(0, |node| node.disks.len());
        }
        Ok(disks)
    }

    fn node_config(&self, node: &StorageNode, shape: &Shape) -> anyhow::Result<Config> {
        let disk = |i: u32| {
            anyhow::Ok(Disk {
                name: format!("disk-{i}").parse()?,
                path: PathBuf::from(format!("disk-{i}")),
                capacity: None,
            })
        };
        Ok(Config {
            tls: paths("..", &format!("node-{}", node.id)),
            log: Log { level: shape.log.clone(), ..Log::default() },
            network: Network::default(),
            monitor: Monitor::default(),
            power: Power::default(),
            meta: None,
            node: Some(Node {
                site: "loopback".parse()?,
                only_mounted: false,
                disks: (0..shape.disks).map(disk).collect::<anyhow::Result<_>>()?,
                ..with_defaults(&format!(
                    "id = {}\nrack = \"{}\"\nlisten = {:?}\nmetas = {:?}\ndata = \"data\"",
                    node.id,
                    node.rack,
                    node.address,
                    self.meta_addresses()
                ))?
            }),
        })
    }
}

/// The configuration file of `clusterctl`.
#[derive(Serialize)]
struct Clusterctl {
    metas: Vec<String>,
    tenant: String,
    tls: CredentialPaths,
}

fn meta_config(meta: &MetaServer, shape: &Shape) -> anyhow::Result<Config> {
    Ok(Config {
        tls: paths("..", &format!("meta-{}", meta.id)),
        log: Log { level: shape.log.clone(), ..Log::default() },
        network: Network::default(),
        monitor: Monitor::default(),
        power: Power::default(),
        meta: Some(Meta {
            suspect_after_ms: shape.suspect_after_ms,
            down_after_ms: shape.down_after_ms,
            snapshot_every_entries: shape.snapshot_every_entries,
            log_entries_kept: shape.snapshot_every_entries,
            ..with_defaults(&format!("id = {}\nlisten = {:?}\ndata = \"data\"", meta.id, meta.address))?
        }),
        node: None,
    })
}

/// Builds a section of a configuration file from these keys. The other keys get their defaults.
fn with_defaults<T: DeserializeOwned>(keys: &str) -> anyhow::Result<T> {
    parse(keys).map_err(anyhow::Error::msg)
}

pub(super) fn paths(dir: impl AsRef<Path>, name: &str) -> CredentialPaths {
    let dir = dir.as_ref();
    CredentialPaths {
        ca: dir.join("ca/ca.crt"),
        certificate: dir.join(format!("certs/{name}.crt")),
        key: dir.join(format!("certs/{name}.key")),
    }
}

pub(super) fn write_toml(file: &Path, value: &impl Serialize) -> anyhow::Result<()> {
    let text = toml::to_string_pretty(value).context("cannot write TOML")?;
    Ok(os::ca::replace(file, text.as_bytes(), 0o666)?)
}
