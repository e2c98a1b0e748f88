//! Implements the traits of `env` for key-value stores, as processes use them.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use env::{
    Batch, FilePiece, KeyRange, Kv, KvRead, Kvs, Order, Row, Snapshots, StorageError, StorageErrorKind,
    StoreFile, Table,
};

use super::device::{KvDevice, NameLock, StoreCell};
use super::forensic::ForensicKv;
use super::store::Store;
use super::{KvAct, KvDamage, files, names};
use crate::host::Life;
use crate::world::lock;

/// The stores of a host, for one process.
#[derive(Clone)]
pub struct SimKvs {
    life: Life,
    device: KvDevice,
}

/// An open store.
#[derive(Clone)]
pub struct SimKv(Arc<Opening>);

struct Opening {
    life: Life,
    device: KvDevice,
    store: StoreCell,
    lock: NameLock,
    /// Held by the flush in progress.
    turn: tokio::sync::Mutex<()>,
    flushes: Mutex<Flushes>,
}

/// The state of group commits, which work as in `os`.
#[derive(Default)]
struct Flushes {
    /// Number of calls so far. Each call has its position as its number.
    called: u64,
    /// All calls up to this number are covered by a successful flush.
    covered: u64,
    /// A flush has failed. All later ones fail, too.
    broken: bool,
}

/// Reports the begin or the end of an operation. Never returns if the process is dead.
async fn step(life: &Life, what: &'static str, after: bool) {
    if !life.step(what, after) {
        life.alive().await;
    }
}

/// Waits for the duration of an operation. Never returns if the process dies in the meantime.
async fn work(life: &Life, device: &KvDevice) {
    life.sleep(device.latency()).await;
    life.alive().await;
}

impl SimKvs {
    pub(crate) fn new(life: Life) -> Self {
        let device = life.host().kvs().clone();
        Self { life, device }
    }

    /// Waits for the duration of an operation on files, and then carries it out at once.
    async fn on_files<T>(
        &self,
        what: &'static str,
        name: &str,
        effect: impl FnOnce(&KvDevice) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        step(&self.life, what, false).await;
        names::check(name)?;
        work(&self.life, &self.device).await;
        let result = effect(&self.device);
        self.life
            .world()
            .event(Some(self.life.host().id()), what, &[u64::from(result.is_ok())], || name.to_owned());
        step(&self.life, what, true).await;
        result
    }
}

impl Kvs for SimKvs {
    type Kv = SimKv;

    /// Cancelling this changes nothing.
    async fn open(&self, name: &str, tables: &[Table]) -> Result<SimKv, StorageError> {
        step(&self.life, "kv.open", false).await;
        names::check(name)?;
        let lock = self.device.lock_name(name).ok_or_else(|| names::locked(name))?;
        work(&self.life, &self.device).await;
        self.device.check(name, KvDamage::Root)?;
        let store = self.device.open(&lock, tables);
        let kv = SimKv(Arc::new(Opening {
            life: self.life.clone(),
            device: self.device.clone(),
            store,
            lock,
            turn: tokio::sync::Mutex::default(),
            flushes: Mutex::default(),
        }));
        let (written, durable) = kv.0.with_store("open", |store| Ok((store.written(), store.durable())))?;
        kv.0.event("kv.open", &[written, durable], || {
            format!("{name}: {written} batches, {durable} of them durable")
        });
        step(&self.life, "kv.open", true).await;
        Ok(kv)
    }

    async fn list(&self) -> Result<Vec<String>, StorageError> {
        step(&self.life, "kv.list", false).await;
        work(&self.life, &self.device).await;
        let names = self.device.stores();
        step(&self.life, "kv.list", true).await;
        Ok(names)
    }

    /// Cancelling this changes nothing.
    async fn remove(&self, name: &str) -> Result<(), StorageError> {
        step(&self.life, "kv.remove", false).await;
        names::check(name)?;
        let lock = self.device.lock_name(name).ok_or_else(|| names::locked(name))?;
        work(&self.life, &self.device).await;
        let existed = self.device.remove(&lock);
        let host = self.life.host().id();
        self.life.world().event(Some(host), "kv.remove", &[u64::from(existed)], || name.to_owned());
        drop(lock);
        self.device.witness(name, KvAct::Removed);
        step(&self.life, "kv.remove", true).await;
        Ok(())
    }

    async fn files(&self, name: &str) -> Result<Vec<StoreFile>, StorageError> {
        let describe = |(name, content): (String, Bytes)| StoreFile { name, bytes: content.len() as u64 };
        self.on_files("kv.files", name, |device| {
            Ok(files_of(device, name).into_iter().map(describe).collect())
        })
        .await
    }

    async fn read_file(
        &self,
        name: &str,
        file: &str,
        offset: u64,
        bytes_max: usize,
    ) -> Result<Bytes, StorageError> {
        let read = |device: &KvDevice| {
            let found = files_of(device, name).into_iter().find(|(known, _)| known == file);
            let (_, content) = found
                .ok_or_else(|| StorageError::new(StorageErrorKind::NotFound, "there is no such file"))?;
            let start = usize::try_from(offset).unwrap_or(usize::MAX).min(content.len());
            Ok(content.slice(start..content.len().min(start.saturating_add(bytes_max))))
        };
        self.on_files("kv.read-file", name, read).await
    }

    async fn write_file(&self, name: &str, piece: FilePiece) -> Result<(), StorageError> {
        let write = |device: &KvDevice| {
            let held = device.lock_name(name).ok_or_else(|| names::locked(name))?;
            if device.is_full() {
                return Err(names::full(name));
            }
            let store = device.open(&held, &files::RECEIVING);
            let store = &mut *lock(&store);
            files::write(
                store
                    .as_mut()
                    .filter(|_| !device.fails_to_write())
                    .ok_or_else(|| names::failed("write to", name))?,
                piece,
            )
        };
        self.on_files("kv.write-file", name, write).await
    }

    async fn import(&self, received: &str, name: &str, tables: &[Table]) -> Result<(), StorageError> {
        let import = |device: &KvDevice| {
            let [source, target] =
                [received, name].map(|name| device.lock_name(name).ok_or_else(|| names::locked(name)));
            let (source, target) = (source?, target?);
            if device.holds(name) {
                return Err(names::exists(name));
            }
            let parsed = device.forensic(received).and_then(|files| files::parse(&files.0, tables));
            device.insert(&target, parsed.ok_or_else(|| names::damaged(received))?);
            device.remove(&source);
            Ok(())
        };
        self.on_files("kv.import", name, import).await
    }
}

fn files_of(device: &KvDevice, name: &str) -> Vec<(String, Bytes)> {
    device.forensic(name).map_or_else(Vec::new, |store| files::of(&store.0))
}

impl Opening {
    fn name(&self) -> &str {
        self.lock.name()
    }

    /// Accesses the store.
    ///
    /// # Errors
    ///
    /// `Io` if the process is dead or the store no longer exists. Otherwise the errors of `work`.
    fn with_store<T>(
        &self,
        doing: &str,
        work: impl FnOnce(&mut Store) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        if !self.life.is_alive() {
            return Err(names::failed(doing, self.name()));
        }
        let mut store = lock(&self.store);
        work(store.as_mut().ok_or_else(|| names::failed(doing, self.name()))?)
    }

    fn count_rows(&self, seeks: usize, steps: usize) {
        if let Some(processor) = self.life.host.processor.get() {
            processor.count_rows(seeks, steps);
        }
    }

    fn event(&self, what: &'static str, numbers: &[u64; 2], story: impl FnOnce() -> String) {
        let numbers = [self.lock.number(), numbers[0], numbers[1]];
        self.life.world().event(Some(self.life.host().id()), what, &numbers, story);
    }

    fn write(&self, batch: Batch) -> Result<(), StorageError> {
        if self.device.is_full() {
            return Err(names::full(self.name()));
        }
        if self.device.fails_to_write() {
            self.event("kv.write-error", &[0, 0], || self.name().to_owned());
            return Err(names::failed("write to", self.name()));
        }
        let changes = self.device.filtered(self.name(), batch).into_changes();
        self.count_rows(changes.len(), 0);
        let (number, bytes) = self.with_store("write to", |store| {
            let bytes = store.write(changes.clone())?;
            Ok((store.written(), bytes))
        })?;
        self.event("kv.write", &[number, bytes as u64], || {
            format!("{}: batch {number}, {bytes} bytes", self.name())
        });
        self.device.witness(self.name(), KvAct::Written(&changes));
        Ok(())
    }

    /// Flushes the device for all calls so far. The caller holds `turn`.
    async fn flush_device(&self) -> Result<(), StorageError> {
        let calls = lock(&self.flushes).called;
        let batches = self.with_store("flush", |store| Ok(store.written()))?;
        self.device.wait_unstuck().await;
        work(&self.life, &self.device).await;
        if self.device.fails_to_flush() {
            lock(&self.flushes).broken = true;
            self.event("kv.flush-error", &[batches, 0], || self.name().to_owned());
            return Err(names::failed("flush", self.name()));
        }
        if !self.device.flush_lies(self.name()) {
            self.with_store("flush", |store| {
                store.synced(batches);
                Ok(())
            })?;
        }
        lock(&self.flushes).covered = calls;
        self.event("kv.flush", &[batches, calls], || format!("{}: {batches} batches", self.name()));
        Ok(())
    }

    async fn flush(&self) -> Result<(), StorageError> {
        let call = {
            let mut flushes = lock(&self.flushes);
            flushes.called += 1;
            flushes.called
        };
        let _turn = self.turn.lock().await;
        let (broken, covered) = {
            let flushes = lock(&self.flushes);
            (flushes.broken, flushes.covered)
        };
        if broken {
            return Err(names::failed("flush, since an earlier flush failed,", self.name()));
        }
        if covered >= call {
            return Ok(());
        }
        self.flush_device().await
    }

    async fn checkpoint(&self, name: &str) -> Result<(), StorageError> {
        names::check(name)?;
        let exists = || names::exists(name);
        let target = self.device.lock_name(name).ok_or_else(exists)?;
        if self.device.holds(name) {
            return Err(exists());
        }
        let copy = || self.with_store("copy", |store| Ok(store.tables().clone()));
        // Writes during a checkpoint may be part of it or not.
        let early = if self.device.copies_early() { Some(copy()?) } else { None };
        self.device.wait_unstuck().await;
        work(&self.life, &self.device).await;
        if self.device.is_full() {
            return Err(names::full(name));
        }
        let tables = match early {
            Some(tables) => tables,
            None => copy()?,
        };
        self.device.insert(&target, tables);
        self.event("kv.checkpoint", &[target.number(), 0], || format!("{}: as {name}", self.name()));
        Ok(())
    }
}

impl KvRead for SimKv {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.0.device.check(self.0.name(), KvDamage::Rows)?;
        let trap = self.0.device.bugs().panics_at;
        assert!(!trap.is_some_and(|end| key.ends_with(end.as_bytes())), "a planted panic");
        self.0.count_rows(1, 0);
        self.0.with_store("read", |store| store.tables().get(table, key))
    }

    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        order: Order,
        limit: usize,
    ) -> Result<Vec<Row>, StorageError> {
        self.0.device.check(self.0.name(), KvDamage::Rows)?;
        let rows = self.0.with_store("scan", |store| store.tables().scan(table, range, order, limit))?;
        self.0.count_rows(1, rows.len());
        Ok(rows)
    }
}

/// The rows of a store at one moment. Reads fail once its process is dead or the store no longer exists.
pub struct SimKvSnapshot {
    kv: SimKv,
    rows: Option<ForensicKv>,
}

impl SimKvSnapshot {
    fn rows(&self, doing: &str) -> Result<&ForensicKv, StorageError> {
        self.kv.0.device.check(self.kv.0.name(), KvDamage::Rows)?;
        self.rows.as_ref().ok_or_else(|| names::failed(doing, self.kv.0.name()))
    }
}

impl KvRead for SimKvSnapshot {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.kv.0.count_rows(1, 0);
        self.rows("read")?.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        range: &KeyRange,
        order: Order,
        limit: usize,
    ) -> Result<Vec<Row>, StorageError> {
        let rows = self.rows("scan")?.scan(table, range, order, limit)?;
        self.kv.0.count_rows(1, rows.len());
        Ok(rows)
    }
}

impl Snapshots for SimKv {
    type Snapshot<'a> = SimKvSnapshot;

    fn snapshot(&self) -> SimKvSnapshot {
        let rows = self.0.with_store("read", |store| Ok(ForensicKv(store.tables().clone()))).ok();
        SimKvSnapshot { kv: self.clone(), rows }
    }
}

impl Kv for SimKv {
    fn write(&self, batch: Batch) -> Result<(), StorageError> {
        let dead = || names::failed("write to", self.0.name());
        if !self.0.life.step("kv.write", false) {
            return Err(dead());
        }
        self.0.write(batch)?;
        if self.0.life.step("kv.write", true) { Ok(()) } else { Err(dead()) }
    }

    /// If this is cancelled, it is unknown what is durable. Another waiting call continues the flush.
    async fn flush(&self) -> Result<(), StorageError> {
        step(&self.0.life, "kv.flush", false).await;
        self.0.flush().await?;
        step(&self.0.life, "kv.flush", true).await;
        Ok(())
    }

    async fn readable(&self) {
        self.0.device.wait_readable().await;
    }

    /// If this is cancelled, no checkpoint is created.
    async fn checkpoint(&self, name: &str) -> Result<(), StorageError> {
        step(&self.0.life, "kv.checkpoint", false).await;
        self.0.checkpoint(name).await?;
        step(&self.0.life, "kv.checkpoint", true).await;
        Ok(())
    }
}
