//! Tasks and bytes in flight stay within their limits, and decrease when the load ends.

use std::collections::BTreeMap;
use std::time::Duration;

use simhost::HostId;

use crate::world::cluster::Cluster;
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "bounded memory";

/// The most tasks of one host: some of its own, one for each request, and a few for each peer.
const TASKS_MAX: usize = 3_000;
/// The most bytes that one host has sent and its peers have not read. Flow control and the budgets of bytes in flight limit
/// them.
const UNREAD_BYTES_MAX: u64 = 512 << 20;
/// The most tasks of an idle host: its own, and a few for each peer.
const TASKS_AT_REST_MAX: usize = 200;
/// The time that the last requests need to end.
const REST: Duration = Duration::from_secs(40);

/// Checks all hosts.
pub(super) fn check(cluster: &Cluster) {
    judge(cluster, TASKS_MAX);
    let unread = cluster.world.network().unread_bytes();
    if unread > UNREAD_BYTES_MAX {
        let text = format!("{unread} bytes are under way and unread, expected at most {UNREAD_BYTES_MAX}");
        cluster.findings.report(&cluster.world, Kind::Liveness, NAME, text);
    }
}

/// After an idle time, no host has more tasks than a new host.
pub(super) async fn at_rest(cluster: &Cluster) {
    cluster.world.sleep(REST).await;
    judge(cluster, TASKS_AT_REST_MAX);
}

fn judge(cluster: &Cluster, most: usize) {
    let mut by_host: BTreeMap<HostId, usize> = BTreeMap::new();
    let living = cluster.world.living_tasks();
    for ((host, _), count) in &living {
        if let Some(host) = host {
            *by_host.entry(*host).or_insert(0) += count;
        }
    }
    if let Some((host, count)) = by_host.iter().find(|(_, count)| **count > most) {
        let names: Vec<String> = living
            .iter()
            .filter(|((of, _), _)| of == &Some(*host))
            .map(|((_, name), count)| format!("{count} {name}"))
            .collect();
        let text = format!(
            "{} has {count} tasks, expected at most {most}: {}",
            cluster.world.host_name(Some(*host)),
            names.join(", ")
        );
        cluster.findings.report(&cluster.world, Kind::Liveness, NAME, text);
    }
}
