//! The recent steps of a run, with which a finding tells how an extent has come to a forbidden step.

use std::collections::VecDeque;
use std::fmt::{self, Write};
use std::time::Duration;

use guards::Answer;
use proto::SlotIndex;

use super::extents::ExtentKey;
use super::{Breach, Judged, NAME};
use crate::world::cluster::Cluster;
use crate::world::verdict::Kind;

/// The steps that are kept, of all extents together.
const KEPT_MAX: usize = 1 << 16;
/// The earlier steps that a finding shows.
const SHOWN_MAX: usize = 16;

/// One step of an extent, or of all extents of a group.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Grant { epoch: u64 },
    Write { slot: SlotIndex, disk: u32, epoch: u64 },
    Commit { epoch: u64, missing: u32 },
    Move { slot: SlotIndex, from: u32, to: u32, epoch: u64 },
    Loss { slot: SlotIndex, disk: u32 },
    Repair { slot: SlotIndex, disk: u32 },
    Whole { slot: SlotIndex, disk: u32 },
    Swap { new: ExtentKey },
    Release,
    Order { slot: SlotIndex, disk: u32 },
    Answer { voter: u64, answer: Answer<()> },
    Drop { slot: SlotIndex, disk: u32 },
    Vacate { slot: SlotIndex, disk: u32 },
    Dropped { slot: SlotIndex, disk: u32 },
    Drained { disk: u32 },
}

/// The steps in their order, each with its virtual time.
#[derive(Default)]
pub(super) struct History(VecDeque<(Duration, ExtentKey, Step)>);

impl History {
    /// Counts a step, and fails the run if it was wrong.
    pub(super) fn record(&mut self, cluster: &Cluster, key: ExtentKey, step: Step, judged: Judged) {
        cluster.world.probe(step.probe());
        if let Err(breach) = judged {
            cluster.findings.report(&cluster.world, Kind::Correctness, NAME, self.tell(key, step, &breach));
        }
        // Grants are many, and change nothing.
        if matches!(step, Step::Grant { .. }) {
            return;
        }
        if self.0.len() == KEPT_MAX {
            self.0.pop_front();
        }
        self.0.push_back((cluster.world.now(), key, step));
    }

    fn tell(&self, key: ExtentKey, step: Step, breach: &Breach) -> String {
        let mut text = match breach {
            Breach::Model(refusal) => format!("{key}: {step}. The model forbids that by {refusal}."),
            Breach::Manual(condition) => format!("{key}: {step}. The manual says that {condition}."),
        };
        let is_related = |of: ExtentKey| of == key || of == ExtentKey::whole(key.group);
        let recent = Vec::from_iter(self.0.iter().rev().filter(|(_, of, _)| is_related(*of)).take(SHOWN_MAX));
        for (time, of, step) in recent.into_iter().rev() {
            let subject = if of.is_whole() { "group" } else { "extent" };
            // Writing to a string cannot fail.
            let _ = write!(text, "\n    {:9.3} {subject}: {step}", time.as_secs_f64());
        }
        text
    }
}

impl Step {
    fn probe(self) -> &'static str {
        match self {
            Self::Grant { .. } => "a grant was judged",
            Self::Write { .. } => "a write became a step of the model",
            Self::Commit { .. } => "a commit was judged",
            Self::Move { .. } => "a move was judged",
            Self::Loss { .. } => "a report of a loss was judged",
            Self::Repair { .. } => "a finished repair was compared with its disk",
            Self::Whole { .. } => "a report of a repair was judged",
            Self::Swap { .. } => "a swap was judged",
            Self::Release => "a release was judged",
            Self::Order { .. } => "an order to drop shards was judged",
            Self::Answer { .. } => "an answer of a voter was judged",
            Self::Drop { .. } => "the drop of a shard was judged",
            Self::Vacate { .. } => "the drop of a moved shard was judged",
            Self::Dropped { .. } => "a report of a drop was judged",
            Self::Drained { .. } => "a drain ended while its disk kept a slot",
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Grant { epoch } => write!(f, "a put is granted the group in epoch {epoch}"),
            Self::Write { slot, disk, epoch } => write!(f, "disk {disk} stores slot {slot} in epoch {epoch}"),
            Self::Commit { epoch, missing } => {
                write!(f, "it is committed under epoch {epoch}, with the mask {missing:#b}")
            }
            Self::Move { slot, from, to, epoch } => {
                write!(f, "slot {slot} moves from disk {from} to disk {to}, in epoch {epoch}")
            }
            Self::Loss { slot, disk } => write!(f, "the log learns that disk {disk} has lost slot {slot}"),
            Self::Repair { slot, disk } => write!(f, "disk {disk} reports slot {slot} as repaired"),
            Self::Whole { slot, disk } => write!(f, "the log counts slot {slot} as whole on disk {disk}"),
            Self::Swap { new } => write!(f, "it is forwarded to {new}"),
            Self::Drained { disk } => write!(f, "the drain of disk {disk} ends, which still keeps a slot"),
            Self::Release => write!(f, "it is released"),
            Self::Order { slot, disk } => write!(f, "the leader orders disk {disk} to drop slot {slot}"),
            Self::Answer { voter, answer } => match answer {
                Answer::Unneeded => write!(f, "voter {voter} says that it is not needed"),
                Answer::NoSwap => write!(f, "voter {voter} says that it has no swap for it"),
                Answer::Released(()) => write!(f, "voter {voter} names its successors"),
            },
            Self::Drop { slot, disk } => write!(f, "disk {disk} drops a shard of slot {slot}"),
            Self::Vacate { slot, disk } => write!(f, "disk {disk} vacates slot {slot}, and drops a shard"),
            Self::Dropped { slot, disk } => {
                write!(f, "the log counts slot {slot} as dropped from disk {disk}")
            }
        }
    }
}
