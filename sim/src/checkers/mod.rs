//! The checkers: one file for each promise.
//!
//! [`TABLE`] lists them. Some check the cluster every few virtual seconds during faults ([`watch`]), some
//! after the time for repairs ([`healing`]), and some at the end of the run ([`audit`]). They all read the
//! actual stores, disks and messages, not the status that servers report.

mod admin_states;
pub(crate) mod attack;
mod charges;
mod clocks;
mod commands;
mod convergence;
mod corrupt_disks;
mod drains;
mod durability;
mod durable_replies;
mod epochs;
mod fairness;
mod full_disks;
mod levels;
mod lifecycle;
mod lifetime;
mod linearizability;
mod log_alone;
mod memory;
mod metadata;
pub mod metrics;
pub(crate) mod outages;
mod placement;
mod planners;
mod plans;
pub(crate) mod progress;
mod promised;
pub(crate) mod proofs;
mod raft;
mod rebalance;
mod receipts;
pub mod recoding;
mod refusals;
pub(crate) mod reports;
pub mod rules;
mod scrub;
mod settings;
mod shards;
mod slow_disks;
mod space;
mod status;
mod stops;
pub mod tap;
mod tasks;
mod tenancy;
pub(crate) mod vault;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::faults::late;
use crate::load::{gateway, import, portal};
use crate::world::cluster::Cluster;
use crate::world::oracle::{self, Metadata, Rows};
use crate::world::traffic::rules::{FENCING, QUORUM};
use crate::world::verdict::{AVAILABILITY, MAINTENANCE, RESTORED};

pub use convergence::healing;
pub(crate) use convergence::whole_again;
pub use corrupt_disks::serve_corrupt_disks;
pub(crate) use fairness::fairness;
pub use lifetime::lifetime;
pub(crate) use placement::check_spread;
pub use refusals::refusals;
pub use scrub::scrub;
pub use settings::settings;
pub use status::status;
pub use stops::stops;

/// The name of the checker for runs with a lying metadata server.
pub(crate) const BYZANTINE: &str = "siege";

/// The interval between two samples during a storm.
const SAMPLE: Duration = Duration::from_millis(1_500);

/// One of this many samples tests the planners.
const PLANNERS: usize = 2;
/// One of this many samples executes commands on a copy of the metadata.
const COMMANDS: usize = 4;
/// One of this many samples damages a copy of a disk, and checks what remains.
const CORRUPT_DISKS: usize = 3;

/// This sample begins a journey. The faults last longer in every run without a recipe.
const JOURNEY: usize = 6;
/// The journeys at the end of a run. The first begins with the last state, and the others are hunts.
const LAST_JOURNEYS: std::ops::Range<u64> = 10..16;

/// A checker.
#[derive(Clone, Copy, Debug)]
pub struct Checker {
    /// The name in reports. Some checkers also name their random stream with it, so a new name changes the runs of all seeds.
    pub name: &'static str,
    /// The promise.
    pub promise: &'static str,
    /// Why the promise matters.
    pub reason: &'static str,
    /// The file of the checker.
    pub file: &'static str,
}

const fn checker(
    name: &'static str,
    promise: &'static str,
    reason: &'static str,
    file: &'static str,
) -> Checker {
    Checker { name, promise, reason, file }
}

/// All checkers.
pub const TABLE: &[Checker] = &[
    checker(
        BYZANTINE,
        "a metadata server that lies destroys no committed object, and shortens no retention in COMPLIANCE mode",
        "ransomware may take over one server",
        "run/byzantine/",
    ),
    checker(
        attack::FREEZE,
        "from an acknowledged freeze to the thaw, only a restore changes the tenant, and none of its versions expires or is purged",
        "operators need time to understand an attack",
        "run/attack/model.rs",
    ),
    checker(
        attack::LIMITS,
        "the command that exceeds the limit on the losses of a tenant or an access key is its last one that loses a version",
        "an attack at night must stop by itself",
        "run/attack/model.rs",
    ),
    checker(
        attack::GRACE,
        "no deleted version is destroyed during its grace period, however full the disks are, unless operators have decided so; and a tenant with few deleted bytes is not refused for those of another",
        "an intruder must not be able to destroy the originals by filling the disks",
        "run/attack/model.rs, run/attack/clients.rs",
    ),
    checker(
        attack::LOCKS,
        "jumps of all clocks end locks and the lives of objects at most a day early, and the cluster works by the right time after the clocks have returned",
        "a wrong source of time reaches all machines at once",
        "run/attack/model.rs, run/attack/mod.rs",
    ),
    checker(
        attack::RESTORE,
        "after a restore to a point in time, each object, version, tag, lock and setting is as it was at that time, and has its bytes",
        "the restore is the way back after an attack",
        "run/attack/operators.rs",
    ),
    checker(
        attack::SALVAGE,
        "after a restore of the metadata, nothing expires, and only operators purge",
        "the restored state lacks the locks, freezes and undeletes since the backup",
        "run/attack/model.rs",
    ),
    checker(
        attack::ALARM,
        "honest work raises no alarm; an attack above the threshold is named with its bucket and its key; its beginning never moves later",
        "operators act only on an alarm that they can trust",
        "run/undo/oracle.rs",
    ),
    checker(
        attack::ADVICE,
        "after the advised restore, each damaged file is back and each honest change is kept, or the command has named the file and has not ended with 0",
        "an operator knows only what the product says",
        "run/undo/oracle.rs",
    ),
    checker(
        vault::RECOVERED,
        "if `recover` ends with 0 after several disasters, each version of the backup and of the vault is there with its id, and no other",
        "status 0 means that the data is back",
        "run/disasters/oracle.rs",
    ),
    checker(
        vault::EXACT,
        "each recovery point of an honest source has the rows and bytes of one state of that source, and a restore brings its objects back",
        "a mixture of two states may be useless",
        "run/vault/model.rs, run/vault/reads.rs",
    ),
    checker(
        vault::IMMUTABLE,
        "no act of the source changes or ends a recovery point during its retention, or destroys a copy in COMPLIANCE mode",
        "an intruder may control the whole main site",
        "run/vault/model.rs, run/vault/hostile.rs",
    ),
    checker(
        vault::HONEST,
        "no status names a later recovery point than the vault has, and the vault can read its points without the source",
        "operators learn of a bad copy only when they need it",
        "run/vault/model.rs, run/vault/reads.rs",
    ),
    checker(
        vault::LIVE,
        "after the faults, each bucket within its budget is current within two rounds, and no honest snapshot is refused",
        "a copy that is stuck gets older every day",
        "run/vault/mod.rs, run/vault/model.rs",
    ),
    checker(
        vault::HARMLESS,
        "the work for a vault changes no version and no setting of the source",
        "a copy must not endanger the original",
        "run/vault/model.rs",
    ),
    checker(
        vault::REVERSIBLE,
        "a take-over serves exactly the chosen points, a failback loses nothing, and no version number is used again",
        "clients keep their version ids and locks at both sites",
        "run/vault/mod.rs, run/vault/model.rs",
    ),
    checker(
        rules::NAME,
        "each command is carried out or refused as the manual says, has its audit record, and has one effect; no version goes before its time",
        "locks, quotas and approvals are worth nothing if they hold only without failures",
        "model/, checkers/rules/",
    ),
    checker(
        gateway::NAME,
        "an S3 gateway lists, reads and counts all versions like a small model of S3",
        "S3 clients rely on the rules of S3 for versions, delete markers and parts",
        "load/gateway/",
    ),
    checker(
        crate::load::theft::NAME,
        "the counted reads of a key never exceed the truth, and miss only the unreported bytes of killed gateways; a limit stops them",
        "the alarm for a theft, and its limit, rest on these counts",
        "load/theft.rs",
    ),
    checker(
        durability::NAME,
        "every acknowledged object can be read byte for byte, even after all failures that its receipt tolerates",
        "the first task of a store is to keep data",
        "checkers/durability.rs",
    ),
    checker(
        AVAILABILITY,
        "an operation succeeds while a majority and enough shards are steadily in reach; a repaired cluster completes all operations",
        "clients need access to their data",
        "load/availability.rs, checkers/durability.rs",
    ),
    checker(
        import::NAME,
        "an interrupted import doubles no version, and a last one makes the bucket equal to its source",
        "the old store is switched off after the import",
        "load/import/",
    ),
    checker(
        RESTORED,
        "after a restore of the metadata, the salvage brings back each larger object, and the scrub completes each extent that can be decoded",
        "slots move and machines are replaced between a backup and its use",
        "run/salvage.rs",
    ),
    checker(
        shards::NAME,
        "each shard of an acknowledged put has the bytes that follow from the put, at its commit and after each repair and move",
        "most objects are replaced before a read has used all their shards",
        "checkers/shards.rs",
    ),
    checker(
        recoding::NAME,
        "a recoding ends with no extent of the old code left, keeps old extents for the kept backups, and bare disks return its objects at each step",
        "a recoding destroys shards of locked data",
        "checkers/recoding.rs, run/recode.rs",
    ),
    checker(
        lifecycle::NAME,
        "each grant, commit, move, report, swap, release, vote and drop is a step that the model of a shard's life allows",
        "a missing guard loses data only together with a rare second fault",
        "checkers/lifecycle/",
    ),
    checker(
        proofs::NAME,
        "a proof names each extent that lacks a shard, and passes once the cluster has healed",
        "auditors rely on the proof",
        "checkers/proofs.rs",
    ),
    checker(
        reports::NAME,
        "during the faults, status and whatif promise no more tolerance than the shards give, and health names each dead node",
        "operators decide by these reports whether a failure can wait until the morning",
        "checkers/reports.rs",
    ),
    checker(
        drains::NAME,
        "a paused drain costs no redundancy, and a drain whose target fills up ends or says what blocks it",
        "drains take days, and disks fail meanwhile",
        "checkers/drains.rs",
    ),
    checker(
        MAINTENANCE,
        "no slot leaves a node in maintenance unless its group has another failure",
        "a short absence would cost days of repair and rebalance",
        "faults/admin/maintenance.rs",
    ),
    checker(
        outages::NAME,
        "health names a single lasting fault within 30 s, and the metadata service goes on; full volumes refuse new rows; a full disk gives a slot away; a slow disk is named",
        "a daemon that is alive may still be of no use",
        "checkers/outages.rs, checkers/full_disks.rs, checkers/slow_disks.rs",
    ),
    checker(
        portal::NAME,
        "an invitation and a form work at most once, an acknowledged key opens, and a removed member has no rights",
        "tenants manage their keys without an operator",
        "load/portal.rs",
    ),
    checker(
        promised::NAME,
        "every shard that the metadata do not mark as missing exists undamaged on the disk that they name",
        "if redundancy exists only in the metadata, the next fault loses data",
        "checkers/promised.rs",
    ),
    checker(
        durable_replies::NAME,
        "everything that a server reports to another (a vote, entries, a snapshot, its cluster; a shard, a deletion, a disk) would survive a power loss at that moment",
        "other servers rely on the report, and would not learn of the loss",
        "checkers/durable_replies/",
    ),
    checker(
        log_alone::NAME,
        "a node that has lost the index of a disk finds the same shards in its log",
        "otherwise the index would be the only copy of the places of all shards",
        "checkers/log_alone.rs",
    ),
    checker(
        corrupt_disks::NAME,
        "after any damage to a disk, its node finds all undamaged shards, as long as the disk has a superblock",
        "damage in one place must not lose a whole disk, and must not stop the process that serves other disks",
        "checkers/corrupt_disks/",
    ),
    checker(
        "integrity",
        "a get returns the correct bytes or an error",
        "wrong bytes are worse than an error",
        "load/",
    ),
    checker(
        late::INVALID_MESSAGES,
        "clients that send or receive invalid messages get an error in time, and never wrong bytes",
        "a daemon with a bug must not stop other daemons",
        "faults/late/invalid_messages.rs",
    ),
    checker(
        linearizability::NAME,
        "each key behaves like an atomic register, and listings show the existing objects",
        "the effect of an acknowledged operation must be visible",
        "checkers/linearizability.rs",
    ),
    checker(
        placement::NAME,
        "no two slots of a group are on one disk, and no failure domain has more slots than may be lost, in the metadata and in the real racks",
        "the loss of one rack must not lose data",
        "checkers/placement.rs",
    ),
    checker(
        epochs::NAME,
        "a group's epoch never falls, and rises with every change of its slots",
        "epochs exclude writers with an outdated view",
        "checkers/epochs.rs",
    ),
    checker(
        admin_states::NAME,
        "no slot moves to a disk that is out of service; a retired disk has no slots, and stays retired",
        "operators remove drained disks",
        "checkers/admin_states.rs",
    ),
    checker(
        clocks::NAME,
        "cluster time falls only when it returns with the clocks, and is never ahead of all metadata servers but one",
        "one wrong clock must not expire the grants of clients",
        "checkers/clocks.rs",
    ),
    checker(
        tasks::NAME,
        "the progress of a task never falls and counts each slot once; every task ends, a completed task has done all its work, and no limit or pause of a task delays a repair",
        "operators switch off machines that are reported as empty",
        "checkers/tasks.rs",
    ),
    checker(
        plans::NAME,
        "the plan that an operator sees before a task begins is consistent, in any state of the cluster",
        "operators decide by the plan whether to begin",
        "checkers/plans.rs",
    ),
    checker(
        planners::NAME,
        "after any further failure, every planned move is possible, moving ends, and new groups keep their policy or say that they do not",
        "if the cluster refuses the planned moves, nothing is repaired",
        "checkers/planners.rs",
    ),
    checker(
        rebalance::NAME,
        "an undisturbed rebalance moves at most a tenth more than its plan, and a new plan is empty afterwards",
        "operators confirm the plan, so it must be correct",
        "checkers/rebalance.rs",
    ),
    checker(
        scrub::NAME,
        "a completed scrub has found all shards with valid checksums and wrong content, and a restart keeps the record of verified shards",
        "shards with wrong content are no redundancy",
        "checkers/scrub.rs",
    ),
    checker(
        FENCING,
        "requests with an outdated epoch have no effect: writes, commits, reports of work, moves, assigned work; and no command is executed twice",
        "a shard in the wrong place is no redundancy, but counts as such",
        "world/traffic/rules.rs, faults/late/",
    ),
    checker(
        QUORUM,
        "a commit is accepted only with as many durable slots as the profile asks for",
        "the loss of one disk must not make an acknowledged object unreadable",
        "world/traffic/rules.rs",
    ),
    checker(
        raft::NAME,
        "one leader a term; committed entries are the same everywhere and never change; equal positions have equal states",
        "if servers disagree, acknowledged writes are lost",
        "checkers/raft.rs",
    ),
    checker(
        metadata::NAME,
        "rows, counters and references of the metadata add up",
        "a wrong counter hides a lost row",
        "checkers/metadata.rs",
    ),
    checker(
        commands::NAME,
        "after any proposed command, the metadata servers continue, refused commands change nothing, and all counters are correct",
        "a command in the log that stops every server would stop the cluster permanently",
        "checkers/commands/",
    ),
    checker(
        receipts::NAME,
        "a receipt never promises to tolerate more failures than the shards allow that exist at its commit",
        "operators decide by receipts which machines can be switched off",
        "checkers/receipts.rs",
    ),
    checker(
        stops::NAME,
        "while daemons are stopped that the cluster allowed to stop, all objects can be read, and new objects can be written",
        "operators upgrade daemons one after the other in this way",
        "checkers/stops.rs",
    ),
    checker(
        status::NAME,
        "the status and the metrics show the running daemons, the stored data, and a second daemon that uses a node's id",
        "operators repair only problems that the status shows",
        "checkers/status.rs",
    ),
    checker(
        refusals::NAME,
        "a request that breaks a rule is refused for that reason, and changes nothing",
        "an error in one client must not damage the data of others",
        "checkers/refusals/",
    ),
    checker(
        lifetime::NAME,
        "a get whose version is removed says so, a slow source does not fail its put, and open uploads do not keep a bucket",
        "readers and writers may be much slower than the cluster",
        "checkers/lifetime.rs",
    ),
    checker(
        tenancy::NAME,
        "listings, expiry and the deletion of a tenant cover every row across pages and commands, and limits are exact",
        "real tenants have more rows than one step covers",
        "checkers/tenancy/",
    ),
    checker(
        fairness::NAME,
        "beside a greedy tenant, each operation of a modest one ends within a time that follows from the latencies, and those of the greedy one succeed",
        "many tenants share one cluster, and some have slow links",
        "checkers/fairness.rs",
    ),
    checker(
        charges::NAME,
        "the charges of the tenants cover all metadata that tenants have caused, and no more than exists",
        "with rows that count for nobody, one tenant could fill the volumes of all",
        "checkers/charges.rs",
    ),
    checker(
        convergence::NAME,
        "after the last fault, all shards are complete, in legal places and without leftovers within a time limit, and all metadata servers agree",
        "the cluster must repair itself without an operator",
        "checkers/convergence.rs",
    ),
    checker(
        progress::NAME,
        "while faults last, each repair, move and drop that they leave possible is done within a time limit",
        "a disk or a server may stay away for days",
        "checkers/progress.rs",
    ),
    checker(
        levels::NAME,
        "once the cluster has reached a level, software that does not know it opens none of its disks",
        "after a downgrade that is too far, old software must not damage new formats",
        "checkers/levels.rs",
    ),
    checker(
        space::NAME,
        "the disks contain exactly the shards that the metadata list, to the byte",
        "leaked space costs money",
        "checkers/space.rs",
    ),
    checker(
        memory::NAME,
        "tasks and bytes in flight stay within their limits, and decrease when the load ends",
        "an unbounded queue exhausts the memory of a node",
        "checkers/memory.rs",
    ),
    checker(
        "operations end",
        "every operation ends within its limit",
        "a client that waits forever is down",
        "load/",
    ),
    checker(
        "no deadlock",
        "at least one task can always continue",
        "a deadlock stops the whole cluster",
        "run/mod.rs",
    ),
    checker(
        settings::NAME,
        "a daemon with an invalid setting does not start, and says what to change",
        "the operator who made the mistake should see it at once",
        "checkers/settings.rs",
    ),
    checker(
        "founding",
        "a cluster without faults can be created",
        "every installation begins with this",
        "run/mod.rs",
    ),
    checker(
        "bug",
        "no assertion of the production code fails",
        "a failed assertion is always a bug",
        "main.rs",
    ),
];

/// The sampling during a storm.
pub struct Sampling(Arc<AtomicBool>);

impl Sampling {
    /// Ends the sampling.
    pub fn end(self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Starts to check the cluster periodically, and to judge each step in the life of its shards.
pub fn watch(cluster: &Arc<Cluster>) -> Sampling {
    lifecycle::start(cluster);
    let ended = Arc::new(AtomicBool::new(false));
    let (cluster, flag) = (cluster.clone(), ended.clone());
    cluster.world.clone().spawn("watch", async move {
        let mut watchers = Watchers::default();
        while !flag.load(Ordering::Relaxed) {
            watchers.sample(&cluster);
            cluster.world.sleep(SAMPLE).await;
        }
    });
    Sampling(ended)
}

/// The state that the periodic checkers keep between samples.
#[derive(Default)]
struct Watchers {
    epochs: epochs::Epochs,
    raft: raft::Raft,
    admin_states: admin_states::AdminStates,
    clocks: clocks::Clocks,
    tasks: tasks::Tasks,
    shards: shards::Shards,
    samples: usize,
}

impl Watchers {
    fn sample(&mut self, cluster: &Cluster) {
        memory::check(cluster);
        let all = oracle::rows(cluster);
        self.raft.check(cluster, &all);
        let Some(latest) = &all.into_iter().find_map(Rows::load) else { return };
        self.epochs.check(cluster, latest);
        placement::check(cluster, latest);
        self.admin_states.check(cluster, latest);
        self.tasks.check(cluster, latest);
        let disks = oracle::disks(cluster);
        promised::check(cluster, latest, &disks);
        self.shards.check(cluster, &disks);
        recoding::check(cluster, latest, &disks, self.samples);
        // A run with episodes has many more samples than others, and these checks take most of their time.
        if !cluster.plan.focus.has_episodes {
            self.check_beyond_shards(cluster, latest, &disks);
        }
        self.samples += 1;
    }

    /// The checks of tenants, clocks and plans, and those that open copies of disks.
    fn check_beyond_shards(&mut self, cluster: &Cluster, latest: &Metadata, disks: &oracle::Disks) {
        charges::check(cluster, latest);
        plans::check(cluster, latest, self.samples);
        if self.samples.is_multiple_of(PLANNERS) {
            planners::check(cluster, latest, self.samples);
        }
        if self.samples % COMMANDS == 1 {
            commands::check(cluster, latest, self.samples);
        }
        self.clocks.check(cluster, latest);
        if self.samples == JOURNEY {
            rules::journey(cluster, &latest.rows, 0);
        }
        log_alone::check_one(cluster, disks, self.samples);
        if self.samples.is_multiple_of(CORRUPT_DISKS) {
            corrupt_disks::check(cluster, disks, self.samples);
        }
    }
}

/// The last checks, when everything should be repaired.
pub async fn audit(cluster: &Arc<Cluster>) {
    durability::read_all(cluster, "after healing").await;
    memory::at_rest(cluster).await;
    let all: Vec<Metadata> = oracle::rows(cluster).into_iter().filter_map(Rows::load).collect();
    metadata::check(cluster, &all);
    if let Some(latest) = all.first() {
        placement::check(cluster, latest);
        let disks = oracle::disks(cluster);
        promised::check(cluster, latest, &disks);
        log_alone::check_all(cluster, &disks);
        charges::check(cluster, latest);
        charges::check_shares(cluster, latest);
        if !cluster.plan.focus.has_episodes {
            tenancy::check(cluster, latest);
            rules::journeys(cluster, &latest.rows, LAST_JOURNEYS);
        }
        if !cluster.plan.beyond {
            // Extents that cannot be decoded any more prevent the removal of old shards.
            space::check(cluster, latest, &disks);
            levels::check(cluster, latest);
        }
    }
    if !cluster.plan.focus.has_episodes {
        durability::tolerate(cluster).await;
    }
    linearizability::check(cluster);
}
