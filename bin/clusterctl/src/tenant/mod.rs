//! `clusterctl tenant`: tenants, their limits, and the commands that stop an attack, examine it and undo it.

mod alarm;
mod busy;
mod changes;
mod doubts;
pub(crate) mod erase;
mod events;
mod evidence;
mod freeze;
mod incident;
mod limit;
mod purge;
pub(crate) mod restore;
mod taken;
mod thefts;

use std::process::ExitCode;

use clap::Subcommand;
use proto::wire::change_request::Change;
use proto::{TenantName, wire};
use serde::Serialize;

use crate::shared::approval::remove_empty;
use crate::shared::arguments::parse_percent;
use crate::shared::loss_limits;
use crate::shared::output::{exact_time, note, size, table, time};
use crate::shared::quota::{Limits, tell_quota};
use crate::shared::session::Session;
use crate::shared::tenants::selected_tenants;
use crate::task::{self, Deletion};
use crate::usage::Deleted;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a tenant.
    Create {
        /// Name of the tenant.
        #[arg(value_name = "TENANT")]
        name: TenantName,
    },
    /// Set the quota.
    Quota {
        /// Name of the tenant.
        #[arg(value_name = "TENANT")]
        name: TenantName,
        #[command(flatten)]
        limits: Limits,
    },
    /// Show or set the rates that each S3 gateway serves for it, and the deleted data beyond which it is frozen.
    Limit {
        /// Name of the tenant.
        #[arg(value_name = "TENANT")]
        name: TenantName,
        #[command(flatten)]
        limits: limit::RateLimits,
        #[command(flatten)]
        losses: loss_limits::LossLimits,
    },
    /// Show or set the share of its data that it may lose, or that one key may read, in 24 hours before MASS_DELETION or MASS_READ is raised.
    Alarm {
        /// Name of the tenant.
        #[arg(value_name = "TENANT")]
        name: TenantName,
        /// A percentage, which may be above 100, or off.
        #[arg(value_parser = parse_percent)]
        percent: Option<u32>,
    },
    /// Remove a tenant without buckets, or a tenant with all its buckets.
    Rm {
        /// Name of the tenant.
        #[arg(value_name = "TENANT")]
        name: TenantName,
        #[command(flatten)]
        deletion: Deletion,
    },
    /// Erase a tenant's encryption keys, so that its encrypted objects become unreadable. It takes two operators.
    Erase(erase::Arguments),
    /// List the tenants.
    Ls,
    /// Show the requests, bytes and waiting time of the busiest tenants in the last minute.
    Busy(busy::Arguments),
    /// Stop an attack: refuse the writes and deletes of a tenant, and stop its expiry and purge. Reads go on.
    Freeze(freeze::Tenants),
    /// End the freeze and the alarm of a tenant. The grace period of its deleted versions begins anew.
    Thaw(freeze::Tenants),
    /// Report the changes of a tenant's objects, settings, locks and keys since a time, and who made them.
    Incident(incident::Arguments),
    /// List the files and settings that an access key, a certificate or a member has changed.
    Changes(changes::Arguments),
    /// List the objects that an access key has read, and write the report of a theft. Exit status 8 if records are missing.
    Taken(taken::Arguments),
    /// Put a tenant's objects, versions, tags and settings back as they were at a time, or undo the changes of some authors. Shows the plan, asks, and waits.
    Restore(restore::Arguments),
    /// Destroy a tenant's deleted versions before their grace period is over. Shows the plan, and asks.
    Purge(purge::Arguments),
}

pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Create { name } => create_tenant(session, &name).await?,
        Command::Quota { name, limits } => limit_tenant(session, &name, limits).await?,
        Command::Limit { name, limits, losses } => limit::run(session, &name, limits, losses).await?,
        Command::Alarm { name, percent } => alarm::run(session, &name, percent).await?,
        Command::Rm { name, deletion } => remove_tenant(session, &name, &deletion).await?,
        Command::Erase(arguments) => erase::run(session, &arguments).await?,
        Command::Ls => list_tenants(session).await?,
        Command::Busy(arguments) => busy::run(session, &arguments).await?,
        Command::Freeze(tenants) => freeze::freeze(session, &tenants).await?,
        Command::Thaw(tenants) => freeze::thaw(session, &tenants).await?,
        Command::Incident(arguments) => incident::run(session, &arguments).await?,
        Command::Changes(arguments) => changes::run(session, &arguments).await?,
        Command::Taken(arguments) => return taken::run(session, &arguments).await,
        Command::Restore(arguments) => return restore::run(session, &arguments).await,
        Command::Purge(arguments) => purge::run(session, &arguments).await?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Creates a tenant. An existing tenant is not changed.
///
/// # Errors
///
/// When no metadata server answers.
async fn create_tenant(session: &Session, name: &TenantName) -> anyhow::Result<()> {
    let cluster = session.connect().await?;
    let tenant = cluster.admin().create_tenant(name).await?;
    // Below level 3, the cluster has no rows of keys.
    let keys = cluster.tenant_keys(name).await.ok().and_then(|reply| reply.keys).unwrap_or_default();
    if keys.removed_ms != 0 || !keys.former_ids().is_empty() {
        let when =
            if keys.removed_ms == 0 { String::new() } else { format!(" at {}", exact_time(keys.removed_ms)) };
        note(&format!(
            "an earlier tenant {name} was removed{when}. This one gets neither its data nor its keys. If it is the same customer, take \
             its data back: clusterctl tenant restore {name} --as-of TIME"
        ));
    }
    session.format.print(&tenant_json(&tenant), || {
        format!(
            "tenant {name} is ready; its services need a certificate: cadoled ca issue --role tenant --id {name}\n\
             its S3 programs need a bucket and an access key instead: clusterctl --tenant {name} s3 key add --bucket BUCKET --preset backup"
        )
    });
    Ok(())
}

/// Prints the tenants.
///
/// # Errors
///
/// When no metadata server answers.
async fn list_tenants(session: &Session) -> anyhow::Result<()> {
    let tenants = selected_tenants(session, &session.admin().await?).await?;
    session.format.print(&tenants.iter().map(tenant_json).collect::<Vec<_>>(), || {
        let row = |t: &wire::Tenant| {
            let cells = vec![
                t.name.clone(),
                t.buckets.to_string(),
                t.objects.to_string(),
                size(t.bytes),
                time(t.created_ms),
                t.rate_limit.map_or_else(|| "none".to_owned(), limit::text),
            ];
            [cells, Deleted::of(t).cells()].concat()
        };
        let mut header = vec!["tenant", "buckets", "objects", "bytes", "created", "rate limit"];
        if tenants.iter().any(|tenant| tenant.ledger.is_some()) {
            header.extend(Deleted::HEADER);
        }
        table(&header, &[1, 2, 3, 6, 7, 8], tenants.iter().map(row).collect())
    });
    Ok(())
}

fn tenant_json(t: &wire::Tenant) -> TenantJson {
    let limit = t.rate_limit.unwrap_or_default();
    TenantJson {
        id: t.id,
        name: t.name.clone(),
        buckets: t.buckets,
        objects: t.objects,
        bytes: t.bytes,
        created_ms: t.created_ms,
        requests_per_s: limit.requests_per_s,
        bytes_per_s: limit.bytes_per_s,
        deleted: Deleted::of(t),
    }
}

/// A tenant, for `tenant create` and `tenant ls`.
#[derive(Serialize)]
struct TenantJson {
    id: u32,
    name: String,
    buckets: u32,
    objects: u64,
    bytes: u64,
    created_ms: u64,
    requests_per_s: Option<u64>,
    bytes_per_s: Option<u64>,
    #[serde(flatten)]
    deleted: Deleted,
}

/// Removes a tenant without buckets, or a tenant with all its buckets.
///
/// # Errors
///
/// When there is no such tenant, when it has buckets and `--with-objects` is not given, or when no metadata server answers.
async fn remove_tenant(session: &Session, name: &TenantName, deletion: &Deletion) -> anyhow::Result<()> {
    note(&format!(
        "from level 3 on, the certificates of tenant/{name} and writer/{name} are revoked with the tenant; at level 2, revoke them with `clusterctl cert revoke`"
    ));
    note(
        "back up the metadata after the removal: without a later backup, a restore brings the tenant back with its credentials",
    );
    if deletion.with_objects {
        return task::delete(session, name, None, deletion).await;
    }
    let change = Change::DeleteTenant(wire::DeleteTenant { tenant: name.to_string(), ..Default::default() });
    let admin = session.admin().await?;
    remove_empty(session, change, admin.delete_tenant(name), &format!("tenant rm {name}")).await?;
    session.format.print(&RemovedJson { tenant: name.as_str().to_owned(), removed: true }, || {
        format!("tenant {name} is removed")
    });
    Ok(())
}

/// The reply of `tenant rm` for a tenant without buckets.
#[derive(Serialize)]
struct RemovedJson {
    tenant: String,
    removed: bool,
}

/// Sets the quota of a tenant.
///
/// # Errors
///
/// When the tenant does not exist.
async fn limit_tenant(session: &Session, name: &TenantName, limits: Limits) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    admin.set_tenant_quota(name, limits.into()).await?;
    let tenant = admin.tenants().await?.into_iter().find(|tenant| tenant.name == name.as_str());
    tell_quota(session, &format!("tenant {name}"), tenant.and_then(|tenant| tenant.quota), limits);
    Ok(())
}
