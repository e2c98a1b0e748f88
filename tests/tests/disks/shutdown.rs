//! A file system that the kernel has shut down, as it does when the device fails or disappears.

use std::process::Command;
use std::time::Duration;

use env::{Disk, Disks};
use os::disk::{EngineChoice, OsDisks};
use tests::block::{FileSystem, Mounted, isolated};
use tests::program;

/// Each heartbeat asks for the space, so the failure is reported without any read or write.
#[tokio::test]
async fn an_idle_disk_notices() {
    if !isolated("shutdown::an_idle_disk_notices", FileSystem::Xfs) {
        return;
    }
    for file_system in [FileSystem::Ext4, FileSystem::Xfs] {
        let mounted =
            Mounted::new(file_system.fresh(320 << 20).expect("an image"), Duration::ZERO, file_system)
                .expect("mounted");
        let disk = OsDisks::new(EngineChoice::Threads)
            .open(&mounted.path().display().to_string())
            .await
            .expect("a disk");
        disk.space().await.expect("the space");
        program::run(Command::new("xfs_io").args(["-x", "-c", "shutdown"]).arg(mounted.path())).ok();
        disk.space().await.expect_err(file_system.name());
    }
}
