//! Leads each command to its module.

use std::process::ExitCode;

use super::commands::Command;
use super::help;
use crate::shared::session::Session;
use crate::{
    approve, audit, bench, bucket, can_stop, cert, completions, disk, energy, group, health, import, lock,
    maintenance, meta, node, object, offline, plan, portal, profile, protect, prove, rebalance, recode,
    recover, s3, scrub, status, task, tenant, tree, upgrade, upload, usage, vault, whatif,
};

pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Status(arguments) => return status::run(session, &arguments).await,
        Command::Health { all } => return health::run(session, all).await,
        Command::Tree(arguments) => tree::run(session, &arguments).await?,
        Command::CanStop(command) => return can_stop::run(session, command).await,
        Command::Maintenance(command) => return maintenance::run(session, command).await,
        Command::Node(command) => node::run(session, command).await?,
        Command::Disk(command) => disk::run(session, command).await?,
        Command::Rebalance { command, options } => rebalance::run(session, command, &options).await?,
        Command::Scrub(command) => scrub::run(session, command).await?,
        Command::Task(command) => task::run(session, command).await?,
        Command::Group(command) => group::run(session, command).await?,
        Command::Meta(command) => return meta::run(session, command).await,
        Command::Whatif(arguments) => whatif::run(session, &arguments).await?,
        Command::Plan(arguments) => return plan::run(session, &arguments).await,
        Command::Recode(arguments) => return recode::run(session, &arguments).await,
        Command::Recover(arguments) => return recover::run(session, &arguments).await,
        Command::Prove(arguments) => return prove::run(session, arguments).await,
        Command::Energy => energy::run(session).await?,
        Command::Upgrade(command) => upgrade::run(session, command).await?,
        Command::Profile(command) => profile::run(session, command).await?,
        Command::Tenant(command) => return tenant::run(session, command).await,
        Command::Bucket(command) => bucket::run(session, command).await?,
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
        Command::Completions { shell } => completions::run(shell, help::grammar()),
    }
    Ok(ExitCode::SUCCESS)
}
