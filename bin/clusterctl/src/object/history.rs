//! `clusterctl object history`: all changes of one file, with their authors.

use proto::{ErrorCode, Failure, wire};

use crate::shared::authors::Authors;
use crate::shared::object_path::Path;
use crate::shared::output::{note, table};
use crate::shared::session::Session;
use crate::shared::trace::{self, Change};

/// Prints the changes, the oldest first.
pub(super) async fn run(session: &Session, object: &Path) -> anyhow::Result<()> {
    let (bucket, key) = object.object(session).await?;
    let admin = session.admin().await?;
    let asked = wire::TraceVersions {
        tenant: bucket.tenant().to_string(),
        bucket: bucket.name().to_string(),
        prefix: key.as_bytes().clone(),
        is_key: true,
        ..Default::default()
    };
    let versions = trace::read(&admin, asked).await?;
    if versions.is_empty() {
        let text = format!(
            "bucket {} has no version of {key:?}, and no deleted one in its grace period",
            bucket.name()
        );
        return Err(Failure::new(ErrorCode::NoSuchObject, text).into());
    }
    let authors = Authors::read(&admin, bucket.tenant()).await?;
    let changes = trace::in_order(&versions);
    let json = Vec::from_iter(changes.iter().map(|change| change.to_json(&authors)));
    session.format.print(&json, || {
        table(&Change::HEADER, &[3], changes.iter().map(|change| change.cells(&authors)).collect())
    });
    if let Some(warning) = trace::omissions(&versions) {
        note(&warning);
    }
    Ok(())
}
