//! Tells a mounted disk from the empty directory that remains when it is unmounted.

use std::collections::BTreeSet;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use env::{StorageError, StorageErrorKind};
use rustix::fs::{self, AtFlags, Mode, OFlags, Stat};

use super::errors;

/// The paths at which this process has opened a mounted disk.
static WERE_MOUNTED: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// Whether a file system is mounted at this directory. If not, the directory lies on the file system of its parent.
///
/// # Errors
///
/// The errors of the system.
pub fn is_mount_point(path: &Path) -> io::Result<bool> {
    Ok(is_root(&fs::stat(path)?, &fs::stat(path.join(".."))?))
}

fn is_root(own: &Stat, above: &Stat) -> bool {
    own.st_dev != above.st_dev || own.st_ino == above.st_ino
}

/// Opens the directory of a disk. It has to be a mount point with `only_mounted`, and if it was one before.
pub(super) fn open_directory(path: &Path, only_mounted: bool) -> Result<OwnedFd, StorageError> {
    let were_mounted = || WERE_MOUNTED.lock().unwrap_or_else(PoisonError::into_inner);
    let needs_mount = only_mounted || were_mounted().contains(path);
    let not_mounted =
        || StorageError::new(StorageErrorKind::NotFound, format!("nothing is mounted at {}", path.display()));
    let failed = |error| errors::from(error, format!("cannot open the disk {}", path.display()));
    // The directory under a missing mount may not be readable.
    if needs_mount && matches!(is_mount_point(path), Ok(false)) {
        return Err(not_mounted());
    }
    let directory = fs::open(path, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())
        .map_err(failed)?;
    // The disk may have been unmounted since the first check.
    let above = fs::statat(&directory, "..", AtFlags::empty()).map_err(failed)?;
    if is_root(&fs::fstat(&directory).map_err(failed)?, &above) {
        were_mounted().insert(path.to_owned());
    } else if needs_mount {
        return Err(not_mounted());
    }
    Ok(directory)
}
