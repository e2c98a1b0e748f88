//! Finds out, for a plan, which bytes a recoding would change, and which buckets have them.
//!
//! The counters of a bucket do not say which profiles its bytes have, nor whether other buckets share them. So the survey reads its
//! rows. A plan must not take long, so it stops after [`ROWS_MAX`], and then estimates the rest and says which buckets it has not
//! ruled out.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use env::KvRead;
use proto::wire::Involvement;
use proto::{BucketId, GroupId, ProfileId, TenantId, wire};
use state::db::tables as t;
use state::db::tx::row;
use state::features::recode::{self, Conversion, Destination, Source};
use state::map::forwarding::key_of;
use state::{MetaState, Result};

use super::walk::{Passed, Walk};

/// The rows that a survey reads of the recoded bucket, and again of all other buckets together.
const ROWS_MAX: usize = 50_000;
const ROWS_PER_STEP: usize = 256;

/// The data that a recoding would change.
#[derive(Default)]
pub(super) struct Survey {
    /// The bytes of objects, by their old and their new profile. Small objects have the companions.
    pub(super) bytes: BTreeMap<(ProfileId, ProfileId), u64>,
    /// The bytes of objects that keep their stronger code.
    pub(super) staying_bytes: u64,
    pub(super) buckets: BTreeMap<BucketId, Involvement>,
}

impl Survey {
    pub(super) fn new(state: &MetaState, kv: &dyn KvRead, conversion: Conversion) -> Result<Self> {
        match conversion.source {
            Source::Profile(from) => Ok(Self::of_profile(state, from, conversion.to)),
            Source::Bucket(bucket) => Self::of_bucket(state, kv, conversion, bucket),
        }
    }

    /// The counters of the groups are exact.
    fn of_profile(state: &MetaState, from: ProfileId, to: ProfileId) -> Self {
        let mut survey = Self::default();
        for (old, new) in state.with_companion(from).zip(state.with_companion(to)) {
            let groups = recode::groups_of(state, from).filter(|group| group.profile == old.id());
            let bytes = groups.map(|group| state.current_bytes(group.id)).fold(0, u64::saturating_add);
            survey.bytes.insert((old.id(), new.id()), bytes);
        }
        for row in state.all_buckets() {
            if [row.profile, row.former_profile].contains(&from.0) {
                survey.buckets.insert(BucketId(row.id), Involvement::Direct);
            } else if row.former_profile != 0 {
                // A bucket remembers only its last profile but one.
                survey.buckets.insert(BucketId(row.id), Involvement::Possible);
            }
        }
        survey
    }

    fn of_bucket(
        state: &MetaState,
        kv: &dyn KvRead,
        conversion: Conversion,
        bucket: BucketId,
    ) -> Result<Self> {
        let mut survey = Self::default();
        let mut walk = Walk::new(state, conversion.source);
        let mut counted = BTreeSet::new();
        let mut changing_contents = BTreeSet::new();
        let mut rows = 0;
        let mut seen_bytes = 0_u64;
        while !walk.is_done() && rows < ROWS_MAX {
            let passed = walk.step(state, kv, ROWS_PER_STEP)?;
            rows += passed.rows.max(passed.extents.len());
            seen_bytes = seen_bytes.saturating_add(passed.object_bytes);
            if survey.count(state, kv, conversion, &passed, &mut counted)? {
                changing_contents.extend(passed.shared_content);
            }
        }

        let is_complete = walk.is_done();
        if !is_complete {
            let all = u128::from(recode::bytes_of_source(state, conversion.source).max(seen_bytes));
            for bytes in survey.bytes.values_mut().chain([&mut survey.staying_bytes]) {
                *bytes = u64::try_from(u128::from(*bytes) * all / u128::from(seen_bytes.max(1)))
                    .unwrap_or(u64::MAX);
            }
        }
        survey.buckets.insert(bucket, Involvement::Direct);
        if !is_complete || !changing_contents.is_empty() {
            survey.find_sharers(state, kv, bucket, &changing_contents, is_complete)?;
        }
        Ok(survey)
    }

    /// Counts the extents of a step, each shared one once. Returns whether any of them changes.
    fn count(
        &mut self,
        state: &MetaState,
        kv: &dyn KvRead,
        conversion: Conversion,
        passed: &Passed,
        counted: &mut BTreeSet<Bytes>,
    ) -> Result<bool> {
        let is_shared = passed.shared_content.is_some();
        let conversion = if is_shared { conversion.for_shared_extents() } else { conversion };
        let mut changes = false;
        for extent in &passed.extents {
            let key = key_of(extent)?;
            let Some(group) = state.map().groups().get(&GroupId(extent.group)) else { continue };
            let Some(found) = row::<wire::ExtentRow>(kv, t::EXTENTS, &key)? else { continue };
            if is_shared && !counted.insert(key) {
                continue;
            }
            let sum = match recode::destination(state, conversion, group, &found) {
                Destination::Stays => continue,
                Destination::StaysStronger => &mut self.staying_bytes,
                Destination::Profile(new) => {
                    changes = true;
                    self.bytes.entry((group.profile, new)).or_default()
                }
            };
            *sum = sum.saturating_add(found.length);
        }
        Ok(changes)
    }

    /// Searches the other buckets of the tenant for these contents. Copies share bytes only within a tenant.
    fn find_sharers(
        &mut self,
        state: &MetaState,
        kv: &dyn KvRead,
        bucket: BucketId,
        contents: &BTreeSet<Bytes>,
        are_all_known: bool,
    ) -> Result<()> {
        let Some(own) = state.bucket_with_id(bucket) else { return Ok(()) };
        let mut others =
            Vec::from_iter(state.buckets_of(TenantId(own.tenant)).filter(|row| row.id != own.id));
        // The small buckets come first, so that a large one does not leave all of them in doubt.
        others.sort_by_key(|row| row.objects);
        let mut rows = 0;
        for other in others {
            let mut walk = Walk::new(state, Source::Bucket(BucketId(other.id)));
            let mut involvement = None;
            while involvement != Some(Involvement::SharesBytes) && !walk.is_done() {
                if rows >= ROWS_MAX {
                    involvement = Some(Involvement::Possible);
                    break;
                }
                let passed = walk.step(state, kv, ROWS_PER_STEP)?;
                rows += passed.rows;
                match passed.shared_content {
                    Some(content) if contents.contains(&content) => {
                        involvement = Some(Involvement::SharesBytes)
                    }
                    Some(_) if !are_all_known => involvement = Some(Involvement::Possible),
                    _ => {}
                }
            }
            self.buckets.extend(involvement.map(|involvement| (BucketId(other.id), involvement)));
        }
        Ok(())
    }
}
