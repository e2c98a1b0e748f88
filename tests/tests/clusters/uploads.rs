//! The hidden upload of a slow put does not keep its bucket's quota.

use std::fs::File;
use std::process::{Command, Stdio};

use bytes::Bytes;
use client::{Bucket, PutError, PutOptions, Receipt, Source, SourceError};
use os::Host;
use serde_json::json;
use tests::program::{self, Running, Said};
use tests::{BUCKET, TIMEOUT, TestCluster, eventually, key, shape};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::tenants::{curl_put, start_gateway};

const MIB: u64 = 1 << 20;

/// Gives its bytes, stalls until the sender is dropped, and then fails.
struct Stalling(Bytes, oneshot::Receiver<()>);

impl Source for Stalling {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        if let Some(piece) = self.0.read(max).await? {
            return Ok(Some(piece));
        }
        let _ = (&mut self.1).await;
        Err(SourceError::new("the link has broken"))
    }
}

/// The bytes of the parts in a bucket, as its quota counts them.
async fn upload_bytes(bucket: &Bucket<Host>) -> u64 {
    bucket.settings().await.expect("the bucket").upload_bytes
}

/// Begins a put that stalls, and waits until its first two stripes are in a hidden upload.
async fn stall(bucket: &Bucket<Host>) -> (oneshot::Sender<()>, JoinHandle<Result<Receipt, PutError>>) {
    let (link, broken) = oneshot::channel();
    let source = Stalling(vec![7; 9 << 20].into(), broken);
    let options = PutOptions { timeout: Some(TIMEOUT), ..PutOptions::default() };
    let sender = bucket.clone();
    let put = tokio::spawn(async move { sender.put(&key("dump"), source, options).await });
    eventually("the put has parts", async || (upload_bytes(bucket).await == 8 * MIB).then_some(())).await;
    (link, put)
}

/// Runs a line that begins with `clusterctl`, with the certificate of this role of the tenant.
fn run_as(cluster: &TestCluster, role: &str, line: &str) -> Said {
    let mut command = Command::new(program::path("clusterctl"));
    command.env("CADOLE_CONFIG", format!("{role}.toml")).current_dir(cluster.path());
    program::run(command.args(line.split(' ').skip(1)))
}

/// A writer's put that fails removes its parts. A tenant who has only the refusal of a quota finds the parts of a put that hangs,
/// and frees the quota.
pub(crate) async fn hidden_uploads_are_removed(cluster: &TestCluster) {
    cluster.run("bucket create dumps --profile rs-4-2").ok();
    cluster.run("bucket quota dumps --bytes 10MiB").ok();
    for role in ["tenant", "writer"] {
        let identity = format!("{role}/demo").parse().expect("an identity");
        cluster.installer().client(format!("{role}.toml"), &identity, "demo").expect("a configuration");
    }
    let writer = cluster.client("writer/demo").await;
    let bucket = writer.tenant("demo".parse().expect("a name")).bucket("dumps".parse().expect("a name"));

    let (link, put) = stall(&bucket).await;
    drop(link);
    put.await.expect("no panic").expect_err("the source has failed");
    writer.settle().await;
    assert_eq!(upload_bytes(&bucket).await, 0, "a writer aborts its own upload");

    let (_link, _put) = stall(&bucket).await;
    File::create(cluster.path().join("retry")).and_then(|file| file.set_len(3 * MIB)).expect("a file");
    let tenant = |line: &str| run_as(cluster, "tenant", line);
    let retry = "clusterctl object put retry dumps/dump";
    let refusal = tenant(retry);
    refusal.failed_with(&["8 MiB of them by unfinished uploads"]);
    let list = refusal.err.split('`').nth(1).expect("a command");
    run_as(cluster, "writer", list).failed_with(&["certificate of tenant demo"]);
    let listed = tenant(list).ok();
    assert!(listed.out.contains("slow-put") && listed.out.contains("1 upload with 8 MiB"), "{}", listed.out);
    let abort = listed.err.lines().find_map(|line| line.strip_prefix("to abort one: ")).expect("a command");
    tenant(abort).ok();
    tenant(retry).ok();
    tenant(abort).failed_with(&["no-such-upload", "upload ls dumps"]);

    many_are_aborted(cluster, &bucket).await;
}

/// An operator aborts the uploads that the flags select, and no others.
async fn many_are_aborted(cluster: &TestCluster, of_writer: &Bucket<Host>) {
    let bucket = cluster.operator().await.tenant(of_writer.tenant().clone()).bucket(of_writer.name().clone());
    for name in ["a/1", "a/2", "b"] {
        bucket.create_upload(&key(name), Default::default()).await.expect("an upload");
    }
    bucket.create_resumable(&key("a/3"), Default::default()).await.expect("an upload");
    cluster.run("upload abort dumps --all").failed_with(&["aborts 4 uploads", "--yes"]);
    for (flags, aborted) in
        [("--all --dry-run", 0), ("--idle 1h --yes", 0), ("--idle 0 --kind multipart --yes", 2)]
    {
        assert_eq!(cluster.json(&format!("upload abort dumps/a/ {flags}"))["aborted"], aborted, "{flags}");
    }
    let id = bucket.create_upload(&key("c\n"), Default::default()).await.expect("an upload");
    assert_eq!(cluster.json(&format!("upload abort dumps {id}"))["key"], "c\n");
    let left = cluster.json("upload ls");
    let left = left["uploads"].as_array().expect("uploads").iter().map(|it| json!([it["key"], it["kind"]]));
    assert_eq!(Vec::from_iter(left), [json!(["a/3", "resumable"]), json!(["b", "multipart"])]);
    assert_eq!(cluster.run("upload ls absent").code, Some(3));
}

/// The put outlasts the time that the gateway gives to its requests.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: a gateway that stops waits 30 s for its requests"]
async fn a_gateway_that_stops_leaves_no_parts() {
    let cluster = TestCluster::start(shape()).await;
    let gateway = start_gateway(&cluster).await;
    let file = cluster.path().join("dump");
    File::create(&file).and_then(|file| file.set_len(300 * MIB)).expect("a file");
    let mut curl = curl_put(&cluster, &file, &format!("{BUCKET}/dump"));
    let _put = Running::start(curl.args(["--limit-rate", "1M"]).stderr(Stdio::null()));
    let bucket = cluster.bucket().await;
    eventually("the put has parts", async || (upload_bytes(&bucket).await > 0).then_some(())).await;

    assert!(cluster.stop(&gateway).is_some_and(|status| status.success()), "{}", cluster.log_of(&gateway));
    assert_eq!(cluster.json("upload ls")["uploads"], json!([]));
    let settings = bucket.settings().await.expect("the bucket");
    assert_eq!((settings.objects, settings.upload_bytes), (0, 0));
}
