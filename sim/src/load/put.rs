//! Puts.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use client::{Bucket, PutError, PutOptions, Receipt, Resumable, Resumed};
use env::{Clock, Env};
use futures_util::future::OptionFuture;
use proto::limits::INLINE_BYTES_MAX;
use proto::{ErrorCode, Level, wire};
use simhost::SimEnv;

use super::availability::Need;
use super::choice::{SourceBehaviour, key_name};
use super::outcome::{self, ledger_receipt, precondition};
use super::running::{Limit, RunningOperation};
use super::source::ValueSource;
use super::verify::VALUE;
use super::worker::{REPEAT_CALLS, Service, Worker};
use crate::history::{Condition, Op, Outcome, ValueId};
use crate::world::excuse::Excuse;
use crate::world::fault_class::FaultClass;
use crate::world::process::lock;
use crate::world::versions::first_level;

/// The share of the puts that are resumable uploads, in a million.
const RESUMABLE_PPM: u32 = 40_000;

impl Worker {
    /// Puts a new value of `size` bytes, with a random arrival pattern of its bytes.
    pub(super) async fn put(
        &self,
        bucket: &Bucket<SimEnv>,
        number: u64,
        size: u64,
        condition: Condition,
    ) -> Service {
        if self.stream.chance(RESUMABLE_PPM) {
            return self.put_resumably(bucket, number, size, condition).await;
        }
        let key = key_name(number);
        let behaviour = self.choice.behaviour(&self.stream, size);
        let value = lock(&self.cluster.ledger).new_value();
        let source = ValueSource::new(value, size, behaviour, self.env.clock().clone());
        let ended = source.ended();
        let idle = self.timeout() + behaviour.stalls();
        let limit = if size <= INLINE_BYTES_MAX as u64 {
            // The object needs only its bytes and one commit.
            Limit::call(idle + behaviour.takes())
        } else {
            self.limit(idle, size, behaviour.takes())
        };
        let mut begun = self.begin(&key, Op::Put { value, size, condition }, limit);
        begun.fed_by(ended.clone());
        let options = PutOptions { timeout: Some(idle), ..self.put_options(value, size, condition) };
        let bucket = bucket.remembering_changes();
        let put = bucket.put(&key.name, source, options.clone());
        let mut result = match behaviour {
            SourceBehaviour::OutOfService(after) => match self.env.clock().timeout(after, put).await {
                Ok(result) => result,
                Err(env::Elapsed) => {
                    let has_begun = ended.load(Ordering::Relaxed);
                    self.cluster.world.probe(given_up(has_begun));
                    // Dropping `begun` records the outcome, which depends on how many bytes the source has returned.
                    drop(begun);
                    return Service::Reached;
                }
            },
            _ => put.await,
        };
        if let Err(error @ PutError::Unknown(_)) = &result
            && self.will_repeat(&begun, error.code())
        {
            let passed = self.cluster.world.now() - begun.began();
            begun.set_limit(self.limit(idle, size, passed + REPEAT_CALLS * idle));
            let source = ValueSource::new(value, size, SourceBehaviour::Plain, self.env.clock().clone());
            let repeated = bucket.put(&key.name, source, options).await;
            // After any other error, the outcome of the first attempt is still unknown.
            if matches!(repeated, Ok(_) | Err(PutError::PreconditionFailed(_))) {
                self.cluster.world.probe("a change with an unknown outcome was repeated");
                result = repeated;
            }
        }
        match result {
            Ok(receipt) => {
                self.check_receipt(number, value, size, behaviour, &receipt);
                self.cluster.faults.note_work(FaultClass::Clients);
                begun.end(Outcome::Acknowledged(ledger_receipt(&receipt)));
                Service::Reached
            }
            Err(error) => {
                self.check_put_error(&begun, &error);
                self.failed(begun, outcome::of_put(&error), &error)
            }
        }
    }

    /// Puts a new value as an upload, whose first put is given up at a random time.
    async fn put_resumably(
        &self,
        bucket: &Bucket<SimEnv>,
        number: u64,
        size: u64,
        condition: Condition,
    ) -> Service {
        let key = key_name(number);
        let value = lock(&self.cluster.ledger).new_value();
        let limit = self.limit(self.timeout(), 2 * size, 6 * self.timeout());
        let begun = self.begin(&key, Op::Put { value, size, condition }, limit);
        let PutOptions { user_metadata, precondition, .. } = self.put_options(value, size, condition);
        let put = async |upload: Resumable<SimEnv>| {
            let source = ValueSource::new(value, size, SourceBehaviour::Plain, self.env.clock().clone());
            let offset = upload.offset();
            upload
                .put(
                    source.skip(offset),
                    PutOptions { precondition, size_hint: Some(size - offset), ..PutOptions::default() },
                )
                .await
        };
        let mut id = None;
        let both = async {
            let upload = bucket
                .create_resumable(&key.name, wire::CreateUpload { user_metadata, ..Default::default() })
                .await?;
            let id = *id.insert(upload.id());
            if let Ok(ended) = self
                .env
                .clock()
                .timeout(Duration::from_micros(self.stream.skewed(1, 500_000)), put(upload))
                .await
            {
                return ended.map(Some);
            }
            let Resumed::Open(upload) = bucket.resume(&key.name, id).await? else { return Ok(None) };
            if upload.offset() > 0 {
                self.cluster.world.probe("an upload was resumed behind its stored parts");
            }
            put(upload).await.map(Some)
        };
        match both.await {
            Ok(Some(receipt)) => {
                self.check_receipt(number, value, size, SourceBehaviour::Plain, &receipt);
                begun.end(Outcome::Acknowledged(ledger_receipt(&receipt)));
            }
            // The first put may have completed the upload, whatever the second one is told.
            Ok(None) => drop(begun),
            Err(error) => {
                self.check_put_error(&begun, &error);
                let has_no_upload = match error.code() {
                    Some(ErrorCode::UpgradeNeeded) => {
                        first_level(&self.cluster.world, &self.cluster.plan) == Level::FIRST
                    }
                    code => code == Some(ErrorCode::NoSuchUpload) && id.is_some(),
                };
                if has_no_upload {
                    self.cluster.findings.excuse(Excuse::NoUpload);
                } else {
                    self.judge_service(&begun, &outcome::of_put(&error), &error);
                }
                drop(begun);
                OptionFuture::from(id.map(|id| bucket.abort_upload(&key.name, id))).await;
            }
        }
        Service::Reached
    }

    fn put_options(&self, value: ValueId, size: u64, condition: Condition) -> PutOptions {
        let size_hint = match self.stream.below(4) {
            0 => None,
            // A salvage cannot tell a put that ends at a stripe boundary before its hint from an interrupted put.
            1 if self.cluster.plan.has(FaultClass::Salvage) => Some(self.stream.below(size + 1)),
            // A wrong hint must not cause an error.
            1 => Some(self.stream.below(size.saturating_mul(2).saturating_add(1))),
            _ => Some(size),
        };
        PutOptions {
            user_metadata: BTreeMap::from([(VALUE.to_owned(), value.0.to_string())]),
            precondition: precondition(condition),
            size_hint,
            ..PutOptions::default()
        }
    }

    fn check_receipt(
        &self,
        number: u64,
        value: ValueId,
        size: u64,
        behaviour: SourceBehaviour,
        receipt: &Receipt,
    ) {
        let key = key_name(number);
        if receipt.size != size {
            self.broken(format!("{key}: {value} has {size} bytes, its receipt says {}", receipt.size));
        }
        if let SourceBehaviour::Fails(at) = behaviour {
            self.broken(format!("{key}: {value} was acknowledged, though its source failed at byte {at}"));
        }
        if receipt.slots_missing > 0 {
            self.cluster.world.probe("a put was acknowledged with slots still to be filled");
        }
        if receipt.below_policy {
            self.cluster.world.probe("a put was acknowledged below policy");
        }
        let text = receipt.to_string();
        let tells = [text.contains("below the profile's policy"), text.contains("to be filled")];
        if tells != [receipt.below_policy, receipt.slots_missing > 0]
            || !text.contains(&receipt.tolerates.to_string())
        {
            self.broken(format!("{receipt:?} reads as {text}"));
        }
        let before = *lock(&self.workload.versions).entry(value).or_insert(receipt.version);
        if before != receipt.version {
            self.broken(format!("{key}: {value} was read as {before}, its receipt says {}", receipt.version));
        }
        self.saw(number, receipt.version, size);
    }

    /// Reports errors that the faults do not explain.
    fn check_put_error(&self, begun: &RunningOperation, error: &PutError) {
        match error {
            PutError::Invalid(_) => self.broken(format!("a well-formed put was found invalid: {error}")),
            PutError::NotDurable { .. } | PutError::PlacementChanged(_) | PutError::DeadlineExceeded(_) => {
                self.unanswered(begun, Need::Places, error);
            }
            _ => {}
        }
    }
}

fn given_up(has_begun: bool) -> &'static str {
    if has_begun { "a put was given up during its commit" } else { "a put was given up before its commit" }
}
