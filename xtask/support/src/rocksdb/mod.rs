//! Compiles RocksDB in a fraction of the usual time.
//!
//! RocksDB has about 340 source files, and each of them includes the same headers. RocksDB's own Makefile can join the
//! sources into one file (`unity.cc`), but the build script of the crate `librocksdb-sys` compiles them one by one. So
//! xtask puts a copy of itself on cargo's `PATH`, under the name of the C++ compiler, and acts as the [`compiler`]. It
//! compiles the sources that Cadole uses in [`parts`], with the flags of the build script, and stores the results outside the
//! checkout. It passes all other commands to the C++ compiler unchanged. For development, it supplies a [`prebuilt`] RocksDB
//! instead where it can.
//!
//! Cargo ignores `PATH` when it decides what to compile again. So `cargo build` without xtask can use the results of
//! xtask, and vice versa.

pub mod compiler;
mod parts;
mod prebuilt;
mod store;

use std::env;
use std::ffi::OsString;
use std::fs;
use std::io::{IsTerminal, Read, Seek, SeekFrom};
use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::Context;

/// With the value 1, RocksDB is compiled although a prebuilt one is at hand. Cargo runs the crate's build script again when this
/// variable changes.
pub(crate) const FROM_SOURCE: &str = "ROCKSDB_COMPILE";

/// Interval between two checks of the progress.
const LOOK: Duration = Duration::from_millis(100);

/// Runs cargo with joined sources for RocksDB, and reports the progress of their compilation.
///
/// # Errors
///
/// When cargo cannot be started.
pub fn run(cargo: &mut Command) -> anyhow::Result<std::process::ExitStatus> {
    lend_compiler(cargo);
    let mut progress = store::progress().and_then(|path| Progress::from_now(&path).ok());
    let name = cargo.get_program().to_string_lossy().into_owned();
    let mut child = cargo.spawn().with_context(|| format!("cannot start {name}"))?;
    loop {
        let ended = child.try_wait()?;
        if let Some(progress) = &mut progress {
            progress.tell();
        }
        if let Some(status) = ended {
            return Ok(status);
        }
        std::thread::sleep(LOOK);
    }
}

/// Makes this program the C++ compiler of a command.
pub fn lend_compiler(cargo: &mut Command) {
    // The copy is installed only once, because a build may replace the running program.
    static PATH: OnceLock<Option<OsString>> = OnceLock::new();
    if let Some(path) = PATH.get_or_init(|| install().ok()) {
        cargo.env("PATH", path);
    }
}

/// Installs a copy of this program as the C++ compiler. Returns the `PATH` on which cargo finds it.
fn install() -> anyhow::Result<OsString> {
    let program = env::current_exe()?;
    let dir = program.parent().context("this program lies in no directory")?.join("joined-rocksdb");
    fs::create_dir_all(&dir)?;
    // The copy is renamed into place, because another xtask may be using the old one.
    let copy = dir.join(std::process::id().to_string());
    fs::copy(&program, &copy)?;
    fs::rename(&copy, dir.join(compiler::NAME))?;
    let path = env::var_os("PATH").unwrap_or_default();
    Ok(env::join_paths([dir].into_iter().chain(env::split_paths(&path)))?)
}

/// Prints the lines that the compiler adds to a file.
struct Progress {
    file: fs::File,
}

impl Progress {
    /// Prints only lines that are added from now on.
    fn from_now(path: &Path) -> anyhow::Result<Self> {
        let mut file = fs::OpenOptions::new().read(true).append(true).create(true).open(path)?;
        file.seek(SeekFrom::End(0))?;
        Ok(Self { file })
    }

    fn tell(&mut self) {
        let mut text = String::new();
        if self.file.read_to_string(&mut text).is_err() {
            return;
        }
        // On a terminal, this line may contain cargo's progress bar.
        let clear = if std::io::stderr().is_terminal() { "\r\x1b[K" } else { "" };
        for line in text.lines() {
            eprintln!("{clear}{line}");
        }
    }
}
