//! `clusterctl offline salvage`: saves objects from disks, without any metadata.
//!
//! Every shard has a hint that names its object ([`proto::hint`]). First, all shards of all disks are listed
//! ([`mod@collect`]). Then [`plan`], which does no I/O, finds the versions of each object, and what is missing of them.
//! Then the versions are read one after the other, decoded if necessary, and written ([`mod@write`]). Memory
//! holds the names and hints of all shards, and the bytes of two stripes.
//!
//! Information that only the metadata had is lost: whether a version was committed or deleted, content types, user metadata,
//! and small objects that were stored in the metadata.

mod collect;
mod decrypt;
mod paths;
mod report;
mod write;

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context, bail};
use backup::salvage::plan::{Filter, plan};
use keys::TenantKeychain;
use proto::BucketName;

use super::disks::{OfflineDisk, complain, open_all};
use crate::s3::copies::Copies;
use crate::shared::key_file::OptionalRing;
use crate::shared::output::Format;
use crate::shared::session::Session;
use collect::collect;
use report::Report;
use write::Writer;

/// The arguments of `offline salvage`.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Directories of disks of one cluster. Give as many disks as possible.
    #[arg(required = true, value_name = "DISK-DIR")]
    disks: Vec<PathBuf>,
    /// The target directory. Objects are written to TENANT/BUCKET/KEY below it. Existing files are not changed.
    #[arg(long, required_unless_present = "dry_run")]
    to: Option<PathBuf>,
    /// Only show what could be saved. The shards are not read, so damage is not detected.
    #[arg(long)]
    dry_run: bool,
    /// Save only objects of this bucket. --tenant selects a tenant.
    #[arg(long)]
    bucket: Option<BucketName>,
    /// Save only objects whose keys begin with this prefix.
    #[arg(long, default_value = "")]
    prefix: String,
    #[command(flatten)]
    ring: OptionalRing,
    #[command(flatten)]
    copies: Copies,
}

/// Saves all objects that can be saved. Returns true if nothing that was found is lost.
///
/// # Errors
///
/// When no disk can be used, or nothing can be written.
pub(super) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<bool> {
    // Without keys, all unencrypted objects can still be saved.
    let mut keys = arguments.ring.read(session)?.map(TenantKeychain::new);
    for row in arguments.copies.read(session, session.tenant.as_ref()).await? {
        keys.as_mut()
            .context("tenant keys open only with the sealing key: add --sealing-key FILE")?
            .add_all(&row);
    }
    let (disks, mut unusable) = open_all(&arguments.disks).await?;
    if session.format == Format::Text {
        complain(&unusable);
    }
    check_one_cluster(&disks)?;
    let (found, failed) = collect(&disks).await;
    if session.format == Format::Text {
        complain(&failed);
    }
    unusable.extend(failed);
    let filter = Filter {
        tenant: session.tenant.clone(),
        bucket: arguments.bucket.clone(),
        prefix: arguments.prefix.clone(),
    };
    let plan = plan(&found, &filter);
    let (to, is_dry) = (arguments.to.clone(), arguments.dry_run);
    let mut writer = Writer::new(&disks, to.clone(), is_dry, keys, plan.bytes())?;
    let mut report = Report::new(&disks, unusable, (&found, &plan), filter, to, is_dry);
    drop(found);
    for object in plan.objects {
        let fates = writer.save(&object).await;
        report.add(object, fates);
    }
    writer.finish()?;
    report.print(session.format);
    Ok(report.is_whole())
}

fn check_one_cluster(disks: &[OfflineDisk]) -> anyhow::Result<()> {
    let clusters: BTreeSet<_> = disks.iter().map(|disk| disk.store.superblock().cluster).collect();
    match clusters.len() {
        0 => bail!("none of the disks can be used"),
        1 => Ok(()),
        _ => {
            let lines = disks
                .iter()
                .map(|disk| format!("{}: cluster {}", disk.path.display(), disk.store.superblock().cluster));
            bail!(
                "the disks belong to {} clusters: give only the disks of one cluster\n{}",
                clusters.len(),
                lines.collect::<Vec<_>>().join("\n")
            )
        }
    }
}
