//! Simulates power cuts under a real file system. A block device records its writes and flushes, and can be restored to
//! any state that a power cut could have left.
//!
//! A [`Device`] is a loop device on a file in memory that this process serves with FUSE. Its [`Trace`] contains every
//! write and flush in order. A [`Cutter`] creates the [`Image`] that a [`Cut`] leaves: all flushed data, and a random
//! part of the rest. [`Mounted`] is a kernel file system on such an image, which replays its own journal. [`Promises`]
//! contains the data that must be found there.
//!
//! These tests need root. [`isolated`] runs a test in its own mount namespace, so that no mount outlives the process,
//! and skips the test if that is impossible.

mod device;
mod image;
mod mounted;
mod promises;
mod trace;

use std::fs::OpenOptions;
use std::process::Command;

use prerequisites::Prerequisite;

pub use device::{Device, Recorder, keep};
pub use image::Image;
pub use mounted::{FileSystem, Mounted};
pub use promises::{Change, Promises, Version, content};
pub use trace::{Cut, Cutter, Event, Trace};

/// Environment variable that marks a process with its own mount namespace.
const ISOLATED: &str = "CADOLE_TEST_ISOLATED";

/// Returns the reason why this machine cannot provide such devices, if there is one.
fn unavailable() -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some("only root may make devices and mount file systems".to_owned());
    }
    for device in ["/dev/fuse", "/dev/loop-control"] {
        if let Err(error) = OpenOptions::new().read(true).write(true).open(device) {
            return Some(format!("{device}: {error}"));
        }
    }
    let programs = ["losetup", "mount", "umount", "unshare", FileSystem::Ext4.maker()];
    if let Some(reason) = programs.into_iter().find_map(not_installed) {
        return Some(reason);
    }
    match Command::new("unshare").args(["--mount", "true"]).output() {
        Ok(output) if output.status.success() => None,
        Ok(output) => Some(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
        Err(error) => Some(format!("unshare: {error}")),
    }
}

fn not_installed(program: &str) -> Option<String> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_installed = std::env::split_paths(&path).any(|dir| dir.join(program).is_file());
    (!is_installed).then(|| format!("{program} is not installed"))
}

/// Returns true in a process with its own mount namespace, where the caller continues. Elsewhere, runs the test of this
/// name in such a process, or skips it as [`prerequisites`] describes.
pub fn isolated(test: &str, file_system: FileSystem) -> bool {
    if std::env::var_os(ISOLATED).is_some() {
        return true;
    }
    if let Some(reason) = unavailable() {
        Prerequisite::Root.skip(&reason);
        return false;
    }
    if let Some(reason) = not_installed(file_system.maker()) {
        Prerequisite::Xfs.skip(&reason);
        return false;
    }
    let output = Command::new("unshare")
        .arg("--mount")
        .arg(std::env::current_exe().expect("this program"))
        .args(["--exact", test, "--nocapture", "--test-threads", "1"])
        .env(ISOLATED, "1")
        .output()
        .expect("a process");
    eprint!("{}", String::from_utf8_lossy(&output.stderr));
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && said.contains("1 passed"), "{test}: {}: {said}", output.status);
    false
}
