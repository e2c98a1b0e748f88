//! Makes a connection: over TCP if the peer offers it, and otherwise over QUIC.
//!
//! Any failure of TCP leads to an attempt with QUIC, whose error is the one that is reported. Both transports verify the same
//! certificates, so forcing one of them gains an attacker nothing.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use env::{Expect, NetError};
use proto::Role;
use quinn::Endpoint;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tracing::debug;

use super::closed_ports::ClosedPorts;
use super::connection::OsConnection;
use super::error::{self, CODE_REFUSED};
use super::security::Security;
use super::transport::Side;
use super::{listener, tcp};
use crate::certificate;

/// QUIC is tried as well when TCP has no result after this time, as behind a firewall that drops its packets.
const TCP_HEAD_START: Duration = Duration::from_millis(100);

/// One attempt to connect.
pub(super) struct Dial<'a> {
    /// The address as the caller named it, for errors.
    pub(super) address: &'a str,
    pub(super) resolved: SocketAddr,
    pub(super) expect: &'a Expect,
    pub(super) security: Security,
    pub(super) endpoint: &'a Endpoint,
    pub(super) closed_ports: &'a ClosedPorts,
    pub(super) stopping: watch::Receiver<bool>,
}

impl Dial<'_> {
    /// Connects over the better transport that works.
    pub(super) async fn best(&self) -> Result<OsConnection, NetError> {
        let began = Instant::now();
        let first = self.first().await?;
        // QUIC repeats its first packet, and so it also reaches a peer that has started since TCP failed.
        if !first.is_tcp()
            && began.elapsed() > 2 * TCP_HEAD_START
            && let Ok(Ok(second)) = timeout(TCP_HEAD_START, self.over_tcp()).await
        {
            return Ok(second);
        }
        Ok(first)
    }

    async fn first(&self) -> Result<OsConnection, NetError> {
        let mut over_tcp = pin!(self.over_tcp());
        let failure = match timeout(TCP_HEAD_START, &mut over_tcp).await {
            Ok(Ok(connection)) => return Ok(connection),
            Ok(Err(failure)) => failure,
            Err(_) => {
                return tokio::select! {
                    biased;
                    Ok(connection) = over_tcp => Ok(connection),
                    connected = self.over_quic() => connected,
                };
            }
        };
        debug!(address = self.address, error = %failure, "no connection over TCP");
        // Shards have other places, so a caller is better off when it learns at once that a storage node does not run. For a
        // metadata server that is about to start, it is better to wait.
        let may_be_gone =
            failure.kind() == io::ErrorKind::ConnectionRefused && self.expect.role() == Role::Node;
        tokio::select! {
            biased;
            Ok(true) = self.closed_ports.has(self.resolved), if may_be_gone => Err(self.unreachable("no process listens there")),
            connected = self.over_quic() => connected,
        }
    }

    pub(super) async fn over_quic(&self) -> Result<OsConnection, NetError> {
        let Self { address, expect, .. } = *self;
        let name = certificate::server_name(expect.role());
        let connecting = self.endpoint.connect_with(self.security.client.clone(), self.resolved, name);
        let connecting = connecting.map_err(|error| self.unreachable(&error.to_string()))?;
        let connection = connecting.await.map_err(|e| expected(error::connecting(address, &e), expect))?;
        let untrusted = |reason: String| {
            connection.close(CODE_REFUSED, reason.as_bytes());
            NetError::Untrusted { address: address.to_owned(), reason }
        };
        let peer = listener::identify(&connection).map_err(untrusted)?;
        if !expect.accepts(&peer.certificate.identity) {
            return Err(untrusted(format!("{} is there, not {expect}", peer.certificate.identity)));
        }
        listener::await_welcome(&connection).await.map_err(|e| error::connecting(address, &e))?;
        Ok(OsConnection::over_quic(connection, peer))
    }

    async fn over_tcp(&self) -> io::Result<OsConnection> {
        let name = certificate::server_name(self.expect.role());
        let socket = tcp::Socket::connect(self.resolved).await?;
        let socket = socket.secure_client(self.security.tls_client.clone(), name).await?;
        let peer = socket.peer().map_err(io::Error::other)?;
        if !self.expect.accepts(&peer.certificate.identity) {
            return Err(io::Error::other(format!("{} is there", peer.certificate.identity)));
        }
        let connection = tcp::Connection::start(socket, Side::Client, self.stopping.clone());
        Ok(OsConnection::over_tcp(connection, peer, self.resolved))
    }

    fn unreachable(&self, reason: &str) -> NetError {
        NetError::Unreachable { address: self.address.to_owned(), reason: reason.to_owned() }
    }
}

/// Adds the expected peer to the error for a wrong certificate.
fn expected(error: NetError, expect: &Expect) -> NetError {
    match error {
        NetError::Untrusted { address, reason } => {
            NetError::Untrusted { address, reason: format!("{expect} was expected: {reason}") }
        }
        other => other,
    }
}
