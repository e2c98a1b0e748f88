//! Changes one field of an encoded command, so that each field of the schema gets boundary values without code of its own.

use proto::prost::Message;
use proto::prost::encoding::{decode_varint, encode_varint};
use proto::wire;
use proto::wire::command::Action;

use super::Draw;

/// The wire types of protobuf.
const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const DELIMITED: u64 = 2;
const FIXED_32: u64 = 5;

/// Cluster time has 48 bits.
const EXTREMES: [u64; 9] =
    [0, 1, 3, u32::MAX as u64, (1 << 48) - 1, 1 << 63, u64::MAX - 1, u64::MAX, u64::MAX];

/// The key of a field, and its value without a length.
type Field = (u64, Vec<u8>);

/// The same kind of command, with one field that is extreme, missing or repeated.
pub(crate) fn distorted(draw: &Draw<'_>, action: Action) -> Action {
    let mut bytes = Vec::new();
    action.encode(&mut bytes);
    let changed = distort(draw, &bytes).and_then(|bytes| wire::Command::decode(&bytes[..]).ok()?.action);
    changed.unwrap_or(action)
}

/// Returns `None` if the bytes are no message.
fn distort(draw: &Draw<'_>, bytes: &[u8]) -> Option<Vec<u8>> {
    let mut fields = split(bytes)?;
    // A wrong name or id only leads to an early refusal, so numbers and messages are preferred.
    let is_preferred = |(key, value): &Field| key & 7 == VARINT || split(value).is_some();
    let place =
        draw.any((0..fields.len()).filter(|place| is_preferred(&fields[*place]) || draw.chance(15)))?;
    let (key, value) = &mut fields[place];
    match (draw.draws.below(12), *key & 7) {
        (0, _) => drop(fields.remove(place)),
        (1, _) => fields.extend_from_within(place..=place),
        (_, VARINT) => {
            value.clear();
            encode_varint(draw.one_of(&EXTREMES), value);
        }
        (_, DELIMITED) => {
            let filler = || vec![draw.one_of(b"\0/aa\xff"); draw.one_of(&[1, 16, 63, 1_024, 1_025])];
            *value = distort(draw, value).unwrap_or_else(filler);
        }
        _ => value.fill(u8::MAX),
    }
    let mut joined = Vec::new();
    for (key, value) in fields {
        encode_varint(key, &mut joined);
        if key & 7 == DELIMITED {
            encode_varint(value.len() as u64, &mut joined);
        }
        joined.extend(value);
    }
    Some(joined)
}

fn split(mut bytes: &[u8]) -> Option<Vec<Field>> {
    let mut fields = Vec::new();
    while !bytes.is_empty() {
        let key = decode_varint(&mut bytes).ok()?;
        let length = match key & 7 {
            VARINT => bytes.iter().position(|byte| *byte < 0x80)? + 1,
            DELIMITED => usize::try_from(decode_varint(&mut bytes).ok()?).ok()?,
            FIXED_64 => 8,
            FIXED_32 => 4,
            _ => return None,
        };
        fields.push((key, bytes.split_off(..length)?.to_vec()));
    }
    Some(fields)
}
