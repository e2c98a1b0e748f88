//! The owner of a hidden upload.
//!
//! The parts of a hidden upload take space and count for quotas, but are useless once their put has ended. So a put that fails or
//! is dropped aborts its upload. A process that crashes cannot do that, so the leader aborts uploads that have been silent for
//! hours. A running put prevents this with signs of life.

use std::sync::Arc;
use std::time::Duration;

use env::{Clock, Env, Spawn, Task};
use proto::limits::{PARTS_MAX, SILENT_PUT_MS};
use proto::{ErrorCode, wire};

use crate::session::Session;

/// The time for an abort. If it fails, the leader aborts the upload when it has been silent for hours.
const ABORT_TIMEOUT: Duration = Duration::from_secs(10);
/// The time between two attempts to abort the upload of a frozen tenant.
const FROZEN_ABORT_EVERY: Duration = Duration::from_secs(30);
/// The time between two signs of life. A source may be so slow that it gives no stripe for hours.
const SIGN_OF_LIFE_EVERY: Duration = Duration::from_mins(30);

const _: () = assert!(4 * SIGN_OF_LIFE_EVERY.as_millis() < SILENT_PUT_MS as u128);

/// Owns the upload of a slow put: it keeps the upload alive, and aborts it when it is dropped.
pub(super) struct Owner<E: Env> {
    session: Arc<Session<E>>,
    /// `None` once the upload is completed.
    abort: Option<wire::AbortUpload>,
    signs_of_life: <E::Spawn as Spawn>::Task,
}

impl<E: Env> Owner<E> {
    pub(super) fn new(session: &Arc<Session<E>>, create: &wire::CreateUpload) -> Self {
        let wire::CreateUpload { tenant, bucket, key, command_id: upload, .. } = create.clone();
        let abort = wire::AbortUpload { tenant, bucket, key, upload, ..Default::default() };
        // A sign of life is a listing that begins after the last possible part, so its reply has no parts.
        let sign = wire::ListParts {
            tenant: abort.tenant.clone(),
            bucket: abort.bucket.clone(),
            key: abort.key.clone(),
            upload: abort.upload.clone(),
            after: PARTS_MAX,
            limit: 1,
            is_sign_of_life: true,
        };
        let sender = session.clone();
        let signs_of_life = session.env.spawn().spawn("sign of life", async move {
            loop {
                sender.env.clock().sleep(SIGN_OF_LIFE_EVERY).await;
                if let Err(error) = sender.ask(sign.clone()).await {
                    tracing::debug!(%error, "the upload of a put has missed a sign of life");
                }
            }
        });
        Self { session: session.clone(), abort: Some(abort), signs_of_life }
    }

    /// Notes that the upload has become an object, so that no abort is sent.
    pub(super) fn note_completed(&mut self) {
        self.abort = None;
    }
}

impl<E: Env> Drop for Owner<E> {
    fn drop(&mut self) {
        self.signs_of_life.abort();
        let Some(abort) = self.abort.take() else { return };
        let session = self.session.clone();
        // A program that ends waits until these receivers are dropped.
        let under_way = session.aborts.subscribe();
        self.session.env.spawn().spawn("abort", async move {
            let clock = session.env.clock();
            let mut is_frozen = is_refused_by_freeze(&session, &abort).await;
            // A program that ends does not wait for a thaw.
            drop(under_way);
            // The put will be repeated after the thaw, and the old parts would then still count for its quota.
            let give_up_at = clock.now().after(Duration::from_millis(SILENT_PUT_MS));
            while is_frozen && clock.now() < give_up_at {
                clock.sleep(FROZEN_ABORT_EVERY).await;
                is_frozen = is_refused_by_freeze(&session, &abort).await;
            }
        });
    }
}

/// Sends an abort, and returns true if a freeze of the tenant refuses it. Any other failure leaves the upload to the leader.
async fn is_refused_by_freeze<E: Env>(session: &Session<E>, abort: &wire::AbortUpload) -> bool {
    let call = wire::AbortUpload { command_id: session.command_id().to_wire(), ..abort.clone() };
    let Err(error) = session.ask_within(call, ABORT_TIMEOUT).await else { return false };
    tracing::debug!(%error, "the upload of a put was not aborted");
    error.code() == Some(ErrorCode::Locked)
}
