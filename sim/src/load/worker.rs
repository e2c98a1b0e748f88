//! A worker executes one operation after another.

use std::sync::Arc;
use std::time::Duration;

use client::{Bucket, DeleteError, ObjectInfo};
use env::{Clock, Env};
use futures_util::future::join_all;
use proto::{ErrorCode, Version};
use simhost::{SimEnv, Stream};

use super::availability::{self, Need};
use super::choice::{Choice, Kind as Do, key_name};
use super::client::Session;
use super::outcome::{self, Ended, precondition};
use super::running::{Limit, RunningKind, RunningOperation};
use super::verify::check_info;
use super::workload::INTEGRITY;
use super::workload::Workload;
use crate::history::{Condition, Key, Op, Outcome, ValueId};
use crate::world::cluster::Cluster;
use crate::world::excuse::Excuse;
use crate::world::fault_class::FaultClass;
use crate::world::process::lock;
use crate::world::verdict::Kind;

/// After this many consecutive failures, a worker connects again.
const UNAVAILABLE_MAX: u32 = 4;
/// How often a worker replaces an object while it reads a range of it, in a million.
const RACE_PPM: u32 = 200_000;
/// How often a worker repeats a change whose outcome is unknown, in a million. The other such changes stay in doubt.
const REPEAT_PPM: u32 = 500_000;
/// The library recognises a repeat for five minutes, and the repeat itself takes time.
const REPEAT_WITHIN: Duration = Duration::from_mins(1);
/// A repeat withdraws the first command, asks for its reply, and then sends its own command or looks the object up.
pub(super) const REPEAT_CALLS: u32 = 4;
/// The pause of a worker if no server answers.
const REST: Duration = Duration::from_millis(500);

/// The availability of the metadata service during an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Service {
    Reached,
    Unavailable,
}

/// A worker of a client process. After a restart of the process, its random stream continues.
pub(super) struct Worker {
    pub(super) cluster: Arc<Cluster>,
    pub(super) workload: Arc<Workload>,
    pub(super) session: Arc<Session>,
    pub(super) choice: Choice,
    pub(super) stream: Stream,
    pub(super) env: SimEnv,
    pub(super) client: u32,
}

impl Worker {
    /// Executes operations until the load ends.
    pub(super) async fn run(self) {
        let mut unavailable = 0;
        loop {
            self.env.clock().sleep(self.choice.pause(&self.stream)).await;
            let Some((number, bucket)) = self.session.bucket().await else {
                self.env.clock().sleep(REST).await;
                continue;
            };
            if self.workload.take_tickets(1) == 0 {
                return;
            }
            match self.one(&bucket).await {
                Service::Reached => unavailable = 0,
                Service::Unavailable => unavailable += 1,
            }
            if unavailable >= UNAVAILABLE_MAX {
                unavailable = 0;
                self.session.give_up(number).await;
            }
        }
    }

    async fn one(&self, bucket: &Bucket<SimEnv>) -> Service {
        let (choice, stream) = (&self.choice, &self.stream);
        let kind = choice.kind(stream);
        let drawn = choice.key(stream);
        // Most keys of a new bucket have no object. Reads of such keys are useful, but should not be the majority.
        let key = if kind.wants_object() && stream.chance(750_000) { self.seen_near(drawn) } else { drawn };
        let (version, size) = self.seen(key);
        match kind {
            Do::Put => self.put(bucket, key, choice.size(stream), Condition::Any).await,
            Do::PutIf => {
                let condition = choice.put_condition(stream, version);
                self.put(bucket, key, choice.size(stream), condition).await
            }
            Do::Get => self.get(bucket, key, None).await,
            Do::GetRange => {
                let range = choice.range(stream, size.unwrap_or_else(|| choice.size(stream)));
                let read = self.get(bucket, key, Some(range));
                if !stream.fork("race").chance(RACE_PPM) || self.workload.take_tickets(1) == 0 {
                    return read.await;
                }
                self.cluster.world.probe("a range was read while its object was replaced");
                tokio::join!(biased; read, self.put(bucket, key, choice.small_size(stream), Condition::Any)).0
            }
            Do::Head => self.head(bucket, key).await,
            Do::Delete => self.delete(bucket, key, Condition::Any).await,
            Do::DeleteIf => self.delete(bucket, key, choice.condition(stream, version)).await,
            Do::List => self.list(bucket).await,
            Do::Batch => self.batch(bucket).await,
        }
    }

    /// Executes many small puts concurrently.
    async fn batch(&self, bucket: &Bucket<SimEnv>) -> Service {
        let more = self.workload.take_tickets(self.choice.batch(&self.stream) - 1);
        let puts = (0..=more).map(|_| {
            let (key, size) = (self.choice.key(&self.stream), self.choice.small_size(&self.stream));
            self.put(bucket, key, size, Condition::Any)
        });
        let ended = join_all(puts).await;
        if ended.contains(&Service::Reached) { Service::Reached } else { Service::Unavailable }
    }

    async fn delete(&self, bucket: &Bucket<SimEnv>, number: u64, condition: Condition) -> Service {
        let key = key_name(number);
        let begun = self.begin(&key, Op::Delete { condition }, Limit::call(self.timeout()));
        let bucket = bucket.remembering_changes();
        let mut deleted = bucket.delete(&key.name, precondition(condition)).await;
        if let Err(error @ DeleteError::Unknown(_)) = &deleted
            && self.will_repeat(&begun, error.code())
        {
            begun.set_limit(Limit::call(
                self.cluster.world.now() - begun.began() + REPEAT_CALLS * self.timeout(),
            ));
            let repeated = bucket.delete(&key.name, precondition(condition)).await;
            if matches!(repeated, Ok(_) | Err(DeleteError::PreconditionFailed(_))) {
                self.cluster.world.probe("a change with an unknown outcome was repeated");
                deleted = repeated;
            }
        }
        match deleted {
            Ok(existed) => {
                self.gone(number);
                begun.end(Outcome::Deleted { existed });
                Service::Reached
            }
            Err(error) => self.failed(begun, outcome::of_delete(&error), &error),
        }
    }

    /// Whether the worker follows the advice to repeat a change whose outcome is unknown. Both attempts are one operation then, which
    /// has to take effect once and to report its own result.
    pub(super) fn will_repeat(&self, begun: &RunningOperation, code: Option<ErrorCode>) -> bool {
        // The cluster says itself that it can no longer tell the outcome.
        let is_forgotten = code == Some(ErrorCode::CommandExpired);
        let is_recent = self.cluster.world.now() - begun.began() < REPEAT_WITHIN;
        !is_forgotten && is_recent && self.stream.chance(REPEAT_PPM)
    }

    pub(super) fn timeout(&self) -> Duration {
        self.cluster.plan.tunables.timeout
    }

    /// The time limit for a put or get of `bytes` bytes in shards, where even a small object lies if it was an upload. The
    /// operation takes `extra` by itself, and fails if no bytes arrive during `idle`.
    pub(super) fn limit(&self, idle: Duration, bytes: u64, extra: Duration) -> Limit {
        let profile = &self.cluster.plan.profile;
        let stripe_bytes = u64::from(profile.shard_bytes) * u64::from(profile.k);
        // One more stripe, because a range may begin in the middle of a stripe.
        let stripes = bytes.div_ceil(stripe_bytes.max(1)).saturating_add(1);
        Limit::stripes(idle, u32::try_from(stripes).unwrap_or(u32::MAX), extra)
    }

    pub(super) fn begin(&self, key: &Key, op: Op, limit: Limit) -> RunningOperation {
        let now = self.cluster.world.now();
        let host = self.env.life().host().id();
        let index = lock(&self.cluster.ledger).begin(self.client, key.clone(), op.clone(), now);
        let number = u64::try_from(index.0).unwrap_or(u64::MAX);
        self.cluster
            .world
            .event(Some(host), "begins", &[number], || format!("operation {number} on {key}: {op}"));
        RunningOperation::new(&self.cluster, &self.workload, &self.env, RunningKind::Operation(index), limit)
    }

    /// Judges an operation that has failed for lack of an answer.
    pub(super) fn unanswered(&self, begun: &RunningOperation, need: Need<'_>, error: &dyn std::error::Error) {
        availability::judge(&self.cluster, &self.env.life().host(), begun.began(), need, error);
    }

    /// Judges an operation that the metadata service has not carried out. Only a lack of room or a fault explains that.
    pub(super) fn judge_service(
        &self,
        begun: &RunningOperation,
        ended: &Ended,
        error: &dyn std::error::Error,
    ) {
        use ErrorCode::{ClusterFull, NoLegalPlace, QuotaExceeded};
        // After an unanswered attempt, the library reports an unknown outcome, and only its text has the refusal.
        let text = error.to_string();
        let refusal = text.split_once("the next was refused").map_or("", |(_, refusal)| refusal);
        let has =
            |code: ErrorCode| ended.is_refused && ended.code == Some(code) || refusal.contains(code.name());
        if [ClusterFull, NoLegalPlace, QuotaExceeded].into_iter().any(has) {
            self.cluster.findings.excuse(Excuse::NoRoom);
        } else if ended.is_refused || ended.is_unavailable {
            self.unanswered(begun, Need::Nothing, error);
        }
    }

    /// Records an operation that ended without success.
    pub(super) fn failed(
        &self,
        begun: RunningOperation,
        ended: Ended,
        error: &dyn std::error::Error,
    ) -> Service {
        let host = self.env.life().host().id();
        let code = ended.code.map_or("no code", ErrorCode::name);
        self.cluster.world.tell(Some(host), || format!("{} ({code}): {error}", ended.probe));
        self.cluster.world.probe(ended.probe);
        self.judge_service(&begun, &ended, error);
        // The zombie's copy of a command is an attempt of which the client knows nothing. It may arrive when there is room again.
        let may_come_again = self.cluster.plan.has(FaultClass::LateRequests)
            && matches!(ended.code, Some(ErrorCode::ClusterFull | ErrorCode::QuotaExceeded));
        begun.end(if may_come_again { Outcome::Unknown } else { ended.outcome });
        let text = error.to_string();
        if ended.misleads() || text.is_empty() || text.contains(" 0 ms") {
            self.broken(format!("a user is misled by {ended:?}: {text}"));
        }
        if ended.is_unavailable { Service::Unavailable } else { Service::Reached }
    }

    /// Reports a wrong result.
    pub(super) fn broken(&self, text: impl Into<String>) {
        self.cluster.findings.report(&self.cluster.world, Kind::Correctness, INTEGRITY, text);
    }

    /// Compares an object's metadata with the ledger and with earlier results.
    pub(super) fn check(&self, key: &Key, info: &ObjectInfo) -> Option<ValueId> {
        let checked = check_info(&lock(&self.cluster.ledger), key, info);
        match checked {
            Ok(value) => {
                let before = *lock(&self.workload.versions).entry(value).or_insert(info.version);
                if before != info.version {
                    self.broken(format!("{key}: {value} was {before} before and is {} now", info.version));
                }
                Some(value)
            }
            Err(text) => {
                self.broken(text);
                None
            }
        }
    }

    /// The newest version of a key that was seen, and its size.
    pub(super) fn seen(&self, number: u64) -> (Option<Version>, Option<u64>) {
        let seen = lock(&self.workload.seen).get(&number).copied();
        (seen.map(|(version, _)| version), seen.map(|(_, size)| size))
    }

    /// The next key from `number` on at which an object was seen. Returns `number` itself if there is none.
    fn seen_near(&self, number: u64) -> u64 {
        let seen = lock(&self.workload.seen);
        seen.range(number..).chain(seen.iter()).next().map_or(number, |(number, _)| *number)
    }

    pub(super) fn saw(&self, number: u64, version: Version, size: u64) {
        lock(&self.workload.seen).insert(number, (version, size));
    }

    pub(super) fn gone(&self, number: u64) {
        lock(&self.workload.seen).remove(&number);
    }
}
