//! Transfers to a hard disk wait for their turn as in the real engine.

use std::sync::{Arc, Mutex};

use env::disk::{Medium, Shares};
use env::{Monotonic, Priority};
use tokio::sync::oneshot;

use crate::world::{World, lock};

/// The medium of each hard disk.
pub(super) const MEDIUM: Medium = Medium::Rotating;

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
