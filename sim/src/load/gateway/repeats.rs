//! Requests that arrive twice, as they do when a client retries and a proxy still delivers the first attempt.

use std::time::Duration;

use bytes::Bytes;
use env::{Clock, Env};
use futures_util::future::join;
use s3::complete::ListedPart;
use s3::digest::ExpectedBody;
use s3::put::{Condition, PutResult};
use s3::uploads::UploadRef;
use s3::{Code, RequestContext};
use simhost::SimEnv;

use super::worker::{Worker, own_key};
use crate::world::process::lock;

/// The number and the ETag of each part that a completion names.
pub(super) type Listed = Vec<(u32, String)>;

/// An upload that was completed.
#[derive(Clone)]
pub(super) struct Completed {
    pub(super) bucket: String,
    pub(super) key: String,
    pub(super) upload: String,
    pub(super) needs_key: bool,
    pub(super) listed: Listed,
    pub(super) done: PutResult,
}

/// A part that is sent once more, with the same bytes.
pub(super) struct Resent {
    pub(super) number: u32,
    pub(super) bytes: Bytes,
    /// The time that the put of a part has taken.
    pub(super) took: Duration,
}

async fn complete(
    work: &RequestContext<SimEnv>,
    named: UploadRef<'_>,
    listed: &Listed,
) -> Result<PutResult, s3::Error> {
    let part = |(number, etag): &(u32, String)| ListedPart {
        number: *number,
        etag: etag.clone(),
        ..Default::default()
    };
    let listed: Vec<ListedPart> = listed.iter().map(part).collect();
    work.complete_upload(named, &listed, Condition::None, Default::default()).await
}

impl Worker {
    /// Completes an upload while one of its parts arrives again. The completion may arrive twice, too.
    pub(super) async fn complete_among_repeats(
        &self,
        work: &RequestContext<SimEnv>,
        named: UploadRef<'_>,
        listed: &Listed,
        Resent { number, bytes, took }: Resent,
    ) -> Result<PutResult, s3::Error> {
        let (draws, clock) = (&self.draws, self.env.clock());
        let within = || took * u32::try_from(draws.below(1_200)).unwrap_or_default() / 1_000;
        // The sender of the part may go away while its commit is under way.
        let patience = if draws.chance(200_000) { within() } else { Duration::from_secs(60) };
        let announced = ExpectedBody { size: Some(bytes.len() as u64), ..Default::default() };
        let part = clock.timeout(patience, Box::pin(work.put_part(named, number, bytes, announced)));
        let after = async |delay| {
            clock.sleep(delay).await;
            complete(work, named, listed).await
        };
        let (first, second) = (within(), draws.chance(300_000).then(within));
        let completions = async {
            let Some(second) = second else { return after(first).await };
            let (one, other) = join(after(first), after(second)).await;
            self.one_result(named, one, other)
        };
        let (part, completed) = join(part, completions).await;
        if let (Ok(Ok(part)), Ok(done)) = (&part, &completed) {
            self.cluster.world.probe("a part came again during its completion");
            // The part was accepted, so it was committed before the completion, and the object has its bytes.
            let place = listed.iter().position(|(listed, _)| *listed == number).unwrap_or_default();
            let (sent, stored) = (salt(part, 0), salt(done, place));
            if sent != stored {
                let UploadRef { bucket, key, .. } = named;
                self.judge(Err(format!(
                    "{bucket}/{key}: part {number} has the salt {sent:?}, the object {stored:?}"
                )));
            }
        }
        completed
    }

    /// The result of a completion that was sent twice.
    fn one_result(
        &self,
        named: UploadRef<'_>,
        one: Result<PutResult, s3::Error>,
        other: Result<PutResult, s3::Error>,
    ) -> Result<PutResult, s3::Error> {
        match (one, other) {
            (Ok(one), Ok(other)) => {
                self.compare_answers(named.key, &one, &other);
                Ok(one)
            }
            (Ok(done), Err(refusal)) | (Err(refusal), Ok(done)) => {
                let is_excused =
                    matches!(refusal.code, Code::InternalError | Code::SlowDown | Code::QuotaExceeded);
                if is_excused { Ok(done) } else { Err(refusal) }
            }
            (Err(one), Err(other)) => Err(if one.code == Code::QuotaExceeded { other } else { one }),
        }
    }

    /// Repeats the last completion. It must have no effect, although its key may have another object by now.
    pub(super) async fn complete_late(&self, work: &RequestContext<SimEnv>) {
        let Some(earlier) = lock(&self.state.completed).clone() else { return };
        let Completed { bucket, key, upload, needs_key, listed, done } = &earlier;
        let customer_key = own_key().filter(|_| *needs_key);
        let named = UploadRef { bucket, key, upload, customer_key: customer_key.as_ref() };
        if let Ok(again) = complete(work, named, listed).await {
            self.compare_answers(key, done, &again);
        }
    }

    fn compare_answers(&self, key: &str, one: &PutResult, other: &PutResult) {
        self.cluster.world.probe("a completion came again");
        if (&one.etag, &one.version, one.modified) != (&other.etag, &other.version, other.modified) {
            self.judge(Err(format!("{key}: one upload was completed as {one:?} and as {other:?}")));
        }
    }
}

fn salt(done: &PutResult, place: usize) -> Option<u64> {
    done.facts.encryption.as_ref()?.salts.get(place).copied()
}
