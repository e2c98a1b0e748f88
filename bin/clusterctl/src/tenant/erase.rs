//! `clusterctl tenant erase`. Its first run requests the removal of the tenant's keys. After the approval, the same command rotates
//! the sealing key. From then on, it reports the sealing keys that still have to be destroyed.

use anyhow::{Context, bail, ensure};
use client::Cluster;
use keys::KeyId;
use keys::rotation::{ErasureStage, RETIRED_KEPT_DAYS, RETIRED_KEPT_MS, wrapping_keys};
use os::Host;
use proto::wire::change_request::Change;
use proto::wire::{self, Sealing, TenantKey, TenantKeys};
use proto::{ErrorCode, Failure, TenantName};
use s3::TENANT_KEY_TTL;
use serde::Serialize;

use crate::s3::copies::Copies;
use crate::s3::encryption::{Census, CensusJson};
use crate::s3::rotate::{self, Pace};
use crate::shared::approval::{self, Request, RequestJson};
use crate::shared::key_file::KeyFile;
use crate::shared::output::{labelled, note, quantity_text, time};
use crate::shared::question::confirm_plan;
use crate::shared::session::Session;
use crate::shared::tenant_keys::{erase_command, is_of_former, names};
use crate::shared::{progress, tenant_keys};

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Name of the tenant, which may be removed already.
    #[arg(value_name = "TENANT")]
    name: TenantName,
    /// Erase only the keys of the removed tenants of this name, and leave the present tenant as it is.
    #[arg(long, conflicts_with = "undo")]
    removed: bool,
    /// Only show the plan, or the state of an erasure that has begun.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    pace: Pace,
    /// Put the erased keys back from a copy. That takes two operators, too.
    #[arg(long, conflicts_with_all = ["dry_run", "wait"])]
    undo: bool,
    /// With --undo: leave the keys erased, and only let the tenant get a new key.
    #[arg(long, requires = "undo", conflicts_with_all = ["backup", "vault", "tenant_keys"])]
    without_keys: bool,
    #[command(flatten)]
    copies: Copies,
}

pub(crate) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<()> {
    ensure!(arguments.undo || arguments.copies.is_empty(), "{} needs --undo", Copies::FLAGS);
    let cluster = session.connect().await?;
    if arguments.undo {
        return undo(session, &cluster, arguments).await;
    }
    let plan = Plan::read(&cluster, &arguments.name, |key| key.is_former || !arguments.removed).await?;
    if plan.row.keys.is_empty() {
        go_on(session, &cluster, plan, arguments).await
    } else {
        request(session, &cluster, &plan, arguments).await
    }
}

fn owner(row: &TenantKeys) -> String {
    format!("{}tenant {}", if is_of_former(row) { "the removed " } else { "" }, row.tenant)
}

/// The keys and the versions of a tenant.
pub(crate) struct Plan {
    row: TenantKeys,
    sealing: Sealing,
    census: Census,
}

impl Plan {
    /// The plan for the keys that `is_meant` selects.
    pub(crate) async fn read(
        cluster: &Cluster<Host>,
        name: &TenantName,
        is_meant: impl Fn(&TenantKey) -> bool,
    ) -> anyhow::Result<Self> {
        let reply = cluster.tenant_keys(name).await?;
        let sealing = reply.sealing.unwrap_or_default();
        let mut row = reply.keys.unwrap_or_default();
        let others = Vec::from_iter(
            row.keys
                .extract_if(.., |key| !is_meant(key))
                .chain(row.erased.extract_if(.., |key| !is_meant(key))),
        );
        ensure!(
            others.is_empty() || !row.keys.is_empty() || !row.erased.is_empty(),
            "tenant {name} has no such key of an earlier tenant: leave out --removed to see its own keys"
        );
        if row.keys.is_empty() && row.erased.is_empty() {
            let exists = cluster.admin().tenants().await?.iter().any(|tenant| tenant.name == name.as_str());
            ensure!(exists, Failure::new(ErrorCode::NoSuchTenant, format!("there is no tenant {name}")));
            bail!(
                "tenant {name} has no key, so nothing can be erased; to delete its objects: clusterctl tenant rm {name} --with-objects"
            );
        }
        let spinner = progress::spinner("counting");
        let mut counted = cluster.admin().count_encrypted(name).await?;
        counted.by_tenant_key.retain(|id, _| others.iter().all(|key| key.id != *id));
        let census = Census::new(&row, &counted);
        spinner.finish_and_clear();
        Ok(Self { row, sealing, census })
    }

    fn sealing_keys(&self) -> Vec<String> {
        names(wrapping_keys(&self.row))
    }

    fn stage(&self, file: &KeyFile) -> ErasureStage {
        ErasureStage::of(&self.row, &self.sealing, &file.ring)
    }

    /// The plan that both operators read before they sign.
    pub(crate) fn text(&self) -> String {
        let (name, keys) = (&self.row.tenant, names(self.row.keys.iter().map(|key| key.id)).join(", "));
        let seconds = TENANT_KEY_TTL.as_secs();
        let erased = match self.row.former_ids().len() {
            0 => format!("the keys of tenant {name} ({keys}), and its members of the portal"),
            former if former == self.row.keys.len() => {
                format!("the keys of the removed tenant {name} ({keys}); the present one needs none of them")
            }
            _ => format!(
                "the keys of the present tenant {name} and of a removed one ({keys}), and its members of the portal; --removed spares the present one"
            ),
        };
        [
            labelled("erases", &erased),
            labelled("", &format!("the content of {}, including deleted versions and open uploads", quantity_text(self.census.under_keys))),
            self.exceptions(),
            labelled("at once", &format!("the approval removes the keys; within {seconds} s, gateways begin no more reads with them")),
            labelled("then", "this command, typed again, rotates the sealing key"),
            labelled("final", &format!("when you have destroyed all copies of these sealing keys: {}", self.sealing_keys().join(", "))),
            labelled("", &format!("backups and recovery points of other tenants need them for {RETIRED_KEPT_DAYS} days after the rotation")),
            labelled("undo", &format!("until then, from an earlier backup or the vault: clusterctl tenant erase {name} --undo")),
        ]
        .join("\n")
    }

    fn exceptions(&self) -> String {
        let Census { plain, legacy, legacy_customer, .. } = self.census;
        let mut lines = vec![labelled(
            "keeps",
            "names, sizes, checksums, user metadata, tags, access keys and the audit log",
        )];
        for (quantity, class) in [
            (plain, "without encryption"),
            (legacy, "under the legacy sealing key"),
            (legacy_customer, "under SSE-C keys alone"),
        ] {
            lines.extend(
                (quantity.versions > 0)
                    .then(|| labelled("", &format!("READABLE: {}, {class}", quantity_text(quantity)))),
            );
        }
        lines.push(labelled("", "earlier versions in backups and the vault that these keys did not encrypt"));
        lines.join("\n")
    }

    fn to_json(&self, stage: &str) -> ErasureJson {
        let [keys, erased] =
            [&self.row.keys, &self.row.erased].map(|keys| names(keys.iter().map(|key| key.id)));
        ErasureJson {
            tenant: self.row.tenant.clone(),
            stage: stage.to_owned(),
            keys,
            erased_keys: erased,
            versions: self.census.to_json(),
            sealing_keys: self.sealing_keys(),
            request: None,
            earlier: None,
            erased_ms: None,
        }
    }
}

/// The reply of `tenant erase`.
#[derive(Serialize)]
struct ErasureJson {
    tenant: String,
    stage: String,
    keys: Vec<String>,
    erased_keys: Vec<String>,
    versions: CensusJson,
    sealing_keys: Vec<String>,
    /// Only the stage `requested` has this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    request: Option<RequestJson>,
    /// Only the plan for a tenant that has erased keys already has this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    earlier: Option<Box<ErasureJson>>,
    /// Absent until the keys are removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    erased_ms: Option<u64>,
}

async fn request(
    session: &Session,
    cluster: &Cluster<Host>,
    plan: &Plan,
    arguments: &Arguments,
) -> anyhow::Result<()> {
    let (admin, keys) = (cluster.admin(), plan.row.keys.iter().map(|key| key.id).collect());
    let change = Change::EraseTenant(wire::EraseTenant { tenant: arguments.name.to_string(), keys });
    if let Err(error) = admin.check_change(change.clone()).await
        && error.code() != Some(ErrorCode::ApprovalNeeded)
    {
        return Err(error).context(format!("tenant {} cannot be erased now", arguments.name));
    }
    if arguments.dry_run {
        return show_plan(session, cluster, plan).await;
    }
    confirm_plan(session, arguments.pace.yes, &plan.text(), "erase the keys?")?;
    let (request, mut value) =
        (Request::sign_once(session, &admin, change).await?, plan.to_json("requested"));
    value.request = Some(request.to_json());
    session.format.print(&value, || request.to_text());
    request.outcome()
}

/// A tenant may have got a new key after an erasure. The plan then begins with the state of that erasure.
async fn show_plan(session: &Session, cluster: &Cluster<Host>, plan: &Plan) -> anyhow::Result<()> {
    let mut value = plan.to_json("planned");
    let mut text = plan.text();
    if !plan.row.erased.is_empty() {
        let row = TenantKeys { keys: Vec::new(), ..plan.row.clone() };
        let earlier = Plan { row, sealing: plan.sealing.clone(), census: plan.census.clone() };
        let state = match key_file(session, cluster).await {
            Ok(file) => state(&earlier, &file, "clusterctl s3 sealing-key rotate"),
            Err(error) => {
                let text = format!("other keys were erased, but their state is not known: {error:#}");
                State { value: earlier.to_json("keys_removed"), text: labelled("earlier", &text) }
            }
        };
        value.earlier = Some(Box::new(state.value));
        text = format!("{}\n\nThe tenant has further keys. This is the plan for them:\n{text}", state.text);
    }
    session.format.print(&value, || text);
    Ok(())
}

/// Rotates the sealing key if that is still needed, and reports the state of the erasure.
async fn go_on(
    session: &Session,
    cluster: &Cluster<Host>,
    mut plan: Plan,
    arguments: &Arguments,
) -> anyhow::Result<()> {
    let mut file = key_file(session, cluster).await?;
    let whose = owner(&plan.row);
    // The key of a rotation that was under way may have wrapped the erased key, too. A second rotation then follows.
    for _ in 0..2 {
        if plan.stage(&file) == ErasureStage::NeedsRotation && !arguments.dry_run {
            note(&format!(
                "the keys of {whose} are removed; the sealing key that has wrapped them has to be replaced"
            ));
            let rotation = rotate::Arguments { pace: arguments.pace, ..Default::default() };
            plan.sealing.current = rotate::rotate(session, cluster, &mut file, rotation).await?.0.0;
        }
    }
    let State { value, text } = state(&plan, &file, &erase_command(&plan.row));
    session.format.print(&value, || text);
    Ok(())
}

/// The configured sealing key file, if it belongs to this cluster.
async fn key_file(session: &Session, cluster: &Cluster<Host>) -> anyhow::Result<KeyFile> {
    let file = KeyFile::configured(session)?;
    keys::rotation::SealedValues::read(cluster).await?.check_is_known(&file.ring, &file.name())?;
    Ok(file)
}

/// The report on an erasure that has begun.
struct State {
    value: ErasureJson,
    text: String,
}

/// `rotation` is the command that rotates the sealing key.
fn state(plan: &Plan, file: &KeyFile, rotation: &str) -> State {
    let whose = owner(&plan.row);
    let erased_ms = plan.row.erased.iter().map(|key| key.erased_ms).max().unwrap_or(0);
    let mut lines = vec![
        labelled(
            "erased",
            &format!(
                "the keys of {whose} at {}; they encrypt {}",
                time(erased_ms),
                quantity_text(plan.census.without_key)
            ),
        ),
        plan.exceptions(),
    ];
    let stage = match plan.stage(file) {
        ErasureStage::NeedsRotation => {
            lines.push(labelled("not final", &format!("the sealing key has to be rotated: {rotation}")));
            "keys_removed"
        }
        ErasureStage::SealingKeysRemoved => {
            let keys = plan.sealing_keys().join(", ");
            let path = file.path.display();
            lines.push(labelled(
                "final",
                &format!("if no other copy of these sealing keys exists: {keys}; only {path} was checked"),
            ));
            "sealing_keys_removed"
        }
        ErasureStage::Rotated(left) => {
            lines.push(labelled(
                "not final",
                "retired sealing keys still open the tenant's keys in backups, the vault and exports",
            ));
            lines.push(labelled(
                "now",
                "copy the sealing key file to all gateways, operators and safes, and back up the metadata",
            ));
            for id in left {
                let from = file
                    .retired_ms(id)
                    .map(|ms| format!("from {}: ", time(ms + RETIRED_KEPT_MS)))
                    .unwrap_or_default();
                lines.push(labelled("later", &format!("{from}clusterctl s3 sealing-key rm {id}")));
            }
            "rotated"
        }
    };
    let mut value = plan.to_json(stage);
    value.erased_ms = Some(erased_ms);
    State { value, text: lines.join("\n") }
}

async fn undo(session: &Session, cluster: &Cluster<Host>, arguments: &Arguments) -> anyhow::Result<()> {
    let (name, mut keys) = (&arguments.name, Vec::new());
    let erased = cluster.tenant_keys(name).await?.keys.unwrap_or_default().erased;
    ensure!(!erased.is_empty(), "tenant {name} has no erased key");
    if !arguments.without_keys {
        ensure!(!arguments.copies.is_empty(), "name a copy from before the erasure with {}", Copies::FLAGS);
        let ring = KeyFile::configured(session)?.ring;
        let copy = arguments.copies.read(session, Some(name)).await?.pop().unwrap_or_default();
        for key in &erased {
            let rewrap = async {
                tenant_keys::rewrapped(cluster, &ring, name, copy.key(key.id).context("the copy lacks it")?)
                    .await
            };
            match rewrap.await {
                Ok(key) => keys.push(key),
                Err(error) => note(&format!(
                    "key {} stays erased since {}: {error:#}",
                    KeyId(key.id),
                    time(key.erased_ms)
                )),
            }
        }
        ensure!(
            !keys.is_empty(),
            "no key can be put back: that needs a copy from before the erasure, and its sealing key; --backup can name an earlier file"
        );
    }
    let change = Change::UndoErasure(wire::UndoErasure { tenant: name.to_string(), keys });
    approval::request(session, change, arguments.pace.yes).await.map(drop)
}
