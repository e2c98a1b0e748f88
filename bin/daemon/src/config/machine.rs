//! Compares a configuration with the machine, for `cadoled config check` and `cadole-s3 --check`.
//!
//! These checks find the values with which a daemon would not start, or would start and not work. Each error names the key.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs, UdpSocket};
use std::path::Path;

use anyhow::{Context, anyhow, bail, ensure};
use os::CredentialPaths;
use os::http::Server;
use rustix::fs::{Access, access};
use tracing::level_filters::LevelFilter;

use super::{Log, Monitor};

/// Checks the log filter.
///
/// # Errors
///
/// When it is invalid, or has a word such as `warning`, which the filter would take for a module, and so log nothing else.
pub fn check_log(log: &Log) -> anyhow::Result<()> {
    crate::logging::filter(log)?;
    let is_clear = |part: &str| part.contains(['=', ':', '[']) || part.trim().parse::<LevelFilter>().is_ok();
    ensure!(
        log.level.split(',').next() != Some("") && log.level.split(',').all(is_clear),
        "log.level {:?} is not a valid filter: use error, warn, info or debug, and MODULE=LEVEL for a module",
        log.level
    );
    Ok(())
}

fn resolved(address: &str) -> Vec<SocketAddr> {
    address.to_socket_addrs().map(Iterator::collect).unwrap_or_default()
}

/// Whether only this machine can reach the address.
pub fn is_loopback(listen: &str) -> bool {
    resolved(listen).iter().all(|address| address.ip().is_loopback())
}

/// Checks that a daemon on this machine can listen on the address. A port in use is accepted, because the daemon may be
/// running.
///
/// # Errors
///
/// When the address is not one of this machine.
pub fn check_listen(listen: &str) -> anyhow::Result<()> {
    let addresses = listen.to_socket_addrs().with_context(|| format!("cannot listen on {listen}"))?;
    let mut outcome = Err(io::Error::other("the name has no address"));
    for mut address in addresses {
        address.set_port(0);
        outcome = outcome.or_else(|_| UdpSocket::bind(address).map(drop));
    }
    outcome.with_context(|| format!("cannot listen on {listen}: use an address of this machine"))
}

/// Checks the key and the address on which a daemon listens, and its section `[monitor]`.
///
/// # Errors
///
/// When an address is not one of this machine, two keys have the same port, or the page's certificate cannot be used.
pub fn check_sockets(own: (&str, &str), monitor: &Monitor) -> anyhow::Result<()> {
    let others = [("monitor.metrics", &monitor.metrics), ("monitor.page", &monitor.page)];
    let others = others.into_iter().filter_map(|(key, listen)| Some((key, listen.as_deref()?)));
    let mut taken: Vec<(&str, SocketAddr)> = Vec::new();
    for (key, listen) in [own].into_iter().chain(others) {
        check_listen(listen).with_context(|| key.to_owned())?;
        let Some(address) = resolved(listen).into_iter().next().filter(|address| address.port() != 0) else {
            continue;
        };
        let covers = |a: SocketAddr, b: SocketAddr| {
            a.ip() == b.ip() || a.ip().is_unspecified() && (a.is_ipv6() || b.is_ipv4())
        };
        let collides = |other: SocketAddr| {
            other.port() == address.port() && (covers(other, address) || covers(address, other))
        };
        if let Some((other, _)) = taken.iter().find(|(_, other)| collides(*other)) {
            bail!("{other} and {key} both have the port {}: give each its own", address.port());
        }
        taken.push((key, address));
    }
    match (&monitor.page_certificate, &monitor.page_key) {
        (Some(certificate), Some(key)) => {
            check_https(("monitor.page_certificate", certificate), ("monitor.page_key", key))
        }
        _ => Ok(()),
    }
}

/// Checks the certificate and the private key of an HTTPS server. Each path comes with its key in the configuration.
///
/// # Errors
///
/// When a file cannot be read, or the two do not fit together.
pub fn check_https(certificate: (&str, &Path), key: (&str, &Path)) -> anyhow::Result<()> {
    let files = Some((certificate.1.to_owned(), key.1.to_owned()));
    let bind = || anyhow::Ok(crate::runtime()?.block_on(Server::bind("127.0.0.1:0", files)).map(drop)?);
    // The caller may be inside a runtime.
    let bound =
        std::thread::scope(|scope| scope.spawn(bind).join()).map_err(|_| anyhow!("the check has crashed"))?;
    bound.with_context(|| format!("{} and {}", certificate.0, key.0))
}

/// Checks an address to which others connect.
///
/// # Errors
///
/// When it is malformed, a wildcard, or has the port 0.
pub fn check_peer(key: &str, address: &str) -> anyhow::Result<()> {
    super::check_address(key, address)?;
    let is_any = address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified());
    ensure!(
        !is_any && !address.ends_with(":0"),
        "{key} has {address}, to which no other machine can connect: name a host and its port"
    );
    Ok(())
}

/// Checks that a daemon with an `authority` can renew its certificate.
///
/// # Errors
///
/// When the address is wrong, or the directory of the certificate is not writable.
pub fn check_authority(key: &str, authority: Option<&str>, tls: &CredentialPaths) -> anyhow::Result<()> {
    let Some(authority) = authority else { return Ok(()) };
    check_peer(key, authority)?;
    check_directory(
        &format!("{key} renews tls.certificate, whose directory"),
        tls.certificate.parent().unwrap_or(Path::new(".")),
    )
}

/// Checks that the directory can be created or written to.
///
/// # Errors
///
/// When a file is in the way, or this user lacks the right.
pub fn check_directory(key: &str, path: &Path) -> anyhow::Result<()> {
    let is_meant = path.exists() || path.iter().all(|part| part != "~");
    ensure!(is_meant, "{key} is {}, but only a shell expands ~: write the whole path", path.display());
    let there = path.ancestors().find(|path| path.symlink_metadata().is_ok()).unwrap_or(Path::new("."));
    ensure!(there.is_dir(), "{key} is {}, and {} is not a directory", path.display(), there.display());
    access(there, Access::WRITE_OK | Access::EXEC_OK)
        .with_context(|| format!("{key} is {}, and {} cannot be written to", path.display(), there.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Values with which a daemon would not start, or not work, are refused with their key.
    #[test]
    fn mistakes_name_their_key() {
        let log = |level: &str| check_log(&Log { level: level.to_owned(), ..Log::default() });
        let metrics = |address: &str| Monitor { metrics: Some(address.to_owned()), ..Monitor::default() };
        let page = Monitor {
            page_certificate: Some("/dev/null".into()),
            page_key: Some("/".into()),
            ..Monitor::default()
        };
        let own = ("listen", "127.0.0.1:7101");
        for (outcome, part) in [
            (log("warning"), "log.level"),
            (log(""), "log.level"),
            (log(",s3s=off"), "log.level"),
            (check_directory("data", Path::new("/etc/~/data")), "only a shell"),
            // An address reserved for documentation by RFC 5737.
            (check_sockets(own, &metrics("192.0.2.7:7190")), "monitor.metrics: cannot listen"),
            (
                check_sockets(own, &metrics("0.0.0.0:7101")),
                "listen and monitor.metrics both have the port 7101",
            ),
            (check_sockets(own, &page), "monitor.page_certificate and monitor.page_key: /dev/null"),
            (check_peer("metas", "0.0.0.0:7101"), "metas has"),
            (check_peer("metas", "m1:0"), "metas has"),
            (
                check_directory("data", Path::new("/dev/null/data")),
                "data is /dev/null/data, and /dev/null is not a directory",
            ),
        ] {
            let error = format!("{:#}", outcome.expect_err(part));
            assert!(error.contains(part), "{error}");
        }
        log("WARN,meta=debug").expect("a level and a module");
        check_sockets(own, &metrics("127.0.0.2:7101")).expect("another address");
        check_directory("data", &std::env::temp_dir().join("not/yet/there")).expect("it can be made");
    }
}
