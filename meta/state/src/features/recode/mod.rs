//! Recoding: stored extents change their erasure code, and the rows of versions stay as they are.
//!
//! Operators sign an order, which begins a task. Two storage nodes sign that new extents have the bytes of old ones, and `swap`
//! adds the new extents with a *forwarding row* for each old one. From then on, [`forwarding`](crate::map::forwarding) leads each
//! lookup to the new extents. The old ones stay and are repaired until no backup needs them, and `release` then moves them to the
//! garbage.
//!
//! This file has the task, and the rule that says which extents it covers. The leader finds the work, in `meta/src/leader/recode`.

mod keep_old;
mod release;
pub(crate) mod swap;

use placement::{Group, Profile};
use proto::{BucketId, ErrorCode, ProfileId, wire};
use wire::change_request::Change;

use crate::db::error::{Result, invalid, refuse};
use crate::db::tx::Tx;
use crate::map::tasks::{Job, Progress, Recoding, Task};
use crate::sites::SiteLayer;

pub(crate) use keep_old::keep_old;
pub use keep_old::{check_keep_time, due_ms};
pub use release::{is_sound, obstacle_to_release};
pub(crate) use release::{record_kept_backups, release_extents};
pub(crate) use swap::{signed_swaps, swap_extents};

/// Recodings that run or are paused at once. Other tasks need room, too.
const ACTIVE_MAX: usize = 64;

/// The data that a recoding covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// All extents of a profile and of its companion.
    Profile(ProfileId),
    /// The extents of a bucket's versions and uploads.
    Bucket(BucketId),
}

/// An order whose names exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Conversion {
    /// The data that changes its profile.
    pub source: Source,
    /// The new profile.
    pub to: ProfileId,
    may_weaken: bool,
}

/// The decision about one extent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination {
    /// The extent has the new profile already, or is not covered.
    Stays,
    /// The extent would tolerate fewer failures, and operators have not approved that.
    StaysStronger,
    /// The extent gets this profile.
    Profile(ProfileId),
}

/// Whether `new` tolerates fewer losses than `old`, has a smaller failure domain, or promises fewer further disks.
pub fn is_weaker(new: &Profile, old: &Profile) -> bool {
    new.losses_max() < old.losses_max()
        || new.failure_domain() < old.failure_domain()
        || new.further_disks() < old.further_disks()
}

/// Whether a recoding would make large or small objects weaker. A profile for sites may have more parity, and yet fewer copies.
pub fn weakens(state: &SiteLayer, new: &Profile, old: &Profile) -> bool {
    let mut pairs = state.with_companion(new.id()).zip(state.with_companion(old.id()));
    pairs.any(|(new, old)| is_weaker(new, old))
}

/// Checks an order, apart from its approval of a weaker code. Returns it with the profile that the data has now.
///
/// # Errors
///
/// When a name does not exist, or another recoding is in the way.
pub fn check_recode<'a>(state: &'a SiteLayer, order: &wire::Recode) -> Result<(Conversion, &'a Profile)> {
    state.check_level_of(&Change::Recode(order.clone()))?;
    let to = state.profile_for_bucket(&order.to)?;
    let (source, from) = match (order.from.as_str(), order.bucket.as_str()) {
        ("", bucket) => {
            state.check_serving()?;
            let bucket = state.bucket(&order.tenant, bucket)?;
            let former = Some(ProfileId(bucket.former_profile))
                .filter(|former| bucket.profile == to.0 && state.map().profiles().contains_key(former));
            (Source::Bucket(BucketId(bucket.id)), former.unwrap_or(ProfileId(bucket.profile)))
        }
        (from, "") if state.map().profile_named(from).is_none() => {
            let sentence = format!("there is no profile {from:?}: see `clusterctl profile ls`");
            return Err(refuse(ErrorCode::NoSuchProfile, sentence));
        }
        (from, "") => state.profile_for_bucket(from).map(|from| (Source::Profile(from), from))?,
        _ => return Err(invalid("a recoding is of a profile or of a bucket: name one of them")),
    };
    if source == Source::Profile(to) {
        return Err(invalid(format!("the data has profile {} already: name another one", order.to)));
    }
    if state.profile_of_copies() == Some(from) {
        return Err(invalid(format!(
            "this vault stores new copies with profile {}: first give it the new one with `clusterctl vault follow --profile {}`",
            order.from, order.to
        )));
    }
    if state.map().nodes().len() < 2 {
        return Err(invalid("a second storage node has to compare the new shards: add one"));
    }
    // With two new profiles, a shared extent could change back and forth.
    if let Some((task, other)) =
        conversions(state).find(|(_, other)| other.to != to || other.source == source)
    {
        let sentence = format!(
            "{} {}: wait for its end, or type `clusterctl task cancel {}`",
            task,
            if other.to == to {
                "has this data already"
            } else {
                "runs, and all recodings at a time need the same new profile"
            },
            task.id
        );
        return Err(refuse(ErrorCode::Locked, sentence));
    }
    if conversions(state).count() >= ACTIVE_MAX {
        return Err(invalid(format!(
            "{ACTIVE_MAX} recodings run at once: wait for some, or recode their whole profile"
        )));
    }
    Ok((Conversion { source, to, may_weaken: order.may_weaken }, state.profile(from)?))
}

/// Begins the task of an order that has its signatures.
pub(crate) fn begin_recode(state: &mut SiteLayer, tx: &mut Tx<'_>, order: &wire::Recode) -> Result<()> {
    let (conversion, from) = check_recode(state, order)?;
    if state.level() >= proto::Level::CORRECTIONS {
        check_keep_time(order.keep_ms)?;
    }
    if weakens(state, state.profile(conversion.to)?, from) && !order.may_weaken {
        let sentence = format!(
            "profile {} tolerates fewer failures than {}: add --allow-weaker, and have a second operator approve it",
            order.to,
            from.name()
        );
        return Err(refuse(ErrorCode::ApprovalNeeded, sentence));
    }
    let bucket = match conversion.source {
        Source::Bucket(bucket) => Some(bucket),
        Source::Profile(_) => None,
    };
    // Nobody has counted the extents, so only the bytes have a total.
    let extents = Progress::of(0, bytes_of_source(state, conversion.source));
    let job = Job::Recoding(Recoding { order: order.clone(), bucket, kept_bytes: 0, extents });
    let task =
        Task { limit_bytes_per_s: order.limit_bytes_per_s, ..Task::new(state.take_task_id()?, tx.now, job) };
    state.put_task(tx, task);
    Ok(())
}

/// The recodings that run or are paused. A task counts only with its signed order, which a snapshot cannot invent.
pub fn conversions(state: &SiteLayer) -> impl Iterator<Item = (&Task, Conversion)> {
    state.tasks().active().filter_map(|task| {
        let Job::Recoding(Recoding { order, bucket, .. }) = &task.job else { return None };
        if !state.signed_recodes().any(|signed| signed == order) {
            return None;
        }
        let named = |name: &str| state.map().profile_named(name).map(Profile::id);
        let source = match order.from.as_str() {
            "" => Source::Bucket((*bucket)?),
            from => Source::Profile(named(from)?),
        };
        Some((task, Conversion { source, to: named(&order.to)?, may_weaken: order.may_weaken }))
    })
}

/// Decides about an extent of this group. The caller knows whether a bucket has the extent.
pub fn destination(
    state: &SiteLayer,
    conversion: Conversion,
    group: &Group,
    row: &wire::ExtentRow,
) -> Destination {
    let find = |main| state.with_companion(main).find(|profile| profile.id() == group.profile);
    let (old, is_own) = match conversion.source {
        Source::Profile(from) => (find(from), true),
        // The extent of a copy may belong to a version in another bucket, too.
        Source::Bucket(bucket) => (state.map().profiles().get(&group.profile), row.bucket == bucket.0),
    };
    let is_fit = |profile: &&Profile| profile.small().is_none_or(|small| row.length > small.bytes_max.into());
    match old.zip(state.with_companion(conversion.to).find(is_fit)).filter(|_| find(conversion.to).is_none())
    {
        None => Destination::Stays,
        Some((old, new)) if is_weaker(new, old) && !(conversion.may_weaken && is_own) => {
            // A profile for sites keeps few copies of small objects. Its stripes may still be as strong as the old ones.
            match state.map().profiles().get(&conversion.to) {
                Some(main) if !is_weaker(main, old) => Destination::Profile(main.id()),
                _ => Destination::StaysStronger,
            }
        }
        Some((_, new)) => Destination::Profile(new.id()),
    }
}

/// The groups of a profile and of its companion.
pub fn groups_of(state: &SiteLayer, profile: ProfileId) -> impl Iterator<Item = &Group> {
    let ids = Vec::from_iter(state.with_companion(profile).map(Profile::id));
    state.map().groups().values().filter(move |group| ids.contains(&group.profile))
}

/// The bytes that a profile still has to give up, or all bytes of a bucket but those of its deleted versions.
pub fn bytes_of_source(state: &SiteLayer, source: Source) -> u64 {
    match source {
        Source::Profile(id) => {
            groups_of(state, id).map(|group| state.current_bytes(group.id)).fold(0, u64::saturating_add)
        }
        Source::Bucket(id) => state
            .bucket_rows()
            .get(&id)
            .map_or(0, |row| row.bytes.saturating_add(row.older_bytes).saturating_add(row.upload_bytes)),
    }
}

/// The tenants and names of the buckets that still have to get the new profile.
pub fn buckets_to_switch(state: &SiteLayer, conversion: Conversion) -> impl Iterator<Item = (&str, &str)> {
    let is_due = move |row: &&wire::BucketRow| {
        row.clearing.is_none() && conversion.empties(row, ProfileId(row.profile))
    };
    state.bucket_rows().values().filter(is_due).filter_map(|row| state.names_of(BucketId(row.id)))
}

/// Describes a bucket or a vault that may still write extents that the recoding would have to cover.
pub fn writer_of(state: &SiteLayer, conversion: Conversion) -> Option<String> {
    if state.profile_of_copies().is_some_and(|id| conversion.source == Source::Profile(id)) {
        return Some(
            "this vault stores new copies with the old profile: type `clusterctl vault follow --profile NAME`"
                .to_owned(),
        );
    }
    let writes = |row: &&wire::BucketRow| {
        row.clearing.is_none() && state.profiles_of(row).both().any(|id| conversion.empties(row, id))
    };
    let row = state.bucket_rows().values().filter(writes).max_by_key(|row| row.former_profile_until_ms)?;
    let (tenant, name) = state.names_of(BucketId(row.id))?;
    let until = proto::Timestamp::from_millis(row.former_profile_until_ms).max(state.cluster_time());
    Some(format!("running puts to {tenant}/{name} may use the old profile until {until}"))
}

/// Whether a recoding has no writers and no old extents left. Only the leader knows whether it has found all extents.
pub fn may_end_recode(state: &SiteLayer, task: &Task) -> bool {
    matches!(task.job, Job::Recoding(Recoding { kept_bytes: 0, .. }))
        && conversions(state)
            .any(|(other, conversion)| other.id == task.id && writer_of(state, conversion).is_none())
}

impl Conversion {
    /// Whether operators have approved a code that tolerates fewer failures.
    pub fn may_weaken(self) -> bool {
        self.may_weaken
    }

    /// The order as it applies to extents that several versions share. Operators who approve a weaker code for one bucket have not
    /// approved it for the copies in other buckets.
    #[must_use]
    pub fn for_shared_extents(self) -> Self {
        Self { may_weaken: self.may_weaken && matches!(self.source, Source::Profile(_)), ..self }
    }

    /// Whether the recoding takes the bytes of this bucket out of this profile.
    pub(crate) fn empties(self, bucket: &wire::BucketRow, profile: ProfileId) -> bool {
        match self.source {
            Source::Profile(from) => profile == from,
            Source::Bucket(id) => id.0 == bucket.id && profile != self.to,
        }
    }
}
