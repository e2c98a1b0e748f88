//! The proposals for several profiles, and the choice among them.

use std::mem::discriminant;

use placement::Profile;
use proto::InvalidInput;

use crate::{Gain, Obstacle, Present, Proposal, Wish, profile_named, profiles_for_sites, usual_profiles};

/// The largest state of one Raft group; see `docs/operators/set-up/sizing.md`.
pub(crate) const METADATA_BYTES_MAX: f64 = 250e9;
/// A safer profile is worth this many more disks, in percent.
const SAFER_PERCENT: u64 = 2;
/// Profiles for two racks or for unreliable disks, which the planner suggests if no usual one fits.
const RARE_PROFILES: [&str; 3] = ["rs-4-4", "rs-6-6", "rs-12-6"];
/// The most changes that are tried one after another.
const CHANGES_MAX: usize = 6;

/// The answer of the planner.
#[derive(Debug)]
pub struct Comparison {
    pub(crate) wish: Wish,
    pub(crate) present: Option<Present>,
    pub(crate) candidates: Vec<Candidate>,
    /// The hardware of the recommended profile that the data needs after one year, if the plan is for more years.
    pub(crate) first_year: Option<Proposal>,
    /// The name of the recommended profile, or the smallest changes that together make the wish possible.
    pub verdict: Result<String, Vec<Obstacle>>,
}

/// One of the compared profiles.
#[derive(Debug)]
pub(crate) struct Candidate {
    pub(crate) profile: Profile,
    pub(crate) proposal: Result<Proposal, Obstacle>,
    pub(crate) gain: Option<Gain>,
}

impl Comparison {
    /// Compares the profiles, all with the failure domain of the wish. Of two with the same code or name, the first one counts.
    ///
    /// # Errors
    ///
    /// When a figure of the wish is out of range.
    pub fn new(wish: Wish, profiles: Vec<Profile>, present: Option<Present>) -> Result<Self, InvalidInput> {
        wish.check()?;
        let candidates = evaluate(&wish, &profiles, present.as_ref());
        let verdict = judge(&wish, &candidates).map_err(|first| changes(wish.clone(), &profiles, first));
        let mut comparison = Self { wish, present, candidates, first_year: None, verdict };
        comparison.first_year = comparison.plan_first_year();
        Ok(comparison)
    }

    /// The recommended profile, with its hardware.
    pub(crate) fn recommended(&self) -> Option<(&Candidate, &Proposal)> {
        let name = self.verdict.as_ref().ok()?;
        possible(&self.candidates).find(|(candidate, _)| candidate.profile.name().as_str() == name)
    }

    /// Disks get cheaper and wear out, so nobody should buy today what the data needs in five years.
    fn plan_first_year(&self) -> Option<Proposal> {
        let (candidate, last_year) = self.recommended()?;
        let mut wish = self.wish.clone();
        if wish.demand.growth_percent <= 0.0 || wish.demand.years <= 1 {
            return None;
        }
        wish.demand.years = 1;
        Proposal::new(&wish, &candidate.profile).ok().filter(|first| first.disks < last_year.disks)
    }
}

fn evaluate(wish: &Wish, profiles: &[Profile], present: Option<&Present>) -> Vec<Candidate> {
    let mut candidates: Vec<Candidate> = Vec::new();
    for profile in profiles {
        let is_same =
            |known: &Candidate| known.profile.same_code(profile) || known.profile.name() == profile.name();
        if !candidates.iter().any(is_same) {
            candidates.push(Candidate::new(wish, profile, present));
        }
    }
    candidates
}

impl Candidate {
    /// The candidate with the code of `profile`, and the policy of the wish.
    fn new(wish: &Wish, profile: &Profile, present: Option<&Present>) -> Self {
        let further_disks = wish.hardware.further_disks;
        let profile = profile.clone().with_failure_domain(wish.hardware.failure_domain);
        let Ok(profile) = profile.clone().with_further_disks(further_disks) else {
            return Self {
                profile,
                proposal: Err(Obstacle::Parity { needed: further_disks + 1 }),
                gain: None,
            };
        };
        let gain = present.and_then(|present| present.gain(wish, &profile));
        Self { proposal: Proposal::new(wish, &profile), gain, profile }
    }
}

/// Another profile needs no other kind of hardware, so that change comes before larger disks and more racks.
fn judge(wish: &Wish, candidates: &[Candidate]) -> Result<String, Obstacle> {
    check_metadata(wish)?;
    if let Some(profile) = recommend(wish, candidates) {
        return Ok(profile.name().to_string());
    }
    let mut rare = Vec::from_iter(RARE_PROFILES.into_iter().flat_map(profile_named));
    if wish.hardware.further_disks > 0 {
        rare.extend(profiles_for_sites());
    }
    for mut others in [usual_profiles(), rare] {
        others.retain(|other| !candidates.iter().any(|known| known.profile.same_code(other)));
        if let Some(profile) = recommend(wish, &evaluate(wish, &others, None)) {
            return Err(Obstacle::Profile { name: profile.name().to_string() });
        }
    }
    let least_risk = possible(candidates).map(|(_, proposal)| proposal.risk.total()).fold(1.0, f64::min);
    let of_hardware = candidates.iter().filter_map(|candidate| candidate.proposal.clone().err()).min();
    Err(of_hardware.unwrap_or(Obstacle::Risk { one_in: least_risk.recip() as u64 }))
}

/// Makes one change after another until the wish is possible, since a change may uncover the next obstacle.
fn changes(mut wish: Wish, profiles: &[Profile], first: Obstacle) -> Vec<Obstacle> {
    let mut changes = vec![first];
    for _ in 0..CHANGES_MAX {
        match changes.last() {
            Some(Obstacle::SmallDisks { disk_bytes }) => wish.hardware.disk_bytes = *disk_bytes,
            Some(Obstacle::Racks { needed }) => wish.hardware.racks = *needed,
            Some(Obstacle::Metadata { clusters }) => wish.demand.scale_to(wish.demand.bytes / clusters),
            _ => break,
        }
        let Err(next) = judge(&wish, &evaluate(&wish, profiles, None)) else { break };
        changes.retain(|earlier| discriminant(earlier) != discriminant(&next));
        changes.push(next);
    }
    changes
}

/// The profiles that the hardware allows.
pub(crate) fn possible(candidates: &[Candidate]) -> impl Iterator<Item = (&Candidate, &Proposal)> {
    candidates.iter().filter_map(|candidate| Some((candidate, candidate.proposal.as_ref().ok()?)))
}

fn check_metadata(wish: &Wish) -> Result<(), Obstacle> {
    let clusters = wish.demand.metadata_bytes() / METADATA_BYTES_MAX;
    // Each cluster gets a whole number of objects, so the shares need a little room.
    if clusters <= 1.0 {
        Ok(())
    } else {
        Err(Obstacle::Metadata { clusters: (clusters * 1.001).ceil() as u64 })
    }
}

/// The profile with the fewest disks within the accepted risk. It keeps some redundancy after the loss of a rack or a node if any
/// profile does, because so large a repair is likely to meet an unreadable sector.
fn recommend<'a>(wish: &Wish, candidates: &'a [Candidate]) -> Option<&'a Profile> {
    let mut safe =
        Vec::from_iter(possible(candidates).filter(|(_, proposal)| proposal.risk.total() <= wish.risk_max));
    let margins = |proposal: &Proposal| {
        [proposal.risk.disks_after_rack, proposal.risk.disks_after_node].map(|disks| disks.min(Some(1)))
    };
    let best = safe.iter().map(|(_, proposal)| margins(proposal)).max()?;
    safe.retain(|(_, proposal)| margins(proposal) == best);
    let disks_min = safe.iter().map(|(_, proposal)| proposal.disks).min()?;
    safe.retain(|(_, proposal)| proposal.disks * 100 <= disks_min * (100 + SAFER_PERCENT));
    let (safest, _) =
        safe.into_iter().min_by(|one, other| one.1.risk.total().total_cmp(&other.1.risk.total()))?;
    Some(&safest.profile)
}
