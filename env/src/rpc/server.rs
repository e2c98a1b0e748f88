//! Answering requests.

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use proto::calls::{self, Service};
use proto::limits::{ACCESS_KEY_BYTES_MAX, PAYLOAD_BYTES_MAX};
use proto::wire::request::Call;
use proto::wire::response;
use proto::{ClusterId, Confinement, ErrorCode, Failure, Identity, Request, Serial, frame, wire};
use tokio::sync::watch;
use tracing::{Instrument, debug, info_span, warn};

use super::hello::{Local, Software, parse_cluster};
use super::stream::{Origin, Payload, StreamError, read_header};
use crate::net::{Connection, Listener, SendStream};
use crate::{Clock, Elapsed, Env, Lock, Net, Spawn};

/// Time limit for the greeting of a peer, and for the header of a request.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a peer may take to read its answer. Bytes that the peer does not read stay in memory.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a peer that is refused at the greeting has to read the reason.
const LINGER: Duration = Duration::from_secs(1);

/// The refusal of a call that only later versions know. Callers know it by these words, which all released servers
/// send. So they are a part of the protocol.
pub const UNKNOWN_CALL: &str = "the request names no call that this version knows";

/// The receiving half of the streams of a host's network.
pub type RecvOf<E> = <<<E as Env>::Net as Net>::Connection as Connection>::Recv;

/// A request that has arrived, from a peer that may send it.
pub struct Incoming<E: Env> {
    /// The identity of the peer, as its certificate says.
    pub peer: Identity,
    /// The serial number of the peer's certificate.
    pub peer_serial: Serial,
    /// The cluster that the peer belongs to, as its greeting says.
    pub peer_cluster: Option<ClusterId>,
    /// The peer's software, as its greeting says.
    pub peer_software: Arc<Software>,
    /// The access key for which a gateway makes the call, or nothing. Only gateways can name one.
    pub access_key: String,
    /// The requested call.
    pub call: Call,
    /// How long the peer waits for an answer, from the arrival of the header.
    pub timeout: Duration,
    /// The payload of the request.
    pub payload: Payload<RecvOf<E>>,
}

/// The answer to a request.
#[derive(Debug)]
pub struct Answer {
    /// The reply itself.
    pub result: response::Result,
    /// The payload of the reply.
    pub payload: Vec<Bytes>,
    /// Cluster time in milliseconds, from metadata servers.
    pub cluster_time_ms: u64,
    /// A number that changes with the list of metadata servers, from metadata servers.
    pub members_version: u64,
}

impl Answer {
    /// A reply without payload, as storage nodes give it.
    pub fn new(result: response::Result) -> Self {
        Self { result, payload: Vec::new(), cluster_time_ms: 0, members_version: 0 }
    }
}

/// A service that answers requests. All clones refer to the same service.
pub trait Handler<E: Env>: Clone + Send + Sync + 'static {
    /// The kind of this service. Calls of other services are refused before they reach the handler.
    fn service(&self) -> Service;

    /// Answers one request. The future is dropped at the deadline of the request, or when the connection is
    /// lost.
    fn handle(&self, incoming: Incoming<E>) -> impl Future<Output = Result<Answer, Failure>> + Send;

    /// Like [`handle`](Self::handle), for a peer whose confined certificate allows the call. A service that does not know about
    /// confinement refuses such peers.
    fn handle_confined(
        &self,
        _incoming: Incoming<E>,
        _confinement: Confinement,
    ) -> impl Future<Output = Result<Answer, Failure>> + Send {
        std::future::ready(Err(Failure::new(
            ErrorCode::Forbidden,
            "this service takes no limited certificates",
        )))
    }

    /// Learns that a connection of this peer was lost or closed. The peer may have other connections.
    fn disconnected(&self, _peer: &Identity) {}
}

/// Answers requests until the listener ends or this future is dropped. Then the connections are closed, so that
/// peers look for a successor. Each connection and each request has a task of its own. The network's limits on
/// connections and streams bound the number of tasks.
pub async fn serve<E: Env, H: Handler<E>>(
    env: E,
    local: Local,
    mut listener: <E::Net as Net>::Listener,
    handler: H,
) {
    // `_serving` is dropped with this future. Each connection waits for that.
    let (_serving, ended) = watch::channel(());
    let mut connections = 0;
    while let Some(connection) = listener.accept().await {
        connections += 1;
        local.trust().note_certificate(&connection);
        let serving = Serving {
            was_revoked: local.trust().refuses(&connection),
            counted: Lock::default(),
            env: env.clone(),
            local: local.clone(),
            handler: handler.clone(),
            connection,
            number: connections,
            ended: ended.clone(),
        };
        let span = info_span!(
            "connection",
            peer = %serving.connection.peer(),
            address = serving.connection.peer_address(),
        );
        env.spawn().spawn("connection", Arc::new(serving).run().instrument(span));
    }
}

/// The facts about a peer that its greeting contained.
#[derive(Clone)]
struct Greeted {
    cluster: Option<ClusterId>,
    software: Arc<Software>,
}

struct Serving<E: Env, H> {
    env: E,
    local: Local,
    handler: H,
    connection: <E::Net as Net>::Connection,
    /// Tells the connection from the others of this server.
    number: u64,
    ended: watch::Receiver<()>,
    /// Whether the peer's certificate was revoked before this connection began.
    was_revoked: bool,
    /// The calls that a metadata server has made on this connection.
    counted: Lock<BTreeSet<&'static str>>,
}

impl<E: Env, H: Handler<E>> Serving<E, H> {
    async fn run(self: Arc<Self>) {
        let greeted = match self.env.clock().timeout(HEADER_TIMEOUT, self.greet()).await {
            Ok(Ok(greeted)) => greeted,
            Ok(Err(StreamError::Net(error))) => return debug!(%error, "connection lost at the greeting"),
            Ok(Err(StreamError::Invalid(failure))) => {
                warn!(error = %failure, "peer refused at the greeting");
                // The peer checks our greeting as we check its greeting, and closes the connection. If we
                // closed the connection at once, the peer might not receive our greeting, and would not learn
                // the reason.
                let _ = self.env.clock().timeout(LINGER, self.connection.accept()).await;
                return self.connection.close(&failure.message);
            }
            Err(Elapsed) => {
                warn!("peer refused: no greeting in time");
                return self.connection.close("no greeting in time");
            }
        };
        let mut ended = self.ended.clone();
        tokio::select! {
            biased;
            // No value is ever sent. The receiver only notices that the sender was dropped.
            _ = ended.changed() => self.connection.close("the service has stopped"),
            () = self.requests(greeted) => self.handler.disconnected(self.connection.peer()),
        }
    }

    /// Takes requests until the connection is lost, and then drops the requests that are in progress.
    async fn requests(self: &Arc<Self>, greeted: Greeted) {
        // `_connected` is dropped with this future. Each request waits for that.
        let (_connected, gone) = watch::channel(());
        let address = self.connection.peer_address().parse::<std::net::SocketAddr>().ok();
        let address = address.map(|address| address.ip().to_canonical());
        let mut origin = Origin { connection: self.number, stream: 0, address };
        while let Ok((send, recv)) = self.connection.accept().await {
            origin.stream += 1;
            if !self.was_revoked && self.local.trust().refuses(&self.connection) {
                // The peer connects again. Then it shows a new certificate, or learns why it is refused.
                return self.connection.close("the certificate is revoked");
            }
            let (serving, greeted) = (self.clone(), greeted.clone());
            let mut gone = gone.clone();
            let task = async move {
                tokio::select! {
                    biased;
                    () = serving.answer(send, recv, origin, greeted) => {}
                    _ = gone.changed() => debug!("connection lost before the answer"),
                }
            };
            self.env.spawn().spawn("request", task.in_current_span());
        }
    }

    async fn greet(&self) -> Result<Greeted, StreamError> {
        let (mut send, mut recv) = self.connection.accept().await.map_err(StreamError::Net)?;
        let peer: wire::Hello = read_header(&mut recv).await?;
        let role = self.connection.peer().role();
        let hello = frame::encode(&self.local.hello(role)).map_err(|e| StreamError::Invalid(e.into()))?;
        send.write(hello).await.map_err(StreamError::Net)?;
        send.finish().map_err(StreamError::Net)?;
        let software = self.local.check(&peer, role).map_err(StreamError::Invalid)?;
        let cluster = parse_cluster(&peer).map_err(|error| StreamError::Invalid(error.into()))?;
        Ok(Greeted { cluster, software: Arc::new(software) })
    }

    async fn answer<S: SendStream>(&self, mut send: S, recv: RecvOf<E>, origin: Origin, greeted: Greeted) {
        let answer = match self.receive(recv, origin, greeted).await {
            Ok(answer) => answer,
            Err(StreamError::Net(error)) => return debug!(%error, "request lost"),
            Err(StreamError::Invalid(failure)) => {
                debug!(error = %failure, "request refused");
                Answer::new(response::Result::Failure(failure.to_wire()))
            }
        };
        match self.env.clock().timeout(ANSWER_TIMEOUT, write_answer(&mut send, answer)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => debug!(%error, "peer gone before its answer"),
            Err(Elapsed) => warn!("answer given up: the peer does not read it"),
        }
    }

    async fn receive(
        &self,
        mut recv: RecvOf<E>,
        origin: Origin,
        greeted: Greeted,
    ) -> Result<Answer, StreamError> {
        let header = read_header::<wire::Request, _>(&mut recv);
        let request = match self.env.clock().timeout(HEADER_TIMEOUT, header).await {
            Ok(request) => request?,
            Err(Elapsed) => {
                return Err(invalid(ErrorCode::DeadlineExceeded, "the header did not arrive in time"));
            }
        };
        let trace = info_span!("request", trace = format_args!("{:016x}", request.trace_id));
        let (clock, name) =
            (self.env.clock(), request.call.as_ref().map_or("unknown", |call| calls::rule(call).name));
        let began = clock.now();
        let result = match self.parse(request, recv, origin, greeted) {
            Ok(incoming) => {
                let timeout = incoming.timeout;
                let work: BoxFuture<'_, _> = match self.connection.peer_confinement() {
                    None => Box::pin(self.handler.handle(incoming)),
                    Some(confinement) => {
                        Box::pin(self.handler.handle_confined(incoming, confinement.clone()))
                    }
                };
                let work = work.instrument(trace);
                let late =
                    |Elapsed| Err(Failure::new(ErrorCode::DeadlineExceeded, "the request's time is over"));
                clock.timeout(timeout, work).await.unwrap_or_else(late)
            }
            Err(failure) => Err(failure),
        };
        self.record(name, clock.now().since(began), &result);
        result.map_err(StreamError::Invalid)
    }

    /// Counts a request for the metrics. Lookups that share a call count as if each had come alone.
    fn record(&self, name: &'static str, took: Duration, result: &Result<Answer, Failure>) {
        let requests = self.local.requests();
        let Ok(Answer { result: response::Result::GetObjects(reply), .. }) = result else {
            return requests.record(name, took, result.as_ref().err().map(|failure| failure.code.name()));
        };
        for wire::Lookup { found, missing } in &reply.lookups {
            if found.is_some() || missing.is_some() {
                requests.record(
                    wire::GetObject::NAME,
                    took,
                    missing.as_ref().map(|_| ErrorCode::NoSuchObject.name()),
                );
            }
        }
    }

    fn parse(
        &self,
        request: wire::Request,
        recv: RecvOf<E>,
        origin: Origin,
        Greeted { cluster: peer_cluster, software: peer_software }: Greeted,
    ) -> Result<Incoming<E>, Failure> {
        let refuse = |code, text: &str| Err(Failure::new(code, text));
        let Some(mut call) = request.call else {
            return refuse(ErrorCode::InvalidRequest, UNKNOWN_CALL);
        };
        if request.timeout_ms == 0 || request.timeout_ms > calls::timeout_ms_max(&call) {
            return refuse(ErrorCode::InvalidRequest, "the request's timeout is out of range");
        }
        if request.payload_bytes > PAYLOAD_BYTES_MAX as u64 {
            return refuse(ErrorCode::TooLarge, "the payload is over the limit");
        }
        let peer = self.connection.peer().clone();
        // The cluster may have reached another level since the greeting.
        self.local.accept(&peer_software, peer.role())?;
        let peer_serial = self.connection.peer_serial().clone();
        let allowed = self.authorize(&mut call);
        self.count(calls::rule(&call).name, allowed.is_err());
        if let Err(failure) = allowed {
            warn!(error = %failure, "call refused");
            return Err(failure);
        }
        if calls::rule(&call).service != self.handler.service() {
            return refuse(
                ErrorCode::InvalidRequest,
                "this call belongs to another service: check the address",
            );
        }
        let access_key = request.access_key;
        if !access_key.is_empty() && !matches!(peer, Identity::Gateway(_)) {
            return refuse(ErrorCode::Forbidden, "only a gateway may act for an access key");
        }
        if access_key.len() > ACCESS_KEY_BYTES_MAX || !access_key.bytes().all(|byte| byte.is_ascii_graphic())
        {
            return refuse(ErrorCode::InvalidRequest, "the id of the request's access key is not valid");
        }
        let timeout = Duration::from_millis(request.timeout_ms);
        let payload = Payload::new(recv, request.payload_bytes, origin);
        Ok(Incoming { peer, peer_serial, peer_cluster, peer_software, access_key, call, timeout, payload })
    }

    /// Checks that the peer's certificate is not revoked, and that its role and its limits allow the call.
    fn authorize(&self, call: &mut Call) -> Result<(), Failure> {
        let peer = self.connection.peer();
        self.local.trust().check(peer, self.connection.peer_serial())?;
        calls::authorize(peer, call)?;
        match self.connection.peer_confinement() {
            Some(confinement) => confinement.admit(call),
            None => Ok(()),
        }
    }

    /// Counts for the audit all forbidden calls and all calls of operators. Metadata servers call all the time, so only their
    /// first call of each kind on a connection counts.
    fn count(&self, call: &'static str, is_forbidden: bool) {
        let peer = self.connection.peer();
        let counts = match peer {
            Identity::Meta(_) => self.counted.lock().insert(call),
            Identity::Operator(_) => true,
            _ => is_forbidden,
        };
        if counts {
            self.local
                .tally()
                .add((peer.clone(), self.connection.peer_serial().clone(), call, is_forbidden), 1);
        }
    }
}

fn invalid(code: ErrorCode, text: &str) -> StreamError {
    StreamError::Invalid(Failure::new(code, text))
}

async fn write_answer<S: SendStream>(send: &mut S, answer: Answer) -> Result<(), crate::NetError> {
    let payload_bytes = answer.payload.iter().map(|bytes| bytes.len() as u64).sum();
    let Answer { result, payload, cluster_time_ms, members_version } = answer;
    let response = wire::Response { payload_bytes, cluster_time_ms, members_version, result: Some(result) };
    match frame::encode(&response) {
        Ok(header) => {
            send.write(header).await?;
            for bytes in payload {
                send.write(bytes).await?;
            }
        }
        Err(error) => {
            let failure = Failure::new(ErrorCode::TooLarge, error.to_string());
            let response = wire::Response {
                result: Some(response::Result::Failure(failure.to_wire())),
                ..Default::default()
            };
            if let Ok(header) = frame::encode(&response) {
                send.write(header).await?;
            }
        }
    }
    send.finish()
}
