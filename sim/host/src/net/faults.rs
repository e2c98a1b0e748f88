//! The faults of the network, and the interface to observe it.

use bytes::Bytes;

use crate::host::HostId;

/// The behaviour of the network between all hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NetFaults {
    /// Minimum and maximum latency of a message in one direction, in microseconds.
    pub latency_us: (u64, u64),
    /// How often a message is lost and sent again, in a million.
    pub spike_ppm: u32,
    /// Minimum and maximum additional delay in this case, in microseconds.
    pub spike_us: (u64, u64),
    /// How often a write breaks its connection, in a million. A part of its bytes may be delivered.
    pub reset_ppm: u32,
    /// How often a write arrives in two pieces at different times, in a million.
    pub split_ppm: u32,
}

impl Default for NetFaults {
    /// The latencies of a data centre without errors.
    fn default() -> Self {
        Self {
            latency_us: (50, 500),
            spike_ppm: 200,
            spike_us: (10_000, 300_000),
            reset_ppm: 0,
            split_ppm: 30_000,
        }
    }
}

/// The state of the link from one host to another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Link {
    /// The link works.
    #[default]
    Up,
    /// Nothing arrives.
    Cut,
    /// Everything is delayed.
    Slow {
        /// The delay in microseconds.
        extra_us: u64,
    },
}

/// A write that is about to be sent.
#[derive(Clone, Copy, Debug)]
pub struct Sent<'a> {
    /// The sender.
    pub from: HostId,
    /// The receiver.
    pub to: HostId,
    /// The number of the connection, from 1 on in the order of their creation.
    pub connection: u64,
    /// The number of the stream within the connection.
    pub stream: u64,
    /// True if the sender has opened the stream.
    pub opener: bool,
    /// The index of the write within its direction of the stream, from 0 on.
    pub index: u64,
    /// The bytes, at least one.
    pub bytes: &'a Bytes,
}

impl Sent<'_> {
    /// The direction of the stream to which the write belongs.
    pub fn direction(&self) -> Direction {
        Direction { connection: self.connection, stream: self.stream, is_from_opener: self.opener }
    }
}

/// One direction of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Direction {
    pub(super) connection: u64,
    pub(super) stream: u64,
    pub(super) is_from_opener: bool,
}

/// The decision of a tap about a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Send the write unchanged.
    Pass,
    /// Send these bytes instead.
    Replace(Bytes),
    /// Reset the stream instead. To both sides, the other one seems to have reset it. The connection stays open.
    Reset,
    /// Send the write, but let neither it nor the later writes of its direction arrive before
    /// [`release`](super::Network::release), or before a cut of the link ends. Other streams go on.
    Hold,
}

/// Observes each write of all connections before it is sent.
///
/// It is called without any lock, so it may cut links and break connections.
pub trait Tap: Send + Sync {
    /// Decides about this write. The decision must depend only on events of the world.
    fn message(&self, sent: Sent<'_>) -> Verdict;
}
