//! Files that all checkouts of a user share, below `cadole` in the user's standard directories.

use std::env;
use std::fs;
use std::path::PathBuf;

/// The directory `name` in the cache, which can be deleted at any time. `None` if the user has no writable home directory.
pub fn dir(name: &str) -> Option<PathBuf> {
    standard_dir("XDG_CACHE_HOME", ".cache", name)
}

/// Like [`dir`], for files that no command can make again.
pub fn lasting_dir(name: &str) -> Option<PathBuf> {
    standard_dir("XDG_STATE_HOME", ".local/state", name)
}

fn standard_dir(variable: &str, within_home: &str, name: &str) -> Option<PathBuf> {
    let named = |name: &str| env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let base = named(variable).or_else(|| Some(named("HOME")?.join(within_home)))?;
    let dir = base.join("cadole").join(name);
    fs::create_dir_all(&dir).is_ok().then_some(dir)
}
