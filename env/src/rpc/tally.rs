//! The calls that a daemon counts for the audit.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::limits::CALL_COUNTS_MAX;
use proto::{Identity, Serial, wire};
use tracing::{debug, warn};

use crate::Lock;

/// The holder, its certificate, the name of the call, and whether the call was forbidden.
type Key = (Identity, Serial, &'static str, bool);

/// The counts and the alarm that a daemon has not reported yet. They are lost when the daemon ends.
#[derive(Debug, Default)]
pub struct Tally {
    counts: Lock<BTreeMap<Key, u64>>,
    alarm: Lock<Option<String>>,
}

impl Tally {
    /// Time between two reports.
    pub const REPORT_EVERY: Duration = Duration::from_secs(10);

    pub(super) fn add(&self, key: Key, count: u64) {
        let mut counts = self.counts.lock();
        if counts.len() < CALL_COUNTS_MAX || counts.contains_key(&key) {
            *counts.entry(key).or_default() += count;
        } else {
            warn!(peer = %key.0, call = key.2, count, "too many calls wait for the audit: this one is only logged");
        }
    }

    /// Notes an alarm, unless another one waits.
    pub fn raise_alarm(&self, text: String) {
        self.alarm.lock().get_or_insert(text);
    }

    /// Reports the counts, if there are any. After a failure they are kept, so a call may be reported twice.
    pub async fn report<T, E: std::fmt::Display, F: Future<Output = Result<T, E>>>(
        &self,
        send: impl FnOnce(wire::NoteCalls) -> F,
    ) {
        let counts = std::mem::take(&mut *self.counts.lock());
        let alarm = self.alarm.lock().take();
        if counts.is_empty() && alarm.is_none() {
            return;
        }
        let to_wire = |((peer, serial, call, is_forbidden), count): (&Key, &u64)| wire::CallCount {
            holder: Some(wire::Holder::new(peer, serial)),
            call: (*call).to_owned(),
            is_forbidden: *is_forbidden,
            count: *count,
        };
        let note = wire::NoteCalls {
            counts: counts.iter().map(to_wire).collect(),
            alarm: alarm.clone().unwrap_or_default(),
        };
        if let Err(error) = send(note).await {
            debug!(%error, "calls not reported to the audit yet");
            counts.into_iter().for_each(|(key, count)| self.add(key, count));
            alarm.into_iter().for_each(|text| self.raise_alarm(text));
        }
    }
}
