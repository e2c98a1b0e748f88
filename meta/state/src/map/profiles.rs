//! Profiles and their groups.

use std::borrow::Cow;

use placement::{
    Avoid, ClusterMap, Copies, FailureDomain, Group, Growth, NoLegalPlace, Profile, ProfileSettings,
    SLOTS_PER_DISK, SmallObjects, check_hardware, create_groups, create_spread_groups, create_substitutes,
    groups_wanted, pick_for_write,
};
use proto::limits::{BLOCK_BYTES, NAME_BYTES_MAX, SMALL_BYTES_MAX_DEFAULT};
use proto::{ErrorCode, GroupId, Level, ProfileId, ProfileName, wire};
use wire::outcome::Outcome;

use crate::db::error::{Error, Result, broken, invalid, refuse};
use crate::db::parse::next_id;
use crate::db::tables as t;
use crate::db::tx::Tx;
use crate::map::MapLayer;

/// Most slots per disk. More distinct sets of disks only make it likelier that three failures hit one of them.
const SLOTS_PER_DISK_MAX: u32 = 1000;
/// Substitute groups of one command.
pub const SUBSTITUTES_MAX: u32 = 64;
/// Groups that one command adds to a profile that grows.
const GROWTH_STEP: u32 = 256;

/// Suffix of the names of profiles that serve only the small objects of another profile.
pub(crate) const SMALL_SUFFIX: &str = ".small";

impl MapLayer {
    pub(crate) fn create_profile(&mut self, tx: &mut Tx<'_>, create: wire::CreateProfile) -> Result<Outcome> {
        let name: ProfileName = create.name.parse()?;
        let known = self.map.profile_named(name.as_str());
        let ids = match known.and_then(|known| Some((known.small()?.profile, known.id()))) {
            Some((small, main)) => (small, main, self.totals.next_profile),
            None => {
                let (small, next) = next_id(self.totals.next_profile, "profiles")?;
                let (main, next) = next_id(next, "profiles")?;
                (ProfileId(small), ProfileId(main), next)
            }
        };
        let (small, main) = parse_profiles(&create, name, ids.0, ids.1)?;
        let slots_per_disk = match create.slots_per_disk {
            0 => SLOTS_PER_DISK,
            slots @ 1..=SLOTS_PER_DISK_MAX => slots,
            slots => {
                let sentence = format!(
                    "slots_per_disk is {slots}; expected 1 to {SLOTS_PER_DISK_MAX}, or 0 for the default"
                );
                return Err(invalid(sentence));
            }
        };
        // Servers of the first level do not know the field. A profile that exists keeps its own number.
        let kept =
            known.map_or((self.level() >= Level::GROWTH).then_some(slots_per_disk), Profile::slots_per_disk);
        let (small, main) = (small.with_slots_per_disk(kept), main.with_slots_per_disk(kept));
        match known {
            Some(known) if *known == main => {}
            Some(known) => {
                let sentence = format!(
                    "profile {} exists with other settings ({}); take another name",
                    main.name(),
                    describe(known)
                );
                return Err(refuse(ErrorCode::AlreadyExists, sentence));
            }
            None => self.found_profiles(tx, small, main.clone(), slots_per_disk, ids.2)?,
        }
        let groups = self.map.groups().values().filter(|group| group.profile == main.id()).count();
        Ok(Outcome::CreateProfile(wire::CreateProfileReply {
            profile: Some(wire::Profile::from(&main)),
            groups: u32::try_from(groups).unwrap_or(u32::MAX),
        }))
    }

    fn found_profiles(
        &mut self,
        tx: &mut Tx<'_>,
        small: Profile,
        main: Profile,
        slots_per_disk: u32,
        next_profile: u32,
    ) -> Result<()> {
        if self.level() >= Level::TOPOLOGY {
            // The profile itself needs more than its companion.
            check_hardware(&self.map, &main).map_err(|none| no_place(&none))?;
        }
        let mut groups = Vec::new();
        let mut next = self.totals.next_group.max(1);
        for profile in [&small, &main] {
            let wanted = groups_wanted(&self.map, profile, slots_per_disk);
            let made = self.new_groups(&self.map, profile, wanted, next)?;
            next = after(&made, next)?;
            groups.extend(made);
        }
        for profile in [small, main] {
            let row = wire::Profile::from(&profile);
            self.map.put_profile(profile).map_err(broken)?;
            tx.put(t::PROFILES, t::number_key(row.id), &row);
        }
        self.totals.next_profile = next_profile;
        self.add_groups(tx, groups, next)
    }

    /// Forms groups on the remaining disks, unless enough groups can be written. If the profile refuses groups below its policy,
    /// only legal groups are formed.
    pub(crate) fn form_substitutes(
        &mut self,
        tx: &mut Tx<'_>,
        form: wire::FormSubstitutes,
    ) -> Result<Outcome> {
        let id = ProfileId(form.profile);
        let profile = self.profile(id)?;
        if form.groups == 0 || form.groups > SUBSTITUTES_MAX {
            return Err(invalid(format!(
                "{} substitute groups; expected 1 to {SUBSTITUTES_MAX}",
                form.groups
            )));
        }
        let wanted = usize::try_from(form.groups).unwrap_or(usize::MAX);
        let writable = pick_for_write(&self.map, id, &Avoid::default(), wanted, 0).len();
        let lacking = wanted.saturating_sub(writable);
        // Several writers may ask at once. The groups that the first one gets serve all of them.
        if let Some(count) = u32::try_from(lacking).ok().filter(|count| *count > 0) {
            let first = self.totals.next_group.max(1);
            let make = if profile.refuse_below_policy() { create_groups } else { create_substitutes };
            let made = make(&self.map, profile, count, GroupId(first)).map_err(|none| no_place(&none))?;
            let next = after(&made, first)?;
            self.add_groups(tx, made, next)?;
        }
        Ok(Outcome::Done(true))
    }

    /// Forms some of the legal groups that the profile lacks. They go to the disks with the fewest slots, and no data moves.
    pub(crate) fn grow_profile(&mut self, tx: &mut Tx<'_>, grow: wire::GrowProfile) -> Result<Outcome> {
        let profile = self.profile(ProfileId(grow.profile))?;
        let first = self.totals.next_group.max(1);
        let made = self.growth_step(&self.map, profile, first)?;
        if !made.is_empty() {
            let next = after(&made, first)?;
            self.add_groups(tx, made, next)?;
        }
        Ok(Outcome::Done(true))
    }

    /// A map with the groups that the leader would add to it.
    pub fn with_growth<'a>(&self, map: &'a ClusterMap) -> Cow<'a, ClusterMap> {
        let is_due = |profile: &&Profile| self.level() >= Level::GROWTH && Growth::of(map, profile).is_due();
        let mut growing = Vec::from_iter(map.profiles().values().filter(is_due));
        let mut grown = Cow::Borrowed(map);
        let mut next = self.totals.next_group.max(1);
        while !growing.is_empty() {
            growing.retain(|profile| {
                let made = self.growth_step(&grown, profile, next).unwrap_or_default();
                next = made.last().map_or(next, |last| last.id.0 + 1);
                !made.is_empty() && made.into_iter().all(|group| grown.to_mut().put_group(group).is_ok())
            });
        }
        grown
    }

    fn growth_step(&self, map: &ClusterMap, profile: &Profile, first: u32) -> Result<Vec<Group>> {
        match u32::try_from(Growth::of(map, profile).lacking()).unwrap_or(u32::MAX) {
            0 => Ok(Vec::new()),
            lacking => self.new_groups(map, profile, lacking.min(GROWTH_STEP), first),
        }
    }

    fn new_groups(&self, map: &ClusterMap, profile: &Profile, count: u32, first: u32) -> Result<Vec<Group>> {
        let create = if self.level() >= Level::TOPOLOGY { create_spread_groups } else { create_groups };
        create(map, profile, count, GroupId(first)).map_err(|none| no_place(&none))
    }

    /// The profile with this id.
    ///
    /// # Errors
    ///
    /// `NoSuchProfile`.
    pub fn profile(&self, id: ProfileId) -> Result<&Profile> {
        let profile = self.map.profiles().get(&id);
        profile.ok_or_else(|| refuse(ErrorCode::NoSuchProfile, format!("there is no profile {id}")))
    }

    fn add_groups(&mut self, tx: &mut Tx<'_>, groups: Vec<Group>, next: u32) -> Result<()> {
        for group in groups {
            self.put_group(tx, group)?;
        }
        self.totals.next_group = next;
        self.map_changed();
        Ok(())
    }

    /// Stores a profile with a stricter policy. Some of its groups may be below their policy then.
    pub(crate) fn replace_profile(&mut self, tx: &mut Tx<'_>, profile: Profile) -> Result<()> {
        let groups = self.map.groups().values().filter(|group| group.profile == profile.id());
        let groups = groups.map(|group| group.id).collect();
        tx.put(t::PROFILES, t::number_key(profile.id().0), &wire::Profile::from(&profile));
        self.map.put_profile(profile).map_err(broken)?;
        self.judge_again(tx, &groups)
    }

    /// Removes profiles with their groups, which the caller has found empty.
    pub(crate) fn remove_profiles(&mut self, tx: &mut Tx<'_>, profiles: &[ProfileId], groups: &[Group]) {
        for group in groups {
            self.work.forget_idle_group(group.id);
            tx.delete(t::GROUPS, t::number_key(group.id.0));
        }
        for id in profiles {
            self.map.remove_profile(*id);
            tx.delete(t::PROFILES, t::number_key(id.0));
        }
    }

    /// A profile, and the one of its small objects.
    pub fn with_companion(&self, id: ProfileId) -> impl Iterator<Item = &Profile> {
        let main = self.map.profiles().get(&id);
        main.into_iter().chain(main.and_then(|main| self.map.profiles().get(&main.small()?.profile)))
    }

    /// The profile of this name.
    ///
    /// # Errors
    ///
    /// When there is none that a bucket can have.
    pub fn profile_for_bucket(&self, name: &str) -> Result<ProfileId> {
        let name: ProfileName = name.parse()?;
        if name.as_str().ends_with(SMALL_SUFFIX) {
            let sentence =
                format!("profile {name} only serves small objects: name the profile without {SMALL_SUFFIX}");
            return Err(invalid(sentence));
        }
        let profile = self.map.profile_named(name.as_str());
        let missing =
            || refuse(ErrorCode::NoSuchProfile, format!("there is no profile {name}; create it first"));
        Ok(profile.ok_or_else(missing)?.id())
    }

    /// The name of a profile, or its id if it has been removed.
    pub fn profile_name(&self, profile: ProfileId) -> String {
        let known = self.map.profiles().get(&profile);
        known.map_or_else(|| profile.to_string(), |profile| profile.name().to_string())
    }
}

fn parse_profiles(
    create: &wire::CreateProfile,
    name: ProfileName,
    small_id: ProfileId,
    main_id: ProfileId,
) -> Result<(Profile, Profile)> {
    if name.as_str().ends_with(SMALL_SUFFIX) {
        return Err(invalid(format!("names that end in {SMALL_SUFFIX} are for the companions of profiles")));
    }
    let longest = NAME_BYTES_MAX - SMALL_SUFFIX.len();
    if name.as_str().len() > longest {
        return Err(invalid(format!("the profile name {name} has over {longest} bytes: shorten it")));
    }
    let bytes_max = match create.small_bytes_max {
        0 => SMALL_BYTES_MAX_DEFAULT,
        bytes_max => bytes_max,
    };
    let failure_domain = FailureDomain::from_wire(create.failure_domain)?;
    let small_name = format!("{name}{SMALL_SUFFIX}").parse()?;
    let main = Profile::parse(
        main_id,
        ProfileSettings {
            name,
            k: create.k,
            m: create.m,
            local_groups: create.local_groups,
            shard_bytes: create.shard_bytes,
            failure_domain,
            small: Some(SmallObjects { bytes_max, profile: small_id }),
            min_durable: Some(create.min_durable).filter(|min| *min > 0),
            refuse_below_policy: create.refuse_below_policy,
        },
    )?;
    let main = main.with_further_disks(create.further_disks)?;
    let copies = Copies::of(&main);
    let block = u32::try_from(BLOCK_BYTES).unwrap_or(u32::MAX);
    let small = Profile::parse(
        small_id,
        ProfileSettings {
            name: small_name,
            k: 1,
            m: copies.all - 1,
            local_groups: 0,
            // A small object is one shard.
            shard_bytes: bytes_max.div_ceil(block).saturating_mul(block),
            failure_domain,
            small: None,
            min_durable: None,
            refuse_below_policy: create.refuse_below_policy,
        },
    )?;
    Ok((small.with_further_disks(copies.further_disks)?, main))
}

fn after(made: &[Group], first: u32) -> Result<u32> {
    let next = u32::try_from(made.len()).ok().and_then(|made| first.checked_add(made));
    next.ok_or_else(|| invalid("the ids of groups are used up"))
}

fn describe(profile: &Profile) -> String {
    let small = profile.small().map_or(0, |small| small.bytes_max);
    let further = match profile.further_disks() {
        0 => String::new(),
        disks => format!(", further disks {disks}"),
    };
    format!(
        "k {}, m {} with {} local groups, shards of {} bytes, domain {}, small up to {small} bytes, min_durable {}, refuse_below_policy {}{further}",
        profile.k(),
        profile.m(),
        profile.local_groups().count(),
        profile.shard_bytes(),
        profile.failure_domain(),
        profile.min_durable(),
        profile.refuse_below_policy()
    )
}

pub(crate) fn no_place(none: &NoLegalPlace) -> Error {
    refuse(ErrorCode::NoLegalPlace, none.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// These numbers are a rule of `apply`. The copies need no more sites than the code, and keep its promise.
    #[test]
    fn small_objects_get_few_copies_at_each_site() {
        for (k, m, further_disks, copies, at_one_site) in [
            (15, 9, 1, 6, 2),
            (10, 14, 2, 6, 3),
            (4, 6, 1, 4, 2),
            (7, 5, 1, 6, 2),
            (3, 3, 1, 4, 2),
            (7, 5, 0, 6, 5),
        ] {
            let failure_domain = FailureDomain::Site.to_wire();
            let create = wire::CreateProfile {
                k,
                m,
                further_disks,
                failure_domain,
                shard_bytes: 1 << 20,
                ..Default::default()
            };
            let (small, main) =
                parse_profiles(&create, "sites".parse().unwrap(), ProfileId(1), ProfileId(2)).unwrap();
            assert_eq!((small.slots(), small.domain_slots_max()), (copies, at_one_site), "{k}+{m}");
            let sites = |profile: &Profile| profile.slots().div_ceil(profile.domain_slots_max());
            assert!(sites(&small) <= sites(&main) && small.further_disks() >= further_disks, "{k}+{m}");
        }
    }
}
