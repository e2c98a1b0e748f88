//! The simulated network, with the behaviour that QUIC offers to users of quinn.
//!
//! Connections are between the holders of two identities, and have ordered streams. Datagrams are not simulated. Above
//! QUIC, a lost, repeated or reordered datagram is visible only as a delay of its stream. So each write gets a random
//! arrival time when it is sent, and keeps its order within the stream. Streams do not block one another. The limits
//! and timeouts are those of `os`: 1 MiB of unread bytes per stream and 16 MiB per direction, 256 open streams per
//! side, 2.5 s to connect, and 5 s of idle time.
//!
//! [`Network`] can inject these faults: latency spikes, connections that break within a message, and writes that arrive
//! in pieces ([`NetFaults`]); links that are cut or slow, in each direction separately ([`Link`]); broken connections
//! that each end notices at a different time; and a [`Tap`] that observes, replaces or refuses single writes. When a
//! host dies, its peers notice this after the idle timeout, or earlier if a new process listens at the same address. A
//! paused host also keeps its connections until the idle timeout. With [`Network::set_tcp`], peers learn at once of a process
//! that dies on a running machine.
//!
//! In all cases, the bytes of a stream arrive completely, in order and unchanged, or the stream fails, unless the tap
//! replaces them. A write's latency depends on its length only after [`Network::set_bandwidth`]. The simulation ignores
//! the delay until a new stream may replace a finished one.
//!
//! | file | |
//! | --- | --- |
//! | `network` | links, listeners, connections, and their faults |
//! | `faults` | the configuration of faults, and the tap |
//! | `simnet`, `listener`, `connection` | the traits of `env` |
//! | `conn` | the two ends of a connection, and how each notices its loss |
//! | `flow` | the operations of an end on streams |
//! | `pipe` | one direction of a stream |
//! | `wait` | waiting tasks, with one timer each |

mod conn;
mod connection;
mod faults;
mod flow;
mod listener;
mod network;
mod pipe;
mod simnet;
#[cfg(test)]
mod tests;
mod wait;

pub use connection::{SimConnection, SimRecv, SimSend};
pub use faults::{Direction, Link, NetFaults, Sent, Tap, Verdict};
pub use listener::SimListener;
pub use network::Network;
pub use simnet::SimNet;
