//! Renews and reloads the certificate of a running daemon.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::Context;
use env::{Clock, Env};
use os::{Certificate, Host};
use proto::Timestamp;
use sd_notify::NotifyState;
use tokio::runtime::Runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::{info, warn};

use crate::signals::notify;

/// The target of the log lines. It is the same in all daemons.
const LOG: &str = "cadoled::renewals";

const HOUR: Duration = Duration::from_hours(1);

/// Handles SIGHUP: the daemon reads its certificate files again instead of ending.
pub struct Renewals(Signal);

impl Renewals {
    /// Starts to listen for the signal. This is the first step of a daemon, so that no reload ends it.
    ///
    /// # Errors
    ///
    /// When the system refuses the signal handler.
    pub fn new(runtime: &Runtime) -> anyhow::Result<Self> {
        let _entered = runtime.enter();
        Self::listen()
    }

    /// Like [`new`](Self::new), for a caller that runs in the runtime.
    ///
    /// # Errors
    ///
    /// When the system refuses the signal handler.
    pub fn listen() -> anyhow::Result<Self> {
        Ok(Self(signal(SignalKind::hangup()).context("cannot listen for signals")?))
    }

    /// Reads the files at each signal, and has the `authority` renew the certificate in time. `hourly` is called each hour and
    /// at each signal. Never returns.
    pub async fn run(&mut self, host: &Host, authority: Option<&str>, hourly: impl Fn()) -> Infallible {
        loop {
            let credentials = host.net().credentials();
            if let Some(authority) =
                authority.filter(|_| is_due(credentials.certificate(), host.clock().wall()))
            {
                match os::ca::renew(authority, &credentials).await {
                    Ok(()) => reload(host).await,
                    Err(error) => {
                        warn!(target: LOG, %error, "cannot renew the certificate; retrying every hour")
                    }
                }
            }
            if tokio::time::timeout(HOUR, self.0.recv()).await.is_ok() {
                notify(&Vec::from_iter(
                    [NotifyState::Reloading].into_iter().chain(NotifyState::monotonic_usec_now()),
                ));
                reload(host).await;
                notify(&[NotifyState::Ready]);
            }
            hourly();
        }
    }
}

/// A certificate is renewed in the second half of its life, so the authority need not run all the time.
fn is_due(certificate: &Certificate, now: Timestamp) -> bool {
    certificate.not_after.since(now) < now.since(certificate.not_before)
}

async fn reload(host: &Host) {
    match host.renew_certificate().await {
        Ok(true) => {}
        Ok(false) => info!(target: LOG, "the certificate on disk is already in use"),
        Err(error) => {
            warn!(target: LOG, %error, "the certificate on disk cannot be used; keeping the current one")
        }
    }
}
