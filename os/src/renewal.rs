//! Certificates expire. The log warns of that in time, and a renewed certificate is used without a restart.

use std::time::Duration;

use env::Clock;
use proto::Timestamp;
use proto::limits::CERTIFICATE_WARNING_MS;
use tracing::{error, info, warn};

use crate::credentials::{Credentials, CredentialsError};
use crate::net::{OsNet, WeakNet};

/// Time between two checks of the files and of the certificate's remaining validity.
const LOOK_EVERY: Duration = Duration::from_secs(60 * 60);
/// Time between two warnings in the log.
const REMIND_EVERY: Duration = DAY;
/// The log begins to warn this long before the end of a certificate.
const REMIND_WITHIN: Duration = Duration::from_millis(CERTIFICATE_WARNING_MS);
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Watches over the certificate of a network until the network is closed.
pub(crate) async fn watch(clock: impl Clock, mut net: WeakNet) {
    let mut reminder = Reminder::default();
    while let Some(open) = net.upgrade() {
        remind(&mut reminder, clock.wall(), &open.credentials());
        drop(open);
        tokio::select! {
            biased;
            () = net.closed() => return,
            () = clock.sleep(LOOK_EVERY) => {}
        }
        if let Some(open) = net.upgrade()
            && let Err(error) = renew(&clock, &open).await
        {
            warn!(%error, "the certificate on disk cannot be used; keeping the current one");
        }
    }
}

/// Reads the credentials from their files again, for new connections. Returns whether they have changed.
///
/// # Errors
///
/// When the files cannot be used. Then nothing changes.
pub(crate) async fn renew(clock: &impl Clock, net: &OsNet) -> Result<bool, CredentialsError> {
    let (current, now) = (net.credentials(), clock.wall());
    let reading = tokio::task::spawn_blocking(move || current.renewed(now));
    // The task fails only when the runtime shuts down.
    let Ok(read) = reading.await else { return Ok(false) };
    let Some(found) = read? else { return Ok(false) };
    net.renew(found.clone()).map_err(|reason| found.unusable(reason))?;
    info!(identity = %found.identity(), not_after = %found.not_after(), "certificate renewed: new connections use it");
    Ok(true)
}

fn remind(reminder: &mut Reminder, now: Timestamp, credentials: &Credentials) {
    let (identity, not_after) = (credentials.identity(), credentials.not_after());
    if !reminder.is_due(now, not_after) {
        return;
    }
    let issue = identity.issue_command();
    if now > not_after {
        error!(%identity, %not_after, issue, "the certificate has ended: peers refuse new connections; put a new one in its place");
    } else {
        let days = not_after.since(now).as_secs() / DAY.as_secs();
        warn!(%identity, %not_after, days, issue, "the certificate ends soon: put a new one in its place");
    }
}

/// Decides when the log warns of the end of a certificate.
#[derive(Debug, Default)]
struct Reminder {
    logged: Option<Timestamp>,
}

impl Reminder {
    /// Whether a warning is due. If so, the warning counts as written.
    fn is_due(&mut self, now: Timestamp, not_after: Timestamp) -> bool {
        // A wall clock that was set back must not suppress the warning.
        let was_logged = self.logged.is_some_and(|logged| logged <= now && now.since(logged) < REMIND_EVERY);
        let is_due = !was_logged && not_after.since(now) < REMIND_WITHIN;
        if is_due {
            self.logged = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The log warns daily, from 30 days before the end on and after it, however long the process has run by then.
    #[test]
    fn warnings_are_daily() {
        let at_hour = |hour: u64| Timestamp::from_millis(hour * 60 * 60 * 1000);
        let (not_after, mut reminder) = (at_hour(100 * 24), Reminder::default());
        let logged: Vec<u64> =
            (0..=102 * 24).filter(|hour| reminder.is_due(at_hour(*hour), not_after)).collect();
        assert_eq!(logged.first(), Some(&(70 * 24 + 1)));
        assert!(logged.windows(2).all(|pair| pair[1] - pair[0] == 24), "{logged:?}");
        assert!(logged.last() > Some(&(100 * 24)), "also when it has ended");
        assert!(reminder.is_due(at_hour(90 * 24), not_after), "the clock was set back");
        assert!(!reminder.is_due(at_hour(90 * 24), at_hour(900 * 24)), "it was renewed");
    }
}
