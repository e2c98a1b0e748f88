//! Requests about long-running tasks: drains, replacements, rebalances.

use env::DaemonEnv;
use placement::Fills;
use proto::wire::command::Action;
use proto::wire::outcome::Outcome;
use proto::wire::{self, TaskKind};
use proto::{DiskId, ErrorCode, Failure};
use state::MetaState;
use state::map::tasks::begin::ExistingTask;

use super::changes::Sender;
use super::service::{ServerState, failed};
use crate::leader::deletion;
use crate::leader::recode;
use crate::leader::tasks::plan::plan;
use crate::planning::profiles;
use crate::planning::whatif::what_if;

impl<E: DaemonEnv> ServerState<E> {
    /// Refuses a larger failure domain if the moves that it needs could not end.
    pub(super) async fn check_room_for_domain(&self, set: &wire::SetProfile) -> Result<(), Failure> {
        self.raft.linearize().await?;
        // `apply` finds all other obstacles.
        let plan =
            self.read_at_low_priority(|state, _| profiles::of_larger_domain(state, set, &self.fills(state)));
        match plan {
            Ok(plan) if !plan.shortage.is_empty() => {
                Err(Failure::new(ErrorCode::NoLegalPlace, plan.shortage))
            }
            _ => Ok(()),
        }
    }

    pub(super) async fn plan_profile(
        &self,
        change: &wire::PlanProfile,
    ) -> Result<wire::PlanProfileReply, Failure> {
        let planning = self.search(|state, kv| match &change.recode {
            Some(order) => {
                let (_, effects) = recode::plan(state, kv, order, &self.fills(state))?;
                Ok(wire::TaskPlan { effects: Some(effects), ..Default::default() })
            }
            None => profiles::plan(state, change, &self.fills(state)),
        });
        let mut plan = planning.await?;
        plan.limit_bytes_per_s = self.limit(0, 0);
        Ok(wire::PlanProfileReply { plan: Some(plan) })
    }

    /// Begins a task, or returns the running task that does the same. A drain that could not end is refused, and the
    /// failure says what is missing.
    pub(super) async fn begin_task(
        &self,
        mut begin: wire::BeginTask,
        sender: &Sender,
    ) -> Result<wire::BeginTaskReply, Failure> {
        self.raft.linearize().await?;
        let id = &begin.command_id;
        let is_carried_out = || self.raft.replica().read(|state, kv| state.is_carried_out(kv, id));
        if !begin.dry_run && is_carried_out().map_err(failed)? {
            // The request was carried out before, so the answer is its task as it is now.
            let task = self.task_of(begin, sender).await?;
            return Ok(wire::BeginTaskReply { task: Some(task), plan: None });
        }
        if begin.kind().is_deletion() {
            return self.begin_deletion(begin, sender).await;
        }
        let mut planned =
            self.read_at_low_priority(|state, _| plan(state, &begin, &self.fills(state))).map_err(failed)?;
        if let Some(plan) = &mut planned.plan {
            // Nodes have their own limit for the rate at which they read.
            let reads = begin.kind() == TaskKind::Scrub;
            let limit = begin.limit_bytes_per_s;
            plan.limit_bytes_per_s = match &planned.found {
                _ if reads => limit,
                // Failed disks are not copied: their shards are reconstructed from others, as fast as all lost shards.
                ExistingTask::New(disks) if self.are_down(disks) => {
                    let throttle = self.read_local(|state| self.options.throttle.in_force(state.upkeep()));
                    throttle.repair_bytes_per_s.saturating_mul(plan.receivers.max(1).into())
                }
                _ => self.limit(limit, plan.receivers),
            };
        }
        if begin.dry_run {
            let running = match planned.found {
                ExistingTask::Runs(task) => self.read_local(|state| state.task_rows().get(task).cloned()),
                ExistingTask::TakesOver(_) | ExistingTask::New(_) => None,
            };
            return Ok(wire::BeginTaskReply { task: running, plan: planned.plan });
        }
        if let Some(refused) = planned.refused {
            return Err(refused);
        }
        let counted = planned.plan.as_ref().map(|plan| (plan.slots, plan.bytes)).unwrap_or_default();
        (begin.slots_total, begin.bytes_total) = counted;
        let task = self.task_of(begin, sender).await?;
        Ok(wire::BeginTaskReply { task: Some(task), plan: planned.plan })
    }

    async fn begin_deletion(
        &self,
        begin: wire::BeginTask,
        sender: &Sender,
    ) -> Result<wire::BeginTaskReply, Failure> {
        let plan = self.read_local(|state| deletion::plan::plan(state, &begin));
        if begin.dry_run {
            return Ok(wire::BeginTaskReply { task: None, plan: Some(plan.map_err(failed)?) });
        }
        // A deletion that will be refused is proposed, too, so that the audit records it.
        let task = self.task_of(begin, sender).await?;
        Ok(wire::BeginTaskReply { task: Some(task), plan: Some(plan.unwrap_or_default()) })
    }

    pub(super) async fn list_tasks(&self) -> Result<wire::ListTasksReply, Failure> {
        self.raft.linearize().await?;
        let (term, cluster_time_ms) = (self.raft.leadership().term, self.cluster_time_ms());
        self.read_local(|state| {
            state.require_bootstrapped()?;
            Ok(wire::ListTasksReply {
                tasks: state.task_rows().all().cloned().collect(),
                cluster_time_ms,
                paces: self.leader_state(term).pace.all(),
                moves: state::features::status::moves_under_way(state),
            })
        })
    }

    pub(super) async fn what_if(&self, query: &wire::WhatIf) -> Result<wire::WhatIfReply, Failure> {
        let _turn = self.forecasting.lock().await;
        self.raft.linearize().await?;
        self.read_at_low_priority(|state, kv| {
            what_if(state, kv, query, &self.fills(state), &self.voters(state), &self.options)
        })
        .map_err(failed)
    }

    async fn task_of(&self, begin: wire::BeginTask, sender: &Sender) -> Result<wire::Task, Failure> {
        match self.propose_asked(Action::BeginTask(begin), sender).await? {
            Outcome::Task(task) => Ok(task),
            _ => Err(Failure::new(ErrorCode::Internal, "a task was answered with something else")),
        }
    }

    fn are_down(&self, disks: &[DiskId]) -> bool {
        let is_down = |state: &MetaState, disk| state.map().disk_health(disk) == placement::Health::Down;
        let all = |state: &MetaState| disks.iter().all(|disk| is_down(state, *disk));
        !disks.is_empty() && self.read_local(|state| all(state))
    }

    /// The rate at which slots of a task with this limit may move to this number of nodes; 0 nodes stands for all
    /// nodes. A rate of 0 is no limit.
    fn limit(&self, asked_bytes_per_s: u64, receivers: u32) -> u64 {
        if asked_bytes_per_s > 0 {
            return asked_bytes_per_s;
        }
        self.read_local(|state| {
            let map = state.map();
            let up = map.nodes().values().filter(|node| node.health == placement::Health::Up).count();
            let disks = map.disks().values().filter(|disk| map.is_usable(disk)).count();
            let nodes = if receivers == 0 { up as u64 } else { receivers.into() };
            // A plan does not say how many disks receive slots, so the average node counts.
            self.options
                .throttle
                .in_force(state.upkeep())
                .moves_to(disks.checked_div(up).unwrap_or(0))
                .saturating_mul(nodes)
        })
    }

    /// The space that the disks have reported to this leader.
    pub(super) fn fills(&self, state: &MetaState) -> Fills {
        self.leader_state(self.raft.leadership().term).liveness.fills(state.map(), self.options.fullness)
    }
}
