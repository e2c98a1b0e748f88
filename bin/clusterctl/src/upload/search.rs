//! Finds the open uploads that a command line selects, page by page.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use client::{Cluster, Tenant};
use os::Host;
use proto::time::Period;
use proto::{BucketName, CommandId, ErrorCode, Identity, ObjectKey, Timestamp, wire};

use super::open::{Kind, OpenUpload};
use crate::shared::object_path::Path;
use crate::shared::session::Session;

/// The flags that select uploads.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(super) struct Filter {
    /// Only the uploads that have got no part for this time: 1h. A running client may need an hour for one part.
    #[arg(long, value_name = "PERIOD")]
    idle: Option<Period>,
    /// Only the uploads of this kind.
    #[arg(long, value_name = "KIND", value_enum)]
    kind: Option<Kind>,
}

impl Filter {
    pub(super) fn is_empty(self) -> bool {
        self.idle.is_none() && self.kind.is_none()
    }

    fn selects(self, upload: &OpenUpload, now: Timestamp) -> anyhow::Result<bool> {
        if self.is_empty() {
            return Ok(true);
        }
        // A guess could abort an upload that is still running.
        let Some((details, idle)) = upload.details.zip(upload.idle(now)) else {
            anyhow::bail!(
                "the leader has a version before 0.5.0, which tells neither the kind nor the last part of an upload: leave out \
                 --idle and --kind"
            );
        };
        let is_idle = self.idle.is_none_or(|Period(ms)| idle >= Duration::from_millis(ms));
        Ok(is_idle && self.kind.is_none_or(|kind| Kind::of(details) == Some(kind)))
    }
}

/// A listing of the uploads in one bucket, or in all buckets of a tenant.
#[derive(Clone)]
pub(super) struct Search {
    cluster: Cluster<Host>,
    pub(super) tenant: Tenant<Host>,
    path: Option<Path>,
    filter: Filter,
    /// The buckets that have further pages.
    buckets: VecDeque<BucketName>,
    /// The last upload of the previous page in the first of these buckets.
    after: wire::Upload,
}

impl Search {
    /// Without a `path`, the search covers all buckets.
    pub(super) async fn begin(
        session: &Session,
        path: Option<&Path>,
        filter: Filter,
    ) -> anyhow::Result<Self> {
        // The quota's refusal sends writers here, too, and the cluster's own refusal would not tell them who can help.
        if let Ok(Identity::Writer(name)) = session.identity() {
            let text = format!(
                "a writer's certificate may not list uploads: use a certificate of tenant {name}, or ask an operator"
            );
            anyhow::bail!(proto::Failure::new(ErrorCode::Forbidden, text));
        }
        let (cluster, tenant) = session.cluster_and_tenant().await?;
        let mut buckets = VecDeque::new();
        match path {
            Some(path) => buckets.push_back(path.bucket.clone()),
            None => {
                for bucket in tenant.buckets().await? {
                    buckets.push_back(bucket.name.parse()?);
                }
            }
        }
        Ok(Self { cluster, tenant, path: path.cloned(), filter, buckets, after: wire::Upload::default() })
    }

    /// The cluster time. The clock of this machine may be wrong.
    pub(super) fn now(&self) -> Timestamp {
        self.cluster.now()
    }

    /// The selected uploads of the next page, which may be none. Returns `None` after the last page.
    pub(super) async fn next_page(&mut self) -> anyhow::Result<Option<Vec<OpenUpload>>> {
        let Some(bucket) = self.buckets.front().cloned() else { return Ok(None) };
        let after = std::mem::take(&mut self.after);
        let ask = wire::ListUploads {
            prefix: self.path.as_ref().map(|path| Bytes::from(path.key.clone())).unwrap_or_default(),
            after_key: after.key,
            after_upload: after.id,
            with_hidden: true,
            with_details: true,
            ..Default::default()
        };
        let page = match self.tenant.bucket(bucket.clone()).uploads(ask).await {
            Ok(page) => page,
            // The bucket was removed after the search began.
            Err(error) if self.path.is_none() && error.code() == Some(ErrorCode::NoSuchBucket) => {
                wire::ListUploadsReply::default()
            }
            Err(error) => return Err(error.into()),
        };
        match page.uploads.last() {
            Some(last) if page.more => self.after = last.clone(),
            _ => drop(self.buckets.pop_front()),
        }
        let mut selected = Vec::new();
        for wire::Upload { id, key, details, .. } in page.uploads {
            let upload = OpenUpload {
                bucket: bucket.clone(),
                key: ObjectKey::parse(key)?,
                id: CommandId::from_wire(&id)?,
                details,
            };
            if self.filter.selects(&upload, self.now())? {
                selected.push(upload);
            }
        }
        Ok(Some(selected))
    }

    /// The selected uploads of all pages.
    pub(super) async fn all(mut self) -> anyhow::Result<Vec<OpenUpload>> {
        let mut all = Vec::new();
        while let Some(page) = self.next_page().await? {
            all.extend(page);
        }
        Ok(all)
    }

    /// The sentence for a search that has found nothing.
    pub(super) fn found_nothing(&self) -> String {
        let place = match &self.path {
            None => format!("tenant {}", self.tenant.name()),
            Some(path) if path.key.is_empty() => format!("bucket {}", path.bucket),
            Some(path) => format!("the prefix {}/{}", path.bucket, proto::printable(&path.key)),
        };
        if self.filter.is_empty() {
            format!("{place} has no unfinished uploads")
        } else {
            format!("{place} has no unfinished uploads that match the flags")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::upload::open::tests::{NOW, upload};

    /// An upload has to match both flags. Without its details, a filter fails and does not guess.
    #[test]
    fn a_filter_selects_idle_uploads_of_a_kind() {
        let filter = Filter { idle: Some(Period(3_600_000)), kind: Some(Kind::SlowPut) };
        for (kind, idle_s, is_selected) in [
            (wire::UploadKind::SlowPut, 3600, true),
            (wire::UploadKind::SlowPut, 3599, false),
            (wire::UploadKind::Resumable, 3600, false),
        ] {
            let selects = filter.selects(&upload("a", kind, 1, idle_s), NOW);
            assert_eq!(selects.ok(), Some(is_selected), "{kind:?} {idle_s}");
        }
        let old = OpenUpload { details: None, ..upload("a", wire::UploadKind::SlowPut, 1, 9000) };
        assert!(filter.selects(&old, NOW).is_err());
        assert_eq!(Filter::default().selects(&old, NOW).ok(), Some(true));
    }
}
