//! Support for openraft's own storage suite, for any [`Kvs`].

use std::future::Future;
use std::io;

use env::rpc::Local;
use env::{Kvs, Monotonic, Spawn};
use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt;
use proto::MetaId;

use super::handle::User;
use super::log::LogStore;
use super::machine::StateMachine;
use super::root::RaftStore;
use super::types::TypeConfig;
use crate::raft::peers::flush_times::FlushTimes;

/// Opens the log and the state machine as a server does.
///
/// # Errors
///
/// Those of the stores.
pub async fn open<S: Kvs>(stores: S, spawn: &impl Spawn) -> io::Result<(LogStore<S::Kv>, StateMachine<S>)> {
    let (user, _closed) = User::first();
    let root = RaftStore::open(&stores, MetaId(1), &user, &Local::new()).await.map_err(io::Error::other)?;
    let log = LogStore::open(spawn, &root, untimed())?;
    let machine = StateMachine::open(stores, root, &user).await?;
    Ok((log, machine))
}

/// Flush times for stores whose flushes are not judged.
pub(crate) fn untimed() -> FlushTimes {
    FlushTimes::new(Monotonic::default)
}

struct Builder<P, F> {
    spawn: P,
    make: F,
}

impl<S, G, P, F, Made> StoreBuilder<TypeConfig, LogStore<S::Kv>, StateMachine<S>, G> for Builder<P, F>
where
    S: Kvs,
    G: Send + Sync + 'static,
    P: Spawn,
    F: Fn() -> Made + Send + Sync,
    Made: Future<Output = (G, S)> + Send,
{
    async fn build(&self) -> Result<(G, LogStore<S::Kv>, StateMachine<S>), StorageError<TypeConfig>> {
        let (guard, stores) = (self.make)().await;
        let opened = open(stores, &self.spawn).await;
        let (log, machine) = opened.map_err(|error| StorageError::read(boxed(&error)))?;
        Ok((guard, log, machine))
    }
}

fn boxed(error: &io::Error) -> openraft::type_config::alias::ErrorSourceOf<TypeConfig> {
    openraft::errors::ErrorSource::from_error(error)
}

/// Runs openraft's storage suite in a runtime of tokio. `make` returns fresh stores each time, with a guard that is dropped after
/// them.
///
/// # Errors
///
/// The first test that fails with an error. Other failures panic.
pub fn run_suite<S, G, F, Made>(spawn: impl Spawn, make: F) -> Result<(), StorageError<TypeConfig>>
where
    S: Kvs,
    G: Send + Sync + 'static,
    F: Fn() -> Made + Send + Sync,
    Made: Future<Output = (G, S)> + Send,
{
    TypeConfig::run(Suite::test_all(Builder { spawn, make }))
}

#[cfg(test)]
mod tests {
    use env::{DaemonEnv, Env};

    use super::*;
    use crate::raft::tests::{new_server, on_server};

    /// openraft's storage suite passes on simulated servers.
    #[test]
    fn openraft_suite() {
        on_server(1, async |server| {
            let make = || async { ((), new_server(server.life().world()).kvs().clone()) };
            let builder = Builder { spawn: server.spawn().clone(), make };
            Suite::test_all(builder).await.expect("suite");
        });
    }
}
