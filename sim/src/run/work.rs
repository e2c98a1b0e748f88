//! Whether a feature has done real work in a run.
//!
//! A feature that only gives orders, or begins after the faults, keeps every promise and tests none. Such a feature is *idle*. The
//! report of a run names its idle features, and the nightly jobs fail if one of them is idle in more than a tenth of its seeds.

use std::collections::BTreeMap;

use crate::world::cluster::Cluster;
use crate::world::fault_class::FaultClass;

/// The features of the plan that have done no real work. `probes` counts the rare situations of the run.
pub(super) fn idle_features(cluster: &Cluster, probes: &BTreeMap<String, u64>) -> Vec<String> {
    let features = cluster.plan.faults.keys().filter(|class| class.is_feature());
    let idle = features.filter(|feature| !has_worked(cluster, probes, **feature));
    idle.map(|feature| feature.name().to_owned()).collect()
}

/// Each feature notes the unit of its work when it is complete: an acknowledged put, a swapped extent, a whole rotation, the report
/// of a proof. Some features only prepare during the faults, so their result has to be judged, too.
fn has_worked(cluster: &Cluster, probes: &BTreeMap<String, u64>, feature: FaultClass) -> bool {
    let has_reached =
        |beginning: &str| probes.iter().any(|(name, count)| name.starts_with(beginning) && *count > 0);
    let during_faults = cluster.faults.has_worked_during_faults(feature);
    match feature {
        FaultClass::LyingMeta => has_reached("a liar "),
        FaultClass::Ransomware => {
            during_faults && has_reached("a restored tenant was compared with its past")
        }
        FaultClass::Vault => during_faults && has_reached("a recovery point was exact"),
        FaultClass::Salvage => has_reached("a salvage took an object back"),
        FaultClass::UndoDrill if cluster.plan.focus.has_disasters => has_reached("a recovery "),
        FaultClass::UndoDrill => has_reached("an advised restore "),
        _ => during_faults,
    }
}
