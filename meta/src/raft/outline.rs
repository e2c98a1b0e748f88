//! Recognises the usual entries of the log without decoding them, which would allocate memory for each field.

use proto::prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

/// The numbers of the fields of `Command` that are no actions.
const HEAD: std::ops::RangeInclusive<u32> = 1..=6;
/// The numbers of the actions `commit_object` and `delete_object`.
const OF_ONE_OBJECT: [u32; 2] = [15, 16];
const FOLLOWING: u32 = 200;

/// The number of commands in an encoded entry, if each of them puts or deletes one object. Such commands have no signatures, and may
/// share an entry. `None` for any other entry, also for one with a field that this function does not know.
pub(super) fn count_object_commands(entry: &[u8]) -> Option<usize> {
    count(entry, true)
}

fn count(mut command: &[u8], is_first: bool) -> Option<usize> {
    let mut has_action = false;
    let mut commands = 1;
    while !command.is_empty() {
        let (number, kind) = decode_key(&mut command).ok()?;
        if number == FOLLOWING && is_first && kind == WireType::LengthDelimited {
            let length = usize::try_from(decode_varint(&mut command).ok()?).ok()?;
            let (following, rest) = command.split_at_checked(length)?;
            commands += count(following, false)?;
            command = rest;
        } else if HEAD.contains(&number) || OF_ONE_OBJECT.contains(&number) {
            has_action |= OF_ONE_OBJECT.contains(&number);
            skip_field(kind, number, &mut command, DecodeContext::default()).ok()?;
        } else {
            return None;
        }
    }
    has_action.then_some(commands)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proto::prost::Message;
    use proto::prost::encoding::bytes;
    use proto::wire::{self, command::Action};

    use super::super::level::may_follow;
    use super::*;

    fn command(action: Action, following: Vec<wire::Command>) -> wire::Command {
        wire::Command {
            proposed_ms: 1,
            level: 3,
            software: "cadole".to_owned(),
            caller: Some(Default::default()),
            access_key: "AKIA".to_owned(),
            lacks_room: true,
            following,
            action: Some(action),
        }
    }

    /// All fields of a usual entry are known, so that it is not decoded.
    #[test]
    fn usual_entries_are_counted() {
        let delete = command(Action::DeleteObject(Default::default()), Vec::new());
        let entry = command(Action::CommitObject(Default::default()), vec![delete.clone(); 2]);
        assert_eq!(count_object_commands(&entry.encode_to_vec()), Some(3));
        let nested = wire::Command { following: vec![entry], ..delete };
        assert_eq!(count_object_commands(&nested.encode_to_vec()), None);
    }

    /// Commands with any fields in any order, as a lying leader may encode them.
    fn encoded() -> impl Strategy<Value = Vec<u8>> {
        let number = prop_oneof![4 => 15..=16_u32, 1 => 1..=220_u32];
        let field = |number, content: &Vec<u8>| {
            let mut field = Vec::new();
            bytes::encode(number, content, &mut field);
            field
        };
        number.prop_map(move |number| field(number, &Vec::new())).prop_recursive(4, 16, 3, move |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 1..4).prop_map(|fields| fields.concat()),
                inner.prop_map(move |following| field(FOLLOWING, &following)),
            ]
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5000))]

        /// No entry that is counted has anything that a follower would have to check.
        #[test]
        fn the_outline_agrees_with_decoding(entry in encoded()) {
            if let (Some(count), Ok(first)) = (count_object_commands(&entry), wire::Command::decode(&entry[..])) {
                prop_assert!(first.is_of_one_object() && first.following.iter().all(may_follow));
                prop_assert!(first.action.iter().all(|action| action.signatures().is_empty()));
                prop_assert_eq!(count, 1 + first.following.len());
            }
        }
    }
}
