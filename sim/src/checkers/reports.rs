//! During the faults, `status`, `health` and `whatif` never tell an operator that the data is safer than it is.

use std::collections::BTreeMap;
use std::time::Duration;

use monitor::health::{Subject, problems};
use placement::Health;
use proto::{MetaId, NodeId, StripeIndex, wire};
use simhost::Stream;

use crate::model::{Checked, ensure};
use crate::world::cluster::Cluster;
use crate::world::excuse::Excuse;
use crate::world::fault_class::FaultClass;
use crate::world::oracle::{self, Metadata};
use crate::world::process::lock;
use crate::world::reach::RETURN;
use crate::world::sites::SitesPlan;
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "reports";
/// The time in which the last heartbeat of a dead node arrives, and the leader looks at its nodes.
const SLACK: Duration = Duration::from_millis(500);
/// The interval between two looks of the operator.
const PAUSE: Duration = Duration::from_millis(400);
/// The share of the looks that are compared with the disks, in a million.
const COMPARED_PPM: u32 = 200_000;

/// An operator looks at the cluster again and again until the faults end.
pub(crate) async fn during_faults(cluster: &Cluster) {
    let draws = cluster.world.stream(NAME);
    let mut deaths = Deaths::default();
    while cluster.plan.has(FaultClass::Reports) && !cluster.faults.is_calm() {
        cluster.world.sleep(PAUSE).await;
        let mut checked = deaths.check(cluster).await;
        // Few answers in a busy cluster can be compared, so the operator tries each one until that has happened once.
        let is_due =
            draws.chance(COMPARED_PPM) || !cluster.faults.has_worked_during_faults(FaultClass::Reports);
        if checked.is_ok() && is_due {
            checked = check_tolerance(cluster, &draws).await;
        }
        if let Err(error) = checked {
            return cluster.findings.report(&cluster.world, Kind::Correctness, NAME, error.to_string());
        }
    }
}

/// The times from which the present leader could have noticed the dead nodes.
#[derive(Default)]
struct Deaths {
    term: u64,
    /// By the node and the number of its last start.
    since: BTreeMap<(NodeId, u64), Duration>,
}

impl Deaths {
    /// Checks that `health` names each node with data that has been dead for as long as a steady leader needs to notice.
    async fn check(&mut self, cluster: &Cluster) -> Checked {
        let asked = cluster.world.now();
        let tunables = &cluster.plan.tunables;
        let Ok(admin) = cluster.admin().await else { return Ok(()) };
        let Ok(status) = admin.status().await else { return Ok(()) };
        let mut known = std::mem::take(&mut self.since);
        if std::mem::replace(&mut self.term, status.term) != status.term {
            known.clear();
        }
        for node in cluster.nodes().iter().filter(|node| !node.process.host().is_alive()) {
            let death = (node.id, node.process.host().lives());
            self.since.insert(death, known.get(&death).copied().unwrap_or(cluster.world.now()));
        }
        let notice = asked.saturating_sub(tunables.suspect_after + tunables.node_heartbeat + SLACK);
        let mut reach = lock(&cluster.faults.reach);
        reach.look(cluster);
        let mut steady = cluster.metas();
        steady.retain(|meta| reach.is_steady(meta.process.host(), notice.saturating_sub(RETURN)));
        if steady.len() <= status.members.len() / 2 || steady.iter().all(|it| it.id.0 != status.leader_id) {
            return Ok(());
        }
        let has_slots = |node: NodeId| {
            status
                .disks
                .iter()
                .any(|it| it.slots > 0 && it.disk.as_ref().is_some_and(|disk| disk.node == node.0))
        };
        for ((node, _), since) in self.since.iter().filter(|(it, since)| **since < notice && has_slots(it.0))
        {
            cluster.world.probe("health was asked about a dead node");
            let is_named = problems(&status).iter().any(|problem| problem.subject == Subject::Node(node.0));
            ensure!(is_named, "node {node} has been dead since {since:.1?}, and health does not name it");
        }
        Ok(())
    }
}

/// Compares `status`, and `whatif` for some nodes, with the shards on the disks.
async fn check_tolerance(cluster: &Cluster, draws: &Stream) -> Checked {
    let applied = || oracle::rows(cluster).first().map(|rows| rows.applied);
    let Ok(admin) = cluster.admin().await else { return Ok(()) };
    let failed = Vec::from_iter(cluster.nodes().iter().filter(|_| draws.chance(200_000)).map(|it| it.id.0));
    let before = applied();
    let question = wire::WhatIf { failed_nodes: failed.clone(), ..Default::default() };
    let (Ok(status), Ok(outlook)) = tokio::join!(biased; admin.status(), admin.what_if(question)) else {
        return Ok(());
    };
    // An answer can be compared only with the state from which it was made.
    let is_answered = |latest: &Metadata| {
        before == Some(latest.rows.applied) && status.applied_index == latest.rows.applied
    };
    let Some(latest) = oracle::latest(cluster).filter(is_answered) else { return Ok(()) };
    cluster.faults.note_work(FaultClass::Reports);
    let least = status.groups_by_disks_tolerated.iter().position(|groups| *groups > 0);
    if let Some(told) = least.filter(|_| status.groups_unreadable == 0) {
        check_spare(cluster, &latest, &[], told).map_err(|error| format!("status: {error}"))?;
    }
    if let Some(told) = status.site_tolerance {
        check_site(cluster, &latest, &status, told, draws)
            .map_err(|error| format!("status: {told:?}: {error}"))?;
    }
    if let Some(told) = outlook.tolerance.filter(|_| outlook.unreadable.is_none()) {
        check_spare(cluster, &latest, &failed, told.disks as usize)
            .map_err(|error| format!("whatif for the nodes {failed:?}: {error}"))?;
    }
    Ok(())
}

/// Checks that the shards and the voters survive one of the real sites, as far as the status says so.
fn check_site(
    cluster: &Cluster,
    latest: &Metadata,
    status: &wire::GetStatusReply,
    told: wire::SiteTolerance,
    draws: &Stream,
) -> Checked {
    let Some(sites) = cluster.plan.sites else { return Ok(()) };
    let site = 1 + u32::try_from(draws.below(sites.count.into()))?;
    if told.sites_of_voters > 0 {
        let members = status.members.iter().filter_map(|status| status.member.as_ref());
        let voters = Vec::from_iter(members.filter(|member| member.voter));
        let left = voters.iter().filter(|voter| SitesPlan::of_meta(MetaId(voter.id)) != site).count();
        ensure!(2 * left > voters.len(), "without site {site}, only {left} of {voters:?} are left");
    }
    if told.sites_of_shards > 0 {
        let mut dark = cluster.nodes();
        dark.retain(|node| cluster.plan.site_of(node.rack) == site);
        let dark = Vec::from_iter(dark.iter().map(|node| node.id.0));
        check_spare(cluster, latest, &dark, told.further_disks as usize)?;
    }
    Ok(())
}

/// Checks that each stripe has `told` shards more than it needs, without the `failed` nodes and the disks that are marked as down.
fn check_spare(cluster: &Cluster, latest: &Metadata, failed: &[u32], told: usize) -> Checked {
    let map = latest.machine.map();
    let mut damage = lock(&cluster.damage);
    let mut serving = Vec::from_iter(map.disks().values());
    serving.retain(|disk| map.disk_health(disk.id) != Health::Down && !failed.contains(&disk.node.0));
    let mut disks = oracle::disks(cluster);
    disks.forget_repaired(&mut damage);
    disks.by_uuid.retain(|uuid, _| serving.iter().any(|disk| disk.uuid == *uuid));
    for extent in latest.committed() {
        let k = map.profiles().get(&extent.group.profile).map_or(0, placement::Profile::k);
        for stripe in (0..latest.stripes(&extent)).map(StripeIndex) {
            let found = disks.intact(latest, &extent, stripe);
            let absent = extent.group.indexed_slots().filter(|(index, _)| !found.contains(index));
            let unmarked = absent.filter(|(index, _)| extent.missing & 1 << index.0 == 0);
            let struck = unmarked.filter(|(index, slot)| {
                let shard = oracle::shard_name(extent.group.id, extent.id, stripe, *index);
                let mut places = serving.iter().filter(|disk| slot.disks().any(|id| id == disk.id));
                places.any(|disk| !disks.by_uuid.contains_key(&disk.uuid) || damage.excuse(disk.uuid, shard))
            });
            let intact = found.len();
            let unreported = struck.count();
            ensure!(
                intact + unreported >= k + told,
                "the data tolerates {told} more disks, and stripe {stripe} of {extent:?} has {intact} shards and needs {k}"
            );
            if intact < k + told {
                cluster.findings.excuse(Excuse::UnreadDamage);
            }
        }
    }
    Ok(())
}
