//! Compares the text of the metrics with the machines and the disks themselves.

use std::collections::BTreeMap;

use monitor::metrics::Metrics;
use proto::{GroupId, StripeIndex, wire};

use crate::world::cluster::Cluster;
use crate::world::oracle::{self, Metadata};

/// The samples of a scrape, by their names with labels.
pub struct Scrape(BTreeMap<String, f64>);

impl Scrape {
    /// The metrics that a leader with this status serves.
    pub fn of(status: &wire::GetStatusReply) -> Self {
        let mut metrics = Metrics::default();
        metrics.add_cluster(status, &[]);
        let text = metrics.encode().unwrap_or_default();
        let samples = text.lines().filter_map(|line| line.strip_prefix("cadole_")?.rsplit_once(' '));
        Self(samples.filter_map(|(name, value)| Some((name.to_owned(), value.parse().ok()?))).collect())
    }

    /// Checks the sum of the samples whose names, without `cadole_`, begin with `series`.
    ///
    /// # Errors
    ///
    /// The difference.
    #[allow(clippy::cast_precision_loss, reason = "simulated clusters are small")]
    pub fn expect(&self, series: &str, truth: u64) -> Result<(), String> {
        let told: f64 =
            self.0.iter().filter(|(name, _)| name.starts_with(series)).map(|(_, value)| value).sum();
        if told == truth as f64 {
            Ok(())
        } else {
            Err(format!("the metric {series} is {told}, and the truth is {truth}"))
        }
    }

    /// Checks the metrics of a cluster in which nothing moves, and whose leader has noticed all failures.
    ///
    /// # Errors
    ///
    /// The first difference.
    pub fn check(&self, cluster: &Cluster, latest: &Metadata) -> Result<(), String> {
        let (map, totals) = (latest.machine.map(), latest.machine.totals());
        self.expect("objects", totals.objects)?;
        self.expect("object_bytes", totals.object_bytes)?;
        self.expect("disk_slots", map.groups().values().map(|group| group.slots.len() as u64).sum())?;
        for node in cluster.nodes() {
            self.expect(&format!("node_up{{node=\"{}\",", node.id), node.process.host().is_alive().into())?;
        }
        if cluster.plan.profile.local_groups > 0 {
            return Ok(());
        }
        let groups = tolerances(cluster, latest);
        let bytes = |disks| groups.values().filter(|(left, _)| *left == disks).map(|(_, bytes)| bytes).sum();
        self.expect("unreadable_bytes", bytes(None))?;
        (0..=cluster.plan.profile.m as usize).try_for_each(|disks| {
            self.expect(&format!("redundancy_bytes{{disks_tolerated=\"{disks}\"}}"), bytes(Some(disks)))
        })
    }
}

/// For each group with data: how many intact shards on running machines its worst stripe can spare, and its bytes of objects.
/// `None` stands for too few shards. This holds only for codes without local groups.
pub fn tolerances(cluster: &Cluster, latest: &Metadata) -> BTreeMap<GroupId, (Option<usize>, u64)> {
    let (mut disks, nodes) = (oracle::disks(cluster), cluster.nodes());
    disks
        .by_uuid
        .retain(|_, disk| nodes.iter().any(|node| node.id == disk.node && node.process.host().is_alive()));
    let mut groups = BTreeMap::new();
    for extent in latest.committed() {
        let k = latest.machine.map().profiles().get(&extent.group.profile).map_or(0, placement::Profile::k);
        let (left, bytes) = groups.entry(extent.group.id).or_insert((Some(usize::MAX), 0));
        for stripe in 0..latest.stripes(&extent) {
            *left = disks.intact(latest, &extent, StripeIndex(stripe)).len().checked_sub(k).min(*left);
        }
        // The old extent of a recoding is kept for backups, and no object has its bytes.
        if !latest.is_recoded(extent.group.id, extent.id) {
            *bytes += extent.length;
        }
    }
    groups
}
