//! `clusterctl lock`: object lock.

use anyhow::{Context, bail};
use client::S3Object;
use proto::time::Period;
use proto::wire::change_request::Change;
use proto::{BucketName, ErrorCode, Failure, Timestamp, wire};
use serde::Serialize;

use crate::shared::arguments::{TypedPeriod, parse_time};
use crate::shared::object_path::Path;
use crate::shared::output::{size, table};
use crate::shared::question::{ask, confirm_period, warn};
use crate::shared::session::Session;
use crate::shared::{approval, output};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Enable versioning and object lock for a bucket permanently, or change its settings.
    Bucket(BucketSettings),
    /// Show the settings of a bucket, or the versions of an object with their locks.
    Show {
        /// BUCKET or BUCKET/KEY.
        path: Path,
    },
    /// Set or lengthen the retention of a version.
    Retain {
        #[command(flatten)]
        target: Target,
        /// How strict the retention is.
        #[arg(long, ignore_case = true)]
        mode: Mode,
        /// The end of the retention, such as 2027-12-31T23:00:00Z.
        #[arg(long, value_name = "TIME", value_parser = parse_time, required_unless_present = "period")]
        until: Option<Timestamp>,
        /// The length of the retention from now, such as 30d.
        #[arg(long = "for", conflicts_with = "until")]
        period: Option<TypedPeriod>,
        /// Also shorten a retention in GOVERNANCE mode, or change its mode.
        #[arg(long)]
        bypass: bool,
    },
    /// Remove a retention in GOVERNANCE mode.
    Clear(Target),
    /// Put a version under a legal hold.
    Hold(Target),
    /// Lift a legal hold.
    Lift(Target),
}

#[derive(Debug, clap::Args)]
pub(crate) struct BucketSettings {
    /// Name of the bucket.
    name: BucketName,
    /// The mode of the default retention, which new objects get.
    #[arg(long, requires = "period", ignore_case = true)]
    mode: Option<Mode>,
    /// The length of the default retention, such as 30d.
    #[arg(long = "for", requires = "mode")]
    period: Option<TypedPeriod>,
    /// Remove the default retention. Stored objects keep theirs.
    #[arg(long, conflicts_with = "mode")]
    no_default: bool,
    /// The longest retention that clients may set, such as 10y; 0s for that of the cluster.
    #[arg(long, value_name = "PERIOD")]
    longest: Option<TypedPeriod>,
    /// Do not ask.
    #[arg(long, short)]
    yes: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Target {
    /// BUCKET/KEY.
    object: Path,
    /// A version id, as `clusterctl lock show` and S3 write it. Default: the latest version.
    #[arg(long, value_name = "ID")]
    version_id: Option<String>,
    /// Do not ask.
    #[arg(long, short)]
    yes: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, clap::ValueEnum)]
pub(crate) enum Mode {
    /// Operators, and access keys with the right to bypass, can end the retention early.
    Governance,
    /// The retention cannot be ended early: not by operators, not for a court, and not when the disks are full.
    Compliance,
}

impl Mode {
    fn to_wire(self) -> i32 {
        match self {
            Self::Governance => wire::LockMode::Governance,
            Self::Compliance => wire::LockMode::Compliance,
        }
        .into()
    }
}

pub(crate) async fn run(session: &Session, command: Command) -> anyhow::Result<()> {
    match command {
        Command::Bucket(settings) => set_bucket(session, &settings).await,
        Command::Show { path } if path.key.is_empty() => show_bucket(session, &path.bucket).await,
        Command::Show { path } => show_object(session, &path).await,
        Command::Retain { target, mode, until, period, bypass } => {
            if let Some(period) = period {
                confirm_period(session, target.yes, "the retention", None, period)?;
            }
            let now_ms = session.connect().await?.now().as_millis();
            let until_ms =
                until.map(Timestamp::as_millis).or(period.map(|typed| now_ms.saturating_add(typed.period.0)));
            let until_ms =
                until_ms.filter(|ms| *ms > now_ms).context("a retention must end in the future")?;
            let retention = wire::Retention { mode: mode.to_wire(), until_ms };
            let question = format!("nobody can undo a retention in mode {retention}; set it?");
            ask(session, target.yes || mode == Mode::Governance, &question, "add --yes")?;
            set(session, &target, Some(retention), None, bypass).await
        }
        Command::Clear(target) => set(session, &target, Some(wire::Retention::default()), None, true).await,
        Command::Hold(target) => set(session, &target, None, Some(true), false).await,
        Command::Lift(target) => set(session, &target, None, Some(false), true).await,
    }
}

async fn set(
    session: &Session,
    target: &Target,
    retention: Option<wire::Retention>,
    hold: Option<bool>,
    bypass: bool,
) -> anyhow::Result<()> {
    let (bucket, key) = target.object.object(session).await?;
    // A request names its version, since another one may be the latest by the time of the approval.
    let (found, _) = bucket.describe(&key, ::s3::versions::parse(target.version_id.as_deref())?).await?;
    let version = if found.is_named { found.info.version.0 } else { proto::limits::NULL_VERSION };
    if let (Some(before), Some(new)) = (found.facts.lock.and_then(|lock| lock.retention), retention)
        && bypass
        && (1..before.until_ms).contains(&new.until_ms)
    {
        let sooner = Period(before.until_ms - new.until_ms).in_words();
        warn(session, target.yes, &format!("the retention will end {sooner} sooner"))?;
    }
    let change = wire::SetLock {
        tenant: bucket.tenant().to_string(),
        bucket: bucket.name().to_string(),
        key: key.as_bytes().clone(),
        version,
        retention,
        hold,
        bypass,
        ..Default::default()
    };
    approval::request(session, Change::SetLock(change), target.yes).await?;
    print_versions(session, &[bucket.describe(&key, version).await?.0]);
    Ok(())
}

async fn set_bucket(session: &Session, settings: &BucketSettings) -> anyhow::Result<()> {
    let bucket = session.tenant().await?.bucket(settings.name.clone());
    let default = settings.mode.zip(settings.period).map(|(mode, typed)| wire::DefaultRetention {
        mode: mode.to_wire(),
        period_ms: typed.period.0,
        is_in_years: false,
    });
    let set = wire::SetBucketLock {
        tenant: bucket.tenant().to_string(),
        bucket: bucket.name().to_string(),
        default_retention: default.or(settings.no_default.then(Default::default)),
        longest_retention_ms: settings.longest.map(|typed| typed.period.0),
        ..Default::default()
    };
    let before = bucket.settings().await?;
    let default_ms = before.lock.and_then(|lock| lock.default_retention).map(|default| default.period_ms);
    let longest_ms = before.lock.map(|lock| lock.longest_retention_ms);
    for (what, before_ms, period) in [
        ("the default retention", default_ms, settings.period),
        ("the longest retention", longest_ms, settings.longest.filter(|longest| longest.period.0 > 0)),
    ] {
        if let Some(period) = period {
            confirm_period(session, settings.yes, what, before_ms.map(Period), period)?;
        }
    }
    if before.lock.is_none() || settings.mode == Some(Mode::Compliance) {
        let question = format!(
            "object lock cannot be switched off, and nobody can end a retention in COMPLIANCE mode; lock {set}?"
        );
        ask(session, settings.yes, &question, "add --yes")?;
    }
    if before.versioning() != wire::Versioning::Enabled {
        bucket
            .set(wire::SetBucket { versioning: Some(wire::Versioning::Enabled.into()), ..Default::default() })
            .await?;
        output::note("the bucket keeps older versions from now on, until an expiry rule deletes them");
    }
    approval::request(session, Change::SetBucketLock(set), settings.yes).await?;
    show_bucket(session, &settings.name).await
}

async fn show_bucket(session: &Session, name: &BucketName) -> anyhow::Result<()> {
    let Some(lock) = session.tenant().await?.bucket(name.clone()).settings().await?.lock else {
        session.format.print(&NoLockJson { object_lock: false }, || {
            format!("bucket {name} has no object lock; to enable it: clusterctl lock bucket {name}")
                + &session.flags()
        });
        return Ok(());
    };
    let default = lock.default_retention.map(|default| DefaultRetentionJson {
        mode: default.mode().to_string(),
        period_ms: default.period_ms,
    });
    let value = BucketLockJson {
        object_lock: true,
        default_retention: default,
        longest_retention_ms: lock.longest_retention_ms,
        retained_until_ms: lock.retained_until_ms,
        legal_holds: lock.holds,
    };
    let last = match lock.retained_until_ms {
        0 => "none yet".to_owned(),
        ms => format!("until {}", Timestamp::from_millis(ms)),
    };
    session.format.print(&value, || {
        [
            format!("default retention  {}", lock.default_retention.unwrap_or_default()),
            format!("longest retention  {}", Period(lock.longest_retention_ms)),
            format!("retentions         {last}"),
            format!("legal holds        {}", lock.holds),
        ]
        .join("\n")
    });
    Ok(())
}

/// The reply for a bucket with object lock.
#[derive(Serialize)]
struct BucketLockJson {
    object_lock: bool,
    default_retention: Option<DefaultRetentionJson>,
    longest_retention_ms: u64,
    retained_until_ms: u64,
    legal_holds: u64,
}

/// The retention that new versions get.
#[derive(Serialize)]
struct DefaultRetentionJson {
    mode: String,
    period_ms: u64,
}

/// The reply for a bucket without object lock.
#[derive(Serialize)]
struct NoLockJson {
    object_lock: bool,
}

async fn show_object(session: &Session, path: &Path) -> anyhow::Result<()> {
    let (bucket, key) = path.object(session).await?;
    let (mut versions, mut next) = (Vec::new(), Some(Default::default()));
    while let Some((after_key, after_version)) = next {
        let page = bucket
            .versions(wire::ListVersions {
                prefix: key.as_bytes().clone(),
                after_key,
                after_version,
                ..Default::default()
            })
            .await?;
        versions.extend(page.versions.into_iter().filter(|version| version.info.key == key));
        next = page.next.filter(|(last, _)| last == key.as_bytes());
    }
    if versions.is_empty() {
        bail!(Failure::new(
            ErrorCode::NoSuchObject,
            format!("bucket {} has no version under {key:?}", path.bucket)
        ));
    }
    print_versions(session, &versions);
    Ok(())
}

fn print_versions(session: &Session, versions: &[S3Object]) {
    let describe = |version: &S3Object| -> (VersionJson, Vec<String>) {
        let (info, lock) = (&version.info, version.facts.lock.unwrap_or_default());
        let id = ::s3::versions::name(version.is_named, info.version);
        let retention = lock.retention.map(|retention| RetentionJson {
            mode: retention.mode().to_string(),
            until_ms: retention.until_ms,
        });
        let value = VersionJson {
            version_id: id.clone(),
            version: info.version.0,
            modified_ms: info.modified.as_millis(),
            size: info.size,
            marker: version.is_marker,
            retention,
            legal_hold: lock.is_held(),
        };
        let size = if version.is_marker { "deleted".to_owned() } else { size(info.size) };
        let hold = match lock.hold() {
            wire::Hold::SetByOperator => "on, by an operator",
            wire::Hold::Set => "on",
            wire::Hold::Never | wire::Hold::Lifted => "off",
        };
        (
            value,
            vec![
                id,
                info.version.to_string(),
                info.modified.to_string(),
                size,
                lock.retention.unwrap_or_default().to_string(),
                hold.to_owned(),
            ],
        )
    };
    let (values, rows): (Vec<_>, Vec<_>) = versions.iter().map(describe).unzip();
    session.format.print(&values, || {
        table(&["version id", "version", "time", "size", "retention", "legal hold"], &[1, 3], rows)
    });
}

/// A version, and its locks.
#[derive(Serialize)]
struct VersionJson {
    version_id: String,
    version: u64,
    modified_ms: u64,
    size: u64,
    marker: bool,
    retention: Option<RetentionJson>,
    legal_hold: bool,
}

/// The retention of a version.
#[derive(Serialize)]
struct RetentionJson {
    mode: String,
    until_ms: u64,
}
