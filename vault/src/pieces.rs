//! Cuts a version into the pieces that are written and committed one by one.

use std::ops::Range;

use client::copying::Piece;
use proto::CommandId;
use proto::prost::Message;
use proto::wire::{Encryption, Object};

/// An interrupted transfer repeats at most a few pieces.
const PIECE_BYTES: u64 = 64 << 20;
/// The pieces of a huge version are longer, so that it does not get too many extents.
const PIECES_MAX: u64 = 4096;

/// The pieces of a version that has bytes. No piece spans two encrypted parts, so the shards of each know their salt.
pub(crate) fn pieces(object: &Object, id: CommandId) -> Vec<Piece> {
    let encryption = object.s3.as_ref().and_then(|facts| facts.encryption.as_ref());
    let piece_bytes = object.size.div_ceil(PIECES_MAX).next_multiple_of(PIECE_BYTES).max(PIECE_BYTES);
    let (mut pieces, mut start) = (Vec::new(), 0);
    for (part_bytes, salt) in parts(object) {
        for from in (0..part_bytes.div_ceil(piece_bytes)).map(|index| index * piece_bytes) {
            let of_piece = |all: &Encryption| Encryption {
                sealed_key: all.sealed_key.clone(),
                is_customers: all.is_customers,
                salts: vec![salt],
                from,
                ..Default::default()
            };
            let encryption = encryption.map(|all| of_piece(all).encode_to_vec().into()).unwrap_or_default();
            pieces.push(Piece {
                range: start + from..start + part_bytes.min(from + piece_bytes),
                part: None,
                encryption,
                dated: None,
            });
        }
        start += part_bytes;
    }
    if pieces.len() > 1 {
        pieces.iter_mut().zip(1..).for_each(|(piece, number)| piece.part = Some((id, number)));
    }
    pieces
}

/// The ranges of the pieces of a version without salts. An empty version has none.
pub fn piece_ranges(size: u64) -> Vec<Range<u64>> {
    pieces(&Object { size, ..Object::default() }, CommandId(0)).into_iter().map(|piece| piece.range).collect()
}

/// The sizes of the ranges that have their own salts, with these salts.
fn parts(object: &Object) -> Vec<(u64, u64)> {
    let sizes = object
        .s3
        .iter()
        .flat_map(|facts| &facts.part_sizes)
        .flat_map(|it| std::iter::repeat_n(it.size, it.parts as usize));
    let salts = object.s3.iter().flat_map(|facts| &facts.encryption).flat_map(|encryption| &encryption.salts);
    let parts: Vec<_> = sizes.zip(salts.copied()).take(proto::limits::PARTS_MAX as usize).collect();
    let total = parts.iter().try_fold(0_u64, |sum, (size, _)| sum.checked_add(*size));
    if total == Some(object.size) { parts } else { vec![(object.size, 0)] }
}

#[cfg(test)]
mod tests {
    use proto::limits::OBJECT_BYTES_MAX;
    use proto::wire::{PartSizes, S3Facts};

    use super::*;

    fn cut(size: u64, sizes: &[(u32, u64)]) -> Vec<(u64, u64, u64)> {
        let part_sizes = sizes.iter().map(|&(parts, size)| PartSizes { parts, size }).collect();
        let encryption = Some(Encryption { salts: vec![7, 8, 9], ..Default::default() });
        let object = Object {
            size,
            s3: Some(S3Facts { part_sizes, encryption, ..Default::default() }),
            ..Default::default()
        };
        let pieces = pieces(&object, CommandId(1));
        assert_eq!(
            pieces.iter().try_fold(0, |end, piece| (piece.range.start == end).then_some(piece.range.end)),
            Some(size)
        );
        let hints = pieces
            .into_iter()
            .map(|piece| (piece.range.start, Encryption::decode(piece.encryption).unwrap()));
        hints.map(|(start, hint)| (start, hint.salts[0], hint.from)).collect()
    }

    /// The pieces cover the version, and each has the salt of its part, also if the sizes of the parts are nonsense.
    #[test]
    fn pieces_keep_to_the_parts() {
        assert_eq!(
            cut(PIECE_BYTES + 11, &[(2, 5), (1, PIECE_BYTES + 1)]),
            [(0, 7, 0), (5, 8, 0), (10, 9, 0), (PIECE_BYTES + 10, 9, PIECE_BYTES)]
        );
        assert_eq!(cut(9, &[(u32::MAX, u64::MAX)]), [(0, 0, 0)]);
        assert_eq!(cut(OBJECT_BYTES_MAX, &[]).len(), 4096);
    }
}
