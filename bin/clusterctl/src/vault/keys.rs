//! The tenant keys that a restore brings from the vault, because the cluster lacks them.

use std::collections::BTreeSet;

use anyhow::{Context, ensure};
use client::Cluster;
use keys::KeyId;
use os::Host;
use proto::TenantName;
use proto::wire::TenantKey;
use serde::Serialize;

use crate::shared::key_file::KeyFile;
use crate::shared::output::labelled;
use crate::shared::session::Session;
use crate::shared::tenant_keys::{import, rewrapped};

/// A key that cannot be had does not stop the restore, since an intruder may have invented it. Only its objects fail.
#[derive(Default)]
pub(super) struct MissingKeys {
    /// They are wrapped with the cluster's sealing key.
    found: Vec<TenantKey>,
    failures: Vec<String>,
    /// The keys among them that the source had erased. An intruder may have done that, so they come back with a warning.
    revived: Vec<String>,
}

impl MissingKeys {
    /// Changes nothing.
    pub(super) async fn find(
        session: &Session,
        vault: &Cluster<Host>,
        target: &Cluster<Host>,
        tenant: &str,
        needed: &BTreeSet<u64>,
    ) -> anyhow::Result<Self> {
        let (tenant, mut keys) = (tenant.parse::<TenantName>()?, Self::default());
        let own = target.tenant_keys(&tenant).await?.keys.unwrap_or_default();
        let missing: Vec<_> =
            needed.iter().filter(|id| own.key(**id).is_none()).map(|id| KeyId(*id)).collect();
        if missing.is_empty() {
            return Ok(keys);
        }
        let ring = KeyFile::configured(session).context("the restore has to bring tenant keys back")?.ring;
        let copies = ::vault::keys::of_tenant(vault, tenant.as_str()).await?;
        for id in missing {
            let fetch = async {
                ensure!(
                    !own.has_erased(id.0),
                    "key {id} was erased; two operators can type `clusterctl tenant erase {tenant} --undo`"
                );
                let copy = copies
                    .key(id.0)
                    .with_context(|| format!("the vault lacks key {id} of tenant {tenant}"))?;
                rewrapped(target, &ring, &tenant, copy).await
            };
            match fetch.await {
                Ok(key) => {
                    keys.revived.extend(copies.has_erased(id.0).then(|| id.to_string()));
                    keys.found.push(key);
                }
                Err(error) => keys.failures.push(format!("{error:#}")),
            }
        }
        Ok(keys)
    }

    pub(super) async fn add(
        &self,
        session: &Session,
        target: &Cluster<Host>,
        tenant: &str,
    ) -> anyhow::Result<()> {
        for key in &self.found {
            import(target, &KeyFile::configured(session)?.ring, &tenant.parse()?, key.clone()).await?;
        }
        Ok(())
    }

    pub(super) fn adds_any(&self) -> bool {
        !self.found.is_empty()
    }

    /// Further lines of the plan.
    pub(super) fn text(&self) -> String {
        let found = self
            .found
            .iter()
            .map(|key| labelled("add", &format!("tenant key {} from the vault", KeyId(key.id))));
        let failures =
            self.failures.iter().map(|reason| labelled("warning", &format!("objects will fail: {reason}")));
        let revived = self
            .revived
            .iter()
            .map(|id| labelled("warning", &format!("this undoes the erasure of key {id} at the source")));
        found.chain(revived).chain(failures).map(|line| format!("\n{line}")).collect()
    }

    pub(super) fn to_json(&self) -> KeysJson {
        KeysJson { added: self.found.len(), revived: self.revived.clone(), failures: self.failures.clone() }
    }
}

/// The tenant keys that a restore brings from the vault.
#[derive(Serialize)]
pub(super) struct KeysJson {
    added: usize,
    revived: Vec<String>,
    failures: Vec<String>,
}
