//! Stores whose last user can be waited for. A directory can be opened again only when no task, those of openraft included, has
//! it open any more.

use std::convert::Infallible;
use std::io;
use std::ops::Deref;

use env::{Kvs, StorageError, StorageErrorKind};
use tokio::sync::mpsc;

/// An open store. Clones are the same store.
#[derive(Clone, Debug)]
pub(crate) struct Handle<K> {
    // Dropped before the user: when the last user is gone, the store is closed.
    kv: K,
    _user: User,
}

/// A user of the stores of a server.
#[derive(Clone, Debug)]
pub(crate) struct User {
    // The sender is only held. Nothing can be sent.
    _alive: mpsc::Sender<Infallible>,
}

/// Waits for the last [`User`].
#[derive(Debug)]
pub(crate) struct Closed(mpsc::Receiver<Infallible>);

impl User {
    /// The first user, and a way to wait for the last one.
    pub(crate) fn first() -> (Self, Closed) {
        let (sender, receiver) = mpsc::channel(1);
        (Self { _alive: sender }, Closed(receiver))
    }

    /// Ties a store to this user.
    pub(crate) fn holding<K>(&self, kv: K) -> Handle<K> {
        Handle { kv, _user: self.clone() }
    }
}

impl Closed {
    /// Returns when no store is in use any more.
    pub(crate) async fn wait(&mut self) {
        while self.0.recv().await.is_some() {}
    }
}

impl<K> Deref for Handle<K> {
    type Target = K;

    fn deref(&self) -> &K {
        &self.kv
    }
}

/// Converts a storage error for openraft, which stops at any such error.
pub(crate) fn io_error(error: StorageError) -> io::Error {
    io::Error::other(error)
}

/// The error for stored bytes that cannot be what was written.
pub(crate) fn corrupt(error: proto::InvalidInput) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// Removes a store unless it is in use. Returns whether the store is gone.
pub(crate) async fn remove_unused<S: Kvs>(stores: &S, name: &str) -> io::Result<bool> {
    match stores.remove(name).await {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == StorageErrorKind::Locked => Ok(false),
        Err(error) => Err(io_error(error)),
    }
}
