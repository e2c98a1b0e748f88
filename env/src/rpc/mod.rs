//! Requests and replies over a [`Net`](crate::Net).
//!
//! Each request has a stream of its own: a length-prefixed [`wire::Request`](proto::wire::Request), then its
//! payload. The reply comes back on the same stream in the same form. The first stream of a connection carries
//! a [`wire::Hello`](proto::wire::Hello) in each direction instead. So both sides know the versions of the
//! other, and know that both belong to the same cluster.
//!
//! [`serve`] answers requests. It checks the rights of the peer, keeps the deadline, and turns each error into
//! an answer, so that no message of a peer stops the daemon. [`Caller`] sends requests, and keeps a connection
//! to each peer. [`Leader`] sends requests to the current leader of the metadata service.

mod caller;
mod checkpoints;
mod followers;
mod hello;
mod leader;
mod requests;
mod server;
mod stream;
mod successor;
mod tally;
mod trust;

pub use caller::{CallError, Caller, Reply, Target};
pub use hello::{Local, Software};
pub use leader::Leader;
pub use requests::{Answered, Requests};
pub use server::{Answer, Handler, Incoming, RecvOf, UNKNOWN_CALL, serve};
pub use stream::{Origin, Payload};
pub use tally::Tally;
pub use trust::Trust;
