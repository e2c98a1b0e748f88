//! The plans for slots that have to leave their disks or their failure domains.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;

use proto::{ByteSize, DiskId, ErrorCode, Failure};

use crate::create::shortage_without;
use crate::fill::{DiskFill, Fill};
use crate::group::{Group, Slot};
use crate::profile::Profile;
use crate::reject::{NoLegalPlace, Rejected, Shortage};
use crate::tree::tier;

use super::{Cause, GroupState, Layout, PlannedMove, slot_index};

/// The effort to empty disks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DrainPlan {
    /// Number of slots that have to move.
    pub slots: u64,
    /// Bytes of these slots.
    pub bytes: u64,
    /// The moves of those that find a place.
    pub moves: Vec<PlannedMove>,
    /// Why the others stay.
    pub obstacle: Option<CannotLeave>,
}

/// Why disks cannot be emptied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CannotLeave {
    /// The other disks cannot keep the policy of a profile.
    NoLegalPlace(NoLegalPlace),
    /// The other disks that may take the slots have too little space.
    NoRoom {
        /// Bytes that would move.
        bytes: u64,
        /// Bytes of them that find no space.
        missing: u64,
        /// Highest level to which disks are filled, in percent.
        full_percent: u32,
    },
}

impl fmt::Display for CannotLeave {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoLegalPlace(error) => error.fmt(f),
            Self::NoRoom { bytes, missing, full_percent } => write!(
                f,
                "{} would move, and {} of it finds no space on other disks that may take it, filled up to {full_percent} %: \
                 add disks, or delete data",
                ByteSize(*bytes),
                ByteSize(*missing),
            ),
        }
    }
}

impl std::error::Error for CannotLeave {}

impl From<CannotLeave> for Failure {
    fn from(error: CannotLeave) -> Self {
        match error {
            CannotLeave::NoLegalPlace(error) => error.into(),
            CannotLeave::NoRoom { .. } => Self::new(ErrorCode::NoLegalPlace, error.to_string()),
        }
    }
}

impl Layout<'_> {
    /// Moves all slots off these disks, the largest first. A slot that finds no place stays. The plan cannot foresee the data that
    /// clients write meanwhile.
    pub fn drain(&mut self, disks: &BTreeSet<DiskId>) -> DrainPlan {
        self.close(disks.iter().copied());
        let mut slots = Vec::new();
        for disk in disks {
            slots.extend(self.map.groups_on(*disk).filter_map(|row| {
                let group = self.find_group(row.id)?;
                let slot = self.groups[group].disks.iter().position(|at| self.tree.ids[*at] == *disk)?;
                Some((Reverse(self.groups[group].bytes), group, slot))
            }));
        }
        slots.sort_unstable();
        let mut plan = DrainPlan { slots: slots.len() as u64, ..DrainPlan::default() };
        let mut missing = 0_u64;
        for (Reverse(bytes), group, slot) in slots {
            plan.bytes = plan.bytes.saturating_add(bytes);
            let seeker = self.seeker(group, slot);
            if let Some(to) = seeker.choose(&[], Cause::Drain(None)) {
                plan.moves.push(self.shift(group, slot, to));
            } else if plan.obstacle.is_some()
                || self.usable().any(|disk| seeker.is_excess(disk).is_some() && seeker.is_vacant(disk))
            {
                missing = missing.saturating_add(bytes);
            } else {
                plan.obstacle = Some(CannotLeave::NoLegalPlace(self.shortage(group, slot)));
            }
        }
        if (plan.moves.len() as u64) < plan.slots {
            let full_percent = self.fills.backfill_full_percent;
            plan.obstacle.get_or_insert(CannotLeave::NoRoom { bytes: plan.bytes, missing, full_percent });
        }
        plan
    }

    /// Moves the slots of the chosen groups that break their policy. The plan has an obstacle if some find no room.
    pub fn legalize(&mut self, is_chosen: impl Fn(&Group) -> bool) -> DrainPlan {
        let mut plan = DrainPlan::default();
        let mut missing = 0_u64;
        for group in 0..self.groups.len() {
            let GroupState { row, profile, bytes: slot_bytes, .. } = self.groups[group];
            if !is_chosen(row) {
                continue;
            }
            for slot in 0..row.slots.len() {
                let seeker = self.seeker(group, slot);
                if seeker.is_excess(seeker.from) == Some(true)
                    && let Some(to) = seeker.choose(&[], Cause::Policy)
                {
                    plan.moves.push(self.shift(group, slot, to));
                }
            }
            let excess = self.excess_slots(group, self.profiles[profile].row);
            self.groups[group].is_below_policy = excess > 0;
            plan.slots += excess as u64;
            missing = missing.saturating_add(slot_bytes.saturating_mul(excess as u64));
        }
        plan.slots += plan.moves.len() as u64;
        plan.bytes = plan.moves.iter().map(|planned| planned.bytes).fold(missing, u64::saturating_add);
        if missing > 0 {
            let full_percent = self.fills.backfill_full_percent;
            plan.obstacle = Some(CannotLeave::NoRoom { bytes: plan.bytes, missing, full_percent });
        }
        plan
    }

    fn excess_slots(&self, group: usize, profile: &Profile) -> usize {
        let counts = self.counts(group);
        let domains = tier(profile.failure_domain()).into_iter().flat_map(|tier| self.tree.of_tier(tier));
        domains
            .map(|(at, _)| usize::from(counts[at].unsigned_abs()).saturating_sub(profile.domain_slots_max()))
            .sum()
    }

    /// The fullest usable disk once all moves have ended.
    pub fn fullest(&self) -> Option<DiskFill> {
        let fills = self.usable().map(|at| {
            let disk = &self.disks[at];
            DiskFill {
                disk: self.tree.ids[at],
                permille: Fill::of(disk.space.used_bytes.into(), disk.space.size_bytes.into()).permille(),
            }
        });
        fills.min_by_key(|fill| Reverse(fill.permille))
    }

    fn shortage(&self, group: usize, slot: usize) -> NoLegalPlace {
        let GroupState { row, profile, disks, .. } = &self.groups[group];
        let profile = self.profiles[*profile].row;
        let closed = self
            .map
            .disks()
            .values()
            .zip(&self.disks)
            .filter(|(row, disk)| self.map.is_usable(row) && !disk.is_usable);
        let closed = BTreeSet::from_iter(closed.map(|(row, _)| row.id));
        let shortage = shortage_without(self.map, profile, profile.failure_domain(), &closed);
        let mut others = Vec::from_iter(disks.iter().map(|disk| self.tree.ids[*disk]));
        let leaving = Vec::from_iter(
            row.slots.iter().filter_map(Slot::source).chain([others.remove(slot)]).chain(closed),
        );
        let rejected = Rejected::collect(self.map, profile, &others, &leaving);
        NoLegalPlace::new(profile, shortage.unwrap_or(Shortage::Slot(slot_index(slot))), rejected)
    }
}
