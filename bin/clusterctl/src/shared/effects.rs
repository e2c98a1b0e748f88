//! The part that all plans have in common: the cluster before and after the change, the warnings, and the refusal.

use anyhow::bail;
use client::{Admin, SiteTolerance};
use os::Host;
use proto::effects::Harm;
use proto::wire::{Effects, Involvement, ProfileEffect, Standing};
use proto::{ErrorCode, printable, wire};
use serde::Serialize;

use super::json::{SiteToleranceJson, ToleranceJson};
use super::output::{count, or_sites, size, tolerance};

/// The buckets of each kind that the text names.
const BUCKETS_SHOWN: usize = 6;

/// The rows of a plan, each with its label. A leader before 0.5.0 gives none.
pub(crate) fn rows(effects: Option<&Effects>) -> Vec<(&'static str, String)> {
    let Some(effects) = effects else { return Vec::new() };
    let mut rows =
        vec![("on disks", change(&size(effects.used_before_bytes), &size(effects.used_after_bytes)))];
    for effect in &effects.profiles {
        rows.extend(of_profile(effect));
    }
    rows.extend(buckets(effects));
    if effects.disks_away > 0 {
        let disks = count(effects.disks_away.into(), "absent disk");
        rows.push((
            "away",
            format!("the plan counts on the return of {disks}, and some of its work may wait for that"),
        ));
    }
    rows.extend(warnings(effects).into_iter().map(|warning| ("warning", warning)));
    rows
}

/// The rows as lines. Their text begins in this column.
pub(crate) fn lines(effects: Option<&Effects>, column: usize) -> impl Iterator<Item = String> {
    rows(effects).into_iter().map(move |(label, text)| format!("{label:<column$}{}", printable(&text)))
}

fn change(before: &str, after: &str) -> String {
    if before == after { format!("{before}, as now") } else { format!("{before} now; {after} afterwards") }
}

fn of_profile(effect: &ProfileEffect) -> Vec<(&'static str, String)> {
    let Some((before, after)) = effect.standings() else { return Vec::new() };
    let name = profiles(before, after);
    let mut room =
        format!("{name}: room for {}", change(&size(before.writable_bytes), &size(after.writable_bytes)));
    if !after.limit.is_empty() {
        room += &format!(", until {} is full", after.limit);
    }
    if let Some(meanwhile) = effect.meanwhile_writable_bytes.filter(|bytes| *bytes < after.writable_bytes) {
        room += &format!("; {} while the old shards are kept", size(meanwhile));
    }
    let mut rows = vec![("puts", room)];
    if let Some((old, new)) = before.tolerance.zip(after.tolerance) {
        let old = failures(old) + &or_sites(SiteTolerance::from_wire(before.site_tolerance));
        let new = failures(new) + &or_sites(SiteTolerance::from_wire(after.site_tolerance));
        rows.push(("survives", format!("{name}: {}", change(&old, &new))));
    }
    rows
}

fn profiles(before: &Standing, after: &Standing) -> String {
    if before.profile == after.profile {
        after.profile.clone()
    } else {
        format!("{} to {}", before.profile, after.profile)
    }
}

fn failures(wire::Tolerance { disks, nodes, racks }: wire::Tolerance) -> String {
    tolerance(disks, nodes, racks)
}

fn buckets(effects: &Effects) -> Vec<(&'static str, String)> {
    let kinds = [
        (Involvement::Direct, ""),
        (Involvement::SharesBytes, "through copies that share their bytes: "),
        (Involvement::Possible, "possibly, through copies or older data: "),
    ];
    let mut rows = Vec::new();
    for (kind, remark) in kinds {
        let of_kind = Vec::from_iter(effects.buckets.iter().filter(|bucket| bucket.involvement() == kind));
        let names = of_kind.iter().take(BUCKETS_SHOWN).map(|it| format!("{}/{}", it.tenant, it.bucket));
        let names = Vec::from_iter(names).join(", ");
        match of_kind.len() {
            0 => {}
            1..=BUCKETS_SHOWN => rows.push(("buckets", format!("{remark}{names}"))),
            all => rows.push((
                "buckets",
                format!("{remark}{names} and {} more, which --json names", all - BUCKETS_SHOWN),
            )),
        }
    }
    let unnamed = effects.buckets_total.saturating_sub(effects.buckets.len() as u64);
    if unnamed > 0 {
        rows.push(("buckets", format!("{} beyond the longest list", count(unnamed, "more bucket"))));
    }
    rows
}

fn warnings(effects: &Effects) -> Vec<String> {
    let describe = |harm| match harm {
        Harm::MoreBytes => {
            let more = effects.used_after_bytes.saturating_sub(effects.used_before_bytes);
            format!("the same data will take {} more on the disks", size(more))
        }
        Harm::LessRoom { before, after } => format!(
            "the room for puts of {} shrinks from {} to {}",
            profiles(before, after),
            size(before.writable_bytes),
            size(after.writable_bytes)
        ),
        Harm::LessTolerance { before, after } => {
            format!("the data of {} will survive fewer failures", profiles(before, after))
        }
    };
    effects.harms().into_iter().map(describe).collect()
}

/// Asks for the plan of a change of profiles. `None` if the leader is too old to make one.
///
/// # Errors
///
/// When the change is refused, or no metadata server answers.
pub(crate) async fn of_profile_change(
    admin: &Admin<Host>,
    change: wire::PlanProfile,
) -> anyhow::Result<Option<wire::TaskPlan>> {
    match admin.plan_profile(change).await {
        Ok(plan) => Ok(Some(plan)),
        // A leader refuses an unknown call like an invalid one. The change itself then gets the real answer.
        Err(error) if matches!(error.code(), Some(ErrorCode::InvalidRequest | ErrorCode::UpgradeNeeded)) => {
            Ok(None)
        }
        Err(error) => Err(error.into()),
    }
}

/// Refuses a change after which puts would fail.
///
/// # Errors
///
/// When it would stop the puts of some bucket.
pub(crate) fn check(effects: Option<&Effects>) -> anyhow::Result<()> {
    let Some(Standing { profile, limit, .. }) = effects.and_then(Effects::stops_puts) else { return Ok(()) };
    let full = if limit.is_empty() { "the disks" } else { limit };
    bail!(
        "this would stop all puts under profile {profile}, because {full} would be full: add disks, and type `clusterctl rebalance` first"
    )
}

pub(crate) fn to_json(effects: Option<&Effects>) -> Option<EffectsJson> {
    let effects = effects?;
    let standing = |standing: &Standing| StandingJson {
        profile: standing.profile.clone(),
        writable_bytes: standing.writable_bytes,
        limit: Some(standing.limit.clone()).filter(|limit| !limit.is_empty()),
        tolerates: standing.tolerance.map(|it| ToleranceJson {
            disks: it.disks,
            nodes: it.nodes,
            racks: it.racks,
        }),
        site_tolerance: standing.site_tolerance.map(Into::into),
    };
    let profile = |effect: &ProfileEffect| {
        let (before, after) = effect.standings()?;
        let meanwhile_writable_bytes = effect.meanwhile_writable_bytes;
        Some(ProfileJson { before: standing(before), after: standing(after), meanwhile_writable_bytes })
    };
    let bucket = |bucket: &wire::AffectedBucket| BucketJson {
        tenant: bucket.tenant.clone(),
        bucket: bucket.bucket.clone(),
        involvement: match bucket.involvement() {
            Involvement::Direct => "direct",
            Involvement::SharesBytes => "shares-bytes",
            Involvement::Possible => "possible",
        },
    };
    Some(EffectsJson {
        used_before_bytes: effects.used_before_bytes,
        used_after_bytes: effects.used_after_bytes,
        profiles: effects.profiles.iter().filter_map(profile).collect(),
        buckets: effects.buckets.iter().map(bucket).collect(),
        buckets_total: effects.buckets_total,
        disks_away: effects.disks_away,
        warnings: warnings(effects),
        stops_puts: effects.stops_puts().is_some(),
    })
}

/// The cluster before and after a change.
#[derive(Serialize)]
pub(crate) struct EffectsJson {
    used_before_bytes: u64,
    used_after_bytes: u64,
    profiles: Vec<ProfileJson>,
    buckets: Vec<BucketJson>,
    buckets_total: u64,
    disks_away: u32,
    warnings: Vec<String>,
    stops_puts: bool,
}

#[derive(Serialize)]
struct ProfileJson {
    before: StandingJson,
    after: StandingJson,
    /// Only for a recoding: the room while the old shards are kept.
    meanwhile_writable_bytes: Option<u64>,
}

#[derive(Serialize)]
struct StandingJson {
    profile: String,
    writable_bytes: u64,
    limit: Option<String>,
    tolerates: Option<ToleranceJson>,
    site_tolerance: Option<SiteToleranceJson>,
}

#[derive(Serialize)]
struct BucketJson {
    tenant: String,
    bucket: String,
    involvement: &'static str,
}
