//! The evidence of an attack, and the advice that follows from it.
//!
//! The alarm, `health`, `tenant incident`, the plan of a restore and the portal must all name the same authors and the same time. So
//! they all ask here. The evidence is a tenant's [`Activity`], which is counted by author, bucket and hour.

use std::collections::{BTreeMap, BTreeSet};

use crate::Timestamp;
use crate::limits::{DAY_MS, HOUR_MS, LOOK_BACK_MS};
use crate::wire::{
    Activity, Actor, Author, Doubt, DoubtfulFile, Ledger, MassDeletion, Quantity, Restore, RestoreCounts,
};

/// Losses are unusual if they exceed this many times the usual level.
const UNUSUAL_FACTOR: u64 = 2;
/// A shorter pause does not end a run of losses.
const PAUSE_MS: u64 = 10 * 60_000;

/// The changes of one author in one bucket.
#[derive(Clone, Debug, PartialEq)]
pub struct Trail {
    actor: Actor,
    bucket: String,
    /// The oldest first.
    hours: Vec<Activity>,
}

impl Trail {
    /// Sorts a tenant's activity into trails, by bucket and author. Rows from before level 5 name no bucket, and are left out.
    pub fn all(rows: impl IntoIterator<Item = Activity>) -> Vec<Self> {
        let mut trails = BTreeMap::new();
        for row in rows.into_iter().filter(|row| !row.bucket.is_empty()) {
            let actor = row.actor.clone().unwrap_or_default();
            let name = (row.bucket.clone(), actor.to_string());
            let empty = Self { actor, bucket: row.bucket.clone(), hours: Vec::new() };
            trails.entry(name).or_insert(empty).hours.push(row);
        }
        let mut trails: Vec<Self> = trails.into_values().collect();
        for trail in &mut trails {
            trail.hours.sort_by_key(|hour| hour.first_ms);
        }
        trails
    }

    /// The author.
    pub fn actor(&self) -> &Actor {
        &self.actor
    }

    /// The name of the bucket.
    pub fn bucket(&self) -> &str {
        &self.bucket
    }

    /// The hours from the one that has this time.
    pub fn hours_from(&self, time_ms: u64) -> impl DoubleEndedIterator<Item = &Activity> {
        self.hours.iter().filter(move |hour| hour.first_ms / HOUR_MS >= time_ms / HOUR_MS)
    }

    /// The counted losses in the [hours from](Self::hours_from) this time that no closed alarm has explained.
    pub fn unexplained(&self, time_ms: u64) -> Quantity {
        let mut sum = Quantity::default();
        for hour in self.hours_from(time_ms) {
            sum.add(hour.unexplained());
        }
        sum
    }

    /// The counted versions that the author lost on a usual day: the median of the seven days before the hour of this time. Unlike a
    /// mean, the median does not rise with an attack of up to three days.
    pub fn usual_per_day(&self, time_ms: u64) -> u64 {
        let mut days = [0_u64; (LOOK_BACK_MS / DAY_MS) as usize];
        for hour in &self.hours {
            let Some(hours_before) = (time_ms / HOUR_MS).checked_sub(hour.first_ms / HOUR_MS + 1) else {
                continue;
            };
            if let Some(day) = usize::try_from(hours_before / 24).ok().and_then(|day| days.get_mut(day)) {
                *day = day.saturating_add(hour.counted.unwrap_or_default().versions);
            }
        }
        days.sort_unstable();
        days[days.len() / 2]
    }

    /// Whether the unexplained losses between two times are well above the usual level before them.
    pub fn is_unusual(&self, from_ms: u64, now_ms: u64) -> bool {
        let days = now_ms.saturating_sub(from_ms).div_ceil(DAY_MS).max(1);
        let usual = self.usual_per_day(from_ms).saturating_mul(days);
        self.unexplained(from_ms).versions > usual.saturating_mul(UNUSUAL_FACTOR)
    }

    /// The time at which the unexplained losses since `from_ms` began, if there are any.
    ///
    /// The ordinary work of a stolen key is left out: the losses begin with the first hour that is unusual even for a whole day, or
    /// with the run of changes that leads into that hour. If no hour stands out, all of them count.
    pub fn began_ms(&self, from_ms: u64) -> Option<u64> {
        let usual = self.usual_per_day(from_ms).saturating_mul(UNUSUAL_FACTOR);
        let hours: Vec<&Activity> = self.hours.iter().filter(|hour| hour.first_loss_ms != 0).collect();
        let is_recent = |hour: &&Activity| hour.first_ms / HOUR_MS >= from_ms / HOUR_MS;
        let standing_out =
            hours.iter().position(|hour| is_recent(hour) && hour.unexplained().versions > usual);
        let place = standing_out.or_else(|| hours.iter().position(is_recent))?;
        let mut began_ms = hours[place].first_loss_ms;
        // The run of a program that loses versions all day has no beginning.
        let hours_max = if usual == 0 { place } else { 1 };
        for hour in hours[..place].iter().rev().take(hours_max) {
            if hour.last_ms.saturating_add(PAUSE_MS) < began_ms {
                break;
            }
            began_ms = began_ms.min(hour.first_loss_ms);
        }
        Some(began_ms)
    }

    /// The time of the author's first change that weakened protection, in the week before this time.
    pub fn prepared_ms(&self, time_ms: u64) -> Option<u64> {
        let week = time_ms.saturating_sub(LOOK_BACK_MS).max(1)..time_ms;
        self.hours.iter().map(|hour| hour.first_weakening_ms).find(|ms| week.contains(ms))
    }

    /// Whether the author had put a version until this time.
    pub fn has_put(&self, time_ms: u64) -> bool {
        self.hours.iter().any(|hour| (1..=time_ms).contains(&hour.first_put_ms))
    }

    /// Whether the author had deleted or replaced a version until this time, be it a scratch object.
    pub fn has_removed(&self, time_ms: u64) -> bool {
        self.hours.iter().any(|hour| (1..=time_ms).contains(&hour.first_removal_ms))
    }

    /// The counted versions that were lost in each column of a chart.
    pub fn series(&self, chart: Chart) -> Vec<u64> {
        let mut columns = vec![0_u64; chart.columns];
        for hour in self.hours_from(chart.from_ms) {
            let column = (hour.first_ms - chart.from_ms) / chart.column_ms;
            if let Some(sum) = usize::try_from(column).ok().and_then(|column| columns.get_mut(column)) {
                *sum = sum.saturating_add(hour.counted.unwrap_or_default().versions);
            }
        }
        columns
    }
}

/// The time axis of a chart of losses. Each column has whole hours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Chart {
    from_ms: u64,
    column_ms: u64,
    columns: usize,
}

impl Chart {
    const COLUMNS_MAX: u64 = 48;

    /// The chart that shows a day before `since_ms`, and all hours until `now_ms`.
    pub fn around(since_ms: u64, now_ms: u64) -> Self {
        let first_hour = since_ms.min(now_ms).saturating_sub(DAY_MS) / HOUR_MS;
        let hours = now_ms / HOUR_MS + 1 - first_hour;
        let column_hours = hours.div_ceil(Self::COLUMNS_MAX);
        let columns = usize::try_from(hours.div_ceil(column_hours)).unwrap_or_default();
        Self { from_ms: first_hour * HOUR_MS, column_ms: column_hours * HOUR_MS, columns }
    }

    /// The beginning of the first column.
    pub fn begin_ms(self) -> u64 {
        self.from_ms
    }

    /// The width of a column.
    pub fn column_ms(self) -> u64 {
        self.column_ms
    }
}

impl Activity {
    /// The counted losses that no closed alarm has explained.
    pub fn unexplained(&self) -> Quantity {
        self.counted.unwrap_or_default().less(self.examined.unwrap_or_default())
    }
}

impl MassDeletion {
    /// The suspect, with the description of its access key.
    pub fn author(&self) -> Author {
        Author { actor: self.actor.clone(), description: self.description.clone(), first_ms: 0 }
    }

    /// The last millisecond before the suspect's first loss, and before a preparation of the week before.
    pub fn as_of_ms(&self) -> u64 {
        let is_recent =
            self.prepared_ms != 0 && self.began_ms.saturating_sub(self.prepared_ms) <= LOOK_BACK_MS;
        let first_ms = if is_recent { self.began_ms.min(self.prepared_ms) } else { self.began_ms };
        first_ms.saturating_sub(1)
    }
}

impl Ledger {
    /// The open alarms. Below level 5, there is one for the whole tenant.
    pub fn alarms(&self) -> &[MassDeletion] {
        if self.suspects.is_empty() { self.alarm.as_slice() } else { &self.suspects }
    }

    /// The time to which the whole tenant has to return, if it has an alarm.
    pub fn advised_ms(&self) -> Option<u64> {
        self.alarms().iter().map(MassDeletion::as_of_ms).min()
    }

    /// The restore that undoes the changes of all suspects. `None` without an alarm, and for an alarm from before level 5.
    pub fn advised_undo(&self) -> Option<Restore> {
        let began_ms = self.suspects.iter().map(|suspect| suspect.began_ms).min()?;
        let mut authors = Vec::new();
        for actor in self.suspects.iter().flat_map(|suspect| &suspect.actor) {
            if !authors.contains(actor) {
                authors.push(actor.clone());
            }
        }
        let preparations = self.suspects.iter().map(|suspect| suspect.prepared_ms);
        let prepared_ms = preparations.filter(|ms| (1..began_ms).contains(ms)).min();
        Some(Restore {
            tenant: self.tenant.clone(),
            as_of_ms: began_ms.saturating_sub(1),
            // The new keys of a working program may be its backups.
            removes_newer: !self.suspects.iter().any(|suspect| suspect.has_worked),
            unlocks: true,
            authors,
            prepared_ms: prepared_ms.map_or(0, |ms| ms - 1),
            ..Default::default()
        })
    }

    /// The command that undoes the attack, if the tenant has an alarm.
    pub fn advised_command(&self) -> Option<String> {
        let as_of_ms = self.advised_ms()?;
        let whole = Restore { tenant: self.tenant.clone(), as_of_ms, unlocks: true, ..Default::default() };
        Some(self.advised_undo().unwrap_or(whole).command())
    }
}

impl RestoreCounts {
    /// The files of a plan that somebody has to look at.
    pub fn doubts(&self) -> u64 {
        [self.edited, self.losses_left, self.own_work, self.unknown_changes]
            .into_iter()
            .fold(0, u64::saturating_add)
    }
}

impl Restore {
    /// The restore that also undoes the suspicious losses among the files of this one's plan. `None` if there are none.
    pub fn widened(&self, files: &[DoubtfulFile], authors: &[Author]) -> Option<Self> {
        let losses = Vec::from_iter(files.iter().filter(|file| file.doubt() == Doubt::LossLeft));
        let first_ms = losses.iter().map(|file| file.time_ms).min()?;
        let mut wider = Self { as_of_ms: self.as_of_ms.min(first_ms.saturating_sub(1)), ..self.clone() };
        if wider.prepared_ms >= wider.as_of_ms {
            wider.prepared_ms = 0;
        }
        let ids = BTreeSet::from_iter(losses.iter().map(|file| file.author));
        for author in authors.iter().filter(|author| self.is_by_author() && ids.contains(&author.id())) {
            if !wider.authors.contains(&author.actor()) {
                wider.authors.push(author.actor());
            }
        }
        Some(wider)
    }

    /// One wider restore for each author of a suspicious loss, by the author's id. Some of these authors may be honest, and one
    /// restore for all would undo their work.
    pub fn widened_by_author(&self, files: &[DoubtfulFile], authors: &[Author]) -> Vec<(u64, Self)> {
        let mut by_author = std::collections::BTreeMap::<u64, Vec<DoubtfulFile>>::new();
        for file in files {
            by_author.entry(file.author).or_default().push(file.clone());
        }
        by_author.into_iter().filter_map(|(id, files)| Some((id, self.widened(&files, authors)?))).collect()
    }

    /// The command that begins this restore.
    pub fn command(&self) -> String {
        let time = |ms| Timestamp::from_millis(ms).to_exact_string();
        let mut words = vec![format!("clusterctl tenant restore {}", self.tenant)];
        for author in &self.authors {
            words.push(format!("--by {}", author.word()));
        }
        words.push(format!(
            "{} {}",
            if self.is_by_author() { "--since" } else { "--as-of" },
            time(self.as_of_ms)
        ));
        if self.prepared_ms != 0 {
            words.push(format!("--prepared-since {}", time(self.prepared_ms)));
        }
        if !self.bucket.is_empty() {
            words.push(format!("--bucket {}", self.bucket));
        }
        if !self.prefix.is_empty() {
            let option = if self.is_key { "--key" } else { "--prefix" };
            words.push(format!(
                "{option}={}",
                crate::text::shell_word(&String::from_utf8_lossy(&self.prefix))
            ));
        }
        if !self.into.is_empty() {
            words.push(format!("--into {}", self.into));
        }
        let flags = [
            (self.removes_newer, "--remove-newer"),
            (self.undoes_edits, "--undo-edits"),
            (!self.unlocks, "--keep-locks"),
        ];
        for (is_set, flag) in flags {
            if is_set {
                words.push(flag.to_owned());
            }
        }
        words.join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 100 * DAY_MS;

    /// A trail with these losses, each that many hours before now.
    fn trail(losses: &[(u64, u64)]) -> Trail {
        let hour = |&(hours_before, versions): &(u64, u64)| {
            let time_ms = NOW_MS - hours_before * HOUR_MS;
            Activity {
                bucket: "b".into(),
                first_ms: time_ms,
                last_ms: time_ms,
                first_loss_ms: time_ms,
                counted: Some(Quantity { versions, bytes: 0 }),
                ..Default::default()
            }
        };
        Trail::all(losses.iter().map(hour)).remove(0)
    }

    /// A nightly pruning is no part of an attack, but the small beginning of an attack is.
    #[test]
    fn the_usual_level_decides_where_an_attack_begins() {
        let from_ms = NOW_MS - DAY_MS;
        let mut losses = Vec::from_iter((0..8).map(|day| (day * 24 + 10, 30)));
        assert!(!trail(&losses).is_unusual(from_ms, NOW_MS));
        losses.push((1, 500));
        assert_eq!(trail(&losses).usual_per_day(from_ms), 30);
        assert!(trail(&losses).is_unusual(from_ms, NOW_MS));
        assert_eq!(trail(&losses).began_ms(from_ms), Some(NOW_MS - HOUR_MS));
        assert_eq!(trail(&[(10, 20), (1, 180)]).began_ms(from_ms), Some(NOW_MS - 10 * HOUR_MS));
    }

    /// Three days of a slow attack do not become the usual level.
    #[test]
    fn an_attack_does_not_become_usual() {
        assert_eq!(trail(&[(30, 90), (54, 90), (78, 90)]).usual_per_day(NOW_MS - DAY_MS), 0);
    }

    /// A chart has each loss once, however long its time is.
    #[test]
    fn charts_have_all_losses() {
        for hours_before in [0, 23, 24, 700] {
            let chart = Chart::around(NOW_MS - hours_before * HOUR_MS, NOW_MS);
            let series = trail(&[(hours_before + 24, 1), (0, 2)]).series(chart);
            assert!(series.len() <= 48 && series[0] == 1 && series.last() == Some(&2), "{series:?}");
        }
    }
}
