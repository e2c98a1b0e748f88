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

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::os::unix::process::ExitStatusExt;
    use std::path::Path;
    use std::process::{Command, Stdio};

    use rustix::process::{Pid, Signal, kill_process};

    use super::*;

    /// Set for the child process of [`signals_leave_nothing`]: the directory for its file.
    const CHILD: &str = "CADOLE_TEST_SIGNALS_DIR";

    /// A process that gets a signal twice leaves no file, and its parent sees that the signal ended it. A process that ignores the
    /// signal continues.
    #[test]
    fn signals_leave_nothing() {
        if let Some(directory) = std::env::var_os(CHILD) {
            let file = crate::shared::new_file::create(Path::new(&directory), 0o666).expect("made");
            // The signals arrive while another file is being created. This call holds the same lock, but it also removes the file.
            os::file::remove_unfinished(|| {
                fs::write(file.path(), "unfinished").expect("written again");
                eprintln!("ready");
                thread::sleep(Duration::from_millis(200));
            });
            thread::sleep(Duration::from_secs(60));
            return;
        }
        let name = "shared::signals::tests::signals_leave_nothing";
        for (signal, ignored, ended_by) in [
            (Signal::INT, "", Signal::INT),
            (Signal::TERM, "", Signal::TERM),
            (Signal::HUP, "HUP", Signal::TERM),
        ] {
            let dir = tempfile::tempdir().expect("a directory");
            // The test's own process may have been started with ignored signals.
            let mut child = Command::new("env")
                .args(["--default-signal=INT,TERM,HUP", &format!("--ignore-signal={ignored}")])
                .arg(std::env::current_exe().expect("this test's own path"))
                .args(["--exact", name, "--nocapture"])
                .env(CHILD, dir.path())
                .stdout(Stdio::null())
                .stderr(Stdio::piped())
                .spawn()
                .expect("started");
            let said = BufReader::new(child.stderr.take().expect("piped"));
            assert!(said.lines().any(|line| line.is_ok_and(|line| line == "ready")));
            assert_eq!(fs::read_dir(dir.path()).expect("read").count(), 1);
            let pid = Pid::from_child(&child);
            kill_process(pid, signal).expect("sent");
            thread::sleep(Duration::from_millis(20));
            kill_process(pid, ended_by).expect("sent");
            let status = child.wait().expect("ended");
            assert_eq!(status.signal(), Some(ended_by.as_raw()), "{status}");
            assert_eq!(fs::read_dir(dir.path()).expect("read").count(), 0, "{signal:?}");
        }
    }
}
