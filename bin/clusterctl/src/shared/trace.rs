//! Prints changes of versions with their authors, for `object history` and `tenant changes`.

use client::Admin;
use os::Host;
use proto::Version;
use proto::wire::{self, VersionAct};
use serde::Serialize;

use crate::shared::authors::{ActorJson, Authors};
use crate::shared::output::{count, exact_time, size};
use crate::shared::progress::spinner;

/// One change of one version.
pub(crate) struct Change<'a> {
    version: &'a wire::TracedVersion,
    change: &'a wire::VersionChange,
}

/// Reads all pages.
pub(crate) async fn read(
    admin: &Admin<Host>,
    mut trace: wire::TraceVersions,
) -> anyhow::Result<Vec<wire::TracedVersion>> {
    let reading = spinner("reading the versions");
    let mut versions = Vec::new();
    loop {
        let page = admin.trace_versions(&trace).await?;
        versions.extend(page.versions);
        let Some(next) = page.next else { break };
        reading.set_message(format!(
            "reading bucket {}: {} found",
            next.bucket,
            count(versions.len() as u64, "version")
        ));
        trace.after = Some(next);
    }
    reading.finish_and_clear();
    Ok(versions)
}

/// The changes of these versions, the oldest first.
pub(crate) fn in_order(versions: &[wire::TracedVersion]) -> Vec<Change<'_>> {
    let mut changes = Vec::new();
    for version in versions.iter().rev() {
        changes.extend(version.changes.iter().rev().map(|change| Change { version, change }));
    }
    changes.sort_by_key(|it| (it.change.time_ms, &it.version.bucket, &it.version.key));
    changes
}

/// A warning if the list lacks changes.
pub(crate) fn omissions(versions: &[wire::TracedVersion]) -> Option<String> {
    let cut = versions.iter().filter(|version| version.has_more).count() as u64;
    (cut > 0).then(|| {
        format!(
            "warning: of {}, only the newest changes of tags, locks and ACLs are listed",
            count(cut, "version")
        )
    })
}

impl Change<'_> {
    pub(crate) const HEADER: [&'static str; 6] = ["time", "change", "version", "size", "now", "author"];

    fn act(&self) -> &'static str {
        match (self.change.act(), self.version.is_marker) {
            (VersionAct::Added, false) => "put",
            (VersionAct::Added, true) => "delete-marker",
            (VersionAct::Removed, _) => "removed",
            (VersionAct::Returned, _) => "restored",
            (VersionAct::Tags, _) => "tags",
            (VersionAct::Lock, _) => "lock",
            (VersionAct::Acl, _) => "acl",
            (VersionAct::Unspecified, _) => "unknown",
        }
    }

    /// The present state of the version.
    fn state(&self) -> &'static str {
        if self.version.is_current {
            "current"
        } else if self.version.is_deleted {
            "deleted"
        } else {
            "kept"
        }
    }

    /// `bucket/key`.
    pub(crate) fn path(&self) -> String {
        format!("{}/{}", self.version.bucket, String::from_utf8_lossy(&self.version.key))
    }

    pub(crate) fn cells(&self, authors: &Authors) -> Vec<String> {
        vec![
            exact_time(self.change.time_ms),
            self.act().to_owned(),
            Version(self.version.version).to_string(),
            if self.version.is_marker { String::new() } else { size(self.version.size) },
            self.state().to_owned(),
            authors.text(self.change.author),
        ]
    }

    pub(crate) fn to_json(&self, authors: &Authors) -> ChangeJson {
        ChangeJson {
            time_ms: self.change.time_ms,
            change: self.act(),
            bucket: self.version.bucket.clone(),
            key: String::from_utf8_lossy(&self.version.key).into_owned(),
            version: self.version.version,
            size: self.version.size,
            now: self.state(),
            author: authors.json(self.change.author),
        }
    }
}

/// One change of one version. It has no author if it is from before level 5.
#[derive(Serialize)]
pub(crate) struct ChangeJson {
    time_ms: u64,
    change: &'static str,
    bucket: String,
    key: String,
    version: u64,
    size: u64,
    now: &'static str,
    author: Option<ActorJson>,
}
