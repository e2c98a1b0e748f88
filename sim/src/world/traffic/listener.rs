//! The way in which a checker hears of each decision at the moment when it is made.

use env::kv::Change;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use simhost::Host;
use simhost::net::Sent;

use crate::world::cluster::Cluster;

/// Who has made a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The product, with its planted bug if it has one.
    Honest,
    /// A fault, which may break any rule.
    Misbehaving,
}

/// Hears the messages of a cluster, and the writes of its nodes. It must not lock the [`Traffic`](super::Traffic).
pub(crate) trait Listener: Send + Sync {
    /// A request leaves its host.
    fn request(&self, cluster: &Cluster, sent: Sent<'_>, call: &Call, origin: Origin);

    /// The reply to `call` leaves its host.
    fn reply(&self, cluster: &Cluster, sent: Sent<'_>, call: &Call, reply: &Reply, origin: Origin);

    /// A node has written these changes to one of its stores.
    fn node_wrote(&self, cluster: &Cluster, host: &Host, store: &str, changes: &[Change]);
}
