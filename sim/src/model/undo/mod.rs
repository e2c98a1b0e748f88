//! A restore by author undoes the changes of its authors since a time, and nothing else.
//!
//! The product walks backwards through the versions that it has kept. The model plays the [`Journal`] forwards, and leaves out the changes
//! that are undone. [`files`] compares the result with each key, and [`settings`] with each bucket.

mod files;
mod settings;

use std::collections::BTreeSet;

use bytes::Bytes;
use meta::state::MetaState;
use meta::state::features::restore::plan_restore;
use proto::Timestamp;
use proto::wire::{self, Doubt, Restore, TaskState};
use simhost::kv::ScratchKv;

use super::journal::{Change, Entry, Journal};
use super::restore::{Buckets, Contents, covers, covers_key};
use super::{Checked, State, made_ms};

/// A restore by author, and the tenant at its beginning.
pub(super) struct Undo {
    restore: Restore,
    began_ms: u64,
    before: Buckets,
    /// The number of the entries in the journal.
    entries: usize,
    /// The buckets and keys that the plan has listed as edited.
    edited: BTreeSet<(String, Bytes)>,
}

/// The changes that a restore undoes.
#[derive(Clone)]
pub(super) struct Selection {
    authors: Vec<u64>,
    since_ms: u64,
    /// From this time on, the changes that weaken are undone.
    prepared_ms: u64,
}

impl Selection {
    pub(super) fn of(restore: &Restore) -> Self {
        Self {
            authors: restore.authors.iter().map(wire::Actor::author_id).collect(),
            since_ms: restore.as_of_ms,
            prepared_ms: if restore.prepared_ms == 0 { restore.as_of_ms } else { restore.prepared_ms },
        }
    }

    pub(super) fn has(&self, author: u64, time_ms: u64) -> bool {
        self.authors.contains(&author) && time_ms > self.since_ms
    }

    fn may_prepare(&self, author: u64, time_ms: u64) -> bool {
        self.authors.contains(&author) && time_ms > self.prepared_ms && time_ms <= self.since_ms
    }
}

/// A change with its values before and after, and whether it is undone.
type Event<'a, T> = (bool, [&'a T; 2]);

/// The value of one field without the undone changes. A value that others have set stays, so only the changes since then are undone.
fn value_without<T, V: PartialEq>(present: &T, events: &[Event<'_, T>], field: impl Fn(&T) -> V) -> V {
    let mut value = field(present);
    for (is_undone, [before, after]) in events.iter().rev() {
        if field(before) != field(after) {
            if !is_undone {
                break;
            }
            value = field(before);
        }
    }
    value
}

impl Undo {
    /// Looks at the tenant directly after the command that has begun the task.
    pub(super) fn begin(
        (machine, rows): (&MetaState, &ScratchKv),
        state: &State,
        journal: &Journal,
        restore: &Restore,
    ) -> Checked<Self> {
        let mut edited = BTreeSet::new();
        let mut progress = None;
        loop {
            let plan = wire::PlanRestore { restore: Some(restore.clone()), progress };
            let page = plan_restore(machine, rows, plan, Timestamp::ZERO)?;
            let files = page.files.into_iter().filter(|file| file.doubt() == Doubt::Edited);
            edited.extend(files.map(|file| (file.bucket, file.key)));
            if page.is_done {
                break;
            }
            progress = page.progress;
        }
        Ok(Self {
            restore: restore.clone(),
            began_ms: state.now_ms,
            before: Contents::of_tenant(state, &restore.tenant),
            entries: journal.entries.len(),
            edited,
        })
    }

    /// Checks the tenant after the last step, if no other command has changed it meanwhile. Returns false if its past is not known.
    pub(super) fn compare(
        &self,
        state: &State,
        journal: &Journal,
        task: &wire::Task,
        purged_ms: u64,
    ) -> Checked<bool> {
        let (restore, selection) = (&self.restore, Selection::of(&self.restore));
        if purged_ms > selection.prepared_ms || !journal.is_complete_after(state, selection.prepared_ms) {
            return Ok(false);
        }
        ensure!(task.state() == TaskState::Done, "the restore has failed: {task:?}");
        let is_recent =
            |entry: &&Entry| entry.tenant == restore.tenant && entry.time_ms > selection.prepared_ms;
        let entries = Vec::from_iter(journal.entries[..self.entries].iter().filter(is_recent));
        let now = Contents::of_tenant(state, &restore.tenant);
        let names = self.before.keys().chain(now.keys()).chain(entries.iter().map(|entry| &entry.bucket));
        for name in
            BTreeSet::from_iter(names).into_iter().filter(|name| covers(restore, (&restore.tenant, name)))
        {
            let bucket = Bucket {
                undo: self,
                selection: &selection,
                state,
                name,
                entries: entries.iter().copied().filter(|entry| entry.bucket == *name).collect(),
                before: self.before.get(name),
                now: now.get(name),
            };
            bucket
                .compare()
                .map_err(|error| format!("bucket {name} after the restore of {restore}: {error}"))?;
        }
        Ok(true)
    }
}

/// One bucket before and after the restore, with its changes since the earliest time that the restore names.
struct Bucket<'a> {
    undo: &'a Undo,
    selection: &'a Selection,
    state: &'a State,
    name: &'a str,
    entries: Vec<&'a Entry>,
    before: Option<&'a Contents>,
    now: Option<&'a Contents>,
}

impl Bucket<'_> {
    fn compare(&self) -> Checked {
        let restore = &self.undo.restore;
        self.compare_settings()?;
        let stored =
            self.before.iter().chain(&self.now).flat_map(|it| it.versions.keys()).map(|name| &name.0);
        let changed = self.entries.iter().filter_map(|entry| match &entry.change {
            Change::Versions(key, _) => Some(key),
            _ => None,
        });
        for key in
            BTreeSet::from_iter(stored.chain(changed)).into_iter().filter(|key| covers_key(restore, key))
        {
            self.compare_key(key).map_err(|error| format!("key {key:?}: {error}"))?;
        }
        if let Some(now) = self.now.filter(|_| restore.removes_newer && restore.prefix.is_empty()) {
            for (id, upload) in self.state.open_uploads(now.row.id) {
                ensure!(!self.selection.has(upload.author, made_ms(id)), "the upload {upload:?} stays");
            }
        }
        Ok(())
    }
}

/// Whatever other commands do meanwhile, no step removes a version that others have added, unless it is the version `null`.
pub(super) fn check_step(state: &State, journal: &Journal, restore: &Restore, step: &[Entry]) -> Checked {
    let selection = Selection::of(restore);
    if !journal.is_complete_after(state, selection.since_ms) {
        return Ok(());
    }
    for removal in step {
        let Change::Versions(key, [before, after]) = &removal.change else { continue };
        for (number, version) in
            before.iter().filter(|(number, it)| it.is_named && !after.contains_key(number))
        {
            let has_added = |entry: &Entry| {
                matches!(&entry.change, Change::Versions(other, [old, new])
                    if other == key && !old.contains_key(number) && new.contains_key(number))
            };
            let is_theirs = |entry: &Entry| selection.has(entry.author, entry.time_ms) && has_added(entry);
            ensure!(
                journal.entries.iter().any(is_theirs),
                "the restore of {restore} has removed {key:?} {version:?}"
            );
        }
    }
    Ok(())
}
