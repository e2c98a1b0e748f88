//! The stored replies of commands.
//!
//! A client that gets no answer sends its command again. The reply is stored under the command's id, so the repeat has no second
//! effect. It is dropped when no command with that id is accepted any more.

use env::{KvRead, StorageError};
use proto::{CommandId, Timestamp, wire};

use crate::db::error::Result;
use crate::db::parse::{self, command_id, is_over};
use crate::db::tables as t;
use crate::db::tx::{Tx, row};
use crate::globals::GlobalLayer;

impl GlobalLayer {
    /// Whether expired outcomes wait to be dropped. An outcome expires when no command with its id is accepted after `now`.
    pub fn has_expired_commands(&self, now: Timestamp) -> bool {
        self.oldest_command.is_some_and(|id| parse::is_over(id.made(), self.settled_time_at(now)))
    }

    /// No command older than this has a stored reply.
    pub(crate) fn oldest_command(&self) -> Option<CommandId> {
        self.oldest_command
    }

    /// Stores the answer to the command with this id.
    pub(crate) fn store_reply(&mut self, tx: &mut Tx<'_>, id: CommandId, outcome: wire::Outcome) {
        tx.put(
            t::COMMANDS,
            t::command_key(id),
            &wire::CommandRow { outcome: Some(outcome), payer: tx.payer },
        );
        self.oldest_command = Some(self.oldest_command.map_or(id, |oldest| oldest.min(id)));
    }

    /// Whether the state remembers that a command with this id was carried out.
    ///
    /// # Errors
    ///
    /// When `id` is not a command id; those of the store.
    pub fn is_carried_out(&self, kv: &dyn KvRead, id: &[u8]) -> Result<bool> {
        let found: Option<wire::CommandRow> = row(kv, t::COMMANDS, &t::command_key(command_id(id)?))?;
        Ok(found.is_some())
    }

    /// Drops outcomes of commands that are no longer accepted, the oldest first.
    pub(crate) fn drop_expired(&mut self, tx: &mut Tx<'_>, limit: usize) -> Result<(), StorageError> {
        let settled = self.settled_time();
        let Some(oldest) = self.oldest_command.filter(|oldest| is_over(oldest.made(), settled)) else {
            return Ok(());
        };
        // The scan begins at the oldest row, not at the table's start, where removed rows may still slow it down.
        let range = t::whole_table().from(&t::command_key(oldest));
        let rows = tx.scan(t::COMMANDS, &range, limit.saturating_add(1))?;
        self.oldest_command = None;
        for (place, (key, _)) in rows.into_iter().enumerate() {
            let id = t::command_of(&key)?;
            if place >= limit || !is_over(id.made(), settled) {
                self.oldest_command = Some(id);
                break;
            }
            tx.delete(t::COMMANDS, key);
        }
        Ok(())
    }
}
