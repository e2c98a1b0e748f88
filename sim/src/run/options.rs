//! The options and limits that all kinds of runs share.

use std::time::Duration;

use crate::plants;
use crate::world::fault_class::FaultClass;
use crate::world::recipe::Recipe;

/// Time limit for repairs after the last fault, in virtual time.
pub const HEALING_LIMIT: Duration = Duration::from_secs(600);

/// Random streams that can be changed without affecting the others: the order of tasks, the delays and errors of
/// messages, the clients, and the faults with their times and victims.
pub const VARIED: [&str; 4] = ["schedule", "network", "load", "nemesis"];

/// The options of a run.
#[derive(Clone, Debug, Default)]
pub struct RunOptions {
    /// The seed.
    pub seed: u64,
    /// True if faults may destroy more than the promises cover.
    pub beyond: bool,
    /// Changed streams, by their name in [`VARIED`], each with the number of its variant.
    pub vary: Vec<(String, u64)>,
    /// The name of the planted bug.
    pub plant: Option<String>,
    /// The kind of run. It replaces the recipe of the planted bug.
    pub recipe: Option<Recipe>,
    /// Classes of faults that are enabled, whatever the seed says.
    pub with: Vec<FaultClass>,
    /// Classes of faults that are disabled, whatever the seed says.
    pub without: Vec<FaultClass>,
    /// Numbers of faults that are skipped.
    pub skip: Vec<u64>,
    /// Faults after this number are skipped.
    pub faults_max: Option<u64>,
    /// The most operations of clients.
    pub operations_max: Option<u64>,
    /// The run ends when a line of the story contains this text.
    pub until: Option<String>,
}

impl RunOptions {
    /// The recipe of these options, or else that of the planted bug.
    pub(super) fn chosen_recipe(&self) -> Option<Recipe> {
        self.recipe.clone().or_else(|| plants::recipe(self.plant.as_deref()))
    }

    /// Returns true if the fault with this number is left out.
    pub(super) fn skips(&self, number: u64) -> bool {
        self.skip.contains(&number) || self.faults_max.is_some_and(|most| number > most)
    }
}
