//! `clusterctl s3`: access keys, and the encryption of objects. `docs/operators/protection/encryption.md` is the manual of the encryption.

pub(crate) mod copies;
pub(crate) mod encryption;
pub(crate) mod key;
mod records;
pub(crate) mod rotate;
mod sealing_key;
mod tenant_key;
mod verify;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Subcommand;
use proto::BucketName;

use crate::shared::session::Session;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Access keys, with which S3 clients sign their requests.
    #[command(subcommand)]
    Key(key::KeyCommand),
    /// Show whether gateways record which objects each access key reads, or switch that on. `tenant taken` needs these records.
    Records(records::Arguments),
    /// Create or rotate the sealing key, which encrypts tenant keys and the secrets of access keys. Gateways and operators share it.
    SealingKey(sealing_key::Arguments),
    /// The keys of tenants, which encrypt the keys of their objects.
    #[command(subcommand)]
    TenantKey(tenant_key::Command),
    /// Show or require the encryption of objects.
    #[command(subcommand)]
    Encryption(encryption::Command),
    /// Decrypt each encrypted multipart object, and compare it with its ETag. Exit status 1 if one is spoilt or unreadable.
    Verify {
        /// Only this bucket of the tenant. Default: all buckets of all tenants, or of the one that --tenant names.
        bucket: Option<BucketName>,
        /// Keep the progress in this file, and continue from it if it exists. It is removed at the end.
        #[arg(long, value_name = "FILE")]
        resume: Option<PathBuf>,
    },
}

/// Carries out the command.
///
/// # Errors
///
/// When a file cannot be read or written, or the cluster refuses or does not answer.
pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Verify { bucket, resume } => {
            return verify::run(session, bucket.as_ref(), resume.as_deref()).await;
        }
        Command::SealingKey(arguments) => return sealing_key::run(session, arguments).await,
        Command::TenantKey(command) => return tenant_key::run(session, command).await,
        Command::Encryption(command) => encryption::run(session, command).await?,
        Command::Records(arguments) => records::run(session, &arguments).await?,
        Command::Key(command) => key::run(session, command).await?,
    }
    Ok(ExitCode::SUCCESS)
}
