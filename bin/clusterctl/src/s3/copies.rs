//! Finds wrapped tenant keys outside the cluster: in a backup, in a vault, or in an exported file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::Context;
use keys::KeyId;
use proto::TenantName;
use proto::text::{from_hex, hex};
use proto::wire::{TenantKey, TenantKeys};
use vault::VaultState;

use crate::shared::session::Session;

const HEADING: &str =
    "# Tenant keys of a Cadole cluster: tenant, id, wrap. Only its sealing keys open them.\n";

/// The places in which a command looks for tenant keys.
#[derive(Debug, clap::Args)]
pub(crate) struct Copies {
    /// Take tenant keys from this directory of backups, or from the chain that ends with this backup.
    #[arg(long, value_name = "PATH")]
    backup: Option<PathBuf>,
    /// The file with the key of the backups.
    #[arg(long, value_name = "FILE", default_value = crate::meta::backup::KEY_FILE, requires = "backup")]
    key_file: PathBuf,
    /// A directory with space for the metadata of the backup, which is removed afterwards.
    #[arg(long, value_name = "DIR", default_value = "/var/tmp", requires = "backup")]
    scratch: PathBuf,
    /// Take tenant keys from a vault: a configuration with its addresses and the certificate of a reader.
    #[arg(long, value_name = "FILE")]
    vault: Option<PathBuf>,
    /// Take tenant keys from a file of `clusterctl s3 tenant-key export`.
    #[arg(long, value_name = "FILE")]
    tenant_keys: Option<PathBuf>,
}

impl Copies {
    pub(crate) const FLAGS: &str = "--backup, --vault or --tenant-keys";

    pub(crate) fn is_empty(&self) -> bool {
        self.backup.is_none() && self.vault.is_none() && self.tenant_keys.is_none()
    }

    /// The keys of one tenant or of all, each with the wraps of all places.
    pub(crate) async fn read(
        &self,
        session: &Session,
        only: Option<&TenantName>,
    ) -> anyhow::Result<Vec<TenantKeys>> {
        let (mut rows, is_meant) =
            (Vec::new(), |tenant: &str| only.is_none_or(|only| only.as_str() == tenant));
        if let Some(file) = &self.tenant_keys {
            let text = os::text::read(file).with_context(|| format!("{}: cannot be read", file.display()))?;
            rows.extend(parse(&text).with_context(|| file.display().to_string())?);
        }
        if let Some(from) = &self.backup {
            rows.extend(
                crate::meta::backup::tenant_keys(session, from, &self.key_file, &self.scratch).await?,
            );
        }
        if let Some(file) = &self.vault {
            let cluster = crate::vault::connect_reader(session, file).await?;
            let copies = VaultState::read(&cluster, 0).await?.heads.into_keys();
            let tenants: BTreeSet<_> =
                copies.filter(|name| !name.is_audit()).map(|name| name.tenant).collect();
            for tenant in tenants.iter().filter(|tenant| is_meant(tenant)) {
                rows.push(vault::keys::of_tenant(&cluster, tenant).await?);
            }
        }
        let mut united = BTreeMap::new();
        for row in rows.into_iter().filter(|row| is_meant(&row.tenant)) {
            let empty = TenantKeys { tenant: row.tenant.clone(), ..Default::default() };
            vault::keys::unite(united.entry(row.tenant.clone()).or_insert(empty), row);
        }
        Ok(united.into_values().collect())
    }
}

/// The text of an exported file, with one line for each wrap.
pub(crate) fn text(rows: &[TenantKeys]) -> String {
    let mut text = HEADING.to_owned();
    for row in rows {
        for key in &row.keys {
            text.extend(
                key.wraps.iter().map(|wrap| format!("{} {} {}\n", row.tenant, KeyId(key.id), hex(wrap))),
            );
        }
    }
    text
}

/// The error does not quote the line, since the file may be a sealing key file by mistake.
fn parse(text: &str) -> anyhow::Result<Vec<TenantKeys>> {
    let row = |line: &str| {
        let [tenant, id, wrap] = line.split_whitespace().collect::<Vec<_>>()[..] else { return None };
        let wrap = from_hex(wrap).filter(|wrap| KeyId::of_sealed(wrap).is_some())?;
        let keys = vec![TenantKey::new(id.parse::<KeyId>().ok()?.0, wrap.into())];
        Some(TenantKeys {
            tenant: tenant.parse::<TenantName>().ok()?.to_string(),
            keys,
            ..Default::default()
        })
    };
    let lines = text
        .lines()
        .map(str::trim)
        .zip(1_usize..)
        .filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
    let wrong = |number| {
        format!("line {number} is no tenant key: expected a file of `clusterctl s3 tenant-key export`")
    };
    lines.map(|(line, number)| row(line).with_context(|| wrong(number))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lines of an export are frozen, and read back. Other lines are refused with their number.
    #[test]
    fn exports_read_back() {
        let keys = vec![TenantKey::new(7, vec![2; 10].into())];
        let rows = [TenantKeys { tenant: "dijon".to_owned(), keys, ..Default::default() }];
        assert_eq!(text(&rows), format!("{HEADING}dijon 0000000000000007 02020202020202020202\n"));
        assert_eq!(parse(&text(&rows)).unwrap(), rows);
        for line in ["dijon", "dijon x 02020202020202020202", "key 0000000000000007 0a0a0a0a0a0a0a0a0a0a"] {
            assert!(parse(&format!("\n{line}")).unwrap_err().to_string().starts_with("line 2 "), "{line}");
        }
    }
}
