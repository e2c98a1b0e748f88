//! Where a new object may be written.

use std::collections::BTreeSet;

use env::KvRead;
use placement::{Avoid, Group, Health, Profile, Slot, StopCheck, pick_for_write, to_placement};
use proto::limits::{GRANT_MS, INLINE_BYTES_MAX, OBJECT_BYTES_MAX};
use proto::{BucketId, DiskId, ErrorCode, GroupId, Level, ProfileId, Timestamp, wire};

use crate::db::error::{Error, Result, invalid, refuse};
use crate::db::parse::command_id;
use crate::db::tables as t;
use crate::db::tx::row;
use crate::map::wrong_map;
use crate::sites::SiteLayer;
use crate::tenants::quota::Usage;

/// Groups of each kind in an answer: one for the write, and others in case that it fails.
const CHOICES: usize = 4;
/// Most disks that a writer may ask to avoid.
const AVOID_MAX: usize = 1024;
/// Groups that are searched for one with room, when the preferred groups have full disks.
const FULL_PROBES: usize = 256;
/// Groups that are searched for one that can still be written, when no group is healthy.
const PROBES_MAX: usize = 4096;

/// The answer to an `OpenPut`.
#[derive(Clone, Debug, PartialEq)]
pub enum Opened {
    /// The groups to which the client may write.
    Granted(Box<wire::OpenPutReply>),
    /// No group of the profile is healthy. The caller should have substitute groups formed, and ask once more with the profile in
    /// [`OpenOptions::tried`]. [`open_put`] never gives this answer for a profile in that set.
    NeedSubstitutes {
        /// The profile that needs substitute groups.
        profile: ProfileId,
    },
}

/// Options for the choice of groups.
#[derive(Clone, Copy, Debug)]
pub struct OpenOptions<'a> {
    /// A random number that spreads writers over groups.
    pub spread: u64,
    /// The present time of the leader's clock. The grant begins then, or at cluster time if that is later.
    pub now: Timestamp,
    /// The profiles for which substitute groups have just been requested. A put of unknown size may need substitutes for two
    /// profiles.
    pub tried: &'a BTreeSet<ProfileId>,
    /// Disks that report that they are full. They are avoided as long as there are others.
    pub full_disks: &'a BTreeSet<DiskId>,
}

/// Grants a put. The choice is, in this order: healthy groups that the client does not want to avoid; other healthy groups;
/// substitute groups; groups with as many healthy slots as a commit needs.
///
/// While the size is unknown, groups of one kind are enough. A client that needs the other kind asks again, and gets an error if
/// there are none.
///
/// # Errors
///
/// `NoSuchTenant`, `NoSuchBucket`, `InvalidRequest`; `NoLegalPlace` when no group can be written, and `ClusterFull` when the
/// reason is a lack of room.
pub fn open_put(state: &SiteLayer, open: &wire::OpenPut, options: OpenOptions<'_>) -> Result<Opened> {
    let profiles = state.profile_for_writing(&open.tenant, &open.bucket, open.for_vault)?;
    if !open.size_unknown && open.bytes_hint > OBJECT_BYTES_MAX {
        let sentence = format!(
            "the object has {} bytes; at most {OBJECT_BYTES_MAX} are allowed: split it",
            open.bytes_hint
        );
        return Err(invalid(sentence));
    }
    if [&open.avoid_groups, &open.avoid_disks, &open.late_disks].iter().any(|ids| ids.len() > AVOID_MAX) {
        return Err(invalid(format!("at most {AVOID_MAX} groups and disks can be avoided: start over")));
    }
    let profile = state.map().profiles().get(&profiles.current);
    let profile =
        profile.ok_or_else(|| wrong_map(proto::InvalidInput::new("a bucket's profile is unknown")))?;
    let small = profile.small();
    let small_max = small.map_or(0, |small| small.bytes_max);
    let inline_max = u64::try_from(INLINE_BYTES_MAX).unwrap_or(u64::MAX);
    let (mut needs_small, mut needs_groups) = (true, true);
    if !open.size_unknown {
        needs_groups = open.bytes_hint > inline_max && open.bytes_hint > u64::from(small_max);
        needs_small = open.bytes_hint > inline_max && !needs_groups;
    }
    let granted = options.now.max(state.cluster_time()).as_millis();
    // A copy in a vault belongs to a tenant of the source.
    let is_identified = state.level() >= Level::IDENTITIES && !open.for_vault;
    let tenant = state.tenant(&open.tenant).ok().filter(|_| is_identified);
    let mut reply = wire::OpenPutReply {
        tenant_created_ms: tenant.map_or(0, |tenant| tenant.created_ms),
        granted_ms: granted,
        expires_ms: granted.saturating_add(GRANT_MS),
        inline_bytes_max: u32::try_from(INLINE_BYTES_MAX).unwrap_or(u32::MAX),
        small_bytes_max: small_max,
        level: state.level().number(),
        ..Default::default()
    };
    let wanted = [
        (small.map(|small| small.profile).filter(|_| needs_small), &mut reply.small_groups),
        (needs_groups.then_some(profile.id()), &mut reply.groups),
    ];
    let avoid = Avoid {
        groups: open.avoid_groups.iter().copied().map(GroupId).collect(),
        disks: open
            .avoid_disks
            .iter()
            .chain(&open.late_disks)
            .copied()
            .map(DiskId)
            .chain(options.full_disks.iter().copied())
            .collect(),
    };
    let mut nowhere = None;
    for (profile, places) in wanted {
        let Some(profile) = profile else { continue };
        let groups = match choose(state, profile, &avoid, options) {
            Ok(Choice::Groups(groups)) => groups,
            Ok(Choice::NeedSubstitutes) => return Ok(Opened::NeedSubstitutes { profile }),
            Err(Error::Refused(failure))
                if matches!(failure.code, ErrorCode::NoLegalPlace | ErrorCode::ClusterFull) =>
            {
                nowhere = Some(failure);
                continue;
            }
            Err(error) => return Err(error),
        };
        for group in groups {
            places.push(to_placement(state.map(), group).map_err(wrong_map)?);
        }
    }
    // A running put keeps its erasure code, and a new put takes that of the first group. Running puts name a size. Clients
    // keep the other grants for later puts, which begin with any group.
    let former = profiles
        .former
        .filter(|_| !open.size_unknown)
        .into_iter()
        .flat_map(|former| state.with_companion(former));
    for ((former, current), places) in
        former.zip(state.with_companion(profile.id())).zip([&mut reply.groups, &mut reply.small_groups])
    {
        if !places.is_empty()
            && !former.same_code(current)
            && let Ok(Choice::Groups(groups)) = choose(state, former.id(), &avoid, options)
        {
            places.extend(groups.into_iter().filter_map(|group| to_placement(state.map(), group).ok()));
        }
    }
    match nowhere {
        Some(failure) if reply.small_groups.is_empty() && reply.groups.is_empty() => Err(failure.into()),
        _ => Ok(Opened::Granted(Box::new(reply))),
    }
}

enum Choice<'a> {
    Groups(Vec<&'a Group>),
    NeedSubstitutes,
}

fn choose<'a>(
    state: &'a SiteLayer,
    profile: ProfileId,
    avoid: &Avoid,
    options: OpenOptions<'_>,
) -> Result<Choice<'a>> {
    let map = state.map();
    let profile = map.profiles().get(&profile);
    let profile = profile.ok_or_else(|| wrong_map(proto::InvalidInput::new("a small profile is unknown")))?;
    let full = Avoid { disks: options.full_disks.clone(), ..Avoid::default() };
    for avoid in [avoid, &full] {
        let picked = pick_for_write(map, profile.id(), avoid, CHOICES, options.spread);
        let groups: Vec<&Group> = picked.iter().filter_map(|group| map.groups().get(group)).collect();
        if !groups.is_empty() {
            return Ok(Choice::Groups(groups));
        }
    }
    // A few full disks are no worse than a few lost disks, as long as enough shards of each stripe find room.
    let picked = pick_for_write(map, profile.id(), &Avoid::default(), FULL_PROBES, options.spread);
    let groups: Vec<&Group> = picked.iter().filter_map(|group| map.groups().get(group)).collect();
    let with_room = groups.iter().copied().filter(|group| has_room(profile, group, options.full_disks));
    let with_room: Vec<&Group> = with_room.take(CHOICES).collect();
    match (with_room.is_empty(), groups.is_empty()) {
        (false, _) => return Ok(Choice::Groups(with_room)),
        (true, false) => {
            let full = options.full_disks.len();
            let sentence = format!(
                "the cluster is full: each group of profile {} has too many of the {full} full disks. Deletes still \
                 work, but free no space before their grace period ends or an operator purges them; add disks and then \
                 `clusterctl rebalance`",
                profile.name()
            );
            return Err(refuse(ErrorCode::ClusterFull, sentence));
        }
        (true, true) => {}
    }
    if !options.tried.contains(&profile.id()) {
        return Ok(Choice::NeedSubstitutes);
    }
    let groups = good_enough(state, profile, options.spread);
    if groups.is_empty() {
        let sentence = format!(
            "no group of profile {} has {} healthy slots: bring disks back, or add some",
            profile.name(),
            profile.min_durable()
        );
        return Err(refuse(ErrorCode::NoLegalPlace, sentence));
    }
    Ok(Choice::Groups(groups))
}

/// Whether any client will find a place for a new object under the profile for as long as only the disks of `then` serve.
///
/// Returns false when [`open_put`] might find a place, but need not.
pub fn stays_open(then: &StopCheck<'_>, profile: &Profile) -> bool {
    let groups = || then.map.groups().values().filter(|group| group.profile == profile.id());
    if groups().any(|group| then.is_writable(profile, group)) {
        return true;
    }
    let serves = |slot: &Slot| then.serving.contains(&slot.disk);
    if groups().any(|group| group.slots.iter().all(serves)) {
        // Substitutes are formed only when no group is healthy. These groups are healthy, but have full disks.
        return false;
    }
    then.can_form(profile) || then.map.groups().len() <= PROBES_MAX && has_enough_slots(then, profile)
}

/// The profiles in use for which [`open_put`] finds no place, even if no disk is full.
pub fn unwritable_profiles(state: &SiteLayer) -> Vec<String> {
    let map = state.map();
    let serving = map.disks().keys().copied().filter(|disk| !map.is_unavailable(*disk)).collect();
    let now = StopCheck { map, serving: &serving, full: &BTreeSet::new() };
    let used = state.used_profiles().into_iter().filter_map(|id| map.profiles().get(&id));
    let unwritable = used.filter(|profile| !has_enough_slots(&now, profile) && !now.can_form(profile));
    unwritable.map(|profile| profile.name().to_string()).collect()
}

/// Whether some group of the profile can take enough shards for a commit.
fn has_enough_slots(then: &StopCheck<'_>, profile: &Profile) -> bool {
    let mut groups = then.map.groups().values().filter(|group| group.profile == profile.id());
    groups.any(|group| group.slots.iter().filter(|slot| then.takes(slot)).count() >= profile.min_durable())
}

/// Whether enough slots of the group are on disks with room.
fn has_room(profile: &Profile, group: &Group, full_disks: &BTreeSet<DiskId>) -> bool {
    let room = group.slots.iter().filter(|slot| !full_disks.contains(&slot.disk)).count();
    room >= profile.min_durable()
}

/// Groups with the most slots on disks that are up, if enough for a commit are not on lost disks. A slow disk is better than no
/// disk. Only some groups are checked, since each put runs this search while many disks are down.
fn good_enough<'a>(state: &'a SiteLayer, profile: &Profile, spread: u64) -> Vec<&'a Group> {
    let map = state.map();
    let all = map.groups();
    let ids = u64::from(state.totals().next_group.max(1));
    let start = GroupId(u32::try_from(spread % ids).unwrap_or_default());
    let mut best = Vec::new();
    for (_, group) in all.range(start..).chain(all.range(..start)).take(PROBES_MAX) {
        let lost = group.slots.iter().filter(|slot| map.is_unavailable(slot.disk)).count();
        let is_suspect = |slot: &&Slot| map.disk_health(slot.disk) == Health::Suspect;
        let avoided = lost + group.slots.iter().filter(is_suspect).count();
        let enough = profile.slots().saturating_sub(lost) >= profile.min_durable();
        if group.profile == profile.id() && enough {
            best.push((avoided, group.below_policy, group));
        }
    }
    best.sort_by_key(|(avoided, below_policy, group)| (*avoided, *below_policy, group.id));
    best.into_iter().take(CHOICES).map(|(_, _, group)| group).collect()
}

/// Refuses a put for which the quotas have no room now. Clients of earlier releases do not name the key of the put, so only their
/// commits are checked.
///
/// # Errors
///
/// `QuotaExceeded`, `NoSuchBucket`, `InvalidRequest`; those of the store.
pub fn check_open(state: &SiteLayer, kv: &dyn KvRead, open: &wire::OpenPut) -> Result<()> {
    if open.key.is_empty() {
        return Ok(());
    }
    let bucket = BucketId(state.bucket(&open.tenant, &open.bucket)?.id);
    let bytes = open.bytes_hint.max(1);
    if let Some(part) = &open.part {
        let key = t::part_key(command_id(&part.upload)?, part.number);
        let before =
            || Ok(Usage::part(row::<wire::PartRow>(kv, t::PARTS, &key)?.map_or(0, |part| part.size)));
        return state.check_quota(bucket, Usage::part(bytes), before);
    }
    let latest = || row(kv, t::OBJECTS, &t::object_key(bucket, &open.key));
    state.check_quota(bucket, Usage::object(bytes), || {
        state.replaced(kv, bucket, &open.key, latest()?.as_ref())
    })
}
