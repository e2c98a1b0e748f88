//! The operators' tool of Cadole.
//!
//! The modules form three layers, and imports lead only downwards:
//!
//! - [`cli`] parses the command line, and leads each top-level word to its module.
//! - Each top-level word of `clusterctl --help` has a module of its name, such as [`tenant`] or [`can_stop`]. It has the
//!   subcommands and flags of the word, their work, their text, and the types of their JSON replies.
//! - [`shared`] has the parts that several commands use: the connection, output, questions, approvals and files.
//!
//! A command may build on another one, as `disk drain` does on [`task`], but they must form no cycle. If two commands need each
//! other, move their common part to [`shared`]. The tests in `layers.rs` enforce these rules.

// A tool for operators: it reads files and clocks.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod approve;
mod audit;
mod bench;
mod bucket;
mod can_stop;
mod cert;
mod cli;
mod completions;
mod disk;
mod energy;
mod group;
mod health;
mod import;
#[cfg(test)]
mod layers;
mod lock;
mod maintenance;
mod meta;
mod node;
mod object;
mod offline;
mod plan;
mod portal;
mod profile;
mod protect;
mod prove;
mod rebalance;
mod recode;
mod recover;
mod s3;
mod scrub;
mod shared;
mod status;
mod task;
mod tenant;
mod tree;
mod upgrade;
mod upload;
mod usage;
mod vault;
mod whatif;

use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::Duration;

use proto::ErrorCode;
use tracing_subscriber::filter::{EnvFilter, LevelFilter};

use crate::cli::Command;
use crate::shared::approval::Pending;
use crate::shared::exit::{EXIT_NOT_FOUND, EXIT_WAITS, code_of};
use crate::shared::json::ErrorJson;
use crate::shared::output;
use crate::shared::output::Format;
use crate::shared::session::Session;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let (arguments, notice) = cli::parse(std::env::args_os()).unwrap_or_else(|error| error.exit());
    notice.inspect(|text| output::note(text));
    let format = if arguments.json { Format::Json } else { Format::Text };
    let session = Session {
        config: arguments.config,
        tenant: arguments.tenant,
        timeout: Duration::from_secs(arguments.timeout),
        format,
    };
    if let Err(error) = init_log(&arguments.command) {
        return fail(&session, &error);
    }
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return fail(&session, &error.into()),
    };
    match runtime.block_on(cli::run(&session, arguments.command)) {
        Ok(code) => code,
        Err(error) if error.is::<Pending>() => ExitCode::from(EXIT_WAITS),
        Err(error) => fail(&session, &error),
    }
}

/// A service logs like a daemon. Other commands log only errors.
fn init_log(command: &Command) -> anyhow::Result<()> {
    let filter = |level: LevelFilter| {
        EnvFilter::builder().with_default_directive(level.into()).with_env_var("CADOLE_LOG").from_env_lossy()
    };
    if let Command::Vault(command) = command
        && let Some(log) = command.service_log(filter(LevelFilter::INFO).to_string())
    {
        return daemon::logging::init_log(&log);
    }
    tracing_subscriber::fmt()
        .log_internal_errors(false)
        .with_env_filter(filter(LevelFilter::ERROR))
        .with_ansi(std::io::stderr().is_terminal())
        .with_writer(std::io::stderr)
        .init();
    Ok(())
}

fn fail(session: &Session, error: &anyhow::Error) -> ExitCode {
    if session.format == Format::Json {
        let code = code_of(error).map(ErrorCode::name);
        let text = proto::text::with_causes(error.as_ref());
        session.format.print(&ErrorJson { error: text, code }, String::new);
    } else {
        output::complain(error);
    }
    match code_of(error) {
        Some(ErrorCode::NoSuchTenant | ErrorCode::NoSuchBucket | ErrorCode::NoSuchObject) => {
            ExitCode::from(EXIT_NOT_FOUND)
        }
        _ => ExitCode::FAILURE,
    }
}
