//! The start and the end of a daemon, as its service manager sees them.

use anyhow::Context;
use sd_notify::NotifyState;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::{info, warn};

/// The target of the log lines. It is the same in all daemons.
const LOG: &str = "cadoled::signals";

/// The signals that stop a daemon.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// Starts to listen for the signals, and tells systemd that the daemon is ready.
    ///
    /// # Errors
    ///
    /// When the system refuses a signal handler.
    pub fn ready() -> anyhow::Result<Self> {
        let of = |kind| signal(kind).context("cannot listen for signals");
        let signals =
            Self { interrupt: of(SignalKind::interrupt())?, terminate: of(SignalKind::terminate())? };
        notify(&[NotifyState::Ready]);
        Ok(signals)
    }

    /// Waits for one of the signals.
    pub async fn stop(&mut self) {
        tokio::select! {
            biased;
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
        info!(target: LOG, "told to stop");
        notify(&[NotifyState::Stopping]);
    }
}

/// Tells systemd the state of the daemon. Without `NOTIFY_SOCKET` nothing is sent.
pub(crate) fn notify(state: &[NotifyState<'_>]) {
    // `cadoled dev start` removes its socket once the daemon is ready.
    if let Err(error) = sd_notify::notify(state)
        && error.kind() != std::io::ErrorKind::NotFound
    {
        warn!(target: LOG, %error, "cannot notify systemd of the state of the daemon");
    }
}
