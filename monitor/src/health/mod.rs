//! The problems of a cluster, each with a stable code. docs/health.md explains each code.

mod certificates;
mod codes;
mod digest;
mod known;
mod notices;
mod problems;
mod protection;
mod sealing;
mod site_loss;
mod tasks;
mod tenants;
mod topology;
mod vault;
mod wear;

use proto::wire;
use serde_json::{Value, json};

pub use certificates::certificate_problem;
pub use codes::{CODES, Code, Kind, Severity};
pub use digest::{Entry, digest, verdict};
pub use known::not_known;
pub use notices::notices;
pub use problems::problems;
pub(crate) use site_loss::dark_sites;
pub(crate) use tenants::{
    alarms, before, close_command, keys, ledgers, recovery_commands, theft_code, thefts,
};
pub use tenants::{operator, theft_text};
pub use topology::small_disks;

/// A problem, or a notice.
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
    /// How soon an operator has to act.
    pub fn severity(&self) -> Severity {
        Code::named(self.code).map_or(Severity::Warning, |code| code.severity)
    }

    /// The effect on the exit status.
    pub fn kind(&self) -> Kind {
        match self.subject {
            Subject::Client(_) => Kind::Tenant,
            _ => Code::named(self.code).map_or(Kind::Storage, |code| code.kind),
        }
    }

    /// The problem as JSON.
    pub fn to_json(&self) -> Value {
        json!({ "code": self.code, "what": self.text, "next": self.next, "command": Entry::from(self).command() })
    }
}

/// The part of a cluster that has a problem.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// No single part.
    Cluster,
    /// The site with this name.
    Site(String),
    /// The metadata server with this id.
    Meta(u64),
    /// The storage node with this id.
    Node(u32),
    /// The disk with this id.
    Disk(u32),
    /// The holder of a client's certificate, such as `tenant/dijon`.
    Client(String),
    /// The gateway with this name.
    Gateway(String),
    /// The tenant with this name.
    Tenant(String),
    /// The vault with this name. The name is empty for this cluster.
    Vault(String),
    /// An access key.
    Key {
        /// The name of the key's tenant.
        tenant: String,
        /// The id of the key.
        id: String,
    },
}

impl Subject {
    /// The subject's storage node and disk, if it has them.
    pub fn locate<'a>(
        &self,
        status: &'a wire::GetStatusReply,
    ) -> (Option<&'a wire::Node>, Option<&'a wire::Disk>) {
        let node =
            |id| status.nodes.iter().filter_map(|status| status.node.as_ref()).find(|node| node.id == id);
        match *self {
            Self::Cluster
            | Self::Site(_)
            | Self::Meta(_)
            | Self::Client(_)
            | Self::Gateway(_)
            | Self::Tenant(_)
            | Self::Vault(_)
            | Self::Key { .. } => (None, None),
            Self::Node(id) => (node(id), None),
            Self::Disk(id) => {
                let disk =
                    status.disks.iter().filter_map(|status| status.disk.as_ref()).find(|disk| disk.id == id);
                (disk.and_then(|disk| node(disk.node)), disk)
            }
        }
    }
}
