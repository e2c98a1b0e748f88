//! The daemon of Cadole.

// The binaries access the machine directly.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::io::{self, Write};
use std::process::ExitCode;

use anyhow::Context;
use cadoled::arguments::{Arguments, Command, ConfigCommand};
use cadoled::daemon::{End, MissingDisks, check_aloud, run_meta, run_node};
use cadoled::{ca, dev, init, setup};
use clap::{CommandFactory, Parser};
use proto::text::with_causes;

/// The daemon allocates several times for each packet. With the system's allocator, allocation took 5 % of the
/// processor time of nodes that reconstruct shards.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    match run(Arguments::parse().command) {
        Ok(end) => ExitCode::from(end.exit_status()),
        Err(error) => {
            daemon::logging::print_fatal(&format!("cadoled: {}", with_causes(error.as_ref())));
            ExitCode::FAILURE
        }
    }
}

fn run(command: Command) -> anyhow::Result<End> {
    let printed = match command {
        Command::Meta { config } => return run_meta(&config),
        Command::Node { config } => return run_node(&config),
        Command::Init(arguments) => init::run(&arguments)?,
        Command::Setup(command) => setup::run(&command)?,
        Command::Join { config, token_file } => ca::join(&config, &token_file)?,
        Command::Dev(arguments) => dev::run(&arguments)?,
        Command::Ca(command) => ca::run(&command)?,
        Command::Config(ConfigCommand::Check { file, allow_missing_disks }) => check_aloud(
            &file,
            if allow_missing_disks { MissingDisks::Allowed } else { MissingDisks::Refused },
        )?,
        Command::Config(ConfigCommand::Chown { file, root }) => init::users::run(&file, &root)?,
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Arguments::command(), "cadoled", &mut script);
            String::from_utf8(script)?
        }
        Command::Manual { directory } => {
            clap_mangen::generate_to(Arguments::command(), directory).map(|()| String::new())?
        }
    };
    if !printed.is_empty() {
        match writeln!(io::stdout(), "{printed}") {
            // The reader of a pipe, such as `head`, may close it early. That is not a failure.
            Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
                return Err(error).context("cannot write to standard output");
            }
            _ => {}
        }
    }
    Ok(End::Stopped)
}
