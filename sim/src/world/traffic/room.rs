//! A leader gives no job of a recoding to a disk that it knows to be short of space.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::wire;
use proto::wire::request::Call;
use simhost::HostId;

/// A heartbeat or a job may have been under way for this long.
const DELAY: Duration = Duration::from_secs(8);

/// The reports of room, by disk.
#[derive(Default)]
pub(crate) struct RoomReports(BTreeMap<u32, LastRoom>);

/// The last time at which a disk has reported room.
#[derive(Default)]
struct LastRoom {
    reported: Duration,
    /// The time from then until the last report without room.
    lasted: Duration,
    /// The servers that have acknowledged a later report without room, and the first time of each.
    informed: BTreeMap<HostId, Duration>,
}

impl RoomReports {
    /// Takes a request as its sender has written it. Returns a description if it is a job that had to wait.
    pub(crate) fn request(&mut self, now: Duration, from: HostId, call: &Call) -> Option<String> {
        match call {
            Call::Heartbeat(beat) => {
                for disk in &beat.disks {
                    let last = self.0.entry(disk.disk).or_default();
                    if has_room(disk) {
                        *last = LastRoom { reported: now, ..LastRoom::default() };
                    }
                    last.lasted = now - last.reported;
                }
                None
            }
            Call::RecodeExtents(job) if job.granted_ms > 0 => {
                let group = job.swaps.first()?.new.first()?.group;
                job.placements.iter().find(|it| it.group == group)?.places.iter().find_map(|place| {
                    let known = now - *self.0.get(&place.disk)?.informed.get(&from)?;
                    (known > DELAY).then(|| {
                        format!("a job writes to disk {}, which has had no room for {known:?}", place.disk)
                    })
                })
            }
            _ => None,
        }
    }

    /// Records that a server has acknowledged a heartbeat.
    pub(crate) fn acknowledged(&mut self, now: Duration, server: HostId, beat: &wire::Heartbeat) {
        for disk in &beat.disks {
            if let Some(last) = self.0.get_mut(&disk.disk).filter(|last| last.lasted > DELAY) {
                last.informed.entry(server).or_insert(now);
            }
        }
    }
}

/// The limits are those of the manual.
fn has_room(disk: &wire::DiskReport) -> bool {
    disk.used_bytes <= disk.capacity_bytes / 4 * 3
        && disk.usable_bytes.is_none_or(|usable| disk.used_bytes <= usable / 5 * 4)
}
