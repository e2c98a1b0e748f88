//! `clusterctl protect`, and the other commands that protect stored data.

pub(crate) mod audit;
pub(crate) mod cert;
pub(crate) mod lock;
pub(crate) mod undelete;

use anyhow::{Context, bail, ensure};
use proto::limits::UNWITNESSED_MS_MAX;
use proto::time::Period;
use proto::wire::OnFullDisks;
use proto::wire::change_request::Change;
use proto::{Timestamp, wire};
use serde_json::json;

use crate::shared::approval;
use crate::shared::output::{count, note, size};
use crate::shared::question::{confirm_period, warn};
use crate::shared::session::Session;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    /// Do not ask.
    #[arg(long, short, global = true)]
    yes: bool,
}

#[derive(Clone, Copy, Debug, clap::Subcommand)]
enum Command {
    /// Require a second operator for changes that weaken protection. Issue the second certificate first.
    TwoPersons {
        /// Switch it off, which takes two operators.
        #[arg(long)]
        off: bool,
    },
    /// Let nodes serve shards only to clients with a capability token. Upgrade all clients to 0.2.0 or later first.
    Grants {
        /// Switch it off, which takes two operators.
        #[arg(long)]
        off: bool,
    },
    /// Set how long deleted objects can be restored. It applies to objects that are deleted already, too.
    Grace {
        /// For example 7d or 1month; m means minutes. With 0s, deletions are final.
        period: Period,
    },
    /// Choose what happens when deleted versions would fill the disks.
    FullDisks {
        #[arg(value_enum)]
        choice: FullDisks,
    },
    /// Set the longest retention of buckets that have none of their own.
    LongestRetention {
        /// For example 400d or 10y.
        period: Period,
    },
    /// Let the time that was held back count for retentions. Compare the clocks with an independent source first.
    ReleaseTime,
    /// Set cluster time back to the clocks of the metadata servers, after they were ahead. Correct the clocks first.
    SetTimeBack,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum FullDisks {
    /// Refuse the writes of the tenants with too many deleted versions. No grace period ends early.
    RefuseWrites,
    /// Purge the oldest deleted versions of all tenants. One tenant can then end the grace period of all.
    PurgeEarly,
}

/// Shows the settings, or signs a change of them.
pub(crate) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<()> {
    let status = session.admin().await?.status().await?;
    let protection = status.protection.context("protection begins with `clusterctl upgrade finalize`")?;
    let Some(command) = arguments.command else {
        show(session, &protection);
        return Ok(());
    };
    let wire::Safeguards { grace_ms, longest_retention_ms, .. } = protection.safeguards.unwrap_or_default();
    let confirm = |what, before_ms, period| {
        confirm_period(session, arguments.yes, what, Some(Period(before_ms)), period)
    };
    let change = match command {
        Command::TwoPersons { off } => {
            if !off {
                note(
                    "switching the rule off takes two operators, too: the second one needs a certificate of their own",
                );
            }
            Change::NeedsTwoPersons(!off)
        }
        Command::Grants { off } => Change::NeedsGrants(!off),
        Command::Grace { period } => Change::GraceMs(confirm("the grace period", grace_ms, period)?.0),
        Command::LongestRetention { period } => {
            Change::LongestRetentionMs(confirm("the longest retention", longest_retention_ms, period)?.0)
        }
        Command::FullDisks { choice: FullDisks::RefuseWrites } => {
            Change::OnFullDisks(OnFullDisks::RefuseWrites.into())
        }
        Command::FullDisks { choice: FullDisks::PurgeEarly } => {
            warn(
                session,
                arguments.yes,
                "a tenant that fills the disks will end the grace period of all tenants",
            )?;
            Change::OnFullDisks(OnFullDisks::PurgeEarly.into())
        }
        Command::ReleaseTime if protection.held_back_ms == 0 => bail!("no time is held back"),
        Command::ReleaseTime => {
            note(&format!("cluster time is {}", Timestamp::from_millis(status.cluster_time_ms)));
            Change::ReleaseTimeMs(protection.held_back_ms)
        }
        Command::SetTimeBack => {
            let [time, clock] = [status.cluster_time_ms, protection.clock_ms].map(Timestamp::from_millis);
            ensure!(
                protection.clock_ms > 0,
                "the leader cannot set time back: upgrade the cluster to 0.3.0 or later"
            );
            note(&format!("cluster time is {time}, and the clocks of the metadata servers say {clock}"));
            ensure!(
                protection.clock_ms.saturating_add(UNWITNESSED_MS_MAX) < status.cluster_time_ms,
                "cluster time is not ahead of these clocks: if they are wrong, correct them first"
            );
            // The clocks may differ a little from their median.
            Change::SetTimeBackMs(protection.clock_ms.saturating_sub(UNWITNESSED_MS_MAX))
        }
    };
    approval::request(session, change, arguments.yes).await.map(drop)
}

fn show(session: &Session, protection: &wire::ProtectionStatus) {
    let wire::ProtectionStatus { held_back_ms, deleted_versions, deleted_bytes, changes_waiting, .. } =
        *protection;
    let safeguards = protection.safeguards.unwrap_or_default();
    let wire::Safeguards { needs_two_persons, needs_grants, grace_ms, longest_retention_ms, .. } = safeguards;
    let full_disks = match safeguards.on_full_disks() {
        OnFullDisks::Undecided if protection.has_ledgers => {
            "undecided, so purge-early; to keep all grace periods: clusterctl protect full-disks refuse-writes"
        }
        OnFullDisks::Undecided => "purge-early; the choice needs level 3",
        choice => choice.name(),
    };
    let value = json!({
        "two_persons": needs_two_persons, "grants": needs_grants, "grace_ms": grace_ms,
        "longest_retention_ms": longest_retention_ms, "held_back_ms": held_back_ms,
        "deleted_versions": deleted_versions, "deleted_bytes": deleted_bytes, "requests_waiting": changes_waiting,
        "full_disks": safeguards.on_full_disks().name(),
    });
    session.format.print(&value, || {
        [
            format!(
                "two persons        {}",
                if needs_two_persons { "on" } else { "off; to switch it on: clusterctl protect two-persons" }
            ),
            format!(
                "grants             {}",
                if needs_grants { "on" } else { "off; to switch it on: clusterctl protect grants" }
            ),
            format!(
                "grace              {}; {} with {} can be restored",
                Period(grace_ms),
                count(deleted_versions, "deleted version"),
                size(deleted_bytes)
            ),
            format!("full disks         {full_disks}"),
            format!("longest retention  {}", Period(longest_retention_ms)),
            format!("held-back time     {}", Period(held_back_ms)),
            format!("requests waiting   {changes_waiting}"),
        ]
        .join("\n")
    });
}

/// A time needs its zone: an hour's error would restore the wrong objects.
pub(crate) fn parse_time(text: &str) -> Result<Timestamp, String> {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ").replace(',', ".").to_uppercase();
    // The releases accept the syntax of `chrono`. `jiff` refuses some of its offsets, and the last day of the year 9999, which
    // scripts give for "no end".
    let other = |format| chrono::DateTime::parse_from_str(&text.replacen('T', " ", 1), format);
    let time = chrono::DateTime::parse_from_rfc3339(&text)
        .or_else(|_| other("%F %T%.f %#z"))
        .or_else(|_| other("%F %R %#z"));
    // A year of two digits is before 1970, and so refused.
    let ms = time.ok().and_then(|time| u64::try_from(time.timestamp_millis()).ok());
    ms.filter(|ms| *ms > 0).map(Timestamp::from_millis).ok_or_else(|| {
        "write a time with its zone, for example 2026-12-24T18:00:00+01:00 or 2026-12-24T17:00:00Z".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Times have a zone and periods a unit, and a period reads back as it is printed.
    #[test]
    fn times_and_periods() {
        assert_eq!(parse_time("2026-12-24 18:00:00+01:00").unwrap().to_string(), "2026-12-24T17:00:00Z");
        assert!(parse_time("2026-12-24T18:00:00").is_err() && parse_time("1970-01-01T00:00:00Z").is_err());
        for text in [
            "2026-12-24T18:00+01:00",
            "2026-12-24 18:00:00 +0100",
            "2026-12-24T18:00:00,0+01",
            "2026-12-24\u{a0}17:00z",
        ] {
            assert_eq!(parse_time(text), parse_time("2026-12-24T17:00:00Z"), "{text}");
        }
        assert!(parse_time("9999-12-31T23:59:59Z").is_ok());
        assert!(parse_time("24-12-26 18:00+01:00").is_err() && parse_time("2026-12-24 18:00").is_err());
        assert!("30".parse::<Period>().is_err() && "-1d".parse::<Period>().is_err());
        for ms in [0, 1, 90_061_001, 400 * 86_400_000] {
            assert_eq!(Period(ms).to_string().parse::<Period>(), Ok(Period(ms)));
        }
    }
}
