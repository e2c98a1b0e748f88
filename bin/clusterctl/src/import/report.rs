//! The plan and the result of an import as text.

use import::{Counts, Problem};
use proto::printable;
use proto::text::quoted;

use super::Import;
use crate::shared::output::{count, size};

/// The first lines of the plan.
pub(super) fn heading(import: &Import, with_versions: bool) -> String {
    let settings = import.settings();
    let mut text = format!("from        {}\ninto        {}", import.source().address, import.to());
    for (applies, words) in [
        (settings.name.is_empty(), "; it is created"),
        (import.lacks_versioning(), "; it gets versioning"),
        (import.lacks_lock(), "; it gets object lock"),
        (settings.encrypts, "; it encrypts all copies"),
        (!settings.expiry.is_empty(), "; its expiry rules count from the source's times"),
    ] {
        text.extend(applies.then_some(words));
    }
    let exposure = settings.exposure();
    if exposure.has_prefixes() {
        text.push_str(&format!("\npublic      {exposure}"));
    }
    if with_versions {
        text.push_str("\nwarning     versions get new ids: programs that store version ids, such as Grist, must copy their data themselves");
    } else {
        text.push_str("\nleaves      older versions and delete markers, if the source has any; only a first import can add --versions");
    }
    text
}

pub(super) fn counts(counts: &Counts, is_plan: bool) -> String {
    let line = |label: &str, number, noun, rest: &str| format!("{label:12}{}{rest}", count(number, noun));
    let [copy, update, delete, overwrite] = if is_plan {
        ["copy", "update", "delete", "overwrite"]
    } else {
        ["copied", "updated", "deleted", "overwrote"]
    };
    let mut lines = vec![
        line("source", counts.source_versions, "version", &format!(", {}", size(counts.source_bytes))),
        line(copy, counts.copied, "version", &format!(", {}", size(counts.copied_bytes))),
    ];
    for (label, number, noun, rest) in [
        (
            "new ETags",
            counts.new_etags,
            "version",
            " without an MD5 to check; --compare-bytes checks the copies",
        ),
        (update, counts.updated, "version", " with other tags or another lock"),
        (delete, counts.deleted, "version", " that the source no longer has"),
        (overwrite, counts.overwritten, "key", " with a change of another writer"),
        ("equal", counts.equal, "version", ""),
        (
            "only here",
            counts.surplus,
            "version",
            " that the source no longer has; --delete follows the source",
        ),
        ("others", counts.foreign, "version", " of other writers"),
        ("failed", counts.failed, "problem", ":"),
    ] {
        lines.extend((number > 0).then(|| line(label, number, noun, rest)));
    }
    for Problem { key, version_id, reason } in &counts.problems {
        let version = version_id.as_ref().map(|id| format!(", version {id}")).unwrap_or_default();
        lines.push(printable(&format!("  {}{version}: {reason}", quoted(key))).into_owned());
    }
    lines.join("\n")
}
