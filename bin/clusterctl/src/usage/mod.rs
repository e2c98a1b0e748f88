//! `clusterctl usage`: the usage and the quotas of tenants and buckets.

mod traffic;

use std::cmp::Reverse;

use anyhow::bail;
use monitor::metadata::RowKind;
use proto::{TenantName, TypedSize, wire};
use serde::Serialize;
use serde_json::Value;

use crate::shared::output::{Format, line, size, table};
use crate::shared::session::Session;
use crate::shared::tenants;

/// The used part of a quota, in percent, from which on a warning is printed.
const NEARLY_FULL: u64 = 90;

/// The arguments of `usage`.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Show the buckets of this tenant instead of all tenants.
    #[arg(value_name = "TENANT")]
    name: Option<TenantName>,
    /// Show the buckets of all tenants.
    #[arg(long, conflicts_with = "name")]
    buckets: bool,
    /// Print CSV for spreadsheets. A name that a spreadsheet would read as a number, a date or a formula begins with an apostrophe.
    #[arg(long)]
    csv: bool,
    /// Show the kinds of rows in the metadata of each tenant, the largest tenant first.
    #[arg(long, conflicts_with_all = ["name", "buckets", "csv"])]
    metadata: bool,
    /// Show the bytes that each tenant has read and written. With TENANT: by day, and by access key or certificate.
    #[arg(long, conflicts_with_all = ["buckets", "metadata"])]
    traffic: bool,
}

/// A tenant's deleted versions, and whether it is frozen. A bucket, and a cluster below level 3, have none of these values.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Deleted {
    #[serde(rename = "deleted_versions")]
    versions: Option<u64>,
    #[serde(rename = "deleted_bytes")]
    bytes: Option<u64>,
    /// Absent, too, if the cluster purges early instead of refusing writes.
    #[serde(rename = "deleted_bytes_max")]
    bytes_max: Option<u64>,
    #[serde(rename = "frozen")]
    is_frozen: Option<bool>,
    #[serde(rename = "too_much_deleted")]
    is_refused: Option<bool>,
}

impl Deleted {
    /// The titles of the [`cells`](Self::cells).
    pub(crate) const HEADER: [&str; 4] = ["deleted versions", "deleted bytes", "deleted, max", "writes"];
    /// The names of the [`values`](Self::values) in JSON and CSV.
    const FIELDS: [&str; 5] =
        ["deleted_versions", "deleted_bytes", "deleted_bytes_max", "frozen", "too_much_deleted"];

    pub(crate) fn of(tenant: &wire::Tenant) -> Self {
        let Some(status) = &tenant.ledger else { return Self::default() };
        let ledger = status.ledger.clone().unwrap_or_default();
        Self {
            versions: Some(ledger.deleted_versions),
            bytes: Some(ledger.deleted_bytes),
            bytes_max: status.deleted_bytes_max,
            is_frozen: Some(ledger.frozen.is_some()),
            is_refused: Some(status.is_refused()),
        }
    }

    fn values(self) -> [Value; 5] {
        [
            self.versions.into(),
            self.bytes.into(),
            self.bytes_max.into(),
            self.is_frozen.into(),
            self.is_refused.into(),
        ]
    }

    /// The last cells of a row; none if the values are absent.
    pub(crate) fn cells(self) -> Vec<String> {
        let Some((versions, bytes)) = self.versions.zip(self.bytes) else { return Vec::new() };
        let writes = match (self.is_frozen, self.is_refused) {
            (Some(true), _) => "frozen",
            (_, Some(true)) => "refused",
            _ => "",
        };
        vec![
            versions.to_string(),
            size(bytes),
            self.bytes_max.map(size).unwrap_or_default(),
            writes.to_owned(),
        ]
    }
}

/// Usage of a tenant or of a bucket.
struct Usage {
    tenant: String,
    bucket: Option<String>,
    objects: u64,
    bytes: u64,
    older_versions: u64,
    older_bytes: u64,
    upload_bytes: u64,
    quota: wire::Quota,
    deleted: Deleted,
    /// Absent for a bucket, and if the leader has an older version.
    metadata: Option<wire::MetadataShare>,
    /// The public part of a bucket, if it has one.
    public: Option<String>,
}

impl Usage {
    fn of_tenant(tenant: wire::Tenant) -> Self {
        Self {
            deleted: Deleted::of(&tenant),
            metadata: tenant.metadata,
            public: None,
            tenant: tenant.name,
            bucket: None,
            objects: tenant.objects,
            bytes: tenant.bytes,
            older_versions: tenant.older_versions,
            older_bytes: tenant.older_bytes,
            upload_bytes: tenant.upload_bytes,
            quota: tenant.quota.unwrap_or_default(),
        }
    }

    fn of_bucket(tenant: &TenantName, bucket: wire::Bucket) -> Self {
        Self {
            public: bucket.is_public().then(|| bucket.exposure().to_string()),
            tenant: tenant.to_string(),
            bucket: Some(bucket.name),
            objects: bucket.objects,
            bytes: bucket.bytes,
            older_versions: bucket.older_versions,
            older_bytes: bucket.older_bytes,
            upload_bytes: bucket.upload_bytes,
            quota: bucket.quota.unwrap_or_default(),
            deleted: Deleted::default(),
            metadata: None,
        }
    }

    /// The objects and bytes that count against a quota.
    fn total(&self) -> (u64, u64) {
        let bytes = self.bytes.saturating_add(self.older_bytes).saturating_add(self.upload_bytes);
        (self.objects.saturating_add(self.older_versions), bytes)
    }

    /// The used part of the quota in percent, and the flag that sets the limit. Of two limits the fuller one counts.
    fn fullest(&self) -> Option<(u64, &'static str)> {
        let (objects, bytes) = self.total();
        let part = |used: u64, limit: Option<u64>, flag| {
            let percent = u128::from(used) * 100 / u128::from(limit?.max(1));
            Some((u64::try_from(percent).unwrap_or(u64::MAX), flag))
        };
        part(bytes, self.quota.bytes, "--bytes SIZE").max(part(
            objects,
            self.quota.objects,
            "--objects COUNT",
        ))
    }

    fn percent(&self) -> Option<u64> {
        self.fullest().map(|(percent, _)| percent)
    }

    fn reply(&self) -> UsageJson {
        let (total_objects, total_bytes) = self.total();
        UsageJson {
            tenant: self.tenant.clone(),
            bucket: self.bucket.clone(),
            objects: self.objects,
            bytes: self.bytes,
            older_versions: self.older_versions,
            older_bytes: self.older_bytes,
            upload_bytes: self.upload_bytes,
            total_objects,
            total_bytes,
            quota_objects: self.quota.objects,
            quota_bytes: self.quota.bytes,
            percent: self.percent(),
            metadata_bytes: self.metadata.map(|share| share.bytes),
            metadata_bytes_max: self.metadata.and_then(|share| share.bytes_max),
            public: self.public.clone(),
            metadata_charges: self.metadata.and_then(|share| share.charges).map(charges_json),
            deleted: self.deleted,
        }
    }

    fn csv(&self) -> String {
        let (total_objects, total_bytes) = self.total();
        let limit = |limit: Option<u64>| limit.map(|limit| limit.to_string()).unwrap_or_default();
        let numbers = [
            self.objects,
            self.bytes,
            self.older_versions,
            self.older_bytes,
            self.upload_bytes,
            total_objects,
            total_bytes,
        ];
        let names = [text(&self.tenant), text(self.bucket.as_deref().unwrap_or_default())];
        let numbers = numbers.iter().map(u64::to_string);
        let limits = [limit(self.quota.objects), limit(self.quota.bytes)];
        let deleted = self
            .deleted
            .values()
            .map(|value| if value.is_null() { String::new() } else { value.to_string() });
        names.into_iter().chain(numbers).chain(limits).chain(deleted).collect::<Vec<_>>().join(",")
    }

    fn row(&self, with_bucket: bool) -> Vec<String> {
        let (_, bytes) = self.total();
        let mut row = vec![self.tenant.clone()];
        row.extend(with_bucket.then(|| self.bucket.clone().unwrap_or_default()));
        row.extend([
            self.objects.to_string(),
            size(self.bytes),
            self.older_versions.to_string(),
            size(self.older_bytes),
            size(self.upload_bytes),
            size(bytes),
            self.quota.bytes.map(|bytes| TypedSize::of_limit(bytes).to_string()).unwrap_or_default(),
            self.percent().map(|percent| format!("{percent} %")).unwrap_or_default(),
        ]);
        if let Some(share) = self.metadata {
            row.extend([size(share.bytes), share.bytes_max.map(size).unwrap_or_default()]);
        }
        row.extend(self.deleted.cells());
        row
    }
}

/// The usage and the quota of a tenant or of a bucket.
#[derive(Serialize)]
struct UsageJson {
    tenant: String,
    bucket: Option<String>,
    objects: u64,
    bytes: u64,
    older_versions: u64,
    older_bytes: u64,
    upload_bytes: u64,
    total_objects: u64,
    total_bytes: u64,
    quota_objects: Option<u64>,
    quota_bytes: Option<u64>,
    percent: Option<u64>,
    metadata_bytes: Option<u64>,
    metadata_bytes_max: Option<u64>,
    public: Option<String>,
    metadata_charges: Option<ChargesJson>,
    #[serde(flatten)]
    deleted: Deleted,
}

fn charges_json(charges: wire::Charges) -> ChargesJson {
    ChargesJson {
        reply_bytes: charges.reply_bytes,
        upload_bytes: charges.upload_bytes,
        extent_bytes: charges.extent_bytes,
        audit_bytes: charges.audit_bytes,
        feed_bytes: charges.feed_bytes,
    }
}

/// The parts of a tenant's metadata that are not rows of objects.
#[derive(Serialize)]
struct ChargesJson {
    reply_bytes: u64,
    upload_bytes: u64,
    extent_bytes: u64,
    audit_bytes: u64,
    feed_bytes: u64,
}

/// Names consist of letters, digits, dots and hyphens, so they need no quotes in CSV.
fn text(name: &str) -> String {
    let is_safe = name.is_empty() || name.starts_with(|first: char| first.is_ascii_alphabetic());
    if is_safe { name.to_owned() } else { format!("'{name}") }
}

/// Prints the usage.
///
/// # Errors
///
/// When the tenant does not exist, or no metadata server answers.
pub(crate) async fn show(session: &Session, arguments: &Arguments) -> anyhow::Result<()> {
    if arguments.csv && session.format == Format::Json {
        bail!("--csv and --json cannot be used together");
    }
    if arguments.traffic {
        return traffic::show(session, arguments).await;
    }
    let cluster = session.connect().await?;
    let mut all = Vec::new();
    let of_buckets = arguments.buckets || arguments.name.is_some();
    if of_buckets {
        let tenants = match &arguments.name {
            Some(name) => vec![name.clone()],
            None => {
                let tenants = tenants::selected_tenants(session, &cluster.admin()).await?;
                tenants.into_iter().map(|tenant| tenant.name.parse()).collect::<Result<_, _>>()?
            }
        };
        for tenant in tenants {
            let buckets = cluster.tenant(tenant.clone()).buckets().await?;
            all.extend(buckets.into_iter().map(|bucket| Usage::of_bucket(&tenant, bucket)));
        }
    } else {
        all.extend(
            tenants::selected_tenants(session, &cluster.admin()).await?.into_iter().map(Usage::of_tenant),
        );
    }
    if arguments.csv {
        let header = "tenant,bucket,objects,bytes,older_versions,older_bytes,upload_bytes,total_objects,total_bytes,\
                      quota_objects,quota_bytes";
        line(&format!("{header},{}", Deleted::FIELDS.join(",")));
        all.iter().all(|usage| line(&usage.csv()));
        return Ok(());
    }
    session.format.print(&all.iter().map(Usage::reply).collect::<Vec<_>>(), || {
        if arguments.metadata { metadata_text(&all) } else { to_text(&all, of_buckets) }
    });
    Ok(())
}

/// The table of `--metadata`.
fn metadata_text(all: &[Usage]) -> String {
    let mut sorted = Vec::from_iter(all);
    sorted.sort_by_key(|usage| Reverse(usage.metadata.map(|share| share.bytes)));
    let mut rows = Vec::new();
    for usage in &sorted {
        let Some((share, charges)) = usage.metadata.and_then(|share| Some((share, share.charges?))) else {
            return "the leader has a version before 0.5.0, which does not tell the kinds of rows: leave out --metadata".to_owned();
        };
        let mut row =
            vec![usage.tenant.clone(), size(share.bytes), share.bytes_max.map(size).unwrap_or_default()];
        row.extend(RowKind::split(share.bytes, charges).map(|(_, bytes)| size(bytes)));
        rows.push(row);
    }
    let header = ["tenant", "metadata", "metadata, max", "objects", "replies", "uploads", "audit", "feed"];
    let mut lines = vec![table(&header, &Vec::from_iter(1..header.len()), rows)];
    lines.extend(sorted.iter().filter_map(|usage| metadata_warning(usage)));
    lines.join("\n")
}

/// Names a tenant whose new rows are refused. Rows other than objects are named, too, since no other column hints at them.
fn metadata_warning(usage: &Usage) -> Option<String> {
    let share = usage.metadata?;
    if share.bytes < share.bytes_max? {
        return None;
    }
    let cause = match RowKind::largest(share.bytes, share.charges) {
        (RowKind::Objects, _) => String::new(),
        (kind, bytes) => format!(", and has {} in {}", size(bytes), kind.in_words()),
    };
    Some(format!("tenant {} has no room for more metadata{cause}: run clusterctl health", usage.tenant))
}

fn to_text(all: &[Usage], with_bucket: bool) -> String {
    let mut header = vec!["tenant"];
    header.extend(with_bucket.then_some("bucket"));
    let names = header.len();
    header.extend([
        "objects",
        "bytes",
        "older versions",
        "their bytes",
        "uploads",
        "together",
        "quota",
        "used",
    ]);
    if all.iter().any(|usage| usage.metadata.is_some()) {
        header.extend(["metadata", "metadata, max"]);
    }
    if all.iter().any(|usage| usage.deleted.versions.is_some()) {
        header.extend(Deleted::HEADER);
    }
    let numbers: Vec<usize> = (names..header.len()).collect();
    let mut text = table(&header, &numbers, all.iter().map(|usage| usage.row(with_bucket)).collect());
    for usage in all {
        if let Some((bucket, public)) = usage.bucket.as_ref().zip(usage.public.as_ref()) {
            text.push_str(&format!("\npublic in {}/{bucket}: {public}", usage.tenant));
        }
        if let Some(warning) = metadata_warning(usage) {
            text.push_str(&format!("\n{warning}"));
        }
        let Some((percent, flag)) = usage.fullest().filter(|(percent, _)| *percent >= NEARLY_FULL) else {
            continue;
        };
        let (what, command) = match &usage.bucket {
            Some(bucket) => (
                format!("bucket {bucket}"),
                format!("clusterctl --tenant {} bucket quota {bucket}", usage.tenant),
            ),
            None => (format!("tenant {}", usage.tenant), format!("clusterctl tenant quota {}", usage.tenant)),
        };
        text.push_str(&format!(
            "\n{what} uses {percent} % of its quota: delete objects, or run {command} {flag}"
        ));
        if usage.upload_bytes > 0 {
            text.push_str(&format!(
                "\nunfinished uploads take {} of it: clusterctl --tenant {} upload ls",
                size(usage.upload_bytes),
                usage.tenant
            ));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    impl Usage {
        fn json(&self) -> Value {
            json!(self.reply())
        }
    }

    /// No name looks like a number, a date or a formula to a spreadsheet. The percentage is that of the fuller limit.
    #[test]
    fn names_stay_text() {
        let quota = wire::Quota { bytes: Some(1_000), objects: Some(4) };
        let usage = Usage {
            tenant: "dijon".into(),
            bucket: Some("2026-01".into()),
            objects: 2,
            bytes: 300,
            older_versions: 1,
            older_bytes: 200,
            upload_bytes: 100,
            quota,
            deleted: Deleted::default(),
            metadata: None,
            public: None,
        };
        assert_eq!(usage.csv(), "dijon,'2026-01,2,300,1,200,100,3,600,4,1000,,,,,");
        assert_eq!(usage.percent(), Some(75));
        assert_eq!(Usage { quota: wire::Quota::default(), ..usage }.percent(), None);
    }

    /// A tenant without objects comes first if its stored replies take the most space, and the warning names them.
    #[test]
    fn usage_names_the_kinds_of_metadata() {
        let tenant = |name: &str, bytes, charges| {
            let metadata = Some(wire::MetadataShare { bytes, bytes_max: Some(8 << 20), charges });
            Usage::of_tenant(wire::Tenant { name: name.into(), metadata, ..Default::default() })
        };
        let charges = wire::Charges { reply_bytes: 9 << 20, extent_bytes: 1024, ..Default::default() };
        let all = [
            tenant("beaune", 1 << 20, Some(wire::Charges::default())),
            tenant("dijon", 10 << 20, Some(charges)),
        ];
        let text = metadata_text(&all);
        let first = text.lines().nth(1).map(|line| Vec::from_iter(line.split_whitespace()).join(" "));
        assert_eq!(first.as_deref(), Some("dijon 10 MiB 8 MiB 1 MiB 9 MiB 0 B 0 B 0 B"));
        let warning = "tenant dijon has no room for more metadata, and has 9 MiB in stored replies: run clusterctl health";
        assert!(text.ends_with(warning) && to_text(&all, false).ends_with(warning), "{text}");
        assert_eq!(all[1].json()["metadata_charges"]["reply_bytes"], 9 << 20);
        let old = [tenant("dijon", 1, None)];
        assert!(old[0].json()["metadata_charges"].is_null() && metadata_text(&old).contains("before 0.5.0"));
    }

    #[test]
    fn usage_leads_from_a_full_quota_to_its_uploads() {
        let quota = Some(wire::Quota { bytes: Some(1024), objects: None });
        let tenant = wire::Tenant { name: "dijon".into(), upload_bytes: 1024, quota, ..Default::default() };
        let text = to_text(&[Usage::of_tenant(tenant)], false);
        assert!(text.ends_with("uploads take 1 KiB of it: clusterctl --tenant dijon upload ls"), "{text}");
    }

    /// Deleted versions and a freeze come last in each format. A cluster below level 3 shows none.
    #[test]
    fn deleted_versions_are_shown() {
        let ledger = wire::Ledger {
            deleted_versions: 3,
            deleted_bytes: 2048,
            frozen: Some(wire::Frozen::default()),
            ..Default::default()
        };
        let status =
            wire::LedgerStatus { ledger: Some(ledger), deleted_bytes_max: Some(1024), ..Default::default() };
        let [new, old] = [Some(status), None]
            .map(|ledger| Usage::of_tenant(wire::Tenant { ledger, ..Default::default() }));
        assert!(new.csv().ends_with(",3,2048,1024,true,true"), "{}", new.csv());
        assert!(new.row(false).ends_with(&["3", "2 KiB", "1 KiB", "frozen"].map(String::from)));
        assert_eq!([&new.json()["deleted_bytes_max"], &old.json()["frozen"]], [&json!(1024), &Value::Null]);
        assert!(to_text(&[new], false).contains("deleted") && !to_text(&[old], false).contains("deleted"));
    }
}
