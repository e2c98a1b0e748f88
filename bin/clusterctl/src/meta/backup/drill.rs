//! `clusterctl meta drill`, and the tenant keys of a backup. Both restore it into a scratch directory.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Context, bail};
use backup::BackupKey;
use backup::drill::Evidence;
use meta::raft::Restore;
use os::kv::OsKvs;
use proto::text::hex;
use proto::{MetaId, printable, wire};
use serde::Serialize;
use tempfile::TempDir;

use super::place::Chain;
use super::{KeyFile, note_backup};
use crate::shared::key_file::OptionalRing;
use crate::shared::output::{count, size, time};
use crate::shared::session::Session;
use crate::shared::{progress, signals};

/// Findings that the text names.
const FINDINGS_SHOWN_MAX: usize = 20;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The directory of the backups, or the last backup to use; with --in-cluster, BUCKET or BUCKET/PREFIX.
    from: PathBuf,
    /// The backups are objects in the cluster itself.
    #[arg(long)]
    in_cluster: bool,
    #[command(flatten)]
    key: KeyFile,
    #[command(flatten)]
    ring: OptionalRing,
    /// The number of objects to read from the storage nodes.
    #[arg(long, value_name = "COUNT", default_value_t = 100)]
    sample: u64,
    /// A directory with space for the restored metadata, which is removed afterwards.
    #[arg(long, value_name = "DIR", default_value = "/var/tmp")]
    scratch: PathBuf,
}

pub(super) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let (key, cluster) = (arguments.key.read()?, session.connect().await?);
    let chain = Chain::find(session, &arguments.from, arguments.in_cluster).await?;
    let (scratch, ring) = (scratch_in(&arguments.scratch)?, arguments.ring.read(session)?);
    let opens_keys = ring.is_some();
    let drilling = async {
        let began = Instant::now();
        let mut restore = Restore::empty(OsKvs::new(Some(scratch.path().join("meta"))), MetaId(1)).await?;
        let time_ms = chain.restore_into(&mut restore, &key).await?;
        let (seconds, state) = (began.elapsed().as_secs_f64(), restore.replica()?);
        let totals = state.read_memory(|state| state.totals().clone());
        if cluster.id().map(|id| id.to_wire()).as_ref() != Some(&totals.cluster_id) {
            bail!("the backups belong to another cluster, {}", hex(&totals.cluster_id));
        }
        let spinner = progress::spinner("checking the rows, and reading objects");
        let evidence = backup::drill::run(&cluster.admin(), &state, arguments.sample, ring).await?;
        spinner.finish_and_clear();
        Ok((time_ms, seconds, totals, evidence))
    };
    // The scratch directory has the names of all objects, so an interrupted drill removes it, too.
    let (time_ms, seconds, totals, evidence) = tokio::select! {
        biased;
        _ = tokio::signal::ctrl_c() => bail!("interrupted"),
        drilled = drilling => drilled?,
    };
    let has_passed = evidence.findings.is_empty();
    if has_passed {
        note_backup(&cluster.admin(), true).await?;
    }
    let files: Vec<String> = chain.names.iter().map(ToString::to_string).collect();
    let anchor = format!("{}:{}", totals.audit_newest, hex(&totals.audit_hash));
    let Evidence { census, objects_read, bytes_read, objects_gone, findings, .. } = &evidence;
    let json = DrillJson {
        passed: has_passed,
        cluster_id: hex(&totals.cluster_id),
        files: files.clone(),
        time_ms,
        restore_seconds: seconds,
        objects: census.objects,
        object_bytes: census.object_bytes,
        inline_objects: census.inline_objects,
        extents: census.extents,
        references_verified: evidence.are_references_verified,
        audit_anchor: anchor.clone(),
        objects_read: *objects_read,
        bytes_read: *bytes_read,
        objects_gone: *objects_gone,
        findings: findings.clone(),
        keys_opened: opens_keys,
        tenant_keys: evidence.keys.tenant_keys,
        access_keys: evidence.keys.access_keys,
        encrypted_versions: evidence.keys.encrypted,
        erased_versions: evidence.keys.erased,
        objects_decrypted: evidence.objects_decrypted,
    };
    session.format.print(&json, || {
        let restored = format!(
            "the state of {} in {seconds:.1} s, with the counters that the cluster had",
            time(time_ms)
        );
        let backups = format!("{} and {}", files[0], count(files.len() as u64 - 1, "incremental backup"));
        text(
            [
                ("cluster", hex(&totals.cluster_id)),
                ("backups", backups),
                ("restored", restored),
                ("audit", anchor.clone()),
                ("keys", keys_text(&evidence, opens_keys)),
            ],
            &evidence,
        )
    });
    Ok(if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The reply of `meta drill`.
#[derive(Serialize)]
struct DrillJson {
    passed: bool,
    cluster_id: String,
    files: Vec<String>,
    time_ms: u64,
    restore_seconds: f64,
    objects: u64,
    object_bytes: u64,
    inline_objects: u64,
    extents: u64,
    references_verified: bool,
    audit_anchor: String,
    objects_read: u64,
    bytes_read: u64,
    objects_gone: u64,
    findings: Vec<String>,
    keys_opened: bool,
    tenant_keys: u64,
    access_keys: u64,
    encrypted_versions: u64,
    erased_versions: u64,
    objects_decrypted: u64,
}

/// The wrapped tenant keys in the newest backup of a directory, or in the named one. This needs no cluster.
pub(crate) async fn tenant_keys(
    session: &Session,
    from: &Path,
    key_file: &Path,
    scratch: &Path,
) -> anyhow::Result<Vec<wire::TenantKeys>> {
    let (key, chain) =
        (KeyFile { key_file: key_file.to_owned() }.read()?, Chain::find(session, from, false).await?);
    let (keys, read) = keys_so_far(&chain, &key, scratch).await?;
    read.map(|()| keys)
}

/// The rows of tenant keys in as much of a chain as can be read, and the error in the rest.
pub(super) async fn keys_so_far(
    chain: &Chain,
    key: &BackupKey,
    scratch: &Path,
) -> anyhow::Result<(Vec<wire::TenantKeys>, anyhow::Result<()>)> {
    let scratch = scratch_in(scratch)?;
    let reading = async {
        let mut restore = Restore::empty(OsKvs::new(Some(scratch.path().join("meta"))), MetaId(1)).await?;
        let read = chain.restore_into(&mut restore, key).await.map(drop);
        Ok(match restore.replica() {
            Ok(replica) => (replica.read_memory(|state| state.tenant_keys().cloned().collect()), read),
            Err(error) => (Vec::new(), read.and(Err(error.into()))),
        })
    };
    let keys = tokio::select! {
        biased;
        _ = tokio::signal::ctrl_c() => bail!("interrupted"),
        keys = reading => keys,
    };
    // The handler of the signal stays for the life of the process, and the caller may work for hours.
    drop(scratch);
    signals::end_on_signals();
    keys
}

fn scratch_in(directory: &Path) -> anyhow::Result<TempDir> {
    let scratch = tempfile::Builder::new().prefix("cadole-drill-").tempdir_in(directory);
    scratch.with_context(|| format!("cannot write to {}: use a different --scratch", directory.display()))
}

fn keys_text(Evidence { keys, objects_decrypted, .. }: &Evidence, opens_keys: bool) -> String {
    let mut text = format!(
        "{}, {}, {}",
        count(keys.tenant_keys, "tenant key"),
        count(keys.access_keys, "access key"),
        count(keys.encrypted, "encrypted version")
    );
    text.extend((keys.erased > 0).then(|| format!(", of which {} erased", keys.erased)));
    if opens_keys {
        format!(
            "{text}; all tried with the sealing key, and {} decrypted",
            count(*objects_decrypted, "object")
        )
    } else {
        text + "; none opened, which needs --sealing-key"
    }
}

fn text(facts: [(&str, String); 5], evidence: &Evidence) -> String {
    let Evidence { census, objects_read, bytes_read, objects_gone, findings, .. } = evidence;
    let rows = format!(
        "{}, {}, of which {} only in the metadata; {}",
        count(census.objects, "object"),
        size(census.object_bytes),
        census.inline_objects,
        count(census.extents, "extent")
    );
    let checked = if evidence.are_references_verified {
        "every counter, and every reference between rows"
    } else {
        "the counters of objects and extents"
    };
    let mut read = format!("{}, {}, with valid checksums", count(*objects_read, "object"), size(*bytes_read));
    if *objects_gone > 0 {
        read += &format!("; {objects_gone} others were deleted since, and their shards are gone");
    }
    let found =
        findings.iter().take(FINDINGS_SHOWN_MAX).map(|finding| ("wrong", printable(finding).into_owned()));
    let lines = facts
        .into_iter()
        .chain([("rows", rows), ("checked", checked.to_owned()), ("read", read)])
        .chain(found);
    let verdict = match findings.len() {
        0 => "the drill has passed".to_owned(),
        findings if evidence.key_findings == findings => format!(
            "the drill has FAILED, with {} about keys: see `clusterctl s3 sealing-key status`",
            count(findings as u64, "finding")
        ),
        findings => format!(
            "the drill has FAILED, with {}: see `clusterctl health`, then make a full backup",
            count(findings as u64, "finding")
        ),
    };
    lines.map(|(key, value)| format!("{key:<10}{value}\n")).collect::<String>() + &verdict
}
