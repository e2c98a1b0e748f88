//! The configuration file of a daemon.
//!
//! The format is TOML. An unknown key is an error that suggests the most similar known key: a daemon that refuses to
//! start is better than a setting that silently has no effect.
//!
//! This module defines the keys. Their defaults and ranges come from [`meta::Options`] and [`node::Options`], into
//! which the sections `[meta]` and `[node]` are converted. `docs/reference/configuration.md` explains each key; a test compares
//! the page with the code.

use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use daemon::config::{Log, Monitor, check_address, parse};
use os::CredentialPaths;
use os::disk::EngineChoice;
use proto::{ByteSize, InvalidInput, Label, MetaId, NodeId};
use serde::{Deserialize, Serialize};

/// A daemon is either a metadata server or a storage node.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The certificate files. Paths are relative to the configuration file.
    pub tls: CredentialPaths,
    /// The log settings.
    #[serde(default)]
    pub log: Log,
    /// The network settings. Version 0.1.0 refuses the section, so it is written only where it matters.
    #[serde(default, skip_serializing_if = "is_default")]
    pub network: Network,
    /// The metrics and the status page.
    #[serde(default, skip_serializing_if = "is_default")]
    pub monitor: Monitor,
    /// The power of a storage node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub power: Power,
    /// A metadata server.
    pub meta: Option<Meta>,
    /// A storage node.
    pub node: Option<Node>,
}

/// The limit of a node's moves in a file that limits only each disk.
const MOVE_BYTES_PER_S_MIN: u64 = 64 << 20;

/// The network settings.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Network {
    /// Whether the daemon uses TCP beside QUIC.
    pub tcp: bool,
    /// `host:port` of `cadoled ca serve`, which renews the daemon's certificate.
    pub authority: Option<String>,
}

impl Default for Network {
    fn default() -> Self {
        Self { tcp: true, authority: None }
    }
}

/// The power sensors of a storage node, and the model for the parts that it cannot measure.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
#[allow(missing_docs, reason = "docs/reference/configuration.md explains each key")]
pub struct Power {
    pub sysfs: PathBuf,
    pub processor_watts: u16,
    pub disk_watts: u16,
    pub other_watts: u16,
}

impl Default for Power {
    fn default() -> Self {
        Self {
            sysfs: "/sys".into(),
            processor_watts: monitor::energy::PROCESSOR_WATTS,
            disk_watts: monitor::energy::DISK_WATTS,
            other_watts: monitor::energy::OTHER_WATTS,
        }
    }
}

fn is_default<T: Default + PartialEq>(section: &T) -> bool {
    *section == T::default()
}

/// A metadata server.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "docs/reference/configuration.md explains each key")]
pub struct Meta {
    pub id: MetaId,
    pub listen: String,
    pub advertise: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<String>,
    pub site: Option<Label>,
    pub rack: Option<Label>,
    pub data: PathBuf,
    /// The socket of syslog, if it is not `/dev/log`.
    pub syslog: Option<PathBuf>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cache: Option<ByteSize>,
    #[serde(default = "defaults::suspect_after_ms")]
    pub suspect_after_ms: u64,
    #[serde(default = "defaults::down_after_ms")]
    pub down_after_ms: u64,
    #[serde(default = "defaults::out_after_ms")]
    pub out_after_ms: u64,
    #[serde(default = "defaults::out_share_max_percent")]
    pub out_share_max_percent: u8,
    #[serde(default = "defaults::repair_bytes_per_s", deserialize_with = "ByteSize::deserialize_rate")]
    pub repair_bytes_per_s: u64,
    #[serde(default, deserialize_with = "ByteSize::deserialize_rate")]
    pub move_bytes_per_s: Option<u64>,
    #[serde(default, deserialize_with = "ByteSize::deserialize_rate")]
    pub move_bytes_per_s_per_disk: Option<u64>,
    #[serde(default = "defaults::delete_objects_per_s")]
    pub delete_objects_per_s: u64,
    #[serde(default)]
    pub follower_reads: bool,
    #[serde(default = "defaults::near_full_percent")]
    pub near_full_percent: u8,
    #[serde(default = "defaults::backfill_full_percent")]
    pub backfill_full_percent: u8,
    #[serde(default = "defaults::full_percent")]
    pub full_percent: u8,
    #[serde(default = "defaults::expiry_every_ms")]
    pub expiry_every_ms: u64,
    #[serde(default = "defaults::snapshot_every_entries")]
    pub snapshot_every_entries: u64,
    #[serde(default = "defaults::log_entries_kept")]
    pub log_entries_kept: u64,
}

/// A storage node.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "docs/reference/configuration.md explains each key")]
pub struct Node {
    pub id: NodeId,
    #[serde(default = "defaults::site")]
    pub site: Label,
    pub rack: Label,
    pub listen: String,
    pub advertise: Option<String>,
    pub metas: Vec<String>,
    #[serde(default = "defaults::audit_period_s")]
    pub audit_period_s: u64,
    #[serde(default = "defaults::parity_period_s")]
    pub parity_period_s: u64,
    #[serde(default = "defaults::scrub_bytes_per_s", deserialize_with = "ByteSize::deserialize_rate")]
    pub scrub_bytes_per_s: u64,
    pub scrub_hours: Option<String>,
    #[serde(default = "defaults::orphan_period_s")]
    pub orphan_period_s: u64,
    pub data: PathBuf,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cache: Option<ByteSize>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transfer_memory_per_disk: Option<ByteSize>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repair_memory_per_disk: Option<ByteSize>,
    #[serde(default)]
    pub disk_engine: DiskEngine,
    #[serde(default = "defaults::only_mounted")]
    pub only_mounted: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sysfs: Option<PathBuf>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub smart: Option<PathBuf>,
    #[serde(default, rename = "disk")]
    pub disks: Vec<Disk>,
}

/// The I/O method for the disks of a storage node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum DiskEngine {
    /// io_uring if the kernel supports it, otherwise threads.
    #[default]
    Best,
    /// Threads.
    Threads,
}

impl From<DiskEngine> for EngineChoice {
    fn from(engine: DiskEngine) -> Self {
        match engine {
            DiskEngine::Best => Self::Best,
            DiskEngine::Threads => Self::Threads,
        }
    }
}

/// A disk of a storage node.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "docs/reference/configuration.md explains each key")]
pub struct Disk {
    pub name: Label,
    pub path: PathBuf,
    pub capacity: Option<ByteSize>,
}

/// The default of each key, as a function with the name of the key, as serde requires.
mod defaults {
    use std::time::Duration;

    use meta::{Detection, Fullness, RaftTimings, Throttle};
    use proto::{Label, MetaId, NodeId};

    macro_rules! defaults {
        ($($key:ident: $type:ty = $default:expr;)*) => {
            $(pub(super) fn $key() -> $type { $default })*
        };
    }

    defaults! {
        suspect_after_ms: u64 = millis(Detection::default().suspect_after);
        down_after_ms: u64 = millis(Detection::default().down_after);
        out_after_ms: u64 = millis(Detection::default().out_after);
        out_share_max_percent: u8 = Detection::default().out_share_max_percent;
        repair_bytes_per_s: u64 = Throttle::default().repair_bytes_per_s;
        delete_objects_per_s: u64 = meta::Options::new(MetaId(1), "").delete_objects_per_s;
        near_full_percent: u8 = Fullness::default().near_full_percent;
        backfill_full_percent: u8 = Fullness::default().backfill_full_percent;
        full_percent: u8 = Fullness::default().full_percent;
        expiry_every_ms: u64 = millis(meta::Options::new(MetaId(1), "").expiry_every);
        snapshot_every_entries: u64 = RaftTimings::default().snapshot_every_entries;
        log_entries_kept: u64 = RaftTimings::default().entries_kept;
        audit_period_s: u64 = node().scrub_period.as_secs();
        parity_period_s: u64 = node().parity_period.as_secs();
        scrub_bytes_per_s: u64 = node().scrub_bytes_per_s;
        orphan_period_s: u64 = node().orphan_period.as_secs();
        only_mounted: bool = true;
    }

    #[allow(clippy::expect_used, reason = "a constant that a test parses")]
    pub(super) fn site() -> Label {
        "site-1".parse().expect("a valid label")
    }

    fn node() -> node::Options {
        node::Options::new(NodeId(1), site(), site(), "", Vec::new(), Vec::new())
    }

    fn millis(time: Duration) -> u64 {
        u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
    }
}

/// The configuration is invalid or cannot be read.
#[derive(Debug)]
pub struct ConfigError {
    file: PathBuf,
    text: String,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.file.display(), self.text.trim_end())
    }
}

impl std::error::Error for ConfigError {}

impl Config {
    /// Reads and checks a file. Relative paths in the file are resolved against its directory.
    ///
    /// # Errors
    ///
    /// When the file cannot be read, has an unknown or missing key, or a value is out of range.
    pub fn read(file: &Path) -> Result<Self, ConfigError> {
        let fail = |text: String| ConfigError { file: file.to_owned(), text };
        let text = os::text::read(file).map_err(|error| fail(format!("cannot be read: {error}")))?;
        let mut config: Self = parse(&text).map_err(fail)?;
        let resolved = config.resolve(file.parent().unwrap_or(Path::new(".")));
        resolved.and_then(|()| config.check()).map_err(|error| fail(error.to_string()))?;
        Ok(config)
    }

    fn resolve(&mut self, base: &Path) -> Result<(), InvalidInput> {
        let CredentialPaths { ca, certificate, key } = &mut self.tls;
        let mut paths = vec![("tls.ca", ca), ("tls.certificate", certificate), ("tls.key", key)];
        paths.extend(self.monitor.paths());
        paths.push(("power.sysfs", &mut self.power.sysfs));
        if let Some(meta) = &mut self.meta {
            paths.push(("meta.data", &mut meta.data));
            paths.extend(meta.syslog.as_mut().map(|socket| ("meta.syslog", socket)));
        }
        if let Some(node) = &mut self.node {
            paths.push(("node.data", &mut node.data));
            paths.extend(node.sysfs.as_mut().map(|sysfs| ("node.sysfs", sysfs)));
            paths.extend(node.smart.as_mut().map(|smart| ("node.smart", smart)));
            paths.extend(node.disks.iter_mut().map(|disk| ("node.disk.path", &mut disk.path)));
        }
        os::text::resolve(base, paths)
    }

    fn check(&self) -> Result<(), InvalidInput> {
        self.network
            .authority
            .as_deref()
            .map_or(Ok(()), proto::check_address)
            .map_err(|error| InvalidInput::new(format!("network.authority: {error}")))?;
        self.monitor.check(self.meta.is_some())?;
        if self.meta.is_some() && !is_default(&self.power) {
            return Err(InvalidInput::new(
                "[power] has no effect on a metadata server: move it to the file of a node",
            ));
        }
        match (&self.meta, &self.node) {
            (None, None) => Err(InvalidInput::new(
                "the file has neither [meta] nor [node]: add the section for this daemon's role",
            )),
            (Some(_), Some(_)) => Err(InvalidInput::new(
                "the file has both [meta] and [node]: run two daemons, each with its own file",
            )),
            (Some(meta), None) => {
                check_reachable("meta", &meta.listen, meta.advertise.as_deref())?;
                check_cache("meta", meta.cache)?;
                meta.options()?.check()
            }
            (None, Some(node)) => {
                check_reachable("node", &node.listen, node.advertise.as_deref())?;
                check_cache("node", node.cache)?;
                node.metas.iter().try_for_each(|address| check_address("node.metas", address))?;
                node.options()?.validate().map_err(|error| InvalidInput::new(error.to_string()))
            }
        }
    }
}

/// The default cache of a metadata server, and of each disk of a node. The page cache of the system keeps more blocks.
const CACHE_BYTES: usize = 64 << 20;
/// With a smaller cache, the same blocks would be read from the disk again and again.
const CACHE_MIN: ByteSize = ByteSize(8 << 20);

fn check_cache(section: &str, cache: Option<ByteSize>) -> Result<(), InvalidInput> {
    match cache {
        Some(size) if size < CACHE_MIN => Err(InvalidInput::new(format!(
            "{section}.cache is {size}: set it to at least {CACHE_MIN}, or remove the key"
        ))),
        _ => Ok(()),
    }
}

/// Other daemons connect to the advertised address or, without one, to the listen address.
fn check_reachable(section: &str, listen: &str, advertise: Option<&str>) -> Result<(), InvalidInput> {
    check_address(&format!("{section}.listen"), listen)?;
    let is_any = listen.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified());
    match advertise {
        Some(address) => check_address(&format!("{section}.advertise"), address),
        None if is_any => Err(InvalidInput::new(format!(
            "{section}.listen is {listen}, a wildcard address: set {section}.advertise to the address at which others reach this daemon"
        ))),
        None => Ok(()),
    }
}

/// Converts a number of bytes to the machine's word size.
fn in_memory(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

impl Meta {
    /// Memory for the stores of the server. The default is 64 MiB.
    pub fn cache_bytes(&self) -> usize {
        self.cache.map_or(CACHE_BYTES, |size| in_memory(size.0))
    }

    /// The settings of the server.
    ///
    /// # Errors
    ///
    /// When a value cannot be parsed. [`meta::Options::check`] checks the ranges.
    pub fn options(&self) -> Result<meta::Options, InvalidInput> {
        let mut options = meta::Options::new(self.id, self.listen.clone());
        options.advertise.clone_from(&self.advertise);
        options.members = self.members.iter().map(|text| member(text)).collect::<Result<_, _>>()?;
        options.detection = meta::Detection {
            suspect_after: Duration::from_millis(self.suspect_after_ms),
            down_after: Duration::from_millis(self.down_after_ms),
            out_after: Duration::from_millis(self.out_after_ms),
            out_share_max_percent: self.out_share_max_percent,
        };
        let per_disk = self.move_bytes_per_s_per_disk;
        options.throttle = meta::Throttle {
            repair_bytes_per_s: self.repair_bytes_per_s,
            move_bytes_per_s: self.move_bytes_per_s.or(per_disk.map(|_| MOVE_BYTES_PER_S_MIN)).unwrap_or(0),
            move_bytes_per_s_per_disk: per_disk.unwrap_or(0),
        };
        (options.delete_objects_per_s, options.follower_reads) =
            (self.delete_objects_per_s, self.follower_reads);
        options.site.clone_from(&self.site);
        options.rack.clone_from(&self.rack);
        options.fullness = meta::Fullness {
            near_full_percent: self.near_full_percent,
            backfill_full_percent: self.backfill_full_percent,
            full_percent: self.full_percent,
        };
        options.expiry_every = Duration::from_millis(self.expiry_every_ms);
        options.raft.snapshot_every_entries = self.snapshot_every_entries;
        options.raft.entries_kept = self.log_entries_kept;
        Ok(options)
    }
}

/// Parses an entry of `meta.members` into the id of a metadata server and its address.
fn member(text: &str) -> Result<(MetaId, String), InvalidInput> {
    let member = text.split_once('=').and_then(|(id, address)| Some((id.parse().ok()?, address.to_owned())));
    let (id, address) = member.ok_or_else(|| {
        InvalidInput::new(format!(
            "meta.members has {text:?}: expected ID=HOST:PORT, for example 1=10.0.0.1:7101"
        ))
    })?;
    check_address("meta.members", &address)?;
    Ok((id, address))
}

impl Node {
    /// Memory for the indexes of the disks. The default is 64 MiB for each disk.
    pub fn cache_bytes(&self) -> usize {
        self.cache.map_or_else(|| CACHE_BYTES * self.disks.len(), |size| in_memory(size.0))
    }

    /// The settings of the node.
    ///
    /// # Errors
    ///
    /// When a value cannot be parsed. [`node::Options::validate`] checks the ranges.
    pub fn options(&self) -> Result<node::Options, InvalidInput> {
        let disk = |disk: &Disk| node::DiskOptions {
            name: disk.name.clone(),
            path: disk.path.to_string_lossy().into_owned(),
            capacity: disk.capacity,
        };
        let mut options = node::Options::new(
            self.id,
            self.site.clone(),
            self.rack.clone(),
            self.listen.clone(),
            self.metas.clone(),
            self.disks.iter().map(disk).collect(),
        );
        options.advertise.clone_from(&self.advertise);
        options.scrub_period = Duration::from_secs(self.audit_period_s);
        options.parity_period = match self.parity_period_s {
            0 => Duration::MAX,
            seconds => Duration::from_secs(seconds),
        };
        options.scrub_bytes_per_s = self.scrub_bytes_per_s;
        if let Some(hours) = &self.scrub_hours {
            options.scrub_hours =
                hours.parse().map_err(|error| InvalidInput::new(format!("node.scrub_hours: {error}")))?;
        }
        options.orphan_period = Duration::from_secs(self.orphan_period_s);
        if let Some(per_disk) = self.transfer_memory_per_disk {
            options.payload_bytes_in_flight = self.for_all_disks("transfer_memory_per_disk", per_disk)?;
        }
        if let Some(per_disk) = self.repair_memory_per_disk {
            options.repair_bytes_in_flight = self.for_all_disks("repair_memory_per_disk", per_disk)?;
        }
        Ok(options)
    }

    /// The memory of the node, from that of each disk.
    fn for_all_disks(&self, key: &str, per_disk: ByteSize) -> Result<ByteSize, InvalidInput> {
        let (least, most) = (ByteSize(proto::limits::SHARD_BYTES_MAX as u64), ByteSize(1 << 30));
        if !(least.0..=most.0).contains(&per_disk.0) {
            let text = format!("node.{key} is {per_disk}: choose from {least}, the largest shard, to {most}");
            return Err(InvalidInput::new(text));
        }
        Ok(ByteSize(per_disk.0 * self.disks.len().max(1) as u64))
    }
}

#[cfg(test)]
mod tests {
    use daemon::config::page;

    use super::*;

    const PAGE: &str = include_str!("../../../docs/reference/configuration.md");
    const NODE: &str = r#"
        [tls]
        ca = "ca.crt"
        certificate = "node-1.crt"
        key = "node-1.key"
        [node]
        id = 1
        rack = "r1"
        listen = "127.0.0.1:0"
        metas = ["127.0.0.1:7101"]
        data = "indexes"
        [[node.disk]]
        name = "d0"
        path = "disk-0"
        capacity = "10GB"
    "#;

    fn check(text: &str) -> Result<Config, String> {
        let mut config: Config = parse(text)?;
        config
            .resolve(Path::new(""))
            .and_then(|()| config.check())
            .map(|()| config)
            .map_err(|error| error.to_string())
    }

    /// A complete file parses, and missing keys get their defaults.
    #[test]
    fn node_parses() {
        let node = check(NODE).expect("valid").node.expect("a node");
        assert_eq!(node.site.as_str(), "site-1");
        assert_eq!(node.disks[0].capacity, Some(ByteSize(10_000_000_000)));
        let french = NODE.replace("id = 1", "id = 1\nscrub_bytes_per_s = '1,5\u{a0}Mo/s'");
        assert_eq!(check(&french).expect("valid").node.expect("a node").scrub_bytes_per_s, 1_500_000);
    }

    /// The times until a node is suspect, down and out must increase, and the share must be valid.
    #[test]
    fn detection_is_checked() {
        let meta = |line: &str| {
            let tls = &NODE[..NODE.find("[node]").expect("a node")];
            check(&format!("{tls}[meta]\nid = 1\nlisten = \"a:1\"\ndata = \"d\"\n{line}\n"))
        };
        let good = meta("out_after_ms = 20000").expect("valid").meta.expect("a meta");
        let good = good.options().expect("options").detection;
        assert_eq!((good.out_after, good.out_share_max_percent), (Duration::from_secs(20), 25));
        for (line, part) in [
            ("out_after_ms = 15000", "must be more than meta.down_after_ms (15000)"),
            ("out_share_max_percent = 0", "expected 1 to 100"),
            ("out_share_max_percent = 101", "expected 1 to 100"),
            ("near_full_percent = 91", "are 91, 90 and 95"),
            ("full_percent = 101", "are 85, 90 and 101"),
        ] {
            let error = meta(line).expect_err(line);
            assert!(error.contains(part), "{line}: {error}");
        }
    }

    /// A typo is refused, with its line and the right key.
    #[test]
    fn typos_are_named() {
        for (right, wrong) in [("listen =", "lisen ="), ("metas =", "meta ="), ("capacity =", "capcity =")] {
            let error = check(&NODE.replace(right, wrong)).expect_err(wrong);
            let key = right.trim_end_matches(" =");
            assert!(error.contains(&format!("did you mean `{key}`?")), "{error}");
            assert!(error.contains("line"), "{error}");
        }
    }

    /// The error for an invalid value names the key.
    #[test]
    fn bad_values_are_refused() {
        for (right, wrong, part) in [
            ("listen = \"127.0.0.1:0\"", "listen = \"7100\"", "host:port"),
            ("listen = \"127.0.0.1:0\"", "listen = \"*:7100\"", "node.listen: \"*:7100\""),
            ("metas = [\"127.0.0.1:7101\"]", "metas = []", "node.metas is empty"),
            ("capacity = \"10GB\"", "capacity = \"10 bananas\"", "is not a size"),
            ("rack = \"r1\"", "rack = \"R 1\"", "allowed are"),
            ("rack = \"r1\"", "rack = \"r1\"\naudit_period_s = 0", "node.audit_period_s is 0"),
            ("rack = \"r1\"", "rack = \"r1\"\nscrub_hours = \"night\"", "write for example 20-6"),
            ("rack = \"r1\"", "rack = \"r1\"\ntransfer_memory_per_disk = 24", "is 24 B: choose from 4"),
            (
                "rack = \"r1\"",
                "rack = \"r1\"\nrepair_memory_per_disk = \"2GiB\"",
                "node.repair_memory_per_disk is 2",
            ),
            ("rack = \"r1\"", "rack = \"r1\"\norphan_period_s = 0", "node.orphan_period_s is 0"),
            ("rack = \"r1\"", "rack = \"r1\"\ncache = \"1MB\"", "node.cache is 976"),
            ("rack = \"r1\"", "rack = \"r1\"\ndisk_engine = \"sync\"", "expected `best` or `threads`"),
            ("\"node-1.key\"", "\"\"", "tls.key is empty"),
            ("\"disk-0\"", "\"\"", "node.disk.path is empty"),
            ("rack = ", "rack =\u{a0}", "line 8, column 15 has a no-break space"),
            ("[node]", "[meta]", "unknown field"),
        ] {
            let error = check(&NODE.replace(right, wrong)).expect_err(wrong);
            assert!(error.contains(part), "{wrong}: {error}");
        }
    }

    /// `docs/reference/configuration.md` has each key of a daemon, with its default and range.
    #[test]
    fn page_is_right() {
        // A new section needs a table here and on the page.
        let Config { tls: _, log: _, network: _, monitor: _, power: _, meta: _, node: _ } =
            check(NODE).expect("valid");
        let tls = "tls = { ca = 'ca', certificate = 'c', key = 'k' }\n";
        let meta = "meta = { id = 1, listen = 'a:1', data = 'd' }\n";
        let node = "[node]\nid = 1\nrack = 'r'\nlisten = 'a:1'\nmetas = ['a:2']\ndata = 'd'\n";
        for (section, file) in [
            ("[tls]", format!("{meta}[tls]\nca = 'ca'\ncertificate = 'c'\nkey = 'k'\n")),
            ("[log]", format!("{tls}{meta}[log]\n")),
            ("[network]", format!("{tls}{meta}[network]\n")),
            ("[monitor]", format!("{tls}{meta}[monitor]\n")),
            ("[power]", format!("{tls}{node}disk = [{{ name = 'd', path = 'd' }}]\n[power]\n")),
            ("[meta]", format!("{tls}[meta]\nid = 1\nlisten = 'a:1'\ndata = 'd'\n")),
            ("[node]", format!("{tls}{node}disk = [{{ name = 'd', path = 'd' }}]\n")),
            ("[[node.disk]]", format!("{tls}{node}[[node.disk]]\nname = 'd'\npath = 'd'\n")),
        ] {
            let read = |text: &str| check(text).map(|config| format!("{config:?}"));
            page::check(PAGE, &format!("### `{section}`"), &file, read);
        }
    }
}
