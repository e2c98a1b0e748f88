//! `clusterctl offline extract`.

use std::path::{Path, PathBuf};

use anyhow::bail;
use proto::{ExtentId, ObjectHint, ShardName, printable};
use serde::Serialize;
use store::{ShardStat, StoreError};

use super::disks::{OfflineDisk, open};
use super::{PRIORITY, parse_shard};
use crate::shared::new_file::{self, Finished};
use crate::shared::output::{count, size};
use crate::shared::progress::bar;
use crate::shared::session::Session;

/// The arguments of `offline extract`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("which").required(true))]
pub(crate) struct Arguments {
    /// The directory of a disk.
    #[arg(value_name = "DISK-DIR")]
    disk: PathBuf,
    /// GROUP/EXTENT/STRIPE/SLOT.
    #[arg(long, group = "which", value_parser = parse_shard)]
    shard: Option<ShardName>,
    /// All shards of the disk.
    #[arg(long, group = "which")]
    all: bool,
    /// The target file; with --all a directory. Existing files are not changed.
    #[arg(long)]
    to: PathBuf,
}

/// Copies one shard or all shards. Returns true if none of them was damaged.
///
/// # Errors
///
/// When the disk cannot be read, or a file cannot be written. For a single shard also when it is absent or damaged.
pub(super) async fn run(session: &Session, arguments: &Arguments) -> anyhow::Result<bool> {
    let opened = open(&arguments.disk).await;
    let disk = opened.map_err(|problem| anyhow::anyhow!("{}: {problem}", arguments.disk.display()))?;
    match arguments.shard {
        Some(name) => extract_one(session, &disk, name, &arguments.to).await,
        None => extract_all(session, &disk, &arguments.to).await,
    }
}

async fn extract_one(
    session: &Session,
    disk: &OfflineDisk,
    name: ShardName,
    to: &Path,
) -> anyhow::Result<bool> {
    let read = disk.store.read(name, 0, 0, PRIORITY).await?;
    if new_file::write(to, &read.bytes)? == Finished::Exists {
        bail!("{} exists: specify a different file", to.display());
    }
    let hint = ObjectHint::decode(read.hint).ok();
    let value = OneShardJson {
        shard: name.to_string(),
        bytes: read.shard_bytes,
        file: to.display().to_string(),
        object: hint.as_ref().map(hint_json),
    };
    session.format.print(&value, || {
        let copied = format!("copied {name}, {}, into {}", size(read.shard_bytes.into()), to.display());
        match &hint {
            Some(hint) => format!("{copied}\nits hint names the object {}", of_object(hint)),
            None => copied,
        }
    });
    Ok(true)
}

/// The reply for one shard.
#[derive(Serialize)]
struct OneShardJson {
    shard: String,
    bytes: u32,
    file: String,
    object: Option<HintJson>,
}

async fn extract_all(session: &Session, disk: &OfflineDisk, to: &Path) -> anyhow::Result<bool> {
    let (mut copied, mut bytes, mut damaged, mut existed) = (0_u64, 0_u64, Vec::new(), 0_u64);
    let bar = bar(&format!("shards of {}", disk.path.display()), disk.store.used_bytes());
    disk.for_each_page(None, async |page: Vec<ShardStat>| {
        for stat in page {
            bar.inc(u64::from(stat.shard_bytes));
            match disk.store.read(stat.name, 0, 0, PRIORITY).await {
                Ok(read) => match new_file::write(&to.join(file_name(&stat.name)), &read.bytes)? {
                    Finished::Done => (copied, bytes) = (copied + 1, bytes + u64::from(read.shard_bytes)),
                    Finished::Exists => existed += 1,
                },
                Err(StoreError::Damaged { name, problem }) => damaged.push((name, problem)),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    })
    .await?;
    bar.finish_and_clear();
    let problem = |(name, problem): &(ShardName, String)| DamagedJson {
        shard: name.to_string(),
        problem: problem.clone(),
    };
    let value = AllShardsJson {
        shards: copied,
        bytes,
        directory: to.display().to_string(),
        existed,
        damaged: damaged.iter().map(problem).collect(),
    };
    session.format.print(&value, || {
        let total = format!("copied {}, {}, into {}", count(copied, "shard"), size(bytes), to.display());
        let there = (existed > 0).then(|| format!("{} existed and were not changed", count(existed, "file")));
        let bad = damaged.iter().map(|(name, problem)| format!("{name} is damaged: {problem}"));
        [total].into_iter().chain(there).chain(bad).collect::<Vec<_>>().join("\n")
    });
    Ok(damaged.is_empty())
}

/// The reply with `--all`.
#[derive(Serialize)]
struct AllShardsJson {
    shards: u64,
    bytes: u64,
    directory: String,
    existed: u64,
    damaged: Vec<DamagedJson>,
}

/// A shard that was not copied.
#[derive(Serialize)]
struct DamagedJson {
    shard: String,
    problem: String,
}

/// The file name of a shard with `--all`: the name of the shard without slashes.
fn file_name(name: &ShardName) -> String {
    format!("{}-{}-{}-{}.shard", name.group, name.extent, name.stripe, name.slot)
}

fn of_object(hint: &ObjectHint) -> String {
    let ObjectHint { tenant, bucket, key, extent, extent_offset, k, m, .. } = hint;
    format!(
        "{tenant}/{bucket}/{}, extent {extent} from byte {extent_offset} on, {k} + {m}",
        printable(key.as_str())
    )
}

fn hint_json(hint: &ObjectHint) -> HintJson {
    HintJson {
        tenant: hint.tenant.as_str().to_owned(),
        bucket: hint.bucket.as_str().to_owned(),
        key: hint.key.as_str().to_owned(),
        put: hint.put,
        begun_ms: hint.put.granted().as_millis(),
        extent: hint.extent,
        extent_offset: hint.extent_offset,
        stripe_bytes: hint.stripe_bytes,
        object_bytes: hint.object_bytes,
        k: hint.k,
        m: hint.m,
        shard_bytes: hint.shard_bytes,
        matrix: hint.matrix,
        tenant_created_ms: Some(hint.tenant_created_ms).filter(|ms| *ms > 0),
    }
}

/// The object that the hint of a shard names.
#[derive(Serialize)]
struct HintJson {
    tenant: String,
    bucket: String,
    key: String,
    put: ExtentId,
    begun_ms: u64,
    extent: u32,
    extent_offset: u64,
    stripe_bytes: u32,
    object_bytes: Option<u64>,
    k: u32,
    m: u32,
    shard_bytes: u32,
    matrix: u32,
    tenant_created_ms: Option<u64>,
}
