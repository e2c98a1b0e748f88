//! Compares the objects of a released cluster with their list.

use std::collections::BTreeSet;

use aws_lc_rs::digest::{SHA256, digest};
use client::{Bucket, Cluster, GetError, ListOptions};
use os::Host;
use tests::released::ReleasedObject;
use tests::{Ledger, get, key};

/// Deletes the objects that a test has added and checked.
pub(super) async fn delete_all(bucket: &Bucket<Host>, ledger: &Ledger) {
    for name in ledger.objects().keys() {
        assert!(bucket.delete(&key(name), client::Precondition::None).await.expect("deleted"), "{name}");
    }
}

/// Each bucket contains exactly the expected objects, with their bytes and metadata.
pub(super) async fn check_objects(cluster: &Cluster<Host>, objects: &[ReleasedObject], version: &str) {
    let buckets: BTreeSet<(&str, &str)> =
        objects.iter().map(|object| (object.tenant.as_str(), object.bucket.as_str())).collect();
    for (tenant, name) in buckets {
        let bucket = cluster.tenant(tenant.parse().expect("a name")).bucket(name.parse().expect("a name"));
        let stored = objects.iter().filter(|object| object.tenant == tenant && object.bucket == name);
        let stored: Vec<&ReleasedObject> = stored.collect();
        let keys: BTreeSet<String> = stored.iter().map(|object| object.key.clone()).collect();
        assert_eq!(keys_of(&bucket).await, keys, "{version}: {tenant}/{name}");
        for object in stored {
            check_object(&bucket, object).await;
        }
    }
    eprintln!("{version}: {} objects are as they were stored", objects.len());
}

async fn keys_of(bucket: &Bucket<Host>) -> BTreeSet<String> {
    let mut listing = bucket.list(ListOptions::default());
    let mut keys = BTreeSet::new();
    while let Some(page) = listing.next_page().await.expect("a page") {
        keys.extend(page.objects.into_iter().map(|object| object.key.to_string()));
    }
    keys
}

async fn check_object(bucket: &Bucket<Host>, object: &ReleasedObject) {
    let ReleasedObject { sha256, size, key: name, .. } = object;
    let bytes = get(bucket, name).await.unwrap_or_else(|error: GetError| panic!("{name}: {error}"));
    assert_eq!((bytes.len(), hex(digest(&SHA256, &bytes).as_ref())), (*size, sha256.clone()), "{name}");
    let info = bucket.head(&key(name)).await.expect(name);
    assert_eq!(info.size, *size as u64, "{name}");
    let is_plain = bucket.name().as_str() != "files"
        || name.starts_with("many/")
        || ["overwritten", "while-node-3-was-down"].contains(&name.as_str());
    let expected = if is_plain { ("", None) } else { ("application/x-test", Some(sha256)) };
    assert_eq!((info.content_type.as_str(), info.user_metadata.get("sha256")), expected, "{name}");
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
