//! The plans of changes of profiles: a larger failure domain for a profile, and another profile for a bucket.

use placement::{ClusterMap, DrainPlan, Fills, Layout, Profile};
use proto::wire::Involvement;
use proto::{InvalidInput, ProfileId, wire};
use state::features::profile_changes;
use state::{MetaState, Result};

use crate::planning::capacity::{layout_of, leaving_disks};
use crate::planning::effects;

/// Plans one of the two changes.
///
/// # Errors
///
/// When a name does not exist, or the hardware cannot give the failure domain.
pub(crate) fn plan(state: &MetaState, change: &wire::PlanProfile, fills: &Fills) -> Result<wire::TaskPlan> {
    match (&change.set_profile, &change.set_bucket_profile) {
        (Some(set), None) => of_larger_domain(state, set, fills),
        (None, Some(set)) => of_bucket(state, set, fills),
        _ => Err(InvalidInput::new("a plan is of a profile or of a bucket: name one of them").into()),
    }
}

/// The moves that the stored data of a profile needs for a larger failure domain. The plan has a shortage if they find no room.
pub(crate) fn of_larger_domain(
    state: &MetaState,
    set: &wire::SetProfile,
    fills: &Fills,
) -> Result<wire::TaskPlan> {
    let changed = profile_changes::with_larger_domain(state, set)?;
    let present = fills.after_return(state.map());
    let mut map = present.clone().into_owned();
    for profile in &changed {
        map.put_profile(profile.clone())?;
    }
    let (moves, after) = legalized(state, &map, fills, &changed);
    let before = effects::settled(state, &present, fills);
    let mut effects = effects::compare(state, fills, &before, &after);
    // The data of a profile moves even if its figures stay the same.
    effects.buckets.clear();
    effects::name_buckets(state, &mut effects, |bucket| {
        changed.iter().any(|profile| profile.id().0 == bucket.profile).then_some(Involvement::Direct)
    });
    Ok(wire::TaskPlan {
        slots: moves.slots,
        bytes: moves.bytes,
        shortage: moves.obstacle.map(|obstacle| obstacle.to_string()).unwrap_or_default(),
        effects: Some(effects),
        ..Default::default()
    })
}

fn legalized<'a>(
    state: &MetaState,
    map: &'a ClusterMap,
    fills: &'a Fills,
    changed: &[Profile],
) -> (DrainPlan, Layout<'a>) {
    let mut layout = layout_of(state, map, fills);
    layout.drain(&leaving_disks(state));
    let moves = layout.legalize(|group| changed.iter().any(|profile| profile.id() == group.profile));
    (moves, layout)
}

/// No stored byte moves, so the plan compares the two profiles on the same layout.
fn of_bucket(state: &MetaState, set: &wire::SetBucketProfile, fills: &Fills) -> Result<wire::TaskPlan> {
    let bucket = state.bucket(&set.tenant, &set.bucket)?;
    let from = state.profile(ProfileId(bucket.profile))?;
    let to = state.profile(state.profile_for_bucket(&set.profile)?)?;
    let map = fills.after_return(state.map());
    let layout = effects::settled(state, &map, fills);
    let mut effects = effects::of_disks(fills, &layout, &layout);
    let [before, after] = [from, to].map(|profile| Some(effects::standing(state, &layout, profile)));
    effects.profiles.push(wire::ProfileEffect { before, after, meanwhile_writable_bytes: None });
    effects::name_buckets(state, &mut effects, |row| (row.id == bucket.id).then_some(Involvement::Direct));
    Ok(wire::TaskPlan { effects: Some(effects), ..Default::default() })
}
