//! The engine of a disk on io_uring: one thread and one ring per disk.
//!
//! Callers hand over batches. The thread submits as many transfers together as the disk has places for. It wakes when
//! the kernel has completed work, or when a caller rings the bell. The thread owns every buffer until the kernel has
//! finished with it, whether or not the caller still waits. Flushes of a file that are requested while one is under
//! way share the next flush.
//!
//! A disk that has work and answers nothing for too long is stuck. Then waiting callers get an error, and so do new
//! ones, until the kernel has answered. A long wait of a single transfer does not mean that the disk is stuck: a busy
//! disk answers all the time. When too much work waits, new work is refused at once.
//!
//! This module does not handle names, which no ring makes faster, and does not decide whether transfers bypass the
//! page cache.

mod inbox;
mod worker;

use std::sync::Arc;
use std::time::Duration;

use env::Priority;
use env::disk::Medium;
use tokio::sync::oneshot;

use self::inbox::{Batch, Ended, Flush, Inbox};
use self::worker::Worker;
use super::engine::IoFailure;
use super::file::OsFile;
use super::transfer::Transfer;

/// The ring of one disk. When it is dropped, its thread ends.
#[derive(Debug)]
pub(super) struct Ring {
    inbox: Arc<Inbox>,
    registers_files: bool,
}

impl Ring {
    /// Starts the thread of a disk, which counts as stuck after `stuck_after` without any answer.
    ///
    /// # Errors
    ///
    /// Why the kernel provides no ring, for operators.
    pub(super) fn start(stuck_after: Duration, medium: Medium) -> Result<Self, String> {
        let inbox = Inbox::new().map_err(|error| format!("no event descriptor: {error}"))?;
        let inbox = Arc::new(inbox);
        let registers_files = Worker::start(Arc::clone(&inbox), stuck_after, medium)?;
        Ok(Self { inbox, registers_files })
    }

    /// Whether the kernel allowed this process to register files, which saves the kernel a look-up of their
    /// descriptors.
    pub(super) fn registers_files(&self) -> bool {
        self.registers_files
    }

    /// Performs these transfers in any order. All of them have ended when this returns, unless the disk is stuck.
    ///
    /// # Errors
    ///
    /// `Busy`, `Stuck`, `Ended`, for all transfers together.
    pub(super) async fn transfer(
        &self,
        file: &OsFile,
        transfers: Vec<Transfer>,
        priority: Priority,
    ) -> Result<Ended, IoFailure> {
        let (reply, answer) = oneshot::channel();
        self.inbox.push(Batch { file: file.clone(), priority, transfers, reply })?;
        answer.await.unwrap_or(Err(IoFailure::Ended))
    }

    /// Makes all earlier writes to the file durable.
    ///
    /// # Errors
    ///
    /// The errors of the kernel, `Stuck`, `Ended`.
    pub(super) async fn flush(&self, file: &OsFile) -> Result<(), IoFailure> {
        let (reply, answer) = oneshot::channel();
        self.inbox.push_flush(Flush { file: file.clone(), reply: Some(reply) })?;
        answer.await.unwrap_or(Err(IoFailure::Ended))
    }

    /// Whether the disk answers.
    ///
    /// # Errors
    ///
    /// `Stuck`, `Ended`.
    pub(super) fn check(&self) -> Result<(), IoFailure> {
        self.inbox.check()
    }

    /// Tells the thread that the file with this id is closed.
    pub(super) fn close_file(&self, id: u64) {
        self.inbox.close_file(id);
    }
}

impl Drop for Ring {
    fn drop(&mut self) {
        self.inbox.end();
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write as _};
    use std::process::{Command, Stdio};

    use env::{AlignedBuf, Disk, DiskFile, Disks, Read, StorageErrorKind, Write};
    use prerequisites::Prerequisite;
    use rustix::pipe::pipe;
    use rustix::process::{Pid, Signal, kill_process};

    use super::*;
    use crate::disk::engine::EngineChoice;
    use crate::disk::transfer::Direction;
    use crate::disk::{OsDisk, OsDisks};

    const PAGE: usize = env::buf::ALIGN_BYTES;

    async fn disk(directory: &tempfile::TempDir) -> OsDisk {
        OsDisks::new(EngineChoice::Best).open(directory.path().to_str().unwrap()).await.unwrap()
    }

    fn ring_or_skip(limit: Duration) -> Option<Ring> {
        Ring::start(limit, Medium::Solid).inspect_err(|reason| Prerequisite::IoUring.skip(reason)).ok()
    }

    /// When the kernel does not answer a call, its caller gets an error in time, and new calls are refused. Once the
    /// kernel has answered after all, the disk serves again.
    #[tokio::test(flavor = "multi_thread")]
    async fn a_stuck_disk_is_reported() {
        let directory = tempfile::tempdir().unwrap();
        let disk = disk(&directory).await;
        let Some(ring) = ring_or_skip(Duration::from_secs(1)) else { return };
        let (out, into) = pipe().unwrap();
        // A read from an empty pipe is not answered.
        let file = OsFile::new(disk, out, &"pipe".parse().unwrap()).unwrap();
        let read = || vec![Transfer::new(Direction::FromDisk, 0, AlignedBuf::zeroed(PAGE))];
        let stuck = |result: Result<Ended, IoFailure>| matches!(result, Err(IoFailure::Stuck(1..)));
        assert!(stuck(ring.transfer(&file, read(), Priority::Client).await));
        assert!(stuck(ring.transfer(&file, read(), Priority::Client).await));
        // These writes serve the reads that were given up, and the next ones. They end when the pipe has no reader
        // any more.
        std::thread::spawn(move || while rustix::io::write(&into, &[7; PAGE]).is_ok() {});
        loop {
            match ring.transfer(&file, read(), Priority::Client).await {
                Ok(ended) => {
                    let (_, transfer, result) = ended.into_iter().next().unwrap();
                    assert_eq!((result, transfer.into_buf().as_slice()), (Ok(()), &[7; PAGE][..]));
                    return;
                }
                Err(failure) => assert!(matches!(failure, IoFailure::Stuck(_)), "{failure:?}"),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// A disk that answers one call after another is busy, not stuck, however long the last call waits.
    #[tokio::test(flavor = "multi_thread")]
    async fn a_busy_disk_is_not_stuck() {
        let directory = tempfile::tempdir().unwrap();
        let disk = disk(&directory).await;
        let Some(ring) = ring_or_skip(Duration::from_secs(2)) else { return };
        let (out, into) = pipe().unwrap();
        let file = OsFile::new(disk, out, &"pipe".parse().unwrap()).unwrap();
        let reads =
            || (0..12).map(|_| Transfer::new(Direction::FromDisk, 0, AlignedBuf::zeroed(PAGE))).collect();
        std::thread::spawn(move || {
            for _ in 0..12 {
                std::thread::sleep(Duration::from_millis(300));
                rustix::io::write(&into, &[7; PAGE]).unwrap();
            }
        });
        let ended = ring.transfer(&file, reads(), Priority::Client).await.unwrap();
        assert!(ended.iter().all(|(_, _, result)| result.is_ok()), "{ended:?}");
    }

    /// The caller of a call that is never answered gets an error in the end, and all other callers are served.
    #[tokio::test(flavor = "multi_thread")]
    async fn a_lost_call_is_reported() {
        let directory = tempfile::tempdir().unwrap();
        let disk = disk(&directory).await;
        let Some(ring) = ring_or_skip(Duration::from_secs(1)) else { return };
        let file = |out| OsFile::new(disk.clone(), out, &"pipe".parse().unwrap()).unwrap();
        let read = || vec![Transfer::new(Direction::FromDisk, 0, AlignedBuf::zeroed(PAGE))];
        let ((silent, _into), (out, into)) = (pipe().unwrap(), pipe().unwrap());
        std::thread::spawn(move || while rustix::io::write(&into, &[7; PAGE]).is_ok() {});
        let (silent, fed) = (file(silent), file(out));
        let mut lost = std::pin::pin!(ring.transfer(&silent, read(), Priority::Client));
        let result = loop {
            let others = async {
                let _ = ring.transfer(&fed, read(), Priority::Client).await;
                tokio::time::sleep(Duration::from_millis(20)).await;
            };
            tokio::select! {
                result = &mut lost => break result,
                () = others => {}
            }
        };
        assert!(matches!(result, Err(IoFailure::Stuck(_))), "{result:?}");
        let served = async {
            while ring.transfer(&fed, read(), Priority::Client).await.is_err() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(10), served).await.unwrap();
    }

    /// A process was stopped for longer than the time limit of a disk. It finds the answer that came meanwhile, and
    /// does not call the disk stuck.
    #[tokio::test(flavor = "multi_thread")]
    async fn a_stopped_process_blames_no_disk() {
        const ROLE: &str = "CADOLE_TEST_IS_STOPPED";
        if std::env::var_os(ROLE).is_some() {
            let directory = tempfile::tempdir().unwrap();
            let disk = disk(&directory).await;
            let from = rustix::io::dup(rustix::stdio::stdin()).unwrap();
            let from = OsFile::new(disk, from, &"pipe".parse().unwrap()).unwrap();
            let ring = Ring::start(Duration::from_secs(2), Medium::Solid).unwrap();
            let read = vec![Transfer::new(Direction::FromDisk, 0, AlignedBuf::zeroed(PAGE))];
            let read = ring.transfer(&from, read, Priority::Client);
            eprintln!("waits");
            return assert!(read.await.is_ok());
        }
        if ring_or_skip(Duration::from_secs(2)).is_none() {
            return;
        }
        let name = "disk::ring::tests::a_stopped_process_blames_no_disk";
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", name, "--nocapture"]).env(ROLE, "yes");
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stderr.take().unwrap()).lines();
        assert!(lines.map_while(Result::ok).any(|line| line == "waits"));
        tokio::time::sleep(Duration::from_millis(200)).await;
        let id = Pid::from_child(&child);
        kill_process(id, Signal::STOP).unwrap();
        child.stdin.as_mut().unwrap().write_all(&[7; PAGE]).unwrap();
        tokio::time::sleep(Duration::from_secs(5)).await;
        kill_process(id, Signal::CONT).unwrap();
        assert!(child.wait().unwrap().success());
    }

    /// More work than a disk does in a second is refused, and accepted work is done.
    #[tokio::test(flavor = "multi_thread")]
    async fn too_much_is_refused() {
        let directory = tempfile::tempdir_in(prerequisites::real_disk()).unwrap();
        let disk = disk(&directory).await;
        if let Err(reason) = &disk.0.ring {
            return Prerequisite::IoUring.skip(reason);
        }
        let file = disk.create(&"file".parse().unwrap(), PAGE as u64).await.unwrap();
        let batch = || (0..1000).map(|_| Read { offset: 0, buf: AlignedBuf::zeroed(PAGE) }).collect();
        let reads: Vec<_> = (0..40).map(|_| file.read(batch(), Priority::Scrub)).collect();
        let answers = futures_util::future::join_all(reads).await;
        let (done, refused): (Vec<_>, Vec<_>) = answers.iter().flatten().partition(|answer| answer.is_ok());
        assert!(done.len() >= 1000 && !refused.is_empty(), "{} done, {} refused", done.len(), refused.len());
        let kinds = refused.iter().map(|answer| answer.as_ref().unwrap_err().kind());
        assert!(kinds.clone().all(|kind| kind == StorageErrorKind::Busy), "{:?}", refused[0]);
    }

    /// When a caller gives up, the kernel still uses its buffers. They stay until the kernel has finished with them.
    #[tokio::test(flavor = "multi_thread")]
    async fn dropped_transfers_harm_nobody() {
        let directory = tempfile::tempdir_in(prerequisites::real_disk()).unwrap();
        let disk = disk(&directory).await;
        let file = disk.create(&"file".parse().unwrap(), 64 * PAGE as u64).await.unwrap();
        for round in 0..200_u8 {
            let mut buf = AlignedBuf::zeroed(64 * PAGE);
            buf.as_mut_slice().fill(round);
            let write = file.write(vec![Write { offset: 0, buf }], Priority::Client);
            let given_up = tokio::time::timeout(Duration::from_micros(u64::from(round)), write).await;
            drop(given_up);
            // The flush follows the write, whether or not the write took place.
            file.flush().await.unwrap();
            let reads = vec![Read { offset: 0, buf: AlignedBuf::zeroed(64 * PAGE) }];
            let read = file.read(reads, Priority::Client).await.pop().unwrap().unwrap();
            assert!(read.as_slice().iter().all(|byte| *byte <= round), "round {round}");
        }
    }
}
