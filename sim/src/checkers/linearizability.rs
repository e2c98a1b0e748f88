//! Each key behaves like an atomic register, and listings show the existing objects.

use crate::history::{Limits, Report};
use crate::world::cluster::Cluster;
use crate::world::process::lock;
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "linearizability";

/// Checks the whole ledger.
pub(super) fn check(cluster: &Cluster) {
    let report = Report::of(&lock(&cluster.ledger), Limits::default());
    let broken = |text: String| cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
    report.faults.iter().map(ToString::to_string).for_each(broken);
    report.page_faults.iter().map(ToString::to_string).for_each(broken);
    if !report.too_hard.is_empty() {
        let text = format!("these histories are too hard to judge: {:?}", report.too_hard);
        cluster.findings.report(&cluster.world, Kind::Liveness, NAME, text);
    }
}
