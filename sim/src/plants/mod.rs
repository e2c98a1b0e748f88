//! Planted bugs, which prove that the checkers find bugs.
//!
//! Each one simulates a possible mistake in the production code. It is implemented in the simulated hardware (a disk
//! that does not flush, a store that loses rows) or by changing messages on the network, so that the production code
//! stays unchanged. Each bug has a [recipe](crate::world::recipe) with which most seeds find it.

mod attack;
mod catalog;
mod hardware;
mod lifecycle;
mod log;
mod recode;
mod tasks;
mod tenants;
mod traffic;
mod vault;
mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use proto::wire as messages;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use simhost::Stream;

use crate::world::cluster::Cluster;
use crate::world::process::lock;
use crate::world::recipe::Recipe;
use crate::world::traffic::Mutation;

pub use catalog::ALL;

/// A planted bug.
pub struct Plant {
    /// The name on the command line.
    pub name: &'static str,
    /// The simulated mistake.
    pub meaning: &'static str,
    mechanism: Mechanism,
    /// The kind of run that provokes the bug, as a [`Recipe`].
    pub recipe: &'static str,
}

/// The implementation of a planted bug.
enum Mechanism {
    /// Disables a guard during a Byzantine run.
    Guard(DisabledGuard),
    /// Changes the behaviour of disks and stores.
    Hardware(fn(&Arc<Cluster>)),
    /// Changes requests.
    Request(fn(&mut BugState, &mut Call) -> bool),
    /// Changes replies.
    Reply(fn(&mut BugState, &Call, &mut Reply) -> bool),
    /// Changes the headers and payloads of replies.
    Payload(fn(&mut BugState, &Call, &mut Reply) -> bool, fn(&Call, u64, &Bytes) -> Option<Bytes>),
    /// Changes requests and replies.
    Both(fn(&mut BugState, &mut Call) -> bool, fn(&mut BugState, &Call, &mut Reply) -> bool),
}

/// A guard that does not work. [`ALL`] describes each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DisabledGuard {
    DropsUnconfirmed,
    OrphansUnconfirmed,
    NewDiskNotAsked,
    CodeUnconfirmed,
    SnapshotUnchecked,
    ClocksUnverified,
    JumpsCount,
    ComplianceYields,
    ApprovalsUnverified,
    PurgeUnproven,
    SwapsUnverified,
    VoterNotAsked,
    FormerMemberCounts,
}

/// The state of a planted bug that changes messages.
pub struct BugState {
    stream: Stream,
    objects: BTreeMap<Bytes, messages::GetObjectReply>,
    written: Vec<messages::DropExtent>,
    epochs: BTreeMap<u32, u64>,
    deletes: BTreeSet<Bytes>,
    /// The slot of a group that a disk was asked to drop.
    whole_slots: BTreeMap<(u32, u32), u32>,
    command_id: Option<Bytes>,
    /// The encryption of the parts that gateways have listed, by upload and number.
    listed: BTreeMap<(Bytes, u32), Option<messages::Encryption>>,
    /// The last refusal for too many deleted bytes.
    refusal: Option<messages::Failure>,
    /// The latest time that a server has signed.
    signed_ms: u64,
}

/// A planted bug that changes messages.
struct MessageBug {
    mechanism: &'static Mechanism,
    memory: BugState,
}

impl Mutation for MessageBug {
    fn request(&mut self, call: &mut Call) -> bool {
        match self.mechanism {
            Mechanism::Request(rewrite) | Mechanism::Both(rewrite, _) => rewrite(&mut self.memory, call),
            _ => false,
        }
    }

    fn reply(&mut self, asked: &Call, reply: &mut Reply) -> bool {
        match self.mechanism {
            Mechanism::Reply(rewrite) | Mechanism::Both(_, rewrite) | Mechanism::Payload(rewrite, _) => {
                rewrite(&mut self.memory, asked, reply)
            }
            _ => false,
        }
    }

    fn payload(&mut self, asked: &Call, request: bool, index: u64, bytes: &Bytes) -> Option<Bytes> {
        match self.mechanism {
            Mechanism::Payload(_, rewrite) if !request => rewrite(asked, index, bytes),
            _ => None,
        }
    }
}

/// Enables a planted bug. An unknown name has no effect.
pub fn install(cluster: &Arc<Cluster>, name: Option<&str>) {
    let Some(plant) = ALL.iter().find(|plant| Some(plant.name) == name) else { return };
    cluster.world.tell(None, || format!("planted: {}", plant.meaning));
    if let Mechanism::Hardware(install) = &plant.mechanism {
        install(cluster);
        return;
    }
    let memory = BugState {
        stream: cluster.world.stream("planted bug"),
        objects: BTreeMap::new(),
        written: Vec::new(),
        epochs: BTreeMap::new(),
        deletes: BTreeSet::new(),
        whole_slots: BTreeMap::new(),
        command_id: None,
        listed: BTreeMap::new(),
        refusal: None,
        signed_ms: 0,
    };
    if let Some(tap) = lock(&cluster.traffic).as_ref() {
        tap.mutate(Box::new(MessageBug { mechanism: &plant.mechanism, memory }));
    }
}

/// The guard that a planted bug disables, if it disables one.
pub(crate) fn disabled_guard(name: Option<&str>) -> Option<DisabledGuard> {
    match ALL.iter().find(|plant| Some(plant.name) == name)?.mechanism {
        Mechanism::Guard(disabled_guard) => Some(disabled_guard),
        _ => None,
    }
}

/// The recipe of a planted bug.
pub(crate) fn recipe(name: Option<&str>) -> Option<Recipe> {
    let plant = ALL.iter().find(|plant| Some(plant.name) == name)?;
    // A test parses all recipes.
    Some(plant.recipe.parse().unwrap_or_else(|error| unreachable!("{}: {error}", plant.name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each planted bug has a valid recipe.
    #[test]
    fn recipes_are_valid() {
        for plant in ALL {
            assert!(recipe(Some(plant.name)).is_some(), "{}", plant.name);
        }
    }
}
