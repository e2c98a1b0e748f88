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
}
