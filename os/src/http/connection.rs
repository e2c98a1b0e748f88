//! One connection, with its limits and deadlines.

use std::future::Future;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use env::Lock;
use hyper::body::{Body, Incoming};
use hyper::rt::Executor;
use hyper::service::{Service, service_fn};
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::Limits;
use super::exchange::{Exchange, TrackedBody, WeakExchange};
use super::identity::Certificate;
use super::table::Place;
use crate::certificate;
use crate::task_times::timed;

/// The most bytes of one read from a socket, and so of the head of an HTTP/1 request. rustls by itself would read one record of
/// 16 KiB at a time.
const READ_BYTES: usize = 64 << 10;
/// The most bytes of the headers of an HTTP/2 request.
const HEADER_LIST_BYTES: u32 = 16 << 10;
/// The most concurrent requests of an HTTP/2 connection.
const STREAMS_MAX: u32 = 100;
/// The time limit of a TLS handshake.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// The time limit for the head of a request, and for the pause between two requests.
const IDLE: Duration = Duration::from_secs(60);
/// Time between two checks of the deadlines.
const CHECK_EVERY: Duration = Duration::from_secs(5);

type Failed = Box<dyn std::error::Error + Send + Sync>;

/// A connection that has its place in the server.
pub(super) struct Connection {
    place: Arc<Place>,
    peer: SocketAddr,
    limits: Limits,
    stopping: watch::Receiver<()>,
    exchanges: Exchanges,
}

/// The exchanges of a connection, the newest last.
#[derive(Clone, Default)]
struct Exchanges(Arc<Lock<Vec<WeakExchange>>>);

impl Connection {
    pub(super) fn new(place: Place, peer: SocketAddr, limits: Limits, stopping: watch::Receiver<()>) -> Self {
        Self { place: Arc::new(place), peer, limits, stopping, exchanges: Exchanges::default() }
    }

    /// Answers requests until the client, a limit or the server ends the connection.
    pub(super) async fn serve<S, B>(
        self,
        stream: TcpStream,
        certificate: Option<Arc<Certificate>>,
        service: S,
    ) -> Result<(), Failed>
    where
        S: Service<Request<Incoming>, Response = Response<B>> + Send + 'static,
        S::Future: Send + 'static,
        S::Error: Into<Failed>,
        B: Body + Send + 'static,
        B::Data: Send,
        B::Error: Into<Failed>,
    {
        stream.set_nodelay(true)?;
        // With megabytes of unsent bytes in the kernel, a slow client could not be told from one that has stalled.
        #[cfg(target_os = "linux")]
        socket2::SockRef::from(&stream).set_tcp_notsent_lowat(256 << 10)?;
        let (place, count) = (self.place.clone(), self.limits.count.clone());
        let served = async move {
            let Some(certificate) = certificate else {
                return Box::pin(self.answer(stream, None, service)).await;
            };
            let acceptor = TlsAcceptor::from(certificate.current());
            let stream = BufReader::with_capacity(READ_BYTES, stream);
            let stream = Box::pin(timeout(HANDSHAKE, acceptor.accept(stream))).await??;
            let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
            let shown = shown.map(certificate::read).transpose()?;
            // No service over HTTP knows the limits of a certificate, so a confined one counts as none.
            let shown = shown.filter(|shown| shown.confinement.is_none()).map(|shown| shown.certificate);
            Box::pin(self.answer(stream, shown, service)).await
        };
        tokio::select! {
            biased;
            () = place.evicted() => {
                count("connections");
                Err("the server is full".into())
            }
            served = served => served,
        }
    }

    async fn answer<T, S, B>(
        self,
        stream: T,
        shown: Option<crate::Certificate>,
        service: S,
    ) -> Result<(), Failed>
    where
        T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
        S: Service<Request<Incoming>, Response = Response<B>> + Send + 'static,
        S::Future: Send + 'static,
        S::Error: Into<Failed>,
        B: Body + Send + 'static,
        B::Data: Send,
        B::Error: Into<Failed>,
    {
        let Self { place, peer, limits, mut stopping, exchanges } = self;
        let (own_place, own_exchanges) = (place.clone(), exchanges.clone());
        let service = service_fn(move |mut request: Request<Incoming>| {
            let exchange = own_exchanges.begin(own_place.clone());
            request.extensions_mut().insert(exchange.clone());
            request.extensions_mut().insert(peer);
            if let Some(shown) = &shown {
                request.extensions_mut().insert(shown.clone());
            }
            let response = service.call(request);
            async move {
                let response = response.await?;
                exchange.answered();
                Ok::<_, S::Error>(response.map(|body| TrackedBody { body: Box::pin(body), exchange }))
            }
        });
        let builder = builder(exchanges.clone(), limits.window_bytes);
        let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service).into_owned());
        let (mut is_stopping, mut is_expired) = (false, false);
        loop {
            tokio::select! {
                biased;
                ended = &mut connection => {
                    let error = ended.as_ref().err().and_then(|error| error.downcast_ref::<hyper::Error>());
                    match error {
                        Some(error) if error.is_parse_too_large() => (limits.count)("head"),
                        Some(error) if error.is_timeout() && !is_expired => (limits.count)("idle"),
                        _ => {}
                    }
                    return ended;
                }
                _ = stopping.changed(), if !is_stopping => {
                    is_stopping = true;
                    connection.as_mut().graceful_shutdown();
                }
                () = sleep(CHECK_EVERY) => {
                    exchanges.end_stalled(&limits)?;
                    if place.idle_for() >= IDLE {
                        if std::mem::replace(&mut is_expired, true) {
                            return Err("the client does not close its idle connection".into());
                        }
                        (limits.count)("idle");
                        connection.as_mut().graceful_shutdown();
                    }
                }
            }
        }
    }
}

fn builder(executor: Exchanges, window_bytes: u32) -> auto::Builder<Exchanges> {
    let mut builder = auto::Builder::new(executor);
    // Without the queue of `writev`, hyper would copy responses, and their progress could not be seen.
    builder.http1().timer(TokioTimer::new()).header_read_timeout(IDLE).max_buf_size(READ_BYTES).writev(true);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(IDLE)
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(HEADER_LIST_BYTES)
        .initial_stream_window_size(window_bytes)
        // Streams that wait must not use up the window of the others. Each stream has a place, which bounds the memory.
        .initial_connection_window_size(window_bytes.saturating_mul(STREAMS_MAX).min(1 << 30));
    builder
}

impl Exchanges {
    fn begin(&self, place: Arc<Place>) -> Exchange {
        let (exchange, mut all) = (Exchange::begin(place), self.0.lock());
        all.retain(|exchange| !exchange.has_ended());
        all.push(exchange.downgrade());
        exchange
    }

    /// Resets the streams whose clients have stopped reading. An error means that the whole connection has to end.
    fn end_stalled(&self, limits: &Limits) -> Result<(), Failed> {
        let all: Vec<Exchange> = self.0.lock().iter().filter_map(WeakExchange::upgrade).collect();
        for exchange in all.iter().filter(|exchange| exchange.has_stalled()) {
            (limits.count)("stalled");
            if !exchange.reset() {
                return Err("the client has stopped reading".into());
            }
        }
        Ok(())
    }
}

/// hyper spawns the task of an HTTP/2 stream directly after it has called the service, so the task belongs to the newest exchange.
impl<F: Future<Output = ()> + Send + 'static> Executor<F> for Exchanges {
    fn execute(&self, stream: F) {
        let newest = self.0.lock().last().and_then(WeakExchange::upgrade);
        let task = tokio::spawn(timed("http-stream", stream));
        if let Some(exchange) = newest {
            exchange.set_task(task.abort_handle());
        }
    }
}
