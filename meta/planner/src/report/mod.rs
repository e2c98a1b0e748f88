//! A comparison in words, as JSON, and as a page. The terminal and the page show the same [`Report`].

mod page;
mod parts;
mod reasons;
mod rows;
mod sentences;

use monitor::page::Language;
use serde_json::{Value, json};

use crate::Comparison;
use crate::comparison::{Candidate, possible};
pub use page::html;
pub(crate) use parts::PartWords;

/// The texts of a comparison in one language.
#[derive(Debug)]
pub struct Report {
    /// The data and the hardware for which the plan is made.
    pub demand: Vec<String>,
    /// The recommendation, or the change that makes the wish possible.
    pub verdict: String,
    /// The names of the possible profiles.
    pub columns: Vec<String>,
    /// A label, and a cell for each column.
    pub rows: Vec<(&'static str, Vec<String>)>,
    /// The reasons and the limits of the verdict, the metadata, and the impossible profiles.
    pub notes: Vec<String>,
    /// The assumptions, and the limits of the models.
    pub assumptions: Vec<String>,
}

impl Report {
    /// Puts a comparison into words.
    pub fn new(comparison: &Comparison, language: Language) -> Self {
        Self {
            demand: sentences::demand(comparison, language),
            verdict: sentences::verdict(comparison, language),
            columns: possible(&comparison.candidates)
                .map(|(candidate, _)| candidate.profile.name().to_string())
                .collect(),
            rows: rows::all(comparison, language),
            notes: [reasons::all(comparison, language), sentences::notes(comparison, language)].concat(),
            assumptions: sentences::assumptions(&comparison.wish, language),
        }
    }
}

/// All figures of a comparison.
pub fn json(comparison: &Comparison) -> Value {
    let Comparison { wish, present, candidates, first_year, verdict } = comparison;
    let of_candidate = |Candidate { profile, proposal, gain }: &Candidate| {
        json!({
            "name": profile.name().as_str(), "k": profile.k(), "m": profile.m(),
            "proposal": proposal.as_ref().ok(), "obstacle": proposal.as_ref().err(), "on_present_disks": gain,
        })
    };
    json!({
        "assumptions": wish, "cluster": present,
        "stored_bytes": wish.demand.stored_bytes() as u64,
        "metadata_bytes": wish.demand.metadata_bytes() as u64,
        "metadata_volume_bytes": wish.demand.metadata_volume_bytes() as u64,
        "profiles": candidates.iter().map(of_candidate).collect::<Value>(),
        "recommended": verdict.as_ref().ok(), "changes": verdict.as_ref().err(), "first_year": first_year,
    })
}

/// `1.5`, with at most four decimals.
fn decimal(language: Language, value: f64) -> String {
    ((value * 1e4).round() / 1e4).to_string().replace('.', language.pick(".", ","))
}

/// `1 in 50,000`, or `1 in 3 billion`. The models justify only one digit.
fn odds(language: Language, probability: f64) -> String {
    if probability < crate::Risk::LEAST {
        return language.pick("negligible", "négligeable").to_owned();
    }
    let one_in = probability.recip();
    let step = 10_f64.powf(one_in.log10().floor());
    let number = match ((one_in / step).round() * step) as u64 {
        number @ ..1_000_000 => language.number(number),
        number @ ..1_000_000_000 => large(language, number / 1_000_000, "million", "million"),
        number => large(language, number / 1_000_000_000, "billion", "milliard"),
    };
    format!("1 {} {number}", language.pick("in", "sur"))
}

/// Only French gives these words a plural.
fn large(language: Language, number: u64, english: &str, french: &str) -> String {
    language.pick(format!("{number} {english}"), language.count(number, english, french))
}
