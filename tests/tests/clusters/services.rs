//! The calls of `cadole` that services use beyond single puts and gets, on clusters of `cadole-test`.

use std::io::{BufRead, BufReader, SeekFrom};
use std::process::{Command, Stdio};
use std::time::Duration;

use cadole::{Bucket, Error, ErrorCode, ExpiryRule, GetError, Resumed, Version};
use cadole_test::TestCluster;
use futures_util::{StreamExt, TryStreamExt, stream};
use proto::wire;
use tests::{Content, eventually, has_had_a_stall, key, program};
use tokio::io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt};

const STRIPE: u64 = 4 << 20;

pub(crate) async fn start() -> TestCluster {
    TestCluster::start_with(program::path("cadoled")).await.expect("a cluster")
}

pub(crate) fn clusterctl(test: &TestCluster, line: &str) -> Command {
    let mut command = Command::new(program::path("clusterctl"));
    command.env("CADOLE_CONFIG", test.directory().join("clusterctl.toml")).args(line.split(' '));
    command
}

async fn upload_bytes_become(bucket: &Bucket, bytes: u64) {
    let are_there = async || (bucket.settings().await.expect("settings").upload_bytes == bytes).then_some(());
    eventually("the uploads have the expected bytes", are_there).await;
}

pub(crate) fn inner(error: &std::io::Error) -> &Error {
    error.get_ref().and_then(|error| error.downcast_ref()).expect("an error of the library")
}

/// A test loses a rack, and leaves neither a process nor a file, also after a panic.
#[tokio::test(flavor = "multi_thread")]
async fn a_test_cluster_cleans_up() {
    let test = start().await;
    let content = Content::new(1, 300_000);
    test.bucket().put("a", content.bytes()).await.expect("stored");
    // On a busy machine, the put may have gone on without a stalled node.
    program::run(&mut clusterctl(&test, "status --wait 120")).ok();
    test.kill("rack-1").await.expect("killed");
    assert_eq!(
        content.difference(&test.bucket().get("a").await.expect("found").bytes().await.expect("read")),
        None
    );
    test.bucket().put("small", vec![1; 64 << 10]).await.expect("two copies are enough");
    let receipt = test.bucket().put("b", content.bytes()).await.expect("two racks have enough disks");
    assert!(receipt.below_policy, "{receipt}");
    test.restart("rack-1").await.expect("started");
    test.bucket().put("b", content.bytes()).await.expect("the rack serves at once");
    test.kill("metas").await.expect("killed");
    test.restart("meta-1").await.expect("one server awaits no leader");
    test.restart("meta-2").await.expect("started");
    test.bucket().put("c", content.bytes()).await.expect("a majority serves at once");
    let wrong = test.kill("rack-9").await.expect_err("no such rack");
    assert!(wrong.to_string().contains("names no daemon"), "{wrong}");

    let directory = test.directory().to_owned();
    let pids = ["meta-1", "node-1", "node-6"]
        .map(|name| launcher::Daemon::new(&directory, name).pid().expect("it runs"));
    let panicked = tokio::spawn(async move {
        let _test = test;
        panic!("a test fails");
    });
    assert!(panicked.await.is_err() && !directory.exists());
    let runs = |pid: &u32| std::fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| !line.is_empty());
    assert!(!pids.iter().any(runs));

    let missing = TestCluster::start_with("no-such-cadoled").await.expect_err("no program");
    assert!(missing.to_string().contains("cargo install"), "{missing}");
    let existing = tempfile::tempdir().expect("a directory");
    let mut dev = Command::new(program::path("cadoled"));
    program::run(dev.args(["dev", "--temporary", "--dir"]).arg(existing.path()))
        .failed_with(&["needs a new directory"]);
    assert!(existing.path().exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn services_have_all_calls() {
    let test = start().await;
    let bucket = async |name| test.cluster().ensure_bucket(name).await.expect("created");
    versions_are_read_and_deleted(&bucket("versions").await).await;
    listings_go_on_and_many_are_deleted(&bucket("many").await).await;
    settings_read_back(&bucket("settings").await).await;
    writers_commit_at_their_finish(&test, &bucket("writers").await).await;
    readers_stay_on_their_version(&bucket("readers").await).await;
    uploads_are_resumed(&bucket("uploads").await).await;
    program::run(&mut clusterctl(&test, "profile create rs-2-1 --k 2 --m 1")).ok();
    let refused = test.cluster().ensure_bucket("new").await.expect_err("two profiles");
    assert!(refused.to_string().contains("rs-4-2, rs-2-1"), "{refused}");
    let other = test.cluster().create_bucket("other", "rs-2-1").await.expect("created");
    copies_keep_their_metadata(&bucket("files").await, &other).await;
}

async fn versions_are_read_and_deleted(bucket: &Bucket) {
    let put = async |text| bucket.put("a", text).await.expect("stored").version;
    let text = async |get: cadole::Get| get.await?.bytes().await;
    let before_versioning = put("first").await;
    bucket.set_versioning(true).await.expect("enabled");
    let second = put("second").await;
    let third = put("third").await;
    assert_eq!(text(bucket.get("a").version(before_versioning)).await.expect("read"), "first");
    assert_eq!(text(bucket.get("a").version(second).suffix(3)).await.expect("read"), "ond");
    assert_eq!(text(bucket.get("a").if_version(third).suffix(99)).await.expect("read"), "third");
    assert!(
        text(bucket.get("a").if_version(second).range(99..))
            .await
            .expect_err("replaced")
            .is_precondition_failed()
    );
    assert_eq!(bucket.head_version("a", second).await.expect("found").size, 6);

    assert!(bucket.delete("a").await.expect("deleted"));
    let versions: Vec<_> = bucket.versions("").try_collect().await.expect("listed");
    let marker = versions[0].info.version;
    let listed =
        Vec::from_iter(versions.iter().map(|it| (it.info.version, it.is_latest, it.is_delete_marker)));
    assert_eq!(
        listed,
        [
            (marker, true, true),
            (third, false, false),
            (second, false, false),
            (before_versioning, false, false)
        ]
    );
    for absent in
        [bucket.get("a"), bucket.get("a").version(marker), bucket.get("a").version(Version(third.0 + 99))]
    {
        assert!(absent.await.expect_err("no object").is_not_found());
    }
    bucket.set_tags("a", Some(second), [("read", "yes")]).await.expect("set");
    let unnamed = bucket.set_tags("a", Some(before_versioning), [("read", "no")]).await.expect_err("refused");
    assert!(unnamed.to_string().contains("put without versioning"), "{unnamed}");
    for (version, existed) in [(marker, true), (third, true), (third, false), (before_versioning, true)] {
        assert_eq!(bucket.delete("a").version(version).await.expect("deleted"), existed, "{version}");
    }
    let zero = bucket.delete("a").version(Version(0)).await.expect_err("0 would mean the latest version");
    assert_eq!(zero.code(), Some(ErrorCode::InvalidRequest));
    assert_eq!(text(bucket.get("a")).await.expect("read"), "second");
    assert_eq!(bucket.versions("").count().await, 1);
}

async fn listings_go_on_and_many_are_deleted(bucket: &Bucket) {
    let keys = Vec::from_iter((0..1100).map(|number| format!("{}/{number:04}", number / 500)));
    let puts = stream::iter(keys.clone()).map(|key| bucket.put(key, "").into_future());
    puts.buffer_unordered(100).try_collect::<Vec<_>>().await.expect("stored");
    assert_eq!(bucket.versions("").count().await, 1100);
    let rest: Vec<_> = bucket.list("2/").start_after("2/1097").try_collect().await.expect("listed");
    assert_eq!(Vec::from_iter(rest.iter().map(|it| it.key.as_str())), ["2/1098", "2/1099"]);
    assert_eq!(bucket.list("1/").start_after("2").count().await, 0);
    let folders: Vec<_> = bucket.list_folder("").start_after("0/").try_collect().await.expect("listed");
    assert_eq!(Vec::from_iter(folders.iter().map(cadole::Entry::key)), ["1/", "2/"]);
    bucket.delete_many(["0/0000", ""]).await.expect_err("an empty key");
    bucket.delete_many(&keys[1..]).await.expect("deleted");
    assert_eq!(bucket.list("").count().await, 1);
}

async fn settings_read_back(bucket: &Bucket) {
    let day = Duration::from_hours(24);
    let rule = ExpiryRule::new("logs", "logs/").objects_after(30 * day).older_versions_after(day);
    assert_eq!(rule.prefix(), b"logs/");
    assert_eq!(
        [rule.object_age(), rule.older_version_age(), rule.upload_age()],
        [Some(30 * day), Some(day), None]
    );
    bucket.set_expiry([rule.clone()]).await.expect("set");
    bucket.set_expiry([ExpiryRule::new("no age", "")]).await.expect_err("the rule does nothing");
    bucket.set_bucket_tags([("owner", "archives")]).await.expect("set");
    bucket.enable_lock(Some((cadole::LockMode::Governance, day))).await.expect("set");
    bucket.set_versioning(false).await.expect_err("object lock needs versions");
    bucket.put("a", "text").tag("state", "new").await.expect("stored");
    assert_eq!(bucket.tags("a", None).await.expect("found")["state"], "new");
    bucket.set_tags("a", None, [("read", "yes")]).await.expect("set");
    assert_eq!(Vec::from_iter(bucket.tags("a", None).await.expect("found").into_keys()), ["read"]);
    let settings = bucket.settings().await.expect("found");
    assert_eq!(
        (settings.profile.as_str(), settings.is_versioned, settings.objects, settings.bytes),
        ("rs-4-2", true, 1, 4)
    );
    assert_eq!((settings.expiry, settings.tags["owner"].as_str()), (vec![rule], "archives"));
    assert_eq!(settings.default_retention, Some((cadole::LockMode::Governance, day)));
}

async fn writers_commit_at_their_finish(test: &TestCluster, bucket: &Bucket) {
    let content = Content::new(1, 2 * STRIPE + 5);
    let mut dropped = bucket.writer("a").await.expect("opened");
    dropped.write_all(&content.bytes()).await.expect("written");
    upload_bytes_become(bucket, 2 * STRIPE).await;
    dropped.shutdown().await.expect("shut down");
    drop(dropped);
    upload_bytes_become(bucket, 0).await;
    assert!(bucket.head("a").await.expect_err("nothing is visible").is_not_found());

    // A stall of the machine must not exceed this limit.
    let idle = Duration::from_secs(10);
    let mut writer = bucket
        .writer("a")
        .content_type("video/mp4")
        .tag("a", "b")
        .if_absent()
        .timeout(idle)
        .await
        .expect("opened");
    writer.write_all(&content.slice(0..STRIPE + 1)).await.expect("written");
    // The pause of the program is the case under test.
    tokio::time::sleep(idle + Duration::from_secs(3)).await;
    writer.write_all(&content.slice(STRIPE + 1..2 * STRIPE + 5)).await.expect("written");
    let cadole::FullReceipt { receipt, sites, .. } = writer.finish_with_sites().await.expect("stored");
    assert_eq!(receipt.crc32c, content.crc32c());
    // The racks of one room are no sites.
    assert_eq!((sites.sites, bucket.site_tolerance("a").await.expect("found")), (0, sites));
    let is_whole = receipt.to_string() == "tolerates: 2 disks, 1 rack";
    assert!(is_whole || has_had_a_stall(test.directory()), "{receipt}");
    let object = bucket.get("a").await.expect("found");
    assert_eq!(
        (object.info().content_type.as_str(), bucket.tags("a", None).await.expect("found").len()),
        ("video/mp4", 1)
    );
    assert_eq!(content.difference(&object.bytes().await.expect("read")), None);
    let second = bucket.writer("a").if_absent().await.expect("opened");
    assert!(second.finish().await.expect_err("the key is taken").is_precondition_failed());

    let mut invalid = bucket.writer("b").content_type("t".repeat(999)).await.expect("opened");
    let error = invalid.write_all(&content.bytes()).await.expect_err("the put has failed");
    assert!(inner(&error).to_string().contains("content type"), "{error}");
    invalid.finish().await.expect_err("the put has failed");
}

async fn readers_stay_on_their_version(bucket: &Bucket) {
    let size = 2 * STRIPE + 5;
    let content = Content::new(1, size);
    for is_versioned in [false, true] {
        if is_versioned {
            bucket.set_versioning(true).await.expect("enabled");
        }
        bucket.put("a", content.bytes()).await.expect("stored");
        let mut reader = bucket.reader("a").await.expect("opened");
        let mut read = [0; 10];
        for (to, position) in [
            (SeekFrom::End(-10), size - 10),
            (SeekFrom::Start(STRIPE - 3), STRIPE - 3),
            (SeekFrom::Current(7), STRIPE + 14),
        ] {
            assert_eq!(reader.seek(to).await.expect("a position"), position);
            reader.read_exact(&mut read).await.expect("read");
            assert_eq!(read[..], content.slice(position..position + 10));
        }
        reader.seek(SeekFrom::Current(i64::MIN)).await.expect_err("before the first byte");
        reader.seek(SeekFrom::End(9)).await.expect("behind the end");
        assert_eq!(reader.read(&mut read).await.expect("the end"), 0);
        bucket.put("a", "another version").await.expect("replaced");
        reader.rewind().await.expect("a position");
        let mut all = Vec::new();
        match reader.read_to_end(&mut all).await {
            Ok(_) => assert_eq!((is_versioned, content.difference(&all)), (true, None)),
            Err(error) => assert!(
                !is_versioned && matches!(inner(&error), Error::Get(GetError::Changed { .. })),
                "{error}"
            ),
        }
    }
}

async fn uploads_are_resumed(bucket: &Bucket) {
    let content = Content::new(1, 2 * STRIPE + 5);
    let upload = bucket.create_upload("a").metadata("made-by", "test").await.expect("begun");
    let id = upload.id().to_string().parse().expect("an id");
    let hanging =
        stream::iter([Ok::<_, std::io::Error>(content.slice(0..STRIPE + 9))]).chain(stream::pending());
    tokio::select! {
        ended = upload.put(cadole::Body::stream(hanging)).into_future() => panic!("{ended:?}"),
        () = upload_bytes_become(bucket, STRIPE) => {}
    }
    assert_eq!(bucket.uploads("").await.expect("listed"), [(key("a"), id)]);
    assert!(bucket.resume_upload("b", id).await.expect_err("another key").is_not_found());
    let Ok(Resumed::Open(upload)) = bucket.resume_upload("a", id).await else { panic!("the upload is open") };
    assert_eq!((upload.offset(), upload.crc32c()), (STRIPE, Content::new(1, STRIPE).crc32c()));
    let receipt = upload.put(content.slice(STRIPE..2 * STRIPE + 5)).if_absent().await.expect("stored");
    assert_eq!((receipt.size, receipt.crc32c), (2 * STRIPE + 5, content.crc32c()));
    assert_eq!(bucket.head("a").await.expect("found").user_metadata["made-by"], "test");
    assert!(
        matches!(bucket.resume_upload("a", id).await, Ok(Resumed::Completed(version)) if version == receipt.version)
    );

    let empty = bucket.create_upload("empty").await.expect("begun");
    assert_eq!(empty.put("").await.expect("stored").size, 0);
    let aborted = bucket.create_upload("a").await.expect("begun").id();
    bucket.abort_upload("a", aborted).await.expect("aborted");
    assert!(bucket.resume_upload("a", aborted).await.expect_err("aborted").is_not_found());
}

async fn copies_keep_their_metadata(bucket: &Bucket, of_other_profile: &Bucket) {
    let content = Content::new(1, 300_000);
    let version = bucket
        .put("a", content.bytes())
        .content_type("text/csv")
        .tag("a", "b")
        .await
        .expect("stored")
        .version;
    for to in [bucket, of_other_profile] {
        let copy = || bucket.copy("a", "copy").to_bucket(to).source_version(version).if_absent();
        let made = copy().await.expect("copied");
        assert!(copy().await.expect_err("the target exists").is_precondition_failed());
        let object = to.get("copy").if_version(made).await.expect("found");
        assert_eq!(
            (object.info().content_type.as_str(), to.tags("copy", None).await.expect("found").len()),
            ("text/csv", 1)
        );
        assert_eq!(content.difference(&object.bytes().await.expect("read")), None);
    }
    assert!(bucket.copy("absent", "copy").await.expect_err("no source").is_not_found());

    let encryption = Some(wire::Encryption { sealed_key: vec![7; 60].into(), ..Default::default() });
    let facts = Some(wire::S3Facts { encryption, ..Default::default() });
    bucket
        .client()
        .put_described(&key("secret"), content.bytes(), Default::default(), facts)
        .await
        .expect("stored");
    let errors = [
        bucket.get("secret").await.map(drop),
        bucket.reader("secret").await.map(drop),
        bucket.copy("secret", "plain").to_bucket(of_other_profile).await.map(drop),
    ];
    assert!(errors.iter().all(|error| matches!(error, Err(Error::Encrypted { .. }))), "{errors:?}");
}

/// Programs whose input stalls are ended while they have a part. `clusterctl` removes it, and the example `backup` goes on behind it.
#[tokio::test(flavor = "multi_thread")]
async fn interrupted_programs_lose_nothing() {
    let test = start().await;
    let directory = tempfile::tempdir().expect("a directory");
    let content = Content::new(1, 2 * STRIPE + 5);
    let stalled = |command: &mut Command| {
        let mut child = command.stdin(Stdio::piped()).spawn().expect("started");
        std::io::Write::write_all(child.stdin.as_mut().expect("a pipe"), &content.slice(0..STRIPE + 9))
            .expect("written");
        child
    };
    let mut put = stalled(&mut clusterctl(&test, "object put - files/a"));
    // A wait would close the pipe, and so end the object.
    let _pipe = put.stdin.take();
    upload_bytes_become(&test.bucket(), STRIPE).await;
    rustix::process::kill_process(rustix::process::Pid::from_child(&put), rustix::process::Signal::TERM)
        .expect("a signal");
    assert_eq!(std::os::unix::process::ExitStatusExt::signal(&put.wait().expect("ended")), Some(15));
    assert_eq!(test.bucket().settings().await.expect("settings").upload_bytes, 0);

    let bucket = test.cluster().ensure_bucket("examples").await.expect("created");
    let file = directory.path().join("data");
    let backup = || {
        let mut command = Command::new(program::path("examples/backup"));
        command.arg("data").current_dir(&directory).env("CADOLE_CONFIG", test.config_file());
        command
    };
    std::os::unix::fs::symlink("/dev/stdin", &file).expect("a link");
    let mut first = stalled(&mut backup());
    upload_bytes_become(&bucket, STRIPE).await;
    first.kill().and_then(|()| first.wait()).expect("killed");
    std::fs::remove_file(&file).expect("removed");
    std::fs::write(&file, Content::new(2, 3 * STRIPE).bytes()).expect("written");
    program::run(&mut backup()).failed_with(&["has changed"]);
    std::fs::write(&file, content.bytes()).expect("written");
    let said = program::run(&mut backup()).ok();
    assert!(said.out.contains(&format!("resuming at byte {STRIPE}")), "{said:?}");
    assert_eq!(
        content.difference(&bucket.get("data").await.expect("found").bytes().await.expect("read")),
        None
    );
}

/// The example `web_service` stores an upload, and answers each kind of range.
#[tokio::test(flavor = "multi_thread")]
async fn the_web_service_streams() {
    let test = start().await;
    let mut service = Command::new(program::path("examples/web_service"));
    service.arg("127.0.0.1:0").env("CADOLE_CONFIG", test.config_file());
    let mut service = Killed(service.stdout(Stdio::piped()).spawn().expect("started"));
    let line = BufReader::new(service.0.stdout.take().expect("a pipe"))
        .lines()
        .next()
        .expect("a line")
        .expect("text");
    let url = format!("http://{}/films/a", line.rsplit(' ').next().expect("an address"));
    let curl = |arguments: &[&str]| {
        let mut curl = Command::new("curl");
        program::run(
            curl.args(["--silent", "--noproxy", "*", "--write-out", " %{http_code}", &url]).args(arguments),
        )
        .ok()
        .out
    };
    assert!(curl(&[]).ends_with(" 404"));
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, "0123456789".repeat(900_000)).expect("written");
    let answer = curl(&["-T", &file.path().to_string_lossy()]);
    assert!(answer.starts_with("tolerates: "), "{answer}");
    assert!(
        answer.starts_with("tolerates: 2 disks, 1 rack") || has_had_a_stall(test.directory()),
        "{answer}"
    );
    assert_eq!(curl(&[]).len(), 9_000_004);
    assert!(curl(&["-r", "9000000-"]).ends_with(" 416"));
    for (range, expected) in [("4194302-4194305", "2345 206"), ("8999998-", "89 206"), ("-3", "789 206")] {
        assert_eq!(curl(&["-r", range]), expected, "{range}");
    }
}

struct Killed(std::process::Child);

impl Drop for Killed {
    fn drop(&mut self) {
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}
