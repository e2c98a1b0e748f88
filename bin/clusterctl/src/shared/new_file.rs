//! The files that commands write. A signal removes the unfinished ones, and errors name the file.

use std::path::Path;
use std::{fs, io};

use anyhow::Context;
use os::file::{NewFile, directory_of};

use super::signals::end_on_signals;

/// The result of giving a file its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finished {
    /// The file has its name, and is durable.
    Done,
    /// The name is taken. The existing entry was not changed.
    Exists,
}

/// Creates a file with a temporary name in a directory. The directory is created if it does not exist.
pub(crate) fn create(directory: &Path, mode: u32) -> anyhow::Result<NewFile> {
    end_on_signals();
    let created = fs::create_dir_all(directory).and_then(|()| NewFile::create(directory, mode));
    created.with_context(|| format!("cannot create a file in {}", directory.display()))
}

/// Gives a file its name, unless the name is taken. The directory must be on the same file system, and is created if it
/// does not exist. The file is durable when this returns, but new directories are not.
pub(crate) fn finish(file: NewFile, path: &Path) -> anyhow::Result<Finished> {
    fs::create_dir_all(directory_of(path)).with_context(cannot_write(path))?;
    allow_taken_name(file.place(path)).with_context(cannot_write(path))
}

/// Writes a whole file, unless its name is taken.
pub(crate) fn write(path: &Path, bytes: &[u8]) -> anyhow::Result<Finished> {
    let mut file = create(directory_of(path), 0o666)?;
    file.write(bytes).with_context(cannot_write(path))?;
    finish(file, path)
}

/// Writes a file, in place of an earlier one. A crash leaves the old content or the new one.
pub(crate) fn replace(path: &Path, bytes: &[u8], mode: u32) -> anyhow::Result<()> {
    end_on_signals();
    NewFile::beside(path, bytes, mode).and_then(|file| file.replace(path)).with_context(cannot_write(path))
}

/// Writes a file that only its owner can read, unless its name is taken. Its directory has to exist.
pub(crate) fn write_private(path: &Path, bytes: &[u8]) -> anyhow::Result<Finished> {
    end_on_signals();
    let placed = NewFile::beside(path, bytes, 0o600).and_then(|file| file.place(path));
    allow_taken_name(placed).with_context(cannot_write(path))
}

/// The context of an error.
pub(crate) fn cannot_write(path: &Path) -> impl FnOnce() -> String {
    move || format!("cannot write {}", path.display())
}

fn allow_taken_name(placed: io::Result<()>) -> io::Result<Finished> {
    match placed {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(Finished::Exists),
        placed => placed.map(|()| Finished::Done),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::os::unix::process::ExitStatusExt;
    use std::process::{Command, Stdio};
    use std::thread;
    use std::time::Duration;

    use rustix::process::{Pid, Signal, kill_process};

    use super::*;

    /// Missing directories are created, and existing files stay.
    #[test]
    fn nothing_is_overwritten() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("a/b");
        assert_eq!(write(&path, b"first").expect("written"), Finished::Done);
        assert_eq!(write(&path, b"second").expect("written"), Finished::Exists);
        assert_eq!(fs::read(&path).expect("read"), b"first");
        let third = create(dir.path(), 0o666).expect("created");
        assert!(finish(third, &path.join("c")).is_err(), "below a file");
        assert_eq!(fs::read_dir(dir.path()).expect("read").count(), 1);
    }

    /// Set for the child process of [`signals_leave_nothing`]: the directory for its file.
    const CHILD: &str = "CADOLE_TEST_SIGNALS_DIR";

    /// A process that gets a signal twice leaves no file, and its parent sees that the signal ended it. A process that ignores the
    /// signal continues.
    #[test]
    fn signals_leave_nothing() {
        if let Some(directory) = std::env::var_os(CHILD) {
            let file = create(Path::new(&directory), 0o666).expect("made");
            // The signals arrive while another file is being created. This call holds the same lock, but it also removes the file.
            os::file::remove_unfinished(|| {
                fs::write(file.path(), "unfinished").expect("written again");
                eprintln!("ready");
                thread::sleep(Duration::from_millis(200));
            });
            thread::sleep(Duration::from_secs(60));
            return;
        }
        let name = "shared::new_file::tests::signals_leave_nothing";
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
