//! `clusterctl s3 encryption`: shows the keys and the encrypted versions of tenants, and requires encryption.

use std::collections::BTreeMap;

use anyhow::ensure;
use proto::wire::{CountEncryptedReply, Quantity, TenantKeys};
use proto::{ErrorCode, Failure, TenantName};
use serde::Serialize;

use crate::shared::json::{QuantityJson, quantity_json};
use crate::shared::output::{note, table};
use crate::shared::progress;
use crate::shared::question::ask;
use crate::shared::session::Session;
use crate::shared::tenant_keys::names;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List the keys of all tenants, or of the one that --tenant names, and whether they have to encrypt.
    Status {
        /// Also count the versions by their encryption. This reads the metadata of all of them.
        #[arg(long)]
        count: bool,
    },
    /// Let gateways encrypt all new objects, and refuse unencrypted ones from other clients.
    Require(Requirement),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Requirement {
    /// Name of the tenant.
    #[arg(value_name = "TENANT", required_unless_present = "all")]
    name: Option<TenantName>,
    /// Set the rule of the whole cluster, which also covers future tenants.
    #[arg(long, conflicts_with = "name")]
    all: bool,
    /// End the requirement.
    #[arg(long)]
    off: bool,
    /// Do not ask.
    #[arg(long, short)]
    yes: bool,
}

pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<()> {
    match command {
        Command::Status { count } => status(session, count).await,
        Command::Require(requirement) => require(session, requirement).await,
    }
}

async fn require(session: &Session, Requirement { name, off, yes, .. }: Requirement) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    let subject = name.as_ref().map_or("the cluster".to_owned(), |name| format!("tenant {name}"));
    let for_all = admin.list_tenant_keys().await?.sealing.is_some_and(|it| it.requires_encryption);
    if !off {
        if let Some(name) = &name {
            // This fails for an unknown tenant, before the operator is asked.
            admin.ledger(name).await?;
        }
        note(
            "clients that cannot encrypt will have their puts refused: client libraries up to 0.4.0, `clusterctl object put`, `clusterctl bench` and backups with --in-cluster",
        );
        ask(session, yes, &format!("require encryption for {subject}?"), "add --yes")?;
    }
    admin.require_encryption(name.as_ref(), !off).await?;
    let is_required = !off || for_all && name.is_some();
    session.format.print(&RequirementJson { tenant: name.as_ref().map(TenantName::as_str), required: is_required }, || match (off, is_required) {
        (false, _) => format!("{subject} requires encryption of new objects; to count the older ones: clusterctl s3 encryption status --count"),
        (true, true) => format!("{subject} has no rule of its own now, but the cluster still requires encryption"),
        (true, false) => format!("{subject} no longer requires encryption; for the other rules: clusterctl s3 encryption status"),
    });
    Ok(())
}

/// The reply of `s3 encryption require`. The rule of the cluster names no tenant.
#[derive(Serialize)]
struct RequirementJson<'a> {
    tenant: Option<&'a str>,
    required: bool,
}

async fn status(session: &Session, counts: bool) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    let listed = admin.list_tenant_keys().await?;
    let mut tenants: BTreeMap<_, _> =
        admin.tenants().await?.into_iter().map(|it| (it.name, TenantKeys::default())).collect();
    tenants.extend(listed.tenants.into_iter().map(|row| (row.tenant.clone(), row)));
    if let Some(only) = &session.tenant {
        tenants.retain(|name, _| name == only.as_str());
        ensure!(
            !tenants.is_empty(),
            Failure::new(ErrorCode::NoSuchTenant, format!("there is no tenant {only}"))
        );
    }
    let for_all = listed.sealing.is_some_and(|it| it.requires_encryption);
    let (bar, mut values, mut rows) =
        (progress::counter("tenants", tenants.len() as u64), Vec::new(), Vec::new());
    for (name, row) in tenants {
        let [keys, erased] = [&row.keys, &row.erased].map(|keys| names(keys.iter().map(|key| key.id)));
        let is_required = for_all || row.requires_encryption;
        let census = if counts {
            Some(Census::new(&row, &admin.count_encrypted(&name.parse()?).await?))
        } else {
            None
        };
        values.push(TenantJson {
            tenant: name.clone(),
            required: is_required,
            keys: keys.clone(),
            erased_keys: erased.clone(),
            versions: census.as_ref().map(Census::to_json),
        });
        let mut cells = vec![
            name,
            if is_required { "required" } else { "optional" }.to_owned(),
            keys.join(", "),
            erased.join(", "),
        ];
        cells.extend(census.iter().flat_map(Census::classes).map(|quantity| quantity.versions.to_string()));
        rows.push(cells);
        bar.inc(1);
    }
    bar.finish_and_clear();
    let mut header = vec!["tenant", "encryption", "keys", "erased keys"];
    if counts {
        header.extend(["under its keys", "without key", "legacy", "legacy SSE-C", "unencrypted"]);
    }
    session.format.print(&StatusJson { required: for_all, tenants: values }, || {
        let rule = if for_all { "\nthe cluster requires encryption for all tenants" } else { "" };
        table(&header, &[4, 5, 6, 7, 8], rows) + rule
    });
    Ok(())
}

/// The reply of `s3 encryption status`.
#[derive(Serialize)]
struct StatusJson {
    required: bool,
    tenants: Vec<TenantJson>,
}

/// The encryption of one tenant. Its versions are counted only with `--count`.
#[derive(Serialize)]
struct TenantJson {
    tenant: String,
    required: bool,
    keys: Vec<String>,
    erased_keys: Vec<String>,
    versions: Option<CensusJson>,
}

/// The versions, deleted versions and open uploads of a tenant, by their encryption.
#[derive(Clone, Default)]
pub(crate) struct Census {
    pub(crate) under_keys: Quantity,
    /// Their tenant key is erased or missing.
    pub(crate) without_key: Quantity,
    pub(crate) legacy: Quantity,
    pub(crate) legacy_customer: Quantity,
    pub(crate) plain: Quantity,
}

impl Census {
    pub(crate) fn new(row: &TenantKeys, counted: &CountEncryptedReply) -> Self {
        let [legacy, legacy_customer, plain] =
            [counted.first_format, counted.with_customer_keys, counted.plain].map(Option::unwrap_or_default);
        let mut census = Self { legacy, legacy_customer, plain, ..Self::default() };
        for (id, quantity) in &counted.by_tenant_key {
            let class = if row.key(*id).is_some() { &mut census.under_keys } else { &mut census.without_key };
            class.add(*quantity);
        }
        census
    }

    fn classes(&self) -> [Quantity; 5] {
        [self.under_keys, self.without_key, self.legacy, self.legacy_customer, self.plain]
    }

    pub(crate) fn to_json(&self) -> CensusJson {
        CensusJson {
            under_tenant_keys: quantity_json(self.under_keys),
            without_key: quantity_json(self.without_key),
            legacy: quantity_json(self.legacy),
            legacy_sse_c: quantity_json(self.legacy_customer),
            unencrypted: quantity_json(self.plain),
        }
    }
}

/// The versions of a tenant, by their encryption.
#[derive(Serialize)]
pub(crate) struct CensusJson {
    under_tenant_keys: QuantityJson,
    without_key: QuantityJson,
    legacy: QuantityJson,
    legacy_sse_c: QuantityJson,
    unencrypted: QuantityJson,
}
