//! The free space of the file systems that a daemon needs besides its disks.
//!
//! The cluster judges these file systems by the share that is used: it purges deleted objects early at 80 %, and reports a problem at
//! 85 %. That suits a server. A development cluster shares the disk of a workstation, which may be 96 % full and still have ample
//! room. Its daemons have the variable [`SHARED`], and then leave most of the other files out of the size.

use std::fs;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::{Lock, Space, Volume};
use rustix::fs::{FileType, StatVfs, fstat, fstatvfs, stat, statvfs};

use crate::flush;

/// The environment variable whose value `1` says that the file systems mostly hold the files of other programs.
const SHARED: &str = "CADOLE_SHARED_VOLUMES";
/// The most used bytes that count on a shared file system. It is then 80 % full when 3 GiB are free, which is where the metadata
/// servers warn of their reserve.
const SHARED_USED_BYTES_MAX: u64 = 12 << 30;

/// Measures these file systems. Only one measurement runs at a time, so that an unresponsive file system blocks one
/// thread.
#[derive(Debug)]
pub(crate) struct Volumes {
    stores: Option<PathBuf>,
    turn: Arc<tokio::sync::Mutex<()>>,
    last: Lock<Vec<Volume>>,
}

impl Volumes {
    /// `stores` is the directory of the key-value stores.
    pub(crate) fn new(stores: Option<PathBuf>) -> Self {
        Self { stores, turn: Arc::default(), last: Lock::default() }
    }

    /// Returns the present state of the file systems. While another measurement is under way, returns the last
    /// complete result.
    pub(crate) async fn look(&self) -> Vec<Volume> {
        let last = || self.last.lock();
        if let Ok(turn) = Arc::clone(&self.turn).try_lock_owned() {
            let stores = self.stores.clone();
            let looked = flush::run(move || {
                let found = all(stores.as_deref());
                drop(turn);
                Ok(found)
            });
            // The measurement fails only when the process is shutting down.
            *last() = looked.await.unwrap_or_default();
        }
        last().clone()
    }
}

/// The file system of the key-value stores first, then the one of the log, if standard error is a file on another
/// file system. A journal limits its own size.
fn all(stores: Option<&Path>) -> Vec<Volume> {
    let stores = stores.and_then(of_directory);
    let log = of_log(&std::io::stderr());
    let is_other = |(device, _): &(u64, Volume)| stores.as_ref().is_none_or(|(stores, _)| stores != device);
    let log = log.filter(is_other);
    let mut volumes = Vec::from_iter(stores.into_iter().chain(log).map(|(_, volume)| volume));
    if std::env::var_os(SHARED).is_some_and(|value| value == "1") {
        for volume in &mut volumes {
            volume.space = without_other_files(volume.space);
        }
    }
    volumes
}

/// The part of a shared file system that counts. The free space is unchanged.
fn without_other_files(space: Space) -> Space {
    let capacity_bytes_max = space.available_bytes.saturating_add(SHARED_USED_BYTES_MAX);
    Space { capacity_bytes: space.capacity_bytes.min(capacity_bytes_max), ..space }
}

/// The file system of a directory, with its device. For a directory that does not exist yet, its nearest existing
/// parent counts.
fn of_directory(path: &Path) -> Option<(u64, Volume)> {
    let there = path.ancestors().find(|path| path.is_dir())?;
    Some((stat(there).ok()?.st_dev, volume(path, &statvfs(there).ok()?)))
}

/// The file system of the log's file, with its device; none when the log does not go to a file.
fn of_log(log: &impl AsFd) -> Option<(u64, Volume)> {
    let about = fstat(log).ok()?;
    if FileType::from_raw_mode(about.st_mode) != FileType::RegularFile {
        return None;
    }
    let descriptor = std::os::fd::AsRawFd::as_raw_fd(&log.as_fd());
    let path = fs::read_link(format!("/proc/self/fd/{descriptor}")).unwrap_or_else(|_| "the log".into());
    Some((about.st_dev, volume(&path, &fstatvfs(log).ok()?)))
}

/// Space that the system reserves for its administrator does not count.
fn volume(path: &Path, found: &StatVfs) -> Volume {
    let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
    let used_bytes = bytes(found.f_blocks.saturating_sub(found.f_bfree));
    let available_bytes = bytes(found.f_bavail);
    let capacity_bytes = used_bytes.saturating_add(available_bytes);
    Volume { path: path.display().to_string(), space: Space { capacity_bytes, available_bytes } }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A large shared file system is full only when little room is left. A small one keeps its size.
    #[test]
    fn other_files_do_not_fill_a_shared_file_system() {
        let used_percent = |capacity_gib: u64, available_gib: u64| {
            let space = Space { capacity_bytes: capacity_gib << 30, available_bytes: available_gib << 30 };
            let counted = without_other_files(space);
            100 - counted.available_bytes * 100 / counted.capacity_bytes
        };
        assert_eq!(used_percent(500, 20), 38);
        assert_eq!(used_percent(500, 3), 80);
        assert_eq!(used_percent(10, 1), 90);
    }

    /// A directory that does not exist yet lies on the file system of its parent. A log is measured if it is a file.
    #[test]
    fn volumes_are_found() {
        let temporary = tempfile::tempdir().unwrap();
        let later = temporary.path().join("a/b");
        let (device, found) = of_directory(&later).unwrap();
        assert_eq!(found.path, later.display().to_string());
        let Space { capacity_bytes, available_bytes } = found.space;
        assert!(capacity_bytes > 0 && available_bytes <= capacity_bytes, "{found:?}");
        let path = temporary.path().join("log");
        let (of_log_file, log) = of_log(&fs::File::create(&path).unwrap()).unwrap();
        assert_eq!((of_log_file, log.path), (device, path.canonicalize().unwrap().display().to_string()));
        let (read, _write) = std::io::pipe().unwrap();
        assert_eq!(of_log(&read), None);
    }
}
