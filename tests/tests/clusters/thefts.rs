//! A service's certificate is stolen. `tests/s3/thefts.py` has the same for access keys.

use bytes::Bytes;
use client::PutOptions;
use serde_json::Value;
use tests::{BUCKET, TestCluster, eventually, get, key, shape};

const OBJECT_BYTES: u64 = 16 << 20;
/// These gets pass the least size for an alarm, which is 1 GiB.
const GETS: u64 = 66;

/// The sum of a field over the days of the tenant.
fn counted(cluster: &TestCluster, field: &str) -> u64 {
    let usage = cluster.json("usage --traffic demo");
    let days = usage[0]["days"].as_array().expect("days");
    days.iter().map(|day| day[field].as_u64().expect("a number")).sum()
}

fn alarm(cluster: &TestCluster) -> Option<Value> {
    cluster.problems().into_iter().find(|problem| problem["code"] == "MASS_READ")
}

/// The command of the advice that begins like this, without the name of the program.
fn advised<'a>(alarm: &'a Value, start: &str) -> &'a str {
    let steps = alarm["next"].as_str().expect("advice").split("; ");
    let mut commands = steps.filter_map(|step| Some(step.split_once("clusterctl ")?.1));
    commands.find(|command| command.starts_with(start)).expect("the command")
}

/// Nodes and metadata servers count the traffic of the library. A mass download raises the alarm, whose advice stops the thief.
#[tokio::test(flavor = "multi_thread")]
async fn a_theft_through_the_library_is_counted_and_stopped() {
    let cluster = TestCluster::start(shape()).await;
    let service = cluster.client("tenant/demo").await;
    let bucket = service.tenant("demo".parse().expect("a name")).bucket(BUCKET.parse().expect("a name"));
    let content = Bytes::from(vec![7; usize::try_from(OBJECT_BYTES).expect("small")]);
    bucket.put(&key("payroll"), content, PutOptions::default()).await.expect("put");
    for _ in 0..GETS {
        get(&bucket, "payroll").await.expect("read");
    }

    let raised = eventually("the alarm is raised", async || alarm(&cluster)).await;
    for part in ["tenant/demo", BUCKET, "127.0.0.1"] {
        assert!(raised["what"].as_str().expect("a text").contains(part), "{part}: {raised}");
    }
    // A metadata server reports its few bytes once a minute. Hedged reads add to the bytes of the nodes.
    tokio::time::sleep(tests::TIMEOUT / 2).await;
    let is_counted =
        || counted(&cluster, "reads") == GETS && counted(&cluster, "read_bytes") >= GETS * OBJECT_BYTES;
    eventually("all gets are counted", async || is_counted().then_some(())).await;
    assert_eq!(counted(&cluster, "written_bytes"), OBJECT_BYTES);

    cluster.run(&format!("{} --yes", advised(&raised, "cert revoke"))).ok();
    eventually("the thief is refused", async || get(&bucket, "payroll").await.err()).await;
    cluster.run(advised(&raised, "tenant incident demo --close")).ok();
    assert_eq!(alarm(&cluster), None);
}
