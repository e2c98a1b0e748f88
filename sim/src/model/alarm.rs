//! The alarm for mass deletions. Below level 5, a tenant has one. From level 5 on, each suspect has its own.
//!
//! The cluster does not read its evidence after each loss, so it may name a suspect a few commands late. The model therefore knows the
//! suspects that a command may name, and the suspects that it has to name.

use std::collections::BTreeMap;

use proto::wire::{self, LossHour, Quantity};

use super::incidents::add_losses;
use super::losses::{Evidence, Hour, larger};
use super::step::Step;
use super::{Checked, HOUR_MS, State};

const SUSPECTS_MAX: usize = 64;

/// An open alarm. From level 5 on, only a return of the clocks changes it, so its beginning never moves later.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Alarm {
    pub(super) author: u64,
    /// Empty for all buckets.
    bucket: String,
    pub(super) began_ms: u64,
}

impl Alarm {
    pub(super) fn of(row: &wire::MassDeletion) -> Self {
        let author = row.actor.as_ref().map_or(0, wire::Actor::author_id);
        Self { author, bucket: row.bucket.clone(), began_ms: row.began_ms }
    }

    fn covers(&self, author: u64, bucket: &str) -> bool {
        self.author == author && (self.bucket.is_empty() || self.bucket == bucket)
    }
}

/// The alarms that a command may raise, and those that it has to raise. Each has the latest beginning that the evidence allows.
#[derive(Default)]
pub(super) struct Suspicions {
    permitted: Vec<Alarm>,
    required: Vec<Alarm>,
}

/// The unexplained losses of one author in one bucket, in the last 24 hours.
#[derive(Clone, Default)]
struct Trail {
    author: u64,
    bucket: String,
    lost: Quantity,
    /// The time of the first of them in each hour.
    first_losses_ms: Vec<u64>,
    /// The counted versions on each of the seven days before.
    days: [u64; 7],
}

impl Trail {
    fn usual(&self) -> u64 {
        let mut days = self.days;
        days.sort_unstable();
        days[3]
    }

    /// If the author usually loses nothing, all its losses belong to the attack.
    fn began_ms_max(&self) -> u64 {
        let times = self.first_losses_ms.iter().copied();
        if self.usual() == 0 { times.min() } else { times.max() }.unwrap_or(u64::MAX)
    }
}

/// Whether losses reach the threshold. 0 % stands for no alarm.
fn is_massive(lost: Quantity, stored: Quantity, percent: u32) -> bool {
    let reaches = |lost: u64, stored: u64| u128::from(lost) * 100 >= u128::from(stored) * u128::from(percent);
    let by_versions = lost.versions >= 100 && reaches(lost.versions, stored.versions);
    let by_bytes = lost.bytes >= 1 << 30 && reaches(lost.bytes, stored.bytes);
    percent > 0 && (by_versions || by_bytes)
}

fn lost_in(hour: LossHour) -> Quantity {
    Quantity { versions: hour.versions, bytes: hour.bytes }
}

fn stored_in(hours: &[LossHour]) -> Quantity {
    let sizes =
        hours.iter().map(|hour| Quantity { versions: hour.stored_versions, bytes: hour.stored_bytes });
    sizes.fold(Quantity::default(), larger)
}

fn lost_on(trails: &[Trail]) -> Quantity {
    let mut sum = Quantity::default();
    trails.iter().for_each(|trail| sum.add(trail.lost));
    sum
}

impl State {
    fn alarms_of(&self, tenant: &str) -> &[Alarm] {
        self.watches.get(tenant).map_or(&[], |watch| &watch.alarms)
    }

    fn alarm_percent(&self, tenant: &str) -> u32 {
        self.watches.get(tenant).and_then(|watch| watch.alarm_percent).unwrap_or(10)
    }

    /// The first of the 24 hours that count.
    fn first_hour(&self) -> u64 {
        (self.now_ms / HOUR_MS).saturating_sub(23)
    }

    /// Ends all alarms of a tenant. Its losses count from zero.
    pub(super) fn close_alarms(&mut self, tenant: &str) {
        self.clear_suspects(tenant, |_| true);
        let watch = self.watch(tenant);
        watch.losses.clear();
        watch.counted.clear();
        for id in Vec::from_iter(self.buckets_of(tenant).map(|row| row.id)) {
            self.bucket_losses.remove(&id);
        }
    }

    /// Ends the alarms of some authors. Their losses so far raise no further one.
    pub(super) fn clear_suspects(&mut self, tenant: &str, is_meant: impl Fn(u64) -> bool) {
        let beginnings = self.alarms_of(tenant).iter().map(|alarm| alarm.began_ms / HOUR_MS);
        let first = beginnings.fold(self.first_hour(), u64::min);
        for (hour, evidence) in &mut self.evidence {
            if hour.tenant == tenant && hour.number >= first && is_meant(hour.author) {
                evidence.dismiss();
            }
        }
        self.watch(tenant).alarms.retain(|alarm| !is_meant(alarm.author));
    }

    /// Adds the suspects that the evidence has after a loss in this hour. With `is_due`, the cluster has to name them now.
    pub(super) fn suspect(
        &self,
        hour: &Hour,
        is_due: bool,
        exceeds_limit: bool,
        suspicions: &mut Suspicions,
    ) {
        let tenant = &hour.tenant;
        let percent = self.alarm_percent(tenant);
        let mut groups = Vec::new();
        let mut scattered = Vec::new();
        for (bucket, (stored, trails)) in self.trails_of(tenant) {
            let own_percent = self.bucket(tenant, bucket).and_then(|row| row.routine?.alarm_percent);
            if is_massive(lost_on(&trails), stored, own_percent.unwrap_or(percent)) {
                groups.push(trails);
            } else if own_percent.is_none() {
                scattered.extend(trails);
            }
        }
        let stored = self.watches.get(tenant).map(|watch| stored_in(&watch.counted)).unwrap_or_default();
        if is_massive(lost_on(&scattered), stored, percent) {
            groups.push(scattered);
        }
        for trails in groups {
            for (alarm, is_certain) in standing_out(trails) {
                suspicions.required.extend((is_due && is_certain).then(|| alarm.clone()));
                suspicions.permitted.push(alarm);
            }
        }
        if exceeds_limit {
            let alarm = Alarm { author: hour.author, bucket: hour.bucket.clone(), began_ms: u64::MAX };
            suspicions.required.push(alarm.clone());
            suspicions.permitted.push(alarm);
        }
    }

    /// The largest size of each bucket in the last 24 hours, and the trails of its authors.
    fn trails_of(&self, tenant: &str) -> BTreeMap<&str, (Quantity, Vec<Trail>)> {
        let mut buckets = BTreeMap::<&str, (Quantity, Vec<Trail>)>::new();
        for (hour, evidence) in self.evidence.iter().filter(|(hour, _)| hour.tenant == tenant) {
            let (stored, trails) = buckets.entry(&hour.bucket).or_default();
            let new = || Trail { author: hour.author, bucket: hour.bucket.clone(), ..Trail::default() };
            let mut trail = trails.pop_if(|last| last.author == hour.author).unwrap_or_else(new);
            let Evidence { counted, examined, first_loss_ms, .. } = *evidence;
            match self.first_hour().checked_sub(hour.number + 1) {
                None => {
                    *stored = larger(*stored, evidence.stored);
                    trail.lost.add(counted.less(examined));
                    trail.first_losses_ms.extend((first_loss_ms != 0).then_some(first_loss_ms));
                }
                Some(hours_before) => {
                    let day = usize::try_from(hours_before / 24).unwrap_or(usize::MAX);
                    trail.days.get_mut(day).into_iter().for_each(|sum| *sum += counted.versions);
                }
            }
            trails.push(trail);
        }
        buckets
    }
}

/// The suspects for large losses, and whether each is certain. Of several authors with the largest share, the cluster may name any.
fn standing_out(trails: Vec<Trail>) -> Vec<(Alarm, bool)> {
    /// Shares that are this close are equal.
    const ROUNDING: f64 = 1e-9;
    let all = lost_on(&trails);
    let mut authors = BTreeMap::<u64, Vec<Trail>>::new();
    for trail in trails.into_iter().filter(|trail| trail.lost.versions > 0) {
        authors.entry(trail.author).or_default().push(trail);
    }
    #[allow(clippy::cast_precision_loss)]
    let share = |trails: &[Trail]| {
        let lost = lost_on(trails);
        // Only a measure in which the losses are many has weight.
        let part = |own: u64, all: u64, min: u64| if all >= min { own as f64 / all as f64 } else { 0.0 };
        part(lost.versions, all.versions, 100) + part(lost.bytes, all.bytes, 1 << 30)
    };
    let largest = authors.values().map(|trails| share(trails)).fold(0.0, f64::max);
    let is_largest = |trails: &[Trail]| share(trails) + ROUNDING >= largest;
    let has_tie = authors.values().filter(|trails| is_largest(trails)).count() > 1;

    let mut suspects = Vec::new();
    for (author, trails) in &authors {
        let versions = lost_on(trails).versions;
        let are_many = versions >= 100 || (versions >= 20 && versions * 10 >= all.versions);
        let is_accomplice = are_many && trails.iter().any(|trail| trail.lost.versions > 2 * trail.usual());
        if is_accomplice || is_largest(trails) {
            let trails = in_main_bucket(trails);
            let bucket = if let [only] = trails { only.bucket.clone() } else { String::new() };
            let began_ms = trails.iter().map(Trail::began_ms_max).min().unwrap_or(u64::MAX);
            suspects.push((Alarm { author: *author, bucket, began_ms }, is_accomplice || !has_tie));
        }
    }
    suspects
}

/// Only the trail with three quarters of an author's lost versions, if there is one and their bytes are few.
fn in_main_bucket(trails: &[Trail]) -> &[Trail] {
    let all = lost_on(trails);
    let main = trails.iter().find(|trail| trail.lost.versions * 4 >= all.versions * 3);
    main.filter(|_| all.bytes < 1 << 30).map_or(trails, std::slice::from_ref)
}

impl Step<'_> {
    /// The alarm of levels 3 and 4. The product may name any actor and any time.
    pub(super) fn judge_tenant(&mut self, exceeds_limit: bool) {
        let tenant = &self.notes.tenant;
        let percent = self.state.alarm_percent(tenant);
        let watch = self.state.watch(tenant);
        let mut lost = Quantity::default();
        watch.losses.iter().for_each(|hour| lost.add(lost_in(*hour)));
        if watch.alarms.is_empty() {
            if !exceeds_limit && !is_massive(lost, stored_in(&watch.losses), percent) {
                return;
            }
            self.notes.acts.push("mass-deletion");
        }
        watch.alarms = vec![self.found.alarms_of(tenant).first().cloned().unwrap_or_default()];
    }

    /// Adds losses to the sums of their bucket and their tenant. Returns whether the cluster has to look for suspects now: a sum has
    /// reached its threshold, or is beyond it while the losses of an author without an alarm have doubled.
    pub(super) fn count_for_alarm(
        &mut self,
        bucket: u32,
        hour: &Hour,
        lost: Quantity,
        stored: Quantity,
    ) -> bool {
        let (state, tenant) = (&mut *self.state, &hour.tenant);
        let own_percent = state.buckets.get(&bucket).and_then(|row| row.routine?.alarm_percent);
        let percent = own_percent.unwrap_or(state.alarm_percent(tenant));
        let has_alarm = state.alarms_of(tenant).iter().any(|alarm| alarm.covers(hour.author, &hour.bucket));
        let counted = state.evidence.get(hour).map_or(0, |evidence| evidence.counted.versions);
        let has_doubled = counted.leading_zeros() < (counted - lost.versions).leading_zeros();

        let now_ms = state.now_ms;
        let add = |hours: &mut Vec<LossHour>, stored: Quantity| {
            let day = lost_in(add_losses(hours, now_ms, lost, stored));
            let was_massive = is_massive(day.less(lost), stored_in(hours), percent);
            is_massive(day, stored_in(hours), percent) && (!was_massive || (has_doubled && !has_alarm))
        };
        let is_due = add(state.bucket_losses.entry(bucket).or_default(), stored);
        if own_percent.is_some() {
            return is_due;
        }
        let mut stored = state.usage_of(tenant);
        stored.add(lost);
        add(&mut state.watch(tenant).counted, stored) || is_due
    }

    /// Takes over the new alarms, if the evidence explains them. Each has its audit record.
    pub(super) fn check_suspects(&mut self, suspicions: &Suspicions) -> Checked {
        let (tenant, now_ms) = (&self.notes.tenant, self.state.now_ms);
        let known = self.state.alarms_of(tenant).len();
        let found = self.found.alarms_of(tenant);
        for (place, new) in found.iter().enumerate().skip(known) {
            // The last places are for whole authors.
            let is_whole = place >= SUSPECTS_MAX / 2 && new.bucket.is_empty();
            let explains = |it: &&Alarm| it.author == new.author && (is_whole || it.bucket == new.bucket);
            let latest_ms = suspicions.permitted.iter().filter(explains).map(|it| it.began_ms).max();
            ensure!(latest_ms.is_some(), "{new:?} is no suspect: those are {:?}", suspicions.permitted);
            ensure!(Some(new.began_ms) <= latest_ms, "{new:?} has lost versions since {latest_ms:?} already");
            let has_returned = self.state.protection.returned.is_some();
            ensure!(new.began_ms <= now_ms || has_returned, "{new:?} begins in the future");
            self.state.watch(tenant).alarms.push(new.clone());
            self.notes.acts.push("mass-deletion");
        }
        for suspect in suspicions.required.iter().filter(|_| found.len() < SUSPECTS_MAX) {
            let is_named = found.iter().any(|alarm| alarm.covers(suspect.author, &suspect.bucket));
            ensure!(is_named, "{suspect:?} has no alarm: the alarms are {found:?}");
        }
        Ok(())
    }
}
