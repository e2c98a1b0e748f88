//! The planted bugs, each with its recipe. Bugs with the same recipe share their control, the run without a bug.

use super::{
    DisabledGuard, Mechanism, Plant, attack, hardware, lifecycle, log, recode, tasks, tenants, traffic,
    vault, wire,
};

/// Clients work without any fault.
const PLAIN: &str = "small,storm-only";
/// Clients compete for a few keys, and their history is checked at the end.
const CONTENDED: &str = "small,metas=1,keys=4,size-kb=3,pause-ms=30,storm-s=6,grace-s=5";
/// Deleted shards are dropped at once, and segments are reused.
const CHURN: &str = "small,storm-only,grace-s=0,segments=6,size-kb=500,storm-s=15";
/// Many commands make the metadata servers purge their logs.
const SNAPSHOTS: &str = "small,storm-only,snapshot-every=20,size-kb=3,pause-ms=50,storm-s=25";
/// Slots move under load.
const MOVES: &str = "small,storm-only,move-slots=1000,keys=30";
/// The cluster has to heal after moves and damage.
const REPAIRS: &str = "small,move-slots=500,damage=300,keys=60,storm-s=5,grace-s=0,audit-s=10,healing-s=90";
/// Disks refuse writes.
const FAILING_DISKS: &str = "small,storm-only,disk-errors=1500,disk-away=3000";
/// A scrub has to find shards with wrong content.
const SCRUB: &str = "small,metas=1,scrub=60000,hard-scrub,storm-s=1,grace-s=0,audit-s=30";
/// A rack has several nodes, but may hold only one slot of a group.
const SHARED_RACKS: &str = "small,storm-only,racks=3,nodes=2,parity=1,add-node=3000,rebalance=1000";
/// A busy S3 gateway stores small objects.
const GATEWAY: &str = "small,storm-only,metas=1,gateway-ms=50,pause-ms=2000,size-kb=3,storm-s=25";
/// An intruder copies objects while the leader changes.
const THEFT: &str = "small,thief,transfer-leader=200,keys=4,size-kb=300,storm-s=10,grace-s=0";
/// Operators drain several disks.
const DRAINS: &str = "small,storm-only,racks=7,drain=1000,storm-s=10";
/// A Byzantine server deletes all objects, and is removed.
const DELETING_LIAR: &str = "small,lying-meta,lie=deletions,healing-s=90";
/// The guests have time for many commands.
const GUESTS: &str = "small,storm-only,metas=1,pause-ms=10000,storm-s=90";
/// Operators restore a tenant again and again.
const RESTORES: &str = "small,ransomware,order=restore,grace-s=604800";
/// An intruder has several keys, and a clerk edits on top of his changes.
const DISASTERS: &str = "small,undo-drill,disasters";
const UNDO_DRILL: &str = "small,undo-drill,tangled,storm-s=1";
/// All clocks jump while deleted versions are in their grace period.
const WRONG_CLOCKS: &str = "small,ransomware,all-clocks-jump=1000,transfer-leader=1000,grace-s=100000,order=thaw,intruder-ms=2000,storm-s=45";
/// A vault copies a site, takes over, and fails back.
const VAULT: &str = "small,vault";
/// Clients replace objects while operators recode them, and make a backup.
const RECODING: &str = "small,recode,salvage,keys=60,grace-s=0,storm-s=12,healing-s=90";

/// All planted bugs.
pub const ALL: &[Plant] = &[
    plant(
        "canary",
        "all that one disk keeps vanishes in the middle of the storm: this must always be found",
        Mechanism::Hardware(hardware::canary),
        // Each seed has to find this bug, so the run has many objects, and its final checks.
        "small,keys=60,storm-s=8,healing-s=30",
    ),
    plant(
        "shard-flush-skipped",
        "shards are acknowledged before they are flushed",
        Mechanism::Hardware(log::shard_flush_skipped),
        PLAIN,
    ),
    plant(
        "name-flush-skipped",
        "a segment takes shards before its name is flushed",
        Mechanism::Hardware(log::name_flush_skipped),
        PLAIN,
    ),
    plant(
        "found-names-not-flushed",
        "a node serves segments that an earlier process of it named and did not flush",
        Mechanism::Hardware(log::found_names_not_flushed),
        "small,storm-only,ambush=500,at-new-segments,size-kb=500",
    ),
    plant(
        "deletions-not-logged",
        "shards are reported as dropped, and the log does not say so",
        Mechanism::Hardware(log::deletions_not_logged),
        CHURN,
    ),
    plant(
        "incarnation-not-raised",
        "a segment is freed, and its old records still count",
        Mechanism::Hardware(log::incarnation_not_raised),
        CHURN,
    ),
    plant(
        "index-keeps-deleted",
        "the index keeps shards that were deleted",
        Mechanism::Hardware(log::index_keeps_deleted),
        REPAIRS,
    ),
    plant(
        "index-flush-skipped",
        "segments are freed while the durable index still points into them",
        Mechanism::Hardware(log::index_flush_skipped),
        "small,storm-only,metas=1,grace-s=0,segments=5,size-kb=1000,power-all=5000,storm-s=40",
    ),
    plant(
        "snapshot-flush-skipped",
        "a snapshot is adopted, and the log behind it purged, before it is flushed",
        Mechanism::Hardware(hardware::snapshot_flush_skipped),
        SNAPSHOTS,
    ),
    plant(
        "log-flush-skipped",
        "Raft acknowledges entries and votes before they are flushed",
        Mechanism::Hardware(hardware::log_flush_skipped),
        PLAIN,
    ),
    plant(
        "vote-forgotten",
        "a metadata server does not store its vote",
        Mechanism::Hardware(hardware::vote_forgotten),
        PLAIN,
    ),
    plant(
        "action-skipped",
        "a metadata server passes over actions that it does not know",
        Mechanism::Hardware(hardware::action_skipped),
        "small,level=1,upgrade=60000,storm-s=2,grace-s=0",
    ),
    plant(
        "log-trimmed-early",
        "the log is purged beyond what the snapshot covers",
        Mechanism::Hardware(hardware::log_trimmed_early),
        SNAPSHOTS,
    ),
    plant(
        "tombstone-forgotten",
        "a delete does not record which shards are to be dropped",
        Mechanism::Hardware(hardware::tombstone_forgotten),
        CHURN,
    ),
    plant(
        "epoch-stands-still",
        "a move does not raise the group's epoch",
        Mechanism::Hardware(hardware::epoch_stands_still),
        MOVES,
    ),
    plant(
        "stale-epoch-accepted",
        "nodes and metadata service do not compare epochs",
        Mechanism::Request(wire::stale_epoch_accepted),
        REPAIRS,
    ),
    plant(
        "missing-hidden",
        "a commit does not say which slots miss their shards",
        Mechanism::Request(wire::missing_hidden),
        FAILING_DISKS,
    ),
    plant(
        "failed-write-acknowledged",
        "a node acknowledges a shard that its disk refused",
        Mechanism::Reply(wire::failed_write_acknowledged),
        FAILING_DISKS,
    ),
    plant(
        "too-few-shards",
        "a put commits though too few disks took its shards",
        Mechanism::Both(wire::drop_writes, wire::pretend_written),
        PLAIN,
    ),
    plant(
        "damage-unreported",
        "a node does not report the damage that it finds",
        Mechanism::Request(wire::damage_unreported),
        REPAIRS,
    ),
    plant(
        "rebuild-skips",
        "a rebuild stops after the first extents of a group",
        Mechanism::Reply(wire::rebuild_skips),
        MOVES,
    ),
    plant(
        "repair-from-wrong-bytes",
        "a rebuild takes a corrupt shard for good",
        Mechanism::Payload(wire::repair_header, wire::flip_first),
        REPAIRS,
    ),
    plant(
        "repair-unchecked",
        "what a repair makes is not compared with what the writer said that it should be",
        Mechanism::Reply(wire::repair_unchecked),
        SCRUB,
    ),
    plant(
        "two-in-one-rack",
        "nodes are taken for being in other racks than they are",
        Mechanism::Request(wire::two_in_one_rack),
        SHARED_RACKS,
    ),
    plant(
        "delete-not-done",
        "a delete is acknowledged and not done",
        Mechanism::Both(wire::delete_elsewhere, wire::delete_pretended),
        CONTENDED,
    ),
    plant(
        "expiry-everywhere",
        "a rule that lets some objects of a bucket expire is taken for all",
        Mechanism::Request(wire::expiry_everywhere),
        GATEWAY,
    ),
    plant(
        "salt-race",
        "a part that is sent again while its upload is being completed keeps the salt of its first copy",
        Mechanism::Both(wire::salt_kept, wire::salts_listed),
        GATEWAY,
    ),
    plant(
        "wrong-version-deleted",
        "who deletes an older version of an object deletes the latest one",
        Mechanism::Request(wire::latest_deleted),
        GATEWAY,
    ),
    plant(
        "report-counted-twice",
        "a report of traffic counts again when it is repeated after a lost answer",
        Mechanism::Both(traffic::repeat_is_new, traffic::answer_lost),
        THEFT,
    ),
    plant(
        "report-lost",
        "a report of traffic is lost at a change of leader",
        Mechanism::Reply(traffic::deposed_leader_confirms),
        THEFT,
    ),
    plant(
        "command-id-reused",
        "different commits carry the same command id",
        Mechanism::Request(wire::command_id_reused),
        CONTENDED,
    ),
    plant(
        "stale-read",
        "a deposed leader answers reads from its own state",
        Mechanism::Reply(wire::stale_read),
        CONTENDED,
    ),
    plant(
        "listing-page-lost",
        "a listing leaves out objects at the end of a page",
        Mechanism::Reply(wire::listing_page_lost),
        CONTENDED,
    ),
    plant(
        "live-extent-dropped",
        "the garbage collector drops an extent that an object has",
        Mechanism::Reply(wire::live_extent_dropped),
        "small,storm-only,level=1,metas=1,pause-ms=2000,keys=1000,storm-s=120",
    ),
    plant(
        "orphans-too-early",
        "a node takes what is being put for an orphan",
        Mechanism::Reply(wire::orphans_too_early),
        "small,storm-only,level=1,orphans-ms=200,disk-slow=1000,keys=200,storm-s=20",
    ),
    plant(
        "drop-pretended",
        "a disk that was left keeps what it had, and says that it dropped it",
        Mechanism::Both(wire::drop_nothing, wire::drop_another),
        REPAIRS,
    ),
    plant(
        "progress-doubled",
        "the progress of a task is counted twice",
        Mechanism::Hardware(tasks::progress_doubled),
        DRAINS,
    ),
    plant(
        "drain-done-too-early",
        "a drain is called done while slots are there",
        Mechanism::Hardware(tasks::drain_done_too_early),
        DRAINS,
    ),
    plant(
        "whole-too-early",
        "a slot that moves counts as whole before its shards are there",
        Mechanism::Hardware(tasks::whole_too_early),
        DRAINS,
    ),
    plant(
        "rebalance-ignores-domains",
        "a rebalance moves slots where too many of their group are",
        Mechanism::Hardware(tasks::rebalance_ignores_domains),
        SHARED_RACKS,
    ),
    plant(
        "drained-disk-taken",
        "slots move to disks that are out of service",
        Mechanism::Hardware(tasks::drained_disk_taken),
        DRAINS,
    ),
    plant(
        "task-begun-twice",
        "a command that comes again begins another task",
        Mechanism::Request(wire::task_begun_twice),
        "small,storm-only,rebalance=300,drain=1000,undrain=1000,pause-ms=2000,storm-s=12",
    ),
    plant(
        "scrub-skips",
        "a node says that it has read all while it has not",
        Mechanism::Request(wire::scrub_skips),
        "small,metas=1,scrub=60000,hard-scrub,grace-s=0,audit-s=600,slots=8,keys=200,size-kb=1000",
    ),
    plant(
        "misfit-kept",
        "a node that is told of a shard which does not fit its stripe keeps it, and says that it gave it up",
        Mechanism::Both(wire::doubt_nothing, wire::misfit_kept),
        SCRUB,
    ),
    plant(
        "readings-forgotten",
        "what a node has read is not kept for the time after a restart",
        Mechanism::Hardware(log::readings_forgotten),
        // A node may read its shards again once half of the period has passed, which would hide the bug.
        "small,metas=1,scrub=60000,hard-scrub,storm-s=1,grace-s=0,audit-s=120",
    ),
    plant(
        "may-always-stop",
        "whoever asks whether a daemon may stop is told that it may",
        Mechanism::Reply(wire::may_always_stop),
        "small,stops,storm-s=3,grace-s=0",
    ),
    plant(
        "receipt-too-good",
        "a receipt promises one disk more than the places give",
        Mechanism::Reply(wire::receipt_too_good),
        PLAIN,
    ),
    plant(
        "receipt-counts-racks",
        "a receipt counts racks as sites",
        Mechanism::Reply(wire::receipt_counts_racks),
        "small,sites=2,storm-only",
    ),
    plant(
        "wrong-bytes",
        "a node gives out wrong bytes with right checksums",
        Mechanism::Payload(wire::read_header, wire::flip_first),
        PLAIN,
    ),
    plant(
        "drops-unconfirmed",
        "nodes drop extents on the word of the leader",
        Mechanism::Guard(DisabledGuard::DropsUnconfirmed),
        "small,lying-meta,lie=false-drops",
    ),
    plant(
        "orphans-unconfirmed",
        "nodes take a shard for an orphan when the leader's page lacks it",
        Mechanism::Guard(DisabledGuard::OrphansUnconfirmed),
        "small,lying-meta,lie=empty-pages",
    ),
    plant(
        "new-disk-not-asked",
        "nodes drop a moved slot although its new disk lacks the shards",
        Mechanism::Guard(DisabledGuard::NewDiskNotAsked),
        "small,lying-meta,lie=false-rebuilds",
    ),
    plant(
        "code-unconfirmed",
        "nodes reconstruct shards with any erasure code that the leader names",
        Mechanism::Guard(DisabledGuard::CodeUnconfirmed),
        "small,lying-meta,lie=false-codes,slots=3,healing-s=90",
    ),
    plant(
        "snapshot-unchecked",
        "a follower installs a snapshot without comparing it",
        Mechanism::Guard(DisabledGuard::SnapshotUnchecked),
        "small,lying-meta,lie=snapshot",
    ),
    plant(
        "clocks-unverified",
        "followers do not verify the signatures of clocks",
        Mechanism::Guard(DisabledGuard::ClocksUnverified),
        "small,lying-meta,lie=forged-clocks",
    ),
    plant(
        "jumps-count",
        "a jump of all clocks ends retentions",
        Mechanism::Guard(DisabledGuard::JumpsCount),
        "small,lying-meta,lie=time-source",
    ),
    plant(
        "compliance-yields",
        "a bypass overrides a retention in COMPLIANCE mode",
        Mechanism::Guard(DisabledGuard::ComplianceYields),
        DELETING_LIAR,
    ),
    plant(
        "approvals-unverified",
        "followers do not verify the signatures of operators",
        Mechanism::Guard(DisabledGuard::ApprovalsUnverified),
        "small,lying-meta,lie=forged-approvals",
    ),
    plant(
        "purge-unproven",
        "deleted versions are purged early on the word of the leader",
        Mechanism::Guard(DisabledGuard::PurgeUnproven),
        "small,lying-meta,lie=forged-fullness,level=2",
    ),
    plant(
        "former-member-counts",
        "nodes accept the certificate of a removed metadata server",
        Mechanism::Guard(DisabledGuard::FormerMemberCounts),
        DELETING_LIAR,
    ),
    plant(
        "quota-forgotten",
        "a metadata server does not store the quota of a tenant",
        Mechanism::Hardware(attack::quota_forgotten),
        GUESTS,
    ),
    plant(
        "refusals-recorded-as-done",
        "the audit log does not say that an act was refused",
        Mechanism::Hardware(attack::refusals_recorded_as_done),
        PLAIN,
    ),
    plant(
        "tenants-may-bypass",
        "any certificate may weaken a lock",
        Mechanism::Reply(attack::tenants_may_bypass),
        GUESTS,
    ),
    plant(
        "freeze-forgotten",
        "a metadata server does not store a freeze",
        Mechanism::Hardware(attack::freeze_forgotten),
        "small,ransomware,order=freeze,power-all",
    ),
    plant(
        "tenant-limit-late",
        "the limit of a tenant acts only at twice its value",
        Mechanism::Request(attack::tenant_limit_late),
        "small,ransomware,order=limit-tenant,loss-limit=20,intruder-ms=300",
    ),
    plant(
        "key-limit-late",
        "the limit of an access key acts only at twice its value",
        Mechanism::Request(attack::key_limit_late),
        "small,ransomware,order=limit-key,loss-limit=2",
    ),
    plant(
        "refusal-forgotten",
        "a metadata server that restarts purges early again",
        Mechanism::Hardware(attack::refusal_forgotten),
        "small,ransomware,racks=3,full-percent=68,intruder-ms=100,grace-s=604800,order=thaw,power-all=5000,storm-s=30",
    ),
    plant(
        "all-tenants-refused",
        "the deleted bytes of one tenant stop the writes of all",
        Mechanism::Reply(attack::all_tenants_refused),
        "small,ransomware,full-percent=44,intruder-ms=30,grace-s=8,order=thaw,order=freeze,order=purge",
    ),
    plant(
        "tags-not-remembered",
        "the history of a version does not have its earlier tags",
        Mechanism::Hardware(attack::tags_not_remembered),
        RESTORES,
    ),
    plant(
        "newer-versions-stay",
        "a restore keeps the newer versions that it should remove",
        Mechanism::Request(attack::newer_versions_stay),
        RESTORES,
    ),
    plant(
        "second-suspect-spared",
        "a restore by several authors leaves out the last one",
        Mechanism::Request(attack::second_suspect_spared),
        UNDO_DRILL,
    ),
    plant(
        "edited-files-unnamed",
        "a plan does not name the files that others have edited on top of an intruder",
        Mechanism::Reply(attack::edited_files_unnamed),
        UNDO_DRILL,
    ),
    plant(
        "older-versions-unchecked",
        "the check that ends a recovery reads only the current version of each key",
        Mechanism::Reply(vault::older_versions_unchecked),
        DISASTERS,
    ),
    plant(
        "salvage-ignores-decisions",
        "a salvage does not learn what the vault has brought back, and undoes its deletions",
        Mechanism::Reply(vault::salvage_ignores_decisions),
        DISASTERS,
    ),
    plant(
        "jumps-end-protection",
        "followers take a jump of all clocks for time that has passed",
        Mechanism::Request(attack::jumps_end_protection),
        WRONG_CLOCKS,
    ),
    plant(
        "time-stays-ahead",
        "a server signs no time before one that it has signed",
        Mechanism::Reply(attack::time_stays_ahead),
        WRONG_CLOCKS,
    ),
    plant(
        "salvage-unprotected",
        "restored metadata do not say that they were restored",
        Mechanism::Hardware(attack::salvage_unprotected),
        "small,ransomware,meta-restore=2000,grace-s=2,order=thaw",
    ),
    plant(
        "salts-not-copied",
        "a vault does not store the salts of encrypted parts",
        Mechanism::Hardware(vault::salts_not_copied),
        VAULT,
    ),
    plant(
        "rows-leave-early",
        "a deletion at the source also takes the row out of the newest point",
        Mechanism::Hardware(vault::rows_leave_early),
        VAULT,
    ),
    plant(
        "lag-unreported",
        "the puller tells the source that all buckets are current",
        Mechanism::Request(vault::lag_unreported),
        VAULT,
    ),
    plant(
        "removals-not-copied",
        "the puller does not pass deletions on",
        Mechanism::Request(vault::removals_not_copied),
        VAULT,
    ),
    plant(
        "report-hits-object",
        "the source loses an object when it stores a report of its vault",
        Mechanism::Hardware(vault::report_hits_object),
        VAULT,
    ),
    plant(
        "version-base-forgotten",
        "a metadata server does not store the leap of the versions at a take-over",
        Mechanism::Hardware(vault::version_base_forgotten),
        VAULT,
    ),
    plant(
        "forwarding-outlives-purge",
        "the purge of a recoded extent leaves its forwarding row",
        Mechanism::Hardware(recode::forwarding_outlives_purge),
        RECODING,
    ),
    plant(
        "kept-backups-ignored",
        "a recoding releases old extents that a kept backup names",
        Mechanism::Request(recode::kept_backups_ignored),
        RECODING,
    ),
    plant(
        "swap-misses-move",
        "a swap is accepted although a slot of the new group has moved",
        Mechanism::Reply(recode::swap_misses_move),
        "small,storm-only,recode,move-slots=1000,keys=200,storm-s=15",
    ),
    plant(
        "get-keeps-old-extents",
        "a get does not plan again when its old extents are released",
        Mechanism::Reply(recode::get_keeps_old_extents),
        "small,recode,keys=60,storm-s=12,healing-s=90",
    ),
    plant(
        "forwarding-unchecked",
        "a follower takes the forwarding rows of a snapshot on trust",
        Mechanism::Guard(DisabledGuard::SnapshotUnchecked),
        "small,lying-meta,recode,lie=forged-forwarding,healing-s=60",
    ),
    plant(
        "swaps-unverified",
        "followers do not verify the signatures of nodes under a swap of extents",
        Mechanism::Guard(DisabledGuard::SwapsUnverified),
        "small,lying-meta,recode,lie=forged-swaps,healing-s=60",
    ),
    plant(
        "release-needs-no-unanimity",
        "a node drops a released extent although one voter still keeps it",
        Mechanism::Guard(DisabledGuard::VoterNotAsked),
        "small,lying-meta,recode,lie=forked-logs,healing-s=60",
    ),
    plant(
        "recoding-ignores-room",
        "a recoding goes on although the disks are more than 75 % full",
        Mechanism::Request(recode::recoding_ignores_room),
        "small,storm-only,metas=1,recode,keys=1000,size-kb=1000,storm-s=45",
    ),
    plant(
        "voters-asked-amiss",
        "a node asks the voters about another extent than the one that it drops",
        Mechanism::Request(lifecycle::voters_asked_amiss),
        CHURN,
    ),
    plant(
        "vacate-unlisted",
        "a node drops a slot that has moved, without having seen its shards on the new disk",
        Mechanism::Both(lifecycle::voters_asked_amiss, lifecycle::nothing_listed),
        "small,storm-only,move-slots=1000,keys=30,grace-s=604800",
    ),
    plant(
        "released-like-garbage",
        "a voter frees a released extent like garbage, for which a majority is enough",
        Mechanism::Reply(lifecycle::released_like_garbage),
        RECODING,
    ),
    plant(
        "reads-share-a-queue",
        "a gateway names the same tenant in all its reads, so that its tenants take no turns at the nodes",
        Mechanism::Request(tenants::reads_share_a_queue),
        // On three disks, a get cannot go around those that the slow reader keeps busy.
        "small,metas=1,racks=3,parity=1,greedy,slow-readers,storm-s=1,grace-s=0,healing-s=90",
    ),
    plant(
        "replies-uncharged",
        "the stored replies of commands are charged to nobody",
        Mechanism::Hardware(tenants::replies_uncharged),
        PLAIN,
    ),
];

const fn plant(
    name: &'static str,
    meaning: &'static str,
    mechanism: Mechanism,
    recipe: &'static str,
) -> Plant {
    Plant { name, meaning, mechanism, recipe }
}
