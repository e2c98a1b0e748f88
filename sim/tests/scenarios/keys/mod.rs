//! Encrypted objects, tenant keys and sealing keys, through the code of gateways and operators.

pub(crate) mod site;
mod storms;

use std::future::ready;
use std::time::Duration;

use bytes::Bytes;
use client::{GetOptions, PutOptions, Source, SourceError};
use keys::cipher::is_authenticated;
use keys::{KeyError, SealingKeyRing, rotation};
use proto::wire::{Resealed, SetBucket};
use s3::get::GetRequest;
use s3::put::Condition;
use s3::{Code, TENANT_KEY_TTL};
use sim::world::cluster::BUCKET;
use sim::world::plan::Plan;
use simhost::{Stream, World};

use crate::scenario;
use site::{Object, Site, TENANTS, connect, legacy_ring};

const OBJECT: Object = Object { tenant: TENANTS[0], number: 0, size: 135_000 };
/// Gateways report their keys within this time.
const REPORTED: Duration = Duration::from_secs(3);

fn new_ring() -> SealingKeyRing {
    SealingKeyRing::generate(&Stream::new(1))
}

/// Changed bytes are stored by a regular put, so all their checksums fit. The gateway returns an error, and no wrong byte.
#[test]
fn fitting_checksums_do_not_hide_changes() {
    scenario(Plan::bench(5), async |cluster, _| {
        let site = Site::new(cluster, &new_ring()).await;
        let (gateway, writer) =
            (site.gateway("s3-1", &new_ring()).await, connect(cluster, "gateway", "writer").await);
        let bucket = writer.tenant(OBJECT.tenant.parse().unwrap()).bucket(BUCKET.parse().unwrap());
        let changes: [fn(&mut Vec<u8>); 6] = [
            |_| (),
            |stored| stored[134_000] ^= 1,
            |stored| stored[..2 << 16].rotate_left(1 << 16),
            |stored| stored.rotate_left(OBJECT.size / 2 + 32),
            |stored| stored.truncate(2 << 16),
            Vec::clear,
        ];
        for object in [0, 1, 4, 9].map(|number| Object { number, ..OBJECT }) {
            object.put(&gateway).await.unwrap();
            let key = object.number.to_string().parse().unwrap();
            let (mut stream, mut stored) =
                (bucket.get_version(&key, 0, GetOptions::default()).await.unwrap(), Vec::new());
            while let Some(piece) = stream.next().await.unwrap() {
                stored.extend_from_slice(&piece);
            }
            for (case, change) in changes.into_iter().enumerate() {
                let (mut changed, facts) =
                    (stored.clone(), ready(Ok(Some(stream.s3_object().facts.clone()))));
                change(&mut changed);
                bucket
                    .put_with_facts(&key, Bytes::from(changed), PutOptions::default(), Bytes::new(), facts)
                    .await
                    .unwrap();
                let refusal =
                    object.read(&gateway).await.err().map(|error| error.message.contains("not authentic"));
                assert_eq!(refusal, (case > 0).then_some(true), "case {case} of {object:?}");
            }
        }
    });
}

/// A rotation waits for each gateway, and an outdated file cannot undo it. Afterwards, a copy converts an object of format 1.
#[test]
fn the_first_rotation_brings_tenant_keys() {
    scenario(Plan::bench(5), async |cluster, world| {
        let (mut ring, mut outdated, draws) = (legacy_ring(), legacy_ring(), world.stream("keys"));
        let site = Site::new(cluster, &ring).await;
        let (first, second) = (site.gateway("s3-1", &ring).await, site.gateway("s3-2", &ring).await);
        let id = ring.add(&draws).unwrap();
        first.set_ring(ring.clone());
        assert_eq!(site.reseal_and_retire(&ring).await, Err(KeyError::Lagging(vec!["s3-2".into()])));
        assert!(!is_authenticated(&OBJECT.put(&first).await.unwrap().facts.encryption.unwrap()));
        OBJECT.read(&second).await.unwrap();

        second.set_ring(ring.clone());
        world.sleep(REPORTED).await;
        site.reseal_and_retire(&ring).await.unwrap();
        assert_eq!(site.alice.admin().list_tenant_keys().await.unwrap().tenants.len(), TENANTS.len());
        outdated.add(&draws).unwrap();
        assert_eq!(site.reseal_and_retire(&outdated).await, Err(KeyError::MissingSealingKey(id)));
        ring.retire_others(id);
        first.set_ring(ring.clone());
        let late = site.gateway("s3-3", &outdated).await;
        world.sleep(REPORTED).await;
        assert_eq!(rotation::lagging(&site.alice, &ring).await.unwrap(), ["s3-2", "s3-3"]);
        assert!(OBJECT.read(&late).await.unwrap_err().message.contains(&id.to_string()));
        assert!(late.check_health().await.is_err());

        let legacy = ring.keys()[0].id;
        let refusal = site.remove_key(&mut ring, legacy).await.unwrap_err().to_string();
        assert!(refusal.contains("1 version that only a legacy key opens"), "{refusal}");
        let work = OBJECT.context(&first).await.unwrap();
        let from = GetRequest::new("0", None).unwrap();
        let options = s3::copy::CopyOptions { replaces_tags: true, ..Default::default() };
        work.copy_object((BUCKET, from), (BUCKET, "0"), options, Condition::None).await.unwrap();
        // The replaced version needs the key until it is purged.
        world.sleep(cluster.plan.tunables.grace + Duration::from_mins(1)).await;
        site.remove_key(&mut ring, legacy).await.unwrap();
        late.set_ring(ring);
        OBJECT.read(&late).await.unwrap();
        world.sleep(REPORTED).await;
        assert_eq!(late.check_health().await, Ok(()));
    });
}

/// A wrap that does not open is reported, and no signer agrees to drop the good one. A further rotation mends the key.
#[test]
fn a_wrong_wrap_stops_the_retirement() {
    scenario(Plan::bench(5), async |cluster, world| {
        let (mut ring, draws) = (new_ring(), world.stream("keys"));
        let site = Site::new(cluster, &ring).await;
        let (admin, gateway) = (site.alice.admin(), site.gateway("s3-1", &ring).await);
        OBJECT.put(&gateway).await.unwrap();
        let id = ring.add(&draws).unwrap();
        gateway.set_ring(ring.clone());
        admin.set_sealing_key(id.0, ring.keys()[0].id.0).await.unwrap();
        let row = site.alice.tenant_keys(&OBJECT.tenant.parse().unwrap()).await.unwrap().keys.unwrap();
        let new = ring.current_key(&site.alice).await.unwrap().seal(&draws, &[], &[0; 32]);
        let wrong = Resealed { owner: row.tenant, old: row.keys[0].wraps[0].clone(), new };
        admin.rewrap(vec![wrong], Vec::new()).await.unwrap();
        let done = rotation::reseal(&site.alice, &ring, |_| ()).await.unwrap();
        assert_eq!((done.tenant_keys, done.access_keys, done.unopened.len()), (2, 3, 1));
        assert_eq!(rotation::retirement(&site.alice, &ring).await, Err(KeyError::NotAuthentic(id)));

        // A current key that nobody has stops neither the gateway nor the next rotation.
        admin.set_sealing_key(7, id.0).await.unwrap();
        world.sleep(TENANT_KEY_TTL).await;
        OBJECT.put(&gateway).await.unwrap();
        assert_eq!(gateway.check_health().await, Ok(()));

        let id = ring.add(&draws).unwrap();
        gateway.set_ring(ring.clone());
        world.sleep(REPORTED).await;
        site.reseal_and_retire(&ring).await.unwrap();
        ring.retire_others(id);
        gateway.set_ring(ring);
        OBJECT.read(&gateway).await.unwrap();
    });
}

/// An erased key stores nothing from the first moment. Gateways drop it with their next report, or else when it expires.
#[test]
fn the_cache_bounds_an_erasure() {
    scenario(Plan::bench(5), async |cluster, world| {
        let site = Site::new(cluster, &new_ring()).await;
        let (silent, reporting) =
            (site.silent_gateway("s3-1", &new_ring()).await, site.gateway("s3-2", &new_ring()).await);
        OBJECT.put(&silent).await.unwrap();
        OBJECT.read(&reporting).await.unwrap();
        site.erase(OBJECT.tenant).await.unwrap();
        assert_eq!(OBJECT.put(&silent).await.unwrap_err().code, Code::AccessDenied);
        for (gateway, time) in [(&reporting, REPORTED), (&silent, TENANT_KEY_TTL - REPORTED)] {
            world.sleep(time).await;
            assert!(OBJECT.read(gateway).await.unwrap_err().message.contains("was erased"));
            assert_eq!(OBJECT.put(gateway).await.unwrap_err().code, Code::AccessDenied);
        }
    });
}

/// Required encryption holds at once, although the gateway has cached the bucket's settings. The tenant cannot switch it off.
#[test]
fn required_encryption_needs_no_header() {
    scenario(Plan::bench(5), async |cluster, _| {
        let site = Site::new(cluster, &new_ring()).await;
        let gateway = site.gateway("s3-1", &new_ring()).await;
        for (tenant, scope) in [(TENANTS[0], TENANTS[0].parse().ok()), (TENANTS[1], None)] {
            let work = Object { tenant, ..OBJECT }.context(&gateway).await.unwrap();
            let is_encrypted = async || {
                let expected = s3::digest::ExpectedBody { size: Some(1), ..Default::default() };
                let put = work.put_object(
                    BUCKET,
                    "k",
                    Bytes::from("x"),
                    Default::default(),
                    Condition::None,
                    expected,
                );
                put.await.map(|put| put.facts.encryption.is_some()).map_err(|error| error.code)
            };
            assert_eq!(is_encrypted().await, Ok(false));
            site.alice.admin().require_encryption(scope.as_ref(), true).await.unwrap();
            assert_eq!([is_encrypted().await, is_encrypted().await], [Err(Code::SlowDown), Ok(true)]);
            let refusal =
                work.set_bucket(BUCKET, SetBucket { encrypts: Some(false), ..Default::default() }).await;
            assert_eq!(refusal.unwrap_err().code, Code::InvalidBucketState);
            let from = (BUCKET, GetRequest::new("k", None).unwrap());
            let (copy, _) =
                work.copy_object(from, (BUCKET, "copy"), Default::default(), Condition::None).await.unwrap();
            assert!(copy.facts.encryption.is_some());
        }
    });
}

/// The slowest client that a gateway accepts.
struct Trickle(World, Bytes);

impl Source for Trickle {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        self.0.sleep(Duration::from_secs(24)).await;
        self.1.read(max.min(16 << 10)).await
    }
}

/// A client may need longer for one segment than a put may be idle, also in a long put with several parts.
#[test]
fn slow_clients_are_served() {
    scenario(Plan::bench(5), async |cluster, world| {
        let gateway = Site::new(cluster, &new_ring()).await.gateway("s3-1", &new_ring()).await;
        let put = async |(number, size)| {
            let object = Object { number, size, ..OBJECT };
            object.put_from(&gateway, Trickle(world.clone(), object.bytes())).await.unwrap();
            object.read(&gateway).await.unwrap();
        };
        futures_util::future::join_all([(0, 70_000), (2, 140_000)].map(put)).await;
    });
}
