//! The frames that wait for the socket.

use std::collections::VecDeque;

use super::frame::{Frame, Kind};

/// Frames with longer payloads are bulk data.
const SHORT_BYTES_MAX: usize = 16 << 10;
/// A batch takes no more bulk data once it has this many bytes.
const BATCH_BYTES: usize = 1 << 20;

/// Short frames overtake the bulk data of other streams, so that a request does not wait for megabytes of shards. The frames of
/// one stream stay in order.
#[derive(Default)]
pub(super) struct Outbox {
    short: Vec<Frame>,
    bulk: VecDeque<Frame>,
}

impl Outbox {
    pub(super) fn push(&mut self, frame: Frame) {
        let follows_bulk = matches!(frame.kind, Kind::Data | Kind::Finish)
            && self.bulk.iter().rev().any(|earlier| earlier.stream == frame.stream);
        if follows_bulk || is_bulk(&frame) { self.bulk.push_back(frame) } else { self.short.push(frame) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.short.is_empty() && self.bulk.is_empty()
    }

    /// Removes the bulk data of a stream that was given up, and returns its frames.
    pub(super) fn withdraw(&mut self, stream: u64) -> VecDeque<Frame> {
        let withdrawn;
        (withdrawn, self.bulk) = self.bulk.drain(..).partition(|frame| frame.stream == stream);
        withdrawn
    }

    /// Moves the frames for the next write to `batch`.
    pub(super) fn take(&mut self, batch: &mut Vec<Frame>) {
        batch.append(&mut self.short);
        let mut bytes = 0;
        while self.bulk.front().is_some_and(|next| bytes < BATCH_BYTES || !is_bulk(next))
            && let Some(frame) = self.bulk.pop_front()
        {
            bytes += frame.payload.len();
            batch.push(frame);
        }
    }
}

fn is_bulk(frame: &Frame) -> bool {
    frame.payload.len() > SHORT_BYTES_MAX
}
