//! Files with a new secret key.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use anyhow::{Context, ensure};
use env::Rng;
use os::rng::OsRng;
use proto::text::hex;

use super::new_file::{self, Finished};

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

/// Writes a new file, which only its owner can read, and creates its directory. The file and its name are durable when this returns.
///
/// # Errors
///
/// As [`create`].
pub(crate) fn write(file: &Path, text: &str) -> anyhow::Result<()> {
    let directory = os::file::directory_of(file);
    let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
    created.with_context(|| format!("cannot create {}", directory.display()))?;
    ensure!(
        new_file::write_private(file, text.as_bytes())? == Finished::Done,
        "{} exists, and is not overwritten, because secrets may be encrypted with it",
        file.display()
    );
    Ok(())
}
