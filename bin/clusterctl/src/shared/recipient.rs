//! The tenant that gets data from an undelete, a restore or an import: the warnings of their plans, and their last check.

use anyhow::ensure;
use client::{Bucket, Cluster};
use monitor::space::quota_percent;
use os::Host;
use proto::{ErrorCode, TenantName, wire};

use super::output::{count, exact_time, note};
use super::session::Session;

/// Only operators see tenants and their keys, so other callers get no warnings.
pub(crate) struct Recipient {
    cluster: Cluster<Host>,
    name: TenantName,
    is_visible: bool,
}

impl Recipient {
    pub(crate) async fn new(session: &Session, name: &TenantName) -> anyhow::Result<Self> {
        Ok(Self { cluster: session.connect().await?, name: name.clone(), is_visible: session.is_operator() })
    }

    /// The warnings for a recovery of the data that was stored under the tenant's name at this time. An imported version may be
    /// older than its tenant, so a time that `is_date` of a version counts only if an earlier tenant has left a tombstone.
    pub(crate) async fn warnings(&self, time_ms: u64, is_date: bool) -> anyhow::Result<Vec<String>> {
        let mut warnings = Vec::new();
        let keys = self.keys().await?;
        let is_later = |created_ms: &u64| time_ms < *created_ms && (!is_date || keys.removed_ms != 0);
        let created_ms = self.row().await?.map(|it| it.created_ms).filter(is_later);
        warnings.extend(created_ms.map(|created_ms| {
            let created = exact_time(created_ms);
            format!(
                "the tenant was created at {created}, so it gets the data of a removed tenant of its name"
            )
        }));
        if keys.erased.iter().any(|key| !key.is_former || created_ms.is_some()) {
            warnings.push(format!(
                "keys of the tenant are erased, so their objects stay unreadable; {}",
                self.remedy()
            ));
        }
        Ok(warnings)
    }

    /// The bucket of this name if it exists, or all buckets if the name is empty.
    pub(crate) async fn buckets(&self, only: &str) -> anyhow::Result<Vec<Bucket<Host>>> {
        let tenant = self.cluster.tenant(self.name.clone());
        let listed = tenant.buckets().await?.into_iter().filter(|it| only.is_empty() || it.name == only);
        listed.map(|it| Ok(tenant.bucket(it.name.parse()?))).collect()
    }

    /// Fails if a version that `asked` selects is under an erased key. Also tells of a quota that is used up.
    pub(crate) async fn check(&self, asked: &wire::Restore, with_older: bool) -> anyhow::Result<()> {
        // The data is back, so a failure of this query must not fail the command.
        let percent = self.row().await.ok().flatten().as_ref().and_then(quota_percent);
        if let Some(percent) = percent.filter(|percent| *percent >= 100) {
            note(&format!("tenant {} uses {percent} % of its quota, so its writes are refused", self.name));
        }
        let keys = self.keys().await?;
        if keys.erased.is_empty() {
            return Ok(());
        }
        let only = if asked.into.is_empty() { &asked.bucket } else { &asked.into };
        let mut unreadable = 0;
        for bucket in self.buckets(only).await? {
            let mut next = Some(Default::default());
            while let Some((after_key, after_version)) = next {
                let prefix = asked.prefix.clone();
                let list = wire::ListVersions { prefix, after_key, after_version, ..Default::default() };
                let page = bucket.versions(list).await?;
                let is_asked = |it: &&client::S3Object| {
                    (with_older || it.is_latest) && asked.covers(it.info.key.as_bytes())
                };
                let needed = page
                    .versions
                    .iter()
                    .filter(is_asked)
                    .filter_map(|it| it.facts.encryption.as_ref()?.tenant_key());
                unreadable += needed.filter(|id| keys.has_erased(*id)).count() as u64;
                next = page.next;
            }
        }
        ensure!(
            unreadable == 0,
            "{} cannot be read, since the key was erased; {}",
            count(unreadable, "version"),
            self.remedy()
        );
        Ok(())
    }

    fn remedy(&self) -> String {
        format!("two operators can type `clusterctl tenant erase {} --undo`", self.name)
    }

    async fn row(&self) -> anyhow::Result<Option<wire::Tenant>> {
        let tenants = if self.is_visible { self.cluster.admin().tenants().await? } else { Vec::new() };
        Ok(tenants.into_iter().find(|tenant| tenant.name == self.name.as_str()))
    }

    async fn keys(&self) -> anyhow::Result<wire::TenantKeys> {
        if !self.is_visible {
            return Ok(wire::TenantKeys::default());
        }
        match self.cluster.tenant_keys(&self.name).await {
            // Tenant keys came with level 3.
            Err(error) if error.code() == Some(ErrorCode::UpgradeNeeded) => Ok(wire::TenantKeys::default()),
            reply => Ok(reply?.keys.unwrap_or_default()),
        }
    }
}
