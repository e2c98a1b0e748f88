//! The comparison that each plan has: the cluster before the change, and after it.
//!
//! A plan that only asks whether its task can end may lead to a cluster that is full or less safe. So each plan makes two
//! [`Layout`]s, and this module asks both the same questions. [`proto::effects`] judges the answers.

use std::collections::BTreeMap;

use placement::{ClusterMap, Domain, Fills, Layout, Profile, Tolerance};
use proto::wire::Involvement;
use proto::{ProfileId, wire};
use state::MetaState;

use crate::planning::capacity::{layout_of, leaving_disks, legalize};

/// The most buckets that a plan names.
const BUCKETS_MAX: usize = 10_000;

/// The layout once the drains and the moves to legal places have ended that are under way. `status` shows the room of this one.
pub(crate) fn settled<'a>(state: &MetaState, map: &'a ClusterMap, fills: &'a Fills) -> Layout<'a> {
    let mut layout = layout_of(state, map, fills);
    layout.drain(&leaving_disks(state));
    legalize(state, &mut layout);
    layout
}

/// The room and the tolerance of a profile. Its companion for small objects counts for the tolerance.
pub(crate) fn standing(state: &MetaState, layout: &Layout<'_>, profile: &Profile) -> wire::Standing {
    let capacity = layout.capacity(profile);
    let tolerances = state.with_companion(profile.id()).filter_map(|profile| layout.tolerance(profile));
    let least = tolerances.reduce(Tolerance::min_of);
    wire::Standing {
        profile: profile.name().to_string(),
        writable_bytes: capacity.writable_bytes,
        limit: capacity.limit.as_ref().map(Domain::to_string).unwrap_or_default(),
        tolerance: least.map(Into::into),
        site_tolerance: least.and_then(Tolerance::site_promise),
    }
}

/// The profiles that buckets use; all profiles before the first bucket.
pub(crate) fn profiles_in_use(state: &MetaState) -> Vec<&Profile> {
    let used = state.used_profiles();
    let counts =
        |profile: &&Profile| profile.small().is_some() && (used.is_empty() || used.contains(&profile.id()));
    state.map().profiles().values().filter(counts).collect()
}

/// Compares two layouts in which each bucket keeps its profile. A bucket is affected if the figures of its profile differ.
pub(crate) fn compare(
    state: &MetaState,
    fills: &Fills,
    before: &Layout<'_>,
    after: &Layout<'_>,
) -> wire::Effects {
    let mut effects = of_disks(fills, before, after);
    let mut changed = Vec::new();
    for profile in profiles_in_use(state) {
        let [before, after] = [before, after].map(|layout| Some(standing(state, layout, profile)));
        if before != after {
            changed.push(profile.id());
        }
        effects.profiles.push(wire::ProfileEffect { before, after, meanwhile_writable_bytes: None });
    }
    name_buckets(state, &mut effects, |bucket| {
        changed.contains(&ProfileId(bucket.profile)).then_some(Involvement::Direct)
    });
    effects
}

/// The part of a comparison that is about no profile.
pub(crate) fn of_disks(fills: &Fills, before: &Layout<'_>, after: &Layout<'_>) -> wire::Effects {
    wire::Effects {
        used_before_bytes: before.used_bytes(),
        used_after_bytes: after.used_bytes(),
        disks_away: u32::try_from(fills.away.len()).unwrap_or(u32::MAX),
        ..Default::default()
    }
}

/// Adds the buckets that are involved, in the order of their names.
pub(crate) fn name_buckets(
    state: &MetaState,
    effects: &mut wire::Effects,
    involvement: impl Fn(&wire::BucketRow) -> Option<Involvement>,
) {
    let tenants = BTreeMap::from_iter(state.tenant_rows().values().map(|tenant| (tenant.id, &tenant.name)));
    let mut buckets = Vec::new();
    for row in state.all_buckets().filter(|row| row.clearing.is_none()) {
        if let (Some(tenant), Some(involvement)) = (tenants.get(&row.tenant), involvement(row)) {
            buckets.push((*tenant, &row.name, involvement));
        }
    }
    buckets.sort_unstable();
    effects.buckets_total = buckets.len() as u64;
    for (tenant, bucket, involvement) in buckets.into_iter().take(BUCKETS_MAX) {
        let involvement = involvement.into();
        effects.buckets.push(wire::AffectedBucket {
            tenant: tenant.clone(),
            bucket: bucket.clone(),
            involvement,
        });
    }
}
