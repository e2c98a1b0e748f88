//! The state of the clients and processes that send late or invalid requests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use env::rpc::Caller;
use proto::Identity;
use proto::wire::request::Call;
use simhost::net::Sent;
use simhost::{Host, HostId, SimEnv, World};

use crate::world::fault_class::FaultClass;
use crate::world::plan::Plan;
use crate::world::process::lock;
use crate::world::traffic::recorder::Recorder;

/// The senders of late and invalid requests, and the requests that they may repeat.
pub struct LateState {
    /// The recorded requests.
    pub(crate) recorder: Mutex<Recorder>,
    /// The connection and the machine of each zombie process.
    pub(crate) zombies: Mutex<BTreeMap<Identity, (Caller<SimEnv>, Host)>>,
    hosts: Mutex<BTreeSet<HostId>>,
    remembers: bool,
}

impl LateState {
    /// Creates an empty state. Requests are recorded only in runs that repeat them.
    pub(crate) fn new(world: &World, plan: &Plan) -> Self {
        Self {
            recorder: Mutex::new(Recorder::new(world.stream("what comes late"))),
            zombies: Mutex::default(),
            hosts: Mutex::default(),
            remembers: plan.faults.contains_key(&FaultClass::LateRequests),
        }
    }

    /// Returns true if the machine sends late or invalid requests.
    pub(crate) fn is_odd(&self, host: HostId) -> bool {
        lock(&self.hosts).contains(&host)
    }

    /// Marks a machine that sends late or invalid requests.
    pub(crate) fn add_odd(&self, host: HostId) {
        lock(&self.hosts).insert(host);
    }

    /// Records a request with `payload_bytes` of payload.
    pub(crate) fn remember(&self, sent: Sent<'_>, call: &Call, payload_bytes: u64) {
        if self.remembers {
            lock(&self.recorder).request(sent, call, payload_bytes);
        }
    }

    /// Records a request that the sender of `reply` has carried out.
    pub(crate) fn remember_done(&self, reply: Sent<'_>, call: &Call) {
        if self.remembers {
            lock(&self.recorder).carried_out(reply.from, call);
        }
    }

    /// Records a piece of payload.
    pub(crate) fn remember_payload(&self, sent: Sent<'_>) {
        if self.remembers {
            lock(&self.recorder).payload(sent);
        }
    }
}
