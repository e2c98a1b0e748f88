//! The settings that a bucket would have without the changes of some authors.
//!
//! The changes are undone from the newest to the oldest, and setting by setting. So a CORS rule that the tenant has added after an
//! intruder's expiry rule stays, although both are in the same row.

use env::{KeyRange, KvRead, Order};
use proto::wire::{self, BucketRow, BucketSettings};

use super::Step;
use super::authors::revert;
use crate::db::error::Result;
use crate::db::pages::CHUNK_MAX;
use crate::db::tables as t;
use crate::db::tx::{Tx, decode};
use crate::guards::GuardLayer;
use crate::versions::history::BucketState;

/// `None` if that is the present state.
pub(super) fn without_authors(
    state: &GuardLayer,
    tx: &Tx<'_>,
    step: &Step<'_>,
) -> Result<Option<BucketState>> {
    let (tenant, name) = (&step.restore.tenant, &step.progress.bucket);
    let subject = t::bucket_history(tenant, name);
    let range =
        KeyRange::prefix(&subject).after(&t::history_key(&subject, step.authors.earliest_ms(), u64::MAX));
    let rows = tx.view().scan(t::HISTORY, &range, Order::Descending, CHUNK_MAX)?;
    let is_cut = rows.len() == CHUNK_MAX;

    let present = state.bucket_state(tx, tenant, name)?;
    let (mut wanted, mut after) = (present.clone(), present.clone());
    let mut has_undone_any = false;
    for (_, value) in rows {
        let row: wire::HistoryRow = decode(t::HISTORY, value)?;
        let before = BucketState { row: row.bucket, settings: row.settings };
        let event = row.event.unwrap_or_default();
        let actor = event.actor.unwrap_or_default();
        let time_ms = state.corrected_ms(event.time_ms, tx.now);
        // Each step decides anew, and has to see the settings that the first one saw.
        let is_earlier_step = actor.identity == wire::Actor::RESTORE && event.time_ms >= step.began_ms;
        let is_undone = step.authors.undo(actor.author_id(), time_ms, event.weakens);
        if is_undone || is_earlier_step {
            revert_bucket(&mut wanted, &before, &after);
        }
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
    if let Some(settings) = &mut wanted.settings {
        retain_rules(settings, |_, origin| !step.authors.undo(origin.author, origin.set_ms, true));
    }
    wanted.settings.take_if(|settings| *settings == BucketSettings::default());
    Ok((wanted != present).then_some(wanted))
}

fn revert_bucket(wanted: &mut BucketState, before: &BucketState, after: &BucketState) {
    match (&mut wanted.row, &before.row, &after.row) {
        (Some(row), Some(row_before), Some(row_after)) => {
            revert_row(row, row_before, row_after);
            let none = BucketSettings::default();
            let [before, after] = [before, after].map(|state| state.settings.as_ref().unwrap_or(&none));
            revert_settings(wanted.settings.get_or_insert_default(), before, after);
        }
        // The change has created the bucket, or has deleted it and nobody has made it anew.
        (_, None, _) | (None, _, None) => wanted.clone_from(before),
        _ => {}
    }
}

fn revert_row(row: &mut BucketRow, before: &BucketRow, after: &BucketRow) {
    revert(&mut row.versioning, &before.versioning, &after.versioning);
    revert(&mut row.lock, &before.lock, &after.lock);
    revert(&mut row.allows_public, &before.allows_public, &after.allows_public);
    revert(&mut row.routine, &before.routine, &after.routine);
    if (row.quota, row.is_quota_of_tenant) == (after.quota, after.is_quota_of_tenant) {
        row.quota = before.quota;
        row.is_quota_of_tenant = before.is_quota_of_tenant;
    }
}

fn revert_settings(settings: &mut BucketSettings, before: &BucketSettings, after: &BucketSettings) {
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
    revert(tags, &before.tags, &after.tags);
    revert(cors, &before.cors, &after.cors);
    revert(encrypts, &before.encrypts, &after.encrypts);
    revert(public_access, &before.public_access, &after.public_access);
    revert(is_owner_enforced, &before.is_owner_enforced, &after.is_owner_enforced);
    revert(policy, &before.policy, &after.policy);
    revert(website, &before.website, &after.website);
    revert(echoes, &before.echoes, &after.echoes);
    revert_rules(settings, before, after);
}

/// S3 clients send all rules to change one. So a later change by others may have carried the authors' rule along.
fn revert_rules(settings: &mut BucketSettings, before: &BucketSettings, after: &BucketSettings) {
    if settings.expiry == after.expiry {
        settings.expiry.clone_from(&before.expiry);
        settings.expiry_origins.clone_from(&before.expiry_origins);
        return;
    }
    retain_rules(settings, |rule, _| before.expiry.contains(rule) || !after.expiry.contains(rule));
    for (place, rule) in before.expiry.iter().enumerate() {
        let is_id_free = settings.expiry.iter().all(|other| other.id != rule.id);
        if !after.expiry.contains(rule)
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
