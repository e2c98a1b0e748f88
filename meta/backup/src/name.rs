//! The names of the files, by which chains are found without reading the files.

use std::fmt;

use proto::text::hex;
use proto::time::Period;
use proto::{Timestamp, wire};

/// The time between two backups counts for at most this fraction of the period for which backups are kept.
const STEPS_KEPT_MIN: u64 = 4;

/// `cadole-81c204e5-20261225T181000Z-1234.full`, or `.incremental`.
///
/// The names of one cluster are ordered by their position in the log, since a clock may have been wrong. A restore continues at
/// a position beyond all lost ones, so the order also holds across restores.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    /// The first digits of the cluster's id.
    pub cluster: String,
    /// The last entry of the log that the backup covers.
    pub index: u64,
    time: Timestamp,
    is_incremental: bool,
}

/// Parses `20261225T181000Z`.
fn parse_time(text: &str) -> Option<Timestamp> {
    Some(Timestamp::from_millis(text.parse::<jiff::Timestamp>().ok()?.as_millisecond().try_into().ok()?))
}

impl Name {
    /// The name of a backup.
    pub fn of(head: &wire::BackupHead) -> Self {
        Self {
            cluster: Self::digits(head.totals.as_ref().map_or(&[], |totals| &totals.cluster_id)),
            time: Timestamp::from_millis(head.time_ms / 1000 * 1000),
            index: head.index,
            is_incremental: head.after_index > 0,
        }
    }

    /// The digits of a cluster's id that names have.
    pub fn digits(cluster_id: &[u8]) -> String {
        hex(cluster_id.get(..4).unwrap_or(cluster_id))
    }

    /// `None` for the name of another file.
    pub fn parse(text: &str) -> Option<Self> {
        let (stem, kind) = text.strip_prefix("cadole-")?.split_once('.')?;
        let [cluster, time, index] = stem.split('-').collect::<Vec<_>>()[..] else { return None };
        let (cluster, time, is_incremental) = (cluster.to_owned(), parse_time(time)?, kind == "incremental");
        let name = Self { cluster, time, index: index.parse().ok()?, is_incremental };
        (name.to_string() == text).then_some(name)
    }

    /// Whether the backup is dated less than `period` before or after `now`.
    pub fn is_within(&self, Period(period_ms): Period, now: Timestamp) -> bool {
        self.time.as_millis().abs_diff(now.as_millis()) < period_ms
    }

    /// The chain that ends with the last of these ordered names. `None` without a full backup.
    pub fn chain(names: &[Self]) -> Option<&[Self]> {
        names.get(names.iter().rposition(|name| !name.is_incremental)?..)
    }

    /// Those of the ordered names that no state within `keep` before the last backup needs.
    ///
    /// The age of a backup is the sum of the steps from each later backup to the next. A step back in time counts as nothing, and
    /// a long step as a quarter of `keep`. So a clock that jumps makes no recent backup old, and no backup stays young for ever.
    pub fn unneeded(names: &[Self], Period(keep_ms): Period) -> &[Self] {
        let (mut age_ms, mut later_ms) = (0_u64, 0_u64);
        let oldest_needed = names.iter().rposition(|name| {
            let step_ms =
                later_ms.saturating_sub(name.time.as_millis()).min(keep_ms.div_ceil(STEPS_KEPT_MIN));
            (age_ms, later_ms) = (age_ms.saturating_add(step_ms), name.time.as_millis());
            !name.is_incremental && age_ms >= keep_ms
        });
        &names[..oldest_needed.unwrap_or(0)]
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.is_incremental { "incremental" } else { "full" };
        let time = self.time.to_string().replace(['-', ':'], "");
        write!(f, "cadole-{}-{time}-{}.{kind}", self.cluster, self.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(second: u64, after_index: u64) -> Name {
        let totals = Some(wire::Totals { cluster_id: vec![0xab; 16].into(), ..Default::default() });
        Name::of(&wire::BackupHead { after_index, index: second * 10, time_ms: second * 1000 + 7, totals })
    }

    /// Only the names of backups parse, so no other file is ever removed.
    #[test]
    fn names_parse() {
        let text = "cadole-abababab-19700101T000001Z-10.full";
        assert_eq!((name(1, 0).to_string().as_str(), Name::parse(text)), (text, Some(name(1, 0))));
        for other in [
            text.replace("full", "full.copy"),
            text.replace("-10", "-010"),
            text.replace("1970", ""),
            "notes".into(),
        ] {
            assert_eq!(Name::parse(&other), None, "{other}");
        }
    }

    /// A chain begins with the newest full backup. The chain of each state that is still wanted stays whole.
    #[test]
    fn chains_stay_whole() {
        let names = [name(1, 5), name(2, 0), name(3, 20), name(4, 0), name(5, 40), name(6, 50)];
        assert_eq!(
            (Name::chain(&names), Name::chain(&names[..3]), Name::chain(&names[..1])),
            (Some(&names[3..]), Some(&names[1..3]), None)
        );
        let unneeded = |keep_s: u64| Name::unneeded(&names, Period(keep_s * 1000)).len();
        assert_eq!([0, 4, 5].map(unneeded), [3, 1, 0]);
    }

    /// Full backups in the order of the log, which are dated on these days.
    fn dated(days: impl IntoIterator<Item = u64>) -> Vec<Name> {
        let on = |(index, day)| Name { index, ..name(day * 86_400, 0) };
        (1..).zip(days).map(on).collect()
    }

    /// A clock that is ahead, or was ahead or behind, removes no recent backup. Wrongly dated backups are removed in their turn.
    #[test]
    fn wrong_clocks_remove_nothing_recent() {
        let unneeded = |days: &[u64]| Name::unneeded(&dated(days.to_vec()), Period(7 * 86_400_000)).len();
        assert_eq!(unneeded(&Vec::from_iter(500..510)), 2);
        for days in [&[500, 900][..], &[500, 900, 500], &[500, 100, 500], &[497, 498, 499, 500, 900, 500]] {
            assert_eq!(unneeded(days), 0, "{days:?}");
        }
        assert_eq!(unneeded(&Vec::from_iter([900].into_iter().chain(500..508))), 1);
    }

    /// A backup that is dated in the future is not the newest, and its chain is not extended.
    #[test]
    fn the_log_orders_backups() {
        let names = dated([900, 500]);
        assert!(names.is_sorted());
        let is_recent =
            |name: &Name| name.is_within(Period(86_400_000), Timestamp::from_millis(500 * 86_400_000));
        assert_eq!([&names[0], &names[1]].map(is_recent), [false, true]);
    }
}
