//! Files that are complete and durable when they get their name.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use anyhow::Context;

use crate::part::{self, Part};

/// Without this limit, the kernel would write gigabytes of a backup at once. A metadata server on the same disk could then not
/// flush its log for seconds, and would lose its leadership.
const UNFLUSHED_BYTES_MAX: usize = 4 << 20;

/// A file under a temporary name.
pub(crate) struct NewFile {
    file: File,
    part: Part,
    unflushed_bytes: usize,
}

/// The result of giving a file its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finished {
    /// The file has its name, and is durable.
    Done,
    /// The name is taken. The existing entry was not changed.
    Exists,
}

impl NewFile {
    /// Creates a file with a temporary name in a directory. The directory is created if it does not exist.
    ///
    /// # Errors
    ///
    /// When it cannot be created.
    pub(crate) fn create(directory: &Path) -> anyhow::Result<Self> {
        let made = fs::create_dir_all(directory).and_then(|()| part::create(directory, 0o666));
        let (file, part) =
            made.with_context(|| format!("cannot create a file in {}", directory.display()))?;
        Ok(Self { file, part, unflushed_bytes: 0 })
    }

    /// Appends `bytes`.
    ///
    /// # Errors
    ///
    /// When they cannot be written.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        self.file.write_all(bytes).context("cannot write the file")?;
        self.unflushed_bytes += bytes.len();
        if self.unflushed_bytes >= UNFLUSHED_BYTES_MAX {
            self.file.sync_data().context("cannot flush the file")?;
            self.unflushed_bytes = 0;
        }
        Ok(())
    }

    /// Gives the file its name, unless the name is taken. The directory must be on the same file system, and is created if it
    /// does not exist. The file is durable when this returns, but new directories are not.
    ///
    /// # Errors
    ///
    /// When the file system refuses.
    pub(crate) fn finish(self, path: &Path) -> anyhow::Result<Finished> {
        let cannot = || format!("cannot write {}", path.display());
        fs::create_dir_all(parent(path)).with_context(cannot)?;
        allow_taken_name(self.rename_durably(path, Part::place)).with_context(cannot)
    }

    /// A file with this content and mode, in the directory of `path`.
    fn beside(path: &Path, bytes: &[u8], mode: u32) -> io::Result<Self> {
        let (mut file, part) = part::create(parent(path), mode)?;
        file.write_all(bytes)?;
        Ok(Self { file, part, unflushed_bytes: bytes.len() })
    }

    fn rename_durably(self, path: &Path, rename: fn(Part, &Path) -> io::Result<()>) -> io::Result<()> {
        self.file.sync_all()?;
        rename(self.part, path)?;
        File::open(parent(path))?.sync_all()
    }
}

fn allow_taken_name(placed: io::Result<()>) -> io::Result<Finished> {
    match placed {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(Finished::Exists),
        placed => placed.map(|()| Finished::Done),
    }
}

/// Writes a whole file, unless its name is taken.
pub(crate) fn write(path: &Path, bytes: &[u8]) -> anyhow::Result<Finished> {
    let mut file = NewFile::create(parent(path))?;
    file.write(bytes)?;
    file.finish(path)
}

/// Writes a file, in place of an earlier one. A crash leaves the old content or the new one.
pub(crate) fn replace(path: &Path, bytes: &[u8], mode: u32) -> anyhow::Result<()> {
    let written =
        NewFile::beside(path, bytes, mode).and_then(|file| file.rename_durably(path, Part::replace));
    written.with_context(|| format!("cannot write {}", path.display()))
}

/// Writes a file that only its owner can read, unless its name is taken. Its directory has to exist.
pub(crate) fn write_private(path: &Path, bytes: &[u8]) -> anyhow::Result<Finished> {
    let written = NewFile::beside(path, bytes, 0o600).and_then(|file| file.rename_durably(path, Part::place));
    allow_taken_name(written).with_context(|| format!("cannot write {}", path.display()))
}

/// The directory that a file is in.
pub(crate) fn parent(path: &Path) -> &Path {
    path.parent().filter(|directory| !directory.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file is complete when its name appears, and existing files stay.
    #[test]
    fn nothing_is_overwritten() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("a").join("b".repeat(255));
        let write = |text: &[u8]| {
            let mut file = NewFile::create(dir.path()).expect("made");
            file.write(text).expect("written");
            file
        };
        drop(write(b"x"));
        assert_eq!(fs::read_dir(dir.path()).expect("read").count(), 0);
        assert_eq!(write(b"first").finish(&path).expect("finished"), Finished::Done);
        assert_eq!(write(b"second").finish(&path).expect("finished"), Finished::Exists);
        assert_eq!(fs::read(&path).expect("read"), b"first");
        assert!(write(b"third").finish(&path.join("c")).is_err(), "below a file");
        assert_eq!(fs::read_dir(dir.path()).expect("read").count(), 1);
    }
}
