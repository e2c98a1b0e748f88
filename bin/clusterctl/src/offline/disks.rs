//! Opens the disks that the commands read.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::bail;
use env::{Disks, FileName, StorageErrorKind};
use os::disk::{OsDisk, OsDisks};
use proto::{ClusterId, DiskUuid, GroupId};
use serde::Serialize;
use store::ShardStat;
use store::offline::{self, OfflineReader};

use crate::shared::output::note;
use crate::shared::progress::spinner;

/// Shards that are listed at once.
const PAGE_SHARDS: usize = 1024;

/// A disk that is locked and can be read.
pub(super) struct OfflineDisk {
    pub(super) path: PathBuf,
    pub(super) disk: OsDisk,
    pub(super) store: OfflineReader<OsDisk>,
}

/// A directory that cannot be used as a disk.
#[derive(Clone, Debug)]
pub(super) struct Unusable {
    pub(super) path: PathBuf,
    pub(super) problem: String,
}

/// Opens disks one after the other. If a disk cannot be used, the others are still opened.
///
/// # Errors
///
/// When a directory is given twice.
pub(super) async fn open_all(paths: &[PathBuf]) -> anyhow::Result<(Vec<OfflineDisk>, Vec<Unusable>)> {
    let mut seen = BTreeSet::new();
    if let Some(twice) =
        paths.iter().find(|path| !seen.insert(path.canonicalize().unwrap_or((*path).clone())))
    {
        bail!("{} is given twice", twice.display());
    }
    let (mut disks, mut unusable) = (Vec::new(), Vec::new());
    for path in paths {
        let spinner = spinner(&format!("reading the log of {}", path.display()));
        let opened = open(path).await;
        spinner.finish_and_clear();
        match opened {
            Ok(disk) => disks.push(disk),
            Err(problem) => unusable.push(Unusable { path: path.clone(), problem }),
        }
    }
    Ok((disks, unusable))
}

/// Opens a disk.
///
/// # Errors
///
/// An error message.
pub(super) async fn open(path: &Path) -> Result<OfflineDisk, String> {
    let Some(text) = path.to_str() else { return Err("the path is not UTF-8".to_owned()) };
    let disk = match OsDisks::default().open(text).await {
        Ok(disk) => disk,
        Err(error) if error.kind() == StorageErrorKind::Locked => {
            return Err("it is in use: stop the daemon that serves it, and try again".to_owned());
        }
        Err(error) => return Err(error.to_string()),
    };
    let store = offline::open(disk.clone()).await.map_err(|error| error.to_string())?;
    Ok(OfflineDisk { path: path.to_owned(), disk, store })
}

impl OfflineDisk {
    /// Passes all shards, or the shards of one group, to `each`, page by page.
    ///
    /// # Errors
    ///
    /// The error of `each`.
    pub(super) async fn for_each_page(
        &self,
        only: Option<GroupId>,
        mut each: impl AsyncFnMut(Vec<ShardStat>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let groups = self.store.groups()?;
        for group in groups.into_iter().filter(|group| only.is_none_or(|only| only == *group)) {
            let mut after = None;
            loop {
                let page = self.store.list(group, after, PAGE_SHARDS).await?;
                after = page.shards.last().map(|stat| stat.name);
                each(page.shards).await?;
                if !page.more {
                    break;
                }
            }
        }
        Ok(())
    }

    /// The identity of the disk as JSON.
    pub(super) async fn to_json(&self) -> DiskJson {
        let (superblock, report) = (self.store.superblock(), self.store.report().await);
        DiskJson {
            path: self.path.clone(),
            disk: superblock.uuid,
            cluster: superblock.cluster,
            formatted_ms: superblock.created.as_millis(),
            segment_bytes: superblock.segment_bytes,
            segments: self.store.segments(),
            shards: report.shards,
            bytes: report.used_bytes,
        }
    }

    /// The path of a file of the disk, as text.
    pub(super) fn file(&self, file: &FileName) -> String {
        self.path.join(file.as_str()).display().to_string()
    }
}

/// A disk, as its superblock and its log describe it.
#[derive(Serialize)]
pub(super) struct DiskJson {
    path: PathBuf,
    disk: DiskUuid,
    cluster: ClusterId,
    formatted_ms: u64,
    segment_bytes: u64,
    segments: usize,
    shards: u64,
    bytes: u64,
}

impl Unusable {
    pub(super) fn to_json(&self) -> UnusableJson {
        UnusableJson { path: self.path.display().to_string(), problem: self.problem.clone() }
    }
}

/// A directory that cannot be used as a disk.
#[derive(Serialize)]
pub(super) struct UnusableJson {
    path: String,
    problem: String,
}

/// Prints the directories that cannot be used.
pub(super) fn complain(unusable: &[Unusable]) {
    for Unusable { path, problem } in unusable {
        note(&format!("clusterctl: {}: {problem}", path.display()));
    }
}
