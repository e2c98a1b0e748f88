//! The work that an interrupted proof need not repeat.

use std::collections::BTreeSet;

use placement::Tolerance;
use proto::GroupId;
use serde::{Deserialize, Serialize};

use crate::judge::Tally;
use crate::report::{Counts, Tolerated};

/// The groups that have passed so far. A group with a finding is checked again, since a repair may have healed it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Checkpoint {
    /// Cluster time at the first beginning.
    pub began_ms: u64,
    /// The first estimate of all stripes, so that each stripe is sampled with the same probability.
    pub(crate) stripes: u64,
    pub(crate) groups: BTreeSet<u32>,
    /// The amounts in these groups.
    pub counts: Counts,
    tolerates: Tolerated,
}

impl Checkpoint {
    pub(crate) fn new(began_ms: u64, stripes: u64) -> Self {
        let tolerates = Tolerance::UNLIMITED.into();
        Self { began_ms, stripes, groups: BTreeSet::new(), counts: Counts::default(), tolerates }
    }

    pub(crate) fn add(&mut self, group: GroupId, passed: &Tally) {
        self.groups.insert(group.0);
        self.counts.add(&passed.counts);
        self.tolerates = self.tolerance().min_of(passed.tolerance).into();
    }

    pub(crate) fn tolerance(&self) -> Tolerance {
        let Tolerated { disks, nodes, racks, sites, further_disks } = self.tolerates;
        Tolerance { disks, nodes, racks, sites, further_disks, readable: true }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_is_frozen() {
        let golden = concat!(
            r#"{"began_ms":5,"stripes":9,"groups":[3],"counts":{"extents":0,"bytes":0,"stripes":0,"stripes_sampled":0,"#,
            r#""stripes_failed":0,"bytes_read":0,"extents_degraded":0,"extents_unreadable":0},"#,
            r#""tolerates":{"disks":2,"nodes":2,"racks":1}}"#
        );
        let mut passed = Tally::new(0);
        passed.tolerance =
            Tolerance { disks: 2, nodes: 2, racks: 1, sites: 0, further_disks: 0, readable: true };
        let mut checkpoint = Checkpoint::new(5, 9);
        checkpoint.add(GroupId(3), &passed);
        assert_eq!(serde_json::to_string(&checkpoint).unwrap(), golden);
        assert_eq!(serde_json::from_str::<Checkpoint>(golden).unwrap(), checkpoint);
    }
}
