//! Runs the load: concurrent workers, each of which does one operation after another.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::bail;
use bytes::Bytes;
use client::{Bucket, GetOptions, ListOptions, Precondition, PutOptions};
use env::Lock;
use indicatif::ProgressBar;
use os::Host;
use proto::ObjectKey;
use tokio::task::JoinSet;

use super::arguments::{Plan, Workload};
use super::content::Content;
use super::interrupt::Interrupt;
use super::measured::{Kind, Measured};
use super::schedule::Schedule;

/// After an interrupt, operations in flight are cancelled if they have not ended within this time.
const END_WITHIN: Duration = Duration::from_secs(2);
/// The load stops after this number of consecutive failures, or after twice the concurrency if that is more.
const HOPELESS: u64 = 100;
/// The runtime's timer may fire late by this much, so workers wake up early by this much. The latency of an operation that
/// begins before it is due counts from its beginning.
const TIMER_LATE_MAX: Duration = Duration::from_millis(1);
const TICK: Duration = Duration::from_millis(500);

/// The objects of a measurement: their bucket, keys and content.
#[derive(Clone)]
pub(super) struct Objects {
    pub(super) bucket: Bucket<Host>,
    /// Prefix of all keys.
    pub(super) prefix: String,
    pub(super) content: Arc<Content>,
    /// Size of each object in bytes.
    pub(super) size: u64,
}

/// The state that all workers of a load share.
pub(super) struct Load {
    objects: Objects,
    workload: Workload,
    plan: Plan,
    /// Number of the first object that the load puts.
    first: u64,
    start: Instant,
    turns: Lock<Turns>,
    measured: Lock<Measured>,
}

/// How many operations have begun, and whether more may begin.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Turns {
    pub(super) begun: u64,
    /// Time from the start of the load until the last operation began.
    pub(super) last_began: Duration,
    /// No further operation may begin.
    pub(super) is_stopped: bool,
}

/// The result of a load.
pub(super) struct Outcome {
    pub(super) turns: Turns,
    pub(super) measured: Measured,
    /// Time from the start until no operation was in flight.
    pub(super) took: Duration,
}

/// Puts the objects that the workload later gets, lists or deletes.
///
/// # Errors
///
/// When an object cannot be put, or a signal interrupts the command.
pub(super) async fn prepare(
    objects: &Objects,
    plan: &Plan,
    interrupt: &mut Interrupt,
    bar: &ProgressBar,
) -> anyhow::Result<()> {
    let schedule = Schedule { operations: Some(plan.prepared), ..Schedule::default() };
    let plan = Plan { schedule, ..plan.clone() };
    let prepared = Load::new(objects, &plan, Workload::Put, 0)?.run(interrupt, bar).await?;
    if let Some(((_, _), failed)) = prepared.measured.failed.first_key_value() {
        let failures = prepared.measured.failures();
        bail!(
            "{failures} of {} objects could not be put before the measurement: {}",
            plan.prepared,
            failed.first
        );
    }
    if prepared.turns.is_stopped {
        bail!("interrupted before the measurement began");
    }
    Ok(())
}

/// Runs the workload of `plan`, and measures it.
///
/// # Errors
///
/// When a worker panics. Failed operations are counted in the result.
pub(super) async fn measure(
    objects: &Objects,
    plan: &Plan,
    interrupt: &mut Interrupt,
    bar: &ProgressBar,
) -> anyhow::Result<Outcome> {
    Load::new(objects, plan, plan.workload, plan.prepared)?.run(interrupt, bar).await
}

impl Load {
    fn new(objects: &Objects, plan: &Plan, workload: Workload, first: u64) -> anyhow::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            objects: objects.clone(),
            workload,
            plan: plan.clone(),
            first,
            start: Instant::now(),
            turns: Lock::default(),
            measured: Lock::new(Measured::new()?),
        }))
    }

    async fn run(self: Arc<Self>, interrupt: &mut Interrupt, bar: &ProgressBar) -> anyhow::Result<Outcome> {
        let mut workers = JoinSet::new();
        for _ in 0..self.plan.concurrency {
            workers.spawn(self.clone().work());
        }
        let mut ticks = tokio::time::interval(TICK);
        loop {
            tokio::select! {
                biased;
                () = interrupt.wait() => {
                    self.turns.lock().is_stopped = true;
                    let ended = async { while workers.join_next().await.is_some() {} };
                    if tokio::time::timeout(END_WITHIN, ended).await.is_err() {
                        workers.shutdown().await;
                    }
                    break;
                }
                ended = workers.join_next() => match ended {
                    Some(ended) => ended?,
                    None => break,
                },
                _ = ticks.tick() => self.show(bar),
            }
        }
        let took = self.start.elapsed();
        let measured = std::mem::replace(&mut *self.measured.lock(), Measured::new()?);
        Ok(Outcome { turns: *self.turns.lock(), measured, took })
    }

    fn show(&self, bar: &ProgressBar) {
        let schedule = &self.plan.schedule;
        match (schedule.operations, schedule.duration) {
            (Some(operations), None) => {
                bar.set_length(operations);
                bar.set_position(self.measured.lock().operations());
            }
            (_, duration) => {
                bar.set_length(duration.unwrap_or_default().as_secs());
                bar.set_position(self.start.elapsed().as_secs());
            }
        }
    }

    async fn work(self: Arc<Self>) {
        while let Some((number, due)) = self.next() {
            let wake = due.saturating_sub(TIMER_LATE_MAX);
            let early = wake.saturating_sub(self.start.elapsed());
            if !early.is_zero() {
                tokio::time::sleep(early).await;
            }
            let began = self.start.elapsed();
            {
                let mut turns = self.turns.lock();
                if turns.is_stopped {
                    return;
                }
                turns.last_began = turns.last_began.max(began);
            }
            let (kind, outcome) = self.operate(number).await;
            let mut measured = self.measured.lock();
            measured.record(kind, due.min(began), self.start.elapsed(), outcome);
            if measured.failures_in_a_row >= HOPELESS.max(2 * u64::from(self.plan.concurrency)) {
                self.turns.lock().is_stopped = true;
            }
        }
    }

    /// Takes the next operation: its number, and when it is due. None when no further operation may begin.
    fn next(&self) -> Option<(u64, Duration)> {
        let mut turns = self.turns.lock();
        let due = self.plan.schedule.due(turns.begun, self.start.elapsed()).filter(|_| !turns.is_stopped)?;
        turns.begun += 1;
        Some((turns.begun - 1, due))
    }

    /// Does operation `number`. Returns its kind, and the number of object bytes that it put or got.
    async fn operate(&self, number: u64) -> (Kind, anyhow::Result<u64>) {
        let objects = &self.objects;
        let prepared = || number % self.plan.prepared.max(1);
        match self.workload {
            Workload::Mixed if is_get(number, self.plan.gets_percent) => {
                (Kind::Get, objects.get(prepared(), self.plan.verifies).await)
            }
            Workload::Put | Workload::Mixed => (Kind::Put, objects.put(self.first + number).await),
            Workload::Get => (Kind::Get, objects.get(prepared(), self.plan.verifies).await),
            Workload::List => (Kind::List, objects.list().await),
            Workload::Delete => (Kind::Delete, objects.delete(number).await),
        }
    }
}

/// Whether operation `number` of a mixed load is a get. Gets are spread evenly among the puts.
fn is_get(number: u64, percent: u64) -> bool {
    (number + 1) * percent / 100 > number * percent / 100
}

impl Objects {
    fn key(&self, number: u64) -> anyhow::Result<ObjectKey> {
        Ok(ObjectKey::parse(format!("{}{number:012}", self.prefix))?)
    }

    async fn put(&self, number: u64) -> anyhow::Result<u64> {
        let options = PutOptions { size_hint: Some(self.size), ..PutOptions::default() };
        self.bucket.put(&self.key(number)?, self.content.object(number), options).await?;
        Ok(self.size)
    }

    async fn get(&self, number: u64, verifies: bool) -> anyhow::Result<u64> {
        let mut stream = self.bucket.get(&self.key(number)?, GetOptions::default()).await?;
        let (mut expected, mut bytes) = (self.content.object(number), 0);
        while let Some(piece) = stream.next().await? {
            bytes += piece.len() as u64;
            if verifies && !expected.is_next(&piece) {
                bail!("object {number} has wrong content before byte {bytes}");
            }
        }
        if bytes != self.size {
            bail!("object {number} has {bytes} bytes, but {} were put", self.size);
        }
        Ok(bytes)
    }

    async fn list(&self) -> anyhow::Result<u64> {
        let prefix = Bytes::from(self.prefix.clone());
        self.bucket.list(ListOptions { prefix, ..ListOptions::default() }).next_page().await?;
        Ok(0)
    }

    async fn delete(&self, number: u64) -> anyhow::Result<u64> {
        if !self.bucket.delete(&self.key(number)?, Precondition::None).await? {
            bail!("object {number} does not exist");
        }
        Ok(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each hundred operations contain the requested percentage of gets, which are spread evenly.
    #[test]
    fn gets_have_their_share() {
        for percent in [0, 1, 50, 70, 100] {
            let gets = (300..400).filter(|number| is_get(*number, percent)).count();
            assert_eq!(gets as u64, percent);
        }
        assert_eq!((0..4).filter(|number| is_get(*number, 50)).count(), 2);
    }
}
