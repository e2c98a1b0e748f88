//! The history of each disk: its device, and the signs that it will fail.
//!
//! A dead disk cannot tell its serial number or its bay, and a disk that clients avoid no longer looks slow. So the state keeps both.

use std::collections::BTreeMap;

use env::{KvRead, StorageError};
use proto::{DiskId, wire};
use wire::DiskEventKind;
use wire::outcome::Outcome;

use crate::db::error::Result;
use crate::db::tables as t;
use crate::db::tx::{Tx, decode, for_each_row};
use crate::map::MapLayer;

/// The events of one kind that are kept.
const EVENTS_MAX: usize = 8;
/// The longest text about a device, in characters.
const TEXT_CHARS_MAX: usize = 80;

/// Reads the rows of `upkeep` that have the number of a disk.
pub(crate) fn load(kv: &dyn KvRead) -> Result<BTreeMap<DiskId, wire::DiskHistory>, StorageError> {
    let mut histories = BTreeMap::new();
    for_each_row(kv, t::UPKEEP, t::whole_table(), |key, value| {
        if key != t::totals_key() {
            histories.insert(DiskId(t::number_of(&key)?), decode(t::UPKEEP, value)?);
        }
        Ok(())
    })?;
    Ok(histories)
}

impl MapLayer {
    /// The history of a disk, if anything has been noted.
    pub fn disk_history(&self, disk: DiskId) -> Option<&wire::DiskHistory> {
        self.disk_histories.get(&disk)
    }

    /// Whether the note would change the history of its disk.
    pub fn is_news(&self, note: &wire::NoteDisk) -> bool {
        let before = self.disk_history(DiskId(note.disk)).cloned().unwrap_or_default();
        with_note(before.clone(), note.clone(), 0) != before
    }

    pub(crate) fn note_disk(&mut self, tx: &mut Tx<'_>, note: wire::NoteDisk) -> Result<Outcome> {
        let disk = self.known_disk(note.disk)?.id;
        let before = self.disk_history(disk).cloned().unwrap_or_default();
        let history = with_note(before, note, tx.now.as_millis());
        self.put_disk_history(tx, disk, history);
        Ok(Outcome::Done(true))
    }

    /// Adds the event after which the earlier ones raise no problem. They stay in the history.
    pub(crate) fn clear_disk(&mut self, tx: &mut Tx<'_>, clear: wire::ClearDisk) -> Result<Outcome> {
        let disk = self.known_disk(clear.disk)?.id;
        let mut history = self.disk_history(disk).cloned().unwrap_or_default();
        add_event(&mut history, DiskEventKind::Cleared, tx.now.as_millis(), 0);
        self.put_disk_history(tx, disk, history);
        Ok(Outcome::Done(true))
    }

    /// Dates events in the future back to now. They would count as recent for too long.
    pub(crate) fn lower_disk_events(&mut self, tx: &mut Tx<'_>) {
        let now_ms = tx.now.as_millis();
        let is_ahead =
            |history: &wire::DiskHistory| history.events.iter().any(|event| event.time_ms > now_ms);
        let ahead = self.disk_histories.iter().filter(|(_, history)| is_ahead(history));
        for (disk, mut history) in Vec::from_iter(ahead.map(|(disk, history)| (*disk, history.clone()))) {
            history.events.iter_mut().for_each(|event| event.time_ms = event.time_ms.min(now_ms));
            self.put_disk_history(tx, disk, history);
        }
    }

    fn put_disk_history(&mut self, tx: &mut Tx<'_>, disk: DiskId, history: wire::DiskHistory) {
        tx.put(t::UPKEEP, t::number_key(disk.0), &history);
        self.disk_histories.insert(disk, history);
    }
}

/// The device with short and printable texts, whatever its node has sent.
pub fn printable(device: wire::Device) -> wire::Device {
    let clean = |text: String| {
        let shown = |letter: char| if matches!(letter, ' '..='~') { letter } else { '?' };
        text.chars().take(TEXT_CHARS_MAX).map(shown).collect()
    };
    wire::Device {
        name: clean(device.name),
        model: clean(device.model),
        serial: clean(device.serial),
        bay: device.bay.map(|bay| wire::Bay { enclosure: clean(bay.enclosure), name: clean(bay.name) }),
        is_rotating: device.is_rotating,
    }
}

fn with_note(mut history: wire::DiskHistory, note: wire::NoteDisk, time_ms: u64) -> wire::DiskHistory {
    if let Some(mut device) = note.device.map(printable) {
        let known = history.device.take().unwrap_or_default();
        if device.serial.is_empty() || known.serial.is_empty() || device.serial == known.serial {
            // A dying device may lose its entries in sysfs before its node closes it.
            let is_same = device.name == known.name;
            device.serial = Some(device.serial).filter(|serial| !serial.is_empty()).unwrap_or(known.serial);
            device.model = Some(device.model).filter(|model| !model.is_empty()).unwrap_or(known.model);
            device.bay = device.bay.or(known.bay.filter(|_| is_same));
        } else {
            // The file system was copied to another device. The other events age by themselves.
            history.defects = None;
            history.events.retain(|event| event.kind() != DiskEventKind::ExpectsFailure);
        }
        history.device = Some(device);
    }
    let smart = note.smart.unwrap_or_default();
    if note.became_slow {
        add_event(&mut history, DiskEventKind::Slow, time_ms, 0);
    }
    // The defects that a disk has at its first reading are no growth.
    if let Some((defects, _)) = smart.defects.zip(history.defects).filter(|(now, before)| now > before) {
        add_event(&mut history, DiskEventKind::DefectsGrew, time_ms, defects);
    }
    let is_known = history.open_events().iter().any(|event| event.kind() == DiskEventKind::ExpectsFailure);
    if smart.is_failing && !is_known {
        add_event(&mut history, DiskEventKind::ExpectsFailure, time_ms, 0);
    }
    history.defects = smart.defects.or(history.defects);
    history
}

fn add_event(history: &mut wire::DiskHistory, kind: DiskEventKind, time_ms: u64, defects: u64) {
    let events = &mut history.events;
    let of_kind = Vec::from_iter((0..events.len()).filter(|at| events[*at].kind() == kind));
    if of_kind.len() >= EVENTS_MAX {
        events.remove(of_kind[0]);
    }
    events.push(wire::DiskEvent { time_ms, kind: kind.into(), defects });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(notes: impl IntoIterator<Item = wire::NoteDisk>) -> wire::DiskHistory {
        (1..)
            .zip(notes)
            .fold(wire::DiskHistory::default(), |history, (time_ms, note)| with_note(history, note, time_ms))
    }

    fn reading(defects: u64, is_failing: bool) -> wire::NoteDisk {
        let smart = wire::Smart { defects: Some(defects), is_failing, ..Default::default() };
        wire::NoteDisk { smart: Some(smart), ..Default::default() }
    }

    fn seen(name: &str, serial: &str, bay: Option<&str>) -> wire::NoteDisk {
        let bay = bay.map(|name| wire::Bay { enclosure: "e".into(), name: name.into() });
        let device = wire::Device { name: name.into(), serial: serial.into(), bay, ..Default::default() };
        wire::NoteDisk { device: Some(device), ..Default::default() }
    }

    /// Only a rise of the count is growth, and many events of one kind displace no others.
    #[test]
    fn events_are_news_and_bounded() {
        let readings = [(5, false), (5, false), (9, false), (7, true), (7, true)]
            .map(|(count, fails)| reading(count, fails));
        let slow = wire::NoteDisk { became_slow: true, ..Default::default() };
        let history = after(readings.into_iter().chain(std::iter::repeat_n(slow, 20)));
        let events =
            Vec::from_iter(history.events.iter().map(|event| (event.time_ms, event.kind(), event.defects)));
        let first = [
            (3, DiskEventKind::DefectsGrew, 9),
            (4, DiskEventKind::ExpectsFailure, 0),
            (18, DiskEventKind::Slow, 0),
        ];
        assert_eq!((&events[..3], events.len(), history.defects), (&first[..], 2 + EVENTS_MAX, Some(7)));
    }

    /// A device that still expects to fail raises its warning again after an operator has cleared it.
    #[test]
    fn a_cleared_warning_can_return() {
        let mut history = after([reading(0, true)]);
        add_event(&mut history, DiskEventKind::Cleared, 5, 0);
        assert_eq!(with_note(history.clone(), reading(0, false), 6).open_events(), []);
        assert_eq!(with_note(history, reading(0, true), 6).open_events().len(), 1);
    }

    /// The row keeps its format.
    #[test]
    fn golden_row() {
        let history = after([seen("sdb", "Z1", Some("3")), reading(5, false), reading(9, false)]);
        let golden = b"\x0a\x11\x0a\x03sdb\x1a\x02Z1\x22\x06\x0a\x01e\x12\x013\x10\x09\x1a\x06\x08\x03\x10\x02\x18\x09";
        assert_eq!(decode::<wire::DiskHistory>(t::UPKEEP, golden[..].into()).unwrap(), history);
    }

    /// A device that stops telling its identity keeps it. Another device does not inherit the verdict on the first.
    #[test]
    fn the_identity_outlasts_the_device() {
        let known = seen("sdb", "Z1", Some("Slot 3"));
        assert_eq!(after([known.clone(), seen("sdb", "", None)]).device, known.device);
        assert_eq!(after([known.clone(), seen("sdc", "Z1", None)]).device, seen("sdc", "Z1", None).device);
        let copied = after([known, reading(1, true), seen("sdb", "Z2\u{1b}[2J", None)]);
        assert_eq!(
            copied,
            wire::DiskHistory { device: seen("sdb", "Z2?[2J", None).device, ..Default::default() }
        );
    }
}
