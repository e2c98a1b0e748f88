//! The last entries of the log, in memory. Each new entry is read again at once: for each follower, and to be applied.

use std::collections::VecDeque;

use super::types::Entry;

/// The entries in memory have at most this many bytes.
const BYTES_MAX: usize = 512 << 10;

/// Consecutive entries up to the end of the log, with their sizes.
#[derive(Debug, Default)]
pub(super) struct RecentEntries {
    entries: VecDeque<(Entry, usize)>,
    bytes: usize,
}

impl RecentEntries {
    /// Adds entries that the store has, and forgets the oldest ones.
    pub(super) fn extend(&mut self, added: Vec<(Entry, usize)>) {
        for (entry, size) in added {
            if self.entries.back().and_then(|(last, _)| last.log_id.index.checked_add(1))
                != Some(entry.log_id.index)
            {
                self.clear();
            }
            self.bytes += size;
            self.entries.push_back((entry, size));
        }
        while self.bytes > BYTES_MAX
            && let Some((_, size)) = self.entries.pop_front()
        {
            self.bytes -= size;
        }
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Up to `limit` entries from `start` to before `end`, or `None` if the first of them is not in memory.
    pub(super) fn page(&self, start: u64, end: u64, limit: usize) -> Option<Vec<(Entry, usize)>> {
        let skipped = usize::try_from(start.checked_sub(self.entries.front()?.0.log_id.index)?).ok()?;
        let page =
            self.entries.iter().skip(skipped).take(limit).take_while(|(entry, _)| entry.log_id.index < end);
        (skipped < self.entries.len()).then(|| page.cloned().collect())
    }
}
