//! The index of a disk can be rebuilt from its log: a node that has lost the index finds the same shards.
//!
//! The checker compares two indexes of the same moment: the stored index, updated from the end of the log, and an index that
//! is rebuilt from all segments. It skips disks that faults have damaged; the fault budget counts what is lost there with the
//! index.

use std::collections::BTreeMap;

use proto::ShardName;
use store::offline::RecordPlace;

use crate::world::cluster::{Cluster, NodeHost};
use crate::world::oracle::{self, Disks, Surveyed};
use crate::world::process::lock;
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "log alone";

/// The most shards that a report names.
const NAMED: usize = 3;

/// Checks the next disk.
pub(super) fn check_one(cluster: &Cluster, disks: &Disks, turn: usize) {
    let at = turn.checked_rem(disks.by_uuid.len());
    let disk = at.and_then(|at| disks.by_uuid.values().nth(at));
    report(cluster, disk.map_or(Ok(()), |disk| check(cluster, disk)));
}

/// Checks all disks.
pub(super) fn check_all(cluster: &Cluster, disks: &Disks) {
    report(cluster, disks.by_uuid.values().try_for_each(|disk| check(cluster, disk)));
}

fn report(cluster: &Cluster, broken: Result<(), String>) {
    if let Err(text) = broken {
        cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
    }
}

fn check(cluster: &Cluster, disk: &Surveyed) -> Result<(), String> {
    let nodes = cluster.nodes();
    let Some(node) = nodes.iter().find(|node| node.id == disk.node) else { return Ok(()) };
    // Damaged disks are read, too, since damage must not stop the process that reads them.
    let found = oracle::without_index(node, &disk.path);
    if is_damaged(cluster, node, disk) {
        return Ok(());
    }
    let place = format!("node {} {}", disk.node, disk.path);
    let (found, damage) = found.ok_or_else(|| format!("{place} cannot be read without its index"))?;
    let was_damaged = node.process.host().disk(&disk.path).is_none_or(|device| device.was_damaged());
    if let Some(damage) = damage.iter().find(|damage| !damage.is_torn_end && !was_damaged) {
        return Err(format!("{place}: people are told of damage that nothing has done: {damage:?}"));
    }
    if found == disk.places {
        return Ok(());
    }
    let alone = told("the log alone does not give", &difference(&disk.places, &found));
    let index = told("the index does not give", &difference(&found, &disk.places));
    Err(format!("{place}: {alone}; {index}"))
}

fn is_damaged(cluster: &Cluster, node: &NodeHost, disk: &Surveyed) -> bool {
    let unrepaired = lock(&cluster.damage);
    let uuid = disk.survey.superblock.uuid;
    let is_hit = unrepaired.damaged.iter().chain(unrepaired.endangered.keys()).any(|(hit, _)| *hit == uuid);
    is_hit || unrepaired.logs.contains(&(node.process.host().id(), disk.path.clone()))
}

type RecordPlaces = BTreeMap<ShardName, RecordPlace>;

/// The shards that `one` has and `other` does not have, or has in another place.
fn difference<'a>(one: &'a RecordPlaces, other: &RecordPlaces) -> Vec<(&'a ShardName, &'a RecordPlace)> {
    one.iter().filter(|(name, place)| other.get(name) != Some(place)).collect()
}

fn told(what: &str, shards: &[(&ShardName, &RecordPlace)]) -> String {
    let named = shards.iter().take(NAMED);
    let named: Vec<String> =
        named.map(|(name, at)| format!("{name} in {} at {}", at.file, at.offset)).collect();
    format!("{what} {} shards ({})", shards.len(), named.join(", "))
}
