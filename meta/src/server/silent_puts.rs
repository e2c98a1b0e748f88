//! The leader aborts the hidden uploads of slow puts whose process has gone.
//!
//! A running put commits parts, or sends a sign of life every half hour. The signs are not in the log, so a new leader listens for
//! the whole time before it aborts anything. It does so by its monotonic clock, which no jump of the wall clock moves.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use env::{Clock, DaemonEnv, Lock, Monotonic, Rng};
use proto::limits::SILENT_PUT_MS;
use proto::wire::command::Action;
use proto::wire::outcome::Outcome;
use proto::{CommandId, Failure, Timestamp, wire};
use state::features::silent_puts;
use state::versions::uploads;
use tracing::{debug, info};

use super::changes::Sender;
use super::service::{ServerState, Service, failed};

const SILENCE: Duration = Duration::from_millis(SILENT_PUT_MS);
const SEARCH_EVERY: Duration = Duration::from_mins(10);

/// The time of the last sign of life of each open upload that has sent one.
#[derive(Default)]
pub(super) struct SignsOfLife(Lock<BTreeMap<Bytes, Monotonic>>);

/// Runs until the service stops.
pub(super) async fn run<E: DaemonEnv>(service: Service<E>) {
    // The term in which this server leads, and the time since which it is known to.
    let mut listening: Option<(u64, Monotonic)> = None;
    while let Some(shared) = service.shared() {
        let (clock, leadership) = (shared.env.clock().clone(), shared.raft.leadership());
        let now = clock.now();
        shared.signs_of_life.0.lock().retain(|_, heard| now.since(*heard) < SILENCE);
        listening = listening.filter(|(term, _)| *term == leadership.term);
        if !leadership.leads || !shared.raft.is_followed() {
            listening = None;
        } else if now.since(listening.get_or_insert((leadership.term, now)).1) >= SILENCE
            && let Err(failure) = abort_silent_puts(&shared).await
        {
            debug!(%failure, "the search for silent puts was broken off");
        }
        // The state is not held during the pause, so that a stopping server need not wait.
        drop(shared);
        clock.sleep(SEARCH_EVERY).await;
    }
}

async fn abort_silent_puts<E: DaemonEnv>(shared: &ServerState<E>) -> Result<(), Failure> {
    let mut next_after = Some(Bytes::new());
    while let Some(after) = next_after {
        let now = Timestamp::from_millis(shared.cluster_time_ms());
        let found = shared.read_at_low_priority(|state, kv| silent_puts::search(state, kv, &after, now));
        let found = found.map_err(|error| failed(error.into()))?;
        for abort in found.aborts {
            let is_alive = shared.signs_of_life.0.lock().contains_key(&abort.upload);
            if !is_alive && !shared.read_local(|state| state.is_frozen(&abort.tenant)) {
                abort_upload(shared, abort).await;
            }
        }
        next_after = found.next_after;
        env::yield_now().await;
    }
    Ok(())
}

/// An abort that is refused keeps no other upload, and is tried again in the next search.
async fn abort_upload<E: DaemonEnv>(shared: &ServerState<E>, mut abort: wire::AbortUpload) {
    let now = Timestamp::from_millis(shared.cluster_time_ms());
    abort.command_id = CommandId::new(now, shared.env.rng().u128()).to_wire();
    let (tenant, bucket) = (&abort.tenant, &abort.bucket);
    loop {
        match shared.propose(Action::AbortUpload(abort.clone())).await {
            // A long upload is aborted in steps.
            Ok(Outcome::Done(false)) => {}
            Ok(_) => {
                return info!(
                    tenant,
                    bucket, "the upload of a put that has been silent for hours is aborted"
                );
            }
            Err(failure) => {
                return debug!(tenant, bucket, %failure, "the upload of a silent put was not aborted");
            }
        }
    }
}

impl<E: DaemonEnv> ServerState<E> {
    /// Lists the parts of an upload, and notes a sign of life if the upload is open.
    pub(super) async fn list_parts(
        &self,
        list: &wire::ListParts,
        sender: &Sender,
    ) -> Result<wire::ListPartsReply, Failure> {
        let reply = self.scan_in_turn(sender, |state, kv| uploads::list_parts(state, kv, list)).await?;
        if list.is_sign_of_life {
            // The id is copied, so that the whole request does not stay in memory.
            self.signs_of_life.0.lock().insert(Bytes::copy_from_slice(&list.upload), self.env.clock().now());
        }
        Ok(reply)
    }
}
