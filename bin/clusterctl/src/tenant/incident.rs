//! `clusterctl tenant incident`: the changes of a tenant since a time, and who made them.

use std::collections::BTreeMap;

use client::Admin;
use os::Host;
use proto::limits::{DAY_MS, LOOK_BACK_MS};
use proto::{TenantName, Timestamp, wire};
use serde::Serialize;

use super::events::{self, EventJson, preparations};
use super::evidence::{Evidence, LineJson};
use super::thefts::{self, TheftJson};
use crate::s3::key::{AccessKeyJson, key_json, key_table};
use crate::shared::arguments::parse_time;
use crate::shared::authors::{ActorJson, Authors};
use crate::shared::json::{QuantityJson, quantity_json};
use crate::shared::output::{exact_time, labelled, quantity_text, table, time};
use crate::shared::progress::spinner;
use crate::shared::session::Session;
use crate::shared::tenants::unless_removed;
use crate::shared::traffic::{self, AuthorTrafficJson};

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Name of the tenant.
    #[arg(value_name = "TENANT")]
    name: TenantName,
    /// Report the changes after this time. Default: the time before the first loss of the alarm, or else 24 hours ago.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Option<Timestamp>,
    /// End the alarms, and count the tenant's losses and reads from zero. A freeze stays.
    #[arg(long, conflicts_with = "since")]
    close: bool,
    /// With --close: end only the alarms of this author. May be repeated.
    #[arg(long, value_name = "AUTHOR", requires = "close")]
    by: Vec<String>,
}

struct Report {
    since_ms: u64,
    ledger: wire::Ledger,
    /// The sums of each actor, the one with the most lost versions first.
    actors: Vec<wire::Activity>,
    events: Vec<wire::Event>,
    /// The changes before `since_ms` with which the suspects may have prepared the attack.
    earlier: Vec<wire::Event>,
    evidence: Evidence,
    authors: Authors,
    keys: Vec<wire::AccessKey>,
    traffic: wire::GetTrafficReply,
}

/// Prints the report, or closes the alarm.
pub(crate) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<()> {
    let (admin, name) = (session.admin().await?, &arguments.name);
    let ledger = admin.ledger(name).await?.ledger.unwrap_or_default();
    if arguments.close {
        return close(session, &admin, arguments, &ledger).await;
    }
    let now_ms = admin.status().await?.cluster_time_ms;
    let of_alarm = ledger.alarm.as_ref().map(|alarm| alarm.began_ms.saturating_sub(1));
    let since_ms =
        arguments.since.map(Timestamp::as_millis).or(of_alarm).unwrap_or(now_ms.saturating_sub(DAY_MS));
    anyhow::ensure!(since_ms <= now_ms, "--since is in the future: cluster time is {}", time(now_ms));
    let reading = spinner("reading the history");
    let history = admin.history(name, since_ms.saturating_sub(LOOK_BACK_MS + DAY_MS)).await?;
    let keys = unless_removed(admin.access_keys(Some(name)).await)?;
    let traffic = traffic::if_counted(&session.connect().await?, name).await?;
    let report = Report { traffic, ..Report::new(since_ms, now_ms, ledger, history, keys) };
    reading.finish_and_clear();
    session.format.print(&report.to_json(), || report.to_text());
    Ok(())
}

async fn close(
    session: &Session,
    admin: &Admin<Host>,
    arguments: &Arguments,
    ledger: &wire::Ledger,
) -> anyhow::Result<()> {
    let name = &arguments.name;
    let mut clears = Vec::new();
    if !arguments.by.is_empty() {
        // A key that has only read is no author of any change.
        let mut authors = Authors::read(admin, name).await?.all();
        authors.extend(ledger.thefts.iter().map(wire::Theft::author));
        clears = Authors::from(authors).called(&arguments.by)?;
    }
    let (closed_thefts, open_thefts): (Vec<_>, Vec<_>) =
        ledger.thefts.iter().partition(|theft| clears.is_empty() || clears.contains(&theft.author().actor()));
    let is_meant = |alarm: &&wire::MassDeletion| {
        clears.is_empty() || clears.iter().any(|it| alarm.actor.as_ref() == Some(it))
    };
    let (closed, open): (Vec<_>, Vec<_>) = ledger.alarms().iter().partition(is_meant);
    let closes_alarm = clears.is_empty();
    admin
        .set_loss_rules(wire::SetLossRules {
            tenant: name.to_string(),
            closes_alarm,
            clears,
            clears_thefts: closed_thefts.iter().map(|theft| theft.author().actor()).collect(),
            ..Default::default()
        })
        .await?;

    let mut theft_lines = thefts::closed_lines(admin, name, &closed_thefts).await?;
    theft_lines.extend(open_thefts.iter().map(|theft| format!("the alarm of {} stays", theft.author())));
    let had_alarm = !closed.is_empty() || !closed_thefts.is_empty();
    let json = ClosedJson { tenant: name.to_string(), closed: had_alarm, frozen: ledger.frozen.is_some() };
    session.format.print(&json, || {
        let alarm = if had_alarm { "has no alarm any more" } else { "had no alarm" };
        let mut lines = vec![if closes_alarm {
            format!("tenant {name} {alarm}, and its losses count from zero")
        } else {
            format!("this author {alarm}, and its losses count from zero")
        }];
        for alarm in &open {
            lines.push(format!("the alarm of {} stays", alarm.author()));
        }
        lines.extend(theft_lines);
        // A routine would also hide an intruder, and an operator's clean-up needs none.
        let is_by_program = |alarm: &wire::MassDeletion| alarm.actor.as_ref().and_then(monitor::health::operator).is_none();
        for alarm in closed.iter().filter(|alarm| !alarm.bucket.is_empty() && is_by_program(alarm)) {
            lines.push(format!(
                "if these losses are ordinary work, declare it: clusterctl --tenant {name} bucket routine {} --pruned-after AGE",
                alarm.bucket
            ));
        }
        if ledger.frozen.is_some() {
            lines.push(format!("it is still frozen; to end that: clusterctl tenant thaw {name}"));
        }
        lines.join("\n")
    });
    Ok(())
}

/// The reply with `--close`.
#[derive(Serialize)]
struct ClosedJson {
    tenant: String,
    closed: bool,
    frozen: bool,
}

impl Report {
    fn new(
        since_ms: u64,
        now_ms: u64,
        ledger: wire::Ledger,
        history: wire::ListHistoryReply,
        keys: Vec<wire::AccessKey>,
    ) -> Self {
        let mut actors = BTreeMap::<String, wire::Activity>::new();
        for row in history.activity.iter().filter(|row| row.last_ms > since_ms) {
            let first =
                wire::Activity { actor: row.actor.clone(), first_ms: row.first_ms, ..Default::default() };
            let sum = actors.entry(row.actor.clone().unwrap_or_default().to_string()).or_insert(first);
            sum.first_ms = sum.first_ms.min(row.first_ms);
            sum.last_ms = sum.last_ms.max(row.last_ms);
            sum.put.get_or_insert_default().add(row.put.unwrap_or_default());
            sum.lost.get_or_insert_default().add(row.lost.unwrap_or_default());
            (sum.settings, sum.tags, sum.locks) =
                (sum.settings + row.settings, sum.tags + row.tags, sum.locks + row.locks);
            sum.acls += row.acls;
        }
        let mut actors: Vec<_> = actors.into_values().collect();
        actors.sort_by_key(|sum| std::cmp::Reverse(sum.lost.unwrap_or_default().versions));
        let mut earlier = preparations(&ledger, &history, since_ms);
        earlier.retain(|event| event.time_ms >= since_ms.saturating_sub(LOOK_BACK_MS));
        let evidence = Evidence::new(&history.activity, since_ms, now_ms);
        let events = history.events.into_iter().filter(|event| event.time_ms > since_ms).collect();
        let authors = history.authors.into();
        let traffic = wire::GetTrafficReply::default();
        Self { since_ms, ledger, actors, events, earlier, evidence, authors, keys, traffic }
    }

    fn restore_command(&self, time_ms: u64) -> String {
        format!("clusterctl tenant restore {} --as-of {}", self.ledger.tenant, exact_time(time_ms))
    }

    /// The command that also undoes the earlier changes.
    fn earlier_command(&self) -> Option<String> {
        self.earlier.first().map(|event| self.restore_command(event.time_ms.saturating_sub(1)))
    }

    fn to_json(&self) -> ReportJson {
        let ledger = &self.ledger;
        let activity = |sum: &wire::Activity| ActivityJson {
            actor: self.authors.json_of(sum.actor.as_ref()),
            first_ms: sum.first_ms,
            last_ms: sum.last_ms,
            put: quantity_json(sum.put.unwrap_or_default()),
            lost: quantity_json(sum.lost.unwrap_or_default()),
            settings: sum.settings,
            tags: sum.tags,
            locks: sum.locks,
            acls: sum.acls,
        };
        let event = |event: &wire::Event| events::to_json(event, &self.authors);
        let alarm = |it: &wire::MassDeletion| AlarmJson {
            began_ms: it.began_ms,
            actor: self.authors.json_of(it.actor.as_ref()),
            versions: it.versions,
            bytes: it.bytes,
            bucket: Some(it.bucket.clone()).filter(|bucket| !bucket.is_empty()),
            prepared_ms: Some(it.prepared_ms).filter(|ms| *ms != 0),
        };
        ReportJson {
            tenant: ledger.tenant.clone(),
            since_ms: self.since_ms,
            alarm: ledger.alarm.as_ref().map(alarm),
            suspects: ledger.suspects.iter().map(alarm).collect(),
            thefts: ledger.thefts.iter().map(|theft| thefts::to_json(&ledger.tenant, theft)).collect(),
            traffic: traffic::authors_json(&self.traffic),
            losses: self.evidence.to_json(&self.authors),
            undo: ledger.advised_undo().map(|restore| restore.command()),
            frozen: ledger
                .frozen
                .as_ref()
                .map(|it| FrozenJson { since_ms: it.since_ms, by: it.reason.clone() }),
            deleted_versions: ledger.deleted_versions,
            deleted_bytes: ledger.deleted_bytes,
            complete_from_ms: ledger.complete_from_ms,
            actors: self.actors.iter().map(activity).collect(),
            events: self.events.iter().map(event).collect(),
            earlier_events: self.earlier.iter().map(event).collect(),
            keys: self.keys.iter().map(key_json).collect(),
            restore: self.restore_command(self.since_ms),
            restore_earlier: self.earlier_command(),
        }
    }

    fn to_text(&self) -> String {
        let since = exact_time(self.since_ms);
        let mut parts = vec![self.summary()];
        if self.actors.is_empty() && self.events.is_empty() {
            parts.push(format!("no change is recorded after {since}"));
        }
        parts.extend(self.evidence.to_text());
        parts.extend(traffic::authors_text(&self.traffic));
        if !self.actors.is_empty() {
            parts.push(format!("changes by actor, counted in whole hours:\n{}", self.actors_table()));
        }
        if !self.events.is_empty() {
            parts.push(format!(
                "changes of buckets, rules, keys and limits:\n{}",
                events::to_table(&self.events, &self.authors)
            ));
        }
        if !self.keys.is_empty() {
            parts.push(format!("access keys:\n{}", key_table(&self.keys)));
        }
        if !self.earlier.is_empty() {
            parts.push(format!(
                "these earlier changes may have prepared the attack:\n{}",
                events::to_table(&self.earlier, &self.authors)
            ));
        }
        parts.push(self.advice().join("\n"));
        parts.join("\n\n")
    }

    /// The commands to type, in their order.
    fn advice(&self) -> Vec<String> {
        let (ledger, tenant) = (&self.ledger, &self.ledger.tenant);
        let mut lines = thefts::advice(ledger);
        if ledger.frozen.is_none() {
            lines.push(format!("to stop an attack: clusterctl tenant freeze {tenant}"));
        }
        for actor in ledger.alarms().iter().flat_map(|alarm| &alarm.actor) {
            let Some(command) = actor.stop_command() else { continue };
            let line = match monitor::health::operator(actor) {
                Some(operator) => format!(
                    "unless {operator} has deleted them on purpose, another operator locks the thief out: {command}"
                ),
                None => format!("to lock the intruder out: {command}"),
            };
            if !lines.contains(&line) {
                lines.push(line);
            }
        }
        // Gangs copy the files before they encrypt them, and a small copy raises no alarm of its own.
        let is_known =
            |actor: &&wire::Actor| ledger.thefts.iter().any(|theft| theft.actor.as_ref() == Some(actor));
        let suspects = ledger.alarms().iter().flat_map(|alarm| &alarm.actor);
        for actor in suspects.filter(|actor| !is_known(actor) && !self.traffic.days.is_empty()) {
            let Some(command) = actor.list_command(tenant, self.since_ms.saturating_sub(LOOK_BACK_MS)) else {
                continue;
            };
            let line = format!("to list the objects that it has read: {command}");
            if !lines.contains(&line) {
                lines.push(line);
            }
        }
        if let Some(undo) = ledger.advised_undo() {
            let by = Vec::from_iter(undo.authors.iter().map(wire::Actor::word)).join(" --by ");
            let since = exact_time(undo.as_of_ms);
            lines.push(format!(
                "to list the changes of the suspects: clusterctl tenant changes {tenant} --by {by} --since {since}"
            ));
            lines.push(format!("to undo them, and keep all other work: {}", undo.command()));
        }
        lines.push(format!(
            "to undo all changes since {}, also the tenant's own: {}",
            exact_time(self.since_ms),
            self.restore_command(self.since_ms)
        ));
        if let Some(command) = self.earlier_command() {
            lines.push(format!("to undo the earlier changes, too: {command}"));
        }
        if ledger.alarm.is_some() {
            lines.push(format!("after a false alarm: clusterctl tenant incident {tenant} --close"));
        }
        if ledger.suspects.len() > 1 {
            lines.push(format!(
                "for one suspect only: clusterctl tenant incident {tenant} --close --by AUTHOR"
            ));
        }
        lines
    }

    fn alarm_text(&self, alarm: &wire::MassDeletion) -> String {
        let lost = quantity_text(wire::Quantity { versions: alarm.versions, bytes: alarm.bytes });
        if self.ledger.suspects.is_empty() {
            return format!("{lost} lost since {}, mostly by {}", time(alarm.began_ms), alarm.author());
        }
        let place = if alarm.bucket.is_empty() {
            "several buckets".to_owned()
        } else {
            format!("bucket {}", alarm.bucket)
        };
        format!("{lost} lost in {place} by {}, probably since {}", alarm.author(), time(alarm.began_ms))
    }

    fn summary(&self) -> String {
        let ledger = &self.ledger;
        let mut alarms =
            Vec::from_iter(ledger.alarms().iter().map(|alarm| labelled("alarm", &self.alarm_text(alarm))));
        alarms.extend(
            ledger.thefts.iter().map(|theft| labelled("alarm", &monitor::health::theft_text(theft, ""))),
        );
        if alarms.is_empty() {
            alarms.push(labelled("alarm", "none"));
        }
        let frozen =
            ledger.frozen.as_ref().map(|it| format!("since {}, by {}", time(it.since_ms), it.reason));
        let deleted =
            quantity_text(wire::Quantity { versions: ledger.deleted_versions, bytes: ledger.deleted_bytes });
        let mut lines = vec![
            labelled("tenant", &format!("{}, after {}", ledger.tenant, exact_time(self.since_ms))),
            alarms.join("\n"),
            labelled("frozen", frozen.as_deref().unwrap_or("no")),
            labelled("deleted", &format!("{deleted} can be restored")),
        ];
        if self.since_ms < ledger.complete_from_ms {
            let until = exact_time(ledger.complete_from_ms);
            lines.push(labelled(
                "warning",
                &format!("deleted versions and changes of settings until {until} are purged"),
            ));
        }
        lines.join("\n")
    }

    fn actors_table(&self) -> String {
        let row = |sum: &wire::Activity| {
            let [put, lost] = [sum.put, sum.lost].map(|quantity| quantity_text(quantity.unwrap_or_default()));
            let [settings, tags, locks, acls] =
                [sum.settings, sum.tags, sum.locks, sum.acls].map(|number| number.to_string());
            vec![
                self.authors.text_of(sum.actor.as_ref()),
                time(sum.first_ms),
                time(sum.last_ms),
                put,
                lost,
                settings,
                tags,
                locks,
                acls,
            ]
        };
        let header =
            ["actor", "first", "last", "put", "deleted or replaced", "settings", "tags", "locks", "ACLs"];
        table(&header, &[3, 4, 5, 6, 7, 8], self.actors.iter().map(row).collect())
    }
}

/// The reply of `tenant incident`.
#[derive(Serialize)]
struct ReportJson {
    tenant: String,
    since_ms: u64,
    alarm: Option<AlarmJson>,
    /// From level 5 on: the alarm of each bucket and author, their losses over time, and the command that undoes only their changes.
    suspects: Vec<AlarmJson>,
    losses: Vec<LineJson>,
    undo: Option<String>,
    /// From level 5 on: the alarms for reads, and the traffic of each access key and certificate.
    thefts: Vec<TheftJson>,
    traffic: Vec<AuthorTrafficJson>,
    frozen: Option<FrozenJson>,
    deleted_versions: u64,
    deleted_bytes: u64,
    complete_from_ms: u64,
    actors: Vec<ActivityJson>,
    events: Vec<EventJson>,
    earlier_events: Vec<EventJson>,
    keys: Vec<AccessKeyJson>,
    /// The command that undoes the changes.
    restore: String,
    /// The command that undoes the earlier events, too.
    restore_earlier: Option<String>,
}

/// The freeze of the tenant.
#[derive(Serialize)]
struct FrozenJson {
    since_ms: u64,
    by: String,
}

/// The losses that have raised the alarm.
#[derive(Serialize)]
struct AlarmJson {
    began_ms: u64,
    actor: ActorJson,
    versions: u64,
    bytes: u64,
    bucket: Option<String>,
    prepared_ms: Option<u64>,
}

/// The sum of the changes of one actor.
#[derive(Serialize)]
struct ActivityJson {
    actor: ActorJson,
    first_ms: u64,
    last_ms: u64,
    put: QuantityJson,
    lost: QuantityJson,
    settings: u64,
    tags: u64,
    locks: u64,
    acls: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A rule that the intruder set before his first deletion is reported, with the restore that undoes it. His texts cannot
    /// reach the terminal unescaped.
    #[test]
    fn earlier_changes_of_the_intruder_are_shown() {
        let actor = |key: &str| Some(wire::Actor { access_key: key.into(), ..Default::default() });
        let event = |time_ms, key| wire::Event {
            time_ms,
            actor: actor(key),
            act: "set".into(),
            detail: "\u{1b}[2J".into(),
            weakens: false,
        };
        let lost = Some(wire::Quantity { versions: 200, bytes: 1 });
        let hour = |last_ms| wire::Activity { actor: actor("THIEF"), last_ms, lost, ..Default::default() };
        let history = wire::ListHistoryReply {
            activity: vec![hour(8_000), hour(9_500), hour(4_000_000)],
            events: vec![event(1_000, "OWNER"), event(5_000, "THIEF"), event(9_500, "THIEF")],
            ..Default::default()
        };
        let alarm = Some(wire::MassDeletion { began_ms: 9_000, actor: actor("THIEF"), ..Default::default() });
        let ledger = wire::Ledger { tenant: "dijon".into(), alarm, ..Default::default() };
        let report = Report::new(8_999, 4_000_000, ledger, history, Vec::new());
        assert_eq!((report.earlier.len(), report.events.len()), (1, 1));
        let text = report.to_text();
        assert!(
            text.contains("too: clusterctl tenant restore dijon --as-of 1970-01-01T00:00:04.999Z\n"),
            "{text}"
        );
        assert!(text.contains("400 versions") && !text.contains('\u{1b}'), "{text}");
    }

    /// An operator who has freed space is not called an intruder.
    #[test]
    fn an_operator_may_have_meant_it() {
        let actor = wire::Actor {
            identity: "operator/alice".into(),
            serial: vec![7; 16].into(),
            ..Default::default()
        };
        let alarm = Some(wire::MassDeletion { began_ms: 9_000, actor: Some(actor), ..Default::default() });
        let ledger = wire::Ledger { tenant: "dijon".into(), alarm, ..Default::default() };
        let text =
            Report::new(8_999, 10_000, ledger, wire::ListHistoryReply::default(), Vec::new()).to_text();
        assert!(
            text.contains("unless operator/alice has deleted them on purpose") && !text.contains("intruder"),
            "{text}"
        );
    }

    /// The offered restore goes back behind the locks that the intruder has lifted.
    #[test]
    fn lifted_locks_are_earlier_changes() {
        let actor = Some(wire::Actor { access_key: "THIEF".into(), ..Default::default() });
        let hour = wire::Activity {
            actor: actor.clone(),
            first_ms: 2_000,
            last_ms: 9_500,
            locks: 3,
            ..Default::default()
        };
        let history = wire::ListHistoryReply { activity: vec![hour], ..Default::default() };
        let alarm = Some(wire::MassDeletion { began_ms: 9_000, actor, ..Default::default() });
        let ledger = wire::Ledger { tenant: "dijon".into(), alarm, ..Default::default() };
        let text = Report::new(8_999, 4_000_000, ledger, history, Vec::new()).to_text();
        assert!(
            text.contains("the locks of 3 versions") && text.contains("--as-of 1970-01-01T00:00:01.999Z"),
            "{text}"
        );
    }

    /// From level 5 on, a longer lock is no preparation, and the advice is to undo only the suspect's changes.
    #[test]
    fn only_weakenings_are_preparation() {
        let actor = Some(wire::Actor { access_key: "THIEF".into(), ..Default::default() });
        let extension =
            wire::Activity { actor: actor.clone(), first_ms: 2_000, locks: 1, ..Default::default() };
        let creation = wire::Event { time_ms: 1_000, actor: actor.clone(), ..Default::default() };
        let history = wire::ListHistoryReply {
            activity: vec![extension],
            events: vec![creation],
            ..Default::default()
        };
        let alarm = wire::MassDeletion { began_ms: 9_000, actor, has_worked: true, ..Default::default() };
        let suspects = vec![alarm.clone()];
        let ledger =
            wire::Ledger { tenant: "dijon".into(), alarm: Some(alarm), suspects, ..Default::default() };
        let text = Report::new(8_999, 10_000, ledger, history, Vec::new()).to_text();
        assert!(!text.contains("earlier changes"), "{text}");
        assert!(
            text.contains(
                "work: clusterctl tenant restore dijon --by THIEF --since 1970-01-01T00:00:08.999Z\n"
            ),
            "{text}"
        );
    }
}
