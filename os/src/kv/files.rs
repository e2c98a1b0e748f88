//! Copies a store to another host by its files.
//!
//! The file that is arriving is `.arriving-<name>`. It gets its own name when it is complete and durable.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::DirBuilderExt;

use bytes::Bytes;
use env::kv::check_file_name;
use env::{FilePiece, Purpose, StorageError, StorageErrorKind, StoreFile, Table};

use super::errors::from_io;
use super::names::{self, Directory, NameLock};
use super::options::Limits;
use super::store::OsKv;

const ARRIVING: &str = ".arriving-";

pub(super) fn list(directory: &Directory, name: &str) -> Result<Vec<StoreFile>, StorageError> {
    names::check(name)?;
    let describe = |entry: io::Result<fs::DirEntry>| {
        let entry = entry?;
        Ok(StoreFile {
            name: entry.file_name().to_string_lossy().into_owned(),
            bytes: entry.metadata()?.len(),
        })
    };
    let files = fs::read_dir(directory.store(name)).and_then(|entries| entries.map(describe).collect());
    let mut files: Vec<StoreFile> = match files {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        files => files.map_err(|e| from_io(e, format!("cannot list the files of the store {name}")))?,
    };
    files.retain(|file| !file.name.starts_with(ARRIVING));
    files.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(files)
}

pub(super) fn read(
    directory: &Directory,
    name: &str,
    file: &str,
    offset: u64,
    bytes_max: usize,
) -> Result<Bytes, StorageError> {
    names::check(name).and_then(|()| check_file_name(file))?;
    let read = || {
        let (mut open, mut content) =
            (File::open(directory.store(name).join(file))?, Vec::with_capacity(bytes_max));
        open.seek(SeekFrom::Start(offset))?;
        open.take(bytes_max as u64).read_to_end(&mut content)?;
        Ok(content.into())
    };
    read().map_err(|e| from_io(e, format!("cannot read the file {file} of the store {name}")))
}

pub(super) fn write(directory: &Directory, name: &str, piece: &FilePiece) -> Result<(), StorageError> {
    let FilePiece { file, offset, content, is_last } = piece;
    check_file_name(file)?;
    let _lock = lock(directory, name)?;
    let store = directory.store(name);
    let arriving = store.join(format!("{ARRIVING}{file}"));
    let what = || format!("cannot write the file {file} of the store {name}");
    if *offset > 0 && fs::metadata(&arriving).map_or(0, |there| there.len()) != *offset {
        let text = format!("{}: the piece at {offset} does not follow the previous one", what());
        return Err(StorageError::new(StorageErrorKind::Invalid, text));
    }
    let write = || {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&store)?;
        let mut open = File::options().create(true).write(true).truncate(*offset == 0).open(&arriving)?;
        open.seek(SeekFrom::Start(*offset))?;
        open.write_all(content)?;
        if *is_last {
            open.sync_all()?;
            fs::rename(&arriving, store.join(file))?;
            names::sync(&store)?;
        }
        Ok(())
    };
    write().map_err(|e| from_io(e, what()))?;
    if *is_last { directory.sync() } else { Ok(()) }
}

pub(super) fn import(
    directory: &Directory,
    received: &str,
    name: &str,
    tables: &[Table],
) -> Result<(), StorageError> {
    let what = || format!("cannot make the store {name} from the files of {received}");
    let (from, to) = (directory.store(received), directory.store(name));
    let _target = lock(directory, name)?;
    if to.exists() {
        return Err(StorageError::new(StorageErrorKind::AlreadyExists, what()));
    }
    if !from.join("CURRENT").exists() {
        return Err(StorageError::new(
            StorageErrorKind::Corrupt,
            format!("{}: the file CURRENT is missing", what()),
        ));
    }
    // Copies of a file share their blocks in a cache, which would hide damage. So the check has a cache of its own.
    let limits = Limits::default();
    OsKv::open(directory.clone(), received, lock(directory, received)?, tables, &limits, Purpose::Copy)?
        .verify(tables)?;
    let source = lock(directory, received)?;
    fs::rename(from, to).map_err(|e| from_io(e, what()))?;
    source.unlink();
    directory.sync()
}

fn lock(directory: &Directory, name: &str) -> Result<NameLock, StorageError> {
    names::check(name)?;
    directory.make()?;
    directory.lock(name)?.ok_or_else(|| names::locked(name))
}
