//! Checks on a live cluster that all data is readable, and which failures it tolerates.
//!
//! The [`Prover`] walks the extents of each placement group. It looks up every shard in the index of its disk, and has the nodes
//! read a sample of the stripes, or all of them. The crate `placement` then judges the disks on which shards were really found.
//!
//! | module | does |
//! | --- | --- |
//! | `prover` | walks the groups, and tells faults from deletions and moves |
//! | `checkpoint` | lets an interrupted proof continue |
//! | `disks` | lists and reads shards |
//! | `judge` | decides what the answers mean |
//! | `sample` | chooses stripes, and computes the confidence |
//! | `owners` | names the objects of the extents that fall short |
//! | `report`, `signed` | define the result and its file |
//!
//! A proof sends only queries, so it needs no particular level of the cluster. The caller reads and writes the files.

mod checkpoint;
mod disks;
mod judge;
mod owners;
mod prover;
mod report;
mod sample;
mod signed;

pub use checkpoint::Checkpoint;
pub use prover::{Options, Progress, Prover};
pub use report::{
    Confidence, Counts, Fault, Finding, Owner, OwnerKind, Recoding, Report, ShardFault, Tolerated, Verdict,
};
pub use signed::SignedReport;

/// The reason why a proof has no result.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The metadata service has refused a call, or does not answer.
    #[error(transparent)]
    Cluster(#[from] env::rpc::CallError),
    /// An answer breaks the rules of the protocol.
    #[error(transparent)]
    Invalid(#[from] proto::InvalidInput),
    /// A fault could not be told from a move.
    #[error("group {0} has changed during each check: try again when its disks are stable")]
    Unstable(proto::GroupId),
}
