//! `clusterctl meta backup`, `restore`, `recover` and `drill`, and `clusterctl meta salvage`.

mod discarded;
mod drill;
mod place;
mod removals;
mod restore;
pub(crate) mod salvage;

use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, anyhow};
use backup::{BackupKey, Name, Writer};
use os::rng::OsRng;
use proto::time::Period;
use proto::{ErrorCode, wire};
use serde::Serialize;

use crate::shared::arguments::TypedPeriod;
use crate::shared::output::{count, note, size, time};
use crate::shared::question::confirm_period;
use crate::shared::secret;
use crate::shared::session::Session;
use crate::shared::verbs::refuse_verb;
pub(crate) use drill::tenant_keys;
use place::Place;
pub(crate) use restore::Backups;

/// The commands for backups of the metadata.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Create the key that encrypts backups.
    BackupKey {
        /// The new file.
        #[arg(default_value = KEY_FILE)]
        file: PathBuf,
    },
    /// Back up the metadata while the cluster runs. The backup is incremental if the earlier ones are whole.
    Backup(Backup),
    /// Restore a backup into a scratch directory, check it, and read objects with it. The cluster is not changed.
    Drill(drill::Arguments),
    /// Restore a backup into empty metadata servers. Run this on the host of one of them, which must be stopped.
    Restore(restore::FromBackup),
    /// Recover from the only metadata server that still has data. Run this on its host, while it is stopped.
    Recover(restore::Server),
    /// After a restore of the metadata, take back the objects that were put or recoded since the backup. Shows the plan, and asks.
    Salvage(salvage::Arguments),
}

pub(crate) const KEY_FILE: &str = "/etc/cadole/backup.key";
/// One command begins a backup at most this many times.
const ATTEMPTS_MAX: u32 = 3;

#[derive(Clone, Debug, clap::Args)]
struct KeyFile {
    /// The file with the key of the backups.
    #[arg(long, value_name = "FILE", default_value = KEY_FILE)]
    key_file: PathBuf,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Backup {
    /// The directory for the files; with --in-cluster, BUCKET or BUCKET/PREFIX.
    to: PathBuf,
    /// Store the files as objects in the cluster itself.
    #[arg(long)]
    in_cluster: bool,
    #[command(flatten)]
    key: KeyFile,
    /// Make a full backup if the last one is this old. 0s always makes one.
    #[arg(long, value_name = "PERIOD", default_value = "1d")]
    full_every: Period,
    /// Keep the backups that are needed to restore any state within this period, and remove the others.
    #[arg(long, value_name = "PERIOD", default_value = "7d")]
    keep: TypedPeriod,
    /// Do not ask.
    #[arg(long, short)]
    yes: bool,
}

/// Carries out the command.
///
/// # Errors
///
/// When the cluster refuses, a file cannot be used, or a drill fails.
pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<std::process::ExitCode> {
    match command {
        Command::BackupKey { file } => {
            refuse_verb(&file)?;
            make_key(session, &file)?;
        }
        Command::Backup(arguments) => back_up(session, &arguments).await?,
        Command::Drill(arguments) => return drill::run(session, &arguments).await,
        Command::Restore(arguments) => restore::restore(session, &arguments).await?,
        Command::Recover(arguments) => restore::recover(session, &arguments).await?,
        Command::Salvage(arguments) => return salvage::run(session, arguments).await,
    }
    Ok(std::process::ExitCode::SUCCESS)
}

impl KeyFile {
    fn read(&self) -> anyhow::Result<BackupKey> {
        let file = self.key_file.display();
        let text = os::text::read(&self.key_file).with_context(|| {
            format!(
                "cannot read {file}: specify the key with --key-file; `clusterctl meta backup-key` makes one"
            )
        })?;
        text.parse().with_context(|| file.to_string())
    }
}

fn make_key(session: &Session, file: &Path) -> anyhow::Result<()> {
    secret::create(file)?;
    session.format.print(&KeyJson { file }, || {
        format!(
            "created {}: keep a copy outside the cluster, since no backup can be restored without it",
            file.display()
        )
    });
    Ok(())
}

/// The reply of `meta backup-key`.
#[derive(Serialize)]
struct KeyJson<'a> {
    file: &'a Path,
}

async fn back_up(session: &Session, arguments: &Backup) -> anyhow::Result<()> {
    let keep = confirm_period(
        session,
        arguments.yes,
        "the period for which backups are kept",
        None,
        arguments.keep,
    )?;
    let (began, key, cluster) = (Instant::now(), arguments.key.read()?, session.connect().await?);
    let digits =
        Name::digits(&cluster.id().ok_or_else(|| anyhow!("the cluster is not bootstrapped yet"))?.to_wire());
    let place = Place::open(session, &arguments.to, arguments.in_cluster).await?;
    let mut names = place.names().await?;
    names.retain(|name| name.cluster == digits);
    let (mut previous, mut broken) = (None, None);
    if let Some(chain @ [full, ..]) = Name::chain(&names)
        && full.is_within(arguments.full_every, cluster.now())
    {
        match place.check(chain, &key, 0).await {
            Ok(covered) => previous = Some(covered),
            Err(error) => broken = Some(format!("{error:#}")),
        }
    } else if !names.is_empty() && Name::chain(&names).is_none() {
        broken = Some("its full backup is missing".to_owned());
    }
    if let Some(reason) = &broken {
        note(&format!("making a full backup, since the last chain of backups is broken: {reason}"));
    }
    let (head, bytes) = store(&cluster, &place, &key, previous).await?;
    let name = Name::of(&head);
    place.check(std::slice::from_ref(&name), &key, previous.unwrap_or(0)).await.with_context(|| {
        format!("the new backup cannot be read back: check the storage of {}", arguments.to.display())
    })?;
    // The log never gets shorter, unless a restore discards a history that was itself restored under a clock in the future.
    for later in names.split_off(names.partition_point(|old| old.index <= name.index)) {
        let new = place.rename_abandoned(&later).await.with_context(|| {
            format!("the backup is stored, but a restore would prefer {later}: move that file elsewhere")
        })?;
        note(&format!("{later} belongs to a history that a restore has discarded, and is now {new}"));
    }
    note_backup(&cluster.admin(), false).await?;
    // The chain of the new backup was checked, and it comes last, so it is never among the unneeded ones.
    names.retain(|old| *old != name);
    names.push(name.clone());
    let mut removed = 0;
    // The newest go first, so that an interrupted removal leaves whole chains.
    for old in Name::unneeded(&names, keep).iter().rev() {
        place
            .remove(old)
            .await
            .with_context(|| format!("the backup is stored, but {old} cannot be removed"))?;
        removed += 1;
    }
    let oldest_index = names.get(Name::unneeded(&names, keep).len()).map_or(0, |oldest| oldest.index);
    let place = if arguments.in_cluster {
        format!("bucket {}/{}", session.tenant().await?.name(), arguments.to.display())
    } else {
        let system = rustix::system::uname();
        let directory = arguments.to.canonicalize()?;
        format!(
            "{}:{}, written by {}",
            system.nodename().to_string_lossy(),
            directory.display(),
            session.identity()?
        )
    };
    // Older servers do not know the call.
    if head
        .totals
        .as_ref()
        .is_some_and(|totals| proto::Level::from_wire(totals.level) >= proto::Level::RECODING)
    {
        let noted = cluster.admin().note_kept_backups(wire::NoteKeptBackups { place, oldest_index }).await;
        noted.context(
            "the backup is stored, but the cluster has not recorded how far the backups reach back",
        )?;
    }
    let (objects, is_full) = (head.totals.unwrap_or_default().objects, head.after_index == 0);
    let json = BackupJson {
        name: name.to_string(),
        full: is_full,
        index: head.index,
        time_ms: head.time_ms,
        objects,
        bytes,
        removed,
        broken_chain: broken,
    };
    session.format.print(&json, || {
        format!(
            "stored {name}, {} in {:.1} s: the state of {}, with {}{}",
            size(bytes),
            began.elapsed().as_secs_f64(),
            time(head.time_ms),
            count(objects, "object"),
            if removed > 0 { format!("; removed {}", count(removed, "old file")) } else { String::new() }
        )
    });
    Ok(())
}

/// The reply of `meta backup`.
#[derive(Serialize)]
struct BackupJson {
    name: String,
    full: bool,
    index: u64,
    time_ms: u64,
    objects: u64,
    bytes: u64,
    /// The number of old files that were removed.
    removed: u64,
    /// The reason why the earlier backups could not be continued.
    broken_chain: Option<String>,
}

/// Stores a new backup, and returns its head and its size.
async fn store(
    cluster: &client::Cluster<os::Host>,
    place: &Place,
    key: &BackupKey,
    previous: Option<u64>,
) -> anyhow::Result<(wire::BackupHead, u64)> {
    let mut attempts = 1;
    loop {
        let mut writer = Writer::begin(cluster.admin(), &OsRng::new(), key, previous).await?;
        let head = writer.head().clone();
        let written = place.write(&Name::of(&head), &mut writer).await;
        let Some(loss) = writer.loss() else { return Ok((head, written?)) };
        if attempts == ATTEMPTS_MAX {
            return Err(loss.clone()).context(format!(
                "no backup is stored, since each of {attempts} attempts has lost its metadata server"
            ));
        }
        attempts += 1;
        note(&format!(
            "beginning a new backup (attempt {attempts} of {ATTEMPTS_MAX}), since the metadata server of the last attempt does \
             not answer, or has lost the backup's state"
        ));
    }
}

/// Tells the cluster of a backup or drill. Before an upgrade is finalized, the cluster cannot keep that.
async fn note_backup(admin: &client::Admin<os::Host>, is_drill: bool) -> anyhow::Result<()> {
    match admin.note_backup(wire::NoteBackup { is_drill }).await {
        Err(error) if error.code() != Some(ErrorCode::UpgradeNeeded) => {
            Err(error).context("the operation succeeded, but the cluster has not recorded it")
        }
        _ => Ok(()),
    }
}
