//! Files that have a temporary name until they are complete.
//!
//! If the process ends earlier, the files are removed. After an error, dropping a [`Part`] removes its file. After a signal,
//! which runs no destructors, a thread removes the files. Only `SIGKILL` and a power loss leave a file behind; [`is_part`]
//! recognizes it by its name.
//!
//! The temporary name does not depend on the final name. File systems accept names of at most 255 bytes, so a suffix could
//! make a valid name too long.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, Once};
use std::thread;
use std::time::Duration;

use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use signal_hook::low_level;

/// The beginning and the end of temporary names. The process id and a number are between them.
const PREFIX: &str = ".cadole-";
const SUFFIX: &str = ".part";

/// The process ends this long after a signal, even if the file system hangs.
const REMOVAL_MAX: Duration = Duration::from_secs(3);

/// The temporary names in use. A name is in this set as long as its file exists.
static PARTS: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// The temporary name of an incomplete file.
#[derive(Debug)]
pub(crate) struct Part {
    path: PathBuf,
    is_renamed: bool,
}

/// Creates an empty file in `directory`, with these permissions minus the umask of the process.
///
/// # Errors
///
/// When it cannot be made.
pub(crate) fn create(directory: &Path, mode: u32) -> io::Result<(File, Part)> {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    end_on_signals();
    loop {
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let path = directory.join(format!("{PREFIX}{}-{number}{SUFFIX}", std::process::id()));
        let mut parts = parts();
        match OpenOptions::new().write(true).create_new(true).mode(mode).open(&path) {
            Ok(file) => {
                parts.insert(path.clone());
                return Ok((file, Part { path, is_renamed: false }));
            }
            // The file belongs to a killed process, or to a process on another machine.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error),
        }
    }
}

/// Whether this is the name of an incomplete file.
pub(crate) fn is_part(name: &OsStr) -> bool {
    let name = name.as_bytes();
    name.starts_with(PREFIX.as_bytes()) && name.ends_with(SUFFIX.as_bytes())
}

impl Part {
    /// Gives the file its final name. An existing file with that name is replaced.
    ///
    /// # Errors
    ///
    /// When the file system refuses.
    pub(crate) fn replace(self, path: &Path) -> io::Result<()> {
        self.rename(|part| fs::rename(part, path))
    }

    /// Gives the file its final name, unless the name is taken.
    ///
    /// # Errors
    ///
    /// `AlreadyExists`, and when the file system refuses.
    pub(crate) fn place(self, path: &Path) -> io::Result<()> {
        self.rename(|part| rename_new(part, path))
    }

    fn rename(mut self, rename: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
        rename(&self.path)?;
        self.is_renamed = true;
        parts().remove(&self.path);
        Ok(())
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        if !self.is_renamed {
            let mut parts = parts();
            // If this fails, the file remains, and nothing more can be done.
            let _ = fs::remove_file(&self.path);
            parts.remove(&self.path);
        }
    }
}

fn parts() -> std::sync::MutexGuard<'static, BTreeSet<PathBuf>> {
    PARTS.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

/// Renames atomically, unless the new name is taken.
fn rename_new(from: &Path, to: &Path) -> io::Result<()> {
    match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
        // On file systems without this operation, a hard link does the same.
        Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => {
            fs::hard_link(from, to)?;
            fs::remove_file(from)
        }
        result => result.map_err(Into::into),
    }
}

/// Lets signals end the process from now on, even if another part of the program has handled them before.
pub(crate) fn end_on_signals() {
    static WATCH: Once = Once::new();
    WATCH.call_once(remove_on_signals);
}

/// Starts a thread that removes all incomplete files when a signal ends the process. If the thread cannot start, which is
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
        thread::spawn(move || {
            // The lock is held until the process ends, so no other thread creates a file from now on.
            let parts = parts();
            parts.iter().for_each(|part| drop(fs::remove_file(part)));
            end();
        });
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
    use std::io::{BufRead, BufReader, Write};
    use std::os::unix::process::ExitStatusExt;
    use std::process::{Command, Stdio};

    use rustix::process::{Pid, Signal, kill_process};

    use super::*;

    /// Set for the child process of [`signals_leave_nothing`]: the directory for its file.
    const CHILD: &str = "CADOLE_TEST_PART";

    /// A process that gets a signal twice leaves no file, and its parent sees that the signal ended it. A process that ignores the
    /// signal continues.
    #[test]
    fn signals_leave_nothing() {
        if let Some(directory) = std::env::var_os(CHILD) {
            let (_file, _part) = create(Path::new(&directory), 0o666).expect("made");
            // Another file is being created while the signals arrive.
            let busy = parts();
            eprintln!("ready");
            thread::sleep(Duration::from_millis(200));
            drop(busy);
            thread::sleep(Duration::from_secs(60));
            return;
        }
        let name = "part::tests::signals_leave_nothing";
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

    /// A file is complete when its name appears, whatever the length of the name. It replaces an existing file only on request.
    #[test]
    fn parts_become_files_or_vanish() {
        let dir = tempfile::tempdir().expect("a directory");
        let files = || fs::read_dir(dir.path()).expect("read").count();
        let write = |text: &[u8]| {
            let (mut file, part) = create(dir.path(), 0o666).expect("made");
            file.write_all(text).expect("written");
            part
        };
        let longest = dir.path().join("n".repeat(255));
        drop(write(b"x"));
        assert_eq!(files(), 0);
        write(b"first").place(&longest).expect("a free name");
        let taken = write(b"second").place(&longest).expect_err("the name is taken");
        assert_eq!(taken.kind(), io::ErrorKind::AlreadyExists);
        assert_eq!((fs::read(&longest).expect("read"), files()), (b"first".to_vec(), 1));
        write(b"third").replace(&longest).expect("replaced");
        assert_eq!((fs::read(&longest).expect("read"), files()), (b"third".to_vec(), 1));
    }
}
