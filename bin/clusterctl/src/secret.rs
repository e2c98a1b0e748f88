//! Files with a new secret key.

use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use anyhow::{Context, anyhow};
use env::Rng;
use os::rng::OsRng;
use proto::text::hex;

use crate::new_file::parent;

/// Writes 32 random bytes as hexadecimal digits into a new file, which only its owner can read.
///
/// # Errors
///
/// When the file exists, or cannot be written.
pub(crate) fn create(file: &Path) -> anyhow::Result<()> {
    let mut random = [0; 32];
    OsRng::new().fill(&mut random);
    write(file, &(hex(&random) + "\n"))
}

/// Writes a new file, which only its owner can read. The file and its name are durable when this returns.
///
/// # Errors
///
/// As [`create`].
pub(crate) fn write(file: &Path, text: &str) -> anyhow::Result<()> {
    let written =
        OpenOptions::new().write(true).create_new(true).mode(0o600).open(file).and_then(|mut made| {
            made.write_all(text.as_bytes())?;
            made.sync_all()?;
            File::open(parent(file))?.sync_all()
        });
    match written {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Err(anyhow!(
            "{} exists, and is not overwritten, because secrets may be encrypted with it",
            file.display()
        )),
        written => written.with_context(|| format!("cannot write {}", file.display())),
    }
}
