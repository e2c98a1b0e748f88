//! `clusterctl s3 sealing-key rotate`. The file and the cluster hold all progress, so the same command continues after any step.

use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use client::Cluster;
use os::Host;
use os::rng::OsRng;
use proto::wire::change_request::Change;
use s3::rotation::{self, Resealed};
use s3::{KeyId, KeyRing};
use serde_json::json;

use super::RETIRED_KEPT_DAYS;
use super::file::KeyFile;
use super::sealed::Sealed;
use crate::output::{count, note};
use crate::protect::approval::Request;
use crate::question::ask;
use crate::{Session, progress};

const POLL: Duration = Duration::from_millis(250);

/// The flags that a rotation and an erasure share.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(super) struct Pace {
    /// Wait this long for the gateways to get each change of the sealing key file.
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    wait: u64,
    /// Do not ask.
    #[arg(long, short)]
    pub(super) yes: bool,
}

#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct Arguments {
    /// After a restore or a take-over of older metadata: accept values under retired keys, and seal them with the newest key.
    #[arg(long)]
    pub(super) after_restore: bool,
    /// With --after-restore: also accept tenant keys that were erased later. That undoes their erasure.
    #[arg(long, requires = "after_restore")]
    pub(super) revive_erased: bool,
    /// Give up the rotation to this key, whose file is lost, and go on from the key of your file.
    #[arg(long, value_name = "KEY", conflicts_with = "after_restore")]
    pub(super) abandon: Option<KeyId>,
    /// Go on although the file does not open some tenant keys or access keys. They stay unusable.
    #[arg(long)]
    pub(super) skip_unreadable: bool,
    #[command(flatten)]
    pub(super) pace: Pace,
}

pub(super) async fn run(session: &Session, arguments: Arguments) -> anyhow::Result<()> {
    let mut file = KeyFile::configured(session)?;
    let (key, done) = rotate(session, &session.connect().await?, &mut file, arguments).await?;
    let value = json!({
        "done": true, "current": key.to_string(), "tenant_keys": done.tenant_keys, "access_keys": done.access_keys,
        "unreadable": done.unopened,
    });
    session.format.print(&value, || {
        format!(
            "the rotation to sealing key {key} is complete, and no running gateway accepts an earlier key\n\
             next: copy {} to the stopped gateways, the other operators and the safes of both sites, repeat the vault's drill, and back up the metadata\n\
             older backups and recovery points need the retired keys; after {RETIRED_KEPT_DAYS} days: clusterctl s3 sealing-key rm",
            file.path.display()
        )
    });
    Ok(())
}

/// Begins or continues a rotation, and returns its key. If a second operator is needed, it prints the request, and fails with
/// [`Pending`](crate::protect::approval::Pending).
pub(super) async fn rotate(
    session: &Session,
    cluster: &Cluster<Host>,
    file: &mut KeyFile,
    arguments: Arguments,
) -> anyhow::Result<(KeyId, Resealed)> {
    let (wait, sealed) = (arguments.pace.wait, Sealed::read(cluster).await?);
    let opener = |ring: &KeyRing| if arguments.after_restore { ring.with_retired() } else { ring.clone() };
    check_file(file, &sealed, arguments)?;
    check_opened(&sealed.unopened(&opener(&file.ring)), arguments)?;
    begin(session, file, &sealed, arguments)?;
    let key = file.ring.newest().context("the file was never rotated: leave out --after-restore")?;
    note(&format!("1/4 {} has the new key {key}: back the file up now", file.path.display()));
    wait_for_gateways(cluster, file, wait).await?;

    if let Some(lost) = arguments.abandon {
        cluster.admin().set_sealing_key(key.0, lost.0).await?;
    }
    let bar = progress::counter("sealing", sealed.values_behind(key));
    let done = rotation::reseal(cluster, &opener(&file.ring), |done| {
        bar.set_position(done.tenant_keys + done.access_keys)
    })
    .await;
    bar.finish_and_clear();
    let done = done.context("the rotation has stopped; the same command continues it")?;
    check_opened(&done.unopened, arguments)?;
    note(&format!(
        "2/4 the cluster uses the new key; {} and {} were sealed again",
        count(done.tenant_keys, "tenant key"),
        count(done.access_keys, "access key")
    ));

    drop_older_wraps(session, cluster, &file.ring).await?;
    note("3/4 the metadata has dropped the older wraps");
    file.note_erasures(&sealed.tenants);
    file.retire_others(key, cluster.now());
    file.store()?;
    note(&format!("4/4 {} marks the earlier keys as retired", file.path.display()));
    wait_for_gateways(cluster, file, wait).await?;
    Ok((key, done))
}

/// Asks the operator, and adds a key to the file unless it has the new key already.
fn begin(session: &Session, file: &mut KeyFile, sealed: &Sealed, arguments: Arguments) -> anyhow::Result<()> {
    let confirm = |question: &str| ask(session, arguments.pace.yes, question, "add --yes");
    if arguments.after_restore {
        note(
            "a thief of a retired key can forge the values that it has sealed: first check `clusterctl s3 key ls`",
        );
        return confirm("accept the values under retired keys?");
    }
    if let Some(lost) = arguments.abandon {
        confirm(&format!("give up key {lost}?"))?;
        // A completed rotation has retired the key of the file, which cannot become current again.
        if file.ring.newest().is_some_and(|key| !sealed.sealing.retired.contains(&key.0)) {
            return Ok(());
        }
    } else if sealed.is_rotating(file) {
        note("continuing the rotation that has begun");
        return Ok(());
    } else {
        note(&format!(
            "a new key is added to {}, which you then copy to all gateways, twice; no object changes",
            file.path.display()
        ));
        if file.ring.newest().is_none() {
            note("gateways of 0.2 cannot read the new file: upgrade them first");
            note(
                "the present tenants and rights of all access keys get sealed: first check `clusterctl s3 key ls`",
            );
        }
        confirm("rotate the sealing key?")?;
    }
    file.ring.add(&OsRng::new())?;
    file.store()
}

/// A file that lacks a key must not replace the gateways' files, and metadata that is older than the file needs consent.
fn check_file(file: &KeyFile, sealed: &Sealed, arguments: Arguments) -> anyhow::Result<()> {
    let path = file.path.display();
    match arguments.abandon {
        Some(lost) => ensure!(
            lost.0 == sealed.sealing.current && !file.has(lost.0),
            "key {lost} is not the cluster's key, or {path} has it: leave out --abandon"
        ),
        None => sealed.check_is_known(file)?,
    }
    ensure!(
        arguments.after_restore || !sealed.is_older_than(file),
        "the cluster uses a key that {path} has retired; if you have restored its metadata: clusterctl s3 sealing-key rotate --after-restore"
    );
    let revived = sealed.tenants.iter().find(|row| row.keys.iter().any(|key| file.has_erased(key.id)));
    if let Some(tenant) =
        revived.filter(|_| arguments.after_restore && !arguments.revive_erased).map(|row| &row.tenant)
    {
        bail!(
            "the restore has brought back an erased key: first repeat `clusterctl tenant erase {tenant}`, or add --revive-erased"
        );
    }
    for gateway in sealed.running_gateways() {
        if let Some(id) = gateway.retired_legacy_keys.iter().find(|id| !file.has(**id)) {
            bail!(
                "gateway {} has the retired key {}, which {path} lacks, and objects of 0.2 may need it: use the gateway's file; or, \
                 if you have removed the key, first give the gateway your file",
                gateway.name,
                KeyId(*id)
            );
        }
        let is_foreign = |id: &&u64| !file.has(**id) && !sealed.sealing.retired.contains(id);
        if let Some(id) = gateway.keys.iter().find(is_foreign) {
            bail!(
                "gateway {} has key {}, which {path} lacks: another operator may have begun a rotation, so use that file",
                gateway.name,
                KeyId(*id)
            );
        }
    }
    Ok(())
}

fn check_opened(unopened: &[String], arguments: Arguments) -> anyhow::Result<()> {
    unopened.iter().for_each(|reason| note(reason));
    ensure!(
        unopened.is_empty() || arguments.skip_unreadable,
        "the file does not open {}: find the right file, or give them up with `clusterctl s3 sealing-key rotate --skip-unreadable`",
        count(unopened.len() as u64, "key")
    );
    Ok(())
}

async fn wait_for_gateways(cluster: &Cluster<Host>, file: &KeyFile, wait_s: u64) -> anyhow::Result<()> {
    let (began, spinner, mut told) =
        (Instant::now(), progress::spinner("waiting for the gateways"), Vec::new());
    loop {
        let lagging = rotation::lagging(cluster, &file.ring).await?;
        if lagging.is_empty() {
            spinner.finish_and_clear();
            return Ok(());
        }
        let task = format!("copy {} to these gateways: {}", file.path.display(), lagging.join(", "));
        ensure!(
            began.elapsed().as_secs() < wait_s,
            "the rotation waits: {task}; `clusterctl s3 sealing-key status` then shows the next step"
        );
        if lagging != told {
            spinner.suspend(|| note(&format!("    waiting: {task}")));
            told = lagging;
        }
        tokio::time::sleep(POLL).await;
    }
}

async fn drop_older_wraps(session: &Session, cluster: &Cluster<Host>, ring: &KeyRing) -> anyhow::Result<()> {
    if !Sealed::read(cluster).await?.needs_retirement() {
        return Ok(());
    }
    let change = Change::RetireSealingKeys(rotation::retirement(cluster, ring).await?);
    let request = Request::sign_once(session, &cluster.admin(), change).await?;
    request.outcome().inspect_err(|_| {
        session.format.print(&json!({ "done": false, "request": request.to_json() }), || {
            format!(
                "the earlier keys stay valid until another operator, with the new file, types: clusterctl approve {}\nthen `clusterctl s3 sealing-key status` shows whether a step is left",
                request.number()
            )
        });
    })
}
