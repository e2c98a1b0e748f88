//! Selects the changes that a restore by author undoes.

use std::ops::Range;

use proto::wire;

use super::rewind::Rewind;
use crate::db::error::Result;
use crate::db::tx::Tx;
use crate::guards::GuardLayer;
use crate::versions::history::{Properties, alterations};
use crate::versions::past::{Past, arrival_ms, departure_ms};
use crate::versions::walk::{Found, Walk};
use crate::versions::weakening;

/// The changes of one version that are undone one by one. A version with more of them gets the values of the restore's time.
const ALTERATIONS_MAX: usize = 64;

/// The authors of a restore, and its times.
#[derive(Clone, Debug)]
pub(super) struct Authors {
    ids: Vec<u64>,
    since_ms: u64,
    /// Not later than `since_ms`.
    prepared_ms: u64,
}

/// The share of the authors in the fate of one version.
#[derive(Default)]
pub(super) struct Share {
    /// They have added the version, or have brought it back after others had deleted it.
    pub(super) has_added: bool,
    /// They have deleted it, or have replaced it in a bucket that keeps no versions.
    pub(super) has_removed: bool,
    /// They have deleted it, and others have brought it back. It was away between these times.
    pub(super) absence_ms: Range<u64>,
    /// Its tags, ACL and lock without their changes, if these differ from the present ones.
    pub(super) properties: Option<Properties>,
    /// The author and the time of one of these changes.
    pub(super) change: Option<(u64, u64)>,
}

impl Authors {
    pub(super) fn of(restore: &wire::Restore) -> Self {
        let since_ms = restore.as_of_ms;
        Self {
            ids: restore.authors.iter().map(wire::Actor::author_id).collect(),
            since_ms,
            prepared_ms: if restore.prepared_ms == 0 { since_ms } else { restore.prepared_ms },
        }
    }

    pub(super) fn include(&self, author: u64) -> bool {
        self.ids.contains(&author)
    }

    /// No change until this time is undone.
    pub(super) fn earliest_ms(&self) -> u64 {
        self.prepared_ms
    }

    /// Whether a change of this author and time is undone. `weakens` tells whether it may be a preparation.
    pub(super) fn undo(&self, author: u64, time_ms: u64, weakens: bool) -> bool {
        self.include(author) && time_ms > if weakens { self.prepared_ms } else { self.since_ms }
    }

    /// `has_history` may be false if the version is known to have none.
    pub(super) fn share_in(
        &self,
        state: &GuardLayer,
        tx: &Tx<'_>,
        walk: Walk<'_>,
        found: &Found,
        has_history: bool,
    ) -> Result<Share> {
        let row = &found.row;
        let is_undone = |author, dated_ms| self.undo(author, state.corrected_ms(dated_ms, tx.now), false);
        let mut share = Share::default();
        if found.is_deleted() && is_undone(row.deleted_by, departure_ms(row)) {
            share.has_removed = true;
            share.change = Some((row.deleted_by, departure_ms(row)));
        }
        if is_undone(row.author, arrival_ms(row)) {
            share.has_added = true;
            share.change = Some((row.author, arrival_ms(row)));
        }
        if !has_history || share.has_added {
            return Ok(share);
        }

        let subject = walk.subject(found);
        let changes = alterations(&tx.view(), &subject, row, self.prepared_ms, ALTERATIONS_MAX)?;
        let returns = changes.iter().filter_map(|change| Some((change, change.deletion?)));
        let last_return = returns.clone().next();
        // The authors may have removed the version again after they had brought it back, and have brought it back once more.
        let mut own_returns = returns.take_while(|(change, _)| is_undone(change.author, change.time_ms));
        let was_deleted_by_others =
            own_returns.any(|(_, (deleted_ms, deleted_by))| !is_undone(deleted_by, deleted_ms));
        if let Some((change, _)) = last_return
            && was_deleted_by_others
        {
            share.has_added = true;
            share.change = Some((change.author, change.time_ms));
            return Ok(share);
        }

        // A value returns to its predecessor if the authors have set it. A value that others have set on top of it stays.
        let present = Properties::of(row);
        let mut wanted = present.clone();
        let mut rewind = Rewind::default();
        for change in &changes {
            let weakens = weakening::of_version(&change.before, &change.after, change.time_ms);
            rewind.is_undone = self.undo(change.author, state.corrected_ms(change.time_ms, tx.now), weakens);
            rewind_properties(&mut rewind, &mut wanted, &change.before, &change.after);
            if rewind.is_undone {
                share.change = share.change.or(Some((change.author, change.time_ms)));
            }
        }
        // An intruder must not bury his first change under many further ones.
        if changes.len() == ALTERATIONS_MAX
            && rewind.is_undone
            && let Past::Changed(then) = state.version_at(tx, row, Some(&subject), self.prepared_ms)?
        {
            wanted = Properties { tags: then.tags, lock: then.lock, is_public: then.is_public };
        }
        if wanted != present {
            share.properties = Some(wanted);
        } else if !share.has_removed {
            share.change = None;
        }
        // Others may have gone on from an older version meanwhile, and that edit is still on top.
        if let Some((change, (deleted_ms, deleted_by))) = last_return
            && is_undone(deleted_by, deleted_ms)
        {
            share.absence_ms = deleted_ms..change.time_ms;
            share.change = share.change.or(Some((deleted_by, deleted_ms)));
        }
        Ok(share)
    }
}

/// The retention and the hold are separate values: a program may extend the one after an intruder has lifted the other.
fn rewind_properties(rewind: &mut Rewind, wanted: &mut Properties, before: &Properties, after: &Properties) {
    rewind.value("tags", &mut wanted.tags, &before.tags, &after.tags);
    rewind.value("ACL", &mut wanted.is_public, &before.is_public, &after.is_public);
    let [mut lock, old, new] = [wanted.lock, before.lock, after.lock].map(Option::unwrap_or_default);
    rewind.value("retention", &mut lock.retention, &old.retention, &new.retention);
    rewind.value("hold", &mut lock.hold, &old.hold, &new.hold);
    if rewind.is_undone && old != new {
        wanted.lock = if lock == old { before.lock } else { Some(lock) };
    }
}
