//! A lock that may be held across an `await`, and released by another thread.
//!
//! Tokio serves the waiters in order. Here any of them may be next, which includes that order.

use std::future::poll_fn;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::task::{Poll, Waker};

use loom::sync::Condvar;

/// The lock.
#[derive(Debug)]
pub struct Mutex<T>(Arc<Shared<T>>);

#[derive(Debug)]
struct Shared<T> {
    state: loom::sync::Mutex<State<T>>,
    released: Condvar,
}

#[derive(Debug)]
struct State<T> {
    /// The guard has the value while the lock is held.
    value: Option<T>,
    tasks: Vec<Waker>,
    blocked_threads: usize,
}

/// The held lock.
pub struct MutexGuard<T> {
    shared: Arc<Shared<T>>,
    value: Option<T>,
}

impl<T: Default> Default for Mutex<T> {
    fn default() -> Self {
        let state = State { value: Some(T::default()), tasks: Vec::new(), blocked_threads: 0 };
        Self(Arc::new(Shared { state: loom::sync::Mutex::new(state), released: Condvar::new() }))
    }
}

impl<T> Mutex<T> {
    /// Waits for the lock.
    pub async fn lock(&self) -> MutexGuard<T> {
        poll_fn(|context| {
            let mut state = self.0.state.lock().unwrap();
            if state.value.is_none() {
                state.tasks.push(context.waker().clone());
                return Poll::Pending;
            }
            Poll::Ready(MutexGuard { shared: Arc::clone(&self.0), value: state.value.take() })
        })
        .await
    }

    /// Waits for the lock.
    pub async fn lock_owned(self: Arc<Self>) -> MutexGuard<T> {
        self.lock().await
    }

    /// Blocks the thread until it has the lock.
    pub fn blocking_lock(&self) -> MutexGuard<T> {
        let mut state = self.0.state.lock().unwrap();
        while state.value.is_none() {
            state.blocked_threads += 1;
            state = self.0.released.wait(state).unwrap();
            state.blocked_threads -= 1;
        }
        MutexGuard { shared: Arc::clone(&self.0), value: state.value.take() }
    }
}

impl<T> Deref for MutexGuard<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.value.as_ref().expect("a guard has the value")
    }
}

impl<T> DerefMut for MutexGuard<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.value.as_mut().expect("a guard has the value")
    }
}

impl<T> Drop for MutexGuard<T> {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock().unwrap();
        state.value = self.value.take();
        let tasks = std::mem::take(&mut state.tasks);
        if state.blocked_threads > 0 {
            self.shared.released.notify_all();
        }
        drop(state);
        tasks.into_iter().for_each(Waker::wake);
    }
}
