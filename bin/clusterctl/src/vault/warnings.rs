//! The effects of a take-over besides the lost changes: rules that resume, freezes that end, keys and room.

use ::vault::{Rows, VaultState, bucket_settings};
use client::Cluster;
use futures_util::future::try_join;
use os::Host;
use proto::time::Period;
use proto::{ErrorCode, wire};

use crate::shared::bucket_settings::rule_text;
use crate::shared::exposure;
use crate::shared::output::{count, exact_time, size};

/// Further expiry rules of one bucket are only counted.
const RULES_MAX: usize = 3;
/// The room is short below this part of the size of the points.
const ROOM_PART: u64 = 20;

/// `vault` has the points of the take-over.
pub(super) async fn of_take_over(
    cluster: &Cluster<Host>,
    vault: &VaultState,
    take_over: wire::TakeOver,
    tenants: &[wire::TenantTime],
) -> anyhow::Result<Vec<String>> {
    let mut lines = of_site(&cluster.admin().status().await?, vault);
    match try_join(resuming_settings(cluster, vault), ended_tenants(cluster, vault)).await {
        Err(error) if error.code() == Some(ErrorCode::Forbidden) => lines.push(
            "Only operators see the expiry rules that resume, the public buckets, and the tenants that were removed or erased."
                .to_owned(),
        ),
        found => lines.extend(<[_; 2]>::from(found?).concat()),
    }
    lines.extend(freezes(vault, take_over));
    for (name, _) in vault.points.iter().filter(|(_, point)| point.missing > 0) {
        lines.push(format!("warning: the point of {name} has gaps: these keys will be absent or older, and an earlier point may have their former content"));
    }
    for own in tenants {
        lines.push(format!("This site serves {own}."));
        if !own.authors.is_empty() {
            lines.push(format!(
                "The buckets of {} get their earlier settings, and keep later tags and locks. The authors' access keys and all later ones are suspended.",
                own.tenant
            ));
        }
    }
    for tenant in vault.alarms_ms.keys().filter(|_| !take_over.is_final) {
        let as_of_ms =
            tenants.iter().find(|own| own.tenant == *tenant).map_or(take_over.as_of_ms, |own| own.as_of_ms);
        let flag = if vault.records_decisions() {
            format!("--tenant-as-of {tenant}=")
        } else {
            "--as-of ".to_owned()
        };
        lines.extend(super::alarm_warning(vault, tenant, as_of_ms, &flag));
    }
    if vault.records_decisions() && tenants.is_empty() && !take_over.is_final {
        lines.push(
            "After an attack on one tenant, --tenant-as-of TENANT=TIME keeps the later work of all others."
                .to_owned(),
        );
    }
    Ok(lines)
}

fn of_site(status: &wire::GetStatusReply, vault: &VaultState) -> Vec<String> {
    let profile = vault.row.follow.as_ref().map_or("", |follow| &follow.profile);
    let safeguards = status.protection.as_ref().and_then(|it| it.safeguards).unwrap_or_default();
    let longest = Period(safeguards.longest_retention_ms).in_words();
    let mut lines = vec![format!(
        "All buckets get profile {profile}. This site allows new retentions of up to {longest}, unless a bucket has its own limit."
    )];
    let stored = vault.points.values().map(|point| point.summary().bytes).fold(0, u64::saturating_add);
    if let Some(space) = status.profiles.iter().find(|space| space.name == profile) {
        lines.push(format!("Tenants will have room for {}.", size(space.writable_bytes)));
        if space.writable_bytes <= stored / ROOM_PART {
            lines.push("warning: the disks are nearly full; after the take-over, `clusterctl vault accept NAME --drop-history` frees the points of a tenant".to_owned());
        }
    }
    if let Some(sites) = status.sites.as_ref().filter(|sites| sites.undrilled_tenants > 0) {
        let tenants = count(sites.undrilled_tenants, "tenant");
        lines.push(format!("No drill has opened the newest keys of {tenants}; to check your file first: clusterctl vault drill --sealing-key FILE"));
    }
    lines
}

async fn resuming_settings(
    cluster: &Cluster<Host>,
    vault: &VaultState,
) -> Result<Vec<String>, client::Error> {
    let mut lines = Vec::new();
    for (name, point) in vault.points.iter().filter(|(name, point)| name.is_bucket() && !point.is_empty()) {
        let bucket = bucket_settings(cluster, name, point.number).await?;
        lines.extend(exposure::warning(&name.to_string(), &bucket).map(|text| format!("warning: {text}")));
        let mut rules = bucket.deleting_rules();
        lines.extend(
            rules
                .by_ref()
                .take(RULES_MAX)
                .map(|rule| format!("Expiry resumes in {name}: {}", rule_text(rule))),
        );
        let more = rules.count() as u64;
        lines
            .extend((more > 0).then(|| format!("Expiry resumes in {name}: {}", count(more, "further rule"))));
    }
    Ok(lines)
}

/// The tenants that the source has removed after their points, and those that it has erased.
async fn ended_tenants(cluster: &Cluster<Host>, vault: &VaultState) -> Result<Vec<String>, client::Error> {
    let mut lines = Vec::new();
    for (name, point) in
        vault.points.iter().filter(|(name, point)| !name.is_bucket() && !name.is_audit() && !point.is_empty())
    {
        let row = Rows::new(cluster, name, point.number, None).next().await?;
        let Some(then) = row.and_then(|row| row.tenant_record()).filter(|then| !then.is_removed) else {
            continue;
        };
        let then = then.keys.unwrap_or_default();
        let tenant = &name.tenant;
        if then.is_erased {
            lines
                .push(format!("warning: tenant {tenant} is erased, so its encrypted objects are unreadable"));
        }
        if vault
            .heads
            .get(name)
            .and_then(|head| head.newest.as_ref())
            .is_some_and(|newest| newest.number == point.number)
        {
            continue;
        }
        let known = ::vault::keys::of_tenant(cluster, tenant).await?;
        if then.removed_ms < known.removed_ms {
            lines.push(format!(
                "warning: tenant {tenant} was removed at {}, and returns",
                exact_time(known.removed_ms)
            ));
        }
        if let Some(key) = known.erased.iter().find(|key| then.keys.iter().any(|it| it.id == key.id)) {
            lines.push(format!(
                "warning: tenant {tenant} was erased at {}, and its keys return: erase it again after the take-over",
                exact_time(key.erased_ms)
            ));
        }
    }
    Ok(lines)
}

fn freezes(vault: &VaultState, take_over: wire::TakeOver) -> Option<String> {
    if take_over.freezes {
        return Some("All tenants begin frozen, and nothing of theirs expires before a thaw.".to_owned());
    }
    if take_over.is_final || !vault.has_guards() || vault.row.pull.is_none() {
        return Some("All freezes of the source end.".to_owned());
    }
    let has_buckets = |tenant: &&str| {
        vault
            .points
            .iter()
            .any(|(name, point)| name.tenant == *tenant && name.is_bucket() && !point.is_empty())
    };
    let frozen =
        Vec::from_iter(vault.row.pull.as_ref()?.frozen.iter().map(String::as_str).filter(has_buckets))
            .join(", ");
    (!frozen.is_empty()).then(|| format!("warning: these tenants are frozen at the source, and will be thawed unless you add --freeze: {frozen}"))
}
