//! Frees the space of removed files in small steps.
//!
//! A file system that is mounted with `discard` tells the disk about each freed block. Some disks answer nothing else meanwhile,
//! and a compaction or an old snapshot frees hundreds of megabytes at once. The blocks of a file are freed when the file has no
//! name and is not open. So a thread keeps the files of all stores open, and truncates those that have lost their last name.
//!
//! A crash leaks no space, because the kernel closes the files. RocksDB's `SstFileManager` is no remedy, since its
//! steps have 64 MiB in the C API, and it cannot slow the removal of a file that a checkpoint still links.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirEntryExt, MetadataExt};
use std::path::PathBuf;
use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;

use rustix::fs::{FsWord, NFS_SUPER_MAGIC, statfs};
use rustix::process::{Resource, getrlimit};

use super::names::is_data_file;
use super::worker::Worker;

/// The interval in which the thread looks for new and removed files. A file with a shorter life is freed at once.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);
const STEP_BYTES: u64 = 1 << 20;
/// The pause after each step, which limits the rate to 200 MiB/s.
const STEP_PAUSE: Duration = Duration::from_millis(5);
/// The limit of open files, divided by this number, is the most that the thread keeps open.
const DESCRIPTOR_DIVISOR: u64 = 8;
const FUSE_SUPER_MAGIC: FsWord = 0x6573_5546;

/// Starts the thread for the stores below `directory`. The thread opens no new files while it truncates old ones, so the space
/// that waits to be freed never exceeds the size of the stores at one scan.
pub(super) fn start(directory: PathBuf) -> io::Result<Worker> {
    Worker::start("reclaim", move |dropped| {
        let pause = |length| dropped.recv_timeout(length) == Err(RecvTimeoutError::Timeout);
        let mut files = OpenFiles::new(directory);
        while pause(SCAN_INTERVAL) {
            for file in files.scan() {
                // After an error, closing the file frees the rest.
                let _ = truncate(&file, || pause(STEP_PAUSE));
            }
        }
    })
}

/// The SST files and write-ahead logs of the stores below a directory.
struct OpenFiles {
    directory: PathBuf,
    by_inode: HashMap<u64, File>,
    files_max: usize,
}

impl OpenFiles {
    fn new(directory: PathBuf) -> Self {
        // These file systems give a removed file a hidden name while it is open, so that its store could not be removed.
        let renames_open_files =
            statfs(&directory).is_ok_and(|fs| [NFS_SUPER_MAGIC, FUSE_SUPER_MAGIC].contains(&fs.f_type));
        let allowed = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) / DESCRIPTOR_DIVISOR;
        let files_max = if renames_open_files { 0 } else { usize::try_from(allowed).unwrap_or(usize::MAX) };
        Self { directory, by_inode: HashMap::new(), files_max }
    }

    /// Opens the new files, and returns those that are no longer in any store. Files that cannot be opened are left out.
    fn scan(&mut self) -> Vec<File> {
        let entries = |path| fs::read_dir(path).into_iter().flatten().flatten();
        let mut missing = std::mem::take(&mut self.by_inode);
        for entry in entries(self.directory.clone()).flat_map(|store| entries(store.path())) {
            let (inode, path) = (entry.ino(), entry.path());
            // Other files stay closed. Closing `LOCK` would release RocksDB's lock.
            if is_data_file(&path) && !self.by_inode.contains_key(&inode) {
                let has_room = self.by_inode.len() + missing.len() < self.files_max;
                let open = || has_room.then(|| File::options().write(true).open(path).ok()).flatten();
                let file = missing.remove(&inode).or_else(open);
                self.by_inode.extend(file.map(|file| (inode, file)));
            }
        }
        missing.into_values().collect()
    }
}

/// Truncates a file step by step while `pause` returns true. A file that has a name or another reader is left as it is.
fn truncate(file: &File, mut pause: impl FnMut() -> bool) -> io::Result<()> {
    // The order matters: a file without a name gets no new name and no new reader.
    if file.metadata()?.nlink() > 0 || !is_open_only_here(file) {
        return Ok(());
    }
    let mut bytes = file.metadata()?.len();
    while bytes > 0 && pause() {
        bytes = bytes.saturating_sub(STEP_BYTES);
        file.set_len(bytes)?;
    }
    Ok(())
}

/// Whether no process has opened the file a second time. Linux grants a write lease only then; see fcntl(2).
#[allow(unsafe_code)]
fn is_open_only_here(file: &File) -> bool {
    /// The crate `libc` lacks this command for glibc.
    const F_SETSIG: libc::c_int = 10;
    // SAFETY: the descriptor is open, and these commands take a number and touch no memory of the process.
    let set = |command, value: libc::c_int| unsafe { libc::fcntl(file.as_raw_fd(), command, value) } == 0;
    // Opening a leased file through `/proc` signals its holder. The default signal would end the process, and SIGURG is ignored.
    set(F_SETSIG, libc::SIGURG)
        && set(libc::F_SETLEASE, libc::F_WRLCK)
        && set(libc::F_SETLEASE, libc::F_UNLCK)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use env::{Batch, Kv, KvRead, Kvs, Purpose};
    use rustix::fs::{Mode, OFlags};

    use super::*;
    use crate::kv::OsKvs;

    const BYTES: u64 = 2 * STEP_BYTES + 7;

    /// A directory with the stores `state` and `snapshot`, and with these files in `state`, after its first scan.
    fn scanned(directory: &Path, names: &[&str]) -> OpenFiles {
        ["state", "snapshot"].into_iter().for_each(|store| fs::create_dir(directory.join(store)).unwrap());
        for name in names {
            File::create(directory.join("state").join(name)).unwrap().set_len(BYTES).unwrap();
        }
        let mut files = OpenFiles::new(directory.to_owned());
        assert!(files.scan().is_empty());
        files
    }

    /// The lengths of the missing files before each step, and at the end.
    fn lengths(files: &mut OpenFiles, steps_max: usize) -> Vec<u64> {
        let mut lengths = Vec::new();
        for file in files.scan() {
            let mut note = || {
                lengths.push(file.metadata().unwrap().len());
                lengths.len() <= steps_max
            };
            truncate(&file, &mut note).unwrap();
            note();
        }
        lengths
    }

    /// A file is truncated when its last store has lost it, and no earlier.
    #[test]
    fn the_last_link_counts() {
        let temporary = tempfile::tempdir().unwrap();
        let path = |name| temporary.path().join(name);
        let mut files = scanned(temporary.path(), &["1.sst"]);
        fs::hard_link(path("state/1.sst"), path("snapshot/1.sst")).unwrap();
        fs::remove_file(path("state/1.sst")).unwrap();
        assert!(files.scan().is_empty());
        fs::remove_dir_all(path("snapshot")).unwrap();
        assert_eq!(lengths(&mut files, 9), [BYTES, STEP_BYTES + 7, 7, 0]);
        assert!(files.by_inode.is_empty());
    }

    /// An operator may move stores away, or remove a file that RocksDB or a copying program still reads.
    #[test]
    fn files_in_use_stay_whole() {
        let (temporary, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let path = |name| temporary.path().join(name);
        let mut files = scanned(temporary.path(), &["1.sst", "2.log"]);
        fs::rename(path("state/1.sst"), elsewhere.path().join("moved")).unwrap();
        let _reader = File::open(path("state/2.log")).unwrap();
        fs::remove_file(path("state/2.log")).unwrap();
        assert_eq!(lengths(&mut files, 9), [BYTES, BYTES]);
    }

    /// The other descriptors are left to RocksDB and to the connections.
    #[test]
    fn the_open_files_are_limited() {
        let temporary = tempfile::tempdir().unwrap();
        scanned(temporary.path(), &["1.sst", "2.sst", "3.sst"]);
        let mut files = OpenFiles { files_max: 2, ..OpenFiles::new(temporary.path().to_owned()) };
        assert!(files.scan().is_empty() && files.scan().is_empty());
        assert_eq!(files.by_inode.len(), 2);
    }

    /// A store that is being closed does not wait for the remaining steps.
    #[test]
    fn the_steps_end_when_asked() {
        let temporary = tempfile::tempdir().unwrap();
        let mut files = scanned(temporary.path(), &["1.log", "LOCK", "MANIFEST-1"]);
        assert_eq!(files.by_inode.len(), 1);
        fs::remove_dir_all(temporary.path().join("state")).unwrap();
        assert_eq!(lengths(&mut files, 1), [BYTES, STEP_BYTES + 7, STEP_BYTES + 7]);
    }

    /// A write-ahead log that RocksDB removes is truncated, and its rows stay in the store.
    #[tokio::test]
    async fn a_state_frees_its_old_log() {
        let until = async |is_done: &dyn Fn() -> bool| {
            let waiting = async {
                while !is_done() {
                    tokio::time::sleep(STEP_PAUSE).await;
                }
            };
            tokio::time::timeout(Duration::from_secs(60), waiting).await.unwrap();
        };
        let paths = |path: &Path| fs::read_dir(path).unwrap().flatten().map(|entry| entry.path());
        let temporary = tempfile::tempdir().unwrap();
        let directory = temporary.path().canonicalize().unwrap();
        let stores = OsKvs::new(Some(directory.clone()));
        let store = stores.open_for(Purpose::State, "state", &["rows"]).await.unwrap();
        let mut batch = Batch::new();
        batch.put("rows", &b"key"[..], &b"value"[..]);
        store.write(batch).unwrap();
        let log =
            paths(&directory.join("state")).find(|path| path.extension() == Some("log".as_ref())).unwrap();
        let open =
            || paths(Path::new("/proc/self/fd")).flat_map(fs::read_link).filter(|to| *to == log).count();
        until(&|| open() == 2).await;

        // A descriptor of this kind is no reader.
        let watched = File::from(rustix::fs::open(&log, OFlags::PATH, Mode::empty()).unwrap());
        assert!(watched.metadata().unwrap().len() > 0);
        store.checkpoint("snapshot").await.unwrap();
        until(&|| watched.metadata().unwrap().len() == 0).await;
        assert_eq!(store.get("rows", b"key").unwrap().unwrap(), "value");
    }
}
