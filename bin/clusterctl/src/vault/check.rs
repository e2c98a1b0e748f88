//! `vault verify` and `vault drill`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use ::vault::{Check, CheckState, VaultState};
use anyhow::{Context, ensure};
use proto::wire::{self, Collection, SitePhase};
use proto::{Timestamp, printable};
use serde::{Deserialize, Serialize};

use super::Bandwidth;
use crate::shared::arguments::parse_time;
use crate::shared::key_file::KeyFile;
use crate::shared::output::{count, size};
use crate::shared::progress;
use crate::shared::resume::ProgressFile;
use crate::shared::session::Session;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Read every byte.
    #[arg(long)]
    all: bool,
    /// Read about this many versions of each bucket.
    #[arg(long, value_name = "COUNT", default_value_t = 100, conflicts_with = "all", value_parser = clap::value_parser!(u64).range(1..))]
    sample: u64,
    /// Check the points that were the newest at this time, with its zone. Default: now.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    as_of: Option<Timestamp>,
    /// Keep the progress in this file, and continue from it if it exists. It is removed at the end.
    #[arg(long, value_name = "FILE")]
    resume: Option<PathBuf>,
    #[command(flatten)]
    bandwidth: Bandwidth,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Drill {
    /// The copy of the source's sealing key that is kept at this site.
    #[arg(long, value_name = "FILE")]
    pub(super) sealing_key: PathBuf,
    #[command(flatten)]
    pub(super) check: Arguments,
}

/// The progress in the file of `--resume`.
#[derive(Deserialize, Serialize)]
struct Saved {
    as_of_ms: u64,
    state: CheckState,
}

pub(super) async fn run(
    session: &Session,
    arguments: &Arguments,
    sealing_key: Option<&Path>,
) -> anyhow::Result<ExitCode> {
    let (sealing, cluster) =
        (sealing_key.map(KeyFile::read).transpose()?.map(|file| file.ring), session.connect().await?);
    let (sample, asked_ms) =
        ((!arguments.all).then_some(arguments.sample), arguments.as_of.map(|it| it.as_millis().max(1)));
    let (tenant, is_drill) = (session.tenant.as_ref().map(ToString::to_string), sealing.is_some());
    let mut vault = super::read_vault(&cluster, asked_ms.unwrap_or(u64::MAX)).await?;
    let subject = (cluster.id().map(|id| id.to_string()), &tenant, sample, asked_ms, is_drill);
    let as_of_ms = vault.points.values().map(|point| point.completed_ms).max().unwrap_or(1);
    let file = ProgressFile::new(arguments.resume.as_deref(), &subject);
    let saved = file.load_or(Saved { as_of_ms, state: CheckState::default() })?;
    if arguments.resume.is_some() {
        vault = super::read_vault(&cluster, saved.as_of_ms).await?;
    }
    let is_meant = |name: &Collection| tenant.as_ref().is_none_or(|tenant| *tenant == name.tenant);
    vault.heads.retain(|name, head| {
        // A bucket may have got its first point while the check was interrupted.
        let is_new = head.since_ms > saved.as_of_ms && head.recovery_point().is_some();
        is_meant(name)
            && !vault.points.contains_key(name)
            && asked_ms.map_or(!is_new, |asked_ms| head.since_ms <= asked_ms)
            && !head.is_gone()
    });
    vault.points.retain(|name, point| is_meant(name) && !point.is_empty());
    ensure!(
        vault.points.keys().any(Collection::is_bucket),
        "no bucket has such a recovery point: `clusterctl vault status --all` lists the copies"
    );

    let check = Arc::new(Check { vault: cluster.clone(), sample, sealing, link: arguments.bandwidth.link() });
    let as_of_ms = saved.as_of_ms;
    let state = check_all(&check, &vault, saved, &file).await?;
    let has_passed = state.faults == 0 && vault.heads.is_empty();
    if has_passed && is_drill && tenant.is_none() && vault.row.phase() == SitePhase::Following {
        let sealing_keys = check.sealing.iter().flat_map(|ring| ring.keys()).map(|key| key.id.0).collect();
        let note = vault.has_guards().then_some(wire::NoteVaultDrill { sealing_keys, as_of_ms });
        cluster
            .ask(note.unwrap_or_default())
            .await
            .context("the drill has passed, but cannot be recorded")?;
    }
    report(session, &vault, &state, is_drill);
    file.remove()?;
    Ok(if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn check_all(
    check: &Arc<Check<os::Host>>,
    vault: &VaultState,
    Saved { as_of_ms, mut state }: Saved,
    file: &ProgressFile<'_>,
) -> anyhow::Result<CheckState> {
    let (summaries, reads_all) = (vault.points.values().map(wire::Point::summary), check.sample.is_none());
    let bar = if reads_all {
        progress::bar("reading", summaries.map(|it| it.bytes).fold(0, u64::saturating_add))
    } else {
        progress::counter("versions", summaries.map(|it| it.versions).sum())
    };
    let mut show = |state: &CheckState| {
        bar.set_position(if reads_all { state.bytes } else { state.versions });
        file.save(|| Saved { as_of_ms, state: state.clone() });
    };
    for (name, point) in &vault.points {
        while let Err(error) = check.point(name, point, &mut state, &mut show).await {
            super::wait_out(error).await?;
        }
    }
    bar.finish_and_clear();
    Ok(state)
}

/// `vault` has the points that were checked, and the heads that have no point.
fn report(session: &Session, vault: &VaultState, state: &CheckState, is_drill: bool) {
    let buckets = vault.points.keys().filter(|name| name.is_bucket()).count() as u64;
    let oldest_ms = vault
        .points
        .values()
        .map(|point| if point.time_ms == 0 { point.completed_ms } else { point.time_ms })
        .min()
        .unwrap_or(0);
    let missing: Vec<_> = vault.heads.keys().map(ToString::to_string).collect();
    let gaps: u64 = vault.points.values().map(|point| point.missing).sum();
    let value = CheckJson {
        buckets,
        oldest_point_ms: oldest_ms,
        versions: state.versions,
        bytes: state.bytes,
        versions_read: state.versions_read,
        bytes_read: state.bytes_read,
        decrypted: state.decrypted,
        access_keys: state.access_keys,
        with_customer_keys: state.with_customer_keys,
        faults: state.faults,
        findings: state.findings.clone(),
        without_point: missing.clone(),
        tenant_keys: state.tenant_keys,
        erased: state.erased,
        missing: gaps,
    };
    session.format.print(&value, || {
        let mut lines = vec![
            format!(
                "points   of {}, the oldest of {}",
                count(buckets, "bucket"),
                Timestamp::from_millis(oldest_ms)
            ),
            format!("rows     {}, {}", count(state.versions, "version"), size(state.bytes)),
            format!("read     {}, {}", count(state.versions_read, "version"), size(state.bytes_read)),
        ];
        if is_drill {
            let (keys, decrypted) =
                (count(state.access_keys, "access key"), count(state.decrypted, "version"));
            lines.push(format!(
                "keys     {} and {keys} opened, {decrypted} decrypted; {} with keys of their owners (SSE-C)", count(state.tenant_keys, "tenant key"),
                state.with_customer_keys
            ));
        }
        lines.extend((gaps > 0).then(|| format!("missing  {}, which the source could not read", count(gaps, "version"))));
        lines.extend((state.erased > 0).then(|| format!("erased   {} cannot be decrypted, since the source has erased the tenant key", count(state.erased, "version"))));
        lines.extend(missing.iter().map(|name| format!("fault    {name}: there is no recovery point")));
        lines.extend(state.findings.iter().map(|finding| format!("fault    {}", printable(finding))));
        lines.push(match state.faults + missing.len() as u64 {
            0 => "passed: all digests agree, and all bytes that were read are right".to_owned(),
            faults if state.unopened > 0 => format!(
                "failed with {}: is this the sealing key of the source's gateways, from after its last rotation?",
                count(faults, "fault")
            ),
            faults => format!(
                "failed with {}; for the state of the disks and of the copy: clusterctl health",
                count(faults, "fault")
            ),
        });
        lines.join("\n")
    });
}

/// The reply of `vault verify` and `vault drill`.
#[derive(Serialize)]
struct CheckJson {
    buckets: u64,
    oldest_point_ms: u64,
    versions: u64,
    bytes: u64,
    versions_read: u64,
    bytes_read: u64,
    decrypted: u64,
    access_keys: u64,
    with_customer_keys: u64,
    faults: u64,
    findings: Vec<String>,
    without_point: Vec<String>,
    tenant_keys: u64,
    erased: u64,
    missing: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The file has frozen bytes, and continues only the check that has written it.
    #[test]
    fn progress_is_kept_for_one_check() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("progress");
        let open = |subject: &str, as_of_ms| {
            ProgressFile::new(Some(&file), &subject).load_or(Saved { as_of_ms, state: CheckState::default() })
        };
        assert_eq!([5, 6].map(|as_of_ms| open("a", as_of_ms).unwrap().as_of_ms), [5, 5]);
        assert!(open("b", 5).is_err());
        let golden = concat!(
            r#"{"format":1,"subject":"a","as_of_ms":5,"state":{"versions":0,"bytes":0,"versions_read":0,"bytes_read":0,"#,
            r#""decrypted":0,"access_keys":0,"tenant_keys":0,"erased":0,"with_customer_keys":0,"faults":0,"unopened":0,"#,
            r#""findings":[],"finished":null,"partial":null}}"#
        );
        assert_eq!(std::fs::read_to_string(&file).unwrap(), golden);
    }
}
