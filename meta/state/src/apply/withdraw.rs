//! Ends the doubt about a command that got no answer.
//!
//! Such a command may still be on its way, and would overwrite what its client does next. Its id can have only one reply. So a
//! withdrawal stores a refusal under that id, unless the command was faster.

use proto::{ErrorCode, Failure, wire};
use wire::outcome::Outcome;

use super::{MetaState, refusal};
use crate::db::error::Result;
use crate::db::parse::command_id;
use crate::db::tables as t;
use crate::db::tx::Tx;

impl MetaState {
    pub(super) fn withdraw(&mut self, tx: &mut Tx<'_>, withdraw: wire::Withdraw) -> Result<Outcome> {
        let id = command_id(&withdraw.command)?;
        if let Some(stored) = tx.row::<wire::CommandRow>(t::COMMANDS, &t::command_key(id))? {
            let is_refusal = matches!(stored.outcome.and_then(|it| it.outcome), Some(Outcome::Failure(_)));
            return Ok(Outcome::Withdraw(wire::WithdrawReply { was_carried_out: !is_refusal }));
        }
        // The reply of an old command may have been dropped, so its absence proves nothing.
        self.check_command_age(id)?;
        // The tenant pays for the row.
        self.tenant(&withdraw.tenant)?;
        let failure = Failure::new(ErrorCode::PreconditionFailed, "the command was withdrawn");
        self.store_reply(tx, id, refusal(failure));
        Ok(Outcome::Withdraw(wire::WithdrawReply { was_carried_out: false }))
    }
}
