//! The recoding and the tombstone that releases from 0.4.0 on leave in their clusters. `tests/vault/released_recoding.py` brings
//! the recoding to its end.

use client::Cluster;
use os::Host;
use proto::Level;
use proto::limits::INLINE_BYTES_MAX;
use serde_json::Value;
use tests::TestCluster;
use tests::released::Released;

/// The bucket that the release has recoded.
const RECODED_BUCKET: &str = "locked";
/// The tenant that the release has removed.
const REMOVED_TENANT: &str = "beaune";

/// The recoding still keeps its old shards, and the removed tenant has its tombstone. Changes nothing.
pub(super) async fn check_leftovers(cluster: &TestCluster, operator: &Cluster<Host>, version: &Released) {
    if version.level() >= Level::RECODING {
        check_recoding(cluster, version);
    }
    if version.level() >= Level::IDENTITIES {
        check_tombstone(operator).await;
    }
}

fn check_recoding(cluster: &TestCluster, version: &Released) {
    let tasks = cluster.json("task ls");
    let mut listed = tasks.as_array().expect("a list").iter();
    let Some(task) = listed.find(|task| task["kind"] == "recode") else {
        panic!("the recoding is gone: {tasks:#}");
    };
    assert_eq!(task["state"], "running", "{task:#}");
    assert_eq!(task["recode"]["bucket"], RECODED_BUCKET, "{task:#}");
    assert_eq!(task["recode"]["kept_bytes"], recoded_bytes(version), "{task:#}");
}

/// The bytes of the recoded bucket that have shards. Smaller objects lie in the metadata.
fn recoded_bytes(version: &Released) -> u64 {
    let list = version.s3_versions().expect("a release with a gateway");
    let mut bytes = 0;
    for line in std::fs::read_to_string(list).expect("a list of versions").lines() {
        let stored: Value = serde_json::from_str(line).expect("JSON");
        let size = stored["size"].as_u64().expect("a size");
        if stored["bucket"] == RECODED_BUCKET && size > INLINE_BYTES_MAX as u64 {
            bytes += size;
        }
    }
    bytes
}

async fn check_tombstone(operator: &Cluster<Host>) {
    let tenants = operator.admin().tenants().await.expect("the tenants");
    assert!(tenants.iter().all(|tenant| tenant.name != REMOVED_TENANT), "{tenants:?}");
    let name = REMOVED_TENANT.parse().expect("a name");
    let reply = operator.tenant_keys(&name).await.expect("an answer");
    let keys = reply.keys.expect("the row with the tombstone");
    assert_ne!(keys.removed_ms, 0, "the tombstone is lost");
}
