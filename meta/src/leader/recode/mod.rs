//! Recoding: stored data gets another erasure code. The leader finds the extents, gives them to nodes in *jobs*, releases old
//! extents, and ends the tasks. [`state::features::recode`] has the rules, and `server/jobs/recoding.rs` calls the nodes.
//!
//! Clients keep writing and copying meanwhile, so one look at the data is not enough. A task works in *passes* over its data, until
//! a pass finds nothing. Nothing here is replicated: a new leader begins a new pass, and the extents of unfinished jobs are orphans.
//! Memory grows with the groups and the nodes, and not with the data.
//!
//! | part | where |
//! | --- | --- |
//! | plan | [`plan()`], for which `survey` finds the bytes and their buckets |
//! | step | `walk` visits the extents, `pass` makes batches of them, and `job` chooses their group and nodes. `releases` ends old extents |
//! | progress | each swap counts its extents in the task |
//! | obstacle | [`Decisions::waits`] |

pub(crate) mod job;
mod pass;
mod plan;
mod releases;
mod survey;
mod walk;

use std::collections::{BTreeMap, BTreeSet};

use env::{KvRead, Monotonic, Rng};
use placement::Fills;
use proto::wire::command::Action;
use proto::{CommandId, Timestamp, wire};
use state::features::profile_changes;
use state::features::recode::{self, Conversion};
use state::map::tasks::Task;
use state::{MetaState, Result};

use crate::options::JobLimits;
use job::Wait;
use pass::Passes;
use releases::Releases;

pub use job::Job;
pub use plan::plan;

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
    /// Those of these tasks whose wait only an operator can end.
    pub blocked: BTreeSet<u32>,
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
            decisions.commands.extend(switches(round, conversion));
            self.advance(round, task, conversion, &mut decisions)?;
        }
        Ok(decisions)
    }

    /// Begins as many jobs of one task as can run now. A task without any job may end, or has a reason to wait.
    fn advance(
        &mut self,
        round: &Round<'_, impl Rng>,
        task: &Task,
        conversion: Conversion,
        decisions: &mut Decisions,
    ) -> Result<()> {
        let id = task.id.0;
        let passes = self.tasks.entry(id).or_default();
        passes.set_limit(task.limit_bytes_per_s, round.now);
        // While a bucket has its old profile, a copy into another bucket may begin to share an extent that the walk has passed.
        let may_gain_copies = conversion.for_shared_extents() != conversion
            && recode::buckets_to_switch(round.state, conversion).next().is_some();
        if may_gain_copies {
            decisions.waits.extend(recode::writer_of(round.state, conversion).map(|reason| (id, reason)));
            return Ok(());
        }
        let mut wait = None;
        while let Some(mut batch) = passes.next_batch(round, conversion, &mut decisions.has_more)? {
            let mut placed = Job::place(round, id, &batch, &self.running);
            // The disks may have room for a part of the batch.
            while matches!(placed, Err(Wait::Room(_))) && batch.extents.len() > 1 {
                passes.put_back(batch.extents.split_off(batch.extents.len() / 2));
                placed = Job::place(round, id, &batch, &self.running);
            }
            match placed {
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
        if self.running.iter().any(|job| job.call.task == id) {
            return Ok(());
        }

        passes.finish(round, conversion);
        if let Some(reason) = passes.result()
            && recode::may_end_recode(round.state, task)
        {
            let end = wire::EndTask { id, state: wire::TaskState::Done.into(), reason };
            decisions.commands.push(Action::EndTask(end));
        }
        let reason = match (wait, self.releases.obstacle(task)) {
            (Some(Wait::Turn), _) => None,
            // The old extents take the room that is missing, so operators should learn why they stay.
            (Some(Wait::Room(reason)), Some(of_release)) => Some(format!("{reason}; {of_release}")),
            (Some(Wait::Room(reason)), None) if !task.keeps_old_extents() => {
                decisions.blocked.insert(id);
                Some(format!("{reason}: type `clusterctl rebalance`. If that moves nothing, add disks first"))
            }
            (Some(Wait::Room(reason) | Wait::Repair(reason) | Wait::Metadata(reason)), _) => Some(reason),
            (None, of_release) if passes.has_found_nothing() => {
                of_release.or_else(|| recode::writer_of(round.state, conversion))
            }
            (None, _) => passes.problem(),
        };
        if let Some(reason) = reason {
            decisions.waits.insert(id, reason);
        }
        Ok(())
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

/// The commands that give buckets the new profile. Without them, new puts would add work for ever.
fn switches(round: &Round<'_, impl Rng>, conversion: Conversion) -> Vec<Action> {
    let mut commands = Vec::new();
    for (tenant, bucket) in recode::buckets_to_switch(round.state, conversion) {
        if commands.len() == round.limits.switches_max {
            break;
        }
        if profile_changes::may_switch(round.state, tenant, bucket, conversion.to) {
            commands.push(Action::SetBucketProfile(wire::SetBucketProfile {
                tenant: tenant.to_owned(),
                bucket: bucket.to_owned(),
                profile: round.state.profile_name(conversion.to),
                command_id: CommandId::new(round.wall, round.rng.u128()).to_wire(),
            }));
        }
    }
    commands
}
