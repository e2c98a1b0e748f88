//! Rows, counters and references of the metadata are consistent on every server.

use meta::state::checks::verify;

use crate::world::cluster::Cluster;
use crate::world::oracle::Metadata;
use crate::world::verdict::Kind;

/// The name of this checker in [`super::TABLE`].
pub(super) const NAME: &str = "metadata";

/// Checks all servers.
pub(super) fn check(cluster: &Cluster, all: &[Metadata]) {
    for metadata in all {
        let wrong = match verify::verify(&metadata.machine, &metadata.rows.kv) {
            Ok(wrong) => wrong,
            Err(error) => vec![error.to_string()],
        };
        if !wrong.is_empty() {
            let text =
                format!("{} at entry {}: {}", metadata.rows.meta.id, metadata.rows.applied, wrong.join("; "));
            cluster.findings.report(&cluster.world, Kind::Correctness, NAME, text);
        }
    }
}
