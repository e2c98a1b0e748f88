//! `clusterctl tenant incident`: the changes of a tenant since a time, and who made them.

use std::collections::BTreeMap;

use proto::limits::DAY_MS;
use proto::{ErrorCode, Serial, TenantName, Timestamp, wire};
use serde::Serialize;

use crate::s3::key::{AccessKeyJson, key_json, key_table};
use crate::shared::arguments::parse_time;
use crate::shared::json::{QuantityJson, quantity_json};
use crate::shared::output::{count, exact_time, labelled, quantity_text, table, time};
use crate::shared::progress::spinner;
use crate::shared::session::Session;

/// An intruder may change settings long before the first deletion. The report looks back this far for such changes.
pub(super) const LOOK_BACK_MS: u64 = 7 * DAY_MS;
/// Events in one table of the text. JSON has all.
const EVENTS_MAX: usize = 50;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Name of the tenant.
    #[arg(value_name = "TENANT")]
    name: TenantName,
    /// Report the changes after this time. Default: the time before the first loss of the alarm, or else 24 hours ago.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Option<Timestamp>,
    /// End the alarm, and count the tenant's losses from zero. A freeze stays.
    #[arg(long, conflicts_with = "since")]
    close: bool,
}

struct Report {
    since_ms: u64,
    ledger: wire::Ledger,
    /// The sums of each actor, the one with the most lost versions first.
    actors: Vec<wire::Activity>,
    events: Vec<wire::Event>,
    /// The changes that the actor of the alarm made before `since_ms`.
    earlier: Vec<wire::Event>,
    keys: Vec<wire::AccessKey>,
}

/// Prints the report, or closes the alarm.
pub(crate) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<()> {
    let (admin, name) = (session.admin().await?, &arguments.name);
    let ledger = admin.ledger(name).await?.ledger.unwrap_or_default();
    if arguments.close {
        let set = wire::SetLossRules { tenant: name.to_string(), closes_alarm: true, ..Default::default() };
        admin.set_loss_rules(set).await?;
        let (had_alarm, is_frozen) = (ledger.alarm.is_some(), ledger.frozen.is_some());
        session.format.print(
            &ClosedJson { tenant: name.as_str().to_owned(), closed: had_alarm, frozen: is_frozen },
            || {
                let frozen = is_frozen
                    .then(|| format!("\nit is still frozen; to end that: clusterctl tenant thaw {name}"));
                let alarm = if had_alarm { "has no alarm any more" } else { "had no alarm" };
                format!("tenant {name} {alarm}, and its losses count from zero{}", frozen.unwrap_or_default())
            },
        );
        return Ok(());
    }
    let now_ms = admin.status().await?.cluster_time_ms;
    let of_alarm = ledger.alarm.as_ref().map(|alarm| alarm.began_ms.saturating_sub(1));
    let since_ms =
        arguments.since.map(Timestamp::as_millis).or(of_alarm).unwrap_or(now_ms.saturating_sub(DAY_MS));
    anyhow::ensure!(since_ms <= now_ms, "--since is in the future: cluster time is {}", time(now_ms));
    let reading = spinner("reading the history");
    let history = admin.history(name, since_ms.saturating_sub(LOOK_BACK_MS)).await?;
    let keys = match admin.access_keys(Some(name)).await {
        Err(error) if error.code() == Some(ErrorCode::NoSuchTenant) => Vec::new(),
        keys => keys?,
    };
    let report = Report::new(since_ms, ledger, history, keys);
    reading.finish_and_clear();
    session.format.print(&report.to_json(), || report.to_text());
    Ok(())
}

/// The reply with `--close`.
#[derive(Serialize)]
struct ClosedJson {
    tenant: String,
    closed: bool,
    frozen: bool,
}

/// The changes that the actor of the alarm made until a time. A restore to that time keeps them.
pub(super) fn earlier_changes(
    ledger: &wire::Ledger,
    history: &wire::ListHistoryReply,
    time_ms: u64,
) -> Vec<wire::Event> {
    let suspect = ledger.alarm.as_ref().and_then(|alarm| alarm.actor.as_ref());
    // An intruder has to lift locks before he can delete. Such changes have no events, so their hour stands for them.
    let of_versions =
        history.activity.iter().filter(|hour| hour.locks + hour.tags + hour.acls > 0).map(|hour| {
            wire::Event {
                time_ms: hour.first_ms,
                actor: hour.actor.clone(),
                act: "change-versions".to_owned(),
                detail: format!(
                    "the locks of {}, the tags of {} and the ACLs of {}, between this time and {}",
                    count(hour.locks, "version"),
                    hour.tags,
                    hour.acls,
                    exact_time(hour.last_ms)
                ),
            }
        });
    let mut changes = Vec::from_iter(history.events.iter().cloned().chain(of_versions));
    changes.retain(|event| suspect.is_some() && event.actor.as_ref() == suspect && event.time_ms <= time_ms);
    changes.sort_by_key(|event| event.time_ms);
    changes
}

impl Report {
    fn new(
        since_ms: u64,
        ledger: wire::Ledger,
        history: wire::ListHistoryReply,
        keys: Vec<wire::AccessKey>,
    ) -> Self {
        let mut actors = BTreeMap::<String, wire::Activity>::new();
        for row in history.activity.iter().filter(|row| row.last_ms > since_ms) {
            let first =
                wire::Activity { actor: row.actor.clone(), first_ms: row.first_ms, ..Default::default() };
            let sum = actors.entry(actor_text(row.actor.as_ref())).or_insert(first);
            sum.last_ms = row.last_ms;
            sum.put.get_or_insert_default().add(row.put.unwrap_or_default());
            sum.lost.get_or_insert_default().add(row.lost.unwrap_or_default());
            (sum.settings, sum.tags, sum.locks) =
                (sum.settings + row.settings, sum.tags + row.tags, sum.locks + row.locks);
            sum.acls += row.acls;
        }
        let mut actors: Vec<_> = actors.into_values().collect();
        actors.sort_by_key(|sum| std::cmp::Reverse(sum.lost.unwrap_or_default().versions));
        let earlier = earlier_changes(&ledger, &history, since_ms);
        let events = history.events.into_iter().filter(|event| event.time_ms > since_ms).collect();
        Self { since_ms, ledger, actors, events, earlier, keys }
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
            actor: actor_json(sum.actor.as_ref()),
            first_ms: sum.first_ms,
            last_ms: sum.last_ms,
            put: quantity_json(sum.put.unwrap_or_default()),
            lost: quantity_json(sum.lost.unwrap_or_default()),
            settings: sum.settings,
            tags: sum.tags,
            locks: sum.locks,
            acls: sum.acls,
        };
        let event = |event: &wire::Event| EventJson {
            time_ms: event.time_ms,
            actor: actor_json(event.actor.as_ref()),
            act: event.act.clone(),
            detail: event.detail.clone(),
        };
        let alarm = ledger.alarm.as_ref().map(|it| AlarmJson {
            began_ms: it.began_ms,
            actor: actor_json(it.actor.as_ref()),
            versions: it.versions,
            bytes: it.bytes,
        });
        ReportJson {
            tenant: ledger.tenant.clone(),
            since_ms: self.since_ms,
            alarm,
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
        let (tenant, since) = (&self.ledger.tenant, exact_time(self.since_ms));
        let mut parts = vec![self.summary()];
        if self.actors.is_empty() && self.events.is_empty() {
            parts.push(format!("no change is recorded after {since}"));
        }
        if !self.actors.is_empty() {
            parts.push(format!("changes by actor, counted in whole hours:\n{}", self.actors_table()));
        }
        if !self.events.is_empty() {
            parts
                .push(format!("changes of buckets, rules, keys and limits:\n{}", events_table(&self.events)));
        }
        if !self.keys.is_empty() {
            parts.push(format!("access keys:\n{}", key_table(&self.keys)));
        }
        if !self.earlier.is_empty() {
            parts.push(format!(
                "the actor of the alarm also made these changes before {since}:\n{}",
                events_table(&self.earlier)
            ));
        }
        let stop = self.ledger.alarm.as_ref().and_then(|alarm| alarm.actor.as_ref()?.stop_command());
        let next = [
            self.ledger
                .frozen
                .is_none()
                .then(|| format!("to stop an attack: clusterctl tenant freeze {tenant}")),
            stop.map(|command| format!("to lock the intruder out: {command}")),
            Some(format!(
                "to undo all changes since {since}, also the tenant's own: {}",
                self.restore_command(self.since_ms)
            )),
            self.earlier_command().map(|command| format!("to undo the earlier changes, too: {command}")),
            self.ledger
                .alarm
                .as_ref()
                .map(|_| format!("after a false alarm: clusterctl tenant incident {tenant} --close")),
        ];
        parts.push(next.into_iter().flatten().collect::<Vec<_>>().join("\n"));
        parts.join("\n\n")
    }

    fn summary(&self) -> String {
        let ledger = &self.ledger;
        let alarm = ledger.alarm.as_ref().map_or_else(
            || "none".to_owned(),
            |alarm| {
                let lost = quantity_text(wire::Quantity { versions: alarm.versions, bytes: alarm.bytes });
                format!(
                    "{lost} lost since {}, mostly by {}",
                    time(alarm.began_ms),
                    actor_text(alarm.actor.as_ref())
                )
            },
        );
        let frozen =
            ledger.frozen.as_ref().map(|it| format!("since {}, by {}", time(it.since_ms), it.reason));
        let deleted =
            quantity_text(wire::Quantity { versions: ledger.deleted_versions, bytes: ledger.deleted_bytes });
        let mut lines = vec![
            labelled("tenant", &format!("{}, after {}", ledger.tenant, exact_time(self.since_ms))),
            labelled("alarm", &alarm),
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
                actor_text(sum.actor.as_ref()),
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
}

/// A change of a bucket, a rule, a key or a limit.
#[derive(Serialize)]
struct EventJson {
    time_ms: u64,
    actor: ActorJson,
    act: String,
    detail: String,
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

fn events_table(events: &[wire::Event]) -> String {
    let row = |event: &wire::Event| {
        vec![
            exact_time(event.time_ms),
            actor_text(event.actor.as_ref()),
            event.act.clone(),
            event.detail.clone(),
        ]
    };
    let shown =
        table(&["time", "actor", "action", "detail"], &[], events.iter().take(EVENTS_MAX).map(row).collect());
    match events.len().saturating_sub(EVENTS_MAX) {
        0 => shown,
        more => format!("{shown}\n and {}; --json lists all", count(more as u64, "later change")),
    }
}

fn actor_text(actor: Option<&wire::Actor>) -> String {
    actor.cloned().unwrap_or_default().to_string()
}

fn actor_json(actor: Option<&wire::Actor>) -> ActorJson {
    let wire::Actor { identity, serial, access_key } = actor.cloned().unwrap_or_default();
    let given = |text: String| Some(text).filter(|text| !text.is_empty());
    let serial = (!serial.is_empty()).then(|| Serial::new(&serial).to_string());
    ActorJson { identity: given(identity), serial, access_key: given(access_key) }
}

/// The certificate and the access key with which a change was made.
#[derive(Serialize)]
struct ActorJson {
    identity: Option<String>,
    serial: Option<String>,
    access_key: Option<String>,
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
        let report = Report::new(8_999, ledger, history, Vec::new());
        assert_eq!((report.earlier.len(), report.events.len()), (1, 1));
        let text = report.to_text();
        assert!(
            text.contains("too: clusterctl tenant restore dijon --as-of 1970-01-01T00:00:04.999Z\n"),
            "{text}"
        );
        assert!(text.contains("400 versions") && !text.contains('\u{1b}'), "{text}");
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
        let text = Report::new(8_999, ledger, history, Vec::new()).to_text();
        assert!(
            text.contains("the locks of 3 versions") && text.contains("--as-of 1970-01-01T00:00:01.999Z"),
            "{text}"
        );
    }
}
