//! The passes of one task: which extents come next, and whether any is left.

use std::collections::VecDeque;
use std::time::Duration;

use env::{BackOff, Monotonic};
use proto::{GroupId, ProfileId, wire};
use state::Result;
use state::db::tables as t;
use state::db::tx::row;
use state::features::recode::{self, Conversion, Destination};
use state::map::forwarding::key_of;

use super::Round;
use super::walk::{Passed, Walk};

/// The smallest disk holds the bytes of at least this many jobs.
const JOBS_PER_DISK_MIN: u64 = 32;

/// The old extents of one job, and the profile that they get.
pub(super) struct Batch {
    pub(super) extents: Vec<wire::ExtentRef>,
    pub(super) profile: ProfileId,
}

/// The findings of one pass.
#[derive(Default)]
struct Findings {
    /// No client could write with the old profile when the pass began.
    is_final: bool,
    /// An extent had to be recoded.
    has_work: bool,
    has_progress: bool,
    /// The extents that keep their stronger code.
    stronger: u64,
    problem: Option<String>,
}

/// The leader's memory of one running task.
#[derive(Default)]
pub(super) struct Passes {
    /// The limit of the task, and the earliest time of the next job under it.
    limit_bytes_per_s: u64,
    next_job_at: Monotonic,
    /// `None` between two passes.
    walk: Option<Walk>,
    /// The extents that the walk has passed, and that no job has.
    waiting: VecDeque<wire::ExtentRef>,
    current: Findings,
    last: Option<Findings>,
    next_pass_at: Monotonic,
    /// The passes in a row that have swapped nothing.
    idle_passes: u32,
}

impl Passes {
    /// Takes the limit of the task. A new limit applies at once.
    pub(super) fn set_limit(&mut self, bytes_per_s: u64, now: Monotonic) {
        if std::mem::replace(&mut self.limit_bytes_per_s, bytes_per_s) != bytes_per_s {
            self.next_job_at = now;
        }
    }

    /// Counts a job against the limit. Up to a second of unused time is credited, since rounds are that far apart.
    pub(super) fn charge(&mut self, bytes: u64, now: Monotonic) {
        let micros = bytes.saturating_mul(1_000_000).checked_div(self.limit_bytes_per_s).unwrap_or(0);
        let forfeited = now.since(self.next_job_at).saturating_sub(Duration::from_secs(1));
        self.next_job_at = self.next_job_at.after(forfeited).after(Duration::from_micros(micros));
    }

    /// The next extents that can be recoded now. Sets `has_more` if the search has stopped early.
    pub(super) fn next_batch<R>(
        &mut self,
        round: &Round<'_, R>,
        conversion: Conversion,
        has_more: &mut bool,
    ) -> Result<Option<Batch>> {
        if round.now < self.next_job_at {
            return Ok(None);
        }
        if self.walk.is_none() && !self.begin(round, conversion) {
            return Ok(None);
        }
        let mut batch: Option<Batch> = None;
        let mut of_other_profile = Vec::new();
        let mut bytes = 0;
        let mut steps = 0;
        let count_max = round.limits.extents_max;
        let bytes_max = self.job_bytes_max(round);
        while bytes < bytes_max
            && of_other_profile.len() < count_max
            && batch.as_ref().is_none_or(|it| it.extents.len() < count_max)
        {
            let Some(extent) = self.waiting.pop_front() else {
                steps += 1;
                if steps > round.limits.steps_max {
                    *has_more = true;
                    break;
                }
                let Some(walk) = self.walk.as_mut().filter(|walk| !walk.is_done()) else { break };
                let passed = walk.step(round.state, round.kv, count_max)?;
                self.take(round, conversion, passed)?;
                continue;
            };
            let Some(profile) = self.judge(round, conversion, &extent)? else { continue };
            let batch = batch.get_or_insert(Batch { extents: Vec::new(), profile });
            // Small extents get the companion of the new profile, and a job writes to one group only.
            if batch.profile != profile {
                of_other_profile.push(extent);
            } else if !batch.extents.contains(&extent) {
                bytes += extent.length;
                batch.extents.push(extent);
            }
        }
        self.put_back(of_other_profile);
        Ok(batch)
    }

    fn job_bytes_max<R>(&self, round: &Round<'_, R>) -> u64 {
        let mut bytes_max = round.limits.bytes_max;
        // A job runs at full speed, so it gets only the bytes that the limit allows for a second.
        if self.limit_bytes_per_s > 0 {
            bytes_max = bytes_max.min(self.limit_bytes_per_s);
        }
        // A job writes to one group. A few large jobs would fill small disks unevenly, and leave less room than the plan has promised.
        let sizes = round.fills.disks.values().map(|space| space.size_bytes / JOBS_PER_DISK_MIN);
        sizes.filter(|bytes| *bytes > 0).fold(bytes_max, u64::min)
    }

    /// Queues the extents of a step. Only the walk knows that extents are shared, so those are judged here already.
    fn take<R>(&mut self, round: &Round<'_, R>, conversion: Conversion, passed: Passed) -> Result<()> {
        let strict = conversion.for_shared_extents();
        for extent in passed.extents {
            if passed.shared_content.is_none()
                || strict == conversion
                || self.judge(round, strict, &extent)?.is_some()
            {
                self.waiting.push_back(extent);
            }
        }
        Ok(())
    }

    /// Begins a pass, if one is due.
    fn begin<R>(&mut self, round: &Round<'_, R>, conversion: Conversion) -> bool {
        let is_final = recode::writer_of(round.state, conversion).is_none();
        if let Some(last) = &mut self.last {
            // A new bucket may have got the old profile.
            last.is_final &= is_final;
            let is_due = if is_final && !last.has_work {
                // Nobody can write with the old profile any more. One pass that began after that proves that nothing is left.
                !last.is_final
            } else {
                round.now >= self.next_pass_at
            };
            if !is_due {
                return false;
            }
        }
        self.walk = Some(Walk::new(round.state, conversion.source));
        self.current = Findings { is_final, ..Findings::default() };
        true
    }

    /// The new profile of an extent, if it needs one and all its shards can be read.
    fn judge<R>(
        &mut self,
        round: &Round<'_, R>,
        conversion: Conversion,
        extent: &wire::ExtentRef,
    ) -> Result<Option<ProfileId>> {
        let Round { state, kv, .. } = *round;
        let key = key_of(extent)?;
        // The extent may have been purged or swapped since the walk has passed it.
        let Some(row) = row::<wire::ExtentRow>(kv, t::EXTENTS, &key)? else { return Ok(None) };
        let Some(group) = state.map().groups().get(&GroupId(extent.group)) else { return Ok(None) };
        if state.forwarding(kv, &key)?.is_some() {
            return Ok(None);
        }
        match recode::destination(state, conversion, group, &row) {
            Destination::Stays => {}
            Destination::StaysStronger => self.current.stronger += 1,
            Destination::Profile(profile) => {
                self.current.has_work = true;
                if row.missing == 0 && recode::is_sound(state, group) {
                    return Ok(Some(profile));
                }
                self.current.problem.get_or_insert_with(|| {
                    format!("group {} has to be whole first: see `clusterctl health`", group.id)
                });
            }
        }
        Ok(None)
    }

    /// Makes these extents the next ones.
    pub(super) fn put_back(&mut self, extents: Vec<wire::ExtentRef>) {
        extents.into_iter().rev().for_each(|extent| self.waiting.push_front(extent));
    }

    pub(super) fn count_job(&mut self, swapped: usize, problem: Option<String>) {
        self.current.has_progress |= swapped > 0;
        self.current.problem = problem.or(self.current.problem.take());
    }

    /// Ends a pass whose walk has ended. The task must have no running job.
    pub(super) fn finish<R>(&mut self, round: &Round<'_, R>, conversion: Conversion) {
        if self.waiting.is_empty() && self.walk.take_if(|walk| walk.is_done()).is_some() {
            self.current.is_final &= recode::writer_of(round.state, conversion).is_none();
            self.idle_passes = if self.current.has_progress { 0 } else { self.idle_passes.saturating_add(1) };
            let back_off = BackOff::new(Duration::from_millis(250), round.limits.lease / 6);
            self.next_pass_at = round.now.after(back_off.pause(self.idle_passes));
            self.last = Some(std::mem::take(&mut self.current));
        }
    }

    /// Whether the last pass has found no extent to recode, and the present one neither.
    pub(super) fn has_found_nothing(&self) -> bool {
        !self.current.has_work && self.last.as_ref().is_some_and(|last| !last.has_work)
    }

    /// The last remark of the task, once no extent is left and none can come. It is usually empty.
    pub(super) fn result(&self) -> Option<String> {
        let last = self.last.as_ref().filter(|last| last.is_final && self.has_found_nothing())?;
        Some(match last.stronger {
            0 => String::new(),
            count => format!("extents that keep their stronger code: {count}"),
        })
    }

    /// The latest reason why an extent was left out. That of the last pass is outdated once the present one has swapped anything.
    pub(super) fn problem(&self) -> Option<String> {
        if self.current.problem.is_some() || self.current.has_progress {
            return self.current.problem.clone();
        }
        self.last.as_ref()?.problem.clone()
    }
}
