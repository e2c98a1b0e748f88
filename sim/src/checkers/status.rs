//! The status is correct, for an idle cluster and for a second daemon that uses a node's id.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::Admin;
use placement::{AdminState, ClusterMap};
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{DiskId, GroupId, NodeId, ShardName, TaskId, wire};
use simhost::SimEnv;

use super::metrics::Scrape;
use crate::faults::ask;
use crate::faults::topology::fits;
use crate::world::cluster::{Cluster, certificate_end};
use crate::world::fault_class::FaultClass;
use crate::world::oracle;
use crate::world::process::SECOND_PORT;
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "status";

/// The status shows a change within this time.
const LIMIT: Duration = Duration::from_secs(60);
/// The interval between two queries.
const PAUSE: Duration = Duration::from_secs(1);

/// Checks the status of a repaired cluster.
pub async fn status(cluster: &Arc<Cluster>) {
    if cluster.plan.beyond || !cluster.findings.is_empty() {
        return;
    }
    let mut found = eventually(cluster, |status| at_rest(cluster, status)).await;
    if found.is_ok() {
        found = lists(cluster).await;
    }
    if found.is_ok() && cluster.plan.faults.contains_key(&FaultClass::SecondDaemon) {
        found = second_daemon(cluster).await;
    }
    if let Err(text) = found {
        cluster.findings.report(&cluster.world, Kind::Liveness, NAME, text);
    }
}

/// Queries the status until it is correct. Otherwise returns the error of the last status.
async fn eventually(
    cluster: &Arc<Cluster>,
    check: impl Fn(&wire::GetStatusReply) -> Result<(), String>,
) -> Result<(), String> {
    let deadline = cluster.world.now() + LIMIT;
    loop {
        let found = match ask(cluster, Call::GetStatus(wire::GetStatus::default())).await {
            Ok(Reply::GetStatus(status)) => check(&status),
            other => Err(format!("the question was answered with {other:?}")),
        };
        if found.is_ok() || cluster.world.now() > deadline {
            return found;
        }
        cluster.world.sleep(PAUSE).await;
    }
}

/// Compares the status with the running machines, and with the most recent state of all servers.
fn at_rest(cluster: &Cluster, status: &wire::GetStatusReply) -> Result<(), String> {
    let latest = oracle::metadata(cluster)?;
    let totals = latest.machine.totals();
    let numbers = [
        ("objects", status.objects, totals.objects),
        ("bytes", status.object_bytes, totals.object_bytes),
        ("extents", status.extents, totals.extents),
        ("groups", status.groups, latest.machine.map().groups().len() as u64),
        ("groups below policy", status.groups_below_policy, 0),
        ("unreadable groups", status.groups_unreadable, 0),
        ("slots that are made", status.slots_rebuilding, 0),
        ("missing slots", status.slots_missing, 0),
    ];
    if let Some((name, told, is)) = numbers.iter().find(|(_, told, is)| told != is) {
        return Err(format!("the status tells of {told} {name}, and there are {is}"));
    }
    let (profile, whole) = (&cluster.plan.profile, &status.groups_by_disks_tolerated);
    let tolerated = usize::try_from(profile.m).unwrap_or(usize::MAX);
    // At several sites, small objects may have fewer copies than that.
    let map = latest.machine.map();
    let has_few_copies = |group: &&placement::Group| {
        let of_group = map.profiles().get(&group.profile);
        of_group.is_some_and(|it| it.further_disks() > 0 && it.small().is_none() && it.slots() <= tolerated)
    };
    let expected = status.groups - map.groups().values().filter(has_few_copies).count() as u64;
    if profile.local_groups == 0 && whole.get(tolerated).copied().unwrap_or(0) != expected {
        return Err(format!(
            "each of {expected} groups may lose {tolerated} disks, and the status tells of {whole:?}"
        ));
    }
    let members = status.members.iter().filter(|member| member.answered_ms_ago.is_some()).count();
    let wanted = cluster.metas().iter().filter(|meta| meta.process.is_wanted()).count();
    if (members, status.members.len()) != (wanted, wanted) {
        return Err(format!("{wanted} metadata servers run, and the status tells of {:?}", status.members));
    }
    for meta in cluster.metas().iter().filter(|meta| meta.process.is_wanted()) {
        let is_told = |told: &wire::MemberStatus| {
            let ends_ms = certificate_end(meta.process.host()).as_millis();
            told.certificate_end_ms == ends_ms
                && told.member.as_ref().is_some_and(|member| member.id == meta.id.0)
        };
        if !status.members.iter().any(is_told) {
            return Err(format!("the certificate of meta-{} is not told of: {:?}", meta.id, status.members));
        }
    }
    for node in cluster.nodes().iter().filter(|node| node.process.is_wanted()) {
        let told =
            of(status, node.id).ok_or_else(|| format!("the status does not tell of node {}", node.id))?;
        let is_heard = told.heard_ms_ago.is_some_and(|ago| u128::from(ago) < LIMIT.as_millis());
        let ends_ms = certificate_end(node.process.host()).as_millis();
        if !is_heard || told.rival.is_some() || told.certificate_end_ms != ends_ms {
            return Err(format!("node {} runs alone, and the status tells of {told:?}", node.id));
        }
    }
    check_room(cluster, &latest, status)?;
    Scrape::of(status).check(cluster, &latest)
}

/// The promised bytes fit on the disks with all their shards, and a rack is said to have a reserve only if the others keep the policy.
fn check_room(
    cluster: &Cluster,
    latest: &oracle::Metadata,
    status: &wire::GetStatusReply,
) -> Result<(), String> {
    let map = latest.machine.map();
    let found = oracle::disks(cluster).by_uuid;
    let free = |disk: &placement::Disk| {
        let there = found.get(&disk.uuid)?;
        let used: u64 = there.survey.shards.iter().map(|shard| u64::from(shard.shard_bytes)).sum();
        Some((there.rack, there.node, there.device.capacity_bytes().saturating_sub(used)))
    };
    let places =
        Vec::from_iter(map.disks().values().filter(|it| it.duty == AdminState::InService).filter_map(free));
    for told in &status.profiles {
        let profile = map.profile_named(&told.name).ok_or("the status has an unknown profile")?;
        let others = places.iter().filter(|(rack, ..)| !told.reserve_rack.ends_with(&format!("r{rack}")));
        let has_reserve =
            told.reserve_rack.is_empty() || fits(&cluster.plan, &Vec::from_iter(others.copied()), profile, 1);
        if !has_reserve || !fits(&cluster.plan, &places, profile, told.writable_bytes / profile.k() as u64) {
            return Err(format!("the status promises {told:?}, and the free bytes are {places:?}"));
        }
    }
    Ok(())
}

/// Compares the listed tenants, buckets, tasks, the map and the shards of a group with the stores.
async fn lists(cluster: &Arc<Cluster>) -> Result<(), String> {
    let said = |error: client::Error| format!("a list was asked for: {error}");
    let client = cluster.operator().await.map_err(said)?;
    let admin = client.admin();
    let tenants = admin.tenants().await.map_err(said)?;
    let mut buckets = Vec::new();
    for tenant in tenants.iter().flat_map(|tenant| tenant.name.parse()) {
        buckets.extend(client.tenant(tenant).buckets().await.map_err(said)?);
    }
    let tasks = admin.tasks().await.map_err(said)?.tasks;
    let map = ClusterMap::try_from(admin.map().await.map_err(said)?).map_err(|error| error.to_string())?;

    for meta in cluster.metas().iter().filter(|meta| meta.process.is_wanted()) {
        let info = admin.cluster_info_of(&meta.address()).await.map_err(said)?;
        if client.id().map(proto::ClusterId::to_wire) != Some(info.cluster_id.clone()) {
            return Err(format!("meta-{} belongs to another cluster: {info:?}", meta.id));
        }
    }

    let machine = oracle::metadata(cluster)?.machine;
    let totals = (machine.totals().objects, machine.totals().object_bytes);
    let of_tenants = tenants.iter().fold((0, 0), |sum, next| (sum.0 + next.objects, sum.1 + next.bytes));
    let of_buckets = buckets.iter().fold((0, 0), |sum, next| (sum.0 + next.objects, sum.1 + next.bytes));
    if of_tenants != totals || of_buckets != totals {
        return Err(format!("{totals:?} objects and bytes: tenants {of_tenants:?}, buckets {of_buckets:?}"));
    }
    let is_known = |task: &wire::Task| {
        machine.task_rows().get(TaskId(task.id)).is_some_and(|known| known.kind == task.kind)
    };
    if tasks.len() != machine.task_rows().all().count() || !tasks.iter().all(is_known) {
        return Err(format!("tasks are listed as {tasks:?}"));
    }
    for group in map.groups().values() {
        let explained =
            placement::explain(&map, group).ok_or_else(|| format!("{group:?} is not explained"))?;
        if explained.violations.is_empty() == group.below_policy {
            return Err(format!("{group:?} is explained as {explained}"));
        }
    }
    let groups: Vec<_> = map.groups().values().collect();
    let Some(group) = cluster.world.stream("lists").pick(&groups).copied() else { return Ok(()) };
    for slot in &group.slots {
        shards(cluster, &admin, &map, group.id, slot.disk).await?;
    }
    Ok(())
}

/// Compares the shards that a node lists, a few at a time, with those on its disk.
async fn shards(
    cluster: &Cluster,
    admin: &Admin<SimEnv>,
    map: &ClusterMap,
    group: GroupId,
    disk: DiskId,
) -> Result<(), String> {
    let at = map.disks().get(&disk).ok_or_else(|| format!("disk {disk} is not in the map"))?;
    let node = map.nodes().get(&at.node).ok_or_else(|| format!("node {} is not in the map", at.node))?;
    let (mut listed, mut after, mut is_again) = (Vec::new(), None, false);
    loop {
        let page = match admin.list_shards(&node.address, node.id, disk, group, after, 3).await {
            Ok(page) => page,
            // The connection may be to a process that has ended.
            Err(client::Error::Unavailable(_)) if !is_again => {
                is_again = true;
                continue;
            }
            Err(error) => return Err(format!("the shards of group {group} on disk {disk}: {error}")),
        };
        let names = page.shards.into_iter().filter_map(|shard| ShardName::try_from(shard.shard?).ok());
        listed.extend(names);
        after = listed.last().copied().filter(|_| page.more);
        if after.is_none() {
            break;
        }
    }
    let disks = oracle::disks(cluster);
    let there = disks.by_uuid.get(&at.uuid).into_iter().flat_map(|disk| disk.shards.keys());
    let there: Vec<ShardName> = there.filter(|name| name.group == group).copied().collect();
    if listed == there {
        return Ok(());
    }
    Err(format!("disk {disk} has {there:?} of group {group}, and its node lists {listed:?}"))
}

fn of(status: &wire::GetStatusReply, id: NodeId) -> Option<&wire::NodeStatus> {
    status.nodes.iter().find(|status| status.node.as_ref().is_some_and(|node| node.id == id.0))
}

/// A second daemon is reported while it runs, does not replace the node, and is no longer reported afterwards.
async fn second_daemon(cluster: &Arc<Cluster>) -> Result<(), String> {
    let mut nodes = cluster.nodes();
    nodes.retain(|node| node.process.is_wanted() && node.process.host().is_alive());
    // A daemon that has closed all its disks serves nothing, so another one may take its place.
    let latest = oracle::metadata(cluster)?;
    let is_open = |disk: &placement::Disk| disk.duty != placement::AdminState::Retired;
    nodes.retain(|node| latest.machine.map().disks_of(node.id).any(is_open));
    let Some(node) = cluster.world.stream("status").pick(&nodes).cloned() else { return Ok(()) };
    // If the node's open disks are all dead, the second daemon may take over, too. The first is then reported as the rival.
    let present = oracle::disks(cluster).by_uuid;
    let serves =
        latest.machine.map().disks_of(node.id).any(|disk| is_open(disk) && present.contains_key(&disk.uuid));
    drop((latest, present));
    let address = format!("{}:{SECOND_PORT}", node.process.host().address());
    let is_over = Arc::new(AtomicBool::new(false));
    let flag = is_over.clone();
    node.start_second(cluster, move || flag.load(Ordering::Relaxed));
    let named = eventually(cluster, |status| {
        let told = of(status, node.id);
        let known = told.and_then(|told| told.node.as_ref()).map(|known| known.address.as_str());
        let rival = told.and_then(|told| told.rival.as_ref()).filter(|rival| rival.is_beside);
        let are_named = |first: &str, second: &str| {
            known == Some(first) && rival.is_some_and(|rival| rival.address == second)
        };
        if are_named(&node.address(), &address) || !serves && are_named(&address, &node.address()) {
            return Ok(());
        }
        Err(format!(
            "a second daemon runs at {address} beside that of node {}, and the status tells of {told:?}",
            node.id
        ))
    });
    let named = named.await;
    is_over.store(true, Ordering::Relaxed);
    named?;
    cluster.world.probe("operators were told of a second daemon");
    eventually(cluster, |status| at_rest(cluster, status)).await
}
