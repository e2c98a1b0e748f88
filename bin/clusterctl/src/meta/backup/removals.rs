//! The tenants that a restore of an older backup brings back, although a newer backup has their tombstones.

use std::collections::BTreeMap;
use std::path::Path;

use backup::BackupKey;
use env::Kvs;
use meta::raft::Restore;
use serde::Serialize;

use super::drill::keys_so_far;
use super::place::Chain;
use crate::shared::output::time;

/// The removals that a restored state lacks.
#[derive(Debug, Default)]
pub(super) struct Removals {
    /// The time of the removal, by tenant.
    tenants: BTreeMap<String, u64>,
    /// The reason why the newer backups were not read to their end.
    problem: Option<String>,
}

impl Removals {
    /// Compares the restored state with that of the newest backup, which is built below `scratch`.
    pub(super) async fn find<K: Kvs>(
        restore: &mut Restore<K>,
        newest: &Chain,
        key: &BackupKey,
        scratch: &Path,
    ) -> anyhow::Result<Self> {
        // A damaged backup is one reason to restore an older one, so its error does not end the restore.
        let (rows, read) = keys_so_far(newest, key, scratch).await?;
        Ok(Self {
            tenants: restore.keep_removals(&rows)?,
            problem: read.err().map(|error| format!("{error:#}")),
        })
    }

    pub(super) fn text(&self) -> Vec<String> {
        let mut lines = Vec::from_iter(self.tenants.iter().map(|(name, removed_ms)| {
            format!(
                "removed  tenant {name} at {}: its data returns, without its access keys, certificates and members",
                time(*removed_ms)
            )
        }));
        lines.extend((!self.tenants.is_empty()).then(|| {
            "         remove such a tenant again, or give it new credentials; --revive-removed keeps the old ones".to_owned()
        }));
        lines.extend(self.problem.iter().map(|problem| {
            format!("unknown  more tenants may have been removed, since the newer backups are unreadable: {problem}")
        }));
        lines
    }

    pub(super) fn to_json(&self) -> RemovalsJson {
        let tenants =
            self.tenants.iter().map(|(name, ms)| RemovedTenantJson { tenant: name.clone(), removed_ms: *ms });
        RemovalsJson { tenants: Vec::from_iter(tenants), problem: self.problem.clone() }
    }
}

/// The removals that a restored state lacks.
#[derive(Serialize)]
pub(super) struct RemovalsJson {
    tenants: Vec<RemovedTenantJson>,
    problem: Option<String>,
}

/// A removed tenant whose data returns.
#[derive(Serialize)]
struct RemovedTenantJson {
    tenant: String,
    removed_ms: u64,
}
