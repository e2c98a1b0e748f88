//! Compiled parts of RocksDB, stored outside the checkout in `cadole/rocksdb` of the user's cache.
//!
//! An object file gets its name only after it is complete and durable. Concurrent builds that need the same part wait
//! for one another. All files can be deleted at any time.

use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context;

use crate::cache;

/// The directory in the user's cache.
const NAME: &str = "rocksdb";

/// The file to which compilers write their progress, because build scripts have no terminal.
pub(super) fn progress() -> Option<PathBuf> {
    Some(cache::dir(NAME)?.join("progress"))
}

/// Adds a line to the progress. Errors are ignored.
pub(super) fn tell(line: &str) {
    let file = progress().and_then(|path| OpenOptions::new().append(true).create(true).open(path).ok());
    if let Some(mut file) = file {
        // The line is written in one call, because other compilers may write at the same time.
        let _ = file.write_all(format!("{line}\n").as_bytes());
    }
}

/// The compiled parts for one version of the sources, one compiler and one set of flags.
pub(super) struct Parts {
    dir: PathBuf,
}

impl Parts {
    /// Opens the parts for `key`. They are stored in `otherwise` if the user has no cache.
    ///
    /// # Errors
    ///
    /// When the directory cannot be created.
    pub(super) fn open(key: &str, otherwise: &Path) -> anyhow::Result<Self> {
        let dir = cache::dir(NAME).unwrap_or_else(|| otherwise.to_owned()).join(key);
        fs::create_dir_all(&dir).with_context(|| format!("cannot make {}", dir.display()))?;
        Ok(Self { dir })
    }

    /// Opens the parts in an existing directory.
    pub(super) fn at(dir: &Path) -> Self {
        Self { dir: dir.to_owned() }
    }

    /// Returns the path of the object file `name`. If it does not exist, `compile` writes it to the path that it gets.
    ///
    /// # Errors
    ///
    /// When the file cannot be compiled or stored.
    pub(super) fn object(
        &self,
        name: &str,
        compile: impl FnOnce(&Path) -> anyhow::Result<()>,
    ) -> anyhow::Result<PathBuf> {
        let path = |end: &str| self.dir.join(format!("{name}.{end}"));
        let (object, unfinished) = (path("o"), path("unfinished"));
        let lock =
            File::create(path("lock")).with_context(|| format!("cannot write to {}", self.dir.display()))?;
        lock.lock().with_context(|| format!("cannot lock {}", path("lock").display()))?;
        if !object.exists() {
            compile(&unfinished)?;
            File::open(&unfinished)?.sync_all()?;
            fs::rename(&unfinished, &object)?;
        }
        Ok(object)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use anyhow::bail;

    use super::*;

    /// A compiler that is killed leaves no object file. If several builds need the same part, only one compiles it.
    #[test]
    fn parts_are_whole_and_compiled_once() -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let parts = Parts::at(dir.path());
        let dies = |path: &Path| {
            fs::write(path, "half")?;
            bail!("killed")
        };
        assert!(parts.object("1", dies).is_err());
        assert!(!dir.path().join("1.o").exists());

        let compiled = AtomicUsize::new(0);
        let compile = |path: &Path| {
            compiled.fetch_add(1, Ordering::Relaxed);
            Ok(fs::write(path, "whole")?)
        };
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| assert_eq!(fs::read(parts.object("1", compile).unwrap()).unwrap(), b"whole"));
            }
        });
        assert_eq!(compiled.load(Ordering::Relaxed), 1);
        Ok(())
    }
}
