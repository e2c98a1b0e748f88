//! The top-level words, and the options of all commands. The module of each word defines its subcommands and flags.

use std::path::PathBuf;

use clap::{Parser, Subcommand};
use proto::TenantName;

use crate::task::moved::MoveOptions;
use crate::{
    approve, audit, bench, bucket, can_stop, cert, disk, group, import, lock, maintenance, meta, node,
    object, offline, plan, portal, profile, protect, prove, rebalance, recode, recover, s3, scrub, status,
    task, tenant, tree, upgrade, upload, usage, vault, whatif,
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
    Status(status::Arguments),
    /// List the problems and notices, each with its code and the whole advice. Exit status 4 if there is a problem.
    Health {
        /// List each problem on its own, instead of grouping equal ones.
        #[arg(long)]
        all: bool,
    },
    /// Show the sites, racks, nodes and disks as a tree, with their fill and state.
    Tree(tree::Arguments),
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
    /// After a disaster: find out what is lost, bring it back step by step, and account for each tenant.
    Recover(recover::Arguments),
    /// Show the power of each storage node, and the energy per TB and month.
    Energy,
    /// Storage nodes.
    #[command(subcommand)]
    Node(node::Command),
    /// Disks.
    #[command(subcommand)]
    Disk(disk::Command),
    /// Give stored data another erasure code, in place. Shows the plan, asks, waits, and proves the result.
    #[command(after_help = "To pause, resume, limit or cancel it: clusterctl task")]
    Recode(recode::Arguments),
    /// Rebalance the disks: move slots from full disks to empty ones. Shows the plan, asks, and waits.
    #[command(args_conflicts_with_subcommands = true)]
    Rebalance {
        #[command(subcommand)]
        command: Option<rebalance::Command>,
        #[command(flatten)]
        options: MoveOptions,
    },
    /// Scrub disks: read and verify all shards, and show the progress.
    #[command(subcommand)]
    Scrub(scrub::Command),
    /// Running drains, replacements, rebalances, scrubs, deletions, restores and recodings, and those that ended recently.
    #[command(subcommand)]
    Task(task::Command),
    /// Placement groups.
    #[command(subcommand)]
    Group(group::Command),
    /// Metadata servers, and backups of the metadata.
    #[command(subcommand)]
    Meta(meta::Command),
    /// Show the versions of the daemons, and finalize an upgrade.
    #[command(subcommand)]
    Upgrade(upgrade::Command),
    /// Erasure-code profiles.
    #[command(subcommand)]
    Profile(profile::Command),
    /// Tenants, their limits, and the answer to an attack.
    #[command(subcommand)]
    Tenant(tenant::Command),
    /// Buckets.
    #[command(subcommand)]
    Bucket(bucket::Command),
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
