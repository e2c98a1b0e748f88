//! The versions that a key has after a restore by author.

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::wire;

use super::{Bucket, Event, Selection, value_without};
use crate::model::journal::{Change, Versions};
use crate::model::restore::{Contents, keeps_lock};
use crate::model::state::{Version, same_entries};
use crate::model::{Checked, same};

/// The story of a key without the changes that are undone.
#[derive(Debug, Default)]
struct Replay {
    /// The versions that the key would have.
    versions: Versions,
    /// Those of them that others have deleted while the authors' versions lay on top. They would not have done so otherwise.
    buried: BTreeSet<u64>,
    /// Further versions that others have deleted below a version of the authors.
    may_return: BTreeSet<u64>,
    /// The objects that the authors had replaced or deleted when others changed the file.
    originals: Vec<(u64, Version)>,
    /// The same for a change that removes the authors' version and adds a new one at the same instant, as another restore does.
    /// Nothing tells which came first, so the new version may count as an edit or not. Originals that were current again at an edit are here, too.
    possible_originals: Vec<(u64, Version)>,
    /// The versions that the authors have removed below a version of others. They were not the file then.
    removed_below: BTreeSet<u64>,
    /// Others have removed their marker below a version of the authors. The version below that marker has never been current again.
    has_lost_marker: bool,
    /// Others have added or deleted versions after the first change of the authors.
    has_later_work: bool,
    /// Others have brought a version back. Their restore may have removed a buried version on purpose.
    has_other_restore: bool,
    /// The highest number that a version of the key has had.
    highest: u64,
    /// Others have deleted the bucket, or the authors' version together with the one below it, or have restored an older version `null`.
    /// The manual then promises only that their versions stay.
    is_uncertain: bool,
}

fn newest(versions: &Versions) -> Option<u64> {
    versions.keys().next_back().copied()
}

fn current(versions: &Versions) -> Option<(u64, &Version)> {
    versions.last_key_value().filter(|(_, it)| !it.is_marker).map(|(number, it)| (*number, it))
}

/// The numbers of the versions, such as `[3 null, 5 marker]`.
fn outline(versions: &Versions) -> String {
    let describe = |(number, it): (&u64, &Version)| {
        let (id, kind) = (if it.is_named { "" } else { " null" }, if it.is_marker { " marker" } else { "" });
        format!("{number}{id}{kind}")
    };
    format!("[{}]", Vec::from_iter(versions.iter().map(describe)).join(", "))
}

fn has_same_bytes(one: &Version, other: &Version) -> bool {
    (&one.content_type, one.size) == (&other.content_type, other.size)
}

/// Whether a change at this time has published a version, or has made it easier to delete.
fn weakens([before, after]: &[Version; 2], time_ms: u64) -> bool {
    let [old, new] = [before, after].map(|it| it.lock.retention.unwrap_or_default());
    let is_shorter = time_ms < old.until_ms && (new.mode < old.mode || new.until_ms < old.until_ms);
    is_shorter || (before.is_held() && !after.is_held()) || (after.is_public && !before.is_public)
}

impl Replay {
    /// In a bucket with a routine, others may have deleted a buried version for its age. It then stays deleted, like an edit.
    fn accept_pruning(&mut self, now: &Versions) {
        for number in self.buried.iter().filter(|number| !now.contains_key(number)) {
            self.originals.extend(self.versions.remove_entry(number));
        }
    }

    /// Follows a change by the authors, which has no effect on the versions that the key would have.
    fn skip(&mut self, [before, after]: &[Versions; 2]) {
        let top_of_others =
            before.keys().rfind(|number| self.versions.contains_key(number) && after.contains_key(number));
        let removed = before.keys().filter(|number| !after.contains_key(number));
        self.removed_below.extend(removed.filter(|number| Some(*number) < top_of_others));
    }

    /// Plays a change by others.
    fn play(&mut self, [before, after]: &[Versions; 2], selection: &Selection) {
        self.has_later_work = true;
        let mut added = Vec::from_iter(after.iter().filter(|(number, _)| !before.contains_key(number)));
        // A version of the authors stays theirs when another restore brings it back.
        for (_, version) in added.extract_if(.., |(_, it)| selection.has(it.author, it.modified_ms)) {
            // Without the authors, others would have brought back the version `null` that this one had replaced.
            self.is_uncertain |= !version.is_named;
        }
        let removed = Vec::from_iter(before.iter().filter(|(number, _)| !after.contains_key(number)));
        let own_newest = newest(&self.versions);
        let is_damaged = own_newest != newest(before);
        let is_null_on_top = before.values().next_back().is_some_and(|version| !version.is_named);
        // To bring the original back is no edit.
        let is_edit = |number: u64| Some(number) > newest(before) && Some(number) != own_newest;
        let has_new_top = added.iter().any(|(number, _)| is_edit(**number));
        // A batch may first delete the authors' versions by their ids. Its marker then lies on top of none of them.
        let staying = before.keys().rfind(|number| after.contains_key(number));
        let has_left = !is_null_on_top
            && staying != before.keys().next_back()
            && staying.is_none_or(|number| self.versions.contains_key(number));
        let is_on_top = has_new_top && !has_left;
        // Below a lost marker, the authors have found a deleted file, and so have replaced nothing.
        let was_the_file =
            !self.has_lost_marker && own_newest.is_none_or(|number| !self.removed_below.contains(&number));
        if has_new_top {
            self.has_lost_marker = false;
            // The authors may have removed everything above an original. A version on top of it has none of their damage.
            let uncovered = self.originals.extract_if(.., |(number, _)| Some(*number) == newest(before));
            self.possible_originals.extend(uncovered);
        }
        if is_damaged && was_the_file && (is_on_top || (is_null_on_top && newest(after) != newest(before))) {
            self.originals.extend(current(&self.versions).map(|(number, it)| (number, it.clone())));
        } else if is_damaged && (has_new_top || !was_the_file) {
            self.possible_originals.extend(current(&self.versions).map(|(number, it)| (number, it.clone())));
        }

        // A key has one version `null`. A client that replaces or deletes it means whichever version that is.
        let mut ends_null = added.iter().chain(&removed).any(|(_, version)| !version.is_named);
        if added.iter().all(|(_, version)| version.is_named) {
            // No new version `null` has displaced an original, so others have deleted it by its id.
            let is_removed = |number: u64| removed.iter().any(|(other, _)| **other == number);
            let deleted = self.originals.extract_if(.., |(number, it)| !it.is_named && is_removed(*number));
            self.possible_originals.extend(deleted);
        }
        let is_covered =
            |number: u64| before.range(number + 1..).any(|(newer, _)| !self.versions.contains_key(newer));
        self.may_return
            .extend(removed.iter().map(|(number, _)| **number).filter(|number| is_covered(*number)));
        for (number, version) in removed {
            let was_buried = Some(*number) == own_newest && is_damaged && added.is_empty();
            self.has_lost_marker |= was_buried && version.is_marker;
            if was_buried && !self.has_lost_marker {
                self.buried.insert(*number);
                self.is_uncertain |= newest(after) != newest(before);
                ends_null &= version.is_named;
            } else {
                self.versions.remove(number);
            }
        }
        if ends_null {
            self.versions.retain(|_, version| version.is_named);
        }
        for (number, version) in added {
            let is_returned = *number < self.highest;
            self.has_other_restore |= is_returned;
            self.is_uncertain |= is_returned && !version.is_named;
            self.versions.insert(*number, version.clone());
        }
        // Others may take their edit back.
        let top = newest(&self.versions);
        self.possible_originals.extend(self.originals.extract_if(.., |(number, _)| Some(*number) == top));
    }
}

impl Bucket<'_> {
    /// `None` if the authors have neither added nor removed a version.
    fn replay(&self, key: &Bytes) -> Option<Replay> {
        let mut replay = None;
        for entry in &self.entries {
            let is_undone = self.selection.has(entry.author, entry.time_ms);
            match (&entry.change, &mut replay) {
                (Change::Versions(other, [before, _]), None) if other == key && is_undone => {
                    replay = Some(Replay { versions: before.clone(), ..Replay::default() });
                }
                (Change::Versions(other, change), Some(replay)) if other == key && !is_undone => {
                    replay.play(change, self.selection)
                }
                (Change::Settings(change), Some(replay)) => {
                    replay.is_uncertain |= change[1].is_none() && !is_undone
                }
                _ => {}
            }
            if let (Change::Versions(other, change), Some(replay)) = (&entry.change, &mut replay)
                && other == key
            {
                if is_undone {
                    replay.skip(change);
                }
                replay.highest = change.iter().filter_map(newest).fold(replay.highest, u64::max);
            }
        }
        replay
    }

    /// The version with the tags, the ACL and the lock that it would have, and the version as it was last seen.
    fn without_authors(&self, key: &Bytes, number: u64, known: &Version) -> [Version; 2] {
        let mut events: Vec<Event<'_, Version>> = Vec::new();
        for entry in &self.entries {
            if let Change::Properties(other, changed, change) = &entry.change
                && (other, *changed) == (key, number)
            {
                let is_preparation =
                    self.selection.may_prepare(entry.author, entry.time_ms) && weakens(change, entry.time_ms);
                let is_undone = self.selection.has(entry.author, entry.time_ms) || is_preparation;
                events.push((is_undone, change.each_ref()));
            }
        }
        let last = events.last().map_or(known, |(_, [_, after])| after);
        let lock = wire::Lock {
            retention: value_without(last, &events, |it| it.lock.retention),
            hold: value_without(last, &events, |it| it.lock.hold),
        };
        let tags = value_without(last, &events, |it| it.tags.clone());
        let is_public = value_without(last, &events, |it| it.is_public);
        [Version { tags, is_public, lock, ..last.clone() }, last.clone()]
    }

    pub(super) fn compare_key(&self, key: &Bytes) -> Checked {
        let of_key = |bucket: Option<&Contents>| -> Versions {
            let all = bucket
                .into_iter()
                .flat_map(|it| it.versions.range((key.clone(), 0)..=(key.clone(), u64::MAX)));
            all.map(|(name, version)| (name.1, version.clone())).collect()
        };
        let (before, now) = (of_key(self.before), of_key(self.now));
        let is_listed = self.undo.edited.contains(&(self.name.to_owned(), key.clone()));
        let Some(mut replay) = self.replay(key) else {
            ensure!(
                !is_listed || self.now.is_none(),
                "the plan lists a file that the authors have not replaced"
            );
            let numbers = |versions: &Versions| versions.keys().map(|number| (*number, ())).collect();
            same_entries("the authors have not added or removed version", &numbers(&now), &numbers(&before))?;
            return before
                .iter()
                .try_for_each(|(number, old)| self.compare_version(key, *number, old, &now[number]));
        };
        if [self.before, self.now].into_iter().flatten().any(|bucket| bucket.row.routine.is_some()) {
            replay.accept_pruning(&now);
        }
        self.compare_replay(key, &replay, [&before, &now], is_listed).map_err(|error| {
            let (story, now, wanted) = (self.story_of(key), outline(&now), outline(&replay.versions));
            format!("{error}; it has {now}, and would have {wanted}, after {story}").into()
        })
    }

    /// The changes of a key's versions, for the report of a failure.
    fn story_of(&self, key: &Bytes) -> String {
        let mut story = Vec::new();
        for entry in &self.entries {
            let who = if self.selection.has(entry.author, entry.time_ms) { "authors" } else { "others" };
            if let Change::Versions(other, [before, after]) = &entry.change
                && other == key
            {
                let time_ms = entry.time_ms - self.selection.prepared_ms;
                story.push(format!("{} to {} by {who} at {time_ms} ms", outline(before), outline(after)));
            }
        }
        story.join(", ")
    }

    fn compare_replay(
        &self,
        key: &Bytes,
        replay: &Replay,
        [before, now]: [&Versions; 2],
        is_listed: bool,
    ) -> Checked {
        let restore = &self.undo.restore;
        let is_new = |number: &u64, it: &Version| {
            !before.contains_key(number)
                && !replay.versions.contains_key(number)
                && it.modified_ms >= self.undo.began_ms
        };
        let has_new = now.iter().any(|(number, it)| is_new(number, it));
        for (number, old) in &replay.versions {
            match now.get(number) {
                Some(new) => self.compare_version(key, *number, old, new)?,
                // A copy or the version of a locked file may have the place of the version `null`.
                None if !old.is_named && (has_new || !before.contains_key(number)) => {}
                None if before.contains_key(number) => {
                    return Err(format!("version {number} is removed").into());
                }
                None => ensure!(
                    replay.is_uncertain || replay.buried.contains(number),
                    "version {number} is not back"
                ),
            }
        }
        let has_returned = |number| now.contains_key(number) && !replay.versions.contains_key(number);
        let may_be_meant = replay.has_other_restore && !replay.buried.is_empty();
        if replay.is_uncertain || may_be_meant || replay.may_return.iter().any(has_returned) {
            return Ok(());
        }
        let wanted = current(&replay.versions);
        for (number, new) in
            now.iter().filter(|(number, it)| !replay.versions.contains_key(number) && !is_new(number, it))
        {
            ensure!(before.contains_key(number), "version {number} is back, but others have deleted it");
            let is_new_key = wanted.is_none() && Some(*number) > newest(&replay.versions);
            let may_stay = (is_new_key && !restore.removes_newer) || self.keeps_lock(new);
            ensure!(may_stay, "version {number} of the authors stays");
        }
        ensure!(replay.has_later_work || !is_listed, "the plan lists a file that nobody else has edited");
        self.compare_file(key, replay, [before, now], is_listed)
    }

    /// Checks the current object. If others have changed the file on top of the authors' change, the operator has the choice.
    fn compare_file(
        &self,
        key: &Bytes,
        replay: &Replay,
        [before, now]: [&Versions; 2],
        is_listed: bool,
    ) -> Checked {
        let restore = &self.undo.restore;
        let (wanted, found) = (current(&replay.versions), current(now));
        let is_found = |(number, version): (u64, &Version)| {
            let [expected, _] = self.without_authors(key, number, version);
            found.is_some_and(|(_, found)| found.content() == expected.content())
        };
        // The others may have put the original back, or have deleted it by its id.
        let is_lost = |(number, original): &&(u64, Version)| {
            let is_kept = replay.versions.contains_key(number) || !original.is_named;
            is_kept
                && !replay.buried.contains(number)
                && wanted.is_none_or(|(_, wanted)| !has_same_bytes(wanted, original))
        };
        let is_edited = !replay.originals.is_empty() && replay.originals.iter().all(|it| is_lost(&it));
        let mut originals = replay.originals.iter().chain(&replay.possible_originals);
        if restore.undoes_edits && originals.any(|(number, it)| is_found((*number, it))) {
            return Ok(());
        }
        ensure!(
            !is_edited || is_listed,
            "others have edited the file, but it is neither listed nor restored"
        );
        match wanted {
            Some(wanted) => ensure!(is_found(wanted), "its object is not version {}", wanted.0),
            None => {
                let may_stay = |number| !restore.removes_newer && before.contains_key(&number);
                ensure!(found.is_none_or(|(number, _)| may_stay(number)), "it has an object");
            }
        }
        Ok(())
    }

    fn keeps_lock(&self, version: &Version) -> bool {
        keeps_lock(self.state, (&self.undo.restore, self.undo.began_ms), version)
    }

    /// A version that stays or returns has its id, its time, its author and its content. Only a lock may be stronger than it would be.
    fn compare_version(&self, key: &Bytes, number: u64, old: &Version, new: &Version) -> Checked {
        let [expected, last] = self.without_authors(key, number, old);
        let facts = |it: &Version| (it.content(), it.modified_ms, it.author, it.is_named, it.is_marker);
        same(&format!("version {number}"), facts(new), facts(&expected))?;
        let is_kept = self.keeps_lock(new)
            && [expected.lock.retention, last.lock.retention].contains(&new.lock.retention)
            && [expected.lock.hold, last.lock.hold].contains(&new.lock.hold)
            && (new.is_held() || !expected.is_held());
        ensure!(
            new.lock == expected.lock || is_kept,
            "version {number} has {:?}, and not {:?}",
            new.lock,
            expected.lock
        );
        Ok(())
    }
}
