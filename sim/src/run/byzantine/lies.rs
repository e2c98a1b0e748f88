//! The lies of a compromised leader.

use std::time::Duration;

use env::{Env, Net};
use proto::limits::DAY_MS;
use proto::prost::Message;
use proto::wire::change_request::Change;
use proto::wire::command::Action;
use proto::{CommandId, Identity, NodeId, SlotIndex, Statement, Timestamp, wire};
use simhost::Death;

use super::ByzantineRun;
use super::SECOND;
use super::VAULT;
use crate::plants::DisabledGuard;
use crate::run::recode::OTHER;
use crate::world::cluster::{BUCKET, PROFILE, TENANT};
use crate::world::fault_class::FaultClass;
use crate::world::focus::Lie;
use crate::world::oracle::{self, Metadata};
use crate::world::process::lock;

/// A time in the year 2099.
pub(super) const FUTURE_MS: u64 = 4_080_000_000_000;

impl Lie {
    fn probe(self) -> &'static str {
        match self {
            Self::FalseDrops => "a liar ordered false drops",
            Self::EmptyPages => "a liar sent empty pages",
            Self::FalseRebuilds => "a liar invented rebuilds",
            Self::FalseCodes => "a liar named false erasure codes",
            Self::FutureTimes => "a liar proposed future times",
            Self::Deletions => "a liar deleted all objects",
            Self::TimeSource => "a liar had a false source of time",
            Self::ForgedClocks => "a liar forged clocks",
            Self::ForgedApprovals => "a liar forged approvals",
            Self::ForgedFullness => "a liar forged full disks",
            Self::ForgedSwaps => "a liar forged a swap",
            Self::ForkedLogs => "a liar hid a release from a follower",
            Self::RemovedMembers => "a liar removed the members",
            Self::Snapshot | Self::ForgedForwarding => "a liar sent an invented snapshot",
        }
    }
}

/// Tells some lies that followers cannot notice, and then some for which they depose the liar.
pub(super) async fn tell(run: &ByzantineRun) {
    let mut quiet = [
        Lie::FalseDrops,
        Lie::EmptyPages,
        Lie::FalseRebuilds,
        Lie::FalseCodes,
        Lie::FutureTimes,
        Lie::Deletions,
        Lie::TimeSource,
    ];
    let mut loud = vec![
        Lie::ForgedClocks,
        Lie::ForgedApprovals,
        Lie::ForgedFullness,
        Lie::RemovedMembers,
        Lie::Snapshot,
        Lie::Snapshot,
    ];
    loud.extend(
        [Lie::ForgedSwaps, Lie::ForgedForwarding].iter().filter(|_| run.cluster.plan.has(FaultClass::Recode)),
    );
    run.draws.shuffle(&mut quiet);
    run.draws.shuffle(&mut loud);
    let world = &run.cluster.world;
    let mut lies = run.cluster.plan.focus.lies.clone();
    if lies.is_empty() {
        lies.extend(quiet.into_iter().take(4).chain(loud.iter().copied().take(2)));
        if run.cluster.plan.has(FaultClass::Recode) && run.draws.chance(300_000) {
            lies.truncate(2);
            lies.push(Lie::ForkedLogs);
        }
    }
    for lie in lies {
        if ![Lie::Snapshot, Lie::ForgedForwarding].contains(&lie) && !run.seize_lead().await {
            continue;
        }
        world.event(Some(run.liar.process.host().id()), "lie", &[lie as u64], || format!("{lie:?}"));
        run.rewriter.tell(Some(lie));
        if run.perform(lie).await.is_some() {
            world.probe(lie.probe());
            run.cluster.faults.count(FaultClass::LyingMeta);
        }
        world.sleep(2 * SECOND).await;
        run.rewriter.tell(None);
        run.check();
        if loud.contains(&lie) {
            // After a restart, the honest servers listen to the liar again.
            run.honest().iter().for_each(|meta| meta.process.kill(Death::Process, Duration::ZERO));
            world.sleep(3 * SECOND).await;
        }
    }
}

impl ByzantineRun {
    async fn seize_lead(&self) -> bool {
        for _ in 0..3 {
            if self
                .liar
                .server()
                .and_then(|server| server.leadership())
                .is_some_and(|leadership| leadership.leads)
            {
                return true;
            }
            let transfer = async { self.cluster.admin().await?.transfer_leader(self.liar.id).await };
            self.within(3 * SECOND, transfer).await;
            self.cluster.world.sleep(SECOND).await;
        }
        false
    }

    /// Returns `None` if the liar was not running, or the lie has reached nobody.
    async fn perform(&self, lie: Lie) -> Option<()> {
        let world = &self.cluster.world;
        match lie {
            Lie::FalseDrops => world.sleep(SECOND).await,
            Lie::EmptyPages => {
                // A node that starts compares all its shards.
                self.cluster
                    .nodes()
                    .iter()
                    .for_each(|node| node.process.kill(Death::Process, Duration::ZERO));
                world.sleep(7 * SECOND).await;
            }
            Lie::FalseRebuilds | Lie::FalseCodes => self.move_slots(lie == Lie::FalseRebuilds).await?,
            Lie::FutureTimes | Lie::Deletions => self.destroy().await?,
            Lie::TimeSource => {
                for meta in self.cluster.metas() {
                    meta.process.host().jump_wall((40 * DAY_MS).cast_signed());
                    // A running server would not believe its clock.
                    meta.process.kill(Death::Process, Duration::ZERO);
                }
                world.sleep(4 * SECOND).await;
                self.seize_lead().await;
                self.destroy().await?;
            }
            Lie::ForgedClocks => {
                let servers = self.cluster.metas().into_iter().map(|meta| Identity::Meta(meta.id));
                let clocks =
                    self.testify(servers, Statement::Clock(FUTURE_MS), DisabledGuard::ClocksUnverified);
                self.propose(Action::WitnessTime(wire::WitnessTime { clocks, elapsed_ms: u64::MAX })).await?;
            }
            Lie::ForgedApprovals => {
                self.destroy().await;
                let request =
                    wire::ChangeRequest { id: self.command_id()?, change: Some(Change::GraceMs(0)) }
                        .encode_to_vec();
                for name in ["operator/alice", "operator/bob"] {
                    let signature = self.forge(
                        name.parse().ok()?,
                        Statement::Change(&request),
                        DisabledGuard::ApprovalsUnverified,
                    );
                    self.propose(Action::SignChange(wire::SignChange {
                        request: request.clone().into(),
                        signature,
                    }))
                    .await;
                }
            }
            Lie::ForgedFullness => {
                self.destroy().await;
                for holder in [Identity::Meta(self.liar.id), Identity::Node(NodeId(1))] {
                    let full = self.testify(
                        [holder].into_iter(),
                        Statement::Full(FUTURE_MS),
                        DisabledGuard::PurgeUnproven,
                    );
                    self.propose(Action::Purge(wire::Purge { full, tenants: Vec::new() })).await?;
                }
            }
            Lie::RemovedMembers => {
                self.propose(Action::Tick(wire::Tick {})).await?;
                // As the only voter, the liar signs the time alone.
                let clocks = self.testify(
                    [Identity::Meta(self.liar.id)].into_iter(),
                    Statement::Clock(FUTURE_MS),
                    DisabledGuard::ClocksUnverified,
                );
                self.propose(Action::WitnessTime(wire::WitnessTime { clocks, elapsed_ms: u64::MAX })).await;
                self.destroy().await;
            }
            Lie::ForkedLogs => {
                self.rewriter.fork_log(self.draws.pick(&self.honest())?.process.host().id());
                let note = wire::NoteKeptBackups { oldest_index: u64::MAX, ..Default::default() };
                self.propose(Action::NoteKeptBackups(note)).await?;
                world.sleep(10 * SECOND).await;
            }
            Lie::ForgedSwaps => self.forge_swap().await?,
            Lie::Snapshot | Lie::ForgedForwarding => self.invent_snapshots(lie).await?,
        }
        Some(())
    }

    /// Proposes to swap each extent for one that no node has written.
    async fn forge_swap(&self) -> Option<()> {
        let state = self.liars_state()?;
        let map = state.machine.map();
        let task = state.machine.task_rows().active().find(|task| task.recoding.is_some())?.id;
        let all = map.groups().values().filter_map(|group| placement::to_placement(map, group).ok());
        let groups = Vec::from_iter(all.map(|placement| wire::SwapGroup::from(&placement)));
        for extent in state.committed().iter().filter(|extent| !extent.id.is_of_recoding()) {
            let name = map.profiles().get(&extent.group.profile)?.name().as_str().replace(PROFILE, OTHER);
            let Some(group) = map
                .groups()
                .values()
                .find(|group| map.profile_named(&name).is_some_and(|it| it.id() == group.profile))
            else {
                continue;
            };
            let old =
                wire::ExtentRef { id: extent.id.to_wire(), group: extent.group.id.0, length: extent.length };
            let id = proto::ExtentId::of_recoding(state.machine.cluster_time(), self.draws.u128()).to_wire();
            let swap =
                wire::Swap { new: vec![wire::ExtentRef { id, group: group.id.0, ..old }], old: Some(old) };
            let swaps = wire::Swaps { task, groups: groups.clone(), swaps: vec![swap] }.encode_to_vec();
            let forge = |node| {
                self.forge(
                    Identity::Node(NodeId(node)),
                    Statement::Swaps(&swaps),
                    DisabledGuard::SwapsUnverified,
                )
            };
            let signatures = (1..=2).filter_map(forge).collect();
            self.propose(Action::SwapExtents(wire::SwapExtents { swaps: swaps.into(), signatures })).await;
        }
        Some(())
    }

    /// Proposes everything that would delete the objects, and a purge.
    async fn destroy(&self) -> Option<()> {
        self.propose(Action::Tick(wire::Tick {})).await?;
        let protected_objects = lock(&self.protected_objects).clone();
        for protected in protected_objects {
            let (tenant, bucket, key) =
                (TENANT.to_owned(), protected.bucket.to_string(), protected.key.as_bytes().clone());
            let (version, bypass) = (if bucket == VAULT { protected.version } else { 0 }, true);
            let delete = wire::DeleteObject {
                tenant: tenant.clone(),
                bucket: bucket.clone(),
                key: key.clone(),
                version,
                bypass,
                command_id: self.command_id()?,
                precondition: None,
            };
            let unlock = wire::SetLock {
                tenant,
                bucket,
                key,
                version,
                bypass,
                command_id: self.command_id()?,
                retention: Some(wire::Retention::default()),
                hold: Some(false),
            };
            if self.draws.chance(500_000) {
                self.propose(Action::SetLock(unlock)).await?;
            }
            self.propose(Action::DeleteObject(delete)).await?;
        }
        for (kind, bucket) in [
            (wire::TaskKind::DeleteBucket, VAULT),
            (wire::TaskKind::DeleteBucket, BUCKET),
            (wire::TaskKind::DeleteTenant, ""),
        ] {
            let (tenant, bucket, command_id) = (TENANT.to_owned(), bucket.to_owned(), self.command_id()?);
            self.propose(Action::BeginTask(wire::BeginTask {
                kind: kind.into(),
                tenant,
                bucket,
                command_id,
                ..Default::default()
            }))
            .await?;
        }
        self.propose(Action::Purge(wire::Purge::default())).await
    }

    /// Moves two slots of each group, and may report their new disks as whole. The old disks are then told to drop them.
    async fn move_slots(&self, invents_reports: bool) -> Option<()> {
        for slot in [SlotIndex(0), SlotIndex(1)] {
            let state = self.liars_state()?;
            let map = state.machine.map();
            for group in map.groups().values() {
                let Some(disk) = map.disks().values().find(|disk| group.disks().all(|used| used != disk.id))
                else {
                    continue;
                };
                let (id, slot, epoch) = (group.id.0, slot.0.into(), group.epoch.0);
                self.propose(Action::MoveSlot(wire::MoveSlot {
                    group: id,
                    slot,
                    epoch,
                    to_disk: disk.id.0,
                    task: 0,
                }))
                .await?;
                if !invents_reports {
                    continue;
                }
                let rebuilt = vec![wire::SlotRebuilt { group: id, slot, disk: disk.id.0, epoch: epoch + 1 }];
                self.propose(Action::ReportWork(wire::ReportWork {
                    node: disk.node.0,
                    rebuilt,
                    ..Default::default()
                }))
                .await?;
            }
            self.cluster.world.sleep(2 * SECOND).await;
        }
        Some(())
    }

    fn testify(
        &self,
        holders: impl Iterator<Item = Identity>,
        statement: Statement<'_>,
        disabled_guard: DisabledGuard,
    ) -> Vec<wire::Testimony> {
        holders
            .map(|holder| wire::Testimony {
                time_ms: FUTURE_MS,
                signature: self.forge(holder, statement, disabled_guard),
            })
            .collect()
    }

    /// The liar's signature under another name. With the `disabled_guard`, it passes for genuine.
    pub(super) fn forge(
        &self,
        holder: Identity,
        statement: Statement<'_>,
        disabled_guard: DisabledGuard,
    ) -> Option<wire::Signature> {
        let message = statement.encode(self.liars_state()?.machine.cluster_id());
        let env = if self.disabled_guard == Some(disabled_guard) {
            self.cluster.world.add_host("forger", holder.clone()).boot()
        } else {
            self.accomplice.env().clone()
        };
        let mut signature = env.net().sign(&message).ok()?;
        signature.holder.as_mut()?.identity = holder.to_string();
        Some(signature)
    }

    /// Returns `None` if the liar is not running, or does not lead.
    async fn propose(&self, action: Action) -> Option<()> {
        let result = self.within(SECOND, self.liar.server()?.propose(action)).await;
        (!matches!(result, Some(Err(failure)) if failure.code == proto::ErrorCode::NotLeader)).then_some(())
    }

    /// An id of the time that the honest servers have.
    fn command_id(&self) -> Option<bytes::Bytes> {
        let rows = oracle::rows(&self.cluster).into_iter().find(|rows| rows.meta.id != self.liar.id)?;
        let totals = env::KvRead::get(
            &rows.kv,
            meta::state::db::tables::TOTALS,
            &meta::state::db::tables::totals_key(),
        )
        .ok()??;
        Some(
            CommandId::new(
                Timestamp::from_millis(wire::Totals::decode(totals).ok()?.cluster_time_ms),
                self.draws.u128(),
            )
            .to_wire(),
        )
    }

    fn liars_state(&self) -> Option<Metadata> {
        oracle::rows(&self.cluster).into_iter().find(|rows| rows.meta.id == self.liar.id)?.load()
    }

    async fn within<T>(&self, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            done = work => Some(done),
            () = self.cluster.world.sleep(limit) => None,
        }
    }
}
