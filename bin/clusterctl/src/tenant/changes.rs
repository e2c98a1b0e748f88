//! `clusterctl tenant changes`: the files and settings that some authors have changed.

use proto::{BucketName, TenantName, Timestamp, wire};
use serde::Serialize;

use super::events::{self, EventJson};
use crate::shared::arguments::parse_time;
use crate::shared::authors::Authors;
use crate::shared::output::{note, table};
use crate::shared::session::Session;
use crate::shared::trace::{self, Change, ChangeJson};

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Name of the tenant.
    #[arg(value_name = "TENANT")]
    name: TenantName,
    /// An access key, the serial or the holder of a certificate, or the name of a member. May be repeated.
    #[arg(long, value_name = "AUTHOR", required = true)]
    by: Vec<String>,
    /// Only the changes after this time. Default: all that the cluster still knows.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Option<Timestamp>,
    /// Only the files of this bucket, and no settings.
    #[arg(long)]
    bucket: Option<BucketName>,
    /// Only the keys that begin with this text.
    #[arg(long, requires = "bucket")]
    prefix: Option<String>,
}

/// The reply of `tenant changes`.
#[derive(Serialize)]
struct ChangesJson {
    files: Vec<ChangeJson>,
    events: Vec<EventJson>,
}

/// Prints the changes, the oldest first.
pub(super) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<()> {
    let admin = session.admin().await?;
    let since_ms = arguments.since.map_or(0, Timestamp::as_millis);
    let history = admin.history(&arguments.name, since_ms).await?;
    let authors = Authors::from(history.authors);
    let actors = authors.called(&arguments.by)?;
    let mut events = history.events;
    events.retain(|event| {
        let is_theirs = actors.iter().any(|actor| event.actor.as_ref() == Some(actor));
        is_theirs && event.time_ms > since_ms && arguments.bucket.is_none()
    });
    let asked = wire::TraceVersions {
        tenant: arguments.name.to_string(),
        bucket: arguments.bucket.as_ref().map(ToString::to_string).unwrap_or_default(),
        prefix: arguments.prefix.clone().unwrap_or_default().into(),
        authors: actors.iter().map(wire::Actor::author_id).collect(),
        since_ms,
        ..Default::default()
    };
    let versions = trace::read(&admin, asked).await?;
    let changes = trace::in_order(&versions);
    let json = ChangesJson {
        files: changes.iter().map(|change| change.to_json(&authors)).collect(),
        events: events.iter().map(|event| events::to_json(event, &authors)).collect(),
    };
    session.format.print(&json, || {
        let header = [&Change::HEADER[..], &["file"]].concat();
        let row = |change: &Change<'_>| [change.cells(&authors), vec![change.path()]].concat();
        let mut parts = Vec::new();
        if changes.is_empty() {
            parts.push("no change of a file is recorded".to_owned());
        } else {
            parts.push(table(&header, &[3], changes.iter().map(row).collect()));
        }
        if !events.is_empty() {
            parts.push(format!(
                "changes of buckets, rules, keys and limits:\n{}",
                events::to_table(&events, &authors)
            ));
        }
        parts.join("\n\n")
    });
    if let Some(warning) = trace::omissions(&versions) {
        note(&warning);
    }
    Ok(())
}
