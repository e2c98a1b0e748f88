//! The records of TLS 1.3 after the handshake (RFC 8446, sections 5 and 4.6.3), decrypted in the buffer that the socket fills.
//!
//! rustls 0.23 copies each received record to a buffer of its own, also with its unbuffered interface. So this module takes the
//! place that rustls offers to TLS in the kernel. It only frames and counts records. rustls encrypts and decrypts them, and derives
//! all keys. The peer sees ordinary TLS.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use rustls::crypto::cipher::{
    AeadKey, InboundOpaqueMessage, Iv, MessageDecrypter, MessageEncrypter, OutboundChunks,
    OutboundPlainMessage,
};
use rustls::kernel::KernelConnection;
use rustls::{ConnectionTrafficSecrets, ContentType, ExtractedSecrets, ProtocolVersion, Tls13CipherSuite};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Bytes of a record's header: its type, a legacy version and its length.
pub(super) const HEADER_BYTES: usize = 5;
const PLAINTEXT_BYTES_MAX: usize = 1 << 14;
const CIPHERTEXT_BYTES_MAX: usize = PLAINTEXT_BYTES_MAX + 256;
/// The buffer for reads begins with this size, and doubles whenever it is full. So idle connections take little memory.
const READ_BYTES_MIN: usize = 4 << 10;
const READ_BYTES_MAX: usize = 256 << 10;
/// The most records that are encrypted for one write to the socket. They and the kernel's copy fit the cache of one core.
const WRITE_RECORDS_MAX: usize = 12;
/// Bytes are copied into records in pieces of this size. For longer ones glibc uses `rep movsb`, which is ten times slower on
/// AMD Zen 3 if the target lies a few bytes further into its page than the source. Behind the headers, a shard lies just so.
const COPY_BYTES: usize = 2 << 10;

const CLOSE_NOTIFY: [u8; 2] = [1, 0];
const KEY_UPDATE: [u8; 5] = [24, 0, 0, 1, 0];
/// A key update that asks the receiver for one of its own.
const KEY_UPDATE_REQUEST: [u8; 5] = [24, 0, 0, 1, 1];

/// The type of a record, and the length of its body.
pub(super) fn parse_header([kind, _, _, high, low]: [u8; HEADER_BYTES]) -> io::Result<(ContentType, usize)> {
    let length = usize::from(u16::from_be_bytes([high, low]));
    if length > CIPHERTEXT_BYTES_MAX {
        return Err(io::Error::other(rustls::Error::PeerSentOversizedRecord));
    }
    Ok((kind.into(), length))
}

enum Direction {
    Sending,
    Receiving,
}

/// The number of the next record, and its key.
type Secret = (u64, ConnectionTrafficSecrets);

/// A socket with TLS. After an error, it must not be used again.
pub(super) struct Records<T> {
    socket: T,
    suite: &'static Tls13CipherSuite,
    next_secret: Box<dyn FnMut(Direction) -> Result<Secret, rustls::Error> + Send>,
    sending: Key<dyn MessageEncrypter>,
    receiving: Key<dyn MessageDecrypter>,
    /// One key encrypts at most this many records.
    records_max: u64,
    is_update_requested: bool,
    /// Encrypted records, and the bytes of the first one that the socket has taken.
    output: VecDeque<Vec<u8>>,
    written: usize,
    is_shut_down: bool,
    input: Vec<u8>,
    /// The decrypted bytes of `input` that were not read yet, and the bytes behind them that are still encrypted.
    plaintext: Range<usize>,
    ciphertext: Range<usize>,
    has_ended: bool,
}

/// A key, and the number of its next record.
struct Key<C: ?Sized> {
    cipher: Box<C>,
    sequence: u64,
}

impl<C: ?Sized> Key<C> {
    fn new((sequence, secret): Secret, cipher: impl FnOnce(AeadKey, Iv) -> Box<C>) -> io::Result<Self> {
        use ConnectionTrafficSecrets::{Aes128Gcm, Aes256Gcm, Chacha20Poly1305};
        let (Aes128Gcm { key, iv } | Aes256Gcm { key, iv } | Chacha20Poly1305 { key, iv }) = secret else {
            return Err(io::Error::other("the cipher is unknown"));
        };
        Ok(Self { cipher: cipher(key, iv), sequence })
    }

    /// Takes the number of a record. No number is used twice.
    fn next(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence - 1
    }
}

impl<T> Records<T> {
    pub(super) fn new<D: Send + 'static>(
        socket: T,
        secrets: ExtractedSecrets,
        mut schedule: KernelConnection<D>,
    ) -> io::Result<Self> {
        let suite = schedule
            .negotiated_cipher_suite()
            .tls13()
            .ok_or_else(|| io::Error::other("this is not TLS 1.3"))?;
        Ok(Self {
            socket,
            suite,
            next_secret: Box::new(move |direction| match direction {
                Direction::Sending => schedule.update_tx_secret(),
                Direction::Receiving => schedule.update_rx_secret(),
            }),
            sending: Key::new(secrets.tx, |key, iv| suite.aead_alg.encrypter(key, iv))?,
            receiving: Key::new(secrets.rx, |key, iv| suite.aead_alg.decrypter(key, iv))?,
            records_max: suite.common.confidentiality_limit,
            is_update_requested: false,
            output: VecDeque::new(),
            written: 0,
            is_shut_down: false,
            input: vec![0; READ_BYTES_MIN],
            plaintext: 0..0,
            ciphertext: 0..0,
            has_ended: false,
        })
    }

    fn encrypt(&mut self, typ: ContentType, payload: OutboundChunks<'_>) -> io::Result<()> {
        let (message, sequence) =
            (OutboundPlainMessage { typ, version: ProtocolVersion::TLSv1_2, payload }, self.sending.next());
        self.output
            .push_back(self.sending.cipher.encrypt(message, sequence).map_err(io::Error::other)?.encode());
        Ok(())
    }

    /// Replaces the sending key if it is used up, or if the peer has asked for that.
    fn update_key(&mut self) -> io::Result<()> {
        if std::mem::take(&mut self.is_update_requested) || self.sending.sequence + 1 >= self.records_max {
            self.encrypt(ContentType::Handshake, KEY_UPDATE[..].into())?;
            let secret = (self.next_secret)(Direction::Sending).map_err(io::Error::other)?;
            self.sending = Key::new(secret, |key, iv| self.suite.aead_alg.encrypter(key, iv))?;
        }
        Ok(())
    }

    /// Decrypts the next record in place. Returns false if it has not arrived completely.
    fn decrypt(&mut self) -> io::Result<bool> {
        let Some((header, rest)) = self.input[self.ciphertext.clone()].split_first_chunk_mut() else {
            return Ok(false);
        };
        let (ContentType::ApplicationData, length) = parse_header(*header)? else {
            return Err(io::Error::other("the peer sent a TLS record without encryption"));
        };
        let Some(body) = rest.get_mut(..length) else { return Ok(false) };
        let record = InboundOpaqueMessage::new(ContentType::ApplicationData, ProtocolVersion::TLSv1_2, body);
        let sequence = self.receiving.next();
        let message = self.receiving.cipher.decrypt(record, sequence).map_err(io::Error::other)?;
        let start = self.ciphertext.start + HEADER_BYTES;
        self.ciphertext.start = start + length;
        match (message.typ, message.payload) {
            (ContentType::ApplicationData, bytes) => self.plaintext = start..start + bytes.len(),
            (ContentType::Alert, alert) if alert == CLOSE_NOTIFY => self.has_ended = true,
            (ContentType::Alert, [_, alert]) => {
                return Err(io::Error::other(rustls::Error::AlertReceived((*alert).into())));
            }
            (ContentType::Handshake, update) if update == KEY_UPDATE || update == KEY_UPDATE_REQUEST => {
                self.is_update_requested |= update == KEY_UPDATE_REQUEST;
                let secret = (self.next_secret)(Direction::Receiving).map_err(io::Error::other)?;
                self.receiving = Key::new(secret, |key, iv| self.suite.aead_alg.decrypter(key, iv))?;
            }
            // No version of Cadole sends session tickets.
            _ => return Err(io::Error::other("the peer sent an unexpected TLS message")),
        }
        Ok(true)
    }
}

impl<T: AsyncRead + Unpin> Records<T> {
    /// Reads from the socket, behind the incomplete record.
    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.ciphertext.end == self.input.len() {
            self.input.resize(READ_BYTES_MAX.min(2 * self.input.len()), 0);
        }
        self.input.copy_within(self.ciphertext.clone(), 0);
        self.ciphertext = 0..self.ciphertext.len();
        let mut free = ReadBuf::new(&mut self.input[self.ciphertext.end..]);
        ready!(Pin::new(&mut self.socket).poll_read(context, &mut free))?;
        self.ciphertext.end += free.filled().len();
        Poll::Ready(if free.filled().is_empty() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) })
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Records<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.plaintext.is_empty() && !self.has_ended {
            if !self.decrypt()? {
                ready!(self.poll_receive(context))?;
            }
        }
        let length = self.plaintext.len().min(buffer.remaining());
        buffer.put_slice(&self.input[self.plaintext.start..][..length]);
        self.plaintext.start += length;
        Poll::Ready(Ok(()))
    }
}

/// Written bytes reach the socket with the next write or flush.
impl<T: AsyncWrite + Unpin> AsyncWrite for Records<T> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.as_mut().poll_flush(context))?;
        let mut pieces = parts.iter().flat_map(|part| part.chunks(COPY_BYTES)).peekable();
        let (mut taken, mut record) = (0, Vec::new());
        while pieces.peek().is_some() && self.output.len() < WRITE_RECORDS_MAX {
            let end = taken + PLAINTEXT_BYTES_MAX;
            while let Some(piece) = pieces.next_if(|piece| taken + piece.len() <= end) {
                taken += piece.len();
                record.push(piece);
            }
            self.update_key()?;
            self.encrypt(ContentType::ApplicationData, OutboundChunks::new(&record))?;
            record.clear();
        }
        Poll::Ready(Ok(taken))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { socket, output, written, .. } = self.get_mut();
        while !output.is_empty() {
            let mut records: Vec<_> = output.iter().map(|record| IoSlice::new(record)).collect();
            records[0].advance(*written);
            match ready!(Pin::new(&mut *socket).poll_write_vectored(context, &records))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                bytes => *written += bytes,
            }
            while let Some(rest) = output.front().and_then(|record| written.checked_sub(record.len())) {
                *written = rest;
                output.pop_front();
            }
        }
        Pin::new(socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !std::mem::replace(&mut self.is_shut_down, true) {
            self.encrypt(ContentType::Alert, CLOSE_NOTIFY[..].into())?;
        }
        ready!(self.as_mut().poll_flush(context))?;
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

#[cfg(test)]
#[cfg(all(feature = "authority", feature = "http"))]
mod tests;
