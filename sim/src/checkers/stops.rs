//! After the last fault, operators ask which daemons can stop, and stop them one after another until no other daemon can stop.
//! Without them, all objects can be read, and new objects can be written.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use proto::wire::can_stop::Daemons;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{ExtentId, MetaId, NodeId, wire};
use simhost::{Death, Stream};

use super::durability;
use crate::faults;
use crate::world::cluster::Cluster;
use crate::world::excuse::Excuse;
use crate::world::oracle::{self, Metadata};
use crate::world::process::{Process, lock};
use crate::world::sites::{self, SitesPlan};
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "stops";

/// How often a run has this check, in a million.
const ASKED_PPM: u32 = 400_000;
/// Number of queries in a run.
const QUESTIONS: u32 = 5;
/// The time that clients need to notice that a daemon is down.
const NOTICE: Duration = Duration::from_secs(5);

/// Stops daemons as long as the cluster allows it.
pub async fn stops(cluster: &Arc<Cluster>) {
    let stream = cluster.world.stream("stops");
    let is_wanted = stream.chance(ASKED_PPM) || cluster.plan.focus.stops_daemons;
    if cluster.plan.beyond || !cluster.findings.is_empty() || !is_wanted {
        return;
    }
    let mut stopped = Stopped::default();
    for _ in 0..QUESTIONS {
        // The cluster must have noticed the last failure; before that, it cannot know of it.
        let tunables = &cluster.plan.tunables;
        cluster.world.sleep(tunables.suspect_after + tunables.node_heartbeat * 2).await;
        let Some(latest) = oracle::latest(cluster) else { break };
        let Some(daemons) = choose(cluster, &latest, &stream) else { break };
        let question = Call::CanStop(wire::CanStop { daemons: Some(daemons.clone()) });
        let Ok(Reply::CanStop(answer)) = faults::ask(cluster, question).await else { continue };
        cluster.world.event(None, "can-stop", &[answer.yes.into()], || {
            format!(
                "{daemons:?}: {}",
                if answer.yes { "yes".to_owned() } else { answer.obstacles.join("; ") }
            )
        });
        if !answer.yes {
            cluster.world.probe("a daemon had to go on");
        } else if !stopped.add(cluster, &daemons, &answer) {
            break;
        }
    }
    stopped.end(cluster).await;
}

/// A daemon, a rack or a site.
fn choose(cluster: &Cluster, latest: &Metadata, stream: &Stream) -> Option<Daemons> {
    let metas: Vec<_> = cluster.metas().into_iter().filter(|meta| meta.process.is_wanted()).collect();
    if stream.chance(250_000) {
        return stream.pick(&metas).map(|meta| Daemons::Meta(meta.id.0));
    }
    let nodes = cluster.nodes();
    let known = |id: NodeId| latest.machine.map().nodes().get(&id);
    let wanted = nodes.iter().filter(|node| node.process.is_wanted()).filter_map(|node| known(node.id));
    let wanted: Vec<_> = wanted.collect();
    let node = stream.pick(&wanted)?;
    Some(if cluster.plan.sites.is_some() && stream.chance(400_000) {
        Daemons::Site(node.site.to_string())
    } else if stream.chance(300_000) {
        Daemons::Rack(format!("{}/{}", node.site, node.rack))
    } else {
        Daemons::Node(node.id.0)
    })
}

/// The stopped daemons.
#[derive(Default)]
struct Stopped {
    names: Vec<String>,
    nodes: BTreeSet<NodeId>,
    processes: Vec<Process>,
}

impl Stopped {
    /// Stops another daemon. Returns false if the cluster does not allow it.
    fn add(&mut self, cluster: &Cluster, daemons: &Daemons, answer: &wire::CanStopReply) -> bool {
        let all: BTreeSet<NodeId> =
            answer.nodes.iter().copied().map(NodeId).chain(self.nodes.clone()).collect();
        if let Some(extent) = undecodable_without(cluster, &all, true) {
            let text = format!(
                "{daemons:?} may stop beside {:?}, and extent {extent} would have too few shards",
                self.names
            );
            cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
            return false;
        } else if undecodable_without(cluster, &all, false).is_some() {
            cluster.findings.excuse(Excuse::UnreadDamage);
            return false;
        }
        let stops = |id: MetaId| match daemons {
            Daemons::Meta(asked) => id.0 == *asked,
            Daemons::Site(site) => sites::label(SitesPlan::of_meta(id)).as_str() == site,
            Daemons::Node(_) | Daemons::Rack(_) => false,
        };
        let metas = cluster.metas().into_iter().filter(|host| stops(host.id));
        let hosts = cluster.nodes().into_iter().filter(|node| all.contains(&node.id));
        let processes = metas.map(|host| host.process.clone()).chain(hosts.map(|node| node.process.clone()));
        for process in processes.filter(Process::is_wanted) {
            process.want(false);
            process.kill(Death::Process, Duration::ZERO);
            self.processes.push(process);
        }
        self.nodes = all;
        self.names.push(format!("{daemons:?}"));
        true
    }

    /// Reads and writes without the stopped daemons, and starts them again.
    async fn end(self, cluster: &Arc<Cluster>) {
        if self.processes.is_empty() {
            return;
        }
        cluster.world.sleep(NOTICE).await;
        durability::read_all(cluster, &format!("while {:?} were stopped, as they may", self.names)).await;
        durability::new_operations(cluster).await;
        cluster.world.probe("a daemon was stopped since it may");
        self.processes.iter().for_each(|process| process.want(true));
        cluster.world.sleep(NOTICE).await;
    }
}

/// Finds an extent with too few shards on the disks of the other nodes. With `trusts_marks`, a damaged shard counts as intact until
/// the metadata marks it as missing, since the cluster finds damage only by reading.
fn undecodable_without(cluster: &Cluster, nodes: &BTreeSet<NodeId>, trusts_marks: bool) -> Option<ExtentId> {
    let latest = oracle::latest(cluster)?;
    let mut disks = oracle::disks(cluster);
    disks.by_uuid.retain(|_, disk| !nodes.contains(&disk.node));
    let committed = latest.committed();
    let mut damage = lock(&cluster.damage);
    disks.forget_repaired(&mut damage);
    for (uuid, shard) in damage.damaged.iter().filter(|_| trusts_marks) {
        let is_marked =
            committed.iter().any(|it| it.id == shard.extent && it.missing & 1 << shard.slot.0 != 0);
        if !is_marked && let Some(disk) = disks.by_uuid.get_mut(uuid) {
            Arc::make_mut(disk).shards.insert(*shard, true);
        }
    }
    committed.iter().find(|extent| !latest.is_decodable(&disks, extent)).map(|extent| extent.id)
}
