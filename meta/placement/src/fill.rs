//! Fill levels of disks, without floats.

use std::cmp::Reverse;
use std::fmt;

use proto::DiskId;
use serde::Serialize;

/// The fill level of one disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct DiskFill {
    /// The disk.
    pub disk: DiskId,
    /// Bytes on the disk, in thousandths of its capacity.
    pub permille: u32,
}

/// The differences between the fill levels of the disks that take slots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Imbalance {
    /// The bytes on all disks divided by their capacity, in thousandths.
    pub mean_permille: u32,
    /// The fullest disk; the one with the lowest id if there are several.
    pub fullest: Option<DiskFill>,
    /// The emptiest disk; the one with the lowest id if there are several.
    pub emptiest: Option<DiskFill>,
    /// Disks that are farther from the mean than the goal allows.
    pub outside: usize,
}

/// `mean 52.0 %, emptiest disk 7 at 0.0 %, fullest disk 3 at 57.8 %, 12 disks outside the goal`.
impl fmt::Display for Imbalance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "mean {}", percent(self.mean_permille))?;
        for (word, fill) in [("emptiest", self.emptiest), ("fullest", self.fullest)] {
            if let Some(DiskFill { disk, permille }) = fill {
                write!(f, ", {word} disk {disk} at {}", percent(permille))?;
            }
        }
        let plural = if self.outside == 1 { "" } else { "s" };
        write!(f, ", {} disk{plural} outside the goal", self.outside)
    }
}

/// `52.5 %`.
fn percent(permille: u32) -> String {
    format!("{}.{} %", permille / 10, permille % 10)
}

const ONE: u64 = 1 << 32;

/// A load divided by a capacity, with 32 binary places. For a disk of 16 TB, one step is 4 KB.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Fill(u64);

impl Fill {
    pub(crate) const MAX: Self = Self(u64::MAX);

    /// The fill is rounded down. Values that are too large become the largest fill.
    pub(crate) fn of(load: u128, capacity: u128) -> Self {
        Self(u64::try_from(load.saturating_mul(ONE.into()) / capacity.max(1)).unwrap_or(u64::MAX))
    }

    pub(crate) fn from_permille(permille: u32) -> Self {
        Self(u64::from(permille) * ONE / 1000)
    }

    /// The fill in thousandths, rounded to the nearest.
    pub(crate) fn permille(self) -> u32 {
        let permille = (u128::from(self.0) * 1000 + u128::from(ONE / 2)) / u128::from(ONE);
        u32::try_from(permille).unwrap_or(u32::MAX)
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }

    pub(crate) fn minus(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0))
    }

    pub(crate) fn divided(self, by: u64) -> Self {
        Self(self.0 / by.max(1))
    }

    /// Whether the fill is farther from `mean` than `points`, above or below.
    pub(crate) fn is_beyond(self, mean: Self, points: Self) -> bool {
        self > mean.plus(points) || self.plus(points) < mean
    }
}

/// The imbalance of `fills`, with a goal of `points` from `mean`.
pub(crate) fn imbalance(fills: impl Iterator<Item = (DiskId, Fill)>, mean: Fill, points: Fill) -> Imbalance {
    let mut imbalance = Imbalance { mean_permille: mean.permille(), ..Imbalance::default() };
    let (mut fullest, mut emptiest) = (None, None);
    for (disk, fill) in fills {
        if fill.is_beyond(mean, points) {
            imbalance.outside += 1;
        }
        fullest = fullest.max(Some((fill, Reverse(disk))));
        emptiest = Some((fill, disk)).min(emptiest.or(Some((fill, disk))));
    }
    imbalance.fullest = fullest.map(|(fill, Reverse(disk))| DiskFill { disk, permille: fill.permille() });
    imbalance.emptiest = emptiest.map(|(fill, disk)| DiskFill { disk, permille: fill.permille() });
    imbalance
}
