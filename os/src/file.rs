//! Files that have a temporary name until they are complete. All functions block on the disk.
//!
//! Dropping a [`NewFile`] removes its file. A signal runs no destructors, so a program that handles signals calls
//! [`remove_unfinished`]. Only `SIGKILL` and a power loss leave a file behind.
//!
//! The crate `tempfile` does not fit: it makes paths absolute, which fails after `sudo -u` below another user's private directory.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The beginning and the end of temporary names. The process id and a number are between them. The final name is not, since
/// it may already be as long as the file system allows.
const PREFIX: &str = ".cadole-";
const SUFFIX: &str = ".part";
/// Without this limit, the kernel would write gigabytes of a backup at once. A metadata server on the same disk could then not
/// flush its log for seconds, and would lose its leadership.
const UNFLUSHED_BYTES_MAX: usize = 4 << 20;

/// The temporary names in use. A name is in this set as long as its file exists.
static UNFINISHED: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

type Rename = fn(&Path, &Path) -> io::Result<()>;

/// A file under a temporary name.
#[derive(Debug)]
pub struct NewFile {
    file: File,
    path: PathBuf,
    is_renamed: bool,
    unflushed_bytes: usize,
}

impl NewFile {
    /// Creates an empty file in `directory`, with these permissions minus the umask of the process.
    ///
    /// # Errors
    ///
    /// When the file system refuses.
    pub fn create(directory: &Path, mode: u32) -> io::Result<Self> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        loop {
            let number = NEXT.fetch_add(1, Ordering::Relaxed);
            match Self::named(
                directory.join(format!("{PREFIX}{}-{number}{SUFFIX}", std::process::id())),
                mode,
            ) {
                // The file belongs to a killed process, or to a process on another machine.
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                created => return created,
            }
        }
    }

    /// Creates a file with this content in the directory of `path`.
    ///
    /// # Errors
    ///
    /// When the file system refuses.
    pub fn beside(path: &Path, bytes: &[u8], mode: u32) -> io::Result<Self> {
        let mut new = Self::create(directory_of(path), mode)?;
        new.write(bytes)?;
        Ok(new)
    }

    /// Creates an empty file beside `path`, with its owner and its mode. The temporary name is fixed, so each call removes the file
    /// of a killed process, and no copy of a secret stays unnoticed. The caller has to exclude other writers.
    ///
    /// # Errors
    ///
    /// When the file system refuses.
    pub fn successor_of(path: &Path) -> io::Result<Self> {
        let old = path.metadata()?;
        // Without permission to read the directory, its flush would fail after the file has been replaced.
        File::open(directory_of(path))?;
        let temporary = path.with_added_extension("cadole-new");
        match fs::remove_file(&temporary) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let new = Self::named(temporary, 0o600)?;
        fchown(&new.file, Some(old.uid()), Some(old.gid()))?;
        new.file.set_permissions(old.permissions())?;
        Ok(new)
    }

    fn named(path: PathBuf, mode: u32) -> io::Result<Self> {
        let mut unfinished = unfinished();
        let file = File::options().write(true).create_new(true).mode(mode).open(&path)?;
        unfinished.insert(path.clone());
        Ok(Self { file, path, is_renamed: false, unflushed_bytes: 0 })
    }

    /// The open file.
    pub fn as_file(&self) -> &File {
        &self.file
    }

    /// The temporary name.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Appends `bytes`, and flushes the file every few MiB.
    ///
    /// # Errors
    ///
    /// When the file system refuses.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)?;
        self.unflushed_bytes += bytes.len();
        if self.unflushed_bytes >= UNFLUSHED_BYTES_MAX {
            self.file.sync_data()?;
            self.unflushed_bytes = 0;
        }
        Ok(())
    }

    /// Gives the file its final name durably, unless the name is taken.
    ///
    /// # Errors
    ///
    /// `AlreadyExists`, and when the file system refuses.
    pub fn place(self, path: &Path) -> io::Result<()> {
        self.rename_durably(path, rename_new)
    }

    /// Gives the file its final name durably, in place of an earlier file. A crash leaves the old content or the new one.
    ///
    /// # Errors
    ///
    /// When the file system refuses.
    pub fn replace(self, path: &Path) -> io::Result<()> {
        self.rename_durably(path, |from, to| fs::rename(from, to))
    }

    /// As [`replace`](Self::replace), but a power loss may leave an incomplete file.
    ///
    /// # Errors
    ///
    /// When the file system refuses.
    pub fn replace_without_flush(self, path: &Path) -> io::Result<()> {
        self.rename(path, |from, to| fs::rename(from, to))
    }

    fn rename_durably(self, path: &Path, rename: Rename) -> io::Result<()> {
        self.file.sync_all()?;
        self.rename(path, rename)?;
        File::open(directory_of(path))?.sync_all()
    }

    fn rename(mut self, path: &Path, rename: Rename) -> io::Result<()> {
        rename(&self.path, path)?;
        self.is_renamed = true;
        Ok(())
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        let mut unfinished = unfinished();
        if !self.is_renamed {
            // If this fails, the file remains, and nothing more can be done.
            let _ = fs::remove_file(&self.path);
        }
        unfinished.remove(&self.path);
    }
}

/// Renames atomically, unless the new name is taken.
fn rename_new(from: &Path, to: &Path) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    {
        use rustix::fs::{CWD, RenameFlags, renameat_with};
        use rustix::io::Errno;
        match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
            // On file systems without this operation, a hard link does the same.
            Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => {}
            result => return Ok(result?),
        }
    }
    fs::hard_link(from, to)?;
    fs::remove_file(from)
}

fn unfinished() -> MutexGuard<'static, BTreeSet<PathBuf>> {
    UNFINISHED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Removes all unfinished files of this process, and calls `end`. No thread can create another one until `end` returns.
pub fn remove_unfinished(end: impl FnOnce()) {
    let unfinished = unfinished();
    // If a removal fails, nothing more can be done.
    unfinished.iter().for_each(|path| drop(fs::remove_file(path)));
    end();
}

/// Whether this is a temporary name from [`NewFile::create`].
pub fn is_unfinished(name: &OsStr) -> bool {
    let name = name.as_bytes();
    name.starts_with(PREFIX.as_bytes()) && name.ends_with(SUFFIX.as_bytes())
}

/// The directory that a file is in.
pub fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|directory| !directory.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file is complete when its name appears, whatever the length of the name. It replaces an existing file only on request.
    #[test]
    fn new_files_get_their_names_or_vanish() {
        let dir = tempfile::tempdir().expect("a directory");
        let files = || fs::read_dir(dir.path()).expect("read").count();
        let longest = dir.path().join("n".repeat(255));
        let write = |text: &[u8]| NewFile::beside(&longest, text, 0o666).expect("written");
        assert!(write(b"x").path().file_name().is_some_and(is_unfinished));
        assert_eq!(files(), 0);
        write(b"first").place(&longest).expect("a free name");
        let taken = write(b"second").place(&longest).expect_err("the name is taken");
        assert_eq!(taken.kind(), io::ErrorKind::AlreadyExists);
        assert_eq!((fs::read(&longest).expect("read"), files()), (b"first".to_vec(), 1));
        write(b"third").replace(&longest).expect("replaced");
        assert_eq!((fs::read(&longest).expect("read"), files()), (b"third".to_vec(), 1));
        assert!(!unfinished().iter().any(|path| path.starts_with(dir.path())));
    }
}
