//! The time that transfers take on a hard disk. They wait for their turn as in the real engine, and then for the disk's one head.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use env::disk::{Medium, Shares};
use env::{Monotonic, Priority};
use tokio::sync::oneshot;

use super::faults::DiskSpeed;
use super::names::FileNumber;
use crate::world::{World, lock, time_for};

/// The medium of each disk whose speed is limited.
pub(super) const MEDIUM: Medium = Medium::Rotating;

/// The bytes of one transfer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) file: FileNumber,
    pub(super) offset: u64,
    pub(super) bytes: u64,
}

/// The head of a disk, which serves requests in the order of their arrival.
#[derive(Debug, Default)]
pub(super) struct Head {
    /// The end of the last transfer; `None` after a flush.
    at: Option<(FileNumber, u64)>,
    busy_until: Duration,
}

impl Head {
    /// Moves over a transfer, or does a flush for `None`. Returns whether that takes a seek.
    pub(super) fn move_over(&mut self, span: Option<Span>) -> bool {
        let seeks = span.is_none_or(|span| self.at != Some((span.file, span.offset)));
        self.at = span.map(|span| (span.file, span.offset.saturating_add(span.bytes)));
        seeks
    }

    /// The time at which a request that arrives `now` is done.
    pub(super) fn book(&mut self, speed: DiskSpeed, seeks: bool, bytes: u64, now: Duration) -> Duration {
        let seek = if seeks { speed.seek } else { Duration::ZERO };
        self.busy_until = self.busy_until.max(now) + seek + time_for(bytes, speed.bytes_per_s);
        self.busy_until
    }
}

/// The transfers of a process that wait for their turn.
#[derive(Clone)]
pub(super) struct Turns(Arc<Mutex<Shares<Waiter>>>);

type Waiter = (Priority, oneshot::Sender<Turn>);

/// A place at the disk, which is free again when this is dropped.
pub(super) struct Turn {
    turns: Turns,
    world: World,
    priority: Priority,
}

impl Turns {
    pub(super) fn new() -> Self {
        Self(Arc::new(Mutex::new(Shares::new(MEDIUM))))
    }

    /// Joins the queue at once.
    pub(super) fn ask(&self, world: &World, priority: Priority) -> oneshot::Receiver<Turn> {
        let (sender, turn) = oneshot::channel();
        lock(&self.0).push(priority, (priority, sender));
        self.hand_out(world);
        turn
    }

    fn hand_out(&self, world: &World) {
        let now = Monotonic::new(world.now());
        loop {
            let Some((priority, sender)) = lock(&self.0).next(now) else { return };
            if sender.is_closed() {
                lock(&self.0).left(priority, now);
            } else {
                drop(sender.send(Turn { turns: self.clone(), world: world.clone(), priority }));
            }
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        lock(&self.turns.0).left(self.priority, Monotonic::new(self.world.now()));
        self.turns.hand_out(&self.world);
    }
}
