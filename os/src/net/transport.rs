//! The settings of QUIC, and its sockets. The receive windows and the limit of streams are also part of the protocol over TCP,
//! whose peers do not announce them.
//!
//! One peer can make this process keep [`RECEIVE_WINDOW_BYTES`] that the peer sent and this process has not read, and
//! [`SEND_WINDOW_BYTES`] that the peer has not acknowledged. One stream has a small part of the receive window, so
//! that many stalled streams leave room for those that are read.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use env::Rng;
use quinn::{
    ConnectionId, ConnectionIdGenerator, EndpointConfig, IdleTimeout, MtuDiscoveryConfig, TransportConfig,
    VarInt,
};
use ring::hmac;
use socket2::SockRef;
use tracing::{info, warn};

use crate::rng::OsRng;

/// Bytes of a connection's id: enough to make the id impossible to guess.
const CONNECTION_ID_BYTES: usize = 8;
/// Bytes of the largest datagram. Above 6 550 bytes, a segmentation-offload batch of ten would exceed what UDP
/// carries, and the kernel drops it silently.
const DATAGRAM_BYTES_MAX: u16 = 6500;
/// The buffer size that is requested for each socket. With the default size, bursts are lost, and MTU discovery sees
/// black holes.
const SOCKET_BUFFER_BYTES: usize = 4 << 20;

/// The receive window of one connection.
pub(super) const RECEIVE_WINDOW_BYTES: u32 = 16 << 20;
/// The receive window of one stream.
///
/// A shard of 1 MiB and its header arrive without waiting for more credit.
pub(super) const STREAM_RECEIVE_WINDOW_BYTES: u32 = (1 << 20) + (64 << 10);
/// The send window of one connection.
const SEND_WINDOW_BYTES: u64 = 16 << 20;
/// The most streams that a peer may have open.
pub(super) const STREAMS_MAX: u32 = 256;

/// Time between two keep-alive packets. Over QUIC, the side that connected sends them, and their acknowledgements keep the
/// connection alive on both sides.
pub(super) const KEEP_ALIVE: Duration = Duration::from_secs(1);
/// A connection is lost after this time without any packet of the peer.
pub(super) const IDLE_TIMEOUT_MS: u32 = 5_000;
/// The assumed round-trip time before the first measurement. The first packet of a handshake is repeated after three
/// times this duration.
const INITIAL_RTT: Duration = Duration::from_millis(100);

/// The most handshakes that wait to be processed.
pub(super) const INCOMING_MAX: usize = 4096;
/// The most bytes that are kept for all waiting handshakes together.
pub(super) const INCOMING_BYTES_MAX: u64 = 16 << 20;

/// The side of a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    /// The side that connects.
    Client,
    /// The side that listens.
    Server,
}

pub(super) fn config(side: Side) -> TransportConfig {
    let mut mtu = MtuDiscoveryConfig::default();
    mtu.upper_bound(DATAGRAM_BYTES_MAX);
    let mut config = TransportConfig::default();
    // The one unidirectional stream that a listener opens: see `listener::welcome`.
    let uni_streams = VarInt::from_u32(u32::from(side == Side::Client));
    config
        .mtu_discovery_config(Some(mtu))
        .receive_window(VarInt::from_u32(RECEIVE_WINDOW_BYTES))
        .stream_receive_window(VarInt::from_u32(STREAM_RECEIVE_WINDOW_BYTES))
        .send_window(SEND_WINDOW_BYTES)
        .max_concurrent_bidi_streams(VarInt::from_u32(STREAMS_MAX))
        .max_concurrent_uni_streams(uni_streams)
        .datagram_receive_buffer_size(None)
        .keep_alive_interval((side == Side::Client).then_some(KEEP_ALIVE))
        .max_idle_timeout(Some(IdleTimeout::from(VarInt::from_u32(IDLE_TIMEOUT_MS))))
        .initial_rtt(INITIAL_RTT);
    config
}

/// The settings of a socket. With `resets`, a listener can answer the peers of its predecessor: see [`reset_key`].
///
/// # Errors
///
/// When the datagram size is out of QUIC's range.
pub(super) fn endpoint_config(resets: Option<hmac::Key>) -> io::Result<EndpointConfig> {
    let mut config = EndpointConfig::default();
    config.max_udp_payload_size(DATAGRAM_BYTES_MAX).map_err(io::Error::other)?;
    if let Some(key) = resets {
        config.reset_key(Arc::new(key)).cid_generator(|| Box::new(PlainIds));
    }
    Ok(config)
}

/// The key with which a listener makes its stateless resets (RFC 9000, section 10.3).
///
/// The key is the same after a restart. So a process that was killed and started again can tell the peers of its
/// predecessor that their connections are gone, and these peers need not wait for the idle timeout.
///
/// The key follows from the host's secret and from the address, so that no other socket of this host can be made to
/// send the resets of this one.
pub(super) fn reset_key(secret: &[u8], address: SocketAddr) -> hmac::Key {
    let secret = hmac::Key::new(hmac::HMAC_SHA256, secret);
    let label = format!("cadole stateless reset 1 {address}");
    hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&secret, label.as_bytes()).as_ref())
}

/// Random connection ids without a mark of this process. quinn's own generator marks its ids, and would not answer
/// the ids of this process's predecessor.
struct PlainIds;

impl ConnectionIdGenerator for PlainIds {
    fn generate_cid(&mut self) -> ConnectionId {
        let mut id = [0; CONNECTION_ID_BYTES];
        OsRng::new().fill(&mut id);
        ConnectionId::new(&id)
    }

    fn cid_len(&self) -> usize {
        CONNECTION_ID_BYTES
    }

    fn cid_lifetime(&self) -> Option<Duration> {
        None
    }
}

/// # Errors
///
/// When the address is not this host's or is taken.
pub(super) fn socket(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind(address)?;
    enlarge(&socket);
    Ok(socket)
}

/// Asks for larger buffers, beyond the system's limit where this process is allowed to.
fn enlarge(socket: &UdpSocket) {
    let wanted = SOCKET_BUFFER_BYTES;
    ask_for_buffers(&SockRef::from(socket), wanted);
    #[cfg(target_os = "linux")]
    force_buffers(socket, wanted);
    let (receive_bytes, send_bytes) = granted_buffers(&SockRef::from(socket));
    if receive_bytes.min(send_bytes) < wanted {
        warn!(
            receive_bytes,
            send_bytes,
            wanted_bytes = wanted,
            "small socket buffers cost throughput: raise net.core.rmem_max and net.core.wmem_max"
        );
    } else {
        info!(receive_bytes, send_bytes, "socket buffers granted");
    }
}

/// Asks for buffers of `bytes` bytes. The system grants at most its limit, or refuses more than that.
/// [`granted_buffers`] returns the result.
fn ask_for_buffers(socket: &SockRef<'_>, bytes: usize) {
    let (mut receive_bytes, mut send_bytes) = (bytes, bytes);
    while receive_bytes > 0 && socket.set_recv_buffer_size(receive_bytes).is_err() {
        receive_bytes /= 2;
    }
    while send_bytes > 0 && socket.set_send_buffer_size(send_bytes).is_err() {
        send_bytes /= 2;
    }
}

/// Sets buffers beyond the system's limit. Without the privilege, nothing changes.
#[cfg(target_os = "linux")]
fn force_buffers(socket: &UdpSocket, bytes: usize) {
    use rustix::net::sockopt;
    let _ = sockopt::set_socket_recv_buffer_size_force(socket, bytes);
    let _ = sockopt::set_socket_send_buffer_size_force(socket, bytes);
}

/// Bytes of the receive buffer and of the send buffer.
fn granted_buffers(socket: &SockRef<'_>) -> (usize, usize) {
    // Linux doubles the requested size for its own bookkeeping, and returns the doubled value.
    let factor = if cfg!(target_os = "linux") { 2 } else { 1 };
    let granted = |bytes: io::Result<usize>| bytes.map_or(0, |bytes| bytes / factor);
    (granted(socket.recv_buffer_size()), granted(socket.send_buffer_size()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// On systems without Linux's privileged call, the buffers grow as far as the system allows.
    #[test]
    fn buffers_grow_without_privileges() {
        let socket = UdpSocket::bind((std::net::Ipv4Addr::LOCALHOST, 0)).unwrap();
        let socket = SockRef::from(&socket);
        ask_for_buffers(&socket, 4096);
        let (receive_before, send_before) = granted_buffers(&socket);
        ask_for_buffers(&socket, 64 << 10);
        let (receive_after, send_after) = granted_buffers(&socket);
        assert!(receive_before < receive_after && send_before < send_after, "{receive_after} {send_after}");
    }
}
