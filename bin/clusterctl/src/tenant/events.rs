//! The changes of a tenant's buckets, rules, keys and limits, as text and as JSON.

use proto::wire;
use serde::Serialize;

use crate::shared::authors::{ActorJson, Authors};
use crate::shared::output::{count, exact_time, table};

/// Events in one table of the text. JSON has all.
const EVENTS_MAX: usize = 50;

/// A change of a bucket, a rule, a key or a limit.
#[derive(Serialize)]
pub(super) struct EventJson {
    time_ms: u64,
    actor: ActorJson,
    act: String,
    detail: String,
    /// From level 5 on: the change has weakened the protection of a bucket.
    weakens: bool,
}

pub(super) fn to_json(event: &wire::Event, authors: &Authors) -> EventJson {
    EventJson {
        time_ms: event.time_ms,
        actor: authors.json_of(event.actor.as_ref()),
        act: event.act.clone(),
        detail: event.detail.clone(),
        weakens: event.weakens,
    }
}

pub(super) fn to_table(events: &[wire::Event], authors: &Authors) -> String {
    let row = |event: &wire::Event| {
        vec![
            exact_time(event.time_ms),
            authors.text_of(event.actor.as_ref()),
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

/// The changes with which the suspects may have prepared their attack, until a time. A restore to that time keeps them.
pub(super) fn preparations(
    ledger: &wire::Ledger,
    history: &wire::ListHistoryReply,
    time_ms: u64,
) -> Vec<wire::Event> {
    // Below level 5, the cluster does not know which changes weaken something.
    let knows_weakenings = !ledger.suspects.is_empty();
    let mut changes =
        Vec::from_iter(history.events.iter().filter(|event| event.weakens || !knows_weakenings).cloned());
    // An intruder has to lift locks before he can delete. Such changes have no events, so their hour stands for them.
    for hour in history.activity.iter().filter(|hour| hour.locks + hour.tags + hour.acls > 0) {
        let time_ms = if knows_weakenings { hour.first_weakening_ms } else { hour.first_ms };
        let detail = format!(
            "the locks of {}, the tags of {} and the ACLs of {}, between this time and {}",
            count(hour.locks, "version"),
            hour.tags,
            hour.acls,
            exact_time(hour.last_ms)
        );
        if time_ms != 0 {
            let act = "change-versions".to_owned();
            changes.push(wire::Event {
                time_ms,
                actor: hour.actor.clone(),
                act,
                detail,
                weakens: knows_weakenings,
            });
        }
    }
    let is_of_suspect =
        |event: &wire::Event| ledger.alarms().iter().any(|it| it.actor.is_some() && it.actor == event.actor);
    changes.retain(|event| is_of_suspect(event) && event.time_ms <= time_ms);
    changes.sort_by_key(|event| event.time_ms);
    changes
}
