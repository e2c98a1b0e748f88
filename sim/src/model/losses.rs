//! The losses that count. From level 5 on, scratch objects count for nothing, and a bucket's routine counts only for limits.

use std::collections::BTreeMap;

use proto::wire::{self, Quantity, ScratchRun};

use super::alarm::Suspicions;
use super::state::Version;
use super::step::Step;
use super::{Checked, DAY_MS, HOUR_MS, State};

/// A run of scratch objects counts when this many of its versions are missing.
const MISSING_MAX: u64 = 100;
/// The evidence stays at least this long.
const KEPT_MS: u64 = 31 * DAY_MS;

/// The way in which a version is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Overwritten,
    Deleted,
    /// The version was not current, so it has been lost once before.
    DeletedOlder,
    Expired,
}

/// A version that a command has replaced or deleted.
pub(super) struct Loss {
    bucket: u32,
    number: u64,
    size: u64,
    modified_ms: u64,
    put_by: u64,
    lost_by: u64,
    way: Way,
}

/// The work of one author in one bucket, in one hour of cluster time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Hour {
    pub(super) tenant: String,
    pub(super) bucket: String,
    pub(super) author: u64,
    pub(super) number: u64,
}

/// The losses of an [`Hour`].
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Evidence {
    /// They count for the alarm.
    pub(super) counted: Quantity,
    /// The part of `counted` for which an alarm was closed.
    pub(super) examined: Quantity,
    /// The time of the first counted loss that is not examined, or 0.
    pub(super) first_loss_ms: u64,
    /// The largest size of the bucket before a counted loss.
    pub(super) stored: Quantity,
    routine: Quantity,
    run: Option<ScratchRun>,
}

impl Evidence {
    pub(super) fn of(row: &wire::Activity) -> Self {
        Self {
            counted: row.counted.unwrap_or_default(),
            examined: row.examined.unwrap_or_default(),
            first_loss_ms: row.first_loss_ms,
            stored: row.stored.unwrap_or_default(),
            routine: row.routine.unwrap_or_default(),
            run: row.scratch,
        }
    }

    /// An operator has explained these losses.
    pub(super) fn dismiss(&mut self) {
        self.examined = self.counted;
        self.first_loss_ms = 0;
        self.run = None;
    }

    /// A new key makes up for one missing version of average size.
    fn add_key(&mut self) {
        let missing = self.run.as_mut().and_then(|run| run.missing.as_mut());
        match missing.filter(|missing| missing.versions > 1) {
            Some(missing) => *missing = missing.less(Quantity::version(missing.bytes / missing.versions)),
            None => self.run = None,
        }
    }

    /// The losses that count because of this one, and the time of the first. `index` is the number of the command's own versions.
    fn without_scratch(&mut self, loss: &Loss, now_ms: u64, index: u64) -> Option<(Quantity, u64)> {
        let lost = Quantity::version(loss.size);
        let is_own_and_young = loss.put_by == loss.lost_by && now_ms.abs_diff(loss.modified_ms) < HOUR_MS;
        if !is_own_and_young || loss.way == Way::Expired {
            return Some((lost, now_ms));
        }
        if loss.way == Way::DeletedOlder {
            return None;
        }
        let running = self.run.filter(|run| now_ms.abs_diff(run.since_ms) < HOUR_MS);
        let new = message!(ScratchRun { since_ms: now_ms, since_version: index - 1 });
        let run = self.run.insert(running.unwrap_or(new));
        if loss.number > run.since_version {
            return None;
        }
        if run.has_burst {
            return Some((lost, now_ms));
        }
        run.missing.get_or_insert_default().add(lost);
        let missing = run.missing.take_if(|missing| missing.versions >= MISSING_MAX)?;
        run.has_burst = true;
        Some((missing, run.since_ms))
    }
}

impl State {
    /// A run of scratch objects goes on in the next hour.
    fn evidence_mut(&mut self, hour: &Hour) -> &mut Evidence {
        let before = self.evidence.get(&Hour { number: hour.number.saturating_sub(1), ..hour.clone() });
        let run = before.and_then(|before| before.run);
        self.evidence.entry(hour.clone()).or_insert(Evidence { run, ..Evidence::default() })
    }
}

impl Step<'_> {
    /// Notes that the author of the command has deleted or hidden a version.
    pub(super) fn lose(&mut self, bucket: u32, number: u64, version: &Version) {
        self.notes.losses.push(Loss {
            bucket,
            number,
            size: version.size,
            modified_ms: version.modified_ms,
            put_by: version.author,
            lost_by: self.notes.author,
            way: if version.replaced_ms == 0 { Way::Deleted } else { Way::DeletedOlder },
        });
    }

    /// Gives a way to all losses that `act` causes.
    pub(super) fn losing(&mut self, way: Way, act: impl FnOnce(&mut Self)) {
        let known = self.notes.losses.len();
        act(self);
        self.notes.losses[known..].iter_mut().for_each(|loss| loss.way = way);
    }

    /// Lets the limits and the alarm judge the losses of the command.
    pub(super) fn count_losses(&mut self) -> Checked {
        let losses = std::mem::take(&mut self.notes.losses);
        if self.state.level < 5 {
            if self.state.level >= 3 && !losses.is_empty() {
                let exceeds_limit = self.count_for_limits(sum(&losses), &self.command.access_key);
                self.judge_tenant(exceeds_limit);
            }
            return Ok(());
        }
        if let Some(bucket) = self.notes.bucket_of_new_key {
            let hour = self.present_hour(bucket, self.notes.author);
            self.state.evidence_mut(&hour).add_key();
        }
        let mut parts = BTreeMap::<_, Vec<Loss>>::new();
        for loss in losses {
            parts.entry((loss.bucket, loss.lost_by)).or_default().push(loss);
        }
        let mut suspicions = Suspicions::default();
        for ((bucket, author), losses) in parts {
            self.count_in_bucket(bucket, author, &losses, &mut suspicions);
        }
        self.follow_evidence();
        self.check_suspects(&suspicions)
    }

    fn present_hour(&self, bucket: u32, author: u64) -> Hour {
        let (tenant, bucket) = (self.notes.tenant.clone(), self.state.names(bucket).1.to_owned());
        Hour { tenant, bucket, author, number: self.state.now_ms / HOUR_MS }
    }

    fn count_in_bucket(&mut self, bucket: u32, author: u64, losses: &[Loss], suspicions: &mut Suspicions) {
        let (hour, now_ms) = (self.present_hour(bucket, author), self.state.now_ms);
        let routine = self.state.buckets.get(&bucket).and_then(|row| row.routine).unwrap_or_default();
        let mut stored = sum(losses);
        self.state.versions_in(bucket).for_each(|(_, version)| stored.add(Quantity::version(version.size)));

        let of_intruder = Vec::from_iter(losses.iter().map(|loss| self.is_work_of_intruder(&hour, loss)));
        let evidence = self.state.evidence_mut(&hour);
        let mut for_limits = Quantity::default();
        let mut for_alarm = Quantity::default();
        for (loss, is_of_intruder) in losses.iter().zip(of_intruder) {
            let Some((lost, first_ms)) = evidence.without_scratch(loss, now_ms, self.index) else { continue };
            for_limits.add(lost);
            let is_old = (1..=now_ms.saturating_sub(loss.modified_ms)).contains(&routine.pruned_after_ms);
            if is_old && loss.way != Way::Overwritten {
                evidence.routine.add(lost);
                continue;
            }
            if is_of_intruder {
                continue;
            }
            for_alarm.add(lost);
            evidence.counted.add(lost);
            evidence.stored = larger(evidence.stored, stored);
            if !(1..first_ms).contains(&evidence.first_loss_ms) {
                evidence.first_loss_ms = first_ms;
            }
        }
        if for_limits.versions == 0 {
            return;
        }
        // An expiry has no access key, so it never counts for the limit of the key that has set the rule.
        let is_expiry = losses.iter().any(|loss| loss.way == Way::Expired);
        let access_key = if is_expiry { "" } else { &self.command.access_key };
        let exceeds_limit = self.count_for_limits(for_limits, access_key);
        let is_due = for_alarm.versions > 0 && self.count_for_alarm(bucket, &hour, for_alarm, stored);
        self.state.suspect(&hour, is_due, exceeds_limit, suspicions);
    }

    /// Whether another author has put the version, who is new in the last week, and has mostly destroyed versions in that hour.
    fn is_work_of_intruder(&self, present: &Hour, loss: &Loss) -> bool {
        let is_recent = |time_ms: u64| self.state.now_ms.saturating_sub(time_ms) < 7 * DAY_MS;
        let first_ms = self.found.first_changes_ms.get(&(present.tenant.clone(), loss.put_by));
        let is_newcomer = loss.put_by != loss.lost_by && first_ms.is_some_and(|ms| is_recent(*ms));
        let hour = Hour { author: loss.put_by, number: loss.modified_ms / HOUR_MS, ..present.clone() };
        let destroyed = self.state.evidence.get(&hour).map_or(0, |it| it.counted.less(it.examined).versions);
        let puts = self.found.puts.get(&hour).copied().unwrap_or_default();
        is_newcomer && is_recent(loss.modified_ms) && destroyed >= 20 && destroyed >= puts / 2
    }

    /// The product also begins an hour for other work than losses, and drops old hours when it likes.
    fn follow_evidence(&mut self) {
        let (found, after) = (&self.found.evidence, self.after);
        if self.state.evidence == *found {
            return;
        }
        let present = self.state.now_ms / HOUR_MS;
        for hour in found.keys().filter(|hour| hour.number == present) {
            self.state.evidence_mut(hour);
        }
        let oldest = self.state.retention_ms().saturating_sub(KEPT_MS) / HOUR_MS;
        let State { evidence, tenants, .. } = &mut *self.state;
        evidence.retain(|hour, _| {
            let is_known = tenants.contains_key(&hour.tenant) || after.ledger(&hour.tenant).is_some();
            found.contains_key(hour) || (is_known && hour.number >= oldest)
        });
    }
}

fn sum(losses: &[Loss]) -> Quantity {
    let mut sum = Quantity::default();
    losses.iter().for_each(|loss| sum.add(Quantity::version(loss.size)));
    sum
}

/// The larger number of versions, and the larger number of bytes.
pub(super) fn larger(one: Quantity, other: Quantity) -> Quantity {
    Quantity { versions: one.versions.max(other.versions), bytes: one.bytes.max(other.bytes) }
}
