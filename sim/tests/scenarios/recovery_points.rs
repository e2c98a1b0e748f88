//! The source never names a recovery point that its vault does not have.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use env::{Clock, Env};
use proto::wire;
use proto::wire::change_request::Change;
use sim::world::cluster::{BUCKET, Cluster, PROFILE, TENANT};
use sim::world::plan::Plan;
use simhost::SimEnv;
use tokio::sync::Notify;
use vault::{Link, Puller};

use crate::{put, scenario};

/// The puller is paused at each moment of a look, also before it reads the vault's answer with the vault's time.
#[test]
fn a_paused_puller_reports_no_newer_point() {
    scenario(Plan::bench(5), async |source, world| {
        let (_vault, mut puller) = follow(source).await;
        let operator = source.operator().await.unwrap();
        for offset in offsets() {
            let failed = puller.round(&mut |_| {}).await.unwrap();
            assert!(failed.is_empty(), "{offset:?}: {failed:?}");
            put(source).await;
            let changed_ms = operator.now().as_millis();
            let mut look = pin!(look(&mut puller));
            if operator.env().clock().timeout(offset, &mut look).await.is_err() {
                world.sleep(Duration::from_secs(2)).await;
                look.await;
            }
            let point_ms = point_ms(source, BUCKET).await;
            assert!(
                (1..=changed_ms).contains(&point_ms),
                "{offset:?}: {point_ms} is after the put at {changed_ms}"
            );
        }
    });
}

/// The puller lists the buckets at each moment between the proposal of a new bucket and its commit.
#[test]
fn a_bucket_that_the_vault_has_not_seen_has_no_point() {
    scenario(Plan::bench(5), async |source, world| {
        let (_vault, mut puller) = follow(source).await;
        let tenant = source.operator().await.unwrap().tenant(TENANT.parse().unwrap());
        look(&mut puller).await;
        for (number, offset) in offsets().enumerate() {
            let name = format!("new-{number}");
            let create = async {
                tenant.create_bucket(&name.parse().unwrap(), &PROFILE.parse().unwrap()).await.unwrap()
            };
            tokio::join!(create, async {
                world.sleep(offset).await;
                look(&mut puller).await;
            });
            assert_eq!(point_ms(source, &name).await, 0, "{offset:?}");
        }
    });
}

fn offsets() -> impl Iterator<Item = Duration> {
    (0..30).map(|step| Duration::from_micros(10 * step * step))
}

/// Founds a second cluster as the vault of `source`.
async fn follow(source: &Cluster) -> (Arc<Cluster>, Puller<SimEnv>) {
    let world = &source.world;
    // The checks of messages know only one cluster.
    world.network().set_tap(None);
    let vault = Cluster::build_with_prefix(world, source.plan.clone(), "second-");
    vault.found().await.unwrap();
    let listed = source.operator().await.unwrap().ask(wire::ListCollections::default()).await.unwrap();
    let keep_ms = proto::limits::DAY_MS;
    let follow =
        wire::Follow { source: listed.lineage, profile: PROFILE.into(), keep_ms, ..Default::default() };
    vault.admin().await.unwrap().request_change(Change::Follow(follow)).await.unwrap();
    world.sleep(Duration::from_secs(10)).await;
    let boot = |role: &str| world.add_host(role, format!("{role}/vault").parse().unwrap()).boot();
    let options = |site: &Cluster| client::Options::new(site.meta_addresses());
    let importer = client::Cluster::connect(boot("importer"), options(&vault)).await.unwrap();
    (vault, Puller::new(importer, boot("reader"), options(source), Link::new(Vec::new())))
}

/// Ends a round after the puller's first report, before anything is copied.
async fn look(puller: &mut Puller<SimEnv>) {
    let has_looked = Notify::new();
    let mut progress = |_: &_| has_looked.notify_one();
    tokio::select! {
        biased;
        () = has_looked.notified() => {}
        round = puller.round(&mut progress) => drop(round.unwrap()),
    }
}

/// The recovery point of a bucket in the source's status.
async fn point_ms(source: &Cluster, bucket: &str) -> u64 {
    let sites = source.admin().await.unwrap().status().await.unwrap().sites.unwrap();
    sites.copies[0].points.iter().find(|point| point.bucket == bucket).unwrap().point_ms
}
