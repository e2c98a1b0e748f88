//! The events of a device, and the states that a power cut can leave.
//!
//! A device has a volatile cache. A completed flush makes all writes durable that finished before the flush began.
//! After a power cut, any subset of the later writes may exist, in any order, and of an unfinished write perhaps only
//! some sectors. Devices promise no more, and these tests assume no more.

use bytes::Bytes;
use simhost::Stream;

use super::Image;

/// The area of the file systems' superblocks. The file systems rely on the device to write a superblock atomically.
const PAGE: u64 = 4096;

/// An event of the device.
#[derive(Clone, Debug)]
pub enum Event {
    /// Data was written.
    Write {
        /// The offset on the device.
        offset: u64,
        /// The data.
        data: Bytes,
    },
    /// A flush completed.
    Flush {
        /// The position at which the flush began.
        begun: usize,
    },
}

/// The initial content of a device and all later events. A position is a number of events.
#[derive(Clone, Debug)]
pub struct Trace {
    start: Image,
    events: Vec<Event>,
}

/// A power cut.
#[derive(Clone, Copy, Debug)]
pub struct Cut {
    /// The position of the cut.
    pub at: usize,
    /// From this position on, flushes have no effect. For an honest disk this is the end of the trace.
    pub lies_from: usize,
    /// The percentage of the writes without a flush that survive.
    pub kept_percent: u64,
    /// The unit that is written atomically: 512 or 4096 bytes.
    pub sector_bytes: u64,
}

impl Trace {
    /// Creates the trace of a device with the initial content `start`.
    pub fn new(start: Image, events: Vec<Event>) -> Self {
        Self { start, events }
    }

    /// The position after the last event.
    pub fn end(&self) -> usize {
        self.events.len()
    }

    /// The positions just before each flush completes, when the host still waits for it.
    pub fn flushes(&self) -> Vec<usize> {
        let flushes = self.events.iter().enumerate();
        flushes.filter(|(_, event)| matches!(event, Event::Flush { .. })).map(|(at, _)| at).collect()
    }

    /// The number of bytes written.
    pub fn written_bytes(&self) -> u64 {
        let bytes = |event: &Event| match event {
            Event::Write { data, .. } => data.len() as u64,
            Event::Flush { .. } => 0,
        };
        self.events.iter().map(bytes).sum()
    }

    /// All writes before the returned position are durable after the cut.
    pub fn durable(&self, cut: &Cut) -> usize {
        let begun = |event: &Event| match event {
            Event::Flush { begun } => Some(*begun),
            Event::Write { .. } => None,
        };
        let ended = self.events.get(..cut.at.min(cut.lies_from)).unwrap_or_default();
        ended.iter().filter_map(begun).max().unwrap_or(0)
    }
}

/// Creates the images that cuts leave. Cuts in the order of their positions are the fastest.
pub struct Cutter<'a> {
    trace: &'a Trace,
    /// The content with all events before `solid_to`.
    solid: Image,
    solid_to: usize,
}

impl<'a> Cutter<'a> {
    /// Creates images from this trace.
    pub fn new(trace: &'a Trace) -> Self {
        Self { trace, solid: trace.start.clone(), solid_to: 0 }
    }

    /// Returns a random state that this cut can leave.
    pub fn image(&mut self, cut: &Cut, random: &Stream) -> Image {
        let durable = self.trace.durable(cut);
        if durable < self.solid_to {
            (self.solid, self.solid_to) = (self.trace.start.clone(), 0);
        }
        for event in &self.trace.events[self.solid_to..durable] {
            if let Event::Write { offset, data } = event {
                self.solid.write(*offset, data);
            }
        }
        self.solid_to = durable;
        let mut image = self.solid.clone();
        for event in &self.trace.events[durable..cut.at] {
            if let Event::Write { offset, data } = event
                && random.below(100) < cut.kept_percent
            {
                write_some(&mut image, *offset, data, cut, random);
            }
        }
        image
    }
}

/// Applies a write that was in the cache when the power failed: usually the whole write, sometimes only its beginning
/// or some of its sectors.
fn write_some(image: &mut Image, offset: u64, data: &[u8], cut: &Cut, random: &Stream) {
    let sector = if offset < PAGE { PAGE } else { cut.sector_bytes };
    let (is_torn, is_cut_short) = (random.below(4) == 0, random.below(2) == 0);
    let mut done = 0;
    while done < data.len() {
        let to_boundary = sector - (offset + done as u64) % sector;
        let piece = usize::try_from(to_boundary).expect("below a page").min(data.len() - done);
        if !is_torn || random.below(2) == 0 {
            image.write(offset + done as u64, &data[done..done + piece]);
        } else if is_cut_short {
            return;
        }
        done += piece;
    }
}
