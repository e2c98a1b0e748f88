//! Backups of the metadata.
//!
//! A *full* backup has all rows of the state after one entry of the log. An *incremental* backup has the entries since the backup
//! before it. A full backup and the incremental ones behind it are a *chain*.
//!
//! | part | does |
//! | --- | --- |
//! | [`Writer`] | reads a backup from the cluster, and yields the bytes of its file |
//! | [`Reader`] | reads a file into a [`meta::raft::Restore`] |
//! | [`Name`] | names the files, and finds chains among them |
//! | [`losses`] | asks the nodes what a restored state lacks |
//! | [`drill`] | checks a restored state, and reads objects with it |
//! | [`keys`] | checks that a restored state has the keys of its objects |
//! | [`salvage`] | takes back the objects that a restored state lacks |
//!
//! The caller reads and writes the files, so all of this runs in the simulator.

pub mod drill;
mod format;
pub mod keys;
pub mod losses;
mod name;
mod reader;
pub mod salvage;
mod writer;

pub use format::BackupKey;
pub use name::Name;
pub use reader::Reader;
pub use writer::Writer;

/// Why a backup cannot be made or used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The bytes are not a whole backup under this key.
    #[error("{0}")]
    Invalid(String),
    /// The file cannot be read.
    #[error(transparent)]
    Source(#[from] client::SourceError),
    /// The cluster has refused, or does not answer.
    #[error(transparent)]
    Cluster(#[from] client::Error),
    /// The restored state cannot be written or read.
    #[error(transparent)]
    Stores(#[from] std::io::Error),
}

impl From<env::StorageError> for Error {
    fn from(error: env::StorageError) -> Self {
        Self::Stores(std::io::Error::other(error))
    }
}

fn invalid(problem: impl Into<String>) -> Error {
    Error::Invalid(problem.into())
}
