//! The leader collects the word of other daemons, without which time stands still and no deleted version is purged early.

use std::collections::BTreeSet;
use std::time::Duration;

use env::rpc::Target;
use env::{Clock, DaemonEnv, Expect, Lock, Monotonic, Net, Rng};
use futures_util::future::join_all;
use placement::Health;
use proto::commands::attested;
use proto::limits::{PURGE_PERCENT, UNWITNESSED_MS_MAX};
use proto::wire::command::Action;
use proto::{Failure, Identity, Level, MetaId, Statement, wire};
use state::MetaState;
use state::guards::purge::NextPurge;
use tracing::warn;

use super::service::{ServerState, failed};
use crate::leader::deletion::purge_turns::PurgeTurns;

/// The leader's rounds have time signed when the last signatures are this old, so requests need not wait for that.
pub(super) const SIGN_AFTER_MS: u64 = UNWITNESSED_MS_MAX - 60_000;
/// The pause after an attempt that has not brought cluster time up to the clocks.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// Time for a daemon to sign.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// One server's memory of signed time.
#[derive(Default)]
pub(super) struct Timekeeping {
    /// Held during an attempt. The value is the earliest time of the next attempt.
    attempt: tokio::sync::Mutex<Monotonic>,
    /// The signed time in the state, and when this server first saw it.
    seen: Lock<Option<(u64, Monotonic)>>,
}

impl<E: DaemonEnv> ServerState<E> {
    /// Signs this server's clock, and that its volume is short of space if it is.
    pub(super) fn attest(&self) -> Result<wire::WitnessReply, Failure> {
        let time_ms = self.raft.own_wall().as_millis();
        let cluster = self.local.cluster().map(|cluster| cluster.to_wire()).unwrap_or_default();
        let sign = |statement: Statement<'_>| {
            let signature = self.env.net().sign(&statement.encode(&cluster));
            signature.map(|signature| wire::Testimony { time_ms, signature: Some(signature) })
        };
        let is_full = self.full_members().contains(&self.options.id.0);
        Ok(wire::WitnessReply {
            clock: Some(sign(Statement::Clock(time_ms))?),
            full: is_full.then(|| sign(Statement::Full(time_ms))).transpose()?,
        })
    }

    /// The time since this server first saw the signed time of its state. Followers call this, too, since they may lead later.
    ///
    /// The time does not count while the clocks are behind. Locks that are set meanwhile have too early a date, so the return
    /// of the clocks has to count as a jump.
    pub(super) fn since_attested(&self) -> Duration {
        let Some(signed_ms) = self.raft.replica().live().state().witnessed_ms() else {
            return Duration::ZERO;
        };
        let is_behind = self.raft.median_wall().as_millis().saturating_add(UNWITNESSED_MS_MAX) < signed_ms;
        let (now, mut seen) = (self.env.clock().now(), self.timekeeping.seen.lock());
        seen.take_if(|(known_ms, _)| is_behind || *known_ms != signed_ms);
        now.since(seen.get_or_insert((signed_ms, now)).1)
    }

    /// On the leader: begins protection, and has time signed if the last signatures are older than `age_ms`, or the
    /// clocks have returned from the future.
    pub(super) async fn keep_time(&self, age_ms: u64) -> Result<(), Failure> {
        if !self.is_time_due(age_ms) {
            return Ok(());
        }
        let mut next_attempt = self.timekeeping.attempt.lock().await;
        if self.env.clock().now() < *next_attempt {
            return Ok(());
        }
        self.raft.linearize().await?;
        if !self.read_local(|state| state.is_protected()) {
            let mut key = vec![0; 32];
            self.env.rng().fill(&mut key);
            let grace_ms = millis(self.options.first_grace);
            let mut begin = wire::BeginProtection { grant_key: key.into(), grace_ms, ..Default::default() };
            // The operators of a cluster that is in use choose for themselves.
            if self.read_local(|state| state.has_ledgers() && state.totals().next_tenant == 0) {
                begin.set_on_full_disks(wire::OnFullDisks::RefuseWrites);
            }
            self.propose(Action::BeginProtection(begin)).await?;
        } else if self.is_time_due(age_ms) {
            let clocks =
                self.genuine(self.ask_voters().await.into_iter().map(|reply| reply.clock), Statement::Clock);
            let moves = |state: &MetaState| {
                state.majority_time(&clocks) > state.witnessed_ms() || state.returned_time(&clocks).is_some()
            };
            if self.read_local(moves) {
                let elapsed_ms = millis(self.since_attested());
                self.propose(Action::WitnessTime(wire::WitnessTime { clocks, elapsed_ms })).await?;
            }
            if self.is_time_due(age_ms) {
                *next_attempt = self.env.clock().now().after(RETRY_AFTER);
            }
        }
        Ok(())
    }

    fn is_time_due(&self, age_ms: u64) -> bool {
        let now_ms = self.raft.median_wall().as_millis();
        let is_due = |state: &MetaState| {
            state.level() >= Level::PROTECTION
                && (state.witnessed_ms().is_none_or(|signed_ms| now_ms > signed_ms.saturating_add(age_ms))
                    || state.may_go_back_to(now_ms))
        };
        self.raft.leadership().leads && is_due(self.raft.replica().live().state())
    }

    /// The command that purges deleted versions, if their grace is over or space is short.
    pub(super) async fn next_purge(
        &self,
        term: u64,
        turns: &mut PurgeTurns,
    ) -> Result<Option<wire::Purge>, Failure> {
        let (replica, wall, now) = (self.raft.replica(), self.raft.wall(), self.env.clock().now());
        let next = replica.read(|state, kv| {
            if state.purges_in_turns() {
                return Ok(turns.next(state, wall, now));
            }
            state.next_purge(kv, wall).map(|next| (next, Vec::new()))
        });
        let (next, tenants) = next.map_err(|error| failed(error.into()))?;
        let oldest = match next {
            NextPurge::None => return Ok(None),
            NextPurge::Due => return Ok(Some(wire::Purge { full: Vec::new(), tenants })),
            NextPurge::IfFull(oldest_ms) => Some(oldest_ms),
        };
        let nodes = replica.read_memory(|state| self.full_nodes(state, term));
        let answers =
            join_all(nodes.iter().map(|node| self.caller.ask(node, wire::WitnessDisks {}, ANSWER_TIMEOUT)))
                .await;
        let mut full: Vec<_> = answers.into_iter().flatten().map(|reply| reply.full).collect();
        if self.full_members().len() >= self.raft.members().len().min(2) {
            full.extend(self.ask_voters().await.into_iter().map(|reply| reply.full));
        }
        let full = self.genuine(full, Statement::Full);
        Ok(replica
            .read_memory(|state| state.proven_full_ms(&full) >= oldest)
            .then_some(wire::Purge { full, tenants }))
    }

    /// Two nodes with a disk that is short of space. One such node is enough only if there is no other node.
    pub(super) fn full_nodes(&self, state: &MetaState, term: u64) -> Vec<Target> {
        let (map, leader_state) = (state.map(), self.leader_state(term));
        let serving = || map.disks().values().filter(|disk| disk.duty == placement::AdminState::InService);
        let needed = BTreeSet::from_iter(serving().map(|disk| disk.node)).len().min(2);
        let disks = BTreeSet::from_iter(leader_state.liveness.full_disks(PURGE_PERCENT));
        let full =
            serving().filter(|disk| disks.contains(&disk.id) && map.disk_health(disk.id) != Health::Down);
        let full = BTreeSet::from_iter(full.map(|disk| disk.node));
        let nodes =
            full.iter().filter(|_| full.len() >= needed).take(needed).filter_map(|id| map.nodes().get(id));
        nodes
            .map(|node| Target {
                address: node.address.clone(),
                expect: Expect::Exactly(Identity::Node(node.id)),
            })
            .collect()
    }

    /// The members whose data is on a file system that is short of space. Small deleted objects lie there.
    fn full_members(&self) -> Vec<u64> {
        let is_full = |volume: &wire::Volume| {
            volume.available_bytes < volume.capacity_bytes / 100 * u64::from(100 - PURGE_PERCENT)
        };
        let members = self
            .raft
            .member_status()
            .into_iter()
            .filter(|status| status.volumes.first().is_some_and(is_full));
        members.filter_map(|status| Some(status.member?.id)).collect()
    }

    async fn ask_voters(&self) -> Vec<wire::WitnessReply> {
        let voters = self.raft.members().into_iter().filter(|member| member.voter);
        let answers = join_all(voters.map(async |wire::Member { id, address, .. }| {
            if id == self.options.id.0 {
                return self.attest().ok();
            }
            let target = Target { address, expect: Expect::Exactly(Identity::Meta(MetaId(id))) };
            self.caller.ask(&target, wire::Witness {}, ANSWER_TIMEOUT).await.ok()
        }));
        answers.await.into_iter().flatten().collect()
    }

    /// Leaves out forged attestations, for which followers would blame the leader.
    fn genuine(
        &self,
        testimonies: impl IntoIterator<Item = Option<wire::Testimony>>,
        statement: fn(u64) -> Statement<'static>,
    ) -> Vec<wire::Testimony> {
        let is_genuine = |testimony: &wire::Testimony| {
            let verified = self.raft.guard().verify(&attested(std::slice::from_ref(testimony), statement));
            verified.inspect_err(|error| warn!(%error, "the signed timestamp of a daemon is ignored")).is_ok()
        };
        testimonies.into_iter().flatten().filter(is_genuine).collect()
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
