//! Gives the busy tenants of a gateway other connections to the storage nodes than the quiet ones.
//!
//! A node lets tenants take turns, but it can choose only among the requests that have reached it. A connection carries 256 requests
//! and 16 MiB of unread bytes, in the order of their arrival. One busy tenant would fill it, and the others would wait in the gateway.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::fair::Party;
use env::rpc::Caller;
use env::{Env, Lock};

/// Connections to one node: the first for all quiet tenants, and the others for busy ones. They are made when they are needed.
const LANES: usize = 4;
/// A tenant is busy at a node once it has more than the first number of bytes in flight there, until it has at most the second.
const BUSY_BYTES: u64 = 16 << 20;
const QUIET_BYTES: u64 = 4 << 20;
/// A request counts for at least this many bytes, since it takes one of the connection's streams.
const REQUEST_BYTES_MIN: u64 = 256 << 10;

/// The requests in flight to one node.
#[derive(Debug, Default)]
struct NodeUse(BTreeMap<Party, PartyUse>);

#[derive(Debug, Default)]
struct PartyUse {
    bytes: u64,
    lane: usize,
}

impl NodeUse {
    /// Counts a request, and returns its lane.
    fn begin(&mut self, party: &Party, bytes: u64) -> usize {
        let (held, lane) = self.0.get(party).map_or((0, 0), |known| (known.bytes, known.lane));
        let users = |lane: &usize| self.0.values().filter(|other| other.lane == *lane).count();
        let becomes_busy = lane == 0 && held + bytes > BUSY_BYTES;
        let lane = if becomes_busy { (1..LANES).min_by_key(users).unwrap_or(0) } else { lane };
        self.0.insert(party.clone(), PartyUse { bytes: held + bytes, lane });
        lane
    }

    fn end(&mut self, party: &Party, bytes: u64) {
        let Some(known) = self.0.get_mut(party) else { return };
        known.bytes -= bytes;
        if known.bytes == 0 {
            self.0.remove(party);
        } else if known.bytes <= QUIET_BYTES {
            known.lane = 0;
        }
    }
}

/// The connections of a gateway to all nodes.
pub(crate) struct Lanes<E: Env> {
    callers: [Caller<E>; LANES],
    /// By the address of the node.
    nodes: Lock<BTreeMap<String, Arc<Lock<NodeUse>>>>,
}

/// A request in flight, which counts until this is dropped.
pub(crate) struct Trip<'a, E: Env> {
    pub(crate) caller: &'a Caller<E>,
    counted: Option<(Arc<Lock<NodeUse>>, &'a Party, u64)>,
}

impl<E: Env> Lanes<E> {
    pub(crate) fn new(first: &Caller<E>) -> Self {
        let further = || Caller::new(first.env().clone(), first.local().clone());
        let callers = std::array::from_fn(|lane| if lane == 0 { first.clone() } else { further() });
        Self { callers, nodes: Lock::default() }
    }

    /// Chooses the connection for a request that moves `bytes`. A client without parties has a single one.
    pub(crate) fn choose<'a>(&'a self, party: Option<&'a Party>, address: &str, bytes: usize) -> Trip<'a, E> {
        let Some(party) = party else { return Trip { caller: &self.callers[0], counted: None } };
        let node = {
            let mut nodes = self.nodes.lock();
            match nodes.get(address) {
                Some(node) => node.clone(),
                None => nodes.entry(address.to_owned()).or_default().clone(),
            }
        };
        let bytes = REQUEST_BYTES_MIN.max(bytes as u64);
        let lane = node.lock().begin(party, bytes);
        Trip { caller: &self.callers[lane], counted: Some((node, party, bytes)) }
    }
}

impl<E: Env> Drop for Trip<'_, E> {
    fn drop(&mut self) {
        if let Some((node, party, bytes)) = &self.counted {
            node.lock().end(party, *bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::TenantTag;

    use super::*;

    /// Busy tenants leave the first lane, each for another one, and come back when they have calmed down.
    #[test]
    fn busy_tenants_get_their_own_lanes() {
        let mut node = NodeUse::default();
        let [first, second, quiet] = [1, 2, 3].map(|tag| Party::Tenant(TenantTag(tag)));
        let mut send = |party, count| (0..count).map(|_| node.begin(party, 1 << 20)).last();
        assert_eq!([send(&first, 16), send(&first, 1), send(&second, 20)], [Some(0), Some(1), Some(2)]);
        assert_eq!(send(&quiet, 3), Some(0));
        node.end(&first, 10 << 20);
        assert_eq!(node.begin(&first, 1 << 20), 1);
        node.end(&first, 5 << 20);
        assert_eq!(node.begin(&first, 1 << 20), 0);
        node.end(&quiet, 3 << 20);
        assert_eq!(node.0.len(), 2);
    }
}
