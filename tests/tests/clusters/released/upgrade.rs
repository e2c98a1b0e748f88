//! Daemons of a released version are replaced by current ones, one after another, while clients work. Some tests then
//! downgrade the cluster and upgrade it again. After the last released daemon has gone, the upgrade can be
//! finalized, and released daemons are refused from then on. No operation fails, no data is lost, and the released
//! `clusterctl` works all the time. The released and the current gateway read each other's objects, before and after.
//! Whenever the metadata servers run different versions, a server of each version leads for a while.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use client::Cluster;
use launcher::Layout;
use os::Host;
use proto::MetaId;
use tests::released::Released;
use tests::{Load, TestCluster, eventually, program};

use super::HEALING;
use super::gateways::Gateways;
use super::leftovers::check_leftovers;
use super::objects::{check_objects, delete_all};
use super::status::{away, starting, wait_for_followers};

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_of_0_1_is_upgraded_under_load() {
    upgrade("0.1.0", Route::Direct).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_of_0_2_is_upgraded_under_load() {
    upgrade("0.2.0", Route::Direct).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_of_0_3_is_upgraded_under_load() {
    upgrade("0.3.0", Route::Direct).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: it restarts daemons thirty times"]
async fn the_cluster_of_0_1_is_upgraded_and_taken_back() {
    upgrade("0.1.0", Route::WithDowngrade).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: it restarts daemons thirty times"]
async fn the_cluster_of_0_2_is_upgraded_and_taken_back() {
    upgrade("0.2.0", Route::WithDowngrade).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: it restarts daemons thirty times"]
async fn the_cluster_of_0_3_is_upgraded_and_taken_back() {
    upgrade("0.3.0", Route::WithDowngrade).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_of_0_4_is_upgraded_and_taken_back() {
    upgrade("0.4.0", Route::WithDowngrade).await;
}

#[derive(PartialEq)]
enum Route {
    Direct,
    WithDowngrade,
}

async fn upgrade(release: &str, route: Route) {
    let Some(version) = Released::find(release) else { return };
    let cluster = version.cluster().await;
    let programs = version.programs(cluster.path());
    let released = programs.join("cadoled");
    let today = program::path("cadoled");
    cluster.metas_and_nodes().iter().for_each(|name| cluster.spawn_as(name, &released));
    cluster.found().await;
    let operator = cluster.operator().await;
    cluster.wait_for(&operator, HEALING, "all disks serve", starting).await;
    super::limits::check_refusal(&cluster, &version).await;
    let s3 = match version.s3_versions() {
        Some(list) => Some((Gateways::start(&cluster, &released).await, list)),
        None => None,
    };
    let use_gateways = || {
        if let Some((gateways, list)) = &s3 {
            gateways.compare(list);
            gateways.exchange();
        }
    };
    use_gateways();

    let load = Load::mixed(&cluster, 3, Duration::ZERO).await;
    let rolling = Rolling { operator, load, clusterctl: programs.join("clusterctl"), cluster };
    let metas = [["meta-1"], ["meta-2"], ["meta-3"]];
    let nodes = [["node-1"], ["node-2"], ["node-3"], ["node-4"], ["node-5"], ["node-6"]];
    // A metadata server and a node may stop at the same time, which makes the test faster.
    let pairs = [["meta-3", "node-6"], ["meta-2", "node-5"], ["meta-1", "node-4"]];
    let finalize = || rolling.cluster.run("upgrade finalize --yes");
    if route == Route::WithDowngrade {
        rolling.replace(&metas, &today).await;
        rolling.replace(&nodes, &today).await;
        rolling.replace(&pairs, &released).await;
        // The leader runs the released version now, and some nodes the current one.
        assert_ne!(finalize().code, Some(0), "an old leader has finalized the upgrade");
        rolling.replace(&nodes[..3], &released).await;
        check_leftovers(&rolling.cluster, &rolling.operator, &version).await;
    }
    rolling.replace(&pairs, &today).await;
    rolling.replace(&nodes[..2], &today).await;
    finalize().failed_with(&[&format!("node/3 runs cadole {release}: upgrade it")]);
    rolling.replace(&nodes[2..3], &today).await;
    finalize().ok();
    rolling.refuses(&released).await;

    let Rolling { cluster, operator, load, .. } = rolling;
    let ledger = load.finish(&format!("upgraded from {release}")).await;
    use_gateways();
    if let Some((gateways, _)) = &s3 {
        gateways.refuse_bound_keys(&cluster);
        gateways.follow_advice_to_upgrade(&cluster).await;
    }
    let bucket = cluster.bucket().await;
    ledger.check(&bucket, "after the upgrade").await;
    delete_all(&bucket, &ledger).await;
    check_objects(&operator, &version.objects(), version.name()).await;
    check_leftovers(&cluster, &operator, &version).await;
}

/// The id of the daemon with this name, if it is a metadata server.
fn meta_id(name: &str) -> Option<MetaId> {
    name.strip_prefix("meta-")?.parse().ok().map(MetaId)
}

/// A cluster whose daemons are replaced while clients work.
struct Rolling {
    cluster: TestCluster,
    operator: Cluster<Host>,
    load: Load,
    /// The released `clusterctl`.
    clusterctl: PathBuf,
}

impl Rolling {
    /// For each step, waits until its daemons may stop, stops them, and starts `cadoled` in their place.
    async fn replace<const N: usize>(&self, steps: &[[&str; N]], cadoled: &Path) {
        let Self { cluster, operator, load, .. } = self;
        for (step, names) in steps.iter().enumerate() {
            cluster.wait_for(operator, HEALING, "nothing is away", away).await;
            for name in names {
                self.wait_until_it_may_stop(name).await;
            }
            for name in names {
                let status = cluster.stop(name).expect("it ran");
                assert!(status.success(), "{name} ended with {status}:\n{}", cluster.log_of(name));
                cluster.spawn_as(name, cadoled);
            }
            load.go_on(20, &format!("{names:?} run {}", cadoled.display())).await;
            self.use_released_tool(names[0]);
            // A metadata server of a later step still runs the other version.
            let later = steps[step + 1..].iter().flatten().find_map(|name| meta_id(name));
            if let (Some(replaced), Some(later)) = (names.iter().find_map(|name| meta_id(name)), later) {
                self.lead(replaced).await;
                self.lead(later).await;
            }
        }
    }

    /// Makes a metadata server the leader, and waits until clients have worked under it and the others have its entries.
    async fn lead(&self, id: MetaId) {
        let Self { cluster, operator, load, .. } = self;
        cluster.wait_for(operator, HEALING, "nothing is away", away).await;
        let leads = format!("meta-{id} leads");
        eventually(&leads, async || operator.admin().transfer_leader(id).await.ok()).await;
        load.go_on(20, &leads).await;
        wait_for_followers(cluster, operator).await;
    }

    /// Asks `can-stop` first, as operators do. Older leaders do not know this request.
    async fn wait_until_it_may_stop(&self, name: &str) {
        let start = Instant::now();
        let (role, id) = name.split_once('-').expect("a daemon's name");
        loop {
            let said = program::run(self.cluster.clusterctl().args(["--json", "can-stop", role, id]));
            if said.code == Some(0) || said.out.contains("version that cannot tell") {
                return;
            }
            assert_eq!(said.code, Some(5), "{}{}", said.out, said.err);
            assert!(start.elapsed() < HEALING, "{name} may not stop: {}", said.out);
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Checks that every daemon is ready, and that daemons of the released version are refused.
    async fn refuses(&self, released: &Path) {
        let Self { cluster, operator, load, .. } = self;
        let upgrade = cluster.json("upgrade status");
        assert_eq!(upgrade["finalized"], true, "{upgrade:#}");
        let listed = upgrade["daemons"].as_array().expect("a list");
        assert_eq!(listed.len(), cluster.metas_and_nodes().len(), "{upgrade:#}");
        assert!(listed.iter().all(|daemon| daemon["ready"] == true), "{upgrade:#}");
        // Each release has its own words for a refused greeting.
        let of_nodes = ["upgrade the older one", "upgrade this one", "upgrade the peer"];
        for (name, refusals) in [("meta-1", &["upgrade this server"][..]), ("node-1", &of_nodes)] {
            self.wait_until_it_may_stop(name).await;
            cluster.stop(name);
            let before = cluster.log_of(name).len();
            cluster.spawn_as(name, released);
            let start = Instant::now();
            while !refusals.iter().any(|refusal| cluster.log_of(name)[before..].contains(refusal)) {
                assert!(
                    start.elapsed() < HEALING,
                    "{name} was not refused: {}",
                    &cluster.log_of(name)[before..]
                );
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            load.go_on(20, &format!("{name} was refused")).await;
            cluster.stop(name);
            cluster.spawn(name);
            cluster.wait_for(operator, HEALING, &format!("{name} is back"), away).await;
        }
    }

    /// Stores an object and reads it back.
    fn use_released_tool(&self, text: &str) {
        let clusterctl = |arguments: &[&str]| {
            let mut command = Command::new(&self.clusterctl);
            command.arg("--config").arg(Layout::clusterctl_config(self.cluster.path()));
            program::run(command.args(arguments)).ok().out
        };
        let file = self.cluster.path().join("text");
        std::fs::write(&file, text).expect("written");
        clusterctl(&["object", "put", file.to_str().expect("UTF-8"), "files/tool"]);
        assert_eq!(clusterctl(&["object", "get", "files/tool", "-"]), text);
        clusterctl(&["object", "rm", "files/tool"]);
    }
}
