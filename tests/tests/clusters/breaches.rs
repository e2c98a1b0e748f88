//! Commands that break an invariant, on real servers.

use std::time::Duration;

use client::{Bucket, Precondition, PutOptions};
use env::{Batch, KeyRange, Kv, KvRead, Kvs, Order, Purpose, Row};
use meta::state::db::tables;
use os::Host;
use os::kv::{OsKv, OsKvs};
use proto::limits::{HOUR_MS, NULL_VERSION};
use proto::prost::Message;
use proto::wire;
use tests::released::Released;
use tests::{Content, PLANTED_KEY, TIMEOUT, TestCluster, eventually, get, key, put, put_with, shape};

/// Stops the metadata servers when they have applied the leader's entries, and opens their states.
async fn open_states(cluster: &TestCluster) -> Vec<OsKv> {
    let is_behind = |status: &wire::GetStatusReply| {
        let has_all =
            |it: &wire::MemberStatus| it.matched_index >= status.applied_index && it.unapplied_entries == 0;
        (!status.members.iter().all(has_all)).then(|| format!("{:?}", status.members))
    };
    cluster.wait_for(&cluster.operator().await, TIMEOUT, "all entries are applied", is_behind).await;
    let mut states = Vec::new();
    for name in cluster.names("metas") {
        cluster.stop(&name);
        let stores = OsKvs::new(Some(cluster.path().join(name).join("data")));
        let names = stores.list().await.expect("stores");
        let name = names.iter().find(|name| name.starts_with("state-")).expect("a state");
        let tables = [&tables::ALL[..], &["raft"]].concat();
        states.push(stores.open_for(Purpose::State, name, &tables).await.expect("opened"));
    }
    states
}

fn objects(state: &OsKv) -> Vec<Row> {
    state.scan(tables::OBJECTS, &KeyRange::all(), Order::Ascending, 100).expect("rows")
}

/// All servers have the same wrong row, as after a bug. They refuse its command, go on with the others, and agree.
#[tokio::test(flavor = "multi_thread")]
async fn a_breach_costs_one_command() {
    let cluster = TestCluster::start(shape()).await;
    let content = Content::new(1, 100);
    put(&cluster.bucket().await, PLANTED_KEY, content).await.expect("stored");
    for state in open_states(&cluster).await {
        let (key, value) = objects(&state).remove(0);
        let row = wire::ObjectRow { size: 99, ..Message::decode(value).expect("a row") };
        let mut batch = Batch::new();
        batch.put(tables::OBJECTS, key, row.encode_to_vec());
        state.write(batch).expect("written");
        state.flush().await.expect("flushed");
    }
    cluster.start_again("metas");

    let bucket = cluster.bucket().await;
    cluster
        .run(&format!("object rm files/{PLANTED_KEY}"))
        .failed_with(&["has met a bug", "has changed nothing"]);
    put(&bucket, "other", content).await.expect("stored");
    let problem = cluster.problems().into_iter().find(|problem| problem["code"] == "COMMAND_FAILED");
    let problem = problem.expect("a problem").to_string();
    for part in ["DeleteObject", "demo", "files", PLANTED_KEY, "INV-8"] {
        assert!(problem.contains(part), "{problem}");
    }
    let rows: Vec<_> = open_states(&cluster).await.iter().map(objects).collect();
    assert!(rows.iter().all(|of_server| *of_server == rows[0] && of_server.len() == 2), "{rows:?}");
}

/// Makes a restore of 0.3.0 leave a bucket with object lock and no versioning. Its object `deed` is locked.
async fn with_contradiction(released: Released, deed: Content) -> (TestCluster, Bucket<Host>) {
    let cluster = TestCluster::make(shape()).await;
    let program = released.programs(cluster.path()).join("cadoled");
    cluster.names("all").iter().for_each(|name| cluster.spawn_as(name, &program));
    cluster.found().await;
    let bucket = cluster.bucket().await;
    let then = put(&bucket, "deed", deed).await.expect("stored").modified.as_millis();
    tokio::time::sleep(Duration::from_millis(50)).await;
    let versioning = Some(wire::Versioning::Enabled.into());
    bucket.set(wire::SetBucket { versioning, ..Default::default() }).await.expect("enabled");
    bucket.set_object_lock(None, None).await.expect("enabled");
    let retention = wire::Retention { mode: wire::LockMode::Governance.into(), until_ms: then + HOUR_MS };
    bucket.set_lock(&key("deed"), 0, Some(retention), None).await.expect("locked");
    let bypassing = bucket.clone().bypassing_governance(true);
    bypassing.delete_version(&key("deed"), NULL_VERSION, Precondition::None).await.expect("deleted");
    let tenant = cluster.operator().await.tenant(bucket.tenant().clone());
    tenant.delete_bucket(bucket.name()).await.expect("deleted");
    let restore = wire::Restore { tenant: bucket.tenant().to_string(), as_of_ms: then, ..Default::default() };
    cluster.operator().await.admin().begin_restore(&restore, &Default::default()).await.expect("begun");
    eventually("the bucket is back", async || bucket.settings().await.ok()?.lock).await;
    assert_eq!(bucket.settings().await.expect("a bucket").versioning(), wire::Versioning::Never);
    (cluster, bucket)
}

/// The new programs apply the put at which 0.3.0 has stopped, and keep the locked version.
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_0_3_has_stopped_starts() {
    let Some(released) = Released::find("0.3.0") else { return };
    let (old, new) = (Content::new(1, 100), Content::new(2, 100));
    let (cluster, bucket) = with_contradiction(released, old).await;
    let options = PutOptions { timeout: Some(Duration::from_secs(5)), ..Default::default() };
    put_with(&bucket, "deed", new, options).await.expect_err("the servers stop");
    let stopped =
        || cluster.names("metas").iter().filter(|name| cluster.log_of(name).contains("INV-14")).count();
    eventually("two servers have stopped", async || (stopped() >= 2).then_some(())).await;

    cluster.kill("all");
    cluster.start_again("all");
    assert_eq!(get(&bucket, "deed").await.expect("read"), new.bytes());
    let (kept, versioning) = bucket.describe(&key("deed"), NULL_VERSION).await.expect("the locked version");
    assert_eq!((kept.info.crc32c, versioning), (old.crc32c(), wire::Versioning::Enabled));
    cluster.wait_whole(&cluster.operator().await, TIMEOUT).await;
    // Two metadata servers are enough for a whole cluster, and the third may still be starting.
    let is_ready = || cluster.run("upgrade status").out.contains("every daemon is ready");
    eventually("every daemon is ready", async || is_ready().then_some(())).await;
    cluster.run("upgrade finalize --yes").ok();
    assert!(cluster.names("metas").iter().all(|name| cluster.runs(name)));
}

/// The first new leader repairs the bucket with a command that 0.3.0 knows.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_repairs_a_bucket_of_0_3() {
    let Some(released) = Released::find("0.3.0") else { return };
    let (cluster, bucket) = with_contradiction(released, Content::new(1, 100)).await;
    cluster.stop("meta-1");
    cluster.start_again("meta-1");
    let admin = cluster.operator().await.admin();
    eventually("the bucket has versioning", async || {
        admin.transfer_leader(proto::MetaId(1)).await.ok()?;
        (bucket.settings().await.ok()?.versioning() == wire::Versioning::Enabled).then_some(())
    })
    .await;
    for seed in 2..4 {
        put(&bucket, "deed", Content::new(seed, 100)).await.expect("stored");
    }
    assert!(cluster.names("metas").iter().all(|name| cluster.runs(name)));
}
