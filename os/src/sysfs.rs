//! Reads the directories and attributes of the kernel's sysfs. An entry that cannot be read counts as absent.

use std::fs;
use std::path::{Path, PathBuf};

/// The entries of a directory, in order.
pub(crate) fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let mut all =
        Vec::from_iter(fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()));
    all.sort();
    all.into_iter()
}

/// The text of an attribute, without padding. `None` if it is empty.
pub(crate) fn text(file: &Path) -> Option<String> {
    text_behind(file, 0)
}

/// The text of an attribute that begins with a binary header.
pub(crate) fn text_behind(file: &Path, header_bytes: usize) -> Option<String> {
    let bytes = fs::read(file).ok()?;
    let text = String::from_utf8_lossy(bytes.get(header_bytes..)?);
    Some(text.trim_matches(|letter: char| letter.is_whitespace() || letter == '\0').to_owned())
        .filter(|text| !text.is_empty())
}
