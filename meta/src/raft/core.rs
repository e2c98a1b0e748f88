//! openraft itself. All questions to openraft go through this module.
//!
//! Some of openraft's methods read the clock, or wait for a while, in the task of their caller. [`Core::ask`] gives them the
//! clock of this host.

use std::future::Future;
use std::io;
use std::sync::Arc;

use env::{Clock, DaemonEnv, Rng};
use openraft::raft::VoteProgress;
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{Config, Raft, RaftMetrics};

use super::log::LogStore;
use super::machine::StateMachine;
use super::network::Network;
use super::runtime::{Host, HostInstant, host, scope};
use super::types::TypeConfig;

type RaftOf<E> = Raft<TypeConfig, StateMachine<<E as DaemonEnv>::Kvs>>;

/// openraft on one host. Clones share one openraft.
pub(crate) struct Core<E: DaemonEnv> {
    env: E,
    host: Arc<dyn Host>,
    raft: RaftOf<E>,
}

impl<E: DaemonEnv> Clone for Core<E> {
    fn clone(&self) -> Self {
        Self { env: self.env.clone(), host: self.host.clone(), raft: self.raft.clone() }
    }
}

impl<E: DaemonEnv> Core<E> {
    /// Starts openraft.
    pub(crate) async fn start(
        env: E,
        id: u64,
        config: Config,
        network: Network<E>,
        log: LogStore<<E::Kvs as env::Kvs>::Kv>,
        state: StateMachine<E::Kvs>,
    ) -> io::Result<Self> {
        let host = host(env.spawn().clone(), env.clock().clone());
        let starting = Raft::new(id, Arc::new(config), network, log, state);
        let raft = scope(host.clone(), env.rng().u64(), starting).await.map_err(io::Error::other)?;
        Ok(Self { env, host, raft })
    }

    /// Asks openraft, in the scope of this host. The effect of dropping the future depends on the question.
    pub(crate) async fn ask<'a, F: Future>(&'a self, question: impl FnOnce(&'a RaftOf<E>) -> F) -> F::Output {
        let asking = async move { question(&self.raft).await };
        scope(self.host.clone(), self.env.rng().guessable_u64(), asking).await
    }

    /// The metrics that openraft publishes.
    pub(crate) fn metrics(&self) -> WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>> {
        self.raft.metrics()
    }

    /// This server's vote, which changes only with elections. Its channel closes when openraft has ended. By
    /// then, [`metrics`](Self::metrics) have the reason.
    pub(crate) fn votes(&self) -> VoteProgress<TypeConfig> {
        self.raft.watch_vote_progress()
    }

    /// The host's clock, for comparison with times in [`metrics`](Self::metrics).
    pub(crate) fn now(&self) -> HostInstant {
        HostInstant::new(self.env.clock().now())
    }
}
