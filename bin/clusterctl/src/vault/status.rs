//! `vault status`, `vault points` and `vault audit`.

use std::process::ExitCode;

use ::vault::{Rows, VaultState, versions_behind};
use anyhow::Context;
use proto::limits::{HOUR_MS, OPEN_POINT, VAULT_BEHIND_MS};
use proto::prost::Message;
use proto::text::hex;
use proto::time::Period;
use proto::wire::{self, BucketPoint, Collection, CopyStatus, SitePhase, SitesStatus, VaultRow};
use proto::{BucketName, Timestamp, printable};
use serde::Serialize;

use crate::shared::exit::EXIT_NOT_WHOLE;
use crate::shared::output::{Format, PagedTable, count, duration, exact_time, line, size};
use crate::shared::session::Session;

/// The buckets that are named without `--all`.
const NAMED_MAX: usize = 20;

/// The status as text.
struct Report<'a> {
    now_ms: u64,
    vault: &'a VaultState,
    lines: Vec<String>,
    has_problem: bool,
}

pub(super) async fn run(session: &Session, all: bool) -> anyhow::Result<ExitCode> {
    let cluster = session.connect().await?;
    let sites = cluster.admin().status().await?.sites;
    let sites = sites.context("this cluster is no vault, and no vault has reported to it: type `clusterctl vault follow FILE` at the second site, and start its puller")?;
    let vault = VaultState::read(&cluster, 0).await?;
    let mut report = Report { now_ms: vault.time_ms, vault: &vault, lines: Vec::new(), has_problem: false };
    sites.vault.iter().for_each(|row| report.role(row));
    sites.copies.iter().for_each(|copy| report.copy(copy, all));
    former_buckets(&vault).filter(|_| all).for_each(|name| report.say("only history", &name.to_string()));
    for (name, head) in vault.heads.iter().filter(|(_, head)| head.missing > 0) {
        report.say("missing", &format!("{} of {name}", count(head.missing, "version")));
    }
    if sites.undrilled_tenants > 0 && vault.row.drill_ms != 0 {
        report.complain("keys", "changed since the last drill: get the new file, and type `clusterctl vault drill --sealing-key FILE`");
    }
    sites.alarms.iter().for_each(|alarm| report.alarm(alarm));
    session.format.print(&to_json(&sites, &vault), || report.lines.join("\n"));
    Ok(if report.has_problem { ExitCode::from(EXIT_NOT_WHOLE) } else { ExitCode::SUCCESS })
}

/// The buckets that were deleted or taken over, and still have points.
fn former_buckets(vault: &VaultState) -> impl Iterator<Item = &Collection> {
    vault.heads.iter().filter(|(name, head)| name.is_bucket() && head.is_gone()).map(|(name, _)| name)
}

impl Report<'_> {
    fn say(&mut self, label: &str, text: &str) {
        self.lines.push(format!("{label:<16}{}", printable(text)));
    }

    fn complain(&mut self, label: &str, text: &str) {
        self.has_problem = true;
        self.say(label, text);
    }

    fn time(&self, time_ms: u64) -> String {
        match time_ms {
            0 => "never".to_owned(),
            _ => format!(
                "{}, {} ago",
                Timestamp::from_millis(time_ms),
                duration(self.now_ms.saturating_sub(time_ms) / 1000)
            ),
        }
    }

    fn role(&mut self, row: &VaultRow) {
        let (follow, walk, pull) = (
            row.follow.clone().unwrap_or_default(),
            row.walk.clone().unwrap_or_default(),
            row.pull.clone().unwrap_or_default(),
        );
        let (source, done, total) =
            (follow.source.unwrap_or_default(), walk.versions_done, walk.versions_total);
        let left_s = total
            .saturating_sub(done)
            .saturating_mul(self.now_ms.saturating_sub(row.since_ms) / 1000)
            .checked_div(done);
        let progress = format!(
            "{done} of {}{}",
            count(total, "version"),
            left_s.map(|it| format!(", {} left", duration(it))).unwrap_or_default()
        );
        match row.phase() {
            SitePhase::Serving => {
                return self.say(
                    "this site",
                    &format!("serves; it took over from {source} at {}", self.time(row.since_ms)),
                );
            }
            SitePhase::TakingOver => {
                return self.complain("this site", &format!("is taking over: {progress}"));
            }
            SitePhase::Converting => {
                return self.complain("this site", &format!("is becoming a vault: {progress}"));
            }
            SitePhase::Following => self.say(
                "this site",
                &format!(
                    "is the vault of {source}, and keeps points for {}",
                    Period(follow.keep_ms).in_words()
                ),
            ),
        }
        if self.now_ms.saturating_sub(row.pulled_ms) > 2 * HOUR_MS {
            self.say(
                "puller",
                &format!("last report: {}; see systemctl status cadole-vault", self.time(row.pulled_ms)),
            );
        } else {
            self.say("puller", &format!("last report: {}", self.time(row.pulled_ms)));
        }
        if let Some(other) = pull.other_source {
            self.complain(
                "paused",
                &format!("{other} answers now; if that is intended: clusterctl vault accept --source"),
            );
        } else if !pull.trouble.is_empty() {
            self.complain("trouble", &pull.trouble);
        }
        if !pull.overflowing.is_empty() {
            self.complain(
                "not copied",
                &format!(
                    "the vault has too many buckets to take further ones of {}",
                    pull.overflowing.join(", ")
                ),
            );
        }
        let bytes = self
            .vault
            .heads
            .values()
            .fold(0_u64, |sum, head| sum.saturating_add(versions_behind(head).bytes));
        if bytes > 0 {
            let pace = bytes
                .checked_div(pull.bytes_per_s)
                .map(|left| format!(" at {}/s: {} left", size(pull.bytes_per_s), duration(left)));
            self.say("to copy", &(size(bytes) + &pace.unwrap_or_default()));
        }
        self.say("last drill", &self.time(row.drill_ms));
    }

    fn copy(&mut self, copy: &CopyStatus, all: bool) {
        if !copy.vault.is_empty() {
            self.say("vault", &format!("{}, last report: {}", copy.vault, self.time(copy.reported_ms)));
        }
        let is_behind = |it: &&BucketPoint| {
            it.point_ms == 0
                || self.now_ms.saturating_sub(it.point_ms) > VAULT_BEHIND_MS
                || !it.trouble.is_empty()
        };
        let (behind, current): (Vec<_>, Vec<_>) = copy.points.iter().partition(is_behind);
        let buckets = copy.buckets - behind.iter().filter(|point| !point.bucket.is_empty()).count() as u64;
        match current.first() {
            Some(oldest) if buckets > 0 || copy.buckets == 0 => {
                self.say(
                    "recovery point",
                    &format!(
                        "{}, for {buckets} of {}",
                        self.time(oldest.point_ms),
                        count(copy.buckets, "bucket")
                    ),
                );
            }
            _ => self.complain("recovery point", "no bucket has a current one"),
        }
        let named = if all { usize::MAX } else { NAMED_MAX };
        behind.iter().take(named).for_each(|point| self.complain("behind", &self.bucket(point)));
        if behind.len() > named {
            self.say("", &format!("and {} more: clusterctl vault status --all", behind.len() - named));
        }
        current
            .iter()
            .filter(|point| all && !point.bucket.is_empty())
            .for_each(|point| self.say("current", &self.bucket(point)));
    }

    fn bucket(&self, point: &BucketPoint) -> String {
        let name = Collection::new(&point.tenant, &point.bucket);
        let bytes = self.vault.heads.get(&name).map_or(0, |head| versions_behind(head).bytes);
        let mut facts =
            vec![if point.point_ms == 0 { "no point yet".to_owned() } else { self.time(point.point_ms) }];
        facts.extend((bytes > 0).then(|| format!("{} to copy", size(bytes))));
        facts.extend((!point.trouble.is_empty()).then(|| point.trouble.clone()));
        format!("{name}: {}", facts.join("; "))
    }

    fn alarm(&mut self, alarm: &wire::TenantCopy) {
        let tenant = &alarm.tenant;
        if alarm.mass_change_ms != 0 {
            self.complain(
                "mass change",
                &format!(
                    "tenant {tenant} has lost many versions, noticed at {}; they seem to have begun at {}",
                    self.time(alarm.mass_change_ms),
                    self.time(alarm.losses_began_ms())
                ),
            );
        }
        if alarm.gap_ms != 0 {
            self.complain(
                "gap",
                &format!("the source could not read {}, noticed at {}", alarm.gap, self.time(alarm.gap_ms)),
            );
        }
        if alarm.conflict_ms != 0 {
            self.complain(
                "conflict",
                &format!("{}, noticed at {}", alarm.conflict, self.time(alarm.conflict_ms)),
            );
        }
        self.say(
            "",
            &format!("to choose a point for a restore: clusterctl --tenant {tenant} vault points BUCKET"),
        );
        self.say("", &format!("all points of {tenant} are kept until: clusterctl vault accept {tenant}"));
    }
}

fn to_json(sites: &SitesStatus, vault: &VaultState) -> StatusJson {
    let time = |time_ms: u64| Some(time_ms).filter(|time_ms| *time_ms != 0);
    let text = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
    let point = |point: &BucketPoint| {
        let head = vault.heads.get(&Collection::new(&point.tenant, &point.bucket));
        let behind = head.map(versions_behind);
        BucketPointJson {
            tenant: point.tenant.clone(),
            bucket: text(&point.bucket),
            point_ms: time(point.point_ms),
            trouble: text(&point.trouble),
            bytes_to_copy: behind.map(|behind| behind.bytes),
            missing: head.map(|head| head.missing),
        }
    };
    let copy = |copy: &CopyStatus| {
        let (tenants, points): (Vec<_>, Vec<_>) =
            copy.points.iter().map(point).partition(|it| it.bucket.is_none());
        CopyJson {
            vault: text(&copy.vault),
            reported_ms: time(copy.reported_ms),
            buckets: copy.buckets,
            points,
            tenant_settings: tenants,
        }
    };
    let alarm = |it: &wire::TenantCopy| AlarmJson {
        tenant: it.tenant.clone(),
        mass_change_ms: time(it.mass_change_ms),
        conflict_ms: time(it.conflict_ms),
        conflict: text(&it.conflict),
        gap_ms: time(it.gap_ms),
        gap: text(&it.gap),
    };
    let (row, pull) = (&vault.row, vault.row.pull.clone().unwrap_or_default());
    StatusJson {
        phase: row.phase().as_str_name().trim_start_matches("SITE_PHASE_").to_ascii_lowercase(),
        time_ms: vault.time_ms,
        source: vault.source().map(|source| hex(&source.cluster_id)),
        keep_ms: row.follow.as_ref().map(|it| it.keep_ms),
        paused: pull.other_source.is_some(),
        trouble: text(&pull.trouble),
        overflowing: pull.overflowing.clone(),
        bytes_per_s: pull.bytes_per_s,
        drill_ms: time(row.drill_ms),
        undrilled_tenants: sites.undrilled_tenants,
        only_history: Vec::from_iter(former_buckets(vault).map(ToString::to_string)),
        copies: Vec::from_iter(sites.copies.iter().map(copy)),
        alarms: Vec::from_iter(sites.alarms.iter().map(alarm)),
    }
}

/// The reply of `vault status`.
#[derive(Serialize)]
struct StatusJson {
    phase: String,
    time_ms: u64,
    source: Option<String>,
    keep_ms: Option<u64>,
    paused: bool,
    trouble: Option<String>,
    overflowing: Vec<String>,
    bytes_per_s: u64,
    drill_ms: Option<u64>,
    undrilled_tenants: u64,
    only_history: Vec<String>,
    copies: Vec<CopyJson>,
    alarms: Vec<AlarmJson>,
}

/// The alarms of a tenant.
#[derive(Serialize)]
struct AlarmJson {
    tenant: String,
    mass_change_ms: Option<u64>,
    conflict_ms: Option<u64>,
    conflict: Option<String>,
    gap_ms: Option<u64>,
    gap: Option<String>,
}

/// The copy in one vault.
#[derive(Serialize)]
struct CopyJson {
    vault: Option<String>,
    reported_ms: Option<u64>,
    buckets: u64,
    points: Vec<BucketPointJson>,
    tenant_settings: Vec<BucketPointJson>,
}

/// The recovery point of a bucket, or of a tenant's settings if it names no bucket.
#[derive(Serialize)]
struct BucketPointJson {
    tenant: String,
    bucket: Option<String>,
    point_ms: Option<u64>,
    trouble: Option<String>,
    bytes_to_copy: Option<u64>,
    missing: Option<u64>,
}

pub(super) async fn points(session: &Session, bucket: &BucketName) -> anyhow::Result<()> {
    let collection = Some(Collection::new(session.tenant().await?.name().as_str(), bucket.as_str()));
    let (cluster, mut from, mut all) = (session.connect().await?, u64::MAX, Vec::new());
    super::read_vault(&cluster, 0).await?;
    let mut table =
        PagedTable::new(&["point", "completed", "content", "versions", "size"], &[0, 3, 4], &[0; 5]);
    let row = |point: &wire::Point| {
        let versions =
            if point.is_empty() { "no bucket".to_owned() } else { point.summary().versions.to_string() };
        vec![
            point.number.to_string(),
            exact_time(point.completed_ms),
            content(point),
            versions,
            size(point.summary().bytes),
        ]
    };
    loop {
        let points = cluster.ask(wire::ListPoints { collection: collection.clone(), from }).await?.points;
        let Some(last) = points.last() else { break };
        from = last.number - 1;
        if session.format == Format::Json {
            all.extend(points.iter().map(point_json));
        } else if !line(&table.page(&Vec::from_iter(points.iter().map(row)))) {
            break;
        }
    }
    if session.format == Format::Json || from == u64::MAX {
        session.format.print(&all, || "the bucket has no recovery point yet".to_owned());
    }
    Ok(())
}

/// Says which state a point has.
pub(super) fn content(point: &wire::Point) -> String {
    match point.time_ms {
        _ if point.is_unproven && point.is_empty() => "the end of the copy, at a take-over".to_owned(),
        _ if point.is_unproven => "unproven, left by a take-over".to_owned(),
        0 => "the vault's own state before it followed".to_owned(),
        time_ms => format!("all changes before {}", exact_time(time_ms)),
    }
}

pub(super) fn point_json(point: &wire::Point) -> PointJson {
    let summary = point.summary();
    PointJson {
        point: point.number,
        completed_ms: point.completed_ms,
        time_ms: point.time_ms,
        proven: !point.is_unproven,
        versions: summary.versions,
        bytes: summary.bytes,
        digest: hex(&summary.digest),
    }
}

/// A recovery point.
#[derive(Serialize)]
pub(super) struct PointJson {
    point: u64,
    completed_ms: u64,
    time_ms: u64,
    proven: bool,
    versions: u64,
    bytes: u64,
    digest: String,
}

pub(super) async fn audit(session: &Session) -> anyhow::Result<()> {
    let cluster = session.connect().await?;
    super::read_vault(&cluster, 0).await?;
    let mut rows = Rows::new(&cluster, &Collection::default(), OPEN_POINT, None);
    while let Some(row) = rows.next().await? {
        let record = crate::audit::Line::of(wire::AuditRecord::decode(row.record)?);
        if !line(&serde_json::to_string(&record)?) {
            break;
        }
    }
    Ok(())
}
