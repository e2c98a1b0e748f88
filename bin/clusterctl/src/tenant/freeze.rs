//! `clusterctl tenant freeze` and `clusterctl tenant thaw`.

use client::Cluster;
use os::Host;
use proto::text::shell_word;
use proto::{ErrorCode, TenantName, wire};
use serde::Serialize;

use crate::shared::bucket_settings::rule_text;
use crate::shared::output::{count, note};
use crate::shared::question::warn;
use crate::shared::session::Session;

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub(crate) struct Tenants {
    /// Name of the tenant.
    #[arg(value_name = "TENANT")]
    name: Option<TenantName>,
    /// All tenants.
    #[arg(long)]
    all: bool,
}

/// Freezes without a question: every second counts, and a thaw undoes it.
pub(crate) async fn freeze(session: &Session, tenants: &Tenants) -> anyhow::Result<()> {
    let name = tenants.name.as_ref();
    session.admin().await?.freeze(name).await?;
    let value = FrozenJson { tenant: name.map(TenantName::as_str), all: tenants.all, frozen: true };
    session.format.print(&value, || {
        let effect = "reads go on, writes and deletes are refused, and nothing expires or is purged";
        match name {
            Some(name) => format!(
                "tenant {name} is frozen: {effect}\nto see what has changed: clusterctl tenant incident {name}\n\
                 to end the freeze: clusterctl tenant thaw {name}"
            ),
            None => format!("all tenants are frozen: {effect}\nto end the freeze: clusterctl tenant thaw --all"),
        }
    });
    Ok(())
}

/// The reply of `tenant freeze`.
#[derive(Serialize)]
struct FrozenJson<'a> {
    tenant: Option<&'a str>,
    all: bool,
    frozen: bool,
}

pub(crate) async fn thaw(session: &Session, tenants: &Tenants) -> anyhow::Result<()> {
    let cluster = session.connect().await?;
    let (admin, name) = (cluster.admin(), tenants.name.as_ref());
    let ledgers = match name {
        Some(name) => vec![admin.ledger(name).await?],
        None => admin.status().await?.protection.unwrap_or_default().ledgers,
    };
    let ledgers: Vec<wire::Ledger> = ledgers.into_iter().filter_map(|status| status.ledger).collect();
    let frozen: Vec<&str> =
        ledgers.iter().filter(|it| it.frozen.is_some()).map(|it| it.tenant.as_str()).collect();
    let is_affected = |task: &&wire::Task| task.is_active() && frozen.contains(&task.tenant.as_str());
    let tasks = admin.tasks().await?.tasks;
    if let Some(task) = tasks.iter().filter(is_affected).find(|task| task.restore.is_some()) {
        // Below level 4, the cluster does not refuse this itself.
        anyhow::bail!(task.refusal_of_thaw().message);
    }
    let mut warnings = Vec::new();
    for ledger in ledgers.iter().filter(|it| it.frozen.is_some()) {
        tasks.iter().filter_map(|task| own_restore(task, ledger)).for_each(|text| note(&text));
        warnings.extend(dangers(&cluster, ledger).await?);
    }
    if let Some((last, others)) = warnings.split_last() {
        others.iter().for_each(|warning| note(warning));
        warn(session, false, last)?;
    }
    admin.thaw(name).await?;
    session.format.print(&ThawedJson { thawed: &frozen }, || match (name, &frozen[..]) {
        (Some(name), []) => format!("tenant {name} is not frozen"),
        (None, []) => "no tenant is frozen".to_owned(),
        (_, [name]) => {
            format!("tenant {name} is thawed: its alarm has ended, and its grace periods begin anew")
        }
        (_, names) => {
            format!(
                "{} are thawed: their alarms have ended, and their grace periods begin anew",
                count(names.len() as u64, "tenant")
            )
        }
    });
    for wire::Ledger { tenant, .. } in ledgers.iter().filter(|it| it.frozen.is_none() && it.alarm.is_some()) {
        note(&format!(
            "the alarm of tenant {tenant} stays; to end it: clusterctl tenant incident {tenant} --close"
        ));
    }
    for ledger in &ledgers {
        for theft in &ledger.thefts {
            let close = theft.close_command(&ledger.tenant);
            note(&format!("the alarm for the reads of {} stays; to end it: {close}", theft.author()));
        }
    }
    Ok(())
}

/// The reply of `tenant thaw`: the tenants that were frozen.
#[derive(Serialize)]
struct ThawedJson<'a> {
    thawed: &'a [&'a str],
}

/// A restore from the portal during the freeze. The versions that it has deleted are purged a grace period after the thaw.
fn own_restore(task: &wire::Task, ledger: &wire::Ledger) -> Option<String> {
    let member = task.member.as_ref()?;
    let removed = task.restored.as_ref()?.counts.as_ref()?.removed_versions;
    (task.tenant == ledger.tenant && task.created_ms >= ledger.frozen.as_ref()?.since_ms).then(|| {
        format!(
            "{member} has restored the tenant, which deleted {}: clusterctl task show {}",
            count(removed, "version"),
            task.id
        )
    })
}

/// The ways in which an attack could go on after a thaw: the access keys of an open alarm, and the tenant's expiry rules.
///
/// The rules are named without an alarm, too. An intruder's rule raises none before it has deleted something.
async fn dangers(cluster: &Cluster<Host>, ledger: &wire::Ledger) -> anyhow::Result<Vec<String>> {
    let name: TenantName = ledger.tenant.parse()?;
    let keys = match cluster.admin().access_keys(Some(&name)).await {
        Err(error) if error.code() == Some(ErrorCode::NoSuchTenant) => return Ok(Vec::new()),
        keys => keys?,
    };
    let mut dangers = Vec::new();
    for key in keys.iter().filter(|key| key.suspended_ms == 0) {
        let is_its_alarm =
            |alarm: &&wire::MassDeletion| alarm.actor.iter().any(|actor| actor.access_key == key.id);
        if let Some(alarm) = ledger.alarms().iter().find(is_its_alarm) {
            dangers.push(format!("{} has raised the alarm, and can write again", alarm.author()));
        }
    }
    let tenant = cluster.tenant(name.clone());
    for bucket in tenant.buckets().await? {
        let bucket = bucket.name;
        let rules = match tenant.bucket(bucket.parse()?).settings().await {
            // The deletion of a bucket continues during a freeze.
            Err(error) if error.code() == Some(ErrorCode::NoSuchBucket) => continue,
            settings => settings?.expiry,
        };
        for rule in rules.iter().filter(|rule| !rule.is_off) {
            dangers.push(format!("expiry resumes in {name}/{bucket}: {}", rule_text(rule)));
            // An intruder chooses the id, which may look like a flag.
            dangers.push(format!(
                "  if an intruder has set it, first type: clusterctl --tenant {name} bucket expiry {bucket} --remove={}",
                shell_word(&rule.id)
            ));
        }
    }
    Ok(dangers)
}
