//! Converts errors of RocksDB and of the kernel into storage errors.

use std::io;

use env::{StorageError, StorageErrorKind};
use rocksdb::ErrorKind;

/// Converts an error of RocksDB, which made the operation `what` fail.
pub(super) fn from(error: rocksdb::Error, what: impl Into<String>) -> StorageError {
    StorageError::new(kind(&error), what).because(error)
}

/// Like [`from`], with advice for the operator of a daemon that does not start.
pub(super) fn of_open(error: rocksdb::Error, mut what: String) -> StorageError {
    if kind(&error) == StorageErrorKind::Full {
        what += " (enlarge its file system or remove other files, but never a file of a store)";
    }
    from(error, what)
}

/// Converts an error of the kernel, which made the operation `what` fail.
pub(super) fn from_io(error: io::Error, what: impl Into<String>) -> StorageError {
    let kind = match error.kind() {
        io::ErrorKind::NotFound => StorageErrorKind::NotFound,
        io::ErrorKind::AlreadyExists => StorageErrorKind::AlreadyExists,
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => StorageErrorKind::Full,
        _ => StorageErrorKind::Io,
    };
    StorageError::new(kind, what).because(error)
}

/// The kind of an error of RocksDB. RocksDB's C interface returns only text, which begins with the kind and contains
/// the message of the kernel.
fn kind(error: &rocksdb::Error) -> StorageErrorKind {
    let text = error.as_ref();
    let says = |words: &str| text.contains(words);
    match error.kind() {
        ErrorKind::Corruption => StorageErrorKind::Corrupt,
        ErrorKind::InvalidArgument | ErrorKind::NotSupported => StorageErrorKind::Invalid,
        _ if says("No space left on device") || says("Disk quota exceeded") => StorageErrorKind::Full,
        _ if says("lock hold by current process") || says("While lock file") => StorageErrorKind::Locked,
        // Nothing is wrong with the store: this process, or the system, has too many files open.
        _ if says("Too many open files") => StorageErrorKind::Busy,
        // The missing file is an essential part of the store. RocksDB creates all other files when it needs them.
        _ if says("No such file or directory") => StorageErrorKind::Corrupt,
        _ => StorageErrorKind::Io,
    }
}
