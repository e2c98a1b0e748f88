//! The settings that a bucket has after a restore by author.

use proto::wire::{self, BucketRow, BucketSettings, ExpiryRule, RuleOrigin, Versioning};

use super::{Bucket, Event, value_without};
use crate::model::Checked;
use crate::model::approvals::is_weaker;
use crate::model::authors::origin_at;
use crate::model::journal::Change;
use crate::model::restore::{Contents, compare_settings, default_of};

/// Whether a change makes versions easier to destroy or to read. The model has no opinion on the public access to a bucket.
fn weakens(change: &[Option<Contents>; 2]) -> Option<bool> {
    let [Some(old), Some(new)] = change else { return change[0].is_none().then_some(false) };
    let deletes =
        |rule: &&ExpiryRule| !rule.is_off && (rule.after_ms | rule.from_ms | rule.older_after_ms) != 0;
    let weakenings = [
        old.row.versioning() == Versioning::Enabled && new.row.versioning() != Versioning::Enabled,
        is_weaker(default_of(&new.row), default_of(&old.row)),
        new.settings.expiry.iter().filter(deletes).any(|rule| !old.settings.expiry.contains(rule)),
        old.settings.encrypts && !new.settings.encrypts,
        new.row.routine.is_some() && new.row.routine != old.row.routine,
    ];
    let does_weaken = weakenings.contains(&true);
    (does_weaken || !new.row.allows_public).then_some(does_weaken)
}

fn rules_of(settings: &BucketSettings) -> impl Iterator<Item = (&ExpiryRule, RuleOrigin)> {
    settings.expiry.iter().enumerate().map(|(place, rule)| (rule, origin_at(settings, place)))
}

/// The changes that have added or removed a rule.
fn story_of(rule: &ExpiryRule, events: &[Event<'_, Contents>]) -> String {
    let mut story = Vec::new();
    for (is_undone, change) in events {
        let [before, after] =
            change.map(|it| rules_of(&it.settings).find(|(other, _)| *other == rule).map(|it| it.1));
        if before != after {
            story.push(format!(
                "{before:?} to {after:?} by {}",
                if *is_undone { "authors" } else { "others" }
            ));
        }
    }
    story.join(", ")
}

/// Each setting has its own story, so a change by others keeps only the settings that it has changed.
fn without_authors(present: &Contents, events: &[Event<'_, Contents>]) -> Contents {
    macro_rules! of {
        ($($field:tt).+) => {
            value_without(present, events, |it| it.$($field).+.to_owned())
        };
    }
    let (quota, is_quota_of_tenant) =
        value_without(present, events, |it| (it.row.quota, it.row.is_quota_of_tenant));
    let default_retention =
        value_without(present, events, |it| it.row.lock.and_then(|lock| lock.default_retention));
    let has_lock = value_without(present, events, |it| it.row.lock.is_some()) || default_retention.is_some();
    let row = BucketRow {
        versioning: of!(row.versioning),
        allows_public: of!(row.allows_public),
        routine: of!(row.routine),
        lock: has_lock.then(|| wire::BucketLock { default_retention, ..Default::default() }),
        quota,
        is_quota_of_tenant,
        ..present.row.clone()
    };
    let settings = BucketSettings {
        tags: of!(settings.tags),
        cors: of!(settings.cors),
        encrypts: of!(settings.encrypts),
        public_access: of!(settings.public_access),
        is_owner_enforced: of!(settings.is_owner_enforced),
        policy: of!(settings.policy),
        website: of!(settings.website),
        echoes: of!(settings.echoes),
        expiry: Vec::new(),
        expiry_origins: Vec::new(),
    };
    Contents { level: 5, row, settings, versions: Default::default() }
}

impl Bucket<'_> {
    pub(super) fn compare_settings(&self) -> Checked {
        let restore = &self.undo.restore;
        let mut events = Vec::new();
        for entry in self.entries.iter().filter(|_| restore.prefix.is_empty() || self.before.is_none()) {
            let Change::Settings(change) = &entry.change else { continue };
            let mut is_undone = self.selection.has(entry.author, entry.time_ms);
            if entry.level >= 5 && self.selection.may_prepare(entry.author, entry.time_ms) {
                let Some(weakens) = weakens(change) else { return Ok(()) };
                is_undone = weakens;
            }
            if is_undone || !events.is_empty() {
                events.push((is_undone, change.each_ref()));
            }
        }
        let lasting = events
            .iter()
            .map(|(is_undone, [before, after])| Some((*is_undone, [before.as_ref()?, after.as_ref()?])));
        if let Some(events) = lasting.collect::<Option<Vec<_>>>() {
            let Some(before) = self.before else {
                ensure!(self.now.is_none(), "the bucket is back, but others have deleted it");
                return Ok(());
            };
            return self.compare_lasting(before, self.now.ok_or("the bucket is deleted")?, &events);
        }
        // The bucket was deleted or created. If others have then changed it, too, only its versions have a clear fate.
        match events.first() {
            Some((_, [Some(then), _])) if events.iter().all(|(is_undone, _)| *is_undone) => {
                let now = self.now.ok_or("the bucket is not back")?;
                self.compare_apart_from_rules(Contents { level: 5, ..then.clone() }, now)
            }
            _ => Ok(()),
        }
    }

    /// Checks a bucket that has existed since the first change that is undone.
    fn compare_lasting(&self, before: &Contents, now: &Contents, events: &[Event<'_, Contents>]) -> Checked {
        let wanted = without_authors(before, events);
        ensure!(wanted.row.lock.is_none() || now.row.lock.is_some(), "the bucket has lost its object lock");
        self.compare_apart_from_rules(wanted, now)?;
        if !self.undo.restore.prefix.is_empty() {
            return Ok(());
        }
        let selection = self.selection;
        let is_of_others = |origin: RuleOrigin| {
            !selection.has(origin.author, origin.set_ms)
                && !selection.may_prepare(origin.author, origin.set_ms)
        };
        for (rule, origin) in rules_of(&now.settings) {
            ensure!(!selection.has(origin.author, origin.set_ms), "the authors' rule stays: {rule:?}");
        }
        let known = events.iter().map(|(_, [earlier, _])| *earlier).chain([before]);
        for (rule, origin) in
            known.flat_map(|it| rules_of(&it.settings)).filter(|(_, origin)| is_of_others(*origin))
        {
            let has_rule = |it: &Contents| rules_of(&it.settings).any(|other| other == (rule, origin));
            let is_wanted = value_without(before, events, has_rule);
            // A rule that returns may find its id taken.
            let is_displaced =
                !has_rule(before) && now.settings.expiry.iter().any(|other| other.id == rule.id);
            ensure!(
                has_rule(now) || !is_wanted || is_displaced,
                "the rule of others is missing: {rule:?} of {origin:?}, after {}",
                story_of(rule, events)
            );
            ensure!(!has_rule(now) || is_wanted, "others have removed the rule {rule:?}");
        }
        Ok(())
    }

    fn compare_apart_from_rules(&self, mut wanted: Contents, now: &Contents) -> Checked {
        wanted.settings.expiry.clone_from(&now.settings.expiry);
        wanted.settings.expiry_origins.clone_from(&now.settings.expiry_origins);
        // Versions with ids of their own switch versioning on, when they return into a bucket that was made anew.
        let has_returned = |name| self.before.is_none_or(|before| !before.versions.contains_key(name));
        if wanted.row.versioning() == Versioning::Never && now.versions.keys().any(has_returned) {
            wanted.level = 0;
        }
        compare_settings(&self.undo.restore, &wanted, now)
    }
}
