//! Every acknowledged object can be read byte for byte after the cluster has repaired itself, and after all
//! failures that the receipts tolerate.

use std::sync::Arc;
use std::time::Duration;

use client::{Bucket, Cluster as Client, GetError, GetOptions, ObjectInfo};
use placement::Tolerance;
use proto::limits::INLINE_BYTES_MAX;
use simhost::{Death, DiskDevice, Host, SimEnv, Stream};

use crate::faults;
use crate::history::{Key, ObjectRead, Op, Outcome};
use crate::load::stock::{self, AUDITOR};
use crate::load::verify::{Reading, check_info};
use crate::world::active_fault::DiskAt;
use crate::world::cluster::{BUCKET, Cluster, TENANT};
use crate::world::excuse::Excuse;
use crate::world::oracle;
use crate::world::process::lock;
use crate::world::verdict::{AVAILABILITY, Checked, DURABILITY, Kind, require};

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = DURABILITY;

/// Sizes of the objects that are put at the end: empty, in the metadata record, replicated, and erasure-coded.
const SIZES: [u64; 4] = [0, 1_000, 6_000, 300_000];
/// The time that clients need to notice that a machine is down.
const NOTICE: Duration = Duration::from_secs(5);

/// A separate client on its own machine, which has no faults.
struct Auditor {
    host: Host,
    bucket: Bucket<SimEnv>,
}

impl Auditor {
    async fn start(cluster: &Cluster) -> Result<Self, String> {
        let text = |error: &dyn std::fmt::Display| error.to_string();
        let identity = format!("tenant/{TENANT}").parse().map_err(|error| text(&error))?;
        let host = cluster.world.add_host("auditor", identity);
        let mut options = client::Options::new(cluster.meta_addresses());
        options.timeout = Duration::from_secs(30);
        let connected = Client::connect(host.boot(), options).await.map_err(|error| text(&error))?;
        let tenant = connected.tenant(TENANT.parse().map_err(|error| text(&error))?);
        Ok(Self { bucket: tenant.bucket(BUCKET.parse().map_err(|error| text(&error))?), host })
    }

    /// Puts an object.
    async fn put(&self, cluster: &Cluster, key: &Key, size: u64) -> Checked {
        let receipt = stock::put(cluster, &self.bucket, key, size).await;
        let receipt = receipt.map_err(|error| format!("{key}: put of {size} bytes: {error}"))?;
        // Objects in the metadata record are lost with half of the voters.
        let most = u32::try_from(faults::voters(cluster).len().saturating_sub(1) / 2).unwrap_or(0);
        require!(
            size > INLINE_BYTES_MAX as u64 || receipt.tolerates.nodes == most,
            "{key}: {most} metadata servers may be lost, its receipt says {receipt}"
        );
        Ok(())
    }

    /// Gets an object and compares all bytes. The linearizability checker handles absent objects.
    async fn get(&self, cluster: &Cluster, key: &Key) -> Result<(), String> {
        let op = Op::Get { range: None };
        let index = lock(&cluster.ledger).begin(AUDITOR, key.clone(), op, cluster.world.now());
        let read = self.read(cluster, key).await;
        let (outcome, result) = match read {
            Ok(found) => (Outcome::Read(found), Ok(())),
            Err(text) => (Outcome::Failed, Err(format!("{key}: {text}"))),
        };
        lock(&cluster.ledger).end(index, outcome, cluster.world.now());
        result
    }

    async fn read(&self, cluster: &Cluster, key: &Key) -> Result<Option<ObjectRead>, String> {
        let mut stream = match self.bucket.get(&key.name, GetOptions::default()).await {
            Ok(stream) => stream,
            Err(GetError::NoSuchObject(_)) => return Ok(None),
            Err(error) => return Err(error.to_string()),
        };
        let info: ObjectInfo = stream.info().clone();
        // No loss of shards excuses a wrong answer.
        let wrong =
            |text: &String| cluster.findings.report(&cluster.world, Kind::Correctness, "integrity", text);
        let value = check_info(&lock(&cluster.ledger), key, &info).inspect_err(wrong)?;
        let mut reading = Reading::new(key, value, info.size, 0..info.size);
        while let Some(bytes) = stream.next().await.map_err(|error| format!("{value}: {error}"))? {
            reading.take(&lock(&cluster.ledger), &bytes).inspect_err(wrong)?;
        }
        reading.end().inspect_err(wrong)?;
        Ok(Some(ObjectRead { value: Some(value), version: info.version, size: info.size }))
    }

    fn end(self) {
        self.host.kill(Death::Process);
    }
}

/// The cluster completes new operations with objects of every kind.
pub(super) async fn new_operations(cluster: &Arc<Cluster>) {
    let auditor = match Auditor::start(cluster).await {
        Ok(auditor) => auditor,
        Err(error) => return cluster.findings.report(&cluster.world, Kind::Liveness, AVAILABILITY, error),
    };
    for (number, size) in SIZES.into_iter().enumerate() {
        let Ok(name) = format!("audit/{number}").parse() else { continue };
        let key = Key { bucket: crate::load::BUCKET, name };
        if let Err(error) = auditor.put(cluster, &key, size).await {
            cluster.findings.report_error(&cluster.world, AVAILABILITY, &*error);
        }
    }
    auditor.end();
}

/// Every key can be read.
pub(super) async fn read_all(cluster: &Arc<Cluster>, when: &str) {
    let auditor = match Auditor::start(cluster).await {
        Ok(auditor) => auditor,
        Err(error) => {
            let text = format!("{when}: {error}");
            return cluster.findings.report(&cluster.world, Kind::Liveness, AVAILABILITY, text);
        }
    };
    let keys = lock(&cluster.ledger).keys();
    for key in keys {
        if let Err(error) = auditor.get(cluster, &key).await {
            if cluster.plan.beyond && !is_decodable(cluster, &key) {
                cluster.findings.excuse(Excuse::TooFewShards);
                continue;
            }
            let text = format!("{when}: {error}");
            cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
            break;
        }
    }
    auditor.end();
}

/// Returns true if enough shards exist to decode each stripe of the key's object.
fn is_decodable(cluster: &Cluster, key: &Key) -> bool {
    let Some(latest) = oracle::latest(cluster) else { return false };
    let disks = oracle::disks(cluster);
    let mut of_key = latest.committed();
    of_key.retain(|extent| extent.row.key[..] == key.name.as_bytes()[..]);
    of_key.iter().all(|extent| latest.is_decodable(&disks, extent))
}

/// Stops as many machines or disks as the promise allows, and reads everything again.
pub(super) async fn tolerate(cluster: &Arc<Cluster>) {
    if cluster.plan.beyond || !cluster.findings.is_empty() {
        return;
    }
    let Some(latest) = oracle::latest(cluster) else { return };
    let least = promised_to_all(&latest);
    let stream = cluster.world.stream("withstand");
    let nodes: Vec<_> = cluster.nodes().into_iter().filter(|node| node.process.is_wanted()).collect();
    let mut racks: Vec<u32> = nodes.iter().map(|node| node.rack).collect();
    racks.sort_unstable();
    racks.dedup();
    if least.racks > 0 && least.racks < u32::MAX {
        stream.shuffle(&mut racks);
        let gone = &racks[..racks.len().min(usize::try_from(least.racks).unwrap_or(1))];
        let off: Vec<_> = nodes.iter().filter(|node| gone.contains(&node.rack)).collect();
        off.iter().for_each(|node| {
            node.process.want(false);
            node.process.kill(Death::Power, Duration::ZERO);
        });
        cluster.world.sleep(NOTICE).await;
        read_all(cluster, &format!("without racks {gone:?}")).await;
        cluster.world.probe("everything was read without a rack");
        off.iter().for_each(|node| node.process.want(true));
        cluster.world.sleep(NOTICE).await;
    }
    if let Some(sites) = cluster.plan.sites.filter(|_| (1..u32::MAX).contains(&least.sites)) {
        let site = sites.of_rack(racks[stream.index(racks.len())]);
        read_without_site(cluster, site, least.further_disks, aim(cluster, &latest, &stream)).await;
    }
    if least.disks > 0 && least.disks < u32::MAX {
        let mut disks: Vec<_> =
            nodes.iter().flat_map(|node| node.process.host().disks().into_values()).collect();
        stream.shuffle(&mut disks);
        let aimed = aim(cluster, &latest, &stream);
        disks.sort_by_key(|disk| !aimed.iter().any(|other| other.is(disk)));
        disks.truncate(usize::try_from(least.disks).unwrap_or(1));
        disks.iter().for_each(|disk| disk.set_gone(true));
        read_all(cluster, "without as many disks as may be lost").await;
        cluster.world.probe("everything was read without as many disks as may be lost");
        disks.iter().for_each(|disk| disk.set_gone(false));
    }
}

/// Reads everything without the storage nodes of a site, and without further disks among `aimed`.
async fn read_without_site(
    cluster: &Arc<Cluster>,
    site: u32,
    further_disks: u32,
    mut aimed: Vec<DiskDevice>,
) {
    let mut dark = cluster.nodes();
    dark.retain(|node| node.process.is_wanted() && cluster.plan.site_of(node.rack) == site);
    let dark_disks = Vec::from_iter(dark.iter().flat_map(|node| node.process.host().disks().into_values()));
    aimed.retain(|disk| !dark_disks.iter().any(|other| other.is(disk)));
    aimed.truncate(further_disks as usize);

    for node in &dark {
        node.process.want(false);
        node.process.kill(Death::Power, Duration::ZERO);
    }
    aimed.iter().for_each(|disk| disk.set_gone(true));
    cluster.world.sleep(NOTICE).await;
    read_all(cluster, &format!("without site {site} and {} further disks", aimed.len())).await;
    aimed.iter().for_each(|disk| disk.set_gone(false));
    dark.iter().for_each(|node| node.process.want(true));
    cluster.world.sleep(NOTICE).await;
}

/// The extents that [`read_all`] reads, without the replicated ones.
pub(super) fn coded_extents(cluster: &Cluster, latest: &oracle::Metadata) -> Vec<oracle::Committed> {
    let keys = lock(&cluster.ledger).keys();
    let mut extents = latest.committed();
    extents.retain(|extent| extent.length > cluster.plan.profile.small_bytes_max.into());
    extents.retain(|extent| keys.iter().any(|key| extent.row.key == key.name.as_bytes()));
    extents
}

/// The disks of one extent's complete slots. An extent with a moving slot is preferred, so that its source has to be read.
fn aim(cluster: &Cluster, latest: &oracle::Metadata, stream: &Stream) -> Vec<DiskDevice> {
    let mut extents = coded_extents(cluster, latest);
    stream.shuffle(&mut extents);
    extents.sort_by_key(|extent| extent.group.slots.iter().all(|slot| slot.source().is_none()));
    let slots = extents.first().into_iter().flat_map(|extent| &extent.group.slots);
    let complete = slots.filter(|slot| slot.source().is_none());
    complete.filter_map(|slot| DiskAt::of(cluster, latest, slot.disk)?.device()).collect()
}

/// The failures that all extents tolerate, computed from the places of their shards.
fn promised_to_all(latest: &oracle::Metadata) -> Tolerance {
    let map = latest.machine.map();
    latest.committed().iter().fold(Tolerance::UNLIMITED, |least, extent| {
        let Some(profile) = map.profiles().get(&extent.group.profile) else { return least };
        least.min_of(placement::tolerance(map, profile, &extent.group.slots, extent.missing))
    })
}
