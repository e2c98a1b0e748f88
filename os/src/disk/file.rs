//! One open file of a disk.

use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use env::buf::ALIGN_BYTES;
use env::{AlignedBuf, DiskFile, FileName, Priority, Read, StorageError, StorageErrorKind, Write};
use rustix::fd::OwnedFd;
use rustix::fs::{self, OFlags};
use rustix::io::Errno;

use super::engine::{Cache, IoFailure};
use super::ring::Ring;
use super::transfer::{Direction, Transfer, retried};
use super::{OsDisk, errors};
use crate::flush::GroupFlush;
use crate::flush_times;

/// An open file. The transfers of a batch run at the same time, as far as the disk has free places.
#[derive(Clone, Debug)]
pub struct OsFile(Arc<OpenFile>);

#[derive(Debug)]
struct OpenFile {
    /// Unique among the open files of this process.
    id: u64,
    fd: OwnedFd,
    name: FileName,
    content: GroupFlush,
    /// Keeps the disk locked. Dropped after the descriptor.
    disk: OsDisk,
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        if let Ok(ring) = &self.disk.0.ring {
            ring.close_file(self.id);
        }
    }
}

impl OsFile {
    pub(super) fn new(disk: OsDisk, fd: OwnedFd, name: &FileName) -> Result<Self, Errno> {
        static IDS: AtomicU64 = AtomicU64::new(0);
        if disk.0.cache == Cache::Direct {
            fs::fcntl_setfl(&fd, OFlags::DIRECT)?;
        }
        let id = IDS.fetch_add(1, Ordering::Relaxed);
        let content = GroupFlush::default();
        Ok(Self(Arc::new(OpenFile { id, fd, name: name.clone(), content, disk })))
    }

    /// Distinguishes this file from all other open files of the process.
    pub(super) fn id(&self) -> u64 {
        self.0.id
    }

    /// Notes a failed flush. From now on, no flush of this disk succeeds.
    pub(super) fn note_failed_flush(&self, error: Errno) {
        self.0.disk.0.broken.mark(&errors::from(error, self.what("flush")));
    }

    fn what(&self, doing: &str) -> String {
        self.0.disk.what(doing, self.0.name.as_str())
    }

    fn check_offset(&self, offset: u64) -> Result<(), StorageError> {
        if offset.is_multiple_of(ALIGN_BYTES as u64) {
            return Ok(());
        }
        let what = format!("{} at offset {offset}", self.what("transfer to or from"));
        Err(StorageError::new(StorageErrorKind::Invalid, format!("{what}: it is not aligned")))
    }

    /// Performs all transfers, each with its own result, in their order.
    async fn transfer(
        &self,
        transfers: Vec<Transfer>,
        priority: Priority,
    ) -> Vec<Result<AlignedBuf, StorageError>> {
        let places: Vec<(Direction, u64)> =
            transfers.iter().map(|one| (one.direction(), one.offset())).collect();
        let ended = match &self.0.disk.0.ring {
            Ok(ring) => self.transfer_by_ring(ring, transfers, priority).await,
            Err(_) => self.transfer_by_threads(transfers, priority).await,
        };
        places
            .into_iter()
            .zip(ended)
            .map(|((direction, offset), result)| {
                let doing = if direction == Direction::ToDisk { "write" } else { "read" };
                result.map_err(|failure| failure.error(|| format!("{} at offset {offset}", self.what(doing))))
            })
            .collect()
    }

    async fn transfer_by_ring(
        &self,
        ring: &Ring,
        transfers: Vec<Transfer>,
        priority: Priority,
    ) -> Vec<Result<AlignedBuf, IoFailure>> {
        let count = transfers.len();
        match ring.transfer(self, transfers, priority).await {
            Ok(mut ended) => {
                ended.sort_unstable_by_key(|(index, _, _)| *index);
                ended.into_iter().map(|(_, one, result)| result.map(|()| one.into_buf())).collect()
            }
            Err(failure) => (0..count).map(|_| Err(failure)).collect(),
        }
    }

    /// Each transfer starts as soon as the disk has a free place. Dropping this future cancels the transfers that
    /// have not started. The thread of a started transfer owns everything that it needs. This returns only after all
    /// transfers have ended, so that none is under way when the caller goes on.
    async fn transfer_by_threads(
        &self,
        transfers: Vec<Transfer>,
        priority: Priority,
    ) -> Vec<Result<AlignedBuf, IoFailure>> {
        let (lanes, count) = (&self.0.disk.0.lanes, transfers.len());
        let _admitted = match lanes.admit(count, transfers.iter().map(Transfer::bytes).sum()) {
            Ok(admitted) => admitted,
            Err(failure) => return (0..count).map(|_| Err(failure)).collect(),
        };
        let mut started = Vec::with_capacity(count);
        for mut transfer in transfers {
            let file = self.clone();
            let work =
                move || transfer.run(&file.0.fd).map(|()| transfer.into_buf()).map_err(IoFailure::Errno);
            started.push(lanes.start(priority, work).await);
        }
        let mut ended = Vec::with_capacity(count);
        for transfer in started {
            ended.push(match transfer {
                Ok(transfer) => lanes.finish(transfer).await.flatten(),
                Err(failure) => Err(failure),
            });
        }
        ended
    }
}

impl AsRawFd for OsFile {
    fn as_raw_fd(&self) -> RawFd {
        self.0.fd.as_raw_fd()
    }
}

impl DiskFile for OsFile {
    async fn write(&self, batch: Vec<Write>, priority: Priority) -> Result<(), StorageError> {
        batch.iter().try_for_each(|write| self.check_offset(write.offset))?;
        let transfer = |write: Write| Transfer::new(Direction::ToDisk, write.offset, write.buf);
        let priority = self.0.disk.0.medium.priority_of_write(priority);
        let ended = self.transfer(batch.into_iter().map(transfer).collect(), priority).await;
        ended.into_iter().try_for_each(|result| result.map(drop))
    }

    async fn read(&self, batch: Vec<Read>, priority: Priority) -> Vec<Result<AlignedBuf, StorageError>> {
        let checked: Vec<_> = batch.iter().map(|read| self.check_offset(read.offset)).collect();
        let good = batch.into_iter().zip(&checked).filter(|(_, checked)| checked.is_ok());
        let transfer = |read: Read| Transfer::new(Direction::FromDisk, read.offset, read.buf);
        let transfers = good.map(|(read, _)| transfer(read)).collect();
        let mut ended = self.transfer(transfers, priority).await.into_iter();
        let closed = || StorageError::new(StorageErrorKind::Io, "the disk is closing");
        checked
            .into_iter()
            .map(|checked| checked.and_then(|()| ended.next().unwrap_or_else(|| Err(closed()))))
            .collect()
    }

    async fn flush(&self) -> Result<(), StorageError> {
        let broken = &self.0.disk.0.broken;
        let Ok(ring) = &self.0.disk.0.ring else {
            let file = self.clone();
            let flush = move || {
                retried(|| fs::fdatasync(&file.0.fd)).map_err(|e| errors::from(e, file.what("flush")))
            };
            let flushed =
                flush_times::DISKS.time(self.0.disk.0.lanes.flush(&self.0.content, broken, flush)).await;
            return flushed.unwrap_or_else(|failure| Err(failure.error(|| self.what("flush"))));
        };
        broken.check()?;
        flush_times::DISKS
            .time(ring.flush(self))
            .await
            .map_err(|failure| failure.error(|| self.what("flush")))?;
        // Another flush may have received the error that concerned this one.
        broken.check()
    }

    async fn size(&self) -> Result<u64, StorageError> {
        let file = self.clone();
        let measure = move |_: &OsDisk| {
            let what = |e| errors::from(e, file.what("measure"));
            let stat = fs::fstat(&file.0.fd).map_err(what)?;
            u64::try_from(stat.st_size).map_err(|_| what(Errno::OVERFLOW))
        };
        self.0.disk.call(measure).await
    }
}
