//! Streams on TLS over TCP, which behave like those of QUIC.
//!
//! With TCP, the kernel and the network card cut bytes into packets and acknowledge them, so a byte costs the same whatever the
//! size of packets. [`streams`] has the rules, [`frame`] the format, and [`driver`] the one task of each connection.

mod connection;
mod driver;
mod frame;
mod outbox;
mod socket;
mod streams;

pub(super) use connection::{Connection, RecvHalf, SendHalf};
pub(super) use socket::Socket;
