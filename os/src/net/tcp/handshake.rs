//! The TLS handshake, by rustls' unbuffered interface. Only that interface hands the keys over to [`Records`].

use std::io;
use std::ops::Deref;

use rustls::client::{ClientConnectionData, UnbufferedClientConnection};
use rustls::kernel::KernelConnection;
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{
    ConnectionState, EncodeError, EncodeTlsData, UnbufferedConnectionCommon, UnbufferedStatus,
};
use rustls::{ContentType, ExtractedSecrets};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::records::{HEADER_BYTES, Records, parse_header};
use crate::certificate::Shown;
use crate::net::tls;

/// The most bytes that a peer may send in its handshake.
const HANDSHAKE_BYTES_MAX: usize = 128 << 10;

/// The side of a client or of a server. rustls has the same methods for both, but no common trait.
pub(super) trait Session: Deref<Target = UnbufferedConnectionCommon<Self::Data>> {
    type Data: Send + 'static;

    fn process<'s, 'i>(&'s mut self, input: &'i mut [u8]) -> UnbufferedStatus<'s, 'i, Self::Data>;

    fn into_keys(self) -> Result<(ExtractedSecrets, KernelConnection<Self::Data>), rustls::Error>;
}

impl Session for UnbufferedClientConnection {
    type Data = ClientConnectionData;

    fn process<'s, 'i>(&'s mut self, input: &'i mut [u8]) -> UnbufferedStatus<'s, 'i, Self::Data> {
        self.process_tls_records(input)
    }

    fn into_keys(self) -> Result<(ExtractedSecrets, KernelConnection<Self::Data>), rustls::Error> {
        self.dangerous_into_kernel_connection()
    }
}

impl Session for UnbufferedServerConnection {
    type Data = ServerConnectionData;

    fn process<'s, 'i>(&'s mut self, input: &'i mut [u8]) -> UnbufferedStatus<'s, 'i, Self::Data> {
        self.process_tls_records(input)
    }

    fn into_keys(self) -> Result<(ExtractedSecrets, KernelConnection<Self::Data>), rustls::Error> {
        self.dangerous_into_kernel_connection()
    }
}

/// Runs the handshake. Returns the protected stream, and the identity in the peer's verified certificate.
pub(super) async fn handshake<T: AsyncRead + AsyncWrite + Unpin>(
    mut socket: T,
    mut session: impl Session,
) -> io::Result<(Records<T>, Result<Shown, String>)> {
    let (mut input, mut received_bytes) = (Vec::new(), 0);
    loop {
        let mut output = Vec::new();
        let advanced = advance(&mut session, &mut input, &mut output);
        if advanced.is_err() && session.wants_write() {
            // The alert tells the peer the reason.
            if let Ok(ConnectionState::EncodeTlsData(alert)) = session.process(&mut input).state {
                encode(alert, &mut output)?;
            }
        }
        advanced.and(socket.write_all(&output).await)?;
        if !session.is_handshaking() {
            break;
        }
        received_bytes += read_record(&mut socket, &mut input).await?;
        if received_bytes > HANDSHAKE_BYTES_MAX {
            return Err(io::Error::other("the handshake is too long"));
        }
    }
    let peer = match session.alpn_protocol() {
        Some(_) => tls::identify(session.peer_certificates().unwrap_or_default()),
        None => Err("the peer names no protocol".to_owned()),
    };
    let (secrets, schedule) = session.into_keys().map_err(io::Error::other)?;
    Ok((Records::new(socket, secrets, schedule)?, peer))
}

/// Lets rustls take `input` and add to `output`, until it needs more input.
fn advance(session: &mut impl Session, input: &mut Vec<u8>, output: &mut Vec<u8>) -> io::Result<()> {
    let mut is_blocked = false;
    while !is_blocked {
        let UnbufferedStatus { discard, state } = session.process(input);
        match state.map_err(io::Error::other)? {
            ConnectionState::EncodeTlsData(record) => encode(record, output)?,
            ConnectionState::TransmitTlsData(records) => records.done(),
            ConnectionState::BlockedHandshake | ConnectionState::WriteTraffic(_) => is_blocked = true,
            _ => return Err(io::Error::other("the peer has ended the handshake")),
        }
        input.drain(..discard);
    }
    Ok(())
}

fn encode<D>(mut record: EncodeTlsData<'_, D>, output: &mut Vec<u8>) -> io::Result<()> {
    let start = output.len();
    loop {
        match record.encode(&mut output[start..]) {
            Err(EncodeError::InsufficientSize(needed)) => output.resize(start + needed.required_size, 0),
            encoded => return encoded.map(drop).map_err(io::Error::other),
        }
    }
}

/// Reads exactly one record, so that the bytes after the handshake stay in the socket. Returns its length.
async fn read_record(socket: &mut (impl AsyncRead + Unpin), input: &mut Vec<u8>) -> io::Result<usize> {
    let mut header = [0; HEADER_BYTES];
    socket.read_exact(&mut header).await?;
    let (kind, length) = parse_header(header)?;
    if matches!(kind, ContentType::Unknown(_)) {
        return Err(io::Error::other("the peer does not speak TLS"));
    }
    input.extend(header);
    let start = input.len();
    input.resize(start + length, 0);
    Ok(HEADER_BYTES + socket.read_exact(&mut input[start..]).await?)
}
