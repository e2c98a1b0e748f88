//! The place of backups: a directory, or a prefix in a bucket.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail};
use backup::{BackupKey, Name, Reader, Writer};
use bytes::Bytes;
use client::{Bucket, ListOptions, ObjectStream, Precondition, PutOptions, Source, SourceError};
use env::Kvs;
use indicatif::ProgressBar;
use meta::raft::Restore;
use os::Host;
use os::file::directory_of;
use proto::ObjectKey;
use tokio::io::AsyncReadExt;

use crate::shared::new_file::{self, cannot_write};
use crate::shared::session::Session;
use crate::shared::{object_path, progress};

/// Bytes of one read.
const PIECE_BYTES: usize = 1 << 20;

pub(super) enum Place {
    Directory(PathBuf),
    /// With a prefix that is empty or ends with a slash.
    Bucket(Bucket<Host>, String),
}

/// The bytes of a stored backup.
pub(super) enum Stored {
    File(tokio::fs::File),
    Object(Box<ObjectStream<Host>>),
}

/// The backups from which a state is restored, the oldest first.
pub(super) struct Chain {
    place: Place,
    pub(super) names: Vec<Name>,
}

impl Place {
    pub(super) async fn open(session: &Session, path: &Path, in_cluster: bool) -> anyhow::Result<Self> {
        if !in_cluster {
            return Ok(Self::Directory(path.to_owned()));
        }
        let object_path::Path { bucket, key } = path.to_string_lossy().trim_end_matches('/').parse()?;
        let prefix = if key.is_empty() { key } else { key + "/" };
        Ok(Self::Bucket(session.tenant().await?.bucket(bucket), prefix))
    }

    /// The names of the backups, in order.
    pub(super) async fn names(&self) -> anyhow::Result<Vec<Name>> {
        let mut names = Vec::new();
        match self {
            Self::Directory(directory) => {
                // The directory is not created: it may be on a file system that should be mounted.
                let cannot = || {
                    format!(
                        "cannot read the directory {}: create it, or mount its file system",
                        directory.display()
                    )
                };
                for entry in fs::read_dir(directory).with_context(cannot)? {
                    names.extend(Name::parse(&entry.with_context(cannot)?.file_name().to_string_lossy()));
                }
            }
            Self::Bucket(bucket, prefix) => {
                let mut listing = bucket
                    .list(ListOptions { prefix: format!("{prefix}cadole-").into(), ..Default::default() });
                while let Some(page) = listing.next_page().await? {
                    let name =
                        |object: client::ObjectInfo| Name::parse(object.key.as_str().strip_prefix(prefix)?);
                    names.extend(page.objects.into_iter().filter_map(name));
                }
            }
        }
        names.sort();
        Ok(names)
    }

    pub(super) async fn reader(&self, name: &Name, key: &BackupKey) -> anyhow::Result<Reader<Stored>> {
        let opening = async {
            let stored = match self {
                Self::Directory(directory) => {
                    Stored::File(tokio::fs::File::open(directory.join(name.to_string())).await?)
                }
                Self::Bucket(bucket, prefix) => {
                    Stored::Object(bucket.get(&object_key(prefix, name)?, Default::default()).await?.into())
                }
            };
            anyhow::Ok(Reader::open(stored, key).await?)
        };
        opening.await.with_context(|| name.to_string())
    }

    /// Reads all bytes of these backups, which continue a chain that reaches up to the entry `covered`. Returns the entry up to which
    /// the chain reaches with them.
    pub(super) async fn check(
        &self,
        names: &[Name],
        key: &BackupKey,
        mut covered: u64,
    ) -> anyhow::Result<u64> {
        let bar = progress::counter("checking backups", names.len() as u64);
        for name in names {
            let reader = self.reader(name, key).await?;
            let own = Name::of(reader.head());
            if own != *name {
                bail!("{name}: it has the content of {own}");
            }
            covered = reader.check(covered).await.with_context(|| name.to_string())?;
            bar.inc(1);
        }
        bar.finish_and_clear();
        Ok(covered)
    }

    /// Gives a backup a name under which it belongs to no chain, and is never removed. Returns that name.
    pub(super) async fn rename_abandoned(&self, name: &Name) -> anyhow::Result<String> {
        let new = format!("{name}.abandoned");
        match self {
            Self::Directory(directory) => fs::rename(directory.join(name.to_string()), directory.join(&new))?,
            Self::Bucket(bucket, prefix) => {
                let stored =
                    Stored::Object(bucket.get(&object_key(prefix, name)?, Default::default()).await?.into());
                bucket.put(&format!("{prefix}{new}").parse()?, stored, PutOptions::default()).await?;
                self.remove(name).await?;
            }
        }
        Ok(new)
    }

    /// Stores a backup durably, as a whole or not at all. Returns its size.
    pub(super) async fn write(&self, name: &Name, writer: &mut Writer<Host>) -> anyhow::Result<u64> {
        let mut source = Counted(writer, progress::transfer("backing up"));
        match self {
            Self::Directory(directory) => {
                let path = directory.join(name.to_string());
                let mut file = new_file::create(directory, 0o666)?;
                while let Some(piece) = source.read(PIECE_BYTES).await? {
                    file.write(&piece).with_context(cannot_write(&path))?;
                }
                // A file with this name has the same state.
                new_file::finish(file, &path)?;
                Ok(source.1.position())
            }
            Self::Bucket(bucket, prefix) => {
                Ok(bucket.put(&object_key(prefix, name)?, source, PutOptions::default()).await?.size)
            }
        }
    }

    pub(super) async fn remove(&self, name: &Name) -> anyhow::Result<()> {
        match self {
            Self::Directory(directory) => fs::remove_file(directory.join(name.to_string()))?,
            Self::Bucket(bucket, prefix) => {
                bucket.delete(&object_key(prefix, name)?, Precondition::default()).await?;
            }
        }
        Ok(())
    }
}

fn object_key(prefix: &str, name: &Name) -> anyhow::Result<ObjectKey> {
    Ok(format!("{prefix}{name}").parse()?)
}

impl Chain {
    /// The newest chain in a place, or the chain that ends with the file that `path` names.
    pub(super) async fn find(session: &Session, path: &Path, in_cluster: bool) -> anyhow::Result<Self> {
        let last = path.file_name().and_then(|name| Name::parse(name.to_str()?));
        let place =
            Place::open(session, if last.is_some() { directory_of(path) } else { path }, in_cluster).await?;
        let mut names = place.names().await?;
        if let Some(last) = last {
            names.retain(|name| name.cluster == last.cluster && *name <= last);
            if names.last() != Some(&last) {
                bail!("{} does not exist", path.display());
            }
        }
        if names.first().map(|name| &name.cluster) != names.last().map(|name| &name.cluster) {
            bail!("{} has backups of several clusters: specify the file of the last backup", path.display());
        }
        let chain = Name::chain(&names).ok_or_else(|| {
            anyhow!("there is no full backup in {}; its name would end with .full", path.display())
        })?;
        Ok(Self { names: chain.to_vec(), place })
    }

    /// The newest chain of this cluster in the same directory, if it is newer than this one.
    pub(super) async fn newer(&self) -> anyhow::Result<Option<Self>> {
        let (Place::Directory(directory), Some(last)) = (&self.place, self.names.last()) else {
            return Ok(None);
        };
        let mut names = self.place.names().await?;
        names.retain(|name| name.cluster == last.cluster);
        let newest = Name::chain(&names).filter(|chain| chain.last() > Some(last));
        Ok(newest.map(|chain| Self { names: chain.to_vec(), place: Place::Directory(directory.clone()) }))
    }

    /// Reads the chain into a restore. Returns the cluster time at which the last backup began.
    pub(super) async fn restore_into<K: Kvs>(
        &self,
        restore: &mut Restore<K>,
        key: &BackupKey,
    ) -> anyhow::Result<u64> {
        let (bar, mut time_ms) = (progress::counter("restoring", self.names.len() as u64), 0);
        for name in &self.names {
            let reader = self.place.reader(name, key).await?;
            time_ms = reader.head().time_ms;
            reader
                .restore_into(restore)
                .await
                .with_context(|| format!("{name} cannot be restored (specify an earlier file instead)"))?;
            bar.inc(1);
        }
        bar.finish_and_clear();
        Ok(time_ms)
    }
}

impl Source for Stored {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        match self {
            Self::File(file) => {
                let mut piece = Vec::with_capacity(max.min(PIECE_BYTES));
                file.read_buf(&mut piece).await.map_err(SourceError::new)?;
                Ok((!piece.is_empty()).then(|| piece.into()))
            }
            Self::Object(stream) => stream.next().await.map_err(SourceError::new),
        }
    }
}

/// A source that shows its progress.
struct Counted<S>(S, ProgressBar);

impl<S: Source> Source for Counted<S> {
    async fn read(&mut self, max: usize) -> Result<Option<Bytes>, SourceError> {
        let piece = self.0.read(max).await?;
        match &piece {
            Some(piece) => self.1.inc(piece.len() as u64),
            None => self.1.finish_and_clear(),
        }
        Ok(piece)
    }
}
