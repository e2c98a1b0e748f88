//! A follower's checks of its leader. Raft itself believes every message.
//!
//! A follower stores no entry with a forged signature, no change of voters without approval, and no snapshot that commands could
//! not have led to. After such a message it raises an alarm, and ignores the sender for a while, so that the other servers can
//! elect a leader. A server that has never been a voter has nothing to defend, and believes its leader.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use env::{Clock, DaemonEnv, Kvs, Lock, Monotonic, Net, Rng};
use openraft::EntryPayload;
use proto::commands::Signed;
use proto::prost::Message;
use proto::{ErrorCode, Failure, Identity, InvalidInput, MetaId, wire};
use state::checks::snapshot::Comparison;
use state::{Error, MetaState};

use super::level::may_follow;
use super::outline::count_object_commands;
use super::replica::{Live, Replica, voters_of};
use super::root::RaftStore;
use super::types::{Entry, LogId, Membership, SnapshotMeta};
use crate::raft::snapshot::spares::Spare;

/// How long a server is ignored after a lie.
const IGNORED_FOR: Duration = Duration::from_secs(60);
/// The pause after each page of a snapshot's check, in which other tasks run.
const PAGE_PAUSE: Duration = Duration::from_micros(100);
/// No cluster reaches this version. At the end of the numbers, all new versions would be equal.
const VERSION_MAX: u64 = 1 << 62;

type KvOf<E> = <<E as DaemonEnv>::Kvs as Kvs>::Kv;

/// Checks the messages of other servers.
pub(crate) struct Guard<E: DaemonEnv> {
    env: E,
    id: MetaId,
    root: RaftStore<KvOf<E>>,
    replica: Replica<KvOf<E>>,
    was_voter: AtomicBool,
    ignored_until: Lock<BTreeMap<u64, Monotonic>>,
}

impl<E: DaemonEnv> Guard<E> {
    pub(crate) fn new(env: E, id: MetaId, root: RaftStore<KvOf<E>>, replica: Replica<KvOf<E>>) -> Self {
        Self { env, id, root, replica, was_voter: AtomicBool::new(false), ignored_until: Lock::default() }
    }

    /// Checks that a server speaks in its own name, and has not lied lately.
    pub(crate) fn check_sender(&self, peer: &Identity, vote: Option<wire::Vote>) -> Result<(), Failure> {
        let Some(wire::Vote { leader, .. }) = vote else { return Ok(()) };
        let problem = if *peer != Identity::Meta(MetaId(leader)) {
            "speaks in the name of another server"
        } else if self.ignored_until.lock().get(&leader).is_some_and(|until| self.env.clock().now() < *until)
        {
            "has raised an alarm here, and is ignored"
        } else {
            return Ok(());
        };
        Err(Failure::new(ErrorCode::Forbidden, format!("{peer} {problem}")))
    }

    /// Verifies signatures under statements about this cluster.
    pub(crate) fn verify(&self, signed: &[Signed<'_>]) -> Result<(), InvalidInput> {
        signed.iter().try_for_each(|(statement, signature)| {
            let cluster = self.root.local().cluster().map(|cluster| cluster.to_wire()).unwrap_or_default();
            self.env.net().verify(&statement.encode(&cluster), signature)
        })
    }

    /// The number of entries that may be stored now. A change of voters waits while its approval may be among the entries that
    /// are not applied yet.
    pub(crate) fn admit(&self, leader: u64, entries: &[Entry]) -> Result<usize, Failure> {
        if !self.defends()? {
            return Ok(entries.len());
        }
        for (place, Entry { log_id, payload }) in entries.iter().enumerate() {
            let lie = |problem: &dyn Display| self.alarm(leader, &format!("entry {}", log_id.index), problem);
            match payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(proposal) if count_object_commands(&proposal.0).is_some() => {}
                EntryPayload::Normal(proposal) => {
                    let wire::Command { action, following, .. } =
                        Message::decode(proposal.0.clone()).unwrap_or_default();
                    if following.iter().any(|command| command.action.is_some() && !may_follow(command)) {
                        return Err(lie(&"it hides a command that needs an entry of its own"));
                    }
                    action
                        .iter()
                        .try_for_each(|action| self.verify(&action.signatures()))
                        .map_err(|error| lie(&error))?;
                }
                EntryPayload::Membership(membership) => {
                    let live = self.replica.live();
                    let next = live.meta().last_log_id.map_or(0, |applied| applied.index + 1);
                    if log_id.index >= next && !is_approved(&live, membership) {
                        return if log_id.index == next {
                            Err(lie(&"it changes the voters without approval"))
                        } else {
                            Ok(place)
                        };
                    }
                }
            }
        }
        Ok(entries.len())
    }

    /// Checks a snapshot that has arrived.
    pub(crate) async fn admit_snapshot(
        &self,
        leader: u64,
        meta: &SnapshotMeta,
        spare: &Spare<E::Kvs>,
    ) -> Result<(), Failure> {
        let (own, kv, applied) = {
            let live = self.replica.live();
            (live.state().clone(), live.kv.clone(), live.meta().last_log_id)
        };
        // openraft ignores a snapshot that is not newer than the state.
        if !self.defends()? || !own.is_protected() || meta.last_log_id <= applied {
            return Ok(());
        }
        let new = Live::load(spare.kv().clone(), spare.number(), self.root.knows()).map_err(unreadable)?;
        let comparing = async {
            let is_later = meta.last_log_id.map(|id| id.index) > applied.map(|id| id.index);
            if !is_later
                || new.meta() != meta
                || new.state().protection().voters != voters_of(&meta.last_membership)
            {
                return Err(InvalidInput::new("it is not the announced one").into());
            }
            if !(last_version(&own, applied)..VERSION_MAX)
                .contains(&last_version(new.state(), meta.last_log_id))
            {
                return Err(InvalidInput::new("it would repeat version numbers").into());
            }
            let mut comparison = Comparison::new(&own, new.state(), self.env.rng().u128())?;
            self.verify(&comparison.signed())?;
            while comparison.step(&*kv, &*new.kv)? {
                self.verify(&comparison.signed_in_step())?;
                self.env.clock().sleep(PAGE_PAUSE).await;
            }
            Ok(())
        };
        let result = comparing.await;
        let _settled = self.replica.settle();
        if self.replica.live().meta().last_log_id != applied {
            return Err(Failure::new(
                ErrorCode::Unavailable,
                "the state has changed during the check of the snapshot",
            ));
        }
        result.map_err(|error| match error {
            Error::Refused(failure) => self.alarm(leader, "a snapshot", &failure.message),
            Error::Storage(error) => unreadable(error),
        })
    }

    /// Whether this server has ever been a voter.
    pub(crate) fn defends(&self) -> Result<bool, Failure> {
        if !self.was_voter.load(Ordering::Relaxed) {
            let is_voter = self.replica.live().meta().last_membership.voter_ids().any(|id| id == self.id.0);
            self.was_voter.fetch_or(self.root.was_voter(is_voter).map_err(unreadable)?, Ordering::Relaxed);
        }
        Ok(self.was_voter.load(Ordering::Relaxed))
    }

    fn alarm(&self, leader: u64, message: &str, problem: &dyn Display) -> Failure {
        let text = format!("has refused {message} from meta/{leader}: {problem}");
        tracing::error!(
            leader,
            alarm = text,
            "another metadata server may be compromised: \
             follow docs/operators/emergencies/metadata-server-is-compromised.md"
        );
        self.ignored_until.lock().insert(leader, self.env.clock().now().after(IGNORED_FOR));
        self.root.local().tally().raise_alarm(text.clone());
        Failure::new(ErrorCode::Forbidden, format!("meta/{} {text}", self.id))
    }
}

/// No version of the state has a higher number.
fn last_version(state: &MetaState, applied: Option<LogId>) -> u64 {
    applied.map_or(0, |id| id.index).saturating_add(state.totals().version_base)
}

fn is_approved<K: env::Kv>(live: &Live<K>, membership: &Membership) -> bool {
    let (state, before, after) =
        (live.state(), live.meta().last_membership.get_joint_config(), membership.get_joint_config());
    let follows = |after| before.iter().any(|before| state.approves_voters(before, after));
    !state.safeguards().needs_two_persons || !after.is_empty() && after.iter().all(follows)
}

fn unreadable(error: impl Display) -> Failure {
    Failure::new(ErrorCode::Internal, format!("a store cannot be read: {error}"))
}
