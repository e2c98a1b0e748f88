//! The shard store of one disk: a log of segments, and an index that can be rebuilt from the log.
//!
//! A shard is one record in the log: a page that names the shard and its place, then the bytes of the shard. The
//! records of all concurrent writers form one batch, which takes one write and one flush ([`writer`]). Only after the
//! flush does the index learn of the records, and only then are they acknowledged. A deletion is a record, too.
//! The small shards of a batch share a record, which is called a pack.
//!
//! The index ([`index`]) is a cache of the log in a key-value store. No write waits for a flush of the index. After a
//! crash the index is brought up to date from the tail of the log ([`replay`]). Without the index, all shards are
//! found again in the segments ([`rebuild`]). Compaction reclaims the space of deleted shards: it copies the live
//! records of a segment to the end of the log and frees the segment ([`compact`]).
//!
//! The store promises:
//!
//! - An acknowledged shard survives a crash. A shard whose deletion is acknowledged stays deleted.
//! - Bytes that are read were verified against their checksums, and were written under this name to this place of
//!   this disk.
//! - A shard never changes: writing the same bytes again succeeds, and writing other bytes under its name is refused.
//! - An idle disk sees no I/O.
//!
//! Once a write or flush fails with an I/O error the disk takes no more writes, since a later success would prove
//! nothing. Reads continue. The same rule applies to a disk whose index fails or whose file system is read-only. When
//! the cause has passed, opening the store anew finds every acknowledged shard.
//!
//! Access control and the repair of damaged shards are not part of this crate.
//!
//! When the future of a change is dropped, the change may or may not take place.

mod block;
mod compact;
mod error;
pub mod fault_cause;
mod files;
mod free_space;
#[cfg(any(fuzzing, test))]
pub mod fuzzing;
mod index;
mod inner;
mod inspect;
mod keyed;
mod limits;
mod mark;
#[cfg(test)]
mod model;
pub mod offline;
mod parts;
mod problem;
mod read;
mod rebuild;
mod record;
mod recover;
mod replay;
mod run;
mod scan;
mod seen;
mod segment;
mod segment_id;
mod shard;
mod shards;
pub mod superblock;
#[cfg(any(fuzzing, test))]
#[allow(clippy::panic, reason = "a panic is how a test fails")]
mod testing;
#[cfg(test)]
mod tests;
mod tombstone;
mod writer;

pub use block::BlockProblem;
pub use error::{Durable, StoreError};
pub use free_space::{stored_bytes, usable_bytes};
pub use index::TABLES as INDEX_TABLES;
pub use inspect::LogDamage;
pub use keyed::{KeyGuard, KeyedLocks};
pub use limits::StoreLimits;
pub use mark::open_index;
pub use record::{HINT_BYTES_MAX, PAGE_BYTES as HEADER_BYTES};
pub use shard::{
    CheckedShard, Code, Held, NewShard, Presence, Removed, ShardHeader, ShardPage, ShardRead, ShardStat,
    StoreReport,
};
pub use shards::ShardStore;
