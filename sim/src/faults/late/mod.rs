//! Clients and processes that send late, outdated or invalid requests.
//!
//! A network or a paused process may delay a message for any time, and deliver it to a cluster that has changed meanwhile.
//! Epochs, command ids and the number of durable slots prevent that such a message does harm. Tests of these mechanisms need
//! clients that send such messages. So this module has machines without faults, with the certificates of clients and nodes:
//!
//! * an old process (`repeat`) that repeats recorded requests (`memory`) after the epoch of their group has changed. From time to
//!   time it moves slots for this purpose. Under old epochs, it also reports work (`claims`) and proposes moves;
//! * a rude client (`rude`) that waits until its groups have changed before it commits, commits with too few slots, and
//!   writes to foreign disks;
//! * a faulty client (`misfit`) that writes wrong content with valid checksums;
//! * clients that receive and send invalid messages (`nonsense`), after the last fault.
//!
//! If the cluster accepts an outdated request, this is a finding at once. The [`tap`](crate::tap) detects accepted requests, and
//! the metadata show accepted claims. Requests that a correct cluster may accept are not checked here: a command that was never
//! executed and is not outdated, or a write under an epoch whose end the node does not know yet. All other checkers continue.

mod claims;
mod ghost;
mod listing;
mod memory;
mod misfit;
mod nonsense;
mod repeat;
mod rude;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use proto::Identity;
use proto::wire::request::Call;
use simhost::net::Sent;
use simhost::{Death, HostId, World};

use crate::cluster::Cluster;
use crate::nemesis::FaultClass;
use crate::process::lock;
use ghost::Ghost;
use memory::Memory;

pub(crate) use listing::is_listed;
pub(crate) use misfit::{Misfit, digest_of, doubt_wrongly, put_misfit};
pub(crate) use nonsense::{NAME as NONSENSE, nonsense};
pub(crate) use repeat::repeat;
pub(crate) use rude::{BUCKET, be_rude};

/// The state of these clients and processes, as a part of the cluster.
pub struct State {
    memory: Mutex<Memory>,
    ghosts: Mutex<BTreeMap<Identity, Ghost>>,
    hosts: Mutex<BTreeSet<HostId>>,
    remembers: bool,
}

impl State {
    /// Creates an empty state. Requests are recorded only in runs that repeat them.
    pub(crate) fn new(world: &World, plan: &crate::plan::Plan) -> Self {
        Self {
            memory: Mutex::new(Memory::new(world.stream("what comes late"))),
            ghosts: Mutex::default(),
            hosts: Mutex::default(),
            remembers: plan.faults.contains_key(&FaultClass::LateRequests),
        }
    }

    /// Returns true if the machine sends late or invalid requests.
    pub(crate) fn is_odd(&self, host: HostId) -> bool {
        lock(&self.hosts).contains(&host)
    }

    /// Marks a machine that sends late or invalid requests.
    fn add_odd(&self, host: HostId) {
        lock(&self.hosts).insert(host);
    }

    /// Records a request with `payload_bytes` of payload.
    pub(crate) fn remember(&self, sent: Sent<'_>, call: &Call, payload_bytes: u64) {
        if self.remembers {
            lock(&self.memory).request(sent, call, payload_bytes);
        }
    }

    /// Records a request that the sender of `reply` has carried out.
    pub(crate) fn remember_done(&self, reply: Sent<'_>, call: &Call) {
        if self.remembers {
            lock(&self.memory).carried_out(reply.from, call);
        }
    }

    /// Records a piece of payload.
    pub(crate) fn remember_payload(&self, sent: Sent<'_>) {
        if self.remembers {
            lock(&self.memory).payload(sent);
        }
    }
}

/// Stops all late and invalid requests.
pub(crate) fn end(cluster: &Cluster) {
    let ghosts = std::mem::take(&mut *lock(&cluster.late.ghosts));
    for ghost in ghosts.into_values() {
        ghost.host().kill(Death::Process);
    }
}
