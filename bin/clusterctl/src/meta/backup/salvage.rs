//! `clusterctl meta salvage`.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use anyhow::ensure;
use backup::salvage::plan::Filter;
use backup::salvage::{Event, Fate, Found, Options, Salvage, Summary};
use client::Cluster;
use client::read_back::Outcome;
use os::Host;
use proto::limits::INLINE_BYTES_MAX;
use proto::{BucketName, ByteSize, DiskId, ExtentId, TenantName, Timestamp, printable, wire};
use serde::Serialize;

use crate::shared::arguments::parse_time;
use crate::shared::bucket_settings::applied_settings;
use crate::shared::key_file::OptionalRing;
use crate::shared::outcome;
use crate::shared::output::{Format, PagedTable, count, line, size, time};
use crate::shared::progress;
use crate::shared::question::ask;
use crate::shared::session::Session;

/// Versions that the JSON document lists. The text lists all.
const JSON_VERSIONS_MAX: usize = 100_000;
/// Rows of the table that are printed together.
const PAGE_ROWS: usize = 100;
/// Missing buckets that are named.
const BUCKETS_MAX: usize = 100;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Only objects of this bucket. --tenant selects a tenant.
    #[arg(long)]
    bucket: Option<BucketName>,
    /// Only objects whose keys begin with this prefix.
    #[arg(long, default_value = "")]
    prefix: String,
    /// Only puts that began before this time, such as the start of an attack.
    #[arg(long = "until", alias = "before", value_name = "TIME", value_parser = parse_time)]
    before: Option<Timestamp>,
    /// Also take back objects whose end is unknown. They may be cut short.
    #[arg(long)]
    open_ends: bool,
    /// Take back only objects whose keys have no object now.
    #[arg(long)]
    keep_existing: bool,
    /// With --tenant: all tenants that have had this name are one customer, so the present one gets the objects of all.
    #[arg(long)]
    same_customer: bool,
    #[command(flatten)]
    ring: OptionalRing,
    /// List the objects, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask.
    #[arg(long, short)]
    yes: bool,
}

pub(crate) async fn run(session: &Session, arguments: Arguments) -> anyhow::Result<ExitCode> {
    let Arguments { bucket, prefix, before, open_ends, keep_existing, same_customer, ring, dry_run, yes } =
        arguments;
    ensure!(!same_customer || session.tenant.is_some(), "--same-customer is about one name: add --tenant");
    let (cluster, filter) =
        (session.connect().await?, Filter { tenant: session.tenant.clone(), bucket, prefix });
    let options = Options {
        filter,
        before,
        takes_open_ends: open_ends,
        keeps_existing: keep_existing,
        is_same_customer: same_customer,
        sealing: ring.read(session)?,
        ..Options::default()
    };
    if dry_run || !yes {
        let plan = pass(session.format, &cluster, Options { is_dry: true, ..options.clone() }).await?;
        if dry_run {
            return Ok(plan.print(session.format));
        }
        if ![TAKEN_BACK, REBUILT].iter().any(|fate| plan.counts.contains_key(fate)) {
            return end(session.format, &cluster, &plan).await;
        }
        if session.format == Format::Text {
            // The exit status is that of the real pass.
            let _ = plan.print(session.format);
        }
        ask(session, false, "take them back?", "add --yes")?;
    }
    let report = pass(session.format, &cluster, options).await?;
    end(session.format, &cluster, &report).await
}

/// Prints the last pass of a command that is no dry run, and returns its exit status.
async fn end(format: Format, cluster: &Cluster<Host>, report: &Report) -> anyhow::Result<ExitCode> {
    let status = report.print(format);
    if status != ExitCode::SUCCESS || !report.counts.is_empty() {
        return Ok(status);
    }
    // A cluster or a tenant may have had no put since the backup. Any other selection that finds nothing may be mistyped.
    let Filter { tenant, bucket, prefix } = &report.filter;
    let mut is_empty = bucket.is_some() || !prefix.is_empty();
    if let Some(name) = tenant {
        is_empty |= cluster.admin().tenants().await?.iter().all(|tenant| tenant.name != name.as_str());
    }
    Ok(outcome::end(&Outcome { is_empty, ..Outcome::default() }))
}

/// Runs a salvage, and prints its table as it grows.
async fn pass(format: Format, cluster: &Cluster<Host>, options: Options) -> anyhow::Result<Report> {
    let (is_dry, filter) = (options.is_dry, options.filter.clone());
    let salvage = Salvage::new(cluster.clone(), options).await?;
    let mut report = Report { is_dry, filter, restoration: salvage.restoration(), ..Report::default() };
    let mut table = PagedTable::new(&["object", "put begun", "bytes", "result"], &[2], &[40, 20, 12, 0]);
    let (spinner, mut rows) = (progress::spinner("listing the disks"), Vec::new());
    let mut print = |rows: &mut Vec<Vec<String>>| {
        if format == Format::Text && !rows.is_empty() {
            spinner.suspend(|| line(table.page(rows).trim_end()));
        }
        rows.clear();
    };
    let done = salvage.run(|event| match event {
        Event::Listed { done, disks } => spinner.set_message(format!("listing the disks: {done} of {disks}")),
        Event::Version(found) => {
            let begun = found.put.granted().to_string();
            rows.push(vec![
                found.name.path(),
                begun,
                found.bytes.to_string(),
                describe(&found.fate, is_dry).1,
            ]);
            report.add(&found, format);
            spinner.set_message(report.headline());
            if rows.len() >= PAGE_ROWS {
                print(&mut rows);
            }
        }
    });
    let done = done.await;
    print(&mut rows);
    spinner.finish_and_clear();
    let summary = done?;
    Ok(Report {
        summary,
        settings: settings(cluster, &report.buckets).await?,
        has_ended: cluster.now().as_millis() >= report.restoration.orphans_kept_until_ms,
        ..report
    })
}

/// The default retentions and the expiry rules that apply to the objects of a salvage.
async fn settings(
    cluster: &Cluster<Host>,
    buckets: &BTreeSet<(TenantName, BucketName)>,
) -> anyhow::Result<Vec<String>> {
    let mut lines = Vec::new();
    for (tenant, bucket) in buckets {
        let settings = cluster.tenant(tenant.clone()).bucket(bucket.clone()).settings().await?;
        let line =
            |setting| printable(&format!("in {tenant}/{bucket}, the objects get {setting}")).into_owned();
        lines.extend(applied_settings(&settings).into_iter().map(line));
    }
    Ok(lines)
}

const TAKEN_BACK: &str = "taken_back";
const REBUILT: &str = "rebuilt";
const COVERED: &str = "covered";
const OPEN_END: &str = "open_end";
const INCOMPLETE: &str = "incomplete";
const NO_BUCKET: &str = "no_bucket";
const LATER_TENANT: &str = "later_tenant";
const FAILED: &str = "failed";

/// The name of a fate in JSON, and its text.
fn describe(fate: &Fate, is_dry: bool) -> (&'static str, String) {
    let (name, text) = match fate {
        Fate::TakenBack { replaces: false } if is_dry => (TAKEN_BACK, "can be taken back"),
        Fate::TakenBack { replaces: true } if is_dry => {
            (TAKEN_BACK, "can be taken back, and replaces an older object")
        }
        Fate::TakenBack { replaces: false } => (TAKEN_BACK, "taken back"),
        Fate::TakenBack { replaces: true } => (TAKEN_BACK, "taken back, and has replaced an older object"),
        Fate::Rebuilt if is_dry => (REBUILT, "can be rebuilt from its recoded shards"),
        Fate::Rebuilt => (REBUILT, "rebuilt from its recoded shards"),
        Fate::AlreadyBack => ("already_back", "already back"),
        Fate::Superseded => ("superseded", "not needed: the key was written or deleted later"),
        Fate::Covered => (COVERED, "left out: the key has a version from after the restore"),
        Fate::Exists => ("exists", "left out: the key has an object"),
        Fate::OpenEnd => (OPEN_END, "left out: its end is unknown"),
        Fate::Suspect => ("suspect", "left out: it is from the time of an attack"),
        Fate::NoBucket => (NO_BUCKET, "left out: there is no such bucket"),
        Fate::OfRemovedTenant => {
            ("removed_tenant", "not needed: it belongs to a removed tenant of this name")
        }
        Fate::OfLaterTenant => (LATER_TENANT, "left out: it belongs to a later tenant of this name"),
        Fate::Incomplete(problem) => return (INCOMPLETE, format!("incomplete: {problem}")),
        Fate::Failed(problem) => return (FAILED, format!("failed: {problem}")),
    };
    (name, text.to_owned())
}

#[derive(Default)]
struct Report {
    is_dry: bool,
    filter: Filter,
    restoration: wire::Restoration,
    /// The nodes no longer keep the shards.
    has_ended: bool,
    /// The number of versions, by the name of their fate.
    counts: BTreeMap<&'static str, u64>,
    bytes: u64,
    rebuilt_bytes: u64,
    /// The buckets that get objects, and the lines about their settings.
    buckets: BTreeSet<(TenantName, BucketName)>,
    settings: Vec<String>,
    missing_buckets: BTreeSet<String>,
    /// The names that have passed to another tenant since the backup.
    reused_names: BTreeSet<String>,
    /// A version that is taken back has only the name of its tenant.
    lacks_identity: bool,
    versions: Vec<VersionJson>,
    summary: Summary,
}

impl Report {
    fn add(&mut self, Found { name, put, has_identity, bytes, fate }: &Found, format: Format) {
        let (result, text) = describe(fate, self.is_dry);
        *self.counts.entry(result).or_default() += 1;
        if result == TAKEN_BACK {
            self.bytes = self.bytes.saturating_add(*bytes);
            self.buckets.insert((name.tenant.clone(), name.bucket.clone()));
            self.lacks_identity |= !has_identity;
        }
        if result == REBUILT {
            self.rebuilt_bytes = self.rebuilt_bytes.saturating_add(*bytes);
        }
        if result == LATER_TENANT {
            self.reused_names.insert(name.tenant.to_string());
        }
        if result == NO_BUCKET && self.missing_buckets.len() < BUCKETS_MAX {
            self.missing_buckets.insert(format!("{}/{}", name.tenant, name.bucket));
        }
        if format == Format::Json && self.versions.len() < JSON_VERSIONS_MAX {
            self.versions.push(VersionJson {
                tenant: name.tenant.as_str().to_owned(),
                bucket: name.bucket.as_str().to_owned(),
                key: name.key.as_str().to_owned(),
                put: *put,
                begun_ms: put.granted().as_millis(),
                bytes: *bytes,
                result,
                text,
                replaces: *fate == Fate::TakenBack { replaces: true },
            });
        }
    }

    fn headline(&self) -> String {
        let Filter { tenant, bucket, prefix } = &self.filter;
        let selection = [
            tenant.as_ref().map(|tenant| format!(", only of tenant {tenant}")),
            bucket.as_ref().map(|bucket| format!(", only in bucket {bucket}")),
            (!prefix.is_empty()).then(|| format!(", only below {prefix:?}")),
        ];
        format!(
            "{} {}, {}, of {} found since the state of {}{}",
            if self.is_dry { "can take back" } else { "took back" },
            count(self.counts.get(TAKEN_BACK).copied().unwrap_or(0), "version"),
            size(self.bytes),
            self.counts.values().sum::<u64>() - self.counts.get(REBUILT).unwrap_or(&0),
            time(self.restoration.state_ms),
            selection.into_iter().flatten().collect::<String>(),
        )
    }

    /// The line about the versions whose shards a recoding had released.
    fn rebuilt(&self) -> Option<String> {
        let puts = count(*self.counts.get(REBUILT)?, "recoded put");
        let bytes = size(self.rebuilt_bytes);
        Some(if self.is_dry {
            format!("can rebuild {puts}, {bytes}, which cannot be read until then")
        } else {
            format!("rebuilt {puts}, {bytes}; type `clusterctl scrub start`, then `clusterctl prove`")
        })
    }

    /// The reasons why objects may still be missing, each with its remedy.
    fn problems(&self) -> Vec<String> {
        let buckets = Vec::from_iter(self.missing_buckets.iter().map(String::as_str)).join(", ");
        let create = format!(
            "no bucket: create {buckets} and its tenant again, with their settings, and repeat this command"
        );
        let names = Vec::from_iter(self.reused_names.iter().map(String::as_str)).join(", ");
        let replace = format!(
            "another owner: since the backup, {names} was removed and created again. Repeat both, create the buckets, and repeat \
             this command. For the same customer, add --tenant and --same-customer instead"
        );
        let of_versions = [
            (
                COVERED,
                "a newer version: if the bucket lacks them, only `clusterctl offline salvage` can save them",
            ),
            (OPEN_END, "an unknown end: add --open-ends, and have the owners check these objects"),
            (
                INCOMPLETE,
                "missing bytes: if all disks were listed, the put was probably interrupted and never acknowledged",
            ),
            (NO_BUCKET, create.as_str()),
            (LATER_TENANT, replace.as_str()),
            (FAILED, "an error: remove its cause, and repeat this command"),
        ];
        let of_versions = of_versions.into_iter().filter_map(|(fate, text)| {
            Some(format!("{} with {text}", count(*self.counts.get(fate)?, "version")))
        });
        let of_disks = self.summary.silent_disks.iter().map(|(disk, problem)| {
            format!("disk {disk} was not listed ({}): repeat this command when it is up", printable(problem))
        });
        let nameless = Some(self.summary.nameless_shards).filter(|shards| *shards > 0);
        let nameless = nameless
            .map(|shards| format!("{} without a valid hint could not be used", count(shards, "shard")));
        let until = time(self.restoration.orphans_kept_until_ms);
        let ended = self.has_ended.then(|| {
            format!("the nodes kept the shards only until {until}: objects may be missing from this list")
        });
        of_versions.chain(of_disks).chain(nameless).chain(ended).collect()
    }

    /// Prints the result. The exit status is 0 if nothing that may still be on the disks is left out.
    fn print(&self, format: Format) -> ExitCode {
        let (problems, until_ms) = (self.problems(), self.restoration.orphans_kept_until_ms);
        let silent = self
            .summary
            .silent_disks
            .iter()
            .map(|(disk, problem)| SilentDiskJson { disk: *disk, problem: problem.clone() });
        let json = SalvageJson {
            dry_run: self.is_dry,
            whole: problems.is_empty(),
            state_ms: self.restoration.state_ms,
            kept_until_ms: until_ms,
            counts: self.counts.clone(),
            bytes: self.bytes,
            rebuilt_bytes: self.rebuilt_bytes,
            versions: &self.versions,
            versions_unlisted: self.counts.values().sum::<u64>() - self.versions.len() as u64,
            missing_buckets: self.missing_buckets.clone(),
            reused_names: self.reused_names.clone(),
            silent_disks: Vec::from_iter(silent),
            shards_without_hint: self.summary.nameless_shards,
            problems: problems.clone(),
            settings: self.settings.clone(),
        };
        format.print(&json, || {
            let limits = [
                format!(
                    "these changes since that state are lost unless a vault has them: objects of up to {}, copies, deletions, content types, user metadata, tags and locks",
                    ByteSize(INLINE_BYTES_MAX as u64)
                ),
                "the shards do not say whether a put was refused, or its object deleted since: such objects come back, too".to_owned(),
            ];
            let unidentified = self.lacks_identity.then(|| {
                "some shards have only the name of their tenant: if the name has passed to another customer since, check whose they are".to_owned()
            });
            let kept = (!self.has_ended).then(|| format!("the nodes keep the shards until {}", time(until_ms)));
            let lines = self.rebuilt().into_iter().chain([self.headline()]).chain(problems.clone()).chain(self.settings.clone()).chain(limits).chain(unidentified).chain(kept);
            Vec::from_iter(lines).join("\n")
        });
        if problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }
}

/// The reply of `meta salvage`.
#[derive(Serialize)]
struct SalvageJson<'a> {
    dry_run: bool,
    whole: bool,
    state_ms: u64,
    kept_until_ms: u64,
    counts: BTreeMap<&'static str, u64>,
    bytes: u64,
    rebuilt_bytes: u64,
    versions: &'a [VersionJson],
    versions_unlisted: u64,
    missing_buckets: BTreeSet<String>,
    reused_names: BTreeSet<String>,
    silent_disks: Vec<SilentDiskJson>,
    shards_without_hint: u64,
    problems: Vec<String>,
    settings: Vec<String>,
}

/// A disk that was not listed.
#[derive(Serialize)]
struct SilentDiskJson {
    disk: DiskId,
    problem: String,
}

/// A version that was found on the disks.
#[derive(Serialize)]
struct VersionJson {
    tenant: String,
    bucket: String,
    key: String,
    put: ExtentId,
    begun_ms: u64,
    bytes: u64,
    result: &'static str,
    text: String,
    replaces: bool,
}
