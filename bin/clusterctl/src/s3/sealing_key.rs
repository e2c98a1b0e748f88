//! `clusterctl s3 sealing-key`: creates the file, shows its keys, and adds or removes old ones.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::bail;
use keys::SealingKey;
use keys::rotation::{KeyRemoval, RETIRED_KEPT_MS, SealedValues};
use keys::{KeyId, SealingKeyRing};
use os::rng::OsRng;
use serde::Serialize;

use super::rotate;
use crate::shared::exit::EXIT_NOT_WHOLE;
use crate::shared::key_file::KeyFile;
use crate::shared::output::{count, labelled, note, table, time};
use crate::shared::question::ask;
use crate::shared::session::Session;
use crate::shared::tenant_keys::names;
use crate::shared::verbs::refuse_verb;
use crate::shared::{progress, secret};

#[derive(Debug, clap::Args)]
#[command(subcommand_negates_reqs = true)]
pub(crate) struct Arguments {
    /// Create this file in the format of 0.2, which has no tenant keys before its first rotation.
    #[arg(required = true)]
    file: Option<PathBuf>,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Create the sealing key file of a new cluster.
    Create {
        /// The new file.
        file: PathBuf,
    },
    /// Show the keys of the file, their uses and the gateways' keys. Exit status 4 if a step is needed.
    #[command(alias = "ls")]
    Status,
    /// Replace the sealing key while gateways serve. Run the command again to continue an interrupted rotation.
    Rotate(rotate::Arguments),
    /// Remove a retired key from the file. Backups and recovery points from before its retirement become unreadable.
    Rm(Removal),
    /// Add the keys of another file as retired keys, to read the backups or the vault of an earlier installation.
    Merge {
        /// The other file.
        file: PathBuf,
    },
}

#[derive(Debug, clap::Args)]
struct Removal {
    /// Id of the key.
    id: KeyId,
    /// Remove it although it was retired less than 30 days ago, or after the last backup or recovery point.
    #[arg(long)]
    early: bool,
    /// Do not ask.
    #[arg(long, short)]
    yes: bool,
}

pub(crate) async fn run(session: &Session, arguments: Arguments) -> anyhow::Result<ExitCode> {
    match (arguments.file, arguments.command) {
        (Some(file), None) => {
            refuse_verb(&file)?;
            secret::create(&file)?;
            note(
                "this file has the format of 0.2; for tenant keys, rotate it, or use `clusterctl s3 sealing-key create FILE`",
            );
            report_new(session, &file);
        }
        (None, Some(Command::Create { file })) => {
            secret::write(&file, &SealingKeyRing::generate(&OsRng::new()).text())?;
            report_new(session, &file);
        }
        (None, Some(Command::Status)) => return status(session).await,
        (None, Some(Command::Rotate(arguments))) => rotate::run(session, arguments).await?,
        (None, Some(Command::Rm(removal))) => remove(session, &removal).await?,
        (None, Some(Command::Merge { file })) => merge(session, &file)?,
        _ => bail!(
            "give either a new file or a subcommand; subcommands use the file that the configuration names"
        ),
    }
    Ok(ExitCode::SUCCESS)
}

fn report_new(session: &Session, file: &Path) {
    let resolved = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let configured = session.s3().ok().map(|s3| resolved(&s3.sealing_key));
    let advice = advice(&resolved(file), configured.as_deref());
    session.format.print(&CreatedJson { file }, || format!("created {}: {advice}", file.display()));
}

/// The reply for a new key file.
#[derive(Serialize)]
struct CreatedJson<'a> {
    file: &'a Path,
}

/// The next step with a new key file, given the file that the configuration names.
fn advice(new: &Path, configured: Option<&Path>) -> String {
    match configured {
        Some(configured) if configured != new => format!(
            "this key opens nothing that {} has sealed, so use it only for a new cluster\n\
             to replace the key of a running cluster: clusterctl s3 sealing-key rotate",
            configured.display()
        ),
        Some(_) => "back the file up, and copy it to each S3 gateway of a new cluster\n\
                    a new key cannot replace a lost key; to see whether the cluster already has a sealing key: \
                    clusterctl s3 sealing-key status"
            .to_owned(),
        None => format!(
            "if the cluster has no sealing key yet, back the file up, copy it to each S3 gateway, and add it to \
             clusterctl.toml:\n[s3]\nsealing_key = {:?}",
            new.display().to_string()
        ),
    }
}

async fn status(session: &Session) -> anyhow::Result<ExitCode> {
    let (file, cluster) = (KeyFile::configured(session)?, session.connect().await?);
    let spinner = progress::spinner("waiting for the reports of the gateways");
    let (lagging, sealed) =
        (keys::rotation::lagging(&cluster, &file.ring).await?, SealedValues::read(&cluster).await?);
    spinner.finish_and_clear();
    let (mut keys, mut rows) = (Vec::new(), Vec::new());
    for key in file.ring.keys() {
        let ((wraps, secrets), state) = (sealed.uses(key), state_of(key, &file, &sealed));
        let (retired_ms, erasures) = (file.retired_ms(key.id), sealed.erasures(key.id));
        keys.push(KeyJson {
            id: key.id.to_string(),
            legacy: key.is_legacy,
            state,
            tenant_keys: wraps,
            access_keys: secrets,
            retired_ms,
            erasures: erasures.iter().map(ToString::to_string).collect(),
        });
        rows.push(vec![
            key.id.to_string(),
            format!("{state}{}", if key.is_legacy { ", legacy" } else { "" }),
            wraps.to_string(),
            secrets.to_string(),
            retired_ms.map(|ms| time(ms + RETIRED_KEPT_MS)).unwrap_or_default(),
            erasures.join(", "),
        ]);
    }
    let (unopened, mut gateways) = (sealed.unopened(&file.ring), Vec::new());
    let header =
        ["sealing key", "state", "tenant keys", "access keys", "keep until", "can undo the erasure of"];
    let mut lines = vec![labelled("file", &file.path.display().to_string()), table(&header, &[2, 3], rows)];
    for gateway in sealed.running_gateways() {
        let ids = names(gateway.keys.iter().copied());
        let has =
            if ids.is_empty() { "reports no keys".to_owned() } else { format!("accepts {}", ids.join(", ")) };
        lines.push(labelled("gateway", &format!("{} {has}", gateway.name)));
        gateways.push(GatewayJson { name: gateway.name.clone(), keys: ids });
    }
    let next = next_step(&file, &sealed, &lagging);
    lines.extend(unopened.iter().map(|reason| labelled("wrong", reason)));
    lines.extend(next.iter().map(|next| labelled("next", next)));
    let current = Some(sealed.sealing.current).filter(|id| *id != 0).map(|id| KeyId(id).to_string());
    let value = StatusJson {
        file: file.path.clone(),
        current,
        keys,
        gateways,
        lagging,
        unreadable: unopened.clone(),
        next: next.clone(),
    };
    session.format.print(&value, || lines.join("\n"));
    Ok(if next.is_none() && unopened.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(EXIT_NOT_WHOLE) })
}

/// The reply of `s3 sealing-key status`.
#[derive(Serialize)]
struct StatusJson {
    file: PathBuf,
    current: Option<String>,
    keys: Vec<KeyJson>,
    gateways: Vec<GatewayJson>,
    lagging: Vec<String>,
    unreadable: Vec<String>,
    next: Option<String>,
}

/// A running gateway, and the keys that it accepts.
#[derive(Serialize)]
struct GatewayJson {
    name: String,
    keys: Vec<String>,
}

/// A key of the file, and the number of values that it has sealed.
#[derive(Serialize)]
struct KeyJson {
    id: String,
    legacy: bool,
    state: &'static str,
    tenant_keys: u64,
    access_keys: u64,
    retired_ms: Option<u64>,
    erasures: Vec<String>,
}

fn state_of(key: &SealingKey, file: &KeyFile, sealed: &SealedValues) -> &'static str {
    match sealed.sealing.current {
        _ if key.is_retired => "retired",
        0 if file.ring.keys().iter().find(|key| !key.is_retired) == Some(key) => "current",
        current if current == key.id.0 => "current",
        _ => "accepted",
    }
}

fn next_step(file: &KeyFile, sealed: &SealedValues, lagging: &[String]) -> Option<String> {
    if let Err(error) = sealed.check_is_known(&file.ring, &file.name()) {
        return Some(error.to_string());
    }
    let step = if !lagging.is_empty() {
        return Some(format!(
            "copy the file to these gateways, which need 0.3.0 or later: {}",
            lagging.join(", ")
        ));
    } else if sealed.is_older_than(&file.ring) {
        "the cluster uses a retired key; if you have restored its metadata: clusterctl s3 sealing-key rotate --after-restore"
    } else if sealed.is_rotating(&file.ring) {
        "continue the rotation: clusterctl s3 sealing-key rotate"
    } else if file.ring.newest().is_none() {
        "tenant keys and authenticated objects begin with the first rotation: clusterctl s3 sealing-key rotate"
    } else if !sealed.erasures(KeyId(sealed.sealing.current)).is_empty() {
        "the current key has wrapped an erased key: clusterctl s3 sealing-key rotate"
    } else {
        return None;
    };
    Some(step.to_owned())
}

async fn remove(session: &Session, &Removal { id, early, yes }: &Removal) -> anyhow::Result<()> {
    let mut file = KeyFile::configured(session)?;
    let cluster = session.connect().await?;
    let sealed = SealedValues::read(&cluster).await?;
    let removal =
        KeyRemoval { id, file_name: file.name(), retired_ms: file.retired_ms(id).filter(|_| !early) };
    let spinner = progress::spinner("searching for uses of the key");
    let key = removal.run::<_, anyhow::Error>(&cluster, &sealed, &mut file.ring).await;
    spinner.finish_and_clear();
    if key?.is_legacy {
        note("objects of the first format in backups, in the vault and in deleted tenants need this key");
    }
    note("backups and recovery points from before its retirement lose their access keys and tenant keys");
    let erasures = sealed.erasures(id);
    erasures
        .iter()
        .for_each(|tenant| note(&format!("the erasure of tenant {tenant} can no longer be undone with it")));
    ask(session, yes, &format!("remove key {id} for good?"), "add --yes")?;
    file.store()?;
    session.format.print(&RemovedJson { id: id.to_string(), removed: true, erasures }, || {
        format!(
            "key {id} is removed from {}\nit exists until you replace all other copies: on gateways, with operators, in safes and in backups of machines",
            file.path.display()
        )
    });
    Ok(())
}

/// The reply of `s3 sealing-key rm`.
#[derive(Serialize)]
struct RemovedJson<'a> {
    id: String,
    removed: bool,
    erasures: Vec<&'a str>,
}

fn merge(session: &Session, other: &Path) -> anyhow::Result<()> {
    let (mut file, other) = (KeyFile::configured(session)?, KeyFile::read(other)?.ring);
    let added = names(other.keys().iter().map(|key| key.id.0).filter(|id| !file.ring.has(*id)));
    if !added.is_empty() {
        file.ring.merge(&other);
        file.store()?;
    }
    session.format.print(&MergedJson { added: added.clone() }, || match added.len() {
        0 => format!("{} has all these keys already", file.path.display()),
        keys => format!(
            "added {} to {}: copy it to the gateways",
            count(keys as u64, "retired key"),
            file.path.display()
        ),
    });
    Ok(())
}

/// The reply of `s3 sealing-key merge`.
#[derive(Serialize)]
struct MergedJson {
    added: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A new key is recommended for the configuration only if the configuration names no key.
    #[test]
    fn a_new_key_replaces_no_key() {
        let (new, old) = (Path::new("/keys/new.key"), Path::new("/keys/old.key"));
        assert!(advice(new, None).ends_with("[s3]\nsealing_key = \"/keys/new.key\""));
        assert!(advice(new, Some(new)).contains("a new key cannot replace a lost key"));
        assert!(advice(new, Some(old)).starts_with("this key opens nothing that /keys/old.key has sealed"));
    }
}
