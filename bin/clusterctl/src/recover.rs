//! `clusterctl recover`: asks and prints for the guide of the crate `recovery`.

use std::path::PathBuf;
use std::process::ExitCode;

use ::recovery::{Account, Guide, Next, Options, Step, TenantAccount};
use client::Cluster;
use client::read_back::{Depth, Verdict};
use os::Host;
use proto::text::with_causes;
use proto::{ProfileName, Timestamp, printable};
use serde::Serialize;

use crate::meta::backup::Backups;
use crate::shared::arguments::parse_time;
use crate::shared::exit::EXIT_WAITS;
use crate::shared::key_file::OptionalRing;
use crate::shared::outcome::{self, CheckJson};
use crate::shared::output::{count, exact_time, labelled, note, size, table};
use crate::shared::progress::spinner;
use crate::shared::question::ask;
use crate::shared::session::Session;
use crate::vault::{Bandwidth, RETRY, connect_reader};

/// A backup program keeps its indexes in small objects. So its backup may be unusable although the account counts no loss.
const UNCOUNTED: &str = "objects of up to 4 KiB from after the last copy are lost, and cannot be counted. Backup programs need \
                         such objects, so tell the tenants to make new backups";

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Exit status: 0 all data of the backup, the vault and the disks is back and readable; 6 the next step is yours; \
                  7 versions are missing or unreadable; 8 somebody has to look at the result"
)]
pub(crate) struct Arguments {
    /// A configuration with the addresses of the vault and the certificate of a reader.
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// Go on although the cluster has a vault that cannot be read.
    #[arg(long, conflicts_with = "from")]
    without_vault: bool,
    /// At a vault: the main site is lost and disconnected, so this site takes over.
    #[arg(long, conflicts_with = "from")]
    source_is_lost: bool,
    /// After an attack without an alarm: salvage only the puts that began before this time. It does not limit the vault.
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with = "source_is_lost")]
    until: Option<Timestamp>,
    #[command(flatten)]
    backups: Backups,
    /// The profile of the buckets that have to be created. Default: the only one.
    #[arg(long)]
    profile: Option<ProfileName>,
    /// Let the check read every byte, and not only the end of each extent.
    #[arg(long)]
    read_all: bool,
    #[command(flatten)]
    ring: OptionalRing,
    #[command(flatten)]
    bandwidth: Bandwidth,
    /// Only show the next step.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask.
    #[arg(long, short)]
    yes: bool,
}

pub(crate) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let vault = match &arguments.from {
        Some(file) => Some(connect_reader(session, file).await?),
        None => None,
    };
    let site = match connect(session).await {
        Ok(site) => site,
        Err(error) if is_silent(&error) => {
            return without_metadata(session, arguments, vault.as_ref(), &error).await;
        }
        Err(error) => return Err(error),
    };
    let options = Options {
        profile: arguments.profile.as_ref().map(ToString::to_string),
        sealing: arguments.ring.read(session)?,
        goes_without_vault: arguments.without_vault,
        is_source_lost: arguments.source_is_lost,
        salvages_until: arguments.until,
        depth: if arguments.read_all { Depth::Whole } else { Depth::Ends },
        link: arguments.bandwidth.link(),
    };
    let mut guide = Guide::new(site, vault, options);
    loop {
        let looking = spinner("looking at the cluster");
        let next = guide.next(&mut |text| looking.set_message(text.to_owned())).await;
        looking.finish_and_clear();
        match next? {
            Next::ByHand(step) => return Ok(wait_for_operator(session, &[step.to_string()])),
            Next::Step(step) if arguments.dry_run => {
                let json = NextJson { finding: Some(&step.finding), next: &step.plan };
                session.format.print(&json, || step_text(&step));
                return Ok(ExitCode::SUCCESS);
            }
            Next::Step(step) => {
                step_text(&step).lines().for_each(note);
                if step.needs_consent() {
                    ask(session, arguments.yes, "go on?", "add --yes")?;
                }
                carry_out(&mut guide, &step).await?;
            }
            Next::End => break,
        }
    }
    let account = guide.account();
    session.format.print(&to_json(account), || account_text(account));
    Ok(outcome::status(account.verdict()))
}

/// A single server of several accepts a connection, and answers nothing that needs a leader.
async fn connect(session: &Session) -> anyhow::Result<Cluster<Host>> {
    let site = session.connect().await?;
    site.admin().status().await?;
    Ok(site)
}

fn is_silent(error: &anyhow::Error) -> bool {
    let is_unavailable = |error: &client::Error| {
        matches!(error, client::Error::Unavailable(_))
            || error.code() == Some(proto::ErrorCode::NotBootstrapped)
    };
    error.chain().any(|cause| cause.downcast_ref().is_some_and(is_unavailable))
}

/// Only the operator knows whether the servers are down or lost, so the command names the step for each case.
async fn without_metadata(
    session: &Session,
    arguments: &Arguments,
    vault: Option<&Cluster<Host>>,
    error: &anyhow::Error,
) -> anyhow::Result<ExitCode> {
    note(&labelled(
        "found",
        &format!("no metadata service answers: {}", printable(&with_causes(error.as_ref()))),
    ));
    if let Some(vault) = vault {
        let state = ::vault::VaultState::read(vault, u64::MAX).await?;
        let buckets =
            Vec::from_iter(state.points.iter().filter(|(name, point)| name.is_bucket() && !point.is_empty()));
        let until = exact_time(buckets.iter().map(|(_, point)| point.of_source_ms()).min().unwrap_or(0));
        note(&labelled(
            "vault",
            &format!("has {}, with all changes until {until}", count(buckets.len() as u64, "bucket")),
        ));
    }
    if arguments.backups.restore(session, arguments.dry_run, arguments.yes).await? {
        return Ok(if arguments.dry_run { ExitCode::SUCCESS } else { EXIT_WAITS.into() });
    }
    let steps = [
        "if a majority of the metadata servers still has its data directory: start these servers",
        "if only one has: stop it, and type `clusterctl meta recover` on its machine",
        "if none has: on one of them, with an empty data directory, repeat this command with --backups DIR",
        "if the whole site is lost: type `clusterctl recover --source-is-lost` at the vault",
        "if there is no backup: install a new cluster, and repeat this command there with --from vault.toml",
    ];
    Ok(wait_for_operator(session, &steps.map(str::to_owned)))
}

fn wait_for_operator(session: &Session, steps: &[String]) -> ExitCode {
    session.format.print(&NextJson { finding: None, next: steps }, || {
        let mut lines = Vec::from_iter(steps.iter().map(|step| labelled("next", step)));
        lines.push(labelled("then", "repeat this command"));
        lines.join("\n")
    });
    EXIT_WAITS.into()
}

fn step_text(step: &Step) -> String {
    let mut lines = vec![labelled("found", &printable(&step.finding))];
    lines.extend(step.plan.iter().map(|line| labelled("plan", &printable(line))));
    lines.join("\n")
}

async fn carry_out(guide: &mut Guide<Host>, step: &Step) -> anyhow::Result<()> {
    loop {
        let working = spinner("working");
        let done = guide.carry_out(step, &mut |text| working.set_message(text.to_owned())).await;
        working.finish_and_clear();
        match done {
            Ok(()) => return Ok(()),
            Err(error) if error.is_transient() => {
                note(&format!("{}; continuing in {} s", printable(&with_causes(&error)), RETRY.as_secs()));
                tokio::time::sleep(RETRY).await;
            }
            Err(error) => {
                return Err(anyhow::Error::new(error)
                    .context("the recovery has stopped; the same command continues it"));
            }
        }
    }
}

fn account_text(account: &Account) -> String {
    let mut rows = Vec::new();
    for (name, tenant) in &account.tenants {
        let read = &tenant.outcome.read;
        let numbers = [
            tenant.returned,
            tenant.repaired,
            tenant.salvaged,
            tenant.undone,
            tenant.outcome.missing + read.unreadable,
        ];
        let mut row = vec![
            name.clone(),
            (read.versions.versions - read.unreadable).to_string(),
            size(read.versions.bytes),
        ];
        row.extend(numbers.map(|number| number.to_string()));
        row.push(
            tenant.complete_until_ms.map_or("none".to_owned(), |ms| format!("after {}", exact_time(ms))),
        );
        rows.push(row);
    }
    let header = [
        "tenant",
        "readable",
        "size",
        "from vault",
        "repaired",
        "from disks",
        "undone",
        "lost",
        "lost changes",
    ];
    let mut lines = vec![table(&header, &[1, 2, 3, 4, 5, 6, 7], rows)];
    for (name, tenant) in
        account.tenants.iter().map(|(name, it)| (name.as_str(), it)).chain([("the site", &account.site)])
    {
        let unreadable = outcome::unreadable_lines(&tenant.outcome.read);
        for (label, texts) in [("lost", &tenant.losses), ("lost", &unreadable), ("doubt", &tenant.doubts)] {
            lines.extend(texts.iter().map(|text| labelled(label, &printable(&format!("{name}: {text}")))));
        }
    }
    for warning in warnings(account) {
        lines.push(labelled("warning", warning));
    }
    lines.extend(account.advice.iter().map(|text| labelled("next", text)));
    lines.push(labelled(
        "verdict",
        match account.verdict() {
            Verdict::Back => "all data that could be recovered is there, and can be read",
            Verdict::InDoubt | Verdict::NothingFound => {
                "the data can be read, but somebody has to look at the doubts above"
            }
            Verdict::Incomplete => {
                "versions are missing or unreadable; if their reasons can be removed, repeat this command"
            }
        },
    ));
    lines.join("\n")
}

fn warnings(account: &Account) -> &'static [&'static str] {
    let has_lost_changes = account.tenants.values().any(|tenant| tenant.complete_until_ms.is_some());
    if has_lost_changes { &[UNCOUNTED] } else { &[] }
}

fn to_json(account: &Account) -> AccountJson<'_> {
    AccountJson {
        verdict: outcome::name(account.verdict()),
        tenants: account.tenants.iter().map(|(name, tenant)| tenant_json(name, tenant)).collect(),
        losses: &account.site.losses,
        doubts: &account.site.doubts,
        warnings: warnings(account),
        next: &account.advice,
    }
}

fn tenant_json<'a>(tenant: &'a str, account: &'a TenantAccount) -> TenantJson<'a> {
    TenantJson {
        tenant,
        check: outcome::to_json(&account.outcome),
        returned: account.returned,
        repaired: account.repaired,
        salvaged: account.salvaged,
        undone: account.undone,
        complete_until_ms: account.complete_until_ms,
        frozen: account.is_frozen,
        losses: &account.losses,
        doubts: &account.doubts,
    }
}

/// The reply of a dry run, and of a command that waits for the operator.
#[derive(Serialize)]
struct NextJson<'a> {
    finding: Option<&'a str>,
    next: &'a [String],
}

/// The reply of a recovery that has ended.
#[derive(Serialize)]
struct AccountJson<'a> {
    verdict: &'static str,
    tenants: Vec<TenantJson<'a>>,
    losses: &'a [String],
    doubts: &'a [String],
    warnings: &'a [&'a str],
    next: &'a [String],
}

/// What is back for one tenant, and what is lost.
#[derive(Serialize)]
struct TenantJson<'a> {
    tenant: &'a str,
    check: CheckJson,
    returned: u64,
    repaired: u64,
    salvaged: u64,
    undone: u64,
    complete_until_ms: Option<u64>,
    frozen: bool,
    losses: &'a [String],
    doubts: &'a [String],
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An account without counted losses does not hide that changes are lost.
    #[test]
    fn lost_changes_have_a_warning() {
        let mut account = Account::default();
        account.tenants.insert("dijon".to_owned(), TenantAccount::default());
        assert!(!account_text(&account).contains("4 KiB"));
        assert!(to_json(&account).warnings.is_empty());
        account.tenants.entry("dijon".to_owned()).or_default().complete_until_ms = Some(1);
        assert!(account_text(&account).contains("make new backups"));
        assert_eq!(to_json(&account).warnings, [UNCOUNTED]);
    }
}
