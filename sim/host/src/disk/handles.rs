//! Implements the traits of `env` for disks and files, as processes use them.

use std::sync::Arc;

use bytes::Bytes;
use env::buf::ALIGN_BYTES;
use env::disk::Hardware;
use env::{
    AlignedBuf, Disk, DiskFile, Disks, FileName, Priority, Read, Space, StorageError, StorageErrorKind, Write,
};
use proto::wire;

use super::faults::{DiskCall, Mishap};
use super::names::FileNumber;
use super::platters::{Platters, Span};
use super::session::{Operation, Session};
use super::state::{Change, State, error};
use super::turns::MEDIUM;
use crate::host::Life;

/// The disks of a host, for one of its processes.
#[derive(Clone)]
pub struct SimDisks(Life);

impl SimDisks {
    pub(crate) fn new(life: Life) -> Self {
        Self(life)
    }
}

impl Disks for SimDisks {
    type Disk = SimDisk;

    async fn open(&self, path: &str) -> Result<SimDisk, StorageError> {
        let Some(device) = self.0.host().disk(path) else {
            self.0.alive().await;
            return Err(error(StorageErrorKind::NotFound, format!("there is no disk at {path}")));
        };
        let opened = Session::open(device.clone(), self.0.clone()).await;
        Ok(SimDisk(opened.map_err(|failed| if device.is_gone() { device.absence() } else { failed })?))
    }
}

/// A simulated disk. The disk is open as long as a clone of it or of one of its files exists.
#[derive(Clone)]
pub struct SimDisk(pub(super) Arc<Session>);

impl SimDisk {
    async fn change(
        &self,
        what: &'static str,
        name: &FileName,
        change: Change,
    ) -> Result<FileNumber, StorageError> {
        let bytes = if let Change::Create { bytes, .. } = &change { *bytes } else { 0 };
        let operation = Operation { what, to: name.as_str(), numbers: &[bytes] };
        self.0.begin(what).await;
        let mishap = match change {
            Change::Create { .. } => self.0.pass_trap(DiskCall::Create, None).await,
            _ => None,
        };
        match mishap {
            Some(Mishap::Fails) => self.0.fail_change(&operation, change).await,
            Some(Mishap::Refused) => {
                self.0.refuse(&operation, error(StorageErrorKind::Full, "no room for the file"))
            }
            Some(Mishap::Delayed(_)) | None => self.0.change(&operation, change, ()).await,
        }
    }

    fn file(&self, file: FileNumber, name: &FileName) -> SimFile {
        self.0.opened(file);
        SimFile(Arc::new(Open { session: self.0.clone(), file, name: name.clone() }))
    }
}

impl Disk for SimDisk {
    type File = SimFile;

    async fn list(&self) -> Result<Vec<FileName>, StorageError> {
        let operation = Operation { what: "disk.list", to: "", numbers: &[] };
        let all = |state: &mut State| Ok(state.names.list().map(|(name, _)| name.clone()).collect());
        self.0.look(&operation, all).await
    }

    async fn open(&self, name: &FileName) -> Result<SimFile, StorageError> {
        let operation = Operation { what: "disk.open-file", to: name.as_str(), numbers: &[] };
        let file = self.0.look(&operation, |state| state.named(name)).await?;
        Ok(self.file(file, name))
    }

    async fn create(&self, name: &FileName, size_bytes: u64) -> Result<SimFile, StorageError> {
        let change = Change::Create { name: name.clone(), bytes: size_bytes };
        let file = self.change("disk.create", name, change).await?;
        Ok(self.file(file, name))
    }

    async fn rename(&self, from: &FileName, to: &FileName) -> Result<(), StorageError> {
        let change = Change::Rename { from: from.clone(), to: to.clone() };
        self.change("disk.rename", to, change).await.map(drop)
    }

    async fn remove(&self, name: &FileName) -> Result<(), StorageError> {
        self.change("disk.remove", name, Change::Remove { name: name.clone() }).await.map(drop)
    }

    async fn flush_names(&self) -> Result<(), StorageError> {
        self.0.flush_names(&Operation { what: "disk.flush-names", to: "", numbers: &[] }).await
    }

    async fn space(&self) -> Result<Space, StorageError> {
        let operation = Operation { what: "disk.space", to: "", numbers: &[] };
        self.0.operate(&operation, |state| state.check().map(|()| state.space())).await
    }

    async fn is_read_only(&self) -> Result<bool, StorageError> {
        Ok(self.0.device().with(|state| state.read_only))
    }

    async fn hardware(&self) -> Hardware {
        let disk = self.0.device();
        let is_rotating = disk.with(|state| !state.is_solid);
        let device = wire::Device { name: disk.path().to_owned(), is_rotating, ..Default::default() };
        let smart = wire::Smart { defects: Some(disk.with(|state| state.defects)), ..Default::default() };
        Hardware { device: Some(device), smart: Some(smart) }
    }

    fn engine(&self) -> String {
        "simulated".to_owned()
    }
}

/// An open file of a simulated disk.
#[derive(Clone)]
pub struct SimFile(Arc<Open>);

struct Open {
    session: Arc<Session>,
    file: FileNumber,
    /// The name at the time of opening, for messages.
    name: FileName,
}

impl Drop for Open {
    fn drop(&mut self) {
        self.session.closed(self.file);
    }
}

impl Open {
    fn operation<'a>(&'a self, what: &'static str, numbers: &'a [u64]) -> Operation<'a> {
        Operation { what, to: self.name.as_str(), numbers }
    }

    /// The first offset, the number of transfers, and the number of bytes.
    fn transfers<'a>(&self, all: impl Iterator<Item = (u64, usize)> + 'a) -> [u64; 4] {
        all.fold([self.file, u64::MAX, 0, 0], |[file, first, count, bytes], (offset, len)| {
            [file, first.min(offset), count + 1, bytes + len as u64]
        })
    }

    fn span(&self, offset: u64, bytes: usize) -> Span {
        Span { file: self.file, offset, bytes: bytes as u64 }
    }

    fn read_one(&self, state: &mut State, read: Read, is_struck: bool) -> Result<AlignedBuf, StorageError> {
        let Read { offset, mut buf } = read;
        check_offset(offset)?;
        state.check()?;
        let fails = is_struck || self.session.device().0.failures.chance(state.faults.read_error_ppm);
        if fails || !state.content(self.file)?.read(offset, &mut buf, false) {
            let what =
                format!("{}/{} cannot be read at offset {offset}", self.session.device().path(), self.name);
            return Err(error(StorageErrorKind::Io, what));
        }
        state.counters.reads += 1;
        state.counters.bytes_read += buf.len() as u64;
        Ok(buf)
    }
}

fn check_offset(offset: u64) -> Result<(), StorageError> {
    if offset.is_multiple_of(ALIGN_BYTES as u64) {
        return Ok(());
    }
    Err(error(StorageErrorKind::Invalid, format!("offset {offset} is not aligned")))
}

/// Returns the whole capacity of a buffer without copying it.
fn whole(write: Write) -> Result<(u64, Bytes), StorageError> {
    let Write { offset, mut buf } = write;
    check_offset(offset)?;
    if offset.checked_add(buf.capacity() as u64).is_none() {
        return Err(error(StorageErrorKind::Invalid, format!("no file reaches beyond offset {offset}")));
    }
    buf.set_len(buf.capacity());
    Ok((offset, buf.freeze()))
}

impl DiskFile for SimFile {
    async fn write(&self, batch: Vec<Write>, priority: Priority) -> Result<(), StorageError> {
        let Open { session, file, .. } = &*self.0;
        session.begin("disk.write").await;
        let is_patient = u64::from(priority != Priority::Client);
        let mut transfers = batch.into_iter().map(whole).collect::<Result<Vec<_>, _>>()?;
        let numbers = self.0.transfers(transfers.iter().map(|(offset, data)| (*offset, data.len())));
        session.device().with(|state| {
            state.counters.patient_writes += is_patient;
            state.counters.patient_bytes += is_patient * numbers[3];
        });
        let operation = self.0.operation("disk.write", &numbers);
        let mishap = session.pass_trap(DiskCall::Write, Some(priority)).await;
        // The transfers may run in any order. If the batch fails or the process dies, some of them have been done.
        session.admit(&operation, mishap)?;
        let spans = transfers.iter().map(|(offset, data)| self.0.span(*offset, data.len()));
        session.transfer(spans, MEDIUM.priority_of_write(priority), Platters::write).await;
        transfers = session.device().passed(&self.0.name, transfers);
        session.device().0.failures.shuffle(&mut transfers);
        let change = Change::Write { file: *file, transfers };
        if mishap == Some(Mishap::Fails) {
            return session.fail_change(&operation, change).await;
        }
        session.change(&operation, change, self.clone()).await.map(drop)
    }

    async fn read(&self, batch: Vec<Read>, priority: Priority) -> Vec<Result<AlignedBuf, StorageError>> {
        let numbers = self.0.transfers(batch.iter().map(|read| (read.offset, read.buf.capacity())));
        let operation = self.0.operation("disk.read", &numbers);
        let mishap = self.0.session.pass_trap(DiskCall::Read, Some(priority)).await;
        if self.0.session.admit(&operation, mishap).is_err() {
            let busy = || error(StorageErrorKind::Busy, "too much waits for the disk already");
            return batch.iter().map(|_| Err(busy())).collect();
        }
        let spans = batch.iter().map(|read| self.0.span(read.offset, read.buf.capacity()));
        self.0.session.transfer(spans, priority, Platters::read).await;
        let count = batch.len();
        let struck = mishap.map(|_| self.0.session.device().0.failures.index(count));
        let all = |state: &mut State| {
            let reads = batch.into_iter().enumerate();
            Ok(reads.map(|(place, read)| self.0.read_one(state, read, struck == Some(place))).collect())
        };
        // Each transfer has its own result. The whole operation fails only if the disk does not respond.
        self.0.session.operate(&operation, all).await.unwrap_or_else(|silent| {
            (0..count).map(|_| Err(error(silent.kind(), silent.to_string()))).collect()
        })
    }

    async fn flush(&self) -> Result<(), StorageError> {
        let numbers = [self.0.file];
        self.0.session.write_back(self.0.file).await;
        self.0.session.flush(&self.0.operation("disk.flush", &numbers), self.0.file).await
    }

    async fn size(&self) -> Result<u64, StorageError> {
        let operation = self.0.operation("disk.size", &[]);
        let len = |state: &mut State| {
            state.check()?;
            state.content(self.0.file).map(|content| content.len())
        };
        self.0.session.operate(&operation, len).await
    }
}
