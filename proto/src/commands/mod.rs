//! The commands of the metadata service: the requests that change its state through the Raft log.
//!
//! `table.rs` has one row for each command. Its columns become methods of [`Action`], and the rights in [`calls`](crate::calls).

#[macro_use]
mod expand;
pub(crate) mod table;
#[cfg(test)]
mod tests;
mod texts;

use std::fmt::Display;

use crate::wire::change_request::Change;
use crate::wire::command::Action;
use crate::wire::outcome::Outcome;
use crate::wire::response::Result as Reply;
use crate::{Level, Statement, wire};

/// Converts the outcome of a command into the reply of its call. `None` for the outcome of another command.
pub type ToReply = fn(Outcome) -> Option<Reply>;

/// A signature with its statement.
pub type Signed<'a> = (Statement<'a>, &'a wire::Signature);

/// The consent that a command needs besides the role of its sender.
#[expect(clippy::large_enum_variant, reason = "a value is matched at once, and never stored")]
pub enum Approval<'a> {
    /// The role is enough.
    None,
    /// Under the two-person rule, the command is refused if this change would weaken protection. Two operators then sign the
    /// change instead.
    TwoOperators(Change),
    /// Under the two-person rule, an operator's command is refused. Two operators have to remove the lock first.
    UnlockFirst,
    /// The command relies on these signatures, which each server verifies before it stores the entry.
    Signatures(Vec<Signed<'a>>),
}

/// The facts besides a command that its audit record depends on.
#[derive(Clone, Copy, Debug)]
pub struct AuditContext {
    /// Whether an operator has sent the command.
    pub by_operator: bool,
    /// The level that the cluster has reached.
    pub level: Level,
}

/// The audit record of a command. Each server makes it from the command itself, so that a leader can neither hide an act nor
/// misname it.
#[derive(Debug)]
pub struct AuditText {
    /// The name of the act.
    pub name: &'static str,
    /// The arguments of the act.
    pub detail: String,
    /// The tenant and the daily allowance that the record counts against, unless an operator has sent the command.
    pub charged_to: Option<(String, Allowance)>,
    /// Only a refusal gets this record. After a success, the handler has written records of its own.
    pub only_if_refused: bool,
}

/// The kinds of changes for which a tenant has a daily allowance in the audit log.
#[derive(Clone, Copy, Debug)]
pub enum Allowance {
    /// Buckets and their settings.
    Settings,
    /// Locks of objects, and deletions that bypass locks.
    Locks,
}

fn record(name: &'static str, detail: impl Display) -> AuditText {
    AuditText { name, detail: detail.to_string(), charged_to: None, only_if_refused: false }
}

impl AuditText {
    fn charged_to(self, tenant: &str, allowance: Allowance) -> Self {
        Self { charged_to: Some((tenant.to_owned(), allowance)), ..self }
    }

    fn only_if_refused(self) -> Self {
        Self { only_if_refused: true, ..self }
    }
}

impl Action {
    /// The signatures that the state machine relies on when it applies the command.
    pub fn signatures(&self) -> Vec<Signed<'_>> {
        match self.approval() {
            Approval::Signatures(signed) => signed,
            Approval::None | Approval::TwoOperators(_) | Approval::UnlockFirst => Vec::new(),
        }
    }
}

impl wire::Command {
    /// Whether the command puts or deletes one object. Only such commands share an entry of the log.
    pub fn is_of_one_object(&self) -> bool {
        matches!(self.action, Some(Action::CommitObject(_) | Action::DeleteObject(_)))
    }

    /// The commands of the entry that begins with this one, in the order in which they are applied.
    pub fn into_commands(mut self) -> impl Iterator<Item = Self> {
        let following = std::mem::take(&mut self.following);
        std::iter::once(self).chain(following)
    }
}

/// The signatures of attestations of one kind.
pub fn attested(
    attestations: &[wire::Testimony],
    statement: fn(u64) -> Statement<'static>,
) -> Vec<Signed<'_>> {
    attestations.iter().filter_map(|one| Some((statement(one.time_ms), one.signature.as_ref()?))).collect()
}

/// The level of a command that may have S3 metadata.
fn s3_level(metadata: &Option<wire::S3Facts>) -> Level {
    if metadata.iter().any(|metadata| metadata.is_public) {
        return Level::PUBLISHING;
    }
    let encryption = metadata.as_ref().and_then(|metadata| metadata.encryption.as_ref());
    if encryption.is_some_and(|it| it.tenant_key().is_some() || it.plain_size.is_some() || !it.mac.is_empty())
    {
        return Level::TENANT_KEYS;
    }
    if metadata.iter().any(|metadata| metadata.assumes_plain_bucket) { Level::RECHECKS } else { Level::S3 }
}
