//! Whether daemons may stop for a while, as for a restart. They may if every object can be read and new objects can be written
//! all that time.
//!
//! Uncertainty is a reason to say no: disks without a recent report, or slots that are about to move. Nodes in maintenance count as
//! stopped.

use std::collections::BTreeSet;

use env::{KvRead, StorageError};
use placement::{Group, Legalize, StopCheck, legalize};
use proto::{DiskId, GroupId, NodeId, ProfileId};

use crate::db::error::Result;
use crate::features::open_put::stays_open;
use crate::features::status::missing_of;
use crate::map::tasks::{Job, Task};
use crate::sites::SiteLayer;

/// Disks that a message names. Of further disks it gives only the number.
const NAMED_MAX: usize = 5;

/// The disk states that nodes have reported to the leader.
#[derive(Clone, Debug, Default)]
pub struct ReportedDisks {
    /// Disks that serve requests, by the latest reports of their nodes.
    pub serving: BTreeSet<DiskId>,
    /// Disks that are full.
    pub full: BTreeSet<DiskId>,
}

/// The obstacles to stopping these storage nodes, a sentence each. Empty when the nodes may stop.
///
/// Visits all groups, as [`get_status`](crate::features::status::get_status) does: call it for an operator, not in a loop.
///
/// # Errors
///
/// Those of the store.
pub fn obstacles(
    state: &SiteLayer,
    kv: &dyn KvRead,
    stopped: &BTreeSet<NodeId>,
    heard: &ReportedDisks,
) -> Result<Vec<String>, StorageError> {
    let map = state.map();
    let announced = &state.nodes_in_maintenance() - stopped;
    let stopped = &(stopped | &announced);
    let stays = |disk: &&DiskId| map.disks().get(disk).is_some_and(|disk| !stopped.contains(&disk.node));
    let serving: BTreeSet<DiskId> = heard.serving.iter().filter(stays).copied().collect();
    let now = StopCheck { map, serving: &heard.serving, full: &heard.full };
    let then = StopCheck { serving: &serving, ..now };
    let mut obstacles: Vec<String> = about_to_move(state).into_iter().collect();
    obstacles.extend(unreadable(state, kv, &now, &then)?);
    obstacles.extend(unwritable(state, &now, &then));
    if !obstacles.is_empty() {
        obstacles.extend(not_counted_on(state, stopped, &heard.serving));
        if !announced.is_empty() {
            let nodes = Vec::from_iter(announced.iter().map(|node| format!("node {node}"))).join(", ");
            obstacles.push(format!("not counted on, since they are in maintenance: {nodes}"));
        }
    }
    Ok(obstacles)
}

/// While slots move, their places in a moment are not known.
fn about_to_move(state: &SiteLayer) -> Option<String> {
    let moves = |task: &&Task| matches!(task.job, Job::Drain(_) | Job::Rebalance { .. });
    if let Some(task) = state.tasks().running().find(moves) {
        let id = task.id;
        return Some(format!(
            "{task} moves slots: wait until it has ended, or type `clusterctl task pause {id}`"
        ));
    }
    let map = state.map();
    let mut below = state.groups_below_policy().iter().filter_map(|group| map.groups().get(group));
    let moving = below.find(|group| matches!(legalize(map, group), Legalize::Move(_)))?;
    Some(format!(
        "group {} and maybe others are on their way to legal places: wait until they are there",
        moving.id
    ))
}

/// Counts of groups that cannot be read as a whole, and the first of them.
#[derive(Default)]
struct Unreadable {
    groups: usize,
    first: Option<GroupId>,
}

impl Unreadable {
    fn add(&mut self, group: &Group) {
        self.groups += 1;
        self.first.get_or_insert(group.id);
    }

    fn sentence(&self, rest: &str) -> Option<String> {
        let first = self.first?;
        Some(format!("{} groups with data {rest}, among them group {first}", self.groups))
    }
}

fn unreadable(
    state: &SiteLayer,
    kv: &dyn KvRead,
    now: &StopCheck<'_>,
    then: &StopCheck<'_>,
) -> Result<Vec<String>, StorageError> {
    let (mut lost_now, mut lost_then) = (Unreadable::default(), Unreadable::default());
    for group in state.map().groups().values().filter(|group| state.group_bytes(group.id) > 0) {
        let Some(profile) = state.map().profiles().get(&group.profile) else { continue };
        let missing = missing_of(state, kv, group)?;
        let reads = |left: &StopCheck<'_>| {
            missing.iter().chain([&0]).all(|missing| left.can_read(profile, &group.slots, *missing))
        };
        match (reads(now), reads(then)) {
            (false, _) => lost_now.add(group),
            (true, false) => lost_then.add(group),
            (true, true) => {}
        }
    }
    let now = lost_now.sentence("cannot be read for certain even now: see `clusterctl health`");
    let then = lost_then.sentence("could not be read: too few of their shards would be in reach");
    Ok(now.into_iter().chain(then).collect())
}

fn unwritable(state: &SiteLayer, now: &StopCheck<'_>, then: &StopCheck<'_>) -> Vec<String> {
    let profiles = state.map().profiles();
    let used: BTreeSet<ProfileId> = state.used_profiles();
    let small = used.iter().filter_map(|profile| Some(profiles.get(profile)?.small()?.profile));
    let used: BTreeSet<ProfileId> = used.iter().copied().chain(small).collect();
    let closed =
        used.iter().filter_map(|profile| profiles.get(profile)).filter(|profile| !stays_open(then, profile));
    let sentence = |profile: &placement::Profile| {
        let when = if stays_open(now, profile) {
            "nothing could be written"
        } else {
            "it is not certain even now that objects can be written"
        };
        format!("under profile {} {when}: too few disks would take new shards", profile.name())
    };
    closed.map(sentence).collect()
}

/// Disks that are not to be stopped, but cannot be relied on either.
fn not_counted_on(
    state: &SiteLayer,
    stopped: &BTreeSet<NodeId>,
    serving: &BTreeSet<DiskId>,
) -> Option<String> {
    let map = state.map();
    let used = map.disks().values().filter(|disk| map.groups_on(disk.id).next().is_some());
    let absent = used.filter(|disk| !stopped.contains(&disk.node) && !serving.contains(&disk.id));
    let names: Vec<String> = absent.map(|disk| format!("disk {} of node {}", disk.id, disk.node)).collect();
    let more = names.len().saturating_sub(NAMED_MAX);
    let named = names.iter().take(NAMED_MAX).cloned().collect::<Vec<_>>().join(", ");
    match (names.len(), more) {
        (0, _) => None,
        (_, 0) => Some(format!(
            "not counted on, since they are down, unreachable or were not heard lately: {named}"
        )),
        _ => Some(format!(
            "not counted on, since they are down, unreachable or were not heard lately: {named}, and {more} more"
        )),
    }
}
