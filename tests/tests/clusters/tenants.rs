//! Operators find the spoilt objects of tenants, see who is busy, and limit their rates.

use std::path::Path;
use std::process::Command;

use client::Precondition;
use proto::wire::Encryption;
use serde_json::{Value, json};
use tests::{BUCKET, TestCluster, eventually, free_address, key, program, shape};

/// Uploads an encrypted object in two parts to the bucket that is the first argument.
const UPLOAD: &str = "
import boto3, botocore.config, os, sys
s3 = boto3.client('s3', endpoint_url=os.environ['AWS_ENDPOINT_URL'], config=botocore.config.Config(retries={'max_attempts': 10}))
name = dict(Bucket=sys.argv[1], Key='intact')
name['UploadId'] = s3.create_multipart_upload(ServerSideEncryption='AES256', **name)['UploadId']
put = lambda number, size: dict(PartNumber=number, ETag=s3.upload_part(PartNumber=number, Body=os.urandom(size), **name)['ETag'])
s3.complete_multipart_upload(MultipartUpload={'Parts': [put(1, 5 * 2**20 + 7), put(2, 100_001)]}, **name)
";

/// `s3 verify` names each version with a wrong salt, also an older one, and says which versions it could not check.
/// `tenant limit` sets, shows and lifts limits. The tests of load and of uploads share the cluster, to save the time of a start.
#[tokio::test(flavor = "multi_thread")]
async fn spoilt_objects_are_found_and_rates_are_limited() {
    let cluster = TestCluster::make(shape()).await;
    let mut metrics = Vec::new();
    for name in cluster.names("metas") {
        let address = free_address();
        cluster.set(&name, &format!("[monitor]\nmetrics = {address:?}"));
        metrics.push(address);
    }
    cluster.launch().await;
    start_gateway(&cluster).await;
    verify(&cluster).await;
    crate::uploads::hidden_uploads_are_removed(&cluster).await;
    busy(&cluster, &metrics).await;
    limit(&cluster);
}

/// Starts a gateway, and returns its name.
pub(crate) async fn start_gateway(cluster: &TestCluster) -> String {
    let access =
        cadoled::dev::Access::open_or_make(cluster.path(), cluster.layout()).await.expect("an access key");
    cluster.spawn(&access.gateway);
    eventually("the gateway listens", async || access.is_served().then_some(())).await;
    access.gateway
}

/// A `curl` that puts a file through that gateway.
pub(crate) fn curl_put(cluster: &TestCluster, file: &Path, object: &str) -> Command {
    let variables = cluster.s3_variables();
    let user = format!("{}:{}", variables["AWS_ACCESS_KEY_ID"], variables["AWS_SECRET_ACCESS_KEY"]);
    let mut curl = curl(&format!("{}/{object}", variables["AWS_ENDPOINT_URL"]));
    curl.args(["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", &user]);
    curl.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--upload-file"]).arg(file);
    curl
}

fn curl(url: &str) -> Command {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--show-error", "--fail-with-body", "--noproxy", "*", url]);
    curl
}

/// A viewer's `tenant busy` and the leader's metrics name a tenant that has put objects, at all three places.
async fn busy(cluster: &TestCluster, metrics: &[String]) {
    const PLACES: [&str; 3] = ["gateways", "nodes", "metadata"];
    let viewer = "viewer/monitor".parse().expect("an identity");
    cluster.installer().client("viewer.toml", &viewer, "demo").expect("a configuration");
    let file = cluster.path().join("load");
    std::fs::write(&file, vec![1; 300_000]).expect("written");
    let is_positive = |figure: &Value| figure.as_f64().is_some_and(|figure| figure > 0.0);
    eventually("the tenant is busy at all places", async || {
        // The load of the earlier puts may be older than the period, or have gone with a leader.
        program::run(&mut curl_put(cluster, &file, &format!("{BUCKET}/load"))).ok();
        let mut clusterctl = Command::new(program::path("clusterctl"));
        clusterctl.current_dir(cluster.path()).args(["--config", "viewer.toml", "--json", "tenant", "busy"]);
        let busy = program::run(&mut clusterctl).ok().json();
        let demo = busy["tenants"].as_array().expect("tenants").iter().find(|it| it["name"] == "demo")?;
        let scrape = |address| program::run(&mut curl(&format!("http://{address}/metrics"))).out;
        let text = String::from_iter(metrics.iter().map(scrape));
        for place in PLACES {
            for (field, metric) in [("requests_per_s", "requests"), ("bytes_per_s", "bytes")] {
                let series =
                    format!(r#"cadole_tenant_{metric}_per_second{{tenant="demo",place="{place}"}} "#);
                let sample = text.lines().find_map(|line| line.strip_prefix(&series))?;
                if !is_positive(&demo[place][field]) || !is_positive(&sample.parse().expect("a number")) {
                    return None;
                }
            }
        }
        Some(())
    })
    .await;
    assert_eq!(cluster.run("tenant busy --tenant nobody").code, Some(3));
}

async fn verify(cluster: &TestCluster) {
    let bucket = cluster.bucket().await;
    let mut python = Command::new("/usr/bin/python3");
    python.env_clear().envs(cluster.s3_variables());
    python.env("HOME", cluster.path()).env("AWS_EC2_METADATA_DISABLED", "true");
    program::run(python.args(["-c", UPLOAD, bucket.name().as_str()])).ok();

    let versioning = Some(proto::wire::Versioning::Enabled.into());
    bucket.set(proto::wire::SetBucket { versioning, ..Default::default() }).await.expect("versions");
    let copy = async |name: &str, change: fn(&mut Encryption)| {
        let (mut object, _) = bucket.describe(&key("intact"), 0).await.expect("the upload");
        change(object.facts.encryption.as_mut().expect("it is encrypted"));
        let made = bucket.copy(&key(name), &bucket, object, Precondition::None).await.expect("a copy");
        format!("{:016x}", made.expect("the same profile").version.0)
    };
    copy("own-key", |encryption| encryption.is_customers = true).await;
    let report = cluster.json("s3 verify");
    assert_eq!((&report["intact"], keys(&report, "unchecked")), (&json!(1), vec!["own-key"]), "{report}");

    let spoilt = copy("raced", |encryption| encryption.salts[1] ^= 1).await;
    let newest = copy("raced", |_| ()).await;
    copy("foreign", |encryption| encryption.sealed_key = "other".into()).await;
    cluster
        .run(&format!("s3 verify {}", bucket.name()))
        .failed_with(&[&spoilt, "2 intact, 1 spoilt, 1 unreadable, 1 unchecked"]);
    let report = cluster.run("--json s3 verify").json();
    assert_eq!([keys(&report, "spoilt"), keys(&report, "unreadable")], [["raced"], ["foreign"]], "{report}");
    assert_eq!(report["spoilt"][0]["version_id"], spoilt);
    cluster.run("s3 verify absent").failed_with(&["no bucket absent"]);
    let name = format!("{}/{}", bucket.tenant(), bucket.name());
    resume(cluster, &name, u64::from_str_radix(&newest, 16).expect("a version"));
}

/// A check that was interrupted between two versions of `raced` reads only the older one, and keeps its earlier results.
fn resume(cluster: &TestCluster, bucket: &str, version: u64) {
    let file = cluster.path().join("progress");
    let finding = json!({ "tenant": "t", "bucket": "b", "key": "earlier", "version_id": "null", "verdict": { "unreadable": "why" } });
    let golden = json!({
        "format": 1, "subject": ["s3 verify", cluster.json("status")["cluster_id"], null, null],
        "finished": [], "begun": { bucket: [b"raced", version] }, "bytes_read": 1, "intact": 7, "findings": [finding],
    });
    std::fs::write(&file, golden.to_string()).expect("the progress");
    let verify = format!("s3 verify --resume {}", file.display());
    cluster.run(&format!("{verify} --tenant {}", bucket.replace('/', " "))).failed_with(&["another check"]);
    cluster.run(&verify).failed_with(&["earlier", "7 intact, 1 spoilt, 1 unreadable, 0 unchecked"]);
    assert!(!file.exists());
}

fn keys<'a>(report: &'a Value, result: &str) -> Vec<&'a str> {
    report[result]
        .as_array()
        .expect("a list")
        .iter()
        .map(|found| found["key"].as_str().expect("a key"))
        .collect()
}

fn limit(cluster: &TestCluster) {
    for (options, requests, bytes) in [
        ("", None, None),
        (" --requests 500 --bytes 50MB", Some(500), Some(50_000_000)),
        ("", Some(500), Some(50_000_000)),
        (" --requests none", None, Some(50_000_000)),
    ] {
        let told = cluster.json(&format!("tenant limit demo{options}"));
        assert_eq!(
            told,
            json!({ "tenant": "demo", "requests_per_s": requests, "bytes_per_s": bytes }),
            "{options}"
        );
    }
    assert_eq!(cluster.json("tenant ls")[0]["bytes_per_s"], 50_000_000);
    cluster.run("tenant limit demo --bytes 0").failed_with(&["limit of 0"]);
    cluster.run("tenant limit nobody").failed_with(&["no tenant nobody"]);
}
