//! The changes of the guests, each with its time and its author.
//!
//! The cluster derives this story from its versions and its history. The model writes it down as it happens, so that it can say what a
//! tenant would have without some of these changes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proto::wire::{self, BucketRow};

use super::restore::Contents;
use super::state::Version;
use super::{GUESTS, State};

/// The versions of one key, by number.
pub(super) type Versions = BTreeMap<u64, Version>;

/// A change in one bucket. A bucket is known by its name, so it may be deleted and made anew.
pub(super) struct Entry {
    pub(super) time_ms: u64,
    pub(super) author: u64,
    /// From level 5 on, the cluster notes whether a change weakens.
    pub(super) level: u32,
    pub(super) tenant: String,
    pub(super) bucket: String,
    pub(super) change: Change,
}

/// Most changes have the values before and after it.
pub(super) enum Change {
    /// Versions of this key have entered or left the bucket.
    Versions(Bytes, [Versions; 2]),
    /// This version was deleted, and is among those that have entered.
    Returned(Bytes, u64),
    /// This version has other tags, another ACL or another lock.
    Properties(Bytes, u64, Box<[Version; 2]>),
    /// The bucket has other settings, or is created or deleted. The values have no versions.
    Settings(Box<[Option<Contents>; 2]>),
}

/// The authors of one command.
#[derive(Default)]
pub(super) struct Authorship {
    pub(super) of_versions: u64,
    pub(super) of_settings: wire::Actor,
}

/// All changes, the oldest first.
pub(super) struct Journal {
    pub(super) entries: Vec<Entry>,
    /// Changes until this time may be missing, or have a wrong author.
    pub(super) since_ms: u64,
}

impl Journal {
    /// The changes of one command in these buckets. Their author is not known yet.
    pub(super) fn changes(before: &State, after: &State, buckets: &BTreeSet<u32>) -> Vec<Entry> {
        let names = BTreeSet::from_iter(buckets.iter().flat_map(|id| [before.names(*id), after.names(*id)]));
        let mut entries = Vec::new();
        for (tenant, bucket) in names.into_iter().filter(|(tenant, _)| GUESTS.contains(tenant)) {
            entries.extend(changes_in([before, after], tenant, bucket).into_iter().map(|change| Entry {
                time_ms: after.now_ms,
                author: 0,
                level: after.level,
                tenant: tenant.to_owned(),
                bucket: bucket.to_owned(),
                change,
            }));
        }
        entries
    }

    /// Adds the changes of one command. `author` is `None` if the model does not know it.
    pub(super) fn add(&mut self, state: &State, entries: Vec<Entry>, author: Option<Authorship>) {
        // Below level 3, the cluster keeps no history.
        if state.level < 3 || (author.is_none() && !entries.is_empty()) {
            self.since_ms = self.since_ms.max(state.now_ms);
        }
        let author = author.unwrap_or_default();
        for entry in entries {
            let author = match entry.change {
                Change::Settings(_) => author.of_settings.author_id(),
                _ => author.of_versions,
            };
            self.entries.push(Entry { author, ..entry });
        }
    }

    /// Whether the journal has all changes after this time, in the order of their times.
    pub(super) fn is_complete_after(&self, state: &State, time_ms: u64) -> bool {
        self.since_ms <= time_ms && state.protection.returned.is_none()
    }
}

fn changes_in(states: [&State; 2], tenant: &str, bucket: &str) -> Vec<Change> {
    let mut changes = Vec::new();
    let settings = states.map(|state| state.bucket(tenant, bucket).map(|row| settings_of(state, row)));
    if settings[0] != settings[1] {
        changes.push(Change::Settings(Box::new(settings)));
    }
    let [old, new] = states.map(|state| {
        let id = state.bucket(tenant, bucket).map_or(0, |row| row.id);
        BTreeMap::from_iter(state.versions_in(id).map(|(name, version)| ((&name.1, name.2), version)))
    });
    let mut keys = BTreeSet::new();
    for name @ (key, number) in BTreeSet::from_iter(old.keys().chain(new.keys()).copied()) {
        if old.contains_key(&name) != new.contains_key(&name) {
            keys.insert(key);
        }
        // One step of a restore may unlock and delete a version, or bring it back with other tags.
        let path = || (tenant.to_owned(), bucket.to_owned(), key.clone(), number);
        let before = old.get(&name).copied().or_else(|| states[0].deleted.get(&path()));
        let after = new.get(&name).copied().or_else(|| states[1].deleted.get(&path()));
        if before.is_some() && !old.contains_key(&name) {
            changes.push(Change::Returned(key.clone(), number));
        }
        if let Some((before, after)) = before.zip(after)
            && (&before.tags, before.is_public, before.lock) != (&after.tags, after.is_public, after.lock)
        {
            changes.push(Change::Properties(key.clone(), number, Box::new([before.clone(), after.clone()])));
        }
    }
    for key in keys {
        let of_key = [&old, &new].map(|all| {
            all.range((key, 0)..=(key, u64::MAX))
                .map(|(name, version)| (name.1, (*version).clone()))
                .collect()
        });
        changes.push(Change::Versions(key.clone(), of_key));
    }
    // A bucket goes after its last versions, also within one step of a restore.
    if matches!(changes.first(), Some(Change::Settings(change)) if change[1].is_none()) {
        changes.rotate_left(1);
    }
    changes
}

/// The settings that a restore is about.
fn settings_of(state: &State, row: &BucketRow) -> Contents {
    let BucketRow { versioning, quota, is_quota_of_tenant, allows_public, routine, .. } = *row;
    let lock = row.lock.map(|lock| wire::BucketLock { retained_until_ms: 0, ..lock });
    Contents {
        level: 0,
        row: message!(BucketRow {
            name: &row.name,
            versioning,
            quota,
            is_quota_of_tenant,
            allows_public,
            routine,
            lock
        }),
        settings: state.settings.get(&row.id).cloned().unwrap_or_default(),
        versions: BTreeMap::new(),
    }
}
