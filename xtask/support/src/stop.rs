//! Ends runs early, because of Ctrl-C or after a successful search.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Context;
use tokio::signal::unix::{SignalKind, signal};

/// A flag that ends all running processes. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Stop(Arc<Flags>);

#[derive(Debug, Default)]
struct Flags {
    interrupted: AtomicBool,
    halted: AtomicBool,
}

impl Stop {
    /// Creates a flag that Ctrl-C and SIGTERM set. A second Ctrl-C ends the program at once.
    ///
    /// # Errors
    ///
    /// When the signal handlers cannot be installed.
    pub fn on_signals() -> anyhow::Result<Self> {
        let stop = Self::default();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (mut interrupt, mut terminate) = {
            let _inside = runtime.enter();
            let listen = |kind| signal(kind).context("cannot listen to signals");
            (listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?)
        };
        let asked = stop.clone();
        std::thread::spawn(move || {
            let wait = async {
                tokio::select! {
                    biased;
                    _ = interrupt.recv() => {}
                    _ = terminate.recv() => {}
                }
                asked.interrupt();
                interrupt.recv().await;
                std::process::exit(INTERRUPTED.into());
            };
            runtime.block_on(wait)
        });
        Ok(stop)
    }

    /// Ends all runs, and prevents new ones.
    pub fn interrupt(&self) {
        self.0.interrupted.store(true, Ordering::Relaxed);
    }

    /// Returns true if the user has asked to end.
    pub fn is_interrupted(&self) -> bool {
        self.0.interrupted.load(Ordering::Relaxed)
    }

    /// Ends what is running until [`Stop::resume`].
    pub fn halt(&self) {
        self.0.halted.store(true, Ordering::Relaxed);
    }

    /// Allows new runs again after [`Stop::halt`].
    pub fn resume(&self) {
        self.0.halted.store(false, Ordering::Relaxed);
    }

    /// Returns true if running processes should end.
    pub fn is_asked(&self) -> bool {
        self.is_interrupted() || self.0.halted.load(Ordering::Relaxed)
    }
}

/// The usual exit status after Ctrl-C.
pub const INTERRUPTED: u8 = 130;
