//! Finds ports on which daemons on this machine can listen.
//!
//! Between the choice of a port and the start of its daemon, another process may take the port. The system assigns
//! ports from its ephemeral range to sockets that do not request a specific one, as every client does. Free ports are
//! therefore chosen below that range. Other clusters choose there, too, so a process reserves each port that it has chosen.

use std::fs;
use std::net::{TcpListener, UdpSocket};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, bail};
use env::Rng;
use os::rng::OsRng;

/// A port is not chosen while a TCP listener has it at this address. The listener does not disturb a daemon on 127.0.0.1.
pub const RESERVATIONS: &str = "127.0.0.2";
/// The lowest port that is chosen automatically.
const LOWEST: u16 = 10_000;
/// The default start of the ephemeral range on Linux.
const RANGE_BEGINS: u16 = 32_768;

/// The reservations of this process. They last until its end, so they also keep the port of a daemon that is restarted.
static RESERVED: Mutex<Vec<TcpListener>> = Mutex::new(Vec::new());

/// Returns ports for `count` daemons: consecutive ports from `base` or, if `base` is 0, any free ones.
///
/// # Errors
///
/// When one of the consecutive ports is in use, or too few are free.
pub fn free(base: u16, count: u32) -> anyhow::Result<Vec<u16>> {
    if base == 0 { any(count) } else { row(base, count) }
}

/// Returns a loopback address whose port is free.
///
/// # Errors
///
/// When no port is free.
pub fn free_address() -> anyhow::Result<String> {
    Ok(format!("127.0.0.1:{}", any(1)?.first().context("no port is free")?))
}

/// Keeps each port open until all are found, so that none is chosen twice.
fn row(base: u16, count: u32) -> anyhow::Result<Vec<u16>> {
    let mut held = Vec::new();
    for i in 0..count {
        let port = u16::try_from(i).ok().and_then(|i| base.checked_add(i));
        let port = port.with_context(|| {
            format!("{count} ports starting at {base} would exceed 65535: choose a lower --base-port")
        })?;
        held.push(hold(port).with_context(|| {
            format!("port {port} is in use: choose another with --base-port, or 0 for any free ports")
        })?);
    }
    held.iter().map(|socket| Ok(socket.local_addr()?.port())).collect()
}

fn any(count: u32) -> anyhow::Result<Vec<u16>> {
    let range = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
    let begins = range.split_whitespace().next().and_then(|port| port.parse().ok()).unwrap_or(RANGE_BEGINS);
    // If the ephemeral range begins this low, ports from within it must do.
    let above = if begins > LOWEST + 1_000 { begins } else { RANGE_BEGINS };
    let wanted = usize::try_from(count)?;
    // The search begins at a random port, so that two clusters created at the same time choose different ports.
    let begin = LOWEST + u16::try_from(OsRng::new().below(u64::from(above - LOWEST)))?;
    let candidates = (begin..above).chain(LOWEST..begin);
    let ports: Vec<u16> = candidates.filter(|port| reserve(*port).is_ok()).take(wanted).collect();
    if ports.len() < wanted {
        bail!("only {} of {wanted} ports are free between {LOWEST} and {above}", ports.len());
    }
    Ok(ports)
}

/// Reserves a port, unless it is reserved or in use.
fn reserve(port: u16) -> std::io::Result<()> {
    // The reservation comes first, because the two probes would keep a daemon of another cluster from starting.
    let reservation = TcpListener::bind((RESERVATIONS, port))?;
    TcpListener::bind(("127.0.0.1", port))?;
    hold(port)?;
    RESERVED.lock().unwrap_or_else(PoisonError::into_inner).push(reservation);
    Ok(())
}

fn hold(port: u16) -> std::io::Result<UdpSocket> {
    UdpSocket::bind(("127.0.0.1", port))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Free ports are distinct, unused, and outside the ephemeral range.
    #[test]
    fn free_ports_are_nobodys() {
        let taken = hold(any(1).unwrap()[0]).unwrap();
        let mut ports = free(0, 50).unwrap();
        assert!(!ports.contains(&taken.local_addr().unwrap().port()));
        let unnamed = hold(0).unwrap().local_addr().unwrap().port();
        assert!(ports.iter().all(|port| (LOWEST..unnamed.max(RANGE_BEGINS)).contains(port)), "{ports:?}");
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 50);
    }

    /// A chosen port is not chosen again while its daemon has not started yet.
    #[test]
    fn a_chosen_port_is_reserved() {
        let port = any(1).unwrap()[0];
        assert!(reserve(port).is_err());
        TcpListener::bind(("127.0.0.1", port)).unwrap();
    }

    /// Consecutive ports are refused if one is in use or beyond the last port. The error suggests a solution.
    #[test]
    fn rows_are_whole() {
        let taken = hold(any(1).unwrap()[0]).unwrap();
        let port = taken.local_addr().unwrap().port();
        let error = free(port, 1).unwrap_err().to_string();
        assert!(error.contains(&port.to_string()) && error.contains("--base-port"), "{error}");
        assert!(free(65_530, 7).is_err());
    }
}
