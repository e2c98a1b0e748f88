//! Runs futures on Loom's threads. Each task has a thread of its own, as if the runtime had enough of them.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use loom::sync::{Condvar, Mutex};

/// Loom's own `block_on` makes a step of each clone of the waker, which multiplies the schedules.
#[derive(Default)]
struct Signal {
    is_woken: Mutex<bool>,
    changed: Condvar,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        let mut is_woken = self.is_woken.lock().unwrap();
        *is_woken = true;
        self.changed.notify_one();
    }
}

/// Runs a future to its end. It is polled again only after a wake-up, so a lost one is a deadlock.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    let signal = Arc::new(Signal::default());
    let waker = Waker::from(Arc::clone(&signal));
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        let mut is_woken = signal.is_woken.lock().unwrap();
        while !*is_woken {
            is_woken = signal.changed.wait(is_woken).unwrap();
        }
        *is_woken = false;
    }
}

/// A future that has run until its first wait. Dropping it is a caller that gives up.
pub(crate) enum Begun<F: Future> {
    Ended(F::Output),
    Waiting(Pin<Box<F>>),
}

/// Runs a future until its first wait.
pub(crate) fn begin<F: Future>(future: F) -> Begun<F> {
    let mut future = Box::pin(future);
    match future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => Begun::Ended(output),
        Poll::Pending => Begun::Waiting(future),
    }
}

impl<F: Future> Begun<F> {
    pub(crate) fn is_waiting(&self) -> bool {
        matches!(self, Self::Waiting(_))
    }

    /// Runs the future to its end.
    pub(crate) fn finish(self) -> F::Output {
        match self {
            Self::Ended(output) => output,
            Self::Waiting(future) => block_on(future),
        }
    }
}
