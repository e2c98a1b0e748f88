//! The set of the rules that are in force.

use crate::{Refusal, Rule, Verdict};

/// The rules that the guards enforce, with one bit for each.
#[derive(Clone, Copy, Debug)]
pub struct Rules(u64);

impl Rules {
    /// The rules of the product, and the assumed ones.
    pub fn of_product() -> Self {
        Self(Rule::all().fold(0, |bits, rule| bits | 1 << rule as u8))
    }

    /// The same rules but one.
    #[must_use]
    pub fn without(self, rule: Rule) -> Self {
        Self(self.0 & !(1 << rule as u8))
    }

    /// Whether the rule is in force.
    #[inline]
    pub fn has(self, rule: Rule) -> bool {
        self.0 & (1 << rule as u8) != 0
    }

    /// Judges one condition of a step.
    ///
    /// # Errors
    ///
    /// The rule, if it is in force and the step does not keep it.
    #[inline]
    pub fn require(self, rule: Rule, is_kept: bool) -> Verdict {
        if is_kept || !self.has(rule) { Ok(()) } else { Err(Refusal::Rule(rule)) }
    }
}
