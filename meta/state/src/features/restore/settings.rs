//! The settings that a bucket would have without the changes of some authors.
//!
//! The changes are undone from the newest to the oldest, and setting by setting. So a CORS rule that the tenant has added after an
//! intruder's expiry rule stays, although both are in the same row.

use env::{KeyRange, KvRead, Order};
use proto::wire::{self, BucketRow, BucketSettings};

use super::Step;
use super::buckets::event_of;
use super::rewind::Rewind;
use crate::db::error::Result;
use crate::db::pages::CHUNK_MAX;
use crate::db::tables as t;
use crate::db::tx::{Tx, decode};
use crate::guards::GuardLayer;
use crate::versions::history::BucketState;

/// A bucket without the changes of the authors.
pub(super) struct Rewound {
    /// `None` if that is the present state.
    pub(super) wanted: Option<BucketState>,
    /// If the authors have created the bucket, and others have not deleted it: the bucket without the later changes of the authors.
    pub(super) of_authors: Option<BucketState>,
}

pub(super) fn without_authors(state: &GuardLayer, tx: &Tx<'_>, step: &Step<'_>) -> Result<Rewound> {
    let (tenant, name) = (&step.restore.tenant, &step.progress.bucket);
    let subject = t::bucket_history(tenant, name);
    let range =
        KeyRange::prefix(&subject).after(&t::history_key(&subject, step.authors.earliest_ms(), u64::MAX));
    let rows = tx.view().scan(t::HISTORY, &range, Order::Descending, CHUNK_MAX)?;
    let mut is_cut = rows.len() == CHUNK_MAX;

    let present = state.bucket_state(tx, tenant, name)?;
    let (mut wanted, mut after) = (present.clone(), present.clone());
    let mut has_undone_any = false;
    let mut rewind = Rewind::default();
    let mut kept_rules = Vec::new();
    let mut of_authors = None;
    let is_of_authors = |origin: wire::RuleOrigin| step.authors.undo(origin.author, origin.set_ms, true);
    let own_detail = event_of(tx, step).detail;
    for (_, value) in rows {
        let row: wire::HistoryRow = decode(t::HISTORY, value)?;
        let before = BucketState { row: row.bucket, settings: row.settings };
        let event = row.event.unwrap_or_default();
        let actor = event.actor.unwrap_or_default();
        let time_ms = state.corrected_ms(event.time_ms, tx.now);
        // Each step decides anew, and has to see the settings that the first one saw. Another restore may have ended in the same
        // millisecond in which this one began.
        let is_earlier_step = actor.identity == wire::Actor::RESTORE
            && event.time_ms >= step.began_ms
            && event.detail == own_detail;
        let is_undone = step.authors.undo(actor.author_id(), time_ms, event.weakens);
        // Others have made the bucket anew, so the earlier changes were those of another bucket.
        if before.row.is_none() && !is_undone && actor.identity != wire::Actor::RESTORE {
            is_cut = false;
            break;
        }
        rewind.is_undone = is_undone || is_earlier_step;
        // Others may have brought a rule of the authors back. It must not keep its id from the rule that it has replaced.
        if let Some(settings) = wanted.settings.as_mut().filter(|_| !kept_rules.is_empty()) {
            retain_rules(settings, |_, origin| !is_of_authors(origin));
        }
        if is_undone && before.row.is_none() && wanted.row.is_some() {
            of_authors.get_or_insert_with(|| wanted.clone());
        }
        rewind_bucket(&mut rewind, &mut kept_rules, &mut wanted, [&before, &after]);
        has_undone_any |= is_undone;
        after = before;
    }
    // An intruder must not bury his first change under many further ones.
    if is_cut
        && has_undone_any
        && let Some(first) = state.first_after(tx, &subject, step.authors.earliest_ms())?
    {
        wanted = BucketState { row: first.bucket, settings: first.settings };
    }
    // A rule may be older than the history, since it may wait for weeks before it deletes.
    for bucket in of_authors.iter_mut().chain([&mut wanted]) {
        if let Some(settings) = &mut bucket.settings {
            retain_rules(settings, |_, origin| !is_of_authors(origin));
        }
        bucket.settings.take_if(|settings| *settings == BucketSettings::default());
    }
    Ok(Rewound { wanted: (wanted != present).then_some(wanted), of_authors })
}

/// `kept_rules` has the expiry rules that newer changes of others have added or removed.
fn rewind_bucket(
    rewind: &mut Rewind,
    kept_rules: &mut Vec<wire::ExpiryRule>,
    wanted: &mut BucketState,
    [before, after]: [&BucketState; 2],
) {
    match (&mut wanted.row, &before.row, &after.row) {
        (Some(row), Some(row_before), Some(row_after)) => {
            rewind_row(rewind, row, row_before, row_after);
            let none = BucketSettings::default();
            let [before, after] = [before, after].map(|state| state.settings.as_ref().unwrap_or(&none));
            let settings = wanted.settings.get_or_insert_default();
            rewind_settings(rewind, settings, before, after);
            if rewind.is_undone {
                revert_rules(settings, kept_rules, before, after);
            } else {
                let is_changed = |rule: &&_| before.expiry.contains(rule) != after.expiry.contains(rule);
                kept_rules.extend(before.expiry.iter().chain(&after.expiry).filter(is_changed).cloned());
            }
        }
        // The change has created the bucket, or has deleted it and nobody has made it anew.
        (_, None, _) | (None, _, None) if rewind.is_undone => wanted.clone_from(before),
        _ => {}
    }
}

fn rewind_row(rewind: &mut Rewind, row: &mut BucketRow, before: &BucketRow, after: &BucketRow) {
    rewind.value("versioning", &mut row.versioning, &before.versioning, &after.versioning);
    rewind.value("publishing", &mut row.allows_public, &before.allows_public, &after.allows_public);
    rewind.value("routine", &mut row.routine, &before.routine, &after.routine);

    let [mut quota, old, new] = [&*row, before, after].map(|row| (row.quota, row.is_quota_of_tenant));
    rewind.value("quota", &mut quota, &old, &new);
    (row.quota, row.is_quota_of_tenant) = quota;

    let mut has_lock = row.lock.is_some();
    rewind.value("object lock", &mut has_lock, &before.lock.is_some(), &after.lock.is_some());
    let [mut lock, old, new] = [row.lock, before.lock, after.lock].map(Option::unwrap_or_default);
    rewind.value("default", &mut lock.default_retention, &old.default_retention, &new.default_retention);
    rewind.value(
        "longest",
        &mut lock.longest_retention_ms,
        &old.longest_retention_ms,
        &new.longest_retention_ms,
    );
    row.lock = (has_lock || lock.default_retention.is_some()).then_some(lock);
}

fn rewind_settings(
    rewind: &mut Rewind,
    settings: &mut BucketSettings,
    before: &BucketSettings,
    after: &BucketSettings,
) {
    // A new setting must not compile without its line here.
    let BucketSettings {
        tags,
        cors,
        encrypts,
        public_access,
        is_owner_enforced,
        policy,
        website,
        echoes,
        expiry: _,
        expiry_origins: _,
    } = settings;
    rewind.value("tags", tags, &before.tags, &after.tags);
    rewind.value("cors", cors, &before.cors, &after.cors);
    rewind.value("encrypts", encrypts, &before.encrypts, &after.encrypts);
    rewind.value("public_access", public_access, &before.public_access, &after.public_access);
    rewind.value("is_owner_enforced", is_owner_enforced, &before.is_owner_enforced, &after.is_owner_enforced);
    rewind.value("policy", policy, &before.policy, &after.policy);
    rewind.value("website", website, &before.website, &after.website);
    rewind.value("echoes", echoes, &before.echoes, &after.echoes);
}

/// S3 clients send all rules to change one. So a later change by others may have carried the authors' rule along.
fn revert_rules(
    settings: &mut BucketSettings,
    kept: &[wire::ExpiryRule],
    before: &BucketSettings,
    after: &BucketSettings,
) {
    if kept.is_empty() && settings.expiry == after.expiry {
        settings.expiry.clone_from(&before.expiry);
        settings.expiry_origins.clone_from(&before.expiry_origins);
        return;
    }
    retain_rules(settings, |rule, _| {
        kept.contains(rule) || before.expiry.contains(rule) || !after.expiry.contains(rule)
    });
    for (place, rule) in before.expiry.iter().enumerate() {
        let is_id_free = settings.expiry.iter().all(|other| other.id != rule.id);
        if !after.expiry.contains(rule)
            && !kept.contains(rule)
            && is_id_free
            && settings.expiry.len() < proto::limits::EXPIRY_RULES_MAX
        {
            settings.expiry_origins.resize(settings.expiry.len(), wire::RuleOrigin::default());
            settings.expiry_origins.push(before.expiry_origins.get(place).copied().unwrap_or_default());
            settings.expiry.push(rule.clone());
        }
    }
}

fn retain_rules(settings: &mut BucketSettings, stays: impl Fn(&wire::ExpiryRule, wire::RuleOrigin) -> bool) {
    let origins = std::mem::take(&mut settings.expiry_origins);
    for (place, rule) in std::mem::take(&mut settings.expiry).into_iter().enumerate() {
        let origin = origins.get(place).copied().unwrap_or_default();
        if stays(&rule, origin) {
            settings.expiry.push(rule);
            settings.expiry_origins.push(origin);
        }
    }
    if settings.expiry_origins.iter().all(|origin| origin.author == 0) {
        settings.expiry_origins.clear();
    }
}
