//! The conversion between stored and plain sizes. It needs no key.

use proto::wire::{PartSizes, S3Facts};

use super::{is_authenticated, segments};

/// The size that S3 clients see of an object or a part. The facts of a listing are enough.
pub fn plain_size(stored: u64, facts: &S3Facts) -> u64 {
    proto::keys::plain_size(stored, Some(facts))
}

/// The sizes that S3 clients see of the parts of an object.
pub fn plain_part_sizes(facts: &S3Facts) -> Vec<PartSizes> {
    convert(facts, segments::plain_size)
}

/// The reverse of [`plain_part_sizes`].
pub fn stored_part_sizes(facts: &S3Facts) -> Vec<PartSizes> {
    convert(facts, segments::stored_size)
}

/// An imported object is one stream whatever its parts, so their sizes are plain ones in the cluster as well.
fn convert(facts: &S3Facts, size_of: fn(u64) -> u64) -> Vec<PartSizes> {
    let are_streams = facts.encryption.as_ref().is_some_and(|encryption| {
        is_authenticated(encryption) && (!encryption.salts.is_empty() || encryption.plain_size.is_some())
    });
    let convert = |alike: &PartSizes| {
        if are_streams { PartSizes { size: size_of(alike.size), ..*alike } } else { *alike }
    };
    facts.part_sizes.iter().map(convert).collect()
}

/// Locates a byte: the index of its part, its offset in the part, and the bytes from there to the end of the part.
pub fn part_at(sizes: &[PartSizes], offset: u64) -> Option<(usize, u64, u64)> {
    let (mut parts, mut left) = (0, offset);
    for alike in sizes {
        let bytes = u64::from(alike.parts).saturating_mul(alike.size);
        if left < bytes {
            let within = left % alike.size;
            let part = usize::try_from(left / alike.size).ok()?.saturating_add(parts);
            return Some((part, within, alike.size - within));
        }
        left -= bytes;
        parts = parts.saturating_add(alike.parts as usize);
    }
    None
}
