//! The content of a file: the image that processes see, the durable image, and the writes between them.
//!
//! Both images are maps of 4 KiB pages that share their bytes. Missing pages are zeros. Writes go to the volatile image
//! and into a log. A flush applies the log entries from before its begin to the durable image. So the cost of a flush
//! depends on the amount of new data, not on the size of the file.
//!
//! After a power loss, [`Survival`] determines which log entries survive, and both images are equal.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use env::AlignedBuf;
use env::buf::ALIGN_BYTES;

use crate::rng::Stream;

/// Bytes of a page, as `u64` for file offsets.
pub(super) const PAGE_BYTES: u64 = ALIGN_BYTES as u64;
/// The unit that a device writes atomically.
pub(super) const SECTOR_BYTES: u64 = 512;
const SECTORS_PER_PAGE: u32 = 8;
const _: () = assert!(PAGE_BYTES == SECTOR_BYTES * SECTORS_PER_PAGE as u64);
/// The mask for all sectors of a page.
const WHOLE: u8 = 0xff;
/// Shorter logs are not compacted.
const LOG_LEN_MIN: usize = 1024;

static ZEROS: [u8; ALIGN_BYTES] = [0; ALIGN_BYTES];

/// Rounds `bytes` up to whole pages.
pub(super) fn in_pages(bytes: u64) -> u64 {
    bytes.checked_next_multiple_of(PAGE_BYTES).unwrap_or(u64::MAX)
}

fn index(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

/// The unflushed content that survives a power loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Survival {
    Nothing,
    Everything,
    /// Each sector survives or not, independently.
    Sectors,
    /// Each transfer survives completely or not at all.
    Transfers,
    /// Of each transfer, some sectors from its start survive.
    Torn,
}

impl Survival {
    pub(super) fn draw(stream: &Stream) -> Self {
        let all = [Self::Nothing, Self::Everything, Self::Sectors, Self::Transfers, Self::Torn];
        stream.pick(&all).copied().unwrap_or(Self::Nothing)
    }
}

/// The numbers of sectors, or of name changes, that survived and that were lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Settled {
    pub(super) kept: u64,
    pub(super) lost: u64,
}

impl Settled {
    pub(super) fn plus(self, other: Self) -> Self {
        Self { kept: self.kept + other.kept, lost: self.lost + other.lost }
    }
}

#[derive(Clone, Debug, Default)]
struct Image {
    len: u64,
    pages: BTreeMap<u64, Bytes>,
}

impl Image {
    fn apply(&mut self, change: &Change) {
        match change {
            Change::Len(len) => self.len = self.len.max(*len),
            Change::Page(page, data) => {
                self.pages.insert(*page, data.clone());
            }
        }
    }

    /// Writes only the sectors in `mask`.
    fn merge(&mut self, page: u64, data: &Bytes, mask: u8) {
        if mask == 0 {
            return;
        }
        if mask == WHOLE {
            self.pages.insert(page, data.clone());
            return;
        }
        let mut merged = self.pages.get(&page).map_or_else(|| ZEROS.to_vec(), |old| old.to_vec());
        let sectors = merged.chunks_mut(index(SECTOR_BYTES)).zip(data.chunks(index(SECTOR_BYTES)));
        for (sector, (to, from)) in sectors.enumerate() {
            if mask & (1 << sector) != 0 {
                to.copy_from_slice(from);
            }
        }
        self.pages.insert(page, merged.into());
    }

    /// Removes everything beyond the end of the file.
    fn cut(&mut self) {
        let (last, within) = (self.len / PAGE_BYTES, self.len % PAGE_BYTES);
        self.pages.split_off(&(last + u64::from(within != 0)));
        if within != 0
            && let Some(page) = self.pages.get_mut(&last)
        {
            let mut cut = page.to_vec();
            cut[index(within)..].fill(0);
            *page = cut.into();
        }
    }

    /// The pages that begin before `end`.
    fn before(&self, end: u64) -> impl Iterator<Item = (&u64, &Bytes)> + Clone {
        self.pages.range(..end.div_ceil(PAGE_BYTES))
    }

    fn copy_to(&self, offset: u64, to: &mut [u8]) {
        let end = offset.saturating_add(to.len() as u64);
        let mut filled = 0;
        for (page, data) in self.pages.range(offset / PAGE_BYTES..end.div_ceil(PAGE_BYTES)) {
            let start = page * PAGE_BYTES;
            let from = offset.max(start);
            let until = end.min(start + PAGE_BYTES);
            to[filled..index(from - offset)].fill(0);
            filled = index(until - offset);
            to[index(from - offset)..filled]
                .copy_from_slice(&data[index(from - start)..index(until - start)]);
        }
        to[filled..].fill(0);
    }

    fn edit(&mut self, range: &Range<u64>, edit: &mut impl FnMut(u64, &mut u8)) {
        let end = range.end.min(self.len);
        for page in range.start / PAGE_BYTES..end.div_ceil(PAGE_BYTES) {
            let before = self.pages.get(&page).map_or(&ZEROS[..], |data| data);
            let after = edited(page, before, &(range.start..end), edit);
            self.pages.insert(page, after);
        }
    }
}

/// Returns a page with changed bytes. `edit` gets the offset of each byte in the file.
fn edited(page: u64, before: &[u8], range: &Range<u64>, edit: &mut impl FnMut(u64, &mut u8)) -> Bytes {
    let mut after = before.to_vec();
    for (offset, byte) in (page * PAGE_BYTES..).zip(after.iter_mut()) {
        if range.contains(&offset) {
            edit(offset, byte);
        }
    }
    after.into()
}

#[derive(Clone, Debug)]
enum Change {
    /// Extends the file to this length, if it is shorter.
    Len(u64),
    Page(u64, Bytes),
}

#[derive(Clone, Debug)]
struct Entry {
    /// Number of flushes that had begun before.
    generation: u64,
    /// The number of the transfer. Entries of a transfer are consecutive.
    transfer: u64,
    change: Change,
}

/// A flush in progress.
#[derive(Clone, Copy, Debug)]
pub(super) struct FlushTicket {
    generation: u64,
    failures: u64,
}

/// The content of a file, as described in the module.
#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    volatile: Image,
    durable: Image,
    /// The log, in the order of the writes, and so also of generations.
    log: Vec<Entry>,
    compact_at: usize,
    generation: u64,
    transfers: u64,
    failures: u64,
    /// After a failed flush, the images may differ in more than the log entries.
    apart: bool,
    /// Numbers of the unreadable sectors.
    unreadable: BTreeSet<u64>,
    stale: Vec<Range<u64>>,
}

impl Content {
    /// Creates a file of zeros.
    pub(super) fn new(len: u64) -> Self {
        let mut content = Self::default();
        content.grow(len);
        content
    }

    /// Creates a file with these bytes, all of them durable.
    pub(super) fn of(bytes: &[u8]) -> Self {
        let page = |bytes: &[u8]| -> Bytes { [bytes, &ZEROS[bytes.len()..]].concat().into() };
        let pages = (0..).zip(bytes.chunks(ALIGN_BYTES).map(page)).collect();
        let image = Image { len: bytes.len() as u64, pages };
        Self { volatile: image.clone(), durable: image, ..Self::default() }
    }

    /// The length that processes see.
    pub(super) fn len(&self) -> u64 {
        self.volatile.len
    }

    /// Returns true if the whole content is durable.
    pub(super) fn is_clean(&self) -> bool {
        self.log.is_empty() && !self.apart
    }

    /// Returns true if the present content before offset `end` is durable.
    pub(super) fn is_durable_to(&self, end: u64) -> bool {
        let end = end.min(self.volatile.len);
        let (volatile, durable) = (self.volatile.before(end), self.durable.before(end));
        // Flushed pages share their bytes, so comparing pointers is usually enough.
        let is_same = |(one, other): (&Bytes, &Bytes)| one.as_ptr() == other.as_ptr() || one == other;
        let is_equal =
            |(one, other): ((&u64, &Bytes), (&u64, &Bytes))| one.0 == other.0 && is_same((one.1, other.1));
        self.durable.len >= end
            && volatile.clone().count() == durable.clone().count()
            && volatile.zip(durable).all(is_equal)
    }

    /// Like [`write`](Self::write), but leaves holes for zeros, and keeps no reference to `data`. Each page is a transfer.
    pub(super) fn write_sparse(&mut self, offset: u64, data: &Bytes) {
        self.grow(offset.saturating_add(data.len() as u64));
        for (page, content) in (offset / PAGE_BYTES..).zip(data.chunks(ALIGN_BYTES)) {
            if content != ZEROS || self.volatile.pages.contains_key(&page) {
                self.write(page * PAGE_BYTES, &Bytes::copy_from_slice(content));
            }
        }
    }

    /// Writes whole pages at `offset`, a multiple of the page size. The file grows if necessary.
    pub(super) fn write(&mut self, offset: u64, data: &Bytes) {
        let end = offset.saturating_add(data.len() as u64);
        self.forget_damage(&(offset..end));
        self.grow(end);
        self.transfers += 1;
        for (page, start) in (offset / PAGE_BYTES..).zip((0..data.len()).step_by(ALIGN_BYTES)) {
            self.change(Change::Page(page, data.slice(start..start + ALIGN_BYTES)));
        }
        if self.log.len() > self.compact_at.max(LOG_LEN_MIN) {
            self.compact();
        }
    }

    fn grow(&mut self, len: u64) {
        if len > self.volatile.len {
            self.transfers += 1;
            self.change(Change::Len(len));
        }
    }

    fn change(&mut self, change: Change) {
        self.volatile.apply(&change);
        self.log.push(Entry { generation: self.generation, transfer: self.transfers, change });
    }

    /// Removes entries that were overwritten before the next flush. A real kernel would not write them either.
    fn compact(&mut self) {
        let mut seen = BTreeSet::new();
        let mut kept: Vec<Entry> = std::mem::take(&mut self.log);
        kept.reverse();
        kept.retain(|entry| match entry.change {
            Change::Len(_) => true,
            Change::Page(page, _) => seen.insert((entry.generation, page)),
        });
        kept.reverse();
        self.compact_at = kept.len() * 2;
        self.log = kept;
    }

    fn forget_damage(&mut self, range: &Range<u64>) {
        if !self.unreadable.is_empty() {
            self.unreadable.retain(|sector| !range.contains(&(sector * SECTOR_BYTES)));
        }
        self.stale.retain(|stale| stale.end <= range.start || range.end <= stale.start);
    }

    /// Fills `buf` with the content at `offset`. Returns false if a sector cannot be read. `at_rest` is true for reads of
    /// checkers, which have no side effects.
    #[must_use]
    pub(super) fn read(&mut self, offset: u64, buf: &mut AlignedBuf, at_rest: bool) -> bool {
        let there = (buf.capacity() as u64).min(self.len().saturating_sub(offset));
        let end = offset.saturating_add(there);
        if there > 0
            && self.unreadable.range(offset / SECTOR_BYTES..end.div_ceil(SECTOR_BYTES)).next().is_some()
        {
            return false;
        }
        buf.set_len(index(there));
        self.volatile.copy_to(offset, buf.as_mut_slice());
        if !at_rest && !self.stale.is_empty() {
            self.read_stale(offset..end, buf.as_mut_slice());
        }
        true
    }

    /// As [`read`](Self::read) of a checker, but reads only the content that certainly survives a power loss.
    #[must_use]
    pub(super) fn read_durable(&self, offset: u64, buf: &mut AlignedBuf) -> bool {
        let there = (buf.capacity() as u64).min(self.durable.len.saturating_sub(offset));
        let end = offset.saturating_add(there);
        let sectors = offset / SECTOR_BYTES..end.div_ceil(SECTOR_BYTES);
        if there > 0 && self.unreadable.range(sectors).next().is_some() {
            return false;
        }
        buf.set_len(index(there));
        self.durable.copy_to(offset, buf.as_mut_slice());
        true
    }

    /// The length that certainly survives a power loss.
    pub(super) fn durable_len(&self) -> u64 {
        self.durable.len
    }

    fn read_stale(&mut self, range: Range<u64>, to: &mut [u8]) {
        self.stale.retain(|stale| {
            let (start, end) = (stale.start.max(range.start), stale.end.min(range.end));
            if start < end {
                to[index(start - range.start)..index(end - range.start)].fill(0);
            }
            start >= end
        });
    }

    /// Begins a flush, which covers all earlier writes.
    pub(super) fn begin_flush(&mut self) -> FlushTicket {
        let ticket = FlushTicket { generation: self.generation, failures: self.failures };
        self.generation += 1;
        ticket
    }

    /// Ends a flush. Returns false if another flush has failed in the meantime, because the data of this one may be
    /// lost, too.
    #[must_use]
    pub(super) fn end_flush(&mut self, ticket: FlushTicket) -> bool {
        for entry in self.covered(ticket) {
            self.durable.apply(&entry.change);
        }
        self.failures == ticket.failures
    }

    /// Lets a flush fail. `survival` determines which of its data is durable. The rest will never become durable, but
    /// stays visible until the next power loss. New lengths are not lost: they are in the journal of the file system,
    /// and the next flush makes them durable.
    pub(super) fn fail_flush(&mut self, ticket: FlushTicket, survival: Survival, stream: &Stream) -> Settled {
        self.failures += 1;
        self.apart = true;
        let entries = self.covered(ticket);
        let settled = self.settle(&entries, survival, stream);
        let lengths = entries.into_iter().filter(|entry| matches!(entry.change, Change::Len(_)));
        self.log.splice(0..0, lengths);
        settled
    }

    fn covered(&mut self, ticket: FlushTicket) -> Vec<Entry> {
        let count = self.log.partition_point(|entry| entry.generation <= ticket.generation);
        self.log.drain(..count).collect()
    }

    /// Simulates a power loss.
    pub(super) fn lose_power(&mut self, survival: Survival, stream: &Stream) -> Settled {
        let entries = std::mem::take(&mut self.log);
        let settled = self.settle(&entries, survival, stream);
        self.durable.cut();
        self.volatile = self.durable.clone();
        self.apart = false;
        self.stale.clear();
        settled
    }

    fn settle(&mut self, entries: &[Entry], survival: Survival, stream: &Stream) -> Settled {
        let mut settled = Settled::default();
        for transfer in entries.chunk_by(|a, b| a.transfer == b.transfer) {
            let sectors = transfer.len() as u64 * u64::from(SECTORS_PER_PAGE);
            let mut torn_after = stream.below(sectors + 1);
            let whole = stream.chance(500_000);
            for entry in transfer {
                let mask = match survival {
                    Survival::Nothing => 0,
                    Survival::Everything => WHOLE,
                    Survival::Sectors => stream.u64().to_le_bytes()[0],
                    Survival::Transfers => {
                        if whole {
                            WHOLE
                        } else {
                            0
                        }
                    }
                    Survival::Torn => first_sectors(torn_after),
                };
                torn_after = torn_after.saturating_sub(u64::from(SECTORS_PER_PAGE));
                match &entry.change {
                    Change::Page(page, data) => self.durable.merge(*page, data, mask),
                    // A change of the length survives completely or not at all.
                    change if mask & 1 == 1 => self.durable.apply(change),
                    Change::Len(_) => {}
                }
                settled.kept += u64::from(mask.count_ones());
                settled.lost += u64::from(mask.count_zeros());
            }
        }
        settled
    }

    /// The part of the range that lies within the file.
    pub(super) fn clip(&self, offset: u64, bytes: u64) -> Range<u64> {
        let end = offset.saturating_add(bytes).min(self.len());
        offset.min(end)..end
    }

    /// The visible content of a range.
    pub(super) fn copy(&self, range: &Range<u64>) -> Vec<u8> {
        let mut bytes = vec![0; index(range.end - range.start)];
        self.volatile.copy_to(range.start, &mut bytes);
        bytes
    }

    /// Changes bytes at rest in all images.
    pub(super) fn edit(&mut self, range: &Range<u64>, mut edit: impl FnMut(u64, &mut u8)) {
        self.volatile.edit(range, &mut edit);
        self.durable.edit(range, &mut edit);
        for entry in &mut self.log {
            if let Change::Page(page, data) = &mut entry.change
                && (range.start / PAGE_BYTES..range.end.div_ceil(PAGE_BYTES)).contains(page)
            {
                *data = edited(*page, data, range, &mut edit);
            }
        }
    }

    /// Makes the sectors of `range` unreadable until they are written again.
    pub(super) fn spoil(&mut self, range: &Range<u64>) {
        self.unreadable.extend(range.start / SECTOR_BYTES..range.end.div_ceil(SECTOR_BYTES));
    }

    /// The next read of this range returns zeros.
    pub(super) fn make_stale(&mut self, range: Range<u64>) {
        self.stale.push(range);
    }
}

fn first_sectors(count: u64) -> u8 {
    let beyond = u32::try_from(count).unwrap_or(SECTORS_PER_PAGE).min(SECTORS_PER_PAGE);
    WHOLE.checked_shr(SECTORS_PER_PAGE - beyond).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(byte: u8) -> Bytes {
        vec![byte; ALIGN_BYTES].into()
    }

    /// The log stays short if a page is written again and again, and a flush in progress still makes its data durable.
    #[test]
    fn compaction() {
        let stream = Stream::new(1);
        let mut content = Content::new(2 * PAGE_BYTES);
        content.write(0, &page(1));
        content.write(PAGE_BYTES, &page(2));
        let under_way = content.begin_flush();
        for round in 0..20 * LOG_LEN_MIN {
            content.write(0, &page(3));
            assert!(content.log.len() <= LOG_LEN_MIN + 1, "round {round}: {} entries", content.log.len());
        }
        assert!(content.end_flush(under_way));
        assert!(!content.is_clean());
        content.lose_power(Survival::Nothing, &stream);
        assert_eq!(content.copy(&(0..PAGE_BYTES)), page(1));
        assert_eq!(content.copy(&(PAGE_BYTES..2 * PAGE_BYTES)), page(2));
        assert!(content.is_clean());
    }

    /// Each kind of survival keeps the expected sectors of two transfers, one of one page and one of two pages.
    #[test]
    fn survival() {
        let mut seen = BTreeSet::new();
        for seed in 0..200 {
            let stream = Stream::new(seed);
            let survival = Survival::draw(&stream);
            let mut content = Content::new(3 * PAGE_BYTES);
            let ticket = content.begin_flush();
            assert!(content.end_flush(ticket));
            content.write(0, &page(1));
            content.write(PAGE_BYTES, &[page(1), page(1)].concat().into());
            let Settled { kept, lost } = content.lose_power(survival, &stream);
            let bytes = content.copy(&(0..3 * PAGE_BYTES));
            let there: Vec<bool> = bytes.chunks(512).map(|sector| sector[0] == 1).collect();
            let count = there.iter().filter(|sector| **sector).count();
            assert_eq!((kept, lost), (count as u64, 24 - count as u64), "seed {seed}, {survival:?}");
            let (first, second) = there.split_at(8);
            let allowed = match survival {
                Survival::Nothing => count == 0,
                Survival::Everything => count == 24,
                Survival::Sectors => true,
                Survival::Transfers => {
                    [first, second].iter().all(|part| part.iter().all(|at| *at == part[0]))
                }
                Survival::Torn => first.is_sorted_by(|a, b| a >= b) && second.is_sorted_by(|a, b| a >= b),
            };
            assert!(allowed, "seed {seed}, {survival:?}: {there:?}");
            seen.insert(format!("{survival:?}"));
        }
        assert_eq!(seen.len(), 5, "all styles are drawn");
    }

    /// If a new length is lost, the content beyond the old length is lost, too, and reads as zeros when the file grows
    /// again.
    #[test]
    fn lost_length() {
        let stream = Stream::new(1);
        let mut content = Content::new(100);
        let ticket = content.begin_flush();
        assert!(content.end_flush(ticket));
        content.write(0, &page(7));
        content.durable.merge(0, &page(7), WHOLE);
        content.lose_power(Survival::Nothing, &stream);
        assert_eq!(content.len(), 100);
        content.write(PAGE_BYTES, &page(8));
        let all = content.copy(&(0..2 * PAGE_BYTES));
        assert_eq!((all[99], all[100], all[ALIGN_BYTES - 1], all[ALIGN_BYTES]), (7, 0, 0, 8));
    }
}
