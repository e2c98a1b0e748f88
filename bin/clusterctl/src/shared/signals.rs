//! The end of the process by a signal, which leaves no unfinished file behind.

use std::sync::Once;
use std::time::Duration;
use std::{fs, thread};

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use signal_hook::low_level;

/// The process ends this long after a signal, even if the file system hangs.
const REMOVAL_MAX: Duration = Duration::from_secs(3);

/// Lets signals end the process from now on, even if another part of the program has handled them before.
pub(crate) fn end_on_signals() {
    static WATCH: Once = Once::new();
    WATCH.call_once(remove_on_signals);
}

/// Starts a thread that removes all unfinished files when a signal ends the process. If the thread cannot start, which is
/// rare, the files remain after a signal.
fn remove_on_signals() {
    let mut watched = vec![SIGHUP, SIGINT, SIGTERM];
    watched.retain(|signal| !is_ignored(*signal));
    let Ok(mut signals) = Signals::new(&watched) else { return };
    thread::spawn(move || {
        // Further signals have no effect: `timeout` sends its signal twice.
        let Some(signal) = signals.forever().next() else { return };
        // The parent process sees that the signal ended this process.
        let end = move || drop(low_level::emulate_default_handler(signal));
        thread::spawn(move || os::file::remove_unfinished(end));
        thread::sleep(REMOVAL_MAX);
        end();
    });
}

/// Whether the parent process had the signal ignored, as `nohup` does, and a shell for background jobs.
pub(crate) fn is_ignored(signal: i32) -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
    mask >> (signal - 1) & 1 == 1
}
