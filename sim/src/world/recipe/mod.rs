//! A recipe describes a kind of run: its cluster, its load and its faults. The seed decides the rest.
//!
//! It is a list of words with commas between them, such as `small,storm-s=10,drain=2000`. The first word is the base:
//!
//! - `small` is a small cluster under a short, busy load, without faults and without a gateway.
//! - `drawn` has the cluster, the load and the faults of the seed, but no Byzantine server, no attack and no vault.
//!
//! Each further word is a feature, a class of faults with its mean interval in milliseconds, one of the [`SETTINGS`] or [`LIMITS`]
//! with its value, `lie=NAME` or `order=NAME`.

mod settings;

use std::str::FromStr;
use std::time::Duration;

use clap::ValueEnum;

use crate::world::fault_class::FaultClass;
use crate::world::focus::{Lie, Order};
use crate::world::limits::{LIMITS, Limit};
use crate::world::plan::{Load, NodePlan, Plan, ProfilePlan};

pub use settings::{SETTINGS, Setting};

/// The mean interval of a class of faults that is named without one.
pub(crate) const PACE: Duration = Duration::from_secs(4);
/// The capacity of each disk of the small cluster.
const DISK_BYTES: u64 = 8 << 20;

/// A kind of run.
#[derive(Clone, Debug, Default)]
pub struct Recipe {
    is_small: bool,
    faults: Vec<(FaultClass, Duration)>,
    settings: Vec<(&'static Setting, u32)>,
    limits: Vec<(&'static Limit, usize)>,
    lies: Vec<Lie>,
    orders: Vec<Order>,
}

/// A word of a recipe is wrong.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the recipe has {word:?}; expected {expected}")]
pub struct InvalidRecipe {
    word: String,
    expected: String,
}

impl Recipe {
    /// Sets the base and the faults, which decide the kind of run.
    pub(crate) fn prepare(&self, plan: &mut Plan) {
        if self.is_small {
            make_small(plan);
        }
        plan.faults.retain(|class, _| {
            ![FaultClass::LyingMeta, FaultClass::Ransomware, FaultClass::UndoDrill, FaultClass::Vault]
                .contains(class)
        });
        plan.faults.extend(self.faults.iter().copied());
    }

    /// The features and classes of faults that the recipe names.
    pub(crate) fn classes(&self) -> impl Iterator<Item = FaultClass> {
        self.faults.iter().map(|(class, _)| *class)
    }

    /// Applies the other words, after the plan was adapted to its kind of run.
    pub(crate) fn adjust(&self, plan: &mut Plan) {
        for (setting, value) in &self.settings {
            (setting.apply)(plan, *value);
        }
        for (limit, value) in &self.limits {
            plan.tunables.limits.set(limit, *value);
        }
        plan.focus.lies.clone_from(&self.lies);
        plan.focus.orders.clone_from(&self.orders);
    }

    /// Adds a word. The error says what was expected.
    fn add(&mut self, word: &str) -> Result<(), String> {
        let (name, value) = word.split_once('=').unwrap_or((word, ""));
        if name == "lie" {
            self.lies.push(variant(value)?);
        } else if name == "order" {
            self.orders.push(variant(value)?);
        } else if let Some(setting) = SETTINGS.iter().find(|setting| setting.name == name) {
            self.settings.push((setting, setting.parse(value)?));
        } else if let Some(limit) = LIMITS.iter().find(|limit| limit.name == name) {
            self.limits.push((limit, small_value(limit, value)?));
        } else if let Ok(class) = name.parse() {
            self.faults.push((class, interval(value)?));
        } else {
            return Err("a name from `cadole-sim list features`, `faults` or `settings`".to_owned());
        }
        Ok(())
    }
}

impl FromStr for Recipe {
    type Err = InvalidRecipe;

    fn from_str(text: &str) -> Result<Self, InvalidRecipe> {
        let invalid = |word: &str, expected| InvalidRecipe { word: word.to_owned(), expected };
        let mut words = text.split(',');
        let is_small = match words.next().unwrap_or_default() {
            "small" => true,
            "drawn" => false,
            other => return Err(invalid(other, "`small` or `drawn` as the first word".to_owned())),
        };
        let mut recipe = Self { is_small, ..Self::default() };
        for word in words {
            recipe.add(word).map_err(|expected| invalid(word, expected))?;
        }
        Ok(recipe)
    }
}

fn interval(text: &str) -> Result<Duration, &'static str> {
    match text.parse() {
        _ if text.is_empty() => Ok(PACE),
        Ok(ms @ 1..) => Ok(Duration::from_millis(ms)),
        _ => Err("a positive number of milliseconds"),
    }
}

fn small_value(limit: &Limit, text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(value) if limit.small.contains(&value) => Ok(value),
        _ => Err(format!("a number from {} to {}", limit.small.start(), limit.small.end())),
    }
}

fn variant<T: ValueEnum>(name: &str) -> Result<T, String> {
    T::from_str(name, false).map_err(|_| {
        let values = T::value_variants().iter().filter_map(T::to_possible_value);
        let names: Vec<String> = values.map(|value| value.get_name().to_owned()).collect();
        format!("one of {}", names.join(", "))
    })
}

/// The settings of the daemons, the latencies and the order of tasks stay those of the seed.
fn make_small(plan: &mut Plan) {
    plan.metas = 3;
    plan.racks = vec![vec![NodePlan { disks: vec![DISK_BYTES] }]; 5];
    plan.disk_bytes_min = DISK_BYTES;
    plan.room = None;
    plan.profile = ProfilePlan { k: 2, m: 2, slots_per_disk: 3, ..Plan::bench(0).profile };
    plan.load = Load {
        clients: 2,
        workers: 2,
        pause_max: Duration::from_millis(200),
        keys: 8,
        size_max: 150_000,
        operations_max: 600,
        weights: [30, 5, 25, 5, 5, 15, 4, 6, 0],
    };
    plan.storm = Duration::from_secs(8);
    plan.faults = [(FaultClass::Clients, PACE), (FaultClass::Guests, PACE)].into();
    plan.focus.full_percent = Some(0);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// A small run has exactly the faults and settings of its recipe, whatever the seed has drawn.
    #[test]
    fn recipes_override_the_seed() {
        let recipe: Recipe = "small,drain=500,pause,storm-s=3,stops,lie=snapshot".parse().unwrap();
        let mut faults =
            BTreeMap::from([FaultClass::Pause, FaultClass::Clients, FaultClass::Guests].map(|it| (it, PACE)));
        faults.insert(FaultClass::Drain, Duration::from_millis(500));
        for seed in 0..20 {
            let mut plan = Plan::draw(seed, false);
            recipe.prepare(&mut plan);
            recipe.adjust(&mut plan);
            assert_eq!(plan.faults, faults, "seed {seed}");
            assert_eq!(plan.storm, Duration::from_secs(3), "seed {seed}");
            assert_eq!(plan.focus.lies, [Lie::Snapshot], "seed {seed}");
            assert!(plan.focus.stops_daemons, "seed {seed}");
        }
    }

    /// The error names the wrong word.
    #[test]
    fn wrong_words_are_refused() {
        for word in [
            "",
            "rain",
            "drain=0",
            "drain=x",
            "racks=0",
            "storm-s",
            "stops=2",
            "work-page=0",
            "lie=white",
            "order",
        ] {
            assert_eq!(format!("small,{word}").parse::<Recipe>().unwrap_err().word, word);
        }
        assert_eq!("drain".parse::<Recipe>().unwrap_err().word, "drain");
    }
}
