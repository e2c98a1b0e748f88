//! Runs that have episodes in place of a storm.
//!
//! Most of the time of an ordinary run goes into its clients and its heartbeats. This run has a small cluster and no steady load, so
//! it plays many more situations in the same time. In each [`Episode`], a few faults and orders meet in one group. The cluster then
//! has to make all [`progress`] that they leave possible, and once more after their end.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{Bucket, Precondition, PutOptions};
use proto::wire::{self, TaskKind};
use simhost::{SimEnv, Stream};

use super::options::HEALING_LIMIT;
use super::{RunOptions, recode};
use crate::checkers::{self, progress};
use crate::faults;
use crate::faults::episode::{Episode, Step};
use crate::history::Key;
use crate::load::{self, stock};
use crate::model::{Checked, message};
use crate::world::cluster::{BUCKET, Cluster, PROFILE, TENANT};
use crate::world::fault_class::FaultClass;
use crate::world::oracle;
use crate::world::plan::{NodePlan, Plan};
use crate::world::recipe::PACE;

/// How often a seed that could be such a run is one, in a million.
const SHARE_PPM: u32 = 850_000;
/// The episodes of a run with one metadata server, and with three. The messages of Raft take most of the time of the latter.
const EPISODES: (usize, usize) = (5, 3);
/// The least and the most steps of an episode.
const STEPS_OF_EPISODE: (u64, u64) = (4, 9);
/// The keys of the clients' bucket, and those of a second bucket with versions and copies.
const KEYS: u64 = 12;
const VERSIONED_KEYS: u64 = 3;
const VERSIONED_BUCKET: &str = "versions";
const DISK_BYTES: u64 = 24 << 20;
/// The time in which an order of the operators has to succeed, and the pause between two attempts.
const ORDER_LIMIT: Duration = Duration::from_secs(120);
const RETRY: Duration = Duration::from_secs(1);

/// The steps, each with its weight.
const STEPS: [(Step, usize); 26] = [
    (Step::DiskAway, 8),
    (Step::DiskLost, 3),
    (Step::DiskFull, 3),
    (Step::NodeOff, 3),
    (Step::Maintenance, 3),
    (Step::VoterOff, 3),
    (Step::Rot, 6),
    (Step::RotOnFullDisk, 2),
    (Step::Move, 6),
    (Step::MoveToFullDisk, 2),
    (Step::Drain, 4),
    (Step::GiveUp, 4),
    (Step::Rebalance, 3),
    (Step::Pause, 3),
    (Step::SlowDown, 2),
    (Step::Orphan, 2),
    (Step::Leap, 3),
    (Step::Passing(FaultClass::KillProcess), 2),
    (Step::Passing(FaultClass::PowerMachine), 2),
    (Step::Passing(FaultClass::TransferLeader), 2),
    (Step::Passing(FaultClass::IndexLost), 1),
    (Step::Passing(FaultClass::Damage), 1),
    (Step::Passing(FaultClass::StrikeMove), 2),
    (Step::Passing(FaultClass::SetTask), 2),
    (Step::Passing(FaultClass::Undrain), 1),
    (Step::Passing(FaultClass::OldWork), 1),
];
/// The faults at single calls. Some come before each step, since most of them wait in vain.
const TRAPS: [FaultClass; 4] =
    [FaultClass::CallFails, FaultClass::CallDelayed, FaultClass::DiskCall, FaultClass::DeathAtCall];

/// The steps that make the situation after this one harder. Independent draws would seldom build a chain of three.
fn aggravations(step: Step) -> &'static [Step] {
    use Step::{
        DiskAway, DiskFull, DiskLost, GiveUp, Leap, Maintenance, Move, NodeOff, Pause, Rot, RotOnFullDisk,
    };
    match step {
        Step::Move | Step::MoveToFullDisk => &[DiskAway, DiskAway, DiskFull, DiskLost, Rot, Move],
        Step::Drain | Step::Rebalance => &[Pause, Pause, DiskAway, DiskFull, RotOnFullDisk],
        Step::Pause => &[DiskAway, DiskAway, DiskLost, NodeOff],
        Step::DiskAway | Step::NodeOff => &[GiveUp, GiveUp, DiskAway, DiskFull, Rot, Maintenance],
        Step::DiskLost => &[GiveUp, DiskFull, DiskAway, Maintenance],
        Step::GiveUp => &[DiskAway, DiskAway, DiskFull, RotOnFullDisk],
        Step::Maintenance => &[DiskAway, DiskLost, Rot, Step::Rebalance],
        Step::Rot | Step::RotOnFullDisk => &[Rot, DiskAway, Move, GiveUp],
        Step::DiskFull => &[Rot, DiskLost, Move],
        Step::VoterOff | Step::Orphan => &[Leap, Move],
        Step::SlowDown | Step::Leap | Step::Passing(_) => &[],
    }
}

/// Whether this seed has episodes, unless its options ask for something else.
pub(super) fn is_drawn(plan: &Plan) -> bool {
    // These runs are as short as one with episodes.
    let has_own_phases = plan.has(FaultClass::LyingMeta) || plan.has(FaultClass::UndoDrill);
    !plan.beyond && !has_own_phases && Stream::new(plan.seed).fork("episodes").chance(SHARE_PPM)
}

/// Gives a plan the small cluster and the faults of such a run. The latencies, the limits and the schedule stay those of the seed.
pub(super) fn adapt(plan: &mut Plan) {
    let draws = Stream::new(plan.seed).fork("plan of episodes");
    plan.focus.has_episodes = true;
    plan.focus.is_about_shards = true;
    let classes = STEPS.iter().map(|(step, _)| step.class()).chain(TRAPS);
    plan.faults = classes.map(|class| (class, PACE)).collect();
    if draws.chance(600_000) {
        plan.faults.insert(FaultClass::Recode, PACE);
    }

    plan.metas = [1, 1, 3][draws.index(3)];
    let rack = |_| (0..2).map(|_| NodePlan { disks: vec![DISK_BYTES; 1 + draws.index(4) / 3] }).collect();
    plan.racks = (0..4).map(rack).collect();
    plan.disk_bytes_min = DISK_BYTES;
    plan.room = None;
    let profile = &mut plan.profile;
    (profile.k, profile.m) = [(2, 1), (2, 2), (2, 2), (3, 2)][draws.index(4)];
    profile.local_groups = 0;
    profile.min_durable = 0;
    profile.shard_bytes = 65_536;
    profile.domain = ["rack", "node"][draws.index(2)];
    profile.slots_per_disk = 1;
    profile.small_bytes_max = [0, 0, 16_384][draws.index(3)];

    let tunables = &mut plan.tunables;
    tunables.raft_heartbeat = Duration::from_millis(500);
    tunables.election_min = Duration::from_millis(1_000);
    tunables.election_max = Duration::from_millis(1_500);
    tunables.node_heartbeat = Duration::from_secs(1);
    tunables.suspect_after = Duration::from_millis(2_500);
    tunables.down_after = Duration::from_secs(3);
    tunables.out_after = Duration::from_secs(4);
    tunables.orphan_period = tunables.orphan_period.max(Duration::from_secs(10));
    // A scrub would make up for a search for orphans that misses some.
    tunables.audit_period = Duration::from_hours(14 * 24);
    tunables.parity_period = Duration::MAX;
    tunables.scrubs_late = false;
    tunables.page_max = [2, 3, usize::MAX, usize::MAX][draws.index(4)];
}

/// Runs all phases.
pub(super) async fn run(cluster: &Arc<Cluster>, options: &RunOptions) {
    if let Err(error) = phases(cluster, options).await {
        cluster.findings.report_error(&cluster.world, progress::NAME, &*error);
    }
}

async fn phases(cluster: &Arc<Cluster>, options: &RunOptions) -> Checked {
    let world = &cluster.world;
    world.event(None, "phase", &[1], || format!("founding: {:?}", cluster.plan));
    cluster.found().await?;
    recode::found(cluster).await?;
    let watch = checkers::watch(cluster);
    recode::put_stock(cluster).await?;
    let mut player = Player::new(cluster, options).await?;
    for _ in 0..KEYS {
        player.change_objects().await;
    }
    let episodes = async {
        let played = player.play_all().await;
        world.event(None, "phase", &[3], || "calm".to_owned());
        faults::calm(cluster).await;
        played
    };
    let (played, ()) = tokio::join!(biased; episodes, recode::during_faults(cluster));
    played?;
    if !cluster.findings.is_empty() {
        return Ok(());
    }
    // Only a scrub finds the damage that no read has met.
    let scrub = async || {
        Checked::Ok(cluster.admin().await?.begin_task(message!(BeginTask { kind: TaskKind::Scrub })).await?)
    };
    cluster.persist(ORDER_LIMIT, RETRY, scrub).await?;
    faults::leap(cluster);
    recode::end(cluster).await;
    world.event(None, "phase", &[4], || "healing".to_owned());
    checkers::healing(cluster, HEALING_LIMIT).await;
    world.event(None, "phase", &[5], || "audit".to_owned());
    checkers::audit(cluster).await;
    watch.end();
    Ok(())
}

/// Draws and plays the episodes.
struct Player<'a> {
    cluster: &'a Arc<Cluster>,
    options: &'a RunOptions,
    draws: Stream,
    /// The number of the last fault.
    number: u64,
    bucket: Bucket<SimEnv>,
    versioned: Bucket<SimEnv>,
}

impl<'a> Player<'a> {
    async fn new(cluster: &'a Arc<Cluster>, options: &'a RunOptions) -> Checked<Self> {
        let tenant = cluster.operator().await?.tenant(TENANT.parse()?);
        tenant.create_bucket(&VERSIONED_BUCKET.parse()?, &PROFILE.parse()?).await?;
        let versioned = tenant.bucket(VERSIONED_BUCKET.parse()?);
        let versioning = Some(wire::Versioning::Enabled.into());
        versioned.set(wire::SetBucket { versioning, ..Default::default() }).await?;
        let draws = cluster.world.stream("nemesis");
        Ok(Self { cluster, options, draws, number: 0, bucket: tenant.bucket(BUCKET.parse()?), versioned })
    }

    async fn play_all(&mut self) -> Checked {
        let episodes = if self.cluster.plan.metas == 1 { EPISODES.0 } else { EPISODES.1 };
        for _ in 0..episodes {
            if self.cluster.findings.is_empty() {
                self.play().await?;
            }
        }
        Ok(())
    }

    async fn play(&mut self) -> Checked {
        let (cluster, world) = (self.cluster, &self.cluster.world);
        let extents = oracle::metadata(cluster)?.committed();
        let group = self.draws.pick(&extents).ok_or("the objects are gone")?.group.id;
        world.event(None, "phase", &[2], || format!("episode in group {group}"));
        let mut episode = Episode::new(cluster, group);
        let has_traps = self.draws.chance(600_000);
        if self.draws.chance(250_000) {
            self.take(&mut episode, Step::SlowDown).await;
        }
        let mut last = None;
        for _ in 0..self.draws.between(STEPS_OF_EPISODE.0, STEPS_OF_EPISODE.1) {
            for _ in 0..if has_traps { 3 } else { 0 } {
                let class = TRAPS[self.draws.index(TRAPS.len())];
                self.take(&mut episode, Step::Passing(class)).await;
            }
            let step = self.draw_step(last);
            if matches!(step, Step::Move | Step::Drain | Step::Rebalance) && self.draws.chance(600_000) {
                self.take(&mut episode, Step::SlowDown).await;
            }
            self.take(&mut episode, step).await;
            last = Some(step);
            world.sleep(self.draw_pause()).await;
            for _ in 0..self.draws.skewed(0, 4) {
                self.change_objects().await;
            }
        }
        cluster.persist(ORDER_LIMIT, RETRY, async || episode.hold().await).await?;
        world.sleep(self.time_until_out()).await;
        progress::check(cluster).await;

        episode.end_faults().await;
        world.sleep(cluster.plan.tunables.suspect_after).await;
        cluster.persist(ORDER_LIMIT, RETRY, async || episode.end_orders().await).await?;
        // The next episode may also begin in the middle of these repairs.
        if self.draws.chance(600_000) && cluster.findings.is_empty() {
            progress::check(cluster).await;
        }
        Ok(())
    }

    async fn take(&mut self, episode: &mut Episode<'_>, step: Step) {
        self.number += 1;
        if !self.options.skips(self.number) && self.cluster.plan.has(step.class()) {
            episode.take(self.number, step, self.draws.fork(&format!("step {}", self.number))).await;
        }
    }

    fn draw_step(&self, last: Option<Step>) -> Step {
        if let Some(next) = last.and_then(|last| self.draws.pick(aggravations(last)))
            && self.draws.chance(600_000)
        {
            return *next;
        }
        let steps =
            Vec::from_iter(STEPS.iter().flat_map(|(step, weight)| std::iter::repeat_n(*step, *weight)));
        steps[self.draws.index(steps.len())]
    }

    /// The next step comes at once, in the middle of the cluster's work, or after it has given a disk up.
    fn draw_pause(&self) -> Duration {
        match self.draws.below(5) {
            0 => Duration::ZERO,
            1 => Duration::from_millis(self.draws.skewed(1, 300)),
            2 | 3 => Duration::from_millis(self.draws.between(300, 2_500)),
            _ => self.time_until_out() - Duration::from_millis(self.draws.below(2_000)),
        }
    }

    fn time_until_out(&self) -> Duration {
        let tunables = &self.cluster.plan.tunables;
        tunables.down_after + tunables.out_after + 2 * tunables.node_heartbeat
    }

    /// Puts, copies or deletes an object. The faults may keep that from succeeding.
    async fn change_objects(&self) {
        let changed = match self.draws.below(10) {
            0..6 => self.put().await,
            _ => self.change_versions().await,
        };
        if let Err(error) = changed {
            self.cluster.world.tell(None, || format!("a change has failed: {error}"));
        }
    }

    async fn put(&self) -> Checked {
        let key = Key { bucket: load::BUCKET, name: self.draws.below(KEYS).to_string().parse()? };
        let size_max = [30_000, 30_000, 500_000][self.draws.index(3)];
        Ok(stock::put(self.cluster, &self.bucket, &key, self.draws.between(5_000, size_max))
            .await
            .map(drop)?)
    }

    /// A recoding of this bucket has to find older and deleted versions, open uploads, and extents that versions share.
    async fn change_versions(&self) -> Checked {
        let draw_key = || self.draws.below(VERSIONED_KEYS).to_string().parse();
        let key = draw_key()?;
        let bucket = &self.versioned;
        let mut bytes = vec![0; usize::try_from(self.draws.between(20_000, 40_000))?];
        self.draws.fill(&mut bytes);
        let bytes = Bytes::from(bytes);
        match self.draws.below(7) {
            0 => _ = bucket.copy_object(&key, (bucket, &draw_key()?, None), Precondition::default()).await?,
            1 => _ = bucket.delete(&key, Precondition::default()).await?,
            2 => {
                let upload = bucket.create_upload(&key, wire::CreateUpload::default()).await?;
                bucket.put_part(&key, (upload, 1), bytes, None, Bytes::new(), async { Ok(None) }).await?;
            }
            _ => _ = bucket.put(&key, bytes, PutOptions::default()).await?,
        }
        Ok(())
    }
}
