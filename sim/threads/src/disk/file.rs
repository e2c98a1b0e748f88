//! Stands in for an open disk and its files. As in the product, a file keeps its disk open, and the disk owns the ring. So the thread
//! that drops the last file ends the ring, and that can be the ring's own thread.

use std::os::fd::{AsRawFd, RawFd};

use env::{StorageError, StorageErrorKind};
use loom::sync::Arc;
use rustix::io::Errno;

use super::ring::Ring;
use crate::flush::Broken;

#[derive(Debug)]
pub(super) struct Disk {
    /// None if the check owns the ring.
    pub(super) ring: Option<Ring>,
    pub(super) broken: Broken,
}

#[derive(Clone, Debug)]
pub(super) struct OsFile(Arc<OpenFile>);

#[derive(Debug)]
struct OpenFile {
    descriptor: u8,
    disk: Arc<Disk>,
}

impl Disk {
    pub(super) fn open(ring: Option<Ring>) -> Arc<Self> {
        Arc::new(Self { ring, broken: Broken::default() })
    }
}

impl OsFile {
    pub(super) fn open(disk: Arc<Disk>, descriptor: u8) -> Self {
        Self(Arc::new(OpenFile { descriptor, disk }))
    }

    pub(super) fn disk(&self) -> &Arc<Disk> {
        &self.0.disk
    }

    pub(super) fn ring(&self) -> &Ring {
        self.0.disk.ring.as_ref().expect("the disk has a ring")
    }

    /// Closes the file, and returns whether this was its last handle.
    pub(super) fn close(self) -> bool {
        Arc::try_unwrap(self.0).is_ok()
    }

    pub(super) fn id(&self) -> u64 {
        self.0.descriptor.into()
    }

    pub(super) fn note_failed_flush(&self, error: Errno) {
        self.0.disk.broken.mark(&StorageError::new(StorageErrorKind::Io, error.to_string()));
    }
}

impl AsRawFd for OsFile {
    fn as_raw_fd(&self) -> RawFd {
        self.0.descriptor.into()
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        if let Some(ring) = &self.disk.ring {
            ring.close_file(self.descriptor.into());
        }
    }
}
