//! The body of a request, with its deadline.
//!
//! A request may be refused before its body has arrived. Many clients and proxies read no response until they have sent everything, and
//! a closed connection would hide the error from them. So the rest of the body is read and discarded.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use env::Lock;
use futures_util::StreamExt;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use os::Host;
use os::http::Exchange;
use s3::{Code, Gateway};
use tokio::time::{Instant, Sleep, sleep, timeout};

/// The gateway waits this long in all for the next [`PROGRESS_BYTES`]. The cluster gives a put a little longer.
const STALLED_AFTER: Duration = Duration::from_secs(25);
const PROGRESS_BYTES: usize = 16 << 10;
/// The longest time for which the body of a refused request is discarded.
const DISCARD_TIME: Duration = Duration::from_secs(120);

type Failed = Box<dyn std::error::Error + Send + Sync>;

/// The body of a request. Clones read the same bytes.
#[derive(Clone)]
pub(super) struct RequestBody(Arc<Lock<State>>);

struct State {
    incoming: Incoming,
    gateway: Gateway<Host>,
    /// The bytes that may still come.
    allowed_bytes: u64,
    has_ended: bool,
    bytes_since_progress: usize,
    /// The time that is left until the next progress. It runs only while a reader waits.
    time_left: Duration,
    timer: Option<Pin<Box<Sleep>>>,
}

impl RequestBody {
    /// `decoded_bytes` is the length that a body in signed chunks declares. `s3s` buffers a chunk whatever that length says.
    pub(super) fn new(incoming: Incoming, gateway: Gateway<Host>, decoded_bytes: Option<u64>) -> Self {
        Self(Arc::new(Lock::new(State {
            has_ended: incoming.is_end_stream(),
            incoming,
            gateway,
            allowed_bytes: decoded_bytes
                .map_or(u64::MAX, |bytes| bytes.saturating_mul(2).saturating_add(64 << 10)),
            bytes_since_progress: 0,
            time_left: STALLED_AFTER,
            timer: None,
        })))
    }

    /// Discards the unread bytes in the background.
    pub(super) fn discard(self, exchange: Exchange) {
        if self.is_end_stream() {
            return;
        }
        tokio::spawn(timeout(DISCARD_TIME, async move {
            let (_exchange, mut body) = (exchange, s3s::Body::http_body(self));
            while let Some(Ok(_)) = body.next().await {}
        }));
    }
}

impl State {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Frame<Bytes>>, Failed>> {
        let Poll::Ready(frame) = Pin::new(&mut self.incoming).poll_frame(context) else {
            ready!(self.timer.get_or_insert_with(|| Box::pin(sleep(self.time_left))).as_mut().poll(context));
            let text = format!(
                "fewer than {PROGRESS_BYTES} bytes of the request body arrived in {} seconds: check the connection, and try again",
                STALLED_AFTER.as_secs()
            );
            return Poll::Ready(Err(self.gateway.over_limit("stalled", Code::RequestTimeout, text).into()));
        };
        let frame = frame.transpose()?;
        let bytes = frame.as_ref().and_then(Frame::data_ref).map_or(0, Bytes::len);
        self.allowed_bytes = self.allowed_bytes.checked_sub(bytes as u64).ok_or_else(|| {
            s3::Error::new(
                Code::IncompleteBody,
                "the request body is much longer than x-amz-decoded-content-length declares",
            )
        })?;
        if let Some(timer) = self.timer.take() {
            self.time_left = timer.deadline().duration_since(Instant::now());
        }
        self.bytes_since_progress += bytes;
        if self.bytes_since_progress >= PROGRESS_BYTES {
            (self.bytes_since_progress, self.time_left) = (0, STALLED_AFTER);
        }
        Poll::Ready(Ok(frame))
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = Failed;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Failed>>> {
        let mut state = self.0.lock();
        if state.has_ended {
            return Poll::Ready(None);
        }
        let frame = ready!(state.poll(context));
        state.has_ended = !matches!(frame, Ok(Some(_)));
        Poll::Ready(frame.transpose())
    }

    fn is_end_stream(&self) -> bool {
        let state = self.0.lock();
        state.has_ended || state.incoming.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.lock().incoming.size_hint()
    }
}
