//! Reports of the last use of access keys.
//!
//! A request only notes its key in memory. A loop reports the notes together: a key's first use at once, and then its latest use
//! after each [`QUIET_FOR`]. A gateway that crashes loses the notes that it has not reported.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::IpAddr;
use std::time::Duration;

use env::{Clock, Env, Monotonic};
use proto::limits::KEY_USES_MAX;
use proto::{Timestamp, wire};
use tracing::debug;

use crate::access::{Caller, Gateway};

/// The least time between two reports of one key.
const QUIET_FOR: Duration = Duration::from_mins(5);
/// The pause between two reports.
const REPORT_EVERY: Duration = Duration::from_secs(1);
/// The pause after a report that has failed, as each does below level 3.
const RETRY_AFTER: Duration = Duration::from_secs(30);
/// An idle gateway calls the leader this often, so that the status of the cluster counts it as up.
const CALL_EVERY: Duration = Duration::from_secs(20);
/// The time for the reports of a gateway that stops.
const LAST_WITHIN: Duration = Duration::from_secs(1);
/// The most keys that are noted. A further key is noted at a later use, when there is room again.
const KEYS_MAX: usize = 100_000;

/// The keys that were used or reported lately.
#[derive(Default)]
pub(crate) struct KeyUses(BTreeMap<String, NotedKey>);

struct NotedKey {
    time: Timestamp,
    address: Option<IpAddr>,
    is_reported: bool,
    quiet_until: Monotonic,
}

impl KeyUses {
    fn note(&mut self, id: &str, time: Timestamp, address: Option<IpAddr>) {
        let noted = NotedKey { time, address, is_reported: false, quiet_until: Monotonic::default() };
        if let Some(known) = self.0.get_mut(id) {
            *known = NotedKey { quiet_until: known.quiet_until, ..noted };
        } else if self.0.len() < KEYS_MAX {
            self.0.insert(id.to_owned(), noted);
        }
    }

    /// The uses of the next report. They stay due until the cluster has confirmed them.
    fn due(&mut self, now: Monotonic) -> Vec<wire::KeyUse> {
        self.0.retain(|_, key| !key.is_reported || now < key.quiet_until);
        let due = self.0.iter().filter(|(_, key)| now >= key.quiet_until).take(KEY_USES_MAX);
        due.map(|(id, key)| wire::KeyUse {
            id: id.clone(),
            time_ms: key.time.as_millis(),
            address: key.address.map(|address| address.to_string()).unwrap_or_default(),
        })
        .collect()
    }

    fn confirm(&mut self, uses: &[wire::KeyUse], quiet_until: Monotonic) {
        for reported in uses {
            if let Some(key) = self.0.get_mut(&reported.id) {
                (key.is_reported, key.quiet_until) = (key.time.as_millis() == reported.time_ms, quiet_until);
            }
        }
    }
}

impl<E: Env> Gateway<E> {
    /// Notes that a client at `address` has sent a request whose signature is right. This method sends no request.
    pub(crate) fn note_key_use(&self, caller: &Caller, address: Option<IpAddr>) {
        if let Some(id) = &caller.key {
            let time = self.cluster().now();
            self.key_uses().lock().note(id, time, address);
        }
    }

    /// Reports the noted uses, the traffic, the gateway's sealing keys and its load, and stores the records of reads, until the future
    /// is dropped. Dropping it loses no note.
    pub async fn report_key_uses(&self) -> Infallible {
        tokio::select! {
            biased;
            never = self.report_sealing_keys() => never,
            never = self.report_uses() => never,
            never = self.report_load() => never,
            never = self.report_traffic() => never,
            never = self.store_records() => never,
        }
    }

    async fn report_uses(&self) -> Infallible {
        let clock = self.env().clock();
        let mut call_due = clock.now();
        loop {
            clock.sleep(REPORT_EVERY).await;
            if clock.now() >= call_due {
                // The call is made for the leader's sake. Its result is kept for load balancers.
                drop(self.check_health().await);
                call_due = clock.now().after(CALL_EVERY);
            }
            if let Err(error) = self.report_due(clock.now()).await {
                debug!(%error, "the last use of access keys was not reported");
                clock.sleep(RETRY_AFTER).await;
            }
        }
    }

    /// Reports all noted uses and traffic, and stores the last records, as far as that is possible within a second. A gateway calls this before it stops.
    pub async fn report_last_key_uses(&self) {
        let clock = self.env().clock();
        let later = clock.now().after(QUIET_FOR);
        let uses = async { while self.report_due(later).await == Ok(true) {} };
        let reports =
            async { tokio::join!(biased; uses, self.report_last_traffic(), self.store_last_records()) };
        // The stop does not wait for a cluster that is unresponsive.
        let _ = clock.timeout(LAST_WITHIN, reports).await;
    }

    /// Sends one report. Returns false if no use is due.
    async fn report_due(&self, now: Monotonic) -> Result<bool, client::Error> {
        let uses = self.key_uses().lock().due(now);
        if uses.is_empty() {
            return Ok(false);
        }
        self.cluster().note_key_use(uses.clone()).await?;
        self.key_uses().lock().confirm(&uses, now.after(QUIET_FOR));
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first use is due at once and until it is confirmed, and the latest one after the quiet time. Idle keys are forgotten.
    #[test]
    fn reports_are_rare_and_complete() {
        let (mut uses, at) = (KeyUses::default(), |periods: u32| Monotonic::new(QUIET_FOR * periods));
        let note = |uses: &mut KeyUses, ms: u8| {
            uses.note("AKIA", Timestamp::from_millis(ms.into()), Some([192, 0, 2, ms].into()));
        };
        let report = |ms| [wire::KeyUse { id: "AKIA".into(), time_ms: ms, address: format!("192.0.2.{ms}") }];
        note(&mut uses, 1);
        assert_eq!(uses.due(at(0)), report(1));
        assert_eq!(uses.due(at(0)), report(1), "the report may have been lost");
        note(&mut uses, 2);
        uses.confirm(&report(1), at(1));
        assert_eq!(uses.due(at(0)), []);
        assert_eq!(uses.due(at(1)), report(2), "this use came during the first report");
        uses.confirm(&report(2), at(2));
        note(&mut uses, 3);
        assert_eq!(uses.due(at(1)), []);
        uses.confirm(&report(3), at(3));
        assert_eq!(uses.due(at(3)), []);
        assert!(uses.0.is_empty());
    }

    /// Neither the memory nor a report grows with the number of keys.
    #[test]
    fn notes_are_bounded() {
        let mut uses = KeyUses::default();
        (0..=KEYS_MAX).for_each(|id| uses.note(&id.to_string(), Timestamp::from_millis(1), None));
        assert_eq!((uses.0.len(), uses.due(Monotonic::default()).len()), (KEYS_MAX, KEY_USES_MAX));
    }
}
