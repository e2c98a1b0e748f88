//! The library for services, `cadole`.

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use cadole::{Cluster, GetError, Lock, LockMode, Retention};
use futures_util::{StreamExt, TryStreamExt};
use launcher::Layout;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path as Location;
use object_store::{GetOptions, ObjectStore, ObjectStoreExt, integration as suite};
use proto::wire::{self, change_request::Change};
use tests::{Content, TIMEOUT, TestCluster, key, peer, program, shape};

/// Every example works when compiled from the packages, as services do. The first example is the one in the manual.
#[tokio::test(flavor = "multi_thread")]
async fn examples_work() {
    let root = tests::directory().parent().expect("a workspace");
    let read = |path: &str| std::fs::read_to_string(root.join(path)).expect(path);
    let start = read("client/cadole/examples/start.rs");
    assert!(
        read("docs/users/rust-client.md").contains(&start),
        "the manual has another example than client/cadole/examples/start.rs"
    );

    let cluster = TestCluster::start(shape()).await;
    let directory = tempfile::tempdir().expect("a directory");
    std::fs::copy(root.join("LICENSE"), directory.path().join("LICENSE")).expect("copied");
    for (example, arguments, expected) in [
        ("start", &[][..], "10847 bytes are back"),
        ("large_file", &["LICENSE"], "stored 10847 bytes"),
        ("counter", &[], "[1, 2, 3, 4]"),
        ("folders", &[], "folder plans/2026/\nobject plans/index.html\n"),
        ("tables", &[], "already exists"),
    ] {
        let mut command = Command::new(program::path(&format!("examples/{example}")));
        let config = Layout::clusterctl_config(cluster.path());
        let said =
            program::run(command.args(arguments).current_dir(&directory).env("CADOLE_CONFIG", config)).ok();
        assert!(said.out.contains(expected), "{example}: {said:?}");
    }
    let copied = std::fs::read(directory.path().join("LICENSE.copy")).expect("large_file wrote it");
    assert!(copied == std::fs::read(root.join("LICENSE")).expect("the original"));
}

/// A service that was written for the second released version still works.
#[tokio::test(flavor = "multi_thread")]
async fn a_service_of_the_second_release_works() {
    let cluster = TestCluster::start(shape()).await;
    let tls = peer::issue(&cluster.ca(), "tenant/demo");
    let mut service = Command::new(program::path("released-api-2"));
    service.env("CADOLE_METAS", cluster.layout().meta_addresses().join(","));
    service.envs([("CADOLE_CA", tls.ca), ("CADOLE_CERTIFICATE", tls.certificate), ("CADOLE_KEY", tls.key)]);
    eprint!("{}", program::run(service.arg("rs-4-2")).ok().out);
}

/// A bucket passes the conformance tests of the crate `object_store`.
#[tokio::test(flavor = "multi_thread")]
async fn buckets_are_object_stores() {
    let cluster = TestCluster::start(shape()).await;
    let cluster = Cluster::open(Layout::clusterctl_config(cluster.path())).await.expect("opened");
    let bucket = cluster.create_bucket("object-store", "rs-4-2").await.expect("created");
    let own = bucket.object_store();
    let store: Arc<dyn ObjectStore> = own.clone();
    // Most of these tests need an empty store.
    macro_rules! run {
        ($($name:ident($($argument:expr),*);)*) => {$(
            eprintln!(stringify!($name));
            suite::$name(&store $(, $argument)*).await;
            let all = store.list(None).map_ok(|found| found.location).boxed();
            store.delete_stream(all).try_collect::<Vec<_>>().await.expect("deleted");
        )*};
    }
    run! {
        put_get_delete_list();
        put_get_attributes();
        get_opts();
        put_opts(true);
        stream_get();
        list_uses_directories_correctly();
        list_with_delimiter();
        rename_and_copy();
        copy_if_not_exists();
        copy_rename_nonexistent_object();
        multipart(own.as_ref());
        multipart_with_opts(own.as_ref());
        multipart_put_part_out_of_order(own.as_ref());
        multipart_race_condition(true);
        multipart_out_of_order();
        list_paginated(own.as_ref());
        list_with_offset_exclusivity();
    }
    let missing = suite::get_nonexistent_object(&store, None).await;
    assert!(matches!(missing, Err(object_store::Error::NotFound { .. })), "{missing:?}");
}

/// The cases of the adapter for `object_store` that its conformance tests do not have. They have a cluster of their own, because
/// they end its grace.
#[tokio::test(flavor = "multi_thread")]
async fn object_stores_keep_their_promises() {
    let daemons = TestCluster::start(shape()).await;
    let cluster = Cluster::open(Layout::clusterctl_config(daemons.path())).await.expect("opened");
    let bucket = async |name| cluster.create_bucket(name, "rs-4-2").await.expect("created");
    pages_begin_after_any_offset(&bucket("pages").await).await;
    copies_get_no_lock_from_their_source(&cluster, &bucket("locks").await).await;
    copies_outlast_a_replaced_source(&bucket("races").await).await;
    encrypted_bytes_are_not_returned(&bucket("sealed").await).await;
    bytes_belong_to_the_described_version(&daemons, &bucket("replaced").await).await;
}

/// Both listings with an offset agree with a filter over all keys.
async fn pages_begin_after_any_offset(bucket: &cadole::Bucket) {
    let (store, longest) = (bucket.object_store(), format!("m/{}", "c".repeat(1022)));
    let keys = ["a", "m/a", "m/b", &longest, "m/d", "m0", "z"];
    for key in keys {
        bucket.put(key, "").await.expect("stored");
    }
    let too_long = format!("{longest}c");
    for prefix in ["", "m/", "n/", &format!("{too_long}/")] {
        for offset in ["", "a", "m", "m/a", "m/aa", &longest, &too_long, "m0", "zz"] {
            let expected =
                Vec::from_iter(keys.into_iter().filter(|key| key.starts_with(prefix) && *key > offset));
            let mut options = PaginatedListOptions {
                offset: Some(offset.to_owned()),
                max_keys: Some(2),
                ..Default::default()
            };
            let mut paged = Vec::new();
            loop {
                let page = store.list_paginated(Some(prefix), options.clone()).await.expect("a page");
                paged.extend(page.result.objects.iter().map(|object| object.location.to_string()));
                options.page_token = page.page_token;
                if options.page_token.is_none() {
                    break;
                }
            }
            assert_eq!(paged, expected, "pages of {prefix:?} after {offset:?}");
            let streamed = store.list_with_offset(Some(&prefix.into()), &offset.into());
            let streamed =
                streamed.map_ok(|object| object.location.to_string()).try_collect::<Vec<_>>().await;
            assert_eq!(streamed.expect("listed"), expected, "stream of {prefix:?} after {offset:?}");
        }
    }
}

async fn copies_get_no_lock_from_their_source(cluster: &Cluster, bucket: &cadole::Bucket) {
    let (store, day) = (bucket.object_store(), Duration::from_hours(24));
    bucket.enable_lock(None).await.expect("enabled");
    let retention = Retention { mode: LockMode::Compliance, until: cluster.client().now().after(30 * day) };
    bucket
        .put("source", "text")
        .content_type("text/plain")
        .retain(retention)
        .legal_hold()
        .await
        .expect("stored");
    store.copy(&"source".into(), &"free".into()).await.expect("copied");
    assert_eq!(bucket.lock_of("free", None).await.expect("described"), Lock::default());
    assert_eq!(bucket.head("free").await.expect("described").content_type, "text/plain");

    bucket.enable_lock(Some((LockMode::Governance, day))).await.expect("a default");
    store.copy(&"source".into(), &"default".into()).await.expect("copied");
    let Lock { retention, is_held } = bucket.lock_of("default", None).await.expect("described");
    assert_eq!((retention.map(|retention| retention.mode), is_held), (Some(LockMode::Governance), false));
}

/// A copy whose source is replaced meanwhile does not report that its target exists.
async fn copies_outlast_a_replaced_source(bucket: &cadole::Bucket) {
    let (store, source) = (bucket.object_store(), Location::from("source"));
    bucket.put("source", "first").await.expect("stored");
    for round in 0..20 {
        let target = Location::from(format!("copy-{round}"));
        let (replaced, copied) =
            tokio::join!(bucket.put("source", "next"), store.copy_if_not_exists(&source, &target));
        replaced.expect("stored");
        copied.expect("copied");
    }
}

async fn encrypted_bytes_are_not_returned(bucket: &cadole::Bucket) {
    let encryption = wire::Encryption { sealed_key: vec![7; 60].into(), ..Default::default() };
    let facts = wire::S3Facts { encryption: Some(encryption), ..Default::default() };
    let (name, bytes) = (key("secret"), bytes::Bytes::from_static(b"ciphertext"));
    let facts = std::future::ready(Ok(Some(facts)));
    let put = bucket.client().put_with_facts(&name, bytes, Default::default(), Default::default(), facts);
    put.await.expect("stored");
    let found = bucket.object_store().get(&"secret".into()).await;
    assert!(matches!(found, Err(object_store::Error::NotSupported { .. })), "{found:?}");
}

/// An object is replaced, and its shards are dropped, after a get has described it and before its bytes are read.
async fn bytes_belong_to_the_described_version(daemons: &TestCluster, bucket: &cadole::Bucket) {
    let operator = daemons.operator().await;
    operator.admin().request_change(Change::GraceMs(0)).await.expect("no grace");
    let old = Content::new(1, 300_000);
    let version = bucket.put("key", old.bytes()).await.expect("stored").version;
    let options = GetOptions { if_match: Some(version.0.to_string()), ..Default::default() };
    let of_store = bucket.object_store().get_opts(&"key".into(), options).await.expect("the condition holds");
    let of_bucket = bucket.get("key").await.expect("found");
    bucket.put("key", Content::new(2, 300_000).bytes()).await.expect("replaced");
    let left = |status: &wire::GetStatusReply| {
        (status.extents > 1 || status.garbage_extents > 0).then(|| "the old extent".to_owned())
    };
    daemons.wait_for(&operator, TIMEOUT, "the old shards are dropped", left).await;
    assert_eq!(old.difference(&of_store.bytes().await.expect("it has fetched its stripe")), None);
    let error = of_bucket.bytes().await.map(|bytes| bytes.len()).expect_err("its bytes are gone");
    assert!(matches!(error, cadole::Error::Get(GetError::Changed { .. })), "{error}");
}
