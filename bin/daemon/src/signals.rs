//! The start, the life and the end of a daemon, as its service manager sees them.

use std::time::Duration;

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
    /// Starts to listen for the signals, and tells systemd that the daemon is ready. From now on, a task feeds systemd's watchdog.
    /// So systemd restarts a daemon whose worker threads are all blocked.
    ///
    /// # Errors
    ///
    /// When the system refuses a signal handler.
    pub fn ready() -> anyhow::Result<Self> {
        Self::ready_and_watched(|| false)
    }

    /// Like [`ready`](Self::ready), but the watchdog is not fed while the daemon `needs_restart`.
    ///
    /// # Errors
    ///
    /// When the system refuses a signal handler.
    pub fn ready_and_watched(needs_restart: impl Fn() -> bool + Send + 'static) -> anyhow::Result<Self> {
        let of = |kind| signal(kind).context("cannot listen for signals");
        let signals =
            Self { interrupt: of(SignalKind::interrupt())?, terminate: of(SignalKind::terminate())? };
        notify(&[NotifyState::Ready]);
        if let Some(period) = sd_notify::watchdog_enabled() {
            tokio::spawn(feed_watchdog(period, needs_restart));
        }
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

async fn feed_watchdog(period: Duration, needs_restart: impl Fn() -> bool) {
    loop {
        tokio::time::sleep(period / 4).await;
        if !needs_restart() {
            // The call blocks while the socket of systemd is full.
            drop(tokio::task::spawn_blocking(|| notify(&[NotifyState::Watchdog])).await);
        }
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
