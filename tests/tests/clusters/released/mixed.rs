//! One Raft group has a metadata server of each release, and a current one.

use std::path::{Path, PathBuf};
use std::time::Duration;

use client::Cluster;
use os::Host;
use proto::MetaId;
use tests::released::Released;
use tests::{Ledger, TestCluster, eventually, program};

use super::HEALING;
use super::objects::{check_objects, delete_all};
use super::status::{starting, wait_for_followers};

/// The versions of the first metadata servers.
const RELEASES: [&str; 4] = ["0.1.0", "0.2.0", "0.3.0", "0.4.0"];
/// The metadata server that runs the current version.
const CURRENT: u64 = RELEASES.len() as u64 + 1;
/// The cluster of the first release has this number of metadata servers. The test adds the others.
const FOUNDERS: u64 = 3;
// The test stops two servers, and the others must be a bare majority.
const _: () = assert!(CURRENT - 2 == CURRENT / 2 + 1);
/// A server takes a snapshot after this number of entries.
const SNAPSHOT_ENTRIES: u64 = 50;
/// A server purges its log when its snapshot has 256 more entries. This number of puts makes it do so.
const PUTS: u64 = 256 + 2 * SNAPSHOT_ENTRIES;
/// From 0.4.0 on, a server takes a snapshot in one second, and purges its log in the next. The puts can be faster than that, and
/// no status shows a purge. So the test pauses, and pauses longer if the receiver could still catch up from the log.
const PURGE_PAUSES_S: [u64; 3] = [2, 8, 30];
/// The puts of one round overwrite this number of keys.
const KEYS: u64 = 20;

/// The current server exchanges votes, entries and snapshots with each release, in both directions. While two of the five
/// servers are down, each election and each commit needs all three others. The stopped release changes from round to round, so
/// the current server needs each release at some time.
#[tokio::test(flavor = "multi_thread")]
async fn servers_of_all_releases_share_the_cluster_of_0_1() {
    let versions: Option<Vec<Released>> = RELEASES.into_iter().map(Released::find).collect();
    let Some(versions) = versions else { return };
    let mut mixed = Mixed::start(&versions).await;
    for released in 1..CURRENT {
        let absent = released % (CURRENT - 1) + 1;
        mixed.send_snapshot(released, CURRENT, absent).await;
        mixed.send_snapshot(CURRENT, released, absent).await;
    }
    mixed.fill_runs().await;
    let bucket = mixed.cluster.bucket().await;
    for id in 1..=CURRENT {
        mixed.lead(id).await;
        mixed.ledger.check(&bucket, &format!("meta-{id} leads")).await;
    }
    delete_all(&bucket, &mixed.ledger).await;
    check_objects(&mixed.operator, &versions[0].objects(), "all releases").await;
}

/// The `cadoled` of the metadata server with this id.
fn program_of(programs: &[PathBuf], id: u64) -> &Path {
    &programs[usize::try_from(id - 1).expect("an index")]
}

struct Mixed {
    cluster: TestCluster,
    operator: Cluster<Host>,
    /// The `cadoled` of each version, in the order of the metadata servers.
    programs: Vec<PathBuf>,
    ledger: Ledger,
}

impl Mixed {
    /// Opens the cluster of the first version. Its storage nodes run all versions, too.
    async fn start(versions: &[Released]) -> Self {
        let cluster = versions[0].cluster().await;
        let released = versions.iter().map(|version| version.programs(cluster.path()).join("cadoled"));
        let programs: Vec<PathBuf> = released.chain([program::path("cadoled")]).collect();
        for (name, program) in cluster.names("metas").iter().zip(&programs) {
            cluster.set(
                name,
                &format!("[meta]\nsnapshot_every_entries = {SNAPSHOT_ENTRIES}\nlog_entries_kept = 0"),
            );
            cluster.spawn_as(name, program);
        }
        for (name, program) in cluster.names("nodes").iter().zip(programs.iter().cycle()) {
            cluster.spawn_as(name, program);
        }
        let mut added = Vec::new();
        for id in FOUNDERS + 1..=CURRENT {
            added.push((id, cluster.add_meta(id)));
            cluster.spawn_as(&format!("meta-{id}"), program_of(&programs, id));
        }
        cluster.found().await;
        let operator = cluster.operator().await;
        cluster.wait_for(&operator, HEALING, "all disks serve", starting).await;
        for (id, address) in added {
            cluster.run(&format!("meta add {id}={address}")).ok();
        }
        Self { cluster, operator, programs, ledger: Ledger::default() }
    }

    /// Makes `receiver` install a snapshot of `sender`, while the server `absent` is down.
    async fn send_snapshot(&mut self, sender: u64, receiver: u64, absent: u64) {
        let name = format!("meta-{receiver}");
        let installed = |cluster: &TestCluster| cluster.log_of(&name).matches("snapshot installed").count();
        for pause_s in PURGE_PAUSES_S {
            self.lead(receiver).await;
            self.cluster.kill(&format!("meta-{absent}"));
            self.cluster.kill(&name);
            self.lead(sender).await;
            let before = installed(&self.cluster);
            self.fill_log(&format!("mixed/{sender}-{receiver}")).await;
            tokio::time::sleep(Duration::from_secs(pause_s)).await;
            for id in [receiver, absent] {
                self.cluster.spawn_as(&format!("meta-{id}"), program_of(&self.programs, id));
            }
            wait_for_followers(&self.cluster, &self.operator).await;
            if installed(&self.cluster) > before {
                return;
            }
        }
        panic!("{name} has always caught up from the log: meta-{sender} does not purge it");
    }

    async fn fill_log(&self, prefix: &str) {
        let bucket = self.cluster.bucket().await;
        for number in 0..PUTS {
            // Only the last objects are large enough to have shards.
            self.ledger.put(&bucket, &format!("{prefix}/{}", number % KEYS), 12 * number).await;
        }
    }

    /// A current node misses an extent of several stripes, and reconstructs it from older nodes, which know no runs.
    async fn fill_runs(&mut self) {
        let name = format!("node-{CURRENT}");
        self.cluster.kill(&name);
        let receipt = self.ledger.put(&self.cluster.bucket().await, "mixed/runs", 13 << 20).await;
        assert!(receipt.slots_missing > 0, "{receipt}");
        self.cluster.spawn(&name);
        self.cluster.wait_whole(&self.operator, HEALING).await;
    }

    async fn lead(&self, id: u64) {
        let transfer = async || self.operator.admin().transfer_leader(MetaId(id)).await.ok();
        eventually(&format!("meta-{id} leads"), transfer).await;
    }
}
