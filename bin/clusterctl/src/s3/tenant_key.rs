//! `clusterctl s3 tenant-key`: exports, imports and renews the keys of tenants.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::ensure;
use keys::KeyId;
use os::rng::OsRng;
use proto::wire::KeyOrigin;
use proto::{TenantName, printable};
use serde::Serialize;

use super::copies::{self, Copies};
use crate::shared::key_file::KeyFile;
use crate::shared::output::count;
use crate::shared::secret;
use crate::shared::session::Session;
use crate::shared::tenant_keys::{import, rewrapped};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Write the wrapped keys of all tenants, or of the one that --tenant names, into a new file.
    Export {
        /// The new file.
        file: PathBuf,
    },
    /// Add the keys that the cluster lacks, of all tenants or of the one that --tenant names. Erased keys stay erased.
    Import(Copies),
    /// Give a tenant a new key for its new objects. Its present objects keep their key.
    Renew {
        /// Name of the tenant.
        #[arg(value_name = "TENANT")]
        name: TenantName,
    },
}

pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Export { file } => export(session, &file).await?,
        Command::Import(copies) => return import_all(session, &copies).await,
        Command::Renew { name } => renew(session, &name).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn export(session: &Session, file: &Path) -> anyhow::Result<()> {
    let mut rows = session.admin().await?.list_tenant_keys().await?.tenants;
    rows.retain(|row| !row.keys.is_empty() && session.tenant.iter().all(|only| only.as_str() == row.tenant));
    ensure!(!rows.is_empty(), "there is no tenant key to export: see `clusterctl s3 encryption status`");
    secret::write(file, &copies::text(&rows))?;
    session.format.print(&ExportedJson { file, tenants: rows.len() }, || {
        format!(
            "{} has the keys of {}: export them again after each rotation and each new tenant",
            file.display(),
            count(rows.len() as u64, "tenant")
        )
    });
    Ok(())
}

/// The reply of `s3 tenant-key export`.
#[derive(Serialize)]
struct ExportedJson<'a> {
    file: &'a Path,
    tenants: usize,
}

async fn import_all(session: &Session, copies: &Copies) -> anyhow::Result<ExitCode> {
    ensure!(!copies.is_empty(), "name the place of the keys with {}", Copies::FLAGS);
    let (ring, cluster) = (KeyFile::configured(session)?.ring, session.connect().await?);
    let (mut added, mut present, mut erased, mut failures) = (0, 0, 0, Vec::new());
    for row in copies.read(session, session.tenant.as_ref()).await? {
        let tenant: TenantName = row.tenant.parse()?;
        let own = cluster.tenant_keys(&tenant).await?.keys.unwrap_or_default();
        for key in &row.keys {
            if own.key(key.id).is_some() {
                present += 1;
            } else if own.has_erased(key.id) || row.has_erased(key.id) {
                erased += 1;
            } else if let Err(error) = async {
                import(&cluster, &ring, &tenant, rewrapped(&cluster, &ring, &tenant, key).await?).await
            }
            .await
            {
                failures.push(format!("{error:#}"));
            } else {
                added += 1;
            }
        }
    }
    session.format.print(&ImportedJson { added, present, erased, failures: failures.clone() }, || {
        let reasons: String = failures.iter().map(|reason| format!("{}\n", printable(reason))).collect();
        format!(
            "{reasons}added {}; {present} present already, {erased} erased, {} failed",
            count(added, "tenant key"),
            failures.len()
        )
    });
    Ok(if failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The reply of `s3 tenant-key import`.
#[derive(Serialize)]
struct ImportedJson {
    added: u64,
    present: u64,
    erased: u64,
    failures: Vec<String>,
}

async fn renew(session: &Session, tenant: &TenantName) -> anyhow::Result<()> {
    let (ring, cluster) = (KeyFile::configured(session)?.ring, session.connect().await?);
    let key = ring.current_key(&cluster).await?.new_tenant_key(&OsRng::new(), tenant.as_str())?;
    let id = KeyId(key.id);
    cluster.add_tenant_key(tenant, key, KeyOrigin::Renewal).await?;
    session.format.print(&RenewedJson { tenant: tenant.as_str().to_owned(), id: id.to_string() }, || {
        format!("key {id} encrypts the new objects of tenant {tenant}: back up the metadata now, since it has the only copy")
    });
    Ok(())
}

/// The reply of `s3 tenant-key renew`.
#[derive(Serialize)]
struct RenewedJson {
    tenant: String,
    id: String,
}
