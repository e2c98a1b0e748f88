//! `clusterctl protect`: shows or changes how the cluster protects stored data.

use anyhow::{Context, bail, ensure};
use proto::limits::UNWITNESSED_MS_MAX;
use proto::time::Period;
use proto::wire::OnFullDisks;
use proto::wire::change_request::Change;
use proto::{Timestamp, wire};
use serde::Serialize;

use crate::shared::approval;
use crate::shared::arguments::TypedPeriod;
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
        period: TypedPeriod,
    },
    /// Choose what happens when deleted versions would fill the disks.
    FullDisks {
        #[arg(value_enum)]
        choice: FullDisks,
    },
    /// Set the longest retention of buckets that have none of their own.
    LongestRetention {
        /// For example 400d or 10y.
        period: TypedPeriod,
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
    let value = ProtectionJson {
        two_persons: needs_two_persons,
        grants: needs_grants,
        grace_ms,
        longest_retention_ms,
        held_back_ms,
        deleted_versions,
        deleted_bytes,
        requests_waiting: changes_waiting,
        full_disks: safeguards.on_full_disks().name(),
    };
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

/// The reply of `protect` without a subcommand.
#[derive(Serialize)]
struct ProtectionJson {
    two_persons: bool,
    grants: bool,
    grace_ms: u64,
    longest_retention_ms: u64,
    held_back_ms: u64,
    deleted_versions: u64,
    deleted_bytes: u64,
    requests_waiting: u32,
    full_disks: &'static str,
}
