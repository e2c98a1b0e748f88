//! Finds out that no process listens on a UDP port. quinn only runs into its time limit there, because its socket is not
//! connected and so receives no ICMP messages.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use env::Lock;
use tokio::io::Interest;

/// Linux sends a peer about one ICMP message in this time (`icmp_ratelimit` in icmp(7)), so an answer has to last as long.
const KEPT_FOR: Duration = Duration::from_secs(1);

/// The ports that were closed a moment ago.
#[derive(Default)]
pub(super) struct ClosedPorts(Lock<BTreeMap<SocketAddr, Instant>>);

impl ClosedPorts {
    /// Returns true if the machine says that the port is closed. For an open port, this usually waits for ever.
    pub(super) async fn has(&self, address: SocketAddr) -> io::Result<bool> {
        self.0.lock().retain(|_, found| found.elapsed() < KEPT_FOR);
        if self.0.lock().contains_key(&address) {
            return Ok(true);
        }
        let is_closed = probe(address).await?;
        self.0.lock().extend(is_closed.then(|| (address, Instant::now())));
        Ok(is_closed)
    }
}

/// Sends one byte, which a QUIC server ignores, and waits for an error.
async fn probe(address: SocketAddr) -> io::Result<bool> {
    let any =
        if address.is_ipv4() { IpAddr::from(Ipv4Addr::UNSPECIFIED) } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.set_nonblocking(true)?;
    socket.connect(address)?;
    socket.send(&[0])?;
    let socket = tokio::net::UdpSocket::from_std(socket)?;
    socket.ready(Interest::READABLE | Interest::ERROR).await?;
    Ok(socket.take_error()?.is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused))
}
