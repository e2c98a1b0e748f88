//! The table of the changes that operators sign. A change of the schema without a row here does not compile.
//!
//! | column | meaning |
//! | --- | --- |
//! | `tenant` | the tenant whose data or credentials the change is about; a later tenant of that name does not inherit the request |
//! | `level` | the level from which all servers know the change |
//! | `is_proof` | whether the signed request stays after it has lapsed, as proof for servers that catch up |
//! | `needs_two` | whether the change takes two signatures under the `safeguards`; the state has further rules for revocations and sealing keys |
//! | `command` | the command that makes the change; `None` if the change is always signed, and has a handler of its own |
//! | `is_shown` | whether the text names all that the change contains |
//! | `text` | the text that operators sign, and that the audit log contains; it changes only with a new level |

use std::fmt;

use bytes::Bytes;

use super::{deletion, path};
use crate::limits::RECODE_KEEP_MS;
use crate::sites::vault_level;
use crate::text::quoted;
use crate::time::Period;
use crate::wire::change_request::Change;
use crate::wire::command::Action;
use crate::wire::{self, OnFullDisks, TaskKind};
use crate::{Identity, Level, Serial, Timestamp};

/// Turns each column into a `match` without a wildcard.
macro_rules! changes {
    (context: $safeguards:ident, $command_id:ident; $(
        $name:ident($value:pat) {
            tenant: $tenant:expr, level: $level:expr, is_proof: $is_proof:expr, needs_two: $needs_two:expr,
            command: $command:expr, is_shown: $is_shown:expr, text: $text:expr,
        }
    )*) => {
        // A row binds its value once for all columns.
        #[allow(unused_variables)]
        impl Change {
            /// Every change, with an empty value.
            pub fn all() -> Vec<Self> {
                vec![$(Self::$name(Default::default()),)*]
            }

            /// The tenant that the change names, unless ids of keys or a vault's copy decide its subject.
            pub fn tenant(&self) -> Option<&str> {
                match self { $(Self::$name($value) => $tenant,)* }
            }

            /// The level from which all servers know the change.
            pub fn level(&self) -> Level {
                match self { $(Self::$name($value) => $level,)* }
            }

            /// Whether the request stays once it was carried out, as proof for servers that catch up.
            pub fn is_proof(&self) -> bool {
                match self { $(Self::$name($value) => $is_proof,)* }
            }

            /// The number of operators who have to sign the change under these safeguards.
            pub fn signatures_needed(&self, $safeguards: wire::Safeguards) -> usize {
                1 + usize::from(match self { $(Self::$name($value) => $needs_two,)* })
            }

            /// The command that makes the change, whether one operator sends it or two have signed it. `None` for the settings
            /// of protection, which are always signed.
            pub fn command(&self, $command_id: Bytes) -> Option<Action> {
                match self.clone() { $(Self::$name($value) => $command,)* }
            }

            /// Whether the text of the change names all that the change contains.
            pub(super) fn is_shown(&self) -> bool {
                match self { $(Self::$name($value) => $is_shown,)* }
            }
        }

        impl fmt::Display for Change {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self { $(Self::$name($value) => write!(f, "{}", $text),)* }
            }
        }
    };
}

changes! {
    context: safeguards, command_id;

    NeedsTwoPersons(is_on) {
        tenant: None, level: Level::PROTECTION, is_proof: true, needs_two: !is_on && safeguards.needs_two_persons,
        command: None, is_shown: true,
        text: if *is_on {
            "require two persons for changes that weaken protection"
        } else {
            "let one person make changes that weaken protection"
        },
    }
    NeedsGrants(is_on) {
        tenant: None, level: Level::PROTECTION, is_proof: true, needs_two: !is_on && safeguards.needs_grants,
        command: None, is_shown: true,
        text: if *is_on {
            "require grants for shards, which clients before 0.2.0 do not have"
        } else {
            "serve shards to clients without grants"
        },
    }
    GraceMs(ms) {
        tenant: None, level: Level::PROTECTION, is_proof: true, needs_two: *ms < safeguards.grace_ms && safeguards.needs_two_persons,
        command: None, is_shown: true, text: format_args!("keep deleted objects for {}", Period(*ms)),
    }
    LongestRetentionMs(ms) {
        tenant: None, level: Level::PROTECTION, is_proof: false, needs_two: safeguards.needs_two_persons,
        command: None, is_shown: true, text: format_args!("allow retentions of up to {}", Period(*ms)),
    }
    ReleaseTimeMs(ms) {
        tenant: None, level: Level::PROTECTION, is_proof: true, needs_two: safeguards.needs_two_persons,
        command: None, is_shown: true,
        text: format_args!("release {} of held-back time, so that retentions end that much sooner", Period(*ms)),
    }
    Revoke(serial) {
        tenant: None, level: Level::PROTECTION, is_proof: false, needs_two: safeguards.needs_two_persons,
        command: None, is_shown: true,
        text: format_args!("revoke certificate {} and its renewals", Serial::new(serial)),
    }
    AddMember(add) {
        tenant: None, level: Level::PROTECTION, is_proof: true, needs_two: safeguards.needs_two_persons,
        command: Some(Action::AddMember(add)), is_shown: true,
        text: format_args!("add metadata server {} at {}", add.id, quoted(&add.address)),
    }
    RemoveMember(remove) {
        tenant: None, level: Level::PROTECTION, is_proof: true, needs_two: safeguards.needs_two_persons,
        command: Some(Action::RemoveMember(remove)), is_shown: true,
        text: format_args!("remove metadata server {}", remove.id),
    }
    DeleteTenant(delete) {
        tenant: Some(&delete.tenant), level: Level::PROTECTION, is_proof: false, needs_two: safeguards.needs_two_persons,
        command: Some(deletion(TaskKind::DeleteTenant, delete.tenant, String::new(), command_id)), is_shown: true,
        text: format_args!("delete tenant {} with all its objects", quoted(&delete.tenant)),
    }
    DeleteBucket(delete) {
        tenant: Some(&delete.tenant), level: Level::PROTECTION, is_proof: false, needs_two: safeguards.needs_two_persons,
        command: Some(deletion(TaskKind::DeleteBucket, delete.tenant, delete.bucket, command_id)), is_shown: true,
        text: format_args!("delete bucket {} with all its objects", path(&delete.tenant, &delete.bucket)),
    }
    SetBucketLock(set) {
        tenant: Some(&set.tenant), level: Level::PROTECTION, is_proof: false, needs_two: safeguards.needs_two_persons,
        command: Some(Action::SetBucketLock(wire::SetBucketLock { command_id, ..set })), is_shown: true,
        text: format_args!("set the object lock of {set}"),
    }
    SetLock(set) {
        tenant: Some(&set.tenant), level: Level::PROTECTION, is_proof: false, needs_two: safeguards.needs_two_persons,
        command: Some(Action::SetLock(wire::SetLock { command_id, ..set })), is_shown: true,
        text: format_args!("set the lock of {set}"),
    }
    AddAccessKey(key) {
        tenant: Some(&key.tenant), level: key.level_of_rights(), is_proof: false, needs_two: safeguards.needs_two_persons,
        command: Some(Action::AddAccessKey(wire::AddAccessKey { key: Some(key), command_id })),
        is_shown: *key == key.clone().into_new(), text: format_args!("add {key}"),
    }

    OnFullDisks(choice) {
        tenant: None, level: Level::RECOVERY, is_proof: true,
        needs_two: *choice != i32::from(OnFullDisks::RefuseWrites) && safeguards.needs_two_persons,
        command: None, is_shown: OnFullDisks::try_from(*choice).is_ok_and(|it| it != OnFullDisks::Undecided),
        text: if *choice == i32::from(OnFullDisks::RefuseWrites) {
            "refuse the writes of tenants whose deleted data would fill the disks"
        } else {
            "purge deleted data early when the disks fill"
        },
    }
    PurgeDeleted(purge) {
        tenant: Some(&purge.tenant), level: Level::RECOVERY, is_proof: true, needs_two: safeguards.needs_two_persons,
        command: None, is_shown: true,
        text: format_args!(
            "destroy the versions that tenant {} has deleted until {}",
            quoted(&purge.tenant),
            Timestamp::from_millis(purge.until_ms)
        ),
    }
    Restore(restore) {
        tenant: Some(&restore.tenant), level: restore.level(), is_proof: false, needs_two: safeguards.needs_two_persons,
        command: Some(Action::BeginRestore(wire::BeginRestore { restore: Some(restore), command_id, ..Default::default() })),
        is_shown: restore.authors.iter().all(wire::Actor::is_plain), text: format_args!("restore {restore}"),
    }
    RevokeHolder(revoke) {
        tenant: None, level: Level::RECOVERY, is_proof: false, needs_two: safeguards.needs_two_persons,
        command: None,
        is_shown: revoke.identity.parse().is_ok_and(|holder: Identity| holder.to_string() == revoke.identity),
        text: format_args!(
            "revoke all certificates of {} that were issued until {}, and their renewals",
            revoke.identity,
            Timestamp::from_millis(revoke.until_ms)
        ),
    }
    SetTimeBackMs(ms) {
        tenant: None, level: Level::RECOVERY, is_proof: true, needs_two: safeguards.needs_two_persons,
        command: None, is_shown: true,
        text: format_args!(
            "set cluster time back to the clocks of the metadata servers, at most to {}",
            Timestamp::from_millis(*ms)
        ),
    }

    Follow(follow) {
        tenant: None, level: Level::VAULT, is_proof: true, needs_two: !follow.if_empty && safeguards.needs_two_persons,
        command: None, is_shown: true, text: follow,
    }
    TakeOver(take_over) {
        tenant: None, level: vault_level(take_over.is_final || take_over.freezes), is_proof: true, needs_two: safeguards.needs_two_persons,
        command: None, is_shown: true, text: take_over,
    }
    TakeOverByTenant(take_over) {
        tenant: None, level: Level::EXACT_RECOVERIES, is_proof: true, needs_two: safeguards.needs_two_persons,
        command: None, is_shown: take_over.tenants.iter().flat_map(|it| &it.authors).all(wire::Actor::is_plain), text: take_over,
    }
    AcceptChanges(accept) {
        tenant: None, level: accept.level(), is_proof: accept.drops_history, needs_two: safeguards.needs_two_persons,
        command: None, is_shown: true, text: accept,
    }
    ForgetVault(name) {
        tenant: None, level: Level::VAULT, is_proof: false, needs_two: safeguards.needs_two_persons,
        command: None, is_shown: true,
        text: format_args!("stop watching the recovery points of vault {}", quoted(name)),
    }

    RetireSealingKeys(retire) {
        tenant: None, level: Level::TENANT_KEYS, is_proof: true, needs_two: safeguards.needs_two_persons,
        command: None, is_shown: true, text: retire,
    }
    EraseTenant(erase) {
        tenant: None, level: Level::TENANT_KEYS, is_proof: true, needs_two: true,
        command: None, is_shown: true, text: erase,
    }
    UndoErasure(undo) {
        tenant: None, level: Level::TENANT_KEYS, is_proof: false, needs_two: true,
        command: None, is_shown: undo.keys.iter().all(wire::TenantKey::is_as_requested), text: undo,
    }

    Recode(order) {
        tenant: Some(order.tenant.as_str()).filter(|tenant| !tenant.is_empty()), level: Level::RECODING, is_proof: true,
        needs_two: order.may_weaken || order.keep_ms < RECODE_KEEP_MS && safeguards.needs_two_persons,
        command: None, is_shown: order.from.is_empty() || order.tenant.is_empty() && order.bucket.is_empty(), text: order,
    }
    KeepOld(keep) {
        tenant: None, level: Level::CORRECTIONS, is_proof: false,
        needs_two: keep.keep_ms < RECODE_KEEP_MS && safeguards.needs_two_persons,
        command: None, is_shown: true,
        text: format_args!("keep the old shards of task {} for {} from now on", keep.task, Period(keep.keep_ms)),
    }
}
