//! The metadata server, compiled for real machines.
//!
//! The compiler generates generic code in the crate that uses it with concrete types. This crate does so for
//! [`meta::Server`], and offers only trait objects and boxed futures. So an edit elsewhere in `cadoled` does not compile Raft.

use std::pin::Pin;

use env::rpc::Local;
use meta::raft::Leadership;
use meta::{Options, StartError, Stopped};
use os::Host;
use proto::{Failure, wire};

/// A boxed future.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A running [`meta::Server`].
#[expect(missing_docs, reason = "the methods of the server say what they do")]
pub trait Server: Send + Sync {
    fn address(&self) -> String;
    fn observer(&self) -> Box<dyn Observer>;
    /// The totals in this server's copy of the state. `None` once the server has stopped.
    fn totals(&self) -> Option<wire::Totals>;
    fn stopped(&self) -> Pending<'_, Stopped>;
    fn stop(&self) -> Pending<'_, ()>;
}

/// A [`meta::Observer`].
#[expect(missing_docs, reason = "the methods of the observer say what they do")]
pub trait Observer: Send + Sync {
    fn local(&self) -> &Local;
    fn leadership(&self) -> Option<(Leadership, u64)>;
    fn is_stalled_alone(&self) -> bool;
    fn overview(&self) -> Pending<'_, Result<(wire::GetStatusReply, Vec<wire::Tenant>), Failure>>;
}

/// See [`meta::Server::start`].
#[inline(never)]
pub fn start(host: Host, options: Options) -> Pending<'static, Result<Box<dyn Server>, StartError>> {
    Box::pin(async { Ok(Box::new(meta::Server::start(host, options).await?) as Box<dyn Server>) })
}

impl Server for meta::Server<Host> {
    fn address(&self) -> String {
        self.address()
    }

    fn observer(&self) -> Box<dyn Observer> {
        Box::new(self.observer())
    }

    fn totals(&self) -> Option<wire::Totals> {
        self.replica().map(|replica| replica.read_memory(|state| state.totals().clone()))
    }

    fn stopped(&self) -> Pending<'_, Stopped> {
        Box::pin(self.stopped())
    }

    fn stop(&self) -> Pending<'_, ()> {
        Box::pin(self.stop())
    }
}

impl Observer for meta::Observer<Host> {
    fn local(&self) -> &Local {
        self.local()
    }

    fn leadership(&self) -> Option<(Leadership, u64)> {
        self.leadership()
    }

    fn is_stalled_alone(&self) -> bool {
        self.is_stalled_alone()
    }

    fn overview(&self) -> Pending<'_, Result<(wire::GetStatusReply, Vec<wire::Tenant>), Failure>> {
        Box::pin(self.overview())
    }
}
