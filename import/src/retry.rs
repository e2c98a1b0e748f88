//! Waits for a source or a cluster that is down.

use std::time::Duration;

use env::{Clock, Env};
use proto::printable;

use crate::error::{Error, Result};
use crate::{Import, SourceStore};

/// A step is given up after this many failures while the source answers other requests.
const FAILURES_MAX: u32 = 6;
const BACK_OFF_MIN: Duration = Duration::from_millis(250);
const BACK_OFF_MAX: Duration = Duration::from_secs(30);
const NOTE_EVERY: Duration = Duration::from_secs(60);

impl<E: Env, S: SourceStore> Import<E, S> {
    /// Repeats a step for as long as the source or this cluster is down.
    pub(crate) async fn retry<T, F: Future<Output = Result<T>>>(&self, step: impl Fn() -> F) -> Result<T> {
        let mut failures = 0;
        let mut back_off = BACK_OFF_MIN;
        loop {
            let reason = match step().await {
                Err(Error::SourceDown(reason)) => {
                    failures += u32::from(self.source.is_up().await);
                    if failures == FAILURES_MAX {
                        return Err(Error::Key(reason));
                    }
                    reason
                }
                Err(Error::ClusterDown(reason)) => reason,
                done => return done,
            };
            self.note_outage(&reason);
            self.cluster.env().clock().sleep(back_off).await;
            back_off = BACK_OFF_MAX.min(back_off * 2);
        }
    }

    fn note_outage(&self, reason: &str) {
        let now = self.cluster.env().clock().now();
        let mut noted = self.outage_noted.lock();
        if noted.is_none_or(|time| now.since(time) > NOTE_EVERY) {
            *noted = Some(now);
            (self.note)(&format!("{}; trying again", printable(reason)));
        }
    }
}
