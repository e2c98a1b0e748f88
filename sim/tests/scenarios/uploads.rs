//! Encrypted uploads are completed while one of their parts is sent again.

use std::future::ready;
use std::time::Duration;

use bytes::Bytes;
use client::{Bucket, GetOptions, Precondition};
use env::{Env, Spawn};
use futures_util::future::join3;
use proto::{CommandId, Level, ObjectKey, wire};
use sim::world::cluster::{BUCKET, Cluster, TENANT};
use sim::world::oracle;
use sim::world::plan::Plan;
use simhost::kv::KvFaults;
use simhost::{Death, Host, SimEnv};

const UPLOADS: u32 = 100;

/// The leader corrects the salts, since `apply` must stay as servers of level 2 have it.
#[test]
fn an_object_has_the_salts_of_its_parts_before_the_upgrade_is_finalized() {
    race(Level::S3);
}

/// `apply` takes the salts from the parts.
#[test]
fn an_object_has_the_salts_of_its_parts() {
    race(Level::RECHECKS);
}

fn race(level: Level) {
    crate::scenario_at(level, Duration::from_secs(900), Plan::bench(5), async |cluster, world| {
        for meta in cluster.metas() {
            // With slow flushes, a read can be confirmed while an earlier entry still waits for its commit.
            meta.process
                .host()
                .kvs()
                .configure(KvFaults { flush_us: (10_000, 30_000), ..KvFaults::default() });
        }
        assert_eq!(oracle::latest(cluster).expect("a state").machine.level(), level);
        let tenant = cluster.operator().await.expect("a connection").tenant(TENANT.parse().expect("a name"));
        let bucket = tenant.bucket(BUCKET.parse().expect("a name"));
        let sender = world.add_host("sender", format!("tenant/{TENANT}").parse().expect("a name"));
        let mut corrected = 0;
        for number in 0..UPLOADS {
            corrected += u32::from(upload(cluster, &sender, &bucket, number).await == 2);
        }
        assert!((1..UPLOADS).contains(&corrected), "the second copy came first in {corrected} uploads");
    });
}

/// Sends a part with the salt 1. Then it sends the part with the salt 2, and at about the same time a completion that names the
/// salt 1. The sender of the parts is killed at any moment, and some leaders change. Returns the salt of the object.
async fn upload(cluster: &Cluster, sender: &Host, bucket: &Bucket<SimEnv>, number: u32) -> u8 {
    let (world, key) = (&cluster.world, &format!("upload-{number}").parse::<ObjectKey>().expect("a key"));
    let draws = world.stream(&format!("upload {number}"));
    let create = wire::CreateUpload { s3: Some(facts(&[])), ..Default::default() };
    let id = bucket.create_upload(key, create).await.expect("an upload");
    let env = sender.boot();
    let client = client::Cluster::connect(env.clone(), client::Options::new(cluster.meta_addresses())).await;
    let own = client.expect("a connection").tenant(bucket.tenant().clone()).bucket(bucket.name().clone());
    let began = world.now();
    put_part(own.clone(), key.clone(), id, 1).await;
    let took = world.now() - began;
    let within = || took * u32::try_from(draws.below(1_000)).expect("a small number") / 1_000;
    env.spawn().spawn("again", put_part(own, key.clone(), id, 2));
    let kill = async {
        world.sleep(2 * within()).await;
        sender.kill(Death::Process);
    };
    let complete = async {
        world.sleep(within()).await;
        let part_sizes = vec![wire::PartSizes { parts: 1, size: 1 }];
        let (parts, made) = (vec![wire::NamedPart { number: 1, md5: Bytes::new() }], facts(&[1]));
        let made = wire::S3Facts { parts: 1, part_sizes, ..made };
        bucket.complete_upload(key, id, parts, made, Precondition::None).await.expect("an object")
    };
    let change_leader = async {
        if number % 10 == 9 {
            world.sleep(within()).await;
            let successor = super::leader_and_followers(cluster).1[0].id;
            cluster
                .admin()
                .await
                .expect("a connection")
                .transfer_leader(successor)
                .await
                .expect("a new leader");
        }
    };
    let ((), completed, ()) = join3(kill, complete, change_leader).await;
    let mut stream = bucket.get_version(key, 0, GetOptions::default()).await.expect("an object");
    let stored = stream.s3_object().facts.encryption.clone();
    let salt = stream.next().await.expect("bytes").expect("one byte")[0];
    assert_eq!(stored, facts(&[salt.into()]).encryption, "upload {number}");
    assert_eq!(completed.facts.encryption, stored, "upload {number}");
    salt
}

/// The only byte of the part is its salt. A part that comes after the completion is refused.
async fn put_part(bucket: Bucket<SimEnv>, key: ObjectKey, id: CommandId, salt: u8) {
    let facts = ready(Ok(Some(facts(&[salt.into()]))));
    drop(bucket.put_part(&key, (id, 1), Bytes::from(vec![salt]), Some(1), Bytes::new(), facts).await);
}

fn facts(salts: &[u64]) -> wire::S3Facts {
    let encryption =
        wire::Encryption { sealed_key: "key".into(), salts: salts.to_vec(), ..Default::default() };
    wire::S3Facts { encryption: Some(encryption), ..Default::default() }
}
