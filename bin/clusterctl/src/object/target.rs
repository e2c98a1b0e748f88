//! Files as targets of objects.

use std::fs::File;
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, bail};
use bytes::Bytes;
use os::file::{NewFile, directory_of};
use proto::ObjectKey;

use super::attributes::Attributes;
use crate::shared::new_file::{self, cannot_write};

/// A file that gets its name only when it is complete. An existing pipe or device, such as `/dev/null`, is written to directly.
pub(super) struct FileTarget {
    file: Arc<File>,
    /// The same file, unless it is a pipe or a device.
    new: Option<NewFile>,
    path: PathBuf,
    attributes: Attributes,
}

impl FileTarget {
    /// Creates the directory of the file, and an empty file with a temporary name in it.
    ///
    /// # Errors
    ///
    /// When they cannot be created.
    pub(super) fn create(path: &Path, attributes: Attributes) -> anyhow::Result<Self> {
        if path.is_dir() {
            bail!("{} is a directory: specify a file", path.display());
        }
        // A symbolic link stays, and its target is replaced.
        let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        if path.exists() && !path.is_file() {
            let file = File::options().write(true).open(&path).with_context(cannot_write(&path))?;
            return Ok(Self { file: Arc::new(file), new: None, path, attributes: Attributes::default() });
        }
        let new = new_file::create(directory_of(&path), attributes.permissions())
            .with_context(cannot_write(&path))?;
        let file = new.as_file().try_clone().with_context(cannot_write(&path))?;
        Ok(Self { file: Arc::new(file), new: Some(new), path, attributes })
    }

    /// Appends `bytes`.
    ///
    /// # Errors
    ///
    /// When they cannot be written.
    pub(super) async fn write(&mut self, bytes: Bytes) -> anyhow::Result<()> {
        let file = self.file.clone();
        let written = tokio::task::spawn_blocking(move || (&*file).write_all(&bytes)).await?;
        written.with_context(cannot_write(&self.path))
    }

    /// Sets the time of the file, and gives it its final name.
    ///
    /// # Errors
    ///
    /// When it cannot be renamed.
    pub(super) fn finish(self) -> anyhow::Result<()> {
        // An error is ignored: the bytes are stored even if the file system cannot store the time.
        let _ = self.attributes.set_time(&self.file);
        let renamed = self.new.map_or(Ok(()), |new| new.replace_without_flush(&self.path));
        renamed.with_context(cannot_write(&self.path))
    }
}

/// The path of the file. If `target` is a directory or ends with a slash, the last part of the key is added as the file's
/// name.
///
/// # Errors
///
/// When the last part of the key cannot be a file name.
pub(super) fn file_for(target: &Path, key: &ObjectKey) -> anyhow::Result<PathBuf> {
    if !target.as_os_str().as_bytes().ends_with(b"/") && !target.is_dir() {
        return Ok(target.to_owned());
    }
    match key.as_str().rsplit('/').next() {
        None | Some("" | "." | "..") => {
            bail!(
                "{} is a directory, and the end of the key cannot be a file name: specify a file",
                target.display()
            )
        }
        Some(name) => Ok(target.join(name)),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::fs;
    use std::os::unix::fs::MetadataExt;

    use super::*;

    fn create(path: &Path) -> FileTarget {
        FileTarget::create(path, Attributes::default()).expect("made")
    }

    /// A file appears under its final name only when it is complete, whatever the length of the name.
    #[tokio::test]
    async fn unfinished_files_vanish() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("a").join("é".repeat(127));
        let mut target = create(&path);
        target.write(Bytes::from("x")).await.expect("written");
        drop(target);
        assert_eq!(fs::read_dir(dir.path().join("a")).expect("read").count(), 0);
        let mut target = create(&path);
        target.write(Bytes::from("xy")).await.expect("written");
        target.finish().expect("finished");
        assert_eq!(fs::read(&path).expect("read"), b"xy");
    }

    /// A symbolic link stays, and its target has the new content. A device stays a device.
    #[tokio::test]
    async fn links_and_devices_stay() {
        let dir = tempfile::tempdir().expect("a directory");
        let (file, link) = (dir.path().join("file"), dir.path().join("link"));
        fs::write(&file, "before").expect("written");
        std::os::unix::fs::symlink(&file, &link).expect("linked");
        for target in [&link, Path::new("/dev/null")] {
            let mut target = create(target);
            target.write(Bytes::from("after")).await.expect("written");
            target.finish().expect("finished");
        }
        assert_eq!(fs::read(&file).expect("read"), b"after");
        assert!(link.is_symlink() && !Path::new("/dev/null").is_file());
        assert_eq!(fs::read_dir(dir.path()).expect("read").count(), 2);
    }

    /// A file has the time and the permissions that its object stores. No user without permission can read the incomplete file.
    #[tokio::test]
    async fn attributes_are_set() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("file");
        let kept = [("mtime", "1000000000.25"), ("mode", "0100400")];
        let kept: BTreeMap<_, _> = kept.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let mut target = FileTarget::create(&path, Attributes::of_object(&kept)).expect("made");
        assert_eq!(target.file.metadata().expect("known").mode() & 0o777, 0o400);
        target.write(Bytes::from("secret")).await.expect("written");
        target.finish().expect("finished");
        let found = path.metadata().expect("known");
        assert_eq!((found.mtime(), found.mtime_nsec(), found.len()), (1_000_000_000, 250_000_000, 6));
    }

    /// If the target is a directory, or ends with a slash, the file is written into this directory.
    #[test]
    fn directories_take_files() {
        let dir = tempfile::tempdir().expect("a directory");
        let key: ObjectKey = "2026/minutes.txt".parse().expect("a key");
        let new = dir.path().join("new/");
        for (target, file) in [
            (dir.path(), dir.path().join("minutes.txt")),
            (&new, dir.path().join("new/minutes.txt")),
            (&dir.path().join("new"), dir.path().join("new")),
        ] {
            assert_eq!(file_for(target, &key).expect("a file"), file);
        }
        for odd in ["a/", "a/..", "."] {
            assert!(file_for(dir.path(), &odd.parse().expect("a key")).is_err(), "{odd}");
        }
    }
}
