//! The folder of a release: its programs, and a cluster that they have written. `tests/src/released.rs` describes the files, and
//! the script in `xtask/folder` writes them.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;
use prerequisites::RELEASED_DIRECTORY;
use rustix::process::geteuid;
use support::{cache, packages, run, tools};

const SCRIPT: &str = "xtask/folder/write.py";

/// The directory with the folders of the releases: the one that `CADOLE_RELEASED` names, or else one in the cache.
///
/// # Errors
///
/// When the variable names no directory, or there is no cache.
pub(crate) fn directory() -> anyhow::Result<PathBuf> {
    match env::var_os(RELEASED_DIRECTORY).filter(|named| !named.is_empty()) {
        Some(named) => {
            fs::canonicalize(&named).with_context(|| format!("{RELEASED_DIRECTORY}={}", named.display()))
        }
        None => cache::dir("released")
            .with_context(|| format!("set HOME, XDG_CACHE_HOME or {RELEASED_DIRECTORY}")),
    }
}

/// Installs the tools of the script, and checks that it may have namespaces.
pub(super) fn check_machine() -> anyhow::Result<()> {
    packages::install([&packages::ZSTD, &packages::RELEASE_FOLDER])?;
    run::check(isolated().arg("true")).context(
        "the cluster of a release is written in its own network namespace: run this command as root, or allow user namespaces",
    )
}

/// Writes the new directory `folder` with the programs in `programs`, whose newest level is `level`. A failure leaves no directory of that name.
pub(super) fn write(programs: &Path, level: u32, folder: &Path) -> anyhow::Result<()> {
    let parent = folder.parent().context("the folder lies in no directory")?;
    fs::create_dir_all(parent)?;
    let partial =
        tempfile::tempdir_in(parent).with_context(|| format!("cannot write to {}", parent.display()))?;
    let complete = partial.path().join("folder");
    let mut python = isolated();
    // The user's settings for S3 clients, for proxies and for Cadole must not reach the cluster.
    python.env_clear().env("PATH", "/usr/bin:/bin:/usr/sbin:/sbin").env("HOME", "/nonexistent");
    python.env("LC_ALL", "C.UTF-8").env("TMPDIR", env::temp_dir()).env("AWS_EC2_METADATA_DISABLED", "true");
    python.args([tools::PYTHON, "-B"]).arg(run::root()?.join(SCRIPT));
    python.arg(programs).arg(level.to_string()).arg(&complete);
    run::check(&mut python).context("the cluster of the release cannot be written")?;
    Ok(fs::rename(complete, folder)?)
}

/// A command that runs its arguments in a network without a way out, where the fixed ports of a release are free. All its
/// processes end with it.
pub(crate) fn isolated() -> Command {
    let mut unshare = run::words("unshare --net --mount --pid --fork --kill-child --mount-proc");
    if !geteuid().is_root() {
        unshare.arg("--map-root-user");
    }
    unshare
}
