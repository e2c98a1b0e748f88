//! The progress within one version.
//!
//! The cluster keeps the staged pieces of a large version, but they cannot be read before the version is complete. So the state
//! of the MD5 is saved in the user's cache after each piece. Without that file, the version is copied from its first byte.

use std::io::Write;
use std::path::PathBuf;

use bytes::Bytes;
use md5::digest::common::hazmat::SerializableState;
use md5::{Digest, Md5};
use proto::text::hex;

#[derive(Clone, Default)]
pub(super) struct Checkpoint {
    /// The plain bytes so far.
    pub(super) offset: u64,
    /// The CRC-32C of the stored bytes.
    pub(super) crc32c: u32,
    /// Empty if the version is not encrypted.
    pub(super) sealed_key: Bytes,
    /// The MD5 of the part that has begun.
    part: Md5,
    /// The MD5 of the MD5s of the parts that have ended.
    parts: Md5,
    parts_ended: usize,
}

fn file(id: &[u8]) -> Option<PathBuf> {
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    Some(cache.or_else(|| Some(std::env::home_dir()?.join(".cache")))?.join("cadole/import").join(hex(id)))
}

impl Checkpoint {
    /// Takes the next plain bytes. `part_ends` has the offset behind each part, and is empty for a version without parts.
    pub(super) fn update(&mut self, part_ends: &[u64], mut bytes: &[u8]) {
        while let Some(&end) = part_ends.get(self.parts_ended)
            && let Ok(left) = usize::try_from(end.saturating_sub(self.offset))
            && let Some((last, rest)) = bytes.split_at_checked(left)
        {
            self.parts.update(std::mem::take(&mut self.part).chain_update(last).finalize());
            (self.offset, self.parts_ended, bytes) = (end, self.parts_ended + 1, rest);
        }
        self.part.update(bytes);
        self.offset += bytes.len() as u64;
    }

    /// The MD5 of the ETag.
    pub(super) fn md5(mut self, part_ends: &[u64]) -> Bytes {
        self.update(part_ends, &[]);
        if part_ends.is_empty() { self.part } else { self.parts }.finalize().to_vec().into()
    }

    /// Only the user can read the file, since the state of an MD5 has up to 63 plain bytes.
    pub(super) fn save(&self, id: &[u8]) -> Option<()> {
        let (file, states) = (file(id)?, [&self.part, &self.parts].map(|md5| md5.serialize().to_vec()));
        let saved = (self.offset, self.crc32c, self.sealed_key.to_vec(), states, self.parts_ended);
        std::fs::create_dir_all(file.parent()?).ok()?;
        let mut new = tempfile::NamedTempFile::new_in(file.parent()?).ok()?;
        new.write_all(&serde_json::to_vec(&saved).ok()?).ok()?;
        new.persist(file).ok().map(drop)
    }

    pub(super) fn load(id: &[u8]) -> Option<Self> {
        let (offset, crc32c, key, states, parts_ended): (_, _, Vec<u8>, [Vec<u8>; 2], _) =
            serde_json::from_slice(&std::fs::read(file(id)?).ok()?).ok()?;
        let [part, parts] = states.map(|state| Md5::deserialize(state[..].try_into().ok()?).ok());
        Some(Self { offset, crc32c, sealed_key: key.into(), part: part?, parts: parts?, parts_ended })
    }

    pub(super) fn remove(id: &[u8]) {
        // The file may not exist.
        let _ = file(id).map(std::fs::remove_file);
    }
}
