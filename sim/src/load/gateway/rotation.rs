//! An operator rotates the sealing key with the code of `clusterctl`, and is often interrupted.

use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::{Either, select};
use keys::rotation::{Operator, Progress, Rotation, RotationError, Start};
use keys::{KeyError, KeyId, SealingKeyRing};
use proto::Timestamp;
use proto::wire::change_request::Change;
use proto::wire::{RetireSealingKeys, TenantKeys};
use simhost::{SimEnv, Stream, World};

use super::NAME;
use crate::world::cluster::Cluster;
use crate::world::fault_class::FaultClass;
use crate::world::process::lock;
use crate::world::verdict::Kind;

/// After the last fault, a rotation ends within this time.
const LIMIT: Duration = Duration::from_secs(600);

/// The reason why a run of the command has not succeeded.
#[derive(Debug, thiserror::Error)]
pub enum Stop {
    /// A cancelled run had done all steps, so this one would begin another rotation.
    #[error("the rotation is complete")]
    Complete,
    /// A step has failed.
    #[error(transparent)]
    Failed(#[from] KeyError),
    /// A guard has refused.
    #[error(transparent)]
    Refused(RotationError),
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
            refusal => Self::Refused(refusal),
        }
    }
}

/// Rotates the key again and again until the faults end. The last rotation has to end, too.
pub(crate) async fn during_faults(cluster: &Cluster) {
    let world = &cluster.world;
    let draws = cluster.world.stream("rotations");
    let rotations = async {
        if !cluster.plan.has(FaultClass::Rotation) {
            return Ok(());
        }
        let env = world
            .add_host("approver", "operator/bob".parse().unwrap_or_else(|error| unreachable!("{error}")))
            .boot();
        let connect = async || {
            client::Cluster::connect(env.clone(), client::Options::new(cluster.meta_addresses())).await
        };
        let second = cluster.persist(LIMIT, Duration::from_secs(1), connect).await?;
        while !cluster.faults.is_calm() {
            world.sleep(Duration::from_millis(draws.between(100, 4_000))).await;
            rotate(world, [&cluster.operator().await?, &second], &cluster.sealing, &draws).await?;
            cluster.faults.note_work(FaultClass::Rotation);
        }
        Ok::<_, Stop>(())
    };
    let text = match select(pin!(rotations), pin!(world.sleep(cluster.plan.storm + LIMIT))).await {
        Either::Left((Ok(()), _)) => return,
        Either::Left((Err(error), _)) => format!("an honest rotation has failed: {error}"),
        Either::Right(_) => "a rotation does not end".to_owned(),
    };
    cluster.findings.report(world, Kind::Liveness, NAME, text);
}

/// Makes one rotation of the key file `stored`. The second operator approves the retirement of the old key if that is needed.
///
/// # Errors
///
/// The first error that no fault explains.
pub async fn rotate(
    world: &World,
    [cluster, second]: [&client::Cluster<SimEnv>; 2],
    stored: &Mutex<SealingKeyRing>,
    draws: &Stream,
) -> Result<(), Stop> {
    let first = lock(stored).newest();
    let command = async || {
        let ring = lock(stored).clone();
        let mut operator = Alice { cluster, second, draws, stored, ring, first };
        match (Rotation { wait: Duration::MAX, ..Rotation::default() }).run(cluster, &mut operator).await {
            Ok(_) | Err(Stop::Complete) => Ok(()),
            Err(error) => Err(error),
        }
    };
    interrupted(world, draws, command).await
}

/// Cancels a command at random times, most often between two of its calls, and repeats it until it succeeds.
///
/// # Errors
///
/// As [`rotate`].
pub async fn interrupted(
    world: &World,
    draws: &Stream,
    command: impl AsyncFn() -> Result<(), Stop>,
) -> Result<(), Stop> {
    loop {
        let limit =
            Duration::from_micros(draws.below(if draws.chance(500_000) { 15_000 } else { 25_000_000 }));
        match select(pin!(command()), pin!(world.sleep(limit))).await {
            Either::Left((Err(Stop::Failed(KeyError::Cluster(_) | KeyError::Lagging(_))), _))
            | Either::Right(_) => {}
            Either::Left((result, _)) => return result,
        }
        world.sleep(Duration::from_millis(draws.below(1_000))).await;
    }
}

/// The operator in one run of the command. Only the stored file outlives the run.
struct Alice<'a> {
    cluster: &'a client::Cluster<SimEnv>,
    second: &'a client::Cluster<SimEnv>,
    draws: &'a Stream,
    stored: &'a Mutex<SealingKeyRing>,
    ring: SealingKeyRing,
    /// The newest key before the first run.
    first: Option<KeyId>,
}

impl Operator for Alice<'_> {
    type Error = Stop;

    fn file_name(&self) -> String {
        "sealing.key".to_owned()
    }

    fn ring(&self) -> &SealingKeyRing {
        &self.ring
    }

    fn has_erased(&self, _: u64) -> bool {
        false
    }

    fn confirm(&mut self, start: Start) -> Result<(), Stop> {
        if start == Start::New && self.ring.newest() != self.first { Err(Stop::Complete) } else { Ok(()) }
    }

    fn add_key(&mut self) -> Result<(), Stop> {
        self.ring.add(self.draws).unwrap_or_else(|error| unreachable!("no run fills the file: {error}"));
        lock(self.stored).clone_from(&self.ring);
        Ok(())
    }

    fn retire_others(&mut self, kept: KeyId, _: &[TenantKeys], _: Timestamp) -> Result<(), Stop> {
        self.ring.retire_others(kept);
        lock(self.stored).clone_from(&self.ring);
        Ok(())
    }

    async fn sign(&mut self, change: RetireSealingKeys) -> Result<(), Stop> {
        let signed = self.cluster.admin().request_change(Change::RetireSealingKeys(change)).await?;
        if !signed.is_done() {
            self.second.admin().sign_change(signed.request).await?;
        }
        Ok(())
    }

    fn report(&mut self, _: Progress<'_>) {}
}
