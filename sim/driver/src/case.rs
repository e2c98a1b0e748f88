//! The options for one run of the simulator.

use std::fmt::Write as _;

/// One run: a seed, and the changes to its plan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Case {
    /// The seed.
    pub seed: u64,
    /// Faults may destroy more than the promises cover.
    pub beyond: bool,
    /// Changed random streams, in the format of `cadole-sim run --vary`.
    pub vary: Vec<String>,
    /// The name of a planted bug.
    pub plant: Option<String>,
    /// The kind of run, in the format of `cadole-sim run --recipe`.
    pub recipe: Option<String>,
    /// Features and classes of faults that are enabled, whatever the seed says.
    pub with: Vec<String>,
    /// Features and classes of faults that are disabled.
    pub without: Vec<String>,
    /// Numbers of faults that are skipped.
    pub skip: Vec<u64>,
    /// Faults after this number are skipped.
    pub faults: Option<u64>,
    /// The most operations of clients.
    pub operations: Option<u64>,
}

/// In a campaign, faults may exceed the promises in all seeds with this last digit.
const BEYOND_DIGIT: u64 = 9;

impl Case {
    /// The case for a seed of a campaign. In one of ten seeds, faults may exceed the promises, depending only on the
    /// seed.
    pub fn of_campaign(seed: u64) -> Self {
        Self { seed, beyond: seed % 10 == BEYOND_DIGIT, ..Self::default() }
    }

    /// The case for a seed with a planted bug.
    pub(crate) fn planted(seed: u64, plant: &str) -> Self {
        Self { seed, plant: Some(plant.to_owned()), ..Self::default() }
    }

    /// The arguments that repeat the case, for both `cadole-sim run` and `cargo xtask sim`.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let mut arguments = vec!["--seed".to_owned(), self.seed.to_string()];
        let mut add = |name: &str, value: String| arguments.extend([name.to_owned(), value]);
        for stream in &self.vary {
            add("--vary", stream.clone());
        }
        if let Some(plant) = &self.plant {
            add("--plant", plant.clone());
        }
        if let Some(recipe) = &self.recipe {
            add("--recipe", recipe.clone());
        }
        if let Some(operations) = self.operations {
            add("--operations", operations.to_string());
        }
        if let Some(faults) = self.faults {
            add("--faults", faults.to_string());
        }
        for class in &self.with {
            add("--with", class.clone());
        }
        for class in &self.without {
            add("--without", class.clone());
        }
        if !self.skip.is_empty() {
            add("--skip", numbers(&self.skip));
        }
        if self.beyond {
            arguments.push("--beyond".to_owned());
        }
        arguments
    }

    /// The command that repeats the case.
    pub(crate) fn command(&self) -> String {
        format!("cargo xtask sim {}", self.arguments().join(" "))
    }
}

fn numbers(numbers: &[u64]) -> String {
    let mut text = String::new();
    for number in numbers {
        let comma = if text.is_empty() { "" } else { "," };
        // Writing to a string cannot fail.
        let _ = write!(text, "{comma}{number}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The command contains exactly the differences from the plain seed.
    #[test]
    fn commands_repeat_the_case() {
        let plain = Case { seed: 7, ..Case::default() };
        assert_eq!(plain.command(), "cargo xtask sim --seed 7");
        let full = Case {
            seed: 7,
            beyond: true,
            vary: vec!["load:3".into()],
            plant: Some("canary".into()),
            recipe: Some("small".into()),
            with: vec!["drain".into()],
            without: vec!["pause".into(), "doom".into()],
            skip: vec![1, 4],
            faults: Some(9),
            operations: Some(0),
        };
        assert_eq!(
            full.command(),
            "cargo xtask sim --seed 7 --vary load:3 --plant canary --recipe small --operations 0 --faults 9 --with drain --without pause --without doom --skip 1,4 --beyond"
        );
    }

    /// In one of ten seeds, faults may exceed the promises, in any campaign.
    #[test]
    fn one_in_ten_goes_beyond() {
        for start in [0, 1, 123_456_789] {
            let beyond = (start..start + 100).filter(|seed| Case::of_campaign(*seed).beyond).count();
            assert_eq!(beyond, 10, "from {start}");
        }
    }
}
