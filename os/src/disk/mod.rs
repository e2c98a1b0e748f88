//! Disks: directories, with positioned reads and writes.
//!
//! Transfers and flushes go through io_uring ([`ring`]), with one thread and one ring per disk. Where the kernel
//! provides no ring, as in many containers, they are blocking POSIX calls on the runtime's threads for blocking work.
//! All calls on names are of this kind, too.
//!
//! Where the file system says that it supports direct I/O (`statx`, `STATX_DIOALIGN`), transfers bypass the page
//! cache. This takes half the time and a fifteenth of the CPU of buffered writes. Elsewhere, transfers are buffered.
//! A flush makes both durable.
//!
//! A `.lock` file in the directory, locked with `flock`, keeps a second owner out. When the disk is closed, the file
//! stays behind unlocked. After a crash, the kernel releases the lock with the last descriptor.
//!
//! After a flush has failed, no flush of that disk succeeds until the disk is opened again. The kernel reports lost
//! pages once and forgets them, and an operator must examine a disk that loses pages.

mod device;
mod engine;
mod errors;
mod file;
mod lanes;
mod load;
mod mounts;
mod owner;
mod response_timer;
mod ring;
mod smart;
mod transfer;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::disk::{Hardware, Medium, SILENCE_MAX};
use env::{Disk, Disks, FileName, Priority, Space, StorageError, StorageErrorKind};
use proto::wire;
use rustix::fd::OwnedFd;
use rustix::fs::{
    self, AtFlags, Dir, FallocateFlags, FileType, FlockOperation, Mode, OFlags, StatVfsMountFlags,
};
use rustix::io::Errno;

pub use self::device::DeviceSources;
pub use self::engine::EngineChoice;
use self::engine::{Cache, IoFailure};
pub use self::file::OsFile;
use self::lanes::Lanes;
pub use self::mounts::is_mount_point;
use self::ring::Ring;
use crate::flush::{self, Broken, GroupFlush};
use crate::locked::Locked;
use crate::{limits, memory};

/// The name is not a valid [`FileName`], so that it never appears in a list, and no other file can have it.
const LOCK_NAME: &str = ".lock";

/// Files are private to the daemon's user.
const FILE_MODE: Mode = Mode::from_raw_mode(0o600);

/// Opens the directories of this machine as disks.
#[derive(Clone, Copy, Debug, Default)]
pub struct OsDisks {
    choice: EngineChoice,
    only_mounted: bool,
}

impl OsDisks {
    /// Opens directories as disks that `choice` serves.
    pub fn new(choice: EngineChoice) -> Self {
        env::buf::advise(memory::prefer_huge_pages);
        Self { choice, only_mounted: false }
    }

    /// Accepts only directories at which a file system is mounted. Any other directory is `NotFound`. Otherwise the
    /// system's own disk would be taken for a disk that is not mounted yet.
    #[must_use]
    pub fn only_mounted(self) -> Self {
        Self { only_mounted: true, ..self }
    }
}

impl Disks for OsDisks {
    type Disk = OsDisk;

    async fn open(&self, path: &str) -> Result<OsDisk, StorageError> {
        let (path, Self { choice, only_mounted }) = (PathBuf::from(path), *self);
        flush::run(move || {
            limits::raise_open_files();
            let directory = mounts::open_directory(&path, only_mounted)?;
            OsDisk::open_now(path, directory, choice)
        })
        .await
    }

    async fn locate(&self, bay: wire::Bay, is_on: bool) -> Result<(), StorageError> {
        flush::run(move || {
            DeviceSources::of_process().locate(&bay, is_on).map_err(|error| match error.kind() {
                ErrorKind::NotFound => {
                    StorageError::new(StorageErrorKind::NotFound, "the enclosure has no light for this bay")
                }
                ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
                    let text = "the daemon may not switch the light until cadole-smart.service has run";
                    StorageError::new(StorageErrorKind::Io, text).because(error)
                }
                _ => StorageError::new(StorageErrorKind::Io, "the enclosure has refused").because(error),
            })
        })
        .await
    }
}

/// A directory that this process owns.
#[derive(Clone, Debug)]
pub struct OsDisk(Arc<OpenDisk>);

#[derive(Debug)]
struct OpenDisk {
    path: PathBuf,
    directory: OwnedFd,
    /// The number of the file system's device.
    device: u64,
    medium: Medium,
    cache: Cache,
    /// The ring, or why there is none.
    ring: Result<Ring, String>,
    lanes: Lanes,
    names: GroupFlush,
    broken: Arc<Broken>,
    /// Dropped last, when no operation is under way any more.
    _lock: Locked<OwnedFd>,
}

impl OsDisk {
    fn open_now(path: PathBuf, directory: OwnedFd, choice: EngineChoice) -> Result<Self, StorageError> {
        let lock = lock(&directory, &path)?;
        let cache = Cache::of(&lock);
        let device = fs::fstat(&directory)
            .map_err(|e| errors::from(e, format!("cannot open the disk {}", path.display())))?
            .st_dev;
        let is_rotating = DeviceSources::of_process().device(device).is_some_and(|device| device.is_rotating);
        let medium = if is_rotating { Medium::Rotating } else { Medium::Solid };
        let ring = match choice {
            EngineChoice::Best => Ring::start(SILENCE_MAX, medium),
            EngineChoice::Threads => Err("threads were chosen".to_owned()),
        };
        if let Cache::Buffered { why } = cache {
            tracing::warn!(path = %path.display(), why, "transfers of this disk are buffered");
        }
        if let (EngineChoice::Best, Err(why)) = (choice, &ring) {
            tracing::warn!(path = %path.display(), why, "this disk is served by threads");
        }
        Ok(Self(Arc::new(OpenDisk {
            path,
            directory,
            device,
            medium,
            cache,
            ring,
            lanes: Lanes::new(SILENCE_MAX),
            names: GroupFlush::default(),
            broken: Arc::default(),
            _lock: Locked::new(lock),
        })))
    }

    /// Runs a short call on names.
    async fn call<T, F>(&self, work: F) -> Result<T, StorageError>
    where
        T: Send + 'static,
        F: FnOnce(&Self) -> Result<T, StorageError> + Send + 'static,
    {
        let disk = self.clone();
        let called = match self.check() {
            Ok(()) => self.0.lanes.run(Priority::Client, move || work(&disk)).await,
            Err(failure) => Err(failure),
        };
        called.unwrap_or_else(|failure| Err(failure.error(|| self.what("reach", ""))))
    }

    /// While a disk answers no transfers, calls on names fail, too.
    fn check(&self) -> Result<(), IoFailure> {
        self.0.ring.as_ref().map_or(Ok(()), Ring::check)
    }

    fn what(&self, doing: &str, name: &str) -> String {
        format!("cannot {doing} {}", self.0.path.join(name).display())
    }

    fn open_now_file(&self, name: &FileName) -> Result<OsFile, StorageError> {
        let what = || self.what("open", name.as_str());
        let fd = open_at(&self.0.directory, name.as_str()).map_err(|e| errors::from(e, what()))?;
        OsFile::new(self.clone(), fd, name).map_err(|e| errors::from(e, what()))
    }

    fn create_now(&self, name: &FileName, size_bytes: u64) -> Result<OsFile, StorageError> {
        let what = || self.what("create", name.as_str());
        // The free space is checked first. Otherwise the file system would hand out all of its space before it
        // refuses, and other writers would meanwhile be told that it is full.
        if size_bytes > self.space_now()?.available_bytes {
            return match fs::statat(&self.0.directory, name.as_str(), AtFlags::SYMLINK_NOFOLLOW) {
                Ok(_) => Err(StorageError::new(StorageErrorKind::AlreadyExists, what())),
                Err(_) => Err(StorageError::new(StorageErrorKind::Full, what())),
            };
        }
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC | OFlags::NOFOLLOW;
        let fd = fs::openat(&self.0.directory, name.as_str(), flags, FILE_MODE)
            .map_err(|e| errors::from(e, what()))?;
        let made = reserve(&fd, size_bytes).and_then(|()| OsFile::new(self.clone(), fd, name));
        made.map_err(|error| {
            // If this fails, too, a useless file is left. The caller learns only that the file was not created.
            let _ = fs::unlinkat(&self.0.directory, name.as_str(), AtFlags::empty());
            errors::from(error, what())
        })
    }

    /// The files, and the first of the other entries. Hidden entries and `lost+found` belong to the system or to this module.
    fn list_now(&self) -> Result<(Vec<FileName>, Option<String>), StorageError> {
        let what = |e| errors::from(e, self.what("list", ""));
        let (mut names, mut foreign) = (Vec::new(), None);
        for entry in Dir::read_from(&self.0.directory).map_err(what)? {
            let entry = entry.map_err(what)?;
            let text = entry.file_name().to_string_lossy();
            match (text.parse::<FileName>(), entry.file_type()) {
                (Ok(name), FileType::RegularFile) => names.push(name),
                (Ok(name), FileType::Unknown) if self.is_regular(&name).map_err(what)? => names.push(name),
                _ if text.starts_with('.') || text == "lost+found" => {}
                _ => foreign = foreign.or_else(|| Some(text.into_owned())),
            }
        }
        names.sort();
        Ok((names, foreign))
    }

    /// For file systems whose directories do not tell the type of a file.
    fn is_regular(&self, name: &FileName) -> Result<bool, Errno> {
        match fs::statat(&self.0.directory, name.as_str(), AtFlags::SYMLINK_NOFOLLOW) {
            Ok(stat) => Ok(FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile),
            Err(Errno::NOENT) => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn space_now(&self) -> Result<Space, StorageError> {
        // After a shutdown, ext4 and XFS go on reporting their space, but refuse to look for an attribute. They find the answer in
        // memory, so an idle disk is not woken.
        if let Err(error @ rustix::io::Errno::IO) =
            fs::fgetxattr(&self.0.directory, "user.cadole", &mut [0_u8; 0])
        {
            return Err(errors::from(error, self.what("use the file system of", "")));
        }
        let stat = fs::fstatvfs(&self.0.directory)
            .map_err(|e| errors::from(e, self.what("measure the space of", "")))?;
        Ok(Space {
            capacity_bytes: stat.f_blocks.saturating_mul(stat.f_frsize),
            available_bytes: stat.f_bavail.saturating_mul(stat.f_frsize),
        })
    }
}

impl Disk for OsDisk {
    type File = OsFile;

    async fn list(&self) -> Result<Vec<FileName>, StorageError> {
        Ok(self.call(Self::list_now).await?.0)
    }

    async fn foreign_entry(&self) -> Result<Option<String>, StorageError> {
        Ok(self.call(Self::list_now).await?.1)
    }

    async fn open(&self, name: &FileName) -> Result<OsFile, StorageError> {
        let name = name.clone();
        self.call(move |disk| disk.open_now_file(&name)).await
    }

    async fn create(&self, name: &FileName, size_bytes: u64) -> Result<OsFile, StorageError> {
        let name = name.clone();
        self.call(move |disk| disk.create_now(&name, size_bytes)).await
    }

    async fn rename(&self, from: &FileName, to: &FileName) -> Result<(), StorageError> {
        let (from, to) = (from.clone(), to.clone());
        self.call(move |disk| {
            let directory = &disk.0.directory;
            fs::renameat(directory, from.as_str(), directory, to.as_str())
                .map_err(|e| errors::from(e, disk.what("rename", from.as_str())))
        })
        .await
    }

    async fn remove(&self, name: &FileName) -> Result<(), StorageError> {
        let name = name.clone();
        self.call(move |disk| {
            fs::unlinkat(&disk.0.directory, name.as_str(), AtFlags::empty())
                .map_err(|e| errors::from(e, disk.what("remove", name.as_str())))
        })
        .await
    }

    async fn flush_names(&self) -> Result<(), StorageError> {
        let disk = self.clone();
        let flush = move || {
            transfer::retried(|| fs::fsync(&disk.0.directory))
                .map_err(|e| errors::from(e, disk.what("flush the names of", "")))
        };
        let flushed = match self.check() {
            Ok(()) => self.0.lanes.flush(&self.0.names, &self.0.broken, flush).await,
            Err(failure) => Err(failure),
        };
        flushed.unwrap_or_else(|failure| Err(failure.error(|| self.what("flush the names of", ""))))
    }

    async fn space(&self) -> Result<Space, StorageError> {
        self.call(Self::space_now).await
    }

    async fn is_read_only(&self) -> Result<bool, StorageError> {
        self.call(|disk| {
            let stat = fs::fstatvfs(&disk.0.directory)
                .map_err(|e| errors::from(e, disk.what("look at the file system of", "")))?;
            Ok(stat.f_flag.contains(StatVfsMountFlags::RDONLY))
        })
        .await
    }

    async fn hardware(&self) -> Hardware {
        let device = self.0.device;
        flush::run(move || Ok(DeviceSources::of_process().hardware(device))).await.unwrap_or_default()
    }

    fn engine(&self) -> String {
        let cache = &self.0.cache;
        match &self.0.ring {
            Ok(ring) if ring.registers_files() => format!("io_uring, {cache}"),
            Ok(_) => format!("io_uring without registered files, {cache}"),
            Err(why) => format!("threads ({why}), {cache}"),
        }
    }
}

/// Opens an existing file. The file is opened for reading only where the file system takes no writes, as on a failing
/// disk.
fn open_at(directory: &OwnedFd, name: &str) -> Result<OwnedFd, Errno> {
    let open = |mode| fs::openat(directory, name, mode | OFlags::CLOEXEC | OFlags::NOFOLLOW, Mode::empty());
    match open(OFlags::RDWR) {
        Err(Errno::ROFS) => open(OFlags::RDONLY),
        opened => opened,
    }
}

fn lock(directory: &OwnedFd, path: &Path) -> Result<OwnedFd, StorageError> {
    let what = || format!("cannot lock the disk {}", path.display());
    let flags = OFlags::RDWR | OFlags::CREATE | OFlags::CLOEXEC | OFlags::NOFOLLOW;
    let lock = match fs::openat(directory, LOCK_NAME, flags, FILE_MODE) {
        // The lock file exists if the disk ever had an owner. Otherwise there is no owner to keep out.
        Err(Errno::ROFS) => open_at(directory, LOCK_NAME).or_else(|_| open_at(directory, ".")),
        opened => opened,
    };
    let lock = lock.map_err(|e| errors::from(e, what()))?;
    match transfer::retried(|| fs::flock(&lock, FlockOperation::NonBlockingLockExclusive)) {
        Ok(()) => Ok(lock),
        Err(Errno::WOULDBLOCK) => Err(lock_is_taken(&lock, path)),
        Err(error) => Err(errors::from(error, what())),
    }
}

fn lock_is_taken(lock: &OwnedFd, path: &Path) -> StorageError {
    let path = path.display();
    match fs::fstat(lock).ok().as_ref().and_then(owner::stuck_owner) {
        Some(owner) => {
            let text = format!("{path} hangs: the stopped process {owner} still waits for it in the kernel");
            StorageError::new(StorageErrorKind::Io, text)
        }
        None => StorageError::new(StorageErrorKind::Locked, format!("{path} is in use")),
    }
}

fn reserve(file: &OwnedFd, size_bytes: u64) -> Result<(), Errno> {
    if size_bytes == 0 {
        return Ok(());
    }
    transfer::retried(|| fs::fallocate(file, FallocateFlags::empty(), 0, size_bytes))
}
