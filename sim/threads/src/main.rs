//! Runs the code that threads share under the schedules of [Loom](https://docs.rs/loom).
//!
//! The simulator has one thread, and a test on real threads meets a rare schedule only by luck. Loom runs a small scenario again
//! and again, and switches the threads at other locks and atomics each time. A scenario fails if an assertion fails, or if a thread
//! waits for ever.
//!
//! The checked code is the product's own: `#[path]` includes its files, which have no line for this purpose. They import `std`,
//! `tokio`, `env`, `io_uring` and `rustix` as always, and get the crates in `stand-ins` under these names. If a change of such a file
//! needs an item that a stand-in lacks, this crate stops compiling: add the item there.
//!
//! The modules `blocking`, `disk` and `fatal` stand in for the neighbours that the files of `os` import.

extern crate kernel as io_uring;
extern crate kernel as rustix;

mod blocking;
mod checks;
#[path = "../../../node/src/coalesce.rs"]
mod coalesce;
mod disk;
mod explore;
mod fatal;
#[path = "../../../os/src/flush.rs"]
mod flush;
mod task;

use std::process::ExitCode;

/// The arguments are the most preemptions in a bounded check, and a text that the names of the checks have to contain.
fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1);
    let Some(Ok(preemptions_max)) = arguments.next().map(|number| number.parse()) else {
        eprintln!("usage: cadole-threads PREEMPTIONS [FILTER]");
        return ExitCode::FAILURE;
    };
    let filter = arguments.next().unwrap_or_default();
    let all = [disk::checks::ALL, checks::flush::ALL, checks::pool::ALL, checks::fair::ALL];
    let chosen = Vec::from_iter(all.into_iter().flatten().filter(|check| check.name.contains(&filter)));
    if chosen.is_empty() {
        eprintln!("no check has `{filter}` in its name");
        return ExitCode::FAILURE;
    }
    explore::exit_on_failure();
    for check in chosen {
        check.explore(preemptions_max);
    }
    ExitCode::SUCCESS
}
