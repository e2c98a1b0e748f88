//! Two tenants and their operators, who send random commands to the running cluster with certificates of all roles.
//!
//! The model judges these commands when they appear in the log. This module checks the rules that apply before the log: roles,
//! revocations, and the sender that the leader names.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use env::rpc::{CallError, Caller, Leader, Local, Target};
use env::{Env, Expect, Net};
use proto::prost::Message;
use proto::wire::change_request::Change;
use proto::wire::request::Call;
use proto::{ErrorCode, Identity, SlotIndex, Statement, StripeIndex, wire};
use simhost::{SimEnv, Stream};

use super::{Follower, NAME, action_of, changes_voters, report};
use crate::model::{Checked, Draft, Draw, Focus, GUESTS, HOLDERS, call, ensure, rights};
use crate::world::cluster::Cluster;
use crate::world::fault_class::FaultClass;
use crate::world::oracle::{self, Rows};
use crate::world::process::lock;
use crate::world::verdict::Kind;

const TIMEOUT: Duration = Duration::from_secs(3);
/// The longest pause between two commands.
const PAUSE_MS_MAX: u64 = 250;
/// The number of commands after the faults.
const CALM_COMMANDS: usize = 30;
/// Without faults, the guests' tasks end within this time, and all daemons know of a revocation.
const LIMIT: Duration = Duration::from_secs(120);

/// The senders of random commands. No fault affects their machines.
pub(crate) struct Guests {
    cluster: Arc<Cluster>,
    follower: Arc<Mutex<Follower>>,
    draws: Stream,
    focus: Focus,
    cluster_id: Vec<u8>,
    /// The certificate and the connections of each of [`HOLDERS`].
    certificates: Vec<wire::Holder>,
    callers: Vec<Caller<SimEnv>>,
    /// Held while the guests work during the faults.
    working: tokio::sync::Mutex<()>,
}

impl Guests {
    pub(super) fn start(cluster: &Arc<Cluster>, follower: Arc<Mutex<Follower>>) -> Arc<Self> {
        let connect = |holder: Identity| {
            let host = cluster.world.add_host(&holder.to_string(), holder.clone());
            (wire::Holder::new(&holder, &host.serial()), Caller::new(host.boot(), Local::new()))
        };
        let (certificates, callers) = HOLDERS.iter().flat_map(|holder| holder.parse()).map(connect).unzip();
        let draws = cluster.world.stream("guests");
        let guests = Arc::new(Self {
            cluster: cluster.clone(),
            focus: Focus::wide(&draws),
            cluster_id: oracle::latest(cluster)
                .map(|it| it.machine.cluster_id().to_vec())
                .unwrap_or_default(),
            working: tokio::sync::Mutex::default(),
            follower,
            draws,
            certificates,
            callers,
        });
        let own = guests.clone();
        cluster.world.spawn("guests", async move {
            let _working = own.working.lock().await;
            while own.cluster.plan.has(FaultClass::Guests) && !own.cluster.faults.is_calm() {
                report(&own.cluster, own.act(false).await);
                own.cluster.world.sleep(Duration::from_millis(own.draws.below(PAUSE_MS_MAX))).await;
            }
        });
        guests
    }

    /// Looks at the present state of the model. `None` while no server has a state.
    fn look<T>(&self, read: impl FnOnce(&Draw<'_>) -> T) -> Option<T> {
        let mut follower = lock(&self.follower);
        report(&self.cluster, follower.catch_up(&self.cluster, false));
        let state = &follower.replica.as_ref()?.state;
        Some(read(&Draw {
            state,
            draws: &self.draws,
            focus: &self.focus,
            times_ms: &[],
            certificates: &self.certificates,
            now_ms: state.now_ms,
            group: None,
        }))
    }

    /// Sends one command. With `is_settled`, every server knows that the log has to name the sender.
    async fn act(&self, is_settled: bool) -> Checked {
        let Some(draft) = self.look(|draw| draw.command()) else { return Ok(()) };
        // The operators who replace servers or fight an attack work alone.
        if let Call::SignChange(sign) = &draft.call
            && (changes_voters(&self.cluster) || self.cluster.plan.has(FaultClass::Ransomware))
            && wire::ChangeRequest::decode(sign.request.clone())?.change
                == Some(Change::NeedsTwoPersons(true))
        {
            return Ok(());
        }
        let (holder, action) = (&self.certificates[draft.sender], action_of(&draft.call)?);
        if let Some(id) = rights::id_of(&action).filter(|_| is_settled) {
            lock(&self.follower).senders.insert(id.clone(), (holder.clone(), draft.access_key));
        }
        let may_name_key = draft.access_key.is_empty() || holder.identity.starts_with("gateway/");
        let may_send = may_name_key && rights::may_send(&holder.identity, &draft.call);
        let is_forged = matches!(draft.call, Call::SignChange(_)) && self.draws.chance(50_000);
        match self.send(draft.clone(), is_forged).await {
            Ok(()) => {
                ensure!(may_send, "{} may not send {draft:?}", holder.identity);
                ensure!(!is_forged, "a forged signature was accepted: {draft:?}");
                self.cluster.faults.note_work(FaultClass::Guests);
            }
            Err(error) if is_settled && may_send && error.code() == Some(ErrorCode::Forbidden) => {
                // The model judges these refusals in the log.
                let is_logged = holder.identity.starts_with("writer/")
                    || matches!(draft.call, Call::SetBucket(_) | Call::RejectChange(_));
                let is_revoked = self.look(|draw| draw.state.is_revoked(holder)) != Some(false);
                ensure!(is_logged || is_revoked, "{} may send {draft:?}: {error}", holder.identity);
            }
            Err(_) => {}
        }
        Ok(())
    }

    async fn send(
        &self,
        Draft { sender, access_key, mut call }: Draft,
        is_forged: bool,
    ) -> Result<(), CallError> {
        let caller = &self.callers[sender];
        if let Call::SignChange(sign) = &mut call {
            let statement = Statement::Change(if is_forged { b"another change" } else { &sign.request });
            sign.signature = caller.env().net().sign(&statement.encode(&self.cluster_id)).ok();
        }
        let metas = self
            .cluster
            .leader()
            .map_or_else(|| self.cluster.meta_addresses(), |leader| vec![leader.address()]);
        Leader::new(caller.clone(), metas).acting_for(access_key).call(call, TIMEOUT).await.map(drop)
    }

    /// Sends some commands without faults. Then operators end everything that would keep the cluster from coming to rest.
    pub(crate) async fn leave(&self) {
        let (cluster, world, _working) = (&self.cluster, &self.cluster.world, self.working.lock().await);
        let running = oracle::rows(cluster).into_iter().filter(|rows| rows.meta.process.is_wanted());
        let is_settled =
            running.filter_map(Rows::load).all(|it| it.machine.has_ledgers() && it.machine.is_protected());
        for _ in (0..CALM_COMMANDS).filter(|_| cluster.plan.has(FaultClass::Guests)) {
            report(cluster, self.act(is_settled).await);
        }
        let deadline = world.now() + LIMIT;
        while let Some(calls) = self.look(tidying).filter(|calls| !calls.is_empty()) {
            if world.now() > deadline {
                if !cluster.plan.beyond {
                    cluster.findings.report(
                        world,
                        Kind::Liveness,
                        NAME,
                        format!("operators order in vain: {calls:?}"),
                    );
                }
                return;
            }
            for (sender, call) in [0, 1].into_iter().cycle().zip(calls) {
                // The next look shows whether the command is still needed.
                drop(self.send(Draft { sender, access_key: "", call }, false).await);
            }
            world.sleep(Duration::from_millis(PAUSE_MS_MAX)).await;
        }
    }

    /// Ends the model's reading of the log.
    pub(crate) fn end(&self) {
        lock(&self.follower).is_over = true;
    }

    /// All daemons refuse revoked certificates, also on open connections, and nodes serve a tenant only its own shards.
    pub(crate) async fn check_access(&self) {
        let (cluster, deadline) = (&self.cluster, self.cluster.world.now() + LIMIT);
        for (holder, caller) in self.certificates.iter().zip(&self.callers).filter(|_| !cluster.plan.beyond) {
            for (target, call) in self.forbidden_calls(holder) {
                while caller.call(&target, call.clone(), Vec::new(), TIMEOUT).await.is_ok() {
                    if cluster.world.now() > deadline {
                        return report(
                            cluster,
                            Err(format!("{} serves {call:?} to {holder:?}", target.address).into()),
                        );
                    }
                    cluster.world.sleep(TIMEOUT).await;
                }
            }
        }
    }

    fn forbidden_calls(&self, holder: &wire::Holder) -> Vec<(Target, Call)> {
        let (mut calls, is_revoked) =
            (Vec::new(), self.look(|draw| draw.state.is_revoked(holder)) == Some(true));
        for meta in self.cluster.metas().iter().filter(|meta| is_revoked && meta.process.is_wanted()) {
            self.cluster.world.probe("a revoked certificate was tried");
            calls.push((
                Target { address: meta.address(), expect: Expect::Exactly(Identity::Meta(meta.id)) },
                call!(ClusterInfo {}),
            ));
        }
        if is_revoked || GUESTS.iter().any(|guest| holder.identity.ends_with(guest)) {
            calls.extend(self.foreign_read());
        }
        calls
    }

    /// The read of a shard. The guests have none of their own.
    fn foreign_read(&self) -> Option<(Target, Call)> {
        let latest = oracle::latest(&self.cluster)?;
        let (map, extent) = (latest.machine.map(), self.draws.pick(&latest.committed())?.clone());
        let disk = map.disks().get(&extent.group.slots.first()?.disk)?;
        let target = Target {
            address: map.nodes().get(&disk.node)?.address.clone(),
            expect: Expect::Exactly(Identity::Node(disk.node)),
        };
        let shard = wire::ShardName::from(oracle::shard_name(
            extent.group.id,
            extent.id,
            StripeIndex(0),
            SlotIndex(0),
        ));
        Some((target, call!(ReadShard { shard, disk: disk.id.0, blocks: 1_u32 })))
    }
}

/// The commands that end the two-person rule, and the guests' limits, freezes, tasks and expiry rules.
fn tidying(draw: &Draw<'_>) -> Vec<Call> {
    let (state, mut calls) = (draw.state, Vec::new());
    if state.safeguards().needs_two_persons {
        let request = wire::ChangeRequest { id: draw.id(), change: Some(Change::NeedsTwoPersons(false)) };
        // An operator can have only a few requests that wait.
        let waiting = state.requests.values().filter(|it| it.done_index == 0 && !it.is_rejected);
        calls.extend(waiting.map(|it| call!(RejectChange { number: it.number })));
        calls.extend(vec![call!(SignChange { request: request.encode_to_vec() }); 2]);
    }
    for tenant in GUESTS {
        if state.watches.get(tenant).is_some_and(|watch| watch.limit.is_some() || watch.frozen_ms.is_some()) {
            calls.push(call!(SetLossRules {
                tenant,
                command_id: draw.id(),
                limit: wire::LossLimit::default()
            }));
            calls.push(call!(Thaw { tenant, command_id: draw.id() }));
        }
        for task in state.tasks.values().filter(|task| task.tenant == tenant) {
            calls.push(call!(SetTask {
                id: task.id,
                command_id: draw.id(),
                state: wire::TaskState::Running
            }));
        }
        for row in state
            .buckets_of(tenant)
            .filter(|row| state.settings.get(&row.id).is_some_and(|it| !it.expiry.is_empty()))
        {
            calls.push(call!(SetBucket {
                tenant,
                bucket: &row.name,
                command_id: draw.id(),
                expiry: wire::ExpiryRules::default()
            }));
        }
    }
    calls
}
