//! The files that a restore leaves in doubt, and what the operator can do about each kind.

use proto::text::quoted;
use proto::wire::{self, Doubt, DoubtfulFile};
use serde::Serialize;

use crate::shared::authors::{ActorJson, Authors};
use crate::shared::output::{count, exact_time, labelled};

/// The files of each kind that the text names, unless the operator asks for all.
pub(super) const NAMED_MAX: usize = 20;

/// The files of a plan, with all that is needed to describe them.
pub(super) struct Doubts<'a> {
    pub(super) restore: &'a wire::Restore,
    pub(super) files: &'a [DoubtfulFile],
    pub(super) authors: &'a Authors,
}

/// A file that somebody has to look at.
#[derive(Serialize)]
pub(super) struct FileJson {
    bucket: String,
    key: String,
    doubt: &'static str,
    author: Option<ActorJson>,
    time_ms: u64,
}

fn name(doubt: Doubt) -> &'static str {
    match doubt {
        Doubt::Edited => "edited",
        Doubt::LossLeft => "loss-left",
        Doubt::OwnWork => "own-work",
        Doubt::UnknownChange | Doubt::Unspecified => "no-author",
    }
}

impl Doubts<'_> {
    pub(super) fn to_json(&self) -> Vec<FileJson> {
        let json = |file: &DoubtfulFile| FileJson {
            bucket: file.bucket.clone(),
            key: String::from_utf8_lossy(&file.key).into_owned(),
            doubt: name(file.doubt()),
            author: self.authors.json(file.author),
            time_ms: file.time_ms,
        };
        self.files.iter().map(json).collect()
    }

    /// For each kind: what is in doubt, at most `named_max` files, and the remedy.
    pub(super) fn to_lines(&self, named_max: usize) -> Vec<String> {
        let mut lines = Vec::new();
        for doubt in [Doubt::LossLeft, Doubt::Edited, Doubt::OwnWork, Doubt::UnknownChange] {
            let files = Vec::from_iter(self.files.iter().filter(|file| file.doubt() == doubt));
            if files.is_empty() {
                continue;
            }
            let (finding, remedies) = self.explain(doubt, files.len() as u64);
            lines.push(labelled("doubt", &finding));
            for file in files.iter().take(named_max) {
                let path = quoted([file.bucket.as_bytes(), b"/", &file.key].concat());
                let by = self.authors.text(file.author);
                lines.push(labelled("", &format!("  {path} at {} by {by}", exact_time(file.time_ms))));
            }
            if let Some(more @ 1..) = files.len().checked_sub(named_max) {
                lines.push(labelled("", &format!("  and {more} more; --all-files lists all")));
            }
            lines.extend(remedies.iter().map(|remedy| labelled("", remedy)));
        }
        lines
    }

    fn wider_restores(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (author, wider) in self.restore.widened_by_author(self.files, &self.authors.all()) {
            lines.push(format!(
                "if those by {} are the intruder's work: {}",
                self.authors.text(author),
                wider.command()
            ));
        }
        lines
    }

    fn explain(&self, doubt: Doubt, number: u64) -> (String, Vec<String>) {
        let tenant = &self.restore.tenant;
        let (files, versions) = (count(number, "file"), count(number, "version"));
        match doubt {
            Doubt::LossLeft => (
                format!("the restore leaves the suspicious loss of {versions} in place:"),
                self.wider_restores(),
            ),
            Doubt::Edited => {
                let undoing = wire::Restore { undoes_edits: true, ..self.restore.clone() }.command();
                (
                    format!(
                        "others have changed {files} on top of the undone changes, and their work stays:"
                    ),
                    vec![
                        format!("to return to the state before the attack instead: {undoing}"),
                        "for one file, add --bucket BUCKET --key KEY".to_owned(),
                    ],
                )
            }
            Doubt::OwnWork => (
                format!(
                    "the author did such work before the attack, so the changes of {files} may be the intruder's or those of its own program:"
                ),
                vec![format!(
                    "let the program check its data; to see the versions of a file: clusterctl --tenant {tenant} object history BUCKET/KEY"
                )],
            ),
            Doubt::UnknownChange | Doubt::Unspecified => {
                let time = exact_time(self.restore.as_of_ms);
                (
                    format!(
                        "{versions} changed after that time, but before changes had authors, so these changes stay:"
                    ),
                    vec![format!(
                        "to undo the changes of all: clusterctl tenant restore {tenant} --as-of {time}"
                    )],
                )
            }
        }
    }
}
