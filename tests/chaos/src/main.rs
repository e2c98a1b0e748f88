//! The chaos test: a cluster of the real programs, under a schedule of faults that a seed decides.
//!
//! The simulator cannot reach the gateway's HTTP layer, `os`, real timers, the kernel's network and file systems, or the
//! released programs. This test does, and gives the history of its clients to the simulator's checkers ([`history`]).
//!
//! * [`schedule`]: the rounds of faults of a seed.
//! * [`cluster`]: the machines, their network and their volumes.
//! * [`clients`]: the [`load`] of the library, and clients of S3 beside it.
//! * [`faults`]: failures, and the procedures of operators.
//! * [`journal`]: the events and findings of a run, which [`page`] draws.
//! * [`run`]: the phases of a run. [`sandbox`] starts each run in its own process and namespaces.
//!
//! docs/users/chaos-tests.md is the manual.

// This program uses real processes, files and clocks.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod arguments;
mod clients;
mod cluster;
mod faults;
mod journal;
mod page;
mod run;
mod sandbox;
mod schedule;
mod system;

use std::panic::catch_unwind;
use std::process::ExitCode;

use anyhow::anyhow;
use clap::{CommandFactory, Parser};

use arguments::Arguments;

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    // A panic would exit with 101, which means that a daemon has crashed.
    let result = match catch_unwind(|| execute(&arguments)) {
        Ok(result) => result,
        Err(_) => Err(anyhow!("the test itself has panicked")),
    };
    match result {
        Ok(status) => ExitCode::from(status),
        Err(error) => {
            eprintln!("cadole-chaos: {error:#}");
            ExitCode::from(journal::NO_VERDICT)
        }
    }
}

/// Returns the exit status.
fn execute(arguments: &Arguments) -> anyhow::Result<u8> {
    if let Some(dir) = &arguments.manual {
        clap_mangen::generate_to(Arguments::command(), dir)?;
        return Ok(0);
    }
    // The program starts itself again for each seed, inside a sandbox.
    match sandbox::inside() {
        Some((seed, abilities)) => run::run(arguments, seed, abilities),
        None => sandbox::run_all(arguments),
    }
}
