//! The names of the files, by which chains are found without reading the files.

use std::fmt;

use proto::text::hex;
use proto::{Timestamp, wire};

/// `cadole-81c204e5-20261225T181000Z-1234.full`, or `.incremental`. The names of one cluster are ordered by their age.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    /// The first digits of the cluster's id.
    pub cluster: String,
    time: String,
    index: u64,
    is_incremental: bool,
}

fn compact(time: Timestamp) -> String {
    time.to_string().replace(['-', ':'], "")
}

impl Name {
    /// The name of a backup.
    pub fn of(head: &wire::BackupHead) -> Self {
        Self {
            cluster: Self::digits(head.totals.as_ref().map_or(&[], |totals| &totals.cluster_id)),
            time: compact(Timestamp::from_millis(head.time_ms)),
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
        let (cluster, time, is_incremental) = (cluster.to_owned(), time.to_owned(), kind == "incremental");
        let name = Self { cluster, time, index: index.parse().ok()?, is_incremental };
        (name.time.len() == compact(Timestamp::ZERO).len() && name.to_string() == text).then_some(name)
    }

    /// Whether the backup began at this time or before.
    pub fn is_from_before(&self, time: Timestamp) -> bool {
        self.time <= compact(time)
    }

    /// The chain that ends with the last of these ordered names. `None` without a full backup.
    pub fn chain(names: &[Self]) -> Option<&[Self]> {
        names.get(names.iter().rposition(|name| !name.is_incremental)?..)
    }

    /// Those of the ordered names that no state from `time` on needs.
    pub fn unneeded(names: &[Self], time: Timestamp) -> &[Self] {
        &names
            [..names.iter().rposition(|name| !name.is_incremental && name.is_from_before(time)).unwrap_or(0)]
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.is_incremental { "incremental" } else { "full" };
        write!(f, "cadole-{}-{}-{}.{kind}", self.cluster, self.time, self.index)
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
        let unneeded = |second: u64| Name::unneeded(&names, Timestamp::from_millis(second * 1000)).len();
        assert_eq!([1, 2, 3, 4, 99].map(unneeded), [0, 1, 1, 3, 3]);
    }
}
