//! The text and the JSON of a restore. Its plan and its task show the same counts.

use proto::text::quoted;
use proto::wire;
use serde::Serialize;

use crate::shared::output::{count, exact_time, labelled, size};

/// `bucket dijon/share as of 2026-12-24T17:00:00Z`.
pub(crate) fn subject(restore: &wire::Restore) -> String {
    let wire::Restore { tenant, bucket, into, .. } = restore;
    let source =
        if bucket.is_empty() { format!("tenant {tenant}") } else { format!("bucket {tenant}/{bucket}") };
    let target = if into.is_empty() { String::new() } else { format!(" into bucket {into}") };
    let (part, time) = (restore.part_text(), exact_time(restore.as_of_ms));
    if !restore.is_by_author() {
        return format!("{part}{source} as of {time}{target}");
    }
    let authors = Vec::from_iter(restore.authors.iter().map(ToString::to_string)).join(" and ");
    format!("{part}{source} without the changes by {authors} after {time}")
}

/// The results of a task so far; none unless it is a restore.
pub(crate) fn result_text(task: &wire::Task) -> Vec<String> {
    let Some(restore) = &task.restore else { return Vec::new() };
    let counts = task.restored.as_ref().and_then(|progress| progress.counts.clone()).unwrap_or_default();
    let mut lines = counts_text(restore, &counts);
    if counts.buckets > 0 {
        lines.push(labelled("buckets", &format!("{} had changed", counts.buckets)));
    }
    if counts.buckets_differing > 0 {
        let buckets = count(counts.buckets_differing, "bucket");
        let text = format!(
            "in {buckets}, versioning, object lock or the default retention could not be put back; --dry-run names them"
        );
        lines.push(labelled("warning", &text));
    }
    lines
}

/// The arguments and the results of a task, if it is a restore.
pub(crate) fn result_json(task: &wire::Task) -> Option<RestoreJson> {
    let restore = task.restore.as_ref()?;
    let counts = task.restored.as_ref().and_then(|progress| progress.counts.clone()).unwrap_or_default();
    Some(RestoreJson {
        as_of_ms: restore.as_of_ms,
        remove_newer: restore.removes_newer,
        unlocks: restore.unlocks,
        into: Some(restore.into.clone()).filter(|into| !into.is_empty()),
        by: restore.authors.iter().map(wire::Actor::word).collect(),
        prepared_since_ms: Some(restore.prepared_ms).filter(|ms| *ms != 0),
        undo_edits: restore.undoes_edits,
        counts: counts_json(&counts),
    })
}

/// The arguments of a restore, and its results so far.
#[derive(Serialize)]
pub(crate) struct RestoreJson {
    as_of_ms: u64,
    remove_newer: bool,
    unlocks: bool,
    into: Option<String>,
    by: Vec<String>,
    prepared_since_ms: Option<u64>,
    undo_edits: bool,
    counts: CountsJson,
}

/// `2 keys, such as "share/a", "share/b"`.
pub(crate) fn newer_keys(counts: &wire::RestoreCounts) -> String {
    let (keys, examples) =
        (count(counts.newer_keys, "key"), counts.newer_examples.iter().map(quoted).collect::<Vec<_>>());
    if examples.is_empty() { keys } else { format!("{keys}, such as {}", examples.join(", ")) }
}

/// The same lines describe a plan and a result.
pub(crate) fn counts_text(restore: &wire::Restore, counts: &wire::RestoreCounts) -> Vec<String> {
    let line = |label: &str, number: u64, text: String| (number > 0).then(|| labelled(label, &text));
    let (objects, older) = (count(counts.objects, "object"), count(counts.older_versions, "older version"));
    let newer = if restore.removes_newer { "" } else { "; only --remove-newer deletes them" };
    let lines = [
        Some(labelled("restores", &format!("{objects} with {}, and {older}", size(counts.bytes)))),
        line("copies", counts.copies, copies_text(restore, counts.copies)),
        line("tags", counts.tags, format!("of {}", count(counts.tags, "version"))),
        line("ACLs", counts.acls, format!("of {}", count(counts.acls, "version"))),
        line("locks", counts.locks, format!("of {}", count(counts.locks, "version"))),
        line(
            if restore.removes_newer { "removes" } else { "keeps" },
            counts.newer_keys,
            format!("{}, which did not exist then{newer}", newer_keys(counts)),
        ),
        line(
            "deletes",
            counts.removed_versions,
            format!("{}, with a grace period", count(counts.removed_versions, "newer version")),
        ),
        line("unlocks", counts.unlocked, format!("later locks and default retentions: {}", counts.unlocked)),
        line("keeps", counts.locks_kept, format!("later locks on {}", count(counts.locks_kept, "version"))),
        line("keeps", counts.edited, format!("the later edits of {}", count(counts.edited, "file"))),
        line(
            "unknown",
            counts.without_author,
            format!("the authors of {} from before level 5", count(counts.without_author, "version")),
        ),
    ];
    lines.into_iter().flatten().collect()
}

/// Programs that read a table as of a time, or address versions by their ids, rely on both.
fn copies_text(restore: &wire::Restore, copies: u64) -> String {
    let text = format!("{}, with a new time and id, since a newer version stays", count(copies, "object"));
    if restore.removes_newer || restore.is_by_author() {
        return text;
    }
    format!("{text}; with --remove-newer, they keep both")
}

pub(crate) fn counts_json(counts: &wire::RestoreCounts) -> CountsJson {
    let examples = counts.newer_examples.iter().map(|path| String::from_utf8_lossy(path).into_owned());
    CountsJson {
        versions_read: counts.versions_read,
        objects: counts.objects,
        bytes: counts.bytes,
        older_versions: counts.older_versions,
        newer_keys: counts.newer_keys,
        newer_examples: examples.collect(),
        removed_versions: counts.removed_versions,
        tags: counts.tags,
        locks: counts.locks,
        unlocked: counts.unlocked,
        locks_kept: counts.locks_kept,
        buckets: counts.buckets,
        buckets_differing: counts.buckets_differing,
        acls: counts.acls,
        copies: counts.copies,
        edited: counts.edited,
        losses_left: counts.losses_left,
        own_work: counts.own_work,
        unknown_changes: counts.unknown_changes,
        without_author: counts.without_author,
    }
}

/// The changes that a restore plans or has made.
#[derive(Serialize)]
pub(crate) struct CountsJson {
    versions_read: u64,
    objects: u64,
    bytes: u64,
    older_versions: u64,
    newer_keys: u64,
    newer_examples: Vec<String>,
    removed_versions: u64,
    tags: u64,
    locks: u64,
    unlocked: u64,
    locks_kept: u64,
    buckets: u64,
    buckets_differing: u64,
    acls: u64,
    copies: u64,
    edited: u64,
    losses_left: u64,
    own_work: u64,
    unknown_changes: u64,
    without_author: u64,
}
