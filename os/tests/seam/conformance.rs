//! The real implementations keep the contracts of `env`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use env::{Disk, Disks, Kvs, StorageErrorKind, conformance};
use os::clock::OsClock;
use os::disk::{EngineChoice, OsDisks};
use os::kv::OsKvs;
use os::rng::OsRng;
use os::spawn::OsSpawn;
use prerequisites::Prerequisite;

/// A directory on a disk (as far as the build directory is on one), where direct I/O is likely.
fn on_disk() -> tempfile::TempDir {
    tempfile::tempdir_in(prerequisites::real_disk()).unwrap()
}

/// A directory in memory, where there is no direct I/O. Without one, the test is skipped.
fn in_memory() -> Option<tempfile::TempDir> {
    let directory = tempfile::tempdir_in("/dev/shm");
    directory.inspect_err(|error| Prerequisite::SharedMemory.skip(&error.to_string())).ok()
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// The clock keeps its contract.
#[tokio::test(flavor = "multi_thread")]
async fn clock() {
    conformance::clock(&OsClock::new()).await;
}

/// Randomness keeps its contract.
#[test]
fn rng() {
    conformance::rng(&OsRng::new());
}

/// Tasks keep their contract.
#[tokio::test(flavor = "multi_thread")]
async fn spawn() {
    conformance::spawn(&OsSpawn::new()).await;
}

/// Both engines of disks; the first may fall back on the second, and says so.
const ENGINES: [EngineChoice; 2] = [EngineChoice::Best, EngineChoice::Threads];

/// Checks the contract of disks, and gives the engine's name.
async fn check_disks(choice: EngineChoice, directory: &Path) -> String {
    let disks = OsDisks::new(choice);
    conformance::disks(&disks, text(directory), text(&directory.join("absent"))).await;
    let engine = disks.open(text(directory)).await.unwrap().engine();
    println!("{choice:?}: {engine}");
    let served_by_threads = engine.starts_with("threads (");
    assert!(served_by_threads || engine.starts_with("io_uring, "), "{engine}");
    assert!(served_by_threads || choice == EngineChoice::Best, "{engine}");
    if served_by_threads && choice == EngineChoice::Best {
        Prerequisite::IoUring.skip(&format!("the best engine is {engine}"));
    }
    engine
}

/// Disks keep their contract on a disk, whichever engine serves them.
#[tokio::test(flavor = "multi_thread")]
async fn disks_on_disk() {
    for choice in ENGINES {
        check_disks(choice, on_disk().path()).await;
    }
}

/// Disks keep their contract in memory, where the engine must say that it buffers.
#[tokio::test(flavor = "multi_thread")]
async fn disks_in_memory() {
    for choice in ENGINES {
        let Some(directory) = in_memory() else { return };
        let engine = check_disks(choice, directory.path()).await;
        assert!(engine.contains("buffered: "), "{engine}");
    }
}

/// Names that are not files of the disk are neither listed nor in the way.
#[tokio::test(flavor = "multi_thread")]
async fn foreign_names_are_left_alone() {
    let directory = on_disk();
    fs::create_dir(directory.path().join("sub")).unwrap();
    fs::write(directory.path().join("with space"), b"x").unwrap();
    std::os::unix::fs::symlink("/etc/passwd", directory.path().join("link")).unwrap();
    let disk = OsDisks::default().open(text(directory.path())).await.unwrap();
    assert_eq!(disk.list().await.unwrap(), []);
    disk.open(&"link".parse().unwrap()).await.unwrap_err();
}

/// Key-value stores keep their contract on a disk.
#[tokio::test(flavor = "multi_thread")]
async fn kvs_on_disk() {
    let directory = on_disk();
    conformance::kvs(&OsKvs::new(Some(directory.path().join("stores")))).await;
}

/// Key-value stores keep their contract in memory.
#[tokio::test(flavor = "multi_thread")]
async fn kvs_in_memory() {
    let Some(directory) = in_memory() else { return };
    conformance::kvs(&OsKvs::new(Some(directory.path().join("stores")))).await;
}

/// A new directory of stores is closed to other users, and an existing one keeps its mode.
#[tokio::test]
async fn new_directories_are_private() {
    let directory = on_disk();
    let (new, existing) = (directory.path().join("new"), directory.path().join("existing"));
    fs::create_dir(&existing).unwrap();
    fs::set_permissions(&existing, fs::Permissions::from_mode(0o755)).unwrap();
    for (path, mode) in [(new, 0o700), (existing, 0o755)] {
        OsKvs::new(Some(path.clone())).open("store", &["table"]).await.unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, mode, "{}", path.display());
    }
}

/// A directory at which nothing is mounted is no disk where mounted ones are asked for.
#[tokio::test]
async fn unmounted_directories_are_refused() {
    let directory = on_disk();
    let error = OsDisks::default().only_mounted().open(text(directory.path())).await.unwrap_err();
    assert_eq!(
        (error.kind(), error.to_string().contains("nothing is mounted")),
        (StorageErrorKind::NotFound, true)
    );
    assert!(os::disk::is_mount_point(Path::new("/")).unwrap());
}
