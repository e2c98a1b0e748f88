//! Streams on TLS over TCP, which behave like those of QUIC.
//!
//! With TCP, the kernel and the network card cut bytes into packets and acknowledge them, so a byte costs the same whatever the
//! size of packets. [`streams`] has the rules, [`frame`] the format, and [`driver`] the one task of each connection.
//! [`handshake`] and [`records`] are the TLS below them.

mod connection;
mod driver;
mod frame;
mod handshake;
mod outbox;
mod records;
mod socket;
mod streams;

pub(super) use connection::{Connection, RecvHalf, SendHalf};
pub(super) use driver::is_hang_up;
pub(super) use socket::Socket;
