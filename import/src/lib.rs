//! Copies a bucket from an S3 store into this cluster. `docs/operators/set-up/import.md` is the manual.
//!
//! An [`Import`] joins a [`SourceStore`] and a [`Target`]. S3 has no snapshot, so each [`Pass`] compares both sides and copies the
//! differences, and [`Passes`] repeats that until nothing changes. The bucket in this cluster is the record of the progress: each
//! copy has a [`stamp`], by which a later pass recognizes it. Only the progress within a large version is kept elsewhere, in
//! [`Checkpoints`].
//!
//! The caller supplies the client of the source, keeps the checkpoints, and prints. Dropping any future of this crate stops its
//! work, and loses at most the bytes that were not committed yet.

mod checkpoint;
mod compare;
mod copy;
mod counts;
mod download;
mod error;
mod listing;
mod original;
mod pass;
mod passes;
mod retry;
mod sides;
mod source;
mod stamp;
mod steps;
mod target;

pub use checkpoint::Checkpoints;
pub use counts::{Counts, Problem};
pub use error::{Error, Result};
pub use listing::Listed;
pub use original::{Original, Texts};
pub use pass::{Depth, Pass};
pub use passes::{Outcome, Passes};
pub use sides::{Import, Options, Resources};
pub use source::{Chunks, Page, SourceStore};
pub use target::Target;
