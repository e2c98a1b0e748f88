//! Profiles by name, and the shards that a profile makes of the mean object.

use placement::{Copies, FailureDomain, Profile, ProfileSettings, SmallObjects};
use proto::limits::{RUN_BYTES_MAX, RUN_SHARDS_MAX, SHARD_BYTES_DEFAULT, SMALL_BYTES_MAX_DEFAULT};
use proto::{InvalidInput, ProfileId, wire};

/// The hint of a shard, with names and a key of ordinary length.
const HINT_BYTES: u64 = 150;

/// The profile `rs-K-M` with the default settings.
///
/// # Errors
///
/// When the name has another form, or no profile can have this code.
pub fn profile_named(name: &str) -> Result<Profile, InvalidInput> {
    let lower = name.trim().to_lowercase();
    let numbers = lower.strip_prefix("rs-").unwrap_or(&lower).split_once(['-', '+']);
    let Some((Ok(k), Ok(m))) = numbers.map(|(k, m)| (k.parse(), m.parse())) else {
        return Err(InvalidInput::new(format!(
            "{name:?} is not a profile: write for example rs-8-4, for 8 data shards and 4 parity shards"
        )));
    };
    let settings = ProfileSettings {
        name: format!("rs-{k}-{m}").parse()?,
        k,
        m,
        local_groups: 0,
        shard_bytes: SHARD_BYTES_DEFAULT as u32,
        failure_domain: FailureDomain::Rack,
        small: Some(SmallObjects { bytes_max: SMALL_BYTES_MAX_DEFAULT, profile: ProfileId(2) }),
        min_durable: None,
        refuse_below_policy: false,
    };
    Profile::parse(ProfileId(1), settings)
}

/// The profiles that the planner compares unless others are named.
pub fn usual_profiles() -> Vec<Profile> {
    ["rs-4-2", "rs-8-3", "rs-8-4", "rs-14-4", "rs-20-4"].into_iter().flat_map(profile_named).collect()
}

/// The profiles that the planner also compares if a site and further disks should be tolerated. Those for two sites come first.
pub fn profiles_for_sites() -> Vec<Profile> {
    ["rs-4-6", "rs-10-14", "rs-7-5", "rs-15-9", "rs-12-6"].into_iter().flat_map(profile_named).collect()
}

/// The shards of the mean object.
#[derive(Clone, Debug)]
pub(crate) struct Shape {
    /// The profile that stores the object: the chosen one, or its companion for small objects.
    pub(crate) profile: Profile,
    /// The space of a shard on its disk.
    pub(crate) record_bytes: f64,
    /// The bytes on all disks for each byte of the object.
    pub(crate) expansion: f64,
    /// The shards that a repair transfers at once.
    pub(crate) run_shards: f64,
}

impl Shape {
    pub(crate) fn new(chosen: &Profile, object_bytes: f64) -> Result<Self, InvalidInput> {
        let object_bytes = (object_bytes as u64).max(1);
        let copies = Copies::of(chosen);
        let profile = match chosen.small() {
            Some(small) if object_bytes <= small.bytes_max.into() => Profile::try_from(wire::Profile {
                k: 1,
                m: copies.all - 1,
                further_disks: copies.further_disks,
                local_groups: 0,
                min_durable: 0,
                ..wire::Profile::from(chosen)
            })?,
            _ => chosen.clone(),
        };
        let shard_bytes = u64::from(profile.shard_bytes());
        let slot_bytes = object_bytes.div_ceil(profile.k() as u64);
        let shards = slot_bytes.div_ceil(shard_bytes);
        let last_bytes = slot_bytes - (shards - 1) * shard_bytes;
        let stored = (shards - 1) * store::stored_bytes(shard_bytes, HINT_BYTES)
            + store::stored_bytes(last_bytes, HINT_BYTES);
        let runs = shards.div_ceil((RUN_BYTES_MAX as u64 / shard_bytes).min(RUN_SHARDS_MAX as u64));
        Ok(Self {
            record_bytes: stored as f64 / shards as f64,
            expansion: stored as f64 * profile.slots() as f64 / object_bytes as f64,
            run_shards: shards as f64 / runs as f64,
            profile,
        })
    }
}
