//! Rotations and an erasure under faults, while two gateways serve.

use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

use client::Cluster;
use env::Lock;
use futures_util::future::{Either, join3, select};
use proto::Timestamp;
use proto::wire::change_request::Change;
use proto::wire::{RetireSealingKeys, TenantKeys};
use s3::cipher::is_authenticated;
use s3::rotation::{Operator, Progress, Rotation, RotationError, Start};
use s3::{Code, Gateway, KeyError, KeyId, KeyRing, TENANT_KEY_TTL};
use sim::faults;
use sim::world::fault_class::FaultClass;
use sim::world::plan::Plan;
use simhost::{SimEnv, Stream};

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
        let mut ring = if seed % 2 == 1 { legacy_ring() } else { KeyRing::generate(&draws) };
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
            interrupted(&site, &draws, async || site.erase(ERASED).await).await;
            erased_in_storm = !is_calm.get();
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

        for key in ring.clone().keys().iter().filter(|key| key.is_retired && !key.is_legacy) {
            ring.remove(key.id).unwrap();
        }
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
async fn rotate(site: &Site, gateways: &[Gateway<SimEnv>], ring: &mut KeyRing, draws: &Stream) {
    let stored = Lock::new(ring.text());
    let distribute = async {
        loop {
            site.cluster.world.sleep(Duration::from_millis(draws.below(2_000))).await;
            gateways[draws.index(gateways.len())].set_ring(KeyRing::parse(&stored.lock()).unwrap());
        }
    };
    let first = ring.newest();
    let command = async || {
        let ring = KeyRing::parse(&stored.lock()).unwrap();
        let mut operator = Alice { cluster: &site.alice, draws, stored: &stored, ring, first };
        let rotation = Rotation { wait: Duration::MAX, ..Rotation::default() };
        match rotation.run(&site.alice, &mut operator).await {
            Ok(_) | Err(Stop::Complete) => Ok(()),
            Err(Stop::Failed(error)) => Err(error),
        }
    };
    select(pin!(interrupted(site, draws, command)), pin!(distribute)).await;
    *ring = KeyRing::parse(&stored.lock()).unwrap();
    assert!(ring.newest() != first && !ring.is_rotating());
    gateways.iter().for_each(|gateway| gateway.set_ring(ring.clone()));
}

/// The operator in one run of the command. Only the stored file outlives the run.
struct Alice<'a> {
    cluster: &'a Cluster<SimEnv>,
    draws: &'a Stream,
    stored: &'a Lock<String>,
    ring: KeyRing,
    /// The newest key before the first run.
    first: Option<KeyId>,
}

enum Stop {
    /// A cancelled run had done all steps, so this one would begin another rotation.
    Complete,
    Failed(KeyError),
}

impl From<KeyError> for Stop {
    fn from(error: KeyError) -> Self {
        Self::Failed(error)
    }
}

impl From<client::Error> for Stop {
    fn from(error: client::Error) -> Self {
        Self::Failed(error.into())
    }
}

impl From<RotationError> for Stop {
    fn from(error: RotationError) -> Self {
        match error {
            RotationError::Stopped(error) => Self::Failed(error),
            refusal => unreachable!("a guard has refused an honest rotation: {refusal}"),
        }
    }
}

impl Operator for Alice<'_> {
    type Error = Stop;

    fn file_name(&self) -> String {
        "sealing.key".to_owned()
    }

    fn ring(&self) -> &KeyRing {
        &self.ring
    }

    fn has_erased(&self, _: u64) -> bool {
        false
    }

    fn confirm(&mut self, start: Start) -> Result<(), Stop> {
        if start == Start::New && self.ring.newest() != self.first { Err(Stop::Complete) } else { Ok(()) }
    }

    fn add_key(&mut self) -> Result<(), Stop> {
        self.ring.add(self.draws).unwrap();
        *self.stored.lock() = self.ring.text();
        Ok(())
    }

    fn retire_others(&mut self, kept: KeyId, _: &[TenantKeys], _: Timestamp) -> Result<(), Stop> {
        self.ring.retire_others(kept);
        *self.stored.lock() = self.ring.text();
        Ok(())
    }

    async fn sign(&mut self, change: RetireSealingKeys) -> Result<(), Stop> {
        Ok(self.cluster.admin().request_change(Change::RetireSealingKeys(change)).await.map(drop)?)
    }

    fn report(&mut self, _: Progress<'_>) {}
}

/// Cancels a command at random times, most often between two of its calls, and repeats it until it succeeds.
async fn interrupted(site: &Site, draws: &Stream, command: impl AsyncFn() -> Result<(), KeyError>) {
    let world = &site.cluster.world;
    loop {
        let limit =
            Duration::from_micros(draws.below(if draws.chance(750_000) { 15_000 } else { 15_000_000 }));
        if let Either::Left((result, _)) = select(pin!(command()), pin!(world.sleep(limit))).await {
            match result {
                Ok(()) => return,
                Err(KeyError::Cluster(_) | KeyError::Lagging(_)) => {}
                Err(error) => unreachable!("{error}"),
            }
        }
        world.sleep(Duration::from_millis(draws.below(1_000))).await;
    }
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
