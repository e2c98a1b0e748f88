//! The handles of a connection and of its streams.

use std::future::poll_fn;
use std::sync::Arc;

use bytes::Bytes;
use env::NetError;
use tokio::sync::watch;

use super::driver::Driver;
use super::socket::Secured;
use super::streams::Streams;
use crate::net::transport::Side;
use crate::task_times::timed;

/// A connection. It closes when all clones and streams are gone.
#[derive(Clone)]
pub(in crate::net) struct Connection(Arc<CloseOnDrop>);

struct CloseOnDrop(Arc<Driver>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close("");
    }
}

impl Connection {
    /// Starts the task that serves the socket.
    pub(in crate::net) fn start(socket: Secured, side: Side, stopping: watch::Receiver<bool>) -> Self {
        let driver = Arc::new(Driver::new(side));
        let connection = Self(Arc::new(CloseOnDrop(driver.clone())));
        // Streams fail instead of waiting for ever, also when the task is dropped with its runtime.
        let task = CloseOnDrop(driver);
        tokio::spawn(timed("connection", async move {
            let Secured { stream, descriptor: _descriptor, .. } = socket;
            task.0.run(stream, stopping).await;
        }));
        connection
    }

    pub(in crate::net) async fn open(&self) -> Result<(SendHalf, RecvHalf), NetError> {
        self.stream(Streams::open).await
    }

    pub(in crate::net) async fn accept(&self) -> Result<(SendHalf, RecvHalf), NetError> {
        self.stream(Streams::accept).await
    }

    pub(in crate::net) fn close(&self, reason: &str) {
        self.driver().close(reason);
    }

    pub(in crate::net) fn is_closed(&self) -> bool {
        self.streams().check().is_err()
    }

    /// Waits until `next` returns a stream.
    async fn stream(&self, next: fn(&mut Streams) -> Option<u64>) -> Result<(SendHalf, RecvHalf), NetError> {
        loop {
            let changed = self.driver().changed.notified();
            self.streams().check()?;
            if let Some(id) = next(&mut self.streams()) {
                return Ok((
                    SendHalf { connection: self.clone(), id },
                    RecvHalf { connection: self.clone(), id },
                ));
            }
            changed.await;
        }
    }

    fn driver(&self) -> &Driver {
        &self.0.0
    }

    fn streams(&self) -> env::LockGuard<'_, Streams> {
        self.driver().streams.lock()
    }
}

/// The half of a stream that this side writes. Dropping it resets an unfinished stream.
pub(in crate::net) struct SendHalf {
    connection: Connection,
    id: u64,
}

impl SendHalf {
    pub(in crate::net) async fn write(&mut self, mut bytes: Bytes) -> Result<(), NetError> {
        poll_fn(|context| self.connection.streams().write(self.id, &mut bytes, context.waker())).await
    }

    pub(in crate::net) fn finish(&mut self) {
        self.connection.streams().finish(self.id);
    }
}

impl Drop for SendHalf {
    fn drop(&mut self) {
        self.connection.streams().reset(self.id);
    }
}

/// The half of a stream that this side reads. Dropping it tells the peer to stop.
pub(in crate::net) struct RecvHalf {
    connection: Connection,
    id: u64,
}

impl RecvHalf {
    pub(in crate::net) async fn read(&mut self, max_bytes: usize) -> Result<Option<Bytes>, NetError> {
        poll_fn(|context| self.connection.streams().read(self.id, max_bytes, context.waker())).await
    }
}

impl Drop for RecvHalf {
    fn drop(&mut self) {
        self.connection.streams().stop(self.id);
    }
}
