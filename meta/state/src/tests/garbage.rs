//! Commands with arbitrary fields.

use proptest::prelude::*;
use proto::prost::{Message, encoding};

use super::*;

/// The value of a field on the wire.
#[derive(Clone, Debug)]
enum Value {
    Number(u64),
    Bytes(Vec<u8>),
    /// A new command id. Without one, most commands would not reach their handlers.
    Id,
}

fn value() -> impl Strategy<Value = Value> {
    prop_oneof![
        (0..4u64).prop_map(Value::Number),
        any::<u64>().prop_map(Value::Number),
        prop::sample::select(vec!["t", "b", "rs-2-1"]).prop_map(|name| Value::Bytes(name.into())),
        prop::collection::vec(any::<u8>(), 0..40).prop_map(Value::Bytes),
        Just(Value::Id),
    ]
}

/// Sets each of the fields that the schema of the action allows.
fn with_fields(cluster: &mut Cluster, action: Action, fields: &[(u32, Value)]) -> Action {
    let mut command = wire::Command { action: Some(action), ..Default::default() };
    let (action_number, _) = encoding::decode_key(&mut &command.encode_to_vec()[..]).unwrap();
    for (number, value) in fields {
        let (mut field, mut framed) = (Vec::new(), Vec::new());
        match value {
            Value::Number(value) => encoding::uint64::encode(*number, value, &mut field),
            Value::Bytes(bytes) => encoding::bytes::encode(*number, bytes, &mut field),
            Value::Id => encoding::bytes::encode(*number, &cluster.command_id(), &mut field),
        }
        encoding::bytes::encode(action_number, &field, &mut framed);
        let mut merged = command.clone();
        if merged.merge(&framed[..]).is_ok() {
            command = merged;
        }
    }
    command.action.unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// Each command of the table is either applied with the outcome that its row names, or refused with a reason and without
    /// any effect. No content causes a panic, or breaks an invariant.
    #[test]
    fn garbage_is_refused(fields in prop::collection::vec((1..16u32, value()), 0..40)) {
        let mut cluster = Cluster::protected();
        cluster.done(Action::RaiseLevel(wire::RaiseLevel { level: Level::NEWEST.number() }));
        let mut refusals = 0;
        for action in Action::all() {
            let action = with_fields(&mut cluster, action, &fields);
            cluster.flush();
            let mut copy = cluster.state.clone();
            let command = wire::Command { proposed_ms: cluster.now_ms, action: Some(action.clone()), ..Default::default() };
            let outcome = copy.apply(&cluster.kv, cluster.index + 1, command, &mut Pending::new()).unwrap().outcome.unwrap();
            if let Outcome::Failure(failure) = outcome {
                let failure = crate::apply::refused(failure);
                prop_assert!(failure.code != ErrorCode::Internal && !failure.message.is_empty(), "{action:?}: {failure:?}");
                cluster.refused(action, failure.code, &failure.message);
                refusals += 1;
            } else {
                let has_bad_id = action.command_id().is_some_and(|id| CommandId::from_wire(id).is_err());
                prop_assert!(!has_bad_id && action.can_have(&outcome), "{action:?}: {outcome:?}");
                cluster.done(action);
            }
        }
        prop_assert!(refusals > 0);
        cluster.verify();
    }
}
