//! SIGINT (Ctrl-C), SIGTERM and SIGHUP end a measurement early; its objects are still deleted.

use anyhow::Context;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use crate::shared::output::note;
use crate::shared::signals::is_ignored;

/// Tells whether a signal has interrupted the measurement.
pub(super) struct Interrupt(watch::Receiver<bool>);

impl Interrupt {
    /// Handles signals from now on, except those that the process ignores. The second signal prints `last_words` and ends the
    /// process at once.
    ///
    /// # Errors
    ///
    /// When a signal handler cannot be installed.
    pub(super) fn listen(last_words: String) -> anyhow::Result<Self> {
        let (told, hears) = watch::channel(false);
        for number in [SIGINT, SIGTERM, SIGHUP] {
            if is_ignored(number) {
                continue;
            }
            let mut signals = signal(SignalKind::from_raw(number)).context("cannot handle signals")?;
            let (told, last_words) = (told.clone(), last_words.clone());
            tokio::spawn(async move {
                while signals.recv().await.is_some() {
                    if told.send_replace(true) {
                        note(&last_words);
                        std::process::exit(1);
                    }
                    note(
                        "clusterctl: interrupted: finishing; interrupt again to exit at once and leave the objects",
                    );
                }
            });
        }
        Ok(Self(hears))
    }

    /// Waits for the first signal. Returns at once if it has already arrived.
    pub(super) async fn wait(&mut self) {
        if self.0.wait_for(|told| *told).await.is_err() {
            // The process ignores all three signals, so none can arrive.
            std::future::pending::<()>().await;
        }
    }

    /// Whether a signal has arrived.
    pub(super) fn has_come(&self) -> bool {
        *self.0.borrow()
    }
}
