//! The agent keeps the node in its cluster: it learns which cluster this is, opens the disks, registers the node, sends
//! heartbeats, keeps the node map fresh, and reports lost shards.
//!
//! There is no start-up barrier. Each step is repeated until it succeeds, and every part that works serves. A disk that
//! serves later is registered then.
//!
//! The daemon that registers last is the node, and replaces the daemon that was registered before. So the locks of the
//! disks decide first: a daemon whose disks are open in another process registers only if the metadata service hears no
//! other daemon with the same node id.

use std::sync::Arc;
use std::time::Duration;

use env::fair::LoadMeter;
use env::rpc::Tally;
use env::{Clock, DaemonEnv, Net};
use futures_util::TryFutureExt;
use futures_util::future::join4;

use proto::{ClusterId, Detail, DiskId, ErrorCode, Failure, Level, Request, Timestamp, wire};
use tracing::{debug, info, warn};
use wire::DiskTrouble;

use super::{META_TIMEOUT, Membership};
use crate::failure::to_failure;
use crate::node::Node;
use crate::repair::report::report_lost;
use crate::scrub;

/// How long the first registration waits for disks. Most disks open at once, so one registration covers them all.
const DISKS_WITHIN: Duration = Duration::from_secs(2);
/// How long a daemon without disks waits for permission to register. Servers that do not know the question give no permission.
const PERMISSION_WITHIN: Duration = Duration::from_secs(1);
/// How long a heartbeat waits for the free space of the file systems that hold the node's own data.
const VOLUMES_WITHIN: Duration = Duration::from_millis(500);

/// Time between two questions for the voters.
const VOTERS_EVERY: Duration = Duration::from_secs(60);

/// Why heartbeats stopped.
enum Stopped {
    /// The metadata service does not know this process, or a disk of it: register again.
    Register,
}

/// Runs until dropped.
pub(crate) async fn run<E: DaemonEnv>(node: Arc<Node<E>>) {
    let cluster = persist(&node, "cluster unknown", |node| learn_cluster(&node.membership)).await;
    // This is the only place that sets the cluster.
    let _ = node.membership.cluster.set(cluster);
    // Disks that open later are registered later.
    let _ = node.env.clock().timeout(DISKS_WITHIN, node.disks.all_tried()).await;
    join4(stay_registered(&node), follow_map(&node), follow_level(&node), keep_watch(&node)).await;
}

/// Tells the leader which tenants keep this node busy, until dropped.
pub(crate) async fn report_load<E: DaemonEnv>(node: Arc<Node<E>>) {
    loop {
        node.env.clock().sleep(LoadMeter::REPORT_EVERY).await;
        node.membership.local.load().report(|report| node.membership.ask(report)).await;
    }
}

/// Tells the cluster which bytes the services of tenants have read from this node, until dropped.
pub(crate) async fn report_traffic<E: DaemonEnv>(node: Arc<Node<E>>) {
    let send = |note| node.membership.ask(note).map_err(|failure| Some(failure.code));
    match node.membership.local.traffic().report(&node.env, send).await {}
}

/// Reports calls to the audit log, and follows the voters, so that the node knows them before the first drop.
async fn keep_watch<E: DaemonEnv>(node: &Node<E>) {
    let (membership, clock) = (&node.membership, node.env.clock());
    let mut voters_due = clock.now();
    loop {
        clock.sleep(Tally::REPORT_EVERY).await;
        if membership.needs_quorum().await {
            membership.local.tally().report(|note| membership.ask(note)).await;
            if voters_due <= clock.now() {
                membership.ask_all(&[]).await;
                voters_due = clock.now().after(VOTERS_EVERY);
            }
        }
    }
}

async fn stay_registered<E: DaemonEnv>(node: &Node<E>) {
    loop {
        persist(node, "not registered", register).await;
        let Stopped::Register = beat(node).await;
    }
}

/// Fetches each newer map. The map of a large node takes a while, so heartbeats do not wait for it.
async fn follow_map<E: DaemonEnv>(node: &Node<E>) {
    loop {
        node.membership.outdated.notified().await;
        persist(node, "the cluster map is not known as it is now", |node| node.membership.refresh_map())
            .await;
        // There may be work for groups that were not known before.
        node.repair.work.notify_one();
    }
}

/// Raises the formats of the disks to the level of the cluster, so that older software cannot open them. This is
/// repeated after each heartbeat, since disks may open later.
async fn follow_level<E: DaemonEnv>(node: &Node<E>) {
    loop {
        node.membership.heard.notified().await;
        node.disks.raise_formats(node.membership.local.required()).await;
    }
}

/// Keeps one disk of the options in service, once the cluster is known.
pub(crate) async fn open_disk<E: DaemonEnv>(node: Arc<Node<E>>, place: usize) {
    let cluster = *node.membership.cluster.wait().await;
    node.disks.serve(place, &node.env, cluster, node.options.disk_retry).await;
}

/// Repeats `attempt` until it succeeds. It logs at most one warning.
async fn persist<'a, E: DaemonEnv, T, F>(
    node: &'a Node<E>,
    trouble: &'static str,
    attempt: fn(&'a Node<E>) -> F,
) -> T
where
    F: Future<Output = Result<T, Failure>> + Send + 'a,
{
    let mut failures = 0;
    let mut has_warned = false;
    loop {
        match attempt(node).await {
            Ok(done) => return done,
            // The daemons of a new cluster start in any order.
            Err(error) if error.code == ErrorCode::NotBootstrapped && failures == 0 => {
                info!(%error, trouble, "will be tried again");
            }
            Err(error) if error.code != ErrorCode::NotBootstrapped && !has_warned => {
                has_warned = true;
                warn!(%error, trouble, "will be tried again");
            }
            Err(error) => debug!(%error, trouble, "will be tried again"),
        }
        node.back_off(failures).await;
        failures = failures.saturating_add(1);
    }
}

async fn learn_cluster<E: DaemonEnv>(membership: &Membership<E>) -> Result<ClusterId, Failure> {
    let reply =
        membership.leader.call(wire::ClusterInfo {}.into_call(), META_TIMEOUT).await.map_err(to_failure)?;
    let cluster_time_ms = reply.cluster_time_ms;
    let (info, _) = reply.of::<wire::ClusterInfo>().map_err(to_failure)?;
    if info.cluster_id.is_empty() {
        return Err(Failure::new(ErrorCode::NotBootstrapped, "the cluster has not been founded yet"));
    }
    let cluster = ClusterId::from_wire(&info.cluster_id)?;
    membership.local.join(cluster)?;
    membership.raise_incarnation(cluster_time_ms);
    Ok(cluster)
}

async fn register<E: DaemonEnv>(node: &Node<E>) -> Result<(), Failure> {
    // Disks that open from now on may be missing from the reports.
    node.disks.take_new();
    let reports = node.disks.reports(node.env.clock()).await;
    // Disks that could not be opened, or belong to another cluster, are not registered.
    let (mut disks, closed): (Vec<_>, Vec<_>) = reports.into_iter().partition(|disk| !disk.uuid.is_empty());
    if disks.is_empty() && closed.iter().any(|disk| disk.trouble() == DiskTrouble::InUse) {
        ask_to_register(node).await?;
    }
    disks.extend(node.disks.opening_twins(&disks));
    let options = &node.options;
    let request = wire::RegisterNode {
        node: options.id.0,
        incarnation: node.membership.incarnation().0,
        site: options.site.to_string(),
        rack: options.rack.to_string(),
        address: node.membership.advertised.clone(),
        disks: disks.clone(),
        takes_refusals: true,
    };
    let registered = match node.membership.ask(request).await {
        Ok(registered) => registered,
        Err(failure) => {
            match failure.detail {
                // The registered daemon is unresponsive, or has no disk.
                Detail::Epoch(registered) if failure.code == ErrorCode::StaleNode => {
                    node.membership.raise_incarnation(registered.0.saturating_add(1));
                }
                _ if failure.code == ErrorCode::StaleNode => node.membership.pass_predecessor(),
                _ => {}
            }
            return Err(failure);
        }
    };
    if ClusterId::from_wire(&registered.cluster_id).ok() != node.membership.local.cluster() {
        return Err(Failure::new(ErrorCode::WrongCluster, "registered by another cluster"));
    }
    let ids: Vec<DiskId> = registered.disks.iter().copied().map(DiskId).collect();
    node.membership.set_grant_rules(registered.grants);
    node.disks.assign(&disks, &ids);
    node.disks.refuse(&registered.refusals, node.env.clock().now());
    node.membership.set_registered();
    info!(node = %options.id, incarnation = %node.membership.incarnation(), disks = ids.len(), "registered");
    node.membership.refresh_map().await
}

/// Another process has the disks of this node open. Asks the metadata service whether this daemon may register nevertheless.
///
/// # Errors
///
/// When the other process may be the registered daemon.
async fn ask_to_register<E: DaemonEnv>(node: &Node<E>) -> Result<(), Failure> {
    let heartbeat = wire::Heartbeat {
        node: node.options.id.0,
        incarnation: node.membership.incarnation().0,
        address: node.membership.advertised.clone(),
        waits_for_disks: true,
        ..Default::default()
    };
    let reply = node.membership.leader.ask(heartbeat, PERMISSION_WITHIN).await;
    if reply.is_ok_and(|reply| reply.may_register) {
        return Ok(());
    }
    let sentence = format!(
        "another process has the disks open, and may be the daemon of node {}: stop one of the two, or give this one an id \
         and disks of its own",
        node.options.id
    );
    Err(Failure::new(ErrorCode::AlreadyExists, sentence))
}

/// Sends heartbeats until the node has to register again.
async fn beat<E: DaemonEnv>(node: &Node<E>) -> Stopped {
    let clock = node.env.clock();
    // The causes that were logged since the last answer. A server that was down may come back as one of another cluster.
    let mut logged = Vec::new();
    loop {
        let next = clock.now().after(node.options.heartbeat);
        match beat_once(node).await {
            Ok(()) => {
                if !logged.is_empty() {
                    logged.clear();
                    info!("heartbeats arrive again");
                }
            }
            Err(failure) if failure.code == ErrorCode::StaleNode => {
                warn!(error = %failure, "the metadata service does not know this process");
                return Stopped::Register;
            }
            Err(failure) if !logged.contains(&failure.code) => {
                warn!(error = %failure, "heartbeats do not arrive");
                logged.push(failure.code);
            }
            Err(failure) => debug!(error = %failure, "heartbeat lost"),
        }
        if node.disks.take_new() {
            return Stopped::Register;
        }
        clock.sleep_until(next).await;
    }
}

async fn beat_once<E: DaemonEnv>(node: &Node<E>) -> Result<(), Failure> {
    let known = node.membership.map().version;
    let mut disks = node.disks.reports(node.env.clock()).await;
    // An open disk without an id has to be registered first.
    disks.retain(|disk| disk.disk != 0 || disk.uuid.is_empty());
    node.disks.note_capacities(&disks);
    disks.iter_mut().filter(|disk| disk.disk != 0).for_each(|disk| {
        node.note_damaged(DiskId(disk.disk));
        complete_report(node, disk);
    });
    // A file system that hangs does not delay the heartbeat.
    let volumes = node.env.clock().timeout(VOLUMES_WITHIN, node.env.volumes()).await.unwrap_or_default();
    let heartbeat = wire::Heartbeat {
        node: node.options.id.0,
        incarnation: node.membership.incarnation().0,
        map_version: known,
        disks,
        certificate_end_ms: node.env.net().certificate_end().map_or(0, Timestamp::as_millis),
        address: node.membership.advertised.clone(),
        waits_for_disks: false,
        volumes: volumes.into_iter().map(wire::Volume::from).collect(),
        power: *node.membership.power.lock(),
    };
    let reply = node.membership.ask(heartbeat).await?;
    node.membership.set_level(Level::from_wire(reply.level));
    node.membership.set_grant_rules(reply.grants.clone());
    node.membership.heard.notify_one();
    node.repair.repair_pace.set(reply.repair_bytes_per_s);
    node.repair.move_paces.set(&reply);
    node.repair.link_pace.set(reply.link_bytes_per_s);
    if reply.must_register {
        node.disks.ask_for_registration();
    }
    node.scrub.orders.set(reply.scrubs);
    node.disks.close_retired(&reply.retired_disks);
    if reply.map_version != known {
        node.membership.outdated.notify_one();
    } else if reply.work || !node.repair.quarantine.is_empty() {
        // Only the next list of work shows that the object of a quarantined shard is gone.
        node.repair.work.notify_one();
    }
    report_lost(node).await
}

/// Adds to the disk's report the facts that the node knows and the disk does not.
fn complete_report<E: DaemonEnv>(node: &Node<E>, report: &mut wire::DiskReport) {
    let (disk, now) = (DiskId(report.disk), node.env.clock().now());
    let groups = node.repair.groups_without_room(disk);
    report.groups_without_room = groups.into_iter().map(|group| group.0).collect();
    report.made_bytes_per_s = node.repair.made.per_s(disk, now);
    scrub::report::complete(node, report);
    node.devices.complete(report);
    (report.set_aside, report.set_aside_total) = node.repair.quarantine.report(disk);
    (report.wait_us, report.operations) = node.traffic.waits.mean(disk, now);
}
