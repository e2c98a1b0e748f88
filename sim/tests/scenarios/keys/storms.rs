//! Rotations and an erasure under faults, while two gateways serve.

use std::cell::Cell;
use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::{join3, select};
use keys::SealingKeyRing;
use keys::cipher::is_authenticated;
use keys::rotation::ErasureStage;
use s3::{Code, Gateway, TENANT_KEY_TTL};
use sim::faults;
use sim::load::gateway::rotation::{self, interrupted};
use sim::world::fault_class::FaultClass;
use sim::world::plan::Plan;
use simhost::{SimEnv, Stream, lock};

use super::site::{Object, Site, TENANTS, legacy_ring};
use crate::scenario;

const ERASED: &str = TENANTS[0];
const FAULTS: [FaultClass; 10] = [
    FaultClass::KillProcess,
    FaultClass::PowerMachine,
    FaultClass::Pause,
    FaultClass::Partition,
    FaultClass::IsolateLeader,
    FaultClass::BreakConnections,
    FaultClass::SlowLinks,
    FaultClass::KvSlow,
    FaultClass::TransferLeader,
    FaultClass::ClockDrift,
];

/// No object of another tenant becomes unreadable, and no object under the erased key stays readable.
#[test]
fn keys_are_rotated_and_erased_under_faults() {
    let seeds =
        std::env::var("CADOLE_KEY_SEEDS").map_or(4, |seeds| seeds.parse().expect("a number of seeds"));
    let erased_in_storms = (1..=seeds).filter(|seed| run(*seed)).count();
    // The storm may end before the erasure. If it did so each time, more seeds follow.
    assert!(erased_in_storms > 0 || (seeds + 1..seeds + 20).any(run), "each erasure came after the faults");
}

/// Returns whether the erasure happened during the storm.
fn run(seed: u64) -> bool {
    let (mut plan, mut erased_in_storm) = (Plan::bench(seed), false);
    (plan.faults, plan.storm) =
        (FAULTS.map(|class| (class, Duration::from_secs(30))).into(), Duration::from_secs(90));
    scenario(plan, async |cluster, world| {
        eprintln!("seed {seed}");
        let draws = world.stream("operators");
        let mut ring = if seed % 2 == 1 { legacy_ring() } else { SealingKeyRing::generate(&draws) };
        let site = Site::new(cluster, &ring).await;
        let gateways = [site.gateway("s3-1", &ring).await, site.gateway("s3-2", &ring).await];
        let (is_calm, is_over) = (Cell::new(false), Cell::new(false));
        let storm = async {
            faults::storm(cluster, |_| false).await;
            faults::calm(cluster).await;
            is_calm.set(true);
        };
        let doomed = Object { tenant: ERASED, number: u64::MAX, size: 70_000 };
        let operators = async {
            rotate(&site, &gateways, &mut ring, &draws).await;
            while doomed.put(&gateways[0]).await.is_err() {
                world.sleep(Duration::from_secs(1)).await;
            }
            interrupted(world, &draws, async || Ok(site.erase(ERASED).await?)).await.unwrap();
            erased_in_storm = !is_calm.get();
            assert_eq!(site.erasure(ERASED, &ring).await, ErasureStage::NeedsRotation);
            while !is_over.get() {
                rotate(&site, &gateways, &mut ring, &draws).await;
                is_over.set(is_calm.get());
            }
        };
        let ((), (), stored) = join3(storm, operators, load(&site, &gateways, &is_over)).await;
        eprintln!(
            "{} objects, {} sealing keys, erased in the storm: {erased_in_storm}",
            stored.len(),
            ring.keys().len()
        );
        assert!(stored.len() >= 5);

        assert!(matches!(site.erasure(ERASED, &ring).await, ErasureStage::Rotated(_)));
        for key in ring.clone().keys().iter().filter(|key| key.is_retired && !key.is_legacy) {
            site.remove_key(&mut ring, key.id).await.unwrap();
        }
        assert_eq!(site.erasure(ERASED, &ring).await, ErasureStage::SealingKeysRemoved);
        world.sleep(TENANT_KEY_TTL).await;
        let fresh = site.gateway("s3-3", &ring).await;
        for (object, is_erased) in stored.into_iter().chain([(doomed, true)]) {
            for gateway in [&gateways[0], &fresh] {
                let read = object.read(gateway).await.err();
                assert_eq!(
                    read.as_ref().map(|it| it.code),
                    is_erased.then_some(Code::AccessDenied),
                    "{object:?}: {read:?}"
                );
            }
        }
    });
    erased_in_storm
}

/// Runs the rotation of `clusterctl`, while the file reaches each gateway at a random time.
async fn rotate(site: &Site, gateways: &[Gateway<SimEnv>], ring: &mut SealingKeyRing, draws: &Stream) {
    let stored = Mutex::new(ring.clone());
    let first = ring.newest();
    let world = &site.cluster.world;
    let distribute = async {
        loop {
            world.sleep(Duration::from_millis(draws.below(2_000))).await;
            gateways[draws.index(gateways.len())].set_ring(lock(&stored).clone());
        }
    };
    let rotation = async { rotation::rotate(world, [&site.alice, &site.bob], &stored, draws).await.unwrap() };
    select(pin!(rotation), pin!(distribute)).await;
    *ring = lock(&stored).clone();
    assert!(ring.newest() != first && !ring.is_rotating());
    gateways.iter().for_each(|gateway| gateway.set_ring(ring.clone()));
}

/// Puts and reads objects. Returns the acknowledged ones, and for each whether the erasure covers it.
async fn load(site: &Site, gateways: &[Gateway<SimEnv>], is_over: &Cell<bool>) -> Vec<(Object, bool)> {
    let (draws, mut stored) = (site.cluster.world.stream("tenants"), Vec::new());
    let gateway = || &gateways[draws.index(gateways.len())];
    for number in (0..).take_while(|_| !is_over.get()) {
        let object =
            Object { tenant: TENANTS[draws.index(TENANTS.len())], number, size: draws.index(160_000) };
        match object.put(gateway()).await {
            Ok(put) => stored
                .push((object, object.tenant == ERASED && is_authenticated(&put.facts.encryption.unwrap()))),
            // The outcome of a put may be unknown, but no key may be missing.
            Err(error) => {
                assert!(object.tenant == ERASED || !error.message.contains("key"), "{object:?}: {error}")
            }
        }
        if let Some((object, false)) = stored.get(draws.index(stored.len().max(1)))
            && let Err(error) = object.read(gateway()).await
        {
            assert_eq!(error.code, Code::SlowDown, "{object:?}: {error}");
        }
        site.cluster.world.sleep(Duration::from_millis(draws.below(1_500))).await;
    }
    stored
}
