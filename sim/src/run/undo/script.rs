//! The story of a drill, as its seed draws it: the tenant's past, the attack, and the habits of the operator.

use proto::limits::{DAY_MS, HOUR_MS};
use simhost::Stream;

use super::operator::Widening;

/// The buckets in which the clerk works. One of them has versioning.
pub(super) const DOCUMENTS: &str = "documents";
pub(super) const PHOTOS: &str = "photos";
/// The bucket of the backup program.
pub(super) const BACKUPS: &str = "backups";
pub(super) const BUCKETS: [&str; 3] = [DOCUMENTS, PHOTOS, BACKUPS];

/// The access keys of the honest programs.
pub(super) const CLERK: &str = "CLERK";
pub(super) const BACKUP: &str = "BACKUP";
/// Access keys with which no program works.
pub(super) const SPARE_KEYS: [&str; 3] = ["SPARE1", "SPARE2", "SPARE3"];

/// The backup program prunes at this age, and its bucket declares that as its routine.
pub(super) const PRUNED_AFTER_MS: u64 = 5 * DAY_MS / 2;
/// An attack has at most five long pauses, so all of it lies within the 24 hours that an alarm counts.
const PAUSE_MS_MAX: u64 = 4 * HOUR_MS;

/// The way in which an intruder destroys files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Overwrite,
    /// Puts the encrypted file under a new name, and deletes the original.
    Rename,
    Delete,
    /// Deletes all versions of each file by their ids.
    DeleteVersions,
    /// Only sets an expiry rule, which begins to delete after this time.
    Rule {
        delay_ms: u64,
    },
    /// Only suspends versioning, or sets a rule that would delete everything in a month.
    Weaken,
}

/// A part of an attack without a long pause.
#[derive(Clone, Copy, Debug)]
pub(super) struct Strike {
    pub(super) key: &'static str,
    pub(super) bucket: &'static str,
    pub(super) method: Method,
    pub(super) files_max: usize,
    /// The time that passes afterwards; 0 for only a few seconds.
    pub(super) pause_ms: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Script {
    /// The days of honest work before the day of the attack. After only one, the cluster does not know the usual losses.
    pub(super) days: u64,
    /// The day of the second full backup. On the day of the attack, its chunks are young enough for scratch objects.
    pub(super) full_backup_day: u64,
    pub(super) versioned: Vec<&'static str>,
    /// The files that the clerk changes on each day.
    pub(super) edits_per_day: u64,
    /// The clerk opens and saves files that the intruder has just changed.
    pub(super) edits_on_top: bool,
    pub(super) strikes: Vec<Strike>,
    /// The operator watches `health` during the attack, and not only after it.
    pub(super) is_operator_on_duty: bool,
    pub(super) widening: Widening,
}

impl Script {
    pub(super) fn draw(draws: &Stream, is_tangled: bool) -> Self {
        let days = if draws.chance(150_000) { 1 } else { 7 };
        let mut versioned = vec![[DOCUMENTS, PHOTOS][draws.index(2)]];
        if draws.chance(400_000) {
            versioned.push(BACKUPS);
        }
        Self {
            days,
            full_backup_day: days.saturating_sub(draws.below(4)).max(1),
            versioned,
            edits_per_day: draws.between(4, 8),
            edits_on_top: is_tangled || draws.chance(300_000),
            strikes: with_enough_losses(draws, draw_strikes(draws, is_tangled)),
            is_operator_on_duty: !is_tangled && draws.chance(400_000),
            widening: [Widening::Never, Widening::ForSuspects, Widening::Always][draws.index(3)],
        }
    }

    pub(super) fn attacks(&self, bucket: &str) -> bool {
        self.strikes.iter().any(|strike| strike.bucket == bucket)
    }

    /// Whether the cluster has had the time to learn the usual losses of each program.
    pub(super) fn has_habits(&self) -> bool {
        self.days > 1
    }
}

fn draw_strikes(draws: &Stream, is_tangled: bool) -> Vec<Strike> {
    let any_bucket = [DOCUMENTS, PHOTOS, DOCUMENTS, PHOTOS, BACKUPS][draws.index(5)];
    let (keys, bucket): (&[&'static str], _) = match draws.below(20) {
        _ if is_tangled => (&SPARE_KEYS, DOCUMENTS),
        0..8 => (&SPARE_KEYS[..1], any_bucket),
        8..13 => (&SPARE_KEYS, any_bucket),
        13..17 => (&[BACKUP], BACKUPS),
        17 => (&[BACKUP], any_bucket),
        18 => (&[SPARE_KEYS[0], BACKUP], any_bucket),
        _ => (&[CLERK], DOCUMENTS),
    };
    let strike = |key, bucket, method, files_max| {
        let pause_ms = if draws.chance(500_000) { 0 } else { draws.skewed(5 * 60_000, PAUSE_MS_MAX) };
        Strike { key, bucket, method, files_max, pause_ms }
    };
    if !is_tangled && draws.chance(150_000) {
        let delay_ms = if draws.chance(500_000) { 0 } else { draws.between(HOUR_MS, PAUSE_MS_MAX) };
        return vec![strike(keys[0], bucket, Method::Rule { delay_ms }, usize::MAX)];
    }

    // Each key has a part of the first bucket, and the last one takes the rest.
    let parts = if keys.len() == 1 { 1 + draws.index(3) } else { 2 + draws.index(2) };
    let mut strikes = Vec::new();
    for (part, key) in (1..=parts).zip(keys.iter().cycle()) {
        let files_max = if part == parts { usize::MAX } else { 5 + draws.index(65) };
        let method = if is_tangled { Method::Overwrite } else { draw_method(draws) };
        strikes.push(strike(*key, bucket, method, files_max));
    }
    let last_key = strikes[parts - 1].key;
    if draws.chance(300_000) {
        strikes.insert(0, strike(last_key, bucket, Method::Weaken, 0));
    }
    let other = BUCKETS[draws.index(BUCKETS.len())];
    if other != bucket && draws.chance(300_000) {
        strikes.push(strike(last_key, other, draw_method(draws), 10 + draws.index(150)));
    }
    strikes
}

/// An attack on the backups often stays below the threshold, and the drill then has no restore. So most go on in the documents.
fn with_enough_losses(draws: &Stream, mut strikes: Vec<Strike>) -> Vec<Strike> {
    let first = strikes[0];
    if first.bucket == BACKUPS && draws.fork("enough losses").chance(600_000) {
        let method = Method::Overwrite;
        strikes.push(Strike { bucket: DOCUMENTS, method, files_max: usize::MAX, pause_ms: 0, ..first });
    }
    strikes
}

fn draw_method(draws: &Stream) -> Method {
    match draws.below(8) {
        0..4 => Method::Overwrite,
        4 => Method::Rename,
        5..7 => Method::Delete,
        _ => Method::DeleteVersions,
    }
}
