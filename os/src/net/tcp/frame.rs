//! The frames that carry many streams on one connection.
//!
//! ```text
//! 0      1        9       13
//! +------+--------+-------+-----------------------------------+
//! | kind | stream | value | `value` bytes, for data and close |
//! | u8   | u64    | u32   |                                   |
//! +------+--------+-------+-----------------------------------+
//! ```
//!
//! Numbers are little endian. TLS protects the bytes, and its protocol name is the version of this format.

use bytes::{Buf, BufMut, Bytes};

/// Bytes of a header.
pub(super) const HEADER_BYTES: usize = 13;
/// Bytes of the longest payload. A shard of the default size is one frame, so its receiver joins no pieces.
pub(super) const PAYLOAD_BYTES_MAX: u32 = 1 << 20;

/// The meaning of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The sender is alive.
    Ping = 0,
    /// The sender opens the stream.
    Open = 1,
    /// The payload has the next bytes of the stream.
    Data = 2,
    /// The sender has written all bytes of the stream.
    Finish = 3,
    /// The sender gives up writing the stream.
    Reset = 4,
    /// The sender gives up reading the stream.
    Stop = 5,
    /// `value` bytes of the stream's window are free again.
    StreamCredit = 6,
    /// `value` bytes of the connection's window are free again.
    ConnectionCredit = 7,
    /// The receiver may open `value` more streams.
    OpenCredit = 8,
    /// The sender closes the connection. The payload is the reason.
    Close = 9,
}

impl Kind {
    /// All kinds, in the order of their numbers.
    pub(super) const ALL: [Self; 10] = [
        Self::Ping,
        Self::Open,
        Self::Data,
        Self::Finish,
        Self::Reset,
        Self::Stop,
        Self::StreamCredit,
        Self::ConnectionCredit,
        Self::OpenCredit,
        Self::Close,
    ];
}

/// The peer broke a rule of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the peer sent {0}")]
pub(super) struct Violation(pub(super) &'static str);

/// A frame. Fields that its kind does not use are zero or empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Frame {
    pub(super) kind: Kind,
    pub(super) stream: u64,
    pub(super) value: u32,
    pub(super) payload: Bytes,
}

impl Frame {
    /// A frame without a payload.
    pub(super) const fn new(kind: Kind, stream: u64, value: u32) -> Self {
        Self { kind, stream, value, payload: Bytes::new() }
    }

    /// A frame with the first bytes of `bytes`: at most `limit`, and at most as many as a frame carries.
    pub(super) fn carrying(kind: Kind, stream: u64, bytes: &Bytes, limit: u32) -> Self {
        let limit = limit.min(PAYLOAD_BYTES_MAX);
        let value = u32::try_from(bytes.len()).map_or(limit, |length| length.min(limit));
        Self { kind, stream, value, payload: bytes.slice(..value as usize) }
    }

    pub(super) fn header(&self) -> [u8; HEADER_BYTES] {
        let mut header = [0; HEADER_BYTES];
        let mut rest = &mut header[..];
        rest.put_u8(self.kind as u8);
        rest.put_u64_le(self.stream);
        rest.put_u32_le(self.value);
        header
    }

    /// Returns the frame without its payload, and the length of the payload that follows the header.
    pub(super) fn parse(header: &[u8; HEADER_BYTES]) -> Result<(Self, usize), Violation> {
        let mut rest = &header[..];
        let kind =
            Kind::ALL.get(usize::from(rest.get_u8())).ok_or(Violation("a frame of an unknown kind"))?;
        let frame = Self::new(*kind, rest.get_u64_le(), rest.get_u32_le());
        let length = if matches!(kind, Kind::Data | Kind::Close) { frame.value } else { 0 };
        if length > PAYLOAD_BYTES_MAX {
            return Err(Violation("a frame that is too long"));
        }
        Ok((frame, length as usize))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes of a header and the numbers of the kinds never change.
    #[test]
    fn golden() {
        let frame = Frame::carrying(Kind::Data, 0x0102, &Bytes::from_static(b"abcd"), 3);
        assert_eq!(frame.header(), [2, 2, 1, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0]);
        assert_eq!(Frame::parse(&frame.header()), Ok((Frame::new(Kind::Data, 0x0102, 3), 3)));
        assert_eq!(Kind::ALL.map(|kind| kind as u8), [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
    }

    /// Unknown kinds and long payloads are refused before any memory is taken.
    #[test]
    fn wrong_headers_are_refused() {
        assert!(Frame::parse(&[10; HEADER_BYTES]).is_err());
        for kind in [Kind::Data, Kind::Close] {
            assert!(Frame::parse(&Frame::new(kind, 0, PAYLOAD_BYTES_MAX).header()).is_ok());
            assert!(Frame::parse(&Frame::new(kind, 0, PAYLOAD_BYTES_MAX + 1).header()).is_err());
        }
    }
}
