//! Walks through a point and a bucket side by side, and collects the versions in which they differ.

use std::cmp::Ordering;

use bytes::Bytes;
use env::Env;
use proto::limits::COPY_ROWS_MAX;
use proto::recovery::Sifted;
use proto::wire::{CopyRow, ListRows, RowName, Sieve, Surplus};

use super::{Exact, ExactCounts, Precedence};
use crate::batch::Batch;
use crate::compare::{before, place};
use crate::{Error, Rows};

/// A batch ends after this many rows, even if it is empty, so that the progress shows.
const EXAMINED_MAX: usize = 10_000;

/// The work of at most one command.
#[derive(Default)]
pub(super) struct Differences {
    /// The point's versions that the bucket lacks, or has in another state.
    pub(super) batch: Batch,
    pub(super) surplus: Vec<Surplus>,
    /// It has the counts that need no word of the metadata service.
    pub(super) counts: ExactCounts,
}

/// The key that the walk is at.
#[derive(Default)]
struct Key {
    name: Bytes,
    /// The time at which the point's newest version became current; `None` if the point lacks the key.
    decided_ms: Option<u64>,
    /// The point's newest version is behind the walk.
    has_top: bool,
    has_null: bool,
    /// The bucket's version `null`, which the point lacks. If the point has another one, one command exchanges the two. So a failed
    /// copy never leaves the key without an object.
    other_null: Option<RowName>,
}

pub(super) struct Walk<'a, E: Env> {
    exact: &'a Exact<E>,
    wanted: Rows<E>,
    /// The next row of the point that the bucket should get.
    next_wanted: Option<CopyRow>,
    sieve: Sieve,
    present: Rows<E>,
    key: Key,
    is_done: bool,
}

impl<'a, E: Env> Walk<'a, E> {
    pub(super) fn new(exact: &'a Exact<E>) -> Self {
        let after = Some(before(&exact.prefix));
        let list = ListRows {
            collection: Some(exact.from.clone()),
            point: exact.point.number,
            after: after.clone(),
            with_history: exact.without.is_some(),
            lost_locks: false,
        };
        Self {
            exact,
            wanted: Rows::of(&exact.vault, list),
            next_wanted: None,
            sieve: Sieve::default(),
            present: Rows::new(&exact.target, &exact.into, 0, after),
            key: Key::default(),
            is_done: false,
        }
    }

    /// The next differences, and `None` after the last ones.
    pub(super) async fn next(&mut self) -> Result<Option<Differences>, Error> {
        if self.is_done {
            return Ok(None);
        }
        let mut found = Differences::default();
        for _ in 0..EXAMINED_MAX {
            self.find_wanted().await?;
            let present = self.peek_present().await?;
            // A step adds a row, and may end a key with another one.
            let rows = found.batch.added.len() + found.surplus.len();
            if rows + 2 > COPY_ROWS_MAX || !found.batch.has_room(self.next_wanted.as_ref()) {
                break;
            }
            let wanted = self.next_wanted.as_ref().map(place);
            let order = match (&wanted, &present) {
                (Some(wanted), Some(present)) => wanted.cmp(present),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (None, None) => {
                    self.end_key(&mut found);
                    self.is_done = true;
                    break;
                }
            };
            let name = if order.is_le() { wanted } else { present };
            self.enter_key(name.unwrap_or_default().key, &mut found);
            let present = if order.is_ge() { self.present.take() } else { None };
            match self.next_wanted.take_if(|_| order.is_le()) {
                Some(wanted) => self.compare(wanted, present.as_ref(), &mut found),
                None => self.note_surplus(&present.unwrap_or_default(), &mut found),
            }
        }
        Ok(Some(found))
    }

    fn covers(&self, row: &CopyRow) -> bool {
        proto::selects(self.exact.prefix.as_bytes(), self.exact.is_key, &row.object().key)
    }

    /// Fills `next_wanted`, unless the selection has no further version.
    async fn find_wanted(&mut self) -> Result<(), Error> {
        while self.next_wanted.is_none() {
            let Some(mut row) = self.wanted.peek().await.map_err(Error::Remote)?.cloned() else { break };
            if !row.is_record() && !self.covers(&row) {
                break;
            }
            self.wanted.take();
            let fate = match &self.exact.without {
                _ if row.is_record() => Sifted::Absent,
                Some(without) => self.sieve.sift(&row, self.exact.point.number, without),
                None => Sifted::Kept,
            };
            match fate {
                Sifted::Absent => continue,
                Sifted::Kept => {}
                Sifted::Revived => row.decided_ms = self.exact.point_ms(),
            }
            row.stay = None;
            if self.exact.drops_locks
                && let Some(object) = &mut row.object
                && let Some(facts) = &mut object.s3
            {
                facts.lock = None;
            }
            self.next_wanted = Some(row);
        }
        Ok(())
    }

    async fn peek_present(&mut self) -> Result<Option<RowName>, Error> {
        while let Some(row) = self.present.peek().await.map_err(Error::Local)?.cloned() {
            if !row.is_record() {
                return Ok(if self.covers(&row) { Some(place(&row)) } else { None });
            }
            self.present.take();
        }
        Ok(None)
    }

    fn enter_key(&mut self, name: Bytes, found: &mut Differences) {
        if self.key.name == name {
            return;
        }
        self.end_key(found);
        let top = self.next_wanted.as_ref().filter(|row| row.object().key == name);
        self.key = Key { name, decided_ms: top.map(CopyRow::current_since_ms), ..Key::default() };
        if top.is_none() && self.exact.precedence == Precedence::Point {
            found.counts.newer_keys += 1;
        }
    }

    fn end_key(&mut self, found: &mut Differences) {
        let Key { decided_ms, has_null, other_null, .. } = std::mem::take(&mut self.key);
        if other_null.is_some() && !has_null {
            found.surplus.push(Surplus { name: other_null, key_decided_ms: decided_ms.unwrap_or(0) });
        }
    }

    fn compare(&mut self, mut wanted: CopyRow, present: Option<&CopyRow>, found: &mut Differences) {
        found.counts.wanted += 1;
        let is_top = !std::mem::replace(&mut self.key.has_top, true);
        self.key.has_null |= !wanted.object().named;
        let is_equal = |it: &CopyRow| {
            it.object == wanted.object && it.author == wanted.author && it.decided_ms >= wanted.decided_ms
        };
        if present.is_some_and(is_equal) {
            return;
        }
        if is_top && self.exact.precedence != Precedence::Later {
            // The shards of the copy carry this time.
            wanted.decided_ms = self.exact.target.now().as_millis();
        }
        found.batch.add(wanted);
    }

    fn note_surplus(&mut self, row: &CopyRow, found: &mut Differences) {
        if self.key.decided_ms.is_none() && self.exact.precedence == Precedence::Point {
            return;
        }
        if row.object().named {
            found
                .surplus
                .push(Surplus { name: Some(place(row)), key_decided_ms: self.key.decided_ms.unwrap_or(0) });
        } else {
            self.key.other_null = Some(place(row));
        }
    }
}
