//! Disks for shards.
//!
//! A disk is a directory of files with flat names, and has one owner at a time. The contract is made for a
//! submission ring with direct I/O: buffers are owned and aligned, several transfers form one batch, and no
//! write is durable before a flush.

mod shares;

use std::fmt;
use std::future::Future;
use std::str::FromStr;
use std::time::Duration;

use proto::{InvalidInput, wire};

use crate::buf::AlignedBuf;
use crate::storage::{StorageError, StorageErrorKind};
pub use shares::{Medium, PLACES_MAX, Shares};

/// How long a disk with pending requests may answer none of them. Hard disks retry a bad sector for up to about
/// twenty seconds.
pub const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The disks of a host.
pub trait Disks: Clone + Send + Sync + 'static {
    /// One disk.
    type Disk: Disk;

    /// Opens the disk at `path`, a directory that exists. No other owner can open the disk until the last clone
    /// of the disk and of its files is dropped.
    ///
    /// # Errors
    ///
    /// `NotFound`; `Locked` when any process has the disk open, this process included; `Io`.
    fn open(&self, path: &str) -> impl Future<Output = Result<Self::Disk, StorageError>> + Send;

    /// Switches the locator light of a bay, whether it has a working disk or not.
    ///
    /// # Errors
    ///
    /// `NotFound` when this host has no such light; `Io`.
    fn locate(&self, _bay: wire::Bay, _is_on: bool) -> impl Future<Output = Result<(), StorageError>> + Send {
        std::future::ready(Err(StorageError::new(StorageErrorKind::NotFound, "this host has no enclosure")))
    }
}

/// One disk.
///
/// # Contract
///
/// - A change of *names* (create, rename, remove) is durable after the next [`flush_names`](Disk::flush_names)
///   that began after the change ended. Before that, a crash may undo any of these changes, in any order.
/// - A file's *content* is durable after a [`flush`](DiskFile::flush) of that file. If the content was flushed
///   and the name was not, the file may be gone after a crash. But the name never leads to other content than
///   the content that was flushed or written later.
/// - `rename` replaces its target in one step: after a crash, there is either the old or the new file.
/// - If the future of a change is dropped, the change may or may not take place.
/// - No request waits for ever, here or at a [`DiskFile`]. A disk is unresponsive when it has pending requests
///   and answers none of them for [`SILENCE_MAX`]. It then fails all pending requests with `Io`, and new
///   requests at once, until it answers again. The failed requests may still take place.
/// - A disk that answers other requests is only busy, and will serve the pending ones. The number of pending
///   requests is limited. Requests beyond this limit fail with `Busy` at once.
pub trait Disk: Clone + Send + Sync + 'static {
    /// An open file.
    type File: DiskFile;

    /// All names, in byte order.
    fn list(&self) -> impl Future<Output = Result<Vec<FileName>, StorageError>> + Send;

    /// The name of an entry that a user has put on the disk and [`list`](Self::list) leaves out, such as a folder.
    fn foreign_entry(&self) -> impl Future<Output = Result<Option<String>, StorageError>> + Send {
        std::future::ready(Ok(None))
    }

    /// Opens a file that exists.
    ///
    /// # Errors
    ///
    /// `NotFound`, `Busy`, `Io`.
    fn open(&self, name: &FileName) -> impl Future<Output = Result<Self::File, StorageError>> + Send;

    /// Creates a file that does not exist, and reserves `size_bytes` for it, so that writes within this size do
    /// not fail for lack of space. The file has the length `size_bytes` and reads as zeros.
    ///
    /// # Errors
    ///
    /// `AlreadyExists`; `Full` and `Busy`, and then there is no file; `Io`.
    fn create(
        &self,
        name: &FileName,
        size_bytes: u64,
    ) -> impl Future<Output = Result<Self::File, StorageError>> + Send;

    /// Renames a file. If there is a file with the new name, it is replaced.
    ///
    /// # Errors
    ///
    /// `NotFound`, `Io`.
    fn rename(&self, from: &FileName, to: &FileName)
    -> impl Future<Output = Result<(), StorageError>> + Send;

    /// Removes a file. Its space becomes free when the last handle is dropped.
    ///
    /// # Errors
    ///
    /// `NotFound`, `Io`.
    fn remove(&self, name: &FileName) -> impl Future<Output = Result<(), StorageError>> + Send;

    /// Makes all changes of names durable that ended before this call began.
    ///
    /// # Errors
    ///
    /// `Io`. Then none of these changes may be relied on.
    fn flush_names(&self) -> impl Future<Output = Result<(), StorageError>> + Send;

    /// Returns the size and the free space of the disk.
    ///
    /// # Errors
    ///
    /// `Io`.
    fn space(&self) -> impl Future<Output = Result<Space, StorageError>> + Send;

    /// Returns true if the file system currently refuses writes. If it refused writes when the disk was opened,
    /// the files may stay unwritable until the disk is opened again.
    ///
    /// # Errors
    ///
    /// `Io`.
    fn is_read_only(&self) -> impl Future<Output = Result<bool, StorageError>> + Send {
        async { Ok(false) }
    }

    /// Names the engine that serves the disk, and the reason why no better engine is used, for operators.
    fn engine(&self) -> String;

    /// The facts that the host has about the device. The device itself is not asked.
    fn hardware(&self) -> impl Future<Output = Hardware> + Send {
        std::future::ready(Hardware::default())
    }
}

/// One open file. All clones refer to the same file.
///
/// # Contract
///
/// - Offsets are multiples of [`ALIGN_BYTES`](crate::buf::ALIGN_BYTES). Other offsets are `Invalid`. A transfer
///   uses the whole capacity of its buffer.
/// - The transfers of a batch, and of batches that are in progress together, take place in any order. So a
///   caller must not write to a place where another transfer is in progress.
/// - A transfer owns its buffers until the device has finished with them, even when its future is dropped. A
///   transfer begins with the first poll of its future.
pub trait DiskFile: Clone + Send + Sync + 'static {
    /// Writes a batch. When the call returns, reads see the batch. The batch is durable after a
    /// [`flush`](DiskFile::flush). After a crash before that flush, any sectors of the batch may have been
    /// written.
    ///
    /// # Errors
    ///
    /// `Busy`: nothing was written. Only the first poll can return `Busy`. `Full` outside of the reserved
    /// space, `Invalid`, `Io`: any part of the batch may have been written.
    fn write(
        &self,
        batch: Vec<Write>,
        priority: Priority,
    ) -> impl Future<Output = Result<(), StorageError>> + Send;

    /// Reads a batch, and returns the answers in the order of the batch. The length of a buffer becomes the
    /// number of bytes that were read. This is less than the capacity only at the end of the file.
    ///
    /// # Errors
    ///
    /// Each transfer has its own error: `Busy`, `Invalid`, `Io`.
    fn read(
        &self,
        batch: Vec<Read>,
        priority: Priority,
    ) -> impl Future<Output = Vec<Result<AlignedBuf, StorageError>>> + Send;

    /// Makes all bytes durable that were written before this call began.
    ///
    /// # Errors
    ///
    /// `Io`. Then no write since the last successful flush may be relied on, and a later success does not
    /// change that.
    fn flush(&self) -> impl Future<Output = Result<(), StorageError>> + Send;

    /// The file's length in bytes.
    ///
    /// # Errors
    ///
    /// `Io`.
    fn size(&self) -> impl Future<Output = Result<u64, StorageError>> + Send;
}

/// One transfer to the disk: the buffer's whole capacity at `offset`.
#[derive(Debug)]
pub struct Write {
    /// Offset in bytes from the start of the file.
    pub offset: u64,
    /// The bytes to write.
    pub buf: AlignedBuf,
}

/// One transfer from the disk: as much as the buffer's capacity from `offset`.
#[derive(Debug)]
pub struct Read {
    /// Offset in bytes from the start of the file.
    pub offset: u64,
    /// The buffer that receives the bytes.
    pub buf: AlignedBuf,
}

/// The purpose of an I/O. The engine serves the first purpose before the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// A client waits for the I/O.
    Client,
    /// The I/O restores redundancy.
    Repair,
    /// The I/O copies shards that another disk still has.
    Move,
    /// The I/O only verifies or tidies stored data.
    Scrub,
}

/// The device of a disk, and the last reading of its health. Each is `None` if the host does not know it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Hardware {
    /// The identity of the device.
    pub device: Option<wire::Device>,
    /// The device's own view of its health.
    pub smart: Option<wire::Smart>,
}

/// Room on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// Size of the whole disk.
    pub capacity_bytes: u64,
    /// Number of bytes that can still be written.
    pub available_bytes: u64,
}

/// The name of a file on a disk: 1 to 200 characters of `A-Z a-z 0-9 - _ .`, not beginning with a dot.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FileName(String);

impl FileName {
    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for FileName {
    type Err = InvalidInput;

    fn from_str(text: &str) -> Result<Self, InvalidInput> {
        let allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.');
        if text.is_empty() || text.len() > 200 || text.starts_with('.') || !text.bytes().all(allowed) {
            return Err(InvalidInput::new(format!("{text:?} cannot be the name of a file on a disk")));
        }
        Ok(Self(text.to_owned()))
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
