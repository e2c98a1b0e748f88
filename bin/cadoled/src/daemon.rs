//! Runs one daemon from its configuration until it stops.

use std::io::{self, Write};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use daemon::config::machine::{check_authority, check_directory, check_log, check_peer, check_sockets};
use daemon::logging::init_log;
use daemon::monitoring::Monitoring;
use daemon::renewals::Renewals;
use daemon::runtime;
use daemon::signals::Signals;
use env::Env;
use os::disk::DeviceSources;
use os::{Host, HostOptions};
use proto::Identity;
use rustix::fs::{StatVfsMountFlags, statvfs};
use rustix::io::Errno;
use tracing::{error, info, warn};

use crate::config::{Config, Disk, Meta, Node};
use crate::monitoring::{ObservedMeta, ObservedNode};
use crate::power;
use crate::setup::disks::{BOOT_OPTIONS, Fstab};

/// A clean stop may take this long. After that the process ends anyway.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason why a daemon ended. Each reason has its own exit status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// A signal asked the daemon to stop.
    Stopped,
    /// A store failed, so the daemon cannot continue on this machine.
    Failed,
}

impl End {
    /// The exit status of the process.
    pub fn exit_status(self) -> u8 {
        match self {
            Self::Stopped => 0,
            Self::Failed => 3,
        }
    }

    /// Ends the process after [`STOP_TIMEOUT`]. A hung disk can block each step of a clean stop: the stores, the runtime, and even
    /// `exit`, in which RocksDB waits for its threads. So a thread of its own calls `_exit`.
    fn enforce(self) {
        std::thread::spawn(move || {
            std::thread::sleep(STOP_TIMEOUT);
            error!("the shutdown timed out; exiting now, which loses no acknowledged data");
            signal_hook::low_level::exit(self.exit_status().into());
        });
    }
}

/// Runs a metadata server until a signal or a failure ends it.
///
/// # Errors
///
/// When the server cannot start.
pub fn run_meta(file: &Path) -> anyhow::Result<End> {
    let runtime = runtime()?;
    let mut renewals = Renewals::new(&runtime)?;
    let config = Config::read(file)?;
    let Some(meta) = config.meta.clone() else {
        bail!("{} has no [meta]: start it with `cadoled node`", file.display());
    };
    let credentials = config.tls.credentials()?;
    if *credentials.identity() != Identity::Meta(meta.id) {
        bail!(
            "{}: the certificate belongs to {}, but meta.id is {}",
            file.display(),
            credentials.identity(),
            meta.id
        );
    }
    init_log(&config.log)?;
    runtime.block_on(async {
        let options = HostOptions::new(credentials).kv_directory(&meta.data);
        let host = Host::start_caching(options, meta.cache_bytes())?;
        host.net().use_tcp(config.network.tcp);
        let monitoring = Monitoring::bind(&config.monitor, &host).await?;
        let server = metadaemon::start(host.clone(), meta.options()?).await?;
        monitoring.serve(&host, server.observer().local(), ObservedMeta::new(server.observer()));
        info!(id = %meta.id, address = server.address(), "metadata server started");
        let observer = server.observer();
        let mut signals = Signals::ready_and_watched(move || observer.is_stalled_alone())?;
        let anchor = || anchor_audit(&*server, meta.syslog.as_deref().unwrap_or(Path::new("/dev/log")));
        let end = tokio::select! {
            biased;
            () = signals.stop() => End::Stopped,
            never = renewals.run(&host, config.network.authority.as_deref(), anchor) => match never {},
            reason = server.stopped() => {
                error!(?reason, "metadata server cannot go on; fix the cause, then restart it");
                End::Failed
            }
        };
        end.enforce();
        if end == End::Stopped {
            server.stop().await;
        }
        Ok(end)
    })
}

/// Sends the newest hash of this server's copy of the audit log to syslog, where the cluster cannot change it.
fn anchor_audit(server: &dyn metadaemon::Server, socket: &Path) {
    let Some(totals) = server.totals().filter(|totals| totals.audit_newest > 0) else { return };
    let text = format!(
        "audit of cluster {:x}, anchor {}:{:x}",
        totals.cluster_id, totals.audit_newest, totals.audit_hash
    );
    if let Err(error) = os::syslog::notice(socket, "cadoled", &text) {
        warn!(%error, socket = %socket.display(), text, "cannot send the anchor of the audit log to syslog: check meta.syslog");
    }
}

/// Runs a storage node until a signal ends it.
///
/// # Errors
///
/// When the node cannot start.
pub fn run_node(file: &Path) -> anyhow::Result<End> {
    let runtime = runtime()?;
    let mut renewals = Renewals::new(&runtime)?;
    let config = Config::read(file)?;
    let Some(node) = config.node.clone() else {
        bail!("{} has no [node]: start it with `cadoled meta`", file.display());
    };
    let credentials = config.tls.credentials()?;
    if *credentials.identity() != Identity::Node(node.id) {
        bail!(
            "{}: the certificate belongs to {}, but node.id is {}",
            file.display(),
            credentials.identity(),
            node.id
        );
    }
    init_log(&config.log)?;
    let DeviceSources { sysfs, smart } = DeviceSources::default();
    DeviceSources { sysfs: node.sysfs.clone().unwrap_or(sysfs), smart: node.smart.clone().unwrap_or(smart) }
        .install();
    runtime.block_on(async {
        let options = HostOptions::new(credentials)
            .disk_engine(node.disk_engine.into())
            .only_mounted(node.only_mounted)
            .kv_directory(&node.data);
        let host = Host::start_caching(options, node.cache_bytes())?;
        host.net().use_tcp(config.network.tcp);
        let monitoring = Monitoring::bind(&config.monitor, &host).await?;
        let options = node.options()?;
        // Fresh memory for each shard would take a sixth of a repair's processor time.
        env::buf::allow_growth(usize::try_from(options.repair_bytes_in_flight.0).unwrap_or(usize::MAX));
        let server = nodedaemon::start(host.clone(), options).await?;
        monitoring.serve(&host, server.local(), ObservedNode);
        info!(id = %node.id, address = server.address(), "storage node started");
        let mut signals = Signals::ready()?;
        tokio::select! {
            biased;
            () = signals.stop() => {}
            never = renewals.run(&host, config.network.authority.as_deref(), || {}) => match never {},
            never = power::follow(&config.power, node.disks.len(), |power| server.set_power(power)) => match never {},
        }
        End::Stopped.enforce();
        server.stop().await;
        Ok(End::Stopped)
    })
}

/// Whether a check accepts disks that are not mounted or have failed. A large node seldom has all its disks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MissingDisks {
    /// Such a disk fails the check.
    Refused,
    /// The check needs only one disk that works.
    Allowed,
}

/// Like [`check`], and prints warnings to the standard error.
///
/// # Errors
///
/// The first problem found.
pub fn check_aloud(file: &Path, missing: MissingDisks) -> anyhow::Result<String> {
    let verdict = check(file, missing)?;
    let Some(node) = Config::read(file)?.node else { return Ok(verdict) };
    // A machine may have no such file.
    let fstab = Fstab::read(Path::new("/")).ok();
    for disk in &node.disks {
        if let Some(problem) = why_missing(&node, disk) {
            warn_user(&format!("disk {}: {} {problem}", disk.name, disk.path.display()));
        }
        if fstab.as_ref().is_some_and(|fstab| fstab.stops_boot_without(&disk.path)) {
            warn_user(&format!(
                "this machine does not boot if disk {} fails: add the options {BOOT_OPTIONS} to the line of {} in /etc/fstab",
                disk.name,
                disk.path.display()
            ));
        }
    }
    Ok(verdict)
}

/// Prints a warning to the standard error.
pub(crate) fn warn_user(text: &str) {
    // The command goes on without a reader.
    let _ = writeln!(io::stderr(), "warning: {text}");
}

/// The reason why the node cannot use this disk now, whoever owns it.
pub(crate) fn why_missing(node: &Node, disk: &Disk) -> Option<&'static str> {
    if rustix::fs::stat(&disk.path).is_err_and(|error| error == Errno::IO) {
        return Some("cannot be read, since its file system has failed: the kernel's log has the reason");
    }
    if !disk.path.is_dir() {
        return Some("is not a directory: mount the disk, or correct its path");
    }
    // The directory under a missing mount may not be readable, and neither is a disk of another user.
    if node.only_mounted && matches!(os::disk::is_mount_point(&disk.path), Ok(false)) {
        return Some("is not a mount point: mount the disk, or set node.only_mounted = false for a trial");
    }
    match statvfs(&disk.path) {
        Ok(found) if found.f_flag.contains(StatVfsMountFlags::RDONLY) => {
            Some("cannot be written to, since it is mounted read-only: the kernel's log may have the reason")
        }
        _ => None,
    }
}

/// Checks a configuration on its machine without starting the daemon: keys, values, certificates, address and
/// directories.
///
/// # Errors
///
/// The first problem found.
pub fn check(file: &Path, missing: MissingDisks) -> anyhow::Result<String> {
    let config = Config::read(file)?;
    let credentials = config.tls.credentials()?;
    let (expected, what) = match (&config.meta, &config.node) {
        (Some(meta), _) => (Identity::Meta(meta.id), "a metadata server"),
        (_, Some(node)) => (Identity::Node(node.id), "a storage node"),
        (None, None) => bail!("{}: neither [meta] nor [node]", file.display()),
    };
    if *credentials.identity() != expected {
        bail!(
            "{}: the certificate belongs to {}, expected {expected}",
            file.display(),
            credentials.identity()
        );
    }
    check_on_machine(&config, missing).with_context(|| file.display().to_string())?;
    Ok(format!("{}: good for {what}, {expected}", file.display()))
}

fn check_on_machine(config: &Config, missing: MissingDisks) -> anyhow::Result<()> {
    check_log(&config.log)?;
    check_authority("network.authority", config.network.authority.as_deref(), &config.tls)?;
    if let Some(meta) = &config.meta {
        check_sockets(("meta.listen", &meta.listen), &config.monitor)?;
        check_meta(meta)?;
    }
    if let Some(node) = &config.node {
        check_sockets(("node.listen", &node.listen), &config.monitor)?;
        let sysfs = &config.power.sysfs;
        ensure!(
            sysfs == Path::new("/sys") || sysfs.is_dir(),
            "power.sysfs is {}, which is not a directory",
            sysfs.display()
        );
        check_node(node, missing)?;
    }
    Ok(())
}

fn check_meta(meta: &Meta) -> anyhow::Result<()> {
    meta.advertise.iter().try_for_each(|address| check_peer("meta.advertise", address))?;
    for (_, address) in meta.options()?.members {
        check_peer("meta.members", &address)?;
    }
    if let Some(socket) = &meta.syslog {
        let is_socket = socket.metadata().is_ok_and(|file| file.file_type().is_socket());
        ensure!(is_socket, "meta.syslog is {}, which is not a socket", socket.display());
    }
    check_directory("meta.data", &meta.data)
}

fn check_node(node: &Node, missing: MissingDisks) -> anyhow::Result<()> {
    node.advertise.iter().try_for_each(|address| check_peer("node.advertise", address))?;
    node.metas.iter().try_for_each(|address| check_peer("node.metas", address))?;
    check_directory("node.data", &node.data)?;
    for (key, path) in [("node.sysfs", &node.sysfs), ("node.smart", &node.smart)] {
        if let Some(path) = path.as_ref().filter(|path| !path.is_dir()) {
            bail!(
                "{key} is {}, which is not a directory: correct the path, or leave the key out",
                path.display()
            );
        }
    }
    let real = |path: &Path| {
        path.ancestors()
            .find_map(|there| Some(there.canonicalize().ok()?.join(path.strip_prefix(there).ok()?)))
    };
    let disks: Vec<Option<PathBuf>> = node.disks.iter().map(|disk| real(&disk.path)).collect();
    let has_working_disk = node.disks.iter().any(|disk| why_missing(node, disk).is_none());
    for (disk, path) in node.disks.iter().zip(&disks) {
        let contains = |other: &Option<PathBuf>| {
            path.as_ref().zip(other.as_ref()).is_some_and(|(path, other)| other.starts_with(path))
        };
        let problem = if let Some(problem) = why_missing(node, disk) {
            if !has_working_disk {
                problem
            } else if missing == MissingDisks::Allowed {
                continue;
            } else {
                &format!("{problem}. If the disk has failed, add --allow-missing-disks")
            }
        } else if disk.capacity.is_some_and(|capacity| capacity.0 < 1 << 20) {
            "has a capacity below 1 MiB: write node.disk.capacity with a unit, such as \"8TB\""
        } else if disks.iter().filter(|other| contains(other)).count() > 1 {
            "is or contains the path of another disk: each disk needs a directory without other files"
        } else if contains(&real(&node.data)) {
            "contains node.data: each disk needs a directory without other files"
        } else {
            check_directory(&format!("the path of disk {}", disk.name), &disk.path)?;
            continue;
        };
        bail!("disk {}: {} {problem}", disk.name, disk.path.display());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node refuses a disk with other files, so the check refuses a second disk and the indexes on a disk. It creates nothing.
    #[test]
    fn disks_are_apart() {
        let directory = tempfile::tempdir().expect("a directory");
        let root = directory.path().display();
        for disk in ["a/inner", "ab"] {
            std::fs::create_dir_all(directory.path().join(disk)).expect("made");
        }
        std::os::unix::fs::symlink("a", directory.path().join("link")).expect("linked");
        let check = |data: &str, second: &str| {
            let text = format!(
                "id = 1\nrack = 'r'\nlisten = 'a:1'\nmetas = ['a:2']\nonly_mounted = false\ndata = '{root}/{data}'\n\
                 disk = [{{ name = 'a', path = '{root}/a' }}, {{ name = 'b', path = '{root}/{second}' }}]"
            );
            check_node(&toml::from_str(&text).expect("a node"), MissingDisks::Refused)
                .map_err(|error| error.to_string())
        };
        assert_eq!(check("data", "ab"), Ok(()));
        assert!(!directory.path().join("data").exists());
        for (data, second, part) in [
            ("data", "link", "another disk"),
            ("data", "a/inner", "another disk"),
            ("link/data", "ab", "node.data"),
        ] {
            assert!(check(data, second).expect_err(second).contains(part), "{data}, {second}");
        }
    }
}
