//! Write leases. Several short puts share a lease, which saves each of them a question to the metadata service.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Monotonic;
use proto::limits::INLINE_BYTES_MAX;
use proto::{BucketName, TenantName, Timestamp};

use crate::group::Group;

/// Number of erasure-coded objects that use a kept lease. Then the metadata service chooses other groups, which spreads the load.
const USES: usize = 16;
/// Number of consecutive small objects that go to one group. In a large cluster, their shards would otherwise never meet on a
/// disk, and so share no write and no flush.
const RUN: usize = 16;
/// Number of small objects that use a kept lease.
const SMALL_USES: usize = 4 * RUN;
/// How long a lease is kept. The metadata service may prefer other groups by then.
const KEPT_FOR: Duration = Duration::from_secs(1);
/// Maximum number of buckets whose leases are kept.
const BUCKETS_MAX: usize = 256;

/// A lease offers groups of two kinds. All extents of an object are in groups of one kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GroupKind {
    /// The groups that replicate objects of up to [`WriteLease::small_bytes_max`] bytes.
    Small,
    /// The groups of the bucket's own profile, for all other objects.
    Large,
}

/// A lease, and the groups to which the put may write.
#[derive(Clone)]
pub(crate) struct WriteLease {
    pub(crate) granted: Timestamp,
    /// See [`proto::ObjectHint::tenant_created_ms`].
    pub(crate) tenant_created_ms: u64,
    /// The capability token that proves the lease to nodes.
    pub(crate) token: bytes::Bytes,
    /// The level of the cluster, or 0.
    pub(crate) level: u32,
    pub(crate) small_bytes_max: usize,
    pub(crate) small_groups: Vec<Group>,
    pub(crate) groups: Vec<Group>,
}

impl WriteLease {
    /// The groups for small objects, or the groups for larger objects.
    pub(crate) fn offered(&self, kind: GroupKind) -> &[Group] {
        match kind {
            GroupKind::Small => &self.small_groups,
            GroupKind::Large => &self.groups,
        }
    }

    pub(crate) fn offered_mut(&mut self, kind: GroupKind) -> &mut Vec<Group> {
        match kind {
            GroupKind::Small => &mut self.small_groups,
            GroupKind::Large => &mut self.groups,
        }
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

    /// An object size for which the next leases have groups of this kind only.
    pub(crate) fn size_of_kind(&self, kind: GroupKind) -> u64 {
        let small_max = self.small_bytes_max as u64;
        match kind {
            GroupKind::Small => small_max,
            GroupKind::Large => small_max.max(INLINE_BYTES_MAX as u64) + 1,
        }
    }
}

/// The latest lease of each bucket.
#[derive(Default)]
pub(crate) struct WriteLeases(BTreeMap<(TenantName, BucketName), Kept>);

struct Kept {
    lease: WriteLease,
    until: Monotonic,
    uses: usize,
    small_uses: usize,
}

impl WriteLeases {
    /// Keeps a lease that offers groups for objects of all sizes. Any other lease would send objects to groups that are
    /// not the best for their size.
    pub(crate) fn keep(
        &mut self,
        tenant: &TenantName,
        bucket: &BucketName,
        lease: &WriteLease,
        now: Monotonic,
    ) {
        if !lease.offers_all_kinds() {
            return;
        }
        if self.0.len() >= BUCKETS_MAX {
            self.0.retain(|_, kept| kept.until > now);
        }
        if self.0.len() < BUCKETS_MAX {
            let kept = Kept { lease: lease.clone(), until: now.after(KEPT_FOR), uses: 0, small_uses: 0 };
            self.0.insert((tenant.clone(), bucket.clone()), kept);
        }
    }

    /// Returns the kept lease of the bucket, with the groups for an object of this size. Each erasure-coded object begins with
    /// another group, and so does each run of small objects.
    pub(crate) fn reuse(
        &mut self,
        tenant: &TenantName,
        bucket: &BucketName,
        bytes: u64,
        now: Monotonic,
    ) -> Option<WriteLease> {
        let kept = self.0.get_mut(&(tenant.clone(), bucket.clone())).filter(|kept| kept.until > now)?;
        let Kept { lease, uses, small_uses, .. } = kept;
        let next_group = |groups: &mut [Group]| groups.rotate_left(1.min(groups.len()));
        let (small_groups, groups) = if bytes <= lease.small_bytes_max as u64 {
            *small_uses += 1;
            if small_uses.is_multiple_of(RUN) {
                next_group(&mut lease.small_groups);
            }
            // One put asks for the next lease in time, so that the concurrent puts need not all ask.
            let may_use = *small_uses < SMALL_USES && *small_uses != SMALL_USES - RUN;
            (may_use.then(|| lease.small_groups.clone())?, Vec::new())
        } else {
            *uses += 1;
            next_group(&mut lease.groups);
            (Vec::new(), (*uses <= USES).then(|| lease.groups.clone())?)
        };
        Some(WriteLease { token: lease.token.clone(), small_groups, groups, ..*lease })
    }

    /// Forgets the leases of all buckets, after a node has turned out to be unresponsive.
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// Forgets the lease of the bucket, after a put that used it has failed.
    pub(crate) fn forget(&mut self, tenant: &TenantName, bucket: &BucketName) {
        self.0.remove(&(tenant.clone(), bucket.clone()));
    }
}

#[cfg(test)]
mod tests {
    use proto::GroupId;

    use super::*;
    use crate::group::tests::group;

    fn lease(groups: u32) -> WriteLease {
        let numbered = |id| Group { id: GroupId(id), ..group(4, 2) };
        WriteLease {
            level: 0,
            tenant_created_ms: 0,
            token: bytes::Bytes::new(),
            granted: Timestamp::from_millis(5),
            small_bytes_max: 0,
            small_groups: Vec::new(),
            groups: (1..=groups).map(numbered).collect(),
        }
    }

    /// A lease is used a limited number of times and for a limited time, for its own bucket only. The first group changes
    /// with each use.
    #[test]
    fn leases_are_used_for_a_while() {
        let (tenant, bucket): (TenantName, BucketName) =
            ("dijon".parse().unwrap(), "archive".parse().unwrap());
        let (mut leases, start) = (WriteLeases::default(), Monotonic::new(Duration::from_secs(5)));
        assert!(leases.reuse(&tenant, &bucket, 1, start).is_none());
        leases.keep(&tenant, &bucket, &lease(3), start);
        assert!(leases.reuse(&tenant, &"other".parse().unwrap(), 1, start).is_none());
        let firsts = |leases: &mut WriteLeases, now| -> Vec<u32> {
            let leases = std::iter::from_fn(|| leases.reuse(&tenant, &bucket, 1, now));
            leases.map(|lease| lease.groups[0].id.0).collect()
        };
        let firsts_used = firsts(&mut leases, start);
        assert_eq!((firsts_used.len(), &firsts_used[..4]), (USES, &[2, 3, 1, 2][..]));

        leases.keep(&tenant, &bucket, &lease(3), start);
        assert!(firsts(&mut leases, start.after(KEPT_FOR)).is_empty());
        leases.keep(&tenant, &bucket, &lease(3), start);
        leases.forget(&tenant, &bucket);
        assert!(firsts(&mut leases, start).is_empty());
    }

    /// Small objects go to the groups in runs. One put is sent for a new lease before the last run.
    #[test]
    fn small_objects_share_groups() {
        let (tenant, bucket): (TenantName, BucketName) =
            ("dijon".parse().unwrap(), "archive".parse().unwrap());
        let (mut leases, now) = (WriteLeases::default(), Monotonic::default());
        let lease = WriteLease { small_bytes_max: 100, small_groups: lease(4).groups, ..lease(3) };
        leases.keep(&tenant, &bucket, &lease, now);
        let first = |_| leases.reuse(&tenant, &bucket, 100, now).map(|lease| lease.small_groups[0].id.0);
        let firsts: Vec<_> = (0..70).map(first).collect();
        let runs: Vec<_> = firsts.chunk_by(PartialEq::eq).map(|run| (run[0], run.len())).collect();
        assert_eq!(runs, [(Some(1), 15), (Some(2), 16), (Some(3), 16), (None, 1), (Some(4), 15), (None, 7)]);
    }

    /// A lease for objects of one kind is not kept, because it would be used for objects of the other kind.
    #[test]
    fn leases_for_one_kind_are_not_kept() {
        let (tenant, bucket): (TenantName, BucketName) =
            ("dijon".parse().unwrap(), "archive".parse().unwrap());
        let (mut leases, now) = (WriteLeases::default(), Monotonic::default());
        let only_large = WriteLease { small_bytes_max: 65_536, ..lease(3) };
        let only_small =
            WriteLease { groups: Vec::new(), small_groups: lease(3).groups, ..only_large.clone() };
        for one_kind in [only_large, only_small, lease(0)] {
            leases.keep(&tenant, &bucket, &one_kind, now);
            assert!(leases.reuse(&tenant, &bucket, 1, now).is_none());
        }
    }

    /// The number of buckets is bounded. New leases replace expired leases.
    #[test]
    fn memory_is_bounded() {
        let tenant: TenantName = "dijon".parse().unwrap();
        let bucket = |number: usize| -> BucketName { format!("bucket-{number}").parse().unwrap() };
        let (mut leases, now) = (WriteLeases::default(), Monotonic::default());
        for number in 0..2 * BUCKETS_MAX {
            leases.keep(&tenant, &bucket(number), &lease(1), now);
        }
        assert_eq!(leases.0.len(), BUCKETS_MAX);
        let later = now.after(KEPT_FOR);
        leases.keep(&tenant, &bucket(9999), &lease(1), later);
        assert!(leases.0.len() == 1 && leases.reuse(&tenant, &bucket(9999), 1, later).is_some());
    }
}
