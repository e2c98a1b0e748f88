//! A disk, or the data directory of a daemon: ext4 on a loop device as root, and otherwise a plain directory.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use rustix::fs::{FallocateFlags, SeekFrom, fallocate, seek};
use simhost::Stream;

use crate::system::{retry, run, words};

/// The size of a volume. Only written blocks take memory.
const BYTES: u64 = 1 << 30;
/// The file that fills a volume. Nodes ignore names with a leading dot.
const BALLAST: &str = ".ballast";
/// The kernel closes the files of a dead process's io_uring in the background.
const RELEASE: Duration = Duration::from_secs(60);

pub(crate) struct Volume {
    pub(super) path: PathBuf,
    /// The file behind the loop device.
    pub(super) image: Option<PathBuf>,
    /// A fault has made reads of a running node fail, so the cluster may mark the disk as failed.
    pub(crate) is_damaged: AtomicBool,
}

impl Volume {
    /// Creates the volume, or replaces it with an empty one.
    pub(crate) fn format(&self) -> anyhow::Result<()> {
        self.is_damaged.store(false, Ordering::SeqCst);
        if self.path.exists() {
            self.unmount()?;
            fs::remove_dir_all(&self.path)?;
            self.image.iter().try_for_each(fs::remove_file)?;
        }
        fs::create_dir_all(&self.path)?;
        let Some(image) = &self.image else { return Ok(()) };
        File::create(image)?.set_len(BYTES)?;
        run(words("mkfs.ext4 -q -F -b 4096 -m 0 -N 4096 -J size=4").arg(image))?;
        self.remount()
    }

    /// Makes all reads and writes fail, and discards everything that was not flushed, as a power failure does.
    pub(crate) fn fail(&self) -> anyhow::Result<()> {
        // The call shuts down whichever file system has the path, which must never be that of the host.
        if self.is_mounted() { run(words("xfs_io -x -c shutdown").arg(&self.path)) } else { Ok(()) }
    }

    /// Leaves an empty directory. Open files stay open.
    pub(crate) fn unmount(&self) -> anyhow::Result<()> {
        if self.is_mounted() { run(words("umount --lazy").arg(&self.path)) } else { Ok(()) }
    }

    /// Mounts the volume again, which replays its journal. Its daemon must have ended.
    pub(crate) fn remount(&self) -> anyhow::Result<()> {
        let Some(image) = &self.image else { return Ok(()) };
        self.unmount()?;
        retry(RELEASE, || {
            let devices = words("losetup --associated").arg(image).output()?.stdout;
            ensure!(devices.is_empty(), "{} is still in use", image.display());
            // The long interval between commits keeps the kernel from hiding a missing flush.
            run(words("mount -t ext4 -o loop,discard,commit=600").arg(image).arg(&self.path))
        })
    }

    pub(crate) fn is_mounted(&self) -> bool {
        self.image.is_some() && os::disk::is_mount_point(&self.path).unwrap_or(true)
    }

    /// Takes all free space.
    pub(crate) fn fill(&self) -> anyhow::Result<()> {
        // ext4 keeps the blocks that it has allocated before the error.
        let filled = fallocate(File::create(self.path.join(BALLAST))?, FallocateFlags::empty(), 0, BYTES);
        ensure!(filled == Err(rustix::io::Errno::NOSPC), "{} is not full: {filled:?}", self.path.display());
        Ok(())
    }

    pub(crate) fn free(&self) -> anyhow::Result<()> {
        fs::remove_file(self.path.join(BALLAST)).context("cannot remove the ballast")?;
        // The blocks are free after the next commit of the journal.
        Ok(File::open(&self.path)?.sync_all()?)
    }

    /// Inverts up to `count` written bytes of the disk's log, and returns their places.
    pub(crate) fn rot(&self, count: u64, draws: &Stream) -> anyhow::Result<Vec<String>> {
        self.is_damaged.store(true, Ordering::SeqCst);
        let names =
            fs::read_dir(&self.path)?.flatten().filter_map(|entry| entry.file_name().into_string().ok());
        let mut segments: Vec<String> = names.filter(|name| name.starts_with("seg-")).collect();
        segments.sort();
        let mut places = Vec::new();
        for name in (0..count).filter_map(|_| draws.pick(&segments)) {
            let file = File::options().read(true).write(true).open(self.path.join(name))?;
            let (at, mut byte) = (draws.below(seek(&file, SeekFrom::Hole(0)).unwrap_or(0)), [0]);
            file.read_at(&mut byte, at)?;
            file.write_all_at(&[!byte[0]], at)?;
            file.sync_data()?;
            places.push(format!("{name}:{at}"));
        }
        Ok(places)
    }
}
