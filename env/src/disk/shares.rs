//! Decides which transfer goes to the disk next. The real engine and the simulated disks both use this module.
//!
//! Less urgent work never fills the device, and is never shut out.
//!
//! - A solid-state disk serves many transfers at once. Each priority has a number of places there, and fewer while a more urgent
//!   priority is active. Beside a more urgent priority, a transfer is split into pieces, and each piece waits for its turn.
//! - A rotating disk pays a seek for each piece, so its transfers stay whole. Beside clients it has one background transfer at a
//!   time, and a client waits for that one at most. All writes count as urgent: they append to one log, where a client's write is
//!   acknowledged only after the earlier ones.

use std::collections::VecDeque;
use std::time::Duration;

use super::Priority;
use crate::clock::Monotonic;

const LANES: usize = 4;
/// Transfers at a solid-state disk at the same time, per priority: alone, and beside a more urgent priority.
const PLACES: [(usize, usize); LANES] = [(48, 48), (16, 2), (16, 2), (8, 1)];
/// Background transfers at a rotating disk: alone, and beside clients. The second one keeps the disk busy between two transfers.
const BACKGROUND_PLACES: (usize, usize) = (2, 1);
/// At a rotating disk, a waiting priority lets this many more urgent background transfers pass.
const PASSED_MAX: u32 = 4;
/// The length of the pieces of a split transfer.
const PIECE_BYTES: usize = 128 << 10;
/// A priority still counts as active for this time after its last work. A client that sends one request after another
/// has nothing at the disk between two of them.
const RECENTLY: Duration = Duration::from_millis(500);

/// The most transfers that are at the disk at the same time.
pub const PLACES_MAX: usize = PLACES[0].0 + PLACES[1].0 + PLACES[2].0 + PLACES[3].0;

/// The kind of a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Medium {
    /// The device has no head to move.
    Solid,
    /// A hard disk.
    Rotating,
}

impl Medium {
    /// The priority at which a write of this purpose waits.
    pub fn priority_of_write(self, purpose: Priority) -> Priority {
        if self == Self::Rotating { Priority::Client } else { purpose }
    }
}

/// Queues of waiting work, one for each priority.
#[derive(Debug)]
pub struct Shares<T> {
    medium: Medium,
    lanes: [Lane<T>; LANES],
}

#[derive(Debug)]
struct Lane<T> {
    waiting: VecDeque<T>,
    at_disk: usize,
    /// When the last transfer of this priority left the disk.
    left: Option<Monotonic>,
    /// Background transfers that have gone first since this priority had its turn.
    passed: u32,
}

impl<T> Lane<T> {
    fn is_active(&self, now: Monotonic) -> bool {
        let recently = |left| now.since(left) < RECENTLY;
        self.at_disk > 0 || !self.waiting.is_empty() || self.left.is_some_and(recently)
    }

    fn take(&mut self, places: usize) -> Option<T> {
        let item = (self.at_disk < places).then(|| self.waiting.pop_front())??;
        self.at_disk += 1;
        self.passed = 0;
        Some(item)
    }
}

impl<T> Shares<T> {
    /// The empty queues of a disk.
    pub fn new(medium: Medium) -> Self {
        let lane = |_| Lane { waiting: VecDeque::new(), at_disk: 0, left: None, passed: 0 };
        Self { medium, lanes: std::array::from_fn(lane) }
    }

    /// Adds work at the end of the queue of its priority.
    pub fn push(&mut self, priority: Priority, item: T) {
        self.lanes[priority as usize].waiting.push_back(item);
    }

    /// The most urgent work that may go to the disk now. It has a place there until [`left`](Self::left) is called.
    pub fn next(&mut self, now: Monotonic) -> Option<T> {
        if self.medium == Medium::Rotating {
            return self.lanes[0].take(PLACES[0].0).or_else(|| self.next_in_background(now));
        }
        let mut urgent = false;
        self.lanes.iter_mut().zip(PLACES).find_map(|(lane, (alone, beside))| {
            let places = if urgent { beside } else { alone };
            urgent |= lane.is_active(now);
            lane.take(places)
        })
    }

    fn next_in_background(&mut self, now: Monotonic) -> Option<T> {
        let [clients, background @ ..] = &mut self.lanes;
        let places = if clients.is_active(now) { BACKGROUND_PLACES.1 } else { BACKGROUND_PLACES.0 };
        if background.iter().map(|lane| lane.at_disk).sum::<usize>() >= places {
            return None;
        }
        background.iter_mut().for_each(|lane| lane.passed += u32::from(!lane.waiting.is_empty()));
        let waiting = background.iter_mut().filter(|lane| !lane.waiting.is_empty());
        waiting.min_by_key(|lane| lane.passed <= PASSED_MAX)?.take(places)
    }

    /// The most bytes that a transfer of this priority may take to the disk now.
    pub fn piece_bytes(&self, priority: Priority, now: Monotonic) -> usize {
        let is_beside = self.lanes[..priority as usize].iter().any(|lane| lane.is_active(now));
        if is_beside && self.medium == Medium::Solid { PIECE_BYTES } else { usize::MAX }
    }

    /// A transfer of this priority has left the disk.
    pub fn left(&mut self, priority: Priority, now: Monotonic) {
        let lane = &mut self.lanes[priority as usize];
        lane.at_disk = lane.at_disk.saturating_sub(1);
        lane.left = Some(now);
    }

    /// A piece of a transfer has left the disk. The rest is the next work of its priority.
    pub fn piece_left(&mut self, priority: Priority, item: T, now: Monotonic) {
        self.left(priority, now);
        self.lanes[priority as usize].waiting.push_front(item);
    }
}

#[cfg(test)]
mod tests {
    use super::Priority::{Client, Move, Repair, Scrub};
    use super::*;

    const ALL: [Priority; LANES] = [Client, Repair, Move, Scrub];
    const NOW: Monotonic = Monotonic::new(Duration::from_secs(1));

    fn full(medium: Medium, of: &[Priority]) -> Shares<Priority> {
        let mut shares = Shares::new(medium);
        for priority in of {
            (0..100).for_each(|_| shares.push(*priority, *priority));
        }
        shares
    }

    fn count(taken: impl Iterator<Item = Priority>) -> [usize; LANES] {
        let taken = Vec::from_iter(taken);
        ALL.map(|priority| taken.iter().filter(|other| **other == priority).count())
    }

    fn taken(shares: &mut Shares<Priority>, now: Monotonic) -> [usize; LANES] {
        count(std::iter::from_fn(|| shares.next(now)))
    }

    /// A single priority has the disk for itself. Several priorities share it, with the largest share for clients.
    #[test]
    fn no_priority_is_shut_out() {
        let at_once = |of| taken(&mut full(Medium::Solid, of), NOW);
        assert_eq!(at_once(&ALL), [48, 2, 2, 1]);
        assert_eq!(at_once(&[Repair]), [0, 16, 0, 0]);
        assert_eq!(at_once(&[Repair, Scrub]), [0, 16, 0, 1]);
        assert_eq!(at_once(&[Scrub]), [0, 0, 0, 8]);
    }

    /// A client's transfer that arrives later goes before waiting repairs. Repairs have their places again when no
    /// client has come for a while.
    #[test]
    fn places_come_back() {
        let mut shares = full(Medium::Solid, &[Repair]);
        taken(&mut shares, NOW);
        shares.push(Client, Client);
        assert_eq!(shares.next(NOW), Some(Client));
        assert_eq!(
            [Repair, Client].map(|priority| shares.piece_bytes(priority, NOW)),
            [PIECE_BYTES, usize::MAX]
        );
        (0..15).for_each(|_| shares.left(Repair, NOW));
        assert_eq!(taken(&mut shares, NOW), [0, 1, 0, 0]);
        shares.left(Client, NOW);
        assert_eq!(taken(&mut shares, NOW.after(RECENTLY / 2)), [0; LANES]);
        assert_eq!(taken(&mut shares, NOW.after(RECENTLY)), [0, 14, 0, 0]);
    }

    /// The rest of a split transfer goes before other work of its priority, and after more urgent work.
    #[test]
    fn pieces_take_turns() {
        let mut shares = Shares::new(Medium::Solid);
        shares.push(Repair, 1);
        shares.push(Repair, 2);
        assert_eq!(shares.next(NOW), Some(1));
        shares.push(Client, 3);
        shares.piece_left(Repair, 1, NOW);
        assert_eq!([(); 4].map(|()| shares.next(NOW)), [Some(3), Some(1), Some(2), None]);
    }

    /// Beside any number of clients, a rotating disk has one whole background transfer. Most turns go to repairs, and the other
    /// priorities advance.
    #[test]
    fn a_rotating_disk_has_one_background_transfer() {
        assert_eq!(taken(&mut full(Medium::Rotating, &[Repair, Scrub]), NOW), [0, 2, 0, 0]);
        let mut shares = full(Medium::Rotating, &ALL);
        assert_eq!(taken(&mut shares, NOW), [48, 1, 0, 0]);
        assert_eq!(shares.piece_bytes(Repair, NOW), usize::MAX);
        let turns = std::iter::successors(Some(Repair), |last| {
            shares.left(*last, NOW);
            shares.next(NOW)
        });
        assert_eq!(count(turns.take(51)), [0, 31, 10, 10]);
    }
}
