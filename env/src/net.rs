//! The network: connections between hosts with certificates, and streams on these connections.

use std::fmt;
use std::future::Future;

use bytes::Bytes;
use proto::{Confinement, Identity, InvalidInput, Role, Serial, Timestamp, wire};

/// The network as this host sees it, under its own certificate.
///
/// # Contract
///
/// - Both sides have proven their identity before either side sees a connection. A peer that cannot prove its
///   identity is refused and logged, and the listener continues.
/// - The bytes of a stream arrive completely, in order and unchanged, or the stream fails. Streams of one
///   connection are independent.
pub trait Net: Clone + Send + Sync + 'static {
    /// The listener for connections from peers.
    type Listener: Listener<Connection = Self::Connection>;
    /// A connection.
    type Connection: Connection;

    /// Connects to `address` (`host:port`). Dropping the future cancels the attempt.
    ///
    /// # Errors
    ///
    /// When no peer answers within a few seconds, or the peer is not the expected one.
    fn connect(
        &self,
        address: &str,
        expect: &Expect,
    ) -> impl Future<Output = Result<Self::Connection, NetError>> + Send;

    /// Listens on `address` (`host:port`). With port 0, the system chooses a free port.
    ///
    /// # Errors
    ///
    /// When the address does not belong to this host, or is in use.
    fn listen(&self, address: &str) -> impl Future<Output = Result<Self::Listener, NetError>> + Send;

    /// Signs `message` with the key of this host's certificate.
    ///
    /// # Errors
    ///
    /// When the key cannot sign.
    fn sign(&self, message: &[u8]) -> Result<wire::Signature, InvalidInput>;

    /// Checks that the holder whom `signature` names has signed `message`, with a certificate of the cluster's authority.
    /// The result does not depend on the time. The caller decides whether the certificate is expired or revoked.
    ///
    /// # Errors
    ///
    /// When any part of the signature is not genuine.
    fn verify(&self, message: &[u8], signature: &wire::Signature) -> Result<(), InvalidInput>;

    /// The time until which this host's certificate is valid. Afterwards, peers refuse new connections. This
    /// time changes when the certificate is renewed. None where certificates have no end.
    fn certificate_end(&self) -> Option<Timestamp> {
        None
    }

    /// The number of times that this host's certificate was replaced.
    fn renewals(&self) -> u64 {
        0
    }

    /// Looks for a new certificate, because a peer has refused the present one. New connections use it.
    fn look_for_certificate(&self) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }
}

/// Accepts connections from peers. When the listener is dropped, new connections are refused, and accepted
/// connections continue.
pub trait Listener: Send + 'static {
    /// A connection.
    type Connection: Connection;

    /// The next connection whose peer has proven its identity; none when the host is stopping.
    fn accept(&mut self) -> impl Future<Output = Option<Self::Connection>> + Send;

    /// The address (`host:port`) of the listener.
    fn address(&self) -> String;
}

/// A connection. All clones refer to the same connection. It closes when all clones and streams are gone.
pub trait Connection: Clone + Send + Sync + 'static {
    /// The half of a stream that this side writes.
    type Send: SendStream;
    /// The half of a stream that the peer writes.
    type Recv: RecvStream;

    /// The identity of the peer.
    fn peer(&self) -> &Identity;

    /// The serial number of the peer's certificate.
    fn peer_serial(&self) -> &Serial;

    /// The time until which the peer's certificate is valid. None where certificates have no end.
    fn peer_certificate_end(&self) -> Option<Timestamp> {
        None
    }

    /// The limits in the peer's certificate, if it opens only a part of its tenant.
    fn peer_confinement(&self) -> Option<&Confinement> {
        None
    }

    /// The address of the peer, for logs.
    fn peer_address(&self) -> String;

    /// Opens a stream; waits while the peer allows no more streams. The peer sees the stream when its first
    /// bytes arrive.
    ///
    /// # Errors
    ///
    /// When the connection is lost.
    fn open(&self) -> impl Future<Output = Result<(Self::Send, Self::Recv), NetError>> + Send;

    /// The next stream that the peer opens.
    ///
    /// # Errors
    ///
    /// When the connection is lost or closed.
    fn accept(&self) -> impl Future<Output = Result<(Self::Send, Self::Recv), NetError>> + Send;

    /// Closes the connection and fails its streams, on both sides.
    fn close(&self, reason: &str);

    /// True when the connection is known to be lost or closed.
    fn is_closed(&self) -> bool;

    /// True when this host has made the connection with a certificate that it has replaced since. The connection still works,
    /// but the peer may have revoked that certificate, so further requests belong on a new connection.
    fn is_outdated(&self) -> bool {
        false
    }
}

/// The half of a stream that this side writes. Dropping it before [`finish`](SendStream::finish) resets the
/// stream: the peer sees an error, never a short message.
pub trait SendStream: Send + 'static {
    /// Writes all of `bytes`; waits while the peer does not read. A successful write does not prove that the
    /// bytes have arrived.
    ///
    /// # Errors
    ///
    /// When the peer stopped reading or the connection is lost.
    fn write(&mut self, bytes: Bytes) -> impl Future<Output = Result<(), NetError>> + Send;

    /// Ends the stream: the peer sees its end after the last byte.
    ///
    /// # Errors
    ///
    /// When the stream has failed already.
    fn finish(&mut self) -> Result<(), NetError>;
}

/// The half of a stream that this side reads. Dropping it tells the peer to stop writing.
pub trait RecvStream: Send + 'static {
    /// Returns the next bytes, at least one and at most `max_bytes`, and `None` at the end of the stream.
    /// Dropping the future loses nothing.
    ///
    /// # Errors
    ///
    /// When the peer reset the stream or the connection is lost.
    fn read(&mut self, max_bytes: usize) -> impl Future<Output = Result<Option<Bytes>, NetError>> + Send;
}

/// The peer that a caller expects.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Expect {
    /// Any peer with this role.
    Role(Role),
    /// Only the peer with this identity.
    Exactly(Identity),
}

impl Expect {
    /// The role of the expected peer.
    pub fn role(&self) -> Role {
        match self {
            Self::Role(role) => *role,
            Self::Exactly(identity) => identity.role(),
        }
    }

    /// Returns true if `peer` is the expected peer.
    pub fn accepts(&self, peer: &Identity) -> bool {
        match self {
            Self::Role(role) => peer.role() == *role,
            Self::Exactly(identity) => peer == identity,
        }
    }
}

impl fmt::Display for Expect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Role(Role::Meta) => f.write_str("a metadata server"),
            Self::Role(Role::Node) => f.write_str("a storage node"),
            Self::Role(Role::Tenant) => f.write_str("a tenant"),
            Self::Role(Role::Operator) => f.write_str("an operator"),
            Self::Exactly(identity) => identity.fmt(f),
        }
    }
}

/// The network failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NetError {
    /// No connection was established. Nothing was sent.
    #[error("cannot reach {address}: {reason}")]
    Unreachable {
        /// The address of the peer.
        address: String,
        /// The reason.
        reason: String,
    },
    /// The peer is the wrong one, or it does not trust this host.
    #[error("{address} was refused or refuses us: {reason}")]
    Untrusted {
        /// The address of the peer.
        address: String,
        /// The reason.
        reason: String,
    },
    /// The connection was lost. Bytes that were sent may have arrived.
    #[error("the connection was lost: {0}")]
    Lost(String),
    /// The peer reset this stream or stopped reading it.
    #[error("the peer gave up the stream")]
    Reset,
    /// The address cannot be used.
    #[error("cannot listen on {address}: {reason}")]
    CannotListen {
        /// The configured address.
        address: String,
        /// The reason.
        reason: String,
    },
}
