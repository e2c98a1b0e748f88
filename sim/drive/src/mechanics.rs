//! The arm and the platters of a hard disk. Times are seconds.
//!
//! The speed of rotation and the seek times are those of Western Digital's *Ultrastar DC HC310 Hard Disk Drive Specifications*,
//! section 4.5.1. The transfer rate is assumed: real disks are faster on their outer tracks, and slower on their inner ones.

use std::ops::Range;

/// One rotation at 7200 rpm.
pub const ROTATION: f64 = 60.0 / 7200.0;
/// The rate of transfers.
pub const BYTES_PER_S: f64 = 200e6;
const TRACK_BYTES: f64 = BYTES_PER_S * ROTATION;
/// The mean square root of the distance between two random points of a line of length 1.
const MEAN_ROOT: f64 = 8.0 / 15.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Read,
    Write,
}

impl Direction {
    /// The time of a seek over this share of the stroke. The arm accelerates for half of the way, and then brakes.
    fn seek(self, distance: f64) -> f64 {
        let (to_next_track, mean) = match self {
            Self::Read => (0.23e-3, 7.4e-3),
            Self::Write => (0.32e-3, 8.2e-3),
        };
        to_next_track + (mean - to_next_track) * distance.sqrt() / MEAN_ROOT
    }
}

/// The head of one disk. A disk of any capacity has the whole stroke.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Head {
    capacity: u64,
    /// The end of the last transfer.
    offset: u64,
    /// The time at which the head has passed `offset`.
    passed: f64,
    direction: Direction,
}

impl Head {
    pub(crate) fn new(capacity: u64) -> Self {
        Self { capacity, offset: 0, passed: 0.0, direction: Direction::Write }
    }

    /// The time from `now` until a transfer at `offset` can begin.
    pub(crate) fn wait(&self, direction: Direction, offset: u64, now: f64) -> f64 {
        let tracks = (offset as f64 - self.offset as f64) / TRACK_BYTES;
        // A disk that has nothing else to do reads the rest of the track ahead.
        if (self.direction, direction) == (Direction::Read, Direction::Read) && (0.0..1.0).contains(&tracks) {
            return tracks * ROTATION;
        }
        let is_on_track = (offset as f64 / TRACK_BYTES).floor() == (self.offset as f64 / TRACK_BYTES).floor();
        let distance = offset.abs_diff(self.offset) as f64 / self.capacity as f64;
        let seek = if is_on_track { 0.0 } else { direction.seek(distance) };
        let rotated = (now - self.passed + seek) / ROTATION;
        seek + (tracks - rotated).rem_euclid(1.0) * ROTATION
    }

    /// Goes to the bytes and transfers them. Returns the time at which that is done.
    pub(crate) fn transfer(&mut self, direction: Direction, bytes: &Range<u64>, now: f64) -> f64 {
        let passed =
            now + self.wait(direction, bytes.start, now) + (bytes.end - bytes.start) as f64 / BYTES_PER_S;
        *self = Self { capacity: self.capacity, offset: bytes.end, passed, direction };
        passed
    }
}
