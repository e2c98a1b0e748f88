//! Everything that a server reports to another server is durable at that moment.
//!
//! The tap passes each outgoing message of a host to this checker. It compares the message with the stores and disks
//! that would remain after a power loss at this moment. So it finds a forgotten flush without any power loss. [`metas`]
//! has the rules for metadata servers, [`nodes`] has those for nodes, and this file selects the rule for each message.
//!
//! A server may have more data than it has reported, and may have deleted reported data since. Each rule documents
//! the cases that it skips, so that a correct server never causes a finding.

mod metas;
mod nodes;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use env::FileName;
use proto::wire::raft_append_reply::Outcome;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use proto::{ErrorCode, wire};
use simhost::kv::{KvAct, KvDevice};
use simhost::{DiskDevice, Host, HostId};

use crate::world::cluster::Cluster;
use crate::world::process::lock;
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "told is durable";

/// One of this many acknowledged shards is checked. Each check reads a whole log.
const SHARDS_LOOKED_AT: u64 = 32;
/// One of this many reports of dropped shards is checked.
const DROPS_LOOKED_AT: u64 = 3;

/// The result of a rule: the description of a violation.
type Rule = Result<(), String>;

/// The reported facts that later rules need.
#[derive(Default)]
pub(crate) struct ReplyChecks(Mutex<State>);

#[derive(Default)]
struct State {
    /// Metadata servers whose stores are observed.
    watched: BTreeSet<HostId>,
    /// Servers that led, and their terms.
    leaders: BTreeSet<(HostId, u64)>,
    /// The path at which each disk is mounted.
    paths: BTreeMap<(HostId, u32), String>,
    /// The shards that nodes were asked to drop. True if they were written again since; then they are not checked.
    drops: BTreeMap<Drop, bool>,
    /// Writes without a reply, and how often each was sent. They may arrive while their slot is being dropped, and then stay until
    /// the slot is dropped again.
    writes: BTreeMap<WriteTo, u32>,
    /// Shards that were acknowledged.
    shards: u64,
    /// Reports that something was dropped from a disk.
    dropped: u64,
}

/// A node, and the shards that it drops: group, extent (empty for all), slot.
type Drop = (HostId, u32, Bytes, u32);

/// Disk, group, slot, extent and stripe of a written shard.
type WriteTo = (u32, u32, u32, Bytes, u32);

impl ReplyChecks {
    /// A request leaves a host.
    pub(crate) fn request(&self, cluster: &Arc<Cluster>, from: HostId, call: &Call) {
        let broken = match call {
            Call::RaftAppend(append) => self.leads(cluster, from, append),
            Call::RaftJoin(_) => self.with_stores(cluster, from, metas::cluster),
            Call::RegisterNode(node) => with_machine(cluster, from, |host| {
                watch_node(cluster, host);
                registered(host, node)
            }),
            Call::ReportWork(report) => {
                with_machine(cluster, from, |host| self.reported(cluster, host, report))
            }
            Call::WriteShard(write) => {
                if let Some(write) = written_to(write) {
                    *lock(&self.0).writes.entry(write).or_default() += 1;
                }
                Ok(())
            }
            _ => Ok(()),
        };
        report(cluster, from, broken);
    }

    /// A reply leaves a host.
    pub(crate) fn reply(&self, cluster: &Arc<Cluster>, from: HostId, asked: &Call, reply: &Reply) {
        if let (Call::WriteShard(write), true) = (asked, ends_write(reply)) {
            lock(&self.0).has_ended(write);
        }
        let broken = match (asked, reply) {
            (Call::RaftVote(asked), Reply::RaftVote(reply)) if reply.granted && !asked.pre_vote => {
                self.with_stores(cluster, from, |kvs| metas::vote(kvs, asked.vote.as_ref()))
            }
            (Call::RaftAppend(asked), Reply::RaftAppend(reply)) => {
                let told = match reply.outcome() {
                    Outcome::Success => last_of(asked),
                    Outcome::Partial => reply.matching,
                    _ => None,
                };
                self.with_stores(cluster, from, |kvs| metas::entries(kvs, told, asked.vote.as_ref()))
            }
            (Call::RaftSnapshot(asked), Reply::RaftSnapshot(reply)) if asked.vote == reply.vote => self
                .with_stores(cluster, from, |kvs| {
                    metas::entries(kvs, asked.last_log_id, asked.vote.as_ref())
                }),
            (Call::RaftJoin(_), Reply::RaftJoin(_)) => self.with_stores(cluster, from, metas::cluster),
            (Call::WriteShard(asked), Reply::WriteShard(_)) => {
                self.came_again(from, asked);
                with_machine(cluster, from, |host| self.written(cluster, host, asked))
            }
            (Call::RegisterNode(asked), Reply::RegisterNode(reply)) => {
                self.learn_paths(cluster, asked, reply);
                Ok(())
            }
            (Call::TakeWork(asked), Reply::TakeWork(work)) => {
                self.asked_to_drop(cluster, asked.node, work);
                Ok(())
            }
            _ => Ok(()),
        };
        report(cluster, from, broken);
    }

    /// Checks the stores of a metadata server, and observes their changes from now on.
    fn with_stores(
        &self,
        cluster: &Arc<Cluster>,
        from: HostId,
        rule: impl FnOnce(&KvDevice) -> Rule,
    ) -> Rule {
        let metas = cluster.metas();
        let Some(meta) = metas.iter().find(|meta| meta.process.host().id() == from) else { return Ok(()) };
        let host = meta.process.host();
        if lock(&self.0).watched.insert(from) {
            watch(cluster, host);
        }
        rule(host.kvs())
    }

    /// A leader has voted for itself. Checked once in each term.
    fn leads(&self, cluster: &Arc<Cluster>, from: HostId, append: &wire::RaftAppend) -> Rule {
        let Some(vote) = append.vote.as_ref() else { return Ok(()) };
        if !lock(&self.0).leaders.insert((from, vote.term)) {
            return Ok(());
        }
        self.with_stores(cluster, from, |kvs| metas::vote(kvs, Some(vote)))
    }

    fn disk(&self, host: &Host, disk: u32) -> Option<DiskDevice> {
        let path = lock(&self.0).paths.get(&(host.id(), disk)).cloned()?;
        host.disk(&path)
    }

    fn learn_paths(&self, cluster: &Cluster, node: &wire::RegisterNode, reply: &wire::RegisterNodeReply) {
        let Some(host) = host_of(cluster, node.node) else { return };
        let mut state = lock(&self.0);
        for (report, disk) in node.disks.iter().zip(&reply.disks).filter(|(_, disk)| **disk != 0) {
            state.paths.insert((host.id(), *disk), path_of(report));
        }
    }

    fn asked_to_drop(&self, cluster: &Cluster, node: u32, work: &wire::TakeWorkReply) {
        let Some(host) = host_of(cluster, node) else { return };
        let mut state = lock(&self.0);
        for drop in &work.drops {
            state.drops.entry((host.id(), drop.group, drop.extent.clone(), drop.slot)).or_insert(false);
        }
        // The dropped shards may be written again meanwhile.
        let rebuilds = work.rebuilds.iter().map(|work| (&work.placement, Bytes::new(), work.slot));
        let fills = work.fills.iter().map(|work| (&work.placement, work.extent.clone(), work.slot));
        for (placement, extent, slot) in rebuilds.chain(fills) {
            let group = placement.as_ref().map_or(0, |placement| placement.group);
            state.came_again(host.id(), group, extent, slot);
        }
    }

    fn came_again(&self, node: HostId, write: &wire::WriteShard) {
        if let Some(shard) = write.shard.as_ref() {
            lock(&self.0).came_again(node, shard.group, shard.extent.clone(), shard.slot);
        }
    }

    fn written(&self, cluster: &Cluster, host: &Host, write: &wire::WriteShard) -> Rule {
        let Some(disk) = self.disk(host, write.disk) else { return Ok(()) };
        nodes::shard(host, &disk, write)?;
        let count = {
            let mut state = lock(&self.0);
            state.shards += 1;
            state.shards
        };
        if count % SHARDS_LOOKED_AT != 0 || is_scarred(cluster, host, &disk) {
            return Ok(());
        }
        nodes::found_again(host, &disk, write)
    }

    fn reported(&self, cluster: &Cluster, host: &Host, report: &wire::ReportWork) -> Rule {
        let mut drops: BTreeMap<u32, Vec<&wire::DropExtent>> = BTreeMap::new();
        for drop in &report.dropped {
            let key = (host.id(), drop.group, drop.extent.clone(), drop.slot);
            let state = lock(&self.0);
            let to = (drop.disk, drop.group, drop.slot);
            let is_written = state.writes.keys().any(|(disk, group, slot, ..)| (*disk, *group, *slot) == to);
            if state.drops.get(&key) == Some(&false) && !is_written {
                drops.entry(drop.disk).or_default().push(drop);
            }
        }
        for (disk, drops) in drops {
            let count = {
                let mut state = lock(&self.0);
                state.dropped += 1;
                state.dropped
            };
            let disk = self.disk(host, disk).filter(|_| count % DROPS_LOOKED_AT == 0);
            if let Some(disk) = disk.filter(|disk| !is_scarred(cluster, host, disk)) {
                nodes::dropped(host, &disk, &drops)?;
            }
        }
        for filled in &report.filled {
            if let Some(disk) = self.disk(host, filled.disk) {
                nodes::filled(host, &disk, filled)?;
            }
        }
        Ok(())
    }
}

impl State {
    /// Records that a write was answered and can have no later effect.
    fn has_ended(&mut self, write: &wire::WriteShard) {
        let Some(write) = written_to(write) else { return };
        if let Some(count) = self.writes.get_mut(&write) {
            *count -= 1;
            if *count == 0 {
                self.writes.remove(&write);
            }
        }
    }

    fn came_again(&mut self, node: HostId, group: u32, extent: Bytes, slot: u32) {
        for extent in [extent, Bytes::new()] {
            if let Some(again) = self.drops.get_mut(&(node, group, extent, slot)) {
                *again = true;
            }
        }
    }
}

/// Returns true if a write with this reply can have no later effect. After a timeout, the write may still arrive.
fn ends_write(reply: &Reply) -> bool {
    let is_fenced = |failure: &wire::Failure| {
        let code = ErrorCode::from_number(failure.code);
        matches!(code, ErrorCode::StaleEpoch | ErrorCode::NotMine | ErrorCode::InvalidRequest)
    };
    match reply {
        Reply::Failure(failure) => is_fenced(failure),
        _ => true,
    }
}

fn written_to(write: &wire::WriteShard) -> Option<WriteTo> {
    let shard = write.shard.as_ref()?;
    Some((write.disk, shard.group, shard.slot, shard.extent.clone(), shard.stripe))
}

/// The disks that a node reports.
fn registered(host: &Host, node: &wire::RegisterNode) -> Rule {
    let open = node.disks.iter().filter(|report| !report.uuid.is_empty());
    for disk in open.filter_map(|report| host.disk(&path_of(report))) {
        nodes::disk(&disk)?;
    }
    Ok(())
}

/// Returns true if faults have damaged the log of the disk, so that it may lose reported shards, or keep dropped ones.
fn is_scarred(cluster: &Cluster, host: &Host, disk: &DiskDevice) -> bool {
    lock(&cluster.damage).logs.contains(&(host.id(), disk.path().to_owned()))
}

/// The path at which the machine of a node mounts a disk.
fn path_of(report: &wire::DiskReport) -> String {
    format!("/{}", report.name)
}

fn host_of(cluster: &Cluster, node: u32) -> Option<Host> {
    let nodes = cluster.nodes();
    nodes.iter().find(|other| other.id.0 == node).map(|node| node.process.host().clone())
}

fn with_machine(cluster: &Cluster, from: HostId, rule: impl FnOnce(&Host) -> Rule) -> Rule {
    let nodes = cluster.nodes();
    let node = nodes.iter().find(|node| node.process.host().id() == from);
    node.map_or(Ok(()), |node| rule(node.process.host()))
}

/// The last entry of an append.
fn last_of(append: &wire::RaftAppend) -> Option<wire::LogId> {
    append.entries.last().map_or(append.prev_log_id, |entry| entry.log_id)
}

/// After every change of its stores, a metadata server must be able to start from them.
fn watch(cluster: &Arc<Cluster>, host: &Host) {
    let weak = Arc::downgrade(cluster);
    let id = host.id();
    cluster.observe(move |meta, store, act| {
        if let Some(cluster) = weak.upgrade().filter(|_| meta.process.host().id() == id) {
            report(&cluster, id, metas::acted(meta.process.host().kvs(), store, act));
        }
    });
}

/// After every write, a node must be able to start from its disks and their indexes. The disks may have been replaced.
fn watch_node(cluster: &Arc<Cluster>, host: &Host) {
    let with_host = |cluster: &Weak<Cluster>, id: HostId, rule: &dyn Fn(&Host) -> Rule| {
        if let Some(cluster) = cluster.upgrade() {
            report(&cluster, id, with_machine(&cluster, id, rule));
        }
    };
    let weak = Arc::downgrade(cluster);
    let id = host.id();
    host.kvs().set_witness(Arc::new(move |store: &str, act: KvAct<'_>| {
        let KvAct::Written(changes) = act else { return };
        with_host(&weak, id, &|host| nodes::not_ahead(host, store));
        // A device has one witness, which the tap's listener shares.
        if let Some(cluster) = weak.upgrade()
            && let Some(traffic) = cluster.traffic().filter(|traffic| traffic.is_checked(id))
            && let Some(listener) = traffic.listener()
            && let Some(node) = cluster.nodes().iter().find(|node| node.process.host().id() == id)
        {
            listener.node_wrote(&cluster, node.process.host(), store, changes);
        }
    }));
    for (path, disk) in host.disks() {
        let weak = Arc::downgrade(cluster);
        disk.set_witness(Arc::new(move |file: &FileName, offset: u64, page: &Bytes| {
            if offset == 0 {
                with_host(&weak, id, &|host| nodes::left_by_all(host, &path, file, page));
            } else if nodes::is_seal(page)
                && let Some(cluster) = weak.upgrade()
            {
                cluster.world.probe("a log went on in another segment");
            }
        }));
    }
}

fn report(cluster: &Cluster, from: HostId, broken: Rule) {
    if let Err(text) = broken {
        let text = format!("{} {text}", cluster.world.host_name(Some(from)));
        cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
    }
}
