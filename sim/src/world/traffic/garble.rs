//! Changes one value of a message, as a peer with a bug would do. The message remains well-formed.

use bytes::Bytes;
use proto::frame::LENGTH_BYTES;
use proto::prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use simhost::Stream;

/// How often a message is changed, in a million.
const CHANGED_PPM: u32 = 300_000;

/// Larger than the number of request and reply types.
const KINDS: u32 = 64;

/// The changes to the messages of one machine.
#[derive(Debug)]
pub(crate) struct Garbled {
    /// The random stream.
    pub(crate) draws: Stream,
    /// True if messages from the machine are changed, too, in addition to messages to it.
    pub(crate) is_sender: bool,
}

impl Garbled {
    /// Returns the changed message, or `None` if it stays unchanged.
    pub(crate) fn change(&self, frame: &Bytes) -> Option<Bytes> {
        let message = frame.get(LENGTH_BYTES..)?;
        if !self.draws.chance(CHANGED_PPM) {
            return None;
        }
        let changed = changed(message, &self.draws);
        let length = u32::try_from(changed.len()).ok()?.to_le_bytes();
        Some([&length[..], &changed].concat().into())
    }
}

/// A field of a message: its number, its wire type, and its bytes without their length.
type Field = (u32, WireType, Vec<u8>);

/// Parses the fields. `None` if the bytes are not a message.
fn parse(mut bytes: &[u8]) -> Option<Vec<Field>> {
    let mut fields = Vec::new();
    while !bytes.is_empty() {
        let (number, kind) = decode_key(&mut bytes).ok()?;
        let length = match kind {
            WireType::Varint => bytes.iter().position(|byte| *byte < 0x80)? + 1,
            WireType::SixtyFourBit => 8,
            WireType::ThirtyTwoBit => 4,
            WireType::LengthDelimited => usize::try_from(decode_varint(&mut bytes).ok()?).ok()?,
            WireType::StartGroup | WireType::EndGroup => return None,
        };
        let (value, rest) = bytes.split_at_checked(length)?;
        fields.push((number, kind, value.to_vec()));
        bytes = rest;
    }
    Some(fields)
}

fn print(fields: &[Field]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (number, kind, value) in fields {
        encode_key(*number, *kind, &mut bytes);
        if *kind == WireType::LengthDelimited {
            encode_varint(value.len() as u64, &mut bytes);
        }
        bytes.extend_from_slice(value);
    }
    bytes
}

/// Changes, removes or duplicates one value of the message, at any depth.
pub(crate) fn changed(message: &[u8], draws: &Stream) -> Vec<u8> {
    let Some(mut fields) = parse(message).filter(|fields| !fields.is_empty()) else {
        return changed_bytes(message, draws);
    };
    let at = draws.index(fields.len());
    match draws.below(9) {
        0 => {
            fields.remove(at);
        }
        1 => fields.extend(fields.get(at).cloned()),
        // Changes the field number, which may change the type of the message.
        2 | 3 => fields.iter_mut().skip(at).take(1).for_each(|field| field.0 = 1 + field.0 % KINDS),
        _ => {
            if let Some((_, kind, value)) = fields.get_mut(at) {
                *value = match kind {
                    WireType::LengthDelimited => changed(value, draws),
                    WireType::Varint => changed_number(value, draws),
                    _ => changed_bytes(value, draws),
                };
            }
        }
    }
    print(&fields)
}

fn changed_number(mut value: &[u8], draws: &Stream) -> Vec<u8> {
    let before = decode_varint(&mut value).unwrap_or_default();
    let others =
        [0, 1, before.wrapping_add(1), before.wrapping_sub(1), before << 1, u32::MAX.into(), u64::MAX];
    let mut bytes = Vec::new();
    encode_varint(draws.pick(&others).copied().unwrap_or_default(), &mut bytes);
    bytes
}

fn changed_bytes(value: &[u8], draws: &Stream) -> Vec<u8> {
    let mut value = value.to_vec();
    let at = draws.index(value.len());
    match draws.below(4) {
        0 => value.truncate(at),
        1 => value.extend_from_within(at..),
        _ => {
            if let Some(byte) = value.get_mut(at) {
                *byte ^= 1 << draws.below(8);
            }
        }
    }
    value
}

#[cfg(test)]
mod tests {
    use proto::prost::Message;
    use proto::wire;

    use super::*;

    /// Parsing and printing preserves a message. Most changes result in a valid message of the same type with another
    /// value.
    #[test]
    fn messages_are_changed() {
        let shard = wire::ShardName { group: 7, extent: vec![3; 16].into(), stripe: 2, slot: 300 };
        let write = wire::WriteShard { shard: Some(shard), disk: 5, epoch: 9, ..Default::default() };
        let bytes = write.encode_to_vec();
        assert_eq!(print(&parse(&bytes).expect("a message")), bytes);
        let draws = Stream::new(1);
        let others = (0..100).filter_map(|_| wire::WriteShard::decode(&*changed(&bytes, &draws)).ok());
        let others: Vec<_> = others.filter(|other| *other != write).collect();
        assert!(others.len() > 70, "{}", others.len());
        assert!(
            others.iter().any(|other| other.disk != 5)
                && others.iter().any(|other| other.shard != write.shard)
        );
    }
}
