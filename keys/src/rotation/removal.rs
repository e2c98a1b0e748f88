//! The guards against the removal of a sealing key that is still needed.

use std::collections::BTreeSet;

use client::Cluster;
use env::Env;
use proto::limits::DAY_MS;
use proto::{InvalidInput, Timestamp, wire};

use super::sequence::refused;
use super::{RotationError, SealedValues};
use crate::key_id::KeyId;
use crate::sealing_keys::{SealingKey, SealingKeyRing};

/// A retired key is kept as long as a vault keeps its recovery points by default.
pub const RETIRED_KEPT_DAYS: u64 = 30;
/// The same in milliseconds.
pub const RETIRED_KEPT_MS: u64 = RETIRED_KEPT_DAYS * DAY_MS;

/// The removal of a retired key from the sealing key file.
#[derive(Clone, Debug)]
pub struct KeyRemoval {
    /// The key.
    pub id: KeyId,
    /// The name of the file, for messages.
    pub file_name: String,
    /// The time of the key's retirement. Without a time, backups and recovery points do not keep the key.
    pub retired_ms: Option<u64>,
}

impl KeyRemoval {
    /// Takes the key out of the ring. After an error or a cancellation, the ring is unchanged.
    ///
    /// # Errors
    ///
    /// When the key is unknown, active or still needed, or the cluster is unresponsive.
    pub async fn run<E: Env, Error>(
        &self,
        cluster: &Cluster<E>,
        sealed: &SealedValues,
        ring: &mut SealingKeyRing,
    ) -> Result<SealingKey, Error>
    where
        Error: From<RotationError> + From<InvalidInput> + From<client::Error>,
    {
        let id = self.id;
        let key = ring.keys().iter().find(|key| key.id == id).cloned().ok_or_else(|| {
            refused(format!("the file has no key {id}: `clusterctl s3 sealing-key status` lists its keys"))
        })?;
        sealed.check_is_known(ring, &self.file_name)?;
        let mut rest = ring.clone();
        rest.remove(id)?;
        if sealed.uses(&key) != (0, 0) || sealed.sealing.current == id.0 {
            let reason = format!(
                "the cluster still has values under key {id}: see `clusterctl s3 sealing-key status`"
            );
            return Err(refused(reason).into());
        }
        if key.is_legacy {
            let present = cluster.admin().tenants().await?.into_iter().map(|tenant| tenant.name);
            let with_keys = sealed.tenants.iter().map(|row| row.tenant.clone());
            for tenant in BTreeSet::from_iter(present.chain(with_keys)) {
                let counted = cluster.admin().count_encrypted(&tenant.parse()?).await?;
                check_no_legacy_versions(&tenant, counted.first_format.unwrap_or_default().versions)?;
            }
        }
        if let Some(retired_ms) = self.retired_ms {
            check_outlived(&cluster.admin().status().await?, retired_ms)?;
        }
        *ring = rest;
        Ok(key)
    }
}

fn check_no_legacy_versions(tenant: &str, versions: u64) -> Result<(), RotationError> {
    let noun = match versions {
        0 => return Ok(()),
        1 => "version",
        _ => "versions",
    };
    Err(refused(format!(
        "tenant {tenant} has {versions} {noun} that only a legacy key opens: see `clusterctl s3 encryption status --count`"
    )))
}

/// Refuses while backups or recovery points from before a retirement are likely to be needed.
fn check_outlived(status: &wire::GetStatusReply, retired_ms: u64) -> Result<(), RotationError> {
    let until_ms = retired_ms + RETIRED_KEPT_MS;
    if status.cluster_time_ms < until_ms {
        return Err(refused(format!(
            "backups and recovery points of all tenants may need the key until {}: wait, or add --early",
            Timestamp::from_millis(until_ms)
        )));
    }
    let points = status.sites.iter().flat_map(|sites| &sites.copies).flat_map(|copy| &copy.points);
    let mut times_ms =
        points.map(|point| point.point_ms).chain(status.upkeep.iter().map(|upkeep| upkeep.backup_ms));
    if times_ms.any(|ms| (1..retired_ms).contains(&ms)) {
        return Err(refused(
            "the last backup or recovery point still needs the key: see `clusterctl health`, or add --early",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A retired key stays for 30 days, and as long as the last backup or a newest recovery point is older than its retirement.
    #[test]
    fn needed_keys_stay() {
        let may_go = |(age_ms, backup_ms, point_ms): (u64, u64, u64)| {
            let mut status = wire::GetStatusReply { cluster_time_ms: 100 + age_ms, ..Default::default() };
            status.upkeep.get_or_insert_default().backup_ms = backup_ms;
            let points = vec![wire::BucketPoint { point_ms, ..Default::default() }];
            status
                .sites
                .get_or_insert_default()
                .copies
                .push(wire::CopyStatus { points, ..Default::default() });
            check_outlived(&status, 100).is_ok()
        };
        let kept = RETIRED_KEPT_MS;
        assert_eq!([(kept, 0, 0), (kept, 101, 101)].map(may_go), [true; 2]);
        assert_eq!([(kept - 1, 101, 101), (kept, 99, 101), (kept, 101, 99)].map(may_go), [false; 3]);
    }
}
