//! Planted bugs, which prove that the checkers find bugs.
//!
//! Each one simulates a possible mistake in the production code. It is implemented in the simulated hardware (a disk
//! that does not flush, a store that loses rows) or by changing messages on the network, so that the production code
//! stays unchanged. `sim/planted.txt` contains the seed that finds each bug.

mod attack;
mod hardware;
mod log;
mod tasks;
mod vault;
mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use proto::wire as messages;
use proto::wire::request::Call;
use proto::wire::response::Result as Reply;
use simhost::Stream;

use crate::world::cluster::Cluster;
use crate::world::fault_class::FaultClass::{self, AllClocksJump, MetaRestore, PowerAll, Ransomware, Vault};
use crate::world::process::lock;
use crate::world::traffic::Mutation;

/// A planted bug.
pub struct Plant {
    /// The name on the command line.
    pub name: &'static str,
    /// The simulated mistake.
    pub meaning: &'static str,
    mechanism: Mechanism,
    /// The classes of faults that are enabled with the bug, whatever the seed says.
    needs: &'static [FaultClass],
}

/// The implementation of a planted bug.
enum Mechanism {
    /// Disables a guard during a Byzantine run.
    Guard(DisabledGuard),
    /// Changes the behaviour of disks and stores.
    Hardware(fn(&Arc<Cluster>)),
    /// Changes requests.
    Request(fn(&mut BugState, &mut Call) -> bool),
    /// Changes replies.
    Reply(fn(&mut BugState, &Call, &mut Reply) -> bool),
    /// Changes the headers and payloads of replies.
    Payload(fn(&mut BugState, &Call, &mut Reply) -> bool, fn(&Call, u64, &Bytes) -> Option<Bytes>),
    /// Changes requests and replies.
    Both(fn(&mut BugState, &mut Call) -> bool, fn(&mut BugState, &Call, &mut Reply) -> bool),
}

/// A guard that does not work. [`ALL`] describes each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DisabledGuard {
    DropsUnconfirmed,
    OrphansUnconfirmed,
    NewDiskNotAsked,
    CodeUnconfirmed,
    SnapshotUnchecked,
    ClocksUnverified,
    JumpsCount,
    ComplianceYields,
    ApprovalsUnverified,
    PurgeUnproven,
    FormerMemberCounts,
}

/// All planted bugs.
pub const ALL: &[Plant] = &[
    plant(
        "canary",
        "all that one disk keeps vanishes in the middle of the storm: this must always be found",
        Mechanism::Hardware(hardware::canary),
    ),
    plant(
        "shard-flush-skipped",
        "shards are acknowledged before they are flushed",
        Mechanism::Hardware(log::shard_flush_skipped),
    ),
    plant(
        "name-flush-skipped",
        "a segment takes shards before its name is flushed",
        Mechanism::Hardware(log::name_flush_skipped),
    ),
    plant(
        "found-names-not-flushed",
        "a node serves segments that an earlier process of it named and did not flush",
        Mechanism::Hardware(log::found_names_not_flushed),
    ),
    plant(
        "deletions-not-logged",
        "shards are reported as dropped, and the log does not say so",
        Mechanism::Hardware(log::deletions_not_logged),
    ),
    plant(
        "incarnation-not-raised",
        "a segment is freed, and its old records still count",
        Mechanism::Hardware(log::incarnation_not_raised),
    ),
    plant(
        "index-keeps-deleted",
        "the index keeps shards that were deleted",
        Mechanism::Hardware(log::index_keeps_deleted),
    ),
    plant(
        "index-flush-skipped",
        "segments are freed while the durable index still points into them",
        Mechanism::Hardware(log::index_flush_skipped),
    ),
    plant(
        "snapshot-flush-skipped",
        "a snapshot is adopted, and the log behind it purged, before it is flushed",
        Mechanism::Hardware(hardware::snapshot_flush_skipped),
    ),
    plant(
        "log-flush-skipped",
        "Raft acknowledges entries and votes before they are flushed",
        Mechanism::Hardware(hardware::log_flush_skipped),
    ),
    plant(
        "vote-forgotten",
        "a metadata server does not store its vote",
        Mechanism::Hardware(hardware::vote_forgotten),
    ),
    plant(
        "action-skipped",
        "a metadata server passes over actions that it does not know",
        Mechanism::Hardware(hardware::action_skipped),
    ),
    plant(
        "log-trimmed-early",
        "the log is purged beyond what the snapshot covers",
        Mechanism::Hardware(hardware::log_trimmed_early),
    ),
    plant(
        "tombstone-forgotten",
        "a delete does not record which shards are to be dropped",
        Mechanism::Hardware(hardware::tombstone_forgotten),
    ),
    plant(
        "epoch-stands-still",
        "a move does not raise the group's epoch",
        Mechanism::Hardware(hardware::epoch_stands_still),
    ),
    plant(
        "stale-epoch-accepted",
        "nodes and metadata service do not compare epochs",
        Mechanism::Request(wire::stale_epoch_accepted),
    ),
    plant(
        "missing-hidden",
        "a commit does not say which slots miss their shards",
        Mechanism::Request(wire::missing_hidden),
    ),
    plant(
        "failed-write-acknowledged",
        "a node acknowledges a shard that its disk refused",
        Mechanism::Reply(wire::failed_write_acknowledged),
    ),
    plant(
        "too-few-shards",
        "a put commits though too few disks took its shards",
        Mechanism::Both(wire::drop_writes, wire::pretend_written),
    ),
    plant(
        "damage-unreported",
        "a node does not report the damage that it finds",
        Mechanism::Request(wire::damage_unreported),
    ),
    plant(
        "rebuild-skips",
        "a rebuild stops after the first extents of a group",
        Mechanism::Reply(wire::rebuild_skips),
    ),
    plant(
        "repair-from-wrong-bytes",
        "a rebuild takes a corrupt shard for good",
        Mechanism::Payload(wire::repair_header, wire::flip_first),
    ),
    plant(
        "repair-unchecked",
        "what a repair makes is not compared with what the writer said that it should be",
        Mechanism::Reply(wire::repair_unchecked),
    ),
    plant(
        "two-in-one-rack",
        "nodes are taken for being in other racks than they are",
        Mechanism::Request(wire::two_in_one_rack),
    ),
    plant(
        "delete-not-done",
        "a delete is acknowledged and not done",
        Mechanism::Both(wire::delete_elsewhere, wire::delete_pretended),
    ),
    plant(
        "expiry-everywhere",
        "a rule that lets some objects of a bucket expire is taken for all",
        Mechanism::Request(wire::expiry_everywhere),
    ),
    plant(
        "salt-race",
        "a part that is sent again while its upload is being completed keeps the salt of its first copy",
        Mechanism::Both(wire::salt_kept, wire::salts_listed),
    ),
    plant(
        "wrong-version-deleted",
        "who deletes an older version of an object deletes the latest one",
        Mechanism::Request(wire::latest_deleted),
    ),
    plant(
        "command-id-reused",
        "different commits carry the same command id",
        Mechanism::Request(wire::command_id_reused),
    ),
    plant(
        "stale-read",
        "a deposed leader answers reads from its own state",
        Mechanism::Reply(wire::stale_read),
    ),
    plant(
        "listing-page-lost",
        "a listing leaves out objects at the end of a page",
        Mechanism::Reply(wire::listing_page_lost),
    ),
    plant(
        "live-extent-dropped",
        "the garbage collector drops an extent that an object has",
        Mechanism::Reply(wire::live_extent_dropped),
    ),
    plant(
        "orphans-too-early",
        "a node takes what is being put for an orphan",
        Mechanism::Reply(wire::orphans_too_early),
    ),
    plant(
        "drop-pretended",
        "a disk that was left keeps what it had, and says that it dropped it",
        Mechanism::Both(wire::drop_nothing, wire::drop_another),
    ),
    plant(
        "progress-doubled",
        "the progress of a task is counted twice",
        Mechanism::Hardware(tasks::progress_doubled),
    ),
    plant(
        "drain-done-too-early",
        "a drain is called done while slots are there",
        Mechanism::Hardware(tasks::drain_done_too_early),
    ),
    plant(
        "whole-too-early",
        "a slot that moves counts as whole before its shards are there",
        Mechanism::Hardware(tasks::whole_too_early),
    ),
    plant(
        "rebalance-ignores-domains",
        "a rebalance moves slots where too many of their group are",
        Mechanism::Hardware(tasks::rebalance_ignores_domains),
    ),
    plant(
        "drained-disk-taken",
        "slots move to disks that are out of service",
        Mechanism::Hardware(tasks::drained_disk_taken),
    ),
    plant(
        "task-begun-twice",
        "a command that comes again begins another task",
        Mechanism::Request(wire::task_begun_twice),
    ),
    plant(
        "scrub-skips",
        "a node says that it has read all while it has not",
        Mechanism::Request(wire::scrub_skips),
    ),
    plant(
        "misfit-kept",
        "a node that is told of a shard which does not fit its stripe keeps it, and says that it gave it up",
        Mechanism::Both(wire::doubt_nothing, wire::misfit_kept),
    ),
    plant(
        "readings-forgotten",
        "what a node has read is not kept for the time after a restart",
        Mechanism::Hardware(log::readings_forgotten),
    ),
    plant(
        "may-always-stop",
        "whoever asks whether a daemon may stop is told that it may",
        Mechanism::Reply(wire::may_always_stop),
    ),
    plant(
        "receipt-too-good",
        "a receipt promises one disk more than the places give",
        Mechanism::Reply(wire::receipt_too_good),
    ),
    plant(
        "wrong-bytes",
        "a node gives out wrong bytes with right checksums",
        Mechanism::Payload(wire::read_header, wire::flip_first),
    ),
    plant(
        "drops-unconfirmed",
        "nodes drop extents on the word of the leader",
        Mechanism::Guard(DisabledGuard::DropsUnconfirmed),
    ),
    plant(
        "orphans-unconfirmed",
        "nodes take a shard for an orphan when the leader's page lacks it",
        Mechanism::Guard(DisabledGuard::OrphansUnconfirmed),
    ),
    plant(
        "new-disk-not-asked",
        "nodes drop a moved slot although its new disk lacks the shards",
        Mechanism::Guard(DisabledGuard::NewDiskNotAsked),
    ),
    plant(
        "code-unconfirmed",
        "nodes reconstruct shards with any erasure code that the leader names",
        Mechanism::Guard(DisabledGuard::CodeUnconfirmed),
    ),
    plant(
        "snapshot-unchecked",
        "a follower installs a snapshot without comparing it",
        Mechanism::Guard(DisabledGuard::SnapshotUnchecked),
    ),
    plant(
        "clocks-unverified",
        "followers do not verify the signatures of clocks",
        Mechanism::Guard(DisabledGuard::ClocksUnverified),
    ),
    plant("jumps-count", "a jump of all clocks ends retentions", Mechanism::Guard(DisabledGuard::JumpsCount)),
    plant(
        "compliance-yields",
        "a bypass overrides a retention in COMPLIANCE mode",
        Mechanism::Guard(DisabledGuard::ComplianceYields),
    ),
    plant(
        "approvals-unverified",
        "followers do not verify the signatures of operators",
        Mechanism::Guard(DisabledGuard::ApprovalsUnverified),
    ),
    plant(
        "purge-unproven",
        "deleted versions are purged early on the word of the leader",
        Mechanism::Guard(DisabledGuard::PurgeUnproven),
    ),
    plant(
        "former-member-counts",
        "nodes accept the certificate of a removed metadata server",
        Mechanism::Guard(DisabledGuard::FormerMemberCounts),
    ),
    plant(
        "quota-forgotten",
        "a metadata server does not store the quota of a tenant",
        Mechanism::Hardware(attack::quota_forgotten),
    ),
    plant(
        "refusals-recorded-as-done",
        "the audit log does not say that an act was refused",
        Mechanism::Hardware(attack::refusals_recorded_as_done),
    ),
    plant(
        "tenants-may-bypass",
        "any certificate may weaken a lock",
        Mechanism::Reply(attack::tenants_may_bypass),
    ),
    plant(
        "freeze-forgotten",
        "a metadata server does not store a freeze",
        Mechanism::Hardware(attack::freeze_forgotten),
    )
    .needing(&[Ransomware]),
    plant(
        "tenant-limit-late",
        "the limit of a tenant acts only at twice its value",
        Mechanism::Request(attack::tenant_limit_late),
    )
    .needing(&[Ransomware]),
    plant(
        "key-limit-late",
        "the limit of an access key acts only at twice its value",
        Mechanism::Request(attack::key_limit_late),
    )
    .needing(&[Ransomware]),
    plant(
        "refusal-forgotten",
        "a metadata server that restarts purges early again",
        Mechanism::Hardware(attack::refusal_forgotten),
    )
    .needing(&[Ransomware, PowerAll]),
    plant(
        "all-tenants-refused",
        "the deleted bytes of one tenant stop the writes of all",
        Mechanism::Reply(attack::all_tenants_refused),
    )
    .needing(&[Ransomware]),
    plant(
        "tags-not-remembered",
        "the history of a version does not have its earlier tags",
        Mechanism::Hardware(attack::tags_not_remembered),
    )
    .needing(&[Ransomware]),
    plant(
        "newer-versions-stay",
        "a restore keeps the newer versions that it should remove",
        Mechanism::Request(attack::newer_versions_stay),
    )
    .needing(&[Ransomware]),
    plant(
        "jumps-end-protection",
        "followers take a jump of all clocks for time that has passed",
        Mechanism::Request(attack::jumps_end_protection),
    )
    .needing(&[Ransomware, AllClocksJump]),
    plant(
        "time-stays-ahead",
        "a server signs no time before one that it has signed",
        Mechanism::Reply(attack::time_stays_ahead),
    )
    .needing(&[Ransomware, AllClocksJump]),
    plant(
        "salvage-unprotected",
        "restored metadata do not say that they were restored",
        Mechanism::Hardware(attack::salvage_unprotected),
    )
    .needing(&[Ransomware, MetaRestore]),
    plant(
        "salts-not-copied",
        "a vault does not store the salts of encrypted parts",
        Mechanism::Hardware(vault::salts_not_copied),
    )
    .needing(&[Vault]),
    plant(
        "rows-leave-early",
        "a deletion at the source also takes the row out of the newest point",
        Mechanism::Hardware(vault::rows_leave_early),
    )
    .needing(&[Vault]),
    plant(
        "lag-unreported",
        "the puller tells the source that all buckets are current",
        Mechanism::Request(vault::lag_unreported),
    )
    .needing(&[Vault]),
    plant(
        "removals-not-copied",
        "the puller does not pass deletions on",
        Mechanism::Request(vault::removals_not_copied),
    )
    .needing(&[Vault]),
    plant(
        "report-hits-object",
        "the source loses an object when it stores a report of its vault",
        Mechanism::Hardware(vault::report_hits_object),
    )
    .needing(&[Vault]),
    plant(
        "version-base-forgotten",
        "a metadata server does not store the leap of the versions at a take-over",
        Mechanism::Hardware(vault::version_base_forgotten),
    )
    .needing(&[Vault]),
];

const fn plant(name: &'static str, meaning: &'static str, mechanism: Mechanism) -> Plant {
    Plant { name, meaning, mechanism, needs: &[] }
}

impl Plant {
    const fn needing(self, needs: &'static [FaultClass]) -> Self {
        Self { needs, ..self }
    }
}

/// The state of a planted bug that changes messages.
pub struct BugState {
    stream: Stream,
    objects: BTreeMap<Bytes, messages::GetObjectReply>,
    written: Vec<messages::DropExtent>,
    epochs: BTreeMap<u32, u64>,
    deletes: BTreeSet<Bytes>,
    /// The slot of a group that a disk was asked to drop.
    whole_slots: BTreeMap<(u32, u32), u32>,
    command_id: Option<Bytes>,
    /// The encryption of the parts that gateways have listed, by upload and number.
    listed: BTreeMap<(Bytes, u32), Option<messages::Encryption>>,
    /// The last refusal for too many deleted bytes.
    refusal: Option<messages::Failure>,
    /// The latest time that a server has signed.
    signed_ms: u64,
}

/// A planted bug that changes messages.
struct MessageBug {
    mechanism: &'static Mechanism,
    memory: BugState,
}

impl Mutation for MessageBug {
    fn request(&mut self, call: &mut Call) -> bool {
        match self.mechanism {
            Mechanism::Request(rewrite) | Mechanism::Both(rewrite, _) => rewrite(&mut self.memory, call),
            _ => false,
        }
    }

    fn reply(&mut self, asked: &Call, reply: &mut Reply) -> bool {
        match self.mechanism {
            Mechanism::Reply(rewrite) | Mechanism::Both(_, rewrite) | Mechanism::Payload(rewrite, _) => {
                rewrite(&mut self.memory, asked, reply)
            }
            _ => false,
        }
    }

    fn payload(&mut self, asked: &Call, request: bool, index: u64, bytes: &Bytes) -> Option<Bytes> {
        match self.mechanism {
            Mechanism::Payload(_, rewrite) if !request => rewrite(asked, index, bytes),
            _ => None,
        }
    }
}

/// Enables a planted bug. An unknown name has no effect.
pub fn install(cluster: &Arc<Cluster>, name: Option<&str>) {
    let Some(plant) = ALL.iter().find(|plant| Some(plant.name) == name) else { return };
    cluster.world.tell(None, || format!("planted: {}", plant.meaning));
    if let Mechanism::Hardware(install) = &plant.mechanism {
        install(cluster);
        return;
    }
    let memory = BugState {
        stream: cluster.world.stream("planted bug"),
        objects: BTreeMap::new(),
        written: Vec::new(),
        epochs: BTreeMap::new(),
        deletes: BTreeSet::new(),
        whole_slots: BTreeMap::new(),
        command_id: None,
        listed: BTreeMap::new(),
        refusal: None,
        signed_ms: 0,
    };
    if let Some(tap) = lock(&cluster.traffic).as_ref() {
        tap.mutate(Box::new(MessageBug { mechanism: &plant.mechanism, memory }));
    }
}

/// The guard that a planted bug disables, if it disables one.
pub(crate) fn disabled_guard(name: Option<&str>) -> Option<DisabledGuard> {
    match ALL.iter().find(|plant| Some(plant.name) == name)?.mechanism {
        Mechanism::Guard(disabled_guard) => Some(disabled_guard),
        _ => None,
    }
}

/// The classes of faults without which a planted bug cannot show.
pub(crate) fn needed_faults(name: Option<&str>) -> &'static [FaultClass] {
    ALL.iter().find(|plant| Some(plant.name) == name).map_or(&[], |plant| plant.needs)
}
