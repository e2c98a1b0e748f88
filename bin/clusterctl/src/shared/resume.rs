//! The file of `--resume`, which has the progress of a long check.

use std::io::ErrorKind;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use env::Lock;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::new_file;
use super::output::{complain, sorted_json};

const FORMAT: u32 = 1;
const SAVE_EVERY: Duration = Duration::from_secs(2);
const FOREIGN: &str = "the file has no progress of a check: name a new file";

#[derive(Deserialize, Serialize)]
struct Content<T> {
    format: u32,
    subject: Value,
    #[serde(flatten)]
    progress: T,
}

/// Without a path, nothing is kept.
pub(crate) struct ProgressFile<'a> {
    path: Option<&'a Path>,
    /// The cluster and the flags of the check.
    subject: Value,
    next_save: Lock<Instant>,
}

impl<'a> ProgressFile<'a> {
    pub(crate) fn new(path: Option<&'a Path>, subject: &impl Serialize) -> Self {
        Self { path, subject: sorted_json(subject), next_save: Lock::new(Instant::now()) }
    }

    /// Returns the stored progress. A new file gets `first` at once, so that a wrong path fails before the work.
    pub(crate) fn load_or<T: Serialize + DeserializeOwned>(&self, first: T) -> anyhow::Result<T> {
        let Some(path) = self.path else { return Ok(first) };
        let load = || {
            let text = match os::text::read(path) {
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    return self.store(path, &first).map(|()| first);
                }
                read => read?,
            };
            let stored: Content<Value> = serde_json::from_str(&text).context(FOREIGN)?;
            ensure!(
                stored.format == FORMAT && stored.subject == self.subject,
                "the file belongs to another check: give the same flags, or name a new file"
            );
            serde_json::from_value(stored.progress).context(FOREIGN)
        };
        load().with_context(|| path.display().to_string())
    }

    /// Stores the progress, unless that was done a moment ago. A failure is printed, and the check goes on.
    pub(crate) fn save<T: Serialize>(&self, progress: impl FnOnce() -> T) {
        if let Some(path) = self.path.filter(|_| Instant::now() >= *self.next_save.lock()) {
            let stored = self.store(path, &progress()).context("the progress cannot be saved");
            stored.unwrap_or_else(|error| complain(&error));
            *self.next_save.lock() = Instant::now() + SAVE_EVERY;
        }
    }

    pub(crate) fn remove(self) -> anyhow::Result<()> {
        let Some(path) = self.path else { return Ok(()) };
        std::fs::remove_file(path).with_context(|| format!("cannot remove {}", path.display()))
    }

    fn store(&self, path: &Path, progress: &impl Serialize) -> anyhow::Result<()> {
        let content = Content { format: FORMAT, subject: self.subject.clone(), progress };
        new_file::replace(path, &serde_json::to_vec(&content)?, 0o600)
    }
}
