//! How many files may be open. Alone in its process, since that is a limit of the whole process.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "the real side of the seam")]
#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, reason = "a panic is how a test fails")]

use env::{Disk, Disks, FileName, StorageErrorKind};
use os::disk::OsDisks;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

fn allow(files: u64) {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: Some(files), maximum }).unwrap();
}

/// A disk has as many files open as the system allows at all, not only as many as it allows at first; and one more is
/// no trouble with the disk.
#[tokio::test]
async fn as_many_as_there_may_be() {
    const FILES: usize = 200;
    let directory = tempfile::tempdir_in(prerequisites::real_disk()).unwrap();
    let name = |number: usize| format!("file-{number}").parse::<FileName>().unwrap();
    allow(64);
    let disk = OsDisks::default().open(directory.path().to_str().unwrap()).await.unwrap();
    let mut open = Vec::new();
    for number in 0..FILES {
        open.push(disk.create(&name(number), 0).await.unwrap());
    }
    allow(FILES as u64);
    let (refused, not_made) = (disk.open(&name(0)).await, disk.create(&name(FILES), 0).await);
    for refused in [refused, not_made] {
        assert_eq!(refused.err().map(|error| error.kind()), Some(StorageErrorKind::Busy));
    }
    drop(open);
    disk.open(&name(0)).await.unwrap();
}
