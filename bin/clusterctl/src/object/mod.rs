//! `clusterctl object`: commands for objects.

mod attributes;
mod explain;
mod get;
mod history;
mod list;
mod put;
mod remove;
mod source;
mod target;
mod tree;
mod undelete;

use std::collections::BTreeMap;
use std::process::ExitCode;

use proto::printable;
use serde::Serialize;

use crate::shared::json::{ObjectSitesJson, ToleranceJson};
use crate::shared::object_path::Path;
use crate::shared::output;
use crate::shared::session::Session;

/// The commands for objects.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Store a file. With --recursive: store a directory tree.
    Put(put::Arguments),
    /// Read an object into a file. With --recursive: read all objects below a prefix into a directory.
    Get(get::Arguments),
    /// List objects.
    Ls(list::Arguments),
    /// Show the metadata of an object.
    Stat {
        /// BUCKET/KEY.
        object: Path,
    },
    /// List the changes of a file, with their authors. Deleted versions are included during their grace period.
    History {
        /// BUCKET/KEY.
        object: Path,
    },
    /// Delete objects. With --recursive: delete all objects below a prefix. A missing object is not an error.
    Rm(remove::Arguments),
    /// Restore deleted or replaced objects. Shows the plan, and asks unless it is one deleted object.
    Undelete(undelete::Arguments),
    /// Show the place of each shard of an object, and the reason for it.
    Explain {
        /// BUCKET/KEY.
        object: Path,
    },
}

/// Runs the command.
///
/// # Errors
///
/// When the cluster refuses, or a file cannot be read or written.
pub(crate) async fn run(session: &Session, command: &Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Put(arguments) => return put::run(session, arguments).await,
        Command::Get(arguments) => return get::run(session, arguments).await,
        Command::Rm(arguments) => return remove::run(session, arguments).await,
        Command::Undelete(arguments) => return undelete::run(session, arguments).await,
        Command::Ls(arguments) => list::run(session, arguments).await?,
        Command::Stat { object } => stat(session, object).await?,
        Command::History { object } => history::run(session, object).await?,
        Command::Explain { object } => explain::run(session, object).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn stat(session: &Session, object: &Path) -> anyhow::Result<()> {
    let (bucket, key) = object.object(session).await?;
    let (stat, sites) = bucket.stat_with_sites(&key).await?;
    let info = &stat.info;
    let value = StatJson {
        key: info.key.as_str().to_owned(),
        version: info.version.0,
        size: info.size,
        crc32c: format!("{:08x}", info.crc32c),
        modified_ms: info.modified.as_millis(),
        content_type: info.content_type.clone(),
        user_metadata: info.user_metadata.clone(),
        tolerates: ToleranceJson {
            disks: stat.tolerates.disks,
            nodes: stat.tolerates.nodes,
            racks: stat.tolerates.racks,
        },
        site_tolerance: sites.into(),
        inline: stat.is_inline,
        extents: stat.extents.len(),
    };
    session.format.print(&value, || {
        let place = match (stat.is_inline, stat.extents.len()) {
            (true, _) => "in the metadata record, on every metadata server".to_owned(),
            (false, extents) => output::count(extents as u64, "extent"),
        };
        let mut lines = vec![
            format!("key        {}", printable(info.key.as_str())),
            format!("version    {}", info.version),
            format!("size       {} ({})", info.size, output::size(info.size)),
            format!("crc32c     {:08x}", info.crc32c),
            format!("modified   {}", info.modified),
            format!("stored     {place}"),
            format!("tolerates  {}{}", stat.tolerates, output::or_sites(sites)),
        ];
        if !info.content_type.is_empty() {
            lines.push(format!("type       {}", printable(&info.content_type)));
        }
        let entry = |(name, value): (&String, &String)| format!("{}: {}", printable(name), printable(value));
        lines.extend(info.user_metadata.iter().map(entry));
        lines.join("\n")
    });
    Ok(())
}

/// The reply of `object stat`.
#[derive(Serialize)]
struct StatJson {
    key: String,
    version: u64,
    size: u64,
    crc32c: String,
    modified_ms: u64,
    content_type: String,
    user_metadata: BTreeMap<String, String>,
    tolerates: ToleranceJson,
    site_tolerance: ObjectSitesJson,
    inline: bool,
    extents: usize,
}
