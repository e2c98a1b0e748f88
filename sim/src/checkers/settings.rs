//! A daemon with an invalid setting does not start, and says what to change.

use std::time::Duration;

use proto::{ByteSize, Identity, MetaId, NodeId};
use simhost::Stream;

use crate::world::cluster::Cluster;
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "settings";

/// An unused id.
const NOBODY: u32 = 90_000;

/// Starts a storage node and a metadata server, each with an invalid setting.
pub async fn settings(cluster: &Cluster) {
    let draws = cluster.world.stream(NAME);
    for refused in [node(cluster, &draws).await, meta(cluster, &draws).await, hours(&draws)] {
        if let Err(text) = refused {
            cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
        }
    }
}

/// Returns an error unless the daemon refused to start, with a message.
fn refused_clearly(refusal: Option<String>, options: &impl std::fmt::Debug) -> Result<(), String> {
    match refusal {
        None => Err(format!("a daemon starts with settings that cannot work: {options:?}")),
        Some(text) if text.is_empty() => Err(format!("nothing says what is wrong with {options:?}")),
        Some(_) => Ok(()),
    }
}

fn hours(draws: &Stream) -> Result<(), String> {
    let text = ["24-6", "20-25", "6-6", "20"][draws.index(4)];
    refused_clearly(text.parse::<node::Hours>().err().map(|error| error.to_string()), &text)
}

async fn node(cluster: &Cluster, draws: &Stream) -> Result<(), String> {
    let id = NodeId(NOBODY);
    let host = cluster.world.add_host("wrong-node", Identity::Node(id));
    let mut options = cluster.node_options(id, 1, &host, &["/one".to_owned(), "/two".to_owned()]);
    let Some(disk) = options.disks.first().cloned() else { return Ok(()) };
    match draws.below(9) {
        0 => options.disks.clear(),
        1 => options.metas.clear(),
        2 => options.disks.iter_mut().for_each(|other| other.name = disk.name.clone()),
        3 => options.disks.iter_mut().for_each(|other| other.path = disk.path.clone()),
        4 => options.disks.iter_mut().for_each(|other| other.capacity = Some(ByteSize(0))),
        5 => options.heartbeat = Duration::ZERO,
        6 => options.orphan_period = Duration::ZERO,
        7 => options.run_bytes = 0,
        _ => options.repair_bytes_in_flight = ByteSize(1),
    }
    let started = simdaemons::start_node(host.boot(), options.clone()).await;
    refused_clearly(started.err().map(|error| error.to_string()), &options)
}

async fn meta(cluster: &Cluster, draws: &Stream) -> Result<(), String> {
    let id = MetaId(NOBODY.into());
    let host = cluster.world.add_host("wrong-meta", Identity::Meta(id));
    let mut options = cluster.meta_options(id, &host);
    match draws.below(10) {
        0 => options.id = MetaId(0),
        1 => options.raft.heartbeat = Duration::from_millis(1),
        2 => options.raft.election_min = options.raft.heartbeat,
        3 => options.raft.election_max = options.raft.election_min,
        4 => options.raft.snapshot_every_entries = 0,
        5 => options.detection.suspect_after = options.detection.down_after,
        6 => options.detection.down_after = options.detection.out_after,
        7 => options.detection.out_share_max_percent = 0,
        8 => options.fullness.near_full_percent = 0,
        _ => options.proposals_in_flight_max = 0,
    }
    let started = simdaemons::start_meta(host.boot(), options.clone()).await;
    refused_clearly(started.err().map(|error| error.to_string()), &options)
}
