//! Writes the objects that can be saved.

use std::fs::{self, File};
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};

use anyhow::Context;
use backup::salvage::plan::{Object, Version};
use backup::salvage::read;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use indicatif::ProgressBar;
use keys::TenantKeychain;
use proto::ShardName;

use super::decrypt::Decryption;
use super::paths::place;
use crate::offline::PRIORITY;
use crate::offline::disks::OfflineDisk;
use crate::shared::new_file::{self, Finished, cannot_write};
use crate::shared::progress::bar;

/// Stripes of an object that are read at the same time.
const STRIPES_IN_FLIGHT: usize = 2;

/// The result for one version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// Dry run: the version would be written to this file, if a directory was given.
    Planned(Option<PathBuf>),
    /// The version was written to this file.
    Saved(PathBuf),
    /// The file existed already, with the same bytes.
    Same(PathBuf),
    /// The file existed with other content, and was not changed.
    Exists(PathBuf),
    /// A part of the version cannot be read, or the file cannot be written.
    Failed(String),
}

struct LocalDisks<'a>(&'a [OfflineDisk]);

impl read::Disks for LocalDisks<'_> {
    async fn read(&self, disk: usize, shard: ShardName) -> Result<Bytes, String> {
        let disk = self.0.get(disk).ok_or("no such disk")?;
        let read = disk.store.read(shard, 0, 0, PRIORITY).await;
        read.map(|read| read.bytes).map_err(|error| format!("{}: {error}", disk.path.display()))
    }
}

/// Writes objects below a directory.
pub(super) struct Writer<'a> {
    disks: &'a [OfflineDisk],
    /// The target directory, if one was given.
    root: Option<PathBuf>,
    is_dry: bool,
    /// The sealing keys of the S3 gateways, and the keys of tenants.
    keys: Option<TenantKeychain>,
    codecs: read::Codecs,
    bar: ProgressBar,
}

impl<'a> Writer<'a> {
    /// Creates the directory, except in a dry run.
    ///
    /// # Errors
    ///
    /// When it cannot be created.
    pub(super) fn new(
        disks: &'a [OfflineDisk],
        root: Option<PathBuf>,
        is_dry: bool,
        keys: Option<TenantKeychain>,
        bytes: u64,
    ) -> anyhow::Result<Self> {
        if let Some(root) = root.as_ref().filter(|_| !is_dry) {
            fs::create_dir_all(root).with_context(|| format!("cannot create {}", root.display()))?;
        }
        let bar = if is_dry { ProgressBar::hidden() } else { bar("saving", bytes) };
        Ok(Self { disks, root, is_dry, keys, codecs: read::Codecs::default(), bar })
    }

    /// Saves all versions of an object, the best first. Returns the result for each.
    pub(super) async fn save(&mut self, object: &Object) -> Vec<Fate> {
        let mut fates = Vec::with_capacity(object.versions.len());
        let mut is_best = true;
        for version in &object.versions {
            let path = self.root.as_ref().map(|root| place(root, object, version.put, is_best));
            let fate = match path {
                Some(path) if !self.is_dry => {
                    self.save_version(object.name.tenant.as_str(), version, path).await
                }
                path => Fate::Planned(path),
            };
            // If a version cannot be read, the next one gets its name.
            is_best &= matches!(fate, Fate::Failed(_));
            fates.push(fate);
        }
        fates
    }

    /// Flushes the directory. All written files are durable when this returns.
    ///
    /// # Errors
    ///
    /// When the file system fails.
    pub(super) fn finish(self) -> anyhow::Result<()> {
        self.bar.finish_and_clear();
        if let Some(root) = self.root.as_ref().filter(|_| !self.is_dry) {
            // New directories have not been flushed yet.
            let flushed = File::open(root).and_then(|root| Ok(rustix::fs::syncfs(root)?));
            flushed.with_context(|| format!("cannot flush {}", root.display()))?;
        }
        Ok(())
    }

    async fn save_version(&mut self, tenant: &str, version: &Version, path: PathBuf) -> Fate {
        let there = path.symlink_metadata().is_ok();
        let done = if there {
            self.compare(tenant, version, &path).await
        } else {
            self.write(tenant, version, &path).await
        };
        match done {
            Ok(Finished::Done) if there => Fate::Same(path),
            Ok(Finished::Done) => Fate::Saved(path),
            Ok(Finished::Exists) => Fate::Exists(path),
            Err(error) => Fate::Failed(format!("{error:#}")),
        }
    }

    async fn write(&mut self, tenant: &str, version: &Version, path: &Path) -> anyhow::Result<Finished> {
        let mut file = new_file::create(self.root.as_deref().unwrap_or(Path::new(".")), 0o666)?;
        self.each_piece(tenant, version, |piece| {
            file.write(piece).with_context(cannot_write(path)).map(|()| true)
        })
        .await?;
        new_file::finish(file, path)
    }

    /// Compares an existing file with the version. Returns `Done` if the bytes are equal.
    async fn compare(&mut self, tenant: &str, version: &Version, path: &Path) -> anyhow::Result<Finished> {
        if !path.metadata().is_ok_and(|about| about.is_file() && about.len() == version.plain_bytes()) {
            self.bar.inc(version.bytes);
            return Ok(Finished::Exists);
        }
        let mut file = BufReader::new(File::open(path)?);
        let mut buffer = Vec::new();
        let is_same = |piece: &[u8]| {
            buffer.resize(piece.len(), 0);
            file.read_exact(&mut buffer)?;
            Ok(buffer == piece)
        };
        let same = self.each_piece(tenant, version, is_same).await?;
        Ok(if same { Finished::Done } else { Finished::Exists })
    }

    /// Passes the bytes of a version to `take`, in order, until `take` returns false. Returns whether all bytes were passed.
    async fn each_piece(
        &mut self,
        tenant: &str,
        version: &Version,
        mut take: impl FnMut(&[u8]) -> anyhow::Result<bool>,
    ) -> anyhow::Result<bool> {
        let disks = &LocalDisks(self.disks);
        let codecs = &self.codecs;
        let mut decryption = Decryption::new(self.keys.as_ref(), tenant);
        let mut parts =
            stream::iter(&version.parts)
                .map(|part| async move {
                    (part, read::part(disks, codecs, part).await.map_err(anyhow::Error::msg))
                })
                .buffered(STRIPES_IN_FLIGHT);
        while let Some((part, pieces)) = parts.next().await {
            self.bar.inc(part.bytes.into());
            for piece in decryption.push(part, pieces?)? {
                if !take(&piece)? {
                    return Ok(false);
                }
            }
        }
        take(&decryption.finish()?)
    }
}
