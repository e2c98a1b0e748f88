//! Sending requests to peers.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto::calls::Service;
use proto::limits::RUN_BYTES_MAX;
use proto::wire::request::Call;
use proto::wire::response;
use proto::{ErrorCode, Failure, Identity, Remedy, Request, calls, frame, wire};

use super::hello::{Local, Software};
use super::stream::{Origin, Payload, StreamError, read_header};
use crate::net::{Connection, Expect, NetError, SendStream};
use crate::{Clock, Elapsed, Env, Monotonic, Net, Rng, SharedLock};

/// Time limit for a connection and its greeting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of peers whose connections are kept.
const CONNECTIONS_MAX: usize = 8192;

type ConnectionOf<E> = <<E as Env>::Net as Net>::Connection;

/// The peer that receives a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    /// `host:port`.
    pub address: String,
    /// The peer that is expected at this address.
    pub expect: Expect,
}

/// An answer.
#[derive(Debug)]
pub struct Reply {
    /// The reply itself, never a failure.
    pub result: response::Result,
    /// The payload of the reply.
    pub payload: Bytes,
    /// Cluster time in milliseconds; 0 when the peer does not know it.
    pub cluster_time_ms: u64,
    /// A number that changes with the list of metadata servers; 0 when the peer does not know it.
    pub members_version: u64,
    /// The peer's software, as its greeting says.
    pub software: Arc<Software>,
    /// The peer, as its certificate says.
    pub peer: Identity,
}

impl Reply {
    /// The reply to a request of this kind, and its payload.
    ///
    /// # Errors
    ///
    /// When the reply does not fit the request, because the peer runs another version.
    pub fn of<R: Request>(self) -> Result<(R::Reply, Bytes), CallError> {
        let reply = R::reply(self.result).ok_or_else(|| {
            let text = format!("the answer to {} is not one that this version understands", R::NAME);
            Failure::new(ErrorCode::VersionMismatch, text)
        })?;
        Ok((reply, self.payload))
    }
}

/// A call ended without a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallError {
    /// The peer answered with a failure.
    Failed(Failure),
    /// The network failed. The request may have been carried out, unless the error says that nothing was sent.
    Net {
        /// The address of the peer.
        address: String,
        /// The error of the network.
        error: NetError,
    },
    /// No answer arrived in time. The request may have been carried out.
    TimedOut {
        /// The address of the peer.
        address: String,
        /// The name of the call.
        call: &'static str,
        /// The time limit.
        after: Duration,
    },
}

impl CallError {
    /// What the caller may do.
    pub fn remedy(&self) -> Remedy {
        match self {
            Self::Failed(failure) => failure.remedy(),
            Self::Net { error: NetError::Untrusted { .. } | NetError::CannotListen { .. }, .. } => {
                Remedy::AskOperator
            }
            Self::Net { .. } | Self::TimedOut { .. } => Remedy::Retry,
        }
    }

    /// The error code of the peer, if the peer gave one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Failed(failure) => Some(failure.code),
            Self::Net { .. } | Self::TimedOut { .. } => None,
        }
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed(failure) => failure.fmt(f),
            Self::Net { error: error @ NetError::Unreachable { .. }, .. }
            | Self::Net { error: error @ NetError::Untrusted { .. }, .. } => error.fmt(f),
            Self::Net { address, error } => write!(f, "{address}: {error}"),
            Self::TimedOut { address, call, after } => {
                write!(f, "{address} did not answer {call} within {} ms", after.as_millis())
            }
        }
    }
}

impl std::error::Error for CallError {}

impl From<Failure> for CallError {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

/// Sends requests to peers, and keeps a connection to each of them. All clones share the connections.
#[derive(Clone)]
pub struct Caller<E: Env> {
    env: E,
    local: Local,
    connections: Arc<SharedLock<BTreeMap<Target, Arc<Peer<E>>>>>,
    /// The access key for which a gateway makes these calls.
    access_key: Option<Arc<str>>,
}

struct Peer<E: Env> {
    connection: SharedLock<Option<Connected<E>>>,
    /// The last attempt to connect, if it failed, and its time. The lock is held during an attempt, and callers that waited
    /// for it get the same error. Otherwise each of them would try again, one after the other.
    failed: tokio::sync::Mutex<Option<(Monotonic, CallError)>>,
}

/// A connection, and the software at its other end.
struct Connected<E: Env> {
    connection: ConnectionOf<E>,
    software: Arc<Software>,
}

impl<E: Env> Clone for Connected<E> {
    fn clone(&self) -> Self {
        Self { connection: self.connection.clone(), software: self.software.clone() }
    }
}

impl<E: Env> Default for Peer<E> {
    fn default() -> Self {
        Self { connection: SharedLock::default(), failed: tokio::sync::Mutex::default() }
    }
}

impl<E: Env> Peer<E> {
    /// An outdated connection is not closed here. It ends with the last request that uses it.
    fn usable_connection(&self) -> Option<Connected<E>> {
        let known = self.connection.read().clone();
        known.filter(|known| !known.connection.is_closed() && !known.connection.is_outdated())
    }
}

impl<E: Env> Caller<E> {
    /// Creates a caller without connections.
    pub fn new(env: E, local: Local) -> Self {
        Self { env, local, connections: Arc::default(), access_key: None }
    }

    /// A caller with the same connections, whose requests to the metadata service name this access key.
    pub(super) fn acting_for(&self, access_key: &str) -> Self {
        Self { access_key: Some(access_key.into()), ..self.clone() }
    }

    /// The host that sends the requests.
    pub fn env(&self) -> &E {
        &self.env
    }

    /// The facts about this process that each greeting contains.
    pub fn local(&self) -> &Local {
        &self.local
    }

    /// Sends one request with its payload, and waits for the reply. The request is never repeated, because only
    /// the caller of this method knows whether that is safe.
    ///
    /// If the future is dropped, the stream is reset, but the request may still be carried out.
    ///
    /// # Errors
    ///
    /// See [`CallError`].
    pub async fn call(
        &self,
        target: &Target,
        call: Call,
        payload: Vec<Bytes>,
        timeout: Duration,
    ) -> Result<Reply, CallError> {
        let name = calls::rule(&call).name;
        match self.env.clock().timeout(timeout, self.exchange(target, call, payload, timeout)).await {
            Ok(reply) => reply,
            Err(Elapsed) => {
                Err(CallError::TimedOut { address: target.address.clone(), call: name, after: timeout })
            }
        }
    }

    /// Sends one request without payload, as [`call`](Self::call) does, and waits for its reply.
    ///
    /// # Errors
    ///
    /// See [`CallError`].
    pub async fn ask<R: Request>(
        &self,
        target: &Target,
        request: R,
        timeout: Duration,
    ) -> Result<R::Reply, CallError> {
        Ok(self.call(target, request.into_call(), Vec::new(), timeout).await?.of::<R>()?.0)
    }

    /// Sends one request whose payload is produced while it is sent. The length of the payload is not
    /// announced. `next` returns the pieces.
    ///
    /// # Errors
    ///
    /// See [`CallError`]; also the errors of `next`.
    pub async fn call_streaming<F>(
        &self,
        target: &Target,
        call: Call,
        timeout: Duration,
        mut next: F,
    ) -> Result<Reply, CallError>
    where
        F: FnMut() -> Result<Option<Bytes>, Failure> + Send,
    {
        let name = calls::rule(&call).name;
        let work = async {
            let connected = self.trusted_connection(target).await?;
            let lost = |error| CallError::Net { address: target.address.clone(), error };
            let (mut send, recv) = connected.connection.open().await.map_err(lost)?;
            let mut sent = send.write(self.header(call, 0, timeout)?).await;
            while sent.is_ok() {
                sent = match next()? {
                    Some(piece) => send.write(piece).await,
                    None => break,
                };
            }
            let sent = sent.and_then(|()| send.finish());
            self.answer(target, connected, recv, sent).await
        };
        match self.env.clock().timeout(timeout, work).await {
            Ok(reply) => reply,
            Err(Elapsed) => {
                Err(CallError::TimedOut { address: target.address.clone(), call: name, after: timeout })
            }
        }
    }

    async fn exchange(
        &self,
        target: &Target,
        call: Call,
        payload: Vec<Bytes>,
        timeout: Duration,
    ) -> Result<Reply, CallError> {
        let payload_bytes = payload.iter().map(|bytes| bytes.len() as u64).sum();
        let header = self.header(call, payload_bytes, timeout)?;
        let connected = self.trusted_connection(target).await?;
        let lost = |error| CallError::Net { address: target.address.clone(), error };
        let (mut send, recv) = connected.connection.open().await.map_err(lost)?;
        let sending = async {
            send.write(header).await?;
            for bytes in payload {
                send.write(bytes).await?;
            }
            send.finish()
        };
        let sent = sending.await;
        self.answer(target, connected, recv, sent).await
    }

    /// Waits for the answer. A peer that refuses a request early stops reading. In this case, the answer of the
    /// peer says more than the failed write.
    async fn answer(
        &self,
        target: &Target,
        connected: Connected<E>,
        recv: <ConnectionOf<E> as Connection>::Recv,
        sent: Result<(), NetError>,
    ) -> Result<Reply, CallError> {
        match self.receive(target, connected, recv).await {
            Ok(reply) => Ok(reply),
            Err(failed @ CallError::Failed(_)) => Err(failed),
            Err(other) => match sent {
                Ok(()) => Err(other),
                Err(error) => Err(CallError::Net { address: target.address.clone(), error }),
            },
        }
    }

    fn header(&self, call: Call, payload_bytes: u64, timeout: Duration) -> Result<Bytes, Failure> {
        let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        let timeout_ms = timeout_ms.clamp(1, calls::timeout_ms_max(&call));
        let access_key = self.access_key.as_deref().filter(|_| calls::rule(&call).service == Service::Meta);
        let (access_key, trace_id) =
            (access_key.unwrap_or_default().to_owned(), self.env.rng().guessable_u64());
        let request = wire::Request { timeout_ms, trace_id, payload_bytes, access_key, call: Some(call) };
        Ok(frame::encode(&request)?)
    }

    async fn receive(
        &self,
        target: &Target,
        connected: Connected<E>,
        mut recv: <ConnectionOf<E> as Connection>::Recv,
    ) -> Result<Reply, CallError> {
        let broken = |error| match error {
            StreamError::Net(error) => CallError::Net { address: target.address.clone(), error },
            StreamError::Invalid(failure) => {
                CallError::Net { address: target.address.clone(), error: NetError::Lost(failure.message) }
            }
        };
        let response: wire::Response = read_header(&mut recv).await.map_err(broken)?;
        let wire::Response { cluster_time_ms, members_version, .. } = response;
        match response.result {
            Some(response::Result::Failure(failure)) => Err(Failure::from_wire(failure).into()),
            Some(_) if response.payload_bytes > RUN_BYTES_MAX as u64 => {
                Err(Failure::new(ErrorCode::TooLarge, "the reply's payload is over the limit").into())
            }
            Some(result) => {
                let payload = Payload::new(recv, response.payload_bytes, Origin::default())
                    .collect()
                    .await
                    .map_err(|failure| CallError::Net {
                    address: target.address.clone(),
                    error: NetError::Lost(failure.message),
                })?;
                let (peer, software) = (connected.connection.peer().clone(), connected.software);
                Ok(Reply { result, payload, cluster_time_ms, members_version, software, peer })
            }
            None => Err(Failure::new(
                ErrorCode::VersionMismatch,
                format!("{} gave an answer that this version does not know", target.address),
            )
            .into()),
        }
    }

    async fn trusted_connection(&self, target: &Target) -> Result<Connected<E>, CallError> {
        let connected = self.connection(target).await?;
        let serial = connected.connection.peer_serial();
        if !self.local.trust().refuses(&connected.connection) {
            return Ok(connected);
        }
        let (address, reason) = (target.address.clone(), format!("certificate {serial} is revoked"));
        connected.connection.close(&reason);
        Err(CallError::Net { address: address.clone(), error: NetError::Untrusted { address, reason } })
    }

    async fn connection(&self, target: &Target) -> Result<Connected<E>, CallError> {
        let peer = self.peer(target);
        let connected = match peer.usable_connection() {
            Some(known) => known,
            // The future of a handshake is large, and would be part of every call.
            None => Box::pin(self.reconnect(target, &peer)).await?,
        };
        // The cluster may have reached another level since the greeting.
        self.local.accept(&connected.software, target.expect.role())?;
        Ok(connected)
    }

    async fn reconnect(&self, target: &Target, peer: &Peer<E>) -> Result<Connected<E>, CallError> {
        let since = self.env.clock().now();
        let mut failed = peer.failed.lock().await;
        if let Some(known) = peer.usable_connection() {
            return Ok(known);
        }
        if let Some((_, error)) = failed.as_ref().filter(|(at, _)| *at > since) {
            return Err(error.clone());
        }
        let connected = match self.env.clock().timeout(CONNECT_TIMEOUT, self.connect(target)).await {
            Ok(connected) => connected,
            Err(Elapsed) => Err(CallError::Net {
                address: target.address.clone(),
                error: NetError::Unreachable {
                    address: target.address.clone(),
                    reason: format!("no answer within {} s", CONNECT_TIMEOUT.as_secs()),
                },
            }),
        };
        *peer.connection.write() = connected.as_ref().ok().cloned();
        *failed = connected.as_ref().err().map(|error| (self.env.clock().now(), error.clone()));
        connected
    }

    fn peer(&self, target: &Target) -> Arc<Peer<E>> {
        if let Some(peer) = self.connections.read().get(target) {
            return peer.clone();
        }
        let mut connections = self.connections.write();
        if connections.len() >= CONNECTIONS_MAX && !connections.contains_key(target) {
            // Connections that no call currently uses are dropped. They are established again when needed.
            connections.retain(|_, peer| Arc::strong_count(peer) > 1);
        }
        connections.entry(target.clone()).or_default().clone()
    }

    async fn connect(&self, target: &Target) -> Result<Connected<E>, CallError> {
        let lost = |error| CallError::Net { address: target.address.clone(), error };
        let connection = self.env.net().connect(&target.address, &target.expect).await.map_err(lost)?;
        let (mut send, mut recv) = connection.open().await.map_err(lost)?;
        let role = target.expect.role();
        send.write(frame::encode(&self.local.hello(role)).map_err(Failure::from)?).await.map_err(lost)?;
        send.finish().map_err(lost)?;
        let peer: wire::Hello = match read_header(&mut recv).await {
            Ok(hello) => hello,
            Err(StreamError::Net(error)) => return Err(lost(error)),
            Err(StreamError::Invalid(failure)) => return Err(failure.into()),
        };
        match self.local.check(&peer, role) {
            Ok(software) => Ok(Connected { connection, software: Arc::new(software) }),
            Err(failure) => {
                connection.close(&failure.message);
                Err(failure.into())
            }
        }
    }
}
