//! The log of a daemon, on standard error.

use std::io::{self, Write};

use anyhow::Context;
use tracing::{Level, Metadata};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::MakeWriter;

use crate::config::{Log, LogFormat};

/// The filter of the configuration.
///
/// # Errors
///
/// When the filter is invalid.
pub fn filter(log: &Log) -> anyhow::Result<EnvFilter> {
    EnvFilter::try_new(&log.level).with_context(|| {
        format!("log.level {:?} is not a valid filter: use, for example, \"info\"", log.level)
    })
}

/// Starts the log with the configured level and format. A line that cannot be written is lost.
///
/// # Errors
///
/// When the filter is invalid.
pub fn init_log(log: &Log) -> anyhow::Result<()> {
    // The library would report a failed write with `eprintln!`, which panics if standard error is full or closed.
    let builder =
        tracing_subscriber::fmt().log_internal_errors(false).with_env_filter(filter(log)?).with_ansi(false);
    match (log.format, is_journal()) {
        (LogFormat::Text, false) => builder.with_writer(io::stderr).init(),
        (LogFormat::Json, false) => builder.with_writer(io::stderr).json().init(),
        // The journal shows the time and the level itself.
        (LogFormat::Text, true) => {
            builder.with_writer(Journal(Level::INFO)).without_time().with_level(false).init()
        }
        (LogFormat::Json, true) => builder.with_writer(Journal(Level::INFO)).json().init(),
    }
    Ok(())
}

/// Writes the error message of a program that is about to exit.
pub fn print_fatal(text: &str) {
    let line = format!("{text}\n");
    // A failed write to standard error cannot be reported anywhere.
    let _ = if is_journal() {
        Journal(Level::ERROR).write_all(line.as_bytes())
    } else {
        io::stderr().write_all(line.as_bytes())
    };
}

/// Whether standard error is the journal. The variable alone may be inherited: see `$JOURNAL_STREAM` in systemd.exec(5).
fn is_journal() -> bool {
    let own = rustix::fs::fstat(io::stderr()).map(|stat| format!("{}:{}", stat.st_dev, stat.st_ino));
    own.is_ok_and(|own| std::env::var("JOURNAL_STREAM") == Ok(own))
}

/// Puts the priority in front of each line, as sd-daemon(3) describes.
struct Journal(Level);

impl Write for Journal {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let prefix = match self.0 {
            Level::ERROR => b"<3>",
            Level::WARN => b"<4>",
            Level::INFO => b"<6>",
            _ => b"<7>",
        };
        let lines: Vec<&[u8]> =
            event.split_inclusive(|byte| *byte == b'\n').flat_map(|line| [prefix, line]).collect();
        io::stderr().write_all(&lines.concat()).map(|()| event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl MakeWriter<'_> for Journal {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        Self(self.0)
    }

    fn make_writer_for(&self, metadata: &Metadata<'_>) -> Self {
        Self(*metadata.level())
    }
}
