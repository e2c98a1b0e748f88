//! Directory trees: their files, and the paths of objects below a directory.

use std::fs::{self, DirEntry, FileType};
use std::io;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use os::file::is_unfinished;

/// The kind of an entry that is a directory without entries.
pub(super) const EMPTY_DIRECTORY: &str = "empty directory";
/// The kind of an incomplete file, left by a killed `get` or still being written by one.
pub(super) const UNFINISHED_COPY: &str = "unfinished copy";

/// The contents of a directory and of all directories below it.
#[derive(Debug, Default)]
pub(super) struct Tree {
    /// Regular files, in the order of their names.
    pub(super) files: Vec<TreeFile>,
    /// Entries that cannot be objects.
    pub(super) left_out: Vec<LeftOut>,
    /// Entries that cannot be read, or whose name cannot be a key.
    pub(super) unreadable: Vec<(PathBuf, anyhow::Error)>,
}

/// A regular file of a tree.
#[derive(Clone, Debug)]
pub(super) struct TreeFile {
    /// The path of the file.
    pub(super) path: PathBuf,
    /// The path relative to the root of the tree, with slashes.
    pub(super) name: String,
    /// The size in bytes.
    pub(super) size: u64,
}

/// An entry of a tree that cannot be an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LeftOut {
    /// Where it is.
    pub(super) path: PathBuf,
    /// `link`, `empty directory`, `unfinished copy`, `socket`, `pipe` or `device`.
    pub(super) kind: &'static str,
}

impl Tree {
    /// Reads the tree below `root`. Symbolic links are not followed, except for `root` itself.
    ///
    /// # Errors
    ///
    /// When `root` itself cannot be read.
    pub(super) fn read(root: &Path) -> anyhow::Result<Self> {
        if root.is_file() {
            bail!("{} is a file: run the command without --recursive", root.display());
        }
        let mut tree = Self::default();
        let entries = fs::read_dir(root).with_context(|| format!("cannot read {}", root.display()))?;
        let mut open = tree.add_all(root, root, entries);
        while let Some(directory) = open.pop() {
            match fs::read_dir(&directory) {
                Ok(entries) => open.extend(tree.add_all(root, &directory, entries)),
                Err(error) => tree.fail(directory, error),
            }
        }
        tree.files.sort_by(|a, b| a.name.cmp(&b.name));
        tree.left_out.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(tree)
    }

    fn fail(&mut self, path: PathBuf, error: io::Error) {
        self.unreadable.push((path, anyhow::Error::new(error).context("cannot be read")));
    }

    /// Adds the entries of a directory, and returns its subdirectories.
    fn add_all(&mut self, root: &Path, directory: &Path, entries: fs::ReadDir) -> Vec<PathBuf> {
        let (mut directories, mut is_empty) = (Vec::new(), true);
        for entry in entries {
            is_empty = false;
            let entry = match entry {
                Ok(entry) => entry,
                Err(error) => {
                    self.fail(directory.to_owned(), error);
                    continue;
                }
            };
            match entry.file_type() {
                Ok(kind) if kind.is_dir() => directories.push(entry.path()),
                Ok(_) if is_unfinished(&entry.file_name()) => {
                    self.left_out.push(LeftOut { path: entry.path(), kind: UNFINISHED_COPY });
                }
                Ok(kind) if kind.is_file() => self.add_file(root, &entry),
                Ok(kind) => self.left_out.push(LeftOut { path: entry.path(), kind: name_of(kind) }),
                Err(error) => self.fail(entry.path(), error),
            }
        }
        if is_empty && directory != root {
            self.left_out.push(LeftOut { path: directory.to_owned(), kind: EMPTY_DIRECTORY });
        }
        directories
    }

    fn add_file(&mut self, root: &Path, entry: &DirEntry) {
        let path = entry.path();
        let name = path.strip_prefix(root).unwrap_or(&path).to_str().map(str::to_owned);
        match (name, entry.metadata()) {
            (Some(name), Ok(metadata)) => self.files.push(TreeFile { name, size: metadata.len(), path }),
            (None, _) => {
                let error =
                    anyhow::anyhow!("its name is not UTF-8, which the key of an object must be: rename it");
                self.unreadable.push((path, error));
            }
            (_, Err(error)) => self.fail(path, error),
        }
    }
}

fn name_of(kind: FileType) -> &'static str {
    if kind.is_symlink() {
        "link"
    } else if kind.is_socket() {
        "socket"
    } else if kind.is_fifo() {
        "pipe"
    } else {
        "device"
    }
}

/// The path of the object `name` below `root`.
///
/// # Errors
///
/// When the path would be outside the directory. Keys are not trustworthy, since every writer of the bucket chooses them.
pub(super) fn below(root: &Path, name: &str) -> anyhow::Result<PathBuf> {
    let odd = |part: &str| matches!(part, "" | "." | "..");
    if name.split('/').any(odd) {
        bail!("the key cannot be a path below {}: read this object alone", root.display());
    }
    Ok(root.join(name))
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;
    use std::os::unix::fs::symlink;
    use std::os::unix::net::UnixListener;

    use super::*;

    /// Keys whose path would be outside the directory are refused.
    #[test]
    fn keys_stay_below_the_directory() {
        let root = Path::new("/tmp/x");
        assert_eq!(below(root, "a/b").expect("good"), Path::new("/tmp/x/a/b"));
        for bad in ["../a", "a/../../b", "/etc/passwd", "a//b", "", "a/."] {
            assert!(below(root, bad).is_err(), "{bad:?} was taken");
        }
    }

    /// Files are listed in order. Entries that cannot be objects are reported, and an invalid name does not hide other files.
    #[test]
    fn everything_in_a_tree_is_accounted_for() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = |name: &str| dir.path().join(name);
        for directory in ["z/deep", "empty/below", "links"] {
            fs::create_dir_all(path(directory)).expect("made");
        }
        for (name, bytes) in [("z/deep/b", 2), ("z/a", 1), ("c", 0)] {
            fs::write(path(name), vec![0; bytes]).expect("written");
        }
        let odd = dir.path().join(OsStr::from_bytes(b"\xff"));
        fs::write(&odd, "").expect("written");
        fs::write(path("z/.cadole-12-0.part"), "of a process that was killed").expect("written");
        symlink("c", path("links/to-file")).expect("linked");
        symlink("z", path("to-directory")).expect("linked");
        let _socket = UnixListener::bind(path("socket")).expect("bound");
        let tree = Tree::read(dir.path()).expect("read");
        let files: Vec<_> = tree.files.iter().map(|file| (file.name.as_str(), file.size)).collect();
        assert_eq!(files, [("c", 0), ("z/a", 1), ("z/deep/b", 2)]);
        let left_out: Vec<_> = tree.left_out.iter().map(|entry| (entry.path.clone(), entry.kind)).collect();
        let expected = [
            ("empty/below", "empty directory"),
            ("links/to-file", "link"),
            ("socket", "socket"),
            ("to-directory", "link"),
            ("z/.cadole-12-0.part", "unfinished copy"),
        ];
        assert_eq!(left_out, expected.map(|(name, kind)| (path(name), kind)));
        assert_eq!(tree.unreadable.iter().map(|(path, _)| path).collect::<Vec<_>>(), [&odd]);
        let error = Tree::read(&path("c")).expect_err("a file").to_string();
        assert!(error.contains("without --recursive"), "{error}");
    }
}
