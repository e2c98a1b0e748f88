//! A file system for the files of one test.
//!
//! Daemons derive much from the file system under them: the sizes and weights of disks, the size of segments, problems such as
//! `DATA_NEAR_FULL`, and the early purge of deleted objects. They also wait for its flushes, which the compiler and other tests
//! delay. On the machine's file system, a verdict would depend on all this.
//!
//! So a test gets an empty ext4 of 128 GiB in a sparse image. Only written bytes take room on the machine. The file system passes
//! no flushes to the image: a killed process loses nothing that way, and [`block`](crate::block) tests power cuts.
//!
//! Without root or loop devices, a test gets a plain directory. The launcher then tells the daemons to go by the free bytes.

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use proto::limits::PURGE_PERCENT;

use crate::program;

/// The room for the bytes that a test writes into its image.
const IMAGE_ROOM_BYTES: u64 = 3_000_000_000;
/// In a plain directory, the daemons also allocate 1.7 GB in advance, and the metadata servers warn of the last 3.2 GB.
const PLAIN_ROOM_BYTES: u64 = 6_000_000_000;

/// Mounts a new file system on the directory `$1`. The image has no name afterwards, so it vanishes with the mount.
const MOUNT: &str = r#"image=$(mktemp "$1.XXXXXX") || exit
trap 'rm "$image"' EXIT
PATH=$PATH:/usr/sbin
truncate --size 128G "$image" &&
  mkfs.ext4 -q -b 4096 -m 0 -T largefile -J size=64 -E lazy_itable_init,lazy_journal_init,nodiscard "$image" &&
  mount -o loop,nobarrier,noinit_itable,discard "$image" "$1" &&
  rmdir "$1/lost+found""#;

/// Removes the directory `$1` after the input `remove`. If the input just ends, the test has failed or was killed. Its files then
/// move from the image to the machine's file system, under the same path.
const CLEAN_UP: &str = r#"read -r order
if mountpoint -q "$1"; then
  [ "$order" = remove ] || cp --archive --one-file-system --sparse=always "$1" "$1.kept"
  umount --lazy "$1" && rmdir "$1" && mv "$1.kept" "$1"
elif [ "$order" = remove ]; then
  rm -rf "$1"
fi"#;

/// An empty directory, on its own file system if the machine allows that. Dropping it removes the files, unless the test has failed.
#[derive(Debug)]
pub struct Scratch {
    path: PathBuf,
    is_mounted: bool,
    is_kept: bool,
    /// The shell that runs [`CLEAN_UP`]. It outlives a killed test process.
    cleaner: Child,
}

impl Scratch {
    /// Creates the directory among the temporary files. Fails at once if the machine has too little room there.
    pub fn create() -> Self {
        require_room(IMAGE_ROOM_BYTES);
        let path = tempfile::Builder::new().prefix("cadole-test-").tempdir().expect("a directory").keep();
        let mut shell = script(CLEAN_UP, &path);
        // Ctrl-C and the test runner signal the whole process group of the test.
        shell.process_group(0).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let cleaner = shell.spawn().expect("a shell");
        let mounted = program::run(&mut script(MOUNT, &path));
        let scratch = Self { path, is_mounted: mounted.code == Some(0), is_kept: false, cleaner };
        if !scratch.is_mounted {
            eprintln!("the test shares the machine's file system: {}", mounted.err.trim());
            require_room(PLAIN_ROOM_BYTES);
        }
        scratch
    }

    /// The directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the directory has its own file system.
    pub fn is_mounted(&self) -> bool {
        self.is_mounted
    }

    /// Keeps the files even if the thread is not panicking when it drops the directory.
    pub(crate) fn keep(&mut self) {
        self.is_kept = true;
    }

    /// Fails unless the file system suits daemons up to 0.4.0, which judge even a shared one by the share that is used.
    pub(crate) fn require_room_for_released(&self) {
        let found = rustix::fs::statvfs(&self.path).expect("a file system");
        let used_blocks = found.f_blocks - found.f_bfree;
        let percent = (used_blocks * 100).div_ceil(used_blocks + found.f_bavail);
        assert!(
            percent < PURGE_PERCENT.into(),
            "the file system of {} is {percent} % full, and released daemons count {PURGE_PERCENT} % as full: \
             free some space, set TMPDIR to another file system, or run the test as root",
            self.path.display()
        );
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let mut input = self.cleaner.stdin.take().expect("a pipe");
        if self.is_kept || std::thread::panicking() {
            eprintln!("the test's files and logs are kept: {}", self.path.display());
            eprintln!("the machine has {} MB free for temporary files", available_bytes() / 1_000_000);
        } else {
            // This fails if the shell was killed, and the files then stay.
            let _ = writeln!(input, "remove");
        }
        drop(input);
        let _ = self.cleaner.wait();
    }
}

/// Extends a command that enters a new mount namespace. The program in its further arguments gets a file system in `TMPDIR`, which
/// vanishes with the namespace.
pub fn mount_as_tmpdir(command: &mut Command) {
    require_room(IMAGE_ROOM_BYTES);
    // All tests share this empty directory, since each sees only its own mount.
    let path = std::env::temp_dir().join("cadole-scratch");
    std::fs::create_dir_all(&path).expect("a directory");
    let text = format!("({MOUNT})\nshift\nexec \"$@\"");
    command.args(["sh", "-c", &text, "sh"]).arg(&path).env("TMPDIR", &path);
}

fn script(text: &str, path: &Path) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", text, "sh"]).arg(path);
    shell
}

fn require_room(needed_bytes: u64) {
    let available_bytes = available_bytes();
    assert!(
        available_bytes >= needed_bytes,
        "too little free space: this test needs {} MB in {}, which has {} MB. Free some space, such as the directories \
         cadole-test-* of failed tests, or set TMPDIR to another file system",
        needed_bytes / 1_000_000,
        std::env::temp_dir().display(),
        available_bytes / 1_000_000
    );
}

/// The free space of the machine's file system for temporary files.
fn available_bytes() -> u64 {
    let found = rustix::fs::statvfs(std::env::temp_dir()).expect("a directory for temporary files");
    found.f_bavail * found.f_frsize
}
