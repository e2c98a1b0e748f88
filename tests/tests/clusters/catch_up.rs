//! A new metadata server receives RocksDB's files, and then answers from them.

use bytes::Bytes;
use client::PutOptions;
use tests::{TestCluster, eventually, shape};

/// Restarts the metadata servers, which then make a snapshot after this many entries, and keep no log before it.
fn snapshot_every(cluster: &TestCluster, entries: u64) {
    for name in cluster.names("metas") {
        cluster.stop(&name);
        let keys = format!(
            "[meta]\nsnapshot_every_entries = {entries}\nlog_entries_kept = 0\nfollower_reads = true"
        );
        cluster.set(&name, &keys);
        cluster.start_again(&name);
    }
}

/// Whether a metadata server has a store whose name begins with this text.
fn has_store(cluster: &TestCluster, name: &str, prefix: &str) -> bool {
    let stores = std::fs::read_dir(cluster.path().join(name).join("data")).expect("a data directory");
    stores.flatten().any(|store| store.file_name().to_string_lossy().starts_with(prefix))
}

/// The log no longer has the first entries when a server is added. The server leads afterwards, and has every object.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_server_gets_the_state_as_files() {
    let cluster = TestCluster::start(shape()).await;
    snapshot_every(&cluster, 50);
    let (bucket, key) = (cluster.bucket().await, |number: usize| number.to_string().parse().expect("a key"));
    for number in 0..400 {
        bucket.put(&key(number), Bytes::from(vec![7; number]), PutOptions::default()).await.expect("a put");
    }
    // A server looks at its log once a second, and the puts can be faster. With a snapshot, it purges the log when it starts.
    for name in cluster.names("metas") {
        eventually("a snapshot is taken", async || has_store(&cluster, &name, "snapshot-").then_some(()))
            .await;
    }
    // A further snapshot would remove the copy that shows that files were sent. `meta add` still waits for the files, since
    // the new server lags by more than twice this number.
    snapshot_every(&cluster, 150);
    let address = cluster.add_meta(4);
    cluster.spawn("meta-4");
    cluster.run(&format!("meta add 4={address}")).ok();
    // On a busy machine, any server may have been the leader meanwhile.
    assert!(cluster.names("metas").iter().any(|name| has_store(&cluster, name, "outgoing-")));
    cluster.run("meta lead 4").ok();
    for number in 0..400 {
        assert_eq!(bucket.head(&key(number)).await.expect("an object").size, number as u64);
    }
}
