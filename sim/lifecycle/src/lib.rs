//! An exhaustive model of a shard's life.
//!
//! Data is lost when a node drops a shard that is still needed. Leases, epochs, moves, garbage, recodings and restores all take
//! part in that decision, and random tests meet few of their races. This crate states the rules once more, for a cluster so small
//! that every order of its steps can be tried. It shares no code with the product.
//!
//! Read the modules in this order:
//!
//! | module | content |
//! | --- | --- |
//! | the crate [`guards`] | the named rules, each of which can be left out, and the conditions of the steps. The simulator holds the product to them |
//! | [`ids`], [`metadata`], [`state`] | a state of the cluster |
//! | [`steps`] | what can happen in a state, and what it changes |
//! | [`promises`], [`healing`] | what must hold in every state |
//! | [`bounds`] | the configurations that are checked |
//! | [`search`], [`reach`], [`story`] | the search through all states, what it has to meet, and its counterexamples in English |
//!
//! Where the model is simpler than the product, it tries to allow more: a voter answers from any of its earlier states, a node
//! accepts a write of any epoch, and a slot moves at any time. `docs/auditors/what-is-proved.md` lists the exceptions.
//!
//! [`Model::next`] judges a single step, and needs no search:
//!
//! ```
//! use guards::Rule;
//! use lifecycle::{Bounds, Model, Refusal, Step, ids::Extent};
//!
//! let model = Model::new(Bounds { puts: 1, ..Bounds::EMPTY });
//! let opened = model.next(&model.start(), Step::Open(Extent::A)).unwrap();
//! assert_eq!(model.next(&opened, Step::Commit(Extent::A)), Err(Refusal::Rule(Rule::CommitNeedsMinDurable)));
//! ```

pub mod bounds;
pub mod healing;
pub mod ids;
pub mod metadata;
pub mod promises;
mod reach;
pub mod search;
pub mod state;
pub mod steps;
pub mod story;

pub use bounds::Bounds;
pub use state::State;
pub use steps::{Model, Refusal, Step};
