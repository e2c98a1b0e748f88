//! A channel for one value.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use loom::sync::Mutex;

#[derive(Debug)]
struct State<T> {
    value: Option<T>,
    has_sender: bool,
    is_closed: bool,
    receiver: Option<Waker>,
}

/// The channel has no value.
#[derive(Debug)]
pub struct RecvError;

/// The sending half. It has no channel after it has sent.
#[derive(Debug)]
pub struct Sender<T>(Option<Arc<Mutex<State<T>>>>);

/// The receiving half. It has no channel after it has received the result.
#[derive(Debug)]
pub struct Receiver<T>(Option<Arc<Mutex<State<T>>>>);

/// Makes a channel.
pub fn channel<T>() -> (Sender<T>, Receiver<T>) {
    let state = State { value: None, has_sender: true, is_closed: false, receiver: None };
    let state = Arc::new(Mutex::new(state));
    (Sender(Some(Arc::clone(&state))), Receiver(Some(state)))
}

impl<T> Sender<T> {
    /// Sends the value, or returns it if the receiver has closed the channel.
    pub fn send(mut self, value: T) -> Result<(), T> {
        match self.finish(Some(value)) {
            Some(refused) => Err(refused),
            None => Ok(()),
        }
    }

    /// Whether the receiver has closed the channel, or is gone.
    pub fn is_closed(&self) -> bool {
        self.0.as_ref().is_some_and(|channel| channel.lock().unwrap().is_closed)
    }

    /// Wakes the receiver. Returns the value if the channel is closed.
    fn finish(&mut self, value: Option<T>) -> Option<T> {
        let channel = self.0.take()?;
        let mut state = channel.lock().unwrap();
        state.has_sender = false;
        if state.is_closed {
            return value;
        }
        state.value = value;
        let receiver = state.receiver.take();
        drop(state);
        if let Some(receiver) = receiver {
            receiver.wake();
        }
        None
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        self.finish(None);
    }
}

impl<T> Receiver<T> {
    /// Refuses a later value. An earlier one can still be received.
    pub fn close(&mut self) {
        if let Some(channel) = &self.0 {
            channel.lock().unwrap().is_closed = true;
        }
    }

    /// Takes the value if it is there.
    pub fn try_recv(&mut self) -> Result<T, RecvError> {
        let channel = self.0.as_ref().ok_or(RecvError)?;
        channel.lock().unwrap().value.take().ok_or(RecvError)
    }
}

impl<T> Future for Receiver<T> {
    type Output = Result<T, RecvError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let channel = self.0.as_ref().expect("polled after its end");
        let mut state = channel.lock().unwrap();
        if state.has_sender && !state.is_closed {
            state.receiver = Some(context.waker().clone());
            return Poll::Pending;
        }
        let value = state.value.take();
        drop(state);
        self.0 = None;
        Poll::Ready(value.ok_or(RecvError))
    }
}

impl<T> Drop for Receiver<T> {
    /// As in Tokio, this thread drops a value that was sent and not received.
    fn drop(&mut self) {
        let Some(channel) = &self.0 else { return };
        let mut state = channel.lock().unwrap();
        state.is_closed = true;
        let value = state.value.take();
        drop(state);
        drop(value);
    }
}
