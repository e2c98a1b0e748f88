//! Services encrypt and decrypt with the keys that gateways deliver.

use std::ops::Range;

use bytes::Bytes;
use client::{GetOptions, Precondition, PutOptions};
use env::Env;
use keys::delivery::{self, KeyOrder};
use keys::verify::{self, Verdict};
use keys::{KeyId, TenantKeychain};
use objects::{Advice, Error};
use proto::{ErrorCode, Remedy, wire};
use s3::get::{GetRequest, RangeSpec};
use sim::world::cluster::BUCKET;
use simhost::{SimEnv, World};

use super::{
    Bucket, Program, SIZE, Stalling, TENANT, content, encrypt, key, obey, plan, put, read, ring, site,
};
use crate::keys::site::{Object, Site, TENANTS, connect};
use crate::scenario;
use crate::small::SECOND;

/// The plain bytes of a segment.
const SEGMENT: usize = 65_520;
const OBJECT: Object = Object { tenant: TENANT, number: 0, size: SIZE };

/// Ranges around the ends of segments, of parts, and of the object.
fn ranges(size: usize) -> Vec<Range<usize>> {
    let borders = [0, 1, SEGMENT - 1, SEGMENT, SEGMENT + 1, size / 2, 135_001, size.saturating_sub(1), size];
    let all = borders.into_iter().flat_map(|start| borders.map(|end| start..end));
    all.filter(|range| !range.is_empty() && range.end <= size).collect()
}

async fn read_through(gateway: &s3::Gateway<SimEnv>, key: &str, range: Option<&Range<usize>>) -> Bytes {
    let range = range.map(|range| RangeSpec::From(range.start as u64, Some(range.end as u64 - 1)));
    let request = GetRequest { range, ..GetRequest::new(key, None).unwrap() };
    let mut reader = OBJECT.context(gateway).await.unwrap().get_object(BUCKET, request).await.unwrap();
    let mut bytes = Vec::new();
    while let Some(piece) = reader.next().await.unwrap() {
        bytes.extend_from_slice(&piece);
    }
    bytes.into()
}

async fn check_ranges(bucket: &Bucket, gateway: &s3::Gateway<SimEnv>, name: &str, bytes: &Bytes) {
    let case = format!("{name} with {} bytes", bytes.len());
    assert_eq!(bucket.describe(&key(name), None).await.unwrap().info.size, bytes.len() as u64, "{case}");
    assert!(read(bucket, &key(name), None).await.unwrap() == bytes, "{case}");
    assert!(read_through(gateway, name, None).await == bytes, "{case}");
    for range in ranges(bytes.len()) {
        let found = read(bucket, &key(name), Some(range.start as u64..range.end as u64)).await.unwrap();
        assert!(found == bytes[range.clone()], "{case}, {range:?}");
        assert!(read_through(gateway, name, Some(&range)).await == found, "{case}, {range:?}");
    }
}

/// Stores the bytes in each way that the library has, under the name of that way.
async fn store_in_all_ways(world: &World, bucket: &Bucket, bytes: &Bytes) -> [&'static str; 5] {
    put(bucket, &key("put"), bytes.clone()).await.unwrap();
    bucket.put(&key("slow"), Stalling::new(world, bytes.clone()), PutOptions::default(), None).await.unwrap();
    let upload = bucket.create_upload(&key("upload"), Default::default()).await.unwrap();
    upload.put(Stalling::new(world, bytes.clone()), PutOptions::default()).await.unwrap();

    let id = bucket.create_multipart(&key("parts"), Default::default()).await.unwrap();
    let half = bytes.len() / 2;
    for (number, part) in [(2, content(9, 100)), (1, bytes.slice(..half)), (2, bytes.slice(half..))] {
        bucket.put_part(&key("parts"), (id, number), part, None).await.unwrap();
    }
    bucket.complete_multipart(&key("parts"), id, 2).await.unwrap();
    bucket.copy(&key("copy"), (bucket, &key("parts"), None), Precondition::None).await.unwrap();
    ["put", "slow", "upload", "parts", "copy"]
}

/// Gateways read and verify what a service has encrypted, and the reverse.
#[test]
fn services_and_gateways_read_each_other() {
    scenario(plan(), async |cluster, world| {
        let (site, gateway) = site(cluster).await;
        let bucket = Program::start(cluster, TENANT).await.bucket;
        put(&bucket, &key("plain"), content(1, SIZE)).await.unwrap();
        site.alice.admin().require_encryption(None, true).await.unwrap();
        obey(world, async || {
            bucket.copy(&key("converted"), (&bucket, &key("plain"), None), Precondition::None).await
        })
        .await
        .unwrap();
        check_ranges(&bucket, &gateway, "converted", &content(1, SIZE)).await;
        let keychain = TenantKeychain::for_reading(&site.alice, ring(), TENANT).await.unwrap();

        for size in [0, 1, SEGMENT, 2 * SEGMENT, 300_000] {
            let bytes = content(size as u64, size);
            for name in store_in_all_ways(world, &bucket, &bytes).await {
                check_ranges(&bucket, &gateway, name, &bytes).await;
                let crc32c = bucket.describe(&key(name), None).await.unwrap().info.crc32c;
                let mut expected = codec::Crc32c::new();
                expected.update(&bytes);
                assert_eq!(crc32c, expected.finish(), "{name}");

                let stored = bucket.client().get_version(&key(name), 0, GetOptions::default()).await.unwrap();
                let cipher = verify::cipher_of(&keychain, TENANT, &stored.s3_object().facts).unwrap();
                assert_eq!(
                    verify::object(stored, cipher, async |_| ()).await.unwrap(),
                    Verdict::Decrypted,
                    "{name}"
                );
            }
            // These are a put and an upload.
            for number in [0, 1] {
                let object = Object { number, size, ..OBJECT };
                object.put(&gateway).await.unwrap();
                check_ranges(&bucket, &gateway, &number.to_string(), &object.bytes()).await;
            }
        }

        Object { number: 4, ..OBJECT }.put(&gateway).await.unwrap();
        let with_own_key = read(&bucket, &key("4"), None).await;
        assert!(matches!(with_own_key, Err(Error::Foreign(_))), "{with_own_key:?}");
    });
}

/// No service gets a plain object into a bucket that encrypts, even with an outdated setting, or with a library that knows no keys.
#[test]
fn a_bucket_that_encrypts_takes_no_plain_object() {
    scenario(plan(), async |cluster, _| {
        let _site = site(cluster).await;
        let bucket = Program::start(cluster, TENANT).await.bucket;
        let other = Program::start(cluster, TENANT).await.bucket;
        put(&bucket, &key("a"), content(1, 10)).await.unwrap();
        let upload = bucket.create_upload(&key("b"), Default::default()).await.unwrap();
        encrypt(&other).await;

        let outdated = put(&bucket, &key("a"), content(2, 10)).await.unwrap_err();
        assert_eq!(outdated.advice(), Remedy::Retry, "{outdated}");
        put(&bucket, &key("a"), content(2, 10)).await.unwrap();
        assert!(bucket.describe(&key("a"), None).await.unwrap().facts.encryption.is_some());
        let id = upload.id();
        let begun_plain = upload.put(content(1, SIZE), Default::default()).await.unwrap_err();
        assert!(begun_plain.to_string().contains("begin a new one"), "{begun_plain}");
        bucket.client().abort_upload(&key("b"), id).await.unwrap();
        let upload = bucket.create_upload(&key("b"), Default::default()).await.unwrap();
        upload.put(content(1, SIZE), Default::default()).await.unwrap();
        assert!(bucket.describe(&key("b"), None).await.unwrap().facts.encryption.is_some());
        let without_keys = bucket.client().put(&key("c"), content(1, 10), PutOptions::default()).await;
        assert_eq!(without_keys.unwrap_err().code(), Some(ErrorCode::WrongBucketState));
    });
}

/// A service needs a gateway once for each key. It follows a renewal, notices nothing of a rotation, and drops erased keys.
#[test]
fn services_follow_the_life_of_keys() {
    scenario(plan(), async |cluster, world| {
        let mut ring = ring();
        let site = Site::new(cluster, &ring).await;
        let bucket = Program::start(cluster, TENANT).await.bucket;
        encrypt(&bucket).await;
        let alone =
            obey(world, async || put(&bucket, &key("old"), content(1, SIZE)).await).await.unwrap_err();
        assert!(alone.to_string().contains("start one") && alone.advice() == Remedy::AskOperator, "{alone}");
        let gateway = site.gateway("s3-1", &ring).await;
        put(&bucket, &key("old"), content(1, SIZE)).await.unwrap();

        let id = ring.add(&world.stream("keys")).unwrap();
        gateway.set_ring(ring.clone());
        world.sleep(3 * SECOND).await;
        site.reseal_and_retire(&ring).await.unwrap();
        ring.retire_others(id);
        gateway.set_ring(ring.clone());
        let renewed = ring
            .current_key(&site.alice)
            .await
            .unwrap()
            .new_tenant_key(&world.stream("renewal"), TENANT)
            .unwrap();
        let renewed_id = renewed.id;
        site.alice.add_tenant_key(&TENANT.parse().unwrap(), renewed, wire::KeyOrigin::Renewal).await.unwrap();
        world.sleep(10 * SECOND).await;
        put(&bucket, &key("new"), content(2, SIZE)).await.unwrap();
        let encryption = bucket.describe(&key("new"), None).await.unwrap().facts.encryption.unwrap();
        assert_eq!(encryption.tenant_key().map(KeyId), Some(KeyId(renewed_id)));
        let late = Program::start(cluster, TENANT).await.bucket;
        assert!(read(&late, &key("old"), None).await.unwrap() == content(1, SIZE));

        gateway.env().life().host().kill(simhost::Death::Process);
        world.sleep(30 * SECOND).await;
        assert!(read(&late, &key("new"), None).await.unwrap() == content(2, SIZE));

        site.erase(TENANT).await.unwrap();
        assert_eq!(
            put(&late, &key("a"), content(3, 10)).await.unwrap_err().code(),
            Some(ErrorCode::KeyErased)
        );
        world.sleep(10 * SECOND).await;
        for service in [&bucket, &late] {
            assert_eq!(
                read(service, &key("old"), None).await.unwrap_err().code(),
                Some(ErrorCode::KeyErased)
            );
            let refused =
                obey(world, async || put(service, &key("a"), content(3, 10)).await).await.unwrap_err();
            assert!(refused.to_string().contains("erased"), "{refused}");
        }
    });
}

/// The leader passes the messages on, and could forge them. Neither it nor another tenant gets a key, and it cannot plant one.
#[test]
fn keys_go_only_to_services_of_their_tenant() {
    scenario(plan(), async |cluster, _| {
        let _site = site(cluster).await;
        let gateway = connect(cluster, "gateway", "s3-2").await;
        let own = Program::start(cluster, TENANT).await;
        let other = Program::start(cluster, TENANTS[1]).await;
        let own = own.service.client();
        let other = other.service.client();
        let tenant = TENANT.parse().unwrap();
        let server = connect(cluster, "meta", "9").await;
        let answer =
            async |request: &wire::KeyRequest| delivery::answer(&gateway, ring(), request).await.unwrap();

        let fetch = wire::FetchKeys { tenant: TENANT.into(), request: None };
        assert_eq!(other.ask(fetch).await.unwrap_err().code(), Some(ErrorCode::Forbidden));
        let order = KeyOrder::new(own, &tenant, true).unwrap();
        let of_other = KeyOrder::new(other, &tenant, true).unwrap().request().clone();
        let of_server = KeyOrder::new(&server, &tenant, true).unwrap().request().clone();
        let swapped =
            wire::KeyRequest { public_key: of_server.public_key.clone(), ..order.request().clone() };
        for forged in [of_other, of_server, swapped] {
            let refusal = answer(&forged).await;
            assert!(refusal.sealed_keys.is_empty() && !refusal.failure.is_empty(), "{forged:?}");
        }

        let genuine = answer(order.request()).await;
        assert!(order.open(own, &genuine).unwrap().can_write(TENANT));
        let mut planted = genuine.clone();
        let statement = planted.statement(&own.id().unwrap().to_wire());
        planted.signature = Some(env::Net::sign(server.env().net(), &statement).unwrap());
        let replayed = KeyOrder::new(own, &tenant, true).unwrap().open(own, &genuine);
        assert!(order.open(own, &planted).is_err() && replayed.is_err());
    });
}
