//! A new metadata server receives RocksDB's files, and then answers from them.

use bytes::Bytes;
use client::PutOptions;
use tests::{TestCluster, shape};

/// The log no longer has the first entries when a server is added. The server leads afterwards, and has every object.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_server_gets_the_state_as_files() {
    let cluster = TestCluster::start(shape()).await;
    for name in cluster.names("metas") {
        cluster.stop(&name);
        cluster.configure(&name, |text| {
            let others = text.lines().filter(|line| {
                !["snapshot_every", "log_entries", "follower_reads"].iter().any(|key| line.starts_with(key))
            });
            let keys = "[meta]\nsnapshot_every_entries = 50\nlog_entries_kept = 0\nfollower_reads = true";
            others.collect::<Vec<_>>().join("\n").replace("[meta]", keys) + "\n"
        });
        cluster.start_again(&name);
    }
    let (bucket, key) = (cluster.bucket().await, |number: usize| number.to_string().parse().expect("a key"));
    for number in 0..400 {
        bucket.put(&key(number), Bytes::from(vec![7; number]), PutOptions::default()).await.expect("a put");
    }
    let (leader, address) = (cluster.leader(&cluster.operator().await).await, cluster.add_meta(4));
    cluster.spawn("meta-4");
    cluster.run(&format!("meta add 4={address}")).ok();
    let stores = std::fs::read_dir(cluster.path().join(leader).join("data")).expect("a data directory");
    assert!(stores.flatten().any(|store| store.file_name().to_string_lossy().starts_with("outgoing-")));
    cluster.run("meta lead 4").ok();
    for number in 0..400 {
        assert_eq!(bucket.head(&key(number)).await.expect("an object").size, number as u64);
    }
}
