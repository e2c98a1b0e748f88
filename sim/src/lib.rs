//! The simulator: whole clusters in one thread and in virtual time, under many kinds of faults.
//!
//! It runs the unchanged production code of `meta`, `node` and `client` on the simulated hosts of `simhost`, and checks
//! these promises: acknowledged data is durable, no read returns wrong bytes, operations are linearizable, and the
//! cluster repairs itself and stays available. A seed determines the whole run, and the same seed always gives the same
//! trace.
//!
//! Each folder is a layer, and imports only the layers before it:
//!
//! 1. [`history`]: the record of operations, and the check that it is linearizable.
//! 2. [`world`]: the plan of a seed, the machines and daemons, and their actual state.
//! 3. [`load`]: clients, and an S3 gateway.
//! 4. [`faults`]: failures, operators, and late or invalid requests.
//! 5. `model`: the rules of the manual for tenants and operators.
//! 6. [`checkers`]: the promises.
//! 7. [`plants`]: bugs that the checkers must find.
//! 8. [`run`]: the phases of a run, which compose the other layers.
//!
//! docs/internals/simulator.md describes how to replay a failure, and how to add a fault, a workload and a checker.

pub mod checkers;
pub mod faults;
#[cfg(test)]
mod layers;
pub mod load;
mod model;
pub mod plants;
pub mod run;
pub mod world;

pub use history;
