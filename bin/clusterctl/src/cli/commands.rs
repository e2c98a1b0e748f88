//! The commands and their arguments. Most subjects define theirs in their own modules.

use std::path::PathBuf;

use clap::{Parser, Subcommand};
use proto::{BucketName, ProfileName, TenantName, wire};

use crate::shared::arguments::Rate;
use crate::shared::{loss_limits, quota};
use crate::task::Deletion;
use crate::task::moved::MoveOptions;
use crate::{
    approve, audit, bench, bucket, can_stop, cert, import, lock, maintenance, meta, node, object, offline,
    plan, portal, profile, protect, prove, recode, s3, scrub, tenant, upgrade, upload, usage, vault, whatif,
};

const SHARED: &str = "Options of all commands";

#[derive(Debug, Parser)]
#[command(name = "clusterctl", version, about = "Shows and changes a Cadole cluster.")]
pub(crate) struct Arguments {
    /// Configuration file. Default: clusterctl.toml in .cadole/dev, ~/.config/cadole or /etc/cadole.
    #[arg(long, value_name = "FILE", env = "CADOLE_CONFIG", global = true, help_heading = SHARED)]
    pub(crate) config: Option<PathBuf>,
    /// The tenant to work for.
    #[arg(long, env = "CADOLE_TENANT", global = true, help_heading = SHARED)]
    pub(crate) tenant: Option<TenantName>,
    /// Print JSON.
    #[arg(long, global = true, help_heading = SHARED)]
    pub(crate) json: bool,
    /// Time limit of a call. For objects: the longest time without progress.
    #[arg(long, value_name = "SECONDS", default_value_t = 30, global = true, help_heading = SHARED)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=600))]
    pub(crate) timeout: u64,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show the state of the cluster, its problems and what to do. Exit status 4 if there is a problem.
    Status {
        /// Wait until the storage has no problem, at most this many seconds. Problems of tenants do not count.
        #[arg(long, value_name = "SECONDS")]
        wait: Option<u64>,
    },
    /// List the problems, each with its code and the next command. Exit status 4 if there is a problem.
    Health,
    /// Check whether these daemons can stop now while all objects stay readable and writable. Exit status 5 if not.
    #[command(subcommand)]
    CanStop(can_stop::Command),
    /// Announce planned work on a node or a rack, so that no repair begins while it is away.
    #[command(subcommand)]
    Maintenance(maintenance::Command),
    /// Show what failures or new nodes would do: what is unreadable, how long the repair takes, when the disks are full.
    Whatif(whatif::Arguments),
    /// Compare erasure-code profiles for a new or growing cluster: disks, repair times, risk of loss and energy.
    #[command(after_help = plan::NOTES)]
    Plan(Box<plan::Arguments>),
    /// Check that the data of all tenants is readable, and which failures it tolerates. Makes a signed report.
    Prove(prove::Arguments),
    /// Show the power of each storage node, and the energy per TB and month.
    Energy,
    /// Storage nodes.
    #[command(subcommand)]
    Node(NodeCommand),
    /// Disks.
    #[command(subcommand)]
    Disk(DiskCommand),
    /// Give stored data another erasure code, in place. Shows the plan, asks, waits, and proves the result.
    #[command(after_help = "To pause, resume, limit or cancel it: clusterctl task")]
    Recode(recode::Arguments),
    /// Rebalance the disks: move slots from full disks to empty ones. Shows the plan, asks, and waits.
    #[command(args_conflicts_with_subcommands = true)]
    Rebalance {
        #[command(subcommand)]
        command: Option<RebalanceCommand>,
        #[command(flatten)]
        options: MoveOptions,
    },
    /// Scrub disks: read and verify all shards, and show the progress.
    #[command(subcommand)]
    Scrub(scrub::Command),
    /// Running drains, replacements, rebalances, scrubs, deletions, restores and recodings, and those that ended recently.
    #[command(subcommand)]
    Task(TaskCommand),
    /// Placement groups.
    #[command(subcommand)]
    Group(GroupCommand),
    /// Metadata servers, and backups of the metadata.
    #[command(subcommand)]
    Meta(MetaCommand),
    /// Show the versions of the daemons, and finalize an upgrade.
    #[command(subcommand)]
    Upgrade(upgrade::Command),
    /// Erasure-code profiles.
    #[command(subcommand)]
    Profile(profile::Command),
    /// Tenants, their limits, and the answer to an attack.
    #[command(subcommand)]
    Tenant(TenantCommand),
    /// Buckets.
    #[command(subcommand)]
    Bucket(BucketCommand),
    /// Show the usage and the quotas of tenants and buckets.
    Usage(usage::Arguments),
    /// Invite and remove the people who use the portal of tenants.
    #[command(subcommand)]
    Portal(portal::Command),
    /// Access keys for S3 clients, and the encryption of objects.
    #[command(subcommand)]
    S3(s3::Command),
    /// Objects.
    #[command(subcommand)]
    Object(object::Command),
    /// Unfinished uploads, whose parts count for quotas. To store a file, see `object put`.
    #[command(subcommand)]
    Upload(upload::Command),
    /// Retentions and legal holds, which keep objects from being deleted.
    #[command(subcommand)]
    Lock(lock::Command),
    /// Show or change how the cluster protects stored data.
    Protect(protect::Arguments),
    /// Approve the request of another operator, or list the pending requests.
    Approve(approve::Arguments),
    /// The audit log of administrative actions.
    #[command(subcommand)]
    Audit(audit::Command),
    /// The copy at a second site: recovery points, restores, take-over and failback.
    #[command(subcommand)]
    Vault(vault::Command),
    /// Copy a bucket from another store, such as MinIO or Ceph.
    #[command(subcommand)]
    Import(import::Command),
    /// Revoke certificates.
    #[command(subcommand)]
    Cert(cert::Command),
    /// Measure the cluster's speed for a few seconds, with temporary objects.
    Bench(bench::Arguments),
    /// Inspect and verify disks that no daemon serves, and save objects from them.
    #[command(subcommand)]
    Offline(offline::Command),
    /// Print the completions for a shell.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Write the man pages.
    #[command(hide = true)]
    Manual {
        /// An existing directory.
        directory: PathBuf,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// List the nodes.
    Ls,
    /// Move all slots off the node's disks, and wait. The node still serves reads and writes meanwhile.
    Drain {
        /// Id of the node.
        node: u32,
        #[command(flatten)]
        options: MoveOptions,
    },
    /// Confirm the site and rack of a node that waits for this, so that its disks take slots.
    Confirm {
        /// Id of the node.
        node: u32,
    },
    /// Return the disks of a drained node to service.
    Undrain {
        /// Id of the node.
        node: u32,
    },
    /// Show or set the rates at which each node repairs and moves shards. A change takes effect within seconds.
    Limit(node::limit::Arguments),
    /// Remove a drained and stopped node permanently.
    Rm {
        /// Id of the node.
        node: u32,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum DiskCommand {
    /// List the disks.
    Ls,
    /// Show a disk's device, serial number, bay, SMART data and history.
    Show {
        /// Id of the disk.
        disk: u32,
    },
    /// Switch on the light of a disk's bay, also after the disk has died.
    Locate {
        /// Id of the disk.
        disk: u32,
        /// Switch the light off.
        #[arg(long)]
        off: bool,
    },
    /// Move all slots off the disk, and wait. The disk still serves reads and writes meanwhile.
    Drain {
        /// Id of the disk.
        disk: u32,
        #[command(flatten)]
        options: MoveOptions,
    },
    /// Return a drained disk to service.
    Undrain {
        /// Id of the disk.
        disk: u32,
    },
    /// Replace a working or failed disk, step by step. Run the command again to continue an interrupted replacement.
    Replace {
        /// Id of the disk.
        disk: u32,
        /// Id of the new disk, if it is already registered.
        #[arg(long, value_name = "DISK")]
        new: Option<u32>,
        #[command(flatten)]
        options: MoveOptions,
    },
    /// Mark a disk as failed: the cluster moves its slots to other disks first, and writes no new data to it.
    Fail {
        /// Id of the disk.
        disk: u32,
        /// The reason, shown to other operators.
        #[arg(long, default_value = "")]
        reason: String,
        #[command(flatten)]
        options: MoveOptions,
    },
}

#[derive(Clone, Copy, Debug, Subcommand)]
pub(crate) enum RebalanceCommand {
    /// Show the progress.
    Status,
    /// Pause: no further moves begin.
    Pause,
    /// Resume after a pause.
    Resume,
    /// Cancel. Slots that have moved stay on their new disks.
    Cancel,
}

#[derive(Clone, Copy, Debug, Subcommand)]
pub(crate) enum TaskCommand {
    /// List the tasks.
    Ls,
    /// Show all details of a task.
    Show {
        /// Id of the task.
        id: u32,
    },
    /// Pause: no further moves or reads begin.
    Pause {
        /// Id of the task.
        id: u32,
    },
    /// Resume after a pause.
    Resume {
        /// Id of the task.
        id: u32,
    },
    /// Cancel. Slots that have moved stay on their new disks, recoded data keeps its new code, and drained disks return to service.
    Cancel {
        /// Id of the task.
        id: u32,
    },
    /// Limit the rate at which all nodes together copy or read for the task.
    Limit {
        /// Id of the task.
        id: u32,
        /// For example 200MB/s. 0 means the cluster's default.
        rate: Rate,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum GroupCommand {
    /// List the placement groups.
    Ls {
        /// Only groups with a slot that is being rebuilt, and groups below policy.
        #[arg(long)]
        problems: bool,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum MetaCommand {
    /// Create the cluster: once, when its metadata servers run for the first time.
    Bootstrap {
        /// All metadata servers, as ID=HOST:PORT.
        #[arg(required = true, value_parser = meta::parse_member)]
        members: Vec<wire::Member>,
    },
    /// List the metadata servers.
    Ls,
    /// Add a running server with an empty data directory. It begins as a learner and then becomes a voter.
    Add {
        /// The server as ID=HOST:PORT. The id must never have been used before.
        #[arg(value_parser = meta::parse_member)]
        member: wire::Member,
    },
    /// Remove a server permanently. Its id is never used again.
    Rm {
        /// Id of the metadata server.
        id: u64,
    },
    /// Make a server the leader.
    Lead {
        /// Id of the metadata server.
        id: u64,
    },
    #[command(flatten)]
    Backups(meta::backup::Command),
}

#[derive(Debug, Subcommand)]
pub(crate) enum TenantCommand {
    /// Create a tenant.
    Create {
        /// Name of the tenant.
        #[arg(value_name = "TENANT")]
        name: TenantName,
    },
    /// Set the quota.
    Quota {
        /// Name of the tenant.
        #[arg(value_name = "TENANT")]
        name: TenantName,
        #[command(flatten)]
        limits: quota::Limits,
    },
    /// Show or set the rates that each S3 gateway serves for it, and the deleted data beyond which it is frozen.
    Limit {
        /// Name of the tenant.
        #[arg(value_name = "TENANT")]
        name: TenantName,
        #[command(flatten)]
        limits: tenant::limit::RateLimits,
        #[command(flatten)]
        losses: loss_limits::LossLimits,
    },
    /// Show or set the share of its data that it may lose in 24 hours before the alarm MASS_DELETION is raised.
    Alarm {
        /// Name of the tenant.
        #[arg(value_name = "TENANT")]
        name: TenantName,
        /// A percentage, which may be above 100, or off.
        #[arg(value_parser = tenant::alarm::parse_percent)]
        percent: Option<u32>,
    },
    /// Remove a tenant without buckets, or a tenant with all its buckets.
    Rm {
        /// Name of the tenant.
        #[arg(value_name = "TENANT")]
        name: TenantName,
        #[command(flatten)]
        deletion: Deletion,
    },
    /// Erase a tenant's encryption keys, so that its encrypted objects become unreadable. It takes two operators.
    Erase(tenant::erase::Arguments),
    /// List the tenants.
    Ls,
    /// Show the requests, bytes and waiting time of the busiest tenants in the last minute.
    Busy(tenant::busy::Arguments),
    /// Stop an attack: refuse the writes and deletes of a tenant, and stop its expiry and purge. Reads go on.
    Freeze(tenant::freeze::Tenants),
    /// End the freeze and the alarm of a tenant. The grace period of its deleted versions begins anew.
    Thaw(tenant::freeze::Tenants),
    /// Report the changes of a tenant's objects, settings, locks and keys since a time, and who made them.
    Incident(tenant::incident::Arguments),
    /// Put a tenant's objects, versions, tags and settings back as they were at a time. Shows the plan, asks, and waits.
    Restore(tenant::restore::Arguments),
    /// Destroy a tenant's deleted versions before their grace period is over. Shows the plan, and asks.
    Purge(tenant::purge::Arguments),
}

#[derive(Debug, Subcommand)]
pub(crate) enum BucketCommand {
    /// Create a bucket.
    Create {
        /// Name of the bucket.
        name: BucketName,
        /// The profile that encodes its objects.
        #[arg(long)]
        profile: ProfileName,
    },
    /// Set the profile of its new objects. For stored objects, see `recode`.
    Set {
        /// Name of the bucket.
        name: BucketName,
        /// The profile that encodes its objects from now on.
        #[arg(long)]
        profile: ProfileName,
    },
    /// Set the quota.
    Quota {
        /// Name of the bucket.
        name: BucketName,
        #[command(flatten)]
        limits: quota::Limits,
    },
    /// Show or remove its expiry rules. S3 clients set them.
    Expiry(bucket::expiry::ExpiryArguments),
    /// Show its public part, or allow or withdraw public access. S3 clients and the portal then publish.
    Public(bucket::public::Arguments),
    /// Remove an empty bucket, or a bucket with all its objects.
    Rm {
        /// Name of the bucket.
        name: BucketName,
        #[command(flatten)]
        deletion: Deletion,
    },
    /// List the buckets.
    Ls,
}
