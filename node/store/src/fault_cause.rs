//! Why a disk does not serve. The kinds are those that need different actions of the operator.

use std::io::ErrorKind;

use env::{StorageError, StorageErrorKind};
use proto::wire::DiskTrouble;

/// The cause that is reported to the operator for an error of a disk.
pub fn of_disk(error: &StorageError) -> DiskTrouble {
    match (error.kind(), error.system()) {
        (StorageErrorKind::Locked, _) => DiskTrouble::InUse,
        (StorageErrorKind::Busy, _) => DiskTrouble::OpenFiles,
        (StorageErrorKind::NotFound, _) => DiskTrouble::NotMounted,
        // The error itself tells the operator enough, and nothing is wrong with the disk.
        (StorageErrorKind::Full | StorageErrorKind::Invalid, _) => DiskTrouble::Refused,
        (_, Some(ErrorKind::PermissionDenied)) => DiskTrouble::NotPermitted,
        (_, Some(ErrorKind::ReadOnlyFilesystem)) => DiskTrouble::ReadOnly,
        _ => DiskTrouble::Broken,
    }
}

/// The cause that is reported to the operator for an error of the index's key-value store.
pub fn of_index(error: &StorageError) -> DiskTrouble {
    match error.kind() {
        StorageErrorKind::Locked => DiskTrouble::InUse,
        StorageErrorKind::Busy => DiskTrouble::OpenFiles,
        _ => DiskTrouble::Index,
    }
}
