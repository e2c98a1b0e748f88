//! The recovery points of all buckets, for the status of a vault and of its source.

use std::collections::BTreeMap;

use proto::limits::{COPIES_MAX, COPY_NOTICES_MAX};
use proto::wire::{BucketPoint, Collection, CopyStatus, SitePhase, SitesStatus, VaultReport};

use crate::sites::SiteLayer;

impl SiteLayer {
    /// `None` unless the cluster is, was or has a vault.
    pub fn sites_status(&self) -> Option<SitesStatus> {
        let own = (self.phase() == SitePhase::Following).then(|| self.own_points());
        let reported = self
            .sites
            .source
            .vaults
            .iter()
            .map(|(name, report)| oldest(name, report.time_ms, self.reported_points(report)));
        let status = SitesStatus {
            vault: self.vault().follow.is_some().then(|| self.vault().clone()),
            alarms: self
                .sites
                .tenants
                .values()
                .filter(|tenant| tenant.has_alarm())
                .take(COPY_NOTICES_MAX)
                .cloned()
                .collect(),
            undrilled_tenants: self
                .sites
                .tenants
                .values()
                .filter(|tenant| own.is_some() && tenant.undrilled_point != 0)
                .count() as u64,
            copies: own.into_iter().chain(reported).collect(),
        };
        Some(status).filter(|status| *status != SitesStatus::default())
    }

    fn own_points(&self) -> CopyStatus {
        let heads = self.sites.heads.iter().filter(|(name, head)| !name.is_audit() && !head.is_gone());
        let points = heads.map(|(name, head)| BucketPoint {
            tenant: name.tenant.clone(),
            bucket: name.bucket.clone(),
            point_ms: head.recovery_point().map_or(0, |point| point.time_ms),
            since_ms: head.since_ms.max(self.vault().since_ms),
            trouble: head.lag.as_ref().map(|lag| lag.trouble.clone()).unwrap_or_default(),
        });
        oldest("", self.vault().pulled_ms, points.collect())
    }

    /// The newest recovery point of each bucket of a tenant in any vault. The empty name stands for the tenant's records. `None` without a vault.
    pub(crate) fn vault_points(&self, tenant: &str) -> Option<BTreeMap<String, u64>> {
        let (vaults, mut newest) = (&self.sites.source.vaults, BTreeMap::new());
        for point in
            vaults.values().flat_map(|report| self.reported_points(report)).filter(|it| it.tenant == tenant)
        {
            let point_ms = newest.entry(point.bucket).or_default();
            *point_ms = point.point_ms.max(*point_ms);
        }
        (!vaults.is_empty()).then_some(newest)
    }

    fn reported_points(&self, report: &VaultReport) -> Vec<BucketPoint> {
        let behind: BTreeMap<_, _> =
            report.behind.iter().map(|it| (Collection::new(&it.tenant, &it.bucket), it.point_ms)).collect();
        let points = self.collections().map(|(name, created_ms)| {
            let usual_ms = if report.overflowing.contains(&name.tenant) { 0 } else { report.time_ms };
            let point_ms = behind.get(&name).map_or(usual_ms, |point_ms| report.time_ms.min(*point_ms));
            BucketPoint {
                point_ms: if created_ms < point_ms { point_ms } else { 0 },
                since_ms: created_ms.max(report.since_ms),
                tenant: name.tenant,
                bucket: name.bucket,
                trouble: String::new(),
            }
        });
        points.collect()
    }
}

fn oldest(vault: &str, reported_ms: u64, mut points: Vec<BucketPoint>) -> CopyStatus {
    let buckets = points.iter().filter(|point| !point.bucket.is_empty()).count() as u64;
    points.sort_by_key(|point| (point.point_ms, point.since_ms));
    points.truncate(COPIES_MAX);
    CopyStatus { vault: vault.to_owned(), reported_ms, points, buckets }
}
