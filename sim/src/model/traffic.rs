//! Reports of traffic: each counts once, and suspends a key that has read more than its limit.
//!
//! The thresholds of the alarm for reads are not modelled. The model only demands that each new alarm has its audit record.

use meta::state::MetaState;
use proto::wire::outcome::Outcome;
use proto::wire::{self, Quantity, Theft};

use super::incidents::add_losses;
use super::same;
use super::step::{Ruled, Step};

/// Whether the entry counts anything for an access key.
pub(super) fn is_of_key(entry: &wire::TrafficEntry) -> bool {
    let it = entry.traffic.unwrap_or_default();
    let has_counts = [it.reads, it.read_bytes, it.writes, it.written_bytes, it.refusals] != [0; 5];
    has_counts && entry.actor.iter().any(|actor| !actor.access_key.is_empty())
}

fn alarms(state: &MetaState, is_meant: fn(&Theft) -> bool) -> usize {
    state.ledgers().flat_map(|ledger| &ledger.thefts).filter(|theft| is_meant(theft)).count()
}

impl Step<'_> {
    pub(super) fn note_traffic(&mut self, note: &wire::NoteTraffic) -> Ruled {
        self.notes.is_free = !self.is_honest;
        self.decide()?;
        let last = self.state.reports.get(&(note.reporter.clone(), note.instance));
        if last.is_none_or(|last| *last < note.sequence) {
            self.state.reports.insert((note.reporter.clone(), note.instance), note.sequence);
            for entries in
                note.entries.chunk_by(|one, other| (&one.tenant, &one.actor) == (&other.tenant, &other.actor))
            {
                self.count_for_limit(entries);
            }
        }

        let is_read: fn(&Theft) -> bool = |theft| theft.read.is_some();
        for (act, is_meant) in [("mass-read", is_read), ("foreign-address", |theft| theft.refusals > 0)] {
            let raised = alarms(self.after, is_meant).saturating_sub(alarms(self.before, is_meant));
            self.notes.acts.extend(std::iter::repeat_n(act, raised));
        }

        let Outcome::NoteTraffic(reply) = self.outcome else {
            return Err("the report has another outcome".into());
        };
        for id in note.entries.iter().flat_map(|entry| &entry.actor).map(|actor| &actor.access_key) {
            let works = id.is_empty() || self.state.keys.get(id).is_some_and(|key| key.suspended_ms == 0);
            same(&format!("whether key {id:?} is stopped"), reply.stopped_keys.contains(id), !works)?;
        }
        Ok(())
    }

    /// `entries` are those of one author.
    fn count_for_limit(&mut self, entries: &[wire::TrafficEntry]) {
        let id = entries[0].actor.as_ref().map_or("", |actor| &actor.access_key);
        let Some(key) = self.state.keys.get_mut(id).filter(|key| key.tenant == entries[0].tenant) else {
            return;
        };
        let mut read = Quantity::default();
        for traffic in entries.iter().flat_map(|entry| entry.traffic) {
            read.add(Quantity { versions: traffic.reads, bytes: traffic.read_bytes });
        }
        if key.read_bytes_max == 0 || key.suspended_ms > 0 || read.bytes == 0 {
            return;
        }
        if add_losses(&mut key.reads, self.state.now_ms, read, Quantity::default()).bytes > key.read_bytes_max
        {
            key.suspended_ms = self.state.now_ms;
            self.notes.acts.push("suspend-access-key");
        }
    }
}
