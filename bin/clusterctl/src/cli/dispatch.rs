//! Leads each command to its module.

use std::process::ExitCode;
use std::time::Duration;

use proto::{DiskId, MetaId, NodeId, wire};
use wire::TaskState;
use wire::change_request::Change;

use super::commands::{
    BucketCommand, Command, DiskCommand, GroupCommand, MetaCommand, NodeCommand, RebalanceCommand,
    TaskCommand, TenantCommand,
};
use super::help;
use crate::shared::session::Session;
use crate::shared::{approval, output};
use crate::{
    approve, audit, bench, bucket, can_stop, cert, disk, energy, group, health, import, lock, maintenance,
    meta, node, object, offline, plan, portal, profile, protect, prove, rebalance, recode, s3, scrub, status,
    task, tenant, upgrade, upload, usage, vault, whatif,
};

pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Status { wait } => return status::run(session, wait.map(Duration::from_secs)).await,
        Command::Health => return health::run(session).await,
        Command::CanStop(command) => return can_stop::run(session, command).await,
        Command::Maintenance(command) => return maintenance::run(session, command).await,
        Command::Node(command) => node(session, command).await?,
        Command::Disk(command) => disk(session, command).await?,
        Command::Rebalance { command: None, options } => task::rebalance(session, &options).await?,
        Command::Rebalance { command: Some(command), .. } => rebalance(session, command).await?,
        Command::Scrub(command) => scrub::run(session, command).await?,
        Command::Task(command) => task(session, command).await?,
        Command::Group(GroupCommand::Ls { problems }) => group::list(session, problems).await?,
        Command::Meta(command) => return meta(session, command).await,
        Command::Whatif(arguments) => whatif::run(session, &arguments).await?,
        Command::Plan(arguments) => return plan::run(session, &arguments).await,
        Command::Recode(arguments) => return recode::run(session, &arguments).await,
        Command::Prove(arguments) => return prove::run(session, arguments).await,
        Command::Energy => energy::run(session).await?,
        Command::Upgrade(command) => upgrade::run(session, command).await?,
        Command::Profile(command) => profile::run(session, command).await?,
        Command::Tenant(command) => tenant(session, command).await?,
        Command::Bucket(command) => bucket(session, command).await?,
        Command::Usage(asked) => usage::show(session, &asked).await?,
        Command::Portal(command) => portal::run(session, command).await?,
        Command::S3(command) => return s3::run(session, command).await,
        Command::Object(command) => return object::run(session, &command).await,
        Command::Upload(command) => return upload::run(session, &command).await,
        Command::Lock(command) => lock::run(session, command).await?,
        Command::Protect(arguments) => protect::run(session, &arguments).await?,
        Command::Approve(arguments) => approve::run(session, &arguments).await?,
        Command::Audit(command) => audit::run(session, command).await?,
        Command::Vault(command) => return vault::run(session, command).await,
        Command::Import(command) => return import::run(session, command).await,
        Command::Cert(command) => cert::run(session, command).await?,
        Command::Bench(arguments) => return bench::run(session, &arguments).await,
        Command::Offline(command) => return offline::run(session, &command).await,
        Command::Manual { directory } => clap_mangen::generate_to(help::grammar(), directory)?,
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut help::grammar(), "clusterctl", &mut script);
            output::line(String::from_utf8_lossy(&script).trim_end());
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn rebalance(session: &Session, command: RebalanceCommand) -> anyhow::Result<()> {
    match command {
        RebalanceCommand::Status => rebalance::rebalance_status(session).await,
        RebalanceCommand::Pause => crate::rebalance::set_rebalance(session, TaskState::Paused).await,
        RebalanceCommand::Resume => rebalance::set_rebalance(session, TaskState::Running).await,
        RebalanceCommand::Cancel => rebalance::set_rebalance(session, TaskState::Cancelled).await,
    }
}

async fn node(session: &Session, command: NodeCommand) -> anyhow::Result<()> {
    match command {
        NodeCommand::Ls => node::list(session).await,
        NodeCommand::Drain { node, options } => task::drain_node(session, NodeId(node), &options).await,
        NodeCommand::Confirm { node } => node::confirm_node(session, NodeId(node)).await,
        NodeCommand::Undrain { node } => node::undrain_node(session, NodeId(node)).await,
        NodeCommand::Limit(arguments) => node::limit::run(session, arguments).await,
        NodeCommand::Rm { node, yes } => node::remove_node(session, NodeId(node), yes).await,
    }
}

async fn disk(session: &Session, command: DiskCommand) -> anyhow::Result<()> {
    match command {
        DiskCommand::Ls => disk::disks(session).await,
        DiskCommand::Show { disk } => disk::device::show(session, disk).await,
        DiskCommand::Locate { disk, off } => disk::device::locate(session, disk, !off).await,
        DiskCommand::Drain { disk, options } => task::drain_disk(session, DiskId(disk), &options).await,
        DiskCommand::Undrain { disk } => disk::undrain_disk(session, DiskId(disk)).await,
        DiskCommand::Replace { disk, new, options } => {
            disk::replace::replace(session, DiskId(disk), new.map(DiskId), &options).await
        }
        DiskCommand::Fail { disk, reason, options } => {
            task::fail_disk(session, DiskId(disk), reason, &options).await
        }
    }
}

async fn meta(session: &Session, command: MetaCommand) -> anyhow::Result<ExitCode> {
    match command {
        MetaCommand::Backups(command) => return meta::backup::run(session, command).await,
        MetaCommand::Bootstrap { members } => {
            return meta::bootstrap(session, members).await.map(|()| ExitCode::SUCCESS);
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
    meta::list_members(session).await.map(|()| ExitCode::SUCCESS)
}

async fn tenant(session: &Session, command: TenantCommand) -> anyhow::Result<()> {
    match command {
        TenantCommand::Create { name } => tenant::create_tenant(session, &name).await,
        TenantCommand::Quota { name, limits } => tenant::limit_tenant(session, &name, limits).await,
        TenantCommand::Limit { name, limits, losses } => {
            tenant::limit::run(session, &name, limits, losses).await
        }
        TenantCommand::Alarm { name, percent } => tenant::alarm::run(session, &name, percent).await,
        TenantCommand::Rm { name, deletion } => tenant::remove_tenant(session, &name, &deletion).await,
        TenantCommand::Erase(arguments) => tenant::erase::run(session, &arguments).await,
        TenantCommand::Ls => tenant::list_tenants(session).await,
        TenantCommand::Busy(arguments) => tenant::busy::run(session, &arguments).await,
        TenantCommand::Freeze(tenants) => tenant::freeze::freeze(session, &tenants).await,
        TenantCommand::Thaw(tenants) => tenant::freeze::thaw(session, &tenants).await,
        TenantCommand::Incident(arguments) => tenant::incident::run(session, &arguments).await,
        TenantCommand::Restore(arguments) => tenant::restore::run(session, &arguments).await,
        TenantCommand::Purge(arguments) => tenant::purge::run(session, &arguments).await,
    }
}

async fn bucket(session: &Session, command: BucketCommand) -> anyhow::Result<()> {
    match command {
        BucketCommand::Create { name, profile } => bucket::create_bucket(session, &name, &profile).await,
        BucketCommand::Set { name, profile } => bucket::set_bucket_profile(session, &name, &profile).await,
        BucketCommand::Quota { name, limits } => bucket::limit_bucket(session, &name, limits).await,
        BucketCommand::Rm { name, deletion } => bucket::remove_bucket(session, &name, &deletion).await,
        BucketCommand::Expiry(arguments) => bucket::expiry::run(session, &arguments).await,
        BucketCommand::Public(arguments) => bucket::public::run(session, &arguments).await,
        BucketCommand::Ls => bucket::list_buckets(session).await,
    }
}

async fn task(session: &Session, command: TaskCommand) -> anyhow::Result<()> {
    match command {
        TaskCommand::Ls => task::list(session).await,
        TaskCommand::Show { id } => task::show(session, id).await,
        TaskCommand::Pause { id } => task::set(session, id, TaskState::Paused).await,
        TaskCommand::Resume { id } => task::set(session, id, TaskState::Running).await,
        TaskCommand::Cancel { id } => task::set(session, id, TaskState::Cancelled).await,
        TaskCommand::Limit { id, rate } => task::set_limit(session, id, rate).await,
    }
}
