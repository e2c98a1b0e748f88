//! Erasure-code profiles.

use proto::limits::{BLOCK_BYTES, SHARD_BYTES_MAX, SHARD_BYTES_MIN, SLOTS_MAX};
use proto::{InvalidInput, LocalGroups, ProfileId, ProfileName, SlotIndex, wire};

use crate::domain::FailureDomain;
use crate::group::{slot_bit, slot_indices};

/// Where small objects are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SmallObjects {
    /// Largest size of these objects.
    pub bytes_max: u32,
    /// The profile of these objects, with `k = 1`.
    pub profile: ProfileId,
}

/// The input of [`Profile::parse`].
#[derive(Clone, Debug)]
pub struct ProfileSettings {
    /// The profile's name.
    pub name: ProfileName,
    /// Data shards of a stripe.
    pub k: u32,
    /// Parity shards of a stripe.
    pub m: u32,
    /// Number of groups of data shards that have a parity shard of their own. With 0, every parity shard covers all data shards.
    pub local_groups: u32,
    /// Bytes of a shard of a full stripe.
    pub shard_bytes: u32,
    /// At most [`Profile::domain_slots_max`] slots of a group lie in one domain of this kind.
    pub failure_domain: FailureDomain,
    /// Where small objects are stored; `None` when they have no profile of their own.
    pub small: Option<SmallObjects>,
    /// Number of durable shards of each stripe that a commit needs. `None` stands for one more than the number that always
    /// suffices to read the stripe.
    pub min_durable: Option<u32>,
    /// Whether a put fails if only groups below policy are left.
    pub refuse_below_policy: bool,
}

/// An erasure-code profile that keeps all rules. Every value of this type can be stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    id: ProfileId,
    name: ProfileName,
    k: u8,
    m: u8,
    local_groups: LocalGroups,
    shard_bytes: u32,
    failure_domain: FailureDomain,
    small: Option<SmallObjects>,
    min_durable: u8,
    refuse_below_policy: bool,
    slots_per_disk: Option<u32>,
    /// Less than [`Self::losses_max`], and 0 unless the failure domain is the site.
    further_disks: u8,
}

impl Profile {
    /// Checks `settings`.
    ///
    /// # Errors
    ///
    /// The error names the broken rule and the values that are accepted.
    pub fn parse(id: ProfileId, settings: ProfileSettings) -> Result<Self, InvalidInput> {
        let bad = |rule: String| InvalidInput::new(format!("profile {}: {rule}", settings.name));
        if id.0 == 0 {
            return Err(bad("0 stands for no profile and cannot be an id".into()));
        }
        let (k, m) = parse_code(settings.k, settings.m).map_err(bad)?;
        check_shard_bytes(settings.shard_bytes).map_err(bad)?;
        let (data, parity) = (usize::from(k), usize::from(m));
        let local_groups = LocalGroups::parse(data, parity, settings.local_groups);
        let local_groups = local_groups.map_err(|error| bad(error.to_string()))?;
        let slots = data + parity;
        let needed = slots - local_groups.losses_max(parity);
        let min_durable = parse_min_durable(needed, slots, settings.min_durable).map_err(bad)?;
        if let Some(small) = settings.small {
            check_small(id, small).map_err(bad)?;
        }
        Ok(Self {
            id,
            k,
            m,
            local_groups,
            min_durable,
            name: settings.name,
            shard_bytes: settings.shard_bytes,
            failure_domain: settings.failure_domain,
            small: settings.small,
            refuse_below_policy: settings.refuse_below_policy,
            slots_per_disk: None,
            further_disks: 0,
        })
    }

    /// The same profile with the number of slots that the average disk should keep as the cluster grows.
    #[must_use]
    pub fn with_slots_per_disk(self, slots_per_disk: Option<u32>) -> Self {
        Self { slots_per_disk, ..self }
    }

    /// The same profile with another failure domain. Only the domain site keeps the further disks.
    #[must_use]
    pub fn with_failure_domain(self, failure_domain: FailureDomain) -> Self {
        let further_disks = if failure_domain == FailureDomain::Site { self.further_disks } else { 0 };
        Self { failure_domain, further_disks, ..self }
    }

    /// The same profile, whose data tolerates the loss of a site and of this many further disks.
    ///
    /// # Errors
    ///
    /// When the failure domain is not the site, or no slot would be left for a site.
    pub fn with_further_disks(self, disks: u32) -> Result<Self, InvalidInput> {
        let bad = |rule: String| Err(InvalidInput::new(format!("profile {}: {rule}", self.name)));
        if disks > 0 && self.failure_domain != FailureDomain::Site {
            return bad(format!("further disks need the failure domain site, not {}", self.failure_domain));
        }
        match u8::try_from(disks) {
            Ok(further_disks) if usize::from(further_disks) < self.losses_max() => {
                Ok(Self { further_disks, ..self })
            }
            _ => bad(format!(
                "its code tolerates {} lost shards, and a site has at least one: ask for fewer further disks than that, or take more parity",
                self.losses_max()
            )),
        }
    }

    /// The same profile with the larger failure domain and the larger number of further disks.
    ///
    /// # Errors
    ///
    /// As [`with_further_disks`](Self::with_further_disks).
    pub fn at_least(&self, failure_domain: FailureDomain, further_disks: u32) -> Result<Self, InvalidInput> {
        let larger = self.clone().with_failure_domain(self.failure_domain.max(failure_domain));
        larger.with_further_disks(self.further_disks().max(further_disks))
    }

    /// The policy of substitute groups. If the disks cannot give the further disks, a group should still tolerate a site.
    pub(crate) fn without_further_disks(&self) -> Self {
        Self { further_disks: 0, ..self.clone() }
    }

    /// The disks that may fail in addition to a whole site.
    pub fn further_disks(&self) -> u32 {
        self.further_disks.into()
    }

    /// The most slots that a legal group has in one failure domain; at least 1.
    pub fn domain_slots_max(&self) -> usize {
        self.losses_max() - usize::from(self.further_disks)
    }

    /// The number of slots that the average disk should keep; `None` when the profile does not say.
    pub fn slots_per_disk(&self) -> Option<u32> {
        self.slots_per_disk
    }

    /// The profile's id, which is never 0.
    pub fn id(&self) -> ProfileId {
        self.id
    }

    /// The profile's name.
    pub fn name(&self) -> &ProfileName {
        &self.name
    }

    /// Data shards of a stripe; at least 1.
    pub fn k(&self) -> usize {
        usize::from(self.k)
    }

    /// Parity shards of a stripe; at least 1.
    pub fn m(&self) -> usize {
        usize::from(self.m)
    }

    /// The groups of data shards that have a parity shard of their own.
    pub fn local_groups(&self) -> LocalGroups {
        self.local_groups
    }

    /// Number of slots that may be lost at once, whichever they are: `m`, or fewer with local groups.
    pub fn losses_max(&self) -> usize {
        self.local_groups.losses_max(self.m())
    }

    /// Number of slots that determine all other slots, whichever they are: `k`, or more with local groups.
    pub fn slots_needed(&self) -> usize {
        self.slots() - self.losses_max()
    }

    /// Whether the slots in `present`, as bits, determine all others.
    pub fn can_read(&self, present: u32) -> bool {
        self.local_groups.determine(self.k(), self.m(), present)
    }

    /// Whether the slots in `present`, as bits, determine the slot `slot`.
    pub fn can_make(&self, present: u32, slot: SlotIndex) -> bool {
        self.local_groups.determine_slot(self.k(), self.m(), present, slot.0.into())
    }

    /// Slots of a group: `k + m`, at most [`SLOTS_MAX`].
    pub fn slots(&self) -> usize {
        self.k() + self.m()
    }

    /// All slots of a group, as bits.
    pub fn all_slots(&self) -> u32 {
        slot_indices().take(self.slots()).fold(0, |slots, index| slots | slot_bit(index))
    }

    /// Bytes of a shard of a full stripe.
    pub fn shard_bytes(&self) -> u32 {
        self.shard_bytes
    }

    /// The bytes of an object in a full stripe.
    pub fn stripe_bytes(&self) -> u64 {
        self.k() as u64 * u64::from(self.shard_bytes())
    }

    /// At most [`Self::domain_slots_max`] slots of a group lie in one domain of this kind.
    pub fn failure_domain(&self) -> FailureDomain {
        self.failure_domain
    }

    /// Where small objects are stored.
    pub fn small(&self) -> Option<SmallObjects> {
        self.small
    }

    /// Number of durable shards of each stripe that a commit needs: [`Self::slots_needed`] to `k + m`.
    pub fn min_durable(&self) -> usize {
        usize::from(self.min_durable)
    }

    /// Whether a put fails if only groups below policy are left.
    pub fn refuse_below_policy(&self) -> bool {
        self.refuse_below_policy
    }

    /// Whether data that was written under `other` can be read under this profile, since both have the same code.
    pub fn same_code(&self, other: &Self) -> bool {
        (self.k, self.m, self.local_groups, self.shard_bytes)
            == (other.k, other.m, other.local_groups, other.shard_bytes)
    }
}

fn parse_code(k: u32, m: u32) -> Result<(u8, u8), String> {
    let slots = u64::from(k) + u64::from(m);
    match (u8::try_from(k), u8::try_from(m)) {
        (Ok(0), _) => Err("k is 0; a stripe needs at least one data shard".into()),
        (_, Ok(0)) => Err("m is 0; without parity the loss of any disk loses data: m is at least 1".into()),
        (Ok(k), Ok(m)) if usize::from(k) + usize::from(m) <= SLOTS_MAX => Ok((k, m)),
        _ => Err(format!("k + m is {slots}; at most {SLOTS_MAX} slots are allowed")),
    }
}

fn check_shard_bytes(shard_bytes: u32) -> Result<(), String> {
    let right = usize::try_from(shard_bytes)
        .is_ok_and(|b| (SHARD_BYTES_MIN..=SHARD_BYTES_MAX).contains(&b) && b.is_multiple_of(BLOCK_BYTES));
    if right {
        return Ok(());
    }
    Err(format!(
        "a shard of {shard_bytes} bytes is not allowed; expected a multiple of {BLOCK_BYTES} from \
         {SHARD_BYTES_MIN} to {SHARD_BYTES_MAX}"
    ))
}

/// Checks `min_durable`. Any `needed` slots determine all `slots`.
fn parse_min_durable(needed: usize, slots: usize, min_durable: Option<u32>) -> Result<u8, String> {
    let min = min_durable.map_or(needed + 1, |min| usize::try_from(min).unwrap_or(usize::MAX));
    u8::try_from(min).ok().filter(|_| (needed..=slots).contains(&min)).ok_or_else(|| {
        format!("min_durable is {min}; expected from {needed}, which are enough to read, to k + m = {slots}")
    })
}

fn check_small(id: ProfileId, small: SmallObjects) -> Result<(), String> {
    if small.profile == id {
        return Err("small objects cannot go to the profile itself".into());
    }
    if small.profile.0 == 0 || small.bytes_max == 0 {
        return Err("small objects need both a size and a profile".into());
    }
    if usize::try_from(small.bytes_max).is_ok_and(|bytes| bytes <= SHARD_BYTES_MAX) {
        return Ok(());
    }
    Err(format!("small objects of {} bytes do not fit one shard of {SHARD_BYTES_MAX}", small.bytes_max))
}

impl TryFrom<wire::Profile> for Profile {
    type Error = InvalidInput;

    fn try_from(wire: wire::Profile) -> Result<Self, InvalidInput> {
        let small = match (wire.small_bytes_max, wire.small_profile) {
            (0, 0) => None,
            (bytes_max, profile) => Some(SmallObjects { bytes_max, profile: ProfileId(profile) }),
        };
        let settings = ProfileSettings {
            name: wire.name.parse()?,
            k: wire.k,
            m: wire.m,
            local_groups: wire.local_groups,
            shard_bytes: wire.shard_bytes,
            failure_domain: FailureDomain::from_wire(wire.failure_domain)?,
            small,
            min_durable: Some(wire.min_durable).filter(|min| *min > 0),
            refuse_below_policy: wire.refuse_below_policy,
        };
        let slots_per_disk = Some(wire.slots_per_disk).filter(|slots| *slots > 0);
        let profile = Self::parse(ProfileId(wire.id), settings)?.with_slots_per_disk(slots_per_disk);
        profile.with_further_disks(wire.further_disks)
    }
}

impl From<&Profile> for wire::ErasureCode {
    fn from(profile: &Profile) -> Self {
        Self { k: profile.k() as u64, m: profile.m() as u64, local_groups: profile.local_groups().to_wire() }
    }
}

impl From<&Profile> for wire::Profile {
    fn from(profile: &Profile) -> Self {
        Self {
            id: profile.id.0,
            name: profile.name.to_string(),
            k: profile.k.into(),
            m: profile.m.into(),
            local_groups: profile.local_groups.to_wire(),
            shard_bytes: profile.shard_bytes,
            failure_domain: profile.failure_domain.to_wire(),
            small_bytes_max: profile.small.map_or(0, |small| small.bytes_max),
            small_profile: profile.small.map_or(0, |small| small.profile.0),
            min_durable: profile.min_durable.into(),
            refuse_below_policy: profile.refuse_below_policy,
            slots_per_disk: profile.slots_per_disk.unwrap_or_default(),
            further_disks: profile.further_disks(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wire() -> wire::Profile {
        wire::Profile {
            id: 2,
            name: "rs-4-2".into(),
            k: 4,
            m: 2,
            shard_bytes: 1 << 20,
            failure_domain: 3,
            small_bytes_max: 65_536,
            small_profile: 1,
            ..Default::default()
        }
    }

    /// A valid profile passes, gets its default, and survives encoding and decoding.
    #[test]
    fn good_profiles_round_trip() {
        let profile = Profile::try_from(wire()).unwrap();
        assert_eq!((profile.slots(), profile.min_durable()), (6, 5));
        assert_eq!(Profile::try_from(wire::Profile::from(&profile)).unwrap(), profile);
    }

    /// With local groups, one loss fewer is always tolerated. After four losses, the remaining slots may still be enough.
    #[test]
    fn local_groups_are_kept() {
        let wire = wire::Profile { name: "lrc-12-2-2".into(), k: 12, m: 4, local_groups: 2, ..wire() };
        let profile = Profile::try_from(wire).unwrap();
        assert_eq!((profile.losses_max(), profile.slots_needed(), profile.min_durable()), (3, 13, 14));
        assert!(profile.can_read(0b1111_1111_0011_1100) && !profile.can_read(0xfff0));
        assert_eq!(Profile::try_from(wire::Profile::from(&profile)).unwrap(), profile);
    }

    /// Each rule refuses values that break it, and the error names the rule.
    #[test]
    fn each_rule_is_named() {
        type Break = fn(&mut wire::Profile);
        let cases: [(Break, &str); 17] = [
            (|p| p.id = 0, "cannot be an id"),
            (|p| p.name = "RS".into(), "allowed are"),
            (|p| p.k = 0, "k is 0"),
            (|p| p.m = 0, "m is 0"),
            (|p| p.k = 23, "at most 24"),
            (|p| (p.k, p.m) = (u32::MAX, u32::MAX), "k + m is 8589934590"),
            (|p| p.shard_bytes = 65_537, "multiple of 65536"),
            (|p| p.shard_bytes = 0, "multiple of 65536"),
            (|p| p.failure_domain = 0, "failure domain 0"),
            (|p| p.min_durable = 3, "from 4, which are enough to read, to k + m = 6"),
            (|p| p.min_durable = 7, "from 4, which are enough to read, to k + m = 6"),
            (|p| p.local_groups = 2, "2 local groups with k = 4 and m = 2"),
            (|p| p.small_profile = 2, "itself"),
            (|p| p.small_profile = 0, "both a size and a profile"),
            (|p| p.small_bytes_max = u32::MAX, "do not fit"),
            (|p| p.further_disks = 1, "need the failure domain site, not rack"),
            (|p| (p.failure_domain, p.further_disks) = (4, 2), "fewer further disks"),
        ];
        for (spoil, part) in cases {
            let mut bad = wire();
            spoil(&mut bad);
            let error = Profile::try_from(bad).expect_err(part).to_string();
            assert!(error.contains(part), "expected {part:?} in {error:?}");
        }
    }
}
