//! Clients and processes that send late, outdated or invalid requests.
//!
//! A network or a paused process may delay a message for any time, and deliver it to a cluster that has changed meanwhile.
//! Epochs, command ids and the number of durable slots prevent that such a message does harm. Tests of these mechanisms need
//! clients that send such messages. So this module has machines without faults, with the certificates of clients and nodes:
//!
//! * a zombie process (`repeat`) that repeats recorded requests after the epoch of their group has changed. From time to
//!   time it moves slots for this purpose. Under old epochs, it also reports work (`claims`) and proposes moves;
//! * a `misbehaving_client` that waits until its groups have changed before it commits, commits with too few slots, and
//!   writes to foreign disks;
//! * a `corrupting_client` that writes wrong content with valid checksums;
//! * clients that receive and send invalid messages (`invalid_messages`), after the last fault.
//!
//! If the cluster accepts an outdated request, this is a finding at once. The [`tap`](crate::checkers::tap) detects accepted requests, and
//! the metadata show accepted claims. Requests that a correct cluster may accept are not checked here: a command that was never
//! executed and is not outdated, or a write under an epoch whose end the node does not know yet. All other checkers continue.

mod claims;
mod corrupting_client;
mod invalid_messages;
mod listing;
mod misbehaving_client;
mod repeat;
mod zombie;

use simhost::Death;

use crate::world::cluster::Cluster;
use crate::world::process::lock;

pub(crate) use corrupting_client::{WrongShard, digest_of, doubt_wrongly, put_wrong_shard};
pub(crate) use invalid_messages::{NAME as INVALID_MESSAGES, send_invalid_messages};
pub(crate) use listing::is_listed;
pub(crate) use misbehaving_client::{leave_orphan, misbehave, put_around};
pub(crate) use repeat::repeat;

/// Stops all late and invalid requests.
pub(crate) fn end(cluster: &Cluster) {
    let zombies = std::mem::take(&mut *lock(&cluster.late.zombies));
    for (_, host) in zombies.into_values() {
        host.kill(Death::Process);
    }
}
