//! Grants to write. Several short puts share a grant, which saves each of them a question to the metadata service.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Monotonic;
use proto::limits::INLINE_BYTES_MAX;
use proto::{BucketName, TenantName, Timestamp};

use crate::group::Group;

/// Number of puts that use a kept grant. Then the metadata service chooses other groups, which spreads the load.
const USES: usize = 16;
/// How long a grant is kept. The metadata service may prefer other groups by then.
const KEPT_FOR: Duration = Duration::from_secs(1);
/// Maximum number of buckets whose grants are kept.
const BUCKETS_MAX: usize = 256;

/// A grant, and the groups to which the put may write.
#[derive(Clone)]
pub(crate) struct Grant {
    pub(crate) granted: Timestamp,
    /// The proof of the grant for nodes.
    pub(crate) proof: bytes::Bytes,
    pub(crate) small_bytes_max: usize,
    pub(crate) small_groups: Vec<Group>,
    pub(crate) groups: Vec<Group>,
}

impl Grant {
    /// The groups for small objects, or the groups for larger objects.
    pub(crate) fn offered(&self, is_small: bool) -> &[Group] {
        if is_small { &self.small_groups } else { &self.groups }
    }

    /// Returns true if every object finds the groups for its size here.
    fn offers_all_kinds(&self) -> bool {
        !self.groups.is_empty() && (self.small_bytes_max == 0 || !self.small_groups.is_empty())
    }

    /// Bytes of the largest stripe of the offered groups.
    pub(crate) fn stripe_bytes_max(&self) -> usize {
        let groups = self.groups.iter().chain(&self.small_groups);
        groups.map(|group| group.geometry().stripe_bytes()).max().unwrap_or(0)
    }

    /// An object size for which the next grants have groups of this kind only.
    pub(crate) fn size_of_kind(&self, is_small: bool) -> u64 {
        let small_max = self.small_bytes_max as u64;
        if is_small { small_max } else { small_max.max(INLINE_BYTES_MAX as u64) + 1 }
    }
}

/// The latest grant of each bucket.
#[derive(Default)]
pub(crate) struct Grants(BTreeMap<(TenantName, BucketName), Kept>);

struct Kept {
    grant: Grant,
    until: Monotonic,
    uses: usize,
}

impl Grants {
    /// Keeps a grant that offers groups for objects of all sizes. Any other grant would send objects to groups that are
    /// not the best for their size.
    pub(crate) fn keep(&mut self, tenant: &TenantName, bucket: &BucketName, grant: &Grant, now: Monotonic) {
        if !grant.offers_all_kinds() {
            return;
        }
        if self.0.len() >= BUCKETS_MAX {
            self.0.retain(|_, kept| kept.until > now);
        }
        if self.0.len() < BUCKETS_MAX {
            let kept = Kept { grant: grant.clone(), until: now.after(KEPT_FOR), uses: 0 };
            self.0.insert((tenant.clone(), bucket.clone()), kept);
        }
    }

    /// Returns the kept grant of the bucket. Each use begins with another group.
    pub(crate) fn reuse(
        &mut self,
        tenant: &TenantName,
        bucket: &BucketName,
        now: Monotonic,
    ) -> Option<Grant> {
        let kept = self.0.get_mut(&(tenant.clone(), bucket.clone()))?;
        if kept.until <= now || kept.uses == USES {
            return None;
        }
        kept.uses += 1;
        for groups in [&mut kept.grant.small_groups, &mut kept.grant.groups] {
            let used = 1.min(groups.len());
            groups.rotate_left(used);
        }
        Some(kept.grant.clone())
    }

    /// Forgets the grant of the bucket, after a put that used it has failed.
    pub(crate) fn forget(&mut self, tenant: &TenantName, bucket: &BucketName) {
        self.0.remove(&(tenant.clone(), bucket.clone()));
    }
}

#[cfg(test)]
mod tests {
    use proto::GroupId;

    use super::*;
    use crate::group::tests::group;

    fn grant(groups: u32) -> Grant {
        let numbered = |id| Group { id: GroupId(id), ..group(4, 2) };
        Grant {
            proof: bytes::Bytes::new(),
            granted: Timestamp::from_millis(5),
            small_bytes_max: 0,
            small_groups: Vec::new(),
            groups: (1..=groups).map(numbered).collect(),
        }
    }

    /// A grant is used a limited number of times and for a limited time, for its own bucket only. The first group changes
    /// with each use.
    #[test]
    fn grants_are_used_for_a_while() {
        let (tenant, bucket): (TenantName, BucketName) =
            ("dijon".parse().unwrap(), "archive".parse().unwrap());
        let (mut grants, start) = (Grants::default(), Monotonic::new(Duration::from_secs(5)));
        assert!(grants.reuse(&tenant, &bucket, start).is_none());
        grants.keep(&tenant, &bucket, &grant(3), start);
        assert!(grants.reuse(&tenant, &"other".parse().unwrap(), start).is_none());
        let firsts = |grants: &mut Grants, now| -> Vec<u32> {
            let grants = std::iter::from_fn(|| grants.reuse(&tenant, &bucket, now));
            grants.map(|grant| grant.groups[0].id.0).collect()
        };
        let firsts_used = firsts(&mut grants, start);
        assert_eq!((firsts_used.len(), &firsts_used[..4]), (USES, &[2, 3, 1, 2][..]));

        grants.keep(&tenant, &bucket, &grant(3), start);
        assert!(firsts(&mut grants, start.after(KEPT_FOR)).is_empty());
        grants.keep(&tenant, &bucket, &grant(3), start);
        grants.forget(&tenant, &bucket);
        assert!(firsts(&mut grants, start).is_empty());
    }

    /// A grant for objects of one kind is not kept, because it would be used for objects of the other kind.
    #[test]
    fn grants_for_one_kind_are_not_kept() {
        let (tenant, bucket): (TenantName, BucketName) =
            ("dijon".parse().unwrap(), "archive".parse().unwrap());
        let (mut grants, now) = (Grants::default(), Monotonic::default());
        let only_large = Grant { small_bytes_max: 65_536, ..grant(3) };
        let only_small = Grant { groups: Vec::new(), small_groups: grant(3).groups, ..only_large.clone() };
        for one_kind in [only_large, only_small, grant(0)] {
            grants.keep(&tenant, &bucket, &one_kind, now);
            assert!(grants.reuse(&tenant, &bucket, now).is_none());
        }
    }

    /// The number of buckets is bounded. New grants replace expired grants.
    #[test]
    fn memory_is_bounded() {
        let tenant: TenantName = "dijon".parse().unwrap();
        let bucket = |number: usize| -> BucketName { format!("bucket-{number}").parse().unwrap() };
        let (mut grants, now) = (Grants::default(), Monotonic::default());
        for number in 0..2 * BUCKETS_MAX {
            grants.keep(&tenant, &bucket(number), &grant(1), now);
        }
        assert_eq!(grants.0.len(), BUCKETS_MAX);
        let later = now.after(KEPT_FOR);
        grants.keep(&tenant, &bucket(9999), &grant(1), later);
        assert!(grants.0.len() == 1 && grants.reuse(&tenant, &bucket(9999), later).is_some());
    }
}
