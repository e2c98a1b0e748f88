//! The conditions for which tests wait between two restarts.

use client::Cluster;
use os::Host;
use proto::wire;
use tests::TestCluster;

use super::HEALING;

/// Waits until each metadata server has the entries that the leader has applied so far.
pub(super) async fn wait_for_followers(cluster: &TestCluster, operator: &Cluster<Host>) {
    let index = operator.admin().status().await.expect("a status").applied_index;
    let behind = |status: &wire::GetStatusReply| {
        let member = status.members.iter().find(|member| member.matched_index < index);
        member.map(|member| format!("entry {index} is missing on {member:?}"))
    };
    cluster.wait_for(operator, HEALING, "all metadata servers follow", behind).await;
}

/// Like [`away`], for a cluster that has just started. Its stored map has all disks as up before their nodes open them.
pub(super) fn starting(status: &wire::GetStatusReply) -> Option<String> {
    let is_unheard = status.nodes.iter().any(|node| node.heard_ms_ago.is_none());
    is_unheard.then(|| "heartbeats".to_owned()).or_else(|| away(status))
}

/// Returns the reason why no other daemon can be stopped yet.
pub(super) fn away(status: &wire::GetStatusReply) -> Option<String> {
    let up = i32::from(wire::Health::Up);
    let nodes = status.nodes.iter().filter_map(|node| node.node.as_ref());
    let disks = status.disks.iter().filter_map(|disk| disk.disk.as_ref());
    let metas = status.members.iter().filter(|member| {
        let silent = member.answered_ms_ago.is_none_or(|ms| ms > 2_000);
        !member.is_leader && (silent || member.matched_index + 200 < status.applied_index)
    });
    let counts = [
        ("nodes not up", nodes.filter(|node| node.health != up).count() as u64),
        ("disks not up", disks.filter(|disk| disk.health != up).count() as u64),
        ("metadata servers behind", metas.count() as u64),
        ("slots missing", status.slots_missing),
        ("slots rebuilding", status.slots_rebuilding),
    ];
    let open: Vec<String> =
        counts.iter().filter(|(_, n)| *n > 0).map(|(what, n)| format!("{n} {what}")).collect();
    (!open.is_empty()).then(|| open.join(", "))
}
