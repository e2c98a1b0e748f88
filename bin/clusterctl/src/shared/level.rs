//! The check for level 5. An older leader would drop the new fields of a call without a word, so commands ask for the level first.

use client::Cluster;
use os::Host;
use proto::traffic::RECORDS_TENANT;
use proto::{ErrorCode, wire};

/// Whether the cluster is below level 5, or its leader does not know the call.
pub(super) fn is_too_old(error: &client::Error) -> bool {
    matches!(error.code(), Some(ErrorCode::UpgradeNeeded | ErrorCode::InvalidRequest))
}

/// Whether the cluster has level 5.
pub(crate) async fn is_reached(cluster: &Cluster<Host>) -> anyhow::Result<bool> {
    // The leader checks the level of this call before it looks for the tenant, so any name serves.
    match cluster.ask(wire::GetTraffic { tenant: RECORDS_TENANT.to_owned(), after: 0, only_days: true }).await
    {
        Err(error) if is_too_old(&error) => Ok(false),
        Err(error) if error.code() != Some(ErrorCode::NoSuchTenant) => Err(error.into()),
        _ => Ok(true),
    }
}

/// Fails below level 5. `feature` is the subject of the error.
pub(crate) async fn require(cluster: &Cluster<Host>, feature: &str) -> anyhow::Result<()> {
    anyhow::ensure!(is_reached(cluster).await?, "{feature} needs level 5: see `clusterctl upgrade status`");
    Ok(())
}
