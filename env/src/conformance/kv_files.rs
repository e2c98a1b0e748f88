//! The part of the suite of [`Kvs`] that copies a store by its files.

use bytes::Bytes;

use crate::kv::{Batch, FilePiece, KeyRange, Kv, KvRead, Kvs, Order, StoreFile, Table};
use crate::storage::StorageErrorKind::{Corrupt, Invalid};

const TABLES: [Table; 2] = ["one", "two"];
const PIECE_BYTES: usize = 3_000;

/// A copy by files has all rows, a damaged copy is refused, and no piece is written to a wrong place.
pub(super) async fn copies<K: Kvs>(kvs: &K) {
    let kv = kvs.open("original", &TABLES).await.unwrap();
    let mut batch = Batch::new();
    (0..500_u32).for_each(|row| batch.put(TABLES[0], row.to_be_bytes().to_vec(), format!("{row:0100}")));
    kv.write(batch).unwrap();
    kv.checkpoint("sent").await.unwrap();
    let files = kvs.files("sent").await.unwrap();
    assert_eq!(kvs.files("received").await.unwrap(), [], "nothing has arrived");

    pieces_are_checked(kvs).await;
    for file in &files {
        send(kvs, file, false).await;
    }
    assert_eq!(kvs.files("received").await.unwrap(), files, "incomplete files are not listed");
    kvs.import("received", "copy", &TABLES).await.expect("an import");
    let copy = kvs.open("copy", &TABLES).await.unwrap();
    let rows = |kv: &K::Kv| kv.scan(TABLES[0], &KeyRange::all(), Order::Ascending, usize::MAX).unwrap();
    assert_eq!(rows(&copy), rows(&kv), "the copy has all rows");
    assert_eq!(kvs.list().await.unwrap(), ["copy", "original", "sent"]);

    let largest = files.iter().filter(|file| !file.name.starts_with("OPTIONS")).max_by_key(|file| file.bytes);
    for file in &files {
        send(kvs, file, Some(file) == largest).await;
    }
    let refused = kvs.import("received", "damaged", &TABLES).await.expect_err("damage is found");
    assert_eq!(refused.kind(), Corrupt, "{refused}");
    drop((kv, copy));
    for name in ["copy", "original", "received", "sent"] {
        kvs.remove(name).await.unwrap();
    }
}

/// Leaves an incomplete file behind.
async fn pieces_are_checked<K: Kvs>(kvs: &K) {
    let piece =
        |file: &str, offset| FilePiece { file: file.into(), offset, content: "abc".into(), is_last: false };
    for offset in [0, 3, 0, 3] {
        kvs.write_file("received", piece("begun", offset)).await.expect("a piece in its place");
    }
    for (file, offset) in [("begun", 3), ("begun", 7), ("other", 3), ("../up", 0), ("..", 0), ("", 0)] {
        let refused = kvs.write_file("received", piece(file, offset)).await.expect_err(file);
        assert_eq!(refused.kind(), Invalid, "{file} at {offset}");
    }
}

async fn send<K: Kvs>(kvs: &K, file: &StoreFile, is_damaged: bool) {
    let (mut offset, mut is_last) = (0, false);
    while !is_last {
        let mut content = kvs.read_file("sent", &file.name, offset, PIECE_BYTES).await.unwrap().to_vec();
        if is_damaged && offset == 0 {
            content[200] ^= 1;
        }
        let end = offset + content.len() as u64;
        is_last = end == file.bytes;
        let piece = FilePiece { file: file.name.clone(), offset, content: Bytes::from(content), is_last };
        kvs.write_file("received", piece).await.unwrap();
        offset = end;
    }
}
