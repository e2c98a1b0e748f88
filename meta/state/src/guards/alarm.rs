//! The alarm for mass deletions, from level 5 on. `docs/operators/emergencies/attack-on-a-tenant.md` states its rules for operators.
//!
//! A tenant has several programs, and each has its own bucket and its own habits. One count for all of them would let the pruning of
//! one hide an attack on another. So each bucket is judged against its own size, and each author that stands out in it becomes a
//! *suspect* with an alarm of its own. Losses that are spread over many buckets are judged against the whole tenant.
//!
//! Each command only adds to two sums. The evidence, which has many rows, is read only while one of these sums is large.

use std::collections::BTreeMap;

use proto::incident::Trail;
use proto::limits::{
    ALARM_BYTES_MIN, ALARM_PERCENT, ALARM_VERSIONS_MIN, HOUR_MS, LOOK_BACK_MS, SUSPECTS_MAX,
};
use proto::text::quoted;
use proto::wire::{Actor, MassDeletion, Quantity};
use proto::{BucketId, TenantId, Timestamp, wire};

use crate::db::error::Result;
use crate::db::tables as t;
use crate::db::tally::Way;
use crate::db::tx::Tx;
use crate::guards::GuardLayer;
use crate::guards::activity::{self, keep_earliest};
use crate::guards::audit::Act;
use crate::tenants::authors;
use crate::tenants::ledger::{self, first_hour};

/// Beside the author with the most losses, another one is suspect with this many versions, if they are this share of the losses.
pub(super) const ACCOMPLICE_VERSIONS_MIN: u64 = 20;
const ACCOMPLICE_PERCENT: u64 = 10;
/// An alarm names a bucket if that has this share of its author's lost versions.
const MAIN_BUCKET_PERCENT: u64 = 75;
/// Reading the evidence counts as this much work of a command.
const EVIDENCE_WORK: usize = 64;

/// The losses of one command that count for the alarm, by one author in one bucket.
pub(super) struct Counted {
    pub(super) bucket: BucketId,
    pub(super) lost: Quantity,
    /// The size of the bucket before the command.
    pub(super) stored: Quantity,
    /// The time at which the expiry rule was set that has caused them; 0 for none.
    pub(super) rule_set_ms: u64,
    /// The author's losses of this hour have grown by about a tenth.
    pub(super) has_grown: bool,
}

impl Counted {
    pub(super) fn none(bucket: BucketId, stored: Quantity) -> Self {
        Self { bucket, lost: Quantity::default(), stored, rule_set_ms: 0, has_grown: false }
    }

    pub(super) fn add(&mut self, lost: Quantity, way: Way) {
        self.lost.add(lost);
        if let Way::Expired { rule_set_ms } = way {
            keep_earliest(&mut self.rule_set_ms, rule_set_ms);
        }
    }
}

/// How a sum of 24 hours compares with its threshold after a command.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Sum {
    Small,
    StillLarge,
    NewlyLarge,
}

/// The trails of one author that have a share in large losses.
struct Cause<'a> {
    trails: Vec<&'a Trail>,
    lost: Quantity,
}

/// Whether the losses reach this percentage of the stored versions or bytes. 0 % stands for no alarm.
pub(super) fn is_large(lost: Quantity, stored: Quantity, percent: u32) -> bool {
    let reaches = |lost: u64, min: u64, stored: u64| {
        percent > 0 && lost >= min && u128::from(lost) * 100 >= u128::from(stored) * u128::from(percent)
    };
    reaches(lost.versions, ALARM_VERSIONS_MIN, stored.versions)
        || reaches(lost.bytes, ALARM_BYTES_MIN, stored.bytes)
}

/// Adds to a count. Returns true whenever the count has grown by about a tenth: one of its four highest bits has changed.
pub(super) fn grow(count: &mut u64, by: u64) -> bool {
    let before = std::mem::replace(count, count.saturating_add(by));
    (before ^ *count).leading_zeros() < count.leading_zeros() + 4 && by > 0
}

/// Versions and bytes have the same weight.
pub(super) fn share(own: Quantity, all: Quantity) -> u128 {
    let part = |own: u64, all: u64| (u128::from(own) << 32) / u128::from(all.max(1));
    part(own.versions, all.versions) + part(own.bytes, all.bytes)
}

/// An author's losses in the measures by which all losses are many. If many small files are lost, a few bytes make nobody the cause.
fn weighty_part(own: Quantity, all: Quantity) -> Quantity {
    Quantity {
        versions: if all.versions >= ALARM_VERSIONS_MIN { own.versions } else { 0 },
        bytes: if all.bytes >= ALARM_BYTES_MIN { own.bytes } else { 0 },
    }
}

fn add_to_sum(
    hours: &mut Vec<wire::LossHour>,
    now: Timestamp,
    lost: Quantity,
    stored: Quantity,
    percent: u32,
) -> Sum {
    ledger::add(hours, now, lost, stored);
    let (sum, stored) = (ledger::sum(hours, now), ledger::largest(hours));
    if !is_large(sum, stored, percent) {
        Sum::Small
    } else if is_large(sum.less(lost), stored, percent) {
        Sum::StillLarge
    } else {
        Sum::NewlyLarge
    }
}

/// Whether the alarm of a suspect stands for the losses of this author in this bucket.
fn covers(suspect: &MassDeletion, actor: &Actor, bucket: &str) -> bool {
    suspect.actor.as_ref() == Some(actor) && (suspect.bucket.is_empty() || suspect.bucket == bucket)
}

impl GuardLayer {
    /// Counts losses for the alarm, and raises it for each new suspect. The author of losses beyond a limit is one in any case.
    pub(super) fn judge(
        &mut self,
        tx: &mut Tx<'_>,
        tenant: &str,
        actor: &Actor,
        counted: &Counted,
        exceeds_limit: bool,
    ) -> Result<()> {
        let Some(bucket) = self.bucket_rows().get(&counted.bucket).map(|row| row.name.clone()) else {
            return Ok(());
        };
        let sum =
            if counted.lost.versions == 0 { Sum::Small } else { self.add_to_sums(tx, tenant, counted)? };
        let is_known = self.add_to_suspect(tx, tenant, actor, &bucket, counted);
        let may_be_new = match sum {
            Sum::Small => false,
            Sum::StillLarge => counted.has_grown && !is_known,
            Sum::NewlyLarge => true,
        };
        let is_stopped = exceeds_limit && !is_known;
        if !may_be_new && !is_stopped {
            return Ok(());
        }

        tx.work += EVIDENCE_WORK;
        let from_ms = first_hour(tx.now) * HOUR_MS;
        let trails = activity::trails(&tx.view(), tenant, from_ms.saturating_sub(LOOK_BACK_MS))?;
        let mut causes = self.causes(tenant, &trails, from_ms, tx.now.as_millis());
        if is_stopped {
            let own = trails.iter().filter(|trail| trail.actor() == actor && trail.bucket() == bucket);
            causes.push(Cause::of(own.collect(), from_ms));
        }
        for cause in causes {
            let Some(mut suspect) = cause.to_suspect(&trails, from_ms, tx.now.as_millis()) else { continue };
            if covers(&suspect, actor, &bucket) {
                keep_earliest(&mut suspect.prepared_ms, counted.rule_set_ms);
            }
            self.raise_alarm(tx, tenant, suspect)?;
        }
        Ok(())
    }

    /// Adds to the sums of the bucket and of the tenant, and returns the more urgent state.
    fn add_to_sums(&mut self, tx: &mut Tx<'_>, tenant: &str, counted: &Counted) -> Result<Sum> {
        let now = tx.now;
        let own_percent = self.bucket_rows().get(&counted.bucket).and_then(|row| row.routine?.alarm_percent);
        let tenant_percent = self.alarm_percent(tenant);

        let key = t::number_key(counted.bucket.0);
        let mut row: wire::BucketLosses = tx.row(t::LOSSES, &key)?.unwrap_or_default();
        let of_bucket = add_to_sum(
            &mut row.hours,
            now,
            counted.lost,
            counted.stored,
            own_percent.unwrap_or(tenant_percent),
        );
        tx.put(t::LOSSES, key, &row);
        // A bucket with a threshold of its own would raise the alarm of a small tenant nevertheless.
        if own_percent.is_some() {
            return Ok(of_bucket);
        }

        let stored = self.stored_before(tenant, counted.lost);
        let mut of_tenant = Sum::Small;
        self.change_ledger(tx, tenant, |ledger| {
            of_tenant = add_to_sum(&mut ledger.counted, now, counted.lost, stored, tenant_percent);
        });
        Ok(of_bucket.max(of_tenant))
    }

    pub(super) fn alarm_percent(&self, tenant: &str) -> u32 {
        self.ledger(tenant).and_then(|ledger| ledger.alarm_percent).unwrap_or(ALARM_PERCENT)
    }

    /// Adds the losses to the open alarm of their author. Returns whether it has one.
    fn add_to_suspect(
        &mut self,
        tx: &mut Tx<'_>,
        tenant: &str,
        actor: &Actor,
        bucket: &str,
        counted: &Counted,
    ) -> bool {
        let suspects = self.ledger(tenant).map_or(&[][..], |ledger| &ledger.suspects);
        let Some(place) = suspects.iter().position(|suspect| covers(suspect, actor, bucket)) else {
            return false;
        };
        self.change_suspects(tx, tenant, |suspects| {
            let suspect = &mut suspects[place];
            suspect.versions = suspect.versions.saturating_add(counted.lost.versions);
            suspect.bytes = suspect.bytes.saturating_add(counted.lost.bytes);
            keep_earliest(&mut suspect.prepared_ms, counted.rule_set_ms);
        });
        true
    }

    /// The authors that stand out in each bucket with large losses, and among all other buckets if their losses are large together.
    fn causes<'a>(&self, tenant: &str, trails: &'a [Trail], from_ms: u64, now_ms: u64) -> Vec<Cause<'a>> {
        let tenant_percent = self.alarm_percent(tenant);
        let (mut causes, mut scattered) = (Vec::new(), Vec::new());
        for of_bucket in trails.chunk_by(|one, other| one.bucket() == other.bucket()) {
            let routine = self.bucket(tenant, of_bucket[0].bucket()).ok().and_then(|row| row.routine);
            let own_percent = routine.and_then(|routine| routine.alarm_percent);
            let mut stored = Quantity::default();
            for size in
                of_bucket.iter().flat_map(|trail| trail.hours_from(from_ms)).flat_map(|hour| hour.stored)
            {
                stored.versions = stored.versions.max(size.versions);
                stored.bytes = stored.bytes.max(size.bytes);
            }
            let all = Cause::of(of_bucket.iter().collect(), from_ms);
            if is_large(all.lost, stored, own_percent.unwrap_or(tenant_percent)) {
                causes.extend(all.standing_out(from_ms, now_ms));
            } else if own_percent.is_none() {
                scattered.extend(of_bucket);
            }
        }
        let all = Cause::of(scattered, from_ms);
        let stored = self.ledger(tenant).map(|ledger| ledger::largest(&ledger.counted)).unwrap_or_default();
        if is_large(all.lost, stored, tenant_percent) {
            causes.extend(all.standing_out(from_ms, now_ms).into_iter().map(|cause| cause.narrowed(from_ms)));
        }
        causes
    }

    /// Adds a suspect, unless it has an alarm already. So the beginning of an attack never moves later.
    fn raise_alarm(&mut self, tx: &mut Tx<'_>, tenant: &str, mut suspect: MassDeletion) -> Result<()> {
        let actor = suspect.actor.clone().unwrap_or_default();
        let known = self.ledger(tenant).map_or(&[][..], |ledger| &ledger.suspects);
        // The last places are for authors, so that one who empties many buckets cannot hide another one.
        if known.len() >= SUSPECTS_MAX / 2 {
            suspect.bucket.clear();
        }
        if known.len() >= SUSPECTS_MAX || known.iter().any(|known| covers(known, &actor, &suspect.bucket)) {
            return Ok(());
        }
        let author = authors::find(&tx.view(), tenant, actor.author_id())?;
        suspect.description = author.map(|author| author.description).unwrap_or_default();
        let place = if suspect.bucket.is_empty() {
            tenant.to_owned()
        } else {
            format!("{tenant}/{}", suspect.bucket)
        };
        let detail = format!(
            "{}, {} versions, {} bytes, by {actor} since {}",
            quoted(place),
            suspect.versions,
            suspect.bytes,
            Timestamp::from_millis(suspect.began_ms)
        );
        self.change_suspects(tx, tenant, |suspects| suspects.push(suspect));
        Ok(self.record(tx, None, Act::new("mass-deletion", detail))?)
    }

    /// Changes the suspects, and keeps their sum, which is all that the programs of earlier releases read.
    fn change_suspects(
        &mut self,
        tx: &mut Tx<'_>,
        tenant: &str,
        change: impl FnOnce(&mut Vec<MassDeletion>),
    ) {
        self.change_ledger(tx, tenant, |ledger| {
            // An alarm from before level 5 becomes the first suspect.
            ledger.suspects = ledger.alarms().to_vec();
            change(&mut ledger.suspects);
            ledger.alarm = sum_of(&ledger.suspects);
        });
    }

    /// Ends all alarms of a tenant, and counts its losses from zero.
    pub(super) fn close_alarm(&mut self, tx: &mut Tx<'_>, tenant: &str) -> Result<()> {
        let hour = self.first_hour_of_alarm(tx, tenant);
        self.change_ledger(tx, tenant, |ledger| {
            ledger.alarm = None;
            ledger.suspects.clear();
            ledger.losses.clear();
            ledger.counted.clear();
        });
        if let Ok(row) = self.tenant(tenant) {
            for bucket in self.buckets_of(TenantId(row.id)) {
                self.forget_losses_of_bucket(tx, BucketId(bucket.id));
            }
        }
        Ok(activity::dismiss(tx, tenant, hour, |_| true)?)
    }

    /// Ends the alarms of these authors. The losses of all others go on counting.
    pub(super) fn clear_suspects(&mut self, tx: &mut Tx<'_>, tenant: &str, authors: &[Actor]) -> Result<()> {
        let hour = self.first_hour_of_alarm(tx, tenant);
        self.change_suspects(tx, tenant, |suspects| {
            suspects.retain(|suspect| !authors.iter().any(|author| suspect.actor.as_ref() == Some(author)));
        });
        Ok(activity::dismiss(tx, tenant, hour, |actor| authors.contains(actor))?)
    }

    /// An open alarm may be older than the hours that count.
    pub(super) fn first_hour_of_alarm(&self, tx: &Tx<'_>, tenant: &str) -> u64 {
        let alarm = self.ledger(tenant).and_then(|ledger| ledger.alarm.as_ref());
        first_hour(tx.now).min(alarm.map_or(u64::MAX, |alarm| alarm.began_ms / HOUR_MS))
    }
}

/// The first removal in an hour with routine losses, if the author did not work before `from_ms`. An intruder's first deletions may
/// meet only old versions, but a key that has never worked has no routine.
pub(crate) fn first_pruning_of_newcomer(own: &[&Trail], from_ms: u64) -> Option<u64> {
    if own.iter().any(|trail| trail.has_put(from_ms) || trail.has_removed(from_ms)) {
        return None;
    }
    let hours = own.iter().flat_map(|trail| trail.hours_from(from_ms));
    hours.filter(|hour| hour.routine.is_some()).map(|hour| hour.first_removal_ms).min()
}

/// One alarm for all suspects: their earliest time, the actor with the most lost versions, and all their losses.
fn sum_of(suspects: &[MassDeletion]) -> Option<MassDeletion> {
    let main = suspects.iter().max_by_key(|suspect| suspect.versions)?;
    let mut sum = MassDeletion { began_ms: main.began_ms, actor: main.actor.clone(), ..Default::default() };
    for suspect in suspects {
        sum.began_ms = sum.began_ms.min(suspect.began_ms);
        sum.versions = sum.versions.saturating_add(suspect.versions);
        sum.bytes = sum.bytes.saturating_add(suspect.bytes);
    }
    Some(sum)
}

impl<'a> Cause<'a> {
    fn of(trails: Vec<&'a Trail>, from_ms: u64) -> Self {
        let mut lost = Quantity::default();
        for trail in &trails {
            lost.add(trail.unexplained(from_ms));
        }
        Self { trails, lost }
    }

    /// Divides large losses by author. The one with the largest share stands out, and so does each other one whose losses are many
    /// and unusual: an intruder may have several keys.
    fn standing_out(self, from_ms: u64, now_ms: u64) -> Vec<Self> {
        let mut by_author = BTreeMap::<String, Vec<&Trail>>::new();
        for trail in self.trails.into_iter().filter(|trail| trail.unexplained(from_ms).versions > 0) {
            by_author.entry(trail.actor().to_string()).or_default().push(trail);
        }
        let mut causes = Vec::from_iter(by_author.into_values().map(|trails| Self::of(trails, from_ms)));
        causes.sort_by_key(|cause| share(weighty_part(cause.lost, self.lost), self.lost));
        let main = causes.pop();
        causes.retain(|other| {
            let is_a_share =
                other.lost.versions.saturating_mul(100 / ACCOMPLICE_PERCENT) >= self.lost.versions;
            let are_many = other.lost.versions >= ALARM_VERSIONS_MIN
                || (other.lost.versions >= ACCOMPLICE_VERSIONS_MIN && is_a_share);
            are_many && other.trails.iter().any(|trail| trail.is_unusual(from_ms, now_ms))
        });
        main.into_iter().chain(causes).collect()
    }

    /// Only the bucket with most of the losses, if there is one. A few ordinary losses in other buckets bring the sum of a small tenant
    /// to its threshold first, and the alarm would then name no bucket.
    fn narrowed(self, from_ms: u64) -> Self {
        let has_most = |trail: &&&Trail| {
            let own = trail.unexplained(from_ms).versions;
            own.saturating_mul(100) >= self.lost.versions.saturating_mul(MAIN_BUCKET_PERCENT)
        };
        // Few versions have reached the threshold by their bytes, so their number says nothing.
        match self.trails.iter().find(has_most) {
            Some(trail) if self.lost.bytes < ALARM_BYTES_MIN => Self::of(vec![trail], from_ms),
            _ => self,
        }
    }

    /// The alarm for these losses. `all` has the author's trails in the other buckets, too, where its attack may have begun.
    fn to_suspect(&self, all: &[Trail], from_ms: u64, now_ms: u64) -> Option<MassDeletion> {
        let actor = self.trails.first()?.actor();
        let own = Vec::from_iter(all.iter().filter(|trail| trail.actor() == actor));
        let unusual = own.iter().filter(|trail| trail.is_unusual(from_ms, now_ms));
        let beginnings = self.trails.iter().chain(unusual).filter_map(|trail| trail.began_ms(from_ms));
        let beginnings = beginnings.chain(first_pruning_of_newcomer(&own, from_ms));
        // Routine losses have no beginning, but may exceed a limit.
        let first_removal =
            self.trails.iter().flat_map(|trail| trail.hours_from(from_ms)).map(|hour| hour.first_removal_ms);
        let began_ms = beginnings.min().or(first_removal.filter(|ms| *ms != 0).min()).unwrap_or(now_ms);
        Some(MassDeletion {
            began_ms,
            actor: Some(actor.clone()),
            versions: self.lost.versions,
            bytes: self.lost.bytes,
            bucket: match self.trails[..] {
                [only] => only.bucket().to_owned(),
                _ => String::new(),
            },
            description: String::new(),
            prepared_ms: own.iter().filter_map(|trail| trail.prepared_ms(began_ms)).min().unwrap_or_default(),
            has_worked: own.iter().any(|trail| trail.has_put(began_ms.saturating_sub(1))),
        })
    }
}
