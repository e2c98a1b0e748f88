//! A cluster grows up: a profile gets a larger failure domain, a bucket gets another profile, and an unused profile goes.

use placement::{FailureDomain, Group, Profile, SlotState, check_hardware};
use proto::limits::FORMER_PROFILE_MS;
use proto::{BucketId, ByteSize, ErrorCode, ProfileId, Timestamp, wire};
use wire::outcome::Outcome;

use crate::db::error::{Result, invalid, refuse};
use crate::db::tx::Tx;
use crate::features::recode::{self, Source};
use crate::map::profiles::no_place;
use crate::sites::SiteLayer;
use crate::tenants::buckets::WriteProfiles;

/// The profiles that the command changes, as they are afterwards.
///
/// # Errors
///
/// When the profile does not exist, the policy would be weaker, or the hardware cannot give it.
pub fn with_larger_domain(state: &SiteLayer, set: &wire::SetProfile) -> Result<Vec<Profile>> {
    let domain = FailureDomain::from_wire(set.failure_domain)?;
    let mut changed = Vec::new();
    for profile in state.with_companion(state.profile_for_bucket(&set.name)?) {
        if domain < profile.failure_domain() {
            return Err(invalid(format!(
                "profile {} has the failure domain {}, which can only become larger: create another profile, and give it to the buckets",
                set.name,
                profile.failure_domain()
            )));
        }
        // The companion may have more further disks than its profile.
        if profile.small().is_some() && (1..profile.further_disks()).contains(&set.further_disks) {
            return Err(invalid(format!(
                "profile {} promises {} further disks, which can only become more: create another profile, and give it to the buckets",
                set.name,
                profile.further_disks()
            )));
        }
        let stricter = profile.at_least(domain, set.further_disks)?;
        if stricter != *profile {
            changed.push(stricter);
        }
    }
    changed
        .iter()
        .try_for_each(|profile| check_hardware(state.map(), profile))
        .map_err(|none| no_place(&none))?;
    Ok(changed)
}

pub(crate) fn set_profile(state: &mut SiteLayer, tx: &mut Tx<'_>, set: wire::SetProfile) -> Result<Outcome> {
    for profile in with_larger_domain(state, &set)? {
        state.replace_profile(tx, profile)?;
    }
    state.map_changed();
    Ok(Outcome::Done(true))
}

/// Whether the bucket can get this profile now. It can have only one former profile at a time.
pub fn may_switch(state: &SiteLayer, tenant: &str, bucket: &str, to: ProfileId) -> bool {
    state.check_serving().is_ok()
        && state
            .bucket(tenant, bucket)
            .is_ok_and(|row| state.profiles_of(row).former.is_none_or(|former| former == to))
}

pub(crate) fn set_bucket_profile(
    state: &mut SiteLayer,
    tx: &mut Tx<'_>,
    set: wire::SetBucketProfile,
) -> Result<Outcome> {
    let bucket = state.bucket(&set.tenant, &set.bucket)?;
    let profile = state.profile_for_bucket(&set.profile)?;
    let WriteProfiles { current, former } = state.profiles_of(bucket);
    if profile == current {
        return Ok(Outcome::Done(true));
    }
    if let Some((task, _)) =
        recode::conversions(state).find(|(_, conversion)| conversion.empties(bucket, profile))
    {
        let sentence = format!("{task} would undo this change: wait for its end, or cancel it");
        return Err(refuse(ErrorCode::WrongBucketState, sentence));
    }
    if let Some(former) = former.filter(|former| *former != profile) {
        let sentence = format!(
            "running puts to bucket {} may still use profile {}: return to that profile, or wait until {}",
            bucket.name,
            state.profile(former)?.name(),
            Timestamp::from_millis(bucket.former_profile_until_ms)
        );
        return Err(refuse(ErrorCode::WrongBucketState, sentence));
    }
    let until_ms = tx.now.as_millis().saturating_add(FORMER_PROFILE_MS);
    let id = BucketId(bucket.id);
    state.change_bucket(tx, id, |row| {
        row.former_profile = std::mem::replace(&mut row.profile, profile.0);
        row.former_profile_until_ms = until_ms;
    })?;
    Ok(Outcome::Done(true))
}

pub(crate) fn delete_profile(
    state: &mut SiteLayer,
    tx: &mut Tx<'_>,
    delete: wire::DeleteProfile,
) -> Result<Outcome> {
    let id = state.profile_for_bucket(&delete.name)?;
    let ids = Vec::from_iter(state.with_companion(id).map(Profile::id));
    let groups =
        Vec::from_iter(state.map().groups().values().filter(|group| ids.contains(&group.profile)).cloned());
    if let Some(user) = user_of(state, id).or_else(|| contents_of(state, &groups)) {
        return Err(refuse(ErrorCode::NotEmpty, format!("profile {} is in use: {user}", delete.name)));
    }
    state.remove_profiles(tx, &ids, &groups);
    state.map_changed();
    Ok(Outcome::Done(true))
}

/// Who may still write with a profile, and what to do about it.
fn user_of(state: &SiteLayer, id: ProfileId) -> Option<String> {
    if let Some((task, _)) =
        recode::conversions(state).find(|(_, it)| it.to == id || it.source == Source::Profile(id))
    {
        return Some(format!("{task} has not ended"));
    }
    if state.profile_of_copies() == Some(id) {
        return Some("this vault stores its copies with it".to_owned());
    }
    if state.is_salvaging() {
        return Some(
            "its groups may have objects to salvage. Wait until PURGES_HELD ends in `clusterctl health`"
                .to_owned(),
        );
    }
    let bucket = state
        .bucket_rows()
        .values()
        .find(|bucket| state.profiles_of(bucket).both().any(|used| used == id))?;
    let (tenant, name) = state.names_of(BucketId(bucket.id)).unwrap_or(("", &bucket.name));
    Some(if bucket.clearing.is_some() {
        format!("bucket {name} is still being deleted. Wait for its task")
    } else if bucket.profile == id.0 {
        format!("a bucket has it. Type `clusterctl --tenant {tenant} bucket set {name} --profile OTHER`")
    } else {
        format!(
            "running puts to {tenant}/{name} may use it until {}",
            Timestamp::from_millis(bucket.former_profile_until_ms)
        )
    })
}

/// What is left in these groups, which are sorted by id.
fn contents_of(state: &SiteLayer, groups: &[Group]) -> Option<String> {
    let bytes = groups.iter().map(|group| state.group_bytes(group.id)).fold(0, u64::saturating_add);
    if bytes > 0 {
        return Some(format!(
            "it holds {} of objects, uploads or deleted versions. Give them another profile with `clusterctl recode`, or delete them and wait for the purge",
            ByteSize(bytes)
        ));
    }
    let drops = |disk: &_| {
        state.work().drops(*disk).any(|(id, _)| groups.binary_search_by_key(&id, |group| group.id).is_ok())
    };
    let moving = groups.iter().flat_map(|group| &group.slots).find(|slot| slot.state != SlotState::Whole);
    let disk = moving.map(|slot| slot.disk).or_else(|| state.map().disks().keys().copied().find(drops))?;
    let voters = if state.totals.has_recoded {
        ". Recoded shards go only while all metadata servers answer"
    } else {
        ""
    };
    Some(format!(
        "disk {disk} still has to receive or to drop some of its slots. Wait, or replace that disk if it is lost{voters}"
    ))
}
