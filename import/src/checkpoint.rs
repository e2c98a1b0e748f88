//! The progress within one version.
//!
//! The cluster keeps the staged pieces of a large version, but they cannot be read before the version is complete. So the state
//! of the MD5 is saved after each piece. Without that checkpoint, the version is copied from its first byte.

use bytes::Bytes;
use md5::digest::common::hazmat::SerializableState;
use md5::{Digest, Md5};

/// Keeps the progress within large versions from one run to the next.
///
/// # Contract
///
/// A checkpoint may be lost, so no method reports a failure. Only the user may read a checkpoint, since the state of an MD5 has up
/// to 63 plain bytes.
pub trait Checkpoints: Send + Sync {
    /// Replaces a checkpoint as a whole.
    fn save(&self, id: &[u8], checkpoint: &[u8]);
    /// Returns bytes that were saved under this id.
    fn load(&self, id: &[u8]) -> Option<Vec<u8>>;
    /// Removes a checkpoint, which need not exist.
    fn remove(&self, id: &[u8]);
}

#[derive(Clone, Default)]
pub(crate) struct Checkpoint {
    /// The plain bytes so far.
    pub(crate) offset: u64,
    /// The CRC-32C of the stored bytes.
    pub(crate) crc32c: u32,
    /// Empty if the version is not encrypted.
    pub(crate) sealed_key: Bytes,
    /// The MD5 of the part that has begun.
    part: Md5,
    /// The MD5 of the MD5s of the parts that have ended.
    parts: Md5,
    parts_ended: usize,
}

impl Checkpoint {
    /// Takes the next plain bytes. `part_ends` has the offset behind each part, and is empty for a version without parts.
    pub(crate) fn update(&mut self, part_ends: &[u64], mut bytes: &[u8]) {
        while let Some(&end) = part_ends.get(self.parts_ended)
            && let Ok(left) = usize::try_from(end.saturating_sub(self.offset))
            && let Some((last, rest)) = bytes.split_at_checked(left)
        {
            self.parts.update(std::mem::take(&mut self.part).chain_update(last).finalize());
            self.offset = end;
            self.parts_ended += 1;
            bytes = rest;
        }
        self.part.update(bytes);
        self.offset += bytes.len() as u64;
    }

    /// The MD5 of the ETag.
    pub(crate) fn md5(mut self, part_ends: &[u64]) -> Bytes {
        self.update(part_ends, &[]);
        if part_ends.is_empty() { self.part } else { self.parts }.finalize().to_vec().into()
    }

    /// The released format is a JSON array of the fields, in which the two states of MD5s form one element.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let states = [&self.part, &self.parts].map(|md5| md5.serialize().to_vec());
        let saved = (self.offset, self.crc32c, self.sealed_key.to_vec(), states, self.parts_ended);
        serde_json::to_vec(&saved).unwrap_or_default()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (offset, crc32c, key, states, parts_ended): (_, _, Vec<u8>, [Vec<u8>; 2], _) =
            serde_json::from_slice(bytes).ok()?;
        let [part, parts] = states.map(|state| Md5::deserialize(state[..].try_into().ok()?).ok());
        Some(Self { offset, crc32c, sealed_key: key.into(), part: part?, parts: parts?, parts_ended })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A checkpoint keeps the order of its fields, and the MD5 continues from it wherever it was saved.
    #[test]
    fn the_md5_continues_from_a_checkpoint() {
        let bytes = Vec::from_iter(0..200_u8);
        let part_ends = [70, 200];
        let wanted = Md5::digest([Md5::digest(&bytes[..70]), Md5::digest(&bytes[70..])].concat());
        for (offset, parts_ended) in [(0, 0), (69, 0), (70, 1), (135, 1), (200, 2)] {
            let mut first = Checkpoint { crc32c: 7, sealed_key: vec![1, 2].into(), ..Checkpoint::default() };
            first.update(&part_ends, &bytes[..offset]);
            let text = String::from_utf8(first.encode()).unwrap();
            assert!(text.starts_with(&format!("[{offset},7,[1,2],[[")), "{text}");
            assert!(text.ends_with(&format!("]],{parts_ended}]")), "{text}");
            assert!(Checkpoint::decode(&text.as_bytes()[1..]).is_none());
            let mut second = Checkpoint::decode(text.as_bytes()).unwrap();
            second.update(&part_ends, &bytes[offset..]);
            assert_eq!(second.md5(&part_ends), wanted.to_vec(), "at {offset}");
        }
    }
}
