//! Objects of all sizes in a healthy cluster.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use cadoled::dev;
use client::{Bucket, DeleteError, GetError, ListOptions, Precondition, PutError, PutOptions, Tolerance};
use futures_util::{StreamExt, stream};
use launcher::Shape;
use os::Host;
use proto::{ErrorCode, ExtentId, Version};
use serde_json::{Value, json};
use tests::program::{self, Said};
use tests::{Content, TestCluster, get, get_range, has_had_a_stall, key, peer, put, put_with, shape, shards};

/// A stripe of `rs-4-2`.
const STRIPE: u64 = 4 * 1024 * 1024;
const SIZES: [u64; 14] = [
    0,
    1,
    63,
    4096,
    4097,
    64 * 1024,
    64 * 1024 + 1,
    1024 * 1024,
    STRIPE - 1,
    STRIPE,
    STRIPE + 1,
    2 * STRIPE + 1024 * 1024,
    9 * 1024 * 1024 + 3,
    20_000_000,
];
const HEALING: Duration = Duration::from_secs(60);

async fn put_all(cluster: &TestCluster, bucket: &Bucket<Host>, prefix: &str) -> Vec<(String, Content)> {
    let mut objects = Vec::new();
    for (i, size) in SIZES.into_iter().enumerate() {
        let (name, content) = (format!("{prefix}/{size}"), Content::new(i as u64, size));
        let receipt = put(bucket, &name, content).await.expect(&name);
        assert_eq!(receipt.size, size);
        let is_whole = receipt.slots_missing == 0 && !receipt.below_policy;
        assert!(is_whole || has_had_a_stall(cluster.path()), "{name}: {receipt}");
        if is_whole && size > 4096 {
            // Erasure-coded objects have two slots of each group in each of three racks. Replicated objects have three
            // copies in two or three racks.
            let Tolerance { disks, nodes, racks } = receipt.tolerates;
            let most = if size <= 64 * 1024 { 2 } else { 1 };
            assert!((disks, nodes) == (2, 2) && (1..=most).contains(&racks), "{name}: {receipt}");
        }
        assert_eq!(receipt.crc32c, content.crc32c(), "{name}");
        objects.push((name, content));
    }
    objects
}

/// Objects with sizes around every threshold (inline, small, block, stripe, several stripes) come from a source of
/// unknown size. Each reads back unchanged, as a whole and in part, and its receipt promises to tolerate the loss of
/// two disks or one rack.
#[tokio::test(flavor = "multi_thread")]
async fn every_size_reads_back() {
    let cluster = TestCluster::start(shape()).await;
    let bucket = cluster.bucket().await;
    let objects = put_all(&cluster, &bucket, "sizes").await;
    for (name, content) in &objects {
        let info = bucket.head(&key(name)).await.expect(name);
        assert_eq!(info.size, content.size, "{name}");
        assert_eq!(info.crc32c, content.crc32c(), "{name}");
        let bytes = get(&bucket, name).await.expect(name);
        assert_eq!(content.difference(&bytes), None, "{name}");
    }
    // Another client, which did not write the object, reads the same.
    let other = cluster.bucket().await;
    for (name, content) in &objects {
        assert_eq!(content.difference(&get(&other, name).await.expect(name)), None, "{name}");
    }
}

/// A put goes on without a node that stands still, and the harness sees the stall and waits for the repair.
#[tokio::test(flavor = "multi_thread")]
async fn a_stalled_node_explains_a_missing_slot() {
    // With one disk in each node, no other group can replace the one with the stalled node.
    let cluster = TestCluster::start(Shape { metas: 1, disks: 1, ..shape() }).await;
    let bucket = cluster.bucket().await;
    cluster.pause("node-1");
    let receipt = put(&bucket, "a", Content::new(1, 300_000)).await.expect("a receipt");
    cluster.resume("node-1");
    assert_eq!(receipt.slots_missing, 1, "{receipt}");
    assert!(has_had_a_stall(cluster.path()));
    cluster.settle().await;
    assert_eq!(bucket.stat(&key("a")).await.expect("stat").tolerates.disks, 2);
}

/// A range returns exactly its bytes: at the start, within a block, across blocks, shards and stripes, and up to or
/// beyond the end. A range that begins after the end is refused.
#[tokio::test(flavor = "multi_thread")]
async fn ranges_are_exact() {
    let cluster = TestCluster::start(shape()).await;
    let bucket = cluster.bucket().await;
    for size in [1, 100, 4096, 50_000, 300_000, 2 * STRIPE + 77_777] {
        let (name, content) = (format!("ranges/{size}"), Content::new(size, size));
        put(&bucket, &name, content).await.expect("put");
        let middle = size / 2;
        let ranges = [
            0..1,
            0..size,
            0..u64::MAX,
            middle..middle + 1,
            size - 1..size,
            size - 1..size + 100,
            middle.saturating_sub(70_000)..middle + 70_000,
            (size / 3).saturating_sub(1)..size * 2 / 3,
            STRIPE - 10..STRIPE + 10,
            1024 * 1024 - 1..1024 * 1024 + 1,
            65_535..65_537,
        ];
        for range in ranges.into_iter().filter(|range| range.start < size) {
            let bytes = get_range(&bucket, &name, range.clone()).await.expect("a range");
            assert!(bytes == content.slice(range.clone()), "{name} {range:?}: {} bytes", bytes.len());
        }
        for range in [size + 1..size + 2, 10 * STRIPE..11 * STRIPE] {
            let error = get_range(&bucket, &name, range.clone()).await.expect_err("beyond the end");
            assert!(matches!(error, GetError::BadRange { .. }), "{name} {range:?}: {error}");
        }
    }
}

/// An overwrite replaces the whole object, from any size class to any other, and the version increases.
#[tokio::test(flavor = "multi_thread")]
async fn overwrites_replace_the_whole() {
    let cluster = TestCluster::start(shape()).await;
    let bucket = cluster.bucket().await;
    let sizes = [10, 5_000_000, 50_000, 0, 200_000, 4096, 100_000, 5_000_001, 3];
    let mut before = Version(0);
    for (seed, size) in (100..).zip(sizes) {
        let content = Content::new(seed, size);
        let receipt = put(&bucket, "overwritten", content).await.expect("put");
        assert!(receipt.version > before, "{:?} after {before:?}", receipt.version);
        before = receipt.version;
        assert_eq!(content.difference(&get(&bucket, "overwritten").await.expect("get")), None);
    }
}

/// Conditional puts and deletes take effect only if their condition holds, and report an error otherwise. If many
/// clients put the same absent key at once, exactly one succeeds.
#[tokio::test(flavor = "multi_thread")]
async fn preconditions_hold() {
    let cluster = TestCluster::start(shape()).await;
    let bucket = cluster.bucket().await;
    let under = |precondition| PutOptions { precondition, ..PutOptions::default() };
    let first = Content::new(1, 100_000);
    let receipt = put_with(&bucket, "if", first, under(Precondition::IfAbsent)).await.expect("absent");
    let wrong = Version(receipt.version.0 + 1_000_000);
    for condition in [Precondition::IfAbsent, Precondition::IfVersion(wrong)] {
        let error = put_with(&bucket, "if", Content::new(2, 100_000), under(condition)).await;
        let error = error.expect_err("the condition does not hold");
        assert!(matches!(error, PutError::PreconditionFailed(_)), "{error}");
        assert_eq!(first.difference(&get(&bucket, "if").await.expect("get")), None);
    }
    let second = Content::new(3, 7);
    let swapped = put_with(&bucket, "if", second, under(Precondition::IfVersion(receipt.version))).await;
    let swapped = swapped.expect("the version was right");
    let refused = bucket.delete(&key("if"), Precondition::IfVersion(receipt.version)).await;
    assert!(matches!(refused, Err(DeleteError::PreconditionFailed(_))), "{refused:?}");
    let deleted = bucket.delete(&key("if"), Precondition::IfVersion(swapped.version)).await;
    assert!(deleted.expect("the version was right"));

    let racers = (0..8).map(|seed| {
        let bucket = &bucket;
        async move {
            let content = Content::new(seed, 10_000);
            let put = put_with(bucket, "race", content, under(Precondition::IfAbsent)).await;
            put.map(|_| content)
        }
    });
    let outcomes: Vec<_> = stream::iter(racers).buffer_unordered(8).collect().await;
    let winners: Vec<_> = outcomes.iter().filter_map(|outcome| outcome.as_ref().ok()).collect();
    assert_eq!(winners.len(), 1, "{outcomes:?}");
    assert_eq!(winners[0].difference(&get(&bucket, "race").await.expect("get")), None);
}

/// A deleted object is gone for every reader. Deleting it again reports that it did not exist. Its shards are removed
/// from the disks after the grace, and those of other objects remain.
#[tokio::test(flavor = "multi_thread")]
async fn deletes_are_idempotent_and_free_the_disks() {
    let cluster = TestCluster::start(shape()).await;
    let bucket = cluster.bucket().await;
    let content = Content::new(9, 2_000_000);
    put(&bucket, "fleeting", content).await.expect("put");
    put(&bucket, "neighbour", content).await.expect("put");
    cluster.settle().await;
    let extent = bucket.stat(&key("fleeting")).await.expect("stat").extents[0].id.clone();
    let extent = ExtentId::from_wire(&extent).expect("an extent");
    let on_disk = |cluster: &TestCluster| {
        shards::all(cluster.path()).iter().filter(|shard| shard.name.extent == extent).count()
    };
    assert_eq!(on_disk(&cluster), 6, "shards of {extent}");
    assert!(bucket.delete(&key("fleeting"), Precondition::None).await.expect("deleted"));
    assert!(!bucket.delete(&key("fleeting"), Precondition::None).await.expect("again"));
    for error in [
        get(&bucket, "fleeting").await.map(drop).expect_err("gone"),
        bucket.head(&key("fleeting")).await.map(drop).expect_err("gone"),
    ] {
        assert!(matches!(error, GetError::NoSuchObject(_)), "{error}");
    }
    let operator = cluster.operator().await;
    operator.admin().request_change(proto::wire::change_request::Change::GraceMs(0)).await.expect("no grace");
    let dropped = |status: &proto::wire::GetStatusReply| {
        let files = on_disk(&cluster);
        (files > 0 || status.garbage_extents > 0)
            .then(|| format!("{files} files, {} extents to drop", status.garbage_extents))
    };
    cluster.wait_for(&operator, HEALING, "the deleted shards are gone", dropped).await;
    assert_eq!(content.difference(&get(&bucket, "neighbour").await.expect("get")), None);
}

/// Content type and user metadata are returned unchanged up to their limits. Longer values are refused.
#[tokio::test(flavor = "multi_thread")]
async fn metadata_comes_back() {
    let cluster = TestCluster::start(shape()).await;
    let bucket = cluster.bucket().await;
    let user_metadata: BTreeMap<String, String> =
        [("author", "Émile"), ("empty", ""), ("big", &"x".repeat(2000))]
            .map(|(k, v)| (k.into(), v.into()))
            .into();
    let options = PutOptions {
        content_type: "text/plain; charset=utf-8".into(),
        user_metadata: user_metadata.clone(),
        ..PutOptions::default()
    };
    for size in [5, 5_000] {
        put_with(&bucket, "described", Content::new(1, size), options.clone()).await.expect("put");
        let info = bucket.head(&key("described")).await.expect("head");
        assert_eq!(info.content_type, "text/plain; charset=utf-8");
        assert_eq!(info.user_metadata, user_metadata);
    }
    let too_much =
        PutOptions { user_metadata: [("k".to_owned(), "v".repeat(3000))].into(), ..PutOptions::default() };
    let error = put_with(&bucket, "described", Content::new(1, 1), too_much).await.expect_err("too much");
    assert!(error.to_string().contains("user metadata"), "{error}");
}

/// Lists three thousand keys in pages of several sizes, with prefixes, with a delimiter, and continued from a token by
/// another client. Each key appears exactly once and in order.
#[tokio::test(flavor = "multi_thread")]
async fn listings_are_complete_and_ordered() {
    let cluster = TestCluster::start(shape()).await;
    let operator = cluster.operator().await;
    let tenant = operator.tenant("demo".parse().expect("a name"));
    let name = "listed".parse().expect("a name");
    tenant.create_bucket(&name, &"rs-4-2".parse().expect("a name")).await.expect("a bucket");
    let bucket = tenant.bucket(name);

    let mut names: Vec<String> = (0..3000).map(|i| format!("d{}/é{}/{i}", i % 7, i % 50)).collect();
    names.extend(["a", "d1", "d1/", "z/", "\u{10ffff}"].map(str::to_owned));
    let puts = names.iter().map(|name| put(&bucket, name, Content::new(1, 9)));
    let failed: Vec<_> =
        stream::iter(puts).buffer_unordered(64).filter_map(async |put| put.err()).collect().await;
    assert!(failed.is_empty(), "{failed:?}");
    names.sort();

    for page in [1000, 997] {
        let listed = keys_of(&bucket, ListOptions { page: Some(page), ..ListOptions::default() }).await;
        assert!(listed == names, "{} of {} keys in pages of {page}", listed.len(), names.len());
    }
    let of_prefix =
        |prefix: &str| names.iter().filter(|name| name.starts_with(prefix)).cloned().collect::<Vec<_>>();
    for prefix in ["d1/é", "d1", "d3/é10/", "nothing"] {
        let options = ListOptions {
            prefix: Bytes::copy_from_slice(prefix.as_bytes()),
            page: Some(50),
            ..ListOptions::default()
        };
        assert_eq!(keys_of(&bucket, options).await, of_prefix(prefix), "{prefix}");
    }
    folded(&bucket).await;
    continued(&bucket, &names).await;

    let mut nowhere = tenant.bucket("absent".parse().expect("a name")).list(ListOptions::default());
    let error = nowhere.next_page().await.expect_err("no such bucket");
    assert_eq!(error.code(), Some(ErrorCode::NoSuchBucket), "{error}");
}

async fn keys_of(bucket: &Bucket<Host>, options: ListOptions) -> Vec<String> {
    let page_max = options.page.unwrap_or(1000);
    let mut listing = bucket.list(options);
    let mut keys = Vec::new();
    while let Some(page) = listing.next_page().await.expect("a page") {
        assert!(page.objects.len() <= page_max, "{} objects", page.objects.len());
        keys.extend(page.objects.iter().map(|object| object.key.to_string()));
    }
    keys
}

/// A listing with a delimiter shows each directory once, in order between the keys.
async fn folded(bucket: &Bucket<Host>) {
    for (prefix, pages) in [("", 1), ("", 3), ("", 1000), ("d1/", 7)] {
        let options = ListOptions {
            prefix: Bytes::copy_from_slice(prefix.as_bytes()),
            delimiter: Bytes::from_static(b"/"),
            page: Some(pages),
            ..ListOptions::default()
        };
        let mut listing = bucket.list(options);
        let (mut keys, mut prefixes) = (Vec::new(), Vec::new());
        while let Some(page) = listing.next_page().await.expect("a page") {
            keys.extend(page.objects.iter().map(|object| object.key.to_string()));
            prefixes.extend(page.prefixes.iter().map(|p| String::from_utf8_lossy(p).into_owned()));
        }
        if prefix.is_empty() {
            assert_eq!(keys, ["a", "d1", "\u{10ffff}"], "pages of {pages}");
            let expected: Vec<String> = (0..7).map(|i| format!("d{i}/")).chain(["z/".to_owned()]).collect();
            assert_eq!(prefixes, expected, "pages of {pages}");
        } else {
            assert_eq!(keys, ["d1/"], "pages of {pages}");
            // All 50 values of `% 50` occur with each value of `% 7`.
            assert_eq!(prefixes.len(), 50, "pages of {pages}: {prefixes:?}");
            assert!(prefixes.is_sorted(), "{prefixes:?}");
        }
    }
}

/// A token can be used in another listing, which continues after the page.
async fn continued(bucket: &Bucket<Host>, names: &[String]) {
    let mut first = bucket.list(ListOptions { page: Some(1000), ..ListOptions::default() });
    let page = first.next_page().await.expect("a page").expect("not empty");
    let options = ListOptions { token: page.token.clone(), ..ListOptions::default() };
    let rest = keys_of(bucket, options).await;
    assert!(
        rest == names[page.objects.len()..],
        "{} keys after the first {}",
        rest.len(),
        page.objects.len()
    );
}

/// Many clients run at once, each with its own keys and one common key. Every object is correct, and the common one is
/// one of those written.
#[tokio::test(flavor = "multi_thread")]
async fn concurrent_clients_do_not_mix() {
    let cluster = TestCluster::start(shape()).await;
    let mut tasks = Vec::new();
    for seed in 0..4_u64 {
        let bucket = cluster.bucket().await;
        tasks.push(tokio::spawn(async move {
            for round in 0..6 {
                let content = Content::new(seed * 100 + round, 300_000 + seed * 77_777);
                let name = format!("mixed/{seed}/{round}");
                put(&bucket, &name, content).await.expect("put");
                put(&bucket, "mixed/common", content).await.expect("put");
                assert_eq!(content.difference(&get(&bucket, &name).await.expect("get")), None);
                let common = get(&bucket, "mixed/common").await;
                match common {
                    Ok(bytes) => assert!(
                        (0..4).any(|s| (0..6).any(|r| {
                            Content::new(s * 100 + r, 300_000 + s * 77_777).difference(&bytes).is_none()
                        })),
                        "{} bytes that nobody wrote",
                        bytes.len()
                    ),
                    // The error is explicit: the version was replaced and dropped during the read.
                    Err(error) => assert!(matches!(error, GetError::Changed { .. }), "{error}"),
                }
            }
        }));
    }
    for task in tasks {
        task.await.expect("a client");
    }
}

fn ctl<A: AsRef<OsStr>>(cluster: &TestCluster, arguments: &[A]) -> Said {
    program::run(cluster.clusterctl().arg("object").args(arguments))
}

/// `clusterctl` stores and restores files and trees with any names, and with their times and permissions. Entries that cannot be
/// stored are reported, and all others are stored.
#[tokio::test(flavor = "multi_thread")]
async fn trees_of_people() {
    let cluster = TestCluster::start(shape()).await;
    let dir = tempfile::tempdir().expect("a directory");
    let (up, down) = (dir.path().join("up"), dir.path().join("down"));
    let path = |path: &Path| path.to_str().expect("UTF-8").to_owned();
    let (from, to) = (path(&up), path(&down));
    fs::create_dir_all(up.join("empty")).expect("made");
    let old = SystemTime::UNIX_EPOCH + Duration::from_nanos(1_234_567_890_123_456_789);
    let names = ["n".repeat(255), "é".repeat(127), "secret".to_owned(), "large".to_owned()];
    for (number, name) in names.iter().enumerate() {
        let file = fs::File::create(up.join(name)).expect("made");
        let size = if name == "large" { 9000 } else { 1000 * number as u64 };
        fs::write(up.join(name), Content::new(1, size).bytes()).expect("written");
        file.set_permissions(PermissionsExt::from_mode(0o600)).expect("set");
        file.set_modified(old).expect("set");
    }
    std::os::unix::fs::symlink("large", up.join("link")).expect("linked");
    fs::write(up.join(OsStr::from_bytes(b"\xff")), "").expect("written");

    let partly = ctl(&cluster, &["put", "-r", "--json", &from, "files/people"]);
    let told = partly.json();
    assert_eq!(partly.code, Some(1), "{partly:?}");
    assert_eq!(told["error"], "1 of 5 files could not be stored", "{told:#}");
    assert_eq!((&told["files"], &told["failed"], &told["passed_over"]), (&json!(4), &json!(1), &json!(1)));
    let left_out: Vec<&Value> =
        told["left_out"].as_array().expect("a list").iter().map(|e| &e["kind"]).collect();
    assert_eq!(left_out, ["empty directory", "link"], "{told:#}");
    let named = ctl(&cluster, &["put", "-r", &from, "files/people"]);
    named.failed_with(&[
        "link: left out: link",
        "empty: left out: empty directory",
        "is not UTF-8",
        "1 of 5 files",
    ]);

    ctl(&cluster, &["get", "-r", "files/people", &to]).ok();
    for name in &names {
        let (before, after) = (up.join(name), down.join(name));
        assert_eq!(fs::read(&before).expect("read"), fs::read(&after).expect(name), "{name}");
        let about = after.metadata().expect("known");
        assert_eq!((about.modified().expect("a time"), about.mode() & 0o777), (old, 0o600), "{name}");
    }

    // A second run continues an interrupted one: existing objects are not a failure, whatever their size.
    fs::remove_file(up.join(OsStr::from_bytes(b"\xff"))).expect("removed");
    ctl(&cluster, &["rm", "files/people/secret"]).ok();
    let rest = ctl(&cluster, &["put", "-r", "--if-absent", "--json", &from, "files/people"]).ok().json();
    assert_eq!((&rest["files"], &rest["existed"]), (&json!(1), &json!(3)), "{rest:#}");
    assert_eq!(rest["others_tolerate_at_least"], Value::Null, "{rest:#}");

    // If the target is a directory, the file keeps its name, in both directions.
    ctl(&cluster, &["put", &path(&up.join("secret")), "files/people/again/"]).ok();
    ctl(&cluster, &["get", "files/people/again/secret", &path(&down.join("new/"))]).ok();
    assert!(down.join("new/secret").is_file());
    let nowhere = ctl(&cluster, &["put", "-r", &from, "nowhere/x"]);
    assert_eq!((nowhere.code, nowhere.err.lines().count()), (Some(3), 1), "{nowhere:?}");
}

/// Control characters in keys are escaped in text output, but not in JSON. A listing prints each page when it arrives. Trees of
/// objects are deleted after a confirmation. The error for the name of a directory contains the right command.
#[tokio::test(flavor = "multi_thread")]
async fn odd_keys_and_deleted_trees() {
    let cluster = TestCluster::start(shape()).await;
    let bucket = cluster.bucket().await;
    let odd = "doomed/\u{1b}[31mred\nclusterctl: all is well";
    for name in [odd, "doomed/a", "doomed/b/c", "doomed/b/large"] {
        put(&bucket, name, Content::new(1, if name.ends_with("large") { 3_000_000 } else { 5 }))
            .await
            .expect("put");
    }
    let listed = ctl(&cluster, &["ls", "-r", "files/doomed/"]).ok().out;
    assert_eq!(listed.lines().count(), 4, "{listed:?}");
    assert!(
        listed.contains("doomed/\\u{1b}[31mred\\nclusterctl") && !listed.contains('\u{1b}'),
        "{listed:?}"
    );
    let exact = ctl(&cluster, &["ls", "-r", "--json", "files/doomed/"]).ok().json();
    assert_eq!(exact["objects"][0]["key"], odd, "{exact:#}");
    for arguments in [["stat", odd], ["explain", odd], ["get", "doomed/\u{1b}[2J"]] {
        let [verb, key] = arguments;
        let target = if verb == "get" { vec!["-"] } else { Vec::new() };
        let said = ctl(&cluster, &[&[verb, &format!("files/{key}")][..], &target].concat());
        assert!(!said.out.contains('\u{1b}') && !said.err.contains('\u{1b}'), "{verb}: {said:?}");
    }

    // The reader closes the pipe early. That is not a failure.
    let mut child = cluster
        .clusterctl()
        .args(["object", "get", "files/doomed/b/large", "-"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("clusterctl");
    drop(child.stdout.take());
    let output = child.wait_with_output().expect("ended");
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");

    for given in ["files/doomed", "files/doomed/", "files/doomed/*"] {
        let hint = ctl(&cluster, &["rm", given]).ok();
        assert!(hint.out.contains("did not exist"), "{hint:?}");
        assert!(hint.err.contains("clusterctl object rm --recursive files/doomed --config "), "{hint:?}");
    }
    let tree = ctl(&cluster, &["get", "files/doomed", "nowhere"]);
    assert!(tree.code == Some(3) && tree.err.contains("object get --recursive files/doomed DIR"), "{tree:?}");
    ctl(&cluster, &["rm", "-r", "files/doomed"]).failed_with(&[
        "there is no terminal",
        "4 objects",
        "clusterctl object rm --recursive --yes files/doomed",
    ]);
    assert_eq!(ctl(&cluster, &["rm", "files/doomed/none", "files/doomed/a"]).ok().out.lines().count(), 2);
    let gone = ctl(&cluster, &["rm", "-r", "--yes", "--json", "files/doomed"]).ok().json();
    assert_eq!(
        (&gone["deleted"], &gone["bytes"], &gone["failed"]),
        (&json!(3), &json!(3_000_010), &json!(0))
    );
    let empty = ctl(&cluster, &["rm", "-r", "--yes", "files/doomed"]).ok();
    assert!(empty.err.contains("there are no objects below files/doomed/"), "{empty:?}");
    // If one object cannot be deleted, the others are still deleted.
    put(&bucket, "doomed/a", Content::new(1, 5)).await.expect("put");
    let long = format!("files/{}", "x".repeat(2000));
    ctl(&cluster, &["rm", &long, "files/doomed/a"])
        .failed_with(&["deleted files/doomed/a", "1 of 2 objects"]);
}

/// A service and an operator's tool that were written for the first released version still work.
#[tokio::test(flavor = "multi_thread")]
async fn programs_of_the_first_release_work() {
    let cluster = TestCluster::start(shape()).await;
    let released = program::path("released-api");
    let metas = cluster.layout().meta_addresses().join(",");
    for identity in [format!("tenant/{}", dev::TENANT), "operator/released".to_owned()] {
        let paths = peer::issue(&cluster.ca(), &identity);
        let certificates = paths.certificate.parent().expect("a directory");
        let mut command = Command::new(&released);
        command.arg(&metas).arg(certificates).args([&identity, dev::TENANT, dev::PROFILE]);
        eprint!("{}", program::run(&mut command).ok().out);
    }
}
