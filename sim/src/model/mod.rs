//! A model of the manual's rules for tenants and operators.
//!
//! For each command, the model says whether it has to be refused and why, how it changes the [`State`], and which audit records
//! it leaves. It calls no rule of the production code. Where the manual leaves a choice, such as the number of versions in one
//! step of a task, the model checks that the choice is permitted, and follows it.
//!
//! | module | page of the manual |
//! | --- | --- |
//! | [`rights`] | security: roles; upgrade: levels |
//! | `objects`, `uploads`, `buckets` | S3; gateways: access keys and quotas; protection: object lock |
//! | `lifetime` | protection: undelete and full disks; S3: objects that expire |
//! | `losses`, `alarm`, `incidents` | protection: the alarm, limits and the freeze |
//! | `authors`, `traces`, `restore`, `undo` | protection: authors and the restore |
//! | `approvals`, `time` | protection: two persons; security: certificates and the guards of time |
//! | `keys` | encryption |
//! | `disks` | routine tasks; clusterctl: tasks |
//! | [`charges`] | the metadata of each tenant |
//! | `audit` | protection: audit |
//!
//! A [`Replica`] applies each command to the model and to the production state machine, and compares them. [`Draw`] makes
//! random commands near the limits of the rules.

/// A message whose other fields have their defaults. Each value is converted to the type of its field.
macro_rules! message {
    ($name:ident { $($field:ident $(: $value:expr)?),* $(,)? }) => {{
        #[allow(clippy::needless_update, clippy::useless_conversion)]
        let message = proto::wire::$name {
            $($field: $crate::model::message!(@ $field $($value)?).into(),)*
            ..Default::default()
        };
        message
    }};
    (@ $field:ident) => { $field };
    (@ $field:ident $value:expr) => { $value };
}

/// The call with such a message.
macro_rules! call {
    ($name:ident $fields:tt) => {
        proto::wire::request::Call::$name($crate::model::message!($name $fields))
    };
}

/// The command with such a message.
macro_rules! action {
    ($name:ident $fields:tt) => {
        proto::wire::command::Action::$name($crate::model::message!($name $fields))
    };
}

/// Returns an error with this text unless the condition holds.
macro_rules! ensure {
    ($holds:expr, $($text:tt)+) => {{
        let holds: bool = $holds;
        if !holds {
            return Err(format!($($text)+).into());
        }
    }};
}

pub(crate) use {call, ensure, message};

mod alarm;
mod approvals;
mod audit;
mod authors;
mod buckets;
pub(crate) mod charges;
mod disks;
pub(crate) mod draw;
mod extensions;
mod incidents;
mod journal;
mod keys;
mod lifetime;
mod losses;
mod objects;
mod queries;
mod replica;
mod restore;
pub(crate) mod rights;
mod state;
mod step;
mod time;
mod traces;
mod traffic;
mod undo;
mod uploads;

use std::fmt::Debug;

pub(crate) use crate::world::verdict::Checked;
pub(crate) use draw::{Draft, Draw, Focus, HOLDERS, Target};
pub(crate) use replica::{Replica, refusal_of};
pub(crate) use state::{State, made_ms, same_entries};

/// The tenants for which commands are drawn. Other tenants also send malformed commands, which the model does not recognise.
pub(crate) const GUESTS: [&str; 2] = ["lille", "lille-sud"];

pub(crate) const MINUTE_MS: u64 = 60_000;
pub(crate) const HOUR_MS: u64 = 60 * MINUTE_MS;
pub(crate) const DAY_MS: u64 = 24 * HOUR_MS;

/// Compares a value of the product with that of the model.
pub(crate) fn same<T: PartialEq + Debug>(subject: &str, found: T, expected: T) -> Checked {
    ensure!(
        found == expected,
        "{subject}: found {:.900}, expected {:.900}",
        format!("{found:?}"),
        format!("{expected:?}")
    );
    Ok(())
}
