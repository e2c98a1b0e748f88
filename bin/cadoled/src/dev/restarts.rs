//! Decides which daemons the supervisor restarts, and when. Like a service manager, it restarts failed daemons. A
//! daemon that was killed or told to stop stays down.

use std::collections::BTreeMap;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use env::BackOff;
use rustix::process::Signal;

/// The back-off before a restart.
const BACK_OFF: BackOff = BackOff::new(Duration::from_secs(1), Duration::from_secs(60));
/// After running this long, a daemon starts again with the shortest back-off.
const STEADY: Duration = Duration::from_secs(60);

/// Daemons that failed, by name.
#[derive(Debug, Default)]
pub(super) struct Restarts(BTreeMap<String, Failed>);

#[derive(Debug)]
struct Failed {
    /// Failures in a row, each within [`STEADY`] of the restart before it.
    failures: u32,
    /// Time of the last or next restart.
    at: Instant,
    is_due: bool,
}

impl Restarts {
    /// Records that a daemon has ended. Returns the back-off before its restart, if it failed.
    pub(super) fn ended(&mut self, name: &str, status: ExitStatus, now: Instant) -> Option<Duration> {
        if !has_failed(status) {
            self.0.remove(name);
            return None;
        }
        let before = self.0.get(name).filter(|failed| now.saturating_duration_since(failed.at) < STEADY);
        let failures_before = before.map_or(0, |failed| failed.failures);
        let pause = BACK_OFF.pause(failures_before);
        let failures = failures_before.saturating_add(1);
        self.0.insert(name.to_owned(), Failed { failures, at: now + pause, is_due: true });
        Some(pause)
    }

    /// Returns the daemons whose restart is due, each only once.
    pub(super) fn due(&mut self, now: Instant) -> Vec<String> {
        let due = self.0.iter_mut().filter(|(_, failed)| failed.is_due && failed.at <= now);
        due.map(|(name, failed)| {
            failed.is_due = false;
            name.clone()
        })
        .collect()
    }
}

/// Returns true if the daemon crashed or ended with an error. The usual signals to end a process are not failures.
fn has_failed(status: ExitStatus) -> bool {
    let on_purpose = [Signal::KILL, Signal::TERM, Signal::INT, Signal::HUP].map(Signal::as_raw);
    match status.signal() {
        Some(signal) => !on_purpose.contains(&signal),
        None => !status.success(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Failed and crashed daemons are restarted with a growing back-off. A daemon that was killed or told to stop stays
    /// down.
    #[test]
    fn failed_daemons_start_again() {
        let (exit, signal) = (|code: i32| ExitStatus::from_raw(code << 8), ExitStatus::from_raw);
        let (mut restarts, mut now) = (Restarts::default(), Instant::now());
        for status in [exit(0), signal(9), signal(15)] {
            assert_eq!(restarts.ended("meta-1", status, now), None, "{status}");
        }
        assert_eq!(restarts.due(now + STEADY), Vec::<String>::new());
        for (status, seconds) in [(exit(3), 1), (signal(6), 2), (exit(101), 4)] {
            let pause = Duration::from_secs(seconds);
            assert_eq!(restarts.ended("meta-1", status, now), Some(pause), "{status}");
            assert!(restarts.due(now).is_empty());
            now += pause;
            assert_eq!(restarts.due(now), ["meta-1"]);
            assert!(restarts.due(now).is_empty(), "once");
        }
        assert_eq!(
            restarts.ended("meta-1", exit(3), now + STEADY),
            Some(Duration::from_secs(1)),
            "it ran well meanwhile"
        );
    }
}
