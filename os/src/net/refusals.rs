//! Logs refused connections.
//!
//! Any client can cause a refusal. So the log takes a limited number of lines in each time window, and the rest is
//! counted.

use std::fmt::Display;
use std::io;
use std::time::{Duration, Instant};

use env::Lock;
use quinn::{ConnectionError, TransportErrorCode};
use tracing::warn;

use super::error::{CODE_CLOSED, describe};
use super::tcp;

/// Length of a time window.
const WINDOW: Duration = Duration::from_secs(10);
/// The most lines in a time window.
const LINES_MAX: u32 = 10;

/// Logs refusals at a bounded rate.
pub(super) struct Refusals(Lock<Window>);

impl Refusals {
    pub(super) fn new() -> Self {
        Self(Lock::new(Window::new(Instant::now())))
    }

    pub(super) fn refused(&self, address: impl Display, reason: impl Display) {
        let verdict = self.0.lock().admit(Instant::now());
        if let Some(suppressed) = verdict {
            warn!(%address, %reason, suppressed, "connection refused");
        }
    }
}

/// Why an incoming connection was not accepted.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum HandshakeError {
    /// A client that tries several servers or both transports drops the slower connections.
    PeerLeft,
    Refused(String),
}

impl From<String> for HandshakeError {
    fn from(reason: String) -> Self {
        Self::Refused(reason)
    }
}

impl From<io::Error> for HandshakeError {
    fn from(error: io::Error) -> Self {
        if tcp::is_hang_up(&error) { Self::PeerLeft } else { Self::Refused(error.to_string()) }
    }
}

impl From<ConnectionError> for HandshakeError {
    fn from(error: ConnectionError) -> Self {
        let has_left = match &error {
            ConnectionError::ApplicationClosed(close) => close.error_code == CODE_CLOSED,
            // During the handshake, this code replaces that of the application (RFC 9000, section 10.2.3).
            ConnectionError::ConnectionClosed(close) => {
                close.error_code == TransportErrorCode::APPLICATION_ERROR
            }
            _ => false,
        };
        if has_left { Self::PeerLeft } else { Self::Refused(describe(&error)) }
    }
}

/// The current time window.
struct Window {
    start: Instant,
    lines: u32,
    suppressed: u64,
}

impl Window {
    fn new(start: Instant) -> Self {
        Self { start, lines: 0, suppressed: 0 }
    }

    /// Whether a line may be written. If so, returns how many lines were suppressed before it.
    fn admit(&mut self, now: Instant) -> Option<u64> {
        if now.saturating_duration_since(self.start) >= WINDOW {
            (self.start, self.lines) = (now, 0);
        }
        if self.lines == LINES_MAX {
            self.suppressed += 1;
            return None;
        }
        self.lines += 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A peer that drops its attempt is not refused. A peer that reports an expired certificate is.
    #[test]
    fn an_abandoned_handshake_is_no_refusal() {
        let closed = |error_code| {
            let close = quinn::ConnectionClose { error_code, frame_type: None, reason: bytes::Bytes::new() };
            HandshakeError::from(ConnectionError::ConnectionClosed(close))
        };
        assert_eq!(closed(TransportErrorCode::APPLICATION_ERROR), HandshakeError::PeerLeft);
        assert!(
            matches!(closed(TransportErrorCode::crypto(45)), HandshakeError::Refused(reason) if reason.contains("expired"))
        );
    }

    /// A flood costs ten lines in ten seconds, and the next line says how many were suppressed.
    #[test]
    fn a_flood_is_counted() {
        let start = Instant::now();
        let mut window = Window::new(start);
        let written = (0..1000).filter(|_| window.admit(start).is_some()).count();
        assert_eq!(written, 10);
        assert_eq!(window.admit(start + WINDOW), Some(990));
        assert_eq!(window.admit(start + WINDOW), Some(0));
    }
}
