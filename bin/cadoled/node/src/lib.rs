//! The storage node, compiled for real machines.
//!
//! The compiler generates generic code in the crate that uses it with concrete types. This crate does so for
//! [`node::Server`], and offers only a trait object. So an edit elsewhere in `cadoled` does not compile the shard store.

use std::pin::Pin;

use env::rpc::Local;
use node::{Options, StartError};
use os::Host;
use proto::wire;

/// A boxed future.
pub type Pending<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// A running [`node::Server`].
#[expect(missing_docs, reason = "the methods of the server say what they do")]
pub trait Server: Send + Sync {
    fn address(&self) -> String;
    fn local(&self) -> &Local;
    fn set_power(&self, power: wire::Power);
    fn stop(self: Box<Self>) -> Pending<()>;
}

/// See [`node::Server::start`].
#[inline(never)]
pub fn start(host: Host, options: Options) -> Pending<Result<Box<dyn Server>, StartError>> {
    Box::pin(async { Ok(Box::new(node::Server::start(host, options).await?) as Box<dyn Server>) })
}

impl Server for node::Server<Host> {
    fn address(&self) -> String {
        self.address()
    }

    fn local(&self) -> &Local {
        self.local()
    }

    fn set_power(&self, power: wire::Power) {
        self.set_power(power);
    }

    fn stop(self: Box<Self>) -> Pending<()> {
        Box::pin((*self).stop())
    }
}
