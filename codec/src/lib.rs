//! Erasure coding: encodes the bytes of objects into shards, and decodes shards.
//!
//! ```text
//! object   |──────────────────────────────────────────────────────────────────| any length
//! extents  |─────────── 0 ───────────|─────────── 1 ───────────|───── 2 ──────|
//!            whole stripes, at most 1 GiB together                   the rest
//! stripes  |── 0 ──|── 1 ──|── … ──|                  |── 0 ──|── 1 ──|─ rest ─|
//!            k × shard_bytes each                       the last is shorter
//!
//! stripe   |  data 0  |  data 1  |  data 2  |  data 3  |            k = 4, contiguous
//! encoded  |  slot 0  |  slot 1  |  slot 2  |  slot 3  |  slot 4  |  slot 5  |  m = 2
//!
//! last     |aaaaaaaaaa|aaaaaaaaaa|aaaa000000|0000000000|  parity  |  parity  |
//!            shard length = ⌈rest / k⌉ up to the next multiple of 64; zeros fill the stripe
//!
//! shard    |─ block 0 ─|─ block 1 ─|─ block 2 ─|        64 KiB each, with a CRC-32C each
//! ```
//!
//! Promises:
//!
//! - Any `k` shards of a stripe restore all its bytes. With local groups, this holds for any shards that determine the stripe.
//! - A range is mapped to exactly the 64 KiB blocks that contain it.
//! - Invalid input, whatever a peer sent, causes a typed error and never a panic.
//! - The mapping and the code are stable formats, since data on disks depends on them. Golden vectors test them.
//!
//! Extents and stripes are never empty: an object of 0 bytes has no extents.
//!
//! Other crates choose the places of shards (`placement`), and transfer and store them (`client`, `node`). The code
//! reconstructs shards that are *known* to be missing, but does not detect damage. Callers must verify checksums first, and
//! must not pass damaged shards to the decoder.
//!
//! Codes and checksums use the fastest instructions of the processor. Only the files that call these instructions have
//! `unsafe` code. All implementations return the same bytes, and the tests run each of them.
//!
//! The crate has no I/O, no clock and no tasks. The CPU time for a stripe is proportional to its length. Callers that must stay
//! responsive should encode outside of their event loop.

mod checksum;
mod codec;
mod copy;
mod crc;
mod cutter;
mod digest;
mod field;
#[cfg(any(fuzzing, test))]
pub mod fuzzing;
mod geometry;
mod kernel;
mod layout;
mod mask;
mod matrix;
mod recoded;
mod restoration;
mod slices;

pub use checksum::{BlockChecksums, BlockError, Crc32c, block_checksums, verify_blocks};
pub use codec::{Codec, CodecError, EncodedStripe};
pub use copy::copy_past_caches;
pub use crc::join_checksums;
pub use cutter::{CutStripe, Cutter};
pub use digest::{Agreement, StripeDigests, agreement, digest};
pub use geometry::Geometry;
pub use kernel::Kernel;
pub use layout::{ExtentLayout, ShardPart, StripePart};
pub use mask::SlotMask;
pub use recoded::RecodedStripe;
