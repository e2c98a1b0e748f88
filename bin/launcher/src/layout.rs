//! The list of a cluster's daemons, and the creation of a cluster on loopback.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use daemon::config::{DEFAULT_LOG, Log, parse};
use os::CredentialPaths;
use proto::{Identity, Label, MetaId, NodeId};
use serde::{Deserialize, Serialize};
use toml::{Value, toml};

use crate::installer::credentials;
use crate::{Daemon, Installer, PORTAL, PULLER, TENANT, ports, read_toml, write_toml};

const FILE: &str = "cluster.toml";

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
    /// The capacity of each disk on the file system of the cluster's directory. Without one, each disk has the size of that whole
    /// file system. A disk on another file system always has the size of its own.
    pub disk_bytes: Option<u64>,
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

/// The daemons of a cluster.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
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
    /// When files cannot be read or written, no ports are free, or the log filter is invalid.
    pub fn open_or_make(dir: &Path, shape: &Shape) -> anyhow::Result<Self> {
        if Self::exists(dir) { Self::open(dir) } else { Self::make(dir, shape) }
    }

    /// Returns true if `dir` contains a cluster.
    pub fn exists(dir: &Path) -> bool {
        dir.join(FILE).exists()
    }

    /// Opens the cluster in `dir`.
    ///
    /// # Errors
    ///
    /// When `dir` contains no cluster.
    pub fn open(dir: &Path) -> anyhow::Result<Self> {
        let file = dir.join(FILE);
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
        credentials(dir, &operator())
    }

    /// The configuration file of `clusterctl`.
    pub fn clusterctl_config(dir: &Path) -> PathBuf {
        dir.join("clusterctl.toml")
    }

    fn make(dir: &Path, shape: &Shape) -> anyhow::Result<Self> {
        // With an invalid filter in its files, the cluster would never start.
        daemon::logging::filter(&Log { level: shape.log.clone(), ..Log::default() })?;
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
        let installer = Installer::create(dir, self.meta_addresses())?;
        let log = toml! { log = { level = (shape.log.as_str()) } };
        for meta in &self.metas {
            let Shape { suspect_after_ms, down_after_ms, snapshot_every_entries: entries, .. } = shape;
            installer.meta(&format!("meta-{}", meta.id), meta)?.set(&format!(
                "{log}[meta]\nsuspect_after_ms = {suspect_after_ms}\ndown_after_ms = {down_after_ms}\n\
                 snapshot_every_entries = {entries}\nlog_entries_kept = {entries}"
            ))?;
        }
        for node in &self.nodes {
            let daemon = installer.node(node, shape.disks)?;
            daemon.set(&format!("{log}[node]\nsite = 'loopback'"))?;
            if let Some(bytes) = shape.disk_bytes {
                limit_shared_disks(dir, &daemon, bytes)?;
            }
        }
        installer.client("clusterctl.toml", &operator(), TENANT)?;
        // The layout is saved last, because it marks the directory as a complete cluster.
        self.save(dir)
    }

    /// The installer of further daemons and clients.
    ///
    /// # Errors
    ///
    /// When the authority cannot be opened.
    pub fn installer(&self, dir: &Path) -> anyhow::Result<Installer> {
        Installer::open(dir, self.meta_addresses())
    }

    /// Installs a storage node with the settings of node 1, on a free port of loopback. The caller saves the layout.
    ///
    /// # Errors
    ///
    /// When files cannot be read or written, or no port is free.
    pub fn add_twin(&mut self, dir: &Path, id: NodeId, rack: Label) -> anyhow::Result<Daemon> {
        let address = ports::free_address()?;
        let daemon = self.installer(dir)?.twin(&Identity::Node(id), &address)?;
        daemon.set(&format!("node.rack = '{rack}'"))?;
        self.nodes.push(StorageNode { id, rack, address });
        Ok(daemon)
    }

    /// Gives a daemon that is installed later the log filter of the first metadata server, unless that is the default.
    ///
    /// # Errors
    ///
    /// When a configuration cannot be read or changed.
    pub fn pass_on_log_filter(&self, dir: &Path, daemon: &Daemon) -> anyhow::Result<()> {
        let Some(first) = self.metas.first() else { return Ok(()) };
        let config = read_toml(&Daemon::new(dir, &format!("meta-{}", first.id)).config())?;
        match config.get("log").and_then(|log| log.get("level")?.as_str()) {
            None | Some(DEFAULT_LOG) => Ok(()),
            Some(level) => daemon.set(&toml! { log = { level = level } }.to_string()),
        }
    }

    /// Stores the layout.
    ///
    /// # Errors
    ///
    /// When the file cannot be written.
    pub fn save(&self, dir: &Path) -> anyhow::Result<()> {
        write_toml(&dir.join(FILE), self)
    }

    /// The number of disks in the configurations of all storage nodes.
    ///
    /// # Errors
    ///
    /// When a configuration cannot be read.
    pub fn disks(&self, dir: &Path) -> anyhow::Result<usize> {
        let mut disks = 0;
        for node in &self.nodes {
            let config = read_toml(&Daemon::new(dir, &format!("node-{}", node.id)).config())?;
            disks += config.get("node").and_then(|node| node.get("disk")?.as_array()).map_or(0, Vec::len);
        }
        Ok(disks)
    }
}

/// Sets the capacity of each disk of a node that shares the file system of `dir`. Users may have mounted other file systems for some
/// disks before the first start, and these take no room from `dir`.
fn limit_shared_disks(dir: &Path, node: &Daemon, capacity_bytes: u64) -> anyhow::Result<()> {
    let mut config = read_toml(&node.config())?;
    let disks = config.get_mut("node").and_then(|node| node.get_mut("disk")?.as_array_mut());
    for disk in disks.into_iter().flatten().filter_map(Value::as_table_mut) {
        let path = disk.get("path").and_then(Value::as_str).context("a disk has no path")?;
        if device_of(&node.config().with_file_name(path))? == device_of(dir)? {
            disk.insert("capacity".to_owned(), format!("{}MiB", capacity_bytes >> 20).into());
        }
    }
    write_toml(&node.config(), &config)
}

/// The number that identifies the file system of a path.
fn device_of(path: &Path) -> anyhow::Result<u64> {
    Ok(fs::metadata(path).with_context(|| format!("cannot examine {}", path.display()))?.dev())
}

/// The daemons of the cluster in `dir` that these names select: those of [`Layout::select`], `portal` and `puller`.
///
/// # Errors
///
/// When `dir` contains no cluster, or a name selects no daemon.
pub fn select(dir: &Path, names: &[String]) -> anyhow::Result<Vec<Daemon>> {
    let layout = Layout::open(dir)?;
    let mut daemons = Vec::new();
    for name in names {
        // The layout does not list these daemons.
        let mut extras = vec![PULLER, PORTAL];
        extras.retain(|extra| [extra, "all"].contains(&name.as_str()) && dir.join(extra).exists());
        daemons.extend(extras.iter().map(|extra| Daemon::new(dir, extra)));
        if extras.contains(&name.as_str()) {
            continue;
        }
        daemons.extend(layout.select(name)?.iter().map(|name| Daemon::new(dir, name)));
    }
    Ok(daemons)
}

#[allow(clippy::expect_used, reason = "a constant that each test of a cluster parses")]
fn operator() -> Identity {
    Identity::Operator("developer".parse().expect("a valid name"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each disk is judged on its own: only one on another file system gets no capacity.
    #[test]
    fn a_mounted_disk_has_no_limit() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("node-2")).unwrap();
        std::os::unix::fs::symlink("/proc", dir.path().join("node-2/disk-1")).unwrap();
        let shape = Shape {
            metas: 1,
            racks: 2,
            nodes_per_rack: 1,
            disks: 2,
            disk_bytes: Some(1 << 30),
            base_port: 0,
            log: DEFAULT_LOG.to_owned(),
            suspect_after_ms: 3_000,
            down_after_ms: 15_000,
            snapshot_every_entries: 20_000,
        };
        Layout::open_or_make(dir.path(), &shape).unwrap();

        let limited = Some("1024MiB");
        for (node, expected) in [("node-1", [limited, limited]), ("node-2", [limited, None])] {
            let config = read_toml(&Daemon::new(dir.path(), node).config()).unwrap();
            let disks = config["node"]["disk"].as_array().unwrap();
            let capacities = Vec::from_iter(disks.iter().map(|disk| disk.get("capacity")?.as_str()));
            assert_eq!(capacities, expected, "{node}");
        }
    }
}
