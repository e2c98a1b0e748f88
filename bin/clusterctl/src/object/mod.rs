//! `clusterctl object`: commands for objects.

mod attributes;
mod explain;
mod get;
mod list;
mod put;
mod remove;
mod source;
mod target;
mod tree;

use std::process::ExitCode;

use bytes::Bytes;
use client::{Bucket, ListOptions};
use os::Host;
use proto::{BucketName, InvalidInput, ObjectKey, printable};
use serde_json::json;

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
    /// Delete objects. With --recursive: delete all objects below a prefix. A missing object is not an error.
    Rm(remove::Arguments),
    /// Restore deleted or replaced objects. Shows the plan, and asks unless it is one deleted object.
    Undelete(crate::protect::undelete::Arguments),
    /// Show the place of each shard of an object, and the reason for it.
    Explain {
        /// BUCKET/KEY.
        object: Path,
    },
}

/// `BUCKET` or `BUCKET/KEY` on the command line.
#[derive(Clone, Debug)]
pub(crate) struct Path {
    pub(crate) bucket: BucketName,
    pub(crate) key: String,
}

impl std::str::FromStr for Path {
    type Err = InvalidInput;

    fn from_str(text: &str) -> Result<Self, InvalidInput> {
        let (bucket, key) = text.split_once('/').unwrap_or((text, ""));
        Ok(Self { bucket: bucket.parse()?, key: key.to_owned() })
    }
}

impl Path {
    /// The bucket, and the key below it.
    ///
    /// # Errors
    ///
    /// When the key is empty or too long, or the cluster cannot be reached.
    pub(crate) async fn object(&self, session: &Session) -> anyhow::Result<(Bucket<Host>, ObjectKey)> {
        let key = ObjectKey::parse(self.key.clone())?;
        Ok((self.bucket(session).await?, key))
    }

    pub(crate) async fn bucket(&self, session: &Session) -> anyhow::Result<Bucket<Host>> {
        Ok(session.tenant().await?.bucket(self.bucket.clone()))
    }

    /// The tree that the user probably meant by a key without an object: `DIRECTORY`, `DIRECTORY/` and `DIRECTORY/*` mean
    /// `BUCKET/DIRECTORY`, if there are objects below it. `None` for users who may not list the bucket.
    async fn tree(&self, bucket: &Bucket<Host>) -> Option<String> {
        let parent = Self { bucket: self.bucket.clone(), key: self.key.trim_end_matches('*').to_owned() };
        let prefix = Bytes::from(parent.directory());
        let mut listing = bucket.list(ListOptions { prefix, page: Some(1), ..ListOptions::default() });
        let page = listing.next_page().await.ok()??;
        let tree = format!("{}/{}", parent.bucket, parent.key).trim_end_matches('/').to_owned();
        (!page.objects.is_empty()).then_some(tree)
    }

    /// The key as a prefix that ends with a slash; empty for the whole bucket.
    pub(crate) fn directory(&self) -> String {
        if self.key.is_empty() || self.key.ends_with('/') {
            self.key.clone()
        } else {
            format!("{}/", self.key)
        }
    }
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
        Command::Undelete(arguments) => return crate::protect::undelete::run(session, arguments).await,
        Command::Ls(arguments) => list::run(session, arguments).await?,
        Command::Stat { object } => stat(session, object).await?,
        Command::Explain { object } => explain::run(session, object).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn stat(session: &Session, object: &Path) -> anyhow::Result<()> {
    let (bucket, key) = object.object(session).await?;
    let stat = bucket.stat(&key).await?;
    let info = &stat.info;
    let value = json!({
        "key": info.key.as_str(), "version": info.version.0, "size": info.size,
        "crc32c": format!("{:08x}", info.crc32c), "modified_ms": info.modified.as_millis(),
        "content_type": info.content_type, "user_metadata": info.user_metadata,
        "tolerates": { "disks": stat.tolerates.disks, "nodes": stat.tolerates.nodes, "racks": stat.tolerates.racks },
        "inline": stat.is_inline, "extents": stat.extents.len(),
    });
    session.format.print(&value, || {
        let place = match (stat.is_inline, stat.extents.len()) {
            (true, _) => "in the metadata record, on every metadata server".to_owned(),
            (false, extents) => crate::shared::output::count(extents as u64, "extent"),
        };
        let mut lines = vec![
            format!("key        {}", printable(info.key.as_str())),
            format!("version    {}", info.version),
            format!("size       {} ({})", info.size, crate::shared::output::size(info.size)),
            format!("crc32c     {:08x}", info.crc32c),
            format!("modified   {}", info.modified),
            format!("stored     {place}"),
            format!("tolerates  {}", stat.tolerates),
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

#[cfg(test)]
mod tests {
    use super::*;

    /// A path is split at the first slash. A prefix gets a slash at its end.
    #[test]
    fn paths_parse() {
        let path: Path = "files/a/b".parse().expect("good");
        assert_eq!((path.bucket.as_str(), path.key.as_str()), ("files", "a/b"));
        assert_eq!(path.directory(), "a/b/");
        let bucket: Path = "files".parse().expect("good");
        assert_eq!(bucket.directory(), "");
        assert!("Files/a".parse::<Path>().is_err());
    }
}
