//! The promises of a disk's ring.
//!
//! Each check also shows that every caller gets an answer, that no wake-up is lost, that no buffer is freed while the kernel has it,
//! and that the thread ends after the disk is closed.

use std::os::fd::AsRawFd;
use std::time::Duration;

use env::Priority;
use env::disk::Medium;
use kernel::{Kernel, Pace};
use loom::thread;
use rustix::io::Errno;

use super::engine::IoFailure;
use super::file::{Disk, OsFile};
use super::ring::Ring;
use super::transfer::Transfer;
use crate::explore::Schedules::{All, Bounded};
use crate::explore::{Check, reach};
use crate::task::{begin, block_on};

/// The most bytes that may wait for a disk.
const LOAD_BYTES_MAX: usize = 256 << 20;

pub(crate) const ALL: &[Check] = &[
    Check { name: "ring-close-quick", schedules: All, scenario: || close(Pace::Quick), outcomes: &[] },
    Check { name: "ring-close-slow", schedules: All, scenario: || close(Pace::Slow), outcomes: &[] },
    Check { name: "ring-close-file", schedules: All, scenario: close_file, outcomes: &[] },
    Check { name: "ring-give-up", schedules: All, scenario: give_up, outcomes: &["written", "skipped"] },
    Check { name: "ring-end", schedules: All, scenario: end, outcomes: &["written", "skipped"] },
    Check { name: "ring-order-quick", schedules: Bounded, scenario: || order(Pace::Quick), outcomes: ORDERS },
    Check { name: "ring-order-slow", schedules: Bounded, scenario: || order(Pace::Slow), outcomes: ORDERS },
    Check { name: "ring-limit", schedules: Bounded, scenario: limit, outcomes: &["refused", "both served"] },
    Check { name: "ring-limit-freed", schedules: Bounded, scenario: limit_freed, outcomes: &[] },
    Check { name: "ring-flush", schedules: Bounded, scenario: flush, outcomes: &["shared", "apart"] },
    Check {
        name: "ring-flush-fails",
        schedules: Bounded,
        scenario: flush_fails,
        outcomes: &["shared", "apart"],
    },
    Check { name: "ring-flush-behind", schedules: Bounded, scenario: flush_behind, outcomes: &["behind"] },
    Check { name: "ring-hang", schedules: Bounded, scenario: hang, outcomes: &[] },
    Check { name: "ring-stuck", schedules: Bounded, scenario: stuck, outcomes: &["refused", "accepted"] },
];

const ORDERS: &[&str] = &["before", "between", "after"];

/// A disk is stuck after one wait has timed out.
fn start(pace: Pace) -> Ring {
    Kernel::get().set_pace(pace);
    Ring::start(Duration::from_secs(1), Medium::Solid).unwrap()
}

/// The first file of a new disk.
fn open(pace: Pace) -> OsFile {
    OsFile::open(Disk::open(Some(start(pace))), 1)
}

/// Writes a batch of one transfer. The caller has to get its own transfer back.
async fn write(file: &OsFile, offset: u64, bytes: usize) -> Result<(), IoFailure> {
    let ended = file.ring().transfer(file, vec![Transfer::write(offset, bytes)], Priority::Client).await?;
    let [(0, transfer, result)] = &ended[..] else { panic!("the answer to one transfer is {ended:?}") };
    assert_eq!(transfer.offset(), offset, "a caller has the answer of another one");
    *result
}

/// The thread has let go of the file when the caller has its answer. So the caller can close the disk, and open it again at once.
fn close(pace: Pace) {
    let file = open(pace);
    block_on(write(&file, 1, 1)).unwrap();
    assert!(file.close(), "the thread holds the file after its answer");
}

/// The kernel lets go of a closed file, although no other work wakes the thread.
fn close_file() {
    let file = open(Pace::Quick);
    let _disk = file.disk().clone();
    block_on(file.ring().flush(&file)).unwrap();
    assert!(file.close(), "the thread holds the file after its answer");
    Kernel::get().wait_until_asleep();
    assert_eq!(Kernel::get().registered_files(), [], "the ring keeps a closed file open");
}

/// A caller gives up, and closes the disk. The thread may hold the last file then, and has to end itself.
fn give_up() {
    let file = open(Pace::Slow);
    drop(begin(write(&file, 1, 1)));
    drop(file);
    note_abandoned_write();
}

/// The thread outlives its ring until the kernel has returned all buffers.
fn end() {
    let ring = start(Pace::Slow);
    let file = OsFile::open(Disk::open(None), 1);
    Kernel::get().hang(file.as_raw_fd());
    drop(begin(ring.transfer(&file, vec![Transfer::write(1, 1)], Priority::Client)));
    drop(ring);
    // If the thread skips the write after the end, it sleeps until its next look at the disk.
    Kernel::get().allow_timeouts(1);
    Kernel::get().resume();
    note_abandoned_write();
}

fn note_abandoned_write() {
    std::thread::join_detached();
    reach(if Kernel::get().is_complete(1) { "written" } else { "skipped" });
}

/// Each write of two callers goes to the disk once, and ends before its answer. The writes of one caller keep their order.
fn order(pace: Pace) {
    let file = open(pace);
    let other = thread::spawn({
        let file = file.clone();
        move || block_on(write(&file, 3, 1)).unwrap()
    });
    let first = begin(write(&file, 1, 1));
    let second = begin(write(&file, 2, 1));
    first.finish().unwrap();
    assert!(Kernel::get().is_complete(1), "a write is answered before its end");
    second.finish().unwrap();
    other.join().unwrap();
    match Kernel::get().submitted_writes()[..] {
        [3, 1, 2] => reach("before"),
        [1, 3, 2] => reach("between"),
        [1, 2, 3] => reach("after"),
        ref writes => panic!("the disk got the writes {writes:?}"),
    }
}

/// Two callers race for room that only one of them can have. A refused write is not done, and leaves no load behind.
fn limit() {
    const BYTES: usize = LOAD_BYTES_MAX / 2 + 1;
    let file = open(Pace::Slow);
    let other = thread::spawn({
        let file = file.clone();
        move || block_on(write(&file, 2, BYTES))
    });
    let own = block_on(write(&file, 1, BYTES));
    let results = [own, other.join().unwrap()];
    match (results, &Kernel::get().submitted_writes()[..]) {
        ([Ok(()), Err(IoFailure::Busy)], [1]) | ([Err(IoFailure::Busy), Ok(())], [2]) => reach("refused"),
        ([Ok(()), Ok(())], [1, 2] | [2, 1]) => {
            assert_eq!(Kernel::get().calls_max(), 1, "the disk had both writes at once");
            reach("both served");
        }
        (results, writes) => panic!("the results are {results:?}, and the disk got {writes:?}"),
    }
    // The rest only measures the load, so one schedule is enough.
    loom::stop_exploring();
    Kernel::get().hang(file.as_raw_fd());
    let fitting = [begin(write(&file, 3, LOAD_BYTES_MAX - 1)), begin(write(&file, 4, 1))];
    assert_eq!(block_on(write(&file, 5, 1)), Err(IoFailure::Busy), "the load is too low");
    Kernel::get().resume();
    for write in fitting {
        assert_eq!(write.finish(), Ok(()), "the load is too high");
    }
}

/// A caller that has its answer no longer counts in the load, so its next write is not refused because of the last one.
fn limit_freed() {
    let file = open(Pace::Quick);
    for offset in [1, 2] {
        assert_eq!(block_on(write(&file, offset, LOAD_BYTES_MAX)), Ok(()));
    }
}

/// A flush covers the caller's write, also if another caller shares it.
fn flush() {
    let file = open(Pace::Slow);
    let other = thread::spawn({
        let file = file.clone();
        move || block_on(file.ring().flush(&file)).unwrap()
    });
    block_on(write(&file, 1, 1)).unwrap();
    block_on(file.ring().flush(&file)).unwrap();
    assert!(Kernel::get().is_durable(1), "a flush has missed an earlier write");
    other.join().unwrap();
    reach(if Kernel::get().flushes() == 1 { "shared" } else { "apart" });
}

/// A flush that began before the end of a write does not answer the flush after that write.
fn flush_behind() {
    let file = open(Pace::Slow);
    Kernel::get().hang(file.as_raw_fd());
    let early = begin(file.ring().flush(&file));
    Kernel::get().wait_until_asleep();
    let written = begin(write(&file, 1, 1));
    Kernel::get().wait_until_asleep();
    // The disk has both calls now, and completes the write first.
    Kernel::get().resume();
    written.finish().unwrap();
    let late = begin(file.ring().flush(&file));
    if Kernel::get().flushes() == 0 {
        reach("behind");
    }
    late.finish().unwrap();
    assert!(Kernel::get().is_durable(1), "a flush has missed an earlier write");
    early.finish().unwrap();
}

/// The kernel reports a lost page to one flush only. So the disk is marked before any caller has an answer.
fn flush_fails() {
    fn flush(file: &OsFile) -> Result<(), IoFailure> {
        let result = block_on(file.ring().flush(file));
        assert!(file.disk().broken.check().is_err(), "a flush is answered before the failure is noted");
        result
    }
    let file = open(Pace::Slow);
    Kernel::get().fail_flush(Errno::IO);
    let other = thread::spawn({
        let file = file.clone();
        move || flush(&file)
    });
    let results = [flush(&file), other.join().unwrap()];
    let failures = results.iter().filter(|result| **result == Err(IoFailure::Errno(Errno::IO))).count();
    match (failures, Kernel::get().flushes()) {
        (2, 1) => reach("shared"),
        (1, 2) => reach("apart"),
        (_, flushes) => panic!("{flushes} flushes have the results {results:?}"),
    }
}

/// New work wakes a thread that waits for a call which hangs.
fn hang() {
    let hanging = open(Pace::Slow);
    let healthy = OsFile::open(hanging.disk().clone(), 2);
    Kernel::get().hang(hanging.as_raw_fd());
    let late = begin(write(&hanging, 1, 1));
    block_on(write(&healthy, 2, 1)).unwrap();
    Kernel::get().resume();
    late.finish().unwrap();
}

/// A stuck disk fails all callers, also one that arrives just then. It refuses new work before a caller has its error, and serves
/// again after the kernel has answered.
fn stuck() {
    let file = open(Pace::Quick);
    Kernel::get().hang(file.as_raw_fd());
    Kernel::get().allow_timeouts(1);
    let other = thread::spawn({
        let file = file.clone();
        move || block_on(file.ring().flush(&file))
    });
    assert_eq!(block_on(write(&file, 1, 1)), Err(IoFailure::Stuck(1)));
    assert_eq!(file.ring().check(), Err(IoFailure::Stuck(1)), "a stuck disk accepts work");
    assert_eq!(block_on(write(&file, 2, 1)), Err(IoFailure::Stuck(1)));
    assert_eq!(other.join().unwrap(), Err(IoFailure::Stuck(1)));
    Kernel::get().resume();
    Kernel::get().wait_until_asleep();
    assert_eq!(file.ring().check(), Ok(()), "a disk stays stuck after its answer");
    assert!(!Kernel::get().is_complete(2), "a stuck disk has accepted a write");
    reach(if Kernel::get().flushes() == 0 { "refused" } else { "accepted" });
}
