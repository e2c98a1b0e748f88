//! A background thread that ends with its store.

use std::io;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread::{self, JoinHandle};

/// A running thread. Dropping this disconnects the thread's receiver, and waits for the end of the thread.
pub(super) struct Worker(Option<(SyncSender<()>, JoinHandle<()>)>);

impl Worker {
    /// Starts the thread. `run` receives the calls of [`wake`](Self::wake).
    pub(super) fn start(name: &str, run: impl FnOnce(Receiver<()>) + Send + 'static) -> io::Result<Self> {
        let (sender, receiver) = mpsc::sync_channel(1);
        let thread = thread::Builder::new().name(name.to_owned()).spawn(|| run(receiver))?;
        Ok(Self(Some((sender, thread))))
    }

    /// Sends the thread a message, unless one is waiting already. This never waits.
    pub(super) fn wake(&self) {
        if let Some((sender, _)) = &self.0 {
            let _ = sender.try_send(());
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.0.take() {
            drop(sender);
            // A panic of the thread has been reported.
            let _ = thread.join();
        }
    }
}
