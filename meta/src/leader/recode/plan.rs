//! The effects of a recoding, before it begins.

use env::KvRead;
use placement::{ClusterMap, Fills, Layout, Profile};
use proto::{BucketId, wire};
use state::features::recode::{self, Conversion, Source};
use state::{MetaState, Result};

use super::job::fill_percent_max;
use super::survey::Survey;
use crate::planning::effects;

/// The bytes of objects that a cluster of hard disks recodes in a second for each of its nodes.
const NODE_BYTES_PER_S: u64 = 40_000_000;

/// Plans an order.
///
/// # Errors
///
/// The reason why the order would be refused, unless it only lacks the approval of a weaker code.
pub fn plan(
    state: &MetaState,
    kv: &dyn KvRead,
    order: &wire::Recode,
    fills: &Fills,
) -> Result<(wire::PlanRecodeReply, wire::Effects)> {
    recode::check_keep_time(order.keep_ms)?;
    let (conversion, from) = recode::check_recode(state, order)?;
    let to = state.profile(conversion.to)?;
    let is_weaker = recode::weakens(state, to, from);
    // Such an order can begin only with the approval, so its plan assumes that.
    let approved = wire::Recode { may_weaken: order.may_weaken || is_weaker, ..order.clone() };
    let survey = Survey::new(state, kv, recode::check_recode(state, &approved)?.0)?;

    let map = fills.after_return(state.map());
    let recoding_fills = Fills { full_percent: fill_percent_max(fills), ..fills.clone() };
    let mut plan = wire::PlanRecodeReply {
        staying_bytes: survey.staying_bytes,
        room_bytes: effects::settled(state, &map, &recoding_fills).capacity(to).writable_bytes,
        is_weaker,
        buckets: u32::try_from(recode::buckets_to_switch(state, conversion).count()).unwrap_or(u32::MAX),
        bytes_per_s: bytes_per_s(&map, order),
        ..Default::default()
    };
    let before = effects::settled(state, &map, fills);
    let mut after = before.clone();
    let mut changes = Vec::new();
    for (&(old, new), &bytes) in &survey.bytes {
        let [old, new] = [state.profile(old)?, state.profile(new)?];
        plan.bytes = plan.bytes.saturating_add(bytes);
        plan.stored_before_bytes = plan.stored_before_bytes.saturating_add(stored_bytes(old, bytes));
        plan.stored_after_bytes = plan.stored_after_bytes.saturating_add(stored_bytes(new, bytes));
        after.release(old, bytes);
        changes.push((new, bytes));
    }
    let mut fits = true;
    for (new, bytes) in changes {
        fits &= after.store(new, bytes);
    }
    // The task writes as much as it has room for before the first old shards go.
    let mut meanwhile = before.clone();
    meanwhile.store(to, plan.bytes.min(plan.room_bytes));

    let mut effects = effects::of_disks(fills, &before, &after);
    // Data that does not fit is missing in `after`, but it would need its space.
    if !fits {
        let unchanged = effects.used_before_bytes.saturating_sub(plan.stored_before_bytes);
        effects.used_after_bytes = unchanged.saturating_add(plan.stored_after_bytes);
    }
    effects.profiles = compare(state, conversion, from, [&before, &meanwhile, &after])?;
    effects::name_buckets(state, &mut effects, |row| survey.buckets.get(&BucketId(row.id)).copied());
    if let Some((before, after)) = effects.profiles.first().and_then(wire::ProfileEffect::standings) {
        plan.tolerance_before = before.tolerance;
        plan.tolerance_after = after.tolerance;
    }
    Ok((plan, effects))
}

/// The effect on the recoded buckets, and then on those that keep their profiles, since all share the disks.
fn compare(
    state: &MetaState,
    conversion: Conversion,
    from: &Profile,
    [before, meanwhile, after]: [&Layout<'_>; 3],
) -> Result<Vec<wire::ProfileEffect>> {
    let effect = |old: &Profile, new: &Profile| wire::ProfileEffect {
        before: Some(effects::standing(state, before, old)),
        after: Some(effects::standing(state, after, new)),
        meanwhile_writable_bytes: Some(meanwhile.capacity(new).writable_bytes),
    };
    let is_kept = |profile: &&Profile| match conversion.source {
        Source::Profile(id) => profile.id() != id,
        Source::Bucket(id) => state.all_buckets().any(|row| row.id != id.0 && row.profile == profile.id().0),
    };
    let mut all = vec![effect(from, state.profile(conversion.to)?)];
    all.extend(
        effects::profiles_in_use(state).into_iter().filter(is_kept).map(|profile| effect(profile, profile)),
    );
    Ok(all)
}

/// The bytes of the shards of these bytes of objects.
fn stored_bytes(profile: &Profile, bytes: u64) -> u64 {
    bytes.div_ceil(profile.k() as u64).saturating_mul(profile.slots() as u64)
}

fn bytes_per_s(map: &ClusterMap, order: &wire::Recode) -> u64 {
    let nodes = map.nodes().keys().filter(|node| map.disks_of(**node).any(|disk| map.is_usable(disk)));
    let expected = nodes.count() as u64 * NODE_BYTES_PER_S;
    if order.limit_bytes_per_s == 0 { expected } else { expected.min(order.limit_bytes_per_s) }
}
