//! The production daemons, compiled for simulated machines.
//!
//! Daemons are generic over `env`, and the compiler generates code for generic types in the crate
//! that uses them with concrete types. This crate does so, and offers functions and traits without type parameters. So
//! the simulator, and tests that start daemons, compile without the daemons' code.

use std::pin::Pin;
use std::sync::Arc;

use meta::Stopped;
use meta::raft::Leadership;
use proto::Failure;
use proto::wire::command::Action;
use proto::wire::outcome::Outcome;
use simhost::SimEnv;

/// A boxed future.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A running [`meta::Server`]. Each method corresponds to the server's method with the same name.
#[expect(missing_docs, reason = "the methods of the server say what they do")]
pub trait MetaServer: Send + Sync {
    fn leadership(&self) -> Option<Leadership>;
    fn propose(&self, action: Action) -> Pending<'_, Result<Outcome, Failure>>;
    fn stopped(&self) -> Pending<'_, Stopped>;
    fn stop(&self) -> Pending<'_, ()>;
}

/// A running [`node::Server`].
pub trait StorageNode: Send + Sync {
    /// See [`node::Server::stop`].
    fn stop(self: Box<Self>) -> Pending<'static, ()>;
}

/// See [`meta::Server::start`].
pub fn start_meta(
    env: SimEnv,
    options: meta::Options,
) -> Pending<'static, Result<Arc<dyn MetaServer>, meta::StartError>> {
    Box::pin(async { Ok(Arc::new(meta::Server::start(env, options).await?) as Arc<dyn MetaServer>) })
}

/// See [`node::Server::start`].
pub fn start_node(
    env: SimEnv,
    options: node::Options,
) -> Pending<'static, Result<Box<dyn StorageNode>, node::StartError>> {
    Box::pin(async { Ok(Box::new(node::Server::start(env, options).await?) as Box<dyn StorageNode>) })
}

impl MetaServer for meta::Server<SimEnv> {
    fn leadership(&self) -> Option<Leadership> {
        self.leadership()
    }

    fn propose(&self, action: Action) -> Pending<'_, Result<Outcome, Failure>> {
        Box::pin(self.propose(action))
    }

    fn stopped(&self) -> Pending<'_, Stopped> {
        Box::pin(self.stopped())
    }

    fn stop(&self) -> Pending<'_, ()> {
        Box::pin(self.stop())
    }
}

impl StorageNode for node::Server<SimEnv> {
    fn stop(self: Box<Self>) -> Pending<'static, ()> {
        Box::pin((*self).stop())
    }
}
