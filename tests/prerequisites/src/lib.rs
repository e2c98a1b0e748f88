//! Decides what happens to a test that lacks something on this machine. No test passes silently without having run.
//!
//! On a contributor's machine, the test is skipped and prints a line that says why. In CI, which is wherever the variable
//! `CI` is set, the test fails unless `CADOLE_SKIP` names the missing [`Prerequisite`]. That variable is a list of names
//! with commas between them, such as `released,xfs`. It only allows skipping: a test that can run always runs.

mod python;
mod releases;
mod summary;

use std::io::{self, Write};
use std::{env, thread};

pub use python::{PYTHON_TESTS, narrower, selected};
pub use releases::{RELEASED_DIRECTORY, RELEASES, Release};
pub use summary::summary;

/// The beginning of the line that a skipped test prints.
const SKIPPED: &str = "SKIPPED ";
/// The variable with the path of a file that collects these lines. Without it, they go to standard error.
pub const SKIPPED_FILE: &str = "CADOLE_SKIPPED_FILE";

/// Something that tests need, and that a machine may lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Prerequisite {
    /// `released`: the programs and data of all released versions.
    ReleasedVersions,
    /// `root`: root, with FUSE, loop devices, mount namespaces and `mkfs.ext4`.
    Root,
    /// `xfs`: the program `mkfs.xfs`.
    Xfs,
    /// `io-uring`: a kernel that allows io_uring.
    IoUring,
    /// `shm`: a writable `/dev/shm`.
    SharedMemory,
    /// `simd`: a processor with all vector instructions that the erasure code can use.
    Simd,
    /// `advisories`: a downloaded database of security advisories.
    Advisories,
    /// `minio`: the program `minio`, which `cargo xtask test` installs with `micromamba`.
    Minio,
    /// `rustdoc-json`: a rustdoc whose JSON the library `public-api` can read. That format is not stable.
    RustdocJson,
}

impl Prerequisite {
    const ALL: [Self; 9] = [
        Self::ReleasedVersions,
        Self::Root,
        Self::Xfs,
        Self::IoUring,
        Self::SharedMemory,
        Self::Simd,
        Self::Advisories,
        Self::Minio,
        Self::RustdocJson,
    ];

    /// The name in `CADOLE_SKIP`.
    pub fn name(self) -> &'static str {
        match self {
            Self::ReleasedVersions => "released",
            Self::Root => "root",
            Self::Xfs => "xfs",
            Self::IoUring => "io-uring",
            Self::SharedMemory => "shm",
            Self::Simd => "simd",
            Self::Advisories => "advisories",
            Self::Minio => "minio",
            Self::RustdocJson => "rustdoc-json",
        }
    }

    /// The advice to a contributor who wants the skipped tests to run.
    pub fn remedy(self) -> &'static str {
        match self {
            Self::ReleasedVersions => {
                "type `cargo xtask rebuild-release`, which builds the released versions from the git history"
            }
            Self::Root => "run the tests as root, on a machine or in a privileged container",
            Self::Xfs => "install xfsprogs, and use a kernel with xfs",
            Self::IoUring => "allow io_uring, in the container's runtime and in `kernel.io_uring_disabled`",
            Self::SharedMemory => "mount a writable /dev/shm",
            Self::Simd => "use a processor with GFNI and AVX-512, or an emulator (docs/internals/testing.md)",
            Self::Advisories => "install cargo-deny, and type `cargo deny fetch db`",
            Self::Minio => "put `micromamba` on PATH",
            Self::RustdocJson => "use Rust 1.100, or raise the version of `public-api` in Cargo.toml",
        }
    }

    /// Reports that the running test leaves out all or a part of its checks, because this prerequisite is missing.
    ///
    /// # Panics
    ///
    /// When the test may not be skipped.
    #[track_caller]
    #[allow(clippy::panic, reason = "a panic is how a test fails")]
    pub fn skip(self, reason: &str) {
        match self.excuse(&name_of_test(), reason) {
            Ok(line) => report(&line).unwrap_or_else(|error| panic!("cannot report {line}: {error}")),
            Err(failure) => panic!("{failure}"),
        }
    }

    /// Returns the line that reports `check` as skipped, because this prerequisite is missing.
    ///
    /// # Errors
    ///
    /// When the check may not be skipped. The text says how to allow it.
    pub fn excuse(self, check: &str, reason: &str) -> Result<String, String> {
        let variable = |name| env::var(name).unwrap_or_default();
        let name = self.name();
        if self.may_be_missing(&variable("CI"), &variable("CADOLE_SKIP")) {
            Ok(format!("{SKIPPED}{check} ({name}): {reason}"))
        } else {
            Err(format!("{check} cannot run: {reason}. To skip it in CI, add `{name}` to CADOLE_SKIP"))
        }
    }

    /// Whether `CADOLE_SKIP` names this prerequisite.
    pub fn is_waived(self) -> bool {
        self.may_be_missing("true", &env::var("CADOLE_SKIP").unwrap_or_default())
    }

    fn may_be_missing(self, ci: &str, allowed: &str) -> bool {
        matches!(ci, "" | "0" | "false") || allowed.split(',').any(|name| name.trim() == self.name())
    }
}

/// A directory for temporary files on a real file system, which `/tmp` may not be: that of the test program.
pub fn real_disk() -> std::path::PathBuf {
    env::current_exe().map_or_else(|_| env::temp_dir(), |test| test.with_file_name(""))
}

/// Nextest names the test in a variable. The standard harness names each thread after its test.
fn name_of_test() -> String {
    env::var("NEXTEST_TEST_NAME").unwrap_or_else(|_| thread::current().name().unwrap_or("a test").to_owned())
}

/// Harnesses hide the output of `eprintln!` when a test passes. One write keeps the line in one piece.
#[allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the file is not one of the code under test"
)]
fn report(line: &str) -> io::Result<()> {
    let line = format!("{line}\n");
    match env::var_os(SKIPPED_FILE) {
        Some(path) => std::fs::File::options().append(true).open(path)?.write_all(line.as_bytes()),
        None => io::stderr().write_all(line.as_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Outside of CI, anything may be missing. In CI, only a prerequisite that the list names exactly may be missing.
    #[test]
    fn ci_skips_only_what_is_named() {
        for (ci, allowed, expected) in [
            ("", "", true),
            ("false", "", true),
            ("true", "", false),
            ("1", "released,xfs", false),
            ("true", "roots", false),
            ("true", "root", true),
            ("true", "released, root", true),
        ] {
            assert_eq!(Prerequisite::Root.may_be_missing(ci, allowed), expected, "{ci:?}, {allowed:?}");
        }
    }
}
