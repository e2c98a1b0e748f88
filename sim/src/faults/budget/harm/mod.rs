//! Predicts the effect of damage by applying it to a copy of the disk.
//!
//! Damage always destroys the record that it hits, and may lead to the loss of others. After a power loss, a node may
//! have to rebuild its index from the log. It may then mistake damage near the end of the log for the end itself. So
//! the copy is read with the present index, with the durable index and without an index, before and after the damage.

use std::collections::{BTreeMap, BTreeSet};

use env::{FileName, Kv, Priority};
use proto::{DiskUuid, ShardName};
use simhost::disk::{Damage, ForensicDisk};
use simhost::kv::ScratchKv;
use simhost::{DiskDevice, Host};
use store::offline::{OfflineReader, RecordPlace, open, open_with, places};
use store::{INDEX_TABLES, Presence};

use super::View;
use crate::world::cluster::{Cluster, index_of};
use crate::world::excuse::Excuse;
use crate::world::log_pages::{PAGE, is_torn_end};
use crate::world::logs::quietly;
use crate::world::process::lock;
use crate::world::verdict::{Kind, WRECKS};

/// The effect of damage.
#[derive(Debug, Default)]
struct Harm {
    /// Shards that are destroyed immediately.
    now: BTreeSet<ShardName>,
    /// The shards of `now` that follow the damage at the unconfirmed end of the log, and that the index does not know.
    torn: BTreeSet<ShardName>,
    /// Shards that may be lost later.
    later: BTreeSet<ShardName>,
    /// True if dropped shards may reappear later.
    forgets: bool,
}

type RecordPlaces = BTreeMap<ShardName, RecordPlace>;

impl View {
    /// Damages a file of a disk if the fault budget allows it. Returns false if there was nothing to damage. `tell` is called
    /// just before the damage.
    ///
    /// # Errors
    ///
    /// Describes the limit that would be exceeded.
    pub(in crate::faults) fn harm(
        &mut self,
        cluster: &Cluster,
        disk: DiskUuid,
        (file, damage): (&FileName, &Damage),
        tell: impl FnOnce(),
    ) -> Result<bool, String> {
        let (Some(machine), Some(surveyed)) = (self.machines.get(&disk), self.disks.by_uuid.get(&disk))
        else {
            return Ok(false);
        };
        let whole: RecordPlaces = surveyed
            .places
            .iter()
            .filter(|(name, _)| surveyed.shards.get(*name) == Some(&true))
            .map(|(name, place)| (*name, place.clone()))
            .collect();
        let device = machine.device.clone();
        let at = (machine.node.process.host().id(), device.path().to_owned());
        let weighed = quietly(weigh(machine.node.process.host(), &device, &whole, (file, damage)));
        let Some(harm) = weighed.flatten() else { return Ok(false) };
        // The store's answer counts only within the cost that the place of the damage explains.
        let is_explained = |name: &ShardName| {
            harm.torn.contains(name) || whole.get(name).is_some_and(|at| is_struck(at, file, damage))
        };
        if let Some(name) =
            harm.now.iter().find(|name| !is_explained(name) && !self.endangered.contains(&(disk, **name)))
        {
            let text = format!(
                "{damage:?} in {file} of disk {disk} would cost {name}, which lies at {:?}",
                whole.get(name)
            );
            cluster.findings.report(&cluster.world, Kind::Correctness, WRECKS, text);
        }
        self.damage(cluster, disk, &harm.now.union(&harm.later).copied().collect())?;
        tell();
        if !device.damage(file, damage.clone()) {
            return Ok(false);
        }
        if !harm.torn.is_empty() {
            cluster.findings.excuse(Excuse::TornEnd);
        }
        let mut unrepaired = lock(&cluster.damage);
        unrepaired.damaged.extend(harm.now.iter().map(|shard| (disk, *shard)));
        for shard in harm.later.difference(&harm.now) {
            if let Some(place) = whole.get(shard) {
                cluster.findings.excuse(Excuse::EndangeredShards);
                unrepaired.endangered.insert((disk, *shard), place.clone());
            }
        }
        if harm.forgets || !harm.later.is_empty() {
            unrepaired.logs.insert(at);
        }
        Ok(true)
    }
}

/// The effect of damage on the shards that are intact now (`whole`). `None` if the damage would have no effect.
async fn weigh(
    host: &Host,
    device: &DiskDevice,
    whole: &RecordPlaces,
    (file, damage): (&FileName, &Damage),
) -> Option<Harm> {
    // A stale read at the wrong moment has the same effect as zeros.
    let (lasting, is_stale) = match damage {
        Damage::StaleOnce { offset, bytes } => (Damage::Zero { offset: *offset, bytes: *bytes }, true),
        damage => (damage.clone(), false),
    };
    let copy = device.copy();
    if !copy.damage(file, lasting) {
        return None;
    }
    let (kvs, index) = (host.kvs(), index_of(device.path()));
    // Without its header, a segment counts as it was last used, even if it has been freed since.
    let mut harm = Harm { forgets: hits_header(file, damage), ..Harm::default() };
    let alone = || None::<ScratchKv>;
    harm.compare(&found(device.forensic(), alone()).await, &found(copy.forensic(), alone()).await);
    if let Some(durable) = kvs.durable(&index) {
        let before = found(device.durable(), Some(durable.scratch())).await;
        harm.compare(&before, &found(copy.durable(), Some(durable.scratch())).await);
    }
    let present = || kvs.forensic(&index).map_or_else(|| ScratchKv::new(INDEX_TABLES), |it| it.scratch());
    let still = match open_with(copy.forensic(), present()).await {
        Ok(store) => still_whole(&store, whole, file, damage).await,
        // No fault destroys the last superblock.
        Err(_) if !file.as_str().starts_with("seg-") => return None,
        Err(_) => BTreeSet::new(),
    };
    harm.now = whole.keys().filter(|name| !still.contains(*name)).copied().collect();
    if !harm.now.is_empty() {
        harm.torn = torn_off(&copy, &present(), whole, &harm.now, (file, damage));
    }
    harm.later.retain(|name| whole.contains_key(name));
    if is_stale {
        harm.torn.clear();
        let now = std::mem::take(&mut harm.now);
        harm.later.extend(now);
    }
    Some(harm)
}

/// The `lost` shards that the damage does not strike, and that are lost since the damaged log seems to end in a torn write.
fn torn_off(
    copy: &DiskDevice,
    index: &ScratchKv,
    whole: &RecordPlaces,
    lost: &BTreeSet<ShardName>,
    (file, damage): (&FileName, &Damage),
) -> BTreeSet<ShardName> {
    let is_forgotten = |name: &ShardName| {
        places(index, name.group, name.extent).is_ok_and(|known| known.iter().all(|(it, _)| it != name))
    };
    let header = Vec::from_iter(hits_header(file, damage).then(|| (file.clone(), 0)));
    let is_torn_off = |name: &&ShardName| {
        let place = &whole[*name];
        !is_struck(place, file, damage)
            && is_forgotten(name)
            && is_torn_end(copy, &header, [place].into_iter()) == Ok(true)
    };
    lost.iter().filter(is_torn_off).copied().collect()
}

/// Returns true if the damage hits this record, or the header of its segment.
fn is_struck(at: &RecordPlace, file: &FileName, damage: &Damage) -> bool {
    is_hit(at, file, damage) || at.file == *file && hits_header(file, damage)
}

/// Returns true if the damage hits the first page of a segment.
fn hits_header(file: &FileName, damage: &Damage) -> bool {
    let (start, bytes) = extent(damage);
    file.as_str().starts_with("seg-") && bytes > 0 && start < PAGE as u64
}

/// Returns true if the damage hits this record.
fn is_hit(at: &RecordPlace, file: &FileName, damage: &Damage) -> bool {
    let (start, bytes) = extent(damage);
    at.file == *file && at.offset < start.saturating_add(bytes) && start < at.offset + at.bytes
}

/// The offset and length of the damage in its file.
fn extent(damage: &Damage) -> (u64, u64) {
    match damage {
        Damage::Flip { offset, .. } => (*offset, 1),
        Damage::Zero { offset, bytes }
        | Damage::Unreadable { offset, bytes }
        | Damage::Misdirected { offset, bytes, .. }
        | Damage::StaleOnce { offset, bytes } => (*offset, *bytes),
    }
}

/// The shards that remain intact: those that are found and were not hit, and those that can still be read.
async fn still_whole<K: Kv>(
    evidence: &OfflineReader<ForensicDisk, K>,
    whole: &RecordPlaces,
    file: &FileName,
    damage: &Damage,
) -> BTreeSet<ShardName> {
    let mut still = BTreeSet::new();
    for (stat, place) in evidence.listed().await.unwrap_or_default() {
        let Some(before) = whole.get(&stat.name) else { continue };
        let is_same = *before == place && !is_hit(&place, file, damage);
        if is_same || matches!(evidence.check(stat.name, Priority::Scrub).await, Ok(Presence::Whole(_))) {
            still.insert(stat.name);
        }
    }
    still
}

impl Harm {
    fn compare(&mut self, before: &RecordPlaces, after: &RecordPlaces) {
        self.later.extend(before.keys().filter(|name| !after.contains_key(*name)));
        self.forgets |= after.keys().any(|name| !before.contains_key(name));
    }
}

/// All shards that are found, intact or not. Empty if the disk cannot be read.
async fn found<K: Kv>(disk: ForensicDisk, index: Option<K>) -> RecordPlaces {
    let listed = match index {
        Some(index) => match open_with(disk, index).await {
            Ok(evidence) => evidence.listed().await,
            Err(_) => return RecordPlaces::new(),
        },
        None => match open(disk).await {
            Ok(evidence) => evidence.listed().await,
            Err(_) => return RecordPlaces::new(),
        },
    };
    listed.unwrap_or_default().into_iter().map(|(stat, place)| (stat.name, place)).collect()
}

#[cfg(test)]
mod tests;
