//! The promises of the pool of buffers. The checks use the two largest classes, whose slabs have few pieces.

use std::cell::RefCell;
use std::ops::Range;

use env::buf::{self, AlignedBuf};
use loom::thread;

use crate::explore::Schedules::All;
use crate::explore::{Check, reach};

const SLAB_BYTES: usize = 32 << 20;
const LARGE: Class = Class { bytes: (8 << 20) + buf::ALIGN_BYTES, pieces: 3 };
const MEDIUM: Class = Class { bytes: (4 << 20) + buf::ALIGN_BYTES, pieces: 7 };

pub(crate) const ALL: &[Check] = &[
    Check { name: "pool-first-use", schedules: All, scenario: first_use, outcomes: &[] },
    Check {
        name: "pool-last-piece",
        schedules: All,
        scenario: last_piece,
        outcomes: &["reused", "own memory"],
    },
    Check { name: "pool-grow", schedules: All, scenario: grow, outcomes: &["reused", "grown"] },
    Check { name: "pool-budget", schedules: All, scenario: budget, outcomes: &["large", "medium"] },
];

std::thread_local! {
    /// The addresses of the slabs of the current schedule.
    static SLABS: RefCell<Vec<Range<usize>>> = const { RefCell::new(Vec::new()) };
    /// The addresses of the buffers that are in use.
    static OWNED: RefCell<Vec<Range<usize>>> = const { RefCell::new(Vec::new()) };
}

#[derive(Clone, Copy)]
struct Class {
    bytes: usize,
    pieces: usize,
}

/// A buffer that shares no byte with another one.
struct Owned(AlignedBuf);

impl Owned {
    fn take(class: Class) -> Self {
        let buffer = AlignedBuf::uncleared(class.bytes);
        let own = addresses(buffer.as_slice());
        OWNED.with_borrow_mut(|owned| {
            let overlaps = owned.iter().any(|other| other.start < own.end && own.start < other.end);
            assert!(!overlaps, "two buffers have the same memory");
            owned.push(own);
        });
        Self(buffer)
    }

    fn take_many(class: Class, count: usize) -> Vec<Self> {
        (0..count).map(|_| Self::take(class)).collect()
    }

    fn is_of_slab(&self) -> bool {
        let start = addresses(self.0.as_slice()).start;
        SLABS.with_borrow(|slabs| slabs.iter().any(|slab| slab.contains(&start)))
    }
}

impl Drop for Owned {
    fn drop(&mut self) {
        let own = addresses(self.0.as_slice());
        OWNED.with_borrow_mut(|owned| owned.retain(|other| *other != own));
    }
}

fn addresses(bytes: &[u8]) -> Range<usize> {
    let start = bytes.as_ptr().addr();
    start..start + bytes.len()
}

/// The pool passes each new slab to the advice, which tells the checks about it.
fn start(growth_bytes: usize) {
    SLABS.take();
    buf::advise(|slab| SLABS.with_borrow_mut(|slabs| slabs.push(addresses(slab))));
    buf::allow_growth(growth_bytes);
}

fn slabs() -> usize {
    SLABS.with_borrow(Vec::len)
}

/// Takes all that the class can have, and asserts that these are the pieces of `slabs` slabs.
fn exhaust(class: Class, slabs: usize) {
    let pieces = Owned::take_many(class, slabs * class.pieces);
    assert!(pieces.iter().all(Owned::is_of_slab), "a piece or a part of the budget is lost");
    assert!(!Owned::take(class).is_of_slab(), "the pool has more pieces than its budget allows");
}

/// Three threads meet an empty class. They make one slab, and return all its pieces.
fn first_use() {
    start(0);
    let use_piece = || assert!(Owned::take(LARGE).is_of_slab(), "a free piece is not used");
    let others = [thread::spawn(use_piece), thread::spawn(use_piece)];
    use_piece();
    for other in others {
        other.join().unwrap();
    }
    exhaust(LARGE, 1);
    assert_eq!(slabs(), 1);
}

/// Two threads want the last piece. One of them may get memory of its own, which does not enter the pool.
fn last_piece() {
    start(0);
    let held = Owned::take_many(LARGE, LARGE.pieces - 1);
    let other = thread::spawn(|| Owned::take(LARGE).is_of_slab());
    let own = Owned::take(LARGE).is_of_slab();
    match [own, other.join().unwrap()] {
        [true, true] => reach("reused"),
        [true, false] | [false, true] => reach("own memory"),
        [false, false] => panic!("the last piece is not used"),
    }
    drop(held);
    exhaust(LARGE, 1);
}

/// Two threads find a class exhausted while two pieces return. The class grows by one slab at most, and loses no piece.
fn grow() {
    start(2 * SLAB_BYTES);
    let mut held = Owned::take_many(LARGE, LARGE.pieces);
    let others = [(); 2].map(|()| thread::spawn(|| Owned::take(LARGE)));
    held.truncate(1);
    held.extend(others.map(|other| other.join().unwrap()));
    assert!(held.iter().all(Owned::is_of_slab), "a class does not grow within its budget");
    match slabs() {
        1 => reach("reused"),
        2 => reach("grown"),
        slabs => panic!("{slabs} slabs are made for three buffers"),
    }
    drop(held);
    exhaust(LARGE, 3);
    assert_eq!(slabs(), 3);
}

/// Two classes have separate locks, and race for a budget of one slab. Exactly one of them gets it.
fn budget() {
    start(SLAB_BYTES);
    let _held = [LARGE, MEDIUM].map(|class| Owned::take_many(class, class.pieces));
    let other = thread::spawn(|| Owned::take(MEDIUM));
    let large = Owned::take(LARGE);
    let medium = other.join().unwrap();
    assert_ne!(large.is_of_slab(), medium.is_of_slab(), "the budget is spent twice, or not at all");
    assert_eq!(slabs(), 3);
    reach(if large.is_of_slab() { "large" } else { "medium" });
}
