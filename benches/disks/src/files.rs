//! A FUSE file system with one file for each disk, named by its number. A loop device turns a flush into an `fsync` of its file.

use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use drive::Request;
use fuser::{
    Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo, InitFlags,
    KernelConfig, LockOwner, OpenFlags, ReplyAttr, ReplyData, ReplyEmpty, ReplyEntry, ReplyOpen, ReplyWrite,
    WriteFlags,
};
use rustix::fs::{FallocateFlags, fallocate};

use crate::pace::Pace;

const FIRST_INODE: u64 = 2;
/// The attributes never change.
const FOR_LONG: Duration = Duration::from_secs(3600);
/// The kernel's default of 12 requests would be the depth of all queues together.
const REQUESTS_MAX: u16 = 4096;

/// One disk.
pub(crate) struct Disk {
    /// A sparse file with the bytes. It is never flushed.
    pub(crate) content: Arc<File>,
    pub(crate) pace: Pace,
}

pub(crate) struct Files {
    pub(crate) disks: Vec<Disk>,
    pub(crate) capacity: u64,
}

impl Files {
    /// The kernel names only inodes that it has looked up.
    fn disk(&self, inode: INodeNo) -> &Disk {
        &self.disks[usize::try_from(inode.0 - FIRST_INODE).unwrap_or(usize::MAX)]
    }

    fn attributes(&self, inode: INodeNo) -> FileAttr {
        let (kind, size) = match inode {
            INodeNo::ROOT => (FileType::Directory, 0),
            _ => (FileType::RegularFile, self.capacity),
        };
        FileAttr {
            ino: inode,
            size,
            blocks: size / 512,
            atime: UNIX_EPOCH,
            mtime: UNIX_EPOCH,
            ctime: UNIX_EPOCH,
            crtime: UNIX_EPOCH,
            kind,
            perm: 0o700,
            nlink: 1,
            uid: 0,
            gid: 0,
            rdev: 0,
            blksize: 4096,
            flags: 0,
        }
    }
}

impl Filesystem for Files {
    fn init(&mut self, _: &fuser::Request, config: &mut KernelConfig) -> std::io::Result<()> {
        let has_queue = config.add_capabilities(InitFlags::FUSE_ASYNC_DIO).is_ok()
            && config.set_max_background(REQUESTS_MAX).is_ok()
            && config.set_congestion_threshold(REQUESTS_MAX).is_ok();
        if has_queue {
            Ok(())
        } else {
            Err(std::io::Error::other("this kernel's FUSE cannot queue requests"))
        }
    }

    fn lookup(&self, _: &fuser::Request, _: INodeNo, name: &OsStr, reply: ReplyEntry) {
        match name.to_string_lossy().parse::<u64>() {
            Ok(number) if number < self.disks.len() as u64 => {
                reply.entry(&FOR_LONG, &self.attributes(INodeNo(FIRST_INODE + number)), Generation(0));
            }
            _ => reply.error(Errno::ENOENT),
        }
    }

    fn getattr(&self, _: &fuser::Request, inode: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        reply.attr(&FOR_LONG, &self.attributes(inode));
    }

    fn open(&self, _: &fuser::Request, _: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        reply.opened(FileHandle(0), FopenFlags::FOPEN_DIRECT_IO | FopenFlags::FOPEN_PARALLEL_DIRECT_WRITES);
    }

    fn read(
        &self,
        _: &fuser::Request,
        inode: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let disk = self.disk(inode);
        let content = disk.content.clone();
        let answer = move || {
            let mut bytes = vec![0; size as usize];
            match content.read_exact_at(&mut bytes, offset) {
                Ok(()) => reply.data(&bytes),
                Err(error) => reply.error(error.into()),
            }
        };
        disk.pace.submit(Request::Read(offset..offset + u64::from(size)), Box::new(answer));
    }

    fn write(
        &self,
        _: &fuser::Request,
        inode: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let disk = self.disk(inode);
        if let Err(error) = disk.content.write_all_at(data, offset) {
            return reply.error(error.into());
        }
        let size = u32::try_from(data.len()).unwrap_or(u32::MAX);
        let answer = move || reply.written(size);
        disk.pace.submit(Request::Write(offset..offset + u64::from(size)), Box::new(answer));
    }

    /// A loop device zeroes bytes with this call, as `mkfs` does with a journal. That takes no time.
    fn fallocate(
        &self,
        _: &fuser::Request,
        inode: INodeNo,
        _: FileHandle,
        offset: u64,
        length: u64,
        _: fuser::FallocateFlags,
        reply: ReplyEmpty,
    ) {
        let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        match fallocate(&self.disk(inode).content, hole, offset, length) {
            Ok(()) => reply.ok(),
            Err(error) => reply.error(std::io::Error::from(error).into()),
        }
    }

    fn fsync(&self, _: &fuser::Request, inode: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.disk(inode).pace.submit(Request::Flush, Box::new(move || reply.ok()));
    }
}
