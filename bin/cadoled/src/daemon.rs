//! Runs one daemon from its configuration until it stops.

use std::io;
use std::net::{ToSocketAddrs, UdpSocket};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, bail};
use daemon::logging::{filter, init_log};
use daemon::monitoring::Monitoring;
use daemon::renewals::Renewals;
use daemon::runtime;
use daemon::signals::Signals;
use env::Env;
use os::{Host, HostOptions};
use proto::Identity;
use rustix::fs::{Access, access};
use tracing::{error, info, warn};

use crate::config::Config;
use crate::monitoring::{ObservedMeta, ObservedNode};
use crate::power;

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
        let server = meta::Server::start(host.clone(), meta.options()?).await?;
        monitoring.serve(&host, server.observer().local(), ObservedMeta::new(server.observer()));
        info!(id = %meta.id, address = server.address(), "metadata server started");
        let mut signals = Signals::ready()?;
        let anchor = || anchor_audit(&server, meta.syslog.as_deref().unwrap_or(Path::new("/dev/log")));
        let end = tokio::select! {
            biased;
            () = signals.stop() => End::Stopped,
            never = renewals.run(&host, config.network.authority.as_deref(), anchor) => match never {},
            reason = server.stopped() => {
                error!(?reason, "metadata server cannot go on; fix the cause, then restart it");
                End::Failed
            }
        };
        if end == End::Stopped && tokio::time::timeout(STOP_TIMEOUT, server.stop()).await.is_err() {
            error!("the shutdown timed out; exiting now, which loses no acknowledged data");
        }
        Ok(end)
    })
}

/// Sends the newest hash of this server's copy of the audit log to syslog, where the cluster cannot change it.
fn anchor_audit(server: &meta::Server<Host>, socket: &Path) {
    let totals = server.replica().map(|replica| replica.read_memory(|state| state.totals().clone()));
    let Some(totals) = totals.filter(|totals| totals.audit_newest > 0) else { return };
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
    runtime.block_on(async {
        let options = HostOptions::new(credentials)
            .disk_engine(node.disk_engine.into())
            .only_mounted(node.only_mounted)
            .kv_directory(&node.data);
        let host = Host::start_caching(options, node.cache_bytes())?;
        host.net().use_tcp(config.network.tcp);
        let monitoring = Monitoring::bind(&config.monitor, &host).await?;
        let server = node::Server::start(host.clone(), node.options()?).await?;
        monitoring.serve(&host, server.local(), ObservedNode);
        info!(id = %node.id, address = server.address(), "storage node started");
        let mut signals = Signals::ready()?;
        tokio::select! {
            biased;
            () = signals.stop() => {}
            never = renewals.run(&host, config.network.authority.as_deref(), || {}) => match never {},
            never = power::follow(&config.power, node.disks.len(), |power| server.set_power(power)) => match never {},
        }
        if tokio::time::timeout(STOP_TIMEOUT, server.stop()).await.is_err() {
            error!("the shutdown timed out; exiting now, which loses no acknowledged data");
        }
        Ok(End::Stopped)
    })
}

/// Checks a configuration on its machine without starting the daemon: keys, values, certificates, address and
/// directories.
///
/// # Errors
///
/// The first problem found.
pub fn check(file: &Path) -> anyhow::Result<String> {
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
    filter(&config.log)?;
    let places = config.meta.iter().map(|meta| (&meta.listen, &meta.data));
    for (listen, data) in places.chain(config.node.iter().map(|node| (&node.listen, &node.data))) {
        check_listen(listen)?;
        check_data(data)?;
    }
    [&config.monitor.metrics, &config.monitor.page]
        .into_iter()
        .flatten()
        .try_for_each(|listen| check_listen(listen))?;
    for (node, disk) in config.node.iter().flat_map(|node| node.disks.iter().map(move |disk| (node, disk))) {
        let problem = if !disk.path.is_dir() {
            "is not a directory: mount the disk, or correct its path"
        } else if node.only_mounted && !os::disk::is_mount_point(&disk.path)? {
            "is not a mount point: mount the disk, or set node.only_mounted = false for a trial"
        } else {
            continue;
        };
        bail!("disk {}: {} {problem}", disk.name, disk.path.display());
    }
    Ok(format!("{}: good for {what}, {expected}", file.display()))
}

/// Checks that a daemon on this machine can listen on the address. A port in use is accepted, because the daemon may be
/// running.
pub(crate) fn check_listen(listen: &str) -> anyhow::Result<()> {
    let addresses = listen.to_socket_addrs().with_context(|| format!("cannot listen on {listen}"))?;
    let mut outcome = Err(io::Error::other("the name has no address"));
    for mut address in addresses {
        address.set_port(0);
        outcome = outcome.or_else(|_| UdpSocket::bind(address).map(drop));
    }
    outcome.with_context(|| format!("cannot listen on {listen}: use an address of this machine"))
}

/// Checks that the directory can be created or written to.
fn check_data(data: &Path) -> anyhow::Result<()> {
    let there = data.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."));
    if !there.is_dir() {
        bail!("data is {}, and {} is not a directory", data.display(), there.display());
    }
    access(there, Access::WRITE_OK | Access::EXEC_OK)
        .with_context(|| format!("data is {}, and {} cannot be written to", data.display(), there.display()))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// A daemon can listen only on an address of this machine, and can keep its data only in a directory. The directory
    /// may not exist yet, and the check does not create it.
    #[test]
    fn places_are_checked() {
        check_listen("127.0.0.1:1").expect("loopback");
        // An address reserved for documentation by RFC 5737.
        let error = check_listen("192.0.2.7:7201").expect_err("another machine's address");
        assert!(format!("{error:#}").contains("use an address of this machine"), "{error:#}");

        let directory = tempfile::tempdir().expect("a directory");
        let (file, data) = (directory.path().join("file"), directory.path().join("a/b"));
        fs::write(&file, "").expect("written");
        check_data(&data).expect("it can be made");
        assert!(!data.exists());
        for impossible in [&file, &file.join("data")] {
            let error = check_data(impossible).expect_err("below a file");
            assert!(error.to_string().contains("is not a directory"), "{error}");
        }
    }
}
