//! An open upload, as tables and JSON show it.

use std::time::Duration;

use proto::{BucketName, CommandId, ObjectKey, Timestamp, wire};
use serde::Serialize;

use crate::shared::output::{PagedTable, count, duration, size};

const HEADER: [&str; 7] = ["id", "kind", "begun", "last part", "parts", "bytes", "key"];
/// Widths that later pages seldom exceed.
const WIDTHS: [usize; 7] = [32, 9, 20, 15, 5, 10, 0];

/// The kinds of uploads, on the command line and in the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Kind {
    /// A client sends numbered parts.
    Multipart,
    /// The hidden upload of a put that takes long.
    SlowPut,
    /// A hidden upload that another process may continue.
    Resumable,
}

impl Kind {
    /// `None` for a kind that a later version has added.
    pub(super) fn of(details: wire::UploadDetails) -> Option<Self> {
        Some(match wire::UploadKind::try_from(details.kind).ok()? {
            wire::UploadKind::Multipart => Self::Multipart,
            wire::UploadKind::SlowPut => Self::SlowPut,
            wire::UploadKind::Resumable => Self::Resumable,
        })
    }

    fn name(self) -> &'static str {
        match self {
            Self::Multipart => "multipart",
            Self::SlowPut => "slow-put",
            Self::Resumable => "resumable",
        }
    }
}

/// An upload that is neither completed nor aborted.
#[derive(Clone, Debug)]
pub(super) struct OpenUpload {
    pub(super) bucket: BucketName,
    pub(super) key: ObjectKey,
    pub(super) id: CommandId,
    /// Absent if the leader has a version before 0.5.0.
    pub(super) details: Option<wire::UploadDetails>,
}

impl OpenUpload {
    /// An empty table for the [rows](Self::row).
    pub(super) fn table() -> PagedTable {
        PagedTable::new(&HEADER, &[3, 4, 5], &WIDTHS)
    }

    /// `BUCKET/KEY`.
    pub(super) fn path(&self) -> String {
        format!("{}/{}", self.bucket, self.key)
    }

    /// The time since the last part, or since the beginning if there is none.
    pub(super) fn idle(&self, now: Timestamp) -> Option<Duration> {
        self.details.map(|details| now.since(Timestamp::from_millis(details.changed_ms)))
    }

    pub(super) fn row(&self, now: Timestamp) -> Vec<String> {
        let [kind, last_part, parts, bytes] = match self.details.zip(self.idle(now)) {
            Some((details, idle)) => [
                Kind::of(details).map_or("?", Kind::name).to_owned(),
                if details.parts == 0 {
                    "none".to_owned()
                } else {
                    format!("{} ago", duration(idle.as_secs()))
                },
                details.parts.to_string(),
                size(details.bytes),
            ],
            None => ["?"; 4].map(String::from),
        };
        vec![self.id.to_string(), kind, self.id.made().to_string(), last_part, parts, bytes, self.path()]
    }

    pub(super) fn reply(&self) -> UploadJson {
        let details = self.details;
        UploadJson {
            bucket: self.bucket.as_str().to_owned(),
            key: self.key.as_str().to_owned(),
            id: self.id.to_string(),
            kind: details.and_then(Kind::of).map(Kind::name),
            begun_ms: self.id.made().as_millis(),
            last_part_ms: details.filter(|details| details.parts > 0).map(|details| details.changed_ms),
            parts: details.map(|details| details.parts),
            bytes: details.map(|details| details.bytes),
        }
    }
}

/// An open upload. A leader before 0.5.0 tells neither its kind nor its parts.
#[derive(Serialize)]
pub(super) struct UploadJson {
    bucket: String,
    key: String,
    id: String,
    kind: Option<&'static str>,
    begun_ms: u64,
    last_part_ms: Option<u64>,
    parts: Option<u32>,
    bytes: Option<u64>,
}

/// The sum of some uploads.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Total {
    pub(super) uploads: u64,
    known_bytes: u64,
    lacks_details: bool,
}

impl Total {
    pub(super) fn of(uploads: &[OpenUpload]) -> Self {
        let mut total = Self::default();
        uploads.iter().for_each(|upload| total.add(upload));
        total
    }

    pub(super) fn add(&mut self, upload: &OpenUpload) {
        self.uploads += 1;
        match upload.details {
            Some(details) => self.known_bytes = self.known_bytes.saturating_add(details.bytes),
            None => self.lacks_details = true,
        }
    }

    /// `None` if the size of an upload is not known.
    pub(super) fn bytes(self) -> Option<u64> {
        if self.lacks_details { None } else { Some(self.known_bytes) }
    }

    /// For example `2 uploads with 8 MiB`.
    pub(super) fn to_text(self) -> String {
        let uploads = count(self.uploads, "upload");
        match self.bytes() {
            Some(bytes) => format!("{uploads} with {}", size(bytes)),
            None => format!("{uploads} of unknown size"),
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::{Value, json};

    use super::*;

    impl OpenUpload {
        fn to_json(&self) -> Value {
            json!(self.reply())
        }
    }

    pub(in crate::upload) const NOW: Timestamp = Timestamp::from_millis(10_000_000);

    /// An upload with parts of 4 MiB that began at 1 s.
    pub(in crate::upload) fn upload(
        key: &str,
        kind: wire::UploadKind,
        parts: u32,
        idle_s: u64,
    ) -> OpenUpload {
        let changed_ms = NOW.as_millis() - idle_s * 1000;
        OpenUpload {
            bucket: "share".parse().expect("a name"),
            key: key.parse().expect("a key"),
            id: CommandId::new(Timestamp::from_millis(1000), 7),
            details: Some(wire::UploadDetails {
                kind: kind.into(),
                parts,
                bytes: u64::from(parts) << 22,
                changed_ms,
            }),
        }
    }

    #[test]
    fn an_upload_shows_its_details() {
        let slow = upload("a/b", wire::UploadKind::SlowPut, 2, 136);
        let id = "0000000003e800000000000000000007";
        assert_eq!(
            slow.row(NOW),
            [id, "slow-put", "1970-01-01T00:00:01Z", "2 min 16 s ago", "2", "8 MiB", "share/a/b"]
        );
        let empty = upload("c", wire::UploadKind::Multipart, 0, 9999);
        assert_eq!(empty.row(NOW)[3], "none");
        assert_eq!(
            [&slow.to_json()["last_part_ms"], &empty.to_json()["last_part_ms"]],
            [&json!(9_864_000), &Value::Null]
        );
        assert_eq!(Total::of(&[slow, empty]).to_text(), "2 uploads with 8 MiB");
    }

    /// The details that an older leader omits are not shown as zeros.
    #[test]
    fn an_upload_without_details_has_no_size() {
        let old = OpenUpload { details: None, ..upload("a", wire::UploadKind::Multipart, 0, 0) };
        assert_eq!(old.row(NOW)[1..], ["?", "1970-01-01T00:00:01Z", "?", "?", "?", "share/a"]);
        assert!(
            ["kind", "parts", "bytes", "last_part_ms"].iter().all(|field| old.to_json()[field].is_null())
        );
        assert_eq!(Total::of(&[old]).to_text(), "1 upload of unknown size");
    }
}
