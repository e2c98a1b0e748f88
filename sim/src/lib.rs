//! The simulator: whole clusters in one thread and in virtual time, under many kinds of faults.
//!
//! It runs the unchanged production code of `meta`, `node` and `client` on the simulated hosts of `simhost`, and checks
//! these promises: acknowledged data is durable, no read returns wrong bytes, operations are linearizable, and the
//! cluster repairs itself and stays available. A seed determines the whole run, and the same seed always gives the same
//! trace.
//!
//! Reading order: [`plan`] (the parameters of a seed), [`run`] (the phases), [`cluster`] (machines and daemons),
//! [`load`] (the clients), [`nemesis`] (the faults and their limits), [`late`] (late and invalid requests), [`oracle`]
//! (the actual state), [`checkers`] (the promises), [`history`] (linearizability), [`plants`] (bugs that the checkers
//! must find), [`tap`] (the messages on the network), [`siege`] (runs with a lying server),
//! [`rehearsal`] (failures of the reference cluster, in real time and bandwidth).
//! docs/internals/simulator.md describes how to replay a failure, and how to
//! add a fault, a workload and a checker.

pub mod checkers;
pub mod cluster;
pub mod gateway;
pub mod history;
pub mod late;
pub mod load;
pub mod logs;
pub mod nemesis;
pub mod oracle;
pub mod plan;
pub mod plants;
pub mod probes;
pub mod process;
pub mod rehearsal;
pub mod run;
pub mod scars;
pub mod siege;
pub mod speed;
pub mod tap;
#[cfg(test)]
mod testing;
pub mod verdict;
