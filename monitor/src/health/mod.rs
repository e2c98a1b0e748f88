//! The problems of a cluster, each with a stable code. docs/health.md explains each code.

mod certificates;
mod codes;
mod known;
mod problems;
mod protection;

use proto::wire;
use serde_json::{Value, json};

pub use certificates::certificate_problem;
pub use codes::{CODES, Code, Severity};
pub use known::not_known;
pub use problems::problems;

/// A problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The stable code: one of [`CODES`].
    pub code: &'static str,
    /// The part of the cluster that has the problem.
    pub subject: Subject,
    /// The description.
    pub text: String,
    /// The next command or action.
    pub next: String,
}

impl Problem {
    /// The problem as JSON.
    pub fn to_json(&self) -> Value {
        json!({ "code": self.code, "what": self.text, "next": self.next })
    }
}

/// The part of a cluster that has a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// No single part.
    Cluster,
    /// The metadata server with this id.
    Meta(u64),
    /// The storage node with this id.
    Node(u32),
    /// The disk with this id.
    Disk(u32),
}

impl Subject {
    /// The subject's storage node and disk, if it has them.
    pub fn locate(self, status: &wire::GetStatusReply) -> (Option<&wire::Node>, Option<&wire::Disk>) {
        let node =
            |id| status.nodes.iter().filter_map(|status| status.node.as_ref()).find(|node| node.id == id);
        match self {
            Self::Cluster | Self::Meta(_) => (None, None),
            Self::Node(id) => (node(id), None),
            Self::Disk(id) => {
                let disk =
                    status.disks.iter().filter_map(|status| status.disk.as_ref()).find(|disk| disk.id == id);
                (disk.and_then(|disk| node(disk.node)), disk)
            }
        }
    }
}
