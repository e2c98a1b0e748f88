//! State stores that are not in use yet, into which snapshots are received.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use env::{Kvs, Lock, LockGuard, Purpose};

use crate::raft::handle::{Handle, User, io_error, remove_unused};
use crate::raft::replica::{TABLES, store_name};

/// Opens state stores that are not in use yet, each with a number that was never used.
#[derive(Clone)]
pub(crate) struct Spares<S> {
    stores: S,
    user: User,
    state: Arc<Lock<SpareNumbers>>,
}

#[derive(Debug)]
struct SpareNumbers {
    highest: u64,
    /// Abandoned stores, which are removed as soon as no reader has them open.
    abandoned: BTreeSet<u64>,
}

/// A state store that is not in use yet. Unless it is kept, the next call of [`Spares::open`] removes it.
pub(crate) struct Spare<S: Kvs> {
    kv: Handle<S::Kv>,
    claim: Claim,
}

/// The number of a spare. Dropping it abandons the store.
struct Claim {
    number: u64,
    kept: bool,
    state: Arc<Lock<SpareNumbers>>,
}

impl<S: Kvs> Spares<S> {
    pub(in crate::raft) fn new(stores: S, user: User, highest: u64) -> Self {
        let state = SpareNumbers { highest, abandoned: BTreeSet::new() };
        Self { stores, user, state: Arc::new(Lock::new(state)) }
    }

    fn state(&self) -> LockGuard<'_, SpareNumbers> {
        self.state.lock()
    }

    /// Notes that the store with this number is no longer needed.
    pub(in crate::raft) fn give_up(&self, number: u64) {
        self.state().abandoned.insert(number);
    }

    /// Removes abandoned stores. Stores that are still read stay until the next time.
    pub(in crate::raft) async fn sweep(&self) -> io::Result<()> {
        let abandoned = std::mem::take(&mut self.state().abandoned);
        for number in abandoned {
            if !remove_unused(&self.stores, &store_name(number)).await? {
                self.give_up(number);
            }
        }
        Ok(())
    }

    /// Opens a fresh store, and removes abandoned ones.
    pub(crate) async fn open(&self) -> io::Result<Spare<S>> {
        self.open_claimed(self.claim().await?).await
    }

    /// Turns the files that have arrived under this name into a store, and removes abandoned stores.
    pub(crate) async fn import(&self, received: &str) -> io::Result<Spare<S>> {
        let claim = self.claim().await?;
        self.stores.import(received, &store_name(claim.number), &TABLES).await.map_err(io_error)?;
        self.open_claimed(claim).await
    }

    async fn claim(&self) -> io::Result<Claim> {
        self.sweep().await?;
        let mut state = self.state();
        state.highest += 1;
        Ok(Claim { number: state.highest, kept: false, state: self.state.clone() })
    }

    async fn open_claimed(&self, claim: Claim) -> io::Result<Spare<S>> {
        let kv = self
            .stores
            .open_for(Purpose::State, &store_name(claim.number), &TABLES)
            .await
            .map_err(io_error)?;
        Ok(Spare { kv: self.user.holding(kv), claim })
    }
}

impl<S: Kvs> Spare<S> {
    pub(crate) fn kv(&self) -> &Handle<S::Kv> {
        &self.kv
    }

    pub(crate) fn number(&self) -> u64 {
        self.claim.number
    }

    /// Keeps the store, since it is the current state store from now on.
    pub(in crate::raft) fn keep(mut self) {
        self.claim.kept = true;
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if !self.kept {
            self.state.lock().abandoned.insert(self.number);
        }
    }
}
