//! Failure detection: heartbeats come in, and changes of health go out. This module also finds the disks that stay away for so
//! long that their slots should move to other disks.
//!
//! [`Liveness`] is a plain structure of the leader. Only the changes that it proposes are replicated. A new leader has received
//! no heartbeat yet: silence counts from its first check, and it never rates a node better than the map does before it has heard
//! from the node itself. A node that has registered again counts as just heard. The map has the time since which each disk is
//! down, so its slots do not wait again under each leader. A new leader only gives the disk time to return, as long as it takes to
//! find a node down.
//!
//! A node is suspect without any silence when there are two signs that its process has ended: the leader has lost its connection,
//! and a client reports a failure. It is also suspect when a put waits for it, and it ignores a probe of the leader.
//!
//! A node that sends heartbeats but [does not answer](Reachability) is suspect and down after the same times as a silent one. That
//! rule is off while the leader reaches no node at all, since its own firewall is then the likely cause.
//!
//! A node that flaps counts as up later each time ([`Flapping`]), so that clients and the healer need not follow each change.
//! This rule is off while so many nodes are unresponsive that every node is needed. A disk that answers far later than its peers
//! is suspect, too ([`Slowness`]).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use env::Monotonic;
use placement::{
    AdminState, ClusterMap, Disk, DiskSpace, Fills, Health, Node, REASON_BYTES_MAX, disks_in_outage,
};
use proto::limits::NAME_BYTES_MAX;
use proto::{DiskId, ErrorCode, Failure, GroupId, Incarnation, NodeId, Timestamp, wire};
use state::shortened;
use wire::DiskTrouble;

use crate::health::flapping::Flapping;
use crate::health::reachability::{Reach, Reachability};
use crate::health::slowness::Slowness;
use crate::options::{Detection, Fullness};

/// Groups without room that are kept for one disk. Further groups are reported later.
const GROUPS_WITHOUT_ROOM_MAX: usize = 64;
/// Quarantined stripes that are kept by name for one disk.
const SET_ASIDE_MAX: usize = 16;
/// Refused disks that are kept for one node.
const REFUSED_MAX: usize = 64;
/// File systems that are kept for one daemon.
const VOLUMES_MAX: usize = 4;
const UNREPORTED: &str = "its node does not report it";

/// The leader's view of nodes and disks; see the module.
#[derive(Clone, Debug)]
pub struct Liveness {
    detection: Detection,
    nodes: BTreeMap<NodeId, NodeReport>,
    /// For each disk that was down at every check, the time of the first such check.
    down_since: BTreeMap<DiskId, Monotonic>,
    /// For each disk that is being opened, the most segments that its node has read for that, and when it reported this number.
    opening: BTreeMap<DiskId, (u64, Monotonic)>,
    returns: BTreeMap<NodeId, Returns>,
    slowness: Slowness,
    pub(crate) reachability: Reachability,
    /// The result of the last call of [`Liveness::out_disks`].
    out_disks: OutDisks,
}

/// The silences of a node.
#[derive(Clone, Copy, Debug, Default)]
struct Returns {
    is_silent: bool,
    /// The end of the last silence.
    ended: Monotonic,
    flapping: Flapping,
}

/// Disks that have been down for long; see [`Liveness::out_disks`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OutDisks {
    /// Disks that are out: their slots move to other disks.
    pub disks: BTreeSet<DiskId>,
    /// Disks that are not out, since their failure looks like an outage. Their slots stay until an operator says that the disks
    /// are lost.
    pub held_back: BTreeSet<DiskId>,
    /// Disks that are not out, since they are expected back: their node is in maintenance, or makes progress in opening them.
    pub expected: BTreeSet<DiskId>,
}

#[derive(Clone, Debug)]
struct NodeReport {
    incarnation: Incarnation,
    /// The time from which silence counts.
    at: Monotonic,
    /// The latest report of each disk that the node has open; `None` before the first heartbeat.
    disks: Option<BTreeMap<DiskId, wire::DiskReport>>,
    /// The highest [`fill_percent`] of these disks. Each put asks for the full disks, and most nodes have none.
    fullest_percent: u128,
    /// Why the node cannot open its other disks.
    closed: BTreeMap<DiskId, DiskFailure>,
    /// The refused disks that `closed` lacks, since the map has no disk in their bays.
    refused: Vec<wire::DiskRefusal>,
    /// How full the file systems are that the daemon needs.
    volumes: Vec<wire::Volume>,
    contact: Contact,
}

/// The signs, since its last heartbeat, that the process of a node has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Contact {
    Connected,
    /// The leader has lost a connection of the node.
    Disconnected,
    /// A client has reported a failure, too. Or the node has ignored a probe.
    Gone,
}

/// Why a disk does not serve.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskFailure {
    /// A sentence for operators.
    pub reason: String,
    /// The kind of the cause.
    pub trouble: DiskTrouble,
}

impl Liveness {
    /// A view before the first heartbeat.
    pub fn new(detection: &Detection) -> Self {
        Self {
            detection: detection.clone(),
            nodes: BTreeMap::new(),
            down_since: BTreeMap::new(),
            opening: BTreeMap::new(),
            returns: BTreeMap::new(),
            slowness: Slowness::default(),
            reachability: Reachability::default(),
            out_disks: OutDisks::default(),
        }
    }

    /// Takes a heartbeat. Reports of disks that belong to other nodes are ignored, so the map bounds the memory. A report without
    /// an id is about a disk that the node cannot open. Such a disk is identified by its name.
    ///
    /// # Errors
    ///
    /// `StaleNode` when the node is not registered, or a later run of the node is; `Unavailable` when this run of the node is not
    /// registered here yet. In both cases nothing is changed.
    pub fn heard(
        &mut self,
        map: &ClusterMap,
        node: NodeId,
        incarnation: Incarnation,
        now: Monotonic,
        reports: Vec<wire::DiskReport>,
    ) -> Result<(), Failure> {
        let stale = |sentence: String| Failure::new(ErrorCode::StaleNode, sentence);
        let known = map.nodes().get(&node);
        let known =
            known.ok_or_else(|| stale(format!("node {node} is not registered: register it first")))?;
        if incarnation < known.incarnation {
            let sentence = format!(
                "node {node} is known with incarnation {}, this is {incarnation}: another daemon runs under its id",
                known.incarnation
            );
            return Err(stale(sentence));
        }
        if incarnation > known.incarnation {
            let sentence =
                format!("incarnation {incarnation} of node {node} is not registered: register it again");
            return Err(Failure::new(ErrorCode::Unavailable, sentence));
        }
        let own = |report: &wire::DiskReport| {
            map.disks().get(&DiskId(report.disk)).is_some_and(|disk| disk.node == node)
        };
        let (open, others): (Vec<_>, Vec<_>) = reports.into_iter().partition(|report| report.disk != 0);
        let disks = open.into_iter().filter(own).map(|report| (DiskId(report.disk), bounded(report)));
        let disks: BTreeMap<DiskId, wire::DiskReport> = disks.collect();
        // A replaced disk has the same name as its successor, which is the newest disk of this name.
        let of_name = |name: &str| {
            let known = map.disks_of(node).filter(|disk| disk.name.as_str() == name);
            known.filter(|disk| disk.duty != AdminState::Retired).map(|disk| disk.id).max()
        };
        let is_stranger = |report: &&wire::DiskReport| {
            report.trouble() == DiskTrouble::Refused
                && of_name(&report.name).is_none_or(|disk| disks.contains_key(&disk))
        };
        let refused = others.iter().filter(is_stranger).take(REFUSED_MAX).map(refusal_of).collect();
        let closed = others.into_iter().filter(|report| !report.failure.is_empty());
        let closed = closed.filter_map(|report| Some((of_name(&report.name)?, report)));
        let closed = Vec::from_iter(closed.filter(|(disk, _)| !disks.contains_key(disk)));
        for (disk, report) in &closed {
            // A node that begins again and again makes no progress.
            if report.segments_read > self.opening.get(disk).map_or(0, |(most, _)| *most) {
                self.opening.insert(*disk, (report.segments_read, now));
            }
        }
        let closed = closed.iter().map(|(disk, report)| (*disk, DiskFailure::of(report))).collect();
        let fullest_percent = disks.values().map(fill_percent).max().unwrap_or(0);
        let unheard = NodeReport::unheard(incarnation, now);
        self.nodes
            .insert(node, NodeReport { disks: Some(disks), fullest_percent, closed, refused, ..unheard });
        Ok(())
    }

    /// Notes that a connection of the node was lost.
    pub fn disconnected(&mut self, node: NodeId) {
        if let Some(heard) = self.nodes.get_mut(&node).filter(|heard| heard.contact == Contact::Connected) {
            heard.contact = Contact::Disconnected;
        }
    }

    /// Takes the disks that have failed a client. If one of them is on a disconnected node that the map has as up, all
    /// disconnected nodes become suspect, so that the client need not try each node of a dead rack. Returns true in that case.
    pub fn client_failed(&mut self, map: &ClusterMap, disks: &[u32]) -> bool {
        let mut disks = disks.iter().filter_map(|disk| map.disks().get(&DiskId(*disk)));
        let is_disconnected = |heard: &NodeReport| heard.contact != Contact::Connected;
        let is_news = disks.any(|disk| {
            map.disk_health(disk.id) == Health::Up && self.nodes.get(&disk.node).is_some_and(is_disconnected)
        });
        if is_news {
            self.nodes
                .values_mut()
                .filter(|heard| is_disconnected(heard))
                .for_each(|heard| heard.contact = Contact::Gone);
        }
        is_news
    }

    /// Notes that the node has ignored a probe. It is suspect until its next heartbeat, unless one has arrived after `since`.
    pub(crate) fn ignored_probe(&mut self, node: &Node, since: Monotonic) {
        let heard = self.nodes.entry(node.id).or_insert_with(|| NodeReport::unheard(node.incarnation, since));
        if heard.incarnation == node.incarnation && (heard.disks.is_none() || heard.at <= since) {
            heard.contact = Contact::Gone;
        }
    }

    /// Takes over how full the file systems are that the daemon of a node needs, from the latest heartbeat.
    pub fn set_volumes(&mut self, node: NodeId, volumes: Vec<wire::Volume>) {
        if let Some(heard) = self.nodes.get_mut(&node) {
            heard.volumes = bounded_volumes(volumes);
        }
    }

    /// The file systems that [`set_volumes`](Self::set_volumes) has received last.
    pub fn volumes(&self, node: NodeId) -> &[wire::Volume] {
        self.nodes.get(&node).map_or(&[], |heard| &heard.volumes)
    }

    /// Whether the registered daemon of this node may have ended. The answer is no after a recent heartbeat. Before the first
    /// heartbeat to this leader, it is no until the daemon had enough time to send one.
    pub fn is_silent(&self, node: &Node, now: Monotonic) -> bool {
        match self.nodes.get(&node.id).filter(|heard| heard.incarnation == node.incarnation) {
            Some(heard) if heard.disks.is_some() => self.by_silence(heard, now) != Health::Up,
            Some(heard) => node.health == Health::Down || self.by_silence(heard, now) != Health::Up,
            None => node.health == Health::Down,
        }
    }

    /// Whether the registered daemon of this node sends heartbeats and has no disk open.
    pub fn serves_nothing(&self, node: &Node) -> bool {
        let heard = self.nodes.get(&node.id).filter(|heard| heard.incarnation == node.incarnation);
        heard.and_then(|heard| heard.disks.as_ref()).is_some_and(BTreeMap::is_empty)
    }

    /// Why a disk does not serve, by the latest heartbeat of its node. `None` when the disk serves, or the leader has not heard
    /// from the node.
    pub fn failure(&self, map: &ClusterMap, disk: DiskId) -> Option<DiskFailure> {
        let heard = self.nodes.get(&map.disks().get(&disk)?.node)?;
        match heard.disks.as_ref()?.get(&disk) {
            Some(report) => (!report.failure.is_empty()).then(|| DiskFailure::of(report)),
            None => heard.closed.get(&disk).cloned(),
        }
    }

    /// Whether the registered daemon of this node will soon report its disks for the first time.
    pub fn has_just_started(&self, map: &ClusterMap, node: NodeId, now: Monotonic) -> bool {
        let Some(heard) = self.nodes.get(&node) else { return true };
        let is_registered_anew =
            map.nodes().get(&node).is_some_and(|node| heard.incarnation < node.incarnation);
        is_registered_anew || heard.disks.is_none() && self.by_silence(heard, now) == Health::Up
    }

    /// The changes of health that the map needs. Call this several times within the time after which nodes are suspect.
    pub fn changes(&mut self, now: Monotonic, map: &ClusterMap) -> Option<wire::SetHealth> {
        let mut set = wire::SetHealth::default();
        for node in map.nodes().values() {
            let heard =
                self.nodes.entry(node.id).or_insert_with(|| NodeReport::unheard(node.incarnation, now));
            if heard.incarnation < node.incarnation {
                *heard = NodeReport::unheard(node.incarnation, now);
            }
        }
        let unsteady = self.unsteady(now, map);
        let reports = self.nodes.values().filter_map(|heard| heard.disks.as_ref()).flatten();
        self.slowness.look(now, reports.map(|(disk, report)| (*disk, report)));
        let reach =
            self.reachability.of_leader(map.nodes().values().filter(|node| !self.is_silent(node, now)));
        for node in map.nodes().values() {
            let Some(heard) = self.nodes.get(&node.id) else { continue };
            let mut health = self.by_silence(heard, now);
            if health != Health::Up {
                self.reachability.forget_failures(node.id);
            } else {
                health = match reach {
                    Reach::Wide => self.by_calls(node, now),
                    Reach::Narrow => self.by_calls(node, now).min(node.health),
                    Reach::Nothing => Health::Up,
                };
            }
            if heard.contact == Contact::Gone {
                health = health.max(Health::Suspect);
            }
            if heard.disks.is_none() {
                health = health.max(node.health);
            } else if unsteady.contains(&node.id) {
                health = health.max(Health::Suspect);
            }
            if health != node.health {
                let incarnation = node.incarnation.0;
                set.nodes.push(wire::NodeHealth { node: node.id.0, incarnation, health: health.to_wire() });
            }
            if let Some(reports) = &heard.disks {
                let failure = |disk: DiskId| match reports.get(&disk) {
                    Some(report) => report.failure.as_str(),
                    None => heard.closed.get(&disk).map_or(UNREPORTED, |closed| &closed.reason),
                };
                let judge = |disk: &Disk| judge_disk(disk, failure(disk.id), self.slowness.of(disk.id));
                set.disks.extend(map.disks_of(node.id).filter_map(judge));
            }
        }
        (!set.nodes.is_empty() || !set.disks.is_empty()).then_some(set)
    }

    /// Nodes that are heard again, but not yet for as long as their flapping requires. Empty while more nodes are away than the
    /// cluster can do without.
    fn unsteady(&mut self, now: Monotonic, map: &ClusterMap) -> BTreeSet<NodeId> {
        let mut unsteady = BTreeSet::new();
        let mut away = 0_usize;
        self.returns.retain(|node, _| map.nodes().contains_key(node));
        for (node, heard) in self.nodes.iter().filter(|(node, _)| map.nodes().contains_key(node)) {
            let is_silent = self.by_silence(heard, now) != Health::Up || heard.contact == Contact::Gone;
            let returns = self.returns.entry(*node).or_default();
            match (returns.is_silent, is_silent) {
                (false, true) => returns.flapping.relapse(now),
                (true, false) => returns.ended = now,
                _ => {}
            }
            returns.is_silent = is_silent;
            if is_silent {
                away += 1;
            } else if now.since(returns.ended) < returns.flapping.wait(self.detection.suspect_after) {
                unsteady.insert(*node);
            }
        }
        let share_max = usize::from(self.detection.out_share_max_percent);
        let away = away.saturating_add(unsteady.len());
        if away.saturating_mul(100) > map.nodes().len().saturating_mul(share_max) {
            unsteady.clear();
        }
        unsteady
    }

    fn by_silence(&self, heard: &NodeReport, now: Monotonic) -> Health {
        self.after(now.since(heard.at))
    }

    /// A new leader rates no node better than the map does before it has reached the node.
    fn by_calls(&self, node: &Node, now: Monotonic) -> Health {
        let health = self.reachability.failing_for(node, now).map_or(Health::Up, |time| self.after(time));
        if self.reachability.is_unconfirmed(node) { health.max(node.health) } else { health }
    }

    /// Whether the node sends heartbeats, and has not answered the leader yet or for a while.
    pub fn is_unreachable(&self, node: &Node, now: Monotonic) -> bool {
        !self.is_silent(node, now)
            && (self.reachability.is_unconfirmed(node) || self.by_calls(node, now) != Health::Up)
    }

    /// The health of a node that has been unresponsive for this time.
    fn after(&self, silent: Duration) -> Health {
        if silent >= self.detection.down_after {
            Health::Down
        } else if silent >= self.detection.suspect_after {
            Health::Suspect
        } else {
            Health::Up
        }
    }

    /// The disks that were down at each call of this function for the time of [`Detection::out_after`]. Call it as often as
    /// [`changes`](Self::changes), with the map after these changes.
    ///
    /// All disks are held back while more than [`Detection::out_share_max_percent`] of the disks are down at once. The disks of a
    /// rack that is down as a whole are held back, too, unless that setting is 100. Disks that are drained or given up are never
    /// held back, and never expected. Neither is a disk expected that its node reports as broken.
    ///
    /// A disk without a slot in any group has no data to lose, so it does not count among the disks that are down. Otherwise dead
    /// disks that were replaced would add up over the years.
    pub fn out_disks(
        &mut self,
        now: Monotonic,
        map: &ClusterMap,
        cluster_time: Timestamp,
        in_maintenance: &BTreeSet<NodeId>,
    ) -> OutDisks {
        let is_down = |disk: DiskId| map.disk_health(disk) == Health::Down;
        let down: Vec<DiskId> = map.disks().keys().copied().filter(|disk| is_down(*disk)).collect();
        self.down_since.retain(|disk, _| is_down(*disk));
        self.opening.retain(|disk, _| is_down(*disk));
        for disk in &down {
            self.down_since.entry(*disk).or_insert(now);
        }
        let is_used = |disk: &DiskId| map.groups_on(*disk).next().is_some();
        let is_served = |disk: &DiskId| map.disk_duty(*disk) == AdminState::InService;
        let (missed, left): (Vec<DiskId>, Vec<DiskId>) =
            down.into_iter().filter(is_used).partition(is_served);
        let Detection { out_after, down_after, .. } = self.detection;
        let known_down = |disk: &DiskId| {
            let since =
                map.disks().get(disk).map(|disk| disk.down_since.as_millis()).filter(|since| *since > 0);
            since.map_or(Duration::ZERO, |since| {
                Duration::from_millis(cluster_time.as_millis().saturating_sub(since))
            })
        };
        let is_out = |disk: &DiskId| {
            let seen = self.down_since.get(disk).map_or(Duration::ZERO, |since| now.since(*since));
            seen >= out_after || (seen >= down_after && known_down(disk) >= out_after)
        };
        let is_expected = |disk: &DiskId| {
            let is_broken = self.failure(map, *disk).is_some_and(|it| it.trouble == DiskTrouble::Broken);
            let is_opening = self.opening.get(disk).is_some_and(|(_, at)| now.since(*at) < out_after);
            is_opening || (in_maintenance.contains(&map.disks()[disk].node) && !is_broken)
        };
        let (expected, out): (BTreeSet<DiskId>, BTreeSet<DiskId>) =
            missed.into_iter().filter(is_out).partition(is_expected);
        let held_back = if out.is_empty() {
            BTreeSet::new()
        } else {
            &out & &disks_in_outage(map, self.detection.out_share_max_percent, in_maintenance)
        };
        let disks = out.difference(&held_back).copied().chain(left.into_iter().filter(is_out)).collect();
        self.out_disks = OutDisks { disks, held_back, expected };
        self.out_disks.clone()
    }

    /// The last result of [`out_disks`](Self::out_disks).
    pub fn last_out_disks(&self) -> &OutDisks {
        &self.out_disks
    }

    /// Disks that are not down but have not reported to this leader yet. The leader does not know how full they are.
    pub fn unheard_disks(&self, map: &ClusterMap) -> impl Iterator<Item = DiskId> {
        let disks = map.disks().keys().copied();
        disks.filter(|disk| map.disk_health(*disk) != Health::Down && self.report(map, *disk).is_none())
    }

    /// Disks that certainly serve: they are up in the map, and a recent heartbeat of their node confirms that they work.
    pub fn serving(&self, map: &ClusterMap, now: Monotonic) -> impl Iterator<Item = DiskId> {
        map.disks().values().filter_map(move |disk| {
            let node = map.nodes().get(&disk.node)?;
            let heard = self.nodes.get(&node.id).filter(|heard| heard.incarnation == node.incarnation)?;
            let works = heard.disks.as_ref()?.get(&disk.id)?.failure.is_empty();
            let is_up = map.disk_health(disk.id) == Health::Up && self.by_silence(heard, now) == Health::Up;
            (works && is_up).then_some(disk.id)
        })
    }

    /// The latest report of a disk; `None` when this leader has not heard from its node.
    pub fn report(&self, map: &ClusterMap, disk: DiskId) -> Option<&wire::DiskReport> {
        let node = map.disks().get(&disk)?.node;
        self.nodes.get(&node)?.disks.as_ref()?.get(&disk)
    }

    /// The time since the last heartbeat of a node; `None` when there was none.
    pub fn heard_ago(&self, node: NodeId, now: Monotonic) -> Option<Duration> {
        let heard = self.nodes.get(&node)?;
        heard.disks.as_ref().map(|_| now.since(heard.at))
    }

    /// Disks whose latest report says that they are full, or filled to this percentage of their capacity.
    pub fn full_disks(&self, percent: u8) -> impl Iterator<Item = DiskId> {
        let percent = u128::from(percent);
        let nodes = self.nodes.values().filter(move |heard| heard.fullest_percent >= percent);
        let reports = nodes.filter_map(|heard| heard.disks.as_ref()).flatten();
        reports.filter(move |(_, report)| fill_percent(report) >= percent).map(|(disk, _)| *disk)
    }

    /// The space of the disks, by their latest reports.
    pub fn fills(&self, map: &ClusterMap, fullness: Fullness) -> Fills {
        let wire::Fullness { backfill_full_percent, full_percent, .. } = fullness.into();
        let mut fills = Fills { backfill_full_percent, full_percent, ..Fills::default() };
        for (disk, report) in map.disks().keys().filter_map(|disk| Some((*disk, self.report(map, *disk)?))) {
            let space = DiskSpace::of(report, full_percent);
            fills.disks.insert(disk, space);
            if report.full || space.percent() >= backfill_full_percent {
                fills.closed.insert(disk);
            }
        }
        fills.away =
            map.disks().values().filter(|disk| self.is_away(map, disk)).map(|disk| disk.id).collect();
        if !fills.away.is_empty() {
            // A new leader has no report of them.
            fills.estimate(map, fills.away.clone());
        }
        fills
    }

    /// Whether the disk is not up, and the cluster waits for it: it has just gone, or is expected back.
    fn is_away(&self, map: &ClusterMap, disk: &Disk) -> bool {
        let OutDisks { disks: out, held_back, .. } = &self.out_disks;
        map.disk_health(disk.id) != Health::Up
            && disk.duty == AdminState::InService
            && map.slots_on(disk.id) > 0
            && !out.contains(&disk.id)
            && !held_back.contains(&disk.id)
            && self.failure(map, disk.id).is_none_or(|failure| failure.trouble != DiskTrouble::Broken)
    }

    /// The disks that a node refuses, in bays that have no disk of the map.
    pub fn refused_disks(&self, node: NodeId) -> &[wire::DiskRefusal] {
        self.nodes.get(&node).map_or(&[], |heard| &heard.refused)
    }

    /// Disks whose latest report says that they have no room for shards to reconstruct, with the groups of these shards.
    pub fn without_room(&self) -> impl Iterator<Item = (DiskId, GroupId)> {
        let reports = self.nodes.values().filter_map(|heard| heard.disks.as_ref()).flatten();
        reports.flat_map(|(disk, report)| {
            report.groups_without_room.iter().map(|group| (*disk, GroupId(*group)))
        })
    }
}

impl NodeReport {
    fn unheard(incarnation: Incarnation, now: Monotonic) -> Self {
        Self {
            incarnation,
            at: now,
            disks: None,
            fullest_percent: 0,
            closed: BTreeMap::new(),
            refused: Vec::new(),
            volumes: Vec::new(),
            contact: Contact::Connected,
        }
    }
}

impl DiskFailure {
    fn of(report: &wire::DiskReport) -> Self {
        Self { reason: shortened(&report.failure, REASON_BYTES_MAX), trouble: report.trouble() }
    }
}

fn refusal_of(report: &wire::DiskReport) -> wire::DiskRefusal {
    wire::DiskRefusal {
        name: shortened(&report.name, NAME_BYTES_MAX),
        reason: shortened(&report.failure, REASON_BYTES_MAX),
        ..Default::default()
    }
}

/// The change of a disk's own health, by the latest heartbeat of its node.
fn judge_disk(disk: &Disk, failure: &str, slow: Option<&str>) -> Option<wire::DiskHealth> {
    if disk.duty == AdminState::Retired {
        return None;
    }
    let (health, reason) = match slow {
        _ if !failure.is_empty() => (Health::Down, failure),
        Some(reason) => (Health::Suspect, reason),
        None => (Health::Up, ""),
    };
    (health != disk.health).then(|| wire::DiskHealth {
        disk: disk.id.0,
        health: health.to_wire(),
        reason: reason.to_owned(),
    })
}

/// The used share of a disk, rounded down. A disk that reports itself full is above every limit.
fn fill_percent(report: &wire::DiskReport) -> u128 {
    let (used, capacity) = (u128::from(report.used_bytes), u128::from(report.capacity_bytes));
    if report.full { u128::MAX } else { used.saturating_mul(100).checked_div(capacity).unwrap_or(0) }
}

fn is_bounded(shard: &wire::ShardName) -> bool {
    shard.extent.len() == size_of::<u128>()
}

/// Limits the number of file systems and the length of their texts.
fn bounded_volumes(mut volumes: Vec<wire::Volume>) -> Vec<wire::Volume> {
    volumes.truncate(VOLUMES_MAX);
    for volume in &mut volumes {
        volume.path = shortened(&volume.path, REASON_BYTES_MAX);
    }
    volumes
}

/// Limits the length of a report's texts and lists.
fn bounded(mut report: wire::DiskReport) -> wire::DiskReport {
    report.groups_without_room.truncate(GROUPS_WITHOUT_ROOM_MAX);
    report.groups_without_room.shrink_to_fit();
    report.set_aside.truncate(SET_ASIDE_MAX);
    report.set_aside.shrink_to_fit();
    for aside in &mut report.set_aside {
        aside.reason = shortened(&aside.reason, REASON_BYTES_MAX);
        aside.shard = aside.shard.take().filter(is_bounded);
    }
    if let Some(scrub) = &mut report.scrub {
        scrub.contradiction = scrub.contradiction.take().filter(is_bounded);
    }
    wire::DiskReport {
        name: shortened(&report.name, NAME_BYTES_MAX),
        failure: shortened(&report.failure, REASON_BYTES_MAX),
        device: report.device.take().map(state::printable),
        engine: shortened(&report.engine, REASON_BYTES_MAX),
        uuid: report.uuid.slice(..report.uuid.len().min(size_of::<u128>())),
        ..report
    }
}

#[cfg(test)]
mod tests;
