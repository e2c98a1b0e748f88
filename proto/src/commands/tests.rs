use super::*;
use crate::calls::{self, Access};

/// A tenant could otherwise fill the audit log, which cannot be cleared.
#[test]
fn records_that_tenants_cause_count_against_an_allowance() {
    let mut charged = 0;
    for action in Action::all() {
        // A command of an operator is recorded whenever that of a tenant is.
        let text = action.audit(AuditContext { by_operator: true, level: Level::NEWEST });
        let (Some(text), Some(call)) = (text, action.into_call()) else { continue };
        let roles = calls::rule(&call).roles;
        let is_of_tenants =
            [Access::Writer, Access::Tenant, Access::Gateway].iter().any(|role| roles.contains(role));
        assert_eq!(text.charged_to.is_some(), is_of_tenants, "{}", text.name);
        charged += usize::from(is_of_tenants);
    }
    assert!(charged > 0);
}

/// Released servers stop at a command that they do not know. This pins the level of each field number that they know.
#[test]
fn commands_need_the_level_that_introduced_them() {
    for action in Action::all() {
        let mut bytes = Vec::new();
        action.encode(&mut bytes);
        let (number, _) = prost::encoding::decode_key(&mut &bytes[..]).unwrap();
        match number {
            ..=29 => assert_eq!(action.level(), Level::FIRST, "{action:?}"),
            30..=57 => assert_eq!(action.level().number(), 2, "{action:?}"),
            _ => assert!(action.level().number() > 2, "{action:?}"),
        }
    }
}

/// The command that two operators have approved is the command that one operator was refused.
#[test]
fn a_signed_change_and_its_command_convert_into_each_other() {
    let mut seen = 0;
    for action in Action::all() {
        let Approval::TwoOperators(change) = action.approval() else { continue };
        let command = change.command(bytes::Bytes::new()).expect("a command");
        assert!(matches!(command.approval(), Approval::TwoOperators(again) if again == change), "{action:?}");
        seen += 1;
    }
    assert!(seen > 0);
}
