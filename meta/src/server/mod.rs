//! A metadata server: its start and end, and how others reach it.
//!
//! | modules | subject |
//! | --- | --- |
//! | [`dispatch`], [`service`] | passes each call on; the state that all calls share |
//! | [`changes`], [`queries`], [`follower`] | calls that go through the log, and those that are answered from the state |
//! | [`operations`], [`upgrade`], [`moved`], [`backups`] | the servers themselves: members, versions, addresses, backups |
//! | [`tasks`], [`jobs`] | the requests about long-running tasks, and the loops that drive the leader's jobs |
//! | [`attestations`], [`access`] | signatures for time and early purges; revocations, tokens and reports of calls |
//! | [`status`], [`observer`], [`ledgers`] | the state together with the reports of nodes; metrics and the status page |
//! | [`site_loss`] | tells how many sites the voters survive; ends a cut between two sites |
//! | [`probes`] | checks the nodes for which a put waits |
//! | [`space`], [`fairness`] | keeps the volumes from filling up; gives tenants their turns |
//! | [`preview`] | applies a command to a copy of the state before its turn |
//! | [`completions`], [`silent_puts`] | corrects the salts of uploads below level 3; aborts the uploads of puts that have gone |

mod access;
mod attestations;
mod backups;
mod changes;
mod completions;
mod dispatch;
mod failover;
mod fairness;
mod follower;
mod jobs;
mod keys;
mod ledgers;
mod moved;
mod observer;
mod operations;
mod preview;
mod probes;
mod queries;
mod reach;
mod service;
mod silent_puts;
mod site_loss;
mod sites;
mod space;
mod status;
mod tasks;
mod tenants;
mod traffic;
mod upgrade;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use env::rpc::{Caller, Local, serve};
use env::{Clock, DaemonEnv, Kvs, Listener, Lock, LockGuard, Net, NetError, Spawn, Task};
use proto::wire::command::Action;
use proto::wire::outcome::Outcome;
use proto::{ErrorCode, Failure, InvalidInput};
use tracing::{info, warn};

use crate::options::Options;
use crate::raft::handle::{Closed, User};
use crate::raft::node::{Ending, Leadership, RaftNode};
use crate::raft::peers::Peers;
use crate::raft::peers::addresses::Addresses;
use crate::raft::replica::Replica;
use crate::raft::root::RaftStore;
use crate::server::jobs::{bulk, recoding, rounds};
use service::{ServerState, Service};

pub use crate::raft::root::RaftStoreError;
pub use observer::Observer;

/// How long a stopping leader waits for its successor.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a stopping server waits for the last user of its stores.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

type TaskOf<E> = <<E as env::Env>::Spawn as Spawn>::Task;

/// A running metadata server. Dropping the handle leaves the server running until its host ends: use [`stop`](Server::stop).
pub struct Server<E: DaemonEnv> {
    env: E,
    address: String,
    service: Service<E>,
    observer: Observer<E>,
    ending: Ending,
    running: Lock<Option<Running<E>>>,
}

/// The parts that end with the server.
struct Running<E: DaemonEnv> {
    tasks: Vec<TaskOf<E>>,
    raft: RaftNode<E>,
    closed: Closed,
}

/// A metadata server did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The settings do not fit together.
    #[error("the settings of this metadata server: {0}")]
    Options(#[from] InvalidInput),
    /// The data directory cannot be used, or belongs to another server.
    #[error(transparent)]
    RaftStore(#[from] RaftStoreError),
    /// The cluster that the stores name cannot be joined.
    #[error(transparent)]
    Cluster(Failure),
    /// The server cannot listen on its address.
    #[error(transparent)]
    Listen(#[from] NetError),
    /// The log or the state cannot be read.
    #[error("the stores of this metadata server: {0}")]
    Stores(#[source] io::Error),
}

/// Why a server has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stopped {
    /// The server was asked to stop.
    Requested,
    /// The server cannot go on. The process should end with an error, and be started again.
    Failed(String),
}

impl<E: DaemonEnv> Server<E> {
    /// Opens the stores, listens, and takes part in Raft. A server whose stores are new waits until it is bootstrapped,
    /// or until the leader of a cluster adds it.
    ///
    /// Dropping this future may leave the stores open for a moment.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn start(env: E, options: Options) -> Result<Self, StartError> {
        options.check()?;
        let (user, closed) = User::first();
        let local = Local::knowing(options.knows);
        let root = RaftStore::open(env.kvs(), options.id, &user, &local).await?;
        if let Some(cluster) = root.cluster()? {
            local.join(cluster).map_err(StartError::Cluster)?;
        }
        let invited = root.invited()?;
        let listener = env.net().listen(&options.listen).await?;
        let address = listener.address();
        let caller = Caller::new(env.clone(), local.clone());
        let advertised = options.advertise.clone().unwrap_or_else(|| address.clone());
        let members = options.members.iter().map(|(id, address)| (id.0, address.clone()));
        let addresses = Addresses::new(moved::reachable(&advertised).unwrap_or_default(), members);
        let rack =
            Vec::from_iter(options.site.iter().chain(&options.rack).map(proto::Label::as_str)).join("/");
        let peers = Peers { addresses, rack, chunk_bytes_max: Some(options.page_bytes), ..Peers::default() };
        let (id, caller_of) = (options.id, caller.clone());
        let raft = RaftNode::start(env.clone(), id, peers, &options.raft, root.clone(), &user, caller_of);
        let raft = raft.await.map_err(StartError::Stores)?;
        drop(user);
        info!(id = %options.id, address, advertised, cluster = ?local.cluster(), "metadata server started");

        let ending = raft.ending();
        let shared = ServerState::new(env.clone(), options, local.clone(), root, raft.clone(), caller);
        shared.refresh_trust();
        let service = Service::new(Arc::new(shared));
        let observer = Observer::new(service.clone(), local.clone());
        let mut tasks = vec![
            env.spawn().spawn("meta-serve", serve(env.clone(), local, listener, service.clone())),
            env.spawn().spawn("meta-lead", rounds::lead(service.clone())),
            env.spawn().spawn("meta-failover", failover::watch_leader(service.clone())),
            env.spawn().spawn("meta-reach", reach::watch(service.clone())),
            env.spawn().spawn("meta-sites", site_loss::watch(service.clone())),
            env.spawn().spawn("meta-delete", bulk::run(service.clone())),
            env.spawn().spawn("meta-recode", recoding::run(service.clone())),
            env.spawn().spawn("meta-space", space::watch(service.clone())),
            env.spawn().spawn("meta-log", space::bound_log(service.clone())),
            env.spawn().spawn("meta-compact", space::compact(service.clone())),
            env.spawn().spawn("meta-audit", access::report_calls(service.clone())),
            env.spawn().spawn("meta-load", fairness::report_load(service.clone())),
            env.spawn().spawn("meta-traffic", traffic::report(service.clone())),
            env.spawn().spawn("meta-silent", silent_puts::run(service.clone())),
            env.spawn().spawn("meta-moved", moved::follow_members(service.clone())),
        ];
        if !invited.is_empty() {
            tasks.push(env.spawn().spawn("meta-invite", backups::invite_members(service.clone(), invited)));
        }
        let running = Lock::new(Some(Running { tasks, raft, closed }));
        Ok(Self { env, address, service, observer, ending, running })
    }

    /// `host:port` that the server listens on.
    pub fn address(&self) -> String {
        self.address.clone()
    }

    /// A handle for the metrics and the status page. It keeps no store open.
    pub fn observer(&self) -> Observer<E> {
        self.observer.clone()
    }

    /// This server's copy of the state, for tests and for the simulator; `None` once the server has been stopped. The
    /// copy may be behind the leader's. It keeps the stores open, so drop it before [`stop`](Self::stop).
    pub fn replica(&self) -> Option<Replica<<E::Kvs as Kvs>::Kv>> {
        self.running().as_ref().map(|running| running.raft.replica().clone())
    }

    /// Term and leader as this server knows them, which may be out of date; `None` once it has been
    /// stopped.
    pub fn leadership(&self) -> Option<Leadership> {
        self.running().as_ref().map(|running| running.raft.leadership())
    }

    /// Proposes a command as the leader's rounds do, and waits for its result. This is for tests, and for the simulator,
    /// whose leaders decide too late. Dropping this future leaves open whether the command will be carried out.
    ///
    /// # Errors
    ///
    /// The failure of a command that was refused when it was applied; `NotLeader`; `Unavailable` when this server is stopping.
    pub async fn propose(&self, action: Action) -> Result<Outcome, Failure> {
        let stopping = || Failure::new(ErrorCode::Unavailable, "this metadata server is stopping");
        let shared = self.service.shared().ok_or_else(stopping)?;
        shared.propose(action).await
    }

    /// Returns when the server has ended, by [`stop`](Self::stop) or because it cannot go on.
    pub async fn stopped(&self) -> Stopped {
        let reason = self.ending.reason().await;
        if self.service.is_stopping() { Stopped::Requested } else { Stopped::Failed(reason) }
    }

    /// Ends the server: hands leadership over, lets openraft end, and closes the stores, so that they
    /// can be opened again. The second call does nothing.
    ///
    /// Must not be dropped before it returns: the server would be left half stopped.
    pub async fn stop(&self) {
        let running = self.running().take();
        let Some(Running { tasks, raft, mut closed }) = running else { return };
        if raft.leadership().leads
            && let Some(successor) = raft.best_successor()
            && let Err(error) = raft.transfer_leader(successor, HAND_OVER_TIMEOUT).await
        {
            warn!(%error, "leadership could not be handed over: there will be an election");
        }
        self.service.stop();
        for task in tasks {
            task.abort();
            task.join().await;
        }
        raft.shutdown().await;
        drop(raft);
        if self.env.clock().timeout(CLOSE_TIMEOUT, closed.wait()).await.is_err() {
            warn!("the stores are still in use: they close when the process ends");
        }
        info!("metadata server stopped");
    }

    fn running(&self) -> LockGuard<'_, Option<Running<E>>> {
        self.running.lock()
    }
}
