//! What has really happened to each file: who changed it, and whether that was the intruder.
//!
//! The truth comes from the acknowledgements of the clients. It reads no author, no counter and no time of the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use proto::limits::{NULL_VERSION, SCRATCH_MS};

use super::script::{BACKUPS, PRUNED_AFTER_MS};

/// The rules that depend on the age of a version may go either way this near to their limit.
const AGE_ERROR_MS: u64 = 5 * 60_000;

/// The name of a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Path {
    pub(super) bucket: &'static str,
    pub(super) key: String,
}

/// The origin of a version's bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Honest,
    Intruder,
    /// An honest program has read bytes of the intruder, and has saved them again. Only a person can repair such a file.
    Spoilt,
}

/// The one who makes a change.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hand {
    pub(super) key: &'static str,
    pub(super) is_intruder: bool,
}

/// A version that a client has put.
#[derive(Clone, Debug)]
pub(super) struct Content {
    /// The content type, which is different for each put, and determines the bytes.
    pub(super) label: String,
    pub(super) size: u64,
    pub(super) origin: Origin,
    pub(super) key: &'static str,
    pub(super) time_ms: u64,
    /// The id by which clients name the version.
    pub(super) id: u64,
}

/// The intruder has replaced or deleted a version of a file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Damage {
    pub(super) key: &'static str,
    pub(super) disguise: Option<Disguise>,
}

/// The ordinary work that a loss may pass for, by the rules of the manual.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disguise {
    Scratch,
    Routine,
}

#[derive(Clone, Debug, Default)]
pub(super) struct File {
    /// The result of the last honest change. `None` if the file should not exist.
    pub(super) wanted: Option<Content>,
    /// The result of the last change.
    pub(super) present: Option<Content>,
    /// The labels of the honest versions that a bucket with versioning has to keep, by id.
    pub(super) versions: BTreeMap<u64, String>,
    pub(super) damages: Vec<Damage>,
    /// The intruder has put the file while it did not exist, or its program has pruned it since. That destroys nothing.
    pub(super) is_planted: bool,
    /// An honest program has changed the file after the intruder.
    pub(super) is_changed_on_top: bool,
    /// The keys of all honest changes.
    pub(super) honest_keys: BTreeSet<&'static str>,
}

#[derive(Default)]
pub(super) struct Truth {
    pub(super) files: BTreeMap<Path, File>,
    /// The keys that the intruder has tried so far.
    pub(super) stolen: BTreeSet<&'static str>,
    /// The bucket in which a rule of the intruder deletes, and the key that has set it.
    pub(super) rule: Option<(&'static str, &'static str)>,
    /// For each bucket and key: the losses that the manual counts in any case.
    pub(super) counted: BTreeMap<(&'static str, &'static str), u64>,
    /// For each bucket and key, since the last long pause: its young versions that the intruder has taken, less its new files.
    pub(super) missing: BTreeMap<(&'static str, &'static str), i64>,
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.bucket, self.key)
    }
}

impl File {
    pub(super) fn is_attacked(&self) -> bool {
        self.is_planted || !self.damages.is_empty()
    }
}

impl Truth {
    pub(super) fn put(&mut self, hand: Hand, path: &Path, content: Content) {
        let exists = self.files.get(path).is_some_and(|file| file.present.is_some());
        if !exists && let Some(missing) = self.missing.get_mut(&(path.bucket, hand.key)) {
            *missing -= 1;
        }
        if !hand.is_intruder {
            let file = self.change_honestly(hand, path);
            if content.id != NULL_VERSION {
                file.versions.insert(content.id, content.label.clone());
            }
            file.wanted = Some(content.clone());
        } else if exists {
            self.damage(hand.key, path, content.time_ms, false);
        }
        let file = self.files.entry(path.clone()).or_default();
        file.is_planted |= hand.is_intruder && !exists;
        file.present = Some(content);
    }

    /// Records the deletion of a file, or with an `id` of that version.
    pub(super) fn delete(&mut self, hand: Hand, path: &Path, id: u64, time_ms: u64) {
        let file = self.files.entry(path.clone()).or_default();
        let ends_file = file.present.as_ref().is_some_and(|present| id == 0 || present.id == id);
        if !hand.is_intruder {
            // The programs delete by id only files that have one honest version.
            let file = self.change_honestly(hand, path);
            file.versions.remove(&id);
            file.wanted = None;
            // The program has pruned the version below the intruder's, which thus no longer hides anything.
            file.is_planted |=
                !ends_file && file.present.as_ref().is_some_and(|it| it.origin == Origin::Intruder);
        } else if ends_file {
            self.damage(hand.key, path, time_ms, true);
        } else if file.damages.is_empty() {
            // The intruder has taken only an older version.
            file.damages.push(Damage { key: hand.key, disguise: None });
        }
        if ends_file {
            self.files.entry(path.clone()).or_default().present = None;
        }
    }

    /// Records the loss of the present version of a file.
    pub(super) fn damage(&mut self, key: &'static str, path: &Path, time_ms: u64, is_deletion: bool) {
        let file = self.files.entry(path.clone()).or_default();
        let Some(lost) = &file.present else { return };
        let age_ms = time_ms.saturating_sub(lost.time_ms);
        let disguise = if is_deletion && path.bucket == BACKUPS && age_ms + AGE_ERROR_MS >= PRUNED_AFTER_MS {
            Some(Disguise::Routine)
        } else if lost.key == key && age_ms < SCRATCH_MS + AGE_ERROR_MS {
            Some(Disguise::Scratch)
        } else {
            None
        };
        match disguise {
            None => *self.counted.entry((path.bucket, key)).or_default() += 1,
            Some(Disguise::Scratch) => *self.missing.entry((path.bucket, key)).or_default() += 1,
            Some(Disguise::Routine) => {}
        }
        file.damages.push(Damage { key, disguise });
    }

    fn change_honestly(&mut self, hand: Hand, path: &Path) -> &mut File {
        let is_under_rule = self.rule.is_some_and(|(bucket, _)| bucket == path.bucket);
        let file = self.files.entry(path.clone()).or_default();
        // No client learns the moment at which a rule deletes a file.
        file.is_changed_on_top |= file.is_attacked() || (is_under_rule && !file.honest_keys.is_empty());
        file.honest_keys.insert(hand.key);
        file
    }

    /// The files of a bucket that should exist, and whose names begin with this text.
    pub(super) fn wanted(&self, bucket: &str, prefix: &str) -> Vec<(Path, Content)> {
        let files =
            self.files.iter().filter(|(path, _)| path.bucket == bucket && path.key.starts_with(prefix));
        files.filter_map(|(path, file)| Some((path.clone(), file.wanted.clone()?))).collect()
    }
}
