//! Threads of Loom. All of them take turns on one real thread.

use std::cell::RefCell;
use std::io;

use loom::thread::JoinHandle;

thread_local! {
    static DETACHED: RefCell<Vec<JoinHandle<()>>> = const { RefCell::new(Vec::new()) };
}

/// Starts a thread that its owner does not join.
#[derive(Default)]
pub struct Builder(());

impl Builder {
    /// A builder with the default settings.
    pub fn new() -> Self {
        Self(())
    }

    /// Loom's reports have numbers instead of names.
    pub fn name(self, _name: String) -> Self {
        self
    }

    /// Starts the thread. This never fails.
    pub fn spawn(self, run: impl FnOnce() + 'static) -> io::Result<()> {
        let thread = loom::thread::spawn(run);
        DETACHED.with_borrow_mut(|threads| threads.push(thread));
        Ok(())
    }
}

/// Waits for all threads of [`Builder`]. If one of them never ends, Loom reports a deadlock.
pub fn join_detached() {
    while let Some(thread) = DETACHED.with_borrow_mut(Vec::pop) {
        thread.join().expect("a panic ends the process");
    }
}
