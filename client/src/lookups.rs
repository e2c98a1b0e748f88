//! Concurrent lookups of a gateway share one call to the metadata service.
//!
//! The shared call is only a shortcut. A lookup that it does not answer is sent alone, and gets its own retries and errors.

use std::sync::Arc;
use std::time::Duration;

use env::rpc::{CallError, Leader};
use env::{Clock, Env, Lock, Monotonic, Rounds};
use proto::limits::LOOKUPS_MAX;
use proto::{ErrorCode, Failure, wire};

/// The time limit of a shared call.
const TIMEOUT: Duration = Duration::from_secs(3);
/// After a shared call was refused, as by a server of an older version, lookups are sent alone for this time.
const PAUSE: Duration = Duration::from_secs(60);

/// The result of one lookup, if the shared call has one.
type Found = Option<Result<wire::GetObjectReply, CallError>>;

/// The lookups of all access keys of a gateway.
pub(crate) struct Lookups<E: Env> {
    leader: Leader<E>,
    rounds: Rounds<wire::GetObject, Found>,
    paused_until: Lock<Monotonic>,
}

impl<E: Env> Lookups<E> {
    pub(crate) fn new(leader: Leader<E>) -> Arc<Self> {
        Arc::new(Self { leader, rounds: Rounds::new("look-up", LOOKUPS_MAX), paused_until: Lock::default() })
    }

    /// Looks an object up within `timeout`. Dropping the future disturbs no other lookup.
    pub(crate) async fn ask(
        self: &Arc<Self>,
        get: wire::GetObject,
        timeout: Duration,
    ) -> Result<wire::GetObjectReply, CallError> {
        let env = self.leader.caller().env();
        let began = env.clock().now();
        let is_shared = timeout >= 2 * TIMEOUT && began >= *self.paused_until.lock();
        if is_shared && let Some(Some(found)) = self.rounds.join(env, get.clone(), self, Self::round).await {
            return found;
        }
        let found = self.leader.ask(get, began.after(timeout).since(env.clock().now())).await;
        found.map_err(|error| match error {
            // The shared call may have taken all of the time.
            CallError::TimedOut { address, call, .. } => {
                CallError::TimedOut { address, call, after: timeout }
            }
            error => error,
        })
    }

    async fn round(self: Arc<Self>, gets: Vec<wire::GetObject>) -> Vec<Found> {
        let count = gets.len();
        let found = |wire::Lookup { found, missing }| {
            found.map(Ok).or_else(|| Some(Err(Failure::new(ErrorCode::NoSuchObject, missing?).into())))
        };
        match self.leader.ask(wire::GetObjects { gets }, TIMEOUT).await {
            Ok(reply) => reply.lookups.into_iter().map(found).collect(),
            Err(error) => {
                tracing::debug!(%error, count, "lookups are repeated alone");
                if error.code() == Some(ErrorCode::InvalidRequest) {
                    *self.paused_until.lock() = self.leader.caller().env().clock().now().after(PAUSE);
                }
                Vec::new()
            }
        }
    }
}
