//! Data of released versions remains readable, and released daemons work together with current ones.

mod gateways;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use aws_lc_rs::digest::{SHA256, digest};
use cadoled::dev::Layout;
use client::{Bucket, Cluster, GetError, ListOptions};
use os::Host;
use proto::{Level, MetaId, wire};
use tests::released::{Released, ReleasedObject};
use tests::{Content, Ledger, Load, TestCluster, eventually, get, key, program, put};

use crate::dev::Dev;
use gateways::Gateways;

/// Longest time until the shards of a slot are repaired.
const HEALING: Duration = Duration::from_secs(120);

/// `cadoled dev` opens a cluster that a released version wrote. The daemons repair the slot with a missing shard, and all objects
/// are unchanged. The cluster goes to the newest level in one step, and has the features of all levels after a restart.
#[tokio::test(flavor = "multi_thread")]
async fn released_clusters_open() {
    for version in Released::versions() {
        let cluster = version.cluster().await;
        let dev = Dev::start(&cluster).await;
        let operator = cluster.operator().await;
        cluster.wait_whole(&operator, HEALING).await;
        let mut objects = version.objects();
        check_objects(&operator, &objects, &version.name()).await;
        if let Some(list) = version.s3_versions() {
            Gateways::of_dev(&cluster).compare(&list);
        } else {
            let said = dev.said();
            assert!(
                said.contains("S3 needs level 2") && said.contains("clusterctl upgrade finalize"),
                "{said}"
            );
            assert!(!cluster.path().join("s3-1").exists(), "a gateway has files");
        }

        let (bucket, mut ledger) = (cluster.bucket().await, Ledger::new());
        for size in [0, 100, 5_000, 300_000, 5_000_000] {
            let (name, content) = (format!("new/{size}"), Content::new(size, size));
            let receipt = put(&bucket, &name, content).await.expect("a new object");
            assert_eq!((receipt.slots_missing, receipt.below_policy), (0, false), "{name}: {receipt}");
            ledger.acknowledge(&name, content);
        }
        let finalize = async || operator.admin().finalize_upgrade().await.ok();
        assert_eq!(eventually("the upgrade is finalized", finalize).await, Level::NEWEST);
        drop(dev);

        let _dev = Dev::start(&cluster).await;
        let gateways = Gateways::of_dev(&cluster);
        version.s3_versions().inspect(|list| gateways.compare(list));
        gateways.exchange();
        delete_all(&bucket, &ledger).await;
        cluster.run("undelete files/new/ --yes").ok();
        ledger.check(&bucket, "after a restart and an undelete").await;
        delete_all(&bucket, &ledger).await;
        for object in version.deleted() {
            let ReleasedObject { tenant, bucket, key, .. } = &object;
            cluster.run(&format!("--tenant {tenant} undelete {bucket}/{key} --yes")).ok();
            objects.push(object);
        }
        check_objects(&operator, &objects, &version.name()).await;
        assert!(cluster.run("health").out.contains("FULL_DISKS_UNDECIDED"), "operators are asked to choose");
        // Backups came with S3.
        if version.s3_versions().is_some() {
            restore_released_backup(&cluster, &version);
        }
    }
}

/// A backup that the released `clusterctl` makes at the newest level can be restored.
fn restore_released_backup(cluster: &TestCluster, version: &Released) {
    let mut released = Command::new(version.programs(cluster.path()).join("clusterctl"));
    std::fs::create_dir(cluster.path().join("later")).expect("made");
    cluster.run("meta backup-key later.key").ok();
    released.args("--config clusterctl.toml meta backup later --key-file later.key".split(' '));
    program::run(released.current_dir(cluster.path())).ok();
    cluster.run("meta drill later --key-file later.key --scratch .").ok();
}

async fn delete_all(bucket: &Bucket<Host>, ledger: &Ledger) {
    for (name, _) in ledger.acknowledged() {
        assert!(bucket.delete(&key(name), client::Precondition::None).await.expect("deleted"), "{name}");
    }
}

/// Each bucket contains exactly the expected objects, with their bytes and metadata.
async fn check_objects(cluster: &Cluster<Host>, objects: &[ReleasedObject], version: &str) {
    let buckets: BTreeSet<(&str, &str)> =
        objects.iter().map(|object| (object.tenant.as_str(), object.bucket.as_str())).collect();
    for (tenant, name) in buckets {
        let bucket = cluster.tenant(tenant.parse().expect("a name")).bucket(name.parse().expect("a name"));
        let stored = objects.iter().filter(|object| object.tenant == tenant && object.bucket == name);
        let stored: Vec<&ReleasedObject> = stored.collect();
        let keys: BTreeSet<String> = stored.iter().map(|object| object.key.clone()).collect();
        assert_eq!(keys_of(&bucket).await, keys, "{version}: {tenant}/{name}");
        for object in stored {
            check_object(&bucket, object).await;
        }
    }
    eprintln!("{version}: {} objects are as they were stored", objects.len());
}

async fn keys_of(bucket: &Bucket<Host>) -> BTreeSet<String> {
    let (mut listing, mut keys) = (bucket.list(ListOptions::default()), BTreeSet::new());
    while let Some(page) = listing.next_page().await.expect("a page") {
        keys.extend(page.objects.into_iter().map(|object| object.key.to_string()));
    }
    keys
}

async fn check_object(bucket: &Bucket<Host>, object: &ReleasedObject) {
    let ReleasedObject { sha256, size, key: name, .. } = object;
    let bytes = get(bucket, name).await.unwrap_or_else(|error: GetError| panic!("{name}: {error}"));
    assert_eq!((bytes.len(), hex(digest(&SHA256, &bytes).as_ref())), (*size, sha256.clone()), "{name}");
    let info = bucket.head(&key(name)).await.expect(name);
    assert_eq!(info.size, *size as u64, "{name}");
    let is_plain = bucket.name().as_str() != "files"
        || name.starts_with("many/")
        || ["overwritten", "while-node-3-was-down"].contains(&name.as_str());
    let expected = if is_plain { ("", None) } else { ("application/x-test", Some(sha256)) };
    assert_eq!((info.content_type.as_str(), info.user_metadata.get("sha256")), expected, "{name}");
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Daemons of a released version are replaced by current ones, one after another, while clients work. A cluster of the
/// last release is then downgraded and upgraded again. After the last released daemon has gone, the upgrade can be
/// finalized, and released daemons are refused from then on. No operation fails, no data is lost, and the released
/// `clusterctl` works all the time. The released and the current gateway read each other's objects, before and after.
/// Whenever the metadata servers run different versions, a server of each version leads for a while.
#[tokio::test(flavor = "multi_thread")]
async fn clusters_are_upgraded_under_load_and_taken_back() {
    let last = Level::from_wire(Level::NEWEST.number() - 1).release();
    for version in Released::versions() {
        upgrade(&version, |release| Some(release) == last).await;
    }
}

/// The same, with a downgrade to each released version.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: it restarts daemons thirty times for each released version"]
async fn clusters_are_taken_back_to_every_release() {
    for version in Released::versions() {
        upgrade(&version, |_| true).await;
    }
}

/// Upgrades the cluster of `version`. `is_taken_back` gets the number of the release, such as `0.1.0`.
async fn upgrade(version: &Released, is_taken_back: impl Fn(&str) -> bool) {
    let cluster = version.cluster().await;
    let programs = version.programs(cluster.path());
    let (released, today) = (programs.join("cadoled"), program::path("cadoled"));
    let said = program::run(Command::new(&released).arg("--version")).ok().out;
    let release = said.split_whitespace().last().expect("a version");
    daemons(&cluster).iter().for_each(|name| cluster.spawn_as(name, &released));
    cluster.found().await;
    let operator = cluster.operator().await;
    // The stored map has all disks as up, also before their nodes have opened them.
    let starting = |status: &wire::GetStatusReply| {
        let is_unheard = status.nodes.iter().any(|node| node.heard_ms_ago.is_none());
        is_unheard.then(|| "heartbeats".to_owned()).or_else(|| away(status))
    };
    cluster.wait_for(&operator, HEALING, "all disks serve", starting).await;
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

    let load = Load::start(&cluster, 3).await;
    let rolling = Rolling { operator, load, clusterctl: programs.join("clusterctl"), cluster };
    let metas = [["meta-1"], ["meta-2"], ["meta-3"]];
    let nodes = [["node-1"], ["node-2"], ["node-3"], ["node-4"], ["node-5"], ["node-6"]];
    // A metadata server and a node may stop at the same time, which makes the test faster.
    let pairs = [["meta-3", "node-6"], ["meta-2", "node-5"], ["meta-1", "node-4"]];
    let finalize = || rolling.cluster.run("upgrade finalize --yes");
    if is_taken_back(release) {
        rolling.replace(&metas, &today).await;
        rolling.replace(&nodes, &today).await;
        rolling.replace(&pairs, &released).await;
        // The leader runs the released version now, and some nodes the current one.
        assert_ne!(finalize().code, Some(0), "an old leader has finalized the upgrade");
        rolling.replace(&nodes[..3], &released).await;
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
    let bucket = cluster.bucket().await;
    ledger.check(&bucket, "after the upgrade").await;
    delete_all(&bucket, &ledger).await;
    check_objects(&operator, &version.objects(), &version.name()).await;
}

/// The metadata servers and the storage nodes.
fn daemons(cluster: &TestCluster) -> Vec<String> {
    [cluster.names("metas"), cluster.names("nodes")].concat()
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
        let index = operator.admin().status().await.expect("a status").applied_index;
        let behind = |status: &wire::GetStatusReply| {
            let member = status.members.iter().find(|member| member.matched_index < index);
            member.map(|member| format!("entry {index} is missing on {member:?}"))
        };
        cluster.wait_for(operator, HEALING, "all metadata servers follow", behind).await;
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
        let upgrade = program::run(cluster.clusterctl().args(["--json", "upgrade", "status"])).ok().json();
        assert_eq!(upgrade["finalized"], true, "{upgrade:#}");
        let listed = upgrade["daemons"].as_array().expect("a list");
        assert_eq!(listed.len(), daemons(cluster).len(), "{upgrade:#}");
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

/// Returns the reason why no other daemon can be stopped yet.
fn away(status: &wire::GetStatusReply) -> Option<String> {
    let up = i32::from(wire::Health::Up);
    let nodes = status.nodes.iter().filter_map(|node| node.node.as_ref());
    let disks = status.disks.iter().filter_map(|disk| disk.disk.as_ref());
    let metas = status.members.iter().filter(|member| {
        let silent = member.answered_ms_ago.is_none_or(|ms| ms > 2_000);
        !member.is_leader && (silent || member.matched_index + 200 < status.applied_index)
    });
    let counts = [
        ("nodes not up", nodes.filter(|node| node.health != up).count() as u64),
        ("disks not up", disks.filter(|disk| disk.health != up).count() as u64),
        ("metadata servers behind", metas.count() as u64),
        ("slots missing", status.slots_missing),
        ("slots rebuilding", status.slots_rebuilding),
    ];
    let open: Vec<String> =
        counts.iter().filter(|(_, n)| *n > 0).map(|(what, n)| format!("{n} {what}")).collect();
    (!open.is_empty()).then(|| open.join(", "))
}
