//! The rules that say which disks give slots, which take them, and which slots are worth a move.
//!
//! Both rules lower the sum of the squared distances from the mean with every move. So the moves end, whatever the first state
//! and however often a new plan is made.

use crate::fill::Fill;

use super::disks::DiskLoad;
use super::levels::Levels;

/// A rule for moves; see the module.
#[derive(Clone, Copy, Debug)]
pub(super) enum Rule {
    /// Slots move from disks above the upper level to disks below the lower one, never past the mean. So no byte moves twice or
    /// without need. A slot may leave when its disk is nearer to its level without the slot.
    Gentle(Levels),
    /// For disks that are still beyond the goal, slots move from any fuller disk to any emptier one, even past the mean, as long
    /// as the move is worth its cost.
    Firm {
        mean: Fill,
        points: Fill,
        /// The fill of the emptiest disk that takes slots, at the time when the rule was made.
        lowest: Fill,
    },
}

impl Rule {
    pub(super) fn mean(&self) -> Fill {
        match self {
            Self::Gentle(levels) => levels.mean,
            Self::Firm { mean, .. } => *mean,
        }
    }

    pub(super) fn gives(&self, fill: Fill) -> bool {
        match *self {
            Self::Gentle(levels) => fill > levels.give,
            Self::Firm { mean, points, lowest } => {
                fill > mean.plus(points) || (lowest.plus(points) < mean && fill > lowest)
            }
        }
    }

    pub(super) fn takes(&self, fill: Fill) -> bool {
        match *self {
            Self::Gentle(levels) => fill < levels.take,
            Self::Firm { mean, .. } => fill < mean,
        }
    }

    /// Whether a slot with this load may leave this disk.
    pub(super) fn lets_go(&self, from: DiskLoad<'_>, load: u64) -> bool {
        match *self {
            Self::Gentle(levels) => {
                load <= from.above(levels.mean).min(from.above(levels.give).saturating_mul(2))
            }
            Self::Firm { .. } => load <= from.load,
        }
    }

    /// Whether it is worth moving a slot with this load from one disk to the other.
    pub(super) fn fits(&self, from: DiskLoad<'_>, to: DiskLoad<'_>, load: u64) -> bool {
        match *self {
            Self::Gentle(levels) => {
                load <= to.below(levels.mean).min(to.below(levels.take).saturating_mul(2))
            }
            Self::Firm { mean, points, .. } => {
                let (high, low) = (from.fill(), to.fill());
                let is_asked = high > mean.plus(points) || low.plus(points) < mean;
                // The sum of squares falls as long as `change` is below twice the gap. A move must bring at least a quarter of
                // the possible gain.
                let change = from.disk.fill(load).plus(to.disk.fill(load));
                is_asked && high > low && change.is_within(3, 2, high.minus(low))
            }
        }
    }
}

/// How the move changes the spread of a group over nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Spread {
    /// The new node has fewer slots of the group than the old node had.
    Better,
    /// The new node has no more slots of the group than the old node had.
    NoWorse,
    /// The new node has as many slots as the policy allows.
    Any,
}

impl Spread {
    /// `left` and `reached` are the numbers of other slots of the group on the old and on the new node.
    pub(super) fn allows(self, left: usize, reached: usize) -> bool {
        match self {
            Self::Better => reached < left,
            Self::NoWorse => reached <= left,
            Self::Any => true,
        }
    }
}
