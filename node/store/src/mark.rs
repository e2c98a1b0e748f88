//! A mark on a disk whose index is damaged: the next start removes the index and rebuilds it.
//!
//! The mark lies on the disk because the index's key-value store may take no more writes. The mark is needed because
//! a store with a damaged block opens without an error, and fails again only when the block is read.

use env::{Disk, FileName, Kvs, StorageError, StorageErrorKind};
use tracing::{error, warn};

use super::index::TABLES;

/// The name of the mark, which is an empty file.
const MARK: &str = "index-damaged";

/// Opens the key-value store of a disk's index. A damaged one is removed first, since the log has all of its content.
///
/// # Errors
///
/// `Locked`, `Full`, `Io`: another attempt may succeed.
pub async fn open_index<D: Disk, S: Kvs>(disk: &D, kvs: &S, name: &str) -> Result<S::Kv, StorageError> {
    let problem = if disk.list().await?.iter().any(|file| file.as_str() == MARK) {
        "it was found damaged when it was used last".to_owned()
    } else {
        match kvs.open(name, TABLES).await {
            Err(error) if error.kind() == StorageErrorKind::Corrupt => error.to_string(),
            opened => return opened,
        }
    };
    warn!(index = name, problem, "a damaged index is removed, and made anew");
    kvs.remove(name).await?;
    // The mark is erased last, so that a crash before the removal does not lose it.
    erase(disk).await?;
    kvs.open(name, TABLES).await
}

/// Creates the mark.
pub(super) async fn leave<D: Disk>(disk: &D) {
    let left = async {
        match disk.create(&name()?, 0).await {
            Err(error) if error.kind() != StorageErrorKind::AlreadyExists => Err(error),
            _ => disk.flush_names().await,
        }
    };
    if let Err(error) = left.await {
        error!(%error, "the next start will not know that the index is damaged");
    }
}

async fn erase<D: Disk>(disk: &D) -> Result<(), StorageError> {
    match disk.remove(&name()?).await {
        Err(error) if error.kind() != StorageErrorKind::NotFound => Err(error),
        _ => disk.flush_names().await,
    }
}

fn name() -> Result<FileName, StorageError> {
    MARK.parse().map_err(|error| StorageError::new(StorageErrorKind::Invalid, "a mark").because(error))
}
