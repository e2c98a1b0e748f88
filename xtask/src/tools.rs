//! Programs of others that the commands need. They are installed into the user's cache, and change nothing else.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::Context;

use crate::{cache, packages, run};

fn directory(name: &str) -> anyhow::Result<PathBuf> {
    Ok(cache::dir("tools").context("there is no directory for tools: set HOME or XDG_CACHE_HOME")?.join(name))
}

/// The user's installation of a cargo command, or a separate one.
///
/// # Errors
///
/// When the program is missing and cannot be compiled.
pub(crate) fn of_cargo(name: &str, version: &str) -> anyhow::Result<PathBuf> {
    let own = Command::new(name).arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status();
    if own.is_ok_and(|status| status.success()) {
        return Ok(name.into());
    }
    let root = directory(&format!("{name}-{version}"))?;
    let program = root.join("bin").join(name);
    if !program.exists() {
        eprintln!("compiling {name}, once: about two minutes of processor time");
        let mut cargo = run::cargo_command();
        // It runs only for seconds, so it is not optimised.
        cargo
            .args(["install", name, "--version", version, "--locked", "--debug", "--quiet", "--root"])
            .arg(root);
        // This uses a separate build directory, which cargo removes afterwards.
        run::check(cargo.env_remove("CARGO_TARGET_DIR").env("CARGO_PROFILE_DEV_DEBUG", "0"))?;
    }
    Ok(program)
}

/// Links Debian's `prometheus` and `promtool` into `bin`. The package is only unpacked, because installing it starts a server.
///
/// # Errors
///
/// When the package cannot be downloaded.
pub(crate) fn link_prometheus(bin: &Path) -> anyhow::Result<()> {
    let root = directory("prometheus")?;
    if !root.exists() {
        let partial = root.with_extension("partial");
        fs::create_dir_all(&partial)?;
        let download = || run::check(run::words("apt-get download prometheus").current_dir(&partial));
        download().or_else(|_| packages::as_root("apt-get update").and_then(|()| download()))?;
        run::check(
            Command::new("sh").args(["-c", "dpkg-deb --extract *.deb . && rm *.deb"]).current_dir(&partial),
        )?;
        fs::rename(partial, &root)?;
    }
    for name in ["prometheus", "promtool"] {
        // The link of an earlier run may not exist.
        let _ = fs::remove_file(bin.join(name));
        symlink(root.join("usr/bin").join(name), bin.join(name))?;
    }
    Ok(())
}
