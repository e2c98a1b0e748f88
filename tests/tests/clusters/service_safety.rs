//! A service on `cadole` is safe after errors, encrypts, and keeps within its certificate, on clusters of `cadole-test`.

use std::io::SeekFrom;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use cadole::{Bucket, Builder, Cluster, Config, ErrorKind, Remedy};
use cadole_test::TestCluster;
use futures_util::{StreamExt, TryStreamExt};
use object_store::multipart::MultipartStore;
use object_store::{ObjectStoreExt, PutPayload};
use rustix::process::{Pid, Signal, kill_process_group};
use tests::{Content, eventually, program};
use tokio::io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt};

use crate::services::{clusterctl, inner, start};

const SECRET: &str = "the salary of the mayor ";

/// Issues a certificate of the tenant into the directory `name`, and returns its three files.
fn issue(test: &TestCluster, name: &str, limits: &str) -> [std::path::PathBuf; 3] {
    issue_aloud(test, name, limits).0
}

/// Like [`issue`], with the text that the command has printed.
fn issue_aloud(test: &TestCluster, name: &str, limits: &str) -> ([std::path::PathBuf; 3], String) {
    let authority = test.directory().join("ca");
    let out = test.directory().join(name);
    let mut command = Command::new(program::path("cadoled"));
    command
        .args(["ca", "issue", "--role=tenant", "--id=demo", "--dir"])
        .arg(authority)
        .arg("--out")
        .arg(&out);
    let said = program::run(command.args(limits.split_whitespace())).ok().out;
    (["ca.crt", "tenant-demo.crt", "tenant-demo.key"].map(|file| out.join(file)), said)
}

fn builder(test: &TestCluster) -> Builder {
    Cluster::builder().config(Config::open(test.config_file()).expect("a configuration"))
}

async fn with_files(test: &TestCluster, [ca, certificate, key]: &[std::path::PathBuf; 3]) -> Cluster {
    builder(test).certificate_files(ca, certificate, key).connect().await.expect("connected")
}

/// Whether any file of the nodes or the metadata servers has this text.
fn is_on_a_disk(test: &TestCluster, text: &str) -> bool {
    let found = program::run(Command::new("grep").args(["-r", "-l", "-a", "-F", text]).arg(test.directory()));
    assert!(matches!(found.code, Some(0 | 1)), "{found:?}");
    found.code == Some(0)
}

async fn text(bucket: &Bucket, key: &str) -> Result<cadole::Bytes, cadole::Error> {
    bucket.get(key).await?.bytes().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limited_service_encrypts_for_s3() {
    let test = start().await;
    let gateway = test.start_gateway().await.expect("a gateway");
    test.bucket().put("others/a", "the letter of another service ".repeat(10_000)).await.expect("stored");
    assert!(is_on_a_disk(&test, "the letter of another service"), "the search finds plain text");
    program::run(&mut clusterctl(&test, "s3 encryption require demo --yes")).ok();
    program::run(&mut clusterctl(&test, "object put /dev/null files/a")).failed_with(&["cannot encrypt"]);
    let cluster =
        with_files(&test, &issue(&test, "payroll", "--bucket files --prefix pay/ --preset backup")).await;
    let bucket = cluster.ensure_bucket("files").await.expect("the bucket exists");

    let short = SECRET.repeat(2);
    let long = SECRET.repeat(400_000);
    bucket.put("pay/short", short.clone()).await.expect("stored");
    assert_eq!(bucket.put("pay/long", long.clone()).await.expect("stored").size, long.len() as u64);
    let mut writer = bucket.writer("pay/written").await.expect("opened");
    writer.write_all(long.as_bytes()).await.expect("written");
    writer.finish().await.expect("stored");
    bucket.create_upload("pay/upload").await.expect("begun").put(long.clone()).await.expect("stored");

    let curl = |arguments: &[&str], name: &str| {
        let mut curl = Command::new("curl");
        curl.args([
            "--silent",
            "--fail",
            "--noproxy",
            "*",
            "--header",
            "x-amz-content-sha256: UNSIGNED-PAYLOAD",
        ]);
        curl.arg("--aws-sigv4").arg(format!("aws:amz:{}:s3", gateway.region));
        curl.arg("--user").arg(format!("{}:{}", gateway.access_key_id, gateway.secret_access_key));
        program::run(curl.args(arguments).arg(format!("{}/files/pay/{name}", gateway.endpoint))).ok().out
    };
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, &long).expect("written");
    curl(&["--upload-file", &file.path().to_string_lossy()], "from-s3");
    for (name, expected) in [("short", &short), ("long", &long), ("written", &long), ("upload", &long)] {
        assert!(curl(&[], name) == *expected, "{name}");
        assert!(text(&bucket, &format!("pay/{name}")).await.expect("read") == *expected, "{name}");
    }
    let range = bucket.get("pay/from-s3").range(8_388_600..8_388_700).await.expect("found").bytes().await;
    assert_eq!(range.expect("read"), long[8_388_600..8_388_700]);
    let sizes: Vec<u64> =
        bucket.list("pay/").map_ok(|object| object.size).try_collect().await.expect("listed");
    assert_eq!(sizes.iter().sum::<u64>(), (4 * long.len() + short.len()) as u64);
    assert!(!is_on_a_disk(&test, SECRET));

    let version = bucket.head("pay/short").await.expect("found").version;
    for (call, refused) in [
        ("get", text(&bucket, "others/a").await.map(drop)),
        ("put", bucket.put("others/a", long.clone()).await.map(drop)),
        ("copy", bucket.copy("others/a", "pay/a").await.map(drop)),
        ("delete", bucket.delete("others/a").await.map(drop)),
        ("delete_many", bucket.delete_many(["pay/short", "others/a"]).await),
        ("list", bucket.list("").next().await.expect("an error").map(drop)),
        ("set_versioning", bucket.set_versioning(true).await),
        ("delete of a version", bucket.delete("pay/short").version(version).await.map(drop)),
        ("create_bucket", cluster.ensure_bucket("other").await.map(drop)),
    ] {
        let error = refused.expect_err(call);
        assert_eq!(
            (error.kind(), error.remedy()),
            (ErrorKind::Forbidden, Remedy::FixRequest),
            "{call}: {error}"
        );
    }
    let mut list = Command::new(program::path("cadoled"));
    let listed = program::run(list.args(["ca", "list", "--dir"]).arg(test.directory().join("ca"))).ok().out;
    assert!(listed.contains("limited to read, write, delete, list in bucket files at \"pay/\""), "{listed}");

    a_stolen_certificate_is_replaced(&test, &bucket).await;
    further_rights_can_be_added(&test).await;
}

/// The operator follows the output of `ca issue`, and the manual's advice for a stolen certificate.
async fn a_stolen_certificate_is_replaced(test: &TestCluster, thief: &Bucket) {
    let (files, said) = issue_aloud(test, "payroll-2", "--bucket files --prefix pay/ --preset backup");
    let serial = said.lines().find(|line| line.contains("  until ")).expect(&said).split_whitespace().next();
    let (_, advised) = said.trim().rsplit_once("clusterctl ").expect(&said);
    let advised = advised.replace("SERIAL", serial.expect("a serial number"));
    program::run(&mut clusterctl(test, &format!("{advised} --yes"))).ok();
    program::run(&mut clusterctl(test, "s3 tenant-key renew demo")).ok();

    let refused = eventually("the thief is refused", async || thief.head("pay/short").await.err()).await;
    assert_eq!(refused.kind(), ErrorKind::Forbidden, "{refused}");
    test.bucket().head("pay/short").await.expect("the other services of the tenant go on");
    let successor = with_files(test, &files).await.bucket("files").expect("a name");
    successor.put("pay/later", SECRET).await.expect("stored");
    assert_eq!(text(&successor, "pay/short").await.expect("read"), SECRET.repeat(2));
}

async fn further_rights_can_be_added(test: &TestCluster) {
    test.bucket().enable_lock(None).await.expect("enabled");
    for (option, may_lock, may_delete_versions) in
        [("", false, false), ("--lock", true, false), ("--delete-versions", false, true)]
    {
        let files = issue(test, "archive", &format!("--bucket files --preset backup {option}"));
        let bucket = with_files(test, &files).await.bucket("files").expect("a name");
        let first = bucket.put("archive", "1").await.expect("stored").version;
        let second = bucket.put("archive", "2").await.expect("stored").version;
        assert_eq!(bucket.legal_hold("archive", Some(first)).await.is_ok(), may_lock, "{option}");
        let deleted = bucket.delete("archive").version(second).await;
        assert_eq!(deleted.is_ok(), may_delete_versions, "{option}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_who_obeys_gets_the_right_result() {
    let test = start().await;
    // A stall of the machine only leads to further repeats.
    let connect = async || builder(&test).timeout(Duration::from_secs(3)).connect().await.ok();
    let cluster = eventually("the service connects", connect).await;
    let bucket = cluster.bucket("files").expect("a name");
    reads_resume(&test, &bucket).await;
    repeats_take_effect_once(&test, &bucket).await;
    dropped_writers_stop(&test).await;
}

async fn obey<T>(mut call: impl AsyncFnMut() -> Result<T, cadole::Error>) -> T {
    let attempt = async || match call().await {
        Err(error) if error.remedy() == Remedy::Retry => None,
        result => Some(result.expect("the advice helps")),
    };
    eventually("a repeat succeeds", attempt).await
}

async fn reads_resume(test: &TestCluster, bucket: &Bucket) {
    let content = Content::new(1, 20_000_000);
    test.bucket().put("long", content.bytes()).await.expect("stored");
    let mut object = obey(async || bucket.get("long").await).await;
    let mut found = Vec::from(obey(async || object.try_next().await).await.expect("a piece"));
    test.pause("nodes").await.expect("paused");
    let error = object.read_to_end(&mut found).await.expect_err("no node answers");
    assert_eq!((error.kind(), inner(&error).remedy()), (std::io::ErrorKind::TimedOut, Remedy::Retry));
    test.resume("nodes").await.expect("resumed");
    while let Some(piece) = obey(async || object.try_next().await).await {
        found.extend_from_slice(&piece);
    }
    assert_eq!(content.difference(&found), None);
}

async fn repeats_take_effect_once(test: &TestCluster, bucket: &Bucket) {
    let leader = test.leader().await.expect("a leader");
    let followers = Vec::from_iter(["meta-1", "meta-2", "meta-3"].into_iter().filter(|name| *name != leader));
    assert_eq!(followers.len(), 2);
    let take = async || bucket.put("lock", "owner").if_absent().await;
    obey(async || bucket.put("other", "").await).await;
    for follower in &followers {
        test.pause(follower).await.expect("paused");
    }
    assert_eq!(take().await.expect_err("no majority").kind(), ErrorKind::Unavailable);
    test.resume("metas").await.expect("resumed");
    let receipt = obey(take).await;
    assert_eq!(test.bucket().head("lock").await.expect("found").version, receipt.version);
    let rival = test.bucket().put("lock", "owner").if_absent().await.expect_err("another program");
    assert_eq!(rival.kind(), ErrorKind::PreconditionFailed);
}

async fn dropped_writers_stop(test: &TestCluster) {
    let bucket = test.bucket();
    let mut writer = bucket.writer("contested").await.expect("opened");
    writer.write_all(&Content::new(1, 300_000).bytes()).await.expect("written");
    test.pause("nodes").await.expect("paused");
    tokio::time::timeout(Duration::from_millis(500), writer.finish()).await.expect_err("no node answers");
    assert_eq!(test.cluster().metrics().calls["writer"].dropped, 1, "the put has ended");
    bucket.put("contested", "later").await.expect("stored");
    test.resume("nodes").await.expect("resumed");
    bucket.put("after the pause", Content::new(1, 300_000).bytes()).await.expect("stored");
    assert_eq!(text(&bucket, "contested").await.expect("read"), "later");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_library_fits_into_a_service() {
    let test = start().await;
    certificates_are_replaced(&test).await;
    scattered_reads_are_cheap(&test).await;
    small_mistakes_are_named(&test).await;
    let builder = builder(&test);
    let thread = std::thread::spawn(move || handles_need_no_runtime(builder));
    tokio::task::spawn_blocking(|| thread.join()).await.expect("joined").expect("no panic");
}

fn revoke(test: &TestCluster, certificate: &Path) {
    let serial = os::Certificate::open(certificate).expect("a certificate").serial;
    program::run(&mut clusterctl(test, &format!("cert revoke {serial} --yes"))).ok();
}

async fn certificates_are_replaced(test: &TestCluster) {
    let files = issue(test, "renewed", "");
    let pem =
        |files: &[std::path::PathBuf; 3]| files.clone().map(|file| std::fs::read(file).expect("a file"));
    let [ca, certificate, key] = pem(&files);
    let with_pem = builder(test).certificate_pem(ca, certificate, key);
    assert!(!format!("{with_pem:?}").contains("45, 45"), "the debug text has no key");
    let clusters = [with_files(test, &files).await, with_pem.connect().await.expect("connected")];
    revoke(test, &files[1]);
    for cluster in &clusters {
        let refused = eventually("the certificate is refused", async || cluster.buckets().await.err()).await;
        assert_eq!(
            (refused.kind(), refused.remedy()),
            (ErrorKind::Forbidden, Remedy::AskOperator),
            "{refused}"
        );
    }

    let [ca, certificate, key] = pem(&issue(test, "renewed", ""));
    let wrong = clusters[1].replace_certificate(&ca, &certificate, "no key").expect_err("refused");
    assert!(wrong.kind() == ErrorKind::Config && wrong.to_string().contains("the key in memory"), "{wrong}");
    clusters[1].replace_certificate(ca, certificate, key).expect("replaced");
    for cluster in clusters {
        let bucket = cluster.bucket("files").expect("a name");
        bucket
            .put("renewed", Content::new(1, 300_000).bytes())
            .await
            .expect("the first call has the new certificate");
    }
}

/// The bytes that this process has received on its TCP connections.
fn bytes_received() -> u64 {
    let mut total = 0;
    let sockets =
        program::run(Command::new("ss").args(["--tcp", "--info", "--processes", "--oneline"])).ok().out;
    for socket in sockets.lines().filter(|line| line.contains(&format!("pid={},", std::process::id()))) {
        let received = socket.split_whitespace().find_map(|word| word.strip_prefix("bytes_received:"));
        total += received.map_or(0, |bytes| bytes.parse::<u64>().expect("a number"));
    }
    total
}

async fn scattered_reads_are_cheap(test: &TestCluster) {
    let content = Content::new(1, 40_000_000);
    let cluster = builder(test).memory_limit(64 << 20).connect().await.expect("connected");
    let bucket = cluster.bucket("files").expect("a name");
    bucket.put("archive", content.bytes()).await.expect("stored");
    let before = bytes_received();
    let mut reader = bucket.reader("archive").await.expect("opened");
    for place in (0..10).map(|step| step * 7 % 10 * 3_900_000) {
        let mut found = [0; 100];
        reader.seek(SeekFrom::Start(place)).await.expect("a position");
        reader.read_exact(&mut found).await.expect("read");
        assert_eq!(found[..], content.slice(place..place + 100));
    }
    let moved = bytes_received() - before;
    assert!((1000..=2_000_000).contains(&moved), "{moved} bytes");

    drop(reader);
    bucket.head("absent").await.expect_err("no object");
    let metrics = cluster.metrics();
    assert_eq!((metrics.calls["put"].succeeded, metrics.calls["head"].failed), (1, 1));
    assert_eq!((metrics.bytes_put, metrics.memory_bytes), (40_000_000, 0));
    assert!((1000..=moved).contains(&metrics.bytes_read), "{metrics:?}");
    cluster.close().await;
    let closed = bucket.head("archive").await.expect_err("closed");
    assert_eq!((closed.kind(), closed.remedy()), (ErrorKind::Closed, Remedy::FixRequest));
}

async fn small_mistakes_are_named(test: &TestCluster) {
    let bucket = test.bucket();
    let path = "empty".into();
    let version = bucket.put("empty", "").await.expect("stored").version;
    let range = bucket.get("empty").range(0..5).await.expect_err("no such bytes");
    assert!(range.to_string().contains("the object is empty"), "{range}");
    assert_eq!(bucket.lock_of("empty", Some(version)).await.expect("found"), cadole::Lock::default());
    let elsewhere = test.cluster().bucket("absent").expect("a name").head("a").await.expect_err("no bucket");
    let absent = bucket.head("a").await.expect_err("no object");
    assert_eq!([elsewhere.kind(), absent.kind()], [ErrorKind::NoSuchBucket, ErrorKind::NoSuchObject]);
    assert_eq!(std::io::Error::from(absent).kind(), std::io::ErrorKind::NotFound);
    for wrong in [Cluster::builder(), builder(test).memory_limit(256), builder(test).timeout(Duration::ZERO)]
    {
        assert_eq!(wrong.connect().await.expect_err("refused").kind(), ErrorKind::Config);
    }

    let store = bucket.object_store();
    store.rename(&path, &path).await.expect("renamed");
    assert_eq!(bucket.head("empty").await.expect("it stays").version, version);
    let id = store.create_multipart(&path).await.expect("begun");
    let mut parts = Vec::new();
    for (index, text) in ["a", "b", "c"].into_iter().enumerate() {
        parts.push(store.put_part(&path, &id, index, PutPayload::from(text)).await.expect("stored"));
    }
    parts.remove(1);
    store.complete_multipart(&path, &id, parts).await.expect_err("a part is left out");
    store.abort_multipart(&path, &id).await.expect("aborted");
    bucket.delete_versions([("empty", version)]).await.expect("deleted");
    bucket.head("empty").await.expect_err("deleted");
}

/// The runtimes that use the handles have neither sockets nor timers, and the first one stays idle.
fn handles_need_no_runtime(builder: Builder) {
    let [first, second] =
        [(); 2].map(|()| tokio::runtime::Builder::new_current_thread().build().expect("a runtime"));
    let cluster = first.block_on(builder.connect()).expect("connected");
    let bucket = cluster.bucket("files").expect("a name");
    let timers = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    let wait_until = |what: &str, holds: fn(u64) -> bool| {
        let check = async || holds(bucket.settings().await.expect("settings").upload_bytes).then_some(());
        timers.block_on(eventually(what, check));
    };

    let mut writer = second.block_on(bucket.writer("dropped").into_future()).expect("opened");
    second.block_on(writer.write_all(&Content::new(1, 5 << 20).bytes())).expect("written");
    wait_until("the put has a part", |bytes| bytes > 0);
    drop(writer);
    wait_until("the part is gone", |bytes| bytes == 0);
    let reader = second.block_on(bucket.reader("archive")).expect("opened");
    drop((first, second));
    drop((reader, bucket, cluster));
}

/// A test runner ends a test that hangs with SIGKILL to its process group.
#[tokio::test]
async fn a_killed_test_leaves_nothing() {
    let parent = tempfile::tempdir().expect("a directory");
    let directory = parent.path().join("cluster");
    let mut dev = Command::new(program::path("cadoled"));
    dev.args(["dev", "--temporary", "--base-port=0", "--disks=1", "--dir"]).arg(&directory);
    let mut supervisor =
        dev.process_group(0).stdin(Stdio::piped()).stdout(Stdio::null()).spawn().expect("started");
    let pids = async || {
        let pids = ["meta-1", "node-1", "node-6"].map(|name| launcher::Daemon::new(&directory, name).pid());
        pids.into_iter().collect::<Option<Vec<u32>>>()
    };
    let pids = eventually("the daemons run", pids).await;
    launcher::Daemon::new(&directory, "node-1").pause().expect("paused");
    kill_process_group(Pid::from_child(&supervisor), Signal::KILL).expect("killed");
    supervisor.wait().expect("ended");

    eventually("the files are gone", async || (!directory.exists()).then_some(())).await;
    let runs = |pid: &u32| std::fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| !line.is_empty());
    assert!(!pids.iter().any(runs));
}
