//! The leader's part in recodings: it finds the extents, gives them to nodes in *jobs*, releases old extents, and ends the tasks.
//!
//! Nothing here is replicated. A task works in *passes* over its data, until a pass finds nothing. A new leader begins a new pass,
//! and the extents of unfinished jobs are orphans. Memory grows with the groups and the nodes, and not with the data.
//!
//! This module only decides. `server/recoding.rs` calls the nodes, and [`state::features::recode`] has the rules.

pub(crate) mod job;
mod pass;
mod plan;
mod releases;
mod walk;

use std::collections::BTreeMap;

use env::{KvRead, Monotonic, Rng};
use placement::Fills;
use proto::wire::command::Action;
use proto::{CommandId, Timestamp, wire};
use state::features::{profile_changes, recode};
use state::{MetaState, Result};

use crate::options::JobLimits;
use job::Wait;
use pass::Passes;
use releases::Releases;

pub use job::Job;
pub use plan::plan;

/// Buckets that get their new profile in one round.
const SWITCHES_MAX: usize = 16;

/// The facts on which one round decides.
pub struct Round<'a, R> {
    /// The state.
    pub state: &'a MetaState,
    /// Its rows.
    pub kv: &'a dyn KvRead,
    /// The space of the disks.
    pub fills: &'a Fills,
    /// The limits of a job.
    pub limits: JobLimits,
    /// The time of the leader's process.
    pub now: Monotonic,
    /// The cluster time that a command would get.
    pub wall: Timestamp,
    /// The volumes of the metadata servers are short of space.
    pub is_metadata_short: bool,
    /// A voter that could not confirm drops now.
    pub absent_voter: Option<u64>,
    /// Spreads the jobs over groups and nodes.
    pub rng: &'a R,
}

/// The decisions of one round.
#[derive(Default)]
pub struct Decisions {
    /// The jobs to begin. Each must be given back to [`Recoder::ended`].
    pub jobs: Vec<Job>,
    /// The commands to propose.
    pub commands: Vec<Action>,
    /// By task: the reason why it waits.
    pub waits: BTreeMap<u32, String>,
    /// A search has stopped at its limit for one round.
    pub has_more: bool,
}

/// One leader's memory of the recodings.
#[derive(Default)]
pub struct Recoder {
    tasks: BTreeMap<u32, Passes>,
    running: Vec<Job>,
    releases: Releases,
}

impl Recoder {
    /// Whether a task is active, or old extents wait for their release.
    pub(crate) fn is_needed(state: &MetaState, kv: &dyn KvRead) -> Result<bool> {
        Ok(recode::conversions(state).next().is_some() || state.totals().has_recoded && releases::exist(kv)?)
    }

    /// Decides one round.
    ///
    /// # Errors
    ///
    /// Those of the store.
    pub fn next(&mut self, round: &Round<'_, impl Rng>) -> Result<Decisions> {
        let state = round.state;
        let mut decisions = Decisions { commands: self.releases.next(round)?, ..Decisions::default() };
        let tasks = Vec::from_iter(
            recode::conversions(state).filter(|(task, _)| task.state == wire::TaskState::Running),
        );
        self.tasks.retain(|id, _| tasks.iter().any(|(task, _)| task.id.0 == *id));
        for (task, conversion) in tasks {
            let switches = recode::buckets_to_switch(state, conversion)
                .filter(|(tenant, bucket)| profile_changes::may_switch(state, tenant, bucket, conversion.to));
            decisions.commands.extend(switches.take(SWITCHES_MAX).map(|(tenant, bucket)| {
                Action::SetBucketProfile(wire::SetBucketProfile {
                    tenant: tenant.to_owned(),
                    bucket: bucket.to_owned(),
                    profile: state.profile_name(conversion.to),
                    command_id: CommandId::new(round.wall, round.rng.u128()).to_wire(),
                })
            }));
            let passes = self.tasks.entry(task.id.0).or_default();
            passes.set_limit(task.limit_bytes_per_s, round.now);
            let mut wait = None;
            while let Some(batch) = passes.next_batch(round, conversion, &mut decisions.has_more)? {
                match Job::place(round, task.id.0, &batch, &self.running) {
                    Ok(job) => {
                        passes.charge(job.bytes(), round.now);
                        self.running.push(job.clone());
                        decisions.jobs.push(job);
                    }
                    Err(reason) => {
                        passes.put_back(batch.extents);
                        wait = Some(reason);
                        break;
                    }
                }
            }
            if self.running.iter().any(|job| job.call.task == task.id.0) {
                continue;
            }
            passes.finish(round, conversion);
            if let Some(reason) = passes.result().filter(|_| recode::may_end_recode(state, task)) {
                let state = wire::TaskState::Done.into();
                decisions.commands.push(Action::EndTask(wire::EndTask { id: task.id.0, state, reason }));
            }
            let of_release = self.releases.obstacle(task);
            let reason = match wait {
                Some(Wait::Turn) => None,
                Some(Wait::Room(reason)) => {
                    Some(of_release.map_or_else(|| reason.clone(), |old| format!("{reason}; {old}")))
                }
                Some(Wait::Repair(reason)) => Some(reason),
                None if passes.has_found_nothing() => {
                    of_release.or_else(|| recode::writer_of(state, conversion))
                }
                None => passes.problem(),
            };
            decisions.waits.extend(reason.map(|reason| (task.id.0, reason)));
        }
        Ok(decisions)
    }

    /// Takes the result of a job: the number of its extents that are swapped, and the problem of the next one.
    pub fn ended(&mut self, job: &Job, swapped: usize, problem: Option<String>) {
        self.running.retain(|other| other != job);
        if let Some(passes) = self.tasks.get_mut(&job.call.task) {
            passes.count_job(swapped, problem);
        }
    }

    /// Gives the extents of a job after the one at `place` to another job. So an extent that always fails holds up no others.
    pub fn requeue_after(&mut self, job: &Job, place: usize) {
        if let Some(passes) = self.tasks.get_mut(&job.call.task) {
            passes.put_back(
                job.call.swaps.iter().skip(place + 1).filter_map(|swap| swap.old.clone()).collect(),
            );
        }
    }
}
