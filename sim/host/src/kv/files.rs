//! Stores as files. Each file has a few rows of one table and a checksum, so that even a small store has many files.
//!
//! ```text
//! <table>.<number>   (length u32 | key | length u32 | value)*  checksum u64
//! ```
//!
//! Files from another host collect in a store with the tables [`COMPLETE`] and [`ARRIVING`].

use bytes::{Buf, Bytes};
use env::kv::{Change, check_file_name};
use env::{FilePiece, StorageError, StorageErrorKind, Table};

use super::store::Store;
use super::tables::Tables;
use crate::rng::mix;

const COMPLETE: Table = "complete files";
const ARRIVING: Table = "arriving files";
/// The tables of a store that collects files.
pub(super) const RECEIVING: [Table; 2] = [COMPLETE, ARRIVING];
const ROWS_PER_FILE: usize = 64;

/// The files of a store with their contents, in the order of their names.
pub(super) fn of(tables: &Tables) -> Vec<(String, Bytes)> {
    if let Ok(files) = tables.rows(COMPLETE) {
        return files
            .iter()
            .map(|(name, content)| (String::from_utf8_lossy(name).into_owned(), content.clone()))
            .collect();
    }
    let mut files = Vec::new();
    for (table, rows) in tables.all() {
        for (number, rows) in Vec::from_iter(rows).chunks(ROWS_PER_FILE).enumerate() {
            let mut content = Vec::new();
            for part in rows.iter().flat_map(|(key, value)| [key, value]) {
                content.extend(u32::try_from(part.len()).unwrap_or(u32::MAX).to_be_bytes());
                content.extend_from_slice(part);
            }
            content.extend(checksum(&content).to_be_bytes());
            files.push((format!("{table}.{number:06}"), content.into()));
        }
    }
    files.sort();
    files
}

/// Adds a piece to a store that collects files. A complete file is durable.
pub(super) fn write(store: &mut Store, piece: FilePiece) -> Result<(), StorageError> {
    check_file_name(&piece.file)?;
    let name = Bytes::from(piece.file);
    let before = store.tables().get(ARRIVING, &name)?.filter(|_| piece.offset > 0).unwrap_or_default();
    if before.len() as u64 != piece.offset {
        return Err(StorageError::new(
            StorageErrorKind::Invalid,
            "the piece does not follow the previous one",
        ));
    }
    let content = Bytes::from([before, piece.content].concat());
    let table = if piece.is_last { COMPLETE } else { ARRIVING };
    store.write(vec![Change::Delete(ARRIVING, name.clone()), Change::Put(table, name, content)])?;
    if piece.is_last {
        store.synced(store.written());
    }
    Ok(())
}

/// The tables in the files that a store has collected; `None` when a file is damaged.
pub(super) fn parse(received: &Tables, known: &[Table]) -> Option<Tables> {
    let mut tables = Tables::default();
    tables.add(known);
    for (name, content) in received.rows(COMPLETE).ok()? {
        let table = known.iter().find(|table| name.starts_with(format!("{table}.").as_bytes()))?;
        let (rows, sum) = content.split_last_chunk()?;
        if checksum(rows) != u64::from_be_bytes(*sum) {
            return None;
        }
        let mut rows = content.slice_ref(rows);
        while !rows.is_empty() {
            tables.apply(vec![Change::Put(table, part(&mut rows)?, part(&mut rows)?)]).ok()?;
        }
    }
    Some(tables)
}

fn part(rows: &mut Bytes) -> Option<Bytes> {
    let length = rows.try_get_u32().ok()? as usize;
    (length <= rows.len()).then(|| rows.split_to(length))
}

fn checksum(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |sum, byte| mix(sum ^ u64::from(*byte)))
}
