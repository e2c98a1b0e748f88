//! `clusterctl s3 sealing-key rotate`. The file and the cluster hold all progress, so the same command continues after any step.

use std::time::Duration;

use client::Cluster;
use indicatif::ProgressBar;
use keys::rotation::{Operator, Progress, RETIRED_KEPT_DAYS, Resealed, Rotation, Start};
use keys::{KeyId, SealingKeyRing};
use os::Host;
use os::rng::OsRng;
use proto::Timestamp;
use proto::wire::change_request::Change;
use proto::wire::{RetireSealingKeys, TenantKeys};
use serde::Serialize;

use crate::shared::approval::{Request, RequestJson};
use crate::shared::key_file::KeyFile;
use crate::shared::output::{count, note};
use crate::shared::progress;
use crate::shared::question::ask;
use crate::shared::session::Session;

/// The flags that a rotation and an erasure share.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct Pace {
    /// Wait this long for the gateways to get each change of the sealing key file.
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    wait: u64,
    /// Do not ask.
    #[arg(long, short)]
    pub(crate) yes: bool,
}

#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct Arguments {
    /// After a restore or a take-over of older metadata: accept values under retired keys, and seal them with the newest key.
    #[arg(long)]
    pub(crate) after_restore: bool,
    /// With --after-restore: also accept tenant keys that were erased later. That undoes their erasure.
    #[arg(long, requires = "after_restore")]
    pub(crate) revive_erased: bool,
    /// Give up the rotation to this key, whose file is lost, and go on from the key of your file.
    #[arg(long, value_name = "KEY", conflicts_with = "after_restore")]
    pub(crate) abandon: Option<KeyId>,
    /// Go on although the file does not open some tenant keys or access keys. They stay unusable.
    #[arg(long)]
    pub(crate) skip_unreadable: bool,
    #[command(flatten)]
    pub(crate) pace: Pace,
}

pub(crate) async fn run(session: &Session, arguments: Arguments) -> anyhow::Result<()> {
    let mut file = KeyFile::configured(session)?;
    let (key, done) = rotate(session, &session.connect().await?, &mut file, arguments).await?;
    let value = RotatedJson {
        done: true,
        current: key.to_string(),
        tenant_keys: done.tenant_keys,
        access_keys: done.access_keys,
        unreadable: done.unopened.clone(),
    };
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

/// The reply at the end of a rotation.
#[derive(Serialize)]
struct RotatedJson {
    done: bool,
    current: String,
    tenant_keys: u64,
    access_keys: u64,
    unreadable: Vec<String>,
}

/// Begins or continues a rotation, and returns its key. If a second operator is needed, it prints the request, and fails with
/// [`Pending`](crate::shared::approval::Pending).
pub(crate) async fn rotate(
    session: &Session,
    cluster: &Cluster<Host>,
    file: &mut KeyFile,
    arguments: Arguments,
) -> anyhow::Result<(KeyId, Resealed)> {
    let rotation = Rotation {
        is_after_restore: arguments.after_restore,
        revives_erased: arguments.revive_erased,
        abandoned: arguments.abandon,
        skips_unreadable: arguments.skip_unreadable,
        wait: Duration::from_secs(arguments.pace.wait),
    };
    let mut terminal =
        Terminal { session, cluster, file, yes: arguments.pace.yes, bar: ProgressBar::hidden() };
    let result = rotation.run(cluster, &mut terminal).await;
    terminal.bar.finish_and_clear();
    result
}

/// The operator who has typed the command.
struct Terminal<'a> {
    session: &'a Session,
    cluster: &'a Cluster<Host>,
    file: &'a mut KeyFile,
    yes: bool,
    /// The spinner or the counter of the present step.
    bar: ProgressBar,
}

impl Terminal<'_> {
    fn replace_bar(&mut self, bar: ProgressBar) {
        std::mem::replace(&mut self.bar, bar).finish_and_clear();
    }

    fn end_step(&mut self, text: &str) {
        self.replace_bar(ProgressBar::hidden());
        note(text);
    }

    fn wait_after(&mut self, text: &str) {
        self.end_step(text);
        self.replace_bar(progress::spinner("waiting for the gateways"));
    }
}

impl Operator for Terminal<'_> {
    type Error = anyhow::Error;

    fn file_name(&self) -> String {
        self.file.name()
    }

    fn ring(&self) -> &SealingKeyRing {
        &self.file.ring
    }

    fn has_erased(&self, tenant_key: u64) -> bool {
        self.file.has_erased(tenant_key)
    }

    fn confirm(&mut self, start: Start) -> anyhow::Result<()> {
        let question = match start {
            Start::Continue => {
                note("continuing the rotation that has begun");
                return Ok(());
            }
            Start::Abandon(lost) => format!("give up key {lost}?"),
            Start::AfterRestore => {
                note(
                    "a thief of a retired key can forge the values that it has sealed: first check `clusterctl s3 key ls`",
                );
                "accept the values under retired keys?".to_owned()
            }
            Start::New => {
                let file = self.file.name();
                note(&format!(
                    "a new key is added to {file}, which you then copy to all gateways, twice; no object changes"
                ));
                if self.file.ring.newest().is_none() {
                    note("gateways of 0.2 cannot read the new file: upgrade them first");
                    note(
                        "the present tenants and rights of all access keys get sealed: first check `clusterctl s3 key ls`",
                    );
                }
                "rotate the sealing key?".to_owned()
            }
        };
        ask(self.session, self.yes, &question, "add --yes")
    }

    fn add_key(&mut self) -> anyhow::Result<()> {
        self.file.ring.add(&OsRng::new())?;
        self.file.store()
    }

    fn retire_others(&mut self, kept: KeyId, tenants: &[TenantKeys], now: Timestamp) -> anyhow::Result<()> {
        self.file.note_erasures(tenants);
        self.file.retire_others(kept, now);
        self.file.store()
    }

    async fn sign(&mut self, change: RetireSealingKeys) -> anyhow::Result<()> {
        let change = Change::RetireSealingKeys(change);
        let request = Request::sign_once(self.session, &self.cluster.admin(), change).await?;
        request.outcome().inspect_err(|_| {
            self.session.format.print(&WaitingJson { done: false, request: request.to_json() }, || {
                format!(
                    "the earlier keys stay valid until another operator, with the new file, types: clusterctl approve {}\nthen `clusterctl s3 sealing-key status` shows whether a step is left",
                    request.number()
                )
            });
        })
    }

    fn report(&mut self, event: Progress<'_>) {
        let file = self.file.name();
        match event {
            Progress::Unopened(reason) => self.end_step(reason),
            Progress::HasKey(key) => {
                self.wait_after(&format!("1/4 {file} has the new key {key}: back the file up now"))
            }
            Progress::Lagging(gateways) => {
                self.wait_after(&format!(
                    "    waiting: copy {file} to these gateways: {}",
                    gateways.join(", ")
                ));
            }
            Progress::Sealing { done, total } => {
                if self.bar.length().is_none() {
                    self.replace_bar(progress::counter("sealing", total));
                }
                self.bar.set_position(done);
            }
            Progress::Resealed(done) => self.end_step(&format!(
                "2/4 the cluster uses the new key; {} and {} were sealed again",
                count(done.tenant_keys, "tenant key"),
                count(done.access_keys, "access key")
            )),
            Progress::WrapsDropped => self.end_step("3/4 the metadata has dropped the older wraps"),
            Progress::Retired => self.wait_after(&format!("4/4 {file} marks the earlier keys as retired")),
        }
    }
}

/// The reply of a rotation that waits for a second operator.
#[derive(Serialize)]
struct WaitingJson {
    done: bool,
    request: RequestJson,
}
