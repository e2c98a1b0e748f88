//! Decides which pass comes next, and when the import ends.

use crate::counts::Counts;
use crate::pass::{Depth, Pass};

/// The result of an import, or of a comparison.
#[derive(Debug)]
pub struct Outcome {
    /// The findings of the last pass, with the changes of all passes.
    pub counts: Counts,
    /// The last pass has found nothing to change.
    pub is_settled: bool,
}

impl Outcome {
    /// The result of a single dry pass.
    pub fn of_comparison(counts: Counts) -> Self {
        Self { is_settled: counts.changes() == 0, counts }
    }

    /// Whether the last pass has found an equal copy of each version.
    pub fn is_complete(&self) -> bool {
        self.is_settled && self.counts.failed == 0
    }
}

/// The sequence of passes. Each depth is repeated until a pass changes nothing, but the bytes are compared only once.
#[derive(Debug)]
pub struct Passes {
    depth: Depth,
    final_depth: Depth,
    /// The passes that have not settled.
    busy: u32,
    busy_max: u32,
    last: Counts,
    /// The changes of all finished passes.
    earlier: Counts,
}

impl Passes {
    /// `plan` has the findings of [`Pass::PLAN`]. After `busy_max` passes with changes, no depth is repeated.
    pub fn new(plan: Counts, compares_bytes: bool, busy_max: u32) -> Self {
        Self {
            depth: if plan.changes() > 0 { Depth::Listings } else { Depth::Attributes },
            final_depth: Depth::last(compares_bytes),
            busy: 0,
            busy_max,
            last: plan,
            earlier: Counts::default(),
        }
    }

    /// The pass to make now.
    pub fn pass(&self) -> Pass {
        Pass { depth: self.depth, is_dry: false }
    }

    /// An estimate of the findings of that pass.
    pub fn expected(&self) -> &Counts {
        &self.last
    }

    /// Takes the findings of that pass. Returns the outcome if no further pass is needed.
    pub fn record(&mut self, mut found: Counts) -> Option<Outcome> {
        let is_settled = found.changes() == 0 && found.raced <= self.last.raced;
        self.busy += u32::from(!is_settled);
        if is_settled || self.busy >= self.busy_max || self.depth == Depth::Bytes {
            if self.depth == self.final_depth {
                found.add_changes(&self.earlier);
                return Some(Outcome { counts: found, is_settled });
            }
            self.depth = if self.depth == Depth::Listings { Depth::Attributes } else { Depth::Bytes };
        }
        self.earlier.add_changes(&found);
        self.last = Counts { copied_bytes: 0, ..found };
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each case has the copies of the plan and of each pass, and the first letters of the depths of these passes.
    #[test]
    fn passes_repeat_until_nothing_changes() {
        for (copies, compares_bytes, depths, is_settled) in [
            (&[0, 0][..], false, "a", true),
            (&[5, 5, 1, 0, 0], false, "llla", true),
            (&[5, 5, 0, 1, 0, 0], true, "llaab", true),
            (&[5, 5, 1, 1, 1], false, "llla", false),
            (&[0, 0, 1], true, "ab", false),
        ] {
            let counts = |copied| Counts { copied, ..Counts::default() };
            let mut passes = Passes::new(counts(copies[0]), compares_bytes, 3);
            let mut made = String::new();
            let outcome = copies[1..].iter().find_map(|copied| {
                made.push_str(&passes.pass().depth.name()[..1]);
                passes.record(counts(*copied))
            });
            let outcome = outcome.unwrap();
            assert_eq!((made.as_str(), outcome.is_settled), (depths, is_settled), "{copies:?}");
            assert_eq!(outcome.counts.copied, copies[1..].iter().sum::<u64>(), "{copies:?}");
        }
    }
}
