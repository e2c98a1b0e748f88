//! Headers and payloads on one stream.

use bytes::Bytes;
use proto::frame::{self, LENGTH_BYTES};
use proto::prost::Message;
use proto::{ErrorCode, Failure};

use crate::buf::AlignedBuf;
use crate::net::{NetError, RecvStream};

/// An error in the bytes of one stream.
#[derive(Debug)]
pub(super) enum StreamError {
    /// The network failed.
    Net(NetError),
    /// The bytes break the rules. The stream cannot be used any more.
    Invalid(Failure),
}

/// Reads exactly `length` bytes. The memory that is allocated depends on the bytes that arrive, not on the
/// announced length.
pub(super) async fn read_exact<R: RecvStream>(recv: &mut R, length: usize) -> Result<Bytes, StreamError> {
    let mut all = Gathered::new(length);
    while all.missing() > 0 {
        match recv.read(all.missing()).await.map_err(StreamError::Net)? {
            // Often one piece has all bytes. Then it is returned without a copy.
            Some(bytes) if bytes.len() == length => return Ok(bytes),
            Some(bytes) => all.push(&bytes),
            None => {
                return Err(StreamError::Invalid(Failure::new(
                    ErrorCode::InvalidRequest,
                    format!("the stream ended after {} of {length} bytes", all.filled),
                )));
            }
        }
    }
    Ok(all.into_bytes())
}

/// Number of bytes that must have arrived before memory for the whole announced length is allocated.
const FIRST_ROOM_BYTES: usize = 64 * 1024;

/// Joins pieces that arrive one after the other. The first [`FIRST_ROOM_BYTES`] are kept in a small buffer.
/// When more bytes arrive, all bytes go to one buffer that has room for the whole length. This buffer is a used
/// one if one is left, which costs neither page faults nor further copies.
struct Gathered {
    length: usize,
    filled: usize,
    first: Vec<u8>,
    all: Option<AlignedBuf>,
}

impl Gathered {
    fn new(length: usize) -> Self {
        Self { length, filled: 0, first: Vec::new(), all: None }
    }

    fn missing(&self) -> usize {
        self.length - self.filled
    }

    /// Adds bytes, at most as many as are missing.
    fn push(&mut self, bytes: &[u8]) {
        let (begin, end) = (self.filled, self.filled + bytes.len());
        if self.all.is_none() && end <= FIRST_ROOM_BYTES {
            self.first.reserve_exact(self.length.min(FIRST_ROOM_BYTES) - begin);
            self.first.extend_from_slice(bytes);
        } else {
            let all = self.all.get_or_insert_with(|| {
                let mut all = AlignedBuf::uncleared(self.length);
                all.as_mut_slice()[..begin].copy_from_slice(&self.first);
                self.first = Vec::new();
                all
            });
            all.as_mut_slice()[begin..end].copy_from_slice(bytes);
        }
        self.filled = end;
    }

    /// Returns the joined bytes. All bytes must have been added.
    fn into_bytes(self) -> Bytes {
        assert_eq!(self.filled, self.length, "{} of {} bytes are there", self.filled, self.length);
        self.all.map_or_else(|| self.first.into(), AlignedBuf::freeze)
    }
}

/// Reads a length-prefixed message.
pub(super) async fn read_header<M: Message + Default, R: RecvStream>(recv: &mut R) -> Result<M, StreamError> {
    let invalid = |error| StreamError::Invalid(Failure::from(error));
    let prefix = read_exact(recv, LENGTH_BYTES).await?;
    let prefix = <[u8; LENGTH_BYTES]>::try_from(&prefix[..])
        .map_err(|_| StreamError::Invalid(Failure::new(ErrorCode::Internal, "a length of another length")))?;
    let length = frame::header_length(prefix)
        .map_err(|error| StreamError::Invalid(Failure::new(ErrorCode::TooLarge, error.to_string())))?;
    frame::decode(read_exact(recv, length).await?).map_err(invalid)
}

/// The place of a request among those that a server has received.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    /// The number of the connection. One certificate may be in use on a slow link and on a fast one.
    pub connection: u64,
    /// The number of the stream within its connection. A peer sends the bytes of earlier streams first.
    pub stream: u64,
    /// The peer's IP address, if the network has such addresses.
    pub address: Option<std::net::IpAddr>,
}

/// The raw bytes after a header. Dropping the payload tells the peer to stop sending.
pub struct Payload<R> {
    recv: R,
    remaining: u64,
    origin: Origin,
}

impl<R: RecvStream> Payload<R> {
    pub(super) fn new(recv: R, announced: u64, origin: Origin) -> Self {
        Self { recv, remaining: announced, origin }
    }

    /// The stream on which the payload of a request arrives, and on which the answer leaves.
    pub fn origin(&self) -> Origin {
        self.origin
    }

    /// Number of announced bytes that have not been read.
    pub fn remaining(&self) -> u64 {
        self.remaining
    }

    /// Returns the next bytes, and `None` after all announced bytes have been read.
    ///
    /// # Errors
    ///
    /// When the stream breaks or ends early.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        self.next_up_to(usize::MAX).await
    }

    /// Like [`next`](Self::next), with at most `max_bytes`, which is not 0. The others stay within the window of the connection.
    ///
    /// # Errors
    ///
    /// When the stream breaks or ends early.
    pub async fn next_up_to(&mut self, max_bytes: usize) -> Result<Option<Bytes>, Failure> {
        if self.remaining == 0 {
            return Ok(None);
        }
        let max = usize::try_from(self.remaining).unwrap_or(usize::MAX).min(max_bytes);
        match self.recv.read(max).await {
            Ok(Some(bytes)) => {
                self.remaining -= bytes.len() as u64;
                Ok(Some(bytes))
            }
            Ok(None) => Err(Failure::new(
                ErrorCode::InvalidRequest,
                format!("the payload ended {} bytes early", self.remaining),
            )),
            Err(error) => Err(lost(&error)),
        }
    }

    /// Returns all announced bytes in one piece.
    ///
    /// # Errors
    ///
    /// When the stream breaks or ends early.
    pub async fn collect(mut self) -> Result<Bytes, Failure> {
        let length = usize::try_from(self.remaining).unwrap_or(usize::MAX);
        read_exact(&mut self.recv, length).await.map_err(|error| match error {
            StreamError::Net(error) => lost(&error),
            StreamError::Invalid(failure) => failure,
        })
    }

    /// Returns the next length-prefixed message of a payload without announced length, and `None` at its end.
    ///
    /// # Errors
    ///
    /// When the stream breaks, or contains other data.
    pub async fn next_message<M: Message + Default>(&mut self) -> Result<Option<M>, Failure> {
        let first = match self.recv.read(1).await {
            Ok(Some(byte)) => byte,
            Ok(None) => return Ok(None),
            Err(error) => return Err(lost(&error)),
        };
        let message = async {
            let rest = read_exact(&mut self.recv, LENGTH_BYTES - 1).await?;
            let prefix = [first[0], rest[0], rest[1], rest[2]];
            let length = frame::header_length(prefix).map_err(|e| StreamError::Invalid(e.into()))?;
            let bytes = read_exact(&mut self.recv, length).await?;
            frame::decode(bytes).map_err(|e| StreamError::Invalid(e.into()))
        };
        message.await.map(Some).map_err(|error: StreamError| match error {
            StreamError::Net(error) => lost(&error),
            StreamError::Invalid(failure) => failure,
        })
    }
}

fn lost(error: &NetError) -> Failure {
    Failure::new(ErrorCode::Unavailable, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        /// With pieces of any lengths, the joined bytes are in order. Bytes that are announced and do not
        /// arrive take no memory.
        #[test]
        fn room_follows_what_arrives(
            lengths in proptest::collection::vec(0_usize..100_000, 0..20),
            missing in proptest::prop_oneof![proptest::strategy::Just(0), 1_usize..1 << 32],
        ) {
            let pieces: Vec<_> = (0_u8..).zip(lengths).map(|(byte, length)| vec![byte; length]).collect();
            let whole = pieces.concat();
            let mut all = Gathered::new(whole.len() + missing);
            for piece in &pieces {
                if all.filled + piece.len() > FIRST_ROOM_BYTES && missing > 0 {
                    break;
                }
                all.push(piece);
                proptest::prop_assert!(all.first.capacity() <= FIRST_ROOM_BYTES);
                proptest::prop_assert!(all.all.is_none() || all.filled > FIRST_ROOM_BYTES);
            }
            if missing == 0 {
                proptest::prop_assert_eq!(all.into_bytes(), whole);
            }
        }
    }
}
