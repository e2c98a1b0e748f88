//! Prints the public API of a library, from the JSON that rustdoc has written for it. `cargo xtask api` runs this program.
//!
//! Each line of a [`listing`] is one promise to the programs that use the library. So a version is compatible with a release if
//! its listing has all lines of the release's listing.

// A command-line tool: it reads files.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod listing;
mod paths;

use std::path::PathBuf;
use std::process::ExitCode;

/// The exit status for JSON in a format that `public-api` does not know. The format changes with the version of Rust.
const UNKNOWN_FORMAT: u8 = 3;

fn main() -> ExitCode {
    let Some(file) = std::env::args_os().nth(1).map(PathBuf::from) else {
        eprintln!("usage: cadole-api RUSTDOC.json");
        return ExitCode::FAILURE;
    };
    match listing::of(&file) {
        Ok(lines) => {
            for line in lines {
                println!("{line}");
            }
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("cadole-api: {}: {error:#}", file.display());
            match error.downcast_ref() {
                Some(public_api::Error::SerdeJsonError(_)) => ExitCode::from(UNKNOWN_FORMAT),
                _ => ExitCode::FAILURE,
            }
        }
    }
}
