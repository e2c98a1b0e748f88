//! The superblock: the identity of a disk, and of its cluster.
//!
//! ```text
//! 0         8         12        16           32          48           56     64              72      4096
//! +---------+---------+---------+------------+-----------+------------+------+---------------+-------+
//! | magic   | version | CRC-32C | cluster id | disk uuid | created ms | salt | segment bytes | zeros |
//! | 8 bytes | u32     | u32     | 16 bytes   | 16 bytes  | u64        | u64  | u64           |       |
//! +---------+---------+---------+------------+-----------+------------+------+---------------+-------+
//! ```
//!
//! Magic and version come first, so that every later version can be distinguished from damage.
//!
//! The file `superblock` has a copy, `superblock.copy`. To replace one of them, a new file is written, flushed and
//! renamed, and its name is flushed. A damaged or absent file is healed from the other one.
//!
//! The version rises with the level that the cluster has reached ([`raise`]), so that software which does not know
//! the level refuses the disk. A crash may leave the two files with different versions.
//!
//! A directory that holds files and no superblock is refused: the files are not Cadole's, or they are the rest of a
//! disk that an operator must examine before anything is written to it.

use std::fmt;

use env::{AlignedBuf, Disk, DiskFile, FileName, Priority, Read, StorageError, StorageErrorKind, Write};
use proto::{ClusterId, DiskUuid, InvalidInput, Level, Timestamp};
use tracing::warn;

use crate::block::{BLOCK_HEADER_BYTES, BlockProblem, BlockReader, BlockWriter};
use crate::record::{DiskIdentity, SegmentHeader, parse_segment_file};

/// The newest format version that this software reads.
pub const VERSION: u32 = version_at(Level::NEWEST);
/// The oldest format version that this software reads, and the version of fresh disks.
///
/// Version 1 belonged to a store with one file per shard, which was never released. Later versions differ from version 2
/// only in the number, which keeps software away that does not know the level of the cluster.
const VERSION_MIN: u32 = 2;
const MAGIC: [u8; 8] = *b"CADOLEsb";

const PRIMARY: &str = "superblock";
const COPY: &str = "superblock.copy";
const TEMPORARY: &str = "superblock.new";

/// Number of segments of a large disk, about.
const SEGMENTS: u64 = 4096;
/// The least number of segments of a small disk.
const SEGMENTS_MIN: u64 = 64;
/// A segment of this size holds the largest shard, and others with it.
const SEGMENT_BYTES_MIN: u64 = 8 << 20;
const SEGMENT_BYTES_MAX: u64 = 4 << 30;
/// The size of a segment on a disk that is too small to be of use.
const SEGMENT_BYTES_LEAST: u64 = 64 << 10;

/// The identity of a disk, and of its cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Superblock {
    /// The cluster that the disk belongs to.
    pub cluster: ClusterId,
    /// The identity of the disk, created when it was formatted.
    pub uuid: DiskUuid,
    /// When the disk was formatted, by the clock of its node.
    pub created: Timestamp,
    /// A random number that is never disclosed: without it, no owner of a shard can make bytes that look like the
    /// log's.
    pub salt: u64,
    /// Bytes of a segment of the log: a multiple of 4096, computed by [`segment_bytes`] from the capacity of the
    /// disk.
    pub segment_bytes: u64,
}

/// Bytes of a segment on a disk that may hold `capacity_bytes`.
///
/// The size is a power of two between 8 MiB and 4 GiB, so that a large disk has about 4096 segments. It is smaller on
/// a disk that would otherwise have fewer than 64 segments. A shard has to fit one segment.
pub fn segment_bytes(capacity_bytes: u64) -> u64 {
    let large = (capacity_bytes / SEGMENTS).next_power_of_two().clamp(SEGMENT_BYTES_MIN, SEGMENT_BYTES_MAX);
    let small = (capacity_bytes / SEGMENTS_MIN).max(1);
    large.min(1 << small.ilog2()).max(SEGMENT_BYTES_LEAST)
}

/// The debug text leaves out the salt, which must not appear in log messages.
impl fmt::Debug for Superblock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster, uuid, created, segment_bytes, .. } = self;
        f.debug_struct("Superblock")
            .field("cluster", cluster)
            .field("uuid", uuid)
            .field("created", created)
            .field("segment_bytes", segment_bytes)
            .finish_non_exhaustive()
    }
}

impl Superblock {
    /// The identity that all pages of the disk's log carry.
    pub(crate) fn identity(&self) -> DiskIdentity {
        DiskIdentity { cluster: self.cluster, disk: self.uuid, salt: self.salt }
    }

    /// The bytes of the superblock on a fresh disk.
    pub fn encode(&self) -> AlignedBuf {
        self.encode_as(VERSION_MIN)
    }

    pub(crate) fn encode_as(&self, version: u32) -> AlignedBuf {
        let mut buf = AlignedBuf::zeroed(BLOCK_HEADER_BYTES);
        let mut block = BlockWriter::new(buf.as_mut_slice(), MAGIC, version);
        block.bytes(&self.cluster.to_bytes());
        block.bytes(&self.uuid.to_bytes());
        block.u64(self.created.as_millis());
        block.u64(self.salt);
        block.u64(self.segment_bytes);
        block.seal();
        buf
    }

    /// Decodes the content of a superblock's file.
    ///
    /// # Errors
    ///
    /// When the bytes are damaged, belong to another file, or are of a newer version.
    pub fn decode(bytes: &[u8]) -> Result<Self, BlockProblem> {
        let mut block = BlockReader::new(bytes, MAGIC, VERSION)?;
        if block.version() < VERSION_MIN {
            return Err(BlockProblem::Field { field: "version", found: block.version().into() });
        }
        let superblock = Self {
            cluster: ClusterId(block.u128()),
            uuid: DiskUuid(block.u128()),
            created: Timestamp::from_millis(block.u64()),
            salt: block.u64(),
            segment_bytes: block.u64(),
        };
        if !is_segment_size(superblock.segment_bytes) {
            return Err(BlockProblem::Field { field: "segment bytes", found: superblock.segment_bytes });
        }
        Ok(superblock)
    }
}

fn is_segment_size(bytes: u64) -> bool {
    bytes.is_power_of_two() && (SEGMENT_BYTES_LEAST..=SEGMENT_BYTES_MAX).contains(&bytes)
}

/// The state of a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskState {
    /// The directory is empty, and may be formatted.
    Fresh,
    /// The directory is a disk of this cluster.
    Ours(Superblock),
}

/// Why a directory cannot serve as a disk.
#[derive(Debug, thiserror::Error)]
pub enum SuperblockError {
    /// The disk belongs to another cluster.
    #[error(
        "disk {uuid} belongs to cluster {found}, this node to {expected}: check the path, or empty the \
         directory if its content may be lost"
    )]
    ForeignCluster {
        /// The disk.
        uuid: DiskUuid,
        /// The cluster of the disk.
        found: ClusterId,
        /// The cluster of this node.
        expected: ClusterId,
    },
    /// A later version of this software formatted the disk.
    #[error("the superblock has format version {found}, this software knows {VERSION}: upgrade this node")]
    NewerVersion {
        /// The version of the superblock.
        found: u32,
    },
    /// Neither superblock can be read.
    #[error(
        "no superblock is whole ({primary}; copy: {copy}): replace the disk, or empty the directory if its \
         content may be lost"
    )]
    Damaged {
        /// The problem of the superblock.
        primary: String,
        /// The problem of the copy.
        copy: String,
    },
    /// Both superblocks are whole, and contradict each other.
    #[error("the superblock names disk {primary}, its copy disk {copy}: remove the wrong one")]
    Contradiction {
        /// The disk that the superblock names.
        primary: DiskUuid,
        /// The disk that the copy names.
        copy: DiskUuid,
    },
    /// The directory has files, but no superblock.
    #[error(
        "the directory has no superblock and is not empty (it has {example:?}): check the path, or empty \
         the directory if its content may be lost"
    )]
    NotEmpty {
        /// One of the files.
        example: String,
    },
    /// The disk cannot be read or written.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// The state of one of the two files.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Side {
    Absent,
    Bad(BlockProblem),
    Whole(Superblock),
}

/// The decision about a directory.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Fresh,
    Ours(Superblock),
    /// One of the files has to be written again.
    Heal(Superblock, &'static str),
}

fn judge(
    primary: &Side,
    copy: &Side,
    other_file: Option<&FileName>,
    expected: ClusterId,
) -> Result<Verdict, SuperblockError> {
    for side in [primary, copy] {
        if let Side::Bad(BlockProblem::NewerVersion { found, .. }) = side {
            return Err(SuperblockError::NewerVersion { found: *found });
        }
    }
    let verdict = match (primary, copy) {
        (Side::Absent, Side::Absent) => {
            return match other_file {
                None => Ok(Verdict::Fresh),
                Some(name) => Err(SuperblockError::NotEmpty { example: name.to_string() }),
            };
        }
        (Side::Whole(a), Side::Whole(b)) if a == b => Verdict::Ours(*a),
        (Side::Whole(a), Side::Whole(b)) => {
            return Err(SuperblockError::Contradiction { primary: a.uuid, copy: b.uuid });
        }
        (Side::Whole(whole), _) => Verdict::Heal(*whole, COPY),
        (_, Side::Whole(whole)) => Verdict::Heal(*whole, PRIMARY),
        _ => {
            return Err(SuperblockError::Damaged { primary: describe(primary), copy: describe(copy) });
        }
    };
    let (Verdict::Ours(superblock) | Verdict::Heal(superblock, _)) = &verdict else {
        return Ok(verdict);
    };
    if superblock.cluster == expected {
        Ok(verdict)
    } else {
        let Superblock { uuid, cluster: found, .. } = *superblock;
        Err(SuperblockError::ForeignCluster { uuid, found, expected })
    }
}

fn describe(side: &Side) -> String {
    match side {
        Side::Absent => "absent".to_owned(),
        Side::Bad(problem) => problem.to_string(),
        Side::Whole(_) => "whole".to_owned(),
    }
}

/// Determines the state of a directory, and heals one superblock from the other. Nothing is written to a directory
/// that is fresh or refused.
///
/// # Errors
///
/// See [`SuperblockError`].
pub async fn inspect<D: Disk>(disk: &D, expected: ClusterId) -> Result<DiskState, SuperblockError> {
    let names = disk.list().await?;
    let ours = [PRIMARY, COPY, TEMPORARY];
    let other_file = names.iter().find(|name| !ours.contains(&name.as_str()));
    let primary = read(disk, PRIMARY).await?;
    let copy = read(disk, COPY).await?;
    match judge(&primary, &copy, other_file, expected)? {
        Verdict::Fresh => match disk.foreign_entry().await? {
            Some(example) => Err(SuperblockError::NotEmpty { example }),
            None => Ok(DiskState::Fresh),
        },
        Verdict::Ours(superblock) => Ok(DiskState::Ours(superblock)),
        Verdict::Heal(superblock, file) => {
            warn!(disk = %superblock.uuid, file, "superblock healed from its other copy");
            write(disk, file, &superblock).await?;
            Ok(DiskState::Ours(superblock))
        }
    }
}

/// Reads the superblock of a disk of any cluster, without healing anything.
///
/// When neither copy is whole, the header of a segment provides all fields except the time. None when there is no
/// such header, or when two whole superblocks contradict each other.
///
/// # Errors
///
/// When the disk cannot be read.
pub(crate) async fn peek<D: Disk>(disk: &D) -> Result<Option<Superblock>, SuperblockError> {
    Ok(match (read(disk, PRIMARY).await?, read(disk, COPY).await?) {
        (Side::Whole(a), Side::Whole(b)) => Some(a).filter(|a| *a == b),
        (Side::Whole(whole), _) | (_, Side::Whole(whole)) => Some(whole),
        _ => from_segments(disk).await?,
    })
}

async fn from_segments<D: Disk>(disk: &D) -> Result<Option<Superblock>, SuperblockError> {
    for name in disk.list().await?.iter().filter(|name| parse_segment_file(name).is_some()) {
        let page = first_block(&disk.open(name).await?).await;
        let identity = page.and_then(|page| SegmentHeader::identity_of(page.as_slice()));
        if let Some((identity, segment_bytes)) = identity.filter(|(_, bytes)| is_segment_size(*bytes)) {
            let DiskIdentity { cluster, disk: uuid, salt } = identity;
            return Ok(Some(Superblock { cluster, uuid, created: Timestamp::ZERO, salt, segment_bytes }));
        }
    }
    Ok(None)
}

/// Formats a fresh directory as a disk. The superblocks are durable when this returns.
///
/// # Errors
///
/// When the disk cannot be written; the directory may then hold one of the two files.
pub async fn format<D: Disk>(disk: &D, superblock: &Superblock) -> Result<(), SuperblockError> {
    write(disk, PRIMARY, superblock).await?;
    write(disk, COPY, superblock).await
}

/// Whether software that does not know `level` refuses the disk. Every software refuses a damaged file.
pub async fn is_raised<D: Disk>(disk: &D, level: Level) -> bool {
    let versions = [version_of(disk, PRIMARY).await, version_of(disk, COPY).await];
    versions.into_iter().flatten().all(|version| version >= version_at(level))
}

/// Each level has a version of its own, so the software of the level before still reads the disks of that level.
const fn version_at(level: Level) -> u32 {
    VERSION_MIN.saturating_add(level.number() - Level::FIRST.number())
}

/// Gives both files the version that belongs to `level`, unless they have that version or a later one. The files are
/// durable when this returns.
///
/// # Errors
///
/// When the disk cannot be read or written. The caller has to try again.
pub(crate) async fn raise<D: Disk>(
    disk: &D,
    superblock: &Superblock,
    level: Level,
) -> Result<(), SuperblockError> {
    let version = version_at(level);
    for name in [PRIMARY, COPY] {
        if version_of(disk, name).await.is_none_or(|stored| stored < version) {
            write_as(disk, name, superblock, version).await?;
        }
    }
    Ok(())
}

/// The version of one of the files; none when the file is not whole.
async fn version_of<D: Disk>(disk: &D, name: &str) -> Option<u32> {
    let file = disk.open(&file_name(name).ok()?).await.ok()?;
    let block = first_block(&file).await?;
    Some(BlockReader::new(block.as_slice(), MAGIC, VERSION).ok()?.version())
}

/// The first block of a file; none when it cannot be read.
async fn first_block(file: &impl DiskFile) -> Option<AlignedBuf> {
    let batch = vec![Read { offset: 0, buf: AlignedBuf::zeroed(BLOCK_HEADER_BYTES) }];
    file.read(batch, Priority::Client).await.pop()?.ok()
}

async fn read<D: Disk>(disk: &D, name: &str) -> Result<Side, SuperblockError> {
    let file = match disk.open(&file_name(name)?).await {
        Ok(file) => file,
        Err(error) if error.kind() == StorageErrorKind::NotFound => return Ok(Side::Absent),
        Err(error) => return Err(error.into()),
    };
    Ok(match first_block(&file).await {
        Some(block) => Superblock::decode(block.as_slice()).map_or_else(Side::Bad, Side::Whole),
        // A sector is unreadable. The other copy may be whole.
        None => Side::Bad(BlockProblem::Length { found: 0 }),
    })
}

async fn write<D: Disk>(disk: &D, name: &str, superblock: &Superblock) -> Result<(), SuperblockError> {
    write_as(disk, name, superblock, VERSION_MIN).await
}

async fn write_as<D: Disk>(
    disk: &D,
    name: &str,
    superblock: &Superblock,
    version: u32,
) -> Result<(), SuperblockError> {
    let temporary = file_name(TEMPORARY)?;
    match disk.remove(&temporary).await {
        Err(error) if error.kind() != StorageErrorKind::NotFound => return Err(error.into()),
        _ => {}
    }
    let file = disk.create(&temporary, BLOCK_HEADER_BYTES as u64).await?;
    file.write(vec![Write { offset: 0, buf: superblock.encode_as(version) }], Priority::Client).await?;
    file.flush().await?;
    disk.rename(&temporary, &file_name(name)?).await?;
    disk.flush_names().await?;
    Ok(())
}

fn file_name(name: &str) -> Result<FileName, SuperblockError> {
    name.parse()
        .map_err(|error: InvalidInput| StorageError::new(StorageErrorKind::Invalid, error.to_string()).into())
}

#[cfg(test)]
mod tests;
