//! Converts quinn's errors into `NetError`.

use env::NetError;
use proto::printable;
use quinn::{ConnectionError, ReadError, TransportErrorCode, VarInt, WriteError};

/// The code of a connection that was closed on purpose.
pub(super) const CODE_CLOSED: VarInt = VarInt::from_u32(0);
/// The code for a peer whose certificate is genuine, but names no accepted holder.
pub(super) const CODE_REFUSED: VarInt = VarInt::from_u32(1);
/// The code of a stream that was given up.
pub(super) const CODE_GIVEN_UP: VarInt = VarInt::from_u32(0);

/// The reason for a connection that this side closed.
pub(super) const CLOSED_HERE: &str = "closed by this side";
/// The reason for a connection whose peer sent nothing for too long.
pub(super) const SILENT: &str = "no sign of life";

/// The QUIC error codes of TLS alerts, RFC 9001 section 4.8.
const CRYPTO_BASE: u64 = 0x100;
const CRYPTO_LAST: u64 = 0x1ff;

/// The error of a connection that failed before it was established.
pub(super) fn connecting(address: &str, error: &ConnectionError) -> NetError {
    let address = address.to_owned();
    match error {
        ConnectionError::TransportError(error) if alert(error.code).is_some() => {
            NetError::Untrusted { address, reason: error.reason.clone() }
        }
        ConnectionError::ConnectionClosed(close) => match alert(close.error_code) {
            Some(alert) => NetError::Untrusted { address, reason: peers_alert(alert) },
            None if close.error_code == TransportErrorCode::CONNECTION_REFUSED => {
                NetError::Unreachable { address, reason: "it takes no more connections now".to_owned() }
            }
            None => NetError::Unreachable { address, reason: describe(error) },
        },
        ConnectionError::ApplicationClosed(close) if close.error_code == CODE_REFUSED => {
            NetError::Untrusted { address, reason: text(&close.reason) }
        }
        error => NetError::Unreachable { address, reason: describe(error) },
    }
}

/// The error of an established connection that failed.
pub(super) fn lost(error: &ConnectionError) -> NetError {
    NetError::Lost(describe(error))
}

pub(super) fn writing(error: WriteError) -> NetError {
    match error {
        WriteError::Stopped(_) => NetError::Reset,
        WriteError::ConnectionLost(error) => lost(&error),
        WriteError::ClosedStream => NetError::Lost("the stream is finished or was given up".to_owned()),
        WriteError::ZeroRttRejected => NetError::Lost("early data was rejected".to_owned()),
    }
}

pub(super) fn reading(error: ReadError) -> NetError {
    match error {
        ReadError::Reset(_) => NetError::Reset,
        ReadError::ConnectionLost(error) => lost(&error),
        error @ (ReadError::ClosedStream | ReadError::IllegalOrderedRead | ReadError::ZeroRttRejected) => {
            NetError::Lost(error.to_string())
        }
    }
}

/// Describes an error for operators.
pub(super) fn describe(error: &ConnectionError) -> String {
    match error {
        ConnectionError::VersionMismatch => "the peer speaks another version of QUIC".to_owned(),
        ConnectionError::TransportError(error) if error.reason.is_empty() => error.code.to_string(),
        ConnectionError::TransportError(error) => error.reason.clone(),
        ConnectionError::ConnectionClosed(close) => match alert(close.error_code) {
            Some(alert) => peers_alert(alert),
            None => format!("aborted by the peer: {close}"),
        },
        ConnectionError::ApplicationClosed(close) => closed_by_peer(&close.reason),
        ConnectionError::Reset => "the peer has restarted".to_owned(),
        ConnectionError::TimedOut => SILENT.to_owned(),
        ConnectionError::LocallyClosed => CLOSED_HERE.to_owned(),
        ConnectionError::CidsExhausted => "too many connections".to_owned(),
    }
}

/// Describes a connection that the peer closed for this reason.
pub(super) fn closed_by_peer(reason: &[u8]) -> String {
    if reason.is_empty() {
        "closed by the peer".to_owned()
    } else {
        format!("closed by the peer: {}", text(reason))
    }
}

fn alert(code: TransportErrorCode) -> Option<u64> {
    let code = u64::from(code);
    (CRYPTO_BASE..=CRYPTO_LAST).contains(&code).then(|| code - CRYPTO_BASE)
}

/// Describes a TLS alert from the peer, RFC 8446 section 6.2.
fn peers_alert(alert: u64) -> String {
    match alert {
        42 | 43 | 46 => "the peer cannot use this process's certificate".to_owned(),
        44 => "the peer says that this process's certificate is revoked".to_owned(),
        45 => {
            "the peer says that this process's certificate has expired; check it and both clocks".to_owned()
        }
        48 | 51 => "this process's certificate is not of the peer's authority".to_owned(),
        116 => "the peer wants a certificate, and this process sent none".to_owned(),
        120 => "the peer speaks another version of the protocol".to_owned(),
        alert => format!("the peer refuses the handshake (TLS alert {alert})"),
    }
}

/// A text from the peer, which is shortened and escaped, because it is written to logs.
fn text(bytes: &[u8]) -> String {
    const CHARS_MAX: usize = 200;
    let text: String = String::from_utf8_lossy(bytes).chars().take(CHARS_MAX).collect();
    printable(&text).into_owned()
}
