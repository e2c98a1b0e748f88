//! The planner behind `clusterctl plan`: the hardware that each profile needs for a [`Wish`], and the safety that it gives.
//!
//! For each profile, the planner builds a cluster map, forms groups with the production placement, and asks [`placement::Layout`]
//! for the room for data and for repairs. Only times and risks have models of their own. Everything here is
//! a pure function. `docs/operators/set-up/planning.md` describes the models and their limits.

// Estimates need no more than the 53 bits of a float, and casts to integers saturate.
#![allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss)]

mod comparison;
mod obstacle;
mod present;
mod proposal;
mod repair;
pub mod report;
mod restore;
mod risk;
mod shape;
mod site;
#[cfg(test)]
mod tests;
mod wish;

pub use comparison::Comparison;
pub use obstacle::Obstacle;
pub use present::{Gain, Present};
pub use proposal::Proposal;
pub use repair::{Bottleneck, Repair};
pub use restore::Restore;
pub use risk::Risk;
pub use shape::{profile_named, profiles_for_sites, usual_profiles};
pub use site::{Limit, Room, Site};
pub use wish::{Costs, Demand, Hardware, Wish};

/// The hours of a mean year.
const YEAR_HOURS: f64 = 365.25 * 24.0;
