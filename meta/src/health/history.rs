//! Finds the facts that the leader has to add to the histories of disks.

use std::time::Duration;

use env::Monotonic;
use placement::Health;
use proto::{Level, wire};
use state::MetaState;
use wire::command::Action;

use crate::health::liveness::Liveness;

/// The reports are compared with the histories at this interval, and at most `NOTES_MAX` notes are made each time. So no node can fill
/// the log with them.
const COMPARE_EVERY: Duration = Duration::from_secs(2);
const NOTES_MAX: usize = 16;

/// Remembers when the reports were last compared.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Historian(Option<Monotonic>);

impl Historian {
    /// The notes for disks whose reports have news about their devices.
    pub(crate) fn next(&mut self, state: &MetaState, liveness: &Liveness, now: Monotonic) -> Vec<Action> {
        if state.level() < Level::DISK_HISTORY || self.0.is_some_and(|last| now.since(last) < COMPARE_EVERY) {
            return Vec::new();
        }
        self.0 = Some(now);
        let reports = state.map().disks().keys().filter_map(|disk| liveness.report(state.map(), *disk));
        let note = |report: &wire::DiskReport| wire::NoteDisk {
            disk: report.disk,
            device: report.device.clone(),
            // These two pass by themselves, and older servers do not know them.
            smart: report.smart.map(|smart| wire::Smart { is_hot: false, has_warning: false, ..smart }),
            became_slow: false,
        };
        reports.map(note).filter(|note| state.is_news(note)).take(NOTES_MAX).map(Action::NoteDisk).collect()
    }
}

/// The notes for the disks that these changes mark as slow.
pub(crate) fn slow_disks(state: &MetaState, changes: &wire::SetHealth) -> Vec<Action> {
    let is_slow = |disk: &&wire::DiskHealth| {
        disk.health == Health::Suspect.to_wire() && state.level() >= Level::DISK_HISTORY
    };
    let note =
        |disk: &wire::DiskHealth| wire::NoteDisk { disk: disk.disk, became_slow: true, ..Default::default() };
    changes.disks.iter().filter(is_slow).map(note).map(Action::NoteDisk).collect()
}
