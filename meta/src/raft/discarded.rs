//! The entries of the log that a [`Restore`](crate::raft::restore::Restore) leaves out, for the operator who has to agree.

use std::collections::BTreeMap;

use openraft::EntryPayload;
use proto::prost::Message;
use proto::wire;
use state::{MetaState, Subject};

use super::types::Entry;

/// The most commands and tenants that are named.
const NAMED_MAX: usize = 1000;

/// The entries from `first_index` on. Their commands were not applied, so some of them might have been refused.
#[derive(Clone, Debug, Default)]
pub struct Discarded {
    /// The first entry that is left out.
    pub first_index: u64,
    /// The number of entries.
    pub entries: u64,
    /// The number of their commands.
    pub commands: u64,
    /// The first thousand commands, each with the index of its entry.
    pub listed: Vec<(u64, Subject)>,
    /// The number of commands of the first thousand tenants.
    pub tenants: BTreeMap<String, u64>,
    /// Whether the log is unreadable behind these entries, so that more may be lost.
    pub has_unreadable_rest: bool,
}

impl Discarded {
    /// Adds the next entry. `state` knows the names of buckets.
    pub(super) fn add(&mut self, state: &MetaState, entry: &Entry) {
        let unnamed = |command: &str| Subject { command: command.to_owned(), ..Subject::default() };
        self.entries += 1;
        match &entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Membership(_) => self.add_command(entry, unnamed("a change of members")),
            EntryPayload::Normal(proposal) => {
                for command in wire::Command::decode(proposal.0.clone()).unwrap_or_default().into_commands() {
                    let subject = command.action.map(|action| Subject::of(state, &action));
                    self.add_command(entry, subject.unwrap_or_else(|| unnamed("no known command")));
                }
            }
        }
    }

    fn add_command(&mut self, entry: &Entry, subject: Subject) {
        self.commands += 1;
        let has_room = self.tenants.len() < NAMED_MAX || self.tenants.contains_key(&subject.tenant);
        if has_room && !subject.tenant.is_empty() {
            *self.tenants.entry(subject.tenant.clone()).or_default() += 1;
        }
        if self.listed.len() < NAMED_MAX {
            self.listed.push((entry.log_id.index, subject));
        }
    }
}
