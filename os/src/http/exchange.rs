//! One request with its response, until the last byte of the response is sent.

use std::io::IoSlice;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Buf;
use env::Lock;
use hyper::body::{Body, Frame, SizeHint};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::table::Place;

/// A client has stalled if it takes less than [`PROGRESS_BYTES`] of a response in this time.
const STALLED_AFTER: Duration = Duration::from_secs(60);
const PROGRESS_BYTES: usize = 64 << 10;

/// A request that is in progress. It ends when its response is sent and all clones are dropped.
#[derive(Clone)]
pub struct Exchange(Arc<Shared>);

/// An exchange that may have ended.
pub(super) struct WeakExchange(Weak<Shared>);

struct Shared {
    place: Arc<Place>,
    state: Lock<State>,
}

struct State {
    is_admitted: bool,
    held: Vec<Box<dyn Send>>,
    /// The task of an HTTP/2 stream.
    task: Option<AbortHandle>,
    /// Frames of the response that wait for the client.
    unsent_frames: usize,
    progressed: Instant,
    bytes_since_progress: usize,
}

impl Exchange {
    pub(super) fn begin(place: Arc<Place>) -> Self {
        place.begin_request();
        let state = State {
            is_admitted: false,
            held: Vec::new(),
            task: None,
            unsent_frames: 0,
            progressed: Instant::now(),
            bytes_since_progress: 0,
        };
        Self(Arc::new(Shared { place, state: Lock::new(state) }))
    }

    /// Keeps `resource` until the exchange ends. From now on the server does not evict the connection, so the service must limit
    /// the number of such requests.
    pub fn admit(&self, resource: impl Send + 'static) {
        let mut state = self.0.state.lock();
        state.held.push(Box::new(resource));
        if !std::mem::replace(&mut state.is_admitted, true) {
            self.0.place.admit_request();
        }
    }

    /// Notes that the service has answered.
    pub(super) fn answered(&self) {
        if !self.0.state.lock().is_admitted {
            self.0.place.refuse_request();
        }
    }

    pub(super) fn downgrade(&self) -> WeakExchange {
        WeakExchange(Arc::downgrade(&self.0))
    }

    pub(super) fn set_task(&self, task: AbortHandle) {
        self.0.state.lock().task = Some(task);
    }

    pub(super) fn has_stalled(&self) -> bool {
        let state = self.0.state.lock();
        state.unsent_frames > 0 && state.progressed.elapsed() >= STALLED_AFTER
    }

    /// Resets the HTTP/2 stream. Returns false if the exchange can only be ended with its connection.
    pub(super) fn reset(&self) -> bool {
        let task = self.0.state.lock().task.take();
        task.filter(|task| !task.is_finished()).map(|task| task.abort()).is_some()
    }
}

impl WeakExchange {
    pub(super) fn upgrade(&self) -> Option<Exchange> {
        self.0.upgrade().map(Exchange)
    }

    pub(super) fn has_ended(&self) -> bool {
        self.0.strong_count() == 0
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.place.end_request(self.state.lock().is_admitted);
    }
}

/// The body of a response, whose frames report their progress to the exchange.
pub(super) struct TrackedBody<B> {
    pub(super) body: Pin<Box<B>>,
    pub(super) exchange: Exchange,
}

impl<B: Body> Body for TrackedBody<B> {
    type Data = TrackedData<B::Data>;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Self::Data>, Self::Error>>> {
        let frame = ready!(self.body.as_mut().poll_frame(context));
        let track = |data| TrackedData::new(data, self.exchange.clone());
        Poll::Ready(frame.map(|frame| frame.map(|frame| frame.map_data(track))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Bytes of a response. They keep the exchange alive while they wait in the buffers of the connection.
pub(super) struct TrackedData<D> {
    data: D,
    exchange: Exchange,
}

impl<D> TrackedData<D> {
    fn new(data: D, exchange: Exchange) -> Self {
        {
            let mut state = exchange.0.state.lock();
            if state.unsent_frames == 0 {
                state.progressed = Instant::now();
            }
            state.unsent_frames += 1;
        }
        Self { data, exchange }
    }
}

impl<D: Buf> Buf for TrackedData<D> {
    fn remaining(&self) -> usize {
        self.data.remaining()
    }

    fn chunk(&self) -> &[u8] {
        self.data.chunk()
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        self.data.chunks_vectored(slices)
    }

    fn advance(&mut self, bytes: usize) {
        self.data.advance(bytes);
        let mut state = self.exchange.0.state.lock();
        state.bytes_since_progress += bytes;
        if state.bytes_since_progress >= PROGRESS_BYTES {
            (state.progressed, state.bytes_since_progress) = (Instant::now(), 0);
        }
    }
}

impl<D> Drop for TrackedData<D> {
    fn drop(&mut self) {
        self.exchange.0.state.lock().unsent_frames -= 1;
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tokio::time::sleep;

    use super::*;
    use crate::http::table::Table;

    /// Only a client that leaves bytes waiting has stalled, and a trickle is no progress. Unsent bytes keep the resources.
    #[tokio::test(start_paused = true)]
    async fn stalls_are_recognised() {
        let (exchange, resource) = (Exchange::begin(Arc::new(Table::new(1).enter().await)), Arc::new(()));
        exchange.admit(resource.clone());
        sleep(STALLED_AFTER).await;
        let mut data = TrackedData::new(Bytes::from(vec![0; 1 << 20]), exchange.clone());
        for (bytes, has_stalled) in [(PROGRESS_BYTES, false), (PROGRESS_BYTES, false), (1, false), (1, true)]
        {
            sleep(STALLED_AFTER / 2).await;
            data.advance(bytes);
            assert_eq!(exchange.has_stalled(), has_stalled);
        }
        drop(exchange);
        assert_eq!(Arc::strong_count(&resource), 2);
        drop(data);
        assert_eq!(Arc::strong_count(&resource), 1);
    }
}
