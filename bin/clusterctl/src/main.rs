//! The operators' tool of Cadole.

// A tool for operators: it reads files and clocks.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod backup;
mod bench;
mod can_stop;
mod catch_up;
mod device;
mod energy;
mod health;
mod import;
mod incident;
mod keys;
mod maintenance;
mod names;
mod node_limits;
mod object;
mod offline;
mod output;
mod part;
mod plan;
mod portal;
mod profile;
mod progress;
mod protect;
mod prove;
mod public;
mod question;
mod rate_limit;
mod s3;
mod scrub;
mod secret;
mod status;
mod task;
mod topology;
#[cfg(test)]
mod typed;
mod upgrade;
mod usage;
mod vault;
mod whatif;

use std::io::IsTerminal;
use std::path::PathBuf;
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use cadole::ConfigError;
use clap::{CommandFactory, Parser, Subcommand};
use client::{Cluster, Tenant};
use monitor::health::{Problem, certificate_problem, problems};
use os::{Host, HostOptions};
use proto::{BucketName, DiskId, ErrorCode, Identity, MetaId, NodeId, ProfileName, TenantName, wire};
use tracing_subscriber::filter::{EnvFilter, LevelFilter};
use wire::TaskState;
use wire::change_request::Change;

use crate::health::Verdict;
use crate::output::Format;
use crate::protect::approval::{self, Pending};
use crate::prove::moved::MoveOptions;
use crate::task::{Deletion, Rate};

#[derive(Debug, Parser)]
#[command(name = "clusterctl", version, about = "Shows and changes a Cadole cluster.", after_help = EXIT_CODES)]
struct Arguments {
    /// Configuration file. Default: .cadole/dev/clusterctl.toml, then ~/.config/cadole/, then /etc/cadole/.
    #[arg(long, env = "CADOLE_CONFIG", global = true)]
    config: Option<PathBuf>,
    /// The tenant that owns the buckets and objects. Default: the tenant of the configuration.
    #[arg(long, env = "CADOLE_TENANT", global = true)]
    tenant: Option<TenantName>,
    /// Print JSON.
    #[arg(long, global = true)]
    json: bool,
    /// Time limit of a call in seconds. For objects: the longest time without progress.
    #[arg(long, default_value_t = 30, global = true, value_parser = clap::value_parser!(u64).range(1..=600))]
    timeout: u64,
    #[command(subcommand)]
    command: Command,
}

const EXIT_CODES: &str = "Exit status: 0 done; 1 failed, or some data is damaged or not saved; 2 wrong usage; \
                          3 no such tenant, bucket or object; 4 status, health or prove found a problem; 5 can-stop says no; \
                          6 the change needs a second operator's approval; 7 prove found unreadable data";
/// After this time without an answer, the operator is told which servers are asked.
const SILENT_MAX: Duration = Duration::from_secs(2);

const EXIT_NOT_FOUND: u8 = 3;
const EXIT_NOT_WHOLE: u8 = 4;
const EXIT_CANNOT_STOP: u8 = 5;
const EXIT_WAITS: u8 = 6;
const EXIT_UNREADABLE: u8 = 7;

#[derive(Debug, Subcommand)]
enum Command {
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
    #[command(after_help = plan::EXAMPLES)]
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
    #[command(after_help = task::recode::EXAMPLES)]
    Recode(task::recode::Arguments),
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
    /// After a restore of the metadata, take back the objects that were put or recoded since the backup. Shows the plan, and asks.
    Salvage(backup::salvage::Arguments),
    /// Show the versions of the daemons, and finalize an upgrade.
    #[command(subcommand)]
    Upgrade(upgrade::Command),
    /// Erasure-code profiles.
    #[command(subcommand)]
    Profile(profile::Command),
    /// Tenants.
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
    /// Retentions and legal holds, which keep objects from being deleted.
    #[command(subcommand)]
    Lock(protect::lock::Command),
    /// Restore deleted or replaced objects. Shows the plan, and asks.
    Undelete(protect::undelete::Arguments),
    /// Stop an attack: refuse the writes and deletes of a tenant, and stop its expiry and purge. Reads go on.
    #[command(after_help = "Examples:\n  clusterctl freeze dijon\n  clusterctl freeze --all")]
    Freeze(incident::freeze::Tenants),
    /// End the freeze and the alarm of a tenant. The grace period of its deleted versions begins anew.
    #[command(after_help = "Examples:\n  clusterctl thaw dijon\n  clusterctl thaw --all")]
    Thaw(incident::freeze::Tenants),
    /// Report the changes of a tenant's objects, settings, locks and keys since a time, and who made them.
    #[command(after_help = incident::report::EXAMPLES)]
    Incident(incident::report::Arguments),
    /// Put a tenant's objects, versions, tags and settings back as they were at a time. Shows the plan, asks, and waits.
    #[command(after_help = incident::restore::EXAMPLES)]
    Restore(incident::restore::Arguments),
    /// Destroy a tenant's deleted versions before their grace period is over. Shows the plan, and asks.
    #[command(after_help = incident::purge::EXAMPLES)]
    Purge(incident::purge::Arguments),
    /// Show or change how the cluster protects stored data.
    Protect(protect::Arguments),
    /// Approve the request of another operator, or list the pending requests.
    Approve(protect::approval::Arguments),
    /// The audit log of administrative actions.
    #[command(subcommand)]
    Audit(protect::audit::Command),
    /// The copy at a second site: recovery points, restores, take-over and failback.
    #[command(subcommand)]
    Vault(vault::Command),
    /// Copy a bucket from another store, such as MinIO or Ceph.
    #[command(subcommand)]
    Import(import::Command),
    /// Revoke certificates.
    #[command(subcommand)]
    Cert(protect::cert::Command),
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
enum NodeCommand {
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
    #[command(
        after_help = "Examples:\n  clusterctl node limit --moves 200MB/s\n  clusterctl node limit --reset"
    )]
    Limit(node_limits::Arguments),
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
enum DiskCommand {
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
enum RebalanceCommand {
    /// Show the progress.
    Status,
    /// Pause: no further moves begin.
    Pause,
    /// Resume.
    Resume,
    /// Cancel. Slots that have moved stay on their new disks.
    Cancel,
}

#[derive(Clone, Copy, Debug, Subcommand)]
enum TaskCommand {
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
    /// Resume.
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
enum GroupCommand {
    /// List the placement groups.
    Ls {
        /// Only groups with a slot that is being rebuilt, and groups below policy.
        #[arg(long)]
        problems: bool,
    },
}

#[derive(Debug, Subcommand)]
enum MetaCommand {
    /// Create the cluster: once, when its metadata servers run for the first time.
    Bootstrap {
        /// All metadata servers, as ID=HOST:PORT.
        #[arg(required = true, value_parser = names::parse_member)]
        members: Vec<wire::Member>,
    },
    /// List the metadata servers.
    Ls,
    /// Add a running server with an empty data directory. It begins as a learner and then becomes a voter.
    Add {
        /// The server as ID=HOST:PORT. The id must never have been used before.
        #[arg(value_parser = names::parse_member)]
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
    Backups(backup::Command),
}

#[derive(Debug, Subcommand)]
enum TenantCommand {
    /// Create a tenant.
    Create {
        /// Name of the tenant.
        name: TenantName,
    },
    /// Set the quota.
    Quota {
        /// Name of the tenant.
        name: TenantName,
        #[command(flatten)]
        limits: usage::Limits,
    },
    /// Show or set the rates that each S3 gateway serves for it, and the deleted data beyond which it is frozen.
    #[command(after_help = "Examples:\n  clusterctl tenant limit dijon --requests 500 --bytes 50MB\n  \
                            clusterctl tenant limit dijon --deleted-bytes 500GB --deleted-versions 100000")]
    Limit {
        /// Name of the tenant.
        name: TenantName,
        #[command(flatten)]
        limits: rate_limit::RateLimits,
        #[command(flatten)]
        losses: incident::limits::LossLimits,
    },
    /// Show or set the share of its data that it may lose in 24 hours before the alarm MASS_DELETION is raised.
    #[command(
        after_help = "Examples:\n  clusterctl tenant alarm dijon 30\n  clusterctl tenant alarm dijon off"
    )]
    Alarm {
        /// Name of the tenant.
        name: TenantName,
        /// A percentage, which may be above 100, or off.
        #[arg(value_parser = incident::limits::parse_percent)]
        percent: Option<u32>,
    },
    /// Remove a tenant without buckets, or a tenant with all its buckets.
    Rm {
        /// Name of the tenant.
        name: TenantName,
        #[command(flatten)]
        deletion: Deletion,
    },
    /// Erase a tenant's encryption keys, so that its encrypted objects become unreadable. It takes two operators.
    #[command(after_help = keys::erase::EXAMPLES)]
    Erase(keys::erase::Arguments),
    /// List the tenants.
    Ls,
}

#[derive(Debug, Subcommand)]
enum BucketCommand {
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
        limits: usage::Limits,
    },
    /// Show or remove its expiry rules. S3 clients set them.
    #[command(
        after_help = "Examples:\n  clusterctl bucket expiry share\n  clusterctl bucket expiry share --remove old-logs"
    )]
    Expiry(incident::settings::ExpiryArguments),
    /// Show its public part, or allow or withdraw public access. S3 clients and the portal then publish.
    #[command(
        after_help = "Examples:\n  clusterctl bucket public media --allow\n  clusterctl bucket public media --withdraw"
    )]
    Public(public::Arguments),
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

/// The options that all commands share, and the connection to the cluster.
pub(crate) struct Session {
    config: Option<PathBuf>,
    pub(crate) tenant: Option<TenantName>,
    timeout: Duration,
    pub(crate) format: Format,
}

impl Session {
    /// Connects to the cluster.
    ///
    /// # Errors
    ///
    /// When the configuration or certificates cannot be used.
    pub(crate) async fn connect(&self) -> anyhow::Result<Cluster<Host>> {
        self.connect_as().await.map(|(cluster, _)| cluster)
    }

    /// Connects for the calls of operators.
    pub(crate) async fn admin(&self) -> anyhow::Result<client::Admin<Host>> {
        Ok(self.connect().await?.admin())
    }

    /// Connects as the tenant of the command line, of the configuration, or of the certificate, whichever
    /// comes first.
    ///
    /// # Errors
    ///
    /// When none of them names a tenant.
    pub(crate) async fn tenant(&self) -> anyhow::Result<Tenant<Host>> {
        let (cluster, configured) = self.connect_as().await?;
        let tenant = self.tenant.clone().or(configured);
        let tenant = tenant.ok_or_else(|| {
            anyhow::anyhow!("no tenant is specified: add --tenant NAME, or set tenant in the configuration")
        })?;
        Ok(cluster.tenant(tenant))
    }

    /// Returns the S3 settings of the configuration.
    ///
    /// # Errors
    ///
    /// When the configuration has no S3 settings.
    pub(crate) fn s3(&self) -> anyhow::Result<cadole::S3> {
        let missing = "the configuration has no [s3] with sealing_key: set it to the file that the S3 gateways use, or \
                       create one with `clusterctl s3 sealing-key create FILE`";
        self.configuration()?.s3.ok_or_else(|| anyhow::anyhow!(missing))
    }

    /// Returns the problems of the cluster, and of the certificate that this command uses.
    ///
    /// # Errors
    ///
    /// When the configuration or certificates cannot be used.
    pub(crate) fn problems(&self, status: &wire::GetStatusReply) -> anyhow::Result<Vec<Problem>> {
        let own = self.configuration()?.tls.credentials()?;
        let own = certificate_problem(own.identity(), own.not_after().as_millis(), status.cluster_time_ms);
        Ok(problems(status).into_iter().chain(own).collect())
    }

    /// The holder of the certificate that this command uses.
    pub(crate) fn identity(&self) -> anyhow::Result<Identity> {
        Ok(self.configuration()?.tls.credentials()?.identity().clone())
    }

    pub(crate) fn is_operator(&self) -> bool {
        matches!(self.identity(), Ok(Identity::Operator(_)))
    }

    fn configuration(&self) -> anyhow::Result<cadole::Config> {
        let read = self.config.as_ref().map_or_else(cadole::Config::from_env, cadole::Config::open);
        read.map_err(|error| match error {
            error @ ConfigError::Missing { .. } => anyhow::anyhow!("{error}, or add --config FILE"),
            error => error.into(),
        })
    }

    async fn connect_as(&self) -> anyhow::Result<(Cluster<Host>, Option<TenantName>)> {
        let config = self.configuration()?;
        let credentials = config.tls.credentials()?;
        let own = match credentials.identity() {
            Identity::Tenant(name) | Identity::Writer(name) => Some(name.clone()),
            _ => None,
        };
        let host = Host::start(HostOptions::new(credentials))?;
        let asked = config.metas.join(", ");
        let mut options = client::Options::new(config.metas);
        options.timeout = self.timeout;
        let mut connecting = pin!(Cluster::connect(host, options));
        let connected = match tokio::time::timeout(SILENT_MAX, connecting.as_mut()).await {
            Ok(connected) => connected,
            Err(_) => {
                output::note(&format!("clusterctl: no metadata server has answered yet; asking {asked}"));
                connecting.await
            }
        };
        let cluster = connected.map_err(|error| match error {
            error @ client::Error::Unavailable(_) => {
                let seconds = self.timeout.as_secs();
                let text =
                    format!("none of {asked} answered within {seconds} s: are they running, and reachable?");
                anyhow::Error::new(error).context(text)
            }
            error => error.into(),
        })?;
        Ok((cluster, config.tenant.or(own)))
    }
}

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let format = if arguments.json { Format::Json } else { Format::Text };
    let session = Session {
        config: arguments.config,
        tenant: arguments.tenant,
        timeout: Duration::from_secs(arguments.timeout),
        format,
    };
    if let Err(error) = init_log(&arguments.command) {
        return fail(&session, &error);
    }
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return fail(&session, &error.into()),
    };
    match runtime.block_on(run(&session, arguments.command)) {
        Ok(code) => code,
        Err(error) if error.is::<Pending>() => ExitCode::from(EXIT_WAITS),
        Err(error) => fail(&session, &error),
    }
}

/// A service logs like a daemon. Other commands log only errors.
fn init_log(command: &Command) -> anyhow::Result<()> {
    let filter = |level: LevelFilter| {
        EnvFilter::builder().with_default_directive(level.into()).with_env_var("CADOLE_LOG").from_env_lossy()
    };
    if let Command::Vault(command) = command
        && let Some(log) = command.service_log(filter(LevelFilter::INFO).to_string())
    {
        return daemon::logging::init_log(&log);
    }
    tracing_subscriber::fmt()
        .with_env_filter(filter(LevelFilter::ERROR))
        .with_ansi(std::io::stderr().is_terminal())
        .with_writer(std::io::stderr)
        .init();
    Ok(())
}

fn fail(session: &Session, error: &anyhow::Error) -> ExitCode {
    if session.format == Format::Json {
        let code = code_of(error).map(ErrorCode::name);
        let text = proto::text::with_causes(error.as_ref());
        output::line(&format!("{:#}", serde_json::json!({ "error": text, "code": code })));
    } else {
        output::complain(error);
    }
    match code_of(error) {
        Some(ErrorCode::NoSuchTenant | ErrorCode::NoSuchBucket | ErrorCode::NoSuchObject) => {
            ExitCode::from(EXIT_NOT_FOUND)
        }
        _ => ExitCode::FAILURE,
    }
}

/// The error code of the cluster, if the error came from the cluster.
pub(crate) fn code_of(error: &anyhow::Error) -> Option<ErrorCode> {
    error.chain().find_map(|cause| {
        cause
            .downcast_ref::<proto::Failure>()
            .map(|failure| failure.code)
            .or_else(|| cause.downcast_ref::<client::Error>().and_then(client::Error::code))
            .or_else(|| cause.downcast_ref::<::vault::Error>().and_then(::vault::Error::code))
            .or_else(|| cause.downcast_ref::<client::PutError>().and_then(client::PutError::code))
            .or_else(|| cause.downcast_ref::<client::GetError>().and_then(client::GetError::code))
            .or_else(|| cause.downcast_ref::<client::DeleteError>().and_then(client::DeleteError::code))
    })
}

async fn run(session: &Session, command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Status { wait } => {
            let verdict = status::run(session, wait.map(Duration::from_secs)).await?;
            if verdict == Verdict::Problems {
                return Ok(ExitCode::from(EXIT_NOT_WHOLE));
            }
        }
        Command::Health => {
            if health::run(session).await? == Verdict::Problems {
                return Ok(ExitCode::from(EXIT_NOT_WHOLE));
            }
        }
        Command::CanStop(command) => {
            if !can_stop::run(session, command).await? {
                return Ok(ExitCode::from(EXIT_CANNOT_STOP));
            }
        }
        Command::Maintenance(command) => {
            if !maintenance::run(session, command).await? {
                return Ok(ExitCode::from(EXIT_CANNOT_STOP));
            }
        }
        Command::Node(command) => node(session, command).await?,
        Command::Disk(command) => disk(session, command).await?,
        Command::Rebalance { command: None, options } => task::rebalance(session, &options).await?,
        Command::Rebalance { command: Some(command), .. } => rebalance(session, command).await?,
        Command::Scrub(command) => scrub::run(session, command).await?,
        Command::Task(command) => match command {
            TaskCommand::Ls => task::list(session).await?,
            TaskCommand::Show { id } => task::show(session, id).await?,
            TaskCommand::Pause { id } => task::set(session, id, TaskState::Paused).await?,
            TaskCommand::Resume { id } => task::set(session, id, TaskState::Running).await?,
            TaskCommand::Cancel { id } => task::set(session, id, TaskState::Cancelled).await?,
            TaskCommand::Limit { id, rate } => task::set_limit(session, id, rate).await?,
        },
        Command::Group(GroupCommand::Ls { problems }) => topology::groups(session, problems).await?,
        Command::Meta(command) => return meta(session, command).await,
        Command::Salvage(arguments) => return backup::salvage::run(session, arguments).await,
        Command::Whatif(arguments) => whatif::run(session, &arguments).await?,
        Command::Plan(arguments) => return plan::run(session, &arguments).await,
        Command::Recode(arguments) => return task::recode::run(session, &arguments).await,
        Command::Prove(arguments) => return prove::run(session, arguments).await,
        Command::Energy => energy::run(session).await?,
        Command::Upgrade(command) => upgrade::run(session, command).await?,
        Command::Profile(command) => profile::run(session, command).await?,
        Command::Tenant(TenantCommand::Create { name }) => names::create_tenant(session, &name).await?,
        Command::Tenant(TenantCommand::Quota { name, limits }) => {
            usage::limit_tenant(session, &name, limits).await?;
        }
        Command::Tenant(TenantCommand::Limit { name, limits, losses }) => {
            rate_limit::run(session, &name, limits, losses).await?;
        }
        Command::Tenant(TenantCommand::Alarm { name, percent }) => {
            incident::limits::alarm(session, &name, percent).await?
        }
        Command::Tenant(TenantCommand::Rm { name, deletion }) => {
            names::remove_tenant(session, &name, &deletion).await?;
        }
        Command::Tenant(TenantCommand::Erase(arguments)) => keys::erase::run(session, &arguments).await?,
        Command::Tenant(TenantCommand::Ls) => names::list_tenants(session).await?,
        Command::Bucket(BucketCommand::Create { name, profile }) => {
            names::create_bucket(session, &name, &profile).await?;
        }
        Command::Bucket(BucketCommand::Set { name, profile }) => {
            names::set_bucket_profile(session, &name, &profile).await?
        }
        Command::Bucket(BucketCommand::Quota { name, limits }) => {
            usage::limit_bucket(session, &name, limits).await?;
        }
        Command::Bucket(BucketCommand::Rm { name, deletion }) => {
            names::remove_bucket(session, &name, &deletion).await?;
        }
        Command::Bucket(BucketCommand::Expiry(arguments)) => {
            incident::settings::expiry(session, &arguments).await?
        }
        Command::Bucket(BucketCommand::Public(arguments)) => public::run(session, &arguments).await?,
        Command::Bucket(BucketCommand::Ls) => names::list_buckets(session).await?,
        Command::Usage(asked) => usage::show(session, &asked).await?,
        Command::Portal(command) => portal::run(session, command).await?,
        Command::S3(command) => return s3::run(session, command).await,
        Command::Object(command) => return object::run(session, &command).await,
        Command::Lock(command) => protect::lock::run(session, command).await?,
        Command::Undelete(arguments) => return protect::undelete::run(session, &arguments).await,
        Command::Freeze(tenants) => incident::freeze::freeze(session, &tenants).await?,
        Command::Thaw(tenants) => incident::freeze::thaw(session, &tenants).await?,
        Command::Incident(arguments) => incident::report::run(session, &arguments).await?,
        Command::Restore(arguments) => incident::restore::run(session, &arguments).await?,
        Command::Purge(arguments) => incident::purge::run(session, &arguments).await?,
        Command::Protect(arguments) => protect::run(session, &arguments).await?,
        Command::Approve(arguments) => protect::approval::run(session, &arguments).await?,
        Command::Audit(command) => protect::audit::run(session, command).await?,
        Command::Vault(command) => return vault::run(session, command).await,
        Command::Import(command) => return import::run(session, command).await,
        Command::Cert(command) => protect::cert::run(session, command).await?,
        Command::Bench(arguments) => return bench::run(session, &arguments).await,
        Command::Offline(command) => return offline::run(session, &command).await,
        Command::Manual { directory } => clap_mangen::generate_to(Arguments::command(), directory)?,
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Arguments::command(), "clusterctl", &mut script);
            output::line(String::from_utf8_lossy(&script).trim_end());
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn rebalance(session: &Session, command: RebalanceCommand) -> anyhow::Result<()> {
    match command {
        RebalanceCommand::Status => task::rebalance_status(session).await,
        RebalanceCommand::Pause => task::set_rebalance(session, TaskState::Paused).await,
        RebalanceCommand::Resume => task::set_rebalance(session, TaskState::Running).await,
        RebalanceCommand::Cancel => task::set_rebalance(session, TaskState::Cancelled).await,
    }
}

async fn node(session: &Session, command: NodeCommand) -> anyhow::Result<()> {
    match command {
        NodeCommand::Ls => topology::nodes(session).await,
        NodeCommand::Drain { node, options } => task::drain_node(session, NodeId(node), &options).await,
        NodeCommand::Confirm { node } => task::confirm_node(session, NodeId(node)).await,
        NodeCommand::Undrain { node } => task::undrain_node(session, NodeId(node)).await,
        NodeCommand::Limit(arguments) => node_limits::run(session, arguments).await,
        NodeCommand::Rm { node, yes } => task::remove_node(session, NodeId(node), yes).await,
    }
}

async fn disk(session: &Session, command: DiskCommand) -> anyhow::Result<()> {
    match command {
        DiskCommand::Ls => topology::disks(session).await,
        DiskCommand::Show { disk } => device::show(session, disk).await,
        DiskCommand::Locate { disk, off } => device::locate(session, disk, !off).await,
        DiskCommand::Drain { disk, options } => task::drain_disk(session, DiskId(disk), &options).await,
        DiskCommand::Undrain { disk } => task::undrain_disk(session, DiskId(disk)).await,
        DiskCommand::Replace { disk, new, options } => {
            task::replace(session, DiskId(disk), new.map(DiskId), &options).await
        }
        DiskCommand::Fail { disk, reason, options } => {
            task::fail_disk(session, DiskId(disk), reason, &options).await
        }
    }
}

async fn meta(session: &Session, command: MetaCommand) -> anyhow::Result<ExitCode> {
    match command {
        MetaCommand::Backups(command) => return backup::run(session, command).await,
        MetaCommand::Bootstrap { members } => {
            return names::bootstrap(session, members).await.map(|()| ExitCode::SUCCESS);
        }
        MetaCommand::Ls => {}
        MetaCommand::Add { member: wire::Member { id, address, .. } } => {
            approval::request(session, Change::AddMember(wire::AddMember { id, address }), false).await?;
        }
        MetaCommand::Rm { id } => {
            approval::request(session, Change::RemoveMember(wire::RemoveMember { id }), false).await?;
        }
        MetaCommand::Lead { id } => session.admin().await?.transfer_leader(MetaId(id)).await?,
    }
    names::list_members(session).await.map(|()| ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The command line has no conflicting or misspelt definitions.
    #[test]
    fn command_line_is_consistent() {
        Arguments::command().debug_assert();
    }
}
